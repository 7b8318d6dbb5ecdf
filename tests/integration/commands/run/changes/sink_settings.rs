//! A pipeline that would lose a delete rule, a column or another setting of its sink is refused.

use jetsink_harness::servers::Mosquitto;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, MqttClient, ServerKind};
use serde_json::json;

use super::support::{
    MASK, RUN, TO_TABLE, accepting, edit, emails, entry, goes_on, order, pipeline, refused, select,
    shell_with_orders, stored, succeeds,
};

#[tokio::test]
async fn a_forgotten_delete_rule_of_a_table_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} {TO_TABLE} --column card:text=payload.card --key card");
    let deleting = format!(r#"{run} --set 'sink.sqlite.delete_when=subject == "orders.gone"'"#);
    let deleted = || select::<bool>(&shell, "a.db", "SELECT deleted FROM orders");
    succeeds(&shell, &deleting).await;

    order(&shell, "orders.gone").await;
    let listed = refused(&shell, &run, "setting_lost").await;
    succeeds(&shell, &deleting).await;
    assert_eq!(deleted(), [true]);

    order(&shell, "orders.gone").await;
    succeeds(&shell, &accepting(&run, &listed)).await;
    let versions: Vec<i64> = select(&shell, "a.db", "SELECT stream_sequence FROM orders");
    assert_eq!(versions, [3]);
}

#[tokio::test]
async fn a_forgotten_body_or_delete_rule_of_a_webhook_is_refused() {
    const BODY: &str = r#"--set 'sink.http.body={"id": payload.id}'"#;
    const DELETES: &str = r#"--set 'sink.http.delete_when=subject == "orders.gone"'"#;
    let shell = shell_with_orders(ServerKind::New).await;
    let endpoint = Endpoint::start();
    let run = format!(
        "{RUN} --stream ORDERS --to '{}/{{payload.id}}' --set sink.http.method=PUT",
        endpoint.url()
    );
    succeeds(&shell, &format!("{run} {BODY}")).await;
    order(&shell, "orders.gone").await;
    succeeds(&shell, &format!("{run} {BODY} {DELETES}")).await;

    order(&shell, "orders.gone").await;
    let of_body = refused(&shell, &format!("{run} {DELETES}"), "setting_lost").await;
    let forgetful = format!("{run} {BODY}");
    let of_deletes = refused(&shell, &accepting(&forgetful, &of_body), "setting_lost").await;
    assert_eq!(of_deletes, "setting_lost:body,setting_lost:delete_when");
    succeeds(&shell, &accepting(&forgetful, &of_deletes)).await;
    let requests = endpoint.accepted();
    let methods = Vec::from_iter(requests.iter().map(|request| request.method.as_str()));
    assert_eq!(methods, ["PUT", "DELETE", "PUT"]);
}

#[tokio::test]
async fn a_forgotten_error_field_is_refused_and_another_field_goes_on() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let run = format!("{RUN} --stream ORDERS --to {}", endpoint.url());
    let with_field = |name| format!("{run} --set sink.http.response.error_field={name}");
    succeeds(&shell, &with_field("error")).await;
    order(&shell, "orders.eu").await;
    refused(&shell, &run, "setting_lost").await;
    succeeds(&shell, &with_field("errors")).await;
    assert_eq!(endpoint.accepted().len(), 2);
}

#[tokio::test]
async fn a_forgotten_form_or_text_format_of_a_body_is_refused() {
    for flag in [
        "-H 'Content-Type: application/x-www-form-urlencoded'",
        "--format text",
    ] {
        let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
        let run = format!(
            r#"{RUN} --stream ORDERS --to {} --set 'sink.http.body="id={{payload.id}}"'"#,
            endpoint.url()
        );
        succeeds(&shell, &format!("{run} {flag}")).await;
        order(&shell, "orders.eu").await;
        refused(&shell, &run, "setting_lost").await;
        succeeds(&shell, &format!("{run} {flag} -H 'Accept: text/plain'")).await;
        let init = run.replace(RUN, "jetsink init");
        succeeds(&shell, &format!("{init} {flag}")).await;
        order(&shell, "orders.eu").await;
        succeeds(&shell, RUN).await;
        let requests = endpoint.accepted();
        let bodies = requests.iter().map(|request| &request.body[..]);
        assert_eq!(Vec::from_iter(bodies), [b"id=1", b"id=2", b"id=3"]);
    }
}

