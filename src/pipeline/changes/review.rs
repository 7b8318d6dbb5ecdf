//! Reads what the server and the destination know of a pipeline, and finds the harms of a start.

use std::time::Duration;

use futures_util::future::join;
use jetsink_base::clock::Timestamp;
use jetsink_config::{ConsumerSetting, Settings};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_nats::{ApiError, Connection, FactsReader, NatsError, StreamMessage, StreamReader};
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::checked::CheckedSink;
use jetsink_sinks_contract::{DestinationCheck, OpenError};
use jetsink_stages::watch::ReachableSubjects;
use tokio::sync::OnceCell;

use super::acceptance::Scope;
use super::gaps::Gaps;
use super::harm::{Harm, HarmKind};
use super::losses;
use super::record::PipelineRecord;
use crate::open_sink::{check_before_opening, check_sink};

/// For the requests that only add evidence.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A directory can create hundreds of named durables at once, and each would list all the others.
const MAX_COMPARED: usize = 256;

/// What a sink has seen at its destination, before it has created anything.
#[derive(Clone, Debug)]
pub struct DestinationState {
    pub(super) past: DestinationHistory,
    /// The sink would create it, or it has never had a record.
    pub(super) is_missing: bool,
    pub(super) missing_tables: Vec<String>,
    pub(super) only_appends: bool,
    pub(super) hazards: Vec<Hazard>,
}

impl DestinationState {
    /// `None` if the destination is down.
    pub fn of(check: &DestinationCheck) -> Option<Self> {
        check.outage.is_none().then(|| Self {
            past: check.past.clone(),
            is_missing: !check.to_be_created.is_empty(),
            missing_tables: check.missing_tables.clone(),
            only_appends: check.only_appends,
            hazards: check.hazards.clone(),
        })
    }

    pub(super) fn is_new(&self) -> bool {
        self.past == DestinationHistory::New
    }
}

/// One look at one pipeline. It changes nothing.
pub(super) struct Review<'a> {
    pub(super) connection: &'a Connection,
    pub(super) settings: &'a Settings,
    pub(super) current: PipelineRecord,
    pub(super) gaps: Gaps,
    /// `None` also if it cannot be read.
    pub(super) stream: Option<StreamInfo>,
    pub(super) durable: Option<ConsumerInfo>,
    /// jetsink's reader of this durable's advisories. It is read only if it can have a record or a mark.
    pub(super) advisory_reader: Option<ConsumerInfo>,
    /// The destination is looked at only if a decision needs that. The inner `None`: it is down.
    pub(super) destination: Option<Option<DestinationState>>,
    /// That look, if it has kept its connections.
    pub(super) checked: Option<Box<CheckedSink>>,
    /// Why a decision had to be left open.
    pub(super) outage: Option<OpenError>,
    consumers: OnceCell<Vec<ConsumerInfo>>,
}

