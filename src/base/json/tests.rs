//! Small documents: reading and their canonical spelling.

use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::document::MAX_INTEGER;
use super::*;

const MAX_BYTES: usize = 8192;

fn parse(text: &str) -> Result<Object, JsonError> {
    Object::parse(text.as_bytes(), MAX_BYTES)
}

/// The text of the error.
fn refused(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

fn canonical(text: &str) -> String {
    parse(text).unwrap().canonical()
}

#[test]
fn keys_are_sorted_by_code_point_at_every_level() {
    assert_eq!(
        canonical(
            " {\"b\" : [ {\"z\":1,\"a\":2} , [] ,{}],\n\"\u{1f600}\":3,\"\u{ff61}\":4,\"a\":null,\"B\":true} "
        ),
        "{\"B\":true,\"a\":null,\"b\":[{\"a\":2,\"z\":1},[],{}],\"\u{ff61}\":4,\"\u{1f600}\":3}"
    );
    assert_eq!(
        canonical("{\"\\u00e9\\/\\ud83d\\ude00\":\"\\u0007\"}"),
        "{\"é/😀\":\"\\u0007\"}"
    );
}

#[test]
fn numbers_keep_their_kind() {
    assert_eq!(
        canonical(
            "{\"n\":[1,-1,0,-0,1.0,-0.0,1e0,1E2,10e15,1e-7,1e-400,9007199254740991,-9007199254740991]}"
        ),
        "{\"n\":[1,-1,0,0,1.0,-0.0,1.0,100.0,1e+16,1e-07,0.0,9007199254740991,-9007199254740991]}"
    );
}

#[test]
fn invalid_json_is_refused_with_its_position() {
    for (text, column) in [
        ("", 0),
        ("{", 1),
        ("{}x", 3),
        ("\u{feff}{}", 1),
        ("{\"a\":1,}", 8),
        ("{\"a\" 1}", 6),
        ("{a:1}", 2),
        ("{\"a\":01}", 7),
        ("{\"a\":1.}", 8),
        ("{\"a\":.5}", 6),
        ("{\"a\":+1}", 6),
        ("{\"a\":-}", 7),
        ("{\"a\":1e}", 8),
        ("{\"a\":[1,]}", 9),
        ("{\"a\":tru}", 9),
        ("{\"a\":'x'}", 6),
        ("{\"a\":\"\t\"}", 7),
        ("{\"a\":\"\\x\"}", 8),
        ("{\"a\":\"\\u00g0\"}", 12),
        ("{\"a\":\"", 6),
        ("{\"a\":1]", 7),
        ("{\"a\":NaN}", 6),
        ("{\"a\":-Infinity}", 7),
        ("{\"a\":Infinity}", 6),
    ] {
        let error = refused(text);
        assert!(
            error.starts_with("it is not strict JSON: "),
            "{text}: {error}"
        );
        assert!(
            error.ends_with(&format!(" at line 1 column {column}")),
            "{text}: {error}"
        );
    }
}

#[test]
fn json_beyond_a_limit_is_refused_by_name() {
    for (text, error) in [
        ("[]", "not a JSON object"),
        (" 1 ", "not a JSON object"),
        ("{\"a\":1,\"a\":2}", "a key twice"),
        ("{\"a\":1,\"\\u0061\":2}", "a key twice"),
        ("{\"x\":[{\"a\":1,\"b\":0,\"a\":2}]}", "a key twice"),
        ("{\"a\":9007199254740992}", "an integer is beyond"),
        ("{\"a\":-9007199254740992}", "an integer is beyond"),
        ("{\"a\":99999999999999999999999999}", "an integer is beyond"),
        ("{\"a\":1E400}", "number out of range"),
        ("{\"a\":\"\\ud83d\"}", "hex escape"),
        ("{\"a\":\"\\ude00\"}", "surrogate"),
        ("{\"a\":\"\\ud83d\\u0041\"}", "surrogate"),
    ] {
        let refused = refused(text);
        assert!(refused.contains(error), "{text}: {refused}");
    }
    assert_eq!(
        Object::parse(b"{\"a\":\"\xff\"}", MAX_BYTES),
        Err(JsonError::NotText)
    );
}

#[test]
fn limits_are_the_last_that_pass() {
    let nested = |depth: usize| format!("{}1{}", "{\"a\":".repeat(depth), "}".repeat(depth));
    assert!(parse(&nested(8)).is_ok());
    assert_eq!(parse(&nested(9)), Err(JsonError::TooDeep));
    let brackets = |depth: usize| format!("{{\"a\":{}{}}}", "[".repeat(depth), "]".repeat(depth));
    assert!(parse(&brackets(7)).is_ok());
    assert_eq!(parse(&brackets(8)), Err(JsonError::TooDeep));
    let fields = |count: usize| {
        let fields: Vec<_> = (0..count).map(|key| format!("\"{key}\":0")).collect();
        format!("{{{}}}", fields.join(","))
    };
    assert!(parse(&fields(128)).is_ok());
    assert_eq!(parse(&fields(129)), Err(JsonError::TooManyFields));
    let items = |count: usize| format!("{{\"a\":[{}]}}", vec!["0"; count].join(","));
    assert!(parse(&items(256)).is_ok());
    assert_eq!(parse(&items(257)), Err(JsonError::TooManyItems));
    let long = |count: usize| format!("{{\"a\":\"{}\"}}", "x".repeat(count - 8));
    assert!(parse(&long(8192)).is_ok());
    assert_eq!(parse(&long(8193)), Err(JsonError::TooLong { limit: 8192 }));
    let error = Object::parse(nested(100_000).as_bytes(), usize::MAX);
    assert!(matches!(error, Err(JsonError::NotStrict(_))), "{error:?}");
}

#[test]
fn fields_have_canonical_values_and_are_never_shown() {
    let object = parse("{\"key\":\"CANARY\",\"CANARY\":[ 1 ],\"n\":null}").unwrap();
    let fields: Vec<_> = object.iter().collect();
    assert_eq!(
        fields,
        [("CANARY", "[1]"), ("key", "\"CANARY\""), ("n", "null")]
    );
    assert!(!format!("{object:?}").contains("CANARY"));
    for text in [
        "{\"CANARY\":CANARY}",
        "{\"CANARY\":1,\"CANARY\":2}",
        "\"CANARY\"",
    ] {
        let error = parse(text).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("CANARY"), "{text}");
    }
}

