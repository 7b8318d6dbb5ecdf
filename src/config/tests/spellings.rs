//! Values as people type them: those with one meaning are accepted, misleading ones get a warning, and hints lead to the remedy.

use super::{ConfigError, Environment, Loaded, load_text, problems, with};

/// Loads the shortest valid file with these lines of dotted keys, which replace its own.
fn with_lines(lines: &str) -> Result<Loaded, ConfigError> {
    let own = [
        "nats.servers = ['h']",
        "consumer.stream = 'S'",
        "consumer.durable = 'd'",
        "sink.file.directory = '/d'",
    ];
    let is_replaced = |line: &str| lines.contains(line.split_inclusive('=').next().unwrap());
    let kept: Vec<_> = own.into_iter().filter(|line| !is_replaced(line)).collect();
    load_text(
        &format!("{}\n{lines}", kept.join("\n")),
        &Environment::default(),
    )
}

fn warnings(lines: &str) -> String {
    with_lines(lines).unwrap().settings.warnings.join("\n")
}

#[test]
fn a_value_with_one_meaning_gives_the_settings_of_its_usual_spelling() {
    let home = std::env::home_dir().unwrap();
    let in_home = format!("'{}'", home.join("x").display());
    let start = "consumer.deliver_policy = 'start_time'\nconsumer.start_time";
    for (key, typed, usual) in [
        ("nats.servers", "'nats://a:1'", "['nats://a:1']"),
        ("nats.servers", "'a:1, b:2'", "['a:1', 'b:2']"),
        (
            "nats.servers",
            "['nats://u:p@a,nats://u:p@b']",
            "['nats://u:p@a', 'nats://u:p@b']",
        ),
        ("nats.servers", "'nats://u:12,x@a'", "['nats://u:12%2Cx@a']"),
        ("nats.token_file", "'~/x'", &in_home),
        ("sink.file.directory", "'~/x'", &in_home),
        ("consumer.filter_subjects", "'a.>'", "['a.>']"),
        ("delivery.dead_letter_sequences", "7", "[7]"),
        ("delivery.batch_bytes", "'1.5 MiB'", "'1536 KiB'"),
        ("delivery.batch_bytes", "'10Mi'", "'10 MiB'"),
        ("delivery.batch_size", "'100'", "100"),
        ("delivery.in_progress", "'True'", "true"),
        ("delivery.strict", "'no'", "false"),
        ("sink.file.compression", "'ZSTD'", "'zstd'"),
        ("sink.file.payload_mode", "'json-only'", "'json_only'"),
        ("sink.mqtt.version", "5", "'5'"),
        ("admin.listen", "':9464'", "'0.0.0.0:9464'"),
        ("admin.listen", "'localhost:9464'", "'127.0.0.1:9464'"),
        (start, "2026-01-02T03:04:05+01:00", "'2026-01-02T02:04:05Z'"),
        (start, "'2026-01-02 03:04:05Z'", "'2026-01-02T03:04:05Z'"),
    ] {
        let settings = |value| with_lines(&format!("{key} = {value}")).unwrap().settings;
        assert_eq!(settings(typed), settings(usual), "{key} = {typed}");
    }
    assert!(
        with(&[("delivery.strict", "True")])
            .unwrap()
            .settings
            .delivery
            .strict
    );
    assert!(with(&[("logging.filter", "warning")]).is_ok());
}

#[test]
fn a_time_without_an_offset_is_utc_with_a_warning() {
    for (typed, utc) in [
        ("2026-01-02", "2026-01-02T00:00:00Z"),
        ("2026-01-02 03:04:05", "2026-01-02T03:04:05Z"),
    ] {
        let lines =
            format!("consumer.deliver_policy = 'start_time'\nconsumer.start_time = {typed}");
        let start = with_lines(&lines).unwrap().settings.consumer.start_time;
        assert_eq!(start, jetsink_base::clock::Timestamp::from_rfc3339(utc));
        assert!(warnings(&lines).contains(&format!(
            "consumer.start_time: has no offset and is read as {utc}"
        )));
    }
}

