//! Decides whether and how a failed attempt to append is repeated.

use std::time::Duration;

use iceberg::spec::TableMetadata;
use jetsink_base::backoff::{Backoff, Rng};

use super::catalog::CatalogError;
use super::commit::Upkeep;
use super::error::TableError;

/// Commits that may lose against other writers before the write gives up for now.
const MAX_CONFLICTS: u32 = 20;
/// Attempts that may fail in another way that a new attempt can mend.
const MAX_FAILURES: u32 = 5;
const BACKOFF: Backoff = Backoff::between(Duration::from_millis(40), Duration::from_secs(2));

/// The failures of one append so far.
pub(super) struct Retries {
    pub(super) upkeep: Upkeep,
    conflicts: u32,
    failures: u32,
    /// The version on which the last commit was based: its sequence number and its time.
    base: (i64, i64),
    /// How many commits in a row were refused although the table had not changed.
    repeated_conflicts: u32,
    conflicting_base: Option<(i64, i64)>,
    /// The base of the last commit that the catalog has called invalid.
    rejected_base: Option<(i64, i64)>,
    /// Whether the last attempt has sent a commit that expires snapshots.
    has_sent_expiry: bool,
    pub(super) was_expiry_refused: bool,
}

impl Retries {
    pub(super) const fn new(expires: bool) -> Self {
        Self {
            upkeep: Upkeep {
                merges: true,
                expires,
            },
            conflicts: 0,
            failures: 0,
            base: (0, 0),
            repeated_conflicts: 0,
            conflicting_base: None,
            rejected_base: None,
            has_sent_expiry: false,
            was_expiry_refused: false,
        }
    }

    pub(super) fn note_commit(&mut self, base: &TableMetadata, expires: bool) {
        self.base = (base.last_sequence_number(), base.last_updated_ms());
        self.has_sent_expiry = expires;
    }

    /// Whether no other writer explains the conflicts.
    pub(super) const fn is_conflict_lasting(&self) -> bool {
        self.repeated_conflicts >= MAX_FAILURES
    }

    /// The wait before the next attempt. `None`: the write fails with this error.
    ///
    /// Upkeep (merging manifests, expiring snapshots) must never keep rows out of the table, so a
    /// retry does less upkeep.
    pub(super) fn after(&mut self, error: &TableError) -> Option<Duration> {
        let has_sent_expiry = std::mem::take(&mut self.has_sent_expiry);
        self.upkeep.merges = false;
        if matches!(error, TableError::Catalog(CatalogError::Conflict(_))) {
            self.conflicts += 1;
            let is_repeated = self.conflicting_base == Some(self.base);
            self.conflicting_base = Some(self.base);
            self.repeated_conflicts = if is_repeated {
                self.repeated_conflicts + 1
            } else {
                0
            };
            let may_retry = self.conflicts < MAX_CONFLICTS && !self.is_conflict_lasting();
            return may_retry.then(|| backoff(self.conflicts));
        }
        self.upkeep.expires = false;
        self.failures += 1;
        let may_retry = if let TableError::Catalog(error) = error {
            match error {
                CatalogError::Conflict(_) | CatalogError::Unknown(_) => true,
                CatalogError::Throttled { .. } => false,
                CatalogError::Down(_) => {
                    self.was_expiry_refused |= has_sent_expiry;
                    has_sent_expiry
                }
                // Some catalogs answer a race with 400, as when another branch took the number.
                CatalogError::Rejected(_) => {
                    self.was_expiry_refused |= has_sent_expiry;
                    let previous_base = self.rejected_base.replace(self.base);
                    previous_base != Some(self.base)
                }
            }
        } else {
            error.is_missing_file() || matches!(error, TableError::NotApplied)
        };
        (may_retry && self.failures < MAX_FAILURES).then(|| backoff(self.failures))
    }
}

/// The jitter keeps daemons that have collided from colliding again.
fn backoff(failures: u32) -> Duration {
    BACKOFF.delay(failures, &mut Rng::random())
}
