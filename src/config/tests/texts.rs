//! Texts, places, formats and the environment.

use jetsink_dead_letter::RecordSettings;
use jetsink_jetstream::connection::SignIn;
use jetsink_runner::DeliverySettings;
use jetsink_sinks_file::FileSettings;
use jetsink_sinks_stdout::StdoutSettings;
use jetsink_stages::GateSettings;
use jetsink_telemetry::{AdminSettings, LoggingSettings};
use proptest::prelude::{any, prop_assert, proptest};

use super::{ConfigError, Environment, MINIMAL, load_text, problems, with};

#[test]
fn missing_keys_have_the_defaults_of_the_components() {
    let settings = with(&[]).unwrap().settings;
    assert_eq!(
        settings.delivery,
        DeliverySettings {
            batch_size: 1250,
            ..DeliverySettings::default()
        }
    );
    assert_eq!(settings.gate, GateSettings::default());
    assert_eq!(settings.logging, LoggingSettings::default());
    assert_eq!(
        settings.admin,
        AdminSettings {
            listen: None,
            allowed_hosts: Vec::new()
        }
    );
    assert_eq!(settings.dead_letter, None);
    assert_eq!(settings.connection.sign_in, SignIn::Anonymous);
    let file = FileSettings {
        directory: "/var/lib/jetsink".into(),
        ..FileSettings::default()
    };
    assert_eq!((settings.sink.name(), settings.sink.file), ("file", file));
    let sink = with(&[("sink.type", "stdout")]).unwrap().settings.sink;
    assert_eq!(
        (sink.name(), sink.stdout),
        ("stdout", StdoutSettings::default())
    );
    let record = with(&[("dead_letter.subject", "dlq")])
        .unwrap()
        .settings
        .dead_letter
        .unwrap()
        .record;
    assert_eq!(record, RecordSettings::default());
}

#[test]
fn a_key_in_the_wrong_table_gets_the_remedy_for_that_mistake() {
    let source = MINIMAL.split("[sink.file]").next().unwrap();
    let columns = "[sink.sqlite]\npath = 'a.db'\n[sink.sqlite.columns]\nid = 'payload.id'\n";
    let dotted = "[[transform.rules]]\nset.card.number = '1'";
    for (mistake, remedy) in [
        ("key = ['id']", "move it above"),
        (dotted, "set.\"payload.card.number\""),
    ] {
        let text = format!("{source}{columns}{mistake}");
        let found = problems(load_text(&text, &Environment::with([])));
        let has_remedy = found.iter().any(|one| one.to_string().contains(remedy));
        assert!(has_remedy, "{found:?}");
    }
}

#[test]
fn everything_wrong_is_told_at_once() {
    let text = r#"[nats]
servers = true
pasword_file = "x"

[consumer]
durable = "a.b"
expires = 5
batch_size = 3

[delivery]
batch_bytes = 1.5
order = "strem"
linger = "5"
strict = "maybe"
crash_limit = 1

[sink]
typ = "file"
"#;
    let environment = Environment::with([
        ("JETSINK_DELIVERY__BATCH_SIZE", "many"),
        ("JETSINK_NO__SUCH", "1"),
    ]);
    let found: Vec<String> = problems(load_text(text, &environment))
        .iter()
        .map(ToString::to_string)
        .collect();
    let expected = [
        "c.toml:2: nats.servers: takes a list, found true or false; write it as a list in brackets",
        "c.toml:3: nats.pasword_file: unknown key; did you mean nats.password_file?",
        "c.toml:5: consumer.stream: is missing; write the name as `nats stream ls` or `nats consumer ls` shows it",
        "c.toml:6: consumer.durable: holds one of . * > / \\; write a name of letters, digits, - and _",
        "c.toml:7: consumer.expires: takes a duration as text, found a number; the unit is missing: write \"5s\" if \
         seconds are meant",
        "c.toml:8: consumer.batch_size: unknown key; did you mean delivery.batch_size?",
        "c.toml:11: delivery.batch_bytes: takes a size, found a number; write it as text such as \"8 MiB\"",
        "c.toml:12: delivery.order: is not one of \"stream\", \"subject\", \"any\"; did you mean \"stream\"?",
        "c.toml:13: delivery.linger: \"5\": it needs a number and a unit (d, h, m, s, ms, us, ns); write it as \"30s\", \"500ms\" or \
         \"1h30m\"",
        "c.toml:14: delivery.strict: takes true or false, found text; write it as true or false",
        "c.toml:15: delivery.crash_limit: a message would be suspected of a crash at its first delivery; write 2 or \
         more",
        "c.toml:17: sink.file.directory: is missing; write the directory that the files go to",
        "c.toml:18: sink.typ: unknown key; did you mean sink.type?",
        "environment variable JETSINK_DELIVERY__BATCH_SIZE: delivery.batch_size: takes a whole number, found text; write it as \
         digits, such as 100",
        "environment variable JETSINK_NO__SUCH: no.such: unknown key; remove it; jetsink settings lists every key",
    ];
    assert_eq!(found, expected);
}