fn json() -> impl Strategy<Value = serde_json::Value> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(Into::into),
        (-MAX_INTEGER..=MAX_INTEGER).prop_map(Into::into),
        any::<f64>().prop_map(Into::into),
        ".{0,8}".prop_map(Into::into),
        proptest::strategy::Just(serde_json::Value::Null),
    ];
    leaf.prop_recursive(5, 48, 6, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..6).prop_map(Into::into),
            proptest::collection::btree_map(".{0,6}", inner, 0..6)
                .prop_map(|fields| fields.into_iter().collect::<serde_json::Map<_, _>>().into()),
        ]
    })
}

proptest! {
    #[test]
    fn reading_is_total(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
        drop(Object::parse(&bytes, MAX_BYTES));
    }

    #[test]
    fn reading_what_is_nearly_json_is_total(
        parts in proptest::collection::vec(proptest::sample::select(vec![
            "{", "}", "[", "]", ",", ":", "\"a\"", "\"b\":", "\"\\u00", "\\ud83d", "\"", "1", "-", "0.5e", "3", "true", "nul", " ",
        ]), 0..24)
    ) {
        let text = parts.concat();
        if let Ok(object) = parse(&format!("{{\"k\":{text}}}")) {
            prop_assert!(parse(&object.canonical()).is_ok());
        }
    }

    #[test]
    fn the_canonical_spelling_says_the_same_and_is_a_fixed_point(value in json()) {
        let pretty = serde_json::to_string_pretty(&serde_json::json!({ "v": value })).unwrap();
        let object = Object::parse(pretty.as_bytes(), usize::MAX).unwrap();
        let canonical = object.canonical();
        let read: serde_json::Value = serde_json::from_str(&canonical).unwrap();
        prop_assert_eq!(&read, &serde_json::from_str::<serde_json::Value>(&pretty).unwrap());
        prop_assert_eq!(Object::parse(canonical.as_bytes(), usize::MAX).unwrap().canonical(), canonical);
    }
}
