//! Writes a configuration as TOML, and loads it. A problem names the flag that has set its key.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use toml::Value;

use super::settings::HEADER_FLAG;
use crate::base::text::on_one_line;
use crate::cli::{EXIT_CONFIG, fail, settings};
use crate::config::{self, Assignment, ConfigError, Environment, Loaded, Override, Place, Problem};
use crate::message::proposal::column::ProposedColumn;
use crate::operations::columns::{
    ColumnLines, LEDGER_PURPOSE, Proposal, ProposedSetting, ProposedStatements,
};

/// Stands for the name of a file in problems and warnings.
const NAME: &str = "the command line";

/// The variable for the headers of `--header`, in a file.
const HEADERS_VARIABLE: &str = "WEBHOOK_HEADERS";

/// The comment above a key that names a variable.
const SECRET_COMMENT: &str =
    "The secret is not in this file: set the variable that this key names.";

/// How the dotted key of a column begins, in the section of a sink.
const COLUMNS_PREFIX: &str = "columns.";

/// A configuration that is being written.
pub(in crate::cli) struct Text {
    lines: Vec<Line>,
    /// The section that gets the next line.
    section: String,
    /// Each key with its whole path, and the flag or variable that it comes from.
    origins: Vec<(String, &'static str)>,
    /// The environment variables that have the secrets.
    variables: Vec<String>,
    environment: Environment,
    /// Whether `key` and `rows` can name columns that `jetsink columns` will add.
    pub(super) may_lack_columns: bool,
}

struct Line {
    section: String,
    /// `None` for a comment.
    key: Option<String>,
    text: String,
}

impl Text {
    pub(super) fn new(flags: Vec<Assignment>) -> Self {
        let mut environment = Environment::of_process();
        environment.flags = flags;
        Self {
            lines: Vec::new(),
            section: String::new(),
            origins: Vec::new(),
            variables: Vec::new(),
            environment,
            may_lack_columns: false,
        }
    }

    pub(in crate::cli) fn comment(&mut self, comment: &str) {
        self.push(None, format!("# {comment}"));
    }

    pub(in crate::cli) fn section(&mut self, name: &str) {
        name.clone_into(&mut self.section);
    }

    pub(super) fn set(&mut self, origin: &'static str, key: &str, value: impl Into<Value>) {
        let value = value.into();
        if let Some(variable) = value.as_str().filter(|_| key.ends_with("_env")) {
            self.comment(SECRET_COMMENT);
            self.variables.push(variable.to_owned());
        }
        self.push(Some(key), format!("{key} = {value}"));
        self.origins
            .push((format!("{}.{key}", self.section), origin));
    }

    /// Adds a line to the end of its section, or in place of the same key. The sink stays the last
    /// section.
    fn push(&mut self, key: Option<&str>, text: String) {
        let line = Line {
            section: self.section.clone(),
            key: key.map(str::to_owned),
            text,
        };
        if let Some(earlier) = key.and_then(|key| self.line_of(key)) {
            *earlier = line;
            return;
        }
        let is_of_sink = |line: &Line| line.section.starts_with("sink");
        let last_of_section = self
            .lines
            .iter()
            .rposition(|other| other.section == line.section);
        let first_of_sink = self
            .lines
            .iter()
            .position(is_of_sink)
            .filter(|_| !is_of_sink(&line));
        let position = last_of_section.map(|last| last + 1).or(first_of_sink);
        self.lines
            .insert(position.unwrap_or(self.lines.len()), line);
    }

    fn line_of(&mut self, key: &str) -> Option<&mut Line> {
        self.lines
            .iter_mut()
            .find(|line| line.section == self.section && line.key.as_deref() == Some(key))
    }

    /// Removes the key with this whole path, and forgets the variable that it names.
    fn remove(&mut self, path: &str) {
        let has_path = |line: &Line| {
            line.key
                .as_ref()
                .is_some_and(|key| format!("{}.{key}", line.section) == path)
        };
        let Some(position) = self.lines.iter().position(has_path) else {
            return;
        };
        let removed = self.lines.remove(position);
        if let Some(above) = position.checked_sub(1)
            && self
                .lines
                .get(above)
                .is_some_and(|line| line.text.ends_with(SECRET_COMMENT))
        {
            self.lines.remove(above);
            self.variables
                .retain(|name| !removed.text.ends_with(&format!("\"{name}\"")));
        }
    }

