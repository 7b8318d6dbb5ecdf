//! `transform.where`: a condition for all messages, whichever rule applies to them.
//!
//! A message for which the condition is false is skipped. A sample of the results is counted, so
//! that jetsink can warn of a condition that skips everything or reads a misspelt field.

use std::sync::atomic::{AtomicU64, Ordering};

use jetsink_delivery::Rejection;
use jetsink_message::expression::{Expression, Failure};
use jetsink_message::record::Record;

use super::changes::keeps_delete;
use super::rule::expression_rejection;
use super::trace::StepTrace;
use crate::watch::{MatchCounter, MatchKind, MatchReport, PathCounters, Sampler};

pub const WHERE_KEY: &str = "transform.where";

/// The condition, with counts of its results.
#[derive(Debug)]
pub(super) struct WhereFilter {
    condition: Expression,
    sampler: Sampler,
    path_counters: PathCounters,
    result_counter: MatchCounter,
    messages_lacking_field: AtomicU64,
}

impl WhereFilter {
    pub(super) fn new(condition: Expression) -> Self {
        let mut path_counters = PathCounters::default();
        path_counters.add(WHERE_KEY, &condition.outline());
        Self {
            sampler: Sampler::default(),
            path_counters,
            result_counter: MatchCounter::new(
                MatchKind::Keep,
                WHERE_KEY.into(),
                condition.to_string(),
            ),
            messages_lacking_field: AtomicU64::new(0),
            condition,
        }
    }

    /// Returns whether the decoded message passes. A message that lacks a field of the condition
    /// does not pass, and any other failure rejects the message.
    pub(super) fn passes(
        &self,
        record: &Record,
        is_delete: bool,
        trace: &mut StepTrace,
    ) -> Result<bool, Box<Rejection>> {
        if is_delete {
            let passes = self.passes_delete(record);
            let result = format_args!("{passes}: only the subject of a delete counts");
            trace.note("where", &self.condition, result);
            return Ok(passes);
        }
        let weight = self.sampler.weight(record.stream_sequence);
        let weight = weight.filter(|_| trace.counts);
        if let Some(weight) = weight {
            self.path_counters.examine(record, None, weight);
        }
        match self.condition.holds(record) {
            Ok(holds) => {
                self.result_counter.note(usize::from(holds), weight);
                trace.note("where", &self.condition, holds);
                Ok(holds)
            }
            Err(
                failure @ (Failure::Missing(_) | Failure::NoSuchField(_) | Failure::NoSuchMember),
            ) => {
                self.messages_lacking_field
                    .fetch_add(trace.counts.into(), Ordering::Relaxed);
                trace.note("where", &self.condition, format_args!("false: {failure}"));
                Ok(false)
            }
            Err(failure) => Err(expression_rejection(WHERE_KEY, &failure, record)),
        }
    }

    /// Returns whether a delete (a message that removes the row of its key) passes. A delete lacks
    /// the payload and the headers that made its row pass, so only its subject can rule it out. The
    /// subject must count, since a delete on an excluded subject could remove a stored row with the
    /// same key.
    fn passes_delete(&self, delete: &Record) -> bool {
        let mut paths = self.condition.paths();
        let reads_other_values =
            paths.any(|path| !path.reads_body() && !path.follows_from_subject());
        reads_other_values || keeps_delete(&self.condition, delete)
    }

    pub(super) const fn condition(&self) -> &Expression {
        &self.condition
    }

    pub(super) fn is_heavy(&self) -> bool {
        self.condition.is_heavy()
    }

    /// Returns the number of messages that were skipped for a missing field, and resets the count.
    pub(super) fn take_lacking_field_count(&self) -> u64 {
        self.messages_lacking_field.swap(0, Ordering::Relaxed)
    }

    pub(super) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        self.path_counters
            .readings()
            .chain([self.result_counter.reading()])
    }
}
