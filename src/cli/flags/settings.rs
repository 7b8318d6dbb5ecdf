//! The flags that set any key: `--set`, and its shorthands `--where`, `--column`, `--key`, `--header` and `--format`.

use std::process::ExitCode;

use clap::Args;
use jetsink_base::secret::Secret;
use jetsink_base::value::InvalidValue;
use jetsink_config::{self as config, Assignment};
use jetsink_operations::setup::flags::document::HEADER_FLAG;
use jetsink_operations::setup::flags::route::{WHERE_FLAG, changes_route};
use jetsink_operations::setup::flags::{DraftError, document_key};
use jetsink_sinks::setting_flags::{FORMATS, format_keys};
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::Destination;
use jetsink_stages::transform::WHERE_KEY;
use serde_json::{Map, Value, json};

use super::{EXIT_USAGE, PipelineFlags, Report as _};
use crate::{EXIT_CONFIG, fail, heading};

/// Not a part of [`PipelineFlags`], because `audit` has a `--format` of its own.
#[derive(Debug, Args)]
pub(crate) struct FormatFlag {
    /// The format of files, objects or requests; text writes each payload unchanged, and a request's body
    /// without quotes
    #[arg(long, requires = "to", value_parser = FORMATS, help_heading = heading::PIPELINE)]
    format: Option<String>,
}

impl FormatFlag {
    pub(crate) fn add_to(&self, flags: &PipelineFlags) -> PipelineFlags {
        PipelineFlags {
            format: self.format.clone(),
            ..flags.clone()
        }
    }
}

impl PipelineFlags {
    /// What `--set`, `--where` and `--durable` change in a configuration that has its own durable.
    pub(crate) fn assignments(&self) -> Result<Vec<Assignment>, ExitCode> {
        let has_condition = self.condition.is_some() || self.set_value(WHERE_KEY).is_some();
        if has_condition && !self.names_durable() {
            let text = "with -c, --where needs its own durable, because a durable passes each message only once; \
                        name that durable with --durable, or use jetsink export";
            return Err(fail(EXIT_USAGE, text));
        }
        let assignments = self.assignments_without_consuming()?;
        match assignments
            .iter()
            .find(|assignment| changes_route(&assignment.path))
        {
            Some(route) if !self.names_durable() => {
                Err(DraftError::NeedsDurable(route.path.clone()).report())
            }
            Some(_) | None => Ok(assignments),
        }
    }

    /// As [`assignments`](Self::assignments), for a command that does not use the durable.
    pub(crate) fn assignments_without_consuming(&self) -> Result<Vec<Assignment>, ExitCode> {
        let mut assignments = parse_assignments(&self.set, self.condition.as_deref())?;
        if let Some(durable) = self.durable_override() {
            assignments.insert(
                0,
                Assignment::of_flag("--durable", "consumer.durable", durable),
            );
        }
        Ok(assignments)
    }

