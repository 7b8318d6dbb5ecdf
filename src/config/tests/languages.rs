//! TOML, YAML and JSON say the same.

use std::path::Path;

use proptest::prelude::{prop_assert, proptest};

use super::super::parse;
use super::{ConfigError, Environment, Loaded, MINIMAL, problems};

const YAML: &str = "# A comment: first.\nnats:\n  servers: [\"nats://127.0.0.1:4222\"]\nconsumer: {stream: ORDERS, durable: files}\n\
                    admin:\nsink:\n  file:\n    directory: /var/lib/jetsink\n";
const JSON: &str = r#"{"nats": {"servers": ["nats://127.0.0.1:4222"]}, "consumer": {"stream": "ORDERS", "durable": "files"},
                       "sink": {"file": {"directory": "/var/lib/jetsink"}}}"#;

fn named(name: &str, text: &str) -> Result<Loaded, ConfigError> {
    parse(
        text,
        Path::new(name),
        &Environment::with([("JETSINK_INSTANCE", "one")]),
    )
}

fn said(name: &str, text: &str) -> Vec<String> {
    problems(named(name, text))
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn the_name_or_the_text_says_the_language() {
    let expected = named("c.toml", MINIMAL).unwrap().settings;
    let marked = format!("---\n{YAML}");
    for (text, own_names) in [
        (MINIMAL, &["C.TOML"][..]),
        (YAML, &["c.yaml", "c.YML"]),
        (&marked, &["c.yaml"]),
        (JSON, &["c.json", "c.yaml"]),
    ] {
        for name in own_names
            .iter()
            .chain(&["config", "jetsink.conf", "/dev/fd/63"])
        {
            assert_eq!(
                named(name, text).unwrap().settings,
                expected,
                "{name}: {text}"
            );
        }
    }
}

#[test]
fn a_text_in_another_language_than_its_name_gets_one_error() {
    let expected = "c.toml: the text begins as YAML, but the file name says TOML; name the file .yaml, or write TOML";
    assert_eq!(said("c.toml", YAML), [expected]);
    assert!(said("c.toml", JSON).concat().contains("begins as JSON"));
    assert!(said("c.yaml", MINIMAL).concat().contains("begins as TOML"));
}

#[test]
#[cfg(feature = "_full-tests")]
fn every_example_means_the_same_in_each_language_and_as_show_config_prints_it() {
    for entry in
        std::fs::read_dir(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("config"))
            .unwrap()
    {
        let path = entry.unwrap().path();
        if path.to_str().unwrap().ends_with("-cases.toml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let loaded = named("c.toml", &text).unwrap();
        let values: serde_json::Value = toml::from_str(&text).unwrap();
        let yaml = yaml_serde::to_string(&values).unwrap();
        for (name, text) in [("c.json", values.to_string()), ("c.yaml", yaml)] {
            assert_eq!(
                named(name, &text).unwrap().settings,
                loaded.settings,
                "{path:?} as {name}"
            );
        }
        let shown = named("shown.toml", &loaded.effective.to_toml());
        let shown = shown.unwrap_or_else(|error| panic!("{path:?}: {error}"));
        assert_eq!(
            shown.effective.changed(&loaded.effective),
            [""; 0],
            "{path:?}"
        );
    }
}

#[test]
fn problems_name_key_and_line() {
    let yaml = "nats:\n  servers:\n    - h\n    - h:x\n  name: a\n  name: b\n  user:\npre_sink_policy:\n  rules:\n  - subject: a\n  \
                - subject: b\n    require_jsn: true\ndelivery: {retry: {jitter: .nan}}\n";
    let json = "{\"nats\": {\n\"servers\": [\n\"h\",\n\"h:x\"],\n\"name\": \"a\",\n\"name\": \"b\",\n\"user\": null}}";
    for (name, text) in [("c.yaml", yaml), ("c.json", json)] {
        let said = said(name, text).join("\n");
        for expected in [
            ":4: nats.servers[1]: the port",
            ":6: nats.name: is written twice",
            ":7: nats.user: has no value",
        ] {
            assert!(
                said.contains(&format!("{name}{expected}")),
                "{expected}\n{said}"
            );
        }
    }
    let said = said("c.yaml", yaml).join("\n");
    assert!(
        said.contains("c.yaml:12: pre_sink_policy.rules[1].require_jsn: unknown key"),
        "{said}"
    );
    assert!(
        said.contains("c.yaml:13: delivery.retry.jitter: is not a finite number"),
        "{said}"
    );
}

#[test]
fn errors_of_syntax_name_cause_and_line_and_quote_nothing() {
    for (name, text, expected) in [
        (
            "c.json",
            "{\n\"nats\": {\"CANARY\": 1,}}",
            "c.json:2: not valid JSON: trailing comma",
        ),
        (
            "c.json",
            "{}\nCANARY",
            "c.json:2: not valid JSON: trailing characters",
        ),
        (
            "c.json",
            "\"CANARY\"",
            "c.json: the text is not a table of sections",
        ),
        (
            "c.yaml",
            "nats:\n  - CANARY\n b: c",
            "c.yaml:3: not valid YAML: did not find expected key",
        ),
        ("c.yaml", "nats:\n\tname: CANARY", "indent with spaces"),
        (
            "c.toml",
            "[nats]\nname =\u{a0}'CANARY'",
            "the line has a no-break",
        ),
        (
            "c.yaml",
            "nats:\n  name: *CANARY",
            "c.yaml:2: not valid YAML: unknown anchor",
        ),
        (
            "c.yaml",
            "nats:\n  name: !!int CANARY",
            "c.yaml:2: not valid YAML: it has a tag",
        ),
        (
            "c.yaml",
            "nats:\n  name: !CANARY CANARY",
            "c.yaml:2: not valid YAML: it has a tag",
        ),
        (
            "c.yaml",
            "nats: {}\n---\nCANARY: 1",
            "more than one document",
        ),
    ] {
        let said = said(name, text).join("\n");
        assert!(
            said.contains(expected) && !said.contains("CANARY"),
            "{text}\n{said}"
        );
    }
}

#[test]
fn aliases_work_and_cannot_multiply_a_file_without_limit() {
    let text = YAML.replace(
        "stream: ORDERS, durable: files",
        "stream: &name ORDERS, durable: *name",
    );
    assert_eq!(
        named("c.yaml", &text).unwrap().settings.consumer.durable,
        "ORDERS"
    );
    let large = format!(
        "a: &a {}\nb: [{}]",
        "x".repeat(100_000),
        "*a,".repeat(100_000)
    );
    assert!(said("c.yaml", &large).concat().contains("too many aliases"));
}

proptest! {
    #[test]
    fn loading_is_total(text in "[a-c:{}\\[\\],&*!\"' \n-]{0,40}", name in "c|c\\.yaml|c\\.json") {
        prop_assert!(named(&name, &text).is_err());
    }
}

#[test]
fn yaml_that_is_nested_too_deeply_is_refused_before_it_is_parsed() {
    let deep = format!("nats: {}", "[".repeat(50_000));
    assert!(said("c.yaml", &deep).concat().contains("nested too deeply"));
}
