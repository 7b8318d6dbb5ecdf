//! The rules of the wire format that a producer's library does not exercise.

use prost_reflect::prost::encode_length_delimiter;

use super::{outcome, protobuf_decoder};
use crate::transform::decode::UnknownFields;

/// A field with a length. Its number is below 16.
fn delimited(number: u8, content: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    encode_length_delimiter(content.len(), &mut field).unwrap();
    field.extend_from_slice(content);
    field
}

fn any(message: &str, content: &[u8]) -> Vec<u8> {
    let url = format!("example.com/{message}");
    [delimited(1, url.as_bytes()), delimited(2, content)].concat()
}

fn decoded(message: &str, fields: &[&[u8]]) -> String {
    outcome(&protobuf_decoder(message), &fields.concat())
}

#[test]
fn the_last_scalar_wins_and_messages_are_merged() {
    let name = delimited(5, &delimited(1, b"Ada"));
    let email = delimited(5, &delimited(2, b"a@b"));
    let fields: [&[u8]; 6] = [
        b"\x32\x01x",
        &name,
        b"\x08\x01",
        &email,
        b"\x08\x02",
        b"\x32\x01y",
    ];
    assert_eq!(
        decoded("shop.Order", &fields),
        r#"{"id":2,"status":"DRAFT","total_cents":0,"customer":{"name":"Ada","email":"a@b"},"tags":["x","y"]}"#
    );
}

#[test]
fn a_member_of_a_oneof_clears_the_others() {
    let name = delimited(2, &delimited(1, b"Ada"));
    let email = delimited(2, &delimited(2, b"a@b"));
    let label = delimited(1, b"x");
    assert_eq!(
        decoded("kinds.Tree", &[&name, &label]),
        r#"{"label":"x","children":[],"size":0}"#
    );
    assert_eq!(
        decoded("kinds.Tree", &[&name, &label, &email]),
        r#"{"customer":{"name":"","email":"a@b"},"children":[],"size":0}"#
    );
}

#[test]
fn maps_are_sorted_and_the_last_entry_of_a_key_wins() {
    let entries = [
        &b"\x0a\x01b\x10\x01"[..],
        b"\x10\x02\x0a\x01a",
        b"\x0a\x01b\x10\x03",
        b"",
    ];
    let body = entries.map(|entry| delimited(8, entry)).concat();
    let json = decoded("kinds.Collections", &[&body]);
    assert!(json.contains(r#""by_string":{"":0,"a":2,"b":3}"#), "{json}");
}

#[test]
fn packed_and_unpacked_items_can_be_mixed() {
    let json = decoded(
        "kinds.Collections",
        &[b"\x10\x01\x12\x02\x02\x03\x12\0\x10\x04"],
    );
    assert!(json.contains(r#""unpacked":[1,2,3,4]"#), "{json}");
}

#[test]
fn a_field_mask_keeps_the_names_of_its_paths() {
    let json = decoded(
        "kinds.WellKnown",
        &[&delimited(9, &delimited(1, b"placed_at"))],
    );
    assert!(json.contains(r#""mask":{"paths":["placed_at"]}"#), "{json}");
}

#[test]
fn unknown_fields_are_counted_at_every_depth() {
    let in_any = delimited(3, &any("shop.Customer", b"\x18\x01"));
    let group = b"\x7b\x08\x01\x7c";
    let body = [&in_any[..], b"\x70\x01", group].concat();
    let decoder = protobuf_decoder("kinds.WellKnown");
    assert_eq!(
        decoder.decode(&body).unwrap().unknown_fields,
        Some(UnknownFields {
            count: 3,
            message: "kinds.WellKnown".to_owned(),
            number: 14,
        })
    );
    assert_eq!(decoder.decode(b"").unwrap().unknown_fields, None);
}

#[test]
fn errors_name_cause_position_and_field() {
    let nan_in_value = b"\x11\0\0\0\0\0\0\xf8\x7f";
    let cases: [(&str, &[u8], &str); 14] = [
        ("shop.Order", b"\x08\x01\0", "invalid encoding at offset 2"),
        ("shop.Order", b"\x7b\x74", "invalid encoding at offset 0"),
        (
            "shop.Order",
            b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02",
            "invalid encoding at offset 0",
        ),
        (
            "shop.Order",
            br#"{"order":17}"#,
            "the payload ends inside the value at offset 0; the payload looks like JSON",
        ),
        (
            "shop.Order",
            b"\x2a\x03\x0a\x09s",
            "the payload ends inside the value at offset 2 (field shop.Order.customer)",
        ),
        (
            "shop.Order",
            b"\x2a\x09\x12\x07secret\xff",
            "a string that is not UTF-8 at offset 2 (field shop.Customer.email)",
        ),
        (
            "shop.Order",
            b"\x0a\x06secret",
            "a wire type that does not match the schema at offset 0 (field shop.Order.id)",
        ),
        (
            "shop.Order",
            b"\x12\x02\x10\x80",
            "the payload ends inside the value at offset 2 (field shop.Order.placed_at)",
        ),
        (
            "shop.Order",
            b"\x12\x07\x08\x80\x80\x80\x80\x80\x10",
            "a time that is invalid or outside the years 1 to 9999 at offset 2 (field shop.Order.placed_at)",
        ),
        (
            "kinds.Scalars",
            b"\x08\x80\x80\x80\x80\x10",
            "a number out of range at offset 0 (field kinds.Scalars.an_int32)",
        ),
        (
            "kinds.Legacy",
            b"\x10\x01",
            "a required field is missing from the message at offset 0 (field kinds.Legacy.id)",
        ),
        (
            "google.protobuf.Duration",
            b"\x08\x01\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "an invalid duration at offset 2",
        ),
        (
            "google.protobuf.Value",
            nan_in_value,
            "JSON cannot express the NaN or infinity at offset 0",
        ),
        (
            "kinds.WellKnown",
            &delimited(3, &any("secret", b"")),
            "the schema lacks the type of the Any at offset 2 (field kinds.WellKnown.anys)",
        ),
    ];
    for (message, body, expected) in cases {
        assert_eq!(decoded(message, &[body]), format!("protobuf: {expected}"));
    }
}

#[test]
fn every_kind_of_nesting_is_limited() {
    let nested = |wrap: fn(&[u8]) -> Vec<u8>| (0..2000).fold(Vec::new(), |inner, _| wrap(&inner));
    for (message, body) in [
        ("kinds.Tree", nested(|inner| delimited(3, inner))),
        ("kinds.Tree", vec![0x7b; 100_000]),
        (
            "google.protobuf.Any",
            nested(|inner| any("google.protobuf.Any", inner)),
        ),
        (
            "google.protobuf.Value",
            nested(|inner| delimited(6, &delimited(1, inner))),
        ),
        (
            "google.protobuf.Value",
            nested(|inner| delimited(5, &delimited(1, &delimited(2, inner)))),
        ),
    ] {
        let error = decoded(message, &[&body]);
        assert!(error.contains("more than 126 levels of nesting"), "{error}");
    }
}
