//! The transform, from its configuration to what a sink gets.

mod bypasses;
mod deletes;
mod filter;
mod letter_case;
mod reshaping;

use std::error::Error as _;
use std::path::Path;

use jetsink_delivery::{Admitted, Gate as _, Rejection, Screened};
use jetsink_doubles::builders::{self, Deliver as _};
use jetsink_message::envelope::builder::{EnvelopeBuilder, envelope};
use jetsink_message::record::{PayloadMode, RecordContent, RecordEncoder};
use jetsink_stages::transform::*;
use jetsink_stages::{Gate, GateError};

use crate::{Environment, Loaded};

const BASE: &str = r#"
    nats.servers = ["nats://127.0.0.1:4222"]
    consumer.stream = "S"
    consumer.durable = "d"
    sink.type = "stdout"
"#;

fn load(toml: &str) -> Result<Loaded, String> {
    let text = format!("{BASE}{toml}");
    crate::parse(&text, Path::new("t.toml"), &Environment::with([]))
        .map_err(|error| error.to_string())
}

fn open(toml: &str) -> Result<Gate, GateError> {
    Gate::open(load(toml).unwrap().settings.gate)
}

/// A gate with one rule for all subjects.
fn gate(steps: &str) -> Gate {
    open(&format!("[[transform.rules]]\n{steps}")).unwrap()
}

fn admitted(gate: &Gate, message: EnvelopeBuilder) -> Admitted {
    jetsink_doubles::builders::admitted(message.received().screen(gate)).unwrap()
}

/// The stored body, `skipped`, or the reason and detail of the rejection.
fn outcome(gate: &Gate, message: EnvelopeBuilder) -> String {
    match message.received().screen(gate) {
        Screened::Admitted(record) => {
            String::from_utf8(record.envelope().payload.to_vec()).unwrap()
        }
        Screened::Skipped(_) => "skipped".to_owned(),
        Screened::Rejected(rejected) => {
            let Rejection { reason, detail, .. } = rejected.rejection();
            format!("{reason}: {detail}")
        }
    }
}

fn body(json: &'static str) -> EnvelopeBuilder {
    envelope(1).subject("orders.eu").payload(json)
}

fn header_lines(record: &Admitted) -> Vec<String> {
    let lines = record.envelope().headers.iter();
    lines
        .map(|(name, value)| format!("{name}: {}", value.escape_ascii()))
        .collect()
}

