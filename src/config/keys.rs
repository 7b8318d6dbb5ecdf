//! Every key, taken from the JSON Schema of the sections. The checks, `show-config` and the tests of the documents use it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use jetsink_base::value::Form;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

use super::settings::Sections;

/// The keys of one table, by name.
pub(super) type Table = BTreeMap<String, Key>;

/// A key, as the schema describes it.
pub(super) struct Key {
    /// What it takes.
    pub(super) kind: Kind,
    /// The value that applies when the key is not written.
    pub(super) default: Option<Value>,
    pub(super) is_required: bool,
    /// The description, without the full stop.
    pub(super) about: String,
}

/// What a key takes.
pub(super) enum Kind {
    Text(Form),
    Choice(Vec<String>),
    Boolean,
    Integer(RangeInclusive<i128>),
    Number(RangeInclusive<f64>),
    List(Box<Self>),
    Table(Table),
    /// A table whose keys the operator chooses, such as the columns of a table.
    Map(Box<Self>),
    /// A single value, or a table that says more.
    ShortOrLong {
        short: Box<Self>,
        long: Box<Self>,
    },
    /// jetsink does not check the value.
    Anything,
}

impl Kind {
    /// Of a key with two forms, the one that this value has.
    pub(super) fn of_value(&self, value: &Value) -> &Self {
        let Self::ShortOrLong { short, long } = self else {
            return self;
        };
        if value.is_object() { long } else { short }
    }
}

/// The JSON Schema of the configuration.
pub(super) fn schema() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings
        .into_generator()
        .into_root_schema_for::<Sections>()
        .to_value();
    simplify(&mut schema);
    if let Some(root) = schema.as_object_mut() {
        root.insert("title".into(), "jetsink configuration".into());
    }
    schema
}

/// The root table.
pub(super) fn table() -> &'static Table {
    static TABLE: LazyLock<Table> = LazyLock::new(|| table_of(&schema()));
    &TABLE
}

/// Every key that is not a table, with its path, `delivery.batch_size` for instance. A list of tables is one key.
pub(super) fn leaves(table: &Table) -> Vec<(String, &Key)> {
    let mut found = Vec::new();
    collect(table, "", false, &mut found);
    found
}

/// Every key of [`leaves`], and every key of the tables in lists: `pre_sink_policy.rules[].subject` for instance.
pub(super) fn all(table: &Table) -> Vec<(String, &Key)> {
    let mut found = Vec::new();
    collect(table, "", true, &mut found);
    found
}

/// The default of `sink.type`.
pub(super) fn default_sink(root: &Table) -> &str {
    let Some(Kind::Table(sink)) = root.get("sink").map(|key| &key.kind) else {
        return "";
    };
    sink.get("type")
        .and_then(|key| key.default.as_ref()?.as_str())
        .unwrap_or_default()
}

/// Whether a key holds the headers of a sink's requests. Any of their values can be a secret.
pub(super) fn is_header_map(path: &str) -> bool {
    path.starts_with("sink.") && path.ends_with(".headers")
}

/// The path of a key within the table at `parent`.
pub(super) fn join(parent: &str, name: &str) -> String {
    if parent.is_empty() {
        name.to_owned()
    } else {
        format!("{parent}.{name}")
    }
}

fn collect<'table>(
    table: &'table Table,
    parent: &str,
    into_lists: bool,
    found: &mut Vec<(String, &'table Key)>,
) {
    for (name, key) in table {
        let path = join(parent, name);
        if let Kind::Table(inner) = &key.kind {
            collect(inner, &path, into_lists, found);
            continue;
        }
        if into_lists && let Some(inner) = table_in_list(&key.kind) {
            collect(inner, &format!("{path}[]"), into_lists, found);
        }
        found.push((path, key));
    }
}

/// The keys of the tables in a list of tables.
pub(super) fn table_in_list(kind: &Kind) -> Option<&Table> {
    let Kind::List(member) = kind else {
        return None;
    };
    let Kind::Table(table) = &**member else {
        return None;
    };
    Some(table)
}

fn table_of(schema: &Value) -> Table {
    let required = schema.get("required").and_then(Value::as_array);
    let properties = schema
        .get("properties")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let keys = properties.map(|(name, property)| {
        let is_required =
            required.is_some_and(|names| names.iter().any(|required| required == name));
        let about = property
            .get("description")
            .and_then(Value::as_str)
            .unwrap_or_default();
        let about = about.trim_end_matches('.').replace('\n', " ");
        let key = Key {
            kind: kind_of(property),
            default: property.get("default").cloned(),
            is_required,
            about,
        };
        (name.clone(), key)
    });
    keys.collect()
}

