//! Reads the state of the stream and its durable regularly, for metrics, readiness and logs. Errors
//! have no other effect.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_delivery::Sink;
use jetsink_diagnostics::Warning;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, StreamSnapshot};
use jetsink_jetstream::watch::{Report, Watch, needs_next_message};
use jetsink_nats::{ApiError, BoundConsumer};
use jetsink_runner::Unstored;
use jetsink_telemetry::{Health, Metrics, StreamLimit};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tracing::{info, warn};

use super::backfill::Backfill;
use super::burst_memory::BurstMemory;
use super::comparison::Comparison;

/// After a denial the next request waits this long. The operator can grant the permission
/// meanwhile.
const DENIED_RETRY_DELAY: Duration = Duration::from_secs(600);

/// Timeout of the lookups in the stream and the sink that rule out a false alarm at the start.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// After this time without a settlement the flow has paused.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Warnings that end as soon as a snapshot does not find them.
const SELF_CLEARING_WARNINGS: [Warning; 3] = [
    Warning::LimitFill,
    Warning::FirstSequenceStands,
    Warning::DurablePaused,
];

/// The watch of one binding.
#[derive(Debug)]
pub(super) struct StreamWatch {
    bound: BoundConsumer,
    poll_interval: Duration,
    metrics: Arc<Metrics>,
    health: Health,
    /// Warns if stream, durable and configuration contradict each other.
    comparison: Arc<Comparison>,
    /// The sequences that the runner has received and not stored.
    unstored: Unstored,
    /// Compares each snapshot with the previous one, and reports losses and other changes.
    watch: Watch,
    began: Instant,
    /// Its summary counts the losses.
    backfill: Option<Backfill>,
}

impl StreamWatch {
    pub(super) fn new(
        bound: BoundConsumer,
        poll_interval: Duration,
        metrics: Arc<Metrics>,
        health: Health,
        comparison: Arc<Comparison>,
        unstored: Unstored,
        backfill: Option<Backfill>,
    ) -> Self {
        Self {
            bound,
            poll_interval,
            metrics,
            health,
            comparison,
            unstored,
            watch: Watch::default(),
            began: Instant::now(),
            backfill,
        }
    }

    /// Reads the durable at the start, before anything is pulled: only then it is still where the
    /// last run left it.
    pub(super) async fn read_before_first_pull(&mut self, sink: &dyn Sink) {
        let snapshot = match self.read().await {
            Ok(snapshot) => snapshot,
            // The regular read reports a missing permission.
            Err(ApiError::Denied(_)) => return,
            Err(error) => {
                warn!(%error, "jetsink cannot check whether the stream removed unread messages while no daemon ran");
                return;
            }
        };
        let removed_unread = snapshot.durable.delivered.stream_seq + 1
            ..=snapshot.stream.state.first_seq.saturating_sub(1);
        let since = self
            .bound
            .stream_exists_since()
            .unwrap_or_else(|| snapshot.stream.exists_since());
        let stored_at = Timestamp(since)..=Timestamp(i64::MAX);
        // A server that is killed forgets deliveries. The sink still has these messages.
        let in_sink = if removed_unread.is_empty() {
            0
        } else {
            let first = *removed_unread.start();
            let last = *removed_unread.end();
            let response = timeout(
                LOOKUP_TIMEOUT,
                sink.memory().count_remembered(removed_unread, stored_at),
            )
            .await;
            response.ok().flatten().unwrap_or_else(|| {
                warn!(first, last, "the stream no longer has these sequences, and the sink cannot say whether it has their messages: so jetsink does not report them as lost. Look for them in the sink");
                u64::MAX
            })
        };
        if let Some(backfill) = &self.backfill {
            backfill.note_start(&snapshot, in_sink);
        }
        let report = self.watch.take_first(snapshot, in_sink);
        self.watch.begin_grace(self.bound.created_now);
        self.publish_report(&report);
    }