    /// Adds the settings of variables and flags, so that the file does the same without them.
    pub(in crate::cli) fn with_overrides(mut self) -> Self {
        let mut overrides = self.environment.overrides();
        // A secret header must see whether `headers_file` is set.
        overrides.sort_by_key(|setting| setting.is_secret);
        for setting in overrides {
            let (section, key) = section_and_key(&setting);
            for other in config::other_sources_of_secret(&setting.key) {
                self.remove(&other);
            }
            self.section(section);
            match Value::try_from(&setting.value) {
                Ok(value) if !setting.is_secret && setting.entry.is_none() => {
                    self.set(NAME, &key, value)
                }
                Ok(value) if !setting.is_secret => {
                    self.push(Some(&key), format!("{key} = {value}"))
                }
                Ok(_) | Err(_) => self.leave_out(&setting, &key),
            }
        }
        self.variables.dedup();
        self
    }

    /// Sets a key, unless a flag or a variable has set it.
    pub(in crate::cli) fn set_default(&mut self, section: &str, key: &str, value: &str) {
        if !self.has_key(section, key) {
            self.push(Some(key), format!("{key} = {value}"));
        }
    }

    /// Whether the section has this key. The section gets the next line.
    pub(in crate::cli) fn has_key(&mut self, section: &str, key: &str) -> bool {
        self.section(section);
        self.line_of(key).is_some()
    }

    /// The first of these keys that a flag or a variable sets.
    pub(in crate::cli) fn overridden(&self, keys: &[String]) -> Option<String> {
        let mut set = self
            .environment
            .overrides()
            .into_iter()
            .map(|setting| setting.key);
        set.find(|key| keys.contains(key))
    }

    /// Removes the sections for which `keeps` is false. The opening comment has the empty name.
    pub(in crate::cli) fn retain_sections(&mut self, keeps: impl Fn(&str) -> bool) {
        self.lines.retain(|line| keeps(&line.section));
    }

    /// Adds a proposal to the section of this sink. A column that is set already wins.
    pub(in crate::cli) fn add_proposal(&mut self, sink: &str, proposal: &Proposal) {
        let of_sink = format!("sink.{sink}");
        self.section(&of_sink);
        for ProposedSetting {
            key,
            value,
            purpose,
        } in proposal.settings()
        {
            self.push(Some(key), format!("{key} = {value}  # {purpose}"));
        }
        self.add_known_fields(sink, proposal);
        // TOML allows no section for a table that dotted keys have begun.
        let configured = self.take_columns(&of_sink);
        self.add_columns(&of_sink, &proposal.heading, &proposal.columns);
        for Line { key, text, .. } in &configured {
            let key = key
                .as_ref()
                .and_then(|key| key.strip_prefix(COLUMNS_PREFIX));
            self.push(key, text.replacen(COLUMNS_PREFIX, "", 1));
        }
        self.set_columns(sink, &proposal.completed);
    }

    /// The sink's section must be the one that gets the next line.
    fn add_known_fields(&mut self, sink: &str, proposal: &Proposal) {
        if let Some(lines) = proposal.known_fields_text(sink)
            && self.line_of("known_fields").is_none()
        {
            self.push(Some("known_fields"), lines);
        }
    }

    /// Adds these columns to the section `columns` of a sink, or replaces their lines there.
    pub(in crate::cli) fn set_columns(&mut self, sink: &str, columns: &[ProposedColumn]) {
        self.section(&format!("sink.{sink}.columns"));
        for column in columns {
            self.push(Some(&entry_key(&column.name)), column.to_string());
        }
    }

