//! Finds messages of a work queue that will not be delivered again. Needs no advisories.
//!
//! A work queue deletes settled messages. So a message has exceeded `max_deliver` if it is still
//! stored although the durable has delivered it and waits for no settlement. The deletion takes a
//! moment, so jetsink counts a message only if this was already so at the check before.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use jetsink_base::activity::QuietSleep;
use tracing::{debug, info, warn};

use crate::advisories::advisory::{Advisory, Kind};
use crate::advisories::given_up::given_up;
use crate::advisories::names::advisory_durable;
use crate::advisories::reader::AdvisoryReader;
use crate::error::ApiError;
use crate::reply;

/// jetsink counts at most this number of messages.
const MAX_COUNTED_MESSAGES: usize = 1000;
/// Without a `max_deliver`, only an earlier limit or a fault of the server leaves such a message.
/// A replica that lags is more likely, so the message must stay for this many checks.
const CHECKS_WITHOUT_LIMIT: usize = 6;

impl AdvisoryReader {
    /// Counts the messages again and again, and dead-letters them where the settings allow that.
    /// Does nothing unless the stream is a work queue. Never ends.
    pub(super) async fn watch_exhausted(&self, interval: Duration) {
        let is_work_queue = self
            .bound
            .stream
            .as_ref()
            .is_some_and(|stream| stream.config.is_work_queue());
        // An application's durable without `max_deliver` may leave messages on the queue on
        // purpose.
        if !is_work_queue || (self.watches && self.bound.info.config.max_deliver <= 0) {
            return std::future::pending().await;
        }
        let checks = if self.bound.info.config.max_deliver > 0 {
            1
        } else {
            CHECKS_WITHOUT_LIMIT
        };
        let mut earlier_positions = VecDeque::from(vec![0; checks]);
        let mut previous_count = 0;
        let mut handed_over = BTreeSet::new();
        loop {
            self.bound
                .connection
                .activity
                .sleep(interval, QuietSleep::PollInterval)
                .await;
            // `done_up_to` is the ack floor, or the last delivery if nothing is unsettled.
            let position = match self.bound.guard.recent(interval).await {
                Ok(info) if self.bound.guard.is_same(&info) => info.done_up_to(),
                Ok(_) | Err(_) => continue,
            };
            earlier_positions.push_back(position);
            let up_to = earlier_positions.pop_front().unwrap_or(0).min(position);
            let messages = self
                .stream_reader
                .matching(self.bound.info.config.filters(), 1..=up_to)
                .take(MAX_COUNTED_MESSAGES);
            let sequences: Vec<u64> = match messages
                .map_ok(|message| message.sequence)
                .try_collect()
                .await
            {
                Ok(sequences) => sequences,
                Err(error) => {
                    debug!(%error, "messages that exceeded max_deliver cannot be read now");
                    continue;
                }
            };
            let count = sequences.len();
            self.bound
                .connection
                .observer
                .count(&|metrics| metrics.exhausted_messages.set(count));
            if std::mem::replace(&mut previous_count, count) != count {
                self.log_exhausted(count);
            }
            if self.settings.remove_exhausted && self.are_advisories_done().await {
                for sequence in sequences
                    .iter()
                    .filter(|sequence| !handed_over.contains(*sequence))
                {
                    self.hand_over_exhausted(*sequence).await;
                }
                handed_over = sequences.into_iter().collect();
            }
        }
    }

    fn log_exhausted(&self, count: usize) {
        let stream = self.bound.names.stream.as_str();
        if count > 0 {
            let consequence = if self.settings.remove_exhausted {
                "jetsink removes each one when its dead letter is confirmed"
            } else {
                "jetsink does not remove them (dead_letter.remove_exhausted = false)"
            };
            warn!(
                stream,
                count,
                "the work queue keeps messages that exceeded max_deliver (jetsink counts up to {MAX_COUNTED_MESSAGES}): they count against \
                 the limits of the stream; {consequence}"
            );
        } else {
            info!(
                stream,
                "the work queue no longer keeps messages that exceeded max_deliver"
            );
        }
    }

    /// Whether jetsink has read all advisories. An advisory that arrives after jetsink has removed
    /// its message would look like a loss.
    async fn are_advisories_done(&self) -> bool {
        let Ok(stream) = self.find_stream().await else {
            return false;
        };
        let Some(stream) = stream else { return true };
        let durable = advisory_durable(&self.bound.names.stream, &self.bound.names.consumer);
        match self.bound.connection.api.consumer(&stream, &durable).await {
            Ok(info) => info.open() == 0,
            Err(error) => matches!(error, ApiError::StreamNotFound),
        }
    }

    /// Reads the message from the stream, and passes it to the runner for dead-lettering.
    async fn hand_over_exhausted(&self, sequence: u64) {
        let Ok(mut message) = self.stream_reader.get(sequence).await else {
            return;
        };
        message.subject = self.bound.as_published(message.subject);
        let advisory = Advisory {
            kind: Kind::Stuck,
            stream_sequence: sequence,
            deliveries: u64::try_from(self.bound.info.config.max_deliver).unwrap_or(1),
            at: message.stored_at,
        };
        let (names, incarnation) = (&self.bound.names, self.bound.incarnation());
        let received = given_up(
            &advisory,
            message,
            names,
            incarnation,
            reply::rebuilt(names, sequence, 1),
        );
        let _runner_has_ended = self.to_runner.send(received).await;
    }
}
