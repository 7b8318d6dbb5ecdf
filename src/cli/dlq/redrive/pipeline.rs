//! Redrives through the configured checks and into the sink. Other consumers of the stream see
//! nothing.
//!
//! Each message keeps its identity (stream, sequence and time of its original). So a sink with a
//! memory writes it once, also after a crash. A dead letter is deleted only when the sink has
//! committed its message. A letter that is rejected again stays. So does a letter of another
//! durable, whose own sink still lacks the message.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Confirmed, Destination, Pass, Taken};
use crate::base::error::chain;
use crate::cli::dlq::Failure;
use crate::cli::dlq::letters::Found;
use crate::cli::dlq::original::{Originals, carried};
use crate::cli::dlq::session::Session;
use crate::config::Settings;
use crate::dead_letter::{Recovered, Summary};
use crate::delivery::{
    Admitted, BatchOrder, Committed, Recalled, Received, Sink, Turn, WriteOutcome, write_with,
};
use crate::disposition::backpressure::{Pacer, Pacing};
use crate::disposition::{Fault, Refusal};
use crate::message::envelope::{Envelope, SourceNames};
use crate::nats::replayed;
use crate::pipeline::{OpenSinkError, open_sink};
use crate::stages::Gate;
use crate::telemetry::Health;

/// How long jetsink waits for the sink to open. It does not open while a daemon that writes to the same place holds the lock.
const OPEN: Duration = Duration::from_secs(10);
const WRITE: Duration = Duration::from_secs(60);
const CLOSE: Duration = Duration::from_secs(10);
/// How often a throttled message is sent again before the command stops. The pause grows by a second each time.
const THROTTLED_RETRIES: u64 = 8;
const BATCH: usize = 200;
const BATCH_BYTES: usize = 4 << 20;

/// The checks and the sink of the configuration.
pub(super) struct Pipeline {
    settings: Settings,
    gate: Gate,
    originals: Originals,
    /// `None` in a dry run: the daemon may have it open.
    sink: Option<Arc<dyn Sink>>,
    pacer: Arc<Pacer>,
    /// Messages that passed the checks, each with its dead letter.
    batch: Vec<(Admitted, Taken)>,
    bytes: usize,
}

impl Pipeline {
    pub(super) async fn open(session: &Session, is_dry_run: bool) -> Result<Self, Failure> {
        let Some(settings) = session.settings.clone() else {
            return Err(Failure::refused(
                "--through-pipeline needs the configuration of the pipeline: -c FILE",
            ));
        };
        let gate =
            Gate::open(settings.gate.clone()).map_err(|error| Failure::refused(chain(&error)))?;
        let sink = if is_dry_run {
            None
        } else {
            Some(open(&settings).await?)
        };
        if let Some(sink) = &sink {
            let consumer = &settings.consumer;
            session
                .connection
                .read_and_describe_stream(&**sink, &consumer.stream, &consumer.durable)
                .await;
        }
        let originals = Originals::new(&session.connection);
        let pacer = Arc::new(Pacer::new(settings.delivery.rate_limit));
        Ok(Self {
            settings,
            gate,
            originals,
            sink,
            pacer,
            batch: Vec::new(),
            bytes: 0,
        })
    }

    /// Whether the sink writes to standard output, so that the result must go to standard error.
    pub(super) fn writes_to_stdout(&self) -> bool {
        self.settings.sink.chosen().writes_to_stdout()
    }

