//! Exit codes, JSON fields, routes and metrics, as a program shows them during one fixed scenario with a real server.
//!
//! Add to the scenario, but do not change its steps: the facts of each release name them.

use std::collections::BTreeSet;

use jetsink_harness::{
    DEADLINE, Rig, Settings, ensure, eventually, free_port, request, whole_records,
};
use serde_json::{Value, json};

use crate::program::{Program, empty_server};
use crate::release::Release;

/// Statements about a program, one for each line of the fixture.
type Facts = BTreeSet<String>;

const FIXTURE: &str = "outputs.txt";

const SETTINGS: &str = r#"
    [consumer]
    stream = "ORDERS"
    durable = "archive"
    mode = "reconcile"
    expires = "1s"
    [dead_letter]
    subject = "dlq.orders"
    stream = "ORDERS_DLQ"
    [message_authenticity]
    enabled = true
    rules = [
        { subject = "orders.signed", algorithm = "hmac-sha256", key_id = "k", key_file = "k.key" },
        { subject = "orders.new", enabled = false },
    ]
    [size_policy]
    max_payload_bytes = "32 B"
    [sink.file]
    directory = "archive"
"#;

const CASES: &str = r#"
    [[case]]
    name = "holds"
    subject = "orders.new"
    expect = "pass"
    [[case]]
    name = "fails"
    subject = "orders.signed"
    expect = "pass"
"#;

const BEFORE_THE_DAEMON: &[&str] = &[
    "keygen --algorithm hmac-sha256 --key-id k --output k.key",
    "check -c jetsink.toml",
    "check -c invalid.toml",
    "check -c missing.toml",
    "run -c invalid.toml",
    "run -c other-stream.toml",
    "show-config -c jetsink.toml --format json",
    "permissions -c jetsink.toml",
    "sign -c jetsink.toml --key-id k --key-file k.key --subject orders.signed --format json",
    "verify -c jetsink.toml --subject orders.signed --format json",
    "explain -c jetsink.toml --subject orders.new --format json",
    "explain -c jetsink.toml --subject orders.signed --format json",
    "explain -c jetsink.toml --message missing.json",
    "test -c jetsink.toml cases.toml --format json",
    "config import nats-sinks.json",
    "status -c jetsink.toml",
    "dlq ls -c jetsink.toml",
    "dlq init -c jetsink.toml",
    "check -c other-stream.toml --connect --format json",
    "consumer show -c jetsink.toml",
    "consumer plan -c jetsink.toml --format json",
    "consumer apply -c jetsink.toml --yes --format json",
    "consumer plan -c longer-wait.toml --format json",
    "check -c jetsink.toml --connect --format json",
];

const BESIDE_THE_DAEMON: &[&str] = &[
    "status -c jetsink.toml --format json",
    "consumer show -c jetsink.toml --format json",
    "verify -c jetsink.toml --stream ORDERS --sequence 3 --format json",
    "verify -c jetsink.toml --dead-letter-stream ORDERS_DLQ --sequence 1 --format json",
    "dlq ls -c jetsink.toml --format json",
    "dlq stats -c jetsink.toml --format json",
    "dlq show 1 -c jetsink.toml",
    "dlq show 99 -c jetsink.toml",
    "dlq export -c jetsink.toml",
];

const AFTER_THE_DAEMON: &[&str] = &[
    "dlq redrive -c jetsink.toml --dry-run --format json",
    "dlq redrive 1 -c jetsink.toml --yes --format json",
    "dlq discard 2 -c jetsink.toml --yes --because test --audit-file audit.jsonl",
];

/// Their values differ from build to build, or are a matter of resolution.
const VARYING_LABELS: [&str; 4] = ["version", "commit", "rust", "le"];

