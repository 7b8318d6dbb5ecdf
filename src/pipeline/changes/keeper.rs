//! The record of a running pipeline: compares it with each reloaded file, and stores it once a message
//! has been stored under it. So a failed rollout can roll back.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_config::Settings;
use jetsink_delivery::Received;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_message::envelope::Envelope;
use jetsink_nats::{ApiError, BoundConsumer, ConsumerNotes, MetadataError};
use jetsink_stages::Gate;
use jetsink_telemetry::{Health, Metrics};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{debug, warn};

use super::gaps::Gaps;
use super::harm::Refusal;
use super::mark::{self, UsedDurable};
use super::record::{Departure, PipelineRecord};
use super::review::{Review, find_advisory_reader};
use super::update::{note_failure, store_record};
use super::{letters, losses};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The record of one pipeline, over all its bindings and reloads.
#[derive(Debug)]
pub(crate) struct RecordKeeper {
    state: Mutex<State>,
    reloaded: Notify,
    pub(super) gate: Arc<Gate>,
    metrics: Arc<Metrics>,
    health: Health,
}

#[derive(Debug)]
struct State {
    /// The settings in effect.
    settings: Arc<Settings>,
    current: PipelineRecord,
    gaps: Gaps,
    /// What a reload must not lose. `None` until the durable has been read.
    confirmed: Option<PipelineRecord>,
    /// What the server has, as far as this process knows.
    at_server: Option<PipelineRecord>,
    /// The count of stored messages when `current` took effect. `None` once it is recorded.
    pending_since: Option<u64>,
    /// The durable is new, so its record need not wait for a message.
    is_new: bool,
    /// The server has refused the record. Only a reload tries again, since each denial is logged there.
    is_rejected: bool,
    /// The server has reported a failure, such as a full disk, and has not taken the record since.
    is_failing: bool,
    /// The reader of advisories lacks the proof that the durable has stored messages.
    needs_mark: bool,
    /// The message at which a gap of the rules has stopped the pipeline.
    held_message: Option<Envelope>,
    /// The position at which the durable was found ahead of its stream.
    ahead_at: Option<u64>,
}

impl RecordKeeper {
    pub(crate) fn new(
        settings: &Settings,
        gate: Arc<Gate>,
        metrics: Arc<Metrics>,
        health: Health,
    ) -> Self {
        let state = State {
            settings: Arc::new(settings.clone()),
            current: PipelineRecord::of_writer(settings),
            gaps: Gaps::of(settings),
            confirmed: None,
            at_server: None,
            pending_since: Some(metrics.messages_committed.value()),
            is_new: false,
            is_rejected: false,
            is_failing: false,
            needs_mark: false,
            held_message: None,
            ahead_at: None,
        };
        Self {
            state: Mutex::new(state),
            reloaded: Notify::new(),
            gate,
            metrics,
            health,
        }
    }

    /// The record for a durable that is created now. After the start, that durable replaces another,
    /// and inherits its record.
    pub(crate) fn encoded(&self, is_start: bool) -> String {
        let state = self.state.lock();
        let inherited = state.at_server.as_ref().filter(|_| !is_start);
        inherited.unwrap_or(&state.current).encode()
    }

    pub(super) fn in_effect(&self) -> (Arc<Settings>, PipelineRecord, Gaps) {
        let state = self.state.lock();
        let settings = Arc::clone(&state.settings);
        (settings, state.current.clone(), state.gaps.clone())
    }

    /// Takes over what the review of the start has found.
    pub(super) fn note_review(&self, review: &Review<'_>, departure: Option<Departure>) {
        let mut state = self.state.lock();
        let recorded = review.recorded();
        state.current.departure = state.current.departure.or(departure);
        state.confirmed = Some(recorded.unwrap_or_else(|| state.current.clone()));
        state.at_server = match review.durable {
            Some(_) => review.holder().and_then(PipelineRecord::read),
            None => Some(state.current.clone()),
        };
        state.is_new = review.durable.is_some() && review.is_new();
        let used = review.advisory_reader.as_ref().zip(review.stream.as_ref());
        let used = used.and_then(|(reader, stream)| UsedDurable::read(reader, stream));
        let is_marked = used
            .zip(review.durable.as_ref())
            .and_then(|(used, durable)| used.is(durable));
        state.needs_mark =
            review.settings.sink_facts().has_lasting_effects && is_marked != Some(true);
        state.held_message = None;
        state.ahead_at = None;
    }

