//! The environment: `JETSINK_DELIVERY__BATCH_SIZE=100` overrides `delivery.batch_size`, and a flag
//! such as `--set` overrides the variable.
//!
//! Only variables with a double underscore are settings: container platforms set `JETSINK_PORT` and
//! the like for a service of that name.

use std::collections::BTreeMap;
use std::ffi::OsString;

use jetsink_base::secret::Secret;
use jetsink_base::value::InvalidValue;
use jetsink_base::variable::without_final_line_break;

use super::assignment::{Assignment, Target};
use super::keys::{self, Table};
use super::problem::{Place, printable};
use super::written::{Findings, Written};
use super::{nearest, quotes};

const PREFIX: &str = "JETSINK_";
/// The variable in which the `nats` command finds its server.
const NATS_URL: &str = "NATS_URL";
const NATS_CA: &str = "NATS_CA";
const INSTANCE: &str = "JETSINK_INSTANCE";

/// The environment variables and the host name of the process.
#[derive(Clone, Default)]
pub struct Environment {
    variables: BTreeMap<OsString, OsString>,
    host_name: Option<String>,
    /// The settings that flags give, in their order.
    pub flags: Vec<Assignment>,
    /// The text that stands in for the file, if the variables are the configuration.
    pub without_file: Option<Secret>,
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
            ..Self::default()
        }
    }

    /// An environment with only these variables, and without a host name.
    pub fn with<'text>(variables: impl IntoIterator<Item = (&'text str, &'text str)>) -> Self {
        let variables = variables
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self {
            variables: variables.collect(),
            ..Self::default()
        }
    }

    /// Sets each variable that has a value, and removes the others.
    pub fn change(&mut self, variables: Vec<(String, Option<Secret>)>) {
        for (name, value) in variables {
            match value {
                Some(value) => self.variables.insert(name.into(), value.expose().into()),
                None => self.variables.remove(&OsString::from(name)),
            };
        }
    }

    /// What `{instance}` stands for: `JETSINK_INSTANCE`, else the host name.
    pub(super) fn instance(&self) -> Option<String> {
        match self.variables.get(&OsString::from(INSTANCE)) {
            Some(value) if !value.is_empty() => {
                Some(without_final_line_break(value.to_str()?).to_owned())
            }
            Some(_) | None => self.host_name.clone(),
        }
    }

    /// Drops the variables of all other keys.
    pub fn retain_keys(&mut self, mut is_kept: impl FnMut(&str) -> bool) {
        self.variables.retain(|name, value| {
            let rest = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
            !value.is_empty() && rest.is_some_and(|rest| is_kept(&key_of(rest)))
        });
    }

    /// Whether a `JETSINK_` variable gives a setting, or the name of the instance.
    pub(super) fn has_variables(&self) -> bool {
        let mut names = self.variables.keys().filter_map(|name| name.to_str());
        names.any(|name| name == INSTANCE || (name.starts_with(PREFIX) && name.contains("__")))
    }

    /// The settings of the variables, and then those of the flags.
    pub(super) fn assignments(&self, table: &Table, findings: &mut Findings) -> Vec<Assignment> {
        let mut assignments: Vec<Assignment> = Vec::new();
        for (name, value) in &self.variables {
            let Some(name) = name.to_str() else { continue };
            let Some(rest) = name.strip_prefix(PREFIX) else {
                continue;
            };
            if !rest.contains("__") {
                warn_of_single_underscores(name, &key_of(rest), table, findings);
                continue;
            }
            let place = Place::Environment(printable(name));
            let entry = entry_of(rest, table);
            if entry.is_some() && value.is_empty() {
                continue;
            }
            let path = entry.unwrap_or_else(|| key_of(rest));
            let invalid = match value.to_str() {
                None => InvalidValue::new("is not UTF-8 text", "set text"),
                Some(_) if assignments.iter().any(|earlier| earlier.path == path) => {
                    InvalidValue::new("is set by two variables", "unset one of them")
                }
                Some(text) => {
                    let text = Secret::new(without_final_line_break(text).to_owned());
                    assignments.push(Assignment { place, path, text });
                    continue;
                }
            };
            findings.refuse(place, &printable(&path), invalid);
        }
        assignments.extend(self.flags.iter().cloned());
        assignments
    }

    /// Sets the values of the variables and flags. They replace values of the file.
    pub(super) fn apply(&self, written: &mut Written, table: &Table, findings: &mut Findings) {
        for assignment in self.assignments(table, findings) {
            assign_or_refuse(assignment, written, table, findings);
        }
        for assignment in self.fallback_server(written) {
            assign_or_refuse(assignment, written, table, findings);
        }
    }

    /// The servers of `NATS_URL` with the certificate of `NATS_CA`, if the configuration names neither
    /// servers nor a context.
    fn fallback_server(&self, written: &Written) -> Vec<Assignment> {
        let is_written = |key: &str| written.places.contains_key(key);
        let assignment = |variable: &str, path: &str| {
            let text = self.variables.get(&OsString::from(variable))?.to_str()?;
            (!is_written(path)).then(|| Assignment {
                place: Place::Environment(variable.into()),
                path: path.into(),
                text: Secret::new(without_final_line_break(text).to_owned()),
            })
        };
        let servers = assignment(NATS_URL, "nats.servers");
        let Some(servers) = servers.filter(|_| !is_written("nats.context")) else {
            return Vec::new();
        };
        let certificate = assignment(NATS_CA, "nats.tls.ca_file");
        let certificate = certificate.filter(|file| !file.text.expose().is_empty());
        [servers].into_iter().chain(certificate).collect()
    }
}

