use std::path::Path;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_config::{self as config, Environment};
use jetsink_message::envelope::builder::envelope;

use super::*;

const TABLE: &str = r#"
    sink.type = "sqlite"
    sink.sqlite = { path = "a.db", table = "t", columns = { n = { from = "payload.n", type = "integer" } } }
"#;
const STDOUT: &str = "sink.type = 'stdout'\n";
const SIGNED: &str = r#"
    [message_authenticity]
    enabled = true
    [[message_authenticity.rules]]
    subject = "signed.>"
    algorithm = "hmac-sha256"
    key_id = "k"
    key_file = "/no/such/key"
"#;

fn settings(toml: &str) -> Settings {
    let toml = format!(
        "nats.servers = ['nats://127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = 'd' }}\n{toml}"
    );
    let loaded = config::parse(&toml, Path::new("jetsink.toml"), &Environment::with([]));
    loaded.unwrap().settings
}

fn preview(toml: &str, body: &'static str, sink_check: SinkCheck) -> Preview {
    let previewer = Previewer::open(
        &settings(toml),
        PreviewStages::All,
        PreviewKeys::SignaturesOnly,
    )
    .unwrap();
    previewer.preview(envelope(1).payload(body).build(), sink_check)
}

fn stored(preview: Preview) -> PreviewedRecord {
    let PreviewOutcome::Stored(stored) = preview.outcome else {
        panic!("{preview:?}");
    };
    *stored
}

#[test]
fn a_stored_message_comes_as_the_sink_would_get_it() {
    let toml = format!("{TABLE}[[transform.rules]]\nremove = ['payload.secret']");
    let found = preview(&toml, r#"{"n":7,"secret":1}"#, SinkCheck::DeclaredTypes);
    let stored = stored(found);
    assert_eq!(stored.record.payload, r#"{"n":7}"#);
    let row = stored.rows.unwrap().into_first();
    let cell = row.iter().find(|cell| cell.column == "n").unwrap();
    assert_eq!(cell.value.as_deref(), Some("7"));
}

#[test]
fn a_false_keep_skips() {
    let toml = format!("{STDOUT}[[transform.rules]]\nkeep = 'payload.n > 1'");
    let found = preview(&toml, r#"{"n":1}"#, SinkCheck::Refusals);
    assert!(
        matches!(found.outcome, PreviewOutcome::Skipped),
        "{found:?}"
    );
    assert_eq!(found.plain_body, None);
}

#[test]
fn a_stage_rejects() {
    let toml = format!("{STDOUT}size_policy.max_payload_bytes = '2 B'");
    let PreviewOutcome::Rejected(rejection) = preview(&toml, "123", SinkCheck::Refusals).outcome
    else {
        panic!("the payload exceeds the limit");
    };
    assert_eq!(rejection.reason, ReasonCode::PayloadTooLarge);
}

#[test]
fn a_declared_type_refuses_only_where_it_counts() {
    let body = r#"{"n":"seven"}"#;
    let PreviewOutcome::Refused(rejection) = preview(TABLE, body, SinkCheck::DeclaredTypes).outcome
    else {
        panic!("a text is no integer");
    };
    assert_eq!(rejection.stage, Stage::Sink);
    assert_eq!(stored(preview(TABLE, body, SinkCheck::Refusals)).rows, None);
}

#[test]
fn the_sink_refuses_only_if_it_is_asked() {
    let toml = "sink.type = 'stdout'\nsink.stdout.payload_mode = 'json_only'";
    let found = preview(toml, "text", SinkCheck::Refusals);
    assert!(
        matches!(found.outcome, PreviewOutcome::Refused(_)),
        "{found:?}"
    );
    assert_eq!(found.plain_body.unwrap(), "text");
    stored(preview(toml, "text", SinkCheck::Nothing));
}

#[test]
fn a_policy_that_only_warns_stores_and_one_that_is_left_out_is_silent() {
    let toml = format!(
        "{STDOUT}[pre_sink_policy]\nenabled = true\nmode = 'warn'\n\
         [[pre_sink_policy.rules]]\nrequire_priority = true"
    );
    let warned = stored(preview(&toml, "{}", SinkCheck::Nothing));
    assert_eq!(warned.warning.unwrap().stage, Stage::Policy);
    let previewer = Previewer::open(
        &settings(&toml),
        PreviewStages::TransformOnly,
        PreviewKeys::All,
    )
    .unwrap();
    let silent = stored(previewer.preview(envelope(1).build(), SinkCheck::Nothing));
    assert_eq!(silent.warning, None);
}

#[test]
fn only_the_chosen_keys_are_read() {
    let hashed = settings(&format!(
        "{STDOUT}transform.hash_key_file = '/no/such/key'\n[[transform.rules]]\nhash = ['payload.a']"
    ));
    assert!(Previewer::open(&hashed, PreviewStages::All, PreviewKeys::ExceptEncryption).is_err());
    assert!(Previewer::open(&hashed, PreviewStages::All, PreviewKeys::SignaturesOnly).is_ok());

    let signed = settings(&format!("{STDOUT}{SIGNED}"));
    assert!(Previewer::open(&signed, PreviewStages::All, PreviewKeys::SignaturesOnly).is_err());
    assert!(
        Previewer::open(
            &signed,
            PreviewStages::WithoutAuthenticity,
            PreviewKeys::All
        )
        .is_ok()
    );
    assert!(Previewer::for_subject(&signed, "other", PreviewStages::All, PreviewKeys::All).is_ok());
}

#[test]
fn a_body_is_encrypted_without_its_key_and_stays_readable_in_the_preview() {
    let toml = format!(
        "{STDOUT}[[encryption.rules]]\n\
         recipients = [{{ key_id = 'k', public_key_file = '/no/such/key' }}]"
    );
    assert!(Previewer::open(&settings(&toml), PreviewStages::All, PreviewKeys::All).is_err());
    let found = preview(&toml, "CANARY", SinkCheck::Refusals);
    assert_eq!(found.plain_body.as_deref(), Some(&b"CANARY"[..]));
    assert!(stored(found).record.is_encrypted());
}
