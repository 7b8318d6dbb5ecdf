//! Redrives through the configured checks and into the sink. Other consumers of the stream see
//! nothing.
//!
//! Each message keeps its identity (stream, sequence and time of its original). So a sink with a
//! memory writes it once, also after a crash. A dead letter is deleted only when the sink has
//! committed its message. A letter that is rejected again or skipped stays. So does a letter of
//! another durable, whose own sink still lacks the message.

use std::sync::Arc;

use super::pass::{Confirmed, Pass, Taken};
use super::{Destination, skips};
use crate::base::error::chain;
use crate::base::reason::ReasonCode;
use crate::config::Settings;
use crate::dead_letter::{Recovered, Summary};
use crate::delivery::Rejection;
use crate::message::envelope::{Envelope, Identity, SourceNames};
use crate::nats::replayed;
use crate::operations::dead_letters::letter::Found;
use crate::operations::dead_letters::original::{Originals, carried};
use crate::operations::dead_letters::session::Session;
use crate::operations::dead_letters::{DlqError, Kept};
use crate::operations::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};
use crate::operations::replay::{OpenReplay, Purpose, ReplayError};
use crate::runner::Added;
use crate::stages::Gate;

/// Sends the originals of dead letters through the checks and into the sink of the configuration.
pub(super) struct ThroughPipeline {
    settings: Settings,
    originals: Originals,
    mode: Mode,
    /// The dead letters whose messages are in the batch of the replay.
    batched: Vec<(Identity, Taken)>,
}

enum Mode {
    /// Only checks. The sink stays closed, since a daemon may have it open.
    DryRun(Box<Previewer>),
    Write(Box<OpenReplay>),
}

impl ThroughPipeline {
    pub(super) async fn open(session: &Session, is_dry_run: bool) -> Result<Self, DlqError> {
        let Some(settings) = session.settings.clone() else {
            return Err(DlqError::refused(
                "--through-pipeline needs the configuration of the pipeline: -c FILE",
            ));
        };
        if !is_dry_run
            && settings
                .partitioned
                .as_ref()
                .is_some_and(|all| !all.has_one_sink())
        {
            return Err(DlqError::refused(format!(
                "each partition has a sink of its own; redrive one at a time, such as with jetsink dlq redrive --through-pipeline \
                 --partition 0 --consumer {}",
                settings.consumer.durable_of(0)
            )));
        }
        let mode = if is_dry_run {
            let previewer = Previewer::open(&settings, Stages::All, Keys::All);
            Mode::DryRun(Box::new(
                previewer.map_err(|error| DlqError::refused(chain(&error)))?,
            ))
        } else {
            Mode::Write(Box::new(open(session, &settings).await?))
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
        pass: &mut Pass<'_>,
        (letter, stored): Found,
    ) -> Result<Destination, DlqError> {
        if let Some(why) = foreign(&letter.summary, &self.settings) {
            return Err(DlqError::kept(why));
        }
        let recovered = letter.original(pass.session, stored).await?;
        let envelope = envelope(&mut self.originals, &recovered, &self.settings).await?;
        let from_source_stream = carried(&recovered, false).is_err();
        let destination = Destination {
            subject: None,
            stream: None,
            from_source_stream,
        };
        if matches!(&self.mode, Mode::Write(open) if !open.replay.has_room_for(&envelope)) {
            self.write(pass).await?;
        }
        let replay = match &mut self.mode {
            Mode::DryRun(previewer) => {
                return predict(envelope, previewer).map(|()| destination);
            }
            Mode::Write(open) => &mut open.replay,
        };
        let identity = envelope.identity();
        let taken = Taken {
            letter,
            from_source_stream,
        };
        let added = replay.add(replayed(envelope)).await.map_err(|error| {
            DlqError::refused(format!(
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
    pub(super) async fn write(&mut self, pass: &mut Pass<'_>) -> Result<(), DlqError> {
        let Mode::Write(open) = &mut self.mode else {
            return Ok(());
        };
        if self.batched.is_empty() {
            return Ok(());
        }
        let flushed = open.replay.flush().await;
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
            Err(DlqError::refused(format!(
                "stopped; the other dead letters stay: {error}"
            )))
        })
    }

    /// Closes the sink.
    pub(super) async fn close(&self, session: &Session) {
        if let Mode::Write(open) = &self.mode
            && let Err(error) = open.close().await
        {
            session
                .reporter
                .say(&format!("the sink could not finish everything: {error}"));
        }
    }
}

/// The message as the pipeline would receive it now, or why the dead letter has to stay.
pub(super) async fn envelope(
    originals: &mut Originals,
    letter: &Recovered,
    settings: &Settings,
) -> Result<Envelope, Kept> {
    let summary = &letter.summary;
    let consumer = &settings.consumer;
    let (Some(stored_at), Some(stream_sequence)) = (summary.stored_at, summary.stream_sequence)
    else {
        return Err(Kept(
            "it does not say when and where its original was stored".into(),
        ));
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
fn predict(envelope: Envelope, previewer: &Previewer) -> Result<(), DlqError> {
    match previewer.preview(envelope, SinkCheck::Refusals).outcome {
        Outcome::Stored(_) => Ok(()),
        Outcome::Skipped => Err(skips::kept()),
        Outcome::Rejected(rejection) => Err(rejected_again(&rejection)),
        Outcome::Refused(rejection) => {
            Err(DlqError::kept(refused(rejection.reason, &rejection.detail)))
        }
    }
}

fn rejected_again(rejection: &Rejection) -> DlqError {
    let Rejection {
        stage,
        reason,
        detail,
        ..
    } = rejection;
    DlqError::kept(format!(
        "rejected again, {}: {reason}: {detail}",
        stage.as_str()
    ))
}

fn refused(reason: ReasonCode, detail: &str) -> String {
    format!("refused by the sink: {reason}: {detail}")
}

async fn open(session: &Session, settings: &Settings) -> Result<OpenReplay, DlqError> {
    let gate =
        Gate::open(settings.gate.clone()).map_err(|error| DlqError::refused(chain(&error)))?;
    let opened = OpenReplay::open(
        &session.connection,
        settings,
        Arc::new(gate),
        Purpose::Redrive,
    )
    .await;
    opened.map_err(|error| match error {
        ReplayError::Locked(why) | ReplayError::Unavailable(why) => DlqError::refused(format!(
            "the sink cannot be opened (a daemon that writes into it has to be stopped first): {why}"
        )),
        ReplayError::Refused(why) => DlqError::Refused(why),
    })
}
