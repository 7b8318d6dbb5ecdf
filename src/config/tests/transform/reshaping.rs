//! `only`, headers, and what the steps do to a delete.

use jetsink_message::envelope::builder::envelope;

use super::{admitted, body, gate, header_lines, load, outcome};

#[test]
fn only_keeps_the_named_values_and_the_fields_of_set() {
    let gate = gate(
        r#"only = ["payload.id", "payload.user.name", "payload.items[*].sku", "payload.~NOTE"]
        set = { buyer = "payload.user.mail", "payload.user.tier" = "1" }
        mask = ["payload.buyer"]"#,
    );
    let order = r#"{"x":1, "id": 1.10,"user":{"mail":"m","name":"n"},"items":[{"n":1,"sku":[1]},{"n":2},null],"Note":{"a":1}}"#;
    assert_eq!(
        outcome(&gate, body(order)),
        r#"{"id": 1.10,"user":{"name":"n","tier":1},"items":[{"sku":[1]},{},null],"Note":{"a":1},"buyer":"***"}"#
    );
    assert_eq!(
        outcome(&gate, body(r#"{"x":1}"#)),
        r#"{"buyer":null,"user":{"tier":1}}"#
    );
    assert!(outcome(&gate, body(r#"{"items":"secret"}"#)).starts_with("path_mismatch"));
    assert!(outcome(&gate, body("text")).starts_with("payload_not_json"));
}

#[test]
fn set_headers_replaces_headers_before_they_are_hidden() {
    let gate = gate(
        r#"set_headers = { X-Region = "tokens[1]", X-Total = "payload.total", X-Role = "payload.role", X-User = "payload.user" }
        mask = ['headers["X-User"]']"#,
    );
    let message = body(r#"{"total":1.50,"user":"ann"}"#)
        .header("x-region", "forged")
        .header("X-Role", "forged")
        .header("Nats-Sinks-Authenticity-Signature", "s");
    assert_eq!(
        header_lines(&admitted(&gate, message)),
        [
            "Nats-Sinks-Authenticity-Signature: s",
            "X-Region: eu",
            "X-Total: 1.50",
            "X-User: ***"
        ]
    );
    for unfit in [r#"{"role":"a\r\nCANARY: b"}"#, r#"{"role":["CANARY"]}"#] {
        let found = outcome(&gate, body(unfit));
        let expected = "expression_failed: transform.rules[0].set_headers.X-Role: a header cannot";
        assert!(
            found.starts_with(expected) && !found.contains("CANARY"),
            "{found}"
        );
    }
}

#[test]
fn headers_that_describe_the_old_body_are_corrected() {
    let compressed = zstd::encode_all(&b"a,b"[..], 0).unwrap();
    let json = br#"{"a":1}"#;
    let cases: [(_, &[u8], _, &[&str]); 7] = [
        (
            "decode = ['zstd']",
            &compressed,
            "text/csv",
            &["content-type: text/csv"],
        ),
        ("decode = ['zstd']", &compressed, "application/zstd", &[]),
        (
            "decode = ['msgpack']",
            b"\x81\xa1a\x01",
            "application/msgpack",
            &["content-type: application/json"],
        ),
        (
            "payload = '[payload]'",
            b"a",
            "text/plain",
            &["content-type: application/json", "Content-Encoding: x"],
        ),
        (
            "payload = 'payload.a'",
            json,
            "application/ld+json",
            &["content-type: application/ld+json", "Content-Encoding: x"],
        ),
        (
            "mask = ['payload.a']",
            json,
            "text/plain",
            &["content-type: text/plain", "Content-Encoding: x"],
        ),
        (
            "mask = ['payload.b']",
            json,
            "a/b",
            &[
                "content-type: a/b",
                "Content-Encoding: x",
                "Content-Digest: d",
            ],
        ),
    ];
    for (steps, payload, media_type, expected) in cases {
        let message = envelope(1)
            .payload(payload.to_vec())
            .header("content-type", media_type)
            .header("Content-Encoding", "x")
            .header("Content-Digest", "d");
        assert_eq!(
            header_lines(&admitted(&gate(steps), message)),
            expected,
            "{steps}"
        );
    }
}

#[test]
fn no_step_turns_a_delete_into_a_value() {
    for (name, value) in [("KV-Operation", "DEL"), ("Nats-Marker-Reason", "MaxAge")] {
        for steps in [
            "payload = '{\"v\": payload}'",
            "payload = '{\"v\": double(payload)}'",
            "payload = 'coalesce(payload.a, {})'",
            "payload = 'headers.Missing'",
            "keep = 'double(payload) > 20'",
            "keep = 'coalesce(payload.a, false)'",
            "set = { a = '1' }\nonly = ['payload.b']",
            "set_headers = { A = 'int(payload)', B = 'subject' }",
            "remove = ['headers[\"kv-operation\"]']",
            "mask = ['headers[\"KV-Operation\"]']",
        ] {
            let record = admitted(&gate(steps), body("").header(name, value));
            assert!(record.record().is_delete(), "{steps}");
        }
    }
}

#[test]
fn a_delete_that_a_rule_gives_a_body_still_ends_its_key() {
    for (expression, expected) in [
        (r#"{"key": tokens[1]}"#, r#"{"key":"eu"}"#),
        (r#""KV-Operation" in headers ? {} : {"v": payload}"#, "{}"),
        (r#"payload == "" ? {} : {"v": payload}"#, "{}"),
    ] {
        let gate = gate(&format!("payload = '{expression}'"));
        let record = admitted(&gate, body("").header("KV-Operation", "DEL"));
        assert_eq!(record.record().json(), Some(expected));
        assert!(record.record().ends_key(), "{expression}");
    }
}

#[test]
fn mistakes_in_only_and_set_headers_are_refused() {
    for (steps, expected) in [
        ("only = ['id']", "only[0]: is not the path"),
        ("only = ['headers.A']", "only[0]: is not the path"),
        ("only = ['payload..id']", "a key at any depth"),
        ("only = ['payload.a[1]']", "a numbered item"),
        (
            "set_headers = { 'A b' = '1' }",
            "is not the name of a header",
        ),
        ("set_headers = { Nats-Msg-Id = '1' }", "header of NATS"),
        ("set_headers = { kv-operation = '1' }", "header of NATS"),
        ("set_headers = { A = '1', a = '2' }", "names a header twice"),
    ] {
        let error = load(&format!("[[transform.rules]]\n{steps}")).unwrap_err();
        assert!(error.contains(expected), "{steps}: {error}");
    }
}

#[test]
fn setting_the_subject_gets_a_warning() {
    for (field, is_warned) in [
        ("subject = '\"a.b\"'", true),
        ("subject = 'subject'", false),
        ("'payload.subject' = '\"a.b\"'", false),
    ] {
        let loaded = load(&format!("transform.rules = [{{ set = {{ {field} }} }}]")).unwrap();
        let warnings = loaded.settings.warnings.concat();
        assert_eq!(
            warnings.contains("the subject of the message stays"),
            is_warned,
            "{field}"
        );
    }
}

#[test]
fn a_path_of_set_that_ends_with_a_question_mark_only_replaces_values() {
    let gate = gate(r#"set."payload.user.mail?" = "payload.user.mail.lowerAscii()""#);
    assert_eq!(
        outcome(&gate, body(r#"{"user":{"mail":"A@B","id":7}}"#)),
        r#"{"user":{"mail":"a@b","id":7}}"#
    );
    for unchanged in [
        r#"{"n":1}"#,
        r#"{"user":null}"#,
        r#"{"user":{}}"#,
        r#"{"user":{"mail":null}}"#,
    ] {
        assert_eq!(outcome(&gate, body(unchanged)), unchanged);
    }
    assert!(outcome(&gate, body(r#"{"user":"A@B"}"#)).starts_with("path_mismatch"));
    assert!(outcome(&gate, body("A@B")).starts_with("payload_not_json"));
}

#[test]
fn a_question_mark_belongs_to_a_bare_name_of_set() {
    let gate = gate(r#"set."valid?" = "true""#);
    assert_eq!(outcome(&gate, body("{}")), r#"{"valid?":true}"#);
}
