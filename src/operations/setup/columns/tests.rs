use std::collections::BTreeSet;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::{DataType, Digits};
use jetsink_message::envelope::builder;
use jetsink_message::expression::{Expression, RowExpression};
use jetsink_message::record::Record;
use jetsink_sinks_contract::{ColumnLimits, TableOutline};

use super::proposal::MessageSample;

const NOW: Timestamp = Timestamp(1_798_240_615_000_000_000);

fn sample(bodies: &[&[u8]]) -> MessageSample {
    let mut sample = MessageSample::default();
    for body in bodies {
        sample.add(body, NOW);
    }
    sample
}

/// Like the table of Parquet, which has the subject already.
fn with_subject() -> TableOutline {
    TableOutline {
        reserved: vec!["subject".to_owned()],
        ..TableOutline::default()
    }
}

fn proposal(bodies: &[&[u8]]) -> String {
    sample(bodies).proposal(&with_subject(), false).to_string()
}

fn with_key(key: &[&str]) -> TableOutline {
    TableOutline {
        key: key.iter().map(|name| (*name).to_owned()).collect(),
        ..TableOutline::default()
    }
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
# 1 message without valid JSON would be dead-lettered with these columns.
"#;
    assert_eq!(proposal(&[first, b"", b"broken", second]), expected);
}

#[test]
fn a_whole_measurement_gets_a_float_but_no_key_id_or_money_does() {
    let body = br#"{"temp":21,"air":{"pressureHpa":0},"weight":3,"temp_id":4,"price_current":5,
        "total":6,"energy":12345678901234567}"#;
    let lines = sample(&[body])
        .proposal(&with_key(&["weight"]), false)
        .to_string();
    let floats = lines.lines().filter(|line| line.ends_with("\"float\" }"));
    let names = Vec::from_iter(floats.filter_map(|line| line.split(' ').next()));
    assert_eq!(names, ["temp", "air_pressure_hpa"], "{lines}");
}

