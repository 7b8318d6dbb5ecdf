//! `jetsink dlq redrive`: its flags, its question and its output.

use clap::Args;
use serde_json::json;

use super::pipeline;
use super::publish::Publisher;
use super::verdicts::Counts;
use super::{Destination, Options, Outcome, Report, Way};
use crate::cli::decrypt::Keys;
use crate::cli::dlq::Failure;
use crate::cli::dlq::durables::Durables;
use crate::cli::dlq::letters::{Letter, Letters};
use crate::cli::dlq::print::{json_line, visible};
use crate::cli::dlq::reporter::Reporter;
use crate::cli::dlq::selection::{Change, ask};
use crate::cli::dlq::session::{Session, Target};
use crate::cli::output::Format;
use crate::cli::partition::PartitionFlag;

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    options: Options,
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

pub(in crate::cli::dlq) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let options = &arguments.options;
    let mut session = arguments.target.open_with_keys(&arguments.keys).await?;
    let settings = session.settings.take();
    let settings = settings.map(|settings| arguments.partition.narrow(settings));
    session.settings = settings
        .transpose()
        .map_err(|error| Failure::refused(error.to_string()))?;
    let how = options.how();
    if !options.dry_run {
        session.can_delete()?;
    }
    // The sink opens only after the question, since it may lock its directory.
    let way = if options.through_pipeline {
        arguments.ask(&mut session, None, &how).await?;
        options.open(&session).await?
    } else {
        let mut way = options.open(&session).await?;
        arguments.ask(&mut session, way.publisher(), &how).await?;
        way
    };
    let writes_to_stdout = matches!(&way, Way::Pipeline(pipeline) if pipeline.writes_to_stdout());
    let letters = Letters::chosen(&arguments.change.chosen, &mut session).await?;
    let mut letters = letters.at_rate(options.rate);
    let mut print_line =
        |reporter: &mut Reporter, letter: &Letter, destination: &Result<Destination, String>| {
            reporter.answer(&line(letter, destination, arguments.format))
        };
    let limit = arguments.change.limit();
    let Report {
        mut session,
        outcome,
        durables,
        ended,
    } = Box::pin(options.run(session, way, &mut letters, limit, &mut print_line)).await?;
    let is_text = arguments.format == Format::Text;
    if options.dry_run {
        let text = format!(
            "would redrive {} {how}, keep {}\n",
            outcome.redriven, outcome.kept
        );
        session.reporter.answer(if is_text { &text } else { "" })?;
    } else if writes_to_stdout {
        session.reporter.say(&outcome.text(arguments.format));
    } else {
        session.reporter.answer(&outcome.text(arguments.format))?;
    }
    session.reporter.flush()?;
    durables.report(&mut session);
    session
        .reporter
        .say(&letters.tally().remarks(session.pages.stream()));
    session.close().await?;
    ended?;
    let open = outcome
        .verdicts
        .map_or(0, |counts| counts.rejected_again + counts.undecided);
    let is_done = outcome.kept + outcome.not_deleted + open + letters.tally().newer == 0;
    if is_done || options.dry_run {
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
        if self.options.dry_run {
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

/// The line of a dead letter in a dry run.
fn line(letter: &Letter, destination: &Result<Destination, String>, format: Format) -> String {
    let sequence = letter.sequence;
    if format == Format::Json {
        let sent = destination.as_ref().ok();
        return json_line(json!({
            "sequence": sequence,
            "redrive": destination.is_ok(),
            "to": sent.and_then(|target| target.subject.as_ref()),
            "to_stream": sent.and_then(|target| target.stream.as_ref()),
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
