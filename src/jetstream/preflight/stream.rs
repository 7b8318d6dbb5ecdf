//! The stream: where its messages come from, and limits that refuse publishes or remove messages that were not read yet.

use std::time::Duration;

use jetsink_base::text::counted;
use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult, NEARLY_FULL_PERCENT, percent};
use super::plan::{Plan, time};
use crate::api::{StreamInfo, StreamSource, limit, nanoseconds};

/// The names of the MQTT gateway's own streams begin with this.
const MQTT_STREAM_PREFIX: &str = "$MQTT_";
/// The name of a key-value bucket's stream begins with this.
const BUCKET_STREAM_PREFIX: &str = "KV_";
/// The server's file store marks an erased message with this bit of its sequence.
const ERASED_BIT: u64 = 1 << 63;
/// With discard `old`, unread messages are at risk when they fill this percentage of a limit.
const AT_RISK_PERCENT: u64 = 50;

/// A stream that confirms messages and can never deliver them.
fn sequence_too_high(stream: &StreamInfo) -> Option<Finding> {
    let (name, next) = (&stream.config.name, stream.state.last_seq.saturating_add(1));
    (stream.config.storage == "file" && next >= ERASED_BIT).then(|| {
        let seen = format!(
            "the sequences of stream {name} reach 2^63: the server confirms such messages, but cannot read them from its files, and \
             delivers none"
        );
        Finding::refusal(Code::SequenceTooHigh, seen, "create the stream again with a lower first_seq")
    })
}

/// Where the messages come from: the MQTT gateway, mirrors, sources, rewritten subjects.
pub(super) fn origin(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let name = &plan.stream;
    let config = match &facts.stream {
        FetchResult::Found(stream) => {
            findings.extend(sequence_too_high(stream));
            &stream.config
        }
        FetchResult::Missing => {
            let seen = format!("stream {name} does not exist");
            let remedy = "create it, or correct consumer.stream";
            findings.push(Finding::refusal(Code::StreamMissing, seen, remedy));
            return;
        }
        FetchResult::Unseen(why) => {
            let seen = format!("stream {name} cannot be read: {why}");
            let remedy = format!(
                "grant publishing to {}.STREAM.INFO.{name}, and check that the user may subscribe \
                 below nats.inbox_prefix",
                plan.api
            );
            findings.push(Finding::warning(Code::NotSeen, seen, remedy));
            return;
        }
        FetchResult::NotAsked => return,
    };
    let feeds: Vec<&StreamSource> = config.mirror.iter().chain(&config.sources).collect();
    // The gateway's streams themselves are refused when the file is read.
    if let Some(StreamSource { name: feed, .. }) = feeds
        .iter()
        .find(|feed| feed.name.starts_with(MQTT_STREAM_PREFIX))
    {
        let seen = format!(
            "stream {name} takes its messages from {feed}, which belongs to the MQTT gateway: QoS 0 messages never appear there, \
             and the gateway keeps or drops messages as its own subscribers need"
        );
        let remedy = "capture the same subjects in a stream of your own";
        findings.push(Finding::refusal(Code::MqttStream, seen, remedy));
    }
    if let Some(StreamSource { name: origin, .. }) = &config.mirror {
        let seen = format!(
            "stream {name} is a mirror of {origin}: messages keep the origin's sequences and times, but their idempotency key \
             names the mirror, so a pipeline on the origin gives the same messages other keys"
        );
        findings.push(Finding::info(Code::StreamIsMirror, seen));
    }
    if !config.sources.is_empty() {
        let sources: Vec<_> = config
            .sources
            .iter()
            .map(|source| source.name.as_str())
            .collect();
        let sources = sources.join(", ");
        let seen = format!(
            "stream {name} takes messages from {sources} and gives them new sequences: a message that is copied twice, as after \
             a source was recreated, has two idempotency keys. The original sequence is only in the header Nats-Stream-Source"
        );
        findings.push(Finding::info(Code::StreamHasSources, seen));
    }
    if !config.transforms().is_empty() && plan.partition.is_none() {
        let seen = format!(
            "stream {name} rewrites subjects: checks, filters and the sink see the rewritten subject; the idempotency key does \
             not depend on it"
        );
        findings.push(Finding::info(Code::SubjectTransform, seen));
    }
}

pub(super) fn limits(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    let name = &plan.stream;
    if stream.config.sealed {
        let seen =
            format!("stream {name} is sealed: it accepts no new message, and none can be deleted");
        let remedy = "store its remaining messages, then set consumer.stream to another stream";
        findings.push(Finding::warning(Code::StreamSealed, seen, remedy));
    }
    if stream.config.discard == "new" {
        check_usage(stream, findings);
    } else {
        check_eviction(stream, facts, findings);
    }
    check_max_age(stream, facts, findings);
    if stream.config.storage == "memory" {
        let seen = format!(
            "stream {name} keeps its messages in memory: a restart of its servers loses the unread messages"
        );
        findings.push(Finding::warning(
            Code::StreamVolatile,
            seen,
            "use a stream with file storage if you cannot afford that loss",
        ));
    }
    // A table that mirrors its stream keeps only the newest message of a subject anyway.
    if !plan.takes_markers {
        check_limit_per_subject(stream, findings);
    }
    findings.extend(gaps(stream));
}

