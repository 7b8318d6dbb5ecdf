//! Checks the filters of the durable against the stored messages: whether they match any, and
//! whether they match schedules.
//!
//! A schedule is a message with the header `Nats-Schedule`, which makes the server publish other
//! messages. On a stream that deletes settled messages, an acknowledgement would delete the
//! schedule.

use std::future::ready;
use std::pin::pin;

use futures_util::StreamExt as _;
use jetsink_jetstream::preflight::{Facts, Plan};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::client::connect::Connection;
use crate::error::ApiError;
use crate::streams::stored::{SCHEDULE, StreamReader};

/// The maximum number of messages that are searched for a schedule. A later one stops the daemon
/// when it is delivered.
const MAX_SCANNED_MESSAGES: usize = 100;

/// Adds the result to the facts.
pub(super) async fn probe(
    connection: &Connection,
    plan: &Plan,
    facts: &mut Facts,
    deadline: Instant,
) {
    let Some(stream) = facts
        .stream
        .found()
        .filter(|stream| stream.state.messages > 0)
    else {
        return;
    };
    let reader = StreamReader::new(connection, &plan.stream);
    let first = stream.state.first_seq;
    let filters = facts.filters(plan);
    if stream.config.removes_schedules() {
        let settled = facts
            .durable
            .found()
            .map_or(0, |durable| durable.ack_floor.stream_seq);
        let stored = reader
            .matching(filters, first.max(settled + 1)..=u64::MAX)
            .take(MAX_SCANNED_MESSAGES);
        let stored = stored
            .take_until(sleep_until(deadline))
            .filter_map(|message| ready(message.ok()));
        let schedules = stored.filter(|message| ready(message.headers.get(SCHEDULE).is_some()));
        let schedule = pin!(schedules).next().await;
        facts.schedule = schedule.map(|message| (message.sequence, message.subject));
        // Perhaps only schedules are stored, and none has published a message yet. Then nothing is
        // known about the filters.
        return;
    }
    let has_delivered = facts.wanted.is_none()
        && facts
            .durable
            .found()
            .is_some_and(|durable| durable.delivered.consumer_seq > 0);
    for filter in filters.into_iter().filter(|_| !has_delivered) {
        match timeout_at(deadline, reader.next(first, &filter)).await {
            Ok(Err(ApiError::MessageNotFound)) => facts.unmatched.push(filter),
            Ok(Ok(_)) => {}
            Ok(Err(_)) | Err(_) => return,
        }
    }
}
