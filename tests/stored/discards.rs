//! The discards of a release, in their log and in an audit file. Today's audit must not take these
//! messages for lost.

use std::fs;

use jetsink_harness::audit::counts;
use jetsink_harness::{Rig, Settings, copy_folder};
use serde_json::{Value, json};

use crate::program::{Program, empty_server, restored_server, save_server};
use crate::release::Release;

const SERVER: &str = "discards/server";
const ARCHIVE: &str = "discards/archive";
const AUDIT_FILE: &str = "discards/audit.jsonl";

const SETTINGS: &str = "
    consumer = { stream = 'ORDERS', durable = 'archive' }
    dead_letter = { subject = 'dlq', stream = 'DLQ' }
    size_policy.max_payload_bytes = '2 B'
    sink.file.directory = 'archive'
";

/// The first three are too large. The release discards two of their dead letters.
const PAYLOADS: [&str; 4] = ["[1]", "[2]", "[3]", "4"];

#[tokio::test]
async fn the_log_is_read_and_continued() {
    for release in Release::since_0_10() {
        let (_rig, program) = restore(&release).await;
        let expected = json!({ "stored": 1, "discarded": 2, "dead_lettered": 1 });
        assert_eq!(audit(&program, "").await, expected, "{}", release.name);

        let discard = "dlq discard 3 -c jetsink.toml --because test --yes";
        program.run(discard).await.assert_success();
        let expected = json!({ "stored": 1, "discarded": 3 });
        assert_eq!(audit(&program, "").await, expected, "{}", release.name);
    }
}

#[tokio::test]
async fn an_audit_file_serves_in_place_of_the_log() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        let delete_log = "STREAM.DELETE.JETSINK_DISCARDS";
        rig.client.api(delete_log, &Value::Null).await;
        program.write("audit.jsonl", release.read(AUDIT_FILE));
        let found = audit(&program, "--discards audit.jsonl").await;
        let expected = json!({ "stored": 1, "discarded": 2, "dead_lettered": 1 });
        assert_eq!(found, expected, "{}", release.name);
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let rig = empty_server().await;
    for (name, subject) in [("ORDERS", "orders.>"), ("DLQ", "dlq")] {
        let stream = json!({ "name": name, "subjects": [subject] });
        rig.client.create_stream(&stream).await;
    }
    for payload in PAYLOADS {
        rig.client.publish("orders.new", payload).await;
    }
    let mut settings = Settings::parse(SETTINGS);
    program.settle(&rig, "ORDERS", &mut settings).await;
    for letter in [1, 2] {
        let discard = format!(
            "dlq discard {letter} -c jetsink.toml --because test --audit-file audit.jsonl --yes"
        );
        program.run(&discard).await.assert_success();
    }
    release.write(AUDIT_FILE, fs::read(program.path("audit.jsonl")).unwrap());
    copy_folder(&program.path("archive"), &release.path(ARCHIVE));
    save_server(rig, &release.path(SERVER)).await;
}

async fn restore(release: &Release) -> (Rig, Program) {
    let rig = restored_server(&release.path(SERVER)).await;
    let program = Program::today();
    copy_folder(&release.path(ARCHIVE), &program.path("archive"));
    let mut settings = Settings::parse(SETTINGS);
    settings.set("nats.servers", vec![rig.server.url()]);
    program.write("jetsink.toml", settings.text());
    (rig, program)
}

/// The counts of an audit that finds nothing missing.
async fn audit(program: &Program, flags: &str) -> Value {
    let line = format!("audit -c jetsink.toml --format json {flags}");
    let report = program.run(&line).await.assert_success().out;
    counts(&serde_json::from_slice(&report).unwrap())
}
