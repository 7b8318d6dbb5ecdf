//! The configuration that the flags stand for.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use sha2::{Digest as _, Sha256};

use super::server::{Secrets, Server};
use super::text::Text;
use super::{PipelineFlags, document_key, plain_login, route};
use crate::base::derived_durable;
use crate::base::secret::Secret;
use crate::base::text::shell_word;
use crate::base::value::{InvalidValue, Url};
use crate::cli::output::to_stderr;
use crate::cli::{EXIT_CONFIG, fail};
use crate::config::{Assignment, Environment, Override, variable_of};
use crate::operations::arguments::WrittenTime;
use crate::sinks::{Address, Destination, Forms};

/// Where a new durable starts, if not at the first message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    Sequence(i64),
    Time(WrittenTime),
}

/// A pipeline as the flags describe it. It has not been checked yet.
pub(in crate::cli) struct Draft {
    server: Server,
    stream: String,
    durable: String,
    pub(super) is_durable_derived: bool,
    /// Whether a missing durable is created without the daemon's checks for a first run.
    may_always_create: bool,
    subjects: Vec<String>,
    pub(super) start: Option<Start>,
    pub(in crate::cli) is_backfill: bool,
    /// Whether the pipeline is only written, so that its columns can follow.
    pub(in crate::cli) may_lack_columns: bool,
    /// The name of the sink, and its destination. `None` for a watcher.
    sink: Option<(&'static str, Destination)>,
    /// The path in `--to`, if it is relative.
    pub(super) relative_path: Option<PathBuf>,
    /// The value of `--format`.
    pub(super) format: Option<String>,
    dead_letter: String,
    admin: Option<String>,
    pub(super) assignments: Vec<Assignment>,
}

impl Draft {
    pub(super) fn new(flags: &PipelineFlags, stream: &str, to: &Url) -> Result<Self, ExitCode> {
        Self::with_default_table(flags, stream, to, &plain_name(stream))
    }

    /// `table` applies unless the flags name one.
    pub(super) fn with_default_table(
        flags: &PipelineFlags,
        stream: &str,
        to: &Url,
        table: &str,
    ) -> Result<Self, ExitCode> {
        let table = flags.table.as_deref().unwrap_or(table);
        let refuse =
            |InvalidValue { what, remedy }| fail(EXIT_CONFIG, &format!("--to: {what}; {remedy}"));
        let address = Address::new(to.expose(), table);
        let (sink, destination) = address
            .resolve_for(flags.format.as_deref())
            .map_err(refuse)?;
        if flags.table.is_some() && !destination.keys().iter().any(|(key, _)| *key == "table") {
            let text = format!("--table: the {sink} sink has no tables; remove the flag");
            return Err(fail(EXIT_CONFIG, &text));
        }
        let mut subjects = flags.subject.clone();
        subjects.sort();
        subjects.dedup();
        let assignments = flags.assignments_for(sink, &destination)?;
        let route = if flags.names_durable() {
            Vec::new()
        } else {
            route::lines(&assignments, sink, &destination)?
        };
        let derived = || durable_name(stream, &subjects, sink, &destination, &route);
        let durable = flags.durable.clone().unwrap_or_else(derived);
        let derived = (!flags.names_durable()).then_some(durable.as_str());
        plain_login::refuse(sink, &destination, &assignments, derived)?;
        let from_sequence = flags.from_sequence.map(Start::Sequence);
        Ok(Self {
            server: Server::new(&flags.connection()),
            stream: stream.to_owned(),
            durable,
            is_durable_derived: !flags.names_durable(),
            may_always_create: true,
            subjects,
            start: flags.since.map(Start::Time).or(from_sequence),
            is_backfill: false,
            may_lack_columns: false,
            assignments,
            sink: Some((sink, destination)),
            relative_path: address.relative_path(),
            format: flags.format.clone(),
            dead_letter: dead_letter_subject(flags, stream),
            admin: flags.admin.clone(),
        })
    }

    /// A pipeline that watches the durable of an application.
    pub(super) fn watcher(
        flags: &PipelineFlags,
        stream: &str,
        durable: &str,
    ) -> Result<Self, ExitCode> {
        let named = PipelineFlags {
            durable: Some(durable.to_owned()),
            ..flags.clone()
        };
        let mut assignments = named.assignments()?;
        // `--watch` has named the durable.
        assignments.retain(|assignment| assignment.path != "consumer.durable");
        Ok(Self {
            assignments,
            server: Server::new(&flags.connection()),
            stream: stream.to_owned(),
            durable: durable.to_owned(),
            is_durable_derived: false,
            may_always_create: false,
            subjects: Vec::new(),
            start: None,
            is_backfill: false,
            may_lack_columns: false,
            sink: None,
            relative_path: None,
            format: None,
            dead_letter: dead_letter_subject(flags, stream),
            admin: flags.admin.clone(),
        })
    }

