use std::path::Path;

use jetsink_config::{self as config, Environment};
use jetsink_message::envelope::builder::envelope;

use super::*;

const CONFIGURATION: &str = r#"
    nats.servers = ["nats://127.0.0.1:1"]
    consumer = { stream = "S", durable = "d" }
    transform.rules = [
        { subject = "orders.nwe" },
        { keep = "payload.total > 100", mask = ["payload.email", "payload.cards[*].number", "payload.phoen"] },
    ]
    sink.type = "sqlite"
    sink.sqlite = { path = "a.db", table = "t", columns = { note = "payload.note" } }
"#;

#[test]
fn a_trial_counts_outcomes_and_values_and_shows_none() {
    let loaded = config::parse(CONFIGURATION, Path::new("t.toml"), &Environment::with([]));
    let mut trial = SampleTrial::open(&loaded.unwrap().settings).unwrap();
    let bodies = [
        r#"{"total":200,"email":"CANARY","note":"CANARY","cards":[{"number":1},{"number":2}]}"#,
        r#"{"total":300,"Email":"CANARY","phone":"CANARY"}"#,
        r#"{"total":1}"#,
        r#"{"total":"CANARY"}"#,
    ];
    for (sequence, body) in (1..).zip(bodies) {
        trial.add(
            envelope(sequence)
                .subject("orders.new")
                .payload(body)
                .build(),
        );
    }
    let findings: Vec<_> = trial.findings().iter().map(Finding::to_string).collect();
    let findings = findings.join("\n");
    for expected in [
        "info sample: 4 sampled messages: 2 kept, 1 skipped, 1 rejected\n",
        "info sample_mismatch: 1 of 4 sampled messages would be rejected as expression_failed",
        "info sample: transform.rules[1]: subject > matched 4: 2 kept, 1 skipped, 1 rejected\n",
        "info sample: transform.rules[1].mask: payload.cards[*].number hides 2 values in 1 of 2 messages\n",
        "info sample: sink.sqlite.columns.note: payload.note is in 1 of 2 messages\n",
        "info sample: NULLs in 2 rows: note 1,",
        "info sample_mismatch: transform.rules[0]: subject orders.nwe matched none of 4 sampled messages\n",
        "info sample: transform.rules[1].mask: payload.email hides 2 values in 2 of 2 messages\n",
        "payload.phoen matched none of 2 sampled messages; a similar field is payload.phone",
    ] {
        assert!(findings.contains(expected), "{expected}\n{findings}");
    }
    assert!(!findings.contains("CANARY"), "{findings}");
}
