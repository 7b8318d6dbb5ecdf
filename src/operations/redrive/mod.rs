//! `jetsink dlq redrive`: sends the *originals* of dead letters, the rejected messages, again.
//!
//! A redrive reads the chosen letters, and finds the complete original of each. Then `publish`
//! publishes a *copy* to a stream, or `pipeline` writes the original directly into the sink. If a
//! write can replace a newer value, `overwrites` first sorts and checks the letters.
//!
//! `lock` keeps other redrives of the dead-letter stream waiting meanwhile.
//!
//! A letter is deleted only when its message is confirmed. A copy's message id is derived from its
//! original. So the stream drops the duplicates if the command is killed and run again, or if
//! several pipelines have rejected the same original.

mod audience;
mod copies;
pub(super) mod destinations;
mod edit;
mod failed_letters;
mod forecast;
mod last_check;
mod letter_index;
mod lock;
mod message;
#[cfg(test)]
mod model_test;
mod overwrites;
mod pacing;
mod pass;
mod pipeline;
mod pipeline_redrive;
mod pipeline_warnings;
mod publish;
mod recipients;
mod remaining;
mod safety;
mod skips;
mod verdicts;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::text::counted;
use jetsink_delivery::Rejection;
use jetsink_nats::Requests;
use roaring::RoaringTreemap;
use tokio::time::Instant;

pub use self::edit::PayloadEdit;
pub use self::failed_letters::{FailedLetters, ResumePoint};
pub use self::forecast::{Prediction, forecast};
pub use self::lock::Locking;
use self::lock::RedriveLock;
pub use self::message::{DEFAULT_MAX_REDRIVES, PublishOptions};
pub(crate) use self::overwrites::Targets;
use self::overwrites::{OverwriteChecks, survey};
pub use self::pass::RedriveCounts;
use self::pass::RedrivePass;
use self::pipeline::ThroughPipeline;
pub use self::pipeline::longest_write_timeout;
use self::pipeline_warnings::PipelineWarnings;
use self::publish::CopyPublisher;
pub use self::recipients::DirectRedrive;
pub use self::remaining::RemainingLetters;
pub use self::safety::{Safety, SafetyCounts};
pub use self::verdicts::VerdictCounts;
use super::dead_letters::durables::CountsByDurable;
use super::dead_letters::letter::{FoundLetter, Letter};
use super::dead_letters::original::OriginalFinder;
use super::dead_letters::previewed::PreviewedLetters;
use super::dead_letters::reader::{LetterReader, ReadTally};
use super::dead_letters::selection::{ChosenLetters, LetterSelection};
use super::dead_letters::session::DlqSession;
use super::dead_letters::{DlqError, KeepReason, separate_kept};
use crate::pacer::Pacer;

/// How often jetsink awaits the confirmations, and deletes the dead letters of the confirmed
/// messages.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// Which dead letters to redrive, and how.
#[derive(Clone, Debug)]
pub struct RedriveRequest {
    pub chosen: ChosenLetters,
    /// The most messages to send.
    pub limit: u64,
    pub route: RedriveRoute,
    /// The highest accepted risk of replacing a newer value. With `Outdated`, no letter is checked.
    pub accepted: Safety,
    /// A replacement for the payload, which needs exactly one chosen dead letter.
    pub edit: Option<PayloadEdit>,
    /// The most messages to send in a second. Not zero.
    pub rate: Option<u32>,
    pub locking: Locking,
    /// Only report what would be done.
    pub is_dry_run: bool,
}

/// Where the messages go.
#[derive(Clone, Debug)]
pub enum RedriveRoute {
    Publish {
        options: PublishOptions,
        /// How long to wait until the pipeline has accepted or rejected the messages.
        wait: Option<Duration>,
    },
    /// Through the checks of the pipeline that has made the dead letter, and into its sink.
    ThroughPipeline,
}

