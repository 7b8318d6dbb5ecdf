//! Handles rows that violate a foreign key. Another pipeline may still write the missing *parent
//! row*, so such a record waits, and is rejected only when its wait is over.
//! `disposition/missing_parents.rs` decides how long it waits.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::Committed;
use jetsink_disposition::{Fault, MissingParents, ParentWait, Refusal, RetryHistory, WaitLimits};
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::refusals::{self, FailedRecords};
use super::wait_report::describe_no_limit;
use crate::dead_letters::Parking;

/// The waits for parent rows. All rounds share it.
#[derive(Debug)]
pub(crate) struct ParentWaits {
    state: Mutex<MissingParents>,
    parking: Arc<Parking>,
}

/// What a write says about the parent of one record.
enum ParentObservation {
    Stored { has_waited: bool },
    Missing,
}

impl ParentWaits {
    pub(crate) fn new(parking: &Arc<Parking>) -> Self {
        Self {
            state: Mutex::default(),
            parking: Arc::clone(parking),
        }
    }

    /// Starts or continues the wait of each record that lacks its parent, and rejects the records
    /// whose wait is over. Returns the failures of all records that were not rejected. With a
    /// `limit`, the caller must already have found out which records of a failed batch lack their
    /// parents. `setting` is the name of that limit, for the dead letter.
    pub(crate) fn sort_out(
        &self,
        committed: &[Committed],
        failed: FailedRecords,
        histories: &mut HashMap<Identity, RetryHistory>,
        limit: Option<Duration>,
        setting: &str,
    ) -> FailedRecords {
        let now = Instant::now();
        if let Some(limit) = limit {
            let mut state = self.state.lock();
            for (sequence, event) in events(committed, &failed, histories) {
                match event {
                    ParentObservation::Stored { has_waited } => state.note_stored(has_waited),
                    ParentObservation::Missing => state.note_missing(sequence, limit, now),
                }
            }
        }
        let mut others = Vec::new();
        for (record, fault) in failed {
            if let Fault::MissingReference { detail } = &fault {
                let identity = record.identity();
                let wait = &mut histories.entry(identity).or_default().parent_wait;
                *wait = Some(limit.map_or(ParentWait::Unlimited, |limit| {
                    self.state
                        .lock()
                        .wait_of(identity.sequence, *wait, limit, now)
                }));
                if *wait == Some(ParentWait::Over) {
                    let detail = format!("{detail}; {setting} has ended the wait");
                    refusals::reject(&self.parking, record, Refusal::by_sink(detail));
                    continue;
                }
            }
            others.push((record, fault));
        }
        others
    }
}

/// The advice for readiness while records wait for their parent rows.
pub(crate) fn describe_parent_wait(limits: &WaitLimits) -> String {
    let end = match limits.missing_parent {
        Some(_) => &format!(
            "until {} has passed, and then become dead letters",
            limits.missing_parent_setting()
        ),
        None => describe_no_limit(limits.exemption),
    };
    format!(
        "parent rows are missing: add them, or check the pipeline that writes them. The messages can wait {end}"
    )
}

/// The stored records, and those that lack their parents for the first time, in stream order.
fn events(
    committed: &[Committed],
    failed: &FailedRecords,
    histories: &HashMap<Identity, RetryHistory>,
) -> Vec<(u64, ParentObservation)> {
    let has_waited = |identity| {
        let history = histories.get(&identity);
        history.is_some_and(|history| history.parent_wait.is_some())
    };
    let stored = committed.iter().map(Committed::identity).map(|identity| {
        let has_waited = has_waited(identity);
        (identity.sequence, ParentObservation::Stored { has_waited })
    });
    let missing = failed
        .iter()
        .filter(|(record, fault)| fault.is_missing_reference() && !has_waited(record.identity()))
        .map(|(record, _)| (record.identity().sequence, ParentObservation::Missing));
    let mut events: Vec<_> = stored.chain(missing).collect();
    events.sort_by_key(|(sequence, _)| *sequence);
    events
}
