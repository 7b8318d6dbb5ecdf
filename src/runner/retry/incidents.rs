//! Sorts refused records and rows without parents into those that get their dead letters and those
//! that wait, and keeps the [`Incident`] of each ground that has one (adr/0015).
//!
//! A sink that refuses too many messages in a row can be broken itself: its table has a new column,
//! or its endpoint another format. So these messages wait as in an outage, until a *witness*, a
//! stored message, shows that the sink works.

use std::collections::HashMap;

use jetsink_delivery::{Admitted, Committed, Origin};
use jetsink_disposition::{
    Case, Fault, Ground, Incident, MAX_IN_A_ROW, Pressure, RetryHistory, RetryRules, Verdict,
};
use jetsink_message::envelope::{Identity, REDRIVE_COUNT_HEADER};
use tokio::time::Instant;

/// Records with their faults.
pub(crate) type FailedRecords = Vec<(Admitted, Fault)>;
/// The earlier failures of the records of a round. New messages have no entry.
pub(crate) type Histories = HashMap<Identity, RetryHistory>;

/// The incidents of one sink. Pure: the caller passes the time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Incidents {
    pub(crate) refusals: Incident,
    parents: Incident,
    pub(crate) blocked_keys: Incident,
    /// The refusals up to this stream sequence have a witness.
    witnessed_up_to: u64,
    /// The highest stream sequence that has had to wait after a refusal.
    newest_waiting: u64,
    /// The sink has stored a message since the start, so its settings fit some messages.
    has_stored: bool,
}

impl Incidents {
    /// Notes the stored records of a write, and its rows without parents. `round_began` is when the
    /// round of the write began.
    pub(crate) fn note_write(
        &mut self,
        committed: &[Committed],
        failed: &FailedRecords,
        histories: &mut Histories,
        rules: &RetryRules,
        round_began: Instant,
        now: Instant,
    ) {
        if rules.limit(Ground::MissingParent).is_some() {
            self.note_parents(committed, failed, histories, rules, now);
        }
        let sequences = committed.iter().map(|record| record.identity().sequence);
        let Some(newest) = sequences.max() else {
            return;
        };
        self.has_stored = true;
        let has_waited = |ground| {
            let mut stored = committed.iter().map(Committed::identity);
            !histories.is_empty()
                && stored.any(|identity| waits_since(histories, identity, ground).is_some())
        };
        self.blocked_keys
            .note_stored(has_waited(Ground::BlockedKey));
        if has_waited(Ground::RefusedRun) {
            // After an outage, the waiting messages are as good as new ones.
            self.refusals.note_stored(true);
            self.forget_witnesses();
        }
        // The writes that are in flight when a sink breaks store their first messages and refuse
        // the rest. They do not show that the sink works.
        let refused_after = failed.iter().filter(|(record, fault)| {
            fault.is_refusal() && record.identity().sequence > newest && self.is_repairable(record)
        });
        let began = self.refusals.began(rules.limit(Ground::RefusedRun), now);
        if refused_after.count() <= MAX_IN_A_ROW || began.is_some_and(|began| began <= round_began)
        {
            self.note_witness(newest);
        }
    }

    /// Notes that the sink works. That covers the waiting messages, and all up to `sequence`.
    pub(crate) fn note_witness(&mut self, sequence: u64) {
        self.witnessed_up_to = self.witnessed_up_to.max(self.newest_waiting).max(sequence);
        self.refusals.note_stored(false);
    }

    pub(crate) const fn forget_witnesses(&mut self) {
        self.witnessed_up_to = 0;
        self.newest_waiting = 0;
    }

