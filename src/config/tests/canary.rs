//! jetsink never shows a secret. The tests write a known word, the canary, wherever a secret could be, also by mistake. Then
//! they search everything that jetsink can print for this word.

use super::super::environment::variable_of;
use super::super::{ConfigError, Loaded, load};
use super::{Environment, MINIMAL, load_text};

/// Part of every canary, also where its first letter is percent-encoded.
const CANARY: &str = "ANARY";

fn shown(result: &Result<Loaded, ConfigError>) -> String {
    match result {
        Ok(loaded) => format!(
            "{loaded:?}\n{:#?}\n{}\n{}\n{}\n{}",
            loaded.settings,
            loaded.settings.sink_facts().destination,
            loaded.settings.warnings.join("\n"),
            loaded.effective.to_toml(),
            loaded.effective.to_json()
        ),
        Err(error) => format!("{error}\n{error:?}"),
    }
}

fn assert_silent(text: &str, environment: &Environment, valid: bool) {
    let result = load_text(text, environment);
    let shown = shown(&result);
    assert!(!shown.contains(CANARY), "{text}\n---\n{shown}");
    assert_eq!(result.is_ok(), valid, "{text}\n---\n{shown}");
    assert!(!format!("{environment:?}").contains(CANARY));
}

#[test]
fn secrets_that_are_in_their_place() {
    let nothing = Environment::default();
    for server in [
        "nats://u:CANARY@h",
        "u:CANARY@h:1",
        "tls://CANARY@h",
        "nats://u:%43ANARY%40@h:4222/",
    ] {
        assert_silent(
            &MINIMAL.replace("nats://127.0.0.1:4222", server),
            &nothing,
            true,
        );
        let variable = Environment::with([("JETSINK_NATS__SERVERS", server)]);
        assert_silent(MINIMAL, &variable, true);
    }
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "CANARY").unwrap();
    let file = format!("token_file = \"{}\"\n[consumer]", secret.display());
    assert_silent(&MINIMAL.replace("[consumer]", &file), &nothing, true);
    let variable = Environment::with([
        ("THE_TOKEN", "CANARY"),
        ("JETSINK_NATS__TOKEN_ENV", "THE_TOKEN"),
    ]);
    assert_silent(MINIMAL, &variable, true);
}

#[test]
fn secrets_in_the_wrong_place_of_a_file() {
    for line in [
        "password = \"CANARY\"",
        "password = 'CANARY' # CANARY",
        "token = { value = \"CANARY\" }",
        "nkey_seed = [\"CANARY\"]",
        "credentials = \"\"\"CANARY\nCANARY\"\"\"",
        "password_file = [\"CANARY\"]",
        "password_file = { CANARY = \"CANARY\" }",
        "password_env = \"CANARY!\"",
        "password_env = \"\"\"CANARY\nCANARY\"\"\"",
        "password_credential = \"/CANARY\"",
        "user = \"CANARY\"",
        "context = \"../CANARY\"",
        "inbox_prefix = \"CANARY.*\"",
        "domain = \"CANARY.CANARY\"",
        "connect_timeout = \"CANARY\"",
        "connect_timeout = \"30 CANARY\"",
        "no_such_key = \"CANARY\"",
        "no_such_table = { a = { b = [\"CANARY\"] } }",
        "tls = \"CANARY\"",
        "tls = { required = \"CANARY\" }",
        "name = { x = \"CANARY\" }",
        "password = CANARY",
        "password = \"CANARY",
        "password = \"CANARY\\q\"",
        "password = \"CANARY\"\npassword = \"CANARY\"",
        "\"password\" \"CANARY\"",
        "[nats]\npassword = \"CANARY\"",
    ] {
        let text = MINIMAL.replace("[consumer]", &format!("{line}\n[consumer]"));
        assert_silent(&text, &Environment::default(), false);
    }
}

#[test]
fn keys_of_signatures_in_the_wrong_place() {
    let rule = "[message_authenticity]\nenabled = true\n[[message_authenticity.rules]]\nsubject = \"a\"\n\
                algorithm = \"ed25519\"\n";
    let place = "key_id = \"k\"\nkey_file = \"f\"\n";
    assert_silent(
        &format!("{MINIMAL}{rule}{place}"),
        &Environment::default(),
        true,
    );
    for line in [
        "key = \"CANARY\"",
        "secret = [\"CANARY\"]",
        "public_key = { pem = \"CANARY\" }",
        "key_base64 = \"\"\"CANARY\nCANARY\"\"\"",
        "key_env = \"CANARY=\"",
        "key_credential = \"CANARY/CANARY\"",
        "keys = [\"CANARY\"]",
        "keys = \"CANARY\"",
        "keys = [{ key = \"CANARY\" }]",
        "keys = [{ key_id = \"CANARY\", key_env = \"CANARY+/\" }]",
        "keys = [{ key_id = \"b\", key_file = \"b\", not_before = \"CANARY\" }]",
        "enabled = \"CANARY\"",
        "signed_fields = [\"CANARY\"]",
    ] {
        let text = format!("{MINIMAL}{rule}{place}{line}\n");
        assert_silent(&text, &Environment::default(), false);
    }
    for rules in [
        r#"[{key = "CANARY"}]"#,
        r#"["CANARY"]"#,
        r#"[{keys = [{secret = "CANARY"}]}]"#,
        r#""CANARY""#,
    ] {
        let text = format!("{MINIMAL}[message_authenticity]\nenabled = true\nrules = {rules}\n");
        assert_silent(&text, &Environment::default(), false);
    }
}

