//! The durables that a release has created, with jetsink's keys in their metadata. Today's jetsink
//! must read these keys, and continue where the release stopped.

mod fixture;
mod pipelines;

use jetsink_harness::{Rig, Settings};
use serde_json::Value;

pub(crate) use self::fixture::record;
use self::fixture::restore;
use self::pipelines::{Pipeline, orders_of_flags, run_flags};
use crate::program::Program;
use crate::release::Release;
use crate::stored::ALL;

/// These fields of a record depend on the directory in which the pipeline runs.
const LOCATION_FIELDS: [&str; 10] = [
    "address",
    "destination",
    "directory",
    "file",
    "filled",
    "keyed",
    "mount",
    "path",
    "place",
    "relative",
];

#[tokio::test]
async fn each_pipeline_continues_on_its_durable() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        for pipeline in Pipeline::ALL {
            let context = format!("{}/{pipeline:?}", release.name);
            let mut recorded = stored_record(&rig, pipeline).await;
            let daemon = program.start(&pipeline.settings(&rig));
            rig.settled("ORDERS", pipeline.durable()).await;
            assert_eq!(daemon.stop().await, Some(0), "{context}");
            assert_eq!(pipeline.orders(&program), ALL, "{context}");

            // The daemon updates the record in the background, and can stop before that.
            let apply = "consumer apply -c jetsink.toml --yes";
            program.run(apply).await.assert_success();
            let fields = recorded.as_object_mut().unwrap();
            fields.retain(|name, _| !LOCATION_FIELDS.contains(&name.as_str()));
            assert_has_fields(&stored_record(&rig, pipeline).await, &recorded, &context);
        }
    }
}

#[tokio::test]
async fn consumer_show_reads_each_record() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        for pipeline in Pipeline::ALL {
            let context = format!("{}/{pipeline:?}", release.name);
            let recorded = stored_record(&rig, pipeline).await;
            program.write("jetsink.toml", pipeline.settings(&rig).text());
            let show = "consumer show -c jetsink.toml --format json";
            let shown = program.run(show).await.assert_success().out;
            let shown: Value = serde_json::from_slice(&shown).unwrap();
            assert_has_fields(&shown["record"], &recorded, &context);
        }
    }
}

#[tokio::test]
async fn a_record_reveals_a_lost_mask_and_changed_variables() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        let same = Pipeline::Command.settings(&rig);
        let mut without_mask = same.clone();
        without_mask.unset("transform");
        let mut redirected = same.clone();
        redirected.set("sink.exec.environment.OUTPUT", "other.ndjson");
        for (settings, is_changed) in [(same, false), (without_mask, true), (redirected, true)] {
            let warns = check_finds(&program, &settings, "pipeline_changed").await;
            assert_eq!(warns, is_changed, "{}:\n{}", release.name, settings.text());
        }
    }
}

#[tokio::test]
async fn the_mark_on_the_reader_of_advisories_reveals_a_lost_durable() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        let delete = format!("CONSUMER.DELETE.ORDERS.{}", Pipeline::Command.durable());
        rig.client.api(&delete, &Value::Null).await;
        let settings = Pipeline::Command.settings(&rig);
        let warns = check_finds(&program, &settings, "effects_repeated").await;
        assert!(warns, "{}", release.name);
    }
}

#[tokio::test]
async fn a_record_without_its_condition_refuses_a_second_durable_with_any_condition() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        let mut settings = Pipeline::Command.settings(&rig);
        settings
            .set("consumer.durable", "second")
            .set("consumer.filter_subjects", vec!["orders.new"])
            .set("transform.where", "payload.order > 0");
        let is_refused = check_finds(&program, &settings, "effects_repeated").await;
        assert_eq!(is_refused, release.name == "0.10.0", "{}", release.name);
    }
}

#[tokio::test]
async fn flags_continue_on_their_derived_durable_and_compare_its_filter() {
    for release in Release::since_0_10() {
        let (rig, program) = restore(&release).await;
        run_flags(&program, &rig, &[]).await.assert_success();
        assert_eq!(orders_of_flags(&program), [1, 3, 4], "{}", release.name);

        let other_filter = ["--set", "transform.rules=[{ keep = 'payload.order > 9' }]"];
        let refused = run_flags(&program, &rig, &other_filter).await;
        let log = refused.combined();
        assert_eq!(refused.code, Some(78), "{}: {log}", release.name);
        assert!(log.contains("another filter"), "{}: {log}", release.name);
    }
}

/// The pipeline's record as the server has it.
async fn stored_record(rig: &Rig, pipeline: Pipeline) -> Value {
    let info = rig.client.consumer_info("ORDERS", pipeline.durable()).await;
    let record = &info["config"]["metadata"]["jetsink.pipeline"];
    serde_json::from_str(record.as_str().unwrap()).unwrap()
}

/// Today's record may have further fields.
#[track_caller]
fn assert_has_fields(today: &Value, recorded: &Value, context: &str) {
    for (name, value) in recorded.as_object().unwrap() {
        assert_eq!(today[name], *value, "{context}: {name}");
    }
}

/// Whether `check --connect` has a finding with this code.
async fn check_finds(program: &Program, settings: &Settings, code: &str) -> bool {
    program.write("jetsink.toml", settings.text());
    let check = "check -c jetsink.toml --connect --format json";
    let ran = program.run(check).await;
    let report: Value = serde_json::from_slice(&ran.out).expect(&ran.err);
    let findings = report["findings"].as_array().unwrap();
    findings.iter().any(|finding| finding["code"] == code)
}
