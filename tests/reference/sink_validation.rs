//! Every key and choice that the documents list for a sink occurs in some valid configuration, and
//! those that they leave out occur in none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jetsink_config::{self as config, Environment};

use crate::keys::{Configuration, Key, Kind};
use crate::refused::REFUSED;

const CONTEXTS: &str = include_str!("sink_contexts.txt");

const SOURCE_SECTIONS: &str = r#"
nats.servers = ["nats://nats.example"]
consumer.stream = "ORDERS"
consumer.durable = "archive"
"#;

/// One setting to try in the section of a sink.
struct Probe {
    /// The name of the setting in [`REFUSED`], without the sink.
    label: String,
    path: String,
    /// A TOML value. `None` if the key has neither an example nor a default, so that a context has
    /// to set it.
    value: Option<String>,
}

#[test]
fn a_sink_lists_exactly_the_keys_that_it_accepts() {
    let mut refused = BTreeSet::new();
    for sink in Configuration::with_refused_keys(&config::schema()).sinks {
        for probe in probes_inside(&sink, "") {
            if !contexts_of(&sink.name).any(|context| is_accepted(&sink, &probe, context)) {
                refused.insert(format!("{}.{}", sink.name, probe.label));
            }
        }
    }
    assert_eq!(
        refused,
        REFUSED.iter().map(ToString::to_string).collect(),
        "if a key needs other keys, add them to sink_contexts.txt; otherwise correct refused.rs"
    );
}

#[test]
#[cfg(feature = "kafka")]
fn kafka_with_a_key_and_access_tokens_loads_without_a_runtime() {
    let settings = BTreeMap::from([
        ("brokers", "'127.0.0.1:1'"),
        ("topic", "'orders'"),
        ("key", "'{subject}'"),
        ("oauth2.token_url", "'https://127.0.0.1:1/token'"),
        ("oauth2.client_id", "'jetsink'"),
        ("oauth2.client_secret_file", "'secret'"),
    ]);
    assert!(is_valid("kafka", &settings));
}

/// The empty context, and then each group of [`CONTEXTS`] that names the sink.
fn contexts_of(sink: &str) -> impl Iterator<Item = &'static str> {
    let groups = CONTEXTS.split("\n\n").filter_map(move |group| {
        let (sinks, settings) = group.strip_prefix("sinks: ")?.split_once('\n')?;
        sinks
            .split(' ')
            .any(|name| name == sink)
            .then_some(settings)
    });
    std::iter::once("").chain(groups)
}

fn probes_inside(table: &Key, prefix: &str) -> Vec<Probe> {
    let mut probes = Vec::new();
    for key in table.kind.keys() {
        let path = format!("{prefix}{}", key.name);
        if key.is_section() {
            probes.extend(probes_inside(key, &format!("{path}.")));
        } else if let Kind::Choice(choices) = &key.kind {
            probes.extend(choices.iter().map(|choice| Probe {
                label: format!("{path} = {choice}"),
                path: path.clone(),
                value: Some(format!("{choice:?}")),
            }));
        } else {
            probes.push(probe_of(key, &path));
            probes.extend(probes_inside(key, &format!("{path}.NAME.")));
        }
    }
    probes
}

/// Avoids the default value where possible, because the validation takes it for "not set".
fn probe_of(key: &Key, path: &str) -> Probe {
    let mut probe = Probe {
        label: path.to_owned(),
        path: path.to_owned(),
        value: key.example.clone().or_else(|| key.default.clone()),
    };
    if key.kind == Kind::Secret {
        probe.path += "_file";
        probe.value = Some("\"secret\"".to_owned());
    } else if key.kind == Kind::Boolean {
        let opposite = key.default.as_deref() != Some("true");
        probe.value = Some(opposite.to_string());
    }
    probe
}

fn is_accepted(sink: &Key, probe: &Probe, context: &str) -> bool {
    let mut settings: BTreeMap<_, _> = sink
        .kind
        .keys()
        .iter()
        .filter(|key| key.is_required)
        .map(|key| (key.name.as_str(), key.example.as_deref().unwrap()))
        .collect();
    for line in context.lines() {
        if let Some(path) = line.strip_prefix("unset ") {
            settings.remove(path);
        } else {
            let (path, value) = line.split_once(" = ").unwrap();
            settings.insert(path, value);
        }
    }
    if let Some(value) = &probe.value {
        settings.insert(&probe.path, value);
    }
    settings.contains_key(probe.path.as_str()) && is_valid(&sink.name, &settings)
}

fn is_valid(sink: &str, settings: &BTreeMap<&str, &str>) -> bool {
    let mut text = format!("{SOURCE_SECTIONS}sink.type = {sink:?}\n");
    for (path, value) in settings {
        text += &format!("sink.{sink}.{path} = {value}\n");
    }
    let environment = Environment::with([("JETSINK_INSTANCE", "jetsink-0")]);
    config::parse(&text, Path::new("jetsink.toml"), &environment).is_ok()
}
