//! `jetsink dlq redrive`: its flags, its question and its output.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use jetsink_base::input::Input;
use jetsink_base::text::on_one_line;
use jetsink_base::value::duration::parse as parse_duration;
use jetsink_delivery::Rejection;
use jetsink_operations::arguments::parse_publish_subject;
use jetsink_operations::dead_letters::KeepReason;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::selection::ChosenLetters;
use jetsink_operations::dead_letters::session::DlqSession;
use jetsink_operations::redrive::{
    DEFAULT_MAX_REDRIVES, DirectRedrive, FailedLetters, Locking, PayloadEdit, PublishOptions,
    RedriveCounts, RedriveDestination, RedrivePlan, RedriveReport, RedriveRequest, RedriveRoute,
    RemainingLetters, Safety, VerdictCounts,
};
use serde::Serialize;
use serde_json::json;

use super::print::json_line;
use super::selection::{Change, ask};
use super::target::Target;
use super::{Failure, Terminal, close, resume};
use crate::decrypt::Keys;
use crate::interrupt::Interrupts;
use crate::output::Format;
use crate::partition::PartitionFlag;

/// No server accepts a larger message.
const MAX_PAYLOAD_BYTES: u64 = 64 << 20;
const NEW_KEY_WARNING: &str = "warning: with --new-key, the API cannot recognize a repeat; if it has \
    processed an earlier request despite its error or timeout, it processes that message twice";
const EDIT_WARNING: &str = "warning: only the destination gets this payload, so keep your file; if the destination \
    loses the message, as by going back to a backup, a repair cannot bring the correction back";
const NEW_KEY_HINT: &str = "if the API only repeats an old error for each Idempotency-Key, use --new-key \
    in place of --through-pipeline";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Publish to this subject instead of the original's
    #[arg(long, value_name = "SUBJECT", value_parser = parse_publish_subject)]
    to: Option<String>,
    /// Publish to this stream; by default each message goes to the stream of its original, or to the one that captures --to
    #[arg(long, value_name = "NAME")]
    to_stream: Option<String>,
    /// Also send dead letters that might overwrite a newer value; those that are known to be
    /// outdated are still kept
    #[arg(long)]
    include_uncertain: bool,
    /// Also send dead letters whose message another durable then gets a second time
    #[arg(long, conflicts_with = "through_pipeline")]
    allow_repeats: bool,
    /// Do not wait for the consumers, even if the limits of the stream then remove unread messages
    #[arg(long)]
    no_pacing: bool,
    /// Send even outdated dead letters, which replace newer values; includes --include-uncertain and --no-pacing
    #[arg(long)]
    overwrite: bool,
    /// Keep the dead letters of messages that were already redriven this many times
    #[arg(long, value_name = "N", default_value_t = DEFAULT_MAX_REDRIVES)]
    max_redrives: u64,
    /// Keep the original's Nats-Msg-Id, which is needed if a signature covers the id. A stream
    /// drops the message if the id is still in its duplicate window. Includes --allow-repeats
    #[arg(long)]
    keep_message_id: bool,
    /// Give each copy a new Idempotency-Key, for an API that repeats its first error. That API may
    /// then process a message twice; the other pipelines keep their keys
    #[arg(long, conflicts_with = "through_pipeline")]
    new_key: bool,
    /// Send the bytes of this file (- for standard input) as the payload of one dead letter, if they pass the checks of its pipeline
    #[arg(
        long,
        value_name = "FILE",
        requires = "sequences",
        conflicts_with = "without_headers"
    )]
    payload: Option<PathBuf>,
    /// Send a --payload that is empty or no longer JSON, even if the original is then lost
    #[arg(long, requires = "payload")]
    force_payload: bool,
    /// Send only the payload, without the original headers
    #[arg(long)]
    without_headers: bool,
    /// Send each dead letter through the checks of its own pipeline (-c) and into that sink; no other consumer sees it
    #[arg(long, conflicts_with_all = ["to", "to_stream", "keep_message_id", "without_headers", "max_redrives"])]
    through_pipeline: bool,
    /// Do not wait for another redrive. If both select the same dead letters, they can send them twice
    #[arg(long)]
    no_lock: bool,
    /// Only report what would be done
    #[arg(long)]
    dry_run: bool,
    /// Send at most this many messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Wait until the pipeline of the configuration (-c) has accepted or rejected each message, for at most this time
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "60s",
          value_parser = parse_duration, conflicts_with = "through_pipeline")]
    wait: Option<Duration>,
    /// The output format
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
    fn request(&self) -> Result<RedriveRequest, Failure> {
        let route = if self.through_pipeline {
            RedriveRoute::ThroughPipeline
        } else {
            let options = PublishOptions {
                to: self.to.clone(),
                to_stream: self.to_stream.clone(),
                is_paced: !(self.no_pacing || self.overwrite),
                max_redrives: self.max_redrives,
                allow_repeats: self.allow_repeats,
                keep_message_id: self.keep_message_id,
                without_headers: self.without_headers,
                has_new_key: self.new_key,
            };
            RedriveRoute::Publish {
                options,
                wait: self.wait,
            }
        };
        let accepted = if self.overwrite {
            Safety::Outdated
        } else if self.include_uncertain {
            Safety::Uncertain
        } else {
            Safety::Safe
        };
        Ok(RedriveRequest {
            chosen: self.change.chosen.chosen()?,
            limit: self.change.limit(),
            route,
            accepted,
            edit: self
                .payload
                .as_deref()
                .map(|path| read_edit(path, self.force_payload))
                .transpose()?,
            rate: self.rate,
            locking: if self.no_lock {
                Locking::WithoutLock
            } else {
                Locking::WaitForLock
            },
            is_dry_run: self.dry_run,
        })
    }
}