/// A redrive that can begin. Nothing is sent yet, and no sink is open, since it may take a lock.
pub struct RedrivePlan {
    request: RedriveRequest,
    /// `None` for the route through the pipeline.
    publisher: Option<Box<CopyPublisher>>,
    /// The letters that were counted for the operator's confirmation, if there was one.
    inspected: Option<PreviewedLetters>,
    pipeline_warnings: PipelineWarnings,
}

/// How a redrive ended.
pub struct RedriveReport {
    pub outcome: RedriveCounts,
    pub failures: FailedLetters,
    /// The confirmed messages, or those that a dry run would send, counted by durable.
    pub durables: CountsByDurable,
    pub tally: ReadTally,
    /// The sink writes to standard output, so nothing else should be written there.
    pub uses_stdout: bool,
    /// The error that ended the redrive early, if any. The counts are valid in either case.
    pub ended: Result<(), DlqError>,
}

/// Receives each dead letter of a dry run, with its risk of replacing a newer value, and with its
/// destination or the reason why it would stay.
pub type DryRunCallback<'a> = dyn FnMut(&Letter, Safety, &Result<RedriveDestination, KeepReason>) -> io::Result<()>
    + Send
    + 'a;

/// Where a message goes, for the dry run.
pub struct RedriveDestination {
    /// `None`: it goes through the pipeline.
    pub subject: Option<String>,
    /// The stream that has to confirm, if it is known.
    pub stream: Option<String>,
    /// The letter lacks something, so the message comes from the source stream.
    pub from_source_stream: bool,
    /// An earlier dead letter has the same original, so nothing is published for this one.
    pub shares_copy: bool,
    pub prediction: Prediction,
}

impl RedriveDestination {
    /// Returns the predicted rejection of a write through the pipeline, after which the dead letter
    /// would stay. The letter of a published copy is deleted whatever the prediction.
    pub fn expected_refusal(&self) -> Option<&Rejection> {
        if self.subject.is_some() {
            return None;
        }
        self.prediction.rejection()
    }
}

/// The implementation of the chosen [`RedriveRoute`].
enum RedriveSender {
    Publish(Box<CopyPublisher>),
    Pipeline(Box<ThroughPipeline>),
}

impl RedriveSender {
    /// Sends the message of a dead letter. A dry run stops before the message is sent.
    async fn redrive(
        &mut self,
        pass: &mut RedrivePass<'_>,
        found: FoundLetter,
    ) -> Result<RedriveDestination, DlqError> {
        match self {
            Self::Publish(publisher) => publisher.redrive(pass, found).await,
            Self::Pipeline(pipeline) => pipeline.redrive(pass, found).await,
        }
    }

    /// Awaits the confirmation of everything that was sent, and deletes its dead letters.
    async fn confirm(&mut self, pass: &mut RedrivePass<'_>) -> Result<(), DlqError> {
        match self {
            Self::Publish(publisher) => publisher.confirm(pass).await,
            Self::Pipeline(pipeline) => pipeline.confirm(pass).await,
        }
    }

    /// Awaits the last confirmations. Then waits for the pipelines to process the copies
    /// (`--wait`), or closes the sinks. `selected` has the sequences of the letters that the
    /// redrive has handled.
    async fn end(
        &mut self,
        pass: &mut RedrivePass<'_>,
        selected: &RoaringTreemap,
    ) -> Result<(), DlqError> {
        let mut confirmed = self.confirm(pass).await;
        match self {
            Self::Publish(publisher) => {
                if confirmed.is_ok() && pass.request.replaces_unselected() {
                    confirmed = Box::pin(publisher.replace_unselected(pass, selected)).await;
                }
                publisher.report_repeats(pass.session);
                confirmed.and(publisher.await_verdicts(pass).await)
            }
            Self::Pipeline(pipeline) => {
                pipeline.close(pass.session).await;
                confirmed
            }
        }
    }
}

