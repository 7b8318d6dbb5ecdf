//! `jetsink dlq redrive`: its flags, its question and its output.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::print::json_line;
use super::selection::{Change, ask};
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::base::text::on_one_line;
use crate::cli::decrypt::Keys;
use crate::cli::output::Format;
use crate::cli::partition::PartitionFlag;
use crate::config::parse_duration;
use crate::operations::arguments::parse_publish_subject;
use crate::operations::dead_letters::Kept;
use crate::operations::dead_letters::letter::Letter;
use crate::operations::dead_letters::redrive::{
    Counts, DEFAULT_MAX_REDRIVES, Destination, Outcome, PublishOptions, Report, Request, Route,
};

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// Publish to this subject instead of the original's
    #[arg(long, value_name = "SUBJECT", value_parser = parse_publish_subject)]
    to: Option<String>,
    /// Send them to this stream; without it each goes to the stream of its original, or to the one that captures --to
    #[arg(long, value_name = "NAME")]
    to_stream: Option<String>,
    /// Send a message even if it replaces a newer one of its subject, as in a key-value bucket
    #[arg(long)]
    overwrite: bool,
    /// Leave messages alone that were redriven this often
    #[arg(long, value_name = "N", default_value_t = DEFAULT_MAX_REDRIVES)]
    max_redrives: u64,
    /// Repeat the original's Nats-Msg-Id, for signatures that cover it; a stream drops the message if the id is still in its
    /// duplicate window
    #[arg(long)]
    keep_message_id: bool,
    /// Send the body only
    #[arg(long)]
    without_headers: bool,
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
    keys: Keys,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    partition: PartitionFlag,
}

impl Arguments {
    fn request(&self) -> Result<Request, Failure> {
        let route = if self.through_pipeline {
            Route::ThroughPipeline
        } else {
            let options = PublishOptions {
                to: self.to.clone(),
                to_stream: self.to_stream.clone(),
                overwrite: self.overwrite,
                max_redrives: self.max_redrives,
                keep_message_id: self.keep_message_id,
                without_headers: self.without_headers,
            };
            Route::Publish {
                options,
                wait: self.wait,
            }
        };
        Ok(Request {
            chosen: self.change.chosen.chosen()?,
            limit: self.change.limit(),
            route,
            rate: self.rate,
            is_dry_run: self.dry_run,
        })
    }
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let mut session = arguments
        .target
        .open_with_keys(&terminal, &arguments.keys)
        .await?;
    let settings = session.settings.take();
    let settings = settings.map(|settings| arguments.partition.narrow(settings));
    session.settings = settings
        .transpose()
        .map_err(|error| Failure::refused(error.to_string()))?;
    let request = arguments.request()?;
    let how = request.route.in_words();
    let mut plan = request.plan(&session).await?;
    if !arguments.dry_run && !arguments.change.yes {
        let durables = plan.inspect(&mut session).await?;
        ask(&session, "redrive", &how, &durables)?;
    }
    let mut print_line = |letter: &Letter, destination: &Result<Destination, Kept>| {
        terminal.answer(&line(letter, destination, arguments.format))
    };
    let Report {
        outcome,
        durables,
        tally,
        uses_stdout,
        ended,
    } = Box::pin(plan.run(&mut session, &mut print_line)).await?;
    if arguments.dry_run {
        if arguments.format == Format::Text {
            terminal.answer(&format!(
                "would redrive {} {how}, keep {}\n",
                outcome.redriven, outcome.kept
            ))?;
        }
    } else if uses_stdout {
        session
            .reporter
            .say(summary(&outcome, arguments.format).trim_end());
    } else {
        terminal.answer(&summary(&outcome, arguments.format))?;
    }
    terminal.flush()?;
    durables.report(&session);
    session.say_all(&tally.remarks(session.pages.stream()));
    close(session).await;
    ended?;
    if arguments.dry_run {
        return Ok(());
    }
    let unaccepted = outcome
        .verdicts
        .map_or(0, |counts| counts.rejected_again + counts.undecided);
    Failure::unless_none_left(outcome.kept + outcome.not_deleted + unaccepted + tally.newer)
}

fn summary(outcome: &Outcome, format: Format) -> String {
    if format == Format::Json {
        return json_line(json!(outcome));
    }
    let mut text = format!("redriven {}", outcome.redriven);
    if outcome.already_there > 0 {
        text.push_str(&format!(
            " ({} of them were there already)",
            outcome.already_there
        ));
    }
    text.push_str(&format!(", kept {}", outcome.kept));
    if outcome.not_deleted > 0 {
        text.push_str(&format!(", sent and not deleted {}", outcome.not_deleted));
    }
    if let Some(Counts {
        accepted,
        rejected_again,
        undecided,
    }) = outcome.verdicts
    {
        text.push_str(&format!(
            "; accepted {accepted}, rejected again {rejected_again}, undecided {undecided}"
        ));
    }
    text.push('\n');
    text
}

/// The line of a dead letter in a dry run.
fn line(letter: &Letter, destination: &Result<Destination, Kept>, format: Format) -> String {
    let sequence = letter.sequence;
    if format == Format::Json {
        let sent = destination.as_ref().ok();
        return json_line(json!({
            "sequence": sequence,
            "redrive": destination.is_ok(),
            "to": sent.and_then(|target| target.subject.as_ref()),
            "to_stream": sent.and_then(|target| target.stream.as_ref()),
            "from_source_stream": sent.is_some_and(|destination| destination.from_source_stream),
            "kept_because": destination.as_ref().err().map(Kept::to_string),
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
        on_one_line(letter.reason()),
        on_one_line(&what)
    )
}