    /// Replaces the table, the key and the columns of this sink by statements and their parameters.
    pub(in crate::cli) fn add_statements(
        &mut self,
        sink: &str,
        proposal: &Proposal,
        statements: &ProposedStatements,
    ) {
        let of_sink = format!("sink.{sink}");
        for key in ["table", "key", "columns"] {
            let path = format!("{of_sink}.{key}");
            self.remove(&path);
            let flags = &mut self.environment.flags;
            flags.retain(|flag| flag.path != path && !flag.path.starts_with(&format!("{path}.")));
        }
        self.take_columns(&of_sink);
        self.set_default(
            "delivery",
            "strict",
            "true  # a partial message must not overtake the message that inserts its row",
        );
        let ledger = Value::from(statements.ledger.as_str());
        self.set_default(&of_sink, "ledger", &format!("{ledger}  # {LEDGER_PURPOSE}"));
        if !statements.merge_key.is_empty() {
            let names = Value::from(statements.merge_key.clone());
            let line = format!("{names}  # a late message changes no value of a newer message");
            self.set_default(&of_sink, "merge_key", &line);
        }
        self.comment(&format!(
            "With these statements, {}.",
            statements.write.effect()
        ));
        for limit in statements.limits() {
            self.comment(&format!("- {limit}"));
        }
        self.comment(
            "To write a further column, add it to the statements and to the columns below.",
        );
        self.push(Some("sql"), format!("sql = {}", statements.sql));
        self.add_known_fields(sink, proposal);
        self.add_columns(&of_sink, &proposal.heading, &statements.parameters);
    }

    /// Removes the lines of the columns that flags or variables have set, and returns them.
    fn take_columns(&mut self, of_sink: &str) -> Vec<Line> {
        let is_column =
            |line: &mut Line| line.section == of_sink && line.text.starts_with(COLUMNS_PREFIX);
        self.lines.extract_if(.., is_column).collect()
    }

    /// Begins the section `columns` of a sink.
    fn add_columns(&mut self, of_sink: &str, heading: &str, columns: &ColumnLines) {
        self.section(&format!("{of_sink}.columns"));
        self.comment(&on_one_line(heading));
        for line in columns.lines() {
            let key = line.column().map(|column| entry_key(&column.name));
            self.push(key.as_deref(), line.to_string());
        }
        self.may_lack_columns = false;
    }

    /// Names a variable in place of a secret.
    fn leave_out(&mut self, setting: &Override, key: &str) {
        let is_fixed_header = setting.place == Place::Flag(HEADER_FLAG)
            && setting
                .value
                .as_str()
                .is_some_and(|value| !value.contains('{'));
        if is_fixed_header && self.reads_headers_variable() {
            let name = setting.entry.as_deref().unwrap_or_default();
            return self.comment(&format!(
                "{HEADERS_VARIABLE} needs the line `{name}: VALUE`."
            ));
        }
        let variable = match &setting.place {
            Place::Environment(name) => name.clone(),
            Place::Flag(_) | Place::File { .. } => {
                config::variable_of(&format!("{}.{}", self.section, key.replace('"', "")))
            }
        };
        self.push(
            Some(key),
            format!("# {key} can be a secret: set the variable {variable}."),
        );
        self.variables.push(variable);
    }

    /// Sets `headers_env`, without whose variable the sink does not start. False if the secret
    /// headers have another source.
    fn reads_headers_variable(&mut self) -> bool {
        let sources = ["headers_file", "headers_env", "headers_credential"];
        if sources.iter().all(|key| self.line_of(key).is_none()) {
            self.set(HEADER_FLAG, "headers_env", HEADERS_VARIABLE);
        }
        self.variables.iter().any(|name| name == HEADERS_VARIABLE)
    }

    pub(in crate::cli) fn toml(&self) -> String {
        let mut toml = String::new();
        let mut section = "";
        for line in &self.lines {
            if line.section != section {
                section = &line.section;
                toml.push_str(&format!("\n[{section}]\n"));
            }
            toml.push_str(&format!("{}\n", line.text));
        }
        toml
    }

