//! Compares stream, durable and sink, at each bind and while the pipeline runs. What does not fit
//! becomes a lasting warning, and a line in the summary of a backfill. A backfill is a run that
//! ends when a range of the stream is settled.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::backfill::Backfill;
use crate::base::activity::QuietSleep;
use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::config::Settings;
use crate::delivery::{BoxFuture, Sink, SinkNotice};
use crate::diagnostics::{Code, Finding, Level};
use crate::diagnostics::{NotReady, Warning};
use crate::jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use crate::jetstream::preflight::{FetchResult, durable_ahead, new_destination, wrong_transform};
use crate::nats::BoundConsumer;
use crate::telemetry::{Health, Role};

/// How often the sink is asked for its notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// Audits the destination before the first pull, and returns the text of a warning. The daemon
/// supplies it, since audits belong to a higher layer.
pub(crate) type StartAudit =
    for<'a> fn(&'a Settings, &'a BoundConsumer) -> BoxFuture<'a, Option<String>>;

/// The comparison of one pipeline, over all its bindings.
#[derive(Debug)]
pub(super) struct Comparison {
    health: Health,
    partitions: Option<u32>,
    backfill: Option<Backfill>,
    /// A time before the sink was opened.
    began: Timestamp,
    /// The durable as it was read last. `None` before the first bind.
    durable: Mutex<Option<ConsumerInfo>>,
}

impl Comparison {
    /// Must be called before the sink is opened.
    pub(super) fn new(health: Health, partitions: Option<u32>, backfill: Option<Backfill>) -> Self {
        Self {
            health,
            partitions,
            backfill,
            began: SystemClock.now(),
            durable: Mutex::default(),
        }
    }

    pub(super) const fn is_backfill(&self) -> bool {
        self.backfill.is_some()
    }

    /// Compares a durable that has just been bound, before anything is pulled.
    pub(super) async fn at_bind(&self, bound: &BoundConsumer, sink: &dyn Sink) {
        let previous = self.durable.lock().replace((*bound.info).clone());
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
        match connection.stream_behind(durable, stream).await {
            FetchResult::Found(stream) => {
                let finding = durable_ahead(&stream, durable);
                let position = durable.delivered.stream_seq.to_string();
                self.report(Warning::NewMessagesSkipped, &position, &finding);
                self.health.not_ready(NotReady::DurableAhead, finding.seen);
            }
            FetchResult::Missing => self.health.clear(NotReady::DurableAhead),
            FetchResult::Unseen(_) | FetchResult::NotAsked => {}
        }
    }

    /// Reports a finding of the start that needs a lasting warning. Returns false for any other.
    pub(super) fn report_if_lasting(&self, finding: &Finding) -> bool {
        if finding.code == Code::PartitionLeftOver {
            self.report(Warning::PartitionsDiffer, &finding.seen, finding);
        }
        // `at_bind` finds and reports a durable that is ahead.
        matches!(finding.code, Code::PartitionLeftOver | Code::DurableAhead)
    }

    /// Reports the notices of the sink until it is dropped.
    pub(super) async fn follow_sink(self: Arc<Self>, sink: Arc<dyn Sink>) {
        loop {
            self.health
                .activity()
                .sleep(NOTICE_INTERVAL, QuietSleep::PollInterval)
                .await;
            self.report_notices(sink.take_notices());
        }
    }

    pub(super) fn report_notices(&self, notices: Vec<SinkNotice>) {
        for notice in notices {
            match notice {
                SinkNotice::NewDestination { name } => {
                    let durable = self.durable.lock().clone();
                    let finding = durable.and_then(|durable| new_destination(&name, &durable));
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
                SinkNotice::NeedsAttention { detail } => {
                    self.raise(Warning::SinkNeedsAttention, &detail, &detail);
                }
            }
        }
    }

    pub(super) fn report(&self, warning: Warning, key: &str, finding: &Finding) {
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