    /// What `--set`, its shorthands and `--durable` change in the pipeline of `--to`.
    pub(super) fn assignments_for(
        &self,
        sink: &str,
        to: &Destination,
    ) -> Result<Vec<Assignment>, ExitCode> {
        let mut assignments = Vec::new();
        for (key, text) in to.settings() {
            assignments.push(Assignment::of_flag(
                "--to",
                format!("sink.{sink}.{key}"),
                text.expose(),
            ));
        }
        let has_document_key = shorthand::forms_of(sink).has_documents && !self.key.is_empty();
        if has_document_key {
            let of_key = document_key::assignments(sink, &self.key);
            assignments.extend(of_key.map_err(|error| error.report())?);
        }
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
        if !self.header.is_empty() && !shorthand::forms_of(sink).takes_headers {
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
        assignments.extend(self.assignments_without_consuming()?);
        if has_document_key && self.column.is_empty() {
            return Ok(assignments);
        }
        // These come last, because a `--set` of all columns would replace them.
        let of_table = self.table_assignments(sink, &mut assignments)?;
        assignments.extend(of_table);
        Ok(assignments)
    }

    /// What `--column` and `--key` set. A column takes its options, such as `columns.NAME.unit`, out
    /// of `settings`.
    fn table_assignments(
        &self,
        sink: &str,
        settings: &mut Vec<Assignment>,
    ) -> Result<Vec<Assignment>, ExitCode> {
        let columns = format!("sink.{sink}.columns");
        let has_table_flags = !(self.column.is_empty() && self.key.is_empty());
        if has_table_flags && !config::is_key(&columns) {
            let text = format!(
                "--column and --key are for tables, and the {sink} sink has none; for Parquet files, \
                 run and init take --format parquet; for CSV, use jetsink export"
            );
            return Err(fail(EXIT_CONFIG, &text));
        }
        let mut assignments: Vec<Assignment> = Vec::new();
        for column in &self.column {
            let name = column.name_in_table();
            let path = format!("{columns}.{name}");
            if assignments.iter().any(|earlier| earlier.path == path) {
                let text = format!(
                    "two columns have the name {name}; rename one, as in --column NAME=VALUE"
                );
                return Err(fail(EXIT_USAGE, &text));
            }
            let mut options = Map::new();
            options.insert("from".to_owned(), json!(column.value));
            if let Some(data_type) = &column.data_type {
                options.insert("type".to_owned(), json!(data_type));
            }
            let prefix = format!("{path}.");
            for setting in settings.extract_if(.., |setting| setting.path.starts_with(&prefix)) {
                let option = setting.path.trim_start_matches(&prefix);
                let text = setting.text.expose();
                options.insert(
                    option.to_owned(),
                    text.parse().map_or_else(|_| json!(text), Value::Bool),
                );
            }
            let value = Value::Object(options);
            assignments.push(Assignment::of_flag("--column", path, &value.to_string()));
        }
        if !self.key.is_empty() {
            let path = format!("sink.{sink}.key");
            assignments.push(Assignment::of_flag("--key", path, &self.key.join(",")));
        }
        Ok(assignments)
    }

    /// `--durable`, if it stands beside a flag that changes a configuration.
    pub(super) const fn durable_override(&self) -> Option<&String> {
        if self.set.is_empty() && self.condition.is_none() {
            return None;
        }
        self.durable.as_ref()
    }

    pub(crate) fn names_durable(&self) -> bool {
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

/// The assignments of `--set` and `--where`.
pub(crate) fn parse_assignments(
    settings: &[Secret],
    condition: Option<&str>,
) -> Result<Vec<Assignment>, ExitCode> {
    let mut assignments = Vec::new();
    for setting in settings {
        let Some((key, value)) = split(setting.expose(), '=') else {
            let text = "--set takes KEY=VALUE, such as delivery.batch_size=100; to find a key, run: jetsink settings";
            return Err(fail(EXIT_USAGE, text));
        };
        assignments.push(Assignment::of_flag("--set", key, value));
    }
    if let Some(condition) = condition {
        assignments.push(Assignment::of_flag(WHERE_FLAG, WHERE_KEY, condition.trim()));
    }
    Ok(assignments)
}

/// Splits a name from its value. Errors quote the name, so it must look like a name.
fn split(text: &str, separator: char) -> Option<(&str, &str)> {
    let (name, value) = text.split_once(separator)?;
    let name = name.trim();
    // The name of a column can have spaces.
    let signs = if name.contains(".columns.") {
        "._-[] "
    } else {
        "._-[]"
    };
    let is_name = !name.is_empty()
        && name
            .chars()
            .all(|sign| sign.is_alphanumeric() || signs.contains(sign));
    is_name.then_some((name, value.trim()))
}

#[cfg(test)]
mod tests {
    use jetsink_operations::setup::flags::route::lines;
    use jetsink_sinks_contract::Address;

    use super::*;

    #[test]
    fn a_name_covers_the_condition_of_the_flag() {
        let (sink, to) = shorthand::resolve(&Address::new("-", "")).unwrap();
        let flags = parse_assignments(&[], Some(" payload.a > 1")).unwrap();
        assert_eq!(lines(&flags, sink, &to).unwrap(), ["where=payload.a > 1"]);
    }
}