fn kind_of(schema: &Value) -> Kind {
    if let Some(choices) = choices_of(schema) {
        return Kind::Choice(choices);
    }
    if let Some([short, long]) = schema
        .get("anyOf")
        .and_then(Value::as_array)
        .map(Vec::as_slice)
    {
        return Kind::ShortOrLong {
            short: Box::new(kind_of(short)),
            long: Box::new(kind_of(long)),
        };
    }
    let text = |name| schema.get(name).and_then(Value::as_str);
    match text("type") {
        Some("string") => {
            let form = Form::ALL
                .iter()
                .find(|form| Some(form.as_str()) == text("format"));
            Kind::Text(form.copied().unwrap_or(Form::Line))
        }
        Some("boolean") => Kind::Boolean,
        Some("integer") => {
            let limit = |name| {
                schema
                    .get(name)
                    .and_then(Value::as_number)
                    .and_then(serde_json::Number::as_i128)
            };
            let least = limit("minimum");
            let most = if least.is_some() {
                u64::MAX.into()
            } else {
                i64::MAX.into()
            };
            Kind::Integer(
                least.unwrap_or_else(|| i64::MIN.into())..=limit("maximum").unwrap_or(most),
            )
        }
        Some("number") => {
            let limit = |name| schema.get(name).and_then(Value::as_f64);
            Kind::Number(
                limit("minimum").unwrap_or(f64::MIN)..=limit("maximum").unwrap_or(f64::MAX),
            )
        }
        Some("array") => Kind::List(Box::new(
            schema.get("items").map_or(Kind::Anything, kind_of),
        )),
        Some("object") => match schema
            .get("additionalProperties")
            .filter(|values| values.is_object())
        {
            Some(values) => Kind::Map(Box::new(kind_of(values))),
            None => Kind::Table(table_of(schema)),
        },
        Some(_) | None => Kind::Anything,
    }
}

/// If the values of a choice have descriptions, the schema has a list of constants and no `enum`.
fn choices_of(schema: &Value) -> Option<Vec<String>> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    if let Some(values) = schema.get("enum").and_then(Value::as_array) {
        return Some(values.iter().filter_map(text).collect());
    }
    let alternatives = schema.get("oneOf")?.as_array()?;
    alternatives
        .iter()
        .map(|alternative| text(alternative.get("const")?))
        .collect()
}

/// Corrects the schema for TOML: optional keys take no `null`, tables refuse unknown keys, and tables have no defaults.
fn simplify(schema: &mut Value) {
    match schema {
        Value::Object(object) => {
            if let Some(Value::Array(types)) = object.get_mut("type") {
                types.retain(|name| name != "null");
                if let [only] = types.as_slice() {
                    let only = only.clone();
                    object.insert("type".into(), only);
                }
            }
            if let Some(Value::Array(choices)) = object.get_mut("enum") {
                choices.retain(|choice| !choice.is_null());
            }
            drop_null_alternative(object);
            if object.contains_key("properties") && object.contains_key("type") {
                object.insert("additionalProperties".into(), false.into());
            }
            let is_table = object.get("type").is_some_and(|name| name == "object");
            if object
                .get("default")
                .is_some_and(|default| default.is_null() || is_table)
            {
                object.remove("default");
            }
            object.values_mut().for_each(simplify);
        }
        Value::Array(values) => values.iter_mut().for_each(simplify),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn drop_null_alternative(object: &mut Map<String, Value>) {
    let Some(Value::Array(alternatives)) = object.get_mut("anyOf") else {
        return;
    };
    alternatives.retain(|alternative| alternative.get("type").is_none_or(|name| name != "null"));
    if let [Value::Object(only)] = alternatives.as_slice() {
        let only = only.clone();
        object.remove("anyOf");
        for (name, value) in only {
            object.entry(name).or_insert(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_a_kind_and_a_description() {
        let root = table();
        assert_eq!(root.len(), 14);
        for (path, key) in all(root) {
            let innermost = if let Kind::List(member) = &key.kind {
                member
            } else {
                &key.kind
            };
            let anything = matches!(innermost, Kind::Anything);
            assert!(!anything, "{path} has no kind");
        }
        every_property_is_described(&schema());
    }

    fn every_property_is_described(schema: &Value) {
        for (name, property) in schema
            .get("properties")
            .and_then(Value::as_object)
            .into_iter()
            .flatten()
        {
            assert!(
                property.get("description").is_some(),
                "{name} has no description"
            );
            every_property_is_described(property);
            every_property_is_described(property.get("items").unwrap_or(&Value::Null));
        }
    }

    #[test]
    fn the_schema_has_no_null_and_denies_unknown_keys() {
        let text = schema().to_string();
        assert!(
            !text.contains("\"null\"") && !text.contains(":null"),
            "{text}"
        );
        assert!(text.contains("\"additionalProperties\":false"));
    }
}
