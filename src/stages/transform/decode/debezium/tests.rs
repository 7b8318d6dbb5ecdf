use base64::prelude::{BASE64_STANDARD, Engine as _};
use proptest::prelude::{any, prop_assert_eq, proptest};
use serde_json::{Value, json};

use super::*;

const LIMIT: usize = 1 << 16;
const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// An event whose row has the one field `v`.
fn event(operation: &str, mut schema: Value, value: Value) -> Value {
    schema["field"] = "v".into();
    let side = |name| json!({ "type": "struct", "field": name, "fields": [schema] });
    let mut payload = json!({ "op": operation, "before": null, "after": null });
    payload[if operation == "d" { "before" } else { "after" }]["v"] = value;
    json!({ "schema": { "fields": [side("before"), side("after")] }, "payload": payload })
}

/// The row, `tombstone`, or the error.
fn outcome(body: &str) -> String {
    match read(body.as_bytes(), LIMIT, ReplicaEvents::default()) {
        Ok(DebeziumEvent::Row { json, .. }) => String::from_utf8(json).unwrap(),
        Ok(DebeziumEvent::Tombstone) => "tombstone".to_owned(),
        Err(error) => error.to_string(),
    }
}

fn logical(name: &str) -> Value {
    json!({ "type": "int64", "name": format!("io.debezium.{name}") })
}

fn decimal(scale: &str) -> Value {
    let parameters = json!({ "scale": scale, "connect.decimal.precision": "12" });
    json!({ "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": parameters })
}

fn array(items: Value) -> Value {
    let mut schema = json!({ "type": "array" });
    schema["items"] = items;
    schema
}

#[test]
fn values_are_converted_by_the_schema_which_also_gives_their_types() {
    #[rustfmt::skip]
    let cases = [
        (decimal("2"), json!("B88="), "19.99", "decimal(12,2)"),
        (decimal("2"), json!("1234"), "-26588.24", "decimal(12,2)"),
        (decimal("4"), json!("/w=="), "-0.0001", "decimal(12,4)"),
        (decimal("-2"), json!("Bw=="), "700", "decimal"),
        (decimal("-2"), json!("AA=="), "0", "decimal"),
        (decimal("2"), json!(19.99), "19.99", "decimal(12,2)"),
        (decimal("2"), json!(null), "null", "decimal(12,2)"),
        (array(decimal("1")), json!(["Dw==", null]), "[1.5,null]", "decimal(12,1)[]"),
        (logical("data.VariableScaleDecimal"), json!({ "scale": 3, "value": "Dw==" }), "0.015", "decimal"),
        (logical("data.Json"), json!("{\"a\": 1.10}"), "{\"a\": 1.10}", "json"),
        (logical("time.Date"), json!(-1), "\"1969-12-31\"", "date"),
        (logical("time.IsoDate"), json!("2026-12-01Z"), "\"2026-12-01\"", "date"),
        (logical("time.Timestamp"), json!(-1), "\"1969-12-31T23:59:59.999Z\"", "timestamp"),
        (logical("time.MicroTimestamp"), json!(1_000_001), "\"1970-01-01T00:00:01.000001Z\"", "timestamp"),
        (logical("time.NanoTimestamp"), json!(1), "\"1970-01-01T00:00:00.000000001Z\"", "timestamp"),
        (logical("time.MicroTimestamp"), json!(9_223_372_036_825_200_000_i64), "\"infinity\"", "timestamp"),
        (logical("time.Time"), json!(34_200_500), "\"09:30:00.500\"", "text"),
        (logical("time.MicroTime"), json!(86_400_000_000_i64), "\"24:00:00\"", "text"),
        (logical("time.MicroDuration"), json!(-900_000_000_001_i64), "\"-250:00:00.000001\"", "text"),
        (json!({ "type": "bytes" }), json!("AP8="), "\"AP8=\"", "bytes"),
        (json!({ "type": "string" }), json!("1234"), "\"1234\"", "text"),
    ];
    for (schema, value, expected, data_type) in cases {
        let body = event("c", schema, value).to_string();
        assert_eq!(outcome(&body), format!("{{\"v\":{expected}}}"));
        let Ok(DebeziumEvent::Row { change, .. }) =
            read(body.as_bytes(), LIMIT, ReplicaEvents::default())
        else {
            panic!("{body}")
        };
        assert_eq!(change.field_type("v").unwrap().to_string(), data_type);
    }
}

