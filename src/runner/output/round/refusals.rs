//! Rejects the records of a write that are refused or lack their parent rows, unless they must wait.
//! `retry/incidents.rs` says which ones do.

use jetsink_delivery::{Admitted, Committed, Origin};
use jetsink_disposition::{Case, Fault, Ground, Pressure, RetryRules, Verdict};
use tokio::time::Instant;

use super::{Round, RoundPurpose};
use crate::retry::{FailedRecords, describe_refusals};

impl Round<'_> {
    /// Returns whether the wait for a missing parent row has a limit. A replay leaves waiting to its
    /// caller.
    pub(super) fn has_parent_limit(&self) -> bool {
        let rules = self.executor.attribution.rules();
        self.outcome.purpose != RoundPurpose::Replay && rules.limit(Ground::MissingParent).is_some()
    }

    /// Returns the failures that get no dead letter here. A waiting refusal appears as an outage.
    pub(super) async fn sort_out_refusals(
        &mut self,
        committed: &[Committed],
        failed: FailedRecords,
    ) -> FailedRecords {
        let attribution = &self.executor.attribution;
        let rules = attribution.rules();
        attribution.incidents.lock().note_write(
            committed,
            &failed,
            &mut self.histories,
            &rules,
            self.began,
            Instant::now(),
        );
        if failed.is_empty() {
            return failed;
        }
        if self.would_wait(&failed, &rules) && self.executor.writer.still_accepts().await {
            self.are_refusals_final = true;
            // No message has sequence 0, so only the waiting messages get this witness.
            attribution.incidents.lock().note_witness(0);
        }
        let has_response = failed.iter().any(|(record, _)| {
            matches!(
                record.failure_origin(),
                Origin::Response | Origin::MissingRow
            )
        });
        let newest_stored = committed.iter().map(Committed::identity).max();
        let settings = &self.executor.context.settings;
        // Concurrent requests never have the same key.
        let may_share_keys =
            settings.keeps_order_after_failures() && !settings.allows_concurrent_requests();
        let mut remaining = FailedRecords::new();
        for (record, mut fault) in failed {
            let is_overtaken = fault.is_refusal() && Some(record.identity()) < newest_stored;
            let verdict = if fault.is_refusal() {
                self.judge_refusal(&record, is_overtaken, committed.is_empty(), &rules)
            } else {
                self.judge_missing_parent(&record, &fault, &rules)
            };
            if let Some(verdict) = verdict {
                let verdicts = &attribution.verdicts;
                verdicts.refuse(record, verdict, fault, is_overtaken && may_share_keys);
                continue;
            }
            let history = self.histories.entry(record.identity()).or_default();
            history.lacks_parent = fault.is_missing_reference();
            history.was_refused = fault.is_refusal();
            if history.was_refused {
                let deadline = history
                    .wait
                    .and_then(|wait| rules.deadline(wait.ground, wait.since));
                let clock = &*self.executor.context.clock;
                let text = describe_refusals(deadline, rules.exemption, fault.detail(), clock);
                self.waiting_refusal = Some(std::mem::replace(&mut fault, Fault::sink_down(text)));
            }
            remaining.push((record, fault));
        }
        if has_response && remaining.is_empty() {
            // The sink has decided about each record, so it is not down.
            attribution.write_stats.lock().failures_in_a_row = 0;
        }
        remaining
    }

    /// Returns whether any refused record would have to wait, without counting the refusals.
    fn would_wait(&self, failed: &FailedRecords, rules: &RetryRules) -> bool {
        let mut incidents = *self.executor.attribution.incidents.lock();
        let mut refused = failed.iter().filter(|(_, fault)| fault.is_refusal());
        !self.are_refusals_final
            && refused.any(|(record, _)| {
                let history = self.histories.get(&record.identity());
                let history = &mut history.copied().unwrap_or_default();
                let verdict = incidents.note_refusal(record, history, rules, Instant::now());
                verdict.is_none()
            })
    }

    fn judge_refusal(
        &mut self,
        record: &Admitted,
        is_overtaken: bool,
        has_stored_nothing: bool,
        rules: &RetryRules,
    ) -> Option<Verdict> {
        let now = Instant::now();
        // In strict order, a refused message must not get another try behind a newer message.
        if self.are_refusals_final || (is_overtaken && rules.strict) {
            return rules.judge(Case::proven(Ground::Refused, now), Pressure::None, now);
        }
        let history = self.histories.entry(record.identity()).or_default();
        // A repair that came after the refusal can have ended the wait during the write.
        let mut before = self.incidents_before;
        let incidents = &mut *self.executor.attribution.incidents.lock();
        let sequence = record.identity().sequence;
        let may_be_outdated = has_stored_nothing
            && before.lets_wait(sequence, rules, now)
            && !incidents.lets_wait(sequence, rules, now);
        let incidents = if may_be_outdated {
            &mut before
        } else {
            incidents
        };
        incidents.note_refusal(record, history, rules, now)
    }

    fn judge_missing_parent(
        &self,
        record: &Admitted,
        fault: &Fault,
        rules: &RetryRules,
    ) -> Option<Verdict> {
        if !fault.is_missing_reference() || !self.has_parent_limit() {
            return None;
        }
        let case = self.histories.get(&record.identity())?.wait?;
        rules.judge(case, Pressure::None, Instant::now())
    }
}
