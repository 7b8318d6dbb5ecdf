//! MessagePack and CBOR: what JSON cannot express, and what producers seldom write.

use jetsink_base::json::{MAX_DEPTH, strict};

use super::{LIMIT, decoder, outcome};
use crate::transform::decode::Encoding;

fn assert_errors(encoding: Encoding, cases: &[(&[u8], &str)]) {
    for (body, expected) in cases {
        let error = outcome(&decoder(encoding, LIMIT), body);
        assert_eq!(error, format!("{encoding}: {expected}"));
    }
}

#[test]
fn nan_and_infinity_become_strings() {
    let decoded = |encoding, body: &[u8]| outcome(&decoder(encoding, LIMIT), body);
    let nan = decoded(Encoding::Msgpack, b"\x91\xca\x7f\xc0\0\0");
    assert_eq!(nan, r#"["NaN"]"#);
    let infinities = decoded(Encoding::Cbor, b"\x82\xf9\x7c\0\xf9\xfc\0");
    assert_eq!(infinities, r#"["Infinity","-Infinity"]"#);
}

#[test]
fn the_header_of_a_schema_registry_is_named() {
    let decoder = super::protobuf_decoder("shop.Order");
    let error = outcome(&decoder, b"\0\0\0\0\x07\0\x08\x01");
    assert!(error.contains("header of a schema registry"), "{error}");
}

#[test]
fn errors_of_msgpack_name_cause_and_position() {
    assert_errors(
        Encoding::Msgpack,
        &[
            (b"", "the payload is empty"),
            (
                br#"{"order":17}"#,
                "trailing bytes after the value at offset 1; the payload looks like JSON",
            ),
            (b"\x92\x01\xc1", "invalid encoding at offset 2"),
            (
                b"\x91\xdb\xff\xff\xff\xffsecret",
                "the payload ends inside the value at offset 1",
            ),
            (
                b"\xdd\xff\xff\xff\xff",
                "the payload ends inside the value at offset 5",
            ),
            (
                b"\x91\xa7secret\xff",
                "a string that is not UTF-8 at offset 1",
            ),
            (
                b"\x91\xd4\x05\0",
                "unsupported extension type 5 at offset 1",
            ),
            (
                b"\x81\xc3\x01",
                "a map key that is neither a string nor an integer at offset 1",
            ),
            (
                b"\x83\xa11\xc0\x02\xc0\x01\xc0",
                "a duplicate map key at offset 6",
            ),
            (
                b"\xd7\xff\xff\xff\xff\xff\0\0\0\0",
                "a time that is invalid or outside the years 1 to 9999 at offset 0",
            ),
        ],
    );
}

#[test]
fn errors_of_cbor_name_cause_and_position() {
    let invalid_time = "a time that is invalid or outside the years 1 to 9999 at offset 0";
    assert_errors(
        Encoding::Cbor,
        &[
            (b"", "the payload is empty"),
            (
                br#"{"order":17}"#,
                "the payload ends inside the value at offset 0; the payload looks like JSON",
            ),
            (b"\x01\x02", "trailing bytes after the value at offset 1"),
            (b"\x81\xff", "invalid encoding at offset 1"),
            (b"\xbf\x01\xff", "invalid encoding at offset 2"),
            (b"\x7f\x41a\xff", "invalid encoding at offset 0"),
            (b"\x9f\x01", "the payload ends inside the value at offset 0"),
            (
                b"\x81\x67secret\xff",
                "a string that is not UTF-8 at offset 1",
            ),
            (
                b"\x81\xf7",
                "JSON cannot express the undefined or simple value at offset 1",
            ),
            (
                b"\x81\xd8\x1e\x82\x01\x03",
                "unsupported tag 30 at offset 1",
            ),
            (b"\xc1\x66secret", "invalid content of tag 1 at offset 0"),
            (b"\xd8\x25\x41a", "invalid content of tag 37 at offset 0"),
            (
                b"\xc2\x50\x80aaaaaaaaaaaaaaa",
                "a number out of range at offset 0",
            ),
            (
                b"\xc4\x82\x19\x01\x00\x01",
                "a number out of range at offset 0",
            ),
            (b"\xc1\x1b\x7f\0\0\0\0\0\0\0", invalid_time),
            (b"\xc1\xf9\x7e\0", invalid_time),
            (
                b"\xa1\x41a\x01",
                "a map key that is neither a string nor an integer at offset 1",
            ),
            (
                b"\xa2\x61a\x01\x7f\x61a\xff\x02",
                "a duplicate map key at offset 4",
            ),
        ],
    );
}

#[test]
fn cbor_strings_can_come_in_chunks() {
    let body = b"\xd9\xd9\xf7\x82\x7f\x62ab\x60\x61c\xff\x5f\x41\0\x42\xff\xfe\xff";
    let decoded = outcome(&decoder(Encoding::Cbor, LIMIT), body);
    assert_eq!(decoded, r#"["abc","AP/+"]"#);
}

#[test]
fn nesting_ends_where_that_of_strict_json_does() {
    for (encoding, array_of_one) in [(Encoding::Msgpack, 0x91), (Encoding::Cbor, 0x81)] {
        let nested = |depth| {
            let body = [vec![array_of_one; depth], vec![0]].concat();
            outcome(&decoder(encoding, LIMIT), &body)
        };
        assert!(strict(nested(MAX_DEPTH).as_bytes()).is_some());
        assert_eq!(
            nested(LIMIT),
            format!("{encoding}: more than 126 levels of nesting at offset 126")
        );
    }
}