    /// Notes that the stream could not be read. It can be a work queue, whose messages a derived
    /// durable must not take.
    pub(in crate::cli) const fn distrust_stream(&mut self) {
        self.may_always_create = !self.is_durable_derived;
    }

    /// Warns on standard error if `--to` probably does not mean what the user expects.
    pub(in crate::cli) fn warn_of_destination(&self) {
        if let Some(warning) = self
            .sink
            .as_ref()
            .and_then(|(_, destination)| destination.warning())
        {
            to_stderr(&format!("Warning: {warning}\n"));
        }
    }

    /// Whether `--key` has named the id of a search index's documents.
    pub(super) fn has_document_key(&self) -> bool {
        self.assignments.iter().any(document_key::is_id)
    }

    pub(super) fn durable(&self) -> &str {
        &self.durable
    }

    /// Whether `--since` means another time each time that the command is repeated.
    pub(in crate::cli) const fn has_moving_start(&self) -> bool {
        matches!(self.start, Some(Start::Time(time)) if !matches!(time, WrittenTime::Absolute(_)))
    }

    /// The changes of the environment with which the text of [`for_file`](Self::for_file) runs as
    /// the flags do. A variable gets a secret of the flags, or with `None` is removed, because it
    /// would override what `--set` has written into the file.
    pub(in crate::cli) fn variables_for_file(&self) -> Vec<(String, Option<Secret>)> {
        let mut environment = Environment::default();
        environment.flags.clone_from(&self.assignments);
        let of_setting = |Override {
                              key,
                              entry,
                              value,
                              is_secret,
                              ..
                          }| {
            let path = [Some(key), entry]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join(".");
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            (variable_of(&path), is_secret.then(|| Secret::new(text)))
        };
        let mut variables: Vec<_> = environment
            .overrides()
            .into_iter()
            .map(of_setting)
            .collect();
        let of_sink = self.sink.as_ref().and_then(|(_, to)| to.secret_variable());
        let secrets = of_sink.into_iter().chain(self.server.secret_variable());
        variables.extend(secrets.map(|(name, secret)| (name.to_owned(), Some(secret))));
        variables
    }

    /// The value that `--to` gives to a key of the sink.
    pub(in crate::cli) fn sink_value(&self, key: &str) -> Option<String> {
        let (_, destination) = self.sink.as_ref()?;
        let mut keys = destination.keys().into_iter();
        keys.find_map(|(name, value)| (name == key).then_some(value))
    }

    pub(super) fn has_secret_in_destination(&self) -> bool {
        self.sink.as_ref().is_some_and(|(_, destination)| {
            let mut settings = destination.settings().iter();
            destination.keys() != destination.keys_without_secrets()
                || settings.any(|(_, text)| text.expose().contains('@'))
        })
    }

    /// The same destination for `--to` without its password, and the variable from which the
    /// database's clients read that.
    pub(super) fn address_without_password(&self) -> Option<(String, String)> {
        let (sink, destination) = self.sink.as_ref()?;
        let mut keys = BTreeMap::from_iter(destination.keys_without_secrets());
        let url = keys.remove("url")?;
        let (other_sink, other) = Address::new(&url, keys.get("table")?).resolve().ok()?;
        let is_same = other_sink == *sink && other.identity() == destination.identity();
        is_same.then_some((url, keys.remove("password_env")?))
    }

    /// Whether the pipeline could run with the settings of these flags in place of its own.
    pub(super) fn is_valid_with(&self, flags: &PipelineFlags) -> bool {
        let assignments = self
            .sink
            .as_ref()
            .and_then(|(sink, to)| flags.assignments_for(sink, to).ok());
        assignments.is_some_and(|assignments| self.for_run().parses_with(assignments))
    }

    /// The directory, table or index. `None` if the sink has no such parts.
    pub(in crate::cli) fn own_part(&self) -> Option<String> {
        let keys = Forms::of(self.sink.as_ref()?.0).own_part_keys;
        keys.iter().find_map(|key| self.sink_value(key))
    }

    /// The configuration for this process, with the secrets of the flags.
    pub(in crate::cli) fn for_run(&self) -> Text {
        self.write(Secrets::Inline)
    }

    /// The configuration for a file, without secrets.
    pub(in crate::cli) fn for_file(&self) -> Text {
        self.write(Secrets::InVariables).with_overrides()
    }

    /// Puts the secrets of the flags into an edited text of [`for_file`](Self::for_file), since this
    /// process lacks their variables.
    pub(in crate::cli) fn with_secrets(&self, toml: &str) -> Secret {
        let inline = self.write(Secrets::Inline);
        Secret::new(
            self.write(Secrets::InVariables)
                .repeat_changes(&inline, toml),
        )
    }

