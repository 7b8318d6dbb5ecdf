//! The warnings about rules and paths that never match.

use std::ops::RangeInclusive;
use std::path::Path;

use jetsink_delivery::Gate as _;
use jetsink_jetstream::api::StreamConfig;
use jetsink_message::envelope::builder::envelope;
use jetsink_message::record::Record;
use jetsink_stages::Gate;
use jetsink_stages::watch::*;

use crate::{Environment, Settings};

const STDOUT: &str = "sink.type = 'stdout'\n";

fn settings(toml: &str) -> Settings {
    let toml = format!(
        "nats.servers = ['nats://127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = 'd' }}\n{toml}"
    );
    let loaded = crate::parse(&toml, Path::new("jetsink.toml"), &Environment::with([]));
    loaded.unwrap().settings
}

fn gate(toml: &str) -> Gate {
    let settings = settings(toml);
    Gate::open(settings.gate)
        .unwrap()
        .with_context(&settings.rule_context)
}

fn table(keys: &str) -> String {
    format!("[sink]\ntype = 'sqlite'\n[sink.sqlite]\npath = 'a.db'\ntable = 't'\n{keys}\n")
}

fn feed(gate: &Gate, sequences: RangeInclusive<u64>, body: &'static str) {
    for sequence in sequences {
        let message = envelope(sequence).subject("src.a").payload(body);
        gate.check_record(&Record::new(message.build()));
    }
}

fn texts(gate: &Gate, horizon: Horizon) -> Vec<String> {
    let mismatches = gate.mismatches(horizon).into_iter();
    mismatches.map(|mismatch| mismatch.text).collect()
}

fn stream(subject: &str) -> StreamConfig {
    StreamConfig {
        subjects: vec![subject.to_owned()],
        ..StreamConfig::default()
    }
}

