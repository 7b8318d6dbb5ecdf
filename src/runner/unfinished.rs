//! The messages that a graceful stop could not store, and what becomes of them.

use jetsink_base::text::sequence_ranges;
use jetsink_delivery::Presence;
use jetsink_message::envelope::Identity;
use jetsink_telemetry::Metrics;
use tokio::time::Instant;
use tracing::{error, warn};

use super::binding::CurrentBinding;
use super::unacked::UnackedMessages;

/// The messages in memory that are not stored, and whether the stream still has them.
#[derive(Debug)]
pub(super) struct UnfinishedMessages(Vec<(Identity, Presence)>);

impl UnfinishedMessages {
    /// Lists the unstored messages in memory, and asks the stream whether it still has them.
    /// Without a response by `deadline`, their presence is unknown.
    pub(super) async fn find(
        unacked: &UnackedMessages,
        binding: &CurrentBinding,
        deadline: Instant,
    ) -> Self {
        let messages = unacked.not_stored();
        let presence = binding.presence(&messages, Some(deadline)).await;
        Self(messages.into_iter().zip(presence).collect())
    }

    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the stream certainly has all of them.
    pub(super) fn are_on_the_stream(&self) -> bool {
        self.0
            .iter()
            .all(|(_, presence)| *presence == Presence::Stored)
    }

    /// Logs the messages, and counts the lost ones.
    pub(super) fn report(&self, metrics: &Metrics) {
        let sequences = |wanted: Presence| {
            let wanted = self.0.iter().filter(|(_, presence)| *presence == wanted);
            wanted
                .map(|(identity, _)| identity.sequence)
                .collect::<Vec<_>>()
        };
        let stored = sequences(Presence::Stored);
        let lost = sequences(Presence::Removed);
        let unknown = sequences(Presence::Unknown);
        if !stored.is_empty() {
            warn!(
                count = stored.len(),
                "jetsink stops with messages that it has not stored. The stream has them, so the server will deliver them again"
            );
        }
        if !unknown.is_empty() {
            let sequences = sequence_ranges(&unknown);
            warn!(
                count = unknown.len(),
                sequences,
                "jetsink exits without storing these messages, and cannot ask whether the stream still has them. If it has not, they are lost"
            );
        }
        if !lost.is_empty() {
            metrics.messages_lost.add(lost.len());
            let sequences = sequence_ranges(&lost);
            error!(
                count = lost.len(),
                sequences,
                "messages are lost, unless an earlier delivery of them was stored: the stream no longer has them, and jetsink \
                 could not store them in time"
            );
        }
    }
}
