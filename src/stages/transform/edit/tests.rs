use proptest::prelude::{Just, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

use super::*;

const NAMES: [&str; 4] = ["a", "b", "ä\"", "}],\\"];

fn field(name: &str) -> EditStep {
    EditStep::Field(name.to_owned())
}

fn mask(json: &str, path: &[EditStep]) -> Result<Edited, EditError> {
    replace(json, path, &CaseExceptions::default(), usize::MAX, |_| {
        "\"***\"".to_owned()
    })
}

fn remove(json: &str, path: &[EditStep]) -> Result<Edited, EditError> {
    super::remove(json, path, &CaseExceptions::default())
}

#[test]
fn unnamed_fields_keep_their_order_and_spelling() {
    let json = r#"{ "z": 1.10, "\u0061": [ {"n": 1e3}, {"n": null} ], "m": "\u00e4" }"#;
    let masked = mask(json, &[field("a"), EditStep::EveryItem, field("n")]).unwrap();
    assert_eq!(masked.json.unwrap(), json.replace("1e3", "\"***\""));
    assert_eq!(masked.matches, 2);
    assert_eq!(
        remove(json, &[field("a")]).unwrap().json.unwrap(),
        r#"{ "z": 1.10, "m": "\u00e4" }"#
    );
    assert_eq!(
        set(json, &["b".into(), "c".into()], "2.50", usize::MAX).unwrap(),
        json.replace("e4\" }", r#"e4","b":{"c":2.50} }"#)
    );
}

#[test]
fn a_value_that_could_hide_the_field_is_a_mismatch() {
    let path = [field("customer"), field("email")];
    for json in [
        r#"{"customer":[{"email":"x"}]}"#,
        r#"{"customer":"{\"email\":\"x\"}"}"#,
        r#"[{"customer":{"email":"x"}}]"#,
    ] {
        assert!(matches!(mask(json, &path), Err(EditError::Mismatch { .. })));
        assert!(matches!(
            remove(json, &path),
            Err(EditError::Mismatch { .. })
        ));
    }
    for json in ["{}", r#"{"customer":null}"#, r#"{"customer":[]}"#] {
        assert_eq!(mask(json, &path).unwrap().json, None);
    }
}

#[test]
fn the_limit_applies_while_writing() {
    let json = format!("[{}0]", "0,".repeat(100_000));
    let calls = std::cell::Cell::new(0);
    let edited = replace(
        &json,
        &[EditStep::EveryItem],
        &CaseExceptions::default(),
        1000,
        |_| {
            calls.set(calls.get() + 1);
            "1".repeat(99)
        },
    );
    assert_eq!(edited, Err(EditError::TooLarge));
    assert_eq!(calls.get(), 11);
    assert_eq!(set("{}", &["a".into()], "1", 7).unwrap(), r#"{"a":1}"#);
    assert_eq!(set("{}", &["a".into()], "1", 6), Err(EditError::TooLarge));
}

/// The model: the values at a path of a parsed document. `None` is a mismatch.
fn select<'a>(value: &'a mut Value, path: &[EditStep]) -> Option<Vec<&'a mut Value>> {
    let Some((step, rest)) = path.split_first() else {
        return Some(vec![value]);
    };
    let is_blank = [json!(null), json!(""), json!([]), json!({})].contains(value);
    let members: Vec<_> = match (value, step) {
        (Value::Object(fields), EditStep::Field(name)) => {
            fields.get_mut(name).into_iter().collect()
        }
        (Value::Array(items), EditStep::Item(index)) => items.get_mut(*index).into_iter().collect(),
        (Value::Array(items), EditStep::EveryItem) => items.iter_mut().collect(),
        (value, _) if is_blank || value.is_boolean() => Vec::new(),
        _ => return None,
    };
    let found: Option<Vec<_>> = members.into_iter().map(|one| select(one, rest)).collect();
    Some(found?.into_iter().flatten().collect())
}

fn model_mask(mut document: Value, path: &[EditStep]) -> Option<(Value, usize)> {
    let found = select(&mut document, path)?;
    let matches = found.len();
    for value in found.into_iter().filter(|value| !value.is_null()) {
        *value = json!("***");
    }
    Some((document, matches))
}

fn model_remove(mut document: Value, path: &[EditStep]) -> Option<(Value, usize)> {
    let matches = select(&mut document, path)?.len();
    let (last, parents) = path.split_last()?;
    for parent in select(&mut document, parents)? {
        match (parent, last) {
            (Value::Object(fields), EditStep::Field(name)) => drop(fields.remove(name)),
            (Value::Array(items), EditStep::Item(index)) if *index < items.len() => {
                items.remove(*index);
            }
            (Value::Array(items), EditStep::EveryItem) => items.clear(),
            _ => {}
        }
    }
    Some((document, matches))
}

fn model_set(mut document: Value, names: &[String], value: Value) -> Option<Value> {
    let mut target = &mut document;
    for name in names {
        if target.is_null() {
            *target = json!({});
        }
        target = target.as_object_mut()?.entry(name).or_insert(Value::Null);
    }
    *target = value;
    Some(document)
}

fn name() -> impl Strategy<Value = String> {
    proptest::sample::select(&NAMES[..]).prop_map(str::to_owned)
}

fn document() -> impl Strategy<Value = Value> {
    let scalars = vec![json!(null), json!(true), json!(-1.5), json!(7), json!("")];
    let leaf = prop_oneof![
        proptest::sample::select(scalars),
        name().prop_map(Value::from)
    ];
    leaf.prop_recursive(4, 48, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            proptest::collection::vec((name(), inner), 0..6).prop_map(Value::from_iter),
        ]
    })
}

