//! The values in effect, and where each comes from. jetsink shows no secret: no password in a URL, and no text that can be a
//! secret which somebody wrote in place of its file or variable.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use jetsink_base::secret::{
    REDACTED, Secret, SecretSource, kind_of, names_credential, server_url, without_credentials,
    written_credentials,
};
use jetsink_base::value::{Form, Url};
use serde_json::{Map, Value, json};

use super::Assignment;
use super::defaults::Fitted;
use super::keys::{self, Kind, Table};
use super::problem::Place;
use super::settings::Sections;
use super::written::{Written, insert};

/// Every key with its value and origin. In sinks that are not chosen, only the keys that the user has set have a value.
#[derive(Clone, Debug, PartialEq)]
pub struct Effective {
    /// Shared, because a daemon keeps several copies of each pipeline's configuration.
    entries: Arc<[Entry]>,
    /// The whole value of each key of which `entries` hides a part, such as the path of a URL.
    hidden: Arc<BTreeMap<String, Secret>>,
    /// The text of a configuration that came from a pipe or has no file, for a reload.
    pub(super) piped_text: Option<Secret>,
    /// The settings of flags, for a reload.
    pub(super) flags: Vec<Assignment>,
}

/// One key.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The path of the key, `delivery.batch_size` for instance.
    pub path: String,
    /// The value of the key; `None` = not set.
    pub value: Option<Value>,
    /// Where the value comes from.
    pub origin: Origin,
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The value is written in the file or in an environment variable.
    Written(Place),
    /// The value is the default.
    Default,
    /// The value is the default that the sink of this name declares.
    Sink(&'static str),
    /// jetsink reads the value from this context of the nats command at start.
    Context(String),
    /// The default has given way to the value of this key.
    Fitted(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Written(place) => place.fmt(formatter),
            Self::Default => formatter.write_str("default"),
            Self::Sink(name) => write!(formatter, "default of the {name} sink"),
            Self::Context(name) => write!(formatter, "nats context {name}"),
            Self::Fitted(key) => write!(formatter, "default, fitted to {key}"),
        }
    }
}

/// Keys whose values come from a context of the nats command.
const CONTEXT_KEYS: [&str; 4] = [
    "nats.servers",
    "nats.tls.ca_file",
    "nats.tls.certificate_file",
    "nats.tls.key_file",
];

/// Keys that choose a guarantee by being written, whatever their value: `order` overrides how keys
/// and destinations are ordered, and `max_attempts` ends the wait of a failing message sooner. The
/// TOML has their defaults as comments, so that it behaves the same if it is used as a file.
const KEYS_THAT_CHOOSE_A_GUARANTEE: [&str; 2] = ["delivery.max_attempts", "delivery.order"];

impl Effective {
    /// `sink_defaults`: the defaults that the chosen sink declares.
    pub(super) fn new(
        written: &Written,
        sink_defaults: &Value,
        table: &Table,
        sections: &Sections,
    ) -> Self {
        let tree = Value::Object(written.tree.clone());
        let sink = sections.sink.name();
        let of_another_sink = |path: &str| {
            let rest = path
                .strip_prefix("sink.")
                .and_then(|rest| rest.split_once('.'));
            rest.is_some_and(|(name, _)| name != sink)
        };
        let no_dead_letters = sections.dead_letter.letters.subject.is_empty();
        // Defaults of a section that is off would look as if they were in effect.
        let in_use = |path: &str| {
            !(of_another_sink(path) || no_dead_letters && path.starts_with("dead_letter."))
        };
        let mut hidden = BTreeMap::new();
        let entries = keys::leaves(table).into_iter().map(|(path, key)| {
            let (whole, origin) = match (written.places.get(&path), &sections.nats.context) {
                (Some(place), _) => (find(&tree, &path), Origin::Written(place.clone())),
                (None, Some(name)) if CONTEXT_KEYS.contains(&path.as_str()) => {
                    (None, Origin::Context(name.clone()))
                }
                (None, _) => match find(sink_defaults, &path) {
                    Some(value) => (Some(value), Origin::Sink(sink)),
                    None => (
                        key.default.as_ref().filter(|_| in_use(&path)),
                        Origin::Default,
                    ),
                },
            };
            let mut value = whole.map(|whole| redacted(whole, &key.kind));
            if let Some(Value::Object(headers)) =
                value.as_mut().filter(|_| keys::is_header_map(&path))
            {
                redact_headers(headers, &path, written);
            }
            if let Some(Value::String(text)) = value.as_mut().filter(|_| path.ends_with(".wrapper"))
            {
                *text = shown(text, Form::BodyExpression);
            }
            if let Some(whole) = whole.filter(|whole| value.as_ref() != Some(whole)) {
                hidden.insert(path.clone(), Secret::new(whole.to_string()));
            }
            Entry {
                path,
                value,
                origin,
            }
        });
        let entries = entries.collect();
        Self {
            entries,
            hidden: Arc::new(hidden),
            piped_text: None,
            flags: Vec::new(),
        }
    }

