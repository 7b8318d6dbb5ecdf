//! `jetsink dlq redrive`: sends originals again, to their subject, to another subject, or through the pipeline into its sink.
//!
//! One pass reads the dead letters in their order. For each, [`Originals`](super::original::Originals) finds the complete
//! message. Then `publish` sends it to a stream, or `pipeline` writes it into the sink. jetsink deletes a letter only when its
//! message is confirmed. If the command is killed and run again, it publishes the originals of the remaining letters again with
//! the same message ids, and the stream recognises the repeats.

mod audience;
mod destinations;
mod message;
mod pipeline;
mod publish;
mod skips;
mod verdicts;

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use self::message::Plan;
use self::pipeline::ThroughPipeline;
use self::publish::Publisher;
use self::verdicts::Counts;
use super::Failure;
use super::delete::{Deletion, delete};
use super::durables::Durables;
use super::letters::{Found, Letter, Letters};
use super::print::{json_line, visible};
use super::selection::{Change, ask};
use super::session::{Session, Target, without_wildcard};
use crate::base::subject::is_service;
use crate::cli::output::Format;
use crate::config::parse_duration;
use crate::nats::Requests;

/// How often jetsink awaits the confirmations, and deletes the dead letters of the confirmed messages.
const SOON: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    plan: Plan,
    /// Send the dead letters of the configuration's durable (-c) through its checks and into its sink; no other consumer sees them
    #[arg(long, conflicts_with_all = ["to", "to_stream", "overwrite", "keep_message_id", "without_headers", "max_redrives"])]
    through_pipeline: bool,
    /// Only report what would be done
    #[arg(long)]
    dry_run: bool,
    /// Send at most this number per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Wait until the pipeline of the configuration (-c) has accepted or rejected each message, for at most this time
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "60s",
          value_parser = parse_duration, conflicts_with = "through_pipeline")]
    wait: Option<Duration>,
    /// How to write the result
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    target: Target,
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
struct Outcome {
    /// Confirmed, and the dead letter deleted.
    redriven: u64,
    /// How many of these the stream or the sink had already.
    already_there: u64,
    /// Not sent or not confirmed, so the dead letter stays.
    kept: u64,
    /// Confirmed, but the dead letter could not be deleted.
    not_deleted: u64,
    /// Confirmed messages that came from the source stream, since their dead letters lack something.
    from_source_stream: u64,
    /// What the pipeline did with them, with `--wait`.
    #[serde(flatten)]
    verdicts: Option<Counts>,
}

