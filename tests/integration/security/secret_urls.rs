//! `url_file`, `url_env` and `url_credential`.

use std::fs;

use jetsink_harness::servers::{Clickhouse, Postgres};
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, Settings, eventually};
use serde_json::json;

fn settings(rig: &Rig, sink: &str, key: &str, value: &str) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", sink)
        .set(&format!("sink.{sink}.{key}"), value);
    settings
}

async fn deliver_one(rig: &Rig) {
    rig.client.publish("src.a", "{}").await;
    rig.drained().await;
}

#[tokio::test]
async fn a_new_webhook_needs_no_restart_and_a_wrong_one_loses_nothing() {
    let (rig, endpoint) = (
        RigPlan::unlimited_deliveries().start().await,
        Endpoint::start(),
    );
    let file = rig.folder().join("webhook");
    let settings = settings(&rig, "http", "url_file", "~/webhook");
    let mut daemon = Daemon::start(&settings, &[("HOME", rig.folder().to_str().unwrap())]);
    daemon
        .not_ready_because("sink.http.url_file: cannot read the file")
        .await;

    fs::write(&file, format!("\u{feff} {}/first\r\n\r\n", endpoint.url())).unwrap();
    deliver_one(&rig).await;
    fs::write(&file, "hunter2").unwrap();
    rig.client.publish("src.a", "{}").await;
    daemon.not_ready_because("or https:// URL").await;
    fs::write(&file, format!("{}/second/{{tokens[1]}}", endpoint.url())).unwrap();
    rig.drained().await;

    let targets: Vec<_> = endpoint
        .accepted()
        .into_iter()
        .map(|request| request.target)
        .collect();
    assert_eq!(targets, ["/hook/first", "/hook/second/a"]);
    assert!(!daemon.log().contains("hunter2"), "{}", daemon.log());
}

#[tokio::test]
async fn a_url_that_appears_later_cannot_switch_tls_off() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let (file, authority) = (rig.folder().join("webhook"), rig.folder().join("ca.pem"));
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(&authority, made.cert.pem()).unwrap();
    let mut settings = settings(&rig, "http", "url_file", file.to_str().unwrap());
    settings.set("sink.http.ca_file", authority.to_str().unwrap());
    rig.client.publish("src.a", "{}").await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.not_ready_because("cannot read the file").await;
    fs::write(&file, endpoint.url()).unwrap();
    daemon
        .not_ready_because("sink.http.ca_file: is for TLS")
        .await;
    assert!(endpoint.accepted().is_empty());
}

#[tokio::test]
async fn postgres_takes_its_url_from_a_variable() {
    let (rig, server) = (Rig::start().await, Postgres::start().await);
    let mut settings = settings(&rig, "postgres", "url_env", "DATABASE_URL");
    settings.set("sink.postgres.table", "orders");
    let daemon = Daemon::start(&settings, &[("DATABASE_URL", &server.url())]);
    deliver_one(&rig).await;
    assert_eq!(server.sql("SELECT subject FROM orders").await, ["src.a"]);
    let shown = format!("postgres://[redacted]@127.0.0.1:{}/postgres", server.port());
    assert!(daemon.page().await.contains(&shown));
}

#[tokio::test]
async fn clickhouse_takes_its_url_from_a_credential() {
    let (rig, server) = (Rig::start().await, Clickhouse::start().await);
    fs::write(rig.folder().join("database"), server.url()).unwrap();
    let mut settings = settings(&rig, "clickhouse", "url_credential", "database");
    settings
        .set("sink.clickhouse.table", "orders")
        .set("delivery.linger", "0s");
    let _daemon = Daemon::start(
        &settings,
        &[("CREDENTIALS_DIRECTORY", rig.folder().to_str().unwrap())],
    );
    deliver_one(&rig).await;
    assert_eq!(server.sql("SELECT subject FROM orders").await, ["src.a"]);
}

#[tokio::test]
async fn mqtt_takes_its_url_from_a_variable() {
    let mut plan = RigPlan::unlimited_deliveries();
    let url = format!("mqtt://127.0.0.1:{}", plan.server.open_mqtt_gateway());
    let rig = plan.start().await;
    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy"] }))
        .await;
    let mut settings = settings(&rig, "mqtt", "url_env", "BROKER_URL");
    settings.set("sink.mqtt.topic", "copy");
    let _daemon = Daemon::start(&settings, &[("BROKER_URL", &url)]);
    deliver_one(&rig).await;
    let copied = async || {
        rig.client
            .messages("COPY")
            .await
            .pop()
            .ok_or_else(String::new)
    };
    assert_eq!(
        eventually("the broker has the message", copied)
            .await
            .json(),
        json!({})
    );
}
