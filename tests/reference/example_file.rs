//! config/jetsink.toml: a valid configuration that sets the required keys and shows all others.

use crate::keys::{Configuration, Key, Kind, SECRET_SUFFIXES};

const WIDTH: usize = 100;

const HEAD: &str = "\
# Every key of jetsink. A key that is not set shows its default, or a value marked as an example.
# Of the three keys of a secret (_file, _env, _credential), set only one.
# docs/reference/configuration.md explains values, environment variables and secrets.
#
#   jetsink check -c FILE         checks this file without connecting
#   jetsink show-config -c FILE   shows the settings in effect and where each comes from
#
# In the repository, tests/reference generates this file from the doc comments of the settings.
";

/// Whether the file uses a table. If so, its required keys and the headers of its nested tables are
/// not commented out.
#[derive(Clone, Copy, PartialEq)]
enum Usage {
    Used,
    Unused,
}

pub(crate) fn render(configuration: &Configuration) -> String {
    let mut file = HEAD.to_owned();
    for section in &configuration.sections {
        file += &header(section, &section.name, Usage::Used);
        file += &entries(section.kind.keys(), &section.name, Usage::Used);
    }
    for (index, sink) in configuration.sinks.iter().enumerate() {
        let is_default_sink = index == 0;
        let usage = if is_default_sink {
            Usage::Used
        } else {
            Usage::Unused
        };
        file += &sink_section(sink, usage, configuration);
    }
    file
}

/// A key that several sinks share is described only in the first of them.
fn sink_section(sink: &Key, usage: Usage, configuration: &Configuration) -> String {
    let path = format!("sink.{}", sink.name);
    let is_described_above = |key: &&Key| {
        let sinks = configuration.sinks_sharing(key);
        sinks.is_some_and(|sinks| sinks[0] != sink.name)
    };
    let keys = sink.kind.keys().iter();
    let (tables, values): (Vec<_>, Vec<_>) = keys.partition(|key| key.is_section());
    let (repeated, described): (Vec<_>, Vec<_>) = values.into_iter().partition(is_described_above);

    let mut text = header(sink, &path, Usage::Used);
    text += &entries(described, &path, usage);
    if !repeated.is_empty() {
        text += "\n# As in the sinks above.\n";
        for key in repeated {
            text += &assignment(key, &path, usage);
        }
    }
    text + &entries(tables, &path, usage)
}

/// An empty table changes nothing, so its header can stay. But an empty member of a list is a rule,
/// and a table inside an unused sink makes jetsink warn that the sink is configured.
fn header(table: &Key, path: &str, parent: Usage) -> String {
    let rule = "-".repeat(WIDTH - 2);
    let description = comment(&table.description);
    if matches!(table.kind, Kind::Tables(_)) {
        format!("\n# {rule}\n{description}#[[{path}]]\n")
    } else if parent == Usage::Unused {
        format!("\n# {rule}\n{description}#[{path}]\n")
    } else {
        format!("\n# {rule}\n{description}[{path}]\n")
    }
}

fn entries<'key>(keys: impl IntoIterator<Item = &'key Key>, table: &str, usage: Usage) -> String {
    let mut text = String::new();
    for key in keys {
        if key.is_section() {
            let path = format!("{table}.{}", key.name);
            text += &header(key, &path, usage);
            text += &entries(key.kind.keys(), &path, Usage::Unused);
            continue;
        }
        text += "\n";
        text += &comment(&description(key));
        for inner in key.kind.keys() {
            let mut line = format!("{}.NAME.{}: {}", key.name, inner.name, description(inner));
            if let Some(default) = &inner.default {
                line += &format!(" Default: {default}.");
            }
            text += &comment(&line);
        }
        text += &assignment(key, table, usage);
    }
    text
}

/// The doc comment, and what the page has in its other columns.
fn description(key: &Key) -> String {
    let mut text = key.description.clone();
    let choices = key.kind.choices();
    let is_named = |choice: &String| key.description.contains(&format!("`{choice}`"));
    if !choices.iter().all(is_named) {
        text += &format!(" Values: {}.", choices.join(", "));
    }
    if let Kind::Number {
        range: Some(range), ..
    } = &key.kind
    {
        text += &format!(" Range: {range}.");
    }
    if key.is_required && !text.contains(". Required") {
        text += " Required.";
    }
    text
}

fn assignment(key: &Key, table: &str, usage: Usage) -> String {
    let name = &key.name;
    if key.kind == Kind::Secret {
        return secret_assignments(name, table);
    }
    if let Some(default) = &key.default {
        return format!("#{name} = {default}\n");
    }
    let placeholder = if matches!(key.kind, Kind::Map(_)) {
        "{}"
    } else if matches!(key.kind, Kind::List(_)) {
        "[]"
    } else {
        "\"...\""
    };
    let example = key.example.as_deref().unwrap_or(placeholder);
    if key.is_required && usage == Usage::Used {
        format!("{name} = {example}\n")
    } else {
        format!("#{name} = {example}  # example\n")
    }
}

/// The examples are made from the names: `nats.password_env = "NATS_PASSWORD"`.
fn secret_assignments(name: &str, table: &str) -> String {
    let innermost_table = table.rsplit('.').next().unwrap_or(table);
    let identifier = format!("{innermost_table}_{name}");
    let file_name = identifier.replace('_', "-");
    let examples = [
        format!("/run/secrets/{file_name}"),
        identifier.to_uppercase(),
        file_name,
    ];
    SECRET_SUFFIXES
        .iter()
        .zip(examples)
        .map(|(suffix, example)| format!("#{name}{suffix} = \"{example}\"  # example\n"))
        .collect()
}

fn comment(text: &str) -> String {
    let mut lines = String::new();
    let mut line = String::from("#");
    for word in text.split(' ') {
        if line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines += &format!("{line}\n");
            line = String::from("#");
        }
        line += &format!(" {word}");
    }
    format!("{lines}{line}\n")
}
