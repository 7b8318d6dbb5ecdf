//! Prepares `jetsink run --load-again`: moves the durable back, and makes the sink forget the messages
//! whose data is gone (docs/guides/consumers.md#loading-a-destination-again). An ordinary backfill then
//! does the work, so any later run continues a load that was interrupted.
//!
//! | file | what it does |
//! |---|---|
//! | `mod.rs` | the steps, and why they can fail |
//! | `start` | where the load begins |
//! | `destination` | what the load would skip or repeat at the destination |
//! | `replaced` | the messages that it must skip, because it also gets their redriven copies |

mod destination;
mod replaced;
mod start;

use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, DurableStart, StreamInfo, spare_name};
use jetsink_nats::{ApiError, Connection, NatsError, Spare, Successor, has_client};
use jetsink_sinks_contract::OpenError;
use jetsink_stages::GateError;
use tracing::info;

use self::destination::DestinationPlan;
use super::gaps::Gaps;
use super::harm::{Harm, HarmKind, Refusal};
use super::mark;
use super::record::PipelineRecord;
use super::review::Review;
use super::update::{note_failure, store_record};
use crate::create_durable;

/// Why a load does not begin. Except after `Interrupted`, the durable is as it was.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Server(#[from] NatsError),
    #[error(transparent)]
    Sink(#[from] OpenError),
    #[error(transparent)]
    Stages(#[from] GateError),
    #[error(
        "the stream has redriven messages beside their originals, and the durable cannot list those to skip \
         them: they are too many, or the server is older than 2.10. Name a start after the last original, or \
         load a table with a key"
    )]
    TooManyRedriven,
    #[error(
        "--load-again moves one durable, and this pipeline has one for each partition; give \
         consumer.durable a new name instead"
    )]
    Partitioned,
    #[error("durable {0} does not exist, and consumer.mode does not let jetsink create it")]
    NoDurable(String),
    #[error("stream {0} cannot be read; jetsink permissions --for load prints what the user needs")]
    UnreadableStream(String),
    #[error(
        "stream {0} deletes settled messages, so it cannot deliver them again; if you have an archive, \
         use jetsink restore --from ARCHIVE --through-pipeline"
    )]
    DeletesSettled(String),
    #[error("another client pulls from durable {0}; stop its daemons first")]
    InUse(String),
    #[error(
        "the durable was created with deliver_policy \"{0}\", which is no fixed start; add --since or \
         --from-sequence"
    )]
    NoFixedStart(String),
    #[error("stream {0} has no message from that start on, so there is nothing to load")]
    NoMessages(String),
    #[error(
        "that start would skip unsettled messages, beginning at stream sequence {0}; name an earlier \
         start, or first run without --load-again"
    )]
    SkipsUnsettled(u64),
    #[error(
        "the destination would drop the latest messages as duplicates, even after a purge; load again \
         after {0}, when its duplicate window has passed"
    )]
    DuplicateWindow(String),
    /// The text has the remedy.
    #[error("{0}")]
    Destination(String),
    #[error(transparent)]
    Harmful(#[from] Refusal),
    #[error("jetsink was interrupted while it replaced the durable; run the command again")]
    Interrupted(#[source] ApiError),
}

/// A load that has passed all checks, and has changed nothing yet.
#[derive(Debug)]
pub struct LoadPlan(Step);

#[derive(Debug)]
enum Step {
    /// The pipeline has never run, so an ordinary backfill loads everything.
    None,
    /// The same, but the load has a start of its own, which is no setting of the new durable.
    Create(DurableStart),
    Replace(Box<Replacement>),
}

impl LoadPlan {
    /// Without a `start`, the load has that with which the durable was first created.
    pub async fn find(
        connection: &Connection,
        settings: &Settings,
        start: Option<DurableStart>,
    ) -> Result<Self, LoadError> {
        if settings.partitioned.is_some() {
            return Err(LoadError::Partitioned);
        }
        let mut review = read_durable(connection, settings).await?;
        if review.durable.is_some() {
            let replacement = Box::pin(Replacement::find(&mut review, start)).await?;
            return match review.first_unsettled().await {
                Some(unsettled) if unsettled < replacement.first => {
                    Err(LoadError::SkipsUnsettled(unsettled))
                }
                Some(_) | None => Ok(Self(Step::Replace(Box::new(replacement)))),
            };
        }
        if !settings.consumer.may_create() {
            return Err(LoadError::NoDurable(settings.consumer.durable.clone()));
        }
        let Some(start) = start else {
            return Ok(Self(Step::None));
        };
        Box::pin(review.first_to_load(&start, &review.replayable_stream()?)).await?;
        Refusal::unless_accepted(Box::pin(review.changes()).await, settings)?;
        Ok(Self(Step::Create(start)))
    }

    /// Moves the durable. Returns sentences that say what the backfill will do.
    pub async fn begin(
        self,
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Vec<String>, LoadError> {
        let replacement = match self.0 {
            Step::None => return Ok(Vec::new()),
            Step::Create(start) => {
                Box::pin(create_durable(connection, settings)).await?;
                let mut review = read_durable(connection, settings).await?;
                Box::pin(Replacement::find(&mut review, Some(start))).await?
            }
            Step::Replace(replacement) => *replacement,
        };
        Box::pin(replacement.carry_out(connection, settings)).await
    }
}

/// The replacement of an existing durable.
#[derive(Debug)]
struct Replacement {
    stream: StreamInfo,
    durable: ConsumerInfo,
    successor: Successor,
    /// The sequence at its start.
    first: u64,
    destination: DestinationPlan,
    /// The durable's record with the rules of the load, if those differ.
    record: Option<PipelineRecord>,
}

impl Replacement {
    async fn find(review: &mut Review<'_>, start: Option<DurableStart>) -> Result<Self, LoadError> {
        let (connection, settings) = (review.connection, review.settings);
        let consumer = &settings.consumer;
        let durable = review.durable.clone();
        let durable = durable.ok_or_else(|| LoadError::NoDurable(consumer.durable.clone()))?;
        let stream = review.replayable_stream()?;
        if has_client(connection, consumer).await? {
            return Err(LoadError::InUse(consumer.durable.clone()));
        }
        let start = start.unwrap_or_else(|| durable.config.first_start());
        let first = Box::pin(review.first_to_load(&start, &stream)).await?;
        let notes = [
            describe_earlier_load(&durable),
            describe_limit(&stream, first),
        ];
        let notes = Vec::from_iter(notes.into_iter().flatten());
        let destination = DestinationPlan::find(review, &durable, &stream, first, &notes);
        let destination = Box::pin(destination).await?;
        Refusal::unless_accepted(Box::pin(review.changes_of_load()).await, settings)?;
        Refusal::unless_accepted(Vec::from_iter(destination.harm.clone()), settings)
            .map_err(|refusal| refusal.for_one_command(settings).with_notes(notes))?;
        let replaced = replaced::find(connection, settings, (&stream, &durable), first);
        let successor = Successor {
            start,
            description: mark::plain_description(&durable).to_owned(),
            replaced: Box::pin(replaced).await?,
        };
        if !successor.fits(connection) {
            return Err(LoadError::TooManyRedriven);
        }
        Ok(Self {
            stream,
            durable,
            successor,
            first,
            destination,
            record: review.record_with_own_rules(),
        })
    }

    async fn carry_out(
        self,
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Vec<String>, LoadError> {
        let (consumer, first) = (&settings.consumer, self.first);
        // The plan can have taken long.
        let durable = connection.durable_info(&consumer.stream, &consumer.durable);
        let durable = durable.await.map_err(NatsError::from)?;
        if durable.num_waiting > 0
            || durable.delivered.consumer_seq != self.durable.delivered.consumer_seq
        {
            return Err(LoadError::InUse(consumer.durable.clone()));
        }
        // The move ends the hold of a forgotten daemon, which must not load with its older rules.
        if let Some(record) = &self.record
            && let Err(error) = Box::pin(store_record(connection, settings, record, &durable)).await
        {
            note_failure(&error);
        }
        let spare = Spare::create(connection, consumer, &self.stream, &self.successor);
        let spare = Box::pin(spare).await?;
        // In the other order, a kill would leave a load whose messages the sink skips.
        if let Err(error) = self.destination.forget(settings).await {
            spare.discard().await.map_err(NatsError::from)?;
            return Err(error.into());
        }
        let moved = Box::pin(spare.replace_durable()).await;
        let pending = moved.map_err(LoadError::Interrupted)?.num_pending;
        let moved = format!(
            "Durable {} starts again at stream sequence {first}, with {}.",
            consumer.durable,
            counted(pending, "message")
        );
        let limit = describe_limit(&self.stream, first);
        let replaced = self.successor.replaced.len();
        let skips = (replaced > 0).then(|| {
            let messages = counted(replaced, "message");
            format!("It skips {messages} that a redrive has replaced, and takes the copies.")
        });
        let sentences = [Some(moved), limit, skips, self.destination.remark];
        Ok(sentences.into_iter().flatten().collect())
    }
}

async fn read_durable<'a>(
    connection: &'a Connection,
    settings: &'a Settings,
) -> Result<Review<'a>, NatsError> {
    let read = || {
        let current = PipelineRecord::of_writer(settings);
        Box::pin(Review::read(
            connection,
            settings,
            current,
            Gaps::of(settings),
        ))
    };
    let review = read().await?;
    if review.durable.is_some() {
        return Ok(review);
    }
    match Box::pin(Spare::restore_durable(connection, &settings.consumer)).await {
        Ok(()) => read().await,
        Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound) => Ok(review),
        Err(error) => Err(error.into()),
    }
}

