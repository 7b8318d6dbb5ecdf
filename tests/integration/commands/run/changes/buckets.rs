//! The mirrors of a key-value bucket apply its deletes, or are refused.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::servers::Mosquitto;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind, Subscriber};
use serde_json::json;

use super::support::{RUN, accepting, accepting_by_variable, refused, succeeds, unset};

const GONE: [&str; 3] = ["deleted", "expired", "purged"];

/// A bucket that has had the keys of [`GONE`], and still has `kept`. Each value has its key as `id`.
pub(crate) async fn shell_with_bucket() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let bucket = json!({ "name": "KV_users", "subjects": ["$KV.users.>"], "max_msgs_per_subject": 5,
                         "allow_msg_ttl": true, "subject_delete_marker_ttl": 3_600_000_000_000_u64 });
    shell.client.create_stream(&bucket).await;
    for key in GONE.iter().chain(&["kept"]) {
        let value = json!({ "id": key }).to_string();
        shell
            .client
            .publish(&format!("$KV.users.{key}"), value)
            .await;
    }
    let removals = [
        ("KV-Operation", "DEL"),
        ("Nats-Marker-Reason", "MaxAge"),
        ("KV-Operation", "PURGE"),
    ];
    for (key, (name, value)) in GONE.iter().zip(removals) {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert(name, value);
        let subject = format!("$KV.users.{key}");
        shell.client.publish_with(&subject, headers, "").await;
    }
    shell
}

fn to_api(endpoint: &Endpoint, key: &str, flags: &str) -> String {
    format!(
        "--stream KV_users --durable d --to '{}/{key}' {flags}",
        endpoint.url()
    )
}

/// The method of the last request for each key.
fn last_methods(endpoint: &Endpoint) -> BTreeMap<String, String> {
    let requests = endpoint.accepted().into_iter();
    let methods = requests.map(|request| {
        let (_, key) = request.target.rsplit_once('/').unwrap();
        (key.to_owned(), request.method.to_string())
    });
    methods.collect()
}

#[tokio::test]
async fn a_removed_key_is_a_delete_request_unless_that_is_turned_off() {
    for (flags, removed, kept) in [
        ("--set sink.http.method=PUT", "DELETE", "PUT"),
        (
            "--set sink.http.method=PATCH --set 'sink.http.headers.X-Id={payload.id}'",
            "DELETE",
            "PATCH",
        ),
        (
            "--set 'sink.http.delete_when=payload.id == \"x\"'",
            "DELETE",
            "POST",
        ),
        (
            "--set sink.http.method=PUT --set sink.http.delete_when=false",
            "PUT",
            "PUT",
        ),
        ("", "POST", "POST"),
    ] {
        let (shell, endpoint) = (shell_with_bucket().await, Endpoint::start());
        succeeds(
            &shell,
            &format!("{RUN} {}", to_api(&endpoint, "{kv_key}", flags)),
        )
        .await;
        let expected =
            json!({ "deleted": removed, "expired": removed, "purged": removed, "kept": kept });
        assert_eq!(json!(last_methods(&endpoint)), expected, "{flags}");
    }
}

#[tokio::test]
async fn a_forgotten_method_is_refused() {
    let (shell, endpoint) = (shell_with_bucket().await, Endpoint::start());
    let line = |flags| format!("{RUN} {}", to_api(&endpoint, "{kv_key}", flags));
    succeeds(&shell, &line("--set sink.http.method=PUT")).await;
    refused(&shell, &line(""), "setting_lost").await;
    succeeds(&shell, &line("--set sink.http.method=PATCH")).await;
}

#[tokio::test]
async fn a_redriven_delete_is_a_delete_request() {
    let (shell, endpoint) = (shell_with_bucket().await, Endpoint::start());
    endpoint.answer(|request| match request.method.as_str() {
        "DELETE" => StatusCode::UNPROCESSABLE_ENTITY.into_response(),
        _ => StatusCode::OK.into_response(),
    });
    let flags = to_api(&endpoint, "{kv_key}", "--set sink.http.method=PUT");
    succeeds(&shell, &format!("jetsink init {flags}")).await;
    assert_ended(&shell.run(RUN).await, 0, "4 stored");
    endpoint.answer(|_| StatusCode::OK.into_response());
    succeeds(&shell, "jetsink dlq redrive --through-pipeline --all --yes").await;
    let methods = last_methods(&endpoint);
    assert_eq!(GONE.map(|key| methods[key].as_str()), ["DELETE"; 3]);
}

#[tokio::test]
async fn a_removed_key_has_no_retained_message() {
    let shell = shell_with_bucket().await;
    let broker = Mosquitto::start("allow_anonymous true").await;
    let run = format!(
        "{RUN} --stream KV_users --to mqtt://127.0.0.1:{} --set sink.mqtt.retain=true \
         --set 'sink.mqtt.topic=users/{{kv_key}}'",
        broker.port()
    );
    assert_ended(&shell.run(&run).await, 0, "complete: 7 stored");
    let retained = Subscriber::start(broker.port()).await.everything().await;
    let topics = Vec::from_iter(retained.into_iter().map(|heard| heard.topic));
    assert_eq!(topics, ["users/kept"]);
}

#[tokio::test]
async fn a_mirror_whose_key_is_in_the_payload_is_refused() {
    let (shell, endpoint) = (shell_with_bucket().await, Endpoint::start());
    let flags = to_api(&endpoint, "{payload.id}", "--set sink.http.method=PUT");
    let run = format!("{RUN} {flags}");
    let listed = refused(&shell, &run, "deletes_lost").await;
    assert_ended(
        &shell.run(&format!("jetsink check {flags}")).await,
        78,
        &listed,
    );
    assert!(endpoint.accepted().is_empty());

    assert_ended(&shell.run(&accepting(&run, &listed)).await, 0, "4 stored");
    succeeds(
        &shell,
        &accepting_by_variable(&format!("jetsink init {flags}"), &listed),
    )
    .await;
    unset(&shell, "consumer.accept");
    let redrive = "jetsink dlq redrive --through-pipeline --all --yes";
    assert_eq!(refused(&shell, redrive, "deletes_lost").await, listed);
}