/// A document, and one of its spellings.
fn written() -> impl Strategy<Value = (Value, String)> {
    (document(), 0..3).prop_map(|(document, style)| {
        let text = match style {
            0 => document.to_string(),
            1 => format!("{document:#}").replace("\":", "\"\t:"),
            _ => document.to_string().replace("\"a\"", "\"\\u0061\""),
        };
        (document, text)
    })
}

fn path() -> impl Strategy<Value = Vec<EditStep>> {
    let step = prop_oneof![
        3 => name().prop_map(EditStep::Field),
        1 => (0..3_usize).prop_map(EditStep::Item),
        1 => Just(EditStep::EveryItem),
    ];
    proptest::collection::vec(step, 1..4)
}

fn parsed(text: &str) -> Value {
    assert_eq!(json::strict(text.as_bytes()), Some(text));
    serde_json::from_str(text).unwrap()
}

fn outcome(source: &str, edited: Result<Edited, EditError>) -> Option<(Value, usize)> {
    let Edited { json, matches } = edited.ok()?;
    Some((parsed(json.as_deref().unwrap_or(source)), matches))
}

proptest! {
    #![proptest_config(Config {
        cases: 3000,
        rng_seed: RngSeed::Fixed(0x6a65_7473),
        ..Config::default()
    })]

    #[test]
    fn masking_and_removing_agree_with_the_model((document, text) in written(), path in path()) {
        prop_assert_eq!(outcome(&text, mask(&text, &path)), model_mask(document.clone(), &path));
        let removed = remove(&text, &path);
        if let Ok(Edited { json: Some(shorter), .. }) = &removed {
            let mut original = text.chars();
            prop_assert!(shorter.chars().all(|kept| original.any(|sign| sign == kept)));
        }
        prop_assert_eq!(outcome(&text, removed), model_remove(document, &path));
    }

    #[test]
    fn setting_agrees_with_the_model(
        (document, text) in written(),
        names in proptest::collection::vec(name(), 1..4),
        (value, value_text) in written(),
    ) {
        let edited = set(&text, &names, &value_text, usize::MAX).ok();
        prop_assert_eq!(edited.as_deref().map(parsed), model_set(document, &names, value));
    }
}