impl Review<'_> {
    fn replayable_stream(&self) -> Result<StreamInfo, LoadError> {
        let name = || self.settings.consumer.stream.clone();
        match &self.stream {
            Some(stream) if stream.config.keeps_what_is_settled() => Ok(stream.clone()),
            Some(_) => Err(LoadError::DeletesSettled(name())),
            None => Err(LoadError::UnreadableStream(name())),
        }
    }

    fn record_with_own_rules(&self) -> Option<PipelineRecord> {
        let recorded = self.recorded()?;
        let updated = recorded.clone().with_rules_of(self.current.clone());
        (updated != recorded).then_some(updated)
    }

    /// Everything for which the backfill would be refused after the move.
    async fn changes_of_load(&mut self) -> Vec<Harm> {
        let mut harms = Box::pin(self.changes()).await;
        // The load gives another destination its data. A copied file, however, leaves two pipelines.
        let is_copy = |recorded: PipelineRecord| self.current.is_beside_file_of(&recorded);
        if !self.recorded().is_some_and(is_copy) {
            harms.retain(|harm| harm.kind != HarmKind::DestinationChanged);
        }
        harms.extend(self.missing_disk());
        harms
    }

    /// Creates the missing durable from its spare, if a load was killed between the two. Returns whether
    /// it did.
    pub(super) async fn restore_from_spare(&self) -> Result<bool, NatsError> {
        let consumer = &self.settings.consumer;
        let name = spare_name(&consumer.durable);
        let has_spare = self.durable.is_none()
            && self
                .consumers()
                .await
                .iter()
                .any(|other| other.name == name);
        if has_spare {
            Box::pin(Spare::restore_durable(self.connection, consumer)).await?;
            info!("jetsink has restored the durable after an interrupted --load-again");
        }
        Ok(has_spare)
    }
}

/// Says that the load cannot bring back what the stream has removed.
fn describe_limit(stream: &StreamInfo, first: u64) -> Option<String> {
    let oldest = stream.state.first_seq;
    (oldest > 1 && first == oldest).then(|| {
        format!(
            "Stream {} no longer has the messages before sequence {oldest}, so a load cannot bring those back.",
            stream.config.name
        )
    })
}

fn describe_earlier_load(durable: &ConsumerInfo) -> Option<String> {
    let is_unfinished = durable.load_end()? > durable.done_up_to() && durable.open() > 0;
    is_unfinished.then(|| {
        "An earlier load is not finished. To continue it, run the command without --load-again."
            .to_owned()
    })
}
