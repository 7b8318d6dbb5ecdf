//! The dead letters of a release, on their stream and in an export file. Today's jetsink restores each original from them.

use jetsink_harness::{Rig, Settings};
use serde_json::json;

use crate::program::{Program, empty_server, restored_server, save_server};
use crate::release::Release;

const SERVER: &str = "dead-letters/server";
const EXPORT: &str = "dead-letters/export.jsonl";

#[tokio::test]
async fn originals_are_redriven_from_the_stream() {
    for release in Release::all() {
        let rig = restored_server(&release.path(SERVER)).await;
        assert_redrive_restores_originals(&release, &rig, "DLQ").await;
    }
}

#[tokio::test]
async fn originals_are_redriven_from_an_export_file() {
    for release in Release::all() {
        let (rig, program) = (empty_server().await, Program::today());
        create_work_queue(&rig).await;
        rig.client
            .create_stream(&json!({ "name": "COPY", "subjects": ["copy"] }))
            .await;
        program.write("export.jsonl", release.read(EXPORT));
        let line = format!(
            "dlq import export.jsonl --stream COPY --to copy --yes --server {}",
            rig.server.url()
        );
        program.run(&line).await.assert_success();
        assert_redrive_restores_originals(&release, &rig, "COPY").await;
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let rig = empty_server().await;
    create_work_queue(&rig).await;
    rig.client
        .create_stream(&json!({ "name": "DLQ", "subjects": ["dlq"], "max_msg_size": 8192 }))
        .await;
    for original in originals(release) {
        rig.client.publish("jobs.new", original).await;
    }
    let mut settings = Settings::parse(
        "[dead_letter]\nsubject = 'dlq'\nstream = 'DLQ'\n[size_policy]\nmax_payload_bytes = '2 B'\n[sink.file]\ndirectory = 'unused'",
    );
    program.drain(&rig, "JOBS", &mut settings).await;
    release.write(
        EXPORT,
        program
            .run("dlq export -c jetsink.toml")
            .await
            .assert_success()
            .out,
    );
    save_server(rig, &release.path(SERVER)).await;
}

/// JSON, bytes that are no text, and a body whose letter needs several parts.
fn originals(release: &Release) -> [Vec<u8>; 3] {
    // This release could not write more than two parts.
    let words = if release.name == "e3bc5cb" {
        1_200
    } else {
        5_000
    };
    let large: String = (0..words).map(|word| format!("{word:04} ")).collect();
    [
        br#"{"total": 129.50}"#.to_vec(),
        vec![0xff, 0, 0xfe],
        large.into_bytes(),
    ]
}

/// A work queue forgets a settled message, so the dead letter is the only copy.
async fn create_work_queue(rig: &Rig) {
    rig.client
        .create_stream(&json!({ "name": "JOBS", "subjects": ["jobs.>"], "retention": "workqueue" }))
        .await;
}

async fn assert_redrive_restores_originals(release: &Release, rig: &Rig, stream: &str) {
    let line = format!(
        "dlq redrive --stream {stream} --to-stream JOBS --yes --server {}",
        rig.server.url()
    );
    Program::today().run(&line).await.assert_success();
    let bodies: Vec<_> = rig
        .client
        .messages("JOBS")
        .await
        .into_iter()
        .map(|message| message.payload)
        .collect();
    let sizes: Vec<_> = bodies.iter().map(Vec::len).collect();
    assert!(
        bodies == originals(release),
        "{}: other bodies, of {sizes:?} bytes",
        release.name
    );
    assert!(
        rig.client.messages(stream).await.is_empty(),
        "{}: parts are left",
        release.name
    );
}