impl RedriveRoute {
    /// Where the messages go, such as `to their original subjects`.
    pub fn in_words(&self) -> String {
        match self {
            Self::ThroughPipeline => "through the pipeline".to_owned(),
            Self::Publish { options, .. } => match &options.to {
                Some(to) => format!("to {to}"),
                None => "to their original subjects".to_owned(),
            },
        }
    }
}

impl RedrivePlan {
    /// Counts the dead letters that the redrive would take, and warns of other consumers that their
    /// messages would reach.
    pub async fn inspect(&mut self, session: &mut DlqSession) -> Result<CountsByDurable, DlqError> {
        let limit = self.request.limit;
        let mut letters = LetterReader::chosen(&self.request.chosen, session).await?;
        letters.begin_phase("counting", limit, session);
        let mut durables = CountsByDurable::default();
        let inspected = self.inspected.insert(PreviewedLetters::default());
        while durables.letters() < limit
            && let Some((letter, _)) = letters.next(session).await?
        {
            if let Some(publisher) = &mut self.publisher {
                Box::pin(publisher.preview(session, &letter.summary)).await?;
            } else if !session.pipelines.is_absent()
                && session.pipelines.of_letter(&letter.summary).is_err()
            {
                continue;
            }
            self.pipeline_warnings
                .check(session, &letter.summary)
                .await?;
            durables.add(&letter.summary);
            inspected.insert(&letter);
        }
        if let Some(publisher) = &mut self.publisher {
            if self.request.replaces_unselected() {
                publisher.preview_unselected(session, inspected).await?;
            }
            publisher.end_preview(session);
        }
        Ok(durables)
    }

    /// Returns how long the writes in flight can take after a stop.
    pub fn write_timeout(&self, session: &DlqSession) -> Duration {
        match self.request.route {
            RedriveRoute::Publish { .. } => session.request_timeout,
            RedriveRoute::ThroughPipeline => longest_write_timeout(&session.pipelines),
        }
    }

    /// Waits for other redrives, and sends the messages. An error means that nothing was sent.
    pub async fn run(
        mut self,
        session: &mut DlqSession,
        planned: &mut DryRunCallback<'_>,
    ) -> Result<RedriveReport, DlqError> {
        if self.request.is_dry_run {
            let mut lock = RedriveLock::FOR_DRY_RUN;
            return Box::pin(self.send(session, &mut lock, planned)).await;
        }
        let mut acquired = Box::pin(lock::acquire(session, &self.request)).await?;
        let announcement = announce_stop(session, self.write_timeout(session));
        let report = async {
            if acquired.has_waited {
                self.choose_remaining(session).await?;
            }
            Box::pin(self.send(session, &mut acquired.lock, planned)).await
        };
        let report = tokio::select! {
            biased;
            never = announcement => match never {},
            report = Box::pin(report) => report,
        };
        acquired.lock.release().await;
        report
    }

    /// Narrows the choice to the confirmed letters that another redrive has left. Otherwise a limit
    /// would reach further letters, and a named letter that is gone would be an error.
    async fn choose_remaining(&mut self, session: &mut DlqSession) -> Result<(), DlqError> {
        match &mut self.request.chosen {
            // The other redrive has not sent the new payload, so the operator needs the error.
            ChosenLetters::Sequences(_) if self.request.edit.is_some() => {}
            ChosenLetters::Sequences(named) => {
                let mut letters = LetterReader::in_order(named.iter().copied().collect());
                let mut remaining = BTreeSet::new();
                while let Some((letter, _)) = letters.next(session).await? {
                    remaining.insert(letter.sequence);
                }
                *named = remaining;
            }
            chosen @ (ChosenLetters::Selected(_) | ChosenLetters::Previewed(_)) => {
                if let Some(inspected) = self.inspected.take() {
                    *chosen = ChosenLetters::Previewed(Arc::new(inspected));
                }
            }
        }
        Ok(())
    }