#[tokio::test]
async fn an_added_retain_goes_on_and_a_forgotten_one_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    let broker = Mosquitto::start("allow_anonymous true").await;
    let run = format!(
        "{RUN} --stream ORDERS --to mqtt://127.0.0.1:{}",
        broker.port()
    );
    succeeds(&shell, &run).await;
    goes_on(&shell, &format!("{run} --set sink.mqtt.retain=true")).await;
    order(&shell, "orders.eu").await;
    let listed = refused(&shell, &run, "setting_lost").await;
    let accepted = shell.run(&accepting(&run, &listed)).await;
    assert_ended(&accepted, 0, "complete: 1 stored");

    let mut reader = MqttClient::connect(broker.port(), "reader").await;
    reader.subscribe("#").await;
    let (_, retained, _) = reader.next_message().await.unwrap();
    let retained: serde_json::Value = serde_json::from_slice(&retained).unwrap();
    assert_eq!(retained["id"], 2);
}

#[tokio::test]
async fn flags_without_the_columns_of_a_file_are_refused() {
    let flags = format!("{TO_TABLE} --column id:integer=payload.id");
    let all = format!("{flags} --column card:text=payload.card");
    let shell = pipeline(&all).await;
    goes_on(&shell, &format!("{RUN} {all}")).await;

    order(&shell, "orders.eu").await;
    let fewer = format!("{RUN} {flags}");
    let listed = refused(&shell, &fewer, "columns_lost").await;
    succeeds(&shell, &accepting(&fewer, &listed)).await;
    let sql = "SELECT card IS NULL FROM orders ORDER BY id";
    assert_eq!(select::<bool>(&shell, "a.db", sql), [false, false, true]);
}

#[tokio::test]
async fn a_saved_file_does_not_overrule_a_mask_and_no_proposal_erases_its_columns() {
    let shell = shell_with_orders(ServerKind::New).await;
    let database = shell.path("a.db");
    let propose = format!(
        "jetsink run --stream ORDERS --to sqlite:{} --propose-columns --until-end",
        database.display()
    );
    succeeds(&shell, &propose).await;
    order(&shell, "orders.eu").await;
    let masked = shell.run(&format!("{propose} {MASK}")).await;
    assert_ended(&masked, 78, "payload.email");

    succeeds(
        &shell,
        "jetsink columns --add 'region:text=tokens[1]' --yes",
    )
    .await;
    for _ in 0..2 {
        let elsewhere = shell.run(&format!("cd $(mktemp -dp .) && {propose}")).await;
        assert_ended(&elsewhere, 78, &entry(&elsewhere.err, "columns_lost"));
    }
    assert_eq!(stored(&shell, "a.db"), [1]);
    succeeds(&shell, &propose).await;
    let regions: Vec<String> = select(&shell, "a.db", "SELECT region FROM orders WHERE id = 2");
    assert_eq!(regions, ["eu"]);

    let removes = "[[transform.rules]]\nhash = []\nremove = ['payload..email']\n\
                   [dead_letter]\ninclude_payload = true";
    edit(&shell, "jetsink.toml", "[dead_letter]", removes);
    let masked = shell.run(&format!("{propose} {MASK}")).await;
    assert_ended(&masked, 78, "differs from the flags in transform.rules");
    assert_ended(&shell.run(&propose).await, 0, "complete: 0 stored");
}

#[tokio::test]
async fn the_mirror_of_a_bucket_whose_keys_expire_without_markers_is_refused() {
    const HOUR_NANOS: u64 = 3_600_000_000_000;
    let shell = Shell::new(ServerKind::New).await;
    let mut bucket = json!({ "name": "KV_users", "subjects": ["$KV.users.>"], "max_age": HOUR_NANOS,
                             "max_msgs_per_subject": 1, "allow_rollup_hdrs": true });
    shell.client.create_stream(&bucket).await;
    let user = r#"{"email":"ada"}"#;
    shell.client.publish("$KV.users.ada", user).await;
    let to = |file: &str| format!("{RUN} --stream KV_users --to sqlite:{file} --table orders");
    let mirror = |file: &str| {
        format!(
            "{} --column kv_key:text=kv_key --column payload:json=payload --key kv_key",
            to(file)
        )
    };

    let listed = refused(&shell, &mirror("accepted.db"), "expiry_unmarked").await;
    succeeds(&shell, &accepting(&mirror("accepted.db"), &listed)).await;
    // A history keeps expired values on purpose.
    succeeds(&shell, &to("history.db")).await;
    bucket["allow_msg_ttl"] = json!(true);
    bucket["subject_delete_marker_ttl"] = json!(HOUR_NANOS);
    shell.client.update_stream(&bucket).await;
    succeeds(&shell, &mirror("marked.db")).await;
    for file in ["accepted.db", "history.db", "marked.db"] {
        assert_eq!(emails(&shell, file), ["ada"], "{file}");
    }
}