    /// Checks the message of a dead letter, and prepares it for the sink.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut Pass,
        (letter, stored): Found,
    ) -> Result<Destination, Failure> {
        if let Some(why) = foreign(&letter.summary, &self.settings) {
            return Err(Failure::Kept(why));
        }
        let recovered = letter.original(&mut pass.session, stored).await?;
        let envelope = self.envelope(&recovered).await.map_err(Failure::Kept)?;
        let from_source_stream = carried(&recovered, false).is_err();
        let destination = Destination {
            subject: None,
            stream: None,
            from_source_stream,
        };
        let taken = Taken {
            letter,
            from_source_stream,
        };
        let Some(sink) = self.sink.clone() else {
            let admitted = self.admit(replayed(envelope))?;
            let refusal = self.settings.sink.chosen().refuses(admitted.envelope());
            return refusal.map_or(Ok(destination), |refusal| {
                Err(Failure::Kept(refused(&refusal)))
            });
        };
        let (identity, weight, limits) = (envelope.identity(), envelope.weight(), sink.limits());
        let is_there = self.batch.iter().any(|(own, _)| own.identity() == identity);
        let is_full = self.batch.len() >= BATCH.min(limits.max_records)
            || self.bytes + weight > BATCH_BYTES.min(limits.max_bytes);
        if is_there || is_full {
            self.write(pass).await?;
        }
        match replayed(envelope).recall(&*sink, OPEN).await {
            Recalled::Stored(_proof) => {
                pass.delete(&[Confirmed {
                    taken,
                    already_there: true,
                }])
                .await?;
            }
            Recalled::Unknown(received) => {
                self.batch.push((self.admit(*received)?, taken));
                self.bytes += weight;
            }
            Recalled::NoAnswer(_) => {
                return Err(Failure::refused(
                    "stopped: the sink cannot say whether it has the message; repair the sink, then run the command again",
                ));
            }
        }
        Ok(destination)
    }

    /// The message as the pipeline would receive it now, or why the dead letter has to stay.
    async fn envelope(&mut self, letter: &Recovered) -> Result<Envelope, String> {
        let (summary, consumer) = (&letter.summary, &self.settings.consumer);
        let (Some(stored_at), Some(stream_sequence)) = (summary.stored_at, summary.stream_sequence)
        else {
            return Err("it does not say when and where its original was stored".into());
        };
        let original = self.originals.proven(letter).await?;
        let envelope = Envelope {
            stream_sequence,
            consumer_sequence: 0,
            delivery_count: summary.delivery_count.unwrap_or(1).max(1),
            stored_at,
            ..original.envelope(SourceNames::shared(&consumer.stream, &consumer.durable))
        };
        Ok(envelope)
    }

    /// Runs the checks.
    fn admit(&self, received: Received) -> Result<Admitted, Failure> {
        received.admit(&self.gate).map_err(|rejected| {
            let rejection = rejected.rejection();
            let (stage, reason) = (rejection.stage.as_str(), rejection.reason);
            Failure::Kept(format!(
                "rejected again, {stage}: {reason}: {}",
                rejection.detail
            ))
        })
    }

    /// Writes the batch, and deletes the dead letters whose messages are committed.
    pub(super) async fn write(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        self.bytes = 0;
        let Some(sink) = self.sink.clone().filter(|_| !batch.is_empty()) else {
            return Ok(());
        };
        let (records, letters): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let identities: Vec<_> = records.iter().map(Admitted::identity).collect();
        let outcome = write(&*sink, &self.pacer, records).await;
        let (mut committed, mut refused, mut ended) = (outcome.committed, Vec::new(), Ok(()));
        for (record, _) in outcome.failed {
            let identity = record.identity();
            match write_alone(&*sink, &self.pacer, record).await {
                Ok(Ok(proof)) => committed.push(proof),
                Ok(Err(why)) => refused.push((identity, why)),
                Err(failure) => {
                    ended = Err(failure);
                    break;
                }
            }
        }
        let mut confirmed = Vec::new();
        for (identity, taken) in identities.into_iter().zip(letters) {
            if committed.iter().any(|proof| proof.identity() == identity) {
                confirmed.push(Confirmed {
                    taken,
                    already_there: false,
                });
            } else if let Some((_, why)) = refused.iter().find(|(own, _)| *own == identity) {
                pass.keep(&taken.letter, why);
            }
        }
        pass.delete(&confirmed).await.and(ended)
    }

    /// Closes the sink.
    pub(super) async fn close(&self, pass: &mut Pass) {
        if let Some(sink) = &self.sink
            && let Err(fault) = sink.close(CLOSE).await
        {
            pass.session.console.say(&format!(
                "the sink could not finish everything: {}\n",
                fault.detail()
            ));
        }
    }
}

