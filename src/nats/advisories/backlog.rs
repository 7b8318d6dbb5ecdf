//! Reports how many advisories of a watcher wait, and whether their stream evicts them unread.
//!
//! A watcher is a pipeline without a sink, which dead-letters the failures of an application's
//! durable. Here `self.bound` is that durable, and `advisories` is the durable on the stream that
//! captures its advisories.

use std::convert::Infallible;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_diagnostics::Warning;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_jetstream::preflight::{never_exhausts, percent};

use crate::advisories::reader::AdvisoryReader;
use crate::durable::bind::BoundConsumer;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// From this percentage of a limit on, a stream counts as full.
const FULL_PERCENT: u64 = 90;

impl AdvisoryReader {
    /// Keeps the backlog metric and the warnings of a watcher current.
    pub(super) async fn watch_backlog(&self, advisories: &BoundConsumer) -> Infallible {
        if !self.watches {
            return std::future::pending().await;
        }
        // The last sequence of the advisory stream when this watcher had no backlog.
        let mut drained_at = None;
        loop {
            self.warn_of_durable();
            self.bound
                .connection
                .activity
                .sleep(POLL_INTERVAL, QuietSleep::PollInterval)
                .await;
            // The watchers share this poll. `stream` is `None` if the server denies it.
            let last_sequence = match advisories.stream {
                Some(_) => advisories.poll_stream().await.ok(),
                None => None,
            }
            .map(|stream| stream.state.last_seq);
            if last_sequence.is_none() || last_sequence != drained_at {
                let backlog = self.report_backlog(advisories).await;
                drained_at = last_sequence.filter(|_| backlog == Some(0));
            }
        }
    }

    fn warn_of_durable(&self) {
        if !self.bound.is_absent()
            && let Some(finding) = never_exhausts(&self.bound.names.stream, &self.bound.info)
        {
            self.bound
                .connection
                .observer
                .warning(Warning::NoMaxDeliver, &finding.text());
        }
    }

    /// Updates the backlog metric, and returns the backlog. Does nothing for a pipeline with a sink.
    pub(super) async fn report_backlog(&self, advisories: &BoundConsumer) -> Option<u64> {
        if !self.watches {
            return None;
        }
        let durable = advisories.guard.fetch_info().await.ok()?;
        // `open` counts the advisories that are undelivered or unsettled.
        let backlog = durable.open();
        let connection = &self.bound.connection;
        connection
            .observer
            .count(&|metrics| metrics.advisory_backlog.set(backlog));
        if durable.num_pending > 0 {
            connection.activity.wake();
            self.warn_if_evicted(advisories).await;
        }
        Some(backlog)
    }

    async fn warn_if_evicted(&self, advisories: &BoundConsumer) {
        let Ok((stream, durable)) = advisories.read_state().await else {
            return;
        };
        if stream.state.first_seq > durable.delivered.stream_seq + 1
            && is_backlog_at_limit(advisories, &stream, &durable).await
        {
            let text = format!(
                "stream {} has evicted advisories while this watcher had a backlog: failures before \
                 {} may have no dead letter, also those of the stream's other watchers",
                stream.config.name, stream.state.first_ts
            );
            self.bound
                .connection
                .observer
                .warning(Warning::AdvisoriesEvicted, &text);
        }
    }
}

/// Whether this watcher's oldest unread advisory is close to eviction too. Watchers can share the
/// stream, so a gap alone proves no loss: the evicted advisories may all have been for the others.
async fn is_backlog_at_limit(
    advisories: &BoundConsumer,
    stream: &StreamInfo,
    durable: &ConsumerInfo,
) -> bool {
    let state = &stream.state;
    let (sequence, stored_at) = match advisories.next_message(durable).await {
        Ok(Some(next)) => next,
        Ok(None) => return false,
        Err(_) => (state.first_seq, nanoseconds(&state.first_ts)),
    };
    let is_full = stream
        .fills()
        .into_iter()
        .any(|(_, limit, used)| limit.is_some_and(|limit| percent(used, limit) >= FULL_PERCENT));
    let now = nanoseconds(&stream.ts).max(nanoseconds(&state.last_ts));
    let max_age = stream.config.max_age;
    // Close to eviction means past half of `max_age`, or in the older half of a full stream.
    let is_old = max_age > 0 && now.abs_diff(stored_at) > max_age / 2;
    is_old || (is_full && sequence <= state.first_seq.midpoint(state.last_seq))
}
