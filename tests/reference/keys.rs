//! Reads the JSON Schema into sections and keys, in the order in which the documents list them.

use serde_json::Value;

use crate::refused;

/// The schema sorts its properties by name. A section that is not listed here comes last.
const SECTION_ORDER: &[&str] = &[
    "nats",
    "consumer",
    "delivery",
    "dead_letter",
    "message_metadata",
    "security_labels",
    "message_authenticity",
    "size_policy",
    "pre_sink_policy",
    "transform",
    "admin",
    "logging",
];

/// The endings of the three keys that name the source of one secret.
pub(crate) const SECRET_SUFFIXES: [&str; 3] = ["_file", "_env", "_credential"];

/// Every key of the configuration.
pub(crate) struct Configuration {
    /// The top-level sections. `sink` is the last, and has only the keys that are not a sink.
    pub(crate) sections: Vec<Key>,
    /// The tables in `sink`, the default sink first.
    pub(crate) sinks: Vec<Key>,
}

impl Configuration {
    /// The keys that the documents list.
    pub(crate) fn from_schema(schema: &Value) -> Self {
        let mut configuration = Self::with_refused_keys(schema);
        for sink in &mut configuration.sinks {
            refused::remove_from(sink);
        }
        configuration
    }

    /// All keys of the schema, including those that a sink always refuses.
    pub(crate) fn with_refused_keys(schema: &Value) -> Self {
        let mut sections = keys_of(schema);
        // The prose of the page describes `extends`, the only key outside a section.
        sections.retain(|section| section.is_section() && section.name != "sink");
        sections.sort_by_key(|section| {
            let position = SECTION_ORDER.iter().position(|name| *name == section.name);
            position.unwrap_or(usize::MAX)
        });

        let sink_schema = &schema["properties"]["sink"];
        let default_sink = &sink_schema["properties"]["type"]["default"];
        let (mut sinks, other_keys): (Vec<_>, Vec<_>) =
            keys_of(sink_schema).into_iter().partition(Key::is_section);
        sinks.sort_by_key(|sink| *default_sink != sink.name);
        sections.push(Key {
            kind: Kind::Table(other_keys),
            ..Key::from_schema("sink", sink_schema)
        });
        Self { sections, sinks }
    }

    /// The sinks that have exactly this key, if it is optional and there are several.
    pub(crate) fn sinks_sharing(&self, key: &Key) -> Option<Vec<&str>> {
        let names: Vec<_> = self
            .sinks
            .iter()
            .filter(|sink| sink.kind.keys().contains(key))
            .map(|sink| sink.name.as_str())
            .collect();
        (names.len() > 1 && !key.is_required).then_some(names)
    }
}

/// A key or a table.
#[derive(PartialEq)]
pub(crate) struct Key {
    /// For a secret, the name without the suffix.
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The doc comment on one line, without the example.
    pub(crate) description: String,
    pub(crate) is_required: bool,
    /// A TOML value.
    pub(crate) default: Option<String>,
    /// A TOML value.
    pub(crate) example: Option<String>,
}

impl Key {
    fn from_schema(name: &str, schema: &Value) -> Self {
        let text = schema["description"]
            .as_str()
            .unwrap_or_else(|| panic!("the key {name} has no doc comment"));
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let (description, example) = match text.rsplit_once(" Example: `") {
            Some((description, rest)) => {
                let example = rest
                    .strip_suffix("`.")
                    .unwrap_or_else(|| panic!("the example of {name} must end its doc comment"));
                (description, Some(example.to_owned()))
            }
            None => (text.as_str(), None),
        };
        Self {
            name: name.to_owned(),
            kind: Kind::from_schema(schema),
            description: description.replace(" Required.", ""),
            is_required: description.contains(". Required"),
            default: schema.get("default").map(toml_value),
            example,
        }
    }

    /// One entry for the three keys of a secret, from the schema of the first.
    fn secret(name: &str, file_schema: &Value) -> Self {
        let file_key = Self::from_schema(name, file_schema);
        let content = file_key.description.trim_start_matches("File that holds ");
        let mut letters = content.chars();
        let initial = letters.next().unwrap_or_default().to_uppercase();
        Self {
            kind: Kind::Secret,
            description: initial.chain(letters).collect(),
            ..file_key
        }
    }

    fn group(&self) -> Group {
        if self.is_section() {
            Group::Section
        } else if self.name == "subject" {
            Group::Subject
        } else if self.is_required || self.name == "enabled" {
            Group::Essential
        } else if self.kind == Kind::Secret {
            Group::Secret
        } else if matches!(&self.kind, Kind::String(Some(format)) if format == "jetsink-file") {
            Group::TlsFile
        } else {
            Group::Other
        }
    }

    /// Whether TOML writes it with a header, `[name]` or `[[name]]`.
    pub(crate) fn is_section(&self) -> bool {
        matches!(self.kind, Kind::Table(_) | Kind::Tables(_))
    }
}

/// Keeps related keys together, since the schema does not have the order of the struct's fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// A rule begins with the subjects to which it applies.
    Subject,
    Essential,
    Other,
    Secret,
    TlsFile,
    /// Last, because in TOML a header ends the table before it.
    Section,
}