#[test]
fn a_value_that_cannot_be_converted_names_its_field_and_does_not_stop_a_delete() {
    let in_decimals: Vec<_> = PLACEHOLDER
        .bytes()
        .map(|byte| BASE64_STANDARD.encode([byte]))
        .collect();
    let long = BASE64_STANDARD.encode([1; 513]);
    #[rustfmt::skip]
    let cases = [
        (logical("data.Json"), json!(PLACEHOLDER), "REPLICA IDENTITY FULL"),
        (array(decimal("0")), json!(in_decimals), "REPLICA IDENTITY FULL"),
        (array(logical("time.Date")), json!(PLACEHOLDER.as_bytes()), "REPLICA IDENTITY FULL"),
        (logical("data.Json"), json!("{\"a\":1,\"a\":2}"), "not strict JSON"),
        (logical("time.Date"), json!(i32::MAX), "outside the years"),
        (logical("time.Timestamp"), json!(i64::MIN + 1), "outside the years"),
        (logical("time.Date"), json!("today"), "does not have the type"),
        (decimal("2"), json!("19.99"), "does not have the type"),
        (decimal("2"), json!(long), "decimal.handling.mode"),
    ];
    for (schema, value, words) in cases {
        let error = outcome(&event("u", schema.clone(), value.clone()).to_string());
        assert!(error.starts_with("field v"), "{error}");
        assert!(error.contains(words), "{error}");
        assert_eq!(
            outcome(&event("d", schema, value).to_string()),
            "{\"v\":null}"
        );
    }
}

#[test]
fn each_kind_of_message_has_its_outcome() {
    #[rustfmt::skip]
    let cases = [
        ("", "tombstone"),
        ("null", "tombstone"),
        (r#"{"schema":null,"payload":null}"#, "tombstone"),
        (r#"{"op":"r","after":{"v":"B88="}}"#, r#"{"v":"B88="}"#),
        (r#"{"op":"d","before":{"id":1},"after":null}"#, r#"{"id":1}"#),
        (r#"{"op":"u","after":{"v":"__debezium_unavailable_value"}}"#, "REPLICA IDENTITY FULL"),
        (r#"{"op":"d","before":null}"#, "no row in before"),
        (r#"{"op":"c","after":"{}"}"#, "no row in after"),
        (r#"{"op":"t"}"#, "was truncated"),
        (r#"{"ts_ms":1}"#, "consumer.filter_subjects"),
        (r#"{"schema":{},"payload":{"op":"c","after":{}}}"#, "does not describe its row"),
        ("{", "not JSON"),
    ];
    for (body, words) in cases {
        assert!(outcome(body).contains(words), "{body}: {}", outcome(body));
    }
}

#[test]
fn a_decimal_beyond_the_range_of_a_double_stays_strict_json() {
    let number = decimal::to_json("AQ==", -400).unwrap();
    assert_eq!(number, format!("\"1{}\"", "0".repeat(400)));
    assert!(json::strict(decimal::to_json("CQ==", -306).unwrap().as_bytes()).is_some());
    assert!(json::strict(decimal::to_json("CQ==", -307).unwrap().as_bytes()).is_some());
}

proptest! {
    #[test]
    fn a_decimal_keeps_all_its_digits(number in any::<i128>(), shift in 0..128_u32) {
        let number = number >> shift;
        let base64 = BASE64_STANDARD.encode(number.to_be_bytes());
        prop_assert_eq!(decimal::to_json(&base64, 0), Ok(number.to_string()));
    }
}

/// The change of an event for a sink with `follow_source`.
fn change_for_replica(event: &Value) -> Option<Change> {
    let accepted = ReplicaEvents {
        placeholders: true,
        truncates: true,
    };
    match read(event.to_string().as_bytes(), LIMIT, accepted).ok()? {
        DebeziumEvent::Row { change, .. } => Some(change),
        DebeziumEvent::Tombstone => None,
    }
}

#[test]
fn a_replica_learns_what_a_null_stands_for() {
    for (operation, value, expected) in [
        ("u", json!(null), Some(None)),
        ("u", json!("null"), Some(Some(SpecialNull::JsonNull))),
        ("u", json!(PLACEHOLDER), Some(Some(SpecialNull::Unchanged))),
        ("c", json!(PLACEHOLDER), None),
    ] {
        let change = change_for_replica(&event(operation, logical("data.Json"), value));
        assert_eq!(change.map(|change| change.special_null("v")), expected);
    }
}

#[test]
fn a_replica_tells_truncates_and_whole_snapshots_from_other_events() {
    let snapshot = |kind| json!({ "op": "r", "after": {}, "source": { "snapshot": kind } });
    for (event, kind) in [
        (json!({ "op": "t" }), ChangeKind::Truncate),
        (snapshot("true"), ChangeKind::SnapshotRow),
        (snapshot("incremental"), ChangeKind::Row),
    ] {
        assert_eq!(change_for_replica(&event).unwrap().kind, kind);
    }
}
