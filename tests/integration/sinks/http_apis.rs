//! The http sink at APIs that keep state or take batches.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use hmac::{Hmac, Mac as _};
use jetsink_config::{Environment, load};
use jetsink_harness::audit::store;
use jetsink_harness::{
    Daemon, Endpoint, Request, Rig, RigPlan, Settings, ensure, eventually_promptly, jetsink,
};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::guides::blocks;

const PAGE: &str = include_str!("../../../docs/guides/http-sink.md");

pub(super) fn settings(rig: &Rig, endpoint: &Endpoint, sink: &str) -> Settings {
    let sink = sink.replace("https://example.com", &endpoint.url());
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .merge(&Settings::parse(&sink))
        .set("sink.type", "http");
    settings
}

fn body(request: &Request) -> Value {
    serde_json::from_slice(&request.body).unwrap_or_default()
}

/// The guide's recipe that has this text.
pub(super) fn recipe(text: &str) -> &'static str {
    blocks(PAGE, "toml")
        .into_iter()
        .find(|block| block.contains(text))
        .unwrap()
}

/// Sends twelve messages of two tenants.
async fn run_recipe(endpoint: &Endpoint, recipe: &str) -> Rig {
    let rig = Rig::start().await;
    for n in 1..=12 {
        rig.client
            .publish(&format!("src.t{}", n % 2), format!("{{\n\"n\":{n}}}"))
            .await;
    }
    store(&rig, &settings(&rig, endpoint, recipe)).await;
    rig
}

#[tokio::test]
async fn each_tenant_gets_wrapped_batches_and_a_refused_batch_is_split() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| {
        let is_bad = body(request).to_string().contains(":10}");
        if is_bad {
            StatusCode::BAD_REQUEST
        } else {
            StatusCode::NO_CONTENT
        }
        .into_response()
    });
    let sink = r#"[sink.http]
        url = "https://example.com/push"
        headers = { X-Scope-OrgID = "{tokens[1]}" }
        batch = "json_array"
        wrapper = '{"streams": {batch}}'
        body = '{"stream": {"job": stream}, "values": [[timestamp.strftime("%s%9f"), payload]]}'"#;
    let rig = run_recipe(&endpoint, sink).await;
    let mut of_tenants = BTreeMap::<String, Vec<Value>>::new();
    for request in endpoint.accepted() {
        assert_eq!(request.headers["content-type"], "application/json");
        let tenant = request.headers["x-scope-orgid"].to_str().unwrap();
        for stream in body(&request)["streams"].as_array().unwrap() {
            assert_eq!(stream["stream"], json!({ "job": "SRC" }));
            let [time, line] = [0, 1].map(|index| stream["values"][0][index].as_str().unwrap());
            assert!(time.len() == 19 && time.parse::<i64>().is_ok(), "{time}");
            of_tenants
                .entry(tenant.into())
                .or_default()
                .push(line.parse::<Value>().unwrap()["n"].clone());
        }
    }
    assert_eq!(
        json!(of_tenants),
        json!({ "t0": [2, 4, 6, 8, 12], "t1": [1, 3, 5, 7, 9, 11] })
    );
    assert_eq!(rig.dead_letters().await, [10]);
}

#[tokio::test]
async fn splunk_gets_an_event_on_each_line() {
    let endpoint = Endpoint::start();
    run_recipe(&endpoint, recipe("collector")).await;
    let text: String = endpoint
        .accepted()
        .iter()
        .map(|request| str::from_utf8(&request.body).unwrap())
        .collect();
    assert_eq!(text.lines().count(), 12);
    for (line, n) in text.lines().zip(1..) {
        let event: Value = line.parse().unwrap();
        assert_eq!(event["event"], json!({ "n": n }));
        assert!(
            (1e9..1e10).contains(&event["time"].as_f64().unwrap()),
            "{line}"
        );
    }
}

#[tokio::test]
async fn a_conflict_within_a_response_of_couchdb_becomes_a_dead_letter() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| {
        let result = |document: &Value| {
            if document["n"] == 9 {
                json!({ "error": "conflict" })
            } else {
                json!({ "ok": true })
            }
        };
        let results: Value = body(request)["docs"]
            .as_array()
            .into_iter()
            .flatten()
            .map(result)
            .collect();
        (StatusCode::CREATED, results.to_string()).into_response()
    });
    let rig = run_recipe(&endpoint, recipe("_bulk_docs")).await;
    assert_eq!(rig.dead_letters().await, [9]);
    assert!(
        rig.client
            .message("DLQ", 1)
            .await
            .unwrap()
            .json()
            .to_string()
            .contains("conflict")
    );
    let sent = endpoint
        .accepted()
        .into_iter()
        .map(|request| body(&request)["docs"].as_array().unwrap().len());
    assert_eq!(sent.sum::<usize>(), 12);
}

