//! Translates a configuration of nats-sinks (`theirs`) into settings for jetsink (`ours`).
//!
//! It walks through the JSON and looks each key up in [`KEYS`]. A key that cannot be translated is
//! *left out*, with a message that tells the user what to do instead.

use std::time::Duration;

use jetsink_base::secret::server_url::{self, UserInfo};
use jetsink_base::value::{duration, size};
use jetsink_config::insert;
use serde_json::Value;

use super::encryption::TranslatedEncryption;
use super::keys::{
    DEFAULTS, DISABLED_SECTIONS, KEYS, NO_EFFECT, OF_SINGLE_OBJECTS, UNCHANGED_SECTIONS,
};
use super::protections::{fill_emptied_rules, resolve_required_encryption};
use super::{JsonTable, database};

/// The way to translate one key of nats-sinks. Unless stated otherwise, the first field is the name
/// of the jetsink setting that gets the value.
pub(super) enum Equivalent {
    /// Copies the value, and converts sizes and durations to jetsink's notation.
    Is(&'static str),
    /// Copies a value unchanged that was already built from several keys.
    Combined(&'static str),
    /// Renames the value by these pairs of their name and our name. Other values are lowercased.
    Named(&'static str, &'static [(&'static str, &'static str)]),
    /// Like `Is`, but null becomes an empty string instead of leaving the setting unset.
    Text(&'static str),
    /// Copies a list. Null becomes an empty list, and a string becomes a list of one.
    List(&'static str),
    /// Translates each table in a list, such as a list of rules.
    Tables(&'static str),
    /// Copies a table of strings and escapes their braces, which jetsink would read as
    /// placeholders.
    Templates(&'static str),
    /// Copies a URL. A URL with credentials or a query is a secret, so the second setting names a
    /// file for it instead.
    Url(&'static str, &'static str),
    /// Splits server URLs into addresses and credentials.
    Servers,
    /// Points the setting to a file, named by the second field, into which the user must put the
    /// secret.
    Secret(&'static str, &'static str),
    /// jetsink has no setting, and behaves as with the value in the first field. The second field
    /// is the advice for any other value.
    Always(&'static str, &'static str),
    /// Like `Always`, with several acceptable values.
    OneOf(&'static [&'static str], &'static str),
    /// jetsink lacks the feature. The field is the advice.
    Never(&'static str),
}

/// The settings for jetsink, and a message for each key that was left out.
pub(super) struct Translation {
    pub(super) settings: JsonTable,
    pub(super) left_out: Vec<String>,
}

pub(super) fn translate(theirs: &JsonTable) -> Translation {
    translate_named(theirs, None)
}

/// Translates a configuration. If its sink is one of several in a fan-out, `sink_name` identifies
/// that sink in messages and in the names of secret files.
pub(super) fn translate_named(theirs: &JsonTable, sink_name: Option<&str>) -> Translation {
    let sink = theirs
        .get("sink")
        .and_then(|sink| sink.get("type"))
        .and_then(Value::as_str);
    let mut translator = Translator {
        sink: sink.unwrap_or_default().trim().to_lowercase(),
        sink_name: sink_name.map(str::to_owned),
        left_out: Vec::new(),
    };
    let mut settings = JsonTable::new();
    let mut effective = without_overruled(theirs.clone());
    let encryption = TranslatedEncryption::translate(theirs);
    let unmet = resolve_required_encryption(&mut effective, |subject| {
        encryption.encrypts_all_of(subject)
    });
    effective.remove("encryption");
    if let Some(Value::Object(sink)) = effective.get_mut("sink") {
        combine_keys(sink);
        if translator.sink == "mysql" {
            database::combine_keys(sink);
        }
    }
    translator.table("", &effective, &mut settings);
    if !encryption.tables.is_empty() {
        fill_emptied_rules(theirs, &mut settings);
        insert(&mut settings, "encryption.rules", encryption.tables.into());
    }
    translator.left_out.extend(encryption.left_out);
    translator.left_out.extend(unmet);
    Translation {
        settings,
        left_out: translator.left_out,
    }
}

/// Resolves the keys of a sink that depend on each other.
fn combine_keys(sink: &mut JsonTable) {
    if let Some(Value::String(bucket)) = sink.get("bucket").cloned() {
        let prefix = sink.remove("prefix");
        let directory = prefix
            .as_ref()
            .and_then(Value::as_str)
            .map(|prefix| format!("/{prefix}"));
        sink.insert(
            "bucket".into(),
            format!("s3://{bucket}{}", directory.unwrap_or_default()).into(),
        );
    }
    // A bare payload has none of the fields that these keys include.
    if sink
        .get("body_format")
        .is_some_and(|format| format == "payload")
    {
        sink.retain(|key, _| !key.starts_with("include_"));
    }
}

/// Two settings have a newer and an older key. Removes the key that nats-sinks ignores.
fn without_overruled(mut theirs: JsonTable) -> JsonTable {
    for (newer, older) in [
        (
            ("consumer_management", "filter_subjects"),
            ("nats", "subject"),
        ),
        (("nats", "urls"), ("nats", "url")),
    ] {
        let value = theirs.get(newer.0).and_then(|table| table.get(newer.1));
        let newer_is_set = value
            .and_then(Value::as_array)
            .is_some_and(|list| !list.is_empty());
        let (table, key) = if newer_is_set { older } else { newer };
        theirs
            .get_mut(table)
            .and_then(Value::as_object_mut)
            .and_then(|table| table.remove(key));
    }
    theirs
}

struct Translator {
    /// The type of the sink, which decides what the keys of `sink` mean.
    sink: String,
    sink_name: Option<String>,
    left_out: Vec<String>,
}

impl Translator {
    /// Translates every key of the table at the path `at`, including the defaults that it omits.
    fn table(&mut self, at: &str, theirs: &JsonTable, ours: &mut JsonTable) {
        let join = |name: &str| {
            if at.is_empty() {
                name.to_owned()
            } else {
                format!("{at}.{name}")
            }
        };
        // A rule that is off only exempts its subject.
        let is_off = theirs.get("enabled") == Some(&Value::Bool(false));
        let path = self.path(at);
        for (_, name, value) in DEFAULTS.iter().filter(|(table, ..)| *table == path) {
            if !theirs.contains_key(*name) && !is_off {
                self.key(&join(name), &json(value), ours);
            }
        }
        for (name, value) in theirs {
            if !is_off || ["enabled", "subject"].contains(&name.as_str()) {
                self.key(&join(name), value, ours);
            }
        }
    }

    /// Translates one key, given by its full path, into `ours`, or reports it as left out.
    fn key(&mut self, key: &str, value: &Value, ours: &mut JsonTable) {
        let path = self.path(key);
        let is_section = value.is_object() || value.is_null();
        let is_off = is_section && matches!(value.get("enabled"), None | Some(Value::Bool(false)));
        if let Some((_, instead)) = DISABLED_SECTIONS
            .iter()
            .find(|(section, _)| is_off && *section == path)
        {
            instead
                .iter()
                .for_each(|(key, value)| insert(ours, key, json(value)));
            return;
        }
        if [NO_EFFECT, OF_SINGLE_OBJECTS]
            .iter()
            .flat_map(|keys| keys.split_whitespace())
            .any(|known| known == path)
        {
            return;
        }
        let mut known = KEYS.iter().filter(|(known, _)| *known == path).peekable();
        if known.peek().is_some() {
            known.for_each(|(_, equivalent)| self.translate(equivalent, key, value, ours));
        } else if key == "sink"
            && !KEYS
                .iter()
                .any(|(known, _)| *known == format!("{path}.type"))
        {
            self.leave_out(
                key,
                "its type is not a sink of nats-sinks 0.4.3; for a plug-in see docs/guides/writing-a-sink.md",
            );
        } else if let Value::Object(table) = value {
            self.table(key, table, ours);
        } else if UNCHANGED_SECTIONS
            .iter()
            .any(|table| path.starts_with(table))
        {
            // Within a list of tables, `ours` is one of the tables, so the key is relative to it.
            let our_key = path.rsplit_once("[].").map_or(&*path, |(_, name)| name);
            if !value.is_null() {
                insert(ours, our_key, in_our_form(key, value));
            }
        } else {
            self.leave_out(key, "nats-sinks 0.4.3 does not have this key");
        }
    }

    /// Returns the key in the notation of [`KEYS`]: `rules[0].key` becomes `rules[].key`, and
    /// `sink.path` becomes `sink.file.path` for a file sink.
    fn path(&self, key: &str) -> String {
        let is_digit = |sign: char| sign.is_ascii_digit();
        let path = key
            .split_inclusive('[')
            .map(|part| part.trim_start_matches(is_digit))
            .collect::<String>();
        match path
            .strip_prefix("sink")
            .filter(|rest| rest.is_empty() || rest.starts_with('.'))
        {
            Some(rest) => format!("sink.{}{rest}", self.sink),
            None => path,
        }
    }

    fn translate(
        &mut self,
        equivalent: &Equivalent,
        key: &str,
        value: &Value,
        ours: &mut JsonTable,
    ) {
        match (equivalent, value) {
            (Equivalent::Text(our_key), Value::Null) => insert(ours, our_key, "".into()),
            (Equivalent::List(our_key), Value::Null) => insert(ours, our_key, json("[]")),
            (_, Value::Null) => {}
            (Equivalent::Never(_) | Equivalent::Secret(..), _)
                if [json("{}"), json("[]")].contains(value) => {}
            (Equivalent::List(our_key), Value::String(_)) => {
                insert(ours, our_key, vec![value.clone()].into())
            }
            (
                Equivalent::Is(our_key) | Equivalent::Text(our_key) | Equivalent::List(our_key),
                _,
            ) => insert(ours, our_key, in_our_form(key, value)),
            (Equivalent::Named(our_key, names), _) => {
                let text = value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned);
                let name = names
                    .iter()
                    .find(|(theirs, _)| theirs.eq_ignore_ascii_case(&text));
                let name = name.map_or_else(|| text.to_lowercase(), |(_, name)| (*name).to_owned());
                insert(ours, our_key, name.into());
            }
            (Equivalent::Tables(our_key), _) => self.tables(our_key, key, value, ours),
            (Equivalent::Templates(our_key), _) => {
                let escaped = value.to_string().replace('{', "{{").replace('}', "}}");
                // Undo the doubling of the JSON object's own outer braces.
                let table = escaped
                    .strip_prefix('{')
                    .and_then(|text| text.strip_suffix('}'));
                insert(ours, our_key, json(table.unwrap_or_default()));
            }
            (Equivalent::Url(_, in_file), Value::String(url)) if url.contains(['@', '?']) => {
                self.secret(in_file, "sink-url", key, ours);
            }
            (Equivalent::Url(our_key, _), Value::String(url)) => {
                // Here braces would be a template.
                insert(
                    ours,
                    our_key,
                    url.replace('{', "%7B").replace('}', "%7D").into(),
                );
            }
            (Equivalent::Url(our_key, _) | Equivalent::Combined(our_key), _) => {
                insert(ours, our_key, value.clone())
            }
            (Equivalent::Servers, _) => self.servers(key, value, ours),
            (Equivalent::Secret(our_key, file), _) => self.secret(our_key, file, key, ours),
            (Equivalent::Always(same, _), _) if *value == json(same) => {}
            (Equivalent::OneOf(same, _), Value::String(text)) if same.contains(&text.as_str()) => {}
            (
                Equivalent::Always(_, remedy)
                | Equivalent::OneOf(_, remedy)
                | Equivalent::Never(remedy),
                _,
            ) => self.leave_out(key, remedy),
        }
    }

    /// Translates a list of tables and appends them to `our_key`, which another key may have begun.
    fn tables(&mut self, our_key: &str, key: &str, theirs: &Value, ours: &mut JsonTable) {
        let pointer = format!("/{}", our_key.replace('.', "/"));
        let list = Value::Object(ours.clone())
            .pointer(&pointer)
            .and_then(Value::as_array)
            .cloned();
        let mut list = list.unwrap_or_default();
        for (index, theirs) in theirs.as_array().into_iter().flatten().enumerate() {
            let mut table = JsonTable::new();
            if let Value::Object(theirs) = theirs {
                self.table(&format!("{key}[{index}]"), theirs, &mut table);
            }
            list.push(table.into());
        }
        insert(ours, our_key, list.into());
    }

    fn servers(&mut self, key: &str, value: &Value, ours: &mut JsonTable) {
        let urls = value
            .as_array()
            .map_or_else(|| vec![value], |urls| urls.iter().collect());
        let mut servers = Vec::new();
        for url in urls {
            match server_url::parse(url.as_str().unwrap_or_default()) {
                Err(error) => {
                    self.leave_out(key, &format!("{error}: add the server to nats.servers"))
                }
                Ok(server) => {
                    servers.push(Value::String(server.address));
                    match server.user_info {
                        None => {}
                        Some(UserInfo::Token(_)) => {
                            self.secret("nats.token_file", "nats-token", key, ours)
                        }
                        Some(UserInfo::UserPassword(user, _)) => {
                            insert(ours, "nats.user", user.into());
                            self.secret("nats.password_file", "nats-password", key, ours);
                        }
                    }
                }
            }
        }
        insert(ours, "nats.servers", servers.into());
    }

    /// Sets `our_key` to the path of a secret file, and asks the user to write that file. The
    /// secret itself is never copied or printed.
    fn secret(&mut self, our_key: &str, file: &str, key: &str, ours: &mut JsonTable) {
        // Each rule and each sink has a secret of its own.
        let rule_index = key.split(['[', ']']).nth(1);
        let owner = rule_index.or_else(|| self.within_named_sink(key).map(|(name, _)| name));
        let suffix = owner.map(|owner| format!("-{owner}")).unwrap_or_default();
        let file = format!("/run/secrets/{file}{suffix}");
        self.leave_out(key, &format!("write the secret into the file {file}"));
        insert(ours, our_key, file.into());
    }

    /// If the key belongs to a sink of a fan-out, returns the sink's name and the key after `sink`.
    fn within_named_sink<'key>(&self, key: &'key str) -> Option<(&str, &'key str)> {
        Some((self.sink_name.as_deref()?, key.strip_prefix("sink")?))
    }

    fn leave_out(&mut self, key: &str, remedy: &str) {
        let line = match self.within_named_sink(key) {
            Some((name, rest)) => format!("sinks.{name}{rest}: {remedy}"),
            None => format!("{key}: {remedy}"),
        };
        if !self.left_out.contains(&line) {
            self.left_out.push(line);
        }
    }
}

/// Converts a value to jetsink's notation. A number gets the unit with which its key ends, such as
/// `_ms` or `_bytes`.
fn in_our_form(key: &str, value: &Value) -> Value {
    let per_second = if key.ends_with("_ms") { 1000.0 } else { 1.0 };
    match value {
        Value::Array(members) => members
            .iter()
            .map(|member| in_our_form(key, member))
            .collect(),
        Value::Object(_) => value.to_string().into(),
        Value::Number(number) if key.ends_with("_bytes") => number
            .as_u64()
            .map_or_else(|| value.clone(), |bytes| size::format(bytes).into()),
        Value::Number(number) if key.ends_with("_seconds") || key.ends_with("_ms") => {
            let seconds = number
                .as_f64()
                .map(|number| Duration::try_from_secs_f64(number / per_second));
            seconds
                .and_then(Result::ok)
                .map_or_else(|| value.clone(), |span| duration::format(span).into())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

/// Parses the text as JSON, or takes it as a string if that fails.
fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}