#[test]
fn unmatched_rule_is_reported_after_1000_messages_or_a_backfill() {
    let gate = gate(&format!(
        "transform.rules = [{{ subject = 'src.b' }}, {{ set = {{ a = 'payload.nme' }}, mask = ['payload.name', 'payload.pin'] }}]\n{}",
        table("columns = { a = 'payload.a', b = 'payload.totl' }")
    ));
    assert_eq!(texts(&gate, Horizon::Final), [""; 0]);
    feed(&gate, 1..=999, r#"{"name":1,"CANARY":2}"#);
    assert_eq!(texts(&gate, Horizon::Open), [""; 0]);
    assert_eq!(texts(&gate, Horizon::Final).len(), 4);
    feed(&gate, 1000..=1000, "{}");
    assert_eq!(
        texts(&gate, Horizon::Open),
        [
            "transform.rules[0]: subject src.b matched none of 1000 messages",
            "transform.rules[1].set.a finds no value: payload.nme matched none of 1000 messages",
            "transform.rules[1].mask hides nothing: payload.pin matched none of 1000 messages",
            "sink.sqlite.columns.b finds no value: payload.totl matched none of 1000 messages",
        ]
    );
}

#[test]
fn a_misspelt_optional_field_of_set_is_reported() {
    let gate = gate(&format!(
        "transform.rules = [{{ set.'payload.nme?' = 'sha256(payload.name)' }}]\n{}",
        table("columns = { name = 'payload.name' }")
    ));
    feed(&gate, 1..=2, r#"{"name":"Ann"}"#);
    assert_eq!(
        texts(&gate, Horizon::Final),
        [
            "transform.rules[0].set.payload.nme? finds no value: payload.nme matched none of 2 messages"
        ]
    );
}

#[test]
fn a_renamed_field_is_reported_until_it_comes_back() {
    let gate = gate(&table("columns.total = 'payload.total'"));
    feed(&gate, 1..=1200, r#"{"total":1}"#);
    feed(&gate, 1201..=2000, r#"{"amount":1}"#);
    assert_eq!(texts(&gate, Horizon::Open), [""; 0]);
    feed(&gate, 2001..=2300, r#"{"amount":1}"#);
    let text = texts(&gate, Horizon::Open).concat();
    assert!(
        text.contains("payload.total matched none of the last about 1"),
        "{text}"
    );
    feed(&gate, 2301..=2400, r#"{"total":1}"#);
    assert_eq!(texts(&gate, Horizon::Final), [""; 0]);
}

#[test]
fn a_filter_is_called_broken_at_the_end_only_if_it_has_kept_nothing() {
    let gate = gate(&format!(
        "{STDOUT}transform.rules = [{{ keep = 'payload.id == 3' }}]"
    ));
    feed(&gate, 1..=2, r#"{"id":1}"#);
    assert!(
        texts(&gate, Horizon::Final)
            .concat()
            .contains("skips everything")
    );
    feed(&gate, 3..=3, r#"{"id":3}"#);
    feed(&gate, 4..=2000, r#"{"id":4}"#);
    assert_eq!(texts(&gate, Horizon::Final), [""; 0]);
}

#[test]
fn a_rare_value_is_no_mismatch_and_one_kept_message_ends_the_warning() {
    let gate = gate(&format!(
        "{STDOUT}transform.rules = [{{ keep = 'has(payload.alarm)' }}]"
    ));
    let is_skipping_all = || {
        gate.mismatches(Horizon::Open)
            .iter()
            .any(|found| found.role == MatchKind::Keep)
    };
    feed(&gate, 1..=1500, "{}");
    assert!(is_skipping_all());
    feed(&gate, 1501..=1501, r#"{"alarm":1}"#);
    assert!(!is_skipping_all());
    feed(&gate, 1502..=6000, "{}");
    assert!(!is_skipping_all());
}

#[test]
fn items_are_watched_and_a_branch_that_is_never_taken_is_not() {
    let gate = gate(&table(
        "rows = 'payload.items'\ncolumns = { a = 'item.sku', b = 'item.skuu', c = 'payload.n > 1 ? payload.old : 0' }",
    ));
    feed(&gate, 1..=1, r#"{"n":1,"items":[{},{"sku":1}]}"#);
    assert_eq!(
        texts(&gate, Horizon::Final),
        ["sink.sqlite.columns.b finds no value: item.skuu matched none of 1 message"]
    );
}

#[test]
fn a_subject_outside_the_stream_is_reported_before_any_message() {
    let gate = gate(&format!(
        "{STDOUT}transform.rules = [{{ subject = 'src.>' }}]"
    ));
    gate.note_reach(ReachableSubjects::new(Some(&stream("other.>")), &[], false));
    assert_eq!(
        texts(&gate, Horizon::Open),
        [
            "transform.rules[0] never applies: its subject src.> is outside the subjects of the stream (other.>)"
        ]
    );
    feed(&gate, 1..=1, "{}");
    assert_eq!(texts(&gate, Horizon::Open), [""; 0]);
}

#[test]
fn only_what_stream_and_filters_prove_is_a_flaw() {
    let mut settings = settings(&format!(
        "{STDOUT}transform.rules = [{{ subject = 'scr.>' }}, {{ subject = 'patients.>' }}, {{ subject = 'src.b' }}]"
    ));
    let rules = subject_rules(&settings.gate);
    let kinds = |reach: &ReachableSubjects, context: &RuleContext| -> Vec<_> {
        let flaws = flaws_of_subjects(&rules, reach, context).into_iter();
        flaws.map(|flaw| flaw.kind).collect()
    };
    let own = ReachableSubjects::new(Some(&stream("src.>")), &[], false);
    assert_eq!(
        kinds(&own, &settings.rule_context),
        [FlawKind::Unreachable; 2]
    );
    let filtered = ReachableSubjects::new(None, &["src.a".to_owned()], false);
    assert_eq!(
        kinds(&filtered, &settings.rule_context),
        [FlawKind::Unreachable; 3]
    );
    let with_sources = StreamConfig {
        sources: vec![Default::default()],
        ..stream("src.>")
    };
    let unknown = ReachableSubjects::new(Some(&with_sources), &[], false);
    assert_eq!(kinds(&unknown, &settings.rule_context), []);
    settings.rule_context.add_inherited("transform".to_owned());
    assert_eq!(
        kinds(&own, &settings.rule_context),
        [FlawKind::Unreachable, FlawKind::ForOtherPipelines]
    );
}

#[test]
fn a_schema_and_the_types_of_fields_prove_mistakes() {
    let directory = tempfile::tempdir().unwrap();
    let schema = directory.path().join("order.proto");
    let text = "syntax = 'proto3'; message Order { enum S { DRAFT = 0; PAID = 1; } S status = 1; \
                int64 total = 2; repeated Order parts = 3; map<string, string> tags = 4; Order parent = 5; }";
    std::fs::write(&schema, text).unwrap();
    let flaws = |steps: &str, column: &str| {
        let settings = settings(&format!(
            "[[transform.rules]]\ndecode = ['protobuf']\nprotobuf = {{ message = 'Order', proto_files = [{schema:?}] }}\n{steps}\n{}",
            table(&format!("columns.a = '{column}'"))
        ));
        let flaws = flaws_of_paths(
            &settings.gate.transform,
            &settings.rule_context,
            &ReachableSubjects::default(),
        );
        flaws
            .iter()
            .map(|flaw| format!("{}; {}", flaw.seen, flaw.remedy))
            .collect::<String>()
    };
    for (steps, column, expected) in [
        (
            "keep = 'has(payload.totl)'",
            "subject",
            "has no payload.totl; did you mean the field total?",
        ),
        (
            "mask = ['payload.parts[*].x']",
            "subject",
            "mask: the Protobuf schema has no payload.parts[*].x",
        ),
        (
            "payload = 'payload.parent'",
            "payload.x",
            "columns.a: the Protobuf schema has no payload.x",
        ),
        (
            "keep = 'payload.status == 1'",
            "subject",
            "with its number; did you mean \"PAID\"?",
        ),
        (
            "keep = 'payload.status in [\"paid\"]'",
            "subject",
            "without the value \"paid\"; did you mean \"PAID\"?",
        ),
        (
            "keep = '\"1\" != payload.total'",
            "subject",
            "payload.total is a number, and is compared with text",
        ),
        (
            "",
            "tokens[1] == 42",
            "tokens[1] is text, and is compared with a number",
        ),
    ] {
        let found = flaws(steps, column);
        assert!(found.contains(expected), "{steps}: {found}");
    }
    for (steps, column) in [
        (
            "keep = 'payload.status == \"PAID\" || payload.status == 7 || payload.total > 1.5'",
            "payload.tags.any",
        ),
        (
            "set.region = 'tokens[1]'\nmask = ['payload.total', 'payload..x']",
            "payload.region",
        ),
        ("mask = ['payload.total']", "payload.total == \"***\""),
        ("payload = '{\"x\": payload.total}'", "payload.x"),
        ("subject = 'only.some'", "payload.x"),
    ] {
        assert_eq!(flaws(steps, column), "", "{steps}");
    }
}
