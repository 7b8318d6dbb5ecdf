//! Compares stream, durable and sink, at each bind and while the pipeline runs. What does not fit
//! becomes a lasting warning, and a line in the summary of a backfill.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::warn;

use super::backfill::Backfill;
use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::delivery::{Sink, SinkNotice};
use crate::jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use crate::jetstream::preflight::{
    Code, Finding, Level, Seen, durable_ahead, new_destination, wrong_transform,
};
use crate::nats::BoundConsumer;
use crate::telemetry::{Health, NEWS, NotReady, Role, Warning};

/// How often the sink is asked for its notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// The most causes that stand at once, over all warnings.
const MOST_CAUSES: usize = 32;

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
    causes: Mutex<Vec<Cause>>,
}

/// Why a warning stands.
#[derive(Debug)]
struct Cause {
    warning: Warning,
    /// Stays the same while the figures in the text change.
    key: String,
    text: String,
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
            causes: Mutex::default(),
        }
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

    /// Whether the destination should have had the durable's messages when the sink was opened.
    /// A younger durable was used by a daemon that started at the same time, and the guest of a
    /// partition can have a destination of its own.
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
            Seen::Found(stream) => {
                let finding = durable_ahead(&stream, durable);
                let position = durable.delivered.stream_seq.to_string();
                self.report(Warning::NewMessagesSkipped, &position, &finding);
                self.health.not_ready(NotReady::DurableAhead, finding.seen);
            }
            Seen::Missing => self.health.clear(NotReady::DurableAhead),
            Seen::Unseen(_) | Seen::NotAsked => {}
        }
    }

    /// Reports a finding of the start that needs a lasting warning. Returns false for any other.
    pub(super) fn take_finding(&self, finding: &Finding) -> bool {
        if finding.code == Code::PartitionLeftOver {
            self.report(Warning::PartitionsDiffer, &finding.seen, finding);
        }
        // `at_bind` finds and reports a durable that is ahead.
        matches!(finding.code, Code::PartitionLeftOver | Code::DurableAhead)
    }

    /// Reports the notices of the sink until it is dropped.
    pub(super) async fn follow_sink(self: Arc<Self>, sink: Arc<dyn Sink>) {
        loop {
            sleep(NOTICE_INTERVAL).await;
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
                    let warning = Warning::SinkSkipsMessages;
                    self.raise(warning, warning.as_str(), &memory, text);
                }
                SinkNotice::NeedsAttention { detail } => {
                    let warning = Warning::SinkNeedsAttention;
                    self.raise(warning, warning.as_str(), &detail, detail.clone());
                }
            }
        }
    }

    fn report(&self, warning: Warning, key: &str, finding: &Finding) {
        self.raise(warning, finding.code.as_str(), key, finding.text());
    }

    /// Raises or renews a warning. Only the first text with each `key` is logged and shown.
    fn raise(&self, warning: Warning, code: &str, key: &str, text: String) {
        let standing = self.health.warnings();
        let mut causes = self.causes.lock();
        causes.retain(|cause| standing.contains_key(&cause.warning));
        let is_known = |cause: &Cause| cause.warning == warning && cause.key == key;
        if !causes.iter().any(is_known) {
            warn!(code, "{text}");
            self.health.changed(text.clone());
            if let Some(backfill) = &self.backfill {
                backfill.note_warning(&text);
            }
            if causes.len() == MOST_CAUSES {
                causes.remove(0);
            }
            let key = key.to_owned();
            causes.push(Cause { warning, key, text });
        }
        let own = causes.iter().filter(|cause| cause.warning == warning);
        let texts: Vec<_> = own.map(|cause| cause.text.replace('\n', " ")).collect();
        self.health.warn(warning, texts.join("; "), NEWS);
    }
}
