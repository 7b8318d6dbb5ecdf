//! `jetsink config import`: translates the configuration of another program.
//!
//! Exit codes: 0 = everything is translated; 1 = something is left out; 65 = the file cannot be read; 78 = the result needs a value
//! that only the operator knows.

mod database;
mod encryption;
mod fanout;
mod keys;
mod protections;
mod routing;
#[cfg(test)]
mod tests;
mod translate;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

use self::translate::{Translation, translate};
use super::{Done, EXIT_CONFIG, EXIT_DATA, fail, output, report};
use crate::base::input::{Input, SMALL_FILE};
use crate::base::json;
use crate::config::{self, ConfigError, Environment};

/// What to do with the configuration of another program.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Print the configuration for jetsink that does the same as one of nats-sinks; exit code 1 = something is left out
    Import(Arguments),
}

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The configuration of nats-sinks, a JSON file; - is standard input
    file: PathBuf,
    /// For the sink `fanout`: write a pipeline for each named sink into this new folder
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

const REMARK: &str = "\
# From a configuration of nats-sinks. What was off there is off here: [size_policy] can have limits that no message reaches, and a
# header can be called Not-Read. Remove these lines to switch the checks on.

";

/// The order in which the sections are printed.
const SECTIONS: [&str; 13] = [
    "nats",
    "consumer",
    "delivery",
    "dead_letter",
    "message_metadata",
    "security_labels",
    "message_authenticity",
    "size_policy",
    "pre_sink_policy",
    "transform",
    "encryption",
    "sink",
    "logging",
];

pub(super) fn run(Command::Import(Arguments { file, out }): &Command) -> Done {
    let input = Input::argument(file);
    let theirs = read(input).map_err(|why| fail(EXIT_DATA, &format!("{input}: {why}")))?;
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let switches = protections::switches_among(variables);
    if let Some(out) = out {
        return fanout::import(theirs, out, &switches);
    }
    let Translation {
        settings,
        mut left_out,
    } = translate(&theirs);
    left_out.extend(switches);
    let text =
        toml(&settings).map_err(|error| fail(1, &format!("cannot write the answer: {error}")))?;
    let written = output::to_stdout(&text);
    for line in &left_out {
        output::to_stderr(&format!("{line}\n"));
    }
    check(&text, settings.contains_key("sink"))?;
    Ok(if left_out.is_empty() {
        written
    } else {
        ExitCode::FAILURE
    })
}

fn read(input: Input<'_>) -> Result<Map<String, Value>, String> {
    let text = input.text(SMALL_FILE).map_err(|error| error.to_string())?;
    // Strict, like nats-sinks: of a key that is there twice, the value that is lost could be a protection.
    let text = json::strict(text.as_bytes())
        .ok_or_else(|| format!("not valid JSON: {}", json::why_not_strict(text.as_bytes())))?;
    serde_json::from_str(text).map_err(|_| "it is not a JSON object".into())
}

/// Reports what is wrong with the printed configuration.
fn check(text: &str, has_sink: bool) -> Result<(), ExitCode> {
    let name = "the printed configuration";
    let Err(mut error) = config::parse(text, Path::new(name), &Environment::default()) else {
        return Ok(());
    };
    if !has_sink && let ConfigError::Invalid(problems) = &mut error {
        // They are about the default sink, which nobody has chosen.
        problems.retain(|problem| {
            !problem
                .key
                .as_ref()
                .is_some_and(|key| key.starts_with("sink."))
        });
        output::to_stderr(&format!("{name} has no [sink] yet, so it is not valid\n"));
        if problems.is_empty() {
            return Err(ExitCode::from(EXIT_CONFIG));
        }
    }
    report(&error);
    Err(ExitCode::from(EXIT_CONFIG))
}

fn toml(settings: &Map<String, Value>) -> Result<String, toml::ser::Error> {
    Ok(format!("{REMARK}{}", sections_as_toml(settings)?))
}

fn sections_as_toml(settings: &Map<String, Value>) -> Result<String, toml::ser::Error> {
    let sections = SECTIONS
        .iter()
        .filter_map(|name| Some(json!({ *name: settings.get(*name)? })));
    let texts = sections
        .map(|section| toml::to_string(&section))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(texts.join("\n"))
}
