//! A file, variables and flags give the same settings.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::json;

const FILE: &str = r#"
nats = { servers = "URL", user = "app", password_file = "password", tls = { ca_file = "own.crt", certificate_file = "own.crt", key_file = "own.key" } }
consumer = { stream = "ORDERS", durable = "archive" }
dead_letter.subject = "dlq.orders"
sink.file = { directory = "out", compression = "gzip" }
"#;
const CREDENTIALS: &str = "export JETSINK_NATS__USER=app JETSINK_NATS__PASSWORD_FILE=password \
    JETSINK_NATS__TLS__CA_FILE=own.crt JETSINK_NATS__TLS__CERTIFICATE_FILE=own.crt \
    JETSINK_NATS__TLS__KEY_FILE=own.key JETSINK_NATS__TOKEN_FILE=";
const PIPELINE: &str = "export JETSINK_CONSUMER__STREAM=ORDERS JETSINK_CONSUMER__DURABLE=$'archive\\n' \
    JETSINK_DEAD_LETTER__SUBJECT=dlq.orders JETSINK_SINK__FILE__DIRECTORY=out \
    JETSINK_SINK__FILE__COMPRESSION=gzip";
const OF_NATS: &str = "export NATS_USER=app NATS_PASSWORD=$'made-up\\n' NATS_CA=own.crt NATS_CERT=own.crt NATS_KEY=own.key";
const FLAGS: &str = "-s $URL --user app --password-file password --tlsca own.crt --tlscert own.crt --tlskey own.key";

/// A server with three orders that wants a password and a client certificate. Its own certificate
/// is self-signed, as by `openssl req -x509`.
async fn protected() -> Shell {
    let mut shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let copy = json!({ "name": "COPY", "subjects": ["copy"] });
    shell.client.create_stream(&copy).await;
    let key = KeyPair::generate().unwrap();
    let mut parameters = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for (name, text) in [
        ("own.crt", parameters.self_signed(&key).unwrap().pem()),
        ("own.key", key.serialize_pem()),
        ("password", "made-up".into()),
        ("file.toml", FILE.replace("URL", &shell.server.url())),
    ] {
        std::fs::write(shell.path(name), text).unwrap();
    }
    let (certificate, key) = (shell.path("own.crt"), shell.path("own.key"));
    shell.server.stop().await;
    shell.server.configure(&format!(
        "authorization {{ user: app, password: made-up }}\n\
         tls {{ cert_file: {certificate:?}, key_file: {key:?}, ca_file: {certificate:?}, verify: true, timeout: 30 }}"
    ));
    shell.server.restart().await;
    shell
}

#[tokio::test]
async fn each_command_gives_the_same_result_with_a_file_variables_and_flags() {
    let shell = protected().await;
    let first_run = "jetsink dlq init -c file.toml && jetsink run -c file.toml --until-end";
    assert_ended(&shell.run(first_run).await, 0, "3 stored");

    let pipeline = "--stream ORDERS --durable archive --to out --set sink.file.compression=gzip";
    // Each command, its flags in place of a configuration if it has any, and its result.
    let commands = [
        (
            "run --until-end",
            Some(pipeline),
            "Durable archive had no message left",
        ),
        ("audit", Some(pipeline), "Nothing is missing"),
        ("export", Some("--stream ORDERS"), "Exported 3 messages"),
        (
            "dlq init",
            Some("--stream ORDERS_DLQ --subject dlq.orders"),
            "stream ORDERS_DLQ exists",
        ),
        (
            "restore --to COPY --to-subject copy --dry-run",
            Some("--from out"),
            "would publish 3 messages",
        ),
        ("check --connect", None, "3 kept"),
        ("consumer show", None, "archive"),
    ];
    let variables = format!("{CREDENTIALS} JETSINK_NATS__SERVERS=$URL");
    for (command, flags, result) in commands {
        let mut lines = vec![
            format!("jetsink {command} -c file.toml"),
            format!("{variables}; {PIPELINE}; jetsink {command}"),
        ];
        if let Some(flags) = flags {
            lines.extend([
                format!("jetsink {command} {flags} {FLAGS}"),
                format!("{variables}; jetsink {command} {flags}"),
                format!("{OF_NATS} NATS_URL=$URL; jetsink {command} {flags}"),
            ]);
        }
        for line in lines {
            let ran = shell
                .run(&format!("URL=$NATS_URL; unset NATS_URL; {line} >&2"))
                .await;
            assert!(
                ran.code == Some(0) && ran.err.contains(result),
                "{line}: {}",
                ran.err
            );
        }
    }
}

