//! The rules for `consumer.mode = "watch"`, a pipeline that has only dead letters.

use std::collections::BTreeSet;

use jetsink_base::value::Checks;

/// The sections that work on the messages of a sink.
const SINK_SECTIONS: [&str; 7] = [
    "sink",
    "message_authenticity",
    "message_metadata",
    "pre_sink_policy",
    "security_labels",
    "size_policy",
    "transform",
];
/// The keys of `[consumer]` that do not describe the durable.
const OWN_CONSUMER_KEYS: [&str; 5] = ["stream", "durable", "mode", "on_gone", "accept"];
const REFUSED_KEYS: [(&str, &str); 3] = [
    ("dead_letter.breaker", "a watcher checks no message"),
    (
        "dead_letter.ack_term_after_publish",
        "the server would report the term as another failure",
    ),
    (
        "dead_letter.allow_body_loss",
        "a watcher removes a message only if its dead letter has the payload",
    ),
];

pub(super) fn check(checks: &mut Checks<'_>) {
    let written = checks.written().iter();
    let of_consumer =
        written.filter_map(|key| key.strip_prefix("consumer.")?.split(['.', '[']).next());
    let of_durable: BTreeSet<_> = of_consumer
        .filter(|key| !OWN_CONSUMER_KEYS.contains(key))
        .map(|key| format!("consumer.{key}"))
        .collect();
    let of_durable = of_durable
        .iter()
        .map(|key| (key.as_str(), "the durable belongs to its application"));
    let of_sink =
        SINK_SECTIONS.map(|section| (section, "a watcher has no sink, and checks no message"));
    for (key, why) in of_durable.chain(of_sink).chain(REFUSED_KEYS) {
        if checks.is_written(key) {
            checks.refuse(
                key,
                format!("does not apply with consumer.mode = \"watch\": {why}"),
                "remove it",
            );
        }
    }
    if !checks.is_written("dead_letter") {
        checks.missing(
            "dead_letter.subject",
            "a watcher needs a subject for its dead letters",
        );
    }
}