fn assign_or_refuse(
    assignment: Assignment,
    written: &mut Written,
    table: &Table,
    findings: &mut Findings,
) {
    if let Err(invalid) = assign(&assignment, written, table, findings) {
        findings.refuse(assignment.place, &printable(&assignment.path), invalid);
    }
}

fn assign(
    assignment: &Assignment,
    written: &mut Written,
    table: &Table,
    findings: &mut Findings,
) -> Result<(), InvalidValue> {
    let Assignment { place, path, text } = assignment;
    if path.contains('[') {
        return Err(InvalidValue::new(
            "names one member of a list",
            "set the whole list, as in transform.rules='[{ keep = \"…\" }]'",
        ));
    }
    let target = Target::find(table, path).ok_or_else(|| unknown_key(path, table, written))?;
    quotes::check(text.expose(), &target)?;
    if let Some(warning) = quotes::warning(text.expose(), &target) {
        findings.warnings.push(format!("{place}: {path} {warning}"));
    }
    let Some(parsed) = assignment.parse(target.kind)? else {
        return Ok(());
    };
    let is_single_member = parsed
        .value
        .as_array()
        .is_some_and(|list| *list == [text.expose()]);
    if is_single_member && text.expose().contains(';') {
        findings.warnings.push(format!(
            "{place}: {path} has only one member; separate members with commas, not semicolons"
        ));
    }
    for other in other_sources_of_secret(path) {
        written.remove_from_file(&other);
    }
    written.replace(path.clone(), parsed.value, place.clone());
    if target.entry.is_some() {
        written
            .places
            .entry(target.key.to_owned())
            .or_insert_with(|| place.clone());
        written.append_path(path.clone(), place);
    }
    for inner in parsed.inner_paths {
        written.append_path(format!("{path}{inner}"), place);
    }
    Ok(())
}

/// If this key names the source of a secret: the keys of the secret's other sources.
pub fn other_sources_of_secret(key: &str) -> Vec<String> {
    const SOURCES: [&str; 3] = ["_file", "_env", "_credential"];
    let is_secret = |name: &&str| {
        Target::find(keys::table(), &format!("{name}_credential"))
            .is_some_and(|target| target.entry.is_none())
    };
    let name = SOURCES.iter().find_map(|source| key.strip_suffix(source));
    let name = name.or_else(|| super::is_delete_url(key).then_some(key));
    let Some(secret) = name.filter(is_secret) else {
        return Vec::new();
    };
    let all = SOURCES.iter().map(|source| format!("{secret}{source}"));
    all.filter(|other| other != key).collect()
}

fn unknown_key(path: &str, table: &Table, written: &Written) -> InvalidValue {
    let parent = path
        .rsplit_once('.')
        .and_then(|(parent, _)| Target::find(table, parent));
    if parent.is_some_and(|parent| parent.entry.is_some() && parent.key.ends_with(".columns")) {
        return InvalidValue::new(
            "names one option of a column",
            "define the column with --column, or set the whole entry, as in columns.NAME='{ from = \"payload.at\", type = \"timestamp\", unit = \"ms\" }'",
        );
    }
    InvalidValue::new(
        "unknown key",
        nearest::remedy(path, table, written.sink(table)),
    )
}

/// The key of a variable, whose name is given without the prefix.
fn key_of(name: &str) -> String {
    name.to_ascii_lowercase().replace("__", ".")
}

/// The path of a variable that sets one entry of a map. The name of a variable has neither hyphens
/// nor dots, so an underscore stands for the separator that is usual in that map.
fn entry_of(name: &str, table: &Table) -> Option<String> {
    let path = key_of(name);
    let Target { key, entry, .. } = Target::find(table, &path)?;
    let entry = entry?;
    let entry = match key.rsplit('.').next()? {
        "headers" => entry.replace('_', "-"),
        "properties" => entry.replace('_', "."),
        "environment" | "secret_environment" => name.rsplit("__").next()?.to_owned(),
        _ => entry.to_owned(),
    };
    Some(keys::join(key, &entry))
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
pub fn variable_of(path: &str) -> String {
    format!(
        "{PREFIX}{}",
        path.replace('.', "__")
            .replace('-', "_")
            .to_ascii_uppercase()
    )
}
