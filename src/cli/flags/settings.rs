//! The flags that set any key: `--set`, and its shorthands `--header` and `--format`.

use std::process::ExitCode;

use clap::Args;

use super::{EXIT_USAGE, PipelineFlags};
use crate::base::value::InvalidValue;
use crate::cli::{EXIT_CONFIG, fail};
use crate::config::Assignment;
use crate::sinks::setting_flags::{FORMATS, chooses_destination, format_keys, takes_headers};

pub(super) const HEADER_FLAG: &str = "--header";

/// The keys that say which messages a pipeline reads.
const SOURCE_KEYS: [&str; 10] = [
    "consumer.deliver_policy",
    "consumer.filter_subjects",
    "consumer.partitions.count",
    "consumer.start_sequence",
    "consumer.start_time",
    "consumer.stream",
    "nats.api_prefix",
    "nats.context",
    "nats.domain",
    "nats.servers",
];

/// Not a part of [`PipelineFlags`], because `audit` has a `--format` of its own.
#[derive(Debug, Args)]
#[command(next_help_heading = "Without a file")]
pub(in crate::cli) struct FormatFlag {
    /// The format of files, objects or requests; text is each payload as it is
    #[arg(long, requires = "to", value_parser = FORMATS)]
    format: Option<String>,
}

impl FormatFlag {
    pub(in crate::cli) fn add_to(&self, flags: &PipelineFlags) -> PipelineFlags {
        PipelineFlags {
            format: self.format.clone(),
            ..flags.clone()
        }
    }
}

impl PipelineFlags {
    /// What `--set` and `--durable` change in a configuration that has its own durable.
    pub(in crate::cli) fn assignments(&self) -> Result<Vec<Assignment>, ExitCode> {
        let assignments = self.parse_assignments()?;
        match assignments
            .iter()
            .find(|assignment| changes_route(&assignment.path))
        {
            Some(route) if !self.names_durable() => Err(needs_durable(&route.path)),
            Some(_) | None => Ok(assignments),
        }
    }

    fn parse_assignments(&self) -> Result<Vec<Assignment>, ExitCode> {
        let mut assignments = Vec::new();
        for setting in &self.set {
            let (key, value) = split(setting.expose(), '=').ok_or_else(|| {
                fail(
                    EXIT_USAGE,
                    "--set takes KEY=VALUE, such as delivery.batch_size=100",
                )
            })?;
            assignments.push(Assignment::of_flag("--set", key, value));
        }
        if let Some(durable) = self.durable.as_ref().filter(|_| !self.set.is_empty()) {
            assignments.insert(
                0,
                Assignment::of_flag("--durable", "consumer.durable", durable),
            );
        }
        Ok(assignments)
    }

    /// What `--set`, `--durable`, `--format` and `--header` change in the pipeline of `--to`.
    pub(super) fn assignments_for(&self, sink: &str) -> Result<Vec<Assignment>, ExitCode> {
        let mut assignments = Vec::new();
        if let Some(format) = &self.format {
            let keys = format_keys(sink, format).map_err(|InvalidValue { what, remedy }| {
                fail(EXIT_CONFIG, &format!("--format: {what}; {remedy}"))
            })?;
            for (key, value) in keys {
                assignments.push(Assignment::of_flag(
                    "--format",
                    format!("sink.{sink}.{key}"),
                    &value,
                ));
            }
        }
        if !self.header.is_empty() && !takes_headers(sink) {
            return Err(fail(
                EXIT_CONFIG,
                "--header is for an http:// or https:// destination",
            ));
        }
        for header in &self.header {
            let (name, value) = split(header.expose(), ':')
                .ok_or_else(|| fail(EXIT_USAGE, "--header takes 'Name: value'"))?;
            // Variables give header names in lower case too, so the flag replaces them.
            let path = format!("sink.{sink}.headers.{}", name.to_ascii_lowercase());
            assignments.push(Assignment::of_flag(HEADER_FLAG, path, value));
        }
        assignments.extend(self.parse_assignments()?);
        Ok(assignments)
    }

    pub(in crate::cli) fn names_durable(&self) -> bool {
        self.durable.is_some() || self.set_value("consumer.durable").is_some()
    }

    /// The last value that `--set` gives to a key.
    pub(super) fn set_value(&self, key: &str) -> Option<&str> {
        let settings = self
            .set
            .iter()
            .filter_map(|setting| split(setting.expose(), '='));
        settings
            .rev()
            .find_map(|(name, value)| (name == key).then_some(value))
    }
}

/// Whether the key chooses the source or the destination.
pub(super) fn changes_route(key: &str) -> bool {
    SOURCE_KEYS.contains(&key) || chooses_destination(key)
}

/// Reports that no name can be derived for the durable.
pub(super) fn needs_durable(key: &str) -> ExitCode {
    let text = format!(
        "--set {key} changes the source or the destination, so two jobs could share a durable \
         and split its messages; name the durable with --durable"
    );
    fail(EXIT_USAGE, &text)
}

/// Splits a name from its value. Errors quote the name, so it must look like a name.
fn split(text: &str, separator: char) -> Option<(&str, &str)> {
    let (name, value) = text.split_once(separator)?;
    let name = name.trim();
    let is_name = !name.is_empty()
        && name
            .chars()
            .all(|sign| sign.is_alphanumeric() || "._-[]".contains(sign));
    is_name.then_some((name, value.trim()))
}
