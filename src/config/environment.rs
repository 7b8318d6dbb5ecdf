//! The environment: `JETSINK_DELIVERY__BATCH_SIZE=100` overrides `delivery.batch_size`.
//!
//! The kind of the key says how the text is read, so a durable named `123` stays a text. Only variables with a double
//! underscore are settings: container platforms set `JETSINK_PORT` and the like for a service of that name.

use std::collections::BTreeMap;
use std::ffi::OsString;

use serde_json::Value;

use super::keys::{self, Kind, Table};
use super::nearest;
use super::problem::{Place, printable};
use super::written::{Findings, Written};
use crate::base::value::InvalidValue;

const PREFIX: &str = "JETSINK_";
const INSTANCE: &str = "JETSINK_INSTANCE";

/// The environment variables and the host name of the process.
#[derive(Clone, Default)]
pub struct Environment {
    variables: BTreeMap<OsString, OsString>,
    host_name: Option<String>,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Environment { .. }")
    }
}

impl Environment {
    /// The environment of this process, read once.
    #[must_use]
    pub fn of_process() -> Self {
        let system = rustix::system::uname();
        let host_name = system
            .nodename()
            .to_str()
            .map(|name| name.trim().to_owned());
        Self {
            variables: std::env::vars_os().collect(),
            host_name: host_name.ok(),
        }
    }

    /// An environment with only these variables, and without a host name.
    pub fn with<'text>(variables: impl IntoIterator<Item = (&'text str, &'text str)>) -> Self {
        let variables = variables
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self {
            variables: variables.collect(),
            host_name: None,
        }
    }

    /// What `{instance}` stands for: `JETSINK_INSTANCE`, else the host name.
    pub(super) fn instance(&self) -> Option<String> {
        self.variables.get(&OsString::from(INSTANCE)).map_or_else(
            || self.host_name.clone(),
            |value| value.to_str().map(str::to_owned),
        )
    }

    /// Sets the values of the variables. They replace values of the file.
    pub(super) fn apply(&self, written: &mut Written, table: &Table, findings: &mut Findings) {
        for (name, value) in &self.variables {
            let Some(name) = name.to_str() else { continue };
            let Some(rest) = name.strip_prefix(PREFIX) else {
                continue;
            };
            let place = Place::Environment(printable(name));
            let path = rest.to_ascii_lowercase().replace("__", ".");
            if !rest.contains("__") {
                warn_of_single_underscores(name, &path, table, findings);
                continue;
            }
            let read = match (find(table, &path), value.to_str()) {
                (None, _) => Err(InvalidValue::new(
                    "unknown key",
                    nearest::remedy(&path, table, written.sink(table)),
                )),
                (Some(_), None) => Err(InvalidValue::new("is not UTF-8 text", "set text")),
                (Some(_), Some(_))
                    if matches!(written.places.get(&path), Some(Place::Environment(_))) =>
                {
                    Err(InvalidValue::new(
                        "is set by two variables",
                        "unset one of them",
                    ))
                }
                (Some(kind), Some(text)) => value_of(text, kind),
            };
            match read {
                Ok(value) => written.replace(path, value, place),
                Err(wrong) => findings.refuse(place, &printable(&path), wrong),
            }
        }
    }
}

/// Turns the text of a variable into a value. `inspect` reads numbers and booleans from texts, and reports values
/// that do not fit the key.
fn value_of(text: &str, kind: &Kind) -> Result<Value, InvalidValue> {
    match kind {
        Kind::Text(_) | Kind::Choice(_) | Kind::Boolean | Kind::Integer(_) | Kind::Number(_) => {
            Ok(text.into())
        }
        Kind::List(member) if matches!(**member, Kind::Text(_) | Kind::Choice(_)) => {
            let members = text.split(',').map(|member| Value::from(member.trim()));
            Ok(if text.trim().is_empty() {
                Value::Array(Vec::new())
            } else {
                members.collect()
            })
        }
        Kind::List(_)
        | Kind::Table(_)
        | Kind::Map(_)
        | Kind::ShortOrLong { .. }
        | Kind::Anything => Err(InvalidValue::new(
            "cannot be set by a variable",
            "set it in the file, or set one of its keys",
        )),
    }
}

fn find<'table>(table: &'table Table, path: &str) -> Option<&'table Kind> {
    let (name, rest) = path
        .split_once('.')
        .map_or((path, None), |(name, rest)| (name, Some(rest)));
    match (&table.get(name)?.kind, rest) {
        (kind, None) => Some(kind),
        (Kind::Table(inner), Some(rest)) => find(inner, rest),
        (_, Some(_)) => None,
    }
}

fn warn_of_single_underscores(name: &str, path: &str, table: &Table, findings: &mut Findings) {
    let meant = keys::leaves(table)
        .into_iter()
        .find(|(leaf, _)| leaf.replace('.', "_") == path);
    if let Some((leaf, _)) = meant {
        findings.warnings.push(format!(
            "environment variable {name} is not used; for {leaf} set {}",
            variable_of(&leaf)
        ));
    }
}

/// The variable that sets a key.
pub(super) fn variable_of(path: &str) -> String {
    format!("{PREFIX}{}", path.replace('.', "__").to_ascii_uppercase())
}
