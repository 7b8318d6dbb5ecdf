//! Redrives through the configured checks and into the sink. Other consumers of the stream see
//! nothing.
//!
//! Each message keeps its identity (stream, sequence and time of its original). So a sink with a
//! memory writes it once, also after a crash. A dead letter is deleted only when the sink has
//! committed its message. A letter that is rejected again or skipped stays. So does a letter of
//! another durable, whose own sink still lacks the message.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Confirmed, Destination, Forecast, Pass, Taken, skips};
use crate::base::clock::SystemClock;
use crate::base::error::chain;
use crate::base::reason::ReasonCode;
use crate::cli::dlq::Failure;
use crate::cli::dlq::letters::Found;
use crate::cli::dlq::original::{Originals, carried};
use crate::cli::dlq::session::Session;
use crate::config::Settings;
use crate::dead_letter::{Recovered, Summary};
use crate::delivery::{Rejection, Sink};
use crate::message::envelope::{Envelope, Identity, SourceNames};
use crate::nats::replayed;
use crate::pipeline::{OpenSinkError, open_sink};
use crate::runner::{Added, Ports, Replay};
use crate::stages::Gate;
use crate::telemetry::{Health, Metrics};

/// How long jetsink waits for the sink to open. It does not open while a daemon that writes to the
/// same destination holds the lock.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends the originals of dead letters through the checks and into the sink of the configuration.
pub(in crate::cli::dlq) struct ThroughPipeline {
    settings: Settings,
    originals: Originals,
    mode: Mode,
    /// The dead letters whose messages are in the batch of the replay.
    batched: Vec<(Identity, Taken)>,
}

enum Mode {
    /// Only checks. The sink stays closed, since a daemon may have it open.
    DryRun(Arc<Gate>),
    Write {
        replay: Replay,
        sink: Arc<dyn Sink>,
    },
}

