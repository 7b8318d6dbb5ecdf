//! Settings of a sink that cannot mean what was typed, and the values from which a sink makes its keys.

use super::exec::shell_syntax::{ShellSyntax, WrittenIn};
use super::{SinkTable, SinkType};
use crate::message::expression::{Operand, RowExpression};
use crate::message::record::{Template, has_path_in_braces};

/// A text that the sink would take literally. It quotes nothing, since the text can have a secret.
#[derive(Debug)]
pub(crate) struct Misreading {
    pub(crate) seen: String,
    pub(crate) remedy: String,
    pub(crate) corrects: Corrected,
}

/// What a correction changes of the things that a durable records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Corrected {
    /// The address, apart from its URL.
    Address,
    Url,
    /// One of the [decisive settings](SinkTable::decisive_settings).
    #[cfg_attr(
        not(feature = "kafka"),
        expect(dead_code, reason = "only that sink has such a template")
    )]
    Setting(String),
}

/// A value of the message that says which record the message replaces, or where it goes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyValue {
    /// The whole path of the setting that reads the value.
    pub(crate) setting: String,
    /// As a mask would name it.
    pub(crate) path: String,
}

impl SinkTable {
    pub(crate) fn misreadings(&self, written_in: WrittenIn) -> Vec<Misreading> {
        let mut found = Vec::from_iter(self.misread_command(written_in));
        found.extend(self.misread_table());
        #[cfg(feature = "http")]
        if self.is(SinkType::http)
            && let Some((cause, remedy)) = self.http.literal_field_in_url()
        {
            found.push(Misreading {
                seen: format!(
                    "sink.http.url has braces that name a field, but they would be sent as text because the URL {cause}"
                ),
                remedy,
                corrects: Corrected::Url,
            });
        }
        for (key, template, corrects) in self.templates_for_brokers() {
            found.extend(template.has_literal_path().then(|| Misreading {
                seen: format!(
                    "{} has double braces around a field, so no value would be filled in",
                    self.setting(key)
                ),
                remedy: "write single braces, as in {subject}".to_owned(),
                corrects,
            }));
        }
        found
    }

    /// The values in the sink's key, id, URL, topic or subject.
    pub(crate) fn key_values(&self) -> Vec<KeyValue> {
        let mut paths = self.paths_of_key_columns();
        for (key, template, _) in self.templates_for_brokers() {
            paths.extend(template.paths().map(|path| (key.into(), path.to_string())));
        }
        #[cfg(feature = "http")]
        if self.is(SinkType::http)
            && let Some(url) = self.http.url_of_messages()
        {
            paths.extend(url.paths().map(|path| ("url".into(), path.to_string())));
        }
        #[cfg(feature = "elasticsearch")]
        if self.is(SinkType::elasticsearch)
            && let Some(id) = &self.elasticsearch.id
        {
            paths.extend(id.paths().map(|path| ("id".into(), path.to_string())));
        }
        let value = |(key, path): (String, String)| KeyValue {
            setting: self.setting(&key),
            path,
        };
        paths.into_iter().map(value).collect()
    }

    fn setting(&self, key: &str) -> String {
        format!("sink.{}.{key}", self.name())
    }

    /// The arguments of a plug-in can be its own templates.
    fn misread_command(&self, written_in: WrittenIn) -> Option<Misreading> {
        if !(self.is(SinkType::exec) && self.exec.each_message) {
            return None;
        }
        let syntax = ShellSyntax::find(&self.exec.command, written_in)?;
        Some(Misreading {
            seen: format!("the command {}", syntax.problem()),
            remedy: syntax.remedy(written_in),
            corrects: Corrected::Address,
        })
    }

    fn misread_table(&self) -> Option<Misreading> {
        let outline = self.chosen().table_outline()?;
        let is_plain_name = outline.names_sql_table && !outline.has_several_tables;
        let name = self.sql_sink()?.table_name();
        (is_plain_name && has_path_in_braces(&name)).then(|| Misreading {
            seen: format!(
                "{} has braces around a field, which would be part of the name of one table",
                self.setting("table")
            ),
            remedy: format!(
                "write the name itself, or list the possible names in {}. For a pipeline for each subject, use \
                 jetsink init --table '*'",
                self.setting("tables")
            ),
            corrects: Corrected::Address,
        })
    }

    /// The subject, topic or key, each with the name of its setting. Kafka allows no braces in a topic.
    fn templates_for_brokers(&self) -> Vec<(&'static str, &Template, Corrected)> {
        let mut templates = Vec::new();
        if self.is(SinkType::nats) {
            templates.push(("subject", &self.nats.subject, Corrected::Address));
        }
        #[cfg(feature = "mqtt")]
        if self.is(SinkType::mqtt)
            && let Some(topic) = &self.mqtt.topic
        {
            templates.push(("topic", topic, Corrected::Address));
        }
        #[cfg(feature = "kafka")]
        if self.is(SinkType::kafka)
            && let Some(key) = &self.kafka.key
        {
            templates.push(("key", key, Corrected::Setting(format!("key = {key}"))));
        }
        templates
    }

    fn paths_of_key_columns(&self) -> Vec<(String, String)> {
        let outline = self.chosen().table_outline().unwrap_or_default();
        let array = outline.rows.as_ref().and_then(RowExpression::as_path);
        let mut paths = Vec::new();
        for (name, value) in &outline.values {
            if !outline.key.contains(name) && !outline.merge_key.contains(name) {
                continue;
            }
            for read in value.outline().reads {
                let text = read.operand.to_string();
                let path = match read.operand {
                    Operand::Message(_) => Some(text),
                    Operand::Item(item) if item.is_index() => None,
                    Operand::Item(_) => {
                        array.map(|array| text.replacen("item", &format!("{array}[*]"), 1))
                    }
                };
                paths.extend(path.map(|path| (format!("columns.{name}"), path)));
            }
        }
        paths
    }
}
