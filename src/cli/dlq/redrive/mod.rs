//! Sends originals again: to their subject, to another subject, or through the pipeline into its
//! sink. `command` and the browser console both call [`Options::run`].
//!
//! One pass reads the dead letters in their order. For each, [`Originals`](super::original::Originals) finds the complete
//! message. Then `publish` sends it to a stream, or `pipeline` writes it into the sink. jetsink deletes a letter only when its
//! message is confirmed. If the command is killed and run again, it publishes the originals of the remaining letters again with
//! the same message ids, and the stream recognises the repeats.

mod audience;
mod command;
mod destinations;
mod forecast;
mod message;
mod pipeline;
mod publish;
mod skips;
mod verdicts;

use std::io;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

pub(super) use self::command::{Arguments, run};
pub(super) use self::forecast::Forecast;
use self::message::Plan;
use self::pipeline::ThroughPipeline;
use self::publish::Publisher;
use self::verdicts::Counts;
use super::Failure;
use super::delete::{Deletion, delete};
use super::durables::Durables;
use super::letters::{Found, Letter, Letters};
use super::reporter::Reporter;
use super::session::{Session, without_wildcard};
use crate::base::subject::is_service;
use crate::config::parse_duration;
use crate::nats::Requests;

/// How often jetsink awaits the confirmations, and deletes the dead letters of the confirmed messages.
const SOON: Duration = Duration::from_secs(1);

/// How dead letters are redriven. The comments are the help texts of the flags.
#[derive(Clone, Debug, Args)]
pub(super) struct Options {
    #[command(flatten)]
    plan: Plan,
    /// Send the dead letters of the configuration's durable (-c) through its checks and into its sink; no other consumer sees them
    #[arg(long, conflicts_with_all = ["to", "to_stream", "overwrite", "keep_message_id", "without_headers", "max_redrives"])]
    pub(super) through_pipeline: bool,
    /// Only report what would be done
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Send at most this number per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rate: Option<u32>,
    /// Wait until the pipeline of the configuration (-c) has accepted or rejected each message, for at most this time
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "60s",
          value_parser = parse_duration, conflicts_with = "through_pipeline")]
    wait: Option<Duration>,
}

/// A subject that messages may be sent to.
pub(in crate::cli::dlq) fn literal_subject(text: &str) -> Result<String, String> {
    // The body would be a request to the server, which could delete a stream.
    if is_service(text) {
        return Err(
            "messages on $JS. and $SYS. are commands to the server; name a subject that a stream captures"
                .into(),
        );
    }
    without_wildcard(text)
}

/// Counts of what was done.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Outcome {
    /// Confirmed, and the dead letter deleted.
    pub(super) redriven: u64,
    /// How many of these the stream or the sink had already.
    pub(super) already_there: u64,
    /// Not sent or not confirmed, so the dead letter stays.
    pub(super) kept: u64,
    /// Confirmed, but the dead letter could not be deleted.
    pub(super) not_deleted: u64,
    /// Confirmed messages that came from the source stream, since their dead letters lack something.
    from_source_stream: u64,
    /// What the pipeline did with them, with `--wait`.
    #[serde(flatten)]
    pub(super) verdicts: Option<Counts>,
}

/// How a redrive ended.
pub(super) struct Report {
    pub(super) session: Session,
    pub(super) outcome: Outcome,
    /// Of the confirmed messages, or of those that a dry run would send.
    pub(super) durables: Durables,
    /// The error that ended it early. The counts are correct all the same.
    pub(super) ended: Result<(), Failure>,
}

/// Receives each dead letter of a dry run, with where its message would go or why it would stay.
pub(super) type Planned<'a> =
    dyn FnMut(&mut Reporter, &Letter, &Result<Destination, String>) -> io::Result<()> + Send + 'a;

/// What one pass over the dead letters works with.
struct Pass {
    session: Session,
    requests: Requests,
    is_dry_run: bool,
    outcome: Outcome,
    /// Of the confirmed messages, or of those that a dry run would send.
    durables: Durables,
}

/// A dead letter whose message is on its way.
struct Taken {
    letter: Letter,
    /// The letter lacks something, so the message came from the source stream.
    from_source_stream: bool,
}

/// A dead letter whose message a stream or the sink has.
struct Confirmed {
    taken: Taken,
    already_there: bool,
}

impl Pass {
    fn keep(&mut self, letter: &Letter, why: &str) {
        self.outcome.kept += 1;
        self.session
            .reporter
            .note(&format!("{}: kept: {why}", letter.sequence));
    }

    async fn delete(&mut self, confirmed: &[Confirmed]) -> Result<(), Failure> {
        let letters = confirmed.iter().map(|message| &message.taken.letter);
        let (deletions, ended) = delete(&mut self.session, &mut self.requests, letters).await;
        let failed_before = self.outcome.not_deleted;
        for (
            Confirmed {
                taken,
                already_there,
            },
            deletion,
        ) in confirmed.iter().zip(deletions)
        {
            let sequence = taken.letter.sequence;
            self.durables.add(&taken.letter.summary);
            self.outcome.from_source_stream += u64::from(taken.from_source_stream);
            match deletion {
                Deletion::Deleted => {}
                Deletion::GoneAlready => self.session.reporter.note(&format!(
                    "{sequence}: sent again, and gone already: it was deleted meanwhile, by a limit of the stream or by somebody"
                )),
                Deletion::Failed(why) => {
                    self.outcome.not_deleted += 1;
                    self.session.reporter.note(&format!("{sequence}: sent again, and not deleted: {why}"));
                    continue;
                }
            }
            self.outcome.redriven += 1;
            self.outcome.already_there += u64::from(*already_there);
        }
        ended?;
        if self.outcome.not_deleted > failed_before {
            // The next redrive sends the messages of these letters once more. So jetsink stops if no letter can be deleted.
            self.session.state.keeps_all = self.session.pages.state().await?.keeps_all;
            self.session.can_delete()?;
        }
        Ok(())
    }
}

