//! Paths that hide a key in another letter case.

use super::{body, gate, outcome};

#[test]
fn a_path_matches_in_any_case_where_the_exact_key_is_missing() {
    for (steps, json, expected) in [
        (
            "mask = ['payload.user.email']",
            r#"{"User":{"EMAIL":1,"id":2,"Email":3}}"#,
            r#"{"User":{"EMAIL":"***","id":2,"Email":"***"}}"#,
        ),
        (
            "mask = ['payload.id']",
            r#"{"ID":1,"id":2,"Id":3}"#,
            r#"{"ID":1,"id":"***","Id":3}"#,
        ),
        (
            "remove = ['payload.a[*].pin']",
            r#"{"A":[{"Pin":1,"n":2,"PIN":3},{"PIN":4,"pin":5}]}"#,
            r#"{"A":[{"n":2},{"PIN":4}]}"#,
        ),
        (
            "remove = ['payload..pin']",
            r#"{"PIN":1,"pin":2,"a":{"Pin":3}}"#,
            r#"{"PIN":1,"a":{}}"#,
        ),
        (
            r#"mask = ['payload["größe"]']"#,
            r#"{"GRÖßE":1}"#,
            r#"{"GRÖßE":"***"}"#,
        ),
        // Keeping more keys would hide less.
        ("only = ['payload.id']", r#"{"ID":1}"#, "{}"),
    ] {
        assert_eq!(outcome(&gate(steps), body(json)), expected, "{steps}");
    }
}

#[test]
fn each_value_belongs_to_one_of_two_spellings() {
    let gate = gate("mask = ['payload.email']\nremove = ['payload.Email']");
    for (json, expected) in [
        (r#"{"email":1}"#, r#"{"email":"***"}"#),
        (r#"{"Email":1}"#, "{}"),
        (r#"{"EMAIL":1}"#, r#"{"EMAIL":"***"}"#),
    ] {
        assert_eq!(outcome(&gate, body(json)), expected, "{json}");
    }
}

#[test]
fn a_rename_loses_no_value_in_another_case() {
    for (steps, json, expected) in [
        (
            "set.id = 'payload.ID'\nremove = ['payload.ID']",
            r#"{"id":1}"#,
            r#"{"id":1}"#,
        ),
        (
            "set.id = 'coalesce(payload.ID, payload.id)'\nremove = ['payload.ID']",
            r#"{"id":1}"#,
            r#"{"id":1}"#,
        ),
        (
            "set.sum = 'payload.total'\nremove = ['payload.total']",
            r#"{"Total":1}"#,
            r#"{"Total":1,"sum":null}"#,
        ),
    ] {
        assert_eq!(outcome(&gate(steps), body(json)), expected, "{steps}");
    }
}
