//! The generated part of docs/reference/configuration.md: a table of keys for each section.

use std::collections::BTreeMap;

use crate::keys::{Configuration, Key, Kind};
use crate::links::with_links;

const TABLE_HEAD: &str = "\n| key | type | default | meaning |\n|---|---|---|---|\n";

const NATS_SINKS_INTRODUCTION: &str = "
## Settings for users of nats-sinks

You need these settings only for the [metadata](formats.md#metadata) or the encrypted envelope of
[nats-sinks](../guides/migrating.md#from-nats-sinks).
";

const NATS_SINKS_SECTIONS: [&str; 2] = ["message_metadata", "security_labels"];

/// The keys of other sections that only users of nats-sinks need.
const NATS_SINKS_KEYS: [&str; 12] = [
    "size_policy.max_label_bytes",
    "size_policy.max_label_count",
    "size_policy.max_labels_bytes",
    "size_policy.max_mission_metadata_bytes",
    "pre_sink_policy.rules[].allowed_mission_metadata_keys",
    "pre_sink_policy.rules[].require_classification",
    "pre_sink_policy.rules[].require_encrypted_payload",
    "pre_sink_policy.rules[].require_mission_metadata",
    "pre_sink_policy.rules[].require_priority",
    "pre_sink_policy.rules[].required_labels",
    "encryption.rules[].key_id",
    "encryption.rules[].key",
];

/// The sink that describes the keys of all databases, because it accepts every one of them.
const MAIN_DATABASE: &str = "postgres";

/// One line of a table.
#[derive(PartialEq)]
struct Row {
    /// The path of the key within its section.
    path: String,
    is_required: bool,
    label: String,
    type_name: String,
    default: String,
    meaning: String,
}

pub(crate) fn render(configuration: &Configuration) -> String {
    let mut page = String::new();
    let mut of_nats_sinks = NATS_SINKS_INTRODUCTION.to_owned();
    for table in &configuration.sections {
        let name = table.name.as_str();
        let (set_apart, rows): (Vec<_>, Vec<_>) = rows_inside(table, "")
            .into_iter()
            .partition(|row| NATS_SINKS_KEYS.contains(&format!("{name}.{}", row.path).as_str()));
        if NATS_SINKS_SECTIONS.contains(&name) {
            of_nats_sinks += &section(name, table, &rows);
        } else {
            page += &section(name, table, &rows);
        }
        if !set_apart.is_empty() {
            of_nats_sinks += &format!("\n### More keys of `[{name}]`\n{}", table_of(&set_apart));
        }
    }
    for sink in &configuration.sinks {
        page += &sink_section(sink, &configuration.sinks);
    }
    format!("{page}{of_nats_sinks}")
}

fn section(path: &str, table: &Key, rows: &[Row]) -> String {
    let description = with_links(&table.description);
    format!("\n### `[{path}]`\n\n{description}\n{}", table_of(rows))
}

fn table_of(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut text = TABLE_HEAD.to_owned();
    for row in rows {
        let cells = [&row.label, &row.type_name, &row.default, &row.meaning];
        let cells = cells.map(|cell| cell.replace('|', "\\|"));
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
}

/// The keys that another sink describes are only named, below the table.
fn sink_section(sink: &Key, sinks: &[Key]) -> String {
    let mut rows = Vec::new();
    let mut shared: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for row in rows_inside(sink, "") {
        let home = describing_sink(&row, sinks);
        if home == sink.name {
            rows.push(row);
        } else {
            let note = if row.is_required { " (required)" } else { "" };
            let labels = shared.entry(home).or_default();
            labels.push(format!("{}{note}", row.label));
        }
    }
    let mut text = section(&format!("sink.{}", sink.name), sink, &rows);
    for (home, labels) in shared {
        let labels = labels.join(", ");
        text += &format!("\nAs in [`sink.{home}`](#sink{home}): {labels}.\n");
    }
    text
}

/// The name of the sink that shows a row in full: the main database, or else the first sink with
/// that row.
fn describing_sink<'sinks>(row: &Row, sinks: &'sinks [Key]) -> &'sinks str {
    let main_database = sinks.iter().filter(|sink| sink.name == MAIN_DATABASE);
    let home = main_database
        .chain(sinks)
        .find(|sink| rows_inside(sink, "").contains(row));
    &home.unwrap().name
}

/// The rows of all keys inside a table, at any depth.
fn rows_inside(table: &Key, prefix: &str) -> Vec<Row> {
    let mut rows = Vec::new();
    for key in table.kind.keys() {
        rows.push(row(key, prefix));
        rows.extend(rows_inside(key, &format!("{}.", path(key, prefix))));
    }
    rows
}

fn row(key: &Key, prefix: &str) -> Row {
    let default = match &key.default {
        _ if key.is_section() => String::new(),
        _ if key.is_required => "required".to_owned(),
        Some(value) => format!("`{value}`"),
        None => String::new(),
    };
    let mut meaning = with_links(&key.description);
    // The type alone does not show how to write a map. Other examples are only in the example file.
    if let (Kind::Map(_), Some(example)) = (&key.kind, &key.example) {
        meaning += &format!(" Example: `{example}`.");
    }
    Row {
        path: path(key, prefix),
        is_required: key.is_required,
        label: label(key, prefix),
        type_name: type_name(&key.kind),
        default,
        meaning,
    }
}

fn label(key: &Key, prefix: &str) -> String {
    let path = path(key, prefix);
    if key.kind == Kind::Secret {
        format!("`{path}_file`/`_env`/`_credential`")
    } else {
        format!("`{path}`")
    }
}

fn path(key: &Key, prefix: &str) -> String {
    let name = &key.name;
    if matches!(key.kind, Kind::Tables(_)) {
        format!("{prefix}{name}[]")
    } else if matches!(key.kind, Kind::Map(_)) {
        format!("{prefix}{name}.NAME")
    } else {
        format!("{prefix}{name}")
    }
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::String(format) => string_type(format.as_deref()).to_owned(),
        Kind::Boolean => "boolean".to_owned(),
        Kind::Number { name, range: None } => name.clone(),
        Kind::Number {
            name,
            range: Some(range),
        } => format!("{name}, {range}"),
        Kind::Choice(values) => code_list(values),
        Kind::Secret => "[secret](#secrets)".to_owned(),
        Kind::List(member) if member.choices().is_empty() => {
            format!("list of {}s", type_name(member).replace(" or ", "s or "))
        }
        Kind::List(member) => format!("list of {}", type_name(member)),
        Kind::Table(_) => "table".to_owned(),
        Kind::Tables(_) => "list of tables".to_owned(),
        // The row is that of `key.NAME`.
        Kind::Map(values) => type_name(values),
        Kind::AnyOf(forms) => forms.iter().map(type_name).collect::<Vec<_>>().join(" or "),
    }
}

fn string_type(format: Option<&str>) -> &'static str {
    match format {
        Some("jetsink-address") => "address",
        Some("jetsink-duration") => "duration",
        Some("jetsink-duration-or-never") => "duration or `never`",
        Some("jetsink-expression" | "jetsink-row-expression") => "[expression](expressions.md)",
        Some("jetsink-body-expression") => {
            "expression with [placeholders](expressions.md#placeholders)"
        }
        Some("jetsink-field-path") => "[field path](expressions.md#field-paths)",
        Some("jetsink-file") => "path",
        Some("jetsink-json-object" | "jetsink-json-texts") => "JSON object in a string",
        Some("jetsink-size") => "size",
        Some("jetsink-subject") => "subject",
        Some("jetsink-template") => "[template](expressions.md#templates)",
        Some("jetsink-time") => "time",
        Some("jetsink-url") => "URL",
        _ => "string",
    }
}

fn code_list(names: &[impl AsRef<str>]) -> String {
    let names = names.iter().map(|name| format!("`{}`", name.as_ref()));
    names.collect::<Vec<_>>().join(", ")
}