/// What a key takes.
#[derive(PartialEq)]
pub(crate) enum Kind {
    /// A string, with the `format` of the schema if it has one.
    String(Option<String>),
    Boolean,
    Number {
        /// `integer` or `number`.
        name: String,
        range: Option<String>,
    },
    Choice(Vec<String>),
    Secret,
    List(Box<Self>),
    Table(Vec<Key>),
    /// A list of tables.
    Tables(Vec<Key>),
    /// A table whose names the user chooses.
    Map(Box<Self>),
    /// Alternative forms, such as a string or a table.
    AnyOf(Vec<Self>),
}

impl Kind {
    fn from_schema(schema: &Value) -> Self {
        let choices = choices_of(schema);
        if !choices.is_empty() {
            return Self::Choice(choices);
        }
        if let Some(forms) = schema["anyOf"].as_array() {
            return Self::AnyOf(forms.iter().map(Self::from_schema).collect());
        }
        let items = &schema["items"];
        let values = &schema["additionalProperties"];
        match schema["type"].as_str() {
            Some("string") => Self::String(schema["format"].as_str().map(str::to_owned)),
            Some("boolean") => Self::Boolean,
            Some(name @ ("integer" | "number")) => Self::Number {
                name: name.to_owned(),
                range: range_of(schema),
            },
            Some("array") if items["type"] == "object" => Self::Tables(keys_of(items)),
            Some("array") => Self::List(Box::new(Self::from_schema(items))),
            // Only the program with the custom sink knows its keys.
            Some("object") if values["writeOnly"] == true => Self::Table(Vec::new()),
            Some("object") if values.is_object() => Self::Map(Box::new(Self::from_schema(values))),
            Some("object") => Self::Table(keys_of(schema)),
            _ => panic!("the generator does not know this kind of schema: {schema}"),
        }
    }

    /// The keys of a table, of the tables in a list, or of the table form of a map's values.
    pub(crate) fn keys(&self) -> &[Key] {
        match self {
            Self::Table(keys) | Self::Tables(keys) => keys,
            Self::Map(values) => values.keys(),
            Self::AnyOf(forms) => forms
                .iter()
                .map(Self::keys)
                .find(|keys| !keys.is_empty())
                .unwrap_or_default(),
            Self::String(_)
            | Self::Boolean
            | Self::Number { .. }
            | Self::Choice(_)
            | Self::Secret
            | Self::List(_) => &[],
        }
    }

    /// The allowed values of a choice, or of the choices in a list or a map.
    pub(crate) fn choices(&self) -> &[String] {
        if let Self::Choice(values) = self {
            values
        } else if let Self::List(inner) | Self::Map(inner) = self {
            inner.choices()
        } else {
            &[]
        }
    }
}

/// The keys of a table, by [`Group`] and then by name.
fn keys_of(table: &Value) -> Vec<Key> {
    let properties = &table["properties"];
    let required = table["required"].as_array();
    let is_secret = |stem: &&str| {
        SECRET_SUFFIXES
            .iter()
            .all(|suffix| properties.get(format!("{stem}{suffix}")).is_some())
    };

    let mut keys = Vec::new();
    for (name, schema) in properties.as_object().into_iter().flatten() {
        let secret = SECRET_SUFFIXES
            .iter()
            .filter_map(|suffix| name.strip_suffix(suffix))
            .find(is_secret);
        match secret {
            Some(stem) if name.ends_with("_file") => keys.push(Key::secret(stem, schema)),
            Some(_) => {}
            None => {
                let mut key = Key::from_schema(name, schema);
                key.is_required |= required.is_some_and(|names| names.iter().any(|it| it == name));
                keys.push(key);
            }
        }
    }
    keys.sort_by_key(Key::group);
    keys
}

/// An enum is `enum`, or `oneOf` with a `const` for each variant that has a doc comment.
fn choices_of(schema: &Value) -> Vec<String> {
    let listed = schema["enum"].as_array().into_iter().flatten();
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    listed
        .chain(schema.get("const"))
        .filter_map(|value| value.as_str().map(str::to_owned))
        .chain(variants.flat_map(choices_of))
        .collect()
}

/// `1 to 5`, for instance. Limits that only restate the Rust type are omitted.
fn range_of(schema: &Value) -> Option<String> {
    let maximum = schema.get("maximum").filter(|limit| **limit != u32::MAX);
    match (schema.get("minimum"), maximum) {
        (Some(minimum), Some(maximum)) => Some(format!("{minimum} to {maximum}")),
        (Some(minimum), None) if *minimum != 0 => Some(format!("at least {minimum}")),
        (None, Some(maximum)) => Some(format!("at most {maximum}")),
        _ => None,
    }
}

/// Defaults are scalars or lists of them, which JSON and TOML write alike.
fn toml_value(value: &Value) -> String {
    match value.as_array() {
        Some(members) => {
            let members: Vec<_> = members.iter().map(toml_value).collect();
            format!("[{}]", members.join(", "))
        }
        None => value.to_string(),
    }
}
