//! Finds messages that a work-queue or interest stream keeps although they exceeded `max_deliver`.

use std::future::ready;

use futures_util::StreamExt as _;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::jetstream::preflight::{Exhausted, FetchResult};
use crate::nats::client::connect::Connection;
use crate::nats::streams::stored::{SCHEDULE, StreamMessage, StreamReader};

/// The most stored messages that are read.
const LOOKED_AT: usize = 1000;
/// The most sequences that are named.
const NAMED: usize = 10;

/// A message that is stored, and not above the last delivery, is either unsettled or given up. The server counts the unsettled
/// ones.
pub(super) async fn exhausted(
    connection: &Connection,
    stream: &FetchResult<StreamInfo>,
    durable: &FetchResult<ConsumerInfo>,
    consumers: &FetchResult<Vec<ConsumerInfo>>,
    ends: Instant,
) -> Exhausted {
    let (Some(stream), Some(durable)) = (stream.found(), durable.found()) else {
        return Exhausted::default();
    };
    let others: Vec<_> = match (stream.config.retention.as_str(), consumers) {
        ("workqueue", _) => Vec::new(),
        ("interest", FetchResult::Found(all)) => all
            .iter()
            .filter(|other| other.name != durable.name)
            .collect(),
        _ => return Exhausted::default(),
    };
    // The stream keeps messages that another consumer has not settled.
    let is_kept = |message: &StreamMessage| {
        let keeps = |other: &&ConsumerInfo| {
            message.sequence > other.done_up_to() && other.config.delivers(&message.subject)
        };
        others.iter().any(keeps)
    };
    let range = stream.state.first_seq..=durable.delivered.stream_seq;
    let messages = StreamReader::new(connection, &stream.config.name)
        .matching(durable.config.filters(), range);
    let messages = messages
        .take_until(sleep_until(ends))
        .filter_map(|message| ready(message.ok()));
    let messages = messages
        .filter(|message| ready(!is_kept(message)))
        .map(|message| message.sequence);
    let mut found: Vec<u64> = messages.take(LOOKED_AT).collect().await;
    found.sort_unstable();
    classify(&found, durable)
}

/// Messages up to the ack floor are given up. Above it, only the number is known: those that are stored, less the unsettled ones.
fn classify(found: &[u64], durable: &ConsumerInfo) -> Exhausted {
    let below = found.partition_point(|sequence| *sequence <= durable.ack_floor.stream_seq);
    let above = found.len().saturating_sub(below);
    let in_flight = usize::try_from(durable.num_ack_pending)
        .unwrap_or(usize::MAX)
        .min(above);
    let named = if in_flight < above {
        found
    } else {
        found.get(..below).unwrap_or_default()
    };
    let count = |messages: usize| u64::try_from(messages).unwrap_or(u64::MAX);
    Exhausted {
        count: count(below + above - in_flight),
        sequences: named.iter().copied().take(NAMED).collect(),
        in_hand: if in_flight < above {
            count(in_flight)
        } else {
            0
        },
    }
}

/// The oldest message of a work queue, unless it is a schedule: schedules stay.
pub(super) async fn oldest(
    connection: &Connection,
    stream: &FetchResult<StreamInfo>,
    ends: Instant,
) -> Option<(u64, String)> {
    let stream = stream
        .found()
        .filter(|stream| stream.config.retention == "workqueue")?;
    if stream.state.messages == 0 {
        return None;
    }
    let messages = StreamReader::new(connection, &stream.config.name);
    let message = timeout_at(ends, messages.next(stream.state.first_seq, ">"))
        .await
        .ok()?
        .ok()?;
    message
        .headers
        .get(SCHEDULE)
        .is_none()
        .then_some((message.sequence, message.subject))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_count_excludes_unacked() {
        let mut durable: ConsumerInfo = serde_json::from_value(serde_json::json!({
            "created": "", "config": {}, "delivered": { "stream_seq": 9 }, "ack_floor": { "stream_seq": 3 }
        }))
        .unwrap();
        let with = |durable: &ConsumerInfo| {
            let Exhausted {
                count,
                sequences,
                in_hand,
            } = classify(&[1, 2, 4, 5, 6], durable);
            (count, sequences, in_hand)
        };
        assert_eq!(with(&durable), (5, vec![1, 2, 4, 5, 6], 0));
        durable.num_ack_pending = 1;
        assert_eq!(with(&durable), (4, vec![1, 2, 4, 5, 6], 1));
        durable.num_ack_pending = 3;
        assert_eq!(with(&durable), (2, vec![1, 2], 0));
        durable.num_ack_pending = 900;
        assert_eq!(
            with(&durable),
            (2, vec![1, 2], 0),
            "others were not looked at"
        );
    }
}
