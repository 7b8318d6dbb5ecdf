//! Describes a stream that `jetsink dlq init` creates, compares an existing stream with that plan,
//! and prints the equivalent `nats` commands. Does no I/O.
//!
//! Such a stream holds either dead letters or *advisories*, the server's notices about messages
//! that have exceeded `max_deliver` or were terminated.

use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::quoted;
use jetsink_jetstream::api::StreamConfig;
use jetsink_nats::{advisory_stream, advisory_subjects};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::creation::MIN_DEFAULT_BYTES;

/// The configuration fields in which an existing dead-letter stream must satisfy the plan.
pub(super) const DEAD_LETTERS_NEED: [&str; 9] = [
    "retention",
    "storage",
    "no_ack",
    "sealed",
    "deny_delete",
    "allow_rollup_hdrs",
    "duplicate_window",
    "num_replicas",
    "max_age",
];

/// The name and description of the advisory stream that the watchers of a directory share. A
/// watcher is a pipeline without a sink, which makes dead letters for an application's durable.
pub(super) const SHARED_BY_WATCHERS: (&str, &str) = (
    "advisories-watchers",
    "Advisories for the watchers of jetsink; dlq init adds subjects",
);
/// The name and description of the advisory stream that pipelines with a sink share. It is
/// separate, so that a failing application cannot evict their advisories.
pub(super) const SHARED_BY_PIPELINES: (&str, &str) = (
    "advisories-pipelines",
    "Advisories for the pipelines of jetsink; dlq init adds subjects",
);
/// The prefix of advisories about terminated messages. A stream that lacks them is still suitable.
const TERMS_PREFIX: &str = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.";

/// A stream for dead letters, or for advisories.
#[derive(Clone, Debug)]
pub(super) struct StreamPlan {
    pub(super) name: String,
    pub(super) description: &'static str,
    pub(super) subjects: Vec<String>,
    pub(super) replicas: u32,
    /// What a full stream does: `new` refuses new messages, `old` deletes the oldest.
    pub(super) discard: &'static str,
    /// Zero: no limit.
    pub(super) max_age: Duration,
    /// `None`: no limit.
    pub(super) max_bytes: Option<u64>,
    /// Whether a flag has set `max_bytes`. A default is lowered if the server refuses it.
    pub(super) has_chosen_size: bool,
    /// A default size is never lowered below this.
    pub(super) min_default_bytes: u64,
    /// Zero: the server's default.
    pub(super) duplicate_window: Duration,
    /// A flag has set `duplicate_window`.
    pub(super) has_chosen_window: bool,
    pub(super) allow_direct: bool,
    /// The configuration fields in which an existing stream must satisfy this plan.
    pub(super) needed: &'static [&'static str],
    /// The advice to show if the server has no room for the stream or its subjects.
    pub(super) no_room_advice: &'static str,
}

impl StreamPlan {
    /// The stream for the advisories about messages that exceeded `max_deliver`. Each pipeline has
    /// one of its own, even where several share a dead-letter stream.
    pub(super) fn advisories(
        name: Option<String>,
        source: &str,
        durable: &str,
        replicas: u32,
    ) -> Self {
        Self {
            name: name.unwrap_or_else(|| advisory_stream(source, durable)),
            description: "Advisories about messages that exceeded max_deliver, for jetsink",
            subjects: advisory_subjects(source, durable).into(),
            replicas,
            // Room for some hundred thousand advisories. The limits matter only while the daemon is
            // down, and it may be down for days, not for months.
            discard: "old",
            max_age: Duration::from_secs(30 * 24 * 3600),
            max_bytes: Some(256 << 20),
            has_chosen_size: false,
            min_default_bytes: MIN_DEFAULT_BYTES,
            // Advisories have no message id.
            duplicate_window: Duration::ZERO,
            has_chosen_window: false,
            allow_direct: false,
            needed: &["retention", "sealed"],
            no_room_advice: "name an existing stream in dead_letter.advisory_stream, or use --without-advisories",
        }
    }