    /// The same with the defaults that have given way.
    pub(super) fn with_fitted(mut self, fitted: Vec<Fitted>) -> Self {
        for Fitted { key, to, value } in fitted {
            if let Some(entry) = Arc::make_mut(&mut self.entries)
                .iter_mut()
                .find(|entry| entry.path == key)
            {
                entry.value = Some(value);
                entry.origin = Origin::Fitted(to);
            }
        }
        self
    }

    /// Forgets the keys that have no value, most of which belong to other sinks.
    pub(super) fn forget_unset_keys(&mut self) {
        let is_set = |entry: &&Entry| entry.value.is_some() || entry.origin != Origin::Default;
        self.entries = self.entries.iter().filter(is_set).cloned().collect();
    }

    /// Every key, sorted.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The keys whose values differ. A secret that is written in the file counts as equal to another one.
    #[must_use]
    pub(crate) fn changed(&self, other: &Self) -> Vec<String> {
        let differs = |one: &Self, other: &Self| {
            let value_of = |path| {
                other
                    .entries
                    .iter()
                    .find(|entry| entry.path == path)?
                    .value
                    .clone()
            };
            let entries = one
                .entries
                .iter()
                .filter(|entry| entry.value != value_of(entry.path.as_str()));
            entries
                .map(|entry| entry.path.clone())
                .collect::<BTreeSet<_>>()
        };
        differs(self, other)
            .union(&differs(other, self))
            .cloned()
            .collect()
    }

    /// As [`changed`](Self::changed), and also the keys that differ only in what is not shown.
    pub fn changed_with_secrets(&self, other: &Self) -> Vec<String> {
        let secrets = self.hidden.iter();
        let secrets = secrets
            .filter(|(key, value)| other.hidden.get(*key).is_some_and(|other| other != *value));
        let mut keys = BTreeSet::from_iter(self.changed(other));
        keys.extend(secrets.map(|(key, _)| key.clone()));
        keys.into_iter().collect()
    }

    /// As TOML, each value with its origin as a comment. Keys without a value are comments, and so are tables without a
    /// value: an empty `[dead_letter]` is not valid.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut text = String::new();
        let mut current = None;
        for entry in self.by_table() {
            let (table, name) = entry.path.rsplit_once('.').unwrap_or(("", &entry.path));
            if current != Some(table) {
                let gap = if text.is_empty() { "" } else { "\n" };
                let comment = if self.has_value_in(table) { "" } else { "# " };
                text.push_str(&format!("{gap}{comment}[{table}]\n"));
                current = Some(table);
            }
            let line = entry
                .value
                .as_ref()
                .and_then(|value| toml_text(value, &entry.origin))
                .map_or_else(
                    || match &entry.origin {
                        Origin::Context(_) => format!("# {name}: {}\n", entry.origin),
                        Origin::Default
                        | Origin::Sink(_)
                        | Origin::Fitted(_)
                        | Origin::Written(_) => {
                            format!("# {name}: not set\n")
                        }
                    },
                    |value| format!("{name} = {value}\n"),
                );
            let is_default = matches!(entry.origin, Origin::Default | Origin::Sink(_));
            if is_default && KEYS_THAT_CHOOSE_A_GUARANTEE.contains(&entry.path.as_str()) {
                text.push_str("# ");
            }
            text.push_str(&line);
        }
        text
    }

    /// As JSON: `{"delivery": {"batch_size": {"value": 500, "origin": "default"}}}`; keys without a value have the value
    /// null.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut root = Map::new();
        for entry in self.entries() {
            insert(
                &mut root,
                &entry.path,
                json!({ "value": entry.value, "origin": entry.origin.to_string() }),
            );
        }
        Value::Object(root)
    }

    /// The values as a file would have them.
    pub(super) fn values(&self) -> Map<String, Value> {
        let mut root = Map::new();
        for Entry { path, value, .. } in self.entries() {
            if let Some(value) = value {
                insert(&mut root, path, value.clone());
            }
        }
        root
    }

    fn has_value_in(&self, table: &str) -> bool {
        let is_within = |entry: &Entry| {
            entry
                .path
                .strip_prefix(table)
                .is_some_and(|rest| rest.starts_with('.'))
        };
        self.entries
            .iter()
            .any(|entry| entry.value.is_some() && is_within(entry))
    }

    /// In the order of TOML: the keys of a table before the tables in it.
    fn by_table(&self) -> Vec<&Entry> {
        let mut entries: Vec<&Entry> = self.entries.iter().collect();
        entries.sort_by_key(|entry| entry.path.rsplit_once('.').map_or("", |(table, _)| table));
        entries
    }
}