    /// Compares once more at the end of a backfill, which can be over before the next regular read.
    pub(super) async fn read_after_last_pull(&mut self, is_settled: bool, limit: Duration) {
        if self.watch.last().is_none() {
            return;
        }
        let Ok(Ok((stream, durable))) = timeout(limit, self.bound.read_state()).await else {
            warn!(
                "jetsink cannot check whether the stream removed unread messages in the last seconds of the backfill"
            );
            return;
        };
        match &self.backfill {
            Some(backfill) if is_settled => backfill.check_settled_range(&stream),
            Some(backfill) => backfill.note_unsettled(&stream, durable.num_ack_pending),
            None => {}
        }
        let report = self.watch.take(StreamSnapshot {
            delivered_before: durable.delivered.consumer_seq,
            stream,
            durable,
            at: self.began.elapsed(),
            ..StreamSnapshot::default()
        });
        if report.may_have_lost {
            self.publish_report(&report);
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(&mut self) -> Infallible {
        let mut is_failing = false;
        // Whether the last snapshot showed no change and no problem.
        let mut is_steady = false;
        let mut settled = self.settlements();
        let mut burst_memory = BurstMemory::default();
        let mut ticks = interval(self.poll_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                _due = ticks.tick() => {}
                never = self.refresh_at_pauses(&mut settled, &mut burst_memory), if !is_failing => match never {},
            }
            if is_steady && self.may_skip_snapshot().await {
                continue;
            }
            is_steady = false;
            match self.read().await {
                Ok(snapshot) => {
                    if snapshot.durable.open() > 0 {
                        self.health.activity().wake();
                    }
                    let is_unchanged = self.is_unchanged(&snapshot.stream);
                    self.comparison
                        .compare(&self.bound, &snapshot.stream, &snapshot.durable)
                        .await;
                    let report = self.watch.take(snapshot);
                    if let Some(end) = self.watch.grace_end()
                        && end < self.began.elapsed() + self.poll_interval
                    {
                        ticks.reset_at(self.began + end);
                    }
                    is_steady = is_unchanged && report.warnings.is_empty();
                    self.publish_report(&report);
                    self.health.end_warning(Warning::StreamUnseen);
                    if std::mem::take(&mut is_failing) {
                        info!("jetsink can read the state of stream and durable again");
                    }
                }
                Err(error) => {
                    self.metrics.watch_failures.increment();
                    let text = format!("the state of stream and durable cannot be read: {error}");
                    self.health.warn(
                        Warning::StreamUnseen,
                        text,
                        Warning::StreamUnseen.lasts(self.poll_interval),
                    );
                    if !std::mem::replace(&mut is_failing, true) {
                        warn!(%error, "jetsink cannot read the state of stream and durable: their metrics are not updated, messages are still stored");
                    }
                    if matches!(error, ApiError::Denied(_)) {
                        ticks.reset_after(DENIED_RETRY_DELAY);
                    } else {
                        self.health.activity().wake();
                    }
                }
            }
        }
    }

    /// A quiet pipeline postpones its snapshot only while the stream is unchanged. Otherwise a
    /// backlog could appear and expire between two snapshots, and a filter would hide that loss.
    async fn may_skip_snapshot(&self) -> bool {
        let (Some(pace), Some(last)) = (self.health.activity().quiet_pace(), self.watch.last())
        else {
            return false;
        };
        // Rounds to the nearest tick.
        if self.began.elapsed() + self.poll_interval / 2 >= last.at + pace.poll {
            return false;
        }
        self.bound
            .poll_stream()
            .await
            .is_ok_and(|stream| self.is_unchanged(&stream))
    }

    fn is_unchanged(&self, stream: &StreamInfo) -> bool {
        self.watch
            .last()
            .is_some_and(|last| last.stream.state == stream.state)
    }

    /// Refreshes the gauges whenever the flow pauses. Otherwise the backlog of a finished burst
    /// would be shown until the next regular read. The burst's memory is returned then too.
    async fn refresh_at_pauses(
        &self,
        settlements_at_refresh: &mut u64,
        burst_memory: &mut BurstMemory,
    ) -> Infallible {
        loop {
            let before = self.settlements();
            self.health
                .activity()
                .sleep(IDLE_INTERVAL, QuietSleep::UntilWoken)
                .await;
            if before != self.settlements() || before == *settlements_at_refresh {
                continue;
            }
            burst_memory.note_pause(&self.metrics);
            // The regular read reports errors.
            if let Ok((stream, durable)) = self.bound.read_state().await {
                self.update_gauges(&stream, &durable);
                self.metrics.consumer_pending.set(durable.num_pending);
                self.metrics
                    .consumer_ack_pending
                    .set(durable.num_ack_pending);
            }
            *settlements_at_refresh = before;
        }
    }

    fn settlements(&self) -> u64 {
        self.metrics.acks_sent.value() + self.metrics.terms_sent.value()
    }

    async fn read(&self) -> Result<StreamSnapshot, ApiError> {
        let mut snapshot = self
            .bound
            .snapshot_since(
                self.watch.last(),
                self.watch.deleted_before(),
                self.began.elapsed(),
            )
            .await?;
        snapshot.unstored = self.unstored.sequences();
        if self.watch.last().is_none() && needs_next_message(&snapshot) {
            let response =
                timeout(LOOKUP_TIMEOUT, self.bound.next_message(&snapshot.durable)).await;
            snapshot.next_message = response.ok().and_then(Result::ok).flatten();
        }
        self.update_gauges(&snapshot.stream, &snapshot.durable);
        Ok(snapshot)
    }

    fn update_gauges(&self, stream: &StreamInfo, durable: &ConsumerInfo) {
        let metrics = &self.metrics;
        let state = &stream.state;
        let Timestamp(now) = SystemClock.now();
        metrics.stream_read.set(now / 1_000_000_000);
        metrics.stream_messages.set(state.messages);
        metrics.stream_bytes.set(state.bytes);
        metrics.stream_first_sequence.set(state.first_seq);
        metrics.stream_last_sequence.set(state.last_seq);
        metrics.stream_deleted.set(state.num_deleted);
        metrics.stream_consumers.set(state.consumer_count);
        metrics
            .consumer_ack_pending_limit
            .set(durable.config.max_ack_pending.max(0));
        metrics.consumer_paused.set(i64::from(durable.paused));
    }

    fn publish_report(&self, report: &Report) {
        if let Some(backfill) = self.backfill.as_ref().filter(|_| report.may_have_lost) {
            backfill.note_loss(self.watch.certain_loss(report));
        }
        let metrics = &self.metrics;
        let limits = [
            StreamLimit::Messages,
            StreamLimit::Bytes,
            StreamLimit::AccountBytes,
        ];
        for (limit, fill) in limits.into_iter().zip(report.fill) {
            metrics.stream_limit_fill.set_hundredths(limit, fill);
        }
        metrics
            .consumer_ack_floor_age
            .set(report.ack_floor_age.as_secs());
        // Publishes that an interest stream discarded because no consumer wanted them.
        metrics.stream_vanished.add(report.vanished);
        metrics
            .stream_deleted_in_flight
            .add(report.deleted_in_flight);
        metrics.stream_removed_unread.add(report.removed_unread);
        metrics.leader_changes.add(report.leader_changes);
        for warning in SELF_CLEARING_WARNINGS
            .into_iter()
            .filter(|warning| report.warnings.iter().all(|(found, _)| found != warning))
        {
            self.health.end_warning(warning);
        }
        for (warning, text) in &report.warnings {
            self.health
                .warn(*warning, text.clone(), warning.lasts(self.poll_interval));
        }
        for notice in &report.notices {
            self.health.changed(notice.text.clone());
            if notice.warns {
                warn!(code = notice.code, "{}", notice.text);
            } else {
                info!(code = notice.code, "{}", notice.text);
            }
        }
    }
}