    /// A daemon can wait long for the lock of its sink, while another records a mask.
    ///
    /// # Errors
    /// The pipeline would lose something of the record that the durable has at its first binding.
    pub(crate) fn check_first_binding(&self, durable: &ConsumerInfo) -> Result<(), Refusal> {
        let recorded = PipelineRecord::read(durable).filter(|_| !durable.is_unused());
        let (settings, current, _) = self.in_effect();
        let reach = self.gate.reach();
        let harms =
            recorded.map(|recorded| losses::of_record(&recorded, &current, &settings, &reach));
        Refusal::unless_accepted(harms.unwrap_or_default(), &settings)
    }

    /// It reads the hash key, so it blocks.
    ///
    /// # Errors
    /// The `new` settings would lose something of the record, or of the rules in effect if there is none.
    pub(crate) fn check_reload(&self, new: &Settings) -> Result<(), Refusal> {
        let (old, confirmed) = {
            let state = self.state.lock();
            (Arc::clone(&state.settings), state.confirmed.clone())
        };
        let mut harms = losses::of_rules(new);
        harms.extend(letters::harms(new));
        harms.extend(super::wrong_rows::harms(new));
        let names = |settings: &Settings| {
            let consumer = &settings.consumer;
            (consumer.stream.clone(), consumer.durable.clone())
        };
        // Another durable has its own record, and narrower filters can make a rule needless. The
        // start of the new pipeline compares those.
        let has_same_source = names(&old) == names(new)
            && old.consumer.filter_subjects == new.consumer.filter_subjects;
        let reach = self.gate.reach();
        harms.extend(super::misread::harms(
            new,
            has_same_source.then_some(&reach),
        ));
        if let Some(confirmed) = confirmed.filter(|_| has_same_source) {
            let current = PipelineRecord::of_writer(new);
            harms.extend(losses::of_record(&confirmed, &current, new, &reach));
        }
        Refusal::unless_accepted(harms, new)
    }

    /// Takes over settings that differ only in their rules. It blocks.
    pub(crate) fn note_reload(&self, new: &Settings) {
        let mut current = PipelineRecord::of_writer(new);
        let mut state = self.state.lock();
        current.departure = state.current.departure;
        if current != state.current {
            state.current = current;
            state.pending_since = Some(self.metrics.messages_committed.value());
        }
        state.is_rejected = false;
        state.gaps = Gaps::of(new);
        state.settings = Arc::new(new.clone());
        self.reloaded.notify_one();
    }

    /// The position of the first message that the rules would not protect.
    pub(crate) fn find_unprotected(&self, deliveries: &[Received]) -> Option<usize> {
        let mut state = self.state.lock();
        if !state.gaps.can_stop_a_message(&self.gate) {
            return None;
        }
        let is_unprotected = |delivery: &Received| {
            let (gaps, gate) = (&state.gaps, &self.gate);
            let harms = || gaps.of_message(delivery.record(), gate, || gate.reach());
            delivery.verdict().is_none() && !harms().is_empty()
        };
        let position = deliveries.iter().position(is_unprotected)?;
        state.held_message = Some(deliveries.get(position)?.envelope().clone());
        Some(position)
    }

    /// Notes that the durable is ahead of its stream. Returns whether the pipeline must hold.
    pub(crate) fn note_ahead(&self, position: u64) -> bool {
        let mut state = self.state.lock();
        state.ahead_at = Some(position);
        let consumer = &state.settings.consumer;
        !super::gone::durable_ahead(consumer, position).is_accepted(consumer)
    }

    /// The held message, and the position at which the durable is ahead.
    pub(super) fn noticed(&self) -> (Option<Envelope>, Option<u64>) {
        let state = self.state.lock();
        (state.held_message.clone(), state.ahead_at)
    }

