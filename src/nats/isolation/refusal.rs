//! Names the malformed messages that stop a durable with `ack_policy = "all"`
//! (docs/guides/consumers.md#a-malformed-message-stops-the-pipeline).
//!
//! jetsink cannot settle such a message alone: the server would also settle the deliveries that
//! were lost with the connection. Deleting a delivered message has the same effect. So jetsink
//! leaves the durable reset, and pulls nothing until the message is gone.

use futures_util::{StreamExt as _, TryStreamExt as _};
use tracing::warn;

use super::search::Search;
use crate::durable::bind::BoundConsumer;
use crate::error::NatsError;

/// The maximum number of sequences that one error names.
const MAX_NAMED_SEQUENCES: usize = 20;
/// The search covers at least this many sequences after the ack floor. Another daemon can have
/// reset the durable, and then the durable no longer shows what it had delivered.
const MIN_SEARCHED_SEQUENCES: u64 = 1_000;

/// Checks the messages that a reset durable will deliver again. `delivered` is the last stream
/// sequence that it had delivered.
///
/// # Errors
/// One of these messages is malformed, or the stream can still have one that an earlier check has
/// found.
pub(crate) async fn refuse_malformed(
    bound: &BoundConsumer,
    delivered: u64,
) -> Result<(), NatsError> {
    let floor = bound.info.ack_floor.stream_seq;
    // Malformed messages end the connection. The quarantine remembers them across bindings.
    let known = bound.quarantine.blocking();
    let (after, up_to) = match known.first().zip(known.last()) {
        Some((first, last)) => (floor.max(first.saturating_sub(1)), *last),
        None => (
            floor,
            delivered.max(floor.saturating_add(MIN_SEARCHED_SEQUENCES)),
        ),
    };
    let found = Search::new(bound)
        .unsettled(after, up_to)
        .map_ok(|(message, _)| message.sequence);
    let mut sequences: Vec<u64> = match found.take(MAX_NAMED_SEQUENCES).try_collect().await {
        Ok(sequences) => sequences,
        Err(error) if known.is_empty() => {
            warn!(%error, "jetsink cannot read the stream to look for malformed messages, and pulls again");
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    sequences.sort_unstable();
    bound.quarantine.set_blocking(sequences.clone());
    if sequences.is_empty() {
        return Ok(());
    }
    Err(NatsError::Malformed {
        stream: bound.names.stream.clone(),
        sequences,
    })
}
