//! What the steps of a transform do with a delete of Debezium.

use std::path::Path;

use jetsink_delivery::{Effect, Gate as _};
use jetsink_doubles::builders::Deliver as _;
use jetsink_message::envelope::builder::envelope;
use jetsink_message::record::Record;
use jetsink_stages::Gate;

use crate::Environment;

const DELETE: &str = r#"{"op":"d","before":{"id":1,"region":"","price":null}}"#;
const UPDATE: &str = r#"{"op":"u","after":{"id":1,"region":"us","price":2}}"#;

/// What a keyed table gets for a payload on the subject `a`.
fn outcome(steps: &str, body: &'static str) -> String {
    let lacks_choice = steps.contains("keep") && !steps.contains("otherwise");
    let choice = if lacks_choice {
        "otherwise = 'skip'"
    } else {
        ""
    };
    let text = format!(
        "nats.servers = ['nats://127.0.0.1:1']
         consumer = {{ stream = 'S', durable = 'd', filter_subjects = ['a'] }}
         sink = {{ type = 'sqlite', sqlite = {{ path = '/db', table = 't', key = ['subject'] }} }}
         [[transform.rules]]\ndecode = 'debezium'\n{steps}\n{choice}"
    );
    let loaded = crate::parse(&text, Path::new("t.toml"), &Environment::with([])).unwrap();
    let gate = Gate::open(loaded.settings.gate).unwrap();
    let received = envelope(1).subject("a").payload(body).received();
    let mut record = Record::new(received.envelope().clone());
    match gate.check_record(&record).effect {
        Effect::Changed(mut content) => record.transform(&mut content),
        Effect::Skipped => return "skipped".to_owned(),
        Effect::Unchanged => return "rejected".to_owned(),
    }
    let kind = if record.ends_key() { "delete" } else { "row" };
    let operation = record.headers.get("Debezium-Operation");
    let operation = operation.map_or_else(|| "-".into(), |value| String::from_utf8_lossy(value));
    format!("{kind} {operation} {}", record.json().unwrap())
}

#[test]
fn no_step_skips_a_delete_for_its_values_or_makes_it_a_row() {
    for (steps, expected) in [
        ("keep = 'payload.region == \"eu\"'", "delete d"),
        ("keep = 'coalesce(payload.tier, false)'", "delete d"),
        ("keep = 'payload.contains(\"eu\")'", "delete d"),
        ("keep = 'payload.price > 1 && subject == \"b\"'", "skipped"),
        ("set.total = 'payload.price * 2'", "delete d {\"id\":1,"),
        ("payload = 'payload.inner'", "delete d {}"),
        ("remove = ['headers[\"Debezium-Operation\"]']", "delete - {"),
    ] {
        let found = outcome(steps, DELETE);
        assert!(found.starts_with(expected), "{steps}: {found}");
    }
}

#[test]
fn a_skipped_message_ends_its_key_only_on_request() {
    let keep = "keep = 'payload.region == \"eu\"'\nmask = ['payload.id']";
    assert_eq!(outcome(keep, UPDATE), "skipped");
    let deleting = format!("{keep}\notherwise = 'delete'");
    assert_eq!(
        outcome(&deleting, UPDATE),
        r#"delete u {"id":"***","region":"us","price":2}"#
    );
    assert_eq!(outcome(&deleting, "null"), "skipped");
    assert!(outcome("", UPDATE).starts_with("row u"));
}
