//! One pipeline's part of `dlq redrive --through-pipeline`. It runs the messages of dead letters
//! through the pipeline's checks, writes them to its sink in batches, and deletes the letters of
//! the committed messages.
//!
//! In some sinks, a write replaces the value of a *target*, such as a row or a key. There each
//! message is compared with newer messages, both for its batch and before its write. A batch has at
//! most one write for each target.

use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_base::reason::ReasonCode;
use jetsink_config::Settings;
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, Identity, SourceNames, is_command};
use jetsink_nats::{NatsError, replayed};
use jetsink_pipeline::changes::{Writer, check_writer};
use jetsink_runner::{Added, Flushed};
use jetsink_sinks_contract::DestinationKind;
use jetsink_stages::Gate;

use super::last_check::{LastCheck, max_batched, max_overwriting};
use super::overwrites::OverwriteVerdict;
use super::pass::{PendingLetter, RedrivePass, RedrivenLetter};
use super::{Prediction, RedriveDestination, skips};
use crate::audit::find_lost_commits;
use crate::dead_letters::letter::FoundLetter;
use crate::dead_letters::original::{OriginalFinder, original_in_letter};
use crate::dead_letters::pipelines::KnownPipeline;
use crate::dead_letters::session::DlqSession;
use crate::dead_letters::{DlqError, KeepReason};
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use crate::replay::{OpenReplay, ReplayError, ReplayPurpose};

/// How many dead letters are deleted together if the sink has their messages already.
const MAX_FOUND: usize = 256;
/// After a write, the letters are deleted if there are this many. Small batches thus share the wait
/// for the server.
const MIN_DELETED_TOGETHER: usize = 16;

pub(super) struct PipelineRedrive {
    pipeline: KnownPipeline,
    mode: SinkAccess,
    /// The dead letters whose messages wait in the current batch.
    batched: Vec<(Identity, PendingLetter)>,
    max_batched: usize,
    /// The most messages in a batch that can replace a value.
    max_overwriting: usize,
    /// The dead letters whose messages are in the sink. They are not deleted yet.
    stored: Vec<RedrivenLetter>,
    /// The sink has failed, and the other pipelines of the directory go on without it.
    has_failed: bool,
}

enum SinkAccess {
    /// Only checks. The sink stays closed, since a daemon may have it open.
    DryRun(Box<Previewer>),
    /// The pipeline's checks, its open sink and the current batch.
    Write(Box<OpenReplay>),
}

impl PipelineRedrive {
    /// Loads the pipeline's checks and, unless this is a dry run, opens its sink.
    pub(super) async fn open(
        session: &DlqSession,
        pipeline: &KnownPipeline,
        is_dry_run: bool,
    ) -> Result<Self, DlqError> {
        let settings = pipeline.settings();
        settings
            .require_sink("--through-pipeline")
            .map_err(|error| DlqError::refused(error.to_string()))?;
        if !is_dry_run
            && settings
                .partitioned
                .as_ref()
                .is_some_and(|all| !all.has_one_sink())
        {
            return Err(DlqError::refused(format!(
                "each partition has a sink of its own; redrive one at a time, such as with jetsink dlq redrive --through-pipeline \
                 --partition 0 --durable {}",
                settings.consumer.durable_of(0)
            )));
        }
        if let DestinationKind::DatabaseFile(path) = &settings.sink_facts().kind
            && !path.exists()
        {
            return Err(DlqError::refused(format!(
                "there is no database {}, and a redrive creates none; run it in the directory of the daemon, \
                 or write an absolute path",
                std::path::absolute(path)
                    .as_deref()
                    .unwrap_or(path)
                    .display()
            )));
        }
        let mode = if is_dry_run {
            warn_of_lock(session, pipeline);
            let previewer = Previewer::open(settings, PreviewStages::All, PreviewKeys::All);
            SinkAccess::DryRun(Box::new(
                previewer.map_err(|error| DlqError::refused(chain(&error)))?,
            ))
        } else {
            let mut opened = Box::new(open(session, pipeline).await?);
            opened.replay.stop_on(session.stop.clone());
            SinkAccess::Write(opened)
        };
        Ok(Self {
            pipeline: pipeline.clone(),
            has_failed: false,
            mode,
            batched: Vec::new(),
            max_batched: max_batched(settings),
            max_overwriting: max_overwriting(settings),
            stored: Vec::new(),
        })
    }

