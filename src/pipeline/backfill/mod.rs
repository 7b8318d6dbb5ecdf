//! A backfill: a pipeline that stops by itself when a range of the stream is settled.

mod load_count;
mod range;
mod stream_ends;

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_base::text::counted;
use jetsink_jetstream::api::{StreamInfo, StreamSnapshot};
use jetsink_jetstream::watch::removed_before_first_delivery;
use jetsink_message::envelope::Identity;
use jetsink_nats::{BoundConsumer, NatsError};
use jetsink_runner::BackfillEnd;
use jetsink_telemetry::{MessageTotals, Metrics};
use parking_lot::Mutex;
use tracing::info;

pub(super) use self::load_count::LoadCount;
use self::load_count::Loaded;
use self::range::Range;
pub use self::stream_ends::StreamEnds;

/// The maximum number of warnings in the summary. The log has the others.
const MAX_WARNINGS: usize = 10;

/// Where a backfill ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// With the last message that the stream has at the start.
    End,
    /// With this stream sequence.
    Sequence(u64),
    /// With the last message that the stream stored before this time.
    Time(Timestamp),
}

/// How far a backfill has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// Messages of the range are not settled.
    #[default]
    Incomplete,
    /// Going on would lose or expose data.
    Refused,
    /// Only rejected messages are left, since there is no place for dead letters.
    OnlyRejectedLeft,
    /// Such messages have kept it from reading the rest of its range.
    BlockedByRejected,
    /// The range is settled, but the sink has not finished its last work, such as closing a file.
    SinkNotClosed,
    /// The range is settled, and the sink is closed.
    Complete,
}

/// The figures of a backfill, for this process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub outcome: Outcome,
    /// The stream sequence of the last message of the range. `None` if the range is empty.
    pub last: Option<u64>,
    /// About how many messages the range has.
    pub expected: Option<u64>,
    pub totals: MessageTotals,
    /// Messages after the range that arrived, and were given back.
    pub given_back: usize,
    /// The sink has refused messages beyond `delivery.give_up_after`, and stored none since.
    pub has_given_up: bool,
    /// The messages that the stream has certainly removed before jetsink read them.
    pub lost: u64,
    /// Whether the stream has removed unread messages that the sink may have needed.
    pub may_have_lost: bool,
    /// The messages that the stream has removed after jetsink read them, and before they were stored.
    pub lost_in_flight: u64,
    /// The delivered messages that stay unsettled in a stream whose limits can remove them.
    pub at_risk: u64,
}

/// A backfill. The pipeline has one clone, and whoever shows the progress has another.
#[derive(Clone, Debug)]
pub struct Backfill {
    until: Until,
    ends: StreamEnds,
    is_attended: bool,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The range, and the metrics that count its messages. `None` before the first bind.
    progress: Option<(Range, Arc<Metrics>)>,
    /// The durable had delivered messages before this run.
    is_continued: bool,
    outcome: Outcome,
    given_back: usize,
    has_given_up: bool,
    /// The certain losses. `None` unless a loss is at least possible.
    lost: Option<u64>,
    at_risk: u64,
    loaded: Option<Loaded>,
    warnings: Vec<String>,
    hint: Option<String>,
    closed_sink: Option<String>,
}

impl Backfill {
    pub fn new(until: Until, ends: StreamEnds, is_attended: bool) -> Self {
        Self {
            until,
            ends,
            is_attended,
            shared: Arc::default(),
        }
    }

    /// Whether a person at a terminal waits for the result, and can repair a wrong set-up.
    pub(super) const fn is_attended(&self) -> bool {
        self.is_attended
    }

    /// Why the sink has not opened.
    pub fn closed_sink(&self) -> Option<String> {
        self.shared.lock().closed_sink.clone()
    }

    pub(super) fn note_closed_sink(&self, cause: Option<&str>) {
        self.shared.lock().closed_sink = cause.map(str::to_owned);
    }

    /// `None` until the durable is bound and the range is known.
    pub fn report(&self) -> Option<Report> {
        let shared = self.shared.lock();
        let (range, metrics) = shared.progress.as_ref()?;
        Some(Report {
            outcome: shared.outcome,
            last: range.last.map(|last| last.sequence),
            expected: range.messages,
            totals: MessageTotals::of(metrics),
            given_back: shared.given_back,
            has_given_up: shared.has_given_up,
            lost: shared.lost.unwrap_or(0),
            may_have_lost: shared.lost.is_some(),
            lost_in_flight: metrics.messages_lost.value(),
            at_risk: shared.at_risk,
        })
    }

    /// A sentence for the summary of a load whose sink can count its messages.
    pub fn describe_load(&self) -> Option<String> {
        let Loaded {
            written,
            were_there,
        } = self.shared.lock().loaded?;
        Some(format!(
            "The load has written {}, and the destination had {were_there} already.",
            counted(written, "message")
        ))
    }