#[test]
fn a_value_that_does_something_else_than_it_says_gets_a_warning() {
    for (key, value, word) in [
        ("consumer.stream", "${STREAM}", "does not replace variables"),
        (
            "nats.token_file",
            "$HOME/token",
            "does not replace variables",
        ),
        ("consumer.durable", "sink-{instance}", "not a template"),
        ("nats.name", "sink-{instance}", "not a template"),
        ("dead_letter.subject", "dlq.{subject}", "not a template"),
        (
            "sink.object_store.url",
            "s3://bucket/{stream}",
            "not a template",
        ),
        (
            "sink.http.headers.X-Tenant",
            "tenant $TENANT",
            "does not replace variables",
        ),
        (
            "sink.file.directory",
            "/data/$USER",
            "does not replace variables",
        ),
        ("sink.file.directory", "/data/%Y/%m", "use partition"),
        ("delivery.linger", "1,000ms", "decimal point"),
        (
            "sink.file.partition",
            "${subject}",
            "does not replace variables",
        ),
        ("sink.file.partition", "{{ subject }}", "double braces"),
        (
            "sink.file.partition",
            "{subject}/%Y/%m",
            "outside of braces",
        ),
        ("sink.file.partition", "{timestamp:yyyy-MM-dd}", "has no %"),
        ("sink.file.partition", "{timestamp:%Y-%M-%d}", "the minute"),
        ("logging.filter", "nats=debug", "not even their errors"),
    ] {
        let warnings = warnings(&format!("{key} = '{value}'"));
        assert!(
            warnings
                .lines()
                .any(|line| line.starts_with(key) && line.contains(word)),
            "{value}: {warnings}"
        );
    }
    assert!(
        warnings("consumer.filter_subjects = ['a.b,a.c']").contains("does not separate subjects")
    );
    let plain = "dead_letter.subject = 'dlq'\nsink.file.partition = '{timestamp:%Y-%m-%d}/{timestamp:%H}/{timestamp:%M}'\n\
                 logging.filter = 'jetsink=debug'\ndelivery.linger = '1.5s'";
    assert_eq!(warnings(plain), "");
}

