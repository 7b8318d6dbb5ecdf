//! Other consumers that settle nothing. An interest stream then keeps messages that all other consumers have settled.

use std::time::Duration;

use jetsink_diagnostics::{Code, Finding};

use super::facts::Facts;
use crate::api::{ConsumerInfo, SequenceInfo, StreamInfo, limit, nanoseconds};

/// A working consumer can be silent for this long, for instance during a restart.
const TOLERATED_SILENCE: Duration = Duration::from_secs(30);

pub(super) fn stalled(
    durable: &ConsumerInfo,
    stream: &StreamInfo,
    facts: &Facts,
    findings: &mut Vec<Finding>,
) {
    let Some(consumers) = facts.consumers.found() else {
        return;
    };
    let others = consumers
        .iter()
        .filter(|other| other.name != durable.name && other.open() > 0);
    let behind = others.filter(|other| other.ack_floor.stream_seq < durable.ack_floor.stream_seq);
    let stalled = behind.filter_map(|other| Some((other, stall_reason(other, facts.now)?)));
    let Some((other, why)) = stalled.min_by_key(|(other, _)| other.ack_floor.stream_seq) else {
        return;
    };
    let ConsumerInfo {
        name,
        num_pending,
        num_ack_pending,
        ..
    } = other;
    let (stream_name, first, stored) = (
        &stream.config.name,
        stream.state.first_seq,
        stream.state.messages,
    );
    let (floor, durable_floor, open) = (
        other.ack_floor.stream_seq,
        durable.ack_floor.stream_seq,
        other.open(),
    );
    let seen = format!(
        "consumer {name} keeps stream {stream_name} from deleting messages, because {why}. Its ack floor is {floor}, with \
         {num_pending} pending and {num_ack_pending} not settled. The ack floor of jetsink's durable is {durable_floor}; the stream \
         has first sequence {first}, {stored} stored"
    );
    let remedy = format!(
        "check the client of consumer {name}. Deleting that consumer frees the stream, but loses its position and the {open} \
         messages that it has not settled"
    );
    findings.push(Finding::warning(Code::StalledConsumer, seen, remedy));
}

/// Why the consumer makes no progress; `None` if it seems to work.
fn stall_reason(other: &ConsumerInfo, now: i64) -> Option<String> {
    let is_push = other
        .config
        .deliver_subject
        .as_deref()
        .is_some_and(|subject| !subject.is_empty());
    if other.paused {
        return Some("it is paused".into());
    }
    if is_push && !other.push_bound {
        return Some("nobody is subscribed to it".into());
    }
    let age = since(&other.created, now);
    let idle = |position: &SequenceInfo| position.last_active.as_deref().map(|at| since(at, now));
    let (delivered, settled) = (idle(&other.delivered), idle(&other.ack_floor));
    let is_idle = delivered.is_none_or(|idle| idle > TOLERATED_SILENCE)
        && settled.is_none_or(|idle| idle > TOLERATED_SILENCE);
    if !is_push && other.num_waiting == 0 && other.num_ack_pending == 0 && is_idle {
        return Some("nobody pulls from it".into());
    }
    // A delivery that stays unsettled can mean long work. A redelivery means that the ack wait has passed.
    let since_last_ack = settled.unwrap_or(age);
    let wait = Duration::from_nanos(other.config.longest_wait());
    if other.num_ack_pending == 0 || since_last_ack <= wait.saturating_mul(2) {
        return None;
    }
    let at_limit =
        limit(other.config.max_ack_pending).is_some_and(|limit| other.num_ack_pending >= limit);
    let full = if at_limit {
        ", and it has reached its max_ack_pending"
    } else {
        ""
    };
    let seconds = since_last_ack.as_secs_f64();
    if other.num_redelivered > 0 {
        return Some(format!(
            "it has settled nothing for {seconds:.0} s, and gets the same messages again{full}"
        ));
    }
    let is_abandoned = other.num_waiting == 0
        && delivered.is_none_or(|idle| idle > wait.saturating_mul(2).max(TOLERATED_SILENCE));
    (is_abandoned || at_limit).then(|| format!("it has settled nothing for {seconds:.0} s{full}"))
}

fn since(time: &str, now: i64) -> Duration {
    Duration::from_nanos(u64::try_from(now.saturating_sub(nanoseconds(time))).unwrap_or(0))
}