    /// Makes the changes that lead from this text to `other` in a third text, as far as that still has
    /// this text's lines.
    pub(super) fn repeat_changes(&self, other: &Self, toml: &str) -> String {
        let mut changed = toml.to_owned();
        let lines_beyond = |ours: &Self, theirs: &Self, section: &str| {
            let keys = ours
                .lines
                .iter()
                .filter(|line| line.section == section && line.key.is_some());
            let own = keys.filter(|line| theirs.lines.iter().all(|their| their.text != line.text));
            Vec::from_iter(own.map(|line| format!("\n{}", line.text)))
        };
        for section in BTreeSet::from_iter(self.lines.iter().map(|line| &line.section)) {
            let old = lines_beyond(self, other, section);
            let mut new = Some(lines_beyond(other, self, section).concat());
            if old.iter().all(|line| changed.contains(line)) {
                for line in &old {
                    changed = changed.replacen(line, &new.take().unwrap_or_default(), 1);
                }
            }
        }
        changed
    }

    pub(in crate::cli) fn variables(&self) -> &[String] {
        &self.variables
    }

    /// Loads it with the flags and the environment of this process.
    ///
    /// # Errors
    /// The problems have been reported.
    pub(in crate::cli) fn load(&self) -> Result<Loaded, ExitCode> {
        let parse = if self.may_lack_columns {
            config::draft::parse
        } else {
            config::parse
        };
        let loaded = parse(&self.toml(), Path::new(NAME), &self.environment);
        loaded.map_err(|error| {
            let ConfigError::Invalid(problems) = &error else {
                return fail(EXIT_CONFIG, &error.to_string());
            };
            let mut lines: Vec<_> = problems.iter().map(|found| self.describe(found)).collect();
            lines.extend(settings::pointer_for(problems));
            fail(EXIT_CONFIG, &lines.join("\n"))
        })
    }

    /// Loads it with the sections that it inherits from `base`. `None` if that file is missing, or
    /// if the result is not valid.
    pub(in crate::cli) fn load_extending(&self, base: &Path) -> Option<Loaded> {
        let toml = format!("extends = {}\n{}", Value::from(base.to_str()?), self.toml());
        config::parse(&toml, Path::new(NAME), &self.environment).ok()
    }

    /// For a text that loads: whether it needs columns before it can run.
    pub(in crate::cli) fn lacks_columns(&self) -> bool {
        config::parse(&self.toml(), Path::new(NAME), &self.environment).is_err()
    }

    /// Whether it is a complete configuration with these settings of flags.
    pub(super) fn parses_with(mut self, flags: Vec<Assignment>) -> bool {
        self.environment.flags = flags;
        config::parse(&self.toml(), Path::new(NAME), &self.environment).is_ok()
    }

    fn describe(&self, problem: &Problem) -> String {
        let (Place::File { .. }, Some(key)) = (&problem.place, &problem.key) else {
            return problem.to_string();
        };
        let without_index = key.split('[').next().unwrap_or(key);
        let origin = self.origins.iter().find(|(path, _)| path == without_index);
        let origin = origin.map_or(NAME, |(_, origin)| origin);
        format!("{origin} ({key}): {}; {}", problem.what, problem.remedy)
    }
}

/// The section of a setting in the file, and its key there as TOML writes it.
fn section_and_key(setting: &Override) -> (&str, String) {
    let path = &setting.key;
    // The section of a sink has two names, as in `[sink.http]`.
    let depth = if path.starts_with("sink.") { 2 } else { 1 };
    let dot = path.match_indices('.').take(depth).last();
    let (section, key) = path.split_at(dot.map_or(0, |(index, _)| index));
    let key = key.trim_start_matches('.');
    let key = match &setting.entry {
        Some(entry) => format!("{key}.{}", entry_key(entry)),
        None => key.to_owned(),
    };
    (section, key)
}

/// The name of a map's entry as TOML writes it.
fn entry_key(entry: &str) -> String {
    let is_bare = |sign: char| sign.is_ascii_alphanumeric() || "_-".contains(sign);
    if entry.chars().all(is_bare) {
        entry.to_owned()
    } else {
        Value::from(entry).to_string()
    }
}