#[test]
fn the_steps_run_in_their_order_and_set_sees_the_body_before_it() {
    let gate = gate(
        r#"
        remove = ["payload.customer.name"]
        mask = ["payload.cards[*].number"]
        set = { region = "tokens[1]", "payload.customer.tier" = "1 + 1", buyer = "payload.customer.name", id = "payload.n", n = "payload.id" }
        payload = "payload.order"
        keep = 'payload.status != "draft"'
        "#,
    );
    let order = r#"{"status":"paid","order":{"id":1.10,"n":2,"customer":{"name":"Ann"},"cards":[{"number":4111}]}}"#;
    assert_eq!(
        outcome(&gate, body(order)),
        r#"{"id":2,"n":1.10,"customer":{"tier":2},"cards":[{"number":"***"}],"region":"eu","buyer":"Ann"}"#
    );
    assert_eq!(outcome(&gate, body(r#"{"status":"draft"}"#)), "skipped");
}

#[test]
fn the_first_rule_for_the_subject_applies() {
    let rules = r#"transform.rules = [
        { subject = "orders.eu" },
        { subject = "orders.*", keep = "false" },
    ]"#;
    let gate = open(rules).unwrap();
    for (subject, expected) in [("orders.eu", "x"), ("orders.us", "skipped"), ("other", "x")] {
        assert_eq!(outcome(&gate, body("x").subject(subject)), expected);
    }
}

#[test]
fn a_body_that_cannot_be_changed_is_rejected_and_nothing_is_quoted() {
    let mask = "mask = ['payload.card.number']";
    for (steps, payload, expected) in [
        (
            mask,
            r#"{"card":{"number":"CANARY"},"card":1}"#,
            "payload_not_json: transform.rules[0].mask (payload.card.number): the payload is not JSON: an object has a key twice",
        ),
        (
            mask,
            r#"{"card":[{"number":"CANARY"}]}"#,
            "path_mismatch: transform.rules[0].mask (payload.card.number): the payload has an array where the path needs an object",
        ),
        (
            "set = { a = '1' }",
            r#""CANARY""#,
            "path_mismatch: transform.rules[0].set.a: the payload has a string",
        ),
        (
            "keep = 'payload.totl > 1'",
            r#"{"total":"CANARY"}"#,
            "expression_failed: transform.rules[0].keep: the message has no payload.totl",
        ),
        (
            "set = { a = 'int(payload.a)' }",
            r#"{"a":"CANARY"}"#,
            "expression_failed: transform.rules[0].set.a: int: the string is not a whole number",
        ),
        (
            "payload = 'payload.order'",
            r#"{"CANARY":1}"#,
            "expression_failed: transform.rules[0].payload: the message has no payload.order",
        ),
        (
            "mask = ['payload[*]']\n[size_policy]\nmax_payload_bytes = '20 B'",
            "[1,2,3,4,5,6]",
            "payload_too_large: transform.rules[0].mask (payload[*]): the new payload exceeds",
        ),
    ] {
        let found = outcome(&gate(steps), body(payload));
        assert!(found.starts_with(expected), "{found}");
        assert!(!found.contains("CANARY"), "{found}");
    }
    assert_eq!(outcome(&gate(mask), body("")), "");
}

#[test]
fn the_checks_come_first_and_expressions_see_their_metadata() {
    let gate = gate("keep = 'priority == \"high\"'\n[size_policy]\nmax_payload_bytes = '2 B'");
    let urgent = body("{}").header("Nats-Sinks-Priority", "high");
    assert_eq!(outcome(&gate, urgent), "{}");
    assert_eq!(outcome(&gate, body("{}")), "skipped");
    assert!(outcome(&gate, body("[11]")).starts_with("payload_too_large: the payload has"));
}

#[test]
fn a_hash_is_the_hmac_of_the_text() {
    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("key");
    let rules = format!(
        "transform.hash_key_file = {key:?}\n\
         transform.rules = [{{ hash = ['payload[*]', 'headers[\"user\"]'] }}]"
    );
    std::fs::write(&key, "short\n").unwrap();
    let error = open(&rules).unwrap_err();
    let cause = error.source().unwrap().downcast_ref();
    assert!(matches!(cause, Some(HashKeyError::TooShort)), "{error:?}");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef\n").unwrap();
    // printf 17 | openssl dgst -sha256 -hmac 0123456789abcdef0123456789abcdef
    let hash = "a19d33df8b2662de1670ebae94bc03cd0d8fcf7770eb09a57aedf8e3635ab4e5";
    let message = body(r#"[17,"1\u0037",null]"#).header("User", "17");
    let record = admitted(&open(&rules).unwrap(), message);
    assert_eq!(
        record.envelope().payload,
        format!(r#"["{hash}","{hash}",null]"#)
    );
    assert_eq!(header_lines(&record), [format!("User: {hash}")]);
}

#[test]
fn the_sink_gets_the_change_and_a_dead_letter_the_original() {
    let gate = gate("mask = ['headers[\"X-User\"]']\nremove = ['payload.a', 'headers.Cookie']");
    let message = || {
        body(r#"{"a":1,"b":2}"#)
            .header("x-user", "ann")
            .header("COOKIE", "c")
            .header("X-User", "bob")
            .header("Nats-Sinks-Authenticity-Signature", "s")
    };
    let record = admitted(&gate, message());
    assert_eq!(header_lines(&record), ["x-user: ***", "X-User: ***"]);
    assert_eq!(record.record().json(), Some(r#"{"b":2}"#));
    assert_eq!(record.added_bytes(), 18 + 7);
    let mut line = Vec::new();
    RecordEncoder::new(RecordContent::Full, PayloadMode::default())
        .write_record(record.record(), &mut line)
        .unwrap();
    assert!(line.ends_with(b",\"transformed\":true,\"payload\":{\"b\":2}}\n"));

    let rejected = record.reject(builders::too_large());
    let original = message().build();
    assert_eq!(rejected.envelope().payload, original.payload);
    assert_eq!(rejected.envelope().headers, original.headers);
}

#[test]
fn a_message_that_no_step_changes_keeps_its_signature() {
    let message = body(r#"{"b":2}"#).header("Nats-Sinks-Authenticity-Signature", "s");
    let record = admitted(&gate("remove = ['payload.a']"), message);
    assert!(!record.record().is_transformed());
    assert_eq!(header_lines(&record).len(), 1);
}

#[test]
fn loops_and_patterns_are_heavy() {
    assert!(!gate("keep = 'payload.a > 1'\nmask = ['payload.b[*]']").is_heavy());
    assert!(gate("keep = 'payload.a.all(x, x > 1)'").is_heavy());
    assert!(gate("set = { a = 'subject.matches(\"a\")' }").is_heavy());
}

#[test]
fn a_reload_brings_no_skip_that_would_delete_the_only_copy() {
    let settings = |toml: &str| load(toml).unwrap().settings.gate;
    let skipping = "transform.rules = [{ keep = 'false' }]";
    let gate = open("").unwrap();
    assert!(!gate.note_source(false));
    let error = gate.replace(settings(skipping)).unwrap_err();
    assert_eq!(error.to_string(), TransformError::SkipLoss.to_string());
    assert_eq!(outcome(&gate, body("x")), "x");
    let allowed = format!("{skipping}\ntransform.allow_skip_loss = true");
    gate.replace(settings(&allowed)).unwrap();
    assert!(!gate.note_source(true));
    gate.replace(settings(skipping)).unwrap();
    assert!(gate.note_source(false));
}

#[test]
fn a_search_finds_a_key_at_any_depth_or_in_any_case() {
    let json = r#"{"Email":1,"a":[{"email":{"email":2}},3], "email":4,"b":{"E-Mail":5,"EMAIL":6}}"#;
    for (steps, expected) in [
        (
            "mask = ['payload..email']",
            r#"{"Email":1,"a":[{"email":"***"},3], "email":"***","b":{"E-Mail":5,"EMAIL":"***"}}"#,
        ),
        (
            "mask = ['payload.~email', 'payload.~B.~[\"e-mail\"]']",
            r#"{"Email":"***","a":[{"email":{"email":2}},3], "email":"***","b":{"E-Mail":"***","EMAIL":6}}"#,
        ),
        (
            "remove = ['payload..~email']",
            r#"{"a":[{},3],"b":{"E-Mail":5}}"#,
        ),
        (
            "remove = ['payload.a..email']",
            r#"{"Email":1,"a":[{},3], "email":4,"b":{"E-Mail":5,"EMAIL":6}}"#,
        ),
    ] {
        assert_eq!(outcome(&gate(steps), body(json)), expected, "{steps}");
    }
    let remove = gate("remove = ['payload.~a']");
    assert_eq!(outcome(&remove, body(r#"{ "a":1 , "A":2 }"#)), "{  }");
    assert!(
        outcome(
            &gate("mask = ['payload.a..b']"),
            body(r#"{"a":"{\"b\":1}"}"#)
        )
        .starts_with("path_mismatch")
    );
    for (paths, expected) in [
        ("'payload..a.b'", "continues after ..name"),
        ("'payload..a', 'payload.b.a'", "overlaps payload..a"),
        ("'payload.A', 'payload.~a'", "overlaps payload.A"),
    ] {
        let error = load(&format!("transform.rules = [{{ mask = [{paths}] }}]")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_rename_keeps_the_new_name_once_the_producer_sends_it() {
    let rename = gate("set = { amount = 'payload.total' }\nremove = ['payload.total']");
    assert_eq!(outcome(&rename, body(r#"{"total":1}"#)), r#"{"amount":1}"#);
    assert_eq!(outcome(&rename, body(r#"{"amount":2}"#)), r#"{"amount":2}"#);
    assert_eq!(outcome(&rename, body("{}")), r#"{"amount":null}"#);
    let copy = gate("set = { amount = 'payload.total' }");
    assert_eq!(
        outcome(&copy, body(r#"{"amount":2}"#)),
        r#"{"amount":null}"#
    );
}

#[test]
fn a_narrow_rule_with_steps_skips_the_masks_of_a_wider_one() {
    let skipped = |narrow: &str| {
        let wide = "{ mask = ['payload.user.email', 'headers.Token'] }";
        let rules = format!("transform.rules = [{{ subject = 'a.b', {narrow} }}, {wide}]");
        let transform = load(&rules).unwrap().settings.gate.transform;
        let skipped = transform.skipped_masks().into_iter();
        skipped
            .flat_map(|masks| masks.values)
            .map(|value| match value {
                HiddenValue::Path(path) | HiddenValue::Original(path) => path,
                HiddenValue::UnlistedFields => "only".to_owned(),
            })
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(skipped("keep = 'true'"), "payload.user.email headers.Token");
    assert_eq!(skipped("payload = 'payload.a'"), "headers.Token");
    for narrow in [
        "when = 'payload.public'",
        "keep = 'false'",
        "remove = ['payload.user', 'headers.token']",
        "mask = ['payload..~EMAIL', 'headers.Token']",
    ] {
        assert_eq!(skipped(narrow), "", "{narrow}");
    }
}

#[test]
fn white_space_around_the_hash_key_gets_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key");
    let rules =
        format!("transform = {{ hash_key_file = {path:?}, rules = [{{ hash = ['payload.a'] }}] }}");
    let transform = load(&rules).unwrap().settings.gate.transform;
    for (end, is_warned) in [("\n", false), (" \n", true)] {
        std::fs::write(&path, "k".repeat(32) + end).unwrap();
        assert_eq!(transform.hash_key_warning().is_some(), is_warned, "{end:?}");
    }
}

#[test]
fn mistakes_in_a_rule_are_refused_with_their_key() {
    for (steps, expected) in [
        (
            "keep = 'payload.a > 1 && subjct == 1'",
            "t.toml:7: transform.rules[0].keep: at column 18: no field",
        ),
        ("keep = true", "keep: takes an expression as text"),
        ("set = { a = 'archive' }", "needs quotes"),
        ("set = { 'a.b' = '1' }", "set.a.b: is neither"),
        ("set = { a = '1', 'payload.a.b' = '1' }", "overlaps a"),
        ("mask = ['email']", "mask[0]: is not the path"),
        ("mask = ['payload']", "mask[0]: is not the path"),
        ("remove = ['payload.a[0]']", "would move the later items"),
        ("remove = ['headers[\"Nats-Msg-Id\"]']", "header of NATS"),
        ("remove = ['headers[\"X-*\"]']", "cannot have wildcards"),
        (
            "mask = ['payload.a[*]']\nremove = ['payload.a[1].b']",
            "remove[0]: overlaps payload.a[*] in mask",
        ),
        ("hash = ['payload.a']", "hash_key_file: is missing"),
        (
            "keep = 'true'\n[[transform.rules]]\nmask = ['payload.a']",
            "never reached",
        ),
    ] {
        let error = load(&format!("[[transform.rules]]\n{steps}")).unwrap_err();
        assert!(error.contains(expected), "{steps}: {error}");
    }
    let headers_only = "consumer.headers_only = 'expected'\ntransform.rules = ";
    let error = load(&format!("{headers_only}[{{ mask = ['payload.a'] }}]")).unwrap_err();
    assert!(error.contains("leaves payloads out"), "{error}");
    load(&format!(
        "{headers_only}[{{ keep = 'tokens[0] == \"a\"' }}]"
    ))
    .unwrap();
}

#[test]
fn an_edited_body_is_strict_json_unless_set_nests_it_too_deeply() {
    let depth = jetsink_base::json::MAX_DEPTH - 1;
    let deepest = format!(r#"{{"a":{}{}}}"#, "[".repeat(depth), "]".repeat(depth));
    for (steps, is_json) in [
        (r#"set = { b = "1" }"#, true),
        (r#"set = { b = "payload.a" }"#, true),
        (r#"set = { "payload.b.c" = "payload.a" }"#, false),
    ] {
        let record = admitted(&gate(steps), envelope(1).payload(deepest.clone()));
        assert_eq!(record.record().json().is_some(), is_json, "{steps}");
    }
}

#[test]
fn a_false_condition_tries_the_next_rule_and_a_failed_one_rejects() {
    let gate = gate(
        r#"
        when = "payload.private"
        mask = ["payload.name"]
        [[transform.rules]]
        set.rule = "2"
        "#,
    );
    assert_eq!(
        outcome(&gate, body(r#"{"private":true,"name":"Ann"}"#)),
        r#"{"private":true,"name":"***"}"#
    );
    assert_eq!(
        outcome(&gate, body(r#"{"private":false}"#)),
        r#"{"private":false,"rule":2}"#
    );
    let rejected = outcome(&gate, body(r#"{"name":"Ann"}"#));
    assert!(
        rejected.starts_with("expression_failed: transform.rules[0].when"),
        "{rejected}"
    );
    assert!(gate.hides_in_body(&body("{}").build()));
    let unreachable = load("transform.rules = [{ keep = 'true' }, { when = 'payload.a' }]");
    assert!(unreachable.unwrap_err().contains("never reached"));
}

#[test]
fn a_line_of_csv_loses_its_byte_order_mark_and_must_be_utf8() {
    let gate = gate("payload = 'csv.decode(payload)'");
    assert_eq!(outcome(&gate, body("\u{feff}7,Ann\r\n")), r#"["7","Ann"]"#);
    assert!(outcome(&gate, envelope(1).payload(&b"8,Ren\xe9"[..])).ends_with("not UTF-8 text"));
}

#[test]
fn a_condition_that_is_never_true_is_reported() {
    let gate = gate("when = 'has(payload.privat)'\nmask = ['payload.name']");
    outcome(&gate, body(r#"{"private":true,"name":"Ann"}"#));
    let mismatches = gate.mismatches(jetsink_stages::watch::Horizon::Final);
    assert_eq!(
        mismatches[0].text,
        "transform.rules[0].when: has(payload.privat) is true for none of 1 message"
    );
}

#[test]
fn an_invalid_condition_does_not_make_later_rules_unreachable() {
    let error =
        load("transform.rules = [{ when = 'payload.a ==' }, { keep = 'true' }]").unwrap_err();
    assert!(
        error.contains("rules[0].when") && !error.contains("never reached"),
        "{error}"
    );
}
