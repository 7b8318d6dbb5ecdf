use super::proposal::Sample;
use crate::base::clock::Timestamp;

fn proposal(bodies: &[&[u8]]) -> String {
    let mut sample = Sample::default();
    for body in bodies {
        sample.add(body, Timestamp(1_798_240_615_000_000_000));
    }
    sample.proposal()
}

#[test]
fn each_field_gets_the_narrowest_type_for_all_its_values() {
    let first =
        br#"{"id":1798240615,"placedAt":1698240615123,"seen":1798240000.5,"ean":1400240615123,
        "total":5,"timestamp":"2026-12-26T10:00:00Z","buyer":{"e-mail":"a","born":""},"tags":[],
        "items":[{"n":1}],"note":null,"code":7}"#;
    let second =
        br#"{"id":1798240616,"placedAt":1798240615123,"total":5.25,"tags":["a"],"code":"x",
        "buyer":{"born":"1990-01-31"},"ratio":0.123456}"#;
    let expected = r#"id = { from = "payload.id", type = "integer" }
placed_at = { from = "payload.placedAt", type = "timestamp", unit = "ms" }
seen = { from = "payload.seen", type = "timestamp", unit = "s" }  # in 1 of 2
ean = { from = "payload.ean", type = "integer" }  # in 1 of 2
total = { from = "payload.total", type = "decimal" }
payload_timestamp = { from = "payload.timestamp", type = "timestamp" }  # in 1 of 2
buyer_e_mail = { from = 'payload.buyer["e-mail"]', type = "text" }  # in 1 of 2
buyer_born = { from = "payload.buyer.born", type = "date", empty_is_null = true }
tags = { from = "payload.tags", type = "text[]" }
items = { from = "payload.items", type = "json" }  # in 1 of 2
note = { from = "payload.note", type = "text" }  # always null
code = { from = "payload.code", type = "text" }
ratio = { from = "payload.ratio", type = "float" }  # in 1 of 2
# Not JSON, and so a dead letter with these columns: 1 message.
"#;
    assert_eq!(proposal(&[first, b"", b"broken", second]), expected);
}

#[test]
fn bodies_without_fields_get_one_column() {
    assert_eq!(
        proposal(&[b"21.5", b"22"]),
        "value = { from = \"payload\", type = \"decimal\" }\n"
    );
    assert!(proposal(&[b"17,paid"]).ends_with("type = \"text\" }\n"));
    assert!(proposal(&[b"17,paid", b"\xff"]).ends_with("type = \"bytes\" }\n"));
}

#[test]
fn a_map_is_one_column_and_names_do_not_collide() {
    let keys: Vec<_> = (0..40).map(|key| format!("\"user{key}\":1")).collect();
    let body = format!(
        r#"{{"a_b":true,"a":{{"b":true}},"votes":{{{}}}}}"#,
        keys.join(",")
    );
    let columns: toml::Table = proposal(&[body.as_bytes()]).parse().unwrap();
    assert_eq!(
        columns.keys().collect::<Vec<_>>(),
        ["a_b", "a_b_2", "votes"]
    );
    assert_eq!(columns["votes"]["type"].as_str(), Some("json"));
}