/// Where a message goes, for the dry run.
pub(super) struct Destination {
    /// `None`: it goes through the pipeline.
    subject: Option<String>,
    /// The stream that has to confirm, if it is known.
    stream: Option<String>,
    /// As in [`Taken`].
    from_source_stream: bool,
}

/// How the messages are sent again.
pub(super) enum Way {
    Publish(Box<Publisher>),
    Pipeline(Box<ThroughPipeline>),
}

impl Way {
    fn publisher(&mut self) -> Option<&mut Publisher> {
        match self {
            Self::Publish(publisher) => Some(publisher),
            Self::Pipeline(_) => None,
        }
    }

    /// Sends the message of a dead letter. A dry run stops before the message is sent.
    async fn redrive(&mut self, pass: &mut Pass, found: Found) -> Result<Destination, Failure> {
        match self {
            Self::Publish(publisher) => publisher.redrive(pass, found).await,
            Self::Pipeline(pipeline) => pipeline.redrive(pass, found).await,
        }
    }

    /// Awaits the confirmation of everything that was sent, and deletes its dead letters.
    async fn confirm(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        match self {
            Self::Publish(publisher) => publisher.confirm(pass).await,
            Self::Pipeline(pipeline) => pipeline.write(pass).await,
        }
    }

    /// Confirms what is left. Then awaits the verdicts (`--wait`), or closes the sink.
    async fn end(&mut self, pass: &mut Pass) -> Result<(), Failure> {
        let confirmed = self.confirm(pass).await;
        match self {
            Self::Publish(publisher) => confirmed.and(publisher.decide(pass).await),
            Self::Pipeline(pipeline) => {
                pipeline.close(pass).await;
                confirmed
            }
        }
    }
}

impl Options {
    /// Where the messages go, such as `to their original subjects`.
    pub(super) fn how(&self) -> String {
        match (&self.plan.to, self.through_pipeline) {
            (_, true) => "through the pipeline".to_owned(),
            (Some(to), false) => format!("to {to}"),
            (None, false) => "to their original subjects".to_owned(),
        }
    }

    /// The same, as a dry run.
    pub(super) fn as_dry_run(&self) -> Self {
        Self {
            dry_run: true,
            ..self.clone()
        }
    }

    /// Prepares publishing, or opens the sink.
    pub(super) async fn open(&self, session: &Session) -> Result<Way, Failure> {
        Ok(if self.through_pipeline {
            let pipeline = ThroughPipeline::open(session, self.dry_run).await?;
            Way::Pipeline(Box::new(pipeline))
        } else {
            let publisher = Publisher::open(session, self.plan.clone(), self.wait).await?;
            Way::Publish(Box::new(publisher))
        })
    }

    /// Sends the messages of at most `limit` dead letters.
    pub(super) async fn run(
        &self,
        mut session: Session,
        mut way: Way,
        letters: &mut Letters<'_>,
        limit: u64,
        planned: &mut Planned<'_>,
    ) -> Result<Report, Failure> {
        let phase = if self.dry_run {
            "checking"
        } else {
            "redriving"
        };
        letters.report_as(phase, limit, &mut session);
        let mut pass = Pass {
            requests: Requests::open(&session.connection).await?,
            session,
            is_dry_run: self.dry_run,
            outcome: Outcome::default(),
            durables: Durables::default(),
        };
        let sent = self
            .redrive_all(&mut pass, &mut way, letters, limit, planned)
            .await;
        // Also after an error: the dead letters of messages in flight are deleted only when those
        // are confirmed.
        let confirmed = way.end(&mut pass).await;
        Ok(Report {
            session: pass.session,
            outcome: pass.outcome,
            durables: pass.durables,
            ended: sent.and(confirmed),
        })
    }

    async fn redrive_all(
        &self,
        pass: &mut Pass,
        way: &mut Way,
        letters: &mut Letters<'_>,
        limit: u64,
        planned: &mut Planned<'_>,
    ) -> Result<(), Failure> {
        let pause = self
            .rate
            .map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate);
        let (mut next_at, mut confirmed_at) = (Instant::now(), Instant::now());
        let mut sent = 0;
        while sent < limit {
            let Some((letter, message)) = letters.next(&mut pass.session).await? else {
                break;
            };
            if !pass.is_dry_run {
                sleep_until(next_at).await;
            }
            let destination = match way.redrive(pass, (letter.clone(), message)).await {
                Err(Failure::Kept(why)) => Err(why),
                destination => Ok(destination?),
            };
            if destination.is_ok() {
                sent += 1;
                next_at = next_at.max(Instant::now()) + pause;
            }
            if pass.is_dry_run {
                if destination.is_ok() {
                    pass.outcome.redriven += 1;
                    pass.durables.add(&letter.summary);
                } else {
                    pass.outcome.kept += 1;
                }
                planned(&mut pass.session.reporter, &letter, &destination)?;
            } else if let Err(why) = destination {
                pass.keep(&letter, &why);
            }
            if confirmed_at.elapsed() >= SOON {
                way.confirm(pass).await?;
                confirmed_at = Instant::now();
            }
        }
        Ok(())
    }
}

/// The partition that a durable of this name would have (`ConsumerSettings::durable_of`).
fn partition_of_durable(name: &str) -> Option<u32> {
    name.rsplit_once('-')?.1.parse().ok()
}
