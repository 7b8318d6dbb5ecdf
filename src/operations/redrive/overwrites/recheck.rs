//! Repeats the check of a message that has waited in a batch, or whose write is tried again.

use super::{OverwriteChecks, OverwriteVerdict};
use crate::dead_letters::KeepReason;
use crate::dead_letters::session::DlqSession;

impl OverwriteChecks {
    /// Updates the verdict of [`check_write`](Self::check_write) with the messages that have
    /// arrived since.
    pub(in crate::redrive) async fn check_again(
        &mut self,
        session: &DlqSession,
        verdict: &mut OverwriteVerdict,
    ) {
        for ((index, write), record) in verdict.writes.iter_mut().zip(&verdict.records) {
            // Without a sequence, the operator has accepted a write without a check.
            if write.checked_up_to > 0
                && let Some(check) = self.checks.get_mut(index)
            {
                let decision = check
                    .decide_write(session, write, record, check.read_lifetime)
                    .await;
                verdict.safety = verdict.safety.max(decision.safety);
                verdict.kept = decision.conflict.map(|conflict| {
                    let cause = check.explain(&conflict);
                    KeepReason(format!("{cause}; {}", conflict.remedy().in_words()))
                });
            }
        }
    }
}
