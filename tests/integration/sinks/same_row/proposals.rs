//! Appends what `jetsink columns` proposes for each kind of event in `events.toml`, and runs it.

use std::collections::BTreeMap;
use std::fs;

use async_nats::HeaderMap;
use jetsink_harness::{Rig, RigPlan};
use serde::Deserialize;

use super::{Database, pipeline, run_command};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Events {
    payloads: [String; 2],
    #[serde(default)]
    headers: BTreeMap<String, String>,
    subject_column: Option<String>,
    proposed: Vec<String>,
}

pub(super) async fn store_all_events(database: &Database) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let kinds: BTreeMap<String, Events> = toml::from_str(include_str!("events.toml")).unwrap();
    for (kind, events) in &kinds {
        store(&rig, database, kind, events).await;
    }
}

async fn store(rig: &Rig, database: &Database, kind: &str, events: &Events) {
    let subjects = ["cellar", "kitchen"].map(|device| format!("src.{kind}.{device}"));
    let mut headers = HeaderMap::new();
    for (name, value) in &events.headers {
        headers.insert(name.as_str(), value.as_str());
    }
    for (subject, payload) in subjects.iter().zip(&events.payloads) {
        rig.client
            .publish_with(subject, headers.clone(), payload.as_str())
            .await;
    }
    let sink = database.settings(&format!("sink.postgres.table = '{kind}'"));
    let mut settings = pipeline(rig, &sink);
    settings
        .set("consumer.durable", kind)
        .set("consumer.mode", "create_if_missing")
        .set("consumer.filter_subjects", vec![format!("src.{kind}.*")]);
    // As in the file of `jetsink init`, the sink comes last.
    let start = settings.unset("sink").text() + &sink.text();
    let config = rig.folder().join("events.toml");
    fs::write(&config, &start).unwrap();

    let proposal = run_command(&config, &["columns"])
        .await
        .assert_success()
        .text();
    for expected in &events.proposed {
        assert!(proposal.contains(expected), "{expected}: {proposal}");
    }
    assert!(
        !proposal.contains("Authorization") && !proposal.contains("Nats-"),
        "{proposal}"
    );
    fs::write(&config, start + &proposal).unwrap();
    let run = run_command(&config, &["run", "--until-end"])
        .await
        .assert_success();

    let column = events.subject_column.as_deref().unwrap_or("subject");
    let sql = format!("SELECT DISTINCT {column} FROM {kind} ORDER BY {column}");
    assert_eq!(database.sql(&sql).await, subjects, "{proposal}{}", run.err);
}
