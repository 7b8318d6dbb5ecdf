//! The generated part of docs/reference/configuration.md: a table of keys for each section.

use crate::keys::{Configuration, Key, Kind};

const TABLE_HEAD: &str = "\n| key | type | default | meaning |\n|---|---|---|---|\n";

/// One line of a table.
#[derive(PartialEq)]
struct Row {
    /// How a list of shared keys names the row. The keys inside a table have the same name.
    listed_as: String,
    text: String,
    /// A sink's own table shows the keys that the sink requires.
    may_be_shared: bool,
}

/// The rows of each sink, by its name.
struct SinkRows<'name>(Vec<(&'name str, Vec<Row>)>);

impl SinkRows<'_> {
    /// The sinks that have exactly this row, if there are several.
    fn sharing(&self, row: &Row) -> Option<Vec<&str>> {
        let sinks = self.0.iter().filter(|(_, rows)| rows.contains(row));
        let names: Vec<_> = sinks.map(|(name, _)| *name).collect();
        (row.may_be_shared && names.len() > 1).then_some(names)
    }
}

pub(crate) fn render(configuration: &Configuration) -> String {
    let mut page = String::new();
    for section in &configuration.sections {
        page += &format!("\n### `[{}]`\n\n", section.name);
        page += &format!("{}\n", with_links(&section.description));
        page += &table(&rows_inside(section, ""));
    }
    let sinks = configuration.sinks.iter();
    let sinks = SinkRows(
        sinks
            .map(|sink| (sink.name.as_str(), rows_inside(sink, "")))
            .collect(),
    );
    for sink in &configuration.sinks {
        page += &sink_section(sink, &sinks);
    }
    page + &shared_keys(&sinks)
}

fn sink_section(sink: &Key, sinks: &SinkRows<'_>) -> String {
    let (shared, specific): (Vec<_>, Vec<_>) = rows_inside(sink, "")
        .into_iter()
        .partition(|row| sinks.sharing(row).is_some());
    let mut text = format!("\n### `[sink.{}]`\n\n", sink.name);
    text += &format!("{}\n", with_links(&sink.description));
    if !specific.is_empty() {
        text += &table(&specific);
    }
    if !shared.is_empty() {
        let mut names: Vec<_> = shared.iter().map(|row| row.listed_as.as_str()).collect();
        names.dedup();
        text += &format!("\n[Shared keys](#shared-keys): {}.\n", names.join(", "));
    }
    text
}

/// The keys that several sinks have, each once, in one table for each group of sinks.
fn shared_keys(sinks: &SinkRows<'_>) -> String {
    let mut groups: Vec<(Vec<&str>, Vec<&Row>)> = Vec::new();
    for row in sinks.0.iter().flat_map(|(_, rows)| rows) {
        let Some(names) = sinks.sharing(row) else {
            continue;
        };
        match groups.iter_mut().find(|(group, _)| *group == names) {
            Some((_, rows)) if rows.contains(&row) => {}
            Some((_, rows)) => rows.push(row),
            None => groups.push((names, vec![row])),
        }
    }

    let mut text = String::from("\n### Shared keys\n");
    for (names, rows) in groups {
        text += &format!("\nIn the sinks {}:\n", code_list(&names));
        text += &table(rows);
    }
    text
}

fn table<'row>(rows: impl IntoIterator<Item = &'row Row>) -> String {
    let rows: String = rows.into_iter().map(|row| row.text.as_str()).collect();
    format!("{TABLE_HEAD}{rows}")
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
        None => "not set".to_owned(),
    };
    let mut meaning = with_links(&key.description);
    // The type alone does not show how to write a map. Other examples are only in the example file.
    if let (Kind::Map(_), Some(example)) = (&key.kind, &key.example) {
        meaning += &format!(" Example: `{example}`.");
    }
    let cells = [label(key, prefix), type_name(&key.kind), default, meaning];
    let cells = cells.map(|cell| cell.replace('|', "\\|"));
    Row {
        listed_as: match prefix {
            "" => label(key, ""),
            table => format!("`{table}*`"),
        },
        text: format!("| {} |\n", cells.join(" | ")),
        may_be_shared: !(key.is_required && prefix.is_empty()),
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
            format!("list of {}s", type_name(member))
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

fn with_links(description: &str) -> String {
    let words: Vec<_> = description
        .split(' ')
        .map(|word| link(word).unwrap_or_else(|| word.to_owned()))
        .collect();
    words.join(" ")
}

/// A link for a word such as `docs/guides/scaling.md`, labelled with its anchor or its file name.
fn link(word: &str) -> Option<String> {
    let reference = word.trim_end_matches(['.', ',', ';', ':']);
    let punctuation = word.strip_prefix(reference)?;
    let target = reference.strip_prefix("docs/")?;
    let name = target.rsplit(['/', '#']).next()?;
    let label = name.trim_end_matches(".md").replace('-', " ");
    Some(format!("[{label}](../{target}){punctuation}"))
}
