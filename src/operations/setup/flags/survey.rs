//! Asks the server what the flags cannot say: whether the stream allows a derived durable, whether
//! the durable exists, and which stream takes dead letters. Changes nothing there.

use futures_util::future::join3;
use jetsink_base::clock::Timestamp;
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerConfig, ConsumerInfo, StreamConfig, nanoseconds};
use jetsink_nats::{
    BindMode, Connection, ConsumerSettings, FactsReader, NatsError, StreamPages,
    find_capturing_stream, stream_configuration, unknown_stream,
};
use jetsink_pipeline::plan;
use serde::Deserialize as _;

use super::draft::{Draft, Start};
use crate::arguments::WrittenTime;

/// What the server says about the pipeline of a draft.
#[derive(Debug)]
pub struct Survey {
    pub stream: StreamConfig,
    /// `None` if the durable does not exist yet.
    pub durable: Option<ConsumerInfo>,
    pub dead_letter_subject: String,
    /// The stream that captures that subject.
    pub dead_letter_stream: Option<String>,
    /// The first message that the durable would deliver although it is older than the absolute
    /// `--since` of a backfill.
    before_start: Option<u64>,
}

/// Why there is no survey.
#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    #[error(transparent)]
    Server(#[from] NatsError),
    #[error(
        "stream {0} is a work queue: what jetsink stores is taken off the stream, and no other \
         consumer gets it. If that is what you want, name the durable by --durable"
    )]
    WorkQueue(String),
    #[error(
        "durable {0} exists and has another start, so --since or --from-sequence would have no \
         effect. Leave the flag out to continue at its position, or add --load-again to move the durable there. \
         To read a range without a durable, use jetsink export"
    )]
    OtherStart(String),
    #[error(
        "durable {durable} exists, and has not settled messages from before --since, beginning at \
         stream sequence {sequence}. This backfill would store them too. To read only this range, \
         use jetsink export, or name a new durable by --durable. To store the earlier messages as \
         well, leave --since out"
    )]
    UnsettledBeforeStart { durable: String, sequence: u64 },
}

impl Draft {
    /// Lets a derived durable record the transform's filters, most of which its name does not cover.
    pub fn record_filter(&self, settings: &mut Settings) {
        if self.is_durable_derived {
            settings.consumer.filter_hash = Some(settings.gate.transform.filter_hash());
        }
    }

    /// The time before which nothing may be stored. A relative time and a daemon continue at the
    /// durable's position instead, so that their line can be repeated.
    pub const fn exact_start(&self) -> Option<Timestamp> {
        match self.start {
            Some(Start::Time(WrittenTime::Absolute(time))) if self.is_backfill => Some(time),
            Some(Start::Time(_) | Start::Sequence(_)) | None => None,
        }
    }

    /// Refuses what the server rules out, and lets an existing durable continue at its position.
    pub fn adapt(
        &mut self,
        survey: &Survey,
        consumer: &ConsumerSettings,
    ) -> Result<(), SurveyError> {
        if survey.stream.is_work_queue() && self.is_durable_derived {
            return Err(SurveyError::WorkQueue(consumer.stream.clone()));
        }
        if let (Some(durable), Some(start)) = (&survey.durable, self.start) {
            if !has_start(&durable.config, start) {
                return Err(SurveyError::OtherStart(consumer.durable.clone()));
            }
            if let Some(sequence) = survey.before_start {
                let durable = consumer.durable.clone();
                return Err(SurveyError::UnsettledBeforeStart { durable, sequence });
            }
            self.start = None;
        }
        Ok(())
    }
}

/// An earlier time counts too: `--since 2h` means a later time each time that it is repeated.
fn has_start(durable: &ConsumerConfig, start: Start) -> bool {
    // After a load, the durable has two starts.
    let starts = [durable.first_start(), durable.start()];
    starts.iter().any(|known| match start {
        Start::Sequence(sequence) => known.opt_start_seq == Some(sequence.unsigned_abs()),
        Start::Time(time) => {
            let started = known.opt_start_time.as_deref();
            started.is_some_and(|started| nanoseconds(started) <= time.timestamp().0)
        }
    })
}

/// The first message of the durable that is older than `time` and not settled.
async fn first_unsettled_before(
    connection: &Connection,
    stream: &str,
    durable: &ConsumerInfo,
    time: Timestamp,
) -> Result<Option<u64>, NatsError> {
    let started = durable.config.opt_start_time.as_deref();
    let started = started.map(|started| Timestamp(nanoseconds(started)));
    let Some(started) = started.filter(|started| *started < time) else {
        return Ok(None);
    };
    let (pages, state) = StreamPages::open(connection, stream).await?;
    // Until the first acknowledgement, the ack floor can be below the durable's start.
    let after_floor = state.first.max(durable.done_up_to() + 1);
    let first = pages.boundary(started, after_floor..=state.last).await?;
    let end = pages.boundary(time, first..=state.last).await?;
    let mut filters = durable.config.filters();
    if filters.is_empty() {
        filters.push(">".into());
    }
    let mut unsettled = Vec::new();
    for filter in &filters {
        unsettled.extend(pages.first_matching(first, filter).await?);
    }
    Ok(unsettled
        .into_iter()
        .min()
        .filter(|sequence| *sequence < end))
}

impl Survey {
    /// Lets a pipeline run without dead letters until their stream exists.
    pub fn await_missing_dead_letter_stream(&self, settings: &mut Settings) {
        if self.dead_letter_stream.is_none() {
            settings.awaited_dead_letter = settings.dead_letter.take().map(Box::new);
        }
    }

    pub async fn read(
        connection: &Connection,
        settings: &Settings,
        exact_start: Option<Timestamp>,
    ) -> Result<Self, NatsError> {
        let name = &settings.consumer.stream;
        let only_bind = ConsumerSettings {
            mode: BindMode::Bind,
            ..settings.consumer.clone()
        };
        let letters = settings.dead_letter.as_ref();
        let subject = letters.map(|letters| letters.subject.clone());
        let subject = subject.unwrap_or_default();
        let reader = FactsReader::new(connection, settings.connection.request_timeout);
        let (stream, facts, capturing) = join3(
            stream_configuration(connection, name),
            Box::pin(reader.read_durable(&only_bind, &plan(settings))),
            find_capturing_stream(connection, &subject),
        )
        .await;
        let Some(stream) = stream? else {
            return Err(unknown_stream(connection, name).await);
        };
        let stream = StreamConfig::deserialize(stream).map_err(|error| {
            NatsError::Settings(format!("stream {name} cannot be read: {error}"))
        })?;
        let before_start = match facts.durable.found().zip(exact_start) {
            Some((durable, time)) => {
                first_unsettled_before(connection, name, durable, time).await?
            }
            None => None,
        };
        Ok(Self {
            stream,
            durable: facts.durable.found().cloned(),
            dead_letter_subject: subject,
            dead_letter_stream: capturing?.filter(|capturing| capturing != name),
            before_start,
        })
    }
}