#[test]
fn unknown_keys_beyond_a_hundred_are_only_counted() {
    let keys = Vec::from_iter((0..1000).map(|number| format!("k{number} = 1\n")));
    let text = keys.concat() + MINIMAL + "[delivery]\nstrict = 'often'";
    let found = problems(load_text(&text, &Environment::default()));
    assert_eq!(found.len(), 102);
    assert_eq!(found[0].what, "has 900 more unknown keys");
    assert_eq!(found[101].key.as_deref(), Some("delivery.strict"));
}

#[test]
fn toml_values_that_no_key_takes_are_told() {
    let text = "[consumer]\nmax_deliver = 99999999999999999999\n\
                [delivery.retry]\njitter = nan";
    let found: Vec<_> = problems(load_text(text, &Environment::default()))
        .into_iter()
        .map(|problem| {
            format!(
                "{} {} {}",
                problem.place,
                problem.key.unwrap(),
                problem.what
            )
        })
        .collect();
    for expected in [
        "c.toml:2 consumer.max_deliver takes a whole number of 64 bits",
        "c.toml:4 delivery.retry.jitter is not a finite number",
    ] {
        assert!(
            found.contains(&expected.to_owned()),
            "{expected}: {found:?}"
        );
    }
}

#[test]
fn members_of_a_list_are_blamed_on_who_wrote_it() {
    let text = MINIMAL.replace(
        "[consumer]",
        "[consumer]\nfilter_subjects = [\n\"a\",\n\"b\"]",
    );
    let overridden = Environment::with([("JETSINK_CONSUMER__FILTER_SUBJECTS", "a,b..c")]);
    let found = problems(load_text(&text, &overridden));
    let variable = "environment variable JETSINK_CONSUMER__FILTER_SUBJECTS";
    let found: Vec<_> = found
        .into_iter()
        .map(|problem| (problem.place.to_string(), problem.key))
        .collect();
    assert_eq!(
        found,
        [(
            variable.to_owned(),
            Some("consumer.filter_subjects[1]".to_owned())
        )]
    );
}

#[test]
fn a_text_that_cannot_be_read_is_told_with_its_line() {
    for (text, line) in [
        ("[nats]\nservers = [\n[consumer]\nx = = 1", 3),
        ("[nats]\nname = \"a\"\nname = \"b\"", 3),
    ] {
        let found = problems(load_text(text, &Environment::default()));
        let first = found.first().unwrap();
        assert_eq!(first.key, None, "{text}: {first}");
        assert!(
            first.place.to_string().starts_with("c.toml:"),
            "{text}: {first}"
        );
        let lines: Vec<_> = found
            .iter()
            .map(|problem| problem.place.to_string())
            .collect();
        assert!(
            lines.contains(&format!("c.toml:{line}")),
            "{text}: {lines:?}"
        );
    }
}

#[test]
fn a_file_that_is_not_a_configuration_is_told_apart() {
    let nothing = Environment::default();
    let large = format!("# {}", "x".repeat(1 << 20));
    assert!(matches!(
        load_text(&large, &nothing),
        Err(ConfigError::TooLarge { .. })
    ));
    let directory = tempfile::tempdir().unwrap();
    let latin = directory.path().join("c.toml");
    std::fs::write(&latin, b"# gr\xfc\xdfe").unwrap();
    let error = super::load(&latin, &nothing).unwrap_err();
    assert!(matches!(error, ConfigError::NotText { .. }));
    assert!(error.to_string().contains("line 1 is not UTF-8"), "{error}");
    let missing = super::load(std::path::Path::new("/nonexistent/c.toml"), &nothing);
    assert!(
        missing
            .unwrap_err()
            .to_string()
            .contains("/nonexistent/c.toml")
    );
}

#[test]
fn the_environment_wins_and_is_read_by_the_kind_of_the_key() {
    let settings = with(&[
        ("consumer.durable", "123"),
        ("delivery.batch_size", "100"),
        ("delivery.retry.multiplier", "3"),
        ("consumer.filter_subjects", "a.b, c.>"),
        ("consumer.max_deliver", "-1"),
        ("delivery.strict", "true"),
    ])
    .unwrap()
    .settings;
    assert_eq!(settings.consumer.durable, "123");
    assert_eq!(settings.delivery.batch_size, 100);
    assert!((settings.delivery.retry.multiplier - 3.0).abs() < f64::EPSILON);
    assert_eq!(settings.consumer.filter_subjects, ["a.b", "c.>"]);
    assert_eq!(settings.consumer.max_deliver, Some(-1));
    assert!(settings.delivery.strict);
}

