//! The checks and the write as separate steps, for commands such as `jetsink audit --repair`.
//!
//! Such a *replay* stores messages that no durable has delivered, so nothing is acknowledged.
//! Rejected messages go to the queue for dead letters, from which the command takes them.

use jetsink_delivery::{Admitted, Committed, Received};
use tokio_util::sync::CancellationToken;

use super::{RoundExecutor, RoundPurpose};
use crate::output::admit::CheckThreads;
use crate::queues::ReadyBatch;
use crate::work::{PendingRetry, Work};

impl RoundExecutor {
    /// Checks and transforms one message. Returns `None` if the message is skipped or rejected.
    pub(crate) async fn check(&self, received: Received) -> Option<Admitted> {
        let work = vec![Work::New(received)];
        let mut admission = self.checker.admit(work, CheckThreads::One).await;
        admission.records.pop()
    }

    /// Tries once to store the records. Returns the stored records, and the records that can be
    /// tried again. A record that the sink refuses is rejected, and is in neither list. After
    /// `stop`, the requests in flight are completed, and no other begins.
    pub(crate) async fn replay(
        &self,
        records: Vec<Admitted>,
        stop: &CancellationToken,
    ) -> (Vec<Committed>, Vec<PendingRetry>) {
        let batch = ReadyBatch::out_of_turn(records.into_iter().map(Work::untried).collect());
        let mut round = std::pin::pin!(self.run(batch, RoundPurpose::Replay, None));
        let outcome = tokio::select! {
            biased;
            () = stop.cancelled() => {
                self.writer.pacer().close();
                round.await
            }
            outcome = &mut round => outcome,
        };
        let failed = outcome.retries.into_iter().filter_map(Work::into_retry);
        (outcome.unacknowledged, failed.collect())
    }
}
