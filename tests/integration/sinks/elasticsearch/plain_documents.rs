//! Documents that are only the payload, as with `--key`.

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use serde_json::{Value, json};

use super::api::Api;
use super::{assert_faults, open, with_body};

/// The smallest integer that a `double` rounds.
const LARGE: u64 = (1 << 53) + 1;

async fn write(sink: &dyn Sink, first: u64, bodies: &[Value]) -> Vec<(u64, Fault)> {
    let batch = (first..).zip(bodies).map(|(n, body)| with_body(n, body));
    write_now(sink, batch.collect()).await
}

pub(super) async fn keep_their_values_in_a_new_index(api: &Api) {
    let keys = "index = 'plain-values'\nrecord = 'payload'";
    let first =
        json!({ "price": 10, "revenue": 1_234_567.89, "due": "2027-01-05", "by": { "id": LARGE } });
    assert_eq!(write(&*open(&api.url, keys).await, 1, &[first]).await, []);

    // A restart finds out that the index is one of these.
    let later = [
        json!({ "price": 4.99, "revenue": 1_234_567.88, "due": "soon", "by": { "id": LARGE - 1 } }),
        json!({ "price": LARGE, "trace": LARGE }),
        json!({ "by": { "id": 1.5 } }),
    ];
    let failed = write(&*open(&api.url, keys).await, 2, &later).await;
    assert_faults(&failed, &[(4, "Refused", "in field by.id")]);
    for (query, count) in [
        ("price:>4.5 AND price:<5".to_owned(), 1),
        ("revenue:1234567.89".to_owned(), 1),
        ("due:>2027-01-01".to_owned(), 1),
        ("due.keyword:soon".to_owned(), 1),
        (format!("by.id:{LARGE}"), 1),
        (format!("price.keyword:{LARGE}"), 1),
        (format!("trace:{}", LARGE - 1), 0),
    ] {
        assert_eq!(api.count("plain-values", &query).await, count, "{query}");
    }
}

pub(super) async fn leave_an_existing_mapping_alone(api: &Api) {
    api.send("PUT /plain-old/_doc/old", json!({ "price": 10 }))
        .await;
    let sink = open(&api.url, "index = 'plain-old'\nrecord = 'payload'").await;
    let document = json!({ "count": 1, "id": LARGE });
    assert_eq!(write(&*sink, 1, &[document]).await, []);
    let mapping = api.mappings("plain-old").await;
    let long = json!({ "type": "long" });
    let expected = json!({ "properties": { "count": long, "id": long, "price": long } });
    assert_eq!(mapping["plain-old"]["mappings"], expected);
}

pub(super) async fn can_have_the_id_of_mongodb(api: &Api) {
    let keys = "index = 'plain-mongo'\nrecord = 'payload'\nid = 'payload._id'";
    let documents = [
        json!({ "_id": "a1", "name": "teapot" }),
        json!({ "_id": { "$oid": "b2" }, "name": "cup" }),
    ];
    assert_eq!(write(&*open(&api.url, keys).await, 1, &documents).await, []);
    let expected = json!({ "a1": { "name": "teapot" }, "b2": { "name": "cup" } });
    assert_eq!(json!(api.documents("plain-mongo").await), expected);
}