impl<'a> Review<'a> {
    /// # Errors
    /// The server does not say whether the durable exists.
    pub(super) async fn read(
        connection: &'a Connection,
        settings: &'a Settings,
        current: PipelineRecord,
        gaps: Gaps,
    ) -> Result<Self, NatsError> {
        let consumer = &settings.consumer;
        let durable = connection.durable_info(&consumer.stream, &consumer.durable);
        let reader = FactsReader::new(connection, settings.connection.request_timeout);
        let (stream, durable) = join(reader.stream(&consumer.stream), durable).await;
        let durable = match durable {
            Ok(durable) => Some(durable),
            Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound) => None,
            Err(error) => return Err(error.into()),
        };
        let mut review = Self {
            connection,
            settings,
            current,
            gaps,
            stream: stream.found().cloned(),
            durable,
            advisory_reader: None,
            destination: None,
            checked: None,
            outage: None,
            consumers: OnceCell::new(),
        };
        if review.has_foreign_durable() || settings.sink_facts().has_lasting_effects {
            let found = Box::pin(find_advisory_reader(connection, settings)).await;
            review.advisory_reader = found.map(|(_, reader)| reader);
        }
        Ok(review)
    }

    pub(super) fn facts(&self) -> FactsReader {
        FactsReader::new(self.connection, REQUEST_TIMEOUT)
    }

    pub(super) fn reach(&self) -> ReachableSubjects {
        crate::reach(self.settings, self.stream.as_ref(), self.durable.as_ref())
    }

    /// The stream's consumers. Empty if there is no other one, or if they cannot be listed or are too many.
    pub(super) async fn consumers(&self) -> &[ConsumerInfo] {
        let consumer = &self.settings.consumer;
        let count = self
            .stream
            .as_ref()
            .map(|stream| stream.state.consumer_count);
        let is_alone = count == Some(usize::from(self.durable.is_some()));
        let is_listed = self.settings.location.derives(&consumer.durable)
            || count.is_some_and(|count| count <= MAX_COMPARED);
        if is_alone || !is_listed {
            return &[];
        }
        let list = || async {
            let consumers = self.facts().consumers(&consumer.stream).await;
            consumers.found().cloned().unwrap_or_default()
        };
        self.consumers.get_or_init(list).await
    }

    fn has_foreign_durable(&self) -> bool {
        let durable = self.durable.as_ref();
        durable.is_some_and(|durable| !durable.config.is_of_pipeline())
    }

    /// A durable is new until it has delivered.
    pub(super) fn is_new(&self) -> bool {
        match &self.durable {
            Some(durable) => durable.is_unused(),
            None => self.settings.consumer.may_create(),
        }
    }

    /// The consumer that has the record: the durable, unless another tool has made it.
    pub(super) fn holder(&self) -> Option<&ConsumerInfo> {
        if self.has_foreign_durable() {
            return self.advisory_reader.as_ref();
        }
        self.durable.as_ref()
    }

    /// The record that binds the pipeline. A durable gets one when it is created, but nothing is at
    /// stake before it has delivered.
    pub(super) fn recorded(&self) -> Option<PipelineRecord> {
        let is_binding = self.has_foreign_durable() || !self.is_new();
        PipelineRecord::read(self.holder().filter(|_| is_binding)?)
    }

    /// `None` if the destination is down.
    pub(super) async fn destination(&mut self) -> Option<DestinationState> {
        if self.destination.is_none() {
            self.checked = Box::pin(check_before_opening(self.settings)).await;
            let check = match &self.checked {
                Some(checked) => &checked.check,
                None => &Box::pin(check_sink(self.settings)).await,
            };
            self.destination = Some(DestinationState::of(check));
            self.outage = check.outage.clone().map(OpenError::Down);
        }
        self.destination.clone().flatten()
    }

    /// What any write with these settings would lose of the record, or of a shared file.
    pub(super) async fn losses(&mut self) -> Vec<Harm> {
        let mut harms = losses::of_rules(self.settings);
        if let Some(recorded) = self.recorded() {
            let (current, reach) = (&self.current, self.reach());
            harms.extend(losses::of_record(&recorded, current, self.settings, &reach));
        }
        harms.extend(self.other_filter());
        harms.extend(self.second_destination().await);
        harms
    }

    /// The harm, if two lines derive one durable, and each would acknowledge the other's messages.
    fn other_filter(&self) -> Option<Harm> {
        let consumer = &self.settings.consumer;
        let durable = self.durable.as_ref().filter(|_| !self.is_new())?;
        let name = &consumer.durable;
        consumer.has_other_filter_than(&durable.config).then(|| Harm {
            kind: HarmKind::FilterChanged,
            scope: Scope::Unacceptable,
            seen: format!(
                "durable {name} has run with another filter, so this command would not get the messages that the \
                 other filter has stored or skipped"
            ),
            remedy: format!(
                "restore that filter, or give a separate job a durable of its own; to continue with the new filter, \
                 run once with:\n  {}",
                self.settings.location.advice(&[ConsumerSetting::Durable(name.clone())])
            ),
        })
    }

    /// The subjects without a rule. Only the stream can prove that there are any.
    pub(super) fn open_gaps(&self) -> Vec<Harm> {
        match self.stream {
            Some(_) => self.gaps.within(&self.reach()),
            None => Vec::new(),
        }
    }

    /// The lowest sequence that the pipeline can still get.
    pub(super) fn first_unsettled_sequence(&self) -> u64 {
        let start = match &self.durable {
            Some(durable) => durable.done_up_to() + 1,
            None => self.settings.consumer.start_sequence.unwrap_or(0),
        };
        let oldest = self.stream.as_ref().map(|stream| stream.state.first_seq);
        start.max(oldest.unwrap_or(0))
    }

    /// `None` if there is no such message, or if it cannot be read.
    pub(super) async fn first_unsettled_message(&self) -> Option<StreamMessage> {
        let mut filters = match &self.durable {
            Some(durable) => durable.config.filters(),
            None => self.settings.consumer.filter_subjects.clone(),
        };
        if filters.is_empty() {
            filters.push(">".to_owned());
        }
        let reader = StreamReader::new(self.connection, &self.settings.consumer.stream);
        let first = self.first_unsettled_sequence();
        let reads = filters.iter().map(|filter| reader.next(first, filter));
        let messages = futures_util::future::join_all(reads).await.into_iter();
        messages.flatten().min_by_key(|message| message.sequence)
    }

    /// Says how long the messages can wait, if the stream has a `max_age`.
    pub(super) async fn expiry_note(&self) -> Option<String> {
        let stream = self.stream.as_ref()?;
        let max_age = i64::try_from(stream.config.max_age).ok()?;
        let is_drained = self
            .durable
            .as_ref()
            .is_some_and(|durable| durable.open() == 0);
        if max_age == 0 || stream.state.messages == 0 || is_drained {
            return None;
        }
        let (stored_at, when) = match self.first_unsettled_message().await {
            Some(message) => (message.stored_at.0, "at"),
            None => (nanoseconds(&stream.state.first_ts), "no earlier than"),
        };
        let expiry = Timestamp(stored_at.saturating_add(max_age)).rfc3339_seconds();
        Some(format!(
            "The oldest unread message expires {when} {expiry}."
        ))
    }
}

/// jetsink's reader of the pipeline's advisories, after the name of its stream.
pub(super) async fn find_advisory_reader(
    connection: &Connection,
    settings: &Settings,
) -> Option<(String, ConsumerInfo)> {
    let (consumer, letters) = (&settings.consumer, settings.dead_letter.as_ref()?);
    let names = (consumer.stream.as_str(), consumer.durable.as_str());
    FactsReader::new(connection, REQUEST_TIMEOUT)
        .advisory_reader(letters.advisories.stream.as_deref(), names)
        .await
}
