//! Mappings: that of jetsink, and those that it did not make.

use jetsink_conformance::write_now;
use jetsink_sinks_kit::conformance::messages;
use serde_json::json;

use super::api::Api;
use super::{CANARY, assert_faults, findings, open, wide, with_body};

pub(super) async fn no_document_extends_the_mapping_of_jetsink(api: &Api) {
    let keys = "index = 'shapes'\nfields.total = { from = 'payload.total', type = 'long' }";
    assert!(findings(&api.url, keys).await.contains("will create it"));
    let sink = open(&api.url, keys).await;
    let mapping = api.mappings("shapes").await;
    let bodies = [
        wide("a", 999).to_string(),
        wide("b", 5000).to_string(),
        "{\n\"total\":\n7, \"new\": 1}".into(),
        json!({ "new": { "": 1, "a..b": [1, "x"], "_id": 2 } }).to_string(),
        "17".into(),
        "not JSON".into(),
        String::new(),
        json!({ "total": CANARY }).to_string(),
    ];
    let batch = (1..).zip(bodies).map(|(n, body)| with_body(n, body));
    let failed = write_now(&*sink, batch.collect()).await;
    assert_faults(&failed, &[(8, "Refused", "in field total")]);
    assert_eq!(api.sequences("shapes").await, [1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(api.count("shapes", "total:7 AND stream:ORDERS").await, 1);
    assert_eq!(api.mappings("shapes").await, mapping);
    assert_eq!(findings(&api.url, keys).await, "");

    let [stored, absent] = [1, 9].map(|sequence| with_body(sequence, "").identity());
    assert_eq!(sink.memory().remembers(stored).await, Some(true));
    assert_eq!(sink.memory().remembers(absent).await, Some(false));
    let times = stored.stored_at..=absent.stored_at;
    assert_eq!(
        sink.memory().count_remembered(6..=u64::MAX, times).await,
        Some(2)
    );

    // A field that is configured later is added to the mapping.
    let keys = "index = 'shapes'\nfields.region = { from = 'tokens[1]' }";
    let sink = open(&api.url, keys).await;
    assert_eq!(write_now(&*sink, messages([10])).await, []);
    assert_eq!(api.count("shapes", "region:1").await, 1);
}

pub(super) async fn a_mapping_of_the_user_refuses_single_documents(api: &Api) {
    let properties = json!({ "n": { "type": "long" }, "name": { "type": "keyword" } });
    let template = json!({
        "index_patterns": ["theirs*"],
        "template": {
            "settings": { "index.translog.durability": "async" },
            "mappings": { "dynamic": "strict", "properties": properties },
        },
    });
    api.send("PUT /_index_template/theirs", template).await;
    let keys = "index = 'theirs'\nrecord = 'payload'";
    let sink = open(&api.url, keys).await;
    let bodies = [
        json!({ "n": 1 }),
        json!({ "n": CANARY }),
        json!({ CANARY: 1 }),
        json!({ "name": CANARY.repeat(4000) }),
        json!([1]),
        // The reason quotes this value, which imitates an error of the index.
        json!({ "n": "Limit of total fields [9] has been exceeded" }),
        json!({ "_id": CANARY }),
        json!({ "n": 8 }),
    ];
    let batch = (1..).zip(bodies).map(|(n, body)| with_body(n, body));
    let expected = [
        (2, "Refused", "in field n"),
        (3, "Refused", "the mapping is strict"),
        (4, "Refused", "longer than 32766 bytes"),
        (5, "Refused", "must be a JSON object"),
        (6, "Refused", "in field n"),
        (7, "Refused", "in field _id"),
    ];
    assert_faults(&write_now(&*sink, batch.collect()).await, &expected);
    let documents: Vec<_> = api.documents("theirs").await.into_values().collect();
    assert_eq!(documents, [json!({ "n": 1 }), json!({ "n": 8 })]);
    let warnings = findings(&api.url, keys).await;
    assert!(warnings.contains("index.translog.durability"), "{warnings}");

    // Full records do not replace the mapping of a template.
    open(&api.url, "index = 'theirs-full'").await;
    let mapping = api.mappings("theirs-full").await;
    assert_eq!(mapping["theirs-full"]["mappings"]["properties"], properties);
}

pub(super) async fn a_wide_document_in_a_dynamic_mapping(api: &Api) {
    let limit = |fields: u64| json!({ "index.mapping.total_fields.limit": fields });
    api.send("PUT /dynamic", json!({ "settings": limit(100) }))
        .await;
    let keys = "index = 'dynamic'\nrecord = 'payload'";
    assert!(findings(&api.url, keys).await.contains("max_fields"));

    let guarded = format!("{keys}\nmax_fields = 20");
    assert_eq!(findings(&api.url, &guarded).await, "");
    let many_items = json!({ "items": vec![json!({ "at": "12:00:00" }); 50] });
    let batch = vec![
        with_body(1, wide("a", 99)),
        with_body(2, json!({ "a.b.c.d.e.f.g.h.i.j.k": wide("a", 10) })),
        with_body(3, many_items),
    ];
    let failed = write_now(&*open(&api.url, &guarded).await, batch).await;
    let too_wide = [1, 2].map(|sequence| (sequence, "Refused", "more than 20 fields"));
    assert_faults(&failed, &too_wide);

    // Without the setting, a document that can never fit is refused, and its victims wait.
    let sink = open(&api.url, keys).await;
    let victim = with_body(6, wide("c", 10));
    let batch = vec![
        with_body(4, wide("a", 200)),
        // Each number has a subfield, so these nearly fill the mapping.
        with_body(5, wide("b", 45)),
        victim.clone(),
    ];
    let expected = [
        (4, "Refused", "too many fields"),
        (6, "SinkDown", "limit of 100 fields"),
    ];
    assert_faults(&write_now(&*sink, batch).await, &expected);
    api.send("PUT /dynamic/_settings", limit(200)).await;
    assert_eq!(write_now(&*sink, vec![victim]).await, []);
    assert_eq!(api.sequences("dynamic").await, [3, 5, 6]);
}
