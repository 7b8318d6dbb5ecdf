//! Compares stream, durable and sink, at each bind and while the pipeline runs. What does not fit
//! begins a hold, or becomes a lasting warning and a line in the summary of a backfill.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_delivery::{Sink, SinkNotice};
use jetsink_diagnostics::{Code, Finding, Level, NotReady, Warning};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_jetstream::preflight::{new_destination, wrong_transform};
use jetsink_nats::{BoundConsumer, Connection};
use jetsink_telemetry::{Health, Metrics, Role};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backfill::Backfill;
use super::changes::RecordKeeper;

/// How often the sink is asked for its notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the destination of a sink that is down is looked for. A migration can swap tables meanwhile.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The comparison of one pipeline, over all its bindings.
#[derive(Debug)]
pub(super) struct Comparison {
    health: Health,
    metrics: Arc<Metrics>,
    partitions: Option<u32>,
    backfill: Option<Backfill>,
    record: Arc<RecordKeeper>,
    /// Stops the runner and closes the sink. The review of the next start then decides on the hold.
    hold: CancellationToken,
    /// The user has chosen another destination.
    expects_new_destination: bool,
    /// A time before the sink was opened.
    began: Timestamp,
    /// The durable as it was read last. `None` before the first bind.
    durable: Mutex<Option<ConsumerInfo>>,
    /// The stream at the last bind.
    stream: Mutex<Option<Arc<StreamInfo>>>,
}

impl Comparison {
    /// Must be called before the sink is opened.
    pub(super) fn new(
        health: Health,
        metrics: Arc<Metrics>,
        partitions: Option<u32>,
        backfill: Option<Backfill>,
        record: Arc<RecordKeeper>,
        hold: CancellationToken,
        expects_new_destination: bool,
    ) -> Self {
        Self {
            health,
            metrics,
            partitions,
            backfill,
            record,
            hold,
            expects_new_destination,
            began: SystemClock.now(),
            durable: Mutex::default(),
            stream: Mutex::default(),
        }
    }

    /// Compares a durable that has just been bound, before anything is pulled.
    pub(super) async fn at_bind(&self, bound: &BoundConsumer, sink: &dyn Sink) {
        let previous = self.durable.lock().replace((*bound.info).clone());
        self.stream.lock().clone_from(&bound.stream);
        let mut notices = sink.take_notices();
        if previous.is_none() && !self.expects_old_records(&bound.info) {
            notices.retain(|notice| !matches!(notice, SinkNotice::NewDestination { .. }));
        }
        self.report_notices(notices);
        if let Some(stream) = &bound.stream {
            self.compare(bound, stream, &bound.info).await;
        }
    }

    /// Whether the destination should have had the durable's messages when the sink was opened. It
    /// need not if the durable is newer than this pipeline, because another daemon started at the
    /// same time. Nor need it for a guest, which runs another daemon's partition and can have a
    /// separate destination.
    fn expects_old_records(&self, durable: &ConsumerInfo) -> bool {
        let role = self.health.assignment().map(|assignment| assignment.role);
        role != Some(Role::Guest) && nanoseconds(&durable.created) < self.began.0
    }

    /// Compares the stream with the durable and with the configuration.
    pub(super) async fn compare(
        &self,
        bound: &BoundConsumer,
        stream: &StreamInfo,
        durable: &ConsumerInfo,
    ) {
        *self.durable.lock() = Some(durable.clone());
        let connection = bound.connection();
        if let Some(count) = self.partitions
            && let Some(finding) =
                wrong_transform(count, &stream.config, &connection.server_version())
            && finding.level != Level::Info
        {
            self.report(Warning::PartitionsDiffer, &finding.seen, &finding);
        }
        let is_ahead = connection
            .stream_behind(durable, stream)
            .await
            .found()
            .is_some();
        if is_ahead && self.record.note_ahead(durable.delivered.stream_seq) {
            self.hold.cancel();
        }
    }

    /// Reports a finding of the start that needs a lasting warning. Returns false for any other.
    pub(super) fn report_if_lasting(&self, finding: &Finding) -> bool {
        let is_lasting = finding.code == Code::PartitionLeftOver;
        if is_lasting {
            self.report(Warning::PartitionsDiffer, &finding.seen, finding);
        }
        is_lasting
    }

    /// Reports the notices of the sink until it is dropped, and begins a hold if the sink is down because
    /// its destination is gone.
    pub(super) async fn follow_sink(self: Arc<Self>, sink: Arc<dyn Sink>, connection: Connection) {
        let mut down_since = None;
        loop {
            self.health
                .activity()
                .sleep(NOTICE_INTERVAL, QuietSleep::PollInterval)
                .await;
            self.report_notices(sink.take_notices());
            if !self.health.has_reason(NotReady::SinkDown) {
                down_since = None;
            } else if down_since.get_or_insert_with(Instant::now).elapsed() >= LOSS_CHECK_INTERVAL {
                if Box::pin(self.record.has_lost_destination(&connection)).await {
                    self.hold.cancel();
                }
                down_since = None;
            }
        }
    }

    pub(super) fn report_notices(&self, notices: Vec<SinkNotice>) {
        for notice in notices {
            match notice {
                SinkNotice::NewDestination { .. } if self.expects_new_destination => {}
                SinkNotice::NewDestination { name } => {
                    let durable = self.durable.lock().clone();
                    let stream = self.stream.lock().clone();
                    let finding = durable
                        .and_then(|durable| new_destination(&name, &durable, stream.as_deref()));
                    if let Some(finding) = finding {
                        self.report(Warning::DestinationNew, &name, &finding);
                    }
                }
                SinkNotice::SkippedFirstDeliveries {
                    sequence,
                    memory,
                    remedy,
                } => {
                    let text = format!(
                        "jetsink acknowledges messages without writing them, although they are \
                         delivered for the first time, beginning with stream sequence {sequence}: \
                         {memory} lists them as stored. If the destination no longer has them, \
                         {remedy}"
                    );
                    self.raise(Warning::SinkSkipsMessages, &memory, &text);
                }
                SinkNotice::Discarded { messages } => self.metrics.messages_discarded.add(messages),
                SinkNotice::LostCommits { detail } => {
                    self.raise(Warning::SinkNeedsAttention, &detail, &detail);
                    self.hold.cancel();
                }
                SinkNotice::NeedsAttention { detail } => {
                    self.raise(Warning::SinkNeedsAttention, &detail, &detail);
                }
            }
        }
    }

    fn report(&self, warning: Warning, key: &str, finding: &Finding) {
        if self.health.raise_finding(warning, key, finding) {
            self.note_in_summary(&finding.text());
        }
    }

    fn raise(&self, warning: Warning, key: &str, text: &str) {
        if self.health.raise(warning, key, text) {
            self.note_in_summary(text);
        }
    }

    fn note_in_summary(&self, text: &str) {
        if let Some(backfill) = &self.backfill {
            backfill.note_warning(text);
        }
    }
}