impl ThroughPipeline {
    pub(super) async fn open(session: &Session, is_dry_run: bool) -> Result<Self, Failure> {
        let Some(settings) = session.settings.clone() else {
            return Err(Failure::refused(
                "--through-pipeline needs the configuration of the pipeline: -c FILE",
            ));
        };
        if !is_dry_run
            && settings
                .partitioned
                .as_ref()
                .is_some_and(|all| !all.has_one_sink())
        {
            return Err(Failure::refused(format!(
                "each partition has a sink of its own; redrive one at a time, such as with jetsink dlq redrive --through-pipeline \
                 --partition 0 --consumer {}",
                settings.consumer.durable_of(0)
            )));
        }
        let gate =
            Gate::open(settings.gate.clone()).map_err(|error| Failure::refused(chain(&error)))?;
        let gate = Arc::new(gate);
        let mode = if is_dry_run {
            Mode::DryRun(gate)
        } else {
            // The parts of the runner count what they do. A command serves no metrics.
            let metrics = Metrics::new().map_err(|error| Failure::refused(chain(&error)))?;
            let sink = open(&settings).await?;
            let consumer = &settings.consumer;
            session
                .connection
                .read_and_describe_stream(&*sink, &consumer.stream, &consumer.durable)
                .await;
            let ports = Ports {
                gate,
                sink: Arc::clone(&sink),
                clock: Arc::new(SystemClock),
                spans: None,
            };
            let replay = Replay::new(ports, settings.delivery.rate_limit, &Arc::new(metrics))
                .passing_over_failing_destinations();
            Mode::Write { replay, sink }
        };
        Ok(Self {
            settings,
            originals: Originals::new(&session.connection),
            mode,
            batched: Vec::new(),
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
        let envelope = envelope(&mut self.originals, &recovered, &self.settings)
            .await
            .map_err(Failure::Kept)?;
        let from_source_stream = carried(&recovered, false).is_err();
        let destination = Destination {
            subject: None,
            stream: None,
            from_source_stream,
        };
        if matches!(&self.mode, Mode::Write { replay, .. } if !replay.has_room_for(&envelope)) {
            self.write(pass).await?;
        }
        let replay = match &mut self.mode {
            Mode::DryRun(gate) => {
                return predict(envelope, gate, &self.settings).map(|()| destination);
            }
            Mode::Write { replay, .. } => replay,
        };
        let identity = envelope.identity();
        let taken = Taken {
            letter,
            from_source_stream,
        };
        let added = replay.add(replayed(envelope)).await.map_err(|error| {
            Failure::refused(format!(
                "stopped: {error}; repair the sink, then run the command again"
            ))
        })?;
        match added {
            Added::Batched => self.batched.push((identity, taken)),
            Added::AlreadyStored => {
                let confirmed = Confirmed {
                    taken,
                    already_there: true,
                };
                pass.delete(&[confirmed]).await?;
            }
            Added::Skipped => return Err(skips::kept()),
            Added::Rejected(rejected) => return Err(rejected_again(rejected.rejection())),
        }
        Ok(destination)
    }

    /// Writes the batch, and deletes the dead letters whose messages are committed.
    pub(super) async fn write(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        let Mode::Write { replay, .. } = &mut self.mode else {
            return Ok(());
        };
        if self.batched.is_empty() {
            return Ok(());
        }
        let flushed = replay.flush().await;
        let mut confirmed = Vec::new();
        for (identity, taken) in std::mem::take(&mut self.batched) {
            let mut refusals = flushed.refused.iter();
            if flushed
                .stored
                .iter()
                .any(|proof| proof.identity() == identity)
            {
                confirmed.push(Confirmed {
                    taken,
                    already_there: false,
                });
            } else if let Some(rejected) = refusals.find(|rejected| rejected.identity() == identity)
            {
                let Rejection { reason, detail, .. } = rejected.rejection();
                pass.keep(&taken.letter, &refused(*reason, detail));
            } else if let Some((_, error)) =
                flushed.left_out.iter().find(|(left, _)| *left == identity)
            {
                let why = format!("its destination still fails: {error}");
                pass.keep(&taken.letter, &why);
            }
        }
        pass.delete(&confirmed).await?;
        flushed.error.map_or(Ok(()), |error| {
            Err(Failure::refused(format!(
                "stopped; the other dead letters stay: {error}"
            )))
        })
    }

    /// Closes the sink.
    pub(super) async fn close(&self, pass: &mut Pass) {
        if let Mode::Write { sink, .. } = &self.mode
            && let Err(fault) = sink.close(CLOSE_TIMEOUT).await
        {
            pass.session.reporter.say(&format!(
                "the sink could not finish everything: {}\n",
                fault.detail()
            ));
        }
    }
}

/// The message as the pipeline would receive it now, or why the dead letter has to stay.
pub(super) async fn envelope(
    originals: &mut Originals,
    letter: &Recovered,
    settings: &Settings,
) -> Result<Envelope, String> {
    let summary = &letter.summary;
    let consumer = &settings.consumer;
    let (Some(stored_at), Some(stream_sequence)) = (summary.stored_at, summary.stream_sequence)
    else {
        return Err("it does not say when and where its original was stored".into());
    };
    let original = originals.proven(letter).await?;
    // With partitions the letter says which durable it is.
    let durable = summary.consumer.as_ref().unwrap_or(&consumer.durable);
    let envelope = Envelope {
        stream_sequence,
        consumer_sequence: 0,
        delivery_count: summary.delivery_count.unwrap_or(1).max(1),
        stored_at,
        ..original.envelope(SourceNames::shared(&consumer.stream, durable))
    };
    Ok(envelope)
}

/// Why a dead letter belongs to another pipeline; `None` if it belongs to this one.
pub(super) fn foreign(letter: &Summary, settings: &Settings) -> Option<String> {
    let pipeline_stream = &settings.consumer.stream;
    let pipeline_durable = &settings.consumer.durable;
    let stream = letter.stream.as_deref().unwrap_or("-");
    if stream != pipeline_stream {
        return Some(format!(
            "it is from stream {stream}, but the pipeline reads stream {pipeline_stream}; --from-stream {pipeline_stream} skips such letters"
        ));
    }
    let durable = letter
        .consumer
        .as_ref()
        .filter(|durable| !settings.consumer.has_durable(durable))?;
    Some(format!(
        "it is from durable {durable}, but the pipeline has durable {pipeline_durable}; redrive it with the configuration of {durable}; \
         --consumer {pipeline_durable} skips such letters"
    ))
}

/// For a dry run: whether the checks and the sink would accept the message.
fn predict(envelope: Envelope, gate: &Gate, settings: &Settings) -> Result<(), Failure> {
    match Forecast::of_envelope(envelope, gate, settings) {
        Forecast::Stored(_) => Ok(()),
        Forecast::Skipped => Err(skips::kept()),
        Forecast::Rejected(rejection) => Err(rejected_again(&rejection)),
        Forecast::Refused(rejection) => {
            Err(Failure::Kept(refused(rejection.reason, &rejection.detail)))
        }
    }
}

fn rejected_again(rejection: &Rejection) -> Failure {
    let Rejection {
        stage,
        reason,
        detail,
        ..
    } = rejection;
    Failure::Kept(format!(
        "rejected again, {}: {reason}: {detail}",
        stage.as_str()
    ))
}

fn refused(reason: ReasonCode, detail: &str) -> String {
    format!("refused by the sink: {reason}: {detail}")
}

async fn open(settings: &Settings) -> Result<Arc<dyn Sink>, Failure> {
    let health = Health::new();
    let stop = CancellationToken::new();
    let late = stop.clone();
    let opening = open_sink(settings, &health, &stop);
    let opened = tokio::select! {
        opened = opening => opened,
        () = async { sleep(OPEN_TIMEOUT).await; late.cancel(); std::future::pending().await } => Err(OpenSinkError::Stopped),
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