    /// The configuration, with only the fields that servers of 2.9 know.
    pub(super) fn config(&self) -> Value {
        json!({
            "name": self.name,
            "description": self.description,
            "subjects": self.subjects,
            "retention": "limits",
            "storage": "file",
            "discard": self.discard,
            "num_replicas": self.replicas,
            "max_age": nanoseconds(self.max_age),
            "max_bytes": self.max_bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1),
            "max_msgs": -1,
            "max_msg_size": -1,
            "max_msgs_per_subject": -1,
            "max_consumers": -1,
            "duplicate_window": nanoseconds(self.duplicate_window),
            "allow_direct": self.allow_direct,
            "deny_delete": false,
            "deny_purge": false,
            "allow_rollup_hdrs": false,
        })
    }

    /// A warning if the stream has a shorter duplicate window than the default of this plan.
    pub(super) fn short_window(&self, existing: &Value) -> Option<String> {
        let window = Duration::from_nanos(existing.get("duplicate_window")?.as_u64()?);
        (!self.has_chosen_window && window < self.duplicate_window).then(|| {
            format!(
                "the duplicate_window of stream {} is {window:?}; below {:?} a crash can store a dead letter twice, so raise it \
                 if the server allows that",
                self.name, self.duplicate_window
            )
        })
    }

    /// Returns one line for each setting that makes an existing stream unsuitable.
    pub(super) fn differences(&self, existing: &Value) -> Vec<String> {
        let wanted = self.config();
        let mut found = Vec::new();
        for field in self.needed {
            // The server leaves out flags that are not set.
            let unset = Value::Bool(false);
            let has = existing.get(field).unwrap_or(&unset);
            let needs = wanted.get(field).unwrap_or(&unset);
            let is_enough = match *field {
                // The server may not allow the default window, so a shorter window only causes a
                // warning.
                "duplicate_window" if !self.has_chosen_window => true,
                "duplicate_window" | "num_replicas" => has.as_i64() >= needs.as_i64(),
                "max_age" if self.max_age.is_zero() => true,
                _ => has == needs,
            };
            if !is_enough {
                let has = in_words(field, has);
                let needs = in_words(field, needs);
                found.push(format!("{field}: it has {has}, and needs {needs}"));
            }
        }
        let config = parsed(existing);
        if self.discard == "new" && config.evicts_when_full() {
            found.push("discard: it has old, and needs new".into());
        }
        if self.discard == "new" && config.evicts_per_subject() {
            found.push("max_msgs_per_subject: it has a limit, and needs none".into());
        }
        let lost = self
            .uncaptured(&config)
            .filter(|subject| !subject.starts_with(TERMS_PREFIX));
        found.extend(lost.map(|subject| format!("subjects: it does not capture {subject}")));
        found
    }

    /// Returns optional improvements of a suitable stream, each with the command that applies it.
    pub(super) fn improvements(&self, existing: &Value) -> Vec<String> {
        let config = parsed(existing);
        let mut found = Vec::new();
        let mut add = |drawback: &str, flag: &str| {
            let name = &self.name;
            found.push(format!(
                "stream {name} {drawback}; to change that: nats stream edit {} {flag}",
                quoted(name)
            ));
        };
        if self.allow_direct && !config.allow_direct {
            add("cannot be read over a leaf link", "--allow-direct");
        }
        if self.discard == "new" && config.discard != "new" {
            add(
                "would evict dead letters if it got a limit",
                "--discard new",
            );
        }
        if let Some(subjects) = self.widened_subjects(existing) {
            add(
                "does not capture terms, so terminated messages get no dead letter",
                &format!("--subjects {}", quoted(&subjects.join(","))),
            );
        }
        found
    }

    /// Returns the existing subjects plus the planned subjects that are missing, or `None` if none
    /// is missing.
    pub(super) fn widened_subjects(&self, existing: &Value) -> Option<Vec<String>> {
        let config = parsed(existing);
        let all = config.subjects.iter().chain(self.uncaptured(&config));
        let all: Vec<_> = all.cloned().collect();
        (all.len() > config.subjects.len()).then_some(all)
    }

    fn uncaptured(&self, config: &StreamConfig) -> impl Iterator<Item = &String> {
        self.subjects.iter().filter(|subject| {
            !config.subjects.iter().any(|filter| {
                filter == *subject
                    || SubjectPattern::parse(filter).is_ok_and(|pattern| pattern.matches(subject))
            })
        })
    }
}