    async fn send(
        self,
        session: &mut DlqSession,
        lock: &mut RedriveLock,
        planned: &mut DryRunCallback<'_>,
    ) -> Result<RedriveReport, DlqError> {
        let Self {
            request,
            publisher,
            pipeline_warnings,
            ..
        } = self;
        let mut letters = LetterReader::chosen(&request.chosen, session).await?;
        let mut pass = RedrivePass {
            originals: OriginalFinder::new(&session.connection),
            overwrites: Box::pin(OverwriteChecks::open(session, &request)).await?,
            requests: Requests::open(&session.connection).await?,
            session,
            lock,
            request: &request,
            is_dry_run: request.is_dry_run,
            outcome: RedriveCounts::default(),
            failures: FailedLetters::default(),
            safety: Safety::Safe,
            safety_counts: SafetyCounts::default(),
            durables: CountsByDurable::default(),
            pipeline_warnings,
            confirmed_at: Instant::now(),
        };
        let mut survey_tally = None;
        if pass.overwrites.needs_order() {
            let (sorted, tally) = Box::pin(survey(&mut pass, letters)).await?;
            letters = sorted;
            survey_tally = Some(tally);
            // What the survey has read ahead is in another order, and can be out of date.
            pass.originals = OriginalFinder::new(&pass.session.connection);
        }
        let mut sender = match publisher {
            Some(publisher) => RedriveSender::Publish(publisher),
            None => RedriveSender::Pipeline(Box::new(
                ThroughPipeline::open(pass.session, request.is_dry_run).await?,
            )),
        };
        let phase = if request.is_dry_run {
            "checking"
        } else {
            "redriving"
        };
        let mut letters = letters.at_rate(request.rate);
        letters.begin_phase(phase, request.limit, pass.session);
        let mut selected = RoaringTreemap::new();
        let sent = request
            .redrive_all(&mut pass, &mut sender, &mut letters, &mut selected, planned)
            .await;
        // Also after an error: the dead letters of messages in flight are deleted only when those
        // are confirmed.
        let confirmed = sender.end(&mut pass, &selected).await;
        let overlap = pass.lock.require_running().map_err(DlqError::from);
        let ended = sent.and(confirmed).and(overlap);
        pass.finish();
        Ok(RedriveReport {
            outcome: pass.outcome,
            failures: pass.failures,
            durables: pass.durables,
            tally: survey_tally.unwrap_or_else(|| letters.tally()),
            uses_stdout: matches!(&sender, RedriveSender::Pipeline(pipeline) if pipeline.writes_to_stdout()),
            ended,
        })
    }
}

impl RedriveRequest {
    /// Whether a copy also replaces the dead letters of its original that are not selected.
    fn replaces_unselected(&self) -> bool {
        let RedriveRoute::Publish { options, .. } = &self.route else {
            return false;
        };
        self.edit.is_none() && !options.names_destination() && !options.without_headers
    }

    /// The letters that a copy of their original replaces.
    fn replaceable(&self) -> ChosenLetters {
        if self.replaces_unselected() {
            ChosenLetters::Selected(LetterSelection::default().into())
        } else {
            self.chosen.clone()
        }
    }

    /// Checks that the redrive is possible.
    pub async fn plan(self, session: &DlqSession) -> Result<RedrivePlan, DlqError> {
        let is_single = match &self.chosen {
            ChosenLetters::Sequences(sequences) => sequences.len() == 1,
            ChosenLetters::Previewed(letters) => letters.len() <= 1,
            ChosenLetters::Selected(_) => false,
        };
        if self.edit.is_some() && !is_single {
            return Err(DlqError::refused(
                "a new payload is for one dead letter; name its sequence",
            ));
        }
        if !self.is_dry_run {
            session.require_deletable()?;
        }
        if let RedriveRoute::Publish { wait: Some(_), .. } = self.route {
            // A pipeline without a sink makes dead letters for an application, and only after that
            // has settled the message. So a settled copy would not prove that it was accepted.
            for pipeline in session.pipelines.all() {
                let allowed = pipeline.settings().require_sink("--wait");
                allowed.map_err(|error| DlqError::refused(error.to_string()))?;
            }
        }
        let publisher = match &self.route {
            RedriveRoute::Publish { options, wait } => Some(Box::new(
                CopyPublisher::open(session, options.clone(), *wait, self.replaceable()).await?,
            )),
            RedriveRoute::ThroughPipeline => None,
        };
        Ok(RedrivePlan {
            request: self,
            pipeline_warnings: PipelineWarnings::new(publisher.is_none()),
            publisher,
            inspected: None,
        })
    }