#[test]
fn secrets_in_server_urls_that_are_refused() {
    for server in [
        "nats://u:CANARY@h:x",
        "nats://u:CANARY@",
        "nats:/u:CANARY@h",
        "nats://u:CANARY%zz@h",
        "nats://u:%43ANARY%ff@h",
        "http://u:CANARY@h",
        "ws://h/nats?token=CANARY",
        "CANARY h",
        "nats://h/CANARY",
        "u:CANARY",
        "nats://a:b@h\", \"nats://u:CANARY@h",
        "nats://u:CANARY@h\", \"nats://u:CANARY2@h",
        "nats://u:CANARY@h\"]\ntoken_env = \"T\"\ntoken_credential = \"t\"\nno = [\"",
    ] {
        let text = MINIMAL.replace("nats://127.0.0.1:4222", server);
        assert_silent(&text, &Environment::default(), false);
    }
}

/// Sink, key, and a valid URL with a secret.
const URLS: &[(&str, &str, &str)] = &[
    ("mysql", "url", "mysql://CANARY:CANARY@db/app"),
    ("http", "url", "https://hooks.example/services/T0/B0/CANARY"),
    (
        "http",
        "url",
        "https://hooks.example/a@CANARY/{payload.id}?key=CANARY#CANARY",
    ),
    ("http", "url", "https://CANARY:CANARY@h"),
    ("http", "url", "https://CANARY:12/CANARY@h"),
    ("http", "proxy", "http://u:CANARY@proxy:3128"),
    ("http", "proxy", "u:CANARY@proxy:3128"),
    (
        "clickhouse",
        "url",
        "http://h:8123/?user=me@shop&password=CANARY",
    ),
    (
        "clickhouse",
        "url",
        "http://h:8123/?password=x@CANARY&database=sales",
    ),
    ("postgres", "url", "postgres://CANARY:CANARY@a:1,b:2/app"),
    (
        "postgres",
        "url",
        "postgres://me:CANARY/CANARY?CANARY#CANARY@db/app",
    ),
    ("postgres", "url", "postgres://me:CANARY@CANARY@db/app"),
    (
        "postgres",
        "url",
        "postgres://me@db/app?application_name=me@shop&password=CANARY",
    ),
    (
        "postgres",
        "url",
        "postgres://db/app?user=me@shop&password=CANARY",
    ),
    (
        "postgres",
        "url",
        "postgres://me:CANARY@/app?host=/run/postgresql",
    ),
    ("mqtt", "url", "wss://broker/CANARY?token=a@CANARY"),
    (
        "object_store",
        "endpoint",
        "https://u:CANARY@s3.example/CANARY",
    ),
    ("object_store", "proxy", "http://u:CANARY@proxy"),
    #[cfg(feature = "_full-tests")]
    ("iceberg", "catalog", "https://u:CANARY@catalog/CANARY"),
];

/// A configuration with this sink. It has these lines, and a table if the sink needs one.
fn with_sink(sink: &str, lines: &str) -> String {
    let (others, _) = MINIMAL.split_once("[sink").unwrap();
    let table = if ["clickhouse", "mysql", "postgres"].contains(&sink) {
        "table = \"t\""
    } else {
        ""
    };
    format!("{others}[sink]\ntype = \"{sink}\"\n[sink.{sink}]\n{table}\n{lines}\n")
}

