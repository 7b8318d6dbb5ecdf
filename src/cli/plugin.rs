//! `jetsink plugin test COMMAND`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use jetsink_base::error::chain;
use jetsink_base::input::Input;
use jetsink_base::value::duration::parse as parse_duration;
use jetsink_delivery::Guarantee;
use jetsink_sinks_exec::tester as plugin_tester;
use jetsink_sinks_exec::tester::{Expectation, Outcome, Plan, STREAM_PREFIX};

use super::{Done, EXIT_DATA, block_on, fail, output};

/// The largest `max_payload` of a NATS server.
const MAX_BODY_BYTES: u64 = 64 << 20;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run the conformance cases against a plug-in, which stores test records
    ///
    /// The exit code is 1 if a case failed.
    Test(TestArguments),
}

#[derive(Debug, Args)]
pub(super) struct TestArguments {
    /// An environment variable for the plug-in, which inherits none; NAME alone passes on the
    /// current value
    #[arg(long = "env", value_name = "NAME[=VALUE]")]
    variables: Vec<String>,
    /// A message payload that the plug-in must store; by default the payloads look like {"n":7}
    #[arg(long, value_name = "FILE")]
    payload: Option<PathBuf>,
    /// A message payload that the plug-in must refuse
    #[arg(long, value_name = "FILE")]
    refused: Option<PathBuf>,
    /// How long to wait for the greeting, each response and the exit
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    timeout: Duration,
    /// The program and its arguments, after the options
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

pub(super) fn run(command: &Command) -> Done {
    let Command::Test(arguments) = command;
    let variables = arguments.variables.iter();
    let plan = Plan {
        command: arguments.command.clone(),
        variables: variables.map(|text| split_variable(text)).collect(),
        timeout: arguments.timeout,
        payload: arguments.payload.as_deref().map(read_body).transpose()?,
        refused: arguments.refused.as_deref().map(read_body).transpose()?,
    };
    // The plug-in's standard error arrives as log lines.
    let logs = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .log_internal_errors(false)
        .with_ansi(false)
        .without_time()
        .with_level(false)
        .with_target(false);
    drop(logs.try_init());
    match block_on(plugin_tester::run(&plan, print_case))? {
        Some(expectation) => Ok(output::to_stdout(&summary(&expectation))),
        None => Err(fail(1, "the plug-in does not conform")),
    }
}

fn split_variable(text: &str) -> (String, Option<String>) {
    text.split_once('=').map_or_else(
        || (text.to_owned(), None),
        |(name, value)| (name.to_owned(), Some(value.to_owned())),
    )
}

fn read_body(path: &Path) -> Result<Bytes, ExitCode> {
    let body = Input::File(path).bytes(MAX_BODY_BYTES);
    body.map(Bytes::from).map_err(|error| {
        let text = format!("cannot read {}: {}", path.display(), chain(&error));
        fail(EXIT_DATA, &text)
    })
}

fn print_case(name: &str, outcome: &Outcome) {
    let line = match outcome {
        Outcome::Passed => format!("ok       {name}"),
        Outcome::Skipped(why) => format!("skipped  {name}: {why}"),
        Outcome::Failed(why) => format!("FAILED   {name}: {}", output::on_one_line(why)),
    };
    output::to_stdout(&format!("{line}\n"));
}

fn summary(expectation: &Expectation) -> String {
    let how_many = match expectation.guarantee {
        Guarantee::EffectivelyOnce | Guarantee::OnceWithOneWriter => "exactly",
        Guarantee::AtLeastOnce => "at least",
    };
    format!(
        "\nThe plug-in follows the protocol. jetsink cannot read its destination, so count there:\n\
         it must hold {how_many} {} records whose stream begins with {STREAM_PREFIX}.\n",
        expectation.messages
    )
}