    /// Sends the messages of the letters up to the limit, and adds each letter's sequence to
    /// `selected`.
    async fn redrive_all(
        &self,
        pass: &mut RedrivePass<'_>,
        sender: &mut RedriveSender,
        letters: &mut LetterReader,
        selected: &mut RoaringTreemap,
        planned: &mut DryRunCallback<'_>,
    ) -> Result<(), DlqError> {
        let rate = if pass.is_dry_run { None } else { self.rate };
        let mut pacer = Pacer::new(rate);
        pass.confirmed_at = Instant::now();
        let mut sent = 0;
        while sent < self.limit {
            pass.lock.require_running()?;
            let Some((letter, message)) = letters.next(pass.session).await? else {
                break;
            };
            let stop = &pass.session.stop;
            if stop.run_until_cancelled(pacer.wait()).await.is_none() {
                break;
            }
            selected.insert(letter.sequence);
            pass.safety = Safety::Safe;
            pass.pipeline_warnings
                .check(pass.session, &letter.summary)
                .await?;
            let destination = match sender.redrive(pass, (letter.clone(), message)).await {
                Err(DlqError::Stalled(cause)) => {
                    let unsent = count_unsent(pass.session, letters, self.limit - sent).await?;
                    pass.outcome.kept += unsent;
                    let unsent = counted(unsent, "dead letter");
                    return Err(DlqError::Stalled(format!(
                        "stopped with {unsent} left: {cause}"
                    )));
                }
                result => separate_kept(result)?,
            };
            pass.safety_counts.add(pass.safety);
            pass.originals.read_ahead(letters);
            if destination.is_ok() {
                sent += 1;
                pacer.note_sent(1);
            }
            if pass.is_dry_run {
                pass.count_planned(&letter, destination.as_ref().ok());
                planned(&letter, pass.safety, &destination)?;
            } else if let Err(why) = destination {
                pass.keep(&letter, &why.0);
            }
            if pass.confirmed_at.elapsed() >= CONFIRM_INTERVAL {
                sender.confirm(pass).await?;
                pass.confirmed_at = Instant::now();
            }
        }
        Ok(())
    }
}

/// Tells the operator at a stop why the redrive does not end at once.
fn announce_stop(
    session: &DlqSession,
    write_timeout: Duration,
) -> impl Future<Output = Infallible> + use<> {
    let (stop, reporter) = (session.stop.clone(), Arc::clone(&session.reporter));
    async move {
        stop.cancelled().await;
        reporter.say(&format!(
            "stopping: the redrive sends nothing more, and waits up to {write_timeout:?} for the writes in flight"
        ));
        std::future::pending().await
    }
}

/// Counts the current letter and the remaining ones, up to a limit.
async fn count_unsent(
    session: &mut DlqSession,
    letters: &mut LetterReader,
    limit: u64,
) -> Result<u64, DlqError> {
    let mut count = 1;
    while count < limit && letters.next(session).await?.is_some() {
        count += 1;
    }
    Ok(count)
}

/// Returns the partition number at the end of a durable's name, such as 3 for `archive-3`.
fn partition_of_durable(name: &str) -> Option<u32> {
    name.rsplit_once('-')?.1.parse().ok()
}