/// Why a dead letter belongs to another pipeline; `None` if it belongs to this one.
pub(super) fn foreign(letter: &Summary, settings: &Settings) -> Option<String> {
    let (pipeline_stream, pipeline_durable) =
        (&settings.consumer.stream, &settings.consumer.durable);
    let stream = letter.stream.as_deref().unwrap_or("-");
    if stream != pipeline_stream {
        return Some(format!(
            "it is from stream {stream}, but the pipeline reads stream {pipeline_stream}; --from-stream {pipeline_stream} skips such letters"
        ));
    }
    let durable = letter
        .consumer
        .as_ref()
        .filter(|durable| *durable != pipeline_durable)?;
    Some(format!(
        "it is from durable {durable}, but the pipeline has durable {pipeline_durable}; redrive it with the configuration of {durable}; \
         --consumer {pipeline_durable} skips such letters"
    ))
}

/// Writes the records at a rate that the destination accepts.
async fn write(sink: &dyn Sink, pacer: &Arc<Pacer>, records: Vec<Admitted>) -> WriteOutcome {
    write_with(
        records,
        sink,
        Turn::now(),
        BatchOrder::Kept,
        Pacing::new(Arc::clone(pacer), WRITE, None, true),
    )
    .await
}

/// Writes a failed record again, alone. The sink may not have said which record of the batch it refuses, or it may have failed
/// only for a moment. Returns the proof or the refusal.
///
/// # Errors
/// The sink does not work, so the other dead letters stay too.
async fn write_alone(
    sink: &dyn Sink,
    pacer: &Arc<Pacer>,
    record: Admitted,
) -> Result<Result<Committed, String>, Failure> {
    let mut outcome = write(sink, pacer, vec![record]).await;
    for pause in 1..=THROTTLED_RETRIES {
        let Some((record, _)) = outcome.failed.pop_if(|(_, fault)| fault.is_throttling()) else {
            break;
        };
        sleep(Duration::from_secs(pause)).await;
        outcome = write(sink, pacer, vec![record]).await;
    }
    if let Some(proof) = outcome.committed.pop() {
        return Ok(Ok(proof));
    }
    match outcome.failed.pop() {
        Some((_, Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal))) => {
            Ok(Err(refused(&refusal)))
        }
        failed => {
            let detail = failed
                .as_ref()
                .map_or("it did not answer", |(_, fault)| fault.detail());
            Err(Failure::refused(format!(
                "stopped; the other dead letters stay: the {} sink: {detail}",
                sink.name()
            )))
        }
    }
}

fn refused(refusal: &Refusal) -> String {
    format!(
        "refused by the sink: {}: {}",
        refusal.reason, refusal.detail
    )
}

async fn open(settings: &Settings) -> Result<Arc<dyn Sink>, Failure> {
    let health = Health::new();
    let stop = CancellationToken::new();
    let late = stop.clone();
    let opening = open_sink(settings, &health, &stop);
    let opened = tokio::select! {
        opened = opening => opened,
        () = async { sleep(OPEN).await; late.cancel(); std::future::pending().await } => Err(OpenSinkError::Stopped),
    };
    match opened {
        Ok(sink) => Ok(sink),
        Err(OpenSinkError::Stopped) => {
            let reasons = health
                .reasons()
                .into_iter()
                .filter(|(_, detail)| !detail.is_empty());
            let reasons: Vec<_> = reasons
                .map(|(reason, detail)| format!("{}: {detail}", reason.as_str()))
                .collect();
            Err(Failure::refused(format!(
                "the sink cannot be opened (a daemon that writes into it has to be stopped first): {}",
                reasons.join("; ")
            )))
        }
        Err(OpenSinkError::Refused(error)) => Err(Failure::refused(chain(&*error))),
    }
}