#[test]
fn the_remedy_for_a_time_without_a_zone_reads_each_sampled_value() {
    for time in [
        "2026-12-03T10:00:00",
        "2026-12-03T10:00:00.000",
        "2026-12-03 10:00:00",
        "2026-12-03 10:00:00,000",
        "2026-12-03T10:00",
    ] {
        let body = format!(r#"{{"at":"{time}"}}"#);
        let lines = proposal(&[body.as_bytes(), b"{}"]);
        let (_, remedy) = lines.split_once("for a local time, use ").unwrap();
        let value = Expression::parse(remedy.split_once(" with your zone").unwrap().0).unwrap();
        for (body, expected) in [(body, "\"2026-12-03T09:00:00Z\""), ("{}".into(), "null")] {
            let record = Record::new(builder::envelope(1).payload(body).build());
            assert_eq!(value.json(&record).unwrap().unwrap(), expected, "{time}");
        }
    }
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

/// Proposes columns for 200 messages. All are objects, except for the `strays` at these sequences.
/// Returns whether the fields have their columns, and the note.
fn with_strays(strays: &[(u64, &'static str)], is_bucket: bool) -> (bool, String) {
    let mut sample = MessageSample::default();
    for sequence in (1..=200).rev() {
        let stray = strays.iter().find(|(at, _)| *at == sequence);
        let usual = if sequence > 100 {
            r#"{"late":1}"#
        } else {
            r#"{"early":1}"#
        };
        let message = builder::envelope(sequence).payload(stray.map_or(usual, |(_, body)| body));
        sample.add_record(&Record::new(message.build()));
    }
    let note = sample.set_strays_aside(is_bucket).unwrap_or_default();
    let columns = sample.proposal(&with_subject(), is_bucket).to_string();
    (
        columns.contains("payload.early") && columns.contains("payload.late"),
        note,
    )
}

#[test]
fn strays_are_ignored_up_to_one_in_a_hundred_and_always_noted() {
    for stray in ["1", "[]", r#""text""#, r#"{"line\nbreak":1}"#] {
        let (has_fields, note) = with_strays(&[(7, stray), (121, "broken")], false);
        assert!(has_fields, "{stray}");
        assert!(
            note.starts_with("2 of 200") && note.contains("sequence 7;"),
            "{note}"
        );

        let (has_fields, note) = with_strays(&[(7, stray), (121, stray), (200, stray)], false);
        assert!(!has_fields, "{stray}");
        assert!(
            note.starts_with("3 of 200") && note.contains("sequence 7;"),
            "{note}"
        );
    }
}

#[test]
fn a_bucket_keeps_its_strays_and_empty_bodies_are_none() {
    let (has_fields, note) = with_strays(&[(121, "1")], true);
    assert!(!has_fields && note.contains("sequence 121;"), "{note}");
    assert_eq!(
        with_strays(&[(7, ""), (8, "null")], false),
        (true, String::new())
    );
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

#[test]
fn identifiers_are_not_taken_for_times() {
    let body = br#"{"created_by":1187654321098765432,"updatedBy":1534567890,"tweet":1798240615000000123,
        "order_number":1798240615,"created":1534567890,"updated_ms":1534567890123,"sent_at":1798240615000000123}"#;
    let columns: toml::Table = proposal(&[body]).parse().unwrap();
    let times = columns
        .iter()
        .filter(|(_, column)| column.get("unit").is_some());
    let times: BTreeSet<_> = times.map(|(name, _)| name.as_str()).collect();
    assert_eq!(times, ["created", "sent_at", "updated_ms"].into());
}

#[test]
fn names_keep_the_letters_of_every_script() {
    let long = "長".repeat(30);
    let body = format!(r#"{{"Größe":1,"名前":1,"ÜberGewicht (kg)":1,"ชื่อ":1,"😀":1,"{long}":1}}"#);
    let columns: toml::Table = proposal(&[body.as_bytes()]).parse().unwrap();
    let names: BTreeSet<_> = columns.keys().map(String::as_str).collect();
    let cut = "長".repeat(18);
    let expected = [
        "größe",
        "名前",
        "über_gewicht_kg",
        "ชื่อ",
        "value",
        cut.as_str(),
    ];
    assert_eq!(names, expected.into());
}

#[test]
fn with_rows_the_items_get_columns_and_the_key_keeps_its_names() {
    let items = r#"[{"id":7,"sku":"a"},{"id":8}]"#;
    let mut sample =
        sample(&[format!(r#"{{"orderId":1,"id":2,"deleted":true,"items":{items}}}"#).as_bytes()]);
    sample.add_items(items, NOW);
    let table = TableOutline {
        rows: Some(RowExpression::parse("payload.items").unwrap()),
        ..with_key(&["orderId", "item_index", "subject", "shop"])
    };
    let expected = r#"subject = { from = "subject", type = "text" }
orderId = { from = "payload.orderId", type = "integer" }
id = { from = "payload.id", type = "integer" }
payload_deleted = { from = "payload.deleted", type = "boolean" }
item_id = { from = "item.id", type = "integer" }
sku = { from = "item.sku", type = "text" }  # in 1 of 2
# No field has the name shop of the setting key: add that column, or rename one.
"#;
    assert_eq!(sample.proposal(&table, false).to_string(), expected);
}

#[test]
fn the_key_of_a_bucket_comes_from_the_subject() {
    let sample = sample(&[br#"{"article":"a"}"#]);
    let expected = r#"article = { from = "kv_key", type = "text" }
payload_article = { from = "payload.article", type = "text" }
"#;
    assert_eq!(
        sample.proposal(&with_key(&["article"]), true).to_string(),
        expected
    );
    let without_key = sample.proposal(&TableOutline::default(), true).to_string();
    assert!(without_key.starts_with("kv_key = { from = \"kv_key\""));
}

#[test]
fn a_schema_decides_about_the_type() {
    let mut sample = sample(&[br#"{"doc":{"a":1},"raw":null,"created":1798240615}"#]);
    sample.declare(1, |name| match name {
        "doc" => Some(DataType::Json),
        "raw" => Some(DataType::Bytes),
        _ => Some(DataType::Integer),
    });
    let expected = r#"doc = { from = "payload.doc", type = "json" }
raw = { from = "payload.raw", type = "bytes", format = "base64" }  # always null
created = { from = "payload.created", type = "integer" }
"#;
    assert_eq!(
        sample.proposal(&with_subject(), false).to_string(),
        expected
    );
}

#[test]
fn fields_beyond_the_width_of_a_row_stay_in_the_body() {
    let table = TableOutline {
        limits: ColumnLimits {
            row_width: 4,
            pads_decimals: true,
            ..ColumnLimits::DEFAULT
        },
        ..with_key(&["id"])
    };
    let expected = r#"price = { from = "payload.price", type = "decimal(38,9)" }
id = { from = "payload.id", type = "integer" }
subject = { from = "subject", type = "text" }
body = { from = "payload", type = "json" }
# These fields are too many for a row of this database, so the line above keeps the whole payload.
# note = { from = "payload.note", type = "text" }
"#;
    let sample = sample(&[br#"{"price":19.99,"note":"a","id":1}"#]);
    assert_eq!(sample.proposal(&table, false).to_string(), expected);
}

#[test]
fn the_newest_schema_wins_in_any_order_and_a_decimal_holds_the_older_values() {
    let mut sample = sample(&[br#"{"price":1,"code":1}"#]);
    for (sequence, precision, scale, code) in [
        (2, 12, 2, DataType::Integer),
        (3, 12, 4, DataType::Text),
        (1, 8, 2, DataType::Integer),
    ] {
        sample.declare(sequence, |name| match name {
            "price" => Some(DataType::Decimal(Some(Digits { precision, scale }))),
            _ => Some(code.clone()),
        });
    }
    let expected = r#"price = { from = "payload.price", type = "decimal(14,4)" }
code = { from = "payload.code", type = "text" }
"#;
    assert_eq!(
        sample.proposal(&with_subject(), false).to_string(),
        expected
    );
}