    /// Updates the record whenever that is due, until it is dropped. The pipeline never waits for it.
    pub(crate) async fn keep_current(self: Arc<Self>, bound: BoundConsumer) {
        loop {
            let is_done = Box::pin(self.update_if_due(&bound)).await;
            let activity = self.health.activity();
            if !is_done {
                activity
                    .sleep(POLL_INTERVAL, QuietSleep::PollInterval)
                    .await;
            } else if self.state.lock().pending_since.is_some() {
                activity.sleep(POLL_INTERVAL, QuietSleep::UntilWoken).await;
            } else {
                self.reloaded.notified().await;
            }
        }
    }

    /// Does what a stored message, or a durable that is new, has made due. Returns false if a later try
    /// can do better.
    pub(crate) async fn update_if_due(&self, bound: &BoundConsumer) -> bool {
        let stored = self.metrics.messages_committed.value();
        let (pending_since, is_new, needs_mark) = {
            let state = self.state.lock();
            (state.pending_since, state.is_new, state.needs_mark)
        };
        let has_stored = pending_since.is_some_and(|since| stored > since);
        if needs_mark && (has_stored || bound.info.has_settled()) {
            let (settings, ..) = self.in_effect();
            mark_use(bound, &settings).await;
            self.state.lock().needs_mark = false;
        }
        let is_due = has_stored || (is_new && bound.info.config.is_of_pipeline());
        if !is_due {
            return true;
        }
        let is_done = self.store(bound, has_stored).await;
        if is_done {
            let mut state = self.state.lock();
            state.is_new = false;
            // A reload can have come meanwhile.
            if has_stored && state.pending_since == pending_since {
                state.pending_since = None;
            }
            state.is_failing = false;
        }
        is_done
    }

    /// Returns false if a later try can do better.
    async fn store(&self, bound: &BoundConsumer, has_stored: bool) -> bool {
        let (settings, mut current, _) = self.in_effect();
        if has_stored {
            self.state.lock().confirmed = Some(current.clone());
            current.target.has_published =
                settings.sink.abilities().notices_loss && settings.sink_facts().has_lasting_effects;
        }
        let is_at_server = self
            .state
            .lock()
            .at_server
            .as_ref()
            .is_some_and(|recorded| {
                current.clone().succeeding(recorded).encode() == recorded.encode()
            });
        // An update of the durable needs the same permission as its creation.
        let is_forbidden = (bound.info.config.is_of_pipeline() && !settings.consumer.may_create())
            || self.state.lock().is_rejected;
        if is_at_server || is_forbidden || bound.stream.is_none() {
            return true;
        }
        let update = store_record(bound.connection(), &settings, &current, &bound.info);
        match Box::pin(update).await {
            Ok(()) => self.state.lock().at_server = Some(current),
            Err(MetadataError::Api(error)) if error.is_transient() => {
                self.note_transient(&error);
                return false;
            }
            Err(error) => {
                self.state.lock().is_rejected = true;
                note_failure(&error);
            }
        }
        true
    }

    /// A server that does not respond has a warning of its own.
    fn note_transient(&self, error: &ApiError) {
        if matches!(error, ApiError::Server(_))
            && !std::mem::replace(&mut self.state.lock().is_failing, true)
        {
            warn!(
                %error,
                "jetsink cannot record the pipeline in its durable, and tries again while it runs. Until then, a start that lacks a \
                 new mask or rule is not refused"
            );
        }
    }
}

/// A failure only costs the refusal of a later replay.
async fn mark_use(bound: &BoundConsumer, settings: &Settings) {
    let connection = bound.connection();
    let reader = Box::pin(find_advisory_reader(connection, settings)).await;
    let Some(((advisories, reader), stream)) = reader.zip(bound.stream.as_ref()) else {
        return;
    };
    let notes = ConsumerNotes {
        metadata: mark::of_use(stream, &bound.info),
        description: None,
    };
    let update = connection.annotate((&advisories, &reader.name), |_| notes);
    if let Err(error) = Box::pin(update).await {
        debug!(%error, "the reader of advisories is not marked");
    }
}
