//! No step takes a hidden value past its mask, and harmless rules pass.

use super::*;

const MASK: &str = "mask = ['payload.user.email']";

#[test]
fn a_copy_of_a_hidden_value_to_a_plain_place_is_found() {
    let remove = "remove = ['payload.user.email']";
    let cards = "mask = ['payload.cards[*].number']";
    let deep = "mask = ['payload..email']";
    for (hiding, step, is_copy) in [
        (MASK, "set.a = 'payload.user.email'", true),
        (MASK, "set.a = 'payload.user'", true),
        (MASK, "set.a = 'payload'", true),
        (MASK, "set.a = '\"to \" + payload.user.email.trim()'", true),
        (
            MASK,
            "set.a = 'payload.vip ? [payload.user.email] : []'",
            true,
        ),
        (MASK, "set_headers.A = 'payload.user.email'", true),
        (MASK, "set.a = 'payload.user.name'", false),
        (MASK, "set.a = 'payload.user.email.split(\"@\")[1]'", false),
        (MASK, "set.a = 'sha256(payload.user.email)'", false),
        (MASK, "set.a = 'has(payload.user.email)'", false),
        (MASK, "set.a = 'payload.user.email != \"\"'", false),
        (MASK, "set.a = 'json.decode(payload).id'", false),
        (
            MASK,
            "set.'payload.user.email' = 'payload.user.email.lowerAscii()'",
            false,
        ),
        (MASK, "set.user = 'json.decode(payload.user)'", false),
        (
            "mask = ['payload.user']",
            "set.a = 'payload.user.email'",
            true,
        ),
        (
            "mask = ['payload.a', 'payload.b']",
            "set.a = 'payload.b'",
            false,
        ),
        (
            "mask = ['payload.a.b', 'payload.c']",
            "set.a = '{\"b\": payload.c}'",
            false,
        ),
        (
            "mask = ['payload.a']",
            "payload = 'has(payload.b) ? payload.b : json.decode(payload)'",
            false,
        ),
        (remove, "set.a = 'payload.user'", true),
        (remove, "set.a = 'payload.user.email'", false),
        (remove, "set_headers.A = 'payload.user.email'", false),
        (
            "remove = ['payload.user']",
            "set.a = 'payload.user.email'",
            false,
        ),
        (
            "only = ['payload.id']",
            "set.a = 'payload.user.email'",
            false,
        ),
        ("set.b = 'sha256(payload.b)'", "set.a = 'payload.b'", true),
        ("set.b = 'payload.b.trim()'", "set.a = 'payload.b'", false),
        (
            cards,
            "set.a = 'payload.cards.map(card, card.number)'",
            true,
        ),
        (cards, "set.a = 'payload.cards[0].number'", true),
        (cards, "set.a = 'payload.cards.map(card, card.kind)'", false),
        (
            cards,
            "set.cards = 'payload.cards.filter(card, card.valid)'",
            false,
        ),
        (deep, "set_headers.A = 'payload.user.email'", true),
        (deep, "set.a = 'payload.user'", false),
        (deep, "set_headers.A = 'payload.id'", false),
        (
            "mask = ['headers.User']",
            "set.a = 'headers[\"User\"]'",
            true,
        ),
        (
            "mask = ['headers.User']",
            "payload = '{\"a\": headers}'",
            true,
        ),
        (
            "remove = ['headers.User']",
            "set.a = 'headers[\"User\"]'",
            false,
        ),
        (
            "mask = ['payload.a']",
            "payload = '{\"a\": payload.b, \"c\": \"by {payload.b}\"}'",
            true,
        ),
        (
            "mask = ['payload.a']",
            "payload = '{\"a\": payload.b, \"c\": payload.a}'",
            false,
        ),
    ] {
        let rule = format!("[[transform.rules]]\n{hiding}\n{step}");
        let transform = load(&rule).unwrap().settings.gate.transform;
        assert_eq!(!transform.copied_values().is_empty(), is_copy, "{rule}");
    }
}

#[test]
fn a_message_is_stopped_if_payload_has_moved_its_hidden_value() {
    let wrap = r#"payload = '{"event": json.decode(payload), "version": 2}'"#;
    let user = r#"{"id":2,"user":{"email":"\u00e4@b","age":2}}"#;
    for (payload, hiding, message, is_stopped) in [
        (wrap, MASK, user, true),
        (wrap, "remove = ['payload.user']", user, true),
        (
            wrap,
            "set.'payload.user.email?' = 'sha256(payload.user.email)'",
            user,
            true,
        ),
        ("payload = 'payload.user'", MASK, user, true),
        (
            "payload = '{\"text\": \"by {payload.user.email}\"}'",
            MASK,
            user,
            true,
        ),
        ("payload = '{\"raw\": payload}'", MASK, user, true),
        (wrap, MASK, r#"{"id":2}"#, false),
        (wrap, MASK, r#"{"user":{"email":null}}"#, false),
        (wrap, "mask = ['payload.event.user.email']", user, false),
        (wrap, "mask = ['payload..email']", user, false),
        (
            wrap,
            "mask = ['payload.user.age', 'payload.event.user.age']",
            user,
            false,
        ),
        (
            "payload = '{\"id\": payload.id}'",
            "mask = ['payload.user.age']",
            user,
            false,
        ),
        (
            "payload = '{\"text\": \"no. {payload.id}\"}'",
            "mask = ['payload..age']",
            user,
            false,
        ),
        (
            "payload = '{\"host\": payload.user.email.split(\"@\")[1]}'",
            MASK,
            user,
            false,
        ),
        (
            "payload = 'payload.a'",
            "mask = ['payload.a']",
            r#"{"a":{"a":1,"b":2}}"#,
            false,
        ),
    ] {
        let gate = gate(&format!("{payload}\n{hiding}"));
        let outcome = outcome(&gate, body(message));
        assert_eq!(
            outcome.starts_with("mask_bypassed"),
            is_stopped,
            "{payload} {hiding}: {outcome}"
        );
        let foreseen = gate.mask_bypass(body(message).received().record());
        assert_eq!(foreseen.is_some(), is_stopped, "{payload} {hiding}");
    }
}

#[test]
fn a_step_that_takes_all_headers_gets_only_the_credentials_that_it_names() {
    for (step, expected) in [
        ("set.a = 'headers'", r#"{"a":{"Tenant":"n"}}"#),
        ("payload = '[headers]'", r#"[{"Tenant":"n"}]"#),
        ("payload = '[headers.Cookie, size(headers)]'", r#"["c",2]"#),
        ("set.a = '\"Cookie\" in headers'", r#"{"a":true}"#),
    ] {
        let message = body("{}").header("Cookie", "c").header("Tenant", "n");
        assert_eq!(outcome(&gate(step), message), expected, "{step}");
    }
}