#[tokio::test]
async fn credentials_of_variables_do_not_go_to_a_server_that_was_chosen_otherwise() {
    let shell = protected().await;
    for variables in [
        OF_NATS.to_owned(),
        CREDENTIALS.to_owned(),
        format!("{CREDENTIALS} JETSINK_NATS__SERVERS=other.example"),
    ] {
        let flags = "-s $NATS_URL --tlsca own.crt --tlscert own.crt --tlskey own.key";
        let ran = shell
            .run(&format!(
                "{variables}; jetsink export --stream ORDERS {flags}"
            ))
            .await;
        assert!(
            ran.err.contains("none is set") || ran.err.contains("also requires"),
            "{}",
            ran.err
        );
    }
}

#[tokio::test]
async fn init_writes_what_run_would_use_except_the_headers() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    let variables = "JETSINK_SINK__HTTP__BATCH=json_array JETSINK_SINK__HTTP__RECORD=full JETSINK_SINK__HTTP__HEADERS__X_TEAM=hunter2";
    let flags = format!(
        "--stream ORDERS --to {} --set sink.http.record=payload -H 'X-Key: hunter2'",
        endpoint.url()
    );
    shell.publish("orders.new", 1).await;
    shell
        .run(&format!("{variables} jetsink run {flags} --until-end"))
        .await
        .assert_success();
    let init = shell
        .run(&format!(
            "{variables} jetsink init {flags} && cat jetsink.toml >&2"
        ))
        .await;
    assert_ended(&init, 0, "WEBHOOK_HEADERS");
    assert!(!init.err.contains("hunter2"), "{}", init.err);

    shell.publish("orders.new", 1).await;
    let secrets = "WEBHOOK_HEADERS='x-key: hunter2' JETSINK_SINK__HTTP__HEADERS__X_TEAM=hunter2";
    shell
        .run(&format!(
            "jetsink dlq init && {secrets} jetsink run --until-end"
        ))
        .await
        .assert_success();
    let requests = endpoint.accepted();
    assert_eq!(requests.len(), 2);
    for request in requests {
        assert_eq!(request.body, r#"[{"order":1}]"#);
        assert_eq!(
            [&request.headers["x-key"], &request.headers["x-team"]],
            ["hunter2"; 2]
        );
    }
}

#[tokio::test]
async fn a_setting_that_changes_the_source_or_the_destination_needs_a_durable() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    shell
        .run("jetsink init --stream ORDERS --to out && jetsink dlq init")
        .await
        .assert_success();
    for flags in [
        "--set sink.file.directory=b",
        "--stream ORDERS --to http://127.0.0.1:1/ --set sink.http.url_env=HOOK_URL",
    ] {
        assert_ended(
            &shell.run(&format!("jetsink run --until-end {flags}")).await,
            2,
            "--durable",
        );
    }
    for (flags, stored) in [
        ("--set sink.file.directory=b --durable b", "2 stored"),
        (
            "--stream ORDERS --to a --set sink.file.directory=c",
            "2 stored",
        ),
        (
            "--stream ORDERS --to a --set sink.file.directory=d",
            "2 stored",
        ),
        (
            "--stream ORDERS --to a --set sink.file.directory=./d/",
            "no message left",
        ),
    ] {
        assert_ended(
            &shell.run(&format!("jetsink run --until-end {flags}")).await,
            0,
            stored,
        );
    }
}

#[tokio::test]
async fn check_reports_the_rejections_of_a_size_limit_without_any_rule() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    shell.client.publish("orders.new", "1").await;
    let init = "jetsink init --stream ORDERS --to out --set size_policy.max_payload_bytes=5";
    let check = shell
        .run(&format!(
            "{init} && jetsink dlq init && jetsink check --connect >&2"
        ))
        .await;
    assert_ended(
        &check,
        0,
        "sample_mismatch: 3 of 4 sampled messages would be rejected",
    );
    let run = shell
        .run("jetsink run --until-end --set size_policy.enabled=false")
        .await;
    assert_ended(&run, 0, "4 stored");
}

#[tokio::test]
async fn init_does_not_write_a_secret_that_was_given_as_a_name() {
    let shell = Shell::new(ServerKind::New).await;
    let secret = "q7Zt41Kx9mB2vLr8";
    for key in ["headers_env", "headers_file"] {
        let line = format!(
            "jetsink init --stream ORDERS --to http://127.0.0.1:1/ --set sink.http.{key}={secret} -o {key}.toml && cat {key}.toml"
        );
        let shown = shell.run(&line).await.assert_success().combined();
        assert!(!shown.contains(secret), "{shown}");
    }
}
