//! The configuration that the flags stand for.

use std::collections::BTreeMap;
use std::path::Path;

use jetsink_base::secret::Secret;
use jetsink_base::text::shell_word;
use jetsink_config::draft::Unchecked;
use jetsink_config::{Assignment, ConfigError, Environment, Loaded, Override, variable_of};
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::{Address, Destination};

use super::server::{Secrets, Server};
use super::{Document, document_key};
use crate::arguments::WrittenTime;

/// Where a new durable starts, if not at the first message.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    Sequence(i64),
    Time(WrittenTime),
}

/// A pipeline as the flags describe it. It has not been checked yet.
pub struct Draft {
    pub server: Server,
    pub stream: String,
    pub durable: String,
    pub is_durable_derived: bool,
    /// Whether a missing durable is created without the daemon's checks for a first run.
    pub may_always_create: bool,
    pub subjects: Vec<String>,
    pub start: Option<Start>,
    pub is_backfill: bool,
    /// Whether the pipeline is only written, so that its columns can follow.
    pub may_lack_columns: bool,
    /// The name of the sink, and its destination. `None` for a watcher.
    pub sink: Option<(&'static str, Destination)>,
    /// The value of `--format`.
    pub format: Option<String>,
    pub dead_letter: String,
    pub admin: Option<String>,
    pub assignments: Vec<Assignment>,
}

impl Draft {
    /// Notes that the stream could not be read. It can be a work queue, whose messages a derived
    /// durable must not take.
    pub const fn distrust_stream(&mut self) {
        self.may_always_create = !self.is_durable_derived;
    }

    /// Whether `--key` has named the id of a search index's documents.
    pub fn has_document_key(&self) -> bool {
        self.assignments.iter().any(document_key::is_id)
    }

    /// Whether `--since` means another time each time that the command is repeated.
    pub const fn has_moving_start(&self) -> bool {
        matches!(self.start, Some(Start::Time(time)) if !matches!(time, WrittenTime::Absolute(_)))
    }