#[test]
fn secrets_in_the_urls_of_sinks() {
    let environment = Environment::with([("JETSINK_INSTANCE", "host-1")]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let in_file = format!("url_file = {:?}", file.path());
    for &(sink, key, url) in URLS {
        let other = match (sink, key) {
            (_, "url") => "",
            ("iceberg", _) => "table = \"t\"",
            ("http", _) => "url = \"https://h\"",
            _ => "url = \"s3://events\"",
        };
        assert_silent(
            &with_sink(sink, &format!("{key} = {url:?}\n{other}")),
            &environment,
            true,
        );
        if key != "url" {
            continue;
        }
        for (content, is_valid) in [
            (url.into(), true),
            (format!("x{url}"), false),
            (format!("{url}\n{url}"), false),
        ] {
            std::fs::write(&file, content).unwrap();
            assert_silent(&with_sink(sink, &in_file), &environment, is_valid);
        }
        assert_silent(
            &with_sink(sink, &format!("url = {url:?}\n{in_file}")),
            &environment,
            false,
        );
        // The URL itself, written where its file belongs.
        let shown = shown(&load_text(
            &with_sink(sink, &format!("url_file = {url:?}")),
            &environment,
        ));
        assert!(!shown.contains(CANARY), "{shown}");
    }
}

#[test]
fn secrets_in_mysql_urls_that_are_refused() {
    for url in [
        "mysql://me@db/app?password=CANARY",
        "mysql://me:12/CANARY@db/app",
    ] {
        let text = with_sink("mysql", &format!("url = {url:?}"));
        assert_silent(&text, &Environment::default(), false);
    }
}

#[test]
fn show_config_hides_credentials_among_the_headers() {
    let lines = "url = \"https://h\"\nheaders = { Authorization = \"Bearer CANARY\", X-Tenant = \"shop\", X-Team = \"CANARY0123456789\" }";
    let environment = Environment::with([("JETSINK_SINK__HTTP__HEADERS__X_ID", CANARY)]);
    let shown = load_text(&with_sink("http", lines), &environment)
        .unwrap()
        .effective
        .to_toml();
    assert!(shown.contains("shop") && !shown.contains(CANARY), "{shown}");
}

#[test]
fn secrets_anywhere_else() {
    for (key, value) in [
        ("message_metadata.default_priority", "CANARY\nCANARY"),
        ("message_metadata.default_mission_metadata", "CANARY"),
        (
            "message_metadata.default_mission_metadata",
            "{\"CANARY\": \"CANARY\", \"CANARY\": 1}",
        ),
        ("security_labels.default", "{\"CANARY\": \"CANARY\"}"),
        ("security_labels.header", "CANARY CANARY"),
        ("message_authenticity.key_id_header", "Nats-CANARY"),
        ("consumer.stream", "CANARY CANARY"),
        ("consumer.durable", "CANARY."),
        ("consumer.filter_subjects", "CANARY..x"),
        ("consumer.backoff", "CANARY"),
        ("consumer.max_deliver", "CANARY"),
        ("delivery.order", "CANARY"),
        ("delivery.batch_bytes", "CANARY"),
        ("delivery.retry.jitter", "CANARY"),
        ("delivery.strict", "CANARY"),
        ("dead_letter.subject", "CANARY.>.x"),
        ("message_metadata.labels_header", "CANARY:"),
        ("message_authenticity.rules", "CANARY"),
        ("admin.listen", "CANARY"),
        ("logging.filter", "CANARY=["),
        ("sink.file.directory", "/{CANARY}"),
        ("nats.password", "CANARY"),
        ("nats.token", "CANARY"),
        ("nats.no_such_key", "CANARY"),
        ("nats.password_env", "CANARY!"),
        ("nats.tls", "CANARY"),
        ("no_such_table.no_such_key", "CANARY"),
    ] {
        let variable = variable_of(key);
        assert_silent(
            MINIMAL,
            &Environment::with([(variable.as_str(), value)]),
            false,
        );
    }
    let text = MINIMAL.replace("/var/lib/jetsink", "/{instance}");
    assert_silent(
        &text,
        &Environment::with([("JETSINK_INSTANCE", "CANARY/..")]),
        false,
    );
}

#[test]
fn a_file_that_cannot_be_read_shows_its_path_only() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("c.toml");
    std::fs::write(&path, b"password = \"CANARY\xff\"").unwrap();
    let result = load(&path, &Environment::default());
    assert!(matches!(result, Err(ConfigError::NotText { .. })));
    assert!(!shown(&result).contains(CANARY));
}

#[test]
#[cfg(feature = "_full-tests")]
fn secrets_under_every_key() {
    let seed = format!("SU{}", "CANARY".repeat(9));
    let forms = [
        &*seed,
        "data:;base64,CANARY==",
        "nats://u:CANARY@h",
        "-----BEGIN CANARY-----",
    ];
    let table = super::super::keys::table();
    for (key, _) in super::super::keys::leaves(table) {
        let is_place = ["_file", "_env", "_credential"]
            .iter()
            .any(|end| key.ends_with(end));
        for form in forms.into_iter().chain(is_place.then_some("CANARY-token")) {
            let variable = variable_of(&key);
            let environment = Environment::with([(variable.as_str(), form)]);
            let shown = shown(&load_text(MINIMAL, &environment));
            assert!(!shown.contains(CANARY), "{key} = {form}\n---\n{shown}");
        }
    }
}