fn read_edit(path: &Path, is_forced: bool) -> Result<PayloadEdit, Failure> {
    let payload = Input::argument(path).bytes(MAX_PAYLOAD_BYTES);
    let payload = payload
        .map_err(|error| Failure::refused(format!("--payload {}: {error}", path.display())))?;
    Ok(PayloadEdit {
        payload: payload.into(),
        is_forced,
    })
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let interrupts = if arguments.dry_run {
        Interrupts::default()
    } else {
        Interrupts::listen()
            .map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))?
    };
    if arguments.change.needs_one_stream() {
        return Box::pin(run_on(arguments, arguments.target.clone(), &interrupts)).await;
    }
    arguments
        .target
        .for_each_stream(|target| run_on(arguments, target, &interrupts))
        .await
}

async fn run_on(
    arguments: &Arguments,
    target: Target,
    interrupts: &Interrupts,
) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let mut session = target.open_with_keys(&terminal, &arguments.keys).await?;
    let narrowed = session
        .pipelines
        .narrow(|settings| arguments.partition.narrow(settings));
    narrowed.map_err(|error| Failure::refused(error.to_string()))?;
    let request = arguments.request()?;
    let how = request.route.in_words();
    let mut plan = request.plan(&session).await?;
    if arguments.new_key {
        session.reporter.say(NEW_KEY_WARNING);
    }
    if arguments.payload.is_some() && arguments.through_pipeline {
        session.reporter.say(EDIT_WARNING);
    }
    if !arguments.dry_run && !arguments.change.yes {
        let durables = plan.inspect(&mut session).await?;
        ask(&session, "redrive", &how, &durables)?;
    }
    session.stop = interrupts.stop.clone();
    let write_timeout = plan.write_timeout(&session);
    let work = run_plan(arguments, plan, session, &terminal, &how);
    interrupts.with_grace(write_timeout, Box::pin(work)).await
}

/// Runs the redrive, and prints its result. `how` says where the messages go.
async fn run_plan(
    arguments: &Arguments,
    plan: RedrivePlan,
    mut session: DlqSession,
    terminal: &Terminal,
    how: &str,
) -> Result<(), Failure> {
    let mut print_line =
        |letter: &Letter, safety: Safety, destination: &Result<RedriveDestination, KeepReason>| {
            terminal.print(&line(
                letter,
                (!arguments.overwrite).then_some(safety),
                destination,
                arguments.format,
            ))
        };
    let RedriveReport {
        outcome,
        failures,
        durables,
        tally,
        uses_stdout,
        ended,
    } = Box::pin(plan.run(&mut session, &mut print_line)).await?;
    if arguments.dry_run {
        if arguments.format == Format::Text {
            terminal.print(&dry_run_summary(
                &outcome,
                how,
                !session.pipelines.is_absent(),
            ))?;
        }
    } else if uses_stdout {
        session
            .reporter
            .say(summary(&outcome, &failures, arguments.format).trim_end());
    } else {
        terminal.print(&summary(&outcome, &failures, arguments.format))?;
    }
    terminal.flush()?;
    durables.report(&session);
    session.say_all(&tally.remarks(session.pages.stream()));
    session.say_all(&failures.remarks());
    if failures.may_need_new_key {
        session.reporter.say(NEW_KEY_HINT);
    }
    advise_continuing(arguments, &mut session, &failures).await;
    if let Some(direct) = outcome.advised_direct {
        advise_direct(arguments, &mut session, direct).await;
    }
    close(session).await;
    ended?;
    if arguments.dry_run {
        return Ok(());
    }
    let unaccepted = outcome
        .verdicts
        .map_or(0, |counts| counts.rejected_again + counts.undecided);
    Failure::unless_none_left(
        outcome.kept + outcome.raced + outcome.not_deleted + unaccepted + tally.newer,
    )
}

/// Says what a signal has left undone, or how to continue after failures.
async fn advise_continuing(
    arguments: &Arguments,
    session: &mut DlqSession,
    failures: &FailedLetters,
) {
    let Ok(chosen) = arguments.change.chosen.chosen() else {
        return;
    };
    if session.stop.is_cancelled() {
        if let Some(remaining) = RemainingLetters::find(&chosen, session).await {
            let text = format!("interrupted, with {remaining} of this selection left");
            session.reporter.say(&text);
        }
    } else if let ChosenLetters::Selected(selection) = &chosen {
        for advice in resume::advice(session, selection, failures) {
            session.reporter.say(&advice);
        }
    } else if failures.has_met_outage
        && let Some(remaining) = RemainingLetters::find(&chosen, session).await
        && let Some(sequences) = remaining.all()
    {
        session.reporter.say(&resume::advice_for_named(sequences));
    }
}

