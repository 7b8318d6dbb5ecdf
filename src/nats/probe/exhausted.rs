//! Finds messages that a work-queue or interest stream keeps although they exceeded `max_deliver`.

use std::future::ready;

use futures_util::StreamExt as _;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_jetstream::preflight::{Exhausted, FetchResult};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::client::connect::Connection;
use crate::streams::stored::{SCHEDULE, StreamMessage, StreamReader};

/// The maximum number of stored messages that are read.
const MAX_SCANNED_MESSAGES: usize = 1000;
/// The maximum number of sequences that are named.
const MAX_NAMED_SEQUENCES: usize = 10;

/// Counts the messages that exceeded `max_deliver`. A stored message at or below the last delivery
/// has either done so or is unsettled, and the server counts the unsettled ones.
pub(super) async fn exhausted(
    connection: &Connection,
    stream: &FetchResult<StreamInfo>,
    durable: &FetchResult<ConsumerInfo>,
    consumers: &FetchResult<Vec<ConsumerInfo>>,
    deadline: Instant,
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
        .take_until(sleep_until(deadline))
        .filter_map(|message| ready(message.ok()));
    let messages = messages
        .filter(|message| ready(!is_kept(message)))
        .map(|message| message.sequence);
    let mut stored: Vec<u64> = messages.take(MAX_SCANNED_MESSAGES).collect().await;
    stored.sort_unstable();
    classify(&stored, durable)
}

/// Messages up to the ack floor are given up. Above it, only the number is known: those that are
/// stored, less the unsettled ones.
fn classify(stored: &[u64], durable: &ConsumerInfo) -> Exhausted {
    let below = stored.partition_point(|sequence| *sequence <= durable.ack_floor.stream_seq);
    let above = stored.len().saturating_sub(below);
    let in_flight = usize::try_from(durable.num_ack_pending)
        .unwrap_or(usize::MAX)
        .min(above);
    let named = if in_flight < above {
        stored
    } else {
        stored.get(..below).unwrap_or_default()
    };
    let count = |messages: usize| u64::try_from(messages).unwrap_or(u64::MAX);
    Exhausted {
        count: count(below + above - in_flight),
        sequences: named.iter().copied().take(MAX_NAMED_SEQUENCES).collect(),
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
    deadline: Instant,
) -> Option<(u64, String)> {
    let stream = stream
        .found()
        .filter(|stream| stream.config.retention == "workqueue")?;
    if stream.state.messages == 0 {
        return None;
    }
    let messages = StreamReader::new(connection, &stream.config.name);
    let message = timeout_at(deadline, messages.next(stream.state.first_seq, ">"))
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
