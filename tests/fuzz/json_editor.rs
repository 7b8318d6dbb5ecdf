//! Any body through a transform that sets, masks and removes: the sink gets strict JSON that equals
//! the same edits of the parsed body, and a body that is not JSON is never stored.

use std::path::Path;
use std::sync::LazyLock;

use jetsink_base::json;
use jetsink_base::reason::ReasonCode;
use jetsink_config::{self as config, Environment};
use jetsink_delivery::Screened;
use jetsink_doubles::builders::Deliver as _;
use jetsink_message::envelope::builder::envelope;
use jetsink_stages::Gate;
use serde_json::{Value, json};

const CONFIGURATION: &str = r#"
    nats.servers = ["nats://127.0.0.1"]
    consumer = { stream = "S", durable = "d" }
    sink.type = "stdout"
    [[transform.rules]]
    set = { "payload.s.t" = "payload.v" }
    mask = ["payload.m", "payload.a[*].m"]
    remove = ["payload.r", "payload.a[*].r"]
"#;

static GATE: LazyLock<Gate> = LazyLock::new(|| {
    let loaded = config::parse(
        CONFIGURATION,
        Path::new("fuzz.toml"),
        &Environment::default(),
    );
    Gate::open(loaded.expect("the settings are valid").settings.gate).expect("no file is read")
});

pub(crate) fn check(data: &[u8]) {
    let original = json::strict(data).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let expected = original.and_then(edited);
    match envelope(1).payload(data.to_vec()).received().screen(&*GATE) {
        Screened::Admitted(record) => {
            let expected = expected.expect("a payload that the model refuses is stored");
            let stored = &record.envelope().payload;
            // `set` moves a value one level down, which can exceed the depth of strict JSON.
            assert!(json::strict(stored).is_some() || data.len() > 2 * (json::MAX_DEPTH - 1));
            assert_eq!(serde_json::from_slice::<Value>(stored).ok(), Some(expected));
        }
        Screened::Skipped(_) => panic!("no rule has `keep`"),
        Screened::Rejected(rejected) => {
            assert_eq!(expected, None);
            assert_eq!(rejected.envelope().payload, data);
            let reasons = [ReasonCode::PayloadNotJson, ReasonCode::PathMismatch];
            assert!(reasons.contains(&rejected.rejection().reason));
        }
    }
}

/// The rule on a parsed body. `None`: a path meets a value of another type.
fn edited(mut body: Value) -> Option<Value> {
    let is_object_or_null = |value: &Value| value.is_object() || value.is_null();
    if !is_object_or_null(&body) || !is_object_or_null(&body["s"]) {
        return None;
    }
    body["s"]["t"] = body["v"].clone();
    redact(&mut body)?;
    for key in spellings(&body, "a") {
        if let Value::Array(items) = &mut body[&key] {
            items.iter_mut().try_for_each(redact)?;
        } else if !is_blank(&body[&key]) {
            return None;
        }
    }
    Some(body)
}

fn redact(value: &mut Value) -> Option<()> {
    let (removed, masked) = (spellings(value, "r"), spellings(value, "m"));
    let Some(fields) = value.as_object_mut() else {
        return is_blank(value).then_some(());
    };
    fields.retain(|key, _| !removed.contains(key));
    for (key, value) in fields {
        if masked.contains(key) && !value.is_null() {
            *value = json!("***");
        }
    }
    Some(())
}

/// The keys that a name in a path matches: the exact key, or else those in another letter case.
fn spellings(value: &Value, name: &str) -> Vec<String> {
    if value.get(name).is_some() {
        return vec![name.to_owned()];
    }
    let keys = value
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys);
    keys.filter(|key| key.to_lowercase() == name)
        .cloned()
        .collect()
}

fn is_blank(value: &Value) -> bool {
    value.is_boolean() || [json!(null), json!(""), json!([]), json!({})].contains(value)
}