/// Work queues and interest streams delete what is settled, so gaps tell nothing there.
fn gaps(StreamInfo { config, state, .. }: &StreamInfo) -> Option<Finding> {
    let (name, first, last, stored) = (
        &config.name,
        state.first_seq,
        state.last_seq,
        state.messages,
    );
    let span = last.checked_sub(first)?.saturating_add(1);
    let deleted = span.saturating_sub(stored);
    (config.retention == "limits" && last > 0 && deleted > 0).then(|| {
        let seen = format!(
            "stream {name} stores {stored} of the {span} messages from {first} to {last}: {deleted} were deleted individually \
             (by a client, a limit per subject, or a message TTL)"
        );
        Finding::info(Code::DeletedGaps, seen)
    })
}

fn check_usage(stream: &StreamInfo, findings: &mut Vec<Finding>) {
    let name = &stream.config.name;
    for (what, limit, stored) in stream.fills() {
        let Some(limit) = limit else { continue };
        let filled = percent(stored, limit);
        if filled >= NEARLY_FULL_PERCENT {
            let seen = format!(
                "stream {name} is {filled} % full ({stored} of {what} {limit}) and discards new messages: publishes will be refused"
            );
            let remedy = "raise the limit, or remove messages";
            findings.push(Finding::warning(Code::LimitNearlyFull, seen, remedy));
        }
    }
}

fn check_eviction(stream: &StreamInfo, facts: &Facts, findings: &mut Vec<Finding>) {
    let (name, retention) = (&stream.config.name, &stream.config.retention);
    let unread = facts.durable.found().map_or(0, |durable| durable.open());
    let share = percent(unread, stream.state.messages.max(1));
    for (what, limit, stored) in stream.fills() {
        let Some(limit) = limit else { continue };
        let at_risk =
            percent(stored, limit).saturating_mul(share.min(100)) / 100 >= AT_RISK_PERCENT;
        if retention != "limits" || at_risk {
            let seen = format!(
                "stream {name} ({retention} retention) discards its oldest messages at {what} {limit}, even unread ones: it is \
                 now at {stored}, and {unread} messages are not settled yet"
            );
            let remedy = "set its discard policy to new, or raise the limit";
            findings.push(Finding::warning(Code::UnreadAtRisk, seen, remedy));
        }
    }
}

/// `max_age` removes messages under every discard policy.
fn check_max_age(stream: &StreamInfo, facts: &Facts, findings: &mut Vec<Finding>) {
    let StreamInfo { config, state, .. } = stream;
    let Some(durable) = facts.durable.found().filter(|_| config.max_age > 0) else {
        return;
    };
    let (name, retention, unread) = (&config.name, &config.retention, durable.open());
    let age = u64::try_from(facts.now.saturating_sub(nanoseconds(&state.first_ts))).unwrap_or(0);
    let is_oldest_unread = unread > 0 && durable.ack_floor.stream_seq < state.first_seq;
    let at_risk = is_oldest_unread && percent(age, config.max_age) >= AT_RISK_PERCENT;
    if retention == "limits" && !at_risk {
        return;
    }
    let age = Duration::from_secs(Duration::from_nanos(age).as_secs());
    let oldest = if state.messages > 0 {
        format!("the oldest is {age:?} old")
    } else {
        "the stream is empty".into()
    };
    let max_age = time(config.max_age);
    let seen = format!(
        "stream {name} ({retention} retention) removes messages after {max_age} (max_age), even unread ones: {oldest}, and {unread} \
         messages are not settled yet"
    );
    let remedy = "remove max_age, or raise it above the longest time that the daemon may be down";
    findings.push(Finding::warning(Code::UnreadAtRisk, seen, remedy));
}

fn check_limit_per_subject(stream: &StreamInfo, findings: &mut Vec<Finding>) {
    let config = &stream.config;
    let discards = config.discard != "new" || !config.discard_new_per_subject;
    if let Some(limit) = limit(config.max_msgs_per_subject).filter(|_| discards) {
        let name = &config.name;
        let kept = counted(limit, "message");
        let seen = format!(
            "stream {name} keeps {kept} of a subject (max_msgs_per_subject): a newer message removes an older one, \
             even if that one is unread"
        );
        let remedy = if name.starts_with(BUCKET_STREAM_PREFIX) {
            // Clients refuse a bucket that lacks the limit.
            "if the sink needs every revision, give the bucket a longer history (at most 64); \
             for only the current values, use a table with the setting key"
        } else {
            "remove max_msgs_per_subject if the sink needs every message"
        };
        findings.push(Finding::warning(Code::UnreadAtRisk, seen, remedy));
    }
}