#[tokio::test]
async fn the_signature_covers_the_body_as_it_is_sent_and_an_empty_body_has_a_length() {
    let endpoint = Endpoint::start();
    let rig = Rig::start().await;
    let key = rig.folder().join("key");
    std::fs::write(&key, "made up\r\n").unwrap();
    let mut settings = settings(
        &rig,
        &endpoint,
        "[sink.http]\nurl = 'https://example.com'\nsignature = { header = 'X-Sig', prefix = 'sha256=' }",
    );
    settings.set("sink.http.signature.secret_file", key.to_str().unwrap());
    for (compression, payload) in [("none", ""), ("gzip", "{}")] {
        rig.client.publish("src.a", payload).await;
        store(&rig, settings.set("sink.http.compression", compression)).await;
        let request = endpoint.accepted().pop().unwrap();
        let digest = Hmac::<Sha256>::new_from_slice(b"made up")
            .unwrap()
            .chain_update(&request.body)
            .finalize()
            .into_bytes();
        assert_eq!(request.headers["x-sig"], format!("sha256={digest:x}"));
        assert_eq!(
            request.headers["content-length"],
            request.body.len().to_string()
        );
    }
}

#[tokio::test]
async fn a_refused_probe_has_the_fixed_headers_and_shows_the_response_without_them() {
    let endpoint = Endpoint::start();
    endpoint.respond_to_probes(StatusCode::UNAUTHORIZED);
    endpoint.answer(|request| {
        let text = format!("the key {:?} has expired", request.headers.get("x-api-key"));
        (StatusCode::UNAUTHORIZED, text).into_response()
    });
    let rig = Rig::start().await;
    let settings = settings(
        &rig,
        &endpoint,
        "[sink.http]\nurl = 'https://example.com'\nheaders.X-Api-Key = 'CANARY'",
    );
    let output = jetsink(&settings, &["check", "--connect"]).await.combined();
    assert!(
        output.contains(r#"the key Some("[redacted]") has expired"#) && !output.contains("CANARY"),
        "{output}"
    );
}

#[test]
fn urls_keep_their_order_only_for_put_and_patch_without_another_choice() {
    let base = "nats.servers = ['127.0.0.1:1']\nconsumer = { stream = 'S', durable = 'd' }\n\
        sink = { type = 'http', http = { method = 'PUT', url = 'http://127.0.0.1:1/{subject}' } }";
    for (key, value, expected) in [
        ("sink.http.method", toml::Value::from("PUT"), true),
        ("sink.http.method", "PATCH".into(), true),
        ("sink.http.batch", "ndjson".into(), true),
        ("sink.http.method", "POST".into(), false),
        ("sink.http.url", "http://127.0.0.1:1/".into(), true),
        ("sink.http.delete_when", "payload.gone".into(), true),
        ("delivery.order", "any".into(), false),
        ("delivery.order", "stream".into(), true),
        ("delivery.temporary_failure_action", "nak".into(), false),
    ] {
        let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        std::fs::write(&file, Settings::parse(base).set(key, value.clone()).text()).unwrap();
        let loaded = load(file.path(), &Environment::default()).unwrap();
        assert_eq!(
            loaded.settings.delivery.keeps_key_order, expected,
            "{key} = {value}"
        );
        let shown = loaded.effective.to_toml();
        let is_written = shown.contains("\norder = \"any\"");
        assert_eq!(is_written, value.as_str() == Some("any"), "{shown}");
    }
}

#[tokio::test]
async fn no_url_goes_back_to_an_old_version_despite_errors_and_a_kill() {
    for batch in ["none", "ndjson"] {
        let endpoint = Endpoint::start();
        endpoint.slow_down(Duration::from_millis(5));
        let requests = AtomicU64::new(1);
        endpoint.answer(move |_| {
            let fails = requests.fetch_add(1, Ordering::Relaxed).is_multiple_of(13);
            if fails {
                StatusCode::INTERNAL_SERVER_ERROR
            } else {
                StatusCode::OK
            }
            .into_response()
        });
        let rig = RigPlan::unlimited_deliveries()
            .durable("ack_wait", 5_000_000_000_u64)
            .start()
            .await;
        let updates = (0..200).map(|n| json!({ "id": n / 4 % 10, "n": n }).to_string().into());
        rig.client.publish_many("src.a", updates.collect()).await;
        let mut settings = settings(
            &rig,
            &endpoint,
            "[sink.http]\nmethod = 'PUT'\nurl = 'https://example.com/{payload.id}'",
        );
        settings
            .set("sink.http.batch", batch)
            .set("delivery.retry.max", "50ms");
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some updates arrive", async || {
            ensure(endpoint.accepted().len() > 25, daemon.log())
        })
        .await;
        daemon.kill();
        rig.client.has_no_open_pull("SRC", "w").await;
        store(&rig, &settings).await;
        let mut versions = BTreeMap::<u64, Vec<u64>>::new();
        for n in super::http::numbers(&endpoint) {
            versions.entry(n / 4 % 10).or_default().push(n);
        }
        assert_eq!(versions.len(), 10);
        for (id, versions) in versions {
            // The batches that were not acknowledged at the kill come again.
            assert!(batch != "none" || versions.is_sorted(), "{versions:?}");
            assert_eq!(
                versions.last(),
                Some(&(163 + 4 * id)),
                "{batch}: {versions:?}"
            );
        }
    }
}