#[test]
fn variables_of_others_are_left_alone_and_near_misses_are_told() {
    let environment = Environment::with([
        ("JETSINK_PORT", "tcp://10.0.0.1:80"),
        ("JETSINK_INSTANCE", "a"),
        ("JETSINK_DELIVERY_BATCH_SIZE", "1"),
        ("OTHER__X", "1"),
    ]);
    let settings = load_text(MINIMAL, &environment).unwrap().settings;
    assert_eq!(settings.delivery.batch_size, 1250);
    let told: Vec<_> = settings
        .warnings
        .iter()
        .filter(|text| text.contains("JETSINK_"))
        .collect();
    assert_eq!(
        told,
        [
            "environment variable JETSINK_DELIVERY_BATCH_SIZE is not used; for delivery.batch_size set \
             JETSINK_DELIVERY__BATCH_SIZE"
        ]
    );
}

#[test]
fn the_instance_stands_in_the_directory() {
    let text = MINIMAL.replace("/var/lib/jetsink", "/data/{instance}");
    let loaded = load_text(&text, &Environment::with([("JETSINK_INSTANCE", "north-1")])).unwrap();
    assert_eq!(
        loaded.settings.sink.file.directory.to_str(),
        Some("/data/north-1")
    );
    let found = problems(load_text(&text, &Environment::default()));
    assert_eq!(
        found.first().unwrap().key.as_deref(),
        Some("sink.file.directory")
    );
}

#[test]
fn the_error_for_a_file_layout_names_the_step() {
    for layout in ["segments", "one_file_per_message"] {
        let error = with(&[("sink.file.layout", layout)])
            .unwrap_err()
            .to_string();
        assert!(error.contains("remove it if it is \"segments\""), "{error}");
        assert!(error.contains("sink.type = \"files\""), "{error}");
    }
}

#[test]
fn every_value_says_where_it_comes_from() {
    let loaded = with(&[("delivery.batch_size", "7")]).unwrap();
    let origin = |path: &str| {
        let entry = loaded
            .effective
            .entries()
            .iter()
            .find(|entry| entry.path == path)
            .unwrap();
        entry.origin.to_string()
    };
    assert_eq!(
        origin("delivery.batch_size"),
        "environment variable JETSINK_DELIVERY__BATCH_SIZE"
    );
    assert_eq!(origin("delivery.batch_bytes"), "default");
    assert!(origin("consumer.stream").ends_with("c.toml:5"));
    let json = loaded.effective.to_json();
    assert_eq!(json["delivery"]["batch_size"]["value"], 7);
    let context = "[nats]\ncontext = \"hub\"\n[consumer]\nstream = \"S\"\ndurable = \"d\"\n[sink]\ntype = \"stdout\"";
    let loaded = load_text(context, &Environment::default()).unwrap();
    assert_eq!(loaded.settings.context.as_deref(), Some("hub"));
    assert!(
        loaded
            .effective
            .to_toml()
            .contains("# servers: nats context hub\n")
    );
}

#[test]
fn shown_configuration_loads_to_the_same_settings() {
    let loaded = with(&[
        ("dead_letter.subject", "dlq.x"),
        ("delivery.linger", "1s500ms"),
        ("nats.name", "a\"b\\c"),
    ]);
    let loaded = loaded.unwrap();
    let again = load_text(&loaded.effective.to_toml(), &Environment::default()).unwrap();
    assert_eq!(
        crate::Settings {
            defaulted: loaded.settings.defaulted,
            has_payload_choice: loaded.settings.has_payload_choice,
            ..again.settings
        },
        loaded.settings
    );
}

/// `inspect` must remove every value that serde would refuse, since messages of serde quote values.
#[test]
#[cfg(feature = "_full-tests")]
fn inspection_leaves_nothing_for_serde_to_refuse() {
    use super::super::keys;
    use super::problems_if_any;

    let table = keys::table();
    let values = [
        "true",
        "-1",
        "1",
        "1.5",
        "1e300",
        "18446744073709551615",
        "\"\"",
        "\"x\"",
        "[]",
        "[1]",
        "[\"1s\"]",
        "{}",
        "{a = 1}",
    ];
    for (path, _) in keys::all(table) {
        for value in values {
            let nested = path.rsplit('.').fold(value.to_owned(), |inner, name| {
                match name.strip_suffix("[]") {
                    None => format!("{{{name} = {inner}}}"),
                    Some(name) => format!("{{{name} = [{inner}]}}"),
                }
            });
            let nested = nested.trim_start_matches('{');
            let nested = nested.get(..nested.len() - 1).unwrap();
            for problem in problems_if_any(load_text(nested, &Environment::default())) {
                assert!(problem.key.is_some(), "{nested}: {problem}");
            }
        }
    }
}

proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(128))]

    #[test]
    fn loading_is_total(text in any::<String>()) {
        let result = load_text(&text, &Environment::default());
        prop_assert!(result.is_err());
    }
}