    fn write(&self, secrets: Secrets) -> Text {
        let mut text = Text::new(self.assignments.clone());
        text.may_lack_columns = self.may_lack_columns;
        text.comment("A pipeline of jetsink. `jetsink settings` explains every setting.");
        self.server.write(&mut text, secrets);
        self.write_consumer(&mut text);
        text.section("dead_letter");
        text.comment("Rejected messages go here. `jetsink dlq init` creates their stream.");
        text.set("--dead-letter", "subject", self.dead_letter.as_str());
        self.write_admin(&mut text);
        // Last, so that keys which the user appends belong to the sink.
        self.write_sink(&mut text, secrets);
        text
    }

    /// What the files of a generated directory extend.
    pub(in crate::cli) fn for_shared_file(&self, dead_letter_stream: &str) -> Text {
        let mut text = Text::new(self.assignments.clone());
        text.comment("What the files of this directory share.");
        self.server.write(&mut text, Secrets::InVariables);
        text.section("dead_letter");
        text.comment("Each durable has its own subject below this one.");
        text.set("--dead-letter", "subject", self.dead_letter.as_str());
        text.set("--watch", "subject_tokens", vec!["stream", "consumer"]);
        text.set("--watch", "stream", dead_letter_stream);
        self.write_admin(&mut text);
        text.with_overrides()
    }

    fn write_admin(&self, text: &mut Text) {
        text.section("admin");
        text.comment("For `jetsink status`, the status page and metrics.");
        match &self.admin {
            Some(address) => text.set("--admin", "listen", address.as_str()),
            None => text.comment("listen = \"127.0.0.1:9464\""),
        }
    }

    fn write_consumer(&self, text: &mut Text) {
        text.section("consumer");
        text.set("--stream", "stream", self.stream.as_str());
        if self.sink.is_none() {
            text.comment(
                "The durable of an application. jetsink never changes it or pulls from it.",
            );
            text.set("--watch", "durable", self.durable.as_str());
            return text.set("--watch", "mode", "watch");
        }
        text.comment("The server keeps the position under this name. A new name starts anew.");
        text.set("--durable", "durable", self.durable.as_str());
        if self.may_always_create {
            text.set("--durable", "mode", "create_if_missing");
        }
        if !self.subjects.is_empty() {
            text.set("--subject", "filter_subjects", self.subjects.clone());
        }
        match self.start {
            Some(Start::Sequence(sequence)) => {
                text.set("--from-sequence", "deliver_policy", "start_sequence");
                text.set("--from-sequence", "start_sequence", sequence);
            }
            Some(Start::Time(time)) => {
                text.set("--since", "deliver_policy", "start_time");
                text.set("--since", "start_time", time.timestamp().rfc3339());
            }
            None => {}
        }
    }

    fn write_sink(&self, text: &mut Text, secrets: Secrets) {
        let Some((sink, destination)) = &self.sink else {
            return;
        };
        text.section("sink");
        text.set("--to", "type", *sink);
        let keys = match secrets {
            Secrets::Inline => destination.keys(),
            Secrets::InVariables => destination.keys_without_secrets(),
        };
        let values = destination.values();
        if !keys.is_empty() || !values.is_empty() {
            text.section(&format!("sink.{sink}"));
        }
        for (key, value) in keys {
            let flag = if key == "table" { "--table" } else { "--to" };
            text.set(flag, key, value);
        }
        for (key, value) in values {
            text.set("--to", key, value.clone());
        }
    }

    /// A `jetsink dlq` command for the same server, on a line of its own and ready for a shell.
    pub(in crate::cli) fn dlq_command(&self, action: &str, flags: &[(&str, String)]) -> String {
        let mut command = String::from("  ");
        for (variable, value) in self.server.dlq_variables(&self.assignments) {
            command.push_str(&format!("{variable}={} ", shell_word(&value)));
        }
        command.push_str(&format!("jetsink dlq {action}"));
        for (flag, value) in flags.iter().chain(&self.server.dlq_flags()) {
            command.push_str(&format!(" {flag} {}", shell_word(value)));
        }
        if self.server.has_secret_in_flag() {
            command.push_str("  # with NATS_URL set to the value of --server");
        }
        command + "\n"
    }
}

pub(super) fn dead_letter_subject(flags: &PipelineFlags, stream: &str) -> String {
    let usual = || format!("dlq.{}", plain_name(stream));
    flags.dead_letter.clone().unwrap_or_else(usual)
}

/// The name of a stream, fit for a table and for a token of a subject.
pub(super) fn plain_name(stream: &str) -> String {
    stream
        .to_lowercase()
        .replace(|sign: char| !sign.is_alphanumeric(), "_")
}

/// Users rely on this name across releases: another one would deliver the whole stream again.
fn durable_name(
    stream: &str,
    subjects: &[String],
    sink: &str,
    to: &Destination,
    route: &[String],
) -> String {
    let subjects = subjects.join(" ");
    let mut parts = vec![stream, &subjects, sink, to.identity()];
    parts.extend(route.iter().map(String::as_str));
    derived_durable::name(sink, &Sha256::digest(parts.join("\n")))
}