    /// The changes of the environment with which the file of [`for_file`](Self::for_file) runs as
    /// the flags do. A variable gets a secret of the flags, or with `None` is removed, because it
    /// would override what `--set` has written into the file.
    pub fn variables_for_file(&self) -> Vec<(String, Option<Secret>)> {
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
    pub fn sink_value(&self, key: &str) -> Option<String> {
        let (_, destination) = self.sink.as_ref()?;
        let mut keys = destination.keys().into_iter();
        keys.find_map(|(name, value)| (name == key).then_some(value))
    }

    pub fn has_secret_in_destination(&self) -> bool {
        self.sink.as_ref().is_some_and(|(_, destination)| {
            let mut settings = destination.settings().iter();
            destination.keys() != destination.keys_without_secrets()
                || settings.any(|(_, text)| text.expose().contains('@'))
        })
    }

    /// The same destination for `--to` without its password, and the variable from which the
    /// database's clients read that.
    pub fn address_without_password(&self) -> Option<(String, String)> {
        let (sink, destination) = self.sink.as_ref()?;
        let mut keys = BTreeMap::from_iter(destination.keys_without_secrets());
        let url = keys.remove("url")?;
        let (other_sink, other) =
            shorthand::resolve(&Address::new(&url, keys.get("table")?)).ok()?;
        let is_same = other_sink == *sink && other.identity() == destination.identity();
        is_same.then_some((url, keys.remove("password_env")?))
    }

    /// The directory, table or index. `None` if the sink has no such parts.
    pub fn own_part(&self) -> Option<String> {
        let keys = shorthand::forms_of(self.sink.as_ref()?.0).own_part_keys;
        keys.iter().find_map(|key| self.sink_value(key))
    }

    /// The configuration for this process, with the secrets of the flags.
    pub fn for_run(&self) -> Document {
        self.write(Secrets::Inline)
    }

    /// The configuration for a file, without secrets.
    pub fn for_file(&self) -> Document {
        self.write(Secrets::InVariables).with_overrides()
    }

    /// Checks an edited file of [`for_file`](Self::for_file) with the secrets of the flags, since this
    /// process lacks their variables.
    pub fn check_with_secrets(
        &self,
        toml: &str,
        path: &Path,
        environment: &Environment,
    ) -> Result<Loaded, ConfigError> {
        let mut file = Unchecked::parse(toml, path);
        let saved = self.write(Secrets::InVariables);
        saved.repeat_changes(&self.for_run(), &mut file);
        file.check(environment)
    }

    fn write(&self, secrets: Secrets) -> Document {
        let mut document = Document::new(self.assignments.clone());
        document.may_lack_columns = self.may_lack_columns;
        let opening = "A pipeline of jetsink. `jetsink settings` explains every setting.";
        document.section("").comment(opening);
        self.server.write(&mut document, secrets);
        self.write_consumer(&mut document);
        let letters = document.section("dead_letter");
        letters.comment("Rejected messages go here. `jetsink dlq init` creates their stream.");
        letters.set("--dead-letter", "subject", self.dead_letter.as_str());
        self.write_admin(&mut document);
        self.write_sink(&mut document, secrets);
        document
    }

    /// What the files of a generated directory extend.
    pub fn for_shared_file(&self, dead_letter_stream: &str) -> Document {
        let mut document = Document::new(self.assignments.clone());
        let opening = "What the files of this directory share.";
        document.section("").comment(opening);
        self.server.write(&mut document, Secrets::InVariables);
        let letters = document.section("dead_letter");
        letters.comment("Each durable has its own subject below this one.");
        letters.set("--dead-letter", "subject", self.dead_letter.as_str());
        letters.set("--watch", "subject_tokens", vec!["stream", "consumer"]);
        letters.set("--watch", "stream", dead_letter_stream);
        self.write_admin(&mut document);
        document.with_overrides()
    }

    fn write_admin(&self, document: &mut Document) {
        let admin = document.section("admin");
        admin.comment("For `jetsink status`, the status page and metrics.");
        match &self.admin {
            Some(address) => admin.set("--admin", "listen", address.as_str()),
            None => admin.comment("listen = \"127.0.0.1:9464\""),
        }
    }

    fn write_consumer(&self, document: &mut Document) {
        let consumer = document.section("consumer");
        consumer.set("--stream", "stream", self.stream.as_str());
        if self.sink.is_none() {
            consumer.comment(
                "The durable of an application. jetsink never changes it or pulls from it.",
            );
            consumer.set("--watch", "durable", self.durable.as_str());
            return consumer.set("--watch", "mode", "watch");
        }
        consumer.comment("The server keeps the position under this name. A new name starts anew.");
        consumer.set("--durable", "durable", self.durable.as_str());
        if self.may_always_create {
            consumer.set("--durable", "mode", "create_if_missing");
        }
        if !self.subjects.is_empty() {
            consumer.set("--subject", "filter_subjects", self.subjects.clone());
        }
        match self.start {
            Some(Start::Sequence(sequence)) => {
                consumer.set("--from-sequence", "deliver_policy", "start_sequence");
                consumer.set("--from-sequence", "start_sequence", sequence);
            }
            Some(Start::Time(time)) => {
                consumer.set("--since", "deliver_policy", "start_time");
                consumer.set("--since", "start_time", time.timestamp().rfc3339());
            }
            None => {}
        }
    }

    fn write_sink(&self, document: &mut Document, secrets: Secrets) {
        let Some((sink, destination)) = &self.sink else {
            return;
        };
        document.section("sink").set("--to", "type", *sink);
        let keys = match secrets {
            Secrets::Inline => destination.keys(),
            Secrets::InVariables => destination.keys_without_secrets(),
        };
        let section = document.sink_section(sink);
        for (key, value) in keys {
            let flag = if key == "table" { "--table" } else { "--to" };
            section.set(flag, key, value);
        }
        for (key, value) in destination.values() {
            section.set("--to", key, value.clone());
        }
    }

    /// A `jetsink dlq` command for the same server, on a line of its own and ready for a shell.
    pub fn dlq_command(&self, action: &str, flags: &[(&str, String)]) -> String {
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

/// The name of a stream, fit for a table and for a token of a subject.
pub fn plain_name(stream: &str) -> String {
    stream
        .to_lowercase()
        .replace(|sign: char| !sign.is_alphanumeric(), "_")
}
