//! The types of `fields` behind data streams and aliases, and the searchable payload.

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_harness::{Settings, jetsink};
use serde_json::{Value, json};

use super::api::Api;
use super::gateway::Gateway;
use super::{CANARY, assert_faults, findings, open, wide, with_body};

const TOTAL: &str = "fields.'order.total' = { from = 'payload.total', type = 'double' }";

/// Stores two orders. A dynamic mapping would make a `long` of the first total.
async fn write_orders(sink: &dyn Sink, first: u64) {
    let batch = vec![
        with_body(first, json!({ "total": 10, "item": "cup" })),
        with_body(first + 1, json!({ "total": 10.75, "item": "teapot" })),
    ];
    assert_eq!(write_now(sink, batch).await, []);
}

async fn roll_over(api: &Api, name: &str) {
    api.send(&format!("POST /{name}/_rollover"), Value::Null)
        .await;
}

pub(super) async fn hold_under_a_template_of_the_user(api: &Api) {
    let mappings = json!({ "properties": { "code": { "type": "long" } } });
    let template = json!({ "index_patterns": ["logs"], "data_stream": {}, "template": { "mappings": mappings } });
    api.send("PUT /_index_template/logs", template).await;
    let conflict = "index = 'logs'\nfields.code = { from = 'payload.code', type = 'ip' }";
    let before = findings(&api.url, conflict).await;
    assert!(before.contains("code is long instead of ip"), "{before}");

    api.prepare_data_stream("logs").await;
    let keys = format!("index = 'logs'\n{TOTAL}");
    let sink = open(&api.url, &keys).await;
    for first in [1, 3] {
        write_orders(&*sink, first).await;
        roll_over(api, "logs").await;
    }
    write_orders(&*sink, 5).await;
    let query = "order.total:>10.5 AND payload.item:teapot";
    assert_eq!(api.count("logs", query).await, 3);
    let advice = findings(&api.url, &keys).await;
    // Only `/_data_stream` names the template of a data stream.
    let names_the_field = advice.contains("template lacks order.total");
    assert_eq!(names_the_field, api.has_data_stream_api(), "{advice}");

    let later = "fields.later = { from = 'payload.total', type = 'double' }";
    let sink = open(&api.url, &format!("{conflict}\n{later}")).await;
    write_orders(&*sink, 7).await;
    assert_eq!(api.count("logs", "later:>10.5").await, 1);
    let after = findings(&api.url, conflict).await;
    assert!(after.contains("000003 has other types"), "{after}");

    // Without the privilege, documents are stored all the same.
    let gateway = Gateway::start(api).await;
    gateway.rules().forbids_put = true;
    roll_over(api, "logs").await;
    write_orders(&*open(&gateway.url(), &keys).await, 9).await;
    assert_eq!(api.sequences("logs").await, Vec::from_iter(1..=10));
}

pub(super) async fn reach_the_write_index_of_an_alias(api: &Api) {
    let alias =
        |is_written: bool| json!({ "aliases": { "shop": { "is_write_index": is_written } } });
    api.send("PUT /shop-blue", alias(true)).await;
    api.send("PUT /shop-green", alias(false)).await;
    let keys = format!("index = 'shop'\n{TOTAL}");
    // The credentials have their privileges only for the alias.
    let gateway = Gateway::start(api).await;
    gateway.rules().forbidden_prefix = Some("shop-");
    let sink = open(&gateway.url(), &keys).await;
    write_orders(&*sink, 1).await;
    assert_eq!(write_now(&*sink, vec![with_body(3, "[1]")]).await, []);
    assert_eq!(api.count("shop", "order.total:>10.5").await, 1);
    let other = api.mappings("shop-green").await;
    assert_eq!(other["shop-green"]["mappings"], json!({}));
}

