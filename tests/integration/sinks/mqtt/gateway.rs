//! MQTT through the gateway of the source's own server: copies of its messages, and a sink that
//! publishes back into its stream.

use jetsink_harness::servers::Mosquitto;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{MqttClient, MqttPublish, ServerKind, free_port};
use serde_json::json;

use crate::commands::run::changes::support::word_after;

const LOOP: &str = "lead back into stream ORDERS";

/// Returns the port of the gateway too. `settings` are further lines for the server.
async fn shell_with_gateway(kind: ServerKind, settings: &str) -> (Shell, u16) {
    let (mut shell, port) = (Shell::new(kind).await, free_port());
    shell.server.stop().await;
    shell.server.configure(&format!(
        "server_name: gateway\nmqtt {{ listen: \"127.0.0.1:{port}\" }}\n{settings}"
    ));
    shell.server.restart().await;
    shell.client.has_stored("ORDERS", 0).await;
    (shell, port)
}

/// A device publishes an order with each quality of service.
async fn publish_as_device(shell: &Shell, port: u16) {
    let mut device = MqttClient::connect(port, "device").await;
    for qos in 0..=2 {
        let body = format!(r#"{{"id":{qos}}}"#);
        device
            .publish(&MqttPublish::new("orders/a.b", qos, body.as_bytes()))
            .await;
    }
    shell.client.has_stored("ORDERS", 3).await;
}

fn rows(shell: &Shell, file: &str) -> Vec<(u8, Option<String>, Option<u8>)> {
    let database = rusqlite::Connection::open(shell.path(file)).unwrap();
    let mut query = database
        .prepare("SELECT id, topic, qos FROM orders ORDER BY id")
        .unwrap();
    let rows = query.query_map([], |row| row.try_into()).unwrap();
    rows.map(Result::unwrap).collect()
}

#[tokio::test]
async fn a_redrive_and_a_restore_give_the_rows_of_the_first_delivery() {
    const COLUMNS: &str = "--column id:integer=payload.id --column topic:text=mqtt.topic --column qos:integer=mqtt.qos";
    const CONDITION: &str = r#"--set 'transform.where=mqtt.topic == "orders/a.b"'"#;
    const REJECT: &str = "--set size_policy.max_payload_bytes=1B";
    let (shell, port) = shell_with_gateway(ServerKind::New, "").await;
    publish_as_device(&shell, port).await;
    let expected =
        Vec::from_iter((0..=2).map(|qos| (qos, Some("orders/a.b".to_owned()), Some(qos))));
    let archive = "jetsink run --stream ORDERS --to archive --until-end";
    shell.run(archive).await.assert_success();

    let init = format!("jetsink init --stream ORDERS --to sqlite:a.db {COLUMNS} {CONDITION}");
    shell.run(&init).await.assert_success();
    let rejecting = shell
        .run(&format!("jetsink run --until-end --dlq-init {REJECT}"))
        .await;
    assert_ended(&rejecting, 0, "3 dead letters");
    shell
        .run("jetsink dlq redrive --yes --allow-repeats && jetsink run --until-end")
        .await
        .assert_success();
    assert_eq!(rows(&shell, "a.db"), expected);

    let without_fields = Vec::from_iter((0..=2).map(|id| (id, None, None)));
    for (name, flags, expected) in [
        ("b", "", &expected),
        ("c", "--to-subject 'orders.old.{subject}'", &without_fields),
    ] {
        shell.client.api("STREAM.DELETE.ORDERS", &json!(null)).await;
        let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
        shell.client.create_stream(&stream).await;
        let line = format!(
            "jetsink restore --from archive --stream ORDERS --to ORDERS {flags} --yes && \
             jetsink run --stream ORDERS --to sqlite:{name}.db {COLUMNS} --until-end"
        );
        shell.run(&line).await.assert_success();
        assert_eq!(rows(&shell, &format!("{name}.db")), *expected);
    }
}

#[tokio::test]
async fn a_letter_stays_if_the_pipeline_would_skip_its_copy() {
    let (shell, port) = shell_with_gateway(ServerKind::New, "").await;
    publish_as_device(&shell, port).await;
    let init =
        r#"jetsink init --stream ORDERS --to out --set 'transform.where="Nmqtt-Pub" in headers'"#;
    shell.run(init).await.assert_success();
    let rejecting = "jetsink run --until-end --dlq-init --set size_policy.enabled=true --set size_policy.max_payload_bytes=1";
    assert_ended(&shell.run(rejecting).await, 0, "3 dead letters");
    let redrive = shell.run("jetsink dlq redrive --yes >&2").await;
    assert_ended(&redrive, 1, "would skip its copy");
    assert_eq!(shell.client.messages("ORDERS").await.len(), 3);
    assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 3);
    shell
        .run("jetsink dlq redrive --yes --through-pipeline")
        .await
        .assert_success();
    assert_eq!(jetsink_harness::sequences(&shell.path("out")), [1, 2, 3]);
}

#[tokio::test]
async fn a_sink_at_its_own_gateway_is_refused_and_the_remedy_goes_on() {
    for kind in [ServerKind::New, ServerKind::Old] {
        let (shell, port) = shell_with_gateway(kind, "").await;
        shell.publish("orders.new", 5).await;
        let flags = format!("--stream ORDERS --to mqtt://127.0.0.1:{port}");
        let check = format!("jetsink check --connect {flags} >&2");
        assert_ended(&shell.run(&check).await, 78, LOOP);
        let run = format!("jetsink run {flags} --until-end --dlq-init");
        let refused = shell.run(&run).await;
        assert_ended(&refused, 78, LOOP);

        let topic = "--set 'sink.mqtt.topic=devices/{tokens[1]}' --durable ";
        let durable = word_after(&refused.err, topic).trim_end_matches([';', '"']);
        let ran = shell.run(&format!("{run} {topic}{durable}")).await;
        assert_ended(&ran, 0, "complete: 5 stored");
        assert!(!ran.err.to_lowercase().contains("warn"), "{}", ran.err);
        assert_eq!(shell.client.messages("ORDERS").await.len(), 5);
    }
}

#[tokio::test]
async fn another_broker_and_a_user_without_the_permission_get_no_warning() {
    const RESTRICTED: &str = "no_auth_user: a\nauthorization { users = [{ user: a, password: b, \
        permissions: { publish: { deny: ['$JS.API.STREAM.INFO.$MQTT_sess'] } } }] }";
    let mosquitto = Mosquitto::start("allow_anonymous true").await;
    let (shell, own_port) = shell_with_gateway(ServerKind::New, "").await;
    let (restricted, other_port) = shell_with_gateway(ServerKind::New, RESTRICTED).await;
    // The gateway creates its streams for its first client.
    let _device = MqttClient::connect(own_port, "device").await;
    for (shell, port, version) in [
        (&shell, mosquitto.port(), "auto"),
        (&shell, mosquitto.port(), "3.1.1"),
        (&shell, other_port, "auto"),
        (&restricted, other_port, "auto"),
    ] {
        let line = format!(
            "jetsink run --stream ORDERS --to mqtt://127.0.0.1:{port} --set sink.mqtt.version={version} \
             --durable d --until-end --dlq-init"
        );
        let ran = shell.run(&line).await;
        assert_ended(&ran, 0, "Backfill complete");
        assert!(
            !ran.err.contains(LOOP) && !ran.err.contains("permission"),
            "{}",
            ran.err
        );
    }
}
