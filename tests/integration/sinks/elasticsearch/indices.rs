//! Names of indices, indices that take no documents, and rollovers.

use jetsink_conformance::write_now;
use jetsink_delivery::SinkNotice;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_kit::conformance::{message, messages};
use serde_json::{Value, json};

use super::api::Api;
use super::{CANARY, assert_faults, open, sink_settings, with_body};

pub(super) async fn names_come_from_messages(api: &Api) {
    let sink = open(&api.url, "index = 'by-{payload.to}-{timestamp:%Y.%m}'").await;
    let to = |sequence, name: &str| with_body(sequence, json!({ "to": name }));
    let batch = vec![
        to(1, "EU"),
        to(2, "Ü+%2f"),
        to(3, "eu"),
        to(4, &format!("{CANARY},other")),
        to(5, "../*"),
        to(6, &CANARY.repeat(30)),
        message(7),
        to(8, CANARY),
    ];
    let expected = [
        (4, "Refused", "one of"),
        (5, "Refused", "one of"),
        (6, "Refused", "longer than 255 bytes"),
        (7, "Refused", "payload.to"),
    ];
    assert_faults(&write_now(&*sink, batch).await, &expected);
    let mappings = api.mappings("by-*").await;
    let names = [CANARY, "eu", "ü+%2f"].map(|name| format!("by-{name}-2026.11"));
    assert!(
        mappings.as_object().unwrap().keys().eq(&names),
        "{mappings}"
    );
    for name in &names {
        assert_eq!(mappings[name]["mappings"]["dynamic"], "false", "{name}");
    }
    assert_eq!(api.sequences("by-eu-2026.11").await, [1, 3]);
    assert_eq!(
        sink.memory().remembers(message(2).identity()).await,
        Some(true)
    );

    // One index that is closed holds only its own messages.
    api.send(&format!("POST /{}/_close", names[0]), Value::Null)
        .await;
    let failed = write_now(&*sink, vec![to(9, CANARY), to(10, "eu")]).await;
    assert_faults(&failed, &[(9, "PlaceDown", "is closed")]);
}

pub(super) async fn an_index_that_takes_nothing_holds_its_messages(api: &Api) {
    let source = SourceNames::shared("ORDERS", "sink");
    for (keys, cause) in [
        ("index = 'misspelt'\ncreate_index = false", "does not exist"),
        (
            "index = 'typo'\nfields.a = { from = 'subject', type = 'keywrod' }",
            "check each type",
        ),
    ] {
        let error = sink_settings(&api.url, keys).open(&source).await.err();
        let error = format!("{error:?}");
        assert!(error.contains("Down") && error.contains(cause), "{error}");
    }
    assert!(api.try_send("GET /misspelt", Value::Null).await.is_err());

    let sink = open(&api.url, "index = 'held'").await;
    // The first is the block that a full disk sets.
    for (block, cause) in [("read_only_allow_delete", "disk"), ("write", "blocked")] {
        let setting = format!("index.blocks.{block}");
        api.send("PUT /held/_settings", json!({ &setting: true }))
            .await;
        let failed = write_now(&*sink, messages([1])).await;
        assert_faults(&failed, &[(1, "SinkDown", cause)]);
        api.send("PUT /held/_settings", json!({ &setting: null }))
            .await;
    }
    let with_pipeline = open(&api.url, "index = 'held'\ningest_pipeline = 'a&b'").await;
    let failed = write_now(&*with_pipeline, messages([1])).await;
    assert_faults(&failed, &[(1, "SinkDown", "ingest pipeline")]);
    api.send("PUT /_ingest/pipeline/a%26b", json!({ "processors": [] }))
        .await;
    assert_eq!(write_now(&*with_pipeline, messages([1])).await, []);
    assert_eq!(api.sequences("held").await, [1]);
}

/// Nothing is refreshed between the writes, so a search would not find the first copies.
async fn stores_once_across_rollovers(api: &Api, name: &str, keys: &str) {
    let keys = format!("index = {name:?}\n{keys}");
    let sink = open(&api.url, &keys).await;
    for last in [10, 20] {
        assert_eq!(write_now(&*sink, messages(1..=last)).await, []);
        api.send(&format!("POST /{name}/_rollover"), Value::Null)
            .await;
    }
    // A daemon that has just started knows nothing of these messages.
    let sink = open(&api.url, &keys).await;
    assert_eq!(write_now(&*sink, messages(5..=15)).await, []);
    assert_eq!(write_now(&*sink, messages(1..=30)).await, []);
    assert_eq!(api.sequences(name).await, Vec::from_iter(1..=30));
    assert_eq!(
        sink.memory().remembers(message(3).identity()).await,
        Some(true)
    );
}

pub(super) async fn a_data_stream_rolls_over(api: &Api) {
    let template = json!({
        "index_patterns": ["events"],
        "data_stream": {},
        "template": { "settings": { "refresh_interval": -1 } },
    });
    api.send("PUT /_index_template/events", template).await;
    api.prepare_data_stream("events").await;
    stores_once_across_rollovers(api, "events", "").await;
    for (keys, kind, cause) in [
        ("record = 'payload'", "Refused", "@timestamp"),
        ("id = 'subject'", "SinkDown", "is a data stream"),
        ("routing = 'subject'", "SinkDown", "takes no routing"),
    ] {
        let sink = open(&api.url, &format!("index = 'events'\n{keys}")).await;
        let failed = write_now(&*sink, messages([31])).await;
        assert_faults(&failed, &[(31, kind, cause)]);
    }
}

pub(super) async fn an_alias_rolls_over(api: &Api) {
    // With several shards, a lookup finds a document only through its routing.
    let settings = json!({ "number_of_shards": 2 });
    let index =
        json!({ "aliases": { "rolling": { "is_write_index": true } }, "settings": settings });
    api.send("PUT /rolling-000001", index).await;
    stores_once_across_rollovers(api, "rolling", "routing = 'stream'").await;
}

pub(super) async fn only_a_new_index_without_a_template_gets_a_notice(api: &Api) {
    let keys = "index = 'noticed'";
    let source = SourceNames::shared("ORDERS", "sink");
    let settings = sink_settings(&api.url, keys);
    let check = settings.check_destination(&source).await;
    assert_eq!(check.to_be_created, ["index noticed"]);
    let name = "index noticed".into();
    let notices = open(&api.url, keys).await.take_notices();
    assert_eq!(notices, [SinkNotice::NewDestination { name }]);
    assert_eq!(open(&api.url, keys).await.take_notices(), []);

    let sink = open(&api.url, "index = 'unnoticed-{timestamp:%Y}'").await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert_eq!(sink.take_notices(), []);
}
