//! The setting `id`: the newest message of each key, and deletes.

use std::time::Duration;

use async_nats::HeaderMap;
use jetsink_conformance::write_now;
use jetsink_harness::audit::{audit, counts, finds_and_repairs};
use jetsink_harness::{Daemon, RigPlan};
use jetsink_message::envelope::{Envelope, Origin};
use jetsink_sinks_kit::conformance::message;
use serde_json::{Value, json};

use super::api::Api;
use super::{CANARY, assert_faults, daemon_settings, open, with_body};
use crate::commands::run::changes::expired_keys;
use crate::commands::run::changes::support::refused;

/// The payload of each key, or `"deleted"`.
async fn values(api: &Api, index: &str) -> Value {
    let value = |document: &Value| match document.get("deleted") {
        Some(_) => json!("deleted"),
        None => document["payload"]["n"].clone(),
    };
    let documents = api.documents(index).await;
    documents
        .iter()
        .map(|(id, document)| (id.clone(), value(document)))
        .collect()
}

fn redriven(original: &Envelope, sequence: u64) -> Envelope {
    let mut copy = Envelope {
        payload: original.payload.clone(),
        ..message(sequence)
    };
    let origin = Origin {
        stream: "ORDERS",
        sequence: original.stream_sequence,
        stored_at: original.stored_at,
    };
    copy.headers.append("Nats-Msg-Id", "jetsink.redrive.1");
    for (name, value) in origin.lines() {
        copy.headers.append(name, value);
    }
    copy
}

pub(super) async fn the_newest_message_wins(api: &Api) {
    // With this setting, the cluster forgets at once that a document was deleted.
    let index = json!({ "settings": { "gc_deletes": "0s" } });
    api.send("PUT /stock", index).await;
    let keys = "index = 'stock'\nid = 'payload.id'\ndelete_when = 'payload.n == 0'";
    let sink = open(&api.url, keys).await;
    let set = |sequence, id: Value, n: u64| with_body(sequence, json!({ "id": id, "n": n }));
    let batch = vec![
        set(2, json!("a/\"b"), 2),
        set(1, json!("a/\"b"), 1),
        set(3, json!(17), 3),
        set(4, json!(17), 0),
        set(5, json!("tie"), 5),
        Envelope {
            stored_at: message(5).stored_at,
            ..set(6, json!("tie"), 6)
        },
        set(7, json!(CANARY.repeat(50)), 7),
        set(8, json!(""), 8),
        set(9, Value::Null, 9),
        set(10, json!([CANARY]), 10),
    ];
    let expected = [
        (7, "Refused", "1 to 512"),
        (8, "Refused", "1 to 512"),
        (9, "Refused", "no value for id"),
        (10, "Refused", "an array"),
    ];
    assert_faults(&write_now(&*sink, batch.clone()).await, &expected);
    let newest = json!({ "a/\"b": 2, "17": "deleted", "tie": 6 });
    assert_eq!(values(api, "stock").await, newest);

    let old = vec![batch[1].clone(), batch[2].clone(), redriven(&batch[2], 11)];
    assert_eq!(write_now(&*sink, old).await, []);
    assert_eq!(values(api, "stock").await, newest);

    // A recreated stream counts from 1.
    let recreated = Envelope {
        stored_at: message(1).stored_at.plus(Duration::from_secs(60)),
        ..set(1, json!(17), 12)
    };
    assert_eq!(write_now(&*sink, vec![recreated]).await, []);
    assert_eq!(values(api, "stock").await["17"], 12);
}

pub(super) async fn a_bucket_is_mirrored_and_audited(api: &Api) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let stream = json!({ "name": "KV_prices", "subjects": ["$KV.prices.>"], "max_msgs_per_subject": 5,
                         "allow_msg_ttl": true, "subject_delete_marker_ttl": 3_600_000_000_000_u64 });
    rig.client.create_stream(&stream).await;
    let marker = Some(("Nats-Marker-Reason", "MaxAge"));
    for (key, header, body) in [
        ("eu.hats", None, r#"{"n":1}"#),
        ("eu.hats", None, r#"{"n":2}"#),
        ("removed", None, r#"{"n":3}"#),
        ("removed", Some(("KV-Operation", "DEL")), ""),
        ("expired", None, r#"{"n":5}"#),
        ("expired", marker, ""),
    ] {
        let mut headers = HeaderMap::new();
        if let Some((name, value)) = header {
            headers.insert(name, value);
        }
        let subject = format!("$KV.prices.{key}");
        rig.client.publish_with(&subject, headers, body).await;
    }
    // The durable is created, since the index is new.
    let mut settings = daemon_settings(&rig, &api.url, "index = 'prices'\nid = 'kv_key'");
    settings.set("consumer.stream", "KV_prices");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.settled("KV_prices", "w").await;
    daemon.stop().await;
    let expected = json!({ "eu.hats": 2, "removed": "deleted", "expired": "deleted" });
    assert_eq!(values(api, "prices").await, expected);
    let report = audit(&settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": 3, "superseded": 3 }));

    api.send("DELETE /prices/_doc/eu.hats", Value::Null).await;
    // The cluster remembers a delete for a minute, with a version above that of the message.
    api.send("PUT /prices/_settings", json!({ "gc_deletes": "0s" }))
        .await;
    finds_and_repairs(&settings, &["1..2"]).await;
    assert_eq!(values(api, "prices").await, expected);
}

pub(super) async fn keys_that_have_expired_unseen_are_deleted(api: &Api) {
    let shell = expired_keys::shell_with_sessions().await;
    let url = api.url.replacen("http", "elasticsearch", 1);
    let line = format!(
        "ELASTICSEARCH_PASSWORD={} jetsink run --until-end --fail-on-loss=false --stream KV_sessions --to {url}/sessions \
         --set sink.elasticsearch.id=kv_key --set sink.elasticsearch.record=full",
        jetsink_harness::servers::SearchServer::PASSWORD
    );
    shell.run(&line).await.assert_success();
    expired_keys::long_outage(&shell).await;
    shell.run(&line).await.assert_success();
    let expected = json!({ "expires": "deleted", "refreshed": 2 });
    assert_eq!(values(api, "sessions").await, expected);

    api.send("DELETE /sessions", Value::Null).await;
    refused(&shell, &line, "destination_gone").await;
}

pub(super) async fn a_delete_can_remove_its_routed_document(api: &Api) {
    let index = json!({ "settings": { "number_of_shards": 2, "gc_deletes": "1h" } });
    api.send("PUT /removing", index).await;
    let keys = "index = 'removing'\nid = 'payload.id'\ndelete_when = 'payload.n == 0'\n\
                deletes = 'remove'\nrouting = 'payload.shop'";
    let sink = open(&api.url, keys).await;
    let set =
        |sequence, id: &str, n: u64| with_body(sequence, json!({ "id": id, "n": n, "shop": "eu" }));
    let batch = vec![
        set(1, "gone", 1),
        set(2, "gone", 0),
        set(3, "never stored", 0),
        with_body(4, json!({ "id": "unrouted", "n": 4 })),
        set(5, "kept", 5),
    ];
    let failed = write_now(&*sink, batch).await;
    assert_faults(&failed, &[(4, "Refused", "no value for routing")]);
    assert_eq!(write_now(&*sink, vec![set(1, "gone", 1)]).await, []);
    assert_eq!(values(api, "removing").await, json!({ "kept": 5 }));
    assert_eq!(api.count("removing", "_routing:eu").await, 1);
}
