//! The debug log alone tells when each message was pulled, checked, stored and acknowledged.

use std::collections::BTreeMap;

use jetsink_harness::{Daemon, RigPlan, sequences};
use serde_json::{Value, json};

/// Each step of a message: its name, and the line and the field that list its sequences.
const STEPS: [(&str, &str, &str); 7] = [
    ("pulled", "batch pulled", "sequences"),
    ("passed", "batch checked", "passed"),
    ("rejected", "batch checked", "rejected"),
    ("stored", "batch written", "stored"),
    ("failed", "batch written", "failed"),
    ("dead letter", "batch dead-lettered", "sequences"),
    ("acknowledged", "batch settled", "acknowledged"),
];

/// Expands ranges such as `1-3, 5`.
fn expand(ranges: &str) -> Vec<u64> {
    let mut expanded = Vec::new();
    for range in ranges.split(", ") {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        expanded.extend(first.parse::<u64>().unwrap()..=last.parse::<u64>().unwrap());
    }
    expanded
}

/// Returns the steps of each stream sequence, in the order of the log.
fn steps_by_sequence(log: &str) -> BTreeMap<u64, Vec<&'static str>> {
    let mut steps = BTreeMap::<_, Vec<_>>::new();
    for line in log.lines().filter(|line| line.starts_with('{')) {
        let line: Value = serde_json::from_str(line).unwrap();
        for (step, message, field) in STEPS {
            if line["message"] == message
                && let Some(ranges) = line[field].as_str()
            {
                assert_eq!(line["level"], "DEBUG", "{line}");
                assert!(line["timestamp"].is_string(), "{line}");
                let has_duration = line["elapsed"].is_string() || line["age"].is_string();
                assert!(has_duration || step == "dead letter", "{line}");
                for sequence in expand(ranges) {
                    steps.entry(sequence).or_default().push(step);
                }
            }
        }
    }
    steps
}

#[tokio::test]
async fn the_debug_log_follows_each_sequence_despite_gaps_and_rejections() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings();
    settings
        .set("logging.filter", "info,jetsink::runner::batch_log=debug")
        .set("logging.format", "json")
        .set("size_policy.max_payload_bytes", "100 B")
        .set("sink.file.payload_mode", "json_only");
    let mut payloads = vec![br#"{"secret":"canary"}"#.to_vec(); 30];
    payloads[19] = b"canary".repeat(20);
    payloads[22] = b"{canary".to_vec();
    let published = rig.client.publish_many("src.a", payloads).await;
    let (too_large, not_json, deleted) = (published[19], published[22], published[25]);
    let deletion = json!({ "seq": deleted, "no_erase": true });
    rig.client.api("STREAM.MSG.DELETE.SRC", &deletion).await;

    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let log = daemon.log_after_stop().await;

    let stored = sequences(&rig.sink());
    assert_eq!(stored.len(), 27);
    let mut expected = BTreeMap::from([
        (
            too_large,
            vec!["pulled", "rejected", "dead letter", "acknowledged"],
        ),
        (
            not_json,
            vec!["pulled", "passed", "failed", "dead letter", "acknowledged"],
        ),
    ]);
    for sequence in stored {
        expected.insert(sequence, vec!["pulled", "passed", "stored", "acknowledged"]);
    }
    assert_eq!(steps_by_sequence(&log), expected, "{log}");
    assert!(!log.contains("canary"), "{log}");
}