/// Whether this description marks a stream to which `dlq init` may add subjects.
pub(super) fn is_shared(description: &str) -> bool {
    [SHARED_BY_WATCHERS, SHARED_BY_PIPELINES]
        .iter()
        .any(|(_, shared)| *shared == description)
}

fn parsed(config: &Value) -> StreamConfig {
    StreamConfig::deserialize(config).unwrap_or_default()
}

/// The `nats` command that creates a stream or a durable with this configuration. `what` is
/// `stream` or `consumer`.
pub(super) fn command(what: &str, stream: &str, config: &Value) -> String {
    let config = quoted(&config.to_string());
    format!(
        "printf %s {config} | nats {what} add {} --config /dev/stdin\n",
        quoted(stream)
    )
}

fn in_words(field: &str, value: &Value) -> String {
    match (field, value.as_u64(), value.as_str()) {
        ("max_age", Some(0), _) => "none".to_owned(),
        ("max_age" | "duplicate_window", Some(time), _) => {
            format!("{:?}", Duration::from_nanos(time))
        }
        (_, _, Some(text)) => text.to_owned(),
        _ => value.to_string(),
    }
}

fn nanoseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dead_letters() -> StreamPlan {
        StreamPlan {
            min_default_bytes: MIN_DEFAULT_BYTES,
            name: "ORDERS_DLQ".into(),
            description: "Dead letters",
            subjects: vec!["orders.dlq".into()],
            replicas: 3,
            discard: "new",
            max_age: Duration::from_secs(86_400),
            max_bytes: Some(1 << 30),
            has_chosen_size: true,
            duplicate_window: Duration::from_secs(300),
            has_chosen_window: true,
            allow_direct: true,
            needed: &DEAD_LETTERS_NEED,
            no_room_advice: "",
        }
    }

    fn advisories() -> StreamPlan {
        StreamPlan::advisories(None, "ORDERS", "archive", 3)
    }

    #[test]
    fn created_stream_passes_validation() {
        for plan in [dead_letters(), advisories()] {
            assert_eq!(plan.differences(&plan.config()), [""; 0]);
        }
        let wider = json!({ "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.>"], "retention": "limits" });
        assert_eq!(advisories().differences(&wider), [""; 0]);
    }

    #[test]
    fn every_difference_is_told() {
        let other = json!({
            "subjects": ["other.>"], "retention": "interest", "storage": "memory", "discard": "old", "no_ack": true,
            "sealed": true, "deny_delete": true, "num_replicas": 1, "max_age": 0, "duplicate_window": 1_000_000_000,
            "allow_rollup_hdrs": true, "max_msgs": 10, "max_msgs_per_subject": 1,
        });
        let found = dead_letters().differences(&other);
        assert_eq!(found.len(), 12, "{found:#?}");
        let wider = json!({ "subjects": ["orders.>"] });
        assert!(
            !dead_letters()
                .differences(&wider)
                .iter()
                .any(|difference| difference.starts_with("subjects"))
        );
        let other = json!({ "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>"], "retention": "workqueue",
            "sealed": true });
        assert_eq!(advisories().differences(&other).len(), 2);
        assert_eq!(advisories().improvements(&other).len(), 1);
    }

    #[test]
    fn a_stream_that_cannot_evict_serves_with_advice() {
        let mut config = dead_letters().config();
        config["allow_direct"] = false.into();
        config["discard"] = "old".into();
        assert_eq!(dead_letters().differences(&config).len(), 1);
        config["max_bytes"] = (-1).into();
        assert_eq!(dead_letters().differences(&config), [""; 0]);
        assert_eq!(dead_letters().improvements(&config).len(), 2);
    }

    #[test]
    fn a_shell_takes_the_words_as_they_are() {
        assert_eq!(quoted("a'b $c"), "'a'\\''b $c'");
        assert_eq!(
            command("stream", "S", &json!({ "name": "S" })),
            "printf %s '{\"name\":\"S\"}' | nats stream add 'S' --config /dev/stdin\n"
        );
    }
}