/// The value and its origin; a list of tables has a line for each table.
fn toml_text(value: &Value, origin: &Origin) -> Option<String> {
    let text = |value: &Value| {
        toml::Value::try_from(value)
            .ok()
            .map(|value| value.to_string())
    };
    match value.as_array() {
        Some(tables) if tables.iter().any(Value::is_object) => {
            let lines = tables
                .iter()
                .map(|table| Some(format!("    {},\n", text(table)?)));
            Some(format!(
                "[  # {origin}\n{}]",
                lines.collect::<Option<String>>()?
            ))
        }
        Some(_) | None => Some(format!("{}  # {origin}", text(value)?)),
    }
}

/// A value in the form that jetsink shows. The tables of a list get their defaults.
pub(super) fn redacted(value: &Value, kind: &Kind) -> Value {
    match (kind.of_value(value), value) {
        (Kind::List(member), Value::Array(values)) => {
            values.iter().map(|value| redacted(value, member)).collect()
        }
        (Kind::Table(table), Value::Object(values)) => {
            let keys = table.iter().filter_map(|(name, key)| {
                let value = values.get(name).or(key.default.as_ref())?;
                Some((name.clone(), redacted(value, &key.kind)))
            });
            keys.collect()
        }
        (Kind::Map(member), Value::Object(values)) => {
            // Headers and parameters of requests. Other tables, such as columns, hold no secrets.
            let is_free_text = matches!(**member, Kind::Text(Form::Template | Form::Line));
            let shown = |name: &str, value| {
                if is_free_text && is_secret_entry(name) {
                    REDACTED.into()
                } else {
                    redacted(value, member)
                }
            };
            values
                .iter()
                .map(|(name, value)| (name.clone(), shown(name, value)))
                .collect()
        }
        (Kind::Text(form), Value::String(text)) => shown(text, *form).into(),
        // Only the program with the custom sink knows which of its values are secrets.
        (Kind::Anything, _) => REDACTED.into(),
        _ => value.clone(),
    }
}

/// Whether a header, a parameter or a variable of this name can have a secret as its value.
pub(super) fn is_secret_entry(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    names_credential(name)
        || ["_pwd", "_pass", "passwd", "assertion"]
            .iter()
            .any(|ending| lower.ends_with(ending))
}

/// A header can carry a key whatever its name: if a variable or a flag sets it, or if it has a
/// long word.
fn redact_headers(headers: &mut Map<String, Value>, path: &str, written: &Written) {
    const KEY_LENGTH: usize = 16;
    for (name, value) in headers {
        let place = written.places.get(&keys::join(path, name));
        let is_given = matches!(place, Some(Place::Environment(_) | Place::Flag(_)));
        let text = value.as_str().unwrap_or_default();
        let mut words = text.split(|sign: char| !sign.is_ascii_alphanumeric());
        if is_given || words.any(|word| word.len() >= KEY_LENGTH) {
            *value = REDACTED.into();
        }
    }
}

fn shown(text: &str, form: Form) -> String {
    let place = if form == Form::FilePath {
        SecretSource::File(text.into())
    } else if form == Form::VariableName {
        SecretSource::Environment(text.into())
    } else if form == Form::CredentialName {
        SecretSource::Credential(text.into())
    } else if form == Form::Server {
        return server_url::redact(text);
    } else if form == Form::SecretText {
        return REDACTED.into();
    } else if form == Form::Url {
        return Url::from(text.to_owned()).to_string();
    } else if form == Form::BodyExpression {
        return without_credentials(text, &written_credentials(text));
    } else {
        return text.to_owned();
    };
    let is_name = form == Form::VariableName && names_a_secret(text);
    place
        .name()
        .unwrap_or_else(|| if is_name { text } else { REDACTED }.into())
}

/// Whether a text says what it holds, as `pw` and `PGPASSWORD` do. It is a name then, also on a machine without that variable.
fn names_a_secret(text: &str) -> bool {
    const ENDINGS: [&str; 11] = [
        "pw",
        "pass",
        "password",
        "secret",
        "token",
        "key",
        "seed",
        "creds",
        "credentials",
        "headers",
        "url",
    ];
    let lower = text.to_ascii_lowercase();
    let is_plain = text
        .chars()
        .all(|sign| sign.is_ascii_alphanumeric() || "_-./".contains(sign));
    let last_word = lower
        .rsplit(['_', '-', '.', '/'])
        .next()
        .unwrap_or_default();
    // A password such as `supersecret` has one of these endings too.
    let has_ending = match (text == lower, text == text.to_ascii_uppercase()) {
        (true, _) => ENDINGS.contains(&last_word),
        (false, is_upper_case) => {
            is_upper_case && ENDINGS.iter().any(|ending| lower.ends_with(ending))
        }
    };
    is_plain && has_ending && kind_of(text).is_none()
}

fn find<'tree>(tree: &'tree Value, path: &str) -> Option<&'tree Value> {
    path.split('.').try_fold(tree, |tree, name| tree.get(name))
}