#[test]
fn a_text_that_would_lose_or_misplace_data_is_refused_and_its_remedy_passes() {
    let http = "sink.type = 'http'\nsink.http.url = 'http://h'\nsink.http";
    let table = "sink.type = 'sqlite'\nsink.sqlite.path = '/d.db'\nsink.sqlite.table = 't'\nsink.sqlite.columns.text";
    let rule = |step: &str| format!("transform.rules = [{{ {step} }}]");
    for (wrong, cause, right) in [
        (
            "sink.file.directory = 's3://bucket'".to_owned(),
            "looks like a URL",
            "sink.file.directory = './s3://bucket'".to_owned(),
        ),
        (
            format!("{http}.response.error_field = 'errors[0].code'"),
            "only names and dots",
            format!("{http}.response.error_field = 'errors.0.code'"),
        ),
        (
            format!("{http}.response.success_field = '$.ok'"),
            "only names and dots",
            format!("{http}.response.success_field = '$ok'"),
        ),
        (
            format!(r#"{http}.body = '"Hi {{{{payload.id}}}}"'"#),
            "field in braces",
            format!(r#"{http}.body = '"Hi {{payload.id}} {{{{name}}}}"'"#),
        ),
        (
            rule(r#"payload = '"{{ payload.id }}"'"#),
            "field in braces",
            rule(r#"payload = 'r"{{ payload.id }}"'"#),
        ),
        (
            rule(r#"set.text = '"Hi {payload.id}"'"#),
            "field in braces",
            rule(r#"set.text = '"Hi " + payload.id'"#),
        ),
        (
            rule(r#"set_headers.Id = '"{payload.id}"'"#),
            "field in braces",
            rule(r#"set_headers.Id = 'r"{payload.id}"'"#),
        ),
        (
            format!(r#"{table} = '"Hi {{payload.id}}"'"#),
            "field in braces",
            format!(r#"{table} = '"Hi " + payload.id'"#),
        ),
    ] {
        let error = with_lines(&wrong).unwrap_err().to_string();
        assert!(error.contains(cause), "{wrong}: {error}");
        with_lines(&right).unwrap();
    }
}

#[cfg(feature = "_full-tests")]
#[test]
fn a_plain_password_goes_to_another_kafka_host_only_with_a_choice_of_tls() {
    for (brokers, more, is_valid) in [
        ("localhost,kafka", "", false),
        ("localhost,127.0.0.1,[::1]", "", true),
        ("kafka", ", tls = true", true),
        ("kafka", ", tls = false", true),
        ("kafka", ", sasl_mechanism = 'SCRAM-SHA-512'", true),
    ] {
        let loaded = with_lines(&format!(
            "sink.type = 'kafka'\nsink.kafka = {{ brokers = '{brokers}', topic = 't', user = 'u', \
             password_env = 'KAFKA_PASSWORD'{more} }}"
        ));
        assert_eq!(loaded.is_ok(), is_valid, "{brokers}{more}: {loaded:?}");
    }
}

#[test]
fn a_field_in_braces_in_a_wrapper_is_refused() {
    let wrapper = |text: &str| {
        with_lines(&format!(
            "sink.type = 'http'\nsink.http = {{ url = 'http://h', batch = 'json_array', \
             wrapper = '{{\"s\": \"{text}\", \"all\": {{batch}}}}' }}"
        ))
    };
    assert!(problems(wrapper("{subject}"))[0].remedy.contains("body"));
    assert!(wrapper(r"\u007bsubject}").is_ok());
}

#[test]
fn a_variable_in_an_address_or_a_secret_is_refused_with_the_setting_that_reads_it() {
    let http = "sink.type = 'http'\nsink.http.url =";
    for (lines, expected) in [
        (
            "nats.servers = ['${URL}']".to_owned(),
            "variable JETSINK_NATS__SERVERS",
        ),
        (
            "nats.servers = ['nats://u:${PW}@h']".into(),
            "nats.password_env",
        ),
        (
            "nats.token_env = '${TOKEN}'".into(),
            "nats.token_env = \"TOKEN\"",
        ),
        (
            format!("{http} '${{HOOK}}'"),
            "sink.http.url_env = \"HOOK\"",
        ),
        (
            format!("{http} 'http://h/${{HOOK:-a}}'"),
            "sink.http.url_env = \"NAME\"",
        ),
        (
            format!("{http} 'http://h'\nsink.http.headers.Key = 'Bearer ${{KEY}}'"),
            "sink.http.headers_env",
        ),
    ] {
        let found = problems(with_lines(&lines));
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].remedy.contains(expected), "{found:?}");
    }
    for url in [
        "http://h/${subject}/${payload.id}",
        "http://u:%24%7Bpw%7D@h",
    ] {
        assert!(with_lines(&format!("{http} '{url}'")).is_ok(), "{url}");
    }
}

#[test]
fn settings_of_sinks_without_the_promised_effect_are_named() {
    let mqtt = "sink.type = 'mqtt'\nsink.mqtt = { url = 'mqtt://h', client_id = 'c', version = '3.1.1', expiry = '1h', \
                delete_retained = true }";
    assert_eq!(warnings(mqtt).matches("has no effect").count(), 2);
    for path in [
        ":memory:",
        "file::memory:?cache=shared",
        "file:orders?mode=memory",
    ] {
        let sqlite =
            format!("sink.type = 'sqlite'\nsink.sqlite = {{ path = '{path}', table = 't' }}");
        let found = problems(with_lines(&sqlite));
        assert!(found[0].what.contains("in memory"), "{found:?}");
    }
}

#[test]
fn hints_name_the_remedy() {
    for (lines, expected) in [
        ("sink.type = 's3'", "did you mean \"object_store\"?"),
        (
            "consumer.filter_subjects = 'a.b,a.c'",
            "found a text with a comma; write a list in brackets",
        ),
        ("delivery.batch_bytes = '10M'", "a unit (B, KiB, MiB"),
        (
            "sink.file.partition = '${REGION}'",
            "jetsink does not replace variables",
        ),
        (
            "sink.file.directory = '~other/x'",
            "write the absolute path",
        ),
        (
            "consumer.metadata = '{\"a\": \"b\",}'",
            "trailing comma at line 1 column 11",
        ),
    ] {
        let found = problems(with_lines(lines));
        assert!(
            matches!(&found[..], [one] if one.to_string().contains(expected)),
            "{lines}: {found:?}"
        );
    }
    let untyped = "nats.servers = 'h'\nconsumer = { stream = 'S', durable = 'd' }\n[sink.stdout]";
    let found: Vec<_> = problems(load_text(untyped, &Environment::default()))
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(
        found,
        [
            "c.toml:3: sink.type: is missing; write type = \"stdout\" to use the settings in sink.stdout"
        ]
    );
}

#[test]
fn show_config_lists_unused_sinks_and_names_of_variables() {
    let shown = |name: &str| {
        with(&[("nats.token_env", name)])
            .unwrap()
            .effective
            .to_json()
    };
    for name in ["pw", "PGPASSWORD", "nats_token"] {
        assert_eq!(shown(name)["nats"]["token_env"]["value"], name);
    }
    assert_eq!(shown("hunter2")["nats"]["token_env"]["value"], "[redacted]");
    let unused = serde_json::json!({ "value": null, "origin": "default" });
    assert_eq!(shown("pw")["sink"]["stdout"]["record"], unused);
}

#[test]
fn show_config_prints_the_same_configuration_without_dead_letters_and_with_derived_defaults() {
    for lines in [
        "",
        "dead_letter.subject = 'dlq'\nmessage_authenticity.signature_header = 'Signature'",
    ] {
        let loaded = with_lines(lines).unwrap();
        let again = load_text(&loaded.effective.to_toml(), &Environment::default()).unwrap();
        assert_eq!(
            again.effective.changed(&loaded.effective),
            [""; 0],
            "{lines}"
        );
        assert_eq!(
            again.settings.dead_letter, loaded.settings.dead_letter,
            "{lines}"
        );
    }
}