impl Outcome {
    fn text(self, format: Format) -> String {
        if format == Format::Json {
            return json_line(json!(self));
        }
        let mut text = format!("redriven {}", self.redriven);
        if self.already_there > 0 {
            text.push_str(&format!(
                " ({} of them were there already)",
                self.already_there
            ));
        }
        text.push_str(&format!(", kept {}", self.kept));
        if self.not_deleted > 0 {
            text.push_str(&format!(", sent and not deleted {}", self.not_deleted));
        }
        if let Some(Counts {
            accepted,
            rejected_again,
            undecided,
        }) = self.verdicts
        {
            text.push_str(&format!(
                "; accepted {accepted}, rejected again {rejected_again}, undecided {undecided}"
            ));
        }
        text.push('\n');
        text
    }
}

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
            .console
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
                Deletion::GoneAlready => self.session.console.note(&format!(
                    "{sequence}: sent again, and gone already: it was deleted meanwhile, by a limit of the stream or by somebody"
                )),
                Deletion::Failed(why) => {
                    self.outcome.not_deleted += 1;
                    self.session.console.note(&format!("{sequence}: sent again, and not deleted: {why}"));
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
struct Destination {
    /// `None`: it goes through the pipeline.
    subject: Option<String>,
    /// The stream that has to confirm, if it is known.
    stream: Option<String>,
    /// As in [`Taken`].
    from_source_stream: bool,
}

/// How the messages are sent again.
enum Way {
    Publish(Box<Publisher>),
    Pipeline(Box<ThroughPipeline>),
}

impl Way {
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

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments.target.open().await?;
    let how = match (&arguments.plan.to, arguments.through_pipeline) {
        (_, true) => "through the pipeline".to_owned(),
        (Some(to), false) => format!("to {to}"),
        (None, false) => "to their original subjects".to_owned(),
    };
    if !arguments.dry_run {
        session.can_delete()?;
    }
    let mut way = if arguments.through_pipeline {
        arguments.ask(&mut session, None, &how).await?;
        Way::Pipeline(Box::new(
            ThroughPipeline::open(&session, arguments.dry_run).await?,
        ))
    } else {
        let mut publisher =
            Box::new(Publisher::open(&session, arguments.plan.clone(), arguments.wait).await?);
        arguments
            .ask(&mut session, Some(&mut publisher), &how)
            .await?;
        Way::Publish(publisher)
    };
    let letters = Letters::chosen(&arguments.change.chosen, &mut session).await?;
    let mut letters = letters.at_rate(arguments.rate);
    let requests = Requests::open(&session.connection).await?;
    let (outcome, durables) = (Outcome::default(), Durables::default());
    let mut pass = Pass {
        session,
        requests,
        is_dry_run: arguments.dry_run,
        outcome,
        durables,
    };
    let sent = arguments
        .redrive_all(&mut pass, &mut way, &mut letters)
        .await;
    // Also after an error: jetsink deletes the dead letters of the messages under way only when those are confirmed.
    let confirmed = way.end(&mut pass).await;
    let Pass {
        mut session,
        outcome,
        durables,
        ..
    } = pass;
    let is_text = arguments.format == Format::Text;
    if arguments.dry_run {
        let text = format!(
            "would redrive {} {how}, keep {}\n",
            outcome.redriven, outcome.kept
        );
        session.console.answer(if is_text { &text } else { "" })?;
    } else if matches!(&way, Way::Pipeline(pipeline) if pipeline.writes_to_stdout()) {
        session.console.say(&outcome.text(arguments.format));
    } else {
        session.console.answer(&outcome.text(arguments.format))?;
    }
    session.console.flush()?;
    durables.report(&mut session);
    session
        .console
        .say(&letters.tally().remarks(session.pages.stream()));
    session.close().await?;
    sent.and(confirmed)?;
    let open = outcome
        .verdicts
        .map_or(0, |counts| counts.rejected_again + counts.undecided);
    let is_done = outcome.kept + outcome.not_deleted + open + letters.tally().newer == 0;
    if is_done || arguments.dry_run {
        Ok(())
    } else {
        Err(Failure::Partly)
    }
}

impl Arguments {
    /// Says whom the redrive concerns, and asks. Without a `publisher` it goes through the pipeline.
    async fn ask(
        &self,
        session: &mut Session,
        mut publisher: Option<&mut Publisher>,
        how: &str,
    ) -> Result<(), Failure> {
        if self.dry_run {
            return Ok(());
        }
        let Some(mut letters) = self.change.preview(session).await? else {
            return Ok(());
        };
        let mut durables = Durables::default();
        while durables.letters() < self.change.limit()
            && let Some((letter, _)) = letters.next(session).await?
        {
            match (&mut publisher, &session.settings) {
                (Some(publisher), _) => publisher.preview(session, &letter.summary).await,
                (None, Some(settings))
                    if pipeline::foreign(&letter.summary, settings).is_some() =>
                {
                    continue;
                }
                (None, _) => {}
            }
            durables.add(&letter.summary);
        }
        ask(session, "redrive", how, &durables)
    }

    async fn redrive_all(
        &self,
        pass: &mut Pass,
        way: &mut Way,
        letters: &mut Letters<'_>,
    ) -> Result<(), Failure> {
        let pause = self
            .rate
            .map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate);
        let (mut next_at, mut confirmed_at) = (Instant::now(), Instant::now());
        let mut sent = 0;
        while sent < self.change.limit() {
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
                pass.session
                    .console
                    .answer(&line(&letter, &destination, self.format))?;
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

/// The line of a dead letter in a dry run.
fn line(letter: &Letter, destination: &Result<Destination, String>, format: Format) -> String {
    let sequence = letter.sequence;
    if format == Format::Json {
        let sent = destination.as_ref().ok();
        return json_line(json!({
            "sequence": sequence,
            "redrive": destination.is_ok(),
            "to": sent.and_then(|own| own.subject.as_ref()),
            "to_stream": sent.and_then(|own| own.stream.as_ref()),
            "from_source_stream": sent.is_some_and(|destination| destination.from_source_stream),
            "kept_because": destination.as_ref().err(),
        }));
    }
    let what = match destination {
        Ok(Destination {
            subject, stream, ..
        }) => {
            let to = subject.as_deref().unwrap_or("pipeline");
            let stream = stream
                .as_ref()
                .map_or_else(String::new, |stream| format!(" in stream {stream}"));
            format!("-> {to}{stream}")
        }
        Err(why) => format!("kept: {why}"),
    };
    format!(
        "{sequence:>8}  {}  {}\n",
        visible(letter.reason()),
        visible(&what)
    )
}
