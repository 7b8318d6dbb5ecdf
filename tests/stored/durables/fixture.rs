//! Records and restores a server's store with its durables, together with their destinations.

use std::fs;

use jetsink_harness::{Rig, copy_folder, ensure, eventually};
use serde_json::{Value, json};

use super::pipelines::{DATA, Pipeline, run_flags};
use crate::program::{Program, empty_server, restored_server, save_server};
use crate::release::Release;
use crate::stored::RECORDED;

const SERVER: &str = "durables/server";
const DESTINATIONS: &str = "durables/data";

pub(crate) async fn record(release: &Release, program: &Program) {
    let rig = empty_server().await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    rig.client.create_stream(&stream).await;
    for order in 1..=RECORDED {
        publish(&rig, order).await;
    }
    fs::create_dir(program.path(DATA)).unwrap();
    // The private keys stay outside the fixture.
    for (algorithm, id) in [("x25519", "archive"), ("ed25519", "producer")] {
        let keygen = format!(
            "keygen --algorithm {algorithm} --key-id {id} --output {id}.key --public {DATA}/{id}.pub"
        );
        program.run(&keygen).await.assert_success();
    }
    for pipeline in Pipeline::ALL {
        record_pipeline(program, &rig, pipeline).await;
    }
    run_flags(program, &rig, &[]).await.assert_success();
    copy_folder(&program.path(DATA), &release.path(DESTINATIONS));
    save_server(rig, &release.path(SERVER)).await;
}

async fn record_pipeline(program: &Program, rig: &Rig, pipeline: Pipeline) {
    let mut settings = pipeline.settings(rig);
    // The rules of the command leave out some subjects of the stream. 0.11.0 needs the digest.
    let accepted = vec!["subjects_unmasked:d205bc", "subjects_unmasked:orders.>"];
    settings.set("consumer.accept", accepted);
    let durable = pipeline.durable();
    program.write("jetsink.toml", settings.text());
    let init = "dlq init -c jetsink.toml";
    program.run(init).await.assert_success();
    let daemon = program.start(&settings);
    wait_for_metadata(rig, "ORDERS", durable, "jetsink.pipeline").await;
    rig.settled("ORDERS", durable).await;
    // Only a sink whose effects cannot be taken back marks its reader of advisories.
    if matches!(pipeline, Pipeline::Command) {
        let stream = format!("advisories-ORDERS-{durable}");
        let reader = format!("jetsink-ORDERS-{durable}");
        wait_for_metadata(rig, &stream, &reader, "jetsink.stream_created").await;
    }
    assert_eq!(daemon.stop().await, Some(0));
}

async fn wait_for_metadata(rig: &Rig, stream: &str, durable: &str, key: &str) {
    let subject = format!("CONSUMER.INFO.{stream}.{durable}");
    eventually("the durable has its metadata", async || {
        let info = rig.client.try_api(&subject, &Value::Null).await?;
        let has_key = info["config"]["metadata"][key].is_string();
        ensure(has_key, info.to_string())
    })
    .await;
}

/// The release's server with a new message, and today's program beside the release's destinations.
pub(super) async fn restore(release: &Release) -> (Rig, Program) {
    let rig = restored_server(&release.path(SERVER)).await;
    publish(&rig, RECORDED + 1).await;
    let program = Program::today();
    copy_folder(&release.path(DESTINATIONS), &program.path(DATA));
    (rig, program)
}

async fn publish(rig: &Rig, order: u64) {
    let payload = json!({ "order": order, "email": "ann@example.org" });
    rig.client.publish("orders.new", payload.to_string()).await;
}
