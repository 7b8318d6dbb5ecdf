//! Lets the mirror of a key-value bucket delete the keys whose markers it has missed. A marker lasts no
//! longer than the bucket's `max_age`, so a long outage misses it.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_base::clock::Timestamp;
use jetsink_config::Settings;
use jetsink_delivery::{ExpiredMessages, Sink};
use jetsink_diagnostics::Warning;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_message::envelope::bucket_of;
use jetsink_nats::BoundConsumer;
use jetsink_telemetry::Health;
use tokio::time::timeout;
use tracing::info;

use super::backfill::Backfill;
use super::changes::HarmKind;

/// How often a pipeline that may have missed markers is asked whether it has caught up.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Follows one binding of such a mirror.
pub(super) struct ExpiredKeys {
    bound: BoundConsumer,
    sink: Arc<dyn Sink>,
    health: Health,
    backfill: Option<Backfill>,
    interval: Duration,
    write_timeout: Duration,
    /// No marker up to this sequence is missed. `None`: one may be.
    seen_up_to: Option<u64>,
}

impl ExpiredKeys {
    /// `None` unless the sink mirrors a bucket with markers, and has each key's newest message.
    pub(super) fn new(
        bound: &BoundConsumer,
        sink: &Arc<dyn Sink>,
        settings: &Settings,
        health: &Health,
        backfill: Option<&Backfill>,
    ) -> Option<Self> {
        let stream = &bound.stream.as_ref()?.config;
        let has_markers = bucket_of(&stream.name).is_some() && stream.subject_delete_marker_ttl > 0;
        let is_mirror = sink.profile().takes_markers
            && !settings.gate.transform.can_leave_old_rows()
            && !HarmKind::DeletesUnmarked.is_listed_by(&settings.consumer);
        (has_markers && is_mirror).then(|| Self {
            bound: bound.clone(),
            sink: Arc::clone(sink),
            health: health.clone(),
            backfill: backfill.cloned(),
            interval: settings.delivery.watch_interval,
            write_timeout: settings.delivery.write_timeout,
            seen_up_to: None,
        })
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        loop {
            let is_behind = self.look().await;
            let delay = if is_behind {
                CATCH_UP_INTERVAL
            } else {
                self.interval
            };
            let activity = self.health.activity();
            activity.sleep(delay, QuietSleep::PollInterval).await;
        }
    }

    /// Deletes the expired keys if there can be any. Returns whether that waits for unsettled messages.
    pub(super) async fn look(&mut self) -> bool {
        // The stream is read first, so a durable without open messages has settled all that it showed.
        let Ok((stream, durable)) = self.bound.read_state().await else {
            return false;
        };
        let first = stream.state.first_seq;
        let has_missed = self.seen_up_to.is_none_or(|seen| first > seen + 1);
        if has_missed {
            self.seen_up_to = None;
            if durable.open() > 0 {
                return true;
            }
            if !self.delete(&stream).await {
                return false;
            }
        }
        self.seen_up_to = Some(settled_up_to(&stream, &durable));
        false
    }

    /// Returns whether it has succeeded.
    async fn delete(&self, stream: &StreamInfo) -> bool {
        let state = &stream.state;
        let since = self.bound.stream_exists_since();
        let expired = ExpiredMessages {
            since: Timestamp(since.unwrap_or_else(|| stream.exists_since())),
            first_sequence: state.first_seq,
            first_time: (state.messages > 0).then(|| Timestamp(nanoseconds(&state.first_ts))),
        };
        let deletion = self.sink.memory().delete_expired(expired);
        let cause = match timeout(self.write_timeout, deletion).await {
            Ok(Ok(0)) => return true,
            Ok(Ok(keys)) => {
                info!(
                    keys,
                    "jetsink has deleted keys that the bucket no longer has"
                );
                return true;
            }
            Ok(Err(fault)) => fault.detail().to_owned(),
            Err(_) => format!("no response within {:?}", self.write_timeout),
        };
        let text =
            format!("the sink may have expired keys, and jetsink cannot delete them: {cause}");
        if self
            .health
            .raise(Warning::SinkNeedsAttention, "expired keys", &text)
            && let Some(backfill) = &self.backfill
        {
            backfill.note_warning(&text);
        }
        false
    }
}

/// A durable with a filter stays behind the stream although it has nothing to do.
const fn settled_up_to(stream: &StreamInfo, durable: &ConsumerInfo) -> u64 {
    if durable.open() == 0 {
        stream.state.last_seq
    } else {
        durable.done_up_to()
    }
}