#[tokio::test]
async fn every_exit_code_json_field_route_and_metric_is_there() {
    let today = observe(&Program::today()).await;
    for line in [BEFORE_THE_DAEMON, BESIDE_THE_DAEMON, AFTER_THE_DAEMON].concat() {
        assert!(
            today
                .iter()
                .any(|fact| fact.starts_with(&format!("{line} | exit"))),
            "usage error: {line}"
        );
    }
    for release in Release::since_0_10() {
        let facts = release.read(FIXTURE);
        assert!(!facts.is_empty(), "{}/{FIXTURE} is empty", release.name);
        let broken: Vec<_> = facts
            .lines()
            .filter(|fact| !today.contains(*fact))
            .collect();
        assert!(
            broken.is_empty(),
            "no longer true, of {}/{FIXTURE}:\n{}",
            release.name,
            broken.join("\n")
        );
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let mut facts = observe(program).await;
    // The fact with the type of a field implies the one without.
    let implied: Facts = facts
        .iter()
        .filter_map(|fact| Some(fact.rsplit_once(": ")?.0.to_owned()))
        .collect();
    facts.retain(|fact| !implied.contains(fact));
    let lines: String = facts.iter().map(|fact| format!("{fact}\n")).collect();
    release.write(FIXTURE, lines);
}

async fn observe(program: &Program) -> Facts {
    let (rig, port) = (empty_server().await, free_port());
    rig.client
        .create_stream(&json!({ "name": "ORDERS", "subjects": ["orders.>"] }))
        .await;
    let settings = write_inputs(program, &rig, port);
    let mut facts = Facts::new();
    run_all(program, BEFORE_THE_DAEMON, &mut facts).await;

    rig.client.publish("orders.new", r#"{"order":1}"#).await;
    rig.client
        .publish(
            "orders.new",
            r#"{"order":2,"note":"larger than the limit"}"#,
        )
        .await;
    rig.client.publish("orders.signed", r#"{"order":3}"#).await;
    let daemon = program.start(&settings);
    rig.settled("ORDERS", "archive").await;
    eventually("the daemon is ready", async || {
        let (status, body) = request(port, "GET /readyz", "", DEADLINE).await?;
        ensure(status == 200, body)
    })
    .await;
    run_all(program, BESIDE_THE_DAEMON, &mut facts).await;
    for route in ["/", "/livez", "/readyz", "/status", "/metrics"] {
        let (status, body) = request(port, &format!("GET {route}"), "", DEADLINE)
            .await
            .unwrap();
        if status != 404 {
            facts.insert(format!("GET {route} | status {status}"));
            add_json(&format!("GET {route}"), &body, &mut facts);
        }
        if route == "/metrics" {
            add_metrics(&body, &mut facts);
        }
    }
    if facts.contains("GET /status | .flow.behind_seconds") {
        add_age_of_backlog(program, &rig, port, &mut facts).await;
    }
    facts.insert(format!(
        "run, then SIGTERM | exit {}",
        daemon.stop().await.unwrap()
    ));

    run_all(program, AFTER_THE_DAEMON, &mut facts).await;
    add_json(
        "audit file",
        &std::fs::read_to_string(program.path("audit.jsonl")).unwrap(),
        &mut facts,
    );
    for record in whole_records(&program.path("archive")) {
        add_fields("record", "", &record.json, &mut facts);
    }
    for letter in rig.client.messages("ORDERS_DLQ").await {
        add_fields("dead letter", "", &letter.json(), &mut facts);
        let names = letter
            .headers
            .lines()
            .filter_map(|line| line.split_once(':'));
        facts.extend(names.map(|(name, _)| format!("dead letter | header {name}")));
    }
    facts
}

/// `behind_seconds` is a number only while a message waits, so this holds one back.
async fn add_age_of_backlog(program: &Program, rig: &Rig, port: u16, facts: &mut Facts) {
    let pause = "CONSUMER.PAUSE.ORDERS.archive";
    let until = json!({ "pause_until": "2100-01-01T00:00:00Z" });
    rig.client.api(pause, &until).await;
    rig.client.publish("orders.new", r#"{"order":4}"#).await;
    let body = eventually("the status shows the backlog", async || {
        let (_, body) = request(port, "GET /status", "", DEADLINE).await?;
        let status: Value = serde_json::from_str(&body).unwrap();
        if status["flow"]["waiting"] == 1 {
            Ok(body)
        } else {
            Err(body)
        }
    })
    .await;
    let mut with_backlog = Facts::new();
    add_json("GET /status", &body, &mut with_backlog);
    let command = "status -c jetsink.toml --format json";
    run_all(program, &[command], &mut with_backlog).await;
    with_backlog.retain(|fact| fact.contains(".flow.behind_seconds"));
    facts.append(&mut with_backlog);
    rig.client.api(pause, &json!({})).await;
    rig.settled("ORDERS", "archive").await;
}

fn write_inputs(program: &Program, rig: &Rig, admin_port: u16) -> Settings {
    let mut settings = Settings::parse(SETTINGS);
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("admin.listen", format!("127.0.0.1:{admin_port}"));
    program.write("jetsink.toml", settings.text());
    program.write(
        "invalid.toml",
        settings.clone().set("consumer.unknown", 1).text(),
    );
    program.write(
        "other-stream.toml",
        settings.clone().set("consumer.stream", "MISSING").text(),
    );
    program.write(
        "longer-wait.toml",
        settings.clone().set("consumer.ack_wait", "2m").text(),
    );
    program.write("cases.toml", CASES);
    let of_nats_sinks = json!({
        "nats": { "url": "nats://127.0.0.1:4222", "stream": "S", "consumer": "d", "subject": "s.>" },
        "sink": { "type": "file", "directory": "archive" },
    });
    program.write("nats-sinks.json", of_nats_sinks.to_string());
    settings
}

async fn run_all(program: &Program, lines: &[&str], facts: &mut Facts) {
    for line in lines {
        let ran = program.run(line).await;
        let is_unknown_to_release = ran.code == Some(2) && ran.err.contains("try '--help'");
        if !is_unknown_to_release {
            facts.insert(format!("{line} | exit {}", ran.code.unwrap()));
            add_json(line, &ran.text(), facts);
        }
    }
}

/// Adds the fields of the JSON values with which the text begins.
fn add_json(source: &str, text: &str, facts: &mut Facts) {
    for value in serde_json::Deserializer::from_str(text)
        .into_iter()
        .map_while(Result::ok)
    {
        add_fields(source, "", &value, facts);
    }
}

fn add_fields(source: &str, path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        // A field that is null in this scenario only has to exist.
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(items) => {
            items
                .iter()
                .for_each(|item| add_fields(source, &format!("{path}[]"), item, facts));
            Some("array")
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(name, field)| {
                add_fields(source, &format!("{path}.{name}"), field, facts)
            });
            Some("object")
        }
    };
    if !path.is_empty() {
        facts.insert(format!("{source} | {path}"));
        facts.extend(kind.map(|kind| format!("{source} | {path}: {kind}")));
    }
}

fn add_metrics(text: &str, facts: &mut Facts) {
    for line in text.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            facts.insert(format!("metric | {name_and_type}"));
        }
        let Some((name, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        for label in rest.rsplit_once('}').unwrap().0.split(',') {
            let (label_name, _) = label.split_once('=').unwrap();
            let label = if VARYING_LABELS.contains(&label_name) {
                label_name
            } else {
                label
            };
            facts.insert(format!("metric | {name}{{{label}}}"));
        }
    }
}