    /// Why the destination may not have what the user expects, even if the backfill is complete.
    pub fn warnings(&self) -> Vec<String> {
        self.shared.lock().warnings.clone()
    }

    /// Advice that the log has only as information, which a terminal does not show.
    pub fn hint(&self) -> Option<String> {
        self.shared.lock().hint.clone()
    }

    pub(super) fn set_hint(&self, hint: Option<String>) {
        self.shared.lock().hint = hint;
    }

    /// Adds a warning to the summary. Returns false if the summary has no room for it.
    pub(super) fn note_warning(&self, text: &str) -> bool {
        let warnings = &mut self.shared.lock().warnings;
        let has_room = warnings.len() < MAX_WARNINGS;
        if has_room {
            warnings.push(text.to_owned());
        }
        has_room
    }

    /// Fixes the range, and returns its last message. `None`: there is nothing to do.
    ///
    /// # Errors
    /// See [`Range::find`].
    pub(super) async fn begin(
        &self,
        bound: &BoundConsumer,
        metrics: &Arc<Metrics>,
    ) -> Result<Option<Identity>, NatsError> {
        let range = Range::find(bound, self.until, &self.ends).await?;
        if let Some(last) = range.last {
            info!(
                last_sequence = last.sequence,
                messages = range.messages,
                "the backfill begins"
            );
        }
        let mut shared = self.shared.lock();
        shared.progress = Some((range, Arc::clone(metrics)));
        shared.is_continued = bound.info.delivered.consumer_seq > 0;
        Ok(range.last)
    }

    /// Whether the durable had delivered messages before this backfill began.
    pub(super) fn is_continued(&self) -> bool {
        self.shared.lock().is_continued
    }

    /// Notes that the runner has nothing more to do.
    pub(super) fn note_end(&self, end: BackfillEnd, given_back: usize) {
        let mut shared = self.shared.lock();
        shared.outcome = match end {
            BackfillEnd::Settled => Outcome::SinkNotClosed,
            BackfillEnd::OnlyRejectedLeft => Outcome::OnlyRejectedLeft,
            BackfillEnd::BlockedByRejected => Outcome::BlockedByRejected,
        };
        shared.given_back = given_back;
    }

    pub(super) fn note_refusal(&self) {
        self.shared.lock().outcome = Outcome::Refused;
    }

    /// See [`Report::has_given_up`].
    pub(super) fn note_given_up(&self, warning: &str) {
        let mut shared = self.shared.lock();
        shared.has_given_up = true;
        shared.warnings.push(warning.to_owned());
    }

    /// Notes that messages may be lost, and how many of them certainly are.
    pub(super) fn note_loss(&self, certain: u64) {
        *self.shared.lock().lost.get_or_insert(0) += certain;
    }

    /// Notes what the first snapshot shows beyond its alarms. The sink has `in_sink` of the removed
    /// messages.
    pub(super) fn note_start(&self, snapshot: &StreamSnapshot, in_sink: u64) {
        let removed = removed_before_first_delivery(snapshot).saturating_sub(in_sink);
        if removed > 0 {
            self.note_loss(removed);
        }
    }

    /// Notes the delivered messages that an early end leaves unsettled. The server forgets such a
    /// message when the stream removes it, so no later run can count that loss.
    pub(super) fn note_unsettled(&self, stream: &StreamInfo, count: u64) {
        let has_limit = stream.fills().iter().any(|(_, limit, _)| limit.is_some());
        if stream.config.max_age > 0 || (has_limit && stream.config.discard != "new") {
            self.shared.lock().at_risk = count;
        }
    }

    /// Notes a possible loss if the settled range had fewer messages than expected, and a limit has
    /// moved the start of the stream into it. Positions cannot show that behind a filter.
    pub(super) fn check_settled_range(&self, stream: &StreamInfo) {
        let has_shortfall = |(range, metrics): &(Range, Arc<Metrics>)| {
            range.messages > Some(MessageTotals::of(metrics).settled())
                && stream.state.first_seq > range.first
        };
        let keeps_all = stream.config.keeps_what_is_settled() && !stream.config.keeps_last_values();
        let may_have_lost = keeps_all
            && self
                .shared
                .lock()
                .progress
                .as_ref()
                .is_some_and(has_shortfall);
        if may_have_lost {
            self.note_loss(0);
        }
    }

    /// Whether only closing the sink remains.
    pub(super) fn is_settled(&self) -> bool {
        self.shared.lock().outcome == Outcome::SinkNotClosed
    }

    /// Notes that the sink has finished its last work, after the range was settled.
    pub(super) fn note_complete(&self) {
        self.shared.lock().outcome = Outcome::Complete;
    }
}