pub(super) async fn come_from_the_component_template(api: &Api) {
    let keys = format!("index = 'composed'\nsearch = 'payload'\n{TOTAL}");
    let settings = Settings::parse(&format!(
        "nats.servers = ['127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = 'd' }}\n\
         sink.type = 'elasticsearch'\n[sink.elasticsearch]\nurl = {:?}\n{keys}",
        api.url
    ));
    let printed = jetsink(&settings, &["component-template"]).await;
    assert_eq!(printed.code, Some(0), "{}", printed.err);
    let component = serde_json::from_str(&printed.text()).unwrap();
    api.send("PUT /_component_template/composed", component)
        .await;
    let template =
        json!({ "index_patterns": ["composed"], "data_stream": {}, "composed_of": ["composed"] });
    api.send("PUT /_index_template/composed", template).await;
    api.create_data_stream("composed").await;
    let gateway = Gateway::start(api).await;
    gateway.rules().forbids_put = true;
    write_orders(&*open(&gateway.url(), &keys).await, 1).await;
    let query = "order.total:>10.5 AND teapot";
    assert_eq!(api.count("composed", query).await, 1);
    assert_eq!(findings(&api.url, &keys).await, "");
}

pub(super) async fn times_and_dotted_names(api: &Api) {
    let keys = "index = 'ecs'\n[fields]\n\
        '@timestamp' = { from = 'payload.at', unit = 's' }\n\
        'event.created' = { from = 'payload.day', format = '%d.%m.%Y' }\n\
        'event.by.name' = { from = 'payload.name' }\n\
        'event.by.absent' = { from = 'payload.absent' }\n\
        'source.ip' = { from = 'payload.ip', type = 'ip' }";
    let body = json!({ "at": 1_798_240_615, "day": "03.02.2026", "name": "a", "ip": "10.0.0.7" });
    let batch = vec![with_body(1, body), with_body(2, json!({ "day": CANARY }))];
    let failed = write_now(&*open(&api.url, keys).await, batch).await;
    assert_faults(&failed, &[(2, "Refused", "field event.created")]);
    let query =
        r#"@timestamp:"2026-12-25" AND event.created:"2026-02-03" AND source.ip:"10.0.0.0/8""#;
    assert_eq!(api.count("ecs", query).await, 1);
    let documents = api.documents("ecs").await;
    let event = json!({ "by": { "name": "a" }, "created": "2026-02-03T00:00:00Z" });
    assert_eq!(documents.values().next().unwrap()["event"], event);
}

pub(super) async fn each_payload_can_be_searched_in_a_new_index(api: &Api) {
    let sink = open(&api.url, "index = 'searched'\nsearch = 'payload'").await;
    let mapping = api.mappings("searched").await;
    let bodies = [
        json!({ "item": { "name": "Blue teapot" }, "ref": 1 }).to_string(),
        json!({ "item": "cup", "ref": "A-3", "note": "x".repeat(40_000) }).to_string(),
        r#"[17, "gr\u00fcn"]"#.to_owned(),
        "connection\nrefused".to_owned(),
        wide("a", 2000).to_string(),
    ];
    let batch = (1..).zip(bodies).map(|(n, body)| with_body(n, body));
    assert_eq!(write_now(&*sink, batch.collect()).await, []);
    for query in [
        "teapot",
        "grün",
        "refused",
        r#""item.name=blue""#,
        r#""ref=A-3""#,
    ] {
        assert_eq!(api.count("searched", query).await, 1, "{query}");
    }
    assert_eq!(api.mappings("searched").await, mapping);

    // An index that exists keeps its mapping and the form of its documents.
    open(&api.url, "index = 'unsearched'").await;
    let keys = "index = 'unsearched'\nsearch = 'payload'";
    write_orders(&*open(&api.url, keys).await, 1).await;
    let documents = Value::from(api.documents("unsearched").await);
    assert!(!documents.to_string().contains("payload_text"));
    let advice = findings(&api.url, keys).await;
    assert!(advice.contains("cannot be searched"), "{advice}");
}

pub(super) async fn batches_that_bring_a_new_field_at_once_are_all_stored(api: &Api) {
    let sink = open(&api.url, "index = 'guessed'\nrecord = 'payload'").await;
    for round in 0..3 {
        let write = |number: u64, value: Value| {
            let body = json!({ format!("new{round}"): value });
            write_now(&*sink, vec![with_body(2 * round + number, body)])
        };
        let failed = tokio::join!(write(1, json!(10)), write(2, json!(10.5)));
        assert_eq!(failed, (vec![], vec![]));
    }
    assert_eq!(api.sequences("guessed").await, Vec::from_iter(1..=6));
}