    pub(super) fn writes_to_stdout(&self) -> bool {
        self.pipeline.settings().sink_facts().writes_to_stdout()
    }

    /// Checks the message of a dead letter, and adds it to the batch. A dry run only predicts the
    /// result.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut RedrivePass<'_>,
        (letter, stored): FoundLetter,
    ) -> Result<RedriveDestination, DlqError> {
        self.require_working()?;
        let recovered = pass.recover(&letter, stored).await?;
        let mut envelope =
            envelope(&mut pass.originals, &recovered, self.pipeline.settings()).await?;
        if let Some(edit) = &pass.request.edit {
            edit.apply(&mut envelope.headers, &mut envelope.payload);
        }
        let from_source_stream = original_in_letter(&recovered, false).is_err();
        let destination = RedriveDestination {
            subject: None,
            stream: None,
            from_source_stream,
            shares_copy: false,
            prediction: Prediction::Unchecked,
        };
        let verdict = self
            .check_for_batch(pass, &recovered.summary, &envelope)
            .await?;
        let replay = match &mut self.mode {
            SinkAccess::DryRun(previewer) => {
                let prediction = predict(envelope, previewer)?;
                pass.overwrites.note_confirmed(&verdict);
                return Ok(RedriveDestination {
                    prediction,
                    ..destination
                });
            }
            SinkAccess::Write(open) => &mut open.replay,
        };
        let identity = envelope.identity();
        let pending = PendingLetter {
            letter,
            from_source_stream,
            verdict,
        };
        let added = match replay.add(replayed(envelope)).await {
            Ok(added) => added,
            Err(error) => {
                let why = format!("stopped: {error}; repair the sink, then run the command again");
                self.fail(pass.session, why)?;
                return Err(self.failure().into());
            }
        };
        match added {
            Added::Batched => {
                pass.overwrites.note_sent(&pending.verdict);
                self.batched.push((identity, pending));
            }
            Added::AlreadyStored(_) if pass.request.edit.is_some() => {
                return Err(DlqError::kept(
                    "the sink has this message already, so the new payload is not written",
                ));
            }
            Added::AlreadyStored(proof) => {
                pass.overwrites.note_confirmed(&pending.verdict);
                self.stored
                    .push(RedrivenLetter::found_in_sink(pending, &proof));
                if self.stored.len() >= MAX_FOUND {
                    self.delete_stored(pass).await?;
                }
            }
            Added::Skipped => return Err(skips::kept()),
            Added::Rejected(rejected) => return Err(rejected_again(rejected.rejection())),
        }
        Ok(destination)
    }

    /// Checks that a message replaces no newer value. Writes the batch first if it is full, or has
    /// an older message of the same target.
    async fn check_for_batch(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        envelope: &Envelope,
    ) -> Result<OverwriteVerdict, DlqError> {
        if !self.has_room_for(envelope) {
            self.write(pass).await?;
            self.require_working()?;
        }
        let mut verdict = pass
            .overwrites
            .check_write(pass.session, letter, envelope)
            .await;
        let shares_target = self
            .batched
            .iter()
            .any(|(_, pending)| pending.verdict.shares_target(&verdict));
        if shares_target {
            self.write(pass).await?;
            self.require_working()?;
            verdict = pass
                .overwrites
                .check_write(pass.session, letter, envelope)
                .await;
        }
        Ok(pass.require_sendable(verdict)?)
    }

    fn has_room_for(&self, envelope: &Envelope) -> bool {
        let SinkAccess::Write(open) = &self.mode else {
            return true;
        };
        let overwriting = self
            .batched
            .iter()
            .filter(|(_, pending)| pending.verdict.can_overwrite());
        self.batched.len() < self.max_batched
            && overwriting.count() < self.max_overwriting
            && open.replay.has_room_for(envelope)
    }

    /// Writes the batch, and deletes the dead letters whose messages are committed.
    pub(super) async fn confirm(&mut self, pass: &mut RedrivePass<'_>) -> Result<(), DlqError> {
        let written = self.write(pass).await;
        written.and(self.delete_stored(pass).await)
    }

    async fn delete_stored(&mut self, pass: &mut RedrivePass<'_>) -> Result<(), DlqError> {
        pass.delete(&std::mem::take(&mut self.stored)).await
    }

    /// Writes the batch. A few of its dead letters may be left for the next deletion.
    async fn write(&mut self, pass: &mut RedrivePass<'_>) -> Result<(), DlqError> {
        let SinkAccess::Write(open) = &mut self.mode else {
            return Ok(());
        };
        if self.batched.is_empty() {
            return Ok(());
        }
        let mut last_check = LastCheck {
            pass,
            batched: &mut self.batched,
        };
        let flushed = open.replay.flush_checked(&mut last_check).await;
        self.note_failures(pass, &flushed);
        let mut confirmed = Vec::new();
        for (identity, pending) in std::mem::take(&mut self.batched) {
            let mut refusals = flushed.refused.iter();
            if let Some(proof) = flushed
                .stored
                .iter()
                .find(|proof| proof.identity() == identity)
            {
                confirmed.push(RedrivenLetter::written(pending, proof));
            } else if let Some(rejected) = refusals.find(|rejected| rejected.identity() == identity)
            {
                let Rejection { reason, detail, .. } = rejected.rejection();
                pass.keep(&pending.letter, &refused(*reason, detail));
            } else if pass.session.stop.is_cancelled() {
                pass.keep(&pending.letter, "the redrive was stopped");
            } else {
                pass.outcome.kept += 1;
            }
        }
        pass.report_races(&confirmed).await;
        self.stored.append(&mut confirmed);
        if self.stored.len() >= MIN_DELETED_TOGETHER {
            self.delete_stored(pass).await?;
        }
        flushed.error.map_or(Ok(()), |error| {
            self.fail(
                pass.session,
                format!("stopped; the other dead letters stay: {error}"),
            )
        })
    }

    /// Adds the letters of the batch that still fail to the summary.
    fn note_failures(&self, pass: &mut RedrivePass<'_>, flushed: &Flushed) {
        pass.failures.add_passed_over(flushed.left_out);
        let mut last = None;
        for (failed, error) in &flushed.failed {
            let mut batched = self.batched.iter();
            if let Some((_, pending)) = batched.find(|(identity, _)| identity == failed) {
                pass.failures.add(pending.letter.sequence, error);
                last = Some(&pending.letter);
            }
        }
        let settings = self.pipeline.settings();
        pass.failures.may_need_new_key |=
            flushed.has_unclear_response && settings.sink_facts().delivery.has_request_per_message;
        let Some(error) = &flushed.error else {
            return;
        };
        pass.failures.has_met_outage |= error.is_outage();
        if let Some(letter) = last.filter(|_| error.may_spare_later_records()) {
            pass.failures.end_at(letter, pass.overwrites.needs_order());
        }
    }

    /// Handles a failure of the sink. With a single configuration file, returns an error that ends
    /// the redrive. With a directory, only this pipeline stops.
    fn fail(&mut self, session: &DlqSession, why: String) -> Result<(), DlqError> {
        let Some(name) = &self.pipeline.name else {
            return Err(DlqError::Refused(why));
        };
        session.reporter.say(&format!("pipeline {name}: {why}"));
        self.has_failed = true;
        Ok(())
    }

    fn require_working(&self) -> Result<(), KeepReason> {
        if self.has_failed {
            Err(self.failure())
        } else {
            Ok(())
        }
    }

    fn failure(&self) -> KeepReason {
        let name = self.pipeline.name.as_deref().unwrap_or_default();
        KeepReason(format!("the sink of pipeline {name} has failed"))
    }

    /// Closes the sink.
    pub(super) async fn close(&self, session: &DlqSession) {
        if let SinkAccess::Write(open) = &self.mode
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
    originals: &mut OriginalFinder,
    letter: &Recovered,
    settings: &Settings,
) -> Result<Envelope, KeepReason> {
    let summary = &letter.summary;
    let consumer = &settings.consumer;
    let (Some(stored_at), Some(stream_sequence)) = (summary.stored_at, summary.stream_sequence)
    else {
        return Err(KeepReason(
            "it does not say when and where its original was stored".into(),
        ));
    };
    let original = match originals.find_verified(letter).await {
        // The marks of the redacted headers are then as good as their values.
        Err(_) if discards_redacted(settings, letter) => {
            let redacted = Vec::new();
            originals
                .find_verified(&Recovered {
                    redacted,
                    ..letter.clone()
                })
                .await?
        }
        found => found?,
    };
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

/// Whether the letter has redacted headers, and the pipeline would drop all their values unread.
fn discards_redacted(settings: &Settings, letter: &Recovered) -> bool {
    let gate = &settings.gate;
    let is_discarded = |name: &String| {
        let is_omitted = settings.sink.chosen().omits_header(name)
            && !settings.rule_context.names_header(name)
            && !gate.transform.reads_header(name);
        // The message id and the metadata are read before the transform.
        !is_command(name)
            && !gate.metadata.headers.contains(name)
            && (is_omitted || (gate.transform).discards_header(&letter.summary.subject, name))
    };
    !letter.redacted.is_empty() && letter.redacted.iter().all(is_discarded)
}

/// For a dry run: whether the checks and the sink would accept the message. A refusal that follows
/// only from the declared column types is not certain, since the table can have other types.
fn predict(envelope: Envelope, previewer: &Previewer) -> Result<Prediction, DlqError> {
    match previewer
        .preview(envelope.clone(), SinkCheck::DeclaredTypes)
        .outcome
    {
        PreviewOutcome::Stored(_) => Ok(Prediction::Passes),
        PreviewOutcome::Skipped => Err(skips::kept()),
        PreviewOutcome::Rejected(rejection) => Err(rejected_again(&rejection)),
        PreviewOutcome::Refused(rejection) => {
            let without_types = previewer.preview(envelope, SinkCheck::Refusals).outcome;
            if matches!(without_types, PreviewOutcome::Stored(_)) {
                return Ok(Prediction::Rejected(Box::new(rejection)));
            }
            Err(DlqError::kept(refused(rejection.reason, &rejection.detail)))
        }
    }
}

/// Tells the operator in a dry run that the real run needs the pipeline stopped.
fn warn_of_lock(session: &DlqSession, pipeline: &KnownPipeline) {
    if let Some(name) = &pipeline.name
        && pipeline.locks_directory()
        && !pipeline.is_stopped()
    {
        session.reporter.say(&format!(
"pipeline {name}: a daemon that runs it locks its directory; to stop only this pipeline, {}",
pipeline.how_to_stop()
));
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

async fn open(session: &DlqSession, pipeline: &KnownPipeline) -> Result<OpenReplay, DlqError> {
    let settings = pipeline.settings();
    let gate =
        Gate::open(settings.gate.clone()).map_err(|error| DlqError::refused(chain(&error)))?;
    // Opening a sink can create its directory or its table.
    let review = Box::pin(check_writer(
        &session.connection,
        settings,
        Writer::Other(find_lost_commits),
    ))
    .await;
    review.map_err(NatsError::from)?;
    let opened = OpenReplay::open(
        &session.connection,
        settings,
        Arc::new(gate),
        ReplayPurpose::Redrive,
    )
    .await;
    opened.map_err(|error| match error {
        ReplayError::Locked(why) => DlqError::refused(format!(
"the sink cannot be opened (a daemon that writes into it has to be stopped first): {why}; \
             to stop only this pipeline of a directory, {}",
pipeline.how_to_stop()
)),
ReplayError::Unavailable(why) => DlqError::refused(format!("the sink cannot be opened: {why}")),
ReplayError::Refused(why) => DlqError::Refused(why),
    })
}