    /// Gives each row without its parent a wait. The rows are counted in the order of the stream.
    fn note_parents(
        &mut self,
        committed: &[Committed],
        failed: &FailedRecords,
        histories: &mut Histories,
        rules: &RetryRules,
        now: Instant,
    ) {
        let ground = Ground::MissingParent;
        let limit = rules.limit(ground);
        let missing = failed
            .iter()
            .filter(|(_, fault)| fault.is_missing_reference());
        let mut rows = Vec::from_iter(missing.map(|(record, _)| (record.identity(), false)));
        rows.extend(committed.iter().map(|record| (record.identity(), true)));
        rows.sort_unstable();
        let is_stored = |(_, is_stored): &(Identity, bool)| *is_stored;
        for run in rows.chunk_by(|one, other| is_stored(one) == is_stored(other)) {
            for (identity, is_stored) in run {
                match waits_since(histories, *identity, ground) {
                    joined if *is_stored => self.parents.note_stored(joined.is_some()),
                    None => self.parents.note_failure(None, limit, now),
                    joined => drop(self.parents.prolong(joined, now)),
                }
            }
            let shared = self
                .parents
                .began(limit, now)
                .filter(|_| self.parents.is_open());
            for (identity, _) in run.iter().filter(|row| !is_stored(row)) {
                let history = histories.entry(*identity).or_default();
                let own = history.waits_since(ground).unwrap_or(now);
                history.wait = Some(Case::proven(ground, own.min(shared.unwrap_or(own))));
            }
        }
    }

    /// Counts a refusal if a repair could help. Returns the verdict, unless the record must wait.
    pub(crate) fn note_refusal(
        &mut self,
        record: &Admitted,
        history: &mut RetryHistory,
        rules: &RetryRules,
        now: Instant,
    ) -> Option<Verdict> {
        let sequence = record.identity().sequence;
        if !self.is_repairable(record) {
            return rules.judge(Case::proven(Ground::Refused, now), Pressure::None, now);
        }
        let joined = history.waits_since(Ground::RefusedRun);
        // A redriven dead letter has failed before, so its refusal says nothing about the sink.
        let is_redriven = record
            .envelope()
            .headers
            .get(REDRIVE_COUNT_HEADER)
            .is_some();
        if is_redriven || sequence <= self.witnessed_up_to {
            self.refusals.prolong(joined, now);
        } else {
            self.refusals
                .note_failure(joined, rules.limit(Ground::RefusedRun), now);
        }
        let case = self.case_of_refusal(sequence, rules, now);
        let verdict = rules.judge(case, Pressure::None, now);
        if verdict.is_none() {
            self.newest_waiting = self.newest_waiting.max(sequence);
            history.wait = Some(case);
        }
        verdict
    }

    /// Returns whether a refusal of this message would have to wait now.
    pub(crate) fn lets_wait(&self, sequence: u64, rules: &RetryRules, now: Instant) -> bool {
        let case = self.case_of_refusal(sequence, rules, now);
        rules.judge(case, Pressure::None, now).is_none()
    }

    fn case_of_refusal(&self, sequence: u64, rules: &RetryRules, now: Instant) -> Case {
        match self.refusals_began(rules, now) {
            Some(began) if sequence > self.witnessed_up_to => {
                Case::proven(Ground::RefusedRun, began)
            }
            Some(_) | None => Case::proven(Ground::Refused, now),
        }
    }

    /// Returns when the wait after refusals began, if the sink has stored nothing since.
    pub(crate) fn refusals_began(&self, rules: &RetryRules, now: Instant) -> Option<Instant> {
        let began = self.refusals.began(rules.limit(Ground::RefusedRun), now);
        began.filter(|_| self.refusals.is_open())
    }

    /// False if no repair of the destination would help: the sink cannot encode the record although
    /// its settings fit other messages, or the record's row can only come behind it.
    fn is_repairable(&self, record: &Admitted) -> bool {
        match record.failure_origin() {
            Origin::Encoding => !self.has_stored,
            Origin::MissingRow | Origin::Absent(_) => false,
            Origin::Response | Origin::Lock | Origin::HeldBack(_) => true,
        }
    }
}

fn waits_since(histories: &Histories, identity: Identity, ground: Ground) -> Option<Instant> {
    histories.get(&identity)?.waits_since(ground)
}