/// Prints the command that writes the kept letters into their sinks.
async fn advise_direct(arguments: &Arguments, session: &mut DlqSession, direct: DirectRedrive) {
    let Ok(chosen) = arguments.change.chosen.chosen() else {
        return;
    };
    let remaining = match &chosen {
        ChosenLetters::Sequences(_) => RemainingLetters::find(&chosen, session).await,
        ChosenLetters::Selected(_) | ChosenLetters::Previewed(_) => None,
    };
    let named = remaining.as_ref().and_then(RemainingLetters::all);
    session
        .reporter
        .say(&resume::advice_for_direct(named, direct));
}

fn dry_run_summary(outcome: &RedriveCounts, how: &str, has_pipelines: bool) -> String {
    let mut text = format!(
        "would redrive {} {how}, keep {}",
        outcome.redriven, outcome.kept
    );
    if outcome.shared_copies > 0 {
        text.push_str(&format!(
            "; {} would share the copy of another letter",
            outcome.shared_copies
        ));
    }
    if outcome.predicted_rejections > 0 {
        text.push_str(&format!(
            "; {} would be rejected again",
            outcome.predicted_rejections
        ));
    }
    if outcome.unchecked > 0 && has_pipelines {
        text.push_str(&format!(
            "; {} not checked by a pipeline",
            outcome.unchecked
        ));
    }
    text.extend(outcome.safety.map(|counts| format!("; {counts}")));
    text + "\n"
}

#[derive(Serialize)]
struct JsonSummary<'a> {
    #[serde(flatten)]
    outcome: &'a RedriveCounts,
    #[serde(flatten)]
    failures: Option<&'a FailedLetters>,
}

fn summary(outcome: &RedriveCounts, failures: &FailedLetters, format: Format) -> String {
    if format == Format::Json {
        let failures = (!failures.is_empty()).then_some(failures);
        return json_line(json!(JsonSummary { outcome, failures }));
    }
    let mut text = format!("redriven {}", outcome.redriven);
    if outcome.already_there > 0 {
        text.push_str(&format!(
            " ({} of them were there already)",
            outcome.already_there
        ));
    }
    if outcome.shared_copies > 0 {
        text.push_str(&format!(
            " ({} of them share the copy of another letter)",
            outcome.shared_copies
        ));
    }
    text.push_str(&format!(", kept {}", outcome.kept));
    if outcome.not_deleted > 0 {
        text.push_str(&format!(", sent and not deleted {}", outcome.not_deleted));
    }
    if let Some(VerdictCounts {
        accepted,
        rejected_again,
        undecided,
    }) = outcome.verdicts
    {
        text.push_str(&format!(
            "; accepted {accepted}, rejected again {rejected_again}, undecided {undecided}"
        ));
    }
    text.extend(outcome.safety.map(|counts| format!("; {counts}")));
    text.push('\n');
    text
}

/// The line of a dead letter in a dry run.
fn line(
    letter: &Letter,
    safety: Option<Safety>,
    destination: &Result<RedriveDestination, KeepReason>,
    format: Format,
) -> String {
    let sequence = letter.sequence;
    let in_words = |rejection: &Rejection| format!("{}: {}", rejection.reason, rejection.detail);
    let sent = match destination {
        Ok(destination) => match destination.expected_refusal() {
            Some(refusal) => Err(format!(
                "refused by the sink: {} (unless the table has other column types than the configuration)",
                in_words(refusal)
            )),
            None => Ok(destination),
        },
        Err(why) => Err(why.to_string()),
    };
    let planned = sent.as_ref().ok();
    let rejection = planned
        .and_then(|planned| planned.prediction.rejection())
        .map(in_words);
    if format == Format::Json {
        return json_line(json!({
            "sequence": sequence,
            "redrive": sent.is_ok(),
            "safety": safety,
            "to": planned.and_then(|planned| planned.subject.as_ref()),
            "to_stream": planned.and_then(|planned| planned.stream.as_ref()),
            "from_source_stream": planned.is_some_and(|planned| planned.from_source_stream),
            "shares_copy": planned.is_some_and(|planned| planned.shares_copy),
            "rejected_again_because": rejection,
            "kept_because": sent.as_ref().err(),
        }));
    }
    let what = match sent {
        Ok(planned) => {
            let mut what = format!("-> {}", planned.subject.as_deref().unwrap_or("pipeline"));
            what.extend(
                planned
                    .stream
                    .as_ref()
                    .map(|stream| format!(" in stream {stream}")),
            );
            what.extend(
                planned
                    .shares_copy
                    .then_some(", as the copy of an earlier letter"),
            );
            what.extend(
                rejection.map(|rejection| format!("; would be rejected again: {rejection}")),
            );
            what
        }
        Err(why) => format!("kept: {why}"),
    };
    format!(
        "{sequence:>8}  {}  {}\n",
        on_one_line(letter.reason()),
        on_one_line(&what)
    )
}
