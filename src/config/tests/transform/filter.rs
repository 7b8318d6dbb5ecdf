//! `transform.where`.

use super::*;

const LARGE: &str = "transform.where = 'payload.total > 100'\n";

#[test]
fn a_missing_field_skips_and_is_counted_while_other_failures_reject() {
    let gate = open(LARGE).unwrap();
    for (payload, expected) in [
        (r#"{"total":101}"#, r#"{"total":101}"#),
        (r#"{"total":100}"#, "skipped"),
        (r#"{"note":"paid"}"#, "skipped"),
        (r#"{"total":"x"}"#, "expression_failed: transform.where: "),
        ("text", "payload_not_json: transform.where: "),
    ] {
        let found = outcome(&gate, body(payload));
        assert!(found.starts_with(expected), "{payload}: {found}");
    }
    assert_eq!(gate.take_lacking_field_count(), 1);
}

#[test]
fn the_condition_sees_the_decoded_payload_and_shadows_no_mask() {
    let rule = "[[transform.rules]]\ndecode = 'debezium'\nmask = ['payload.total']";
    let gate = open(&format!("{LARGE}{rule}")).unwrap();
    for (event, expected) in [
        (r#"{"op":"c","after":{"total":101}}"#, r#"{"total":"***"}"#),
        (r#"{"op":"c","after":{"total":1}}"#, "skipped"),
        (r#"{"op":"d","before":{"total":0}}"#, r#"{"total":"***"}"#),
    ] {
        assert_eq!(outcome(&gate, body(event)), expected, "{event}");
    }
}

#[test]
fn only_its_subject_rules_out_a_delete() {
    for (condition, expected) in [
        ("payload.total > 100", ""),
        (r#"payload == "on""#, ""),
        (r#""Tenant" in headers"#, ""),
        (r#"tokens[1] == "eu" && has(payload.total)"#, ""),
        (r#"tokens[1] == "us" && has(payload.total)"#, "skipped"),
    ] {
        let gate = open(&format!("transform.where = '{condition}'")).unwrap();
        let delete = body("").header("KV-Operation", "DEL");
        assert_eq!(outcome(&gate, delete), expected, "{condition}");
    }
}

#[test]
fn the_filter_hash_covers_conditions_and_no_other_steps() {
    let hash = |toml: &str| load(toml).unwrap().settings.gate.transform.filter_hash();
    let of_text = |text: &str| jetsink_base::text::sha256_hex(text.as_bytes());
    assert_eq!(hash(""), of_text("[null,[]]"));
    assert_eq!(
        hash("transform.rules = [{ mask = ['payload.a'] }]"),
        hash("")
    );
    assert_eq!(hash(LARGE), of_text(r#"["payload.total > 100",[]]"#));
    assert_eq!(
        hash("transform.rules = [{ keep = 'payload.b ', mask = ['payload.a'] }]"),
        of_text(r#"[null,[[">",null,"payload.b"]]]"#)
    );
}
