//! Dead letters for waiting messages that the operator has listed in `delivery.dead_letter_sequences`.

use std::sync::Arc;

use tokio::sync::watch;
use tracing::warn;

use super::core::Core;
use super::round::{Tried, Work};
use super::settle::acknowledge;
use super::{Runner, TaskResult};
use crate::delivery::{Admitted, Recollection, Rejection};
use crate::reason::{ErrorType, ReasonCode, Stage};

impl Runner {
    /// Follows the changes of `delivery.dead_letter_sequences`.
    pub(crate) fn follow_dead_letter_sequences(&mut self, sequences: watch::Receiver<Vec<u64>>) {
        self.abandoned = sequences;
    }

    /// Gives up on the listed messages. Only messages that have failed are affected, so a forgotten entry does no harm when a new
    /// stream uses its sequence again.
    pub(super) fn abandon_listed(&mut self) {
        let sequences = self.abandoned.borrow();
        let is_listed = |tried: &Tried| {
            tried.history.failures > 0 && sequences.contains(&tried.record.identity().sequence)
        };
        if sequences.is_empty() || !self.retries.iter().chain(self.lanes.tried()).any(is_listed) {
            return;
        }
        let mut listed = self
            .lanes
            .take_if(|work| matches!(work, Work::Again(tried) if is_listed(tried)));
        listed.extend(
            self.retries
                .extract_if(.., |tried| is_listed(tried))
                .map(Work::Again),
        );
        for work in listed {
            let Work::Again(tried) = work else { continue };
            let core = Arc::clone(&self.core);
            self.tasks.spawn(async move {
                abandon(&core, tried.record).await;
                TaskResult::Sent
            });
        }
    }
}

async fn abandon(core: &Core, record: Admitted) {
    let record = match record
        .recall(&*core.ports.sink, core.settings.write_timeout)
        .await
    {
        Recollection::Stored(committed) => return acknowledge(core, vec![committed]).await,
        // The operator has decided. At worst the message is in the sink too.
        Recollection::Absent(record) | Recollection::NoResponse(record) => record,
    };
    let identity = record.identity();
    let error = core
        .in_hand
        .with_waiting(|waiting| waiting.error_of(&identity))
        .unwrap_or_default();
    warn!(
        stream_sequence = identity.sequence,
        subject = record.envelope().subject,
        error = &*error,
        "the message is listed in delivery.dead_letter_sequences, so it needs a dead letter"
    );
    core.reject(record.reject(Rejection {
        stage: Stage::Delivery,
        reason: ReasonCode::Abandoned,
        error_type: ErrorType::AttemptsExhausted,
        detail: format!("listed in delivery.dead_letter_sequences; the last error: {error}"),
        quote: None,
    }));
}
