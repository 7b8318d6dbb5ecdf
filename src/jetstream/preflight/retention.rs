//! The contents of the stream, and the risks of a retention that deletes what is settled (docs/internals/architecture.md#retention).

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::counted;
use jetsink_diagnostics::{Code, Finding};

use super::dead_letters::limits;
use super::facts::{Exhausted, Facts, FetchResult, percent};
use super::plan::{Plan, covered, overlaps};
use super::stalled::stalled;
use crate::api::{ConsumerConfig, ConsumerInfo, StreamInfo, nanoseconds};

/// For this time after its creation a durable counts as new.
const NEW_DURABLE_NANOS: i64 = 24 * 3600 * 1_000_000_000;

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    findings.push(describe_stream(stream));
    if stream.config.retention != "interest" {
        return;
    }
    let Plan {
        stream: name,
        durable,
        ..
    } = plan;
    let (last, stored) = (stream.state.last_seq, stream.state.messages);
    match (stream.state.consumer_count, &facts.durable) {
        (0, _) => {
            let seen = format!(
                "stream {name} has interest retention and no consumer: published messages are confirmed and not stored (last \
                 sequence {last}, {stored} stored)"
            );
            let remedy = "create the durable before anything is published";
            findings.push(Finding::warning(
                Code::InterestWithoutConsumer,
                seen,
                remedy,
            ));
        }
        (1, FetchResult::Found(_)) => {
            let seen = format!(
                "stream {name} has interest retention and no other consumer: without this durable, published messages are \
                 confirmed and not stored"
            );
            findings.push(Finding::info(Code::InterestSoleConsumer, seen));
        }
        _ => {}
    }
    match &facts.durable {
        FetchResult::Found(durable) => {
            check_new_durable(stream, durable, facts, findings);
            stalled(durable, stream, facts, findings);
        }
        FetchResult::Missing if plan.may_create && last > 0 => {
            let what = "no durable yet: messages published before it exists will not reach it";
            let since = format!("durable {durable} is still to be created");
            findings.push(earlier_is_gone(stream, what, &since));
        }
        FetchResult::Missing | FetchResult::Unseen(_) | FetchResult::NotAsked => {}
    }
    check_exhausted(Code::InterestExhausted, facts, findings);
    unmatched(
        Code::InterestSubjectUnwanted,
        "these messages are confirmed and not stored",
        plan,
        facts,
        findings,
    );
}

fn describe_stream(stream: &StreamInfo) -> Finding {
    let (config, state) = (&stream.config, &stream.state);
    let (first, last, stored, bytes) =
        (state.first_seq, state.last_seq, state.messages, state.bytes);
    let is_new = last == 0 || last < first;
    let span = if is_new { 0 } else { last - first + 1 };
    let mut fills = Vec::new();
    for (what, limit, stored) in stream.fills() {
        fills.extend(limit.map(|limit| format!("{} % of {what}", percent(stored, limit))));
    }
    let full = if fills.is_empty() {
        String::new()
    } else {
        format!(", using {}", fills.join(" and "))
    };
    let (name, retention, limits, replicas) = (
        &config.name,
        &config.retention,
        limits(config),
        config.num_replicas,
    );
    let (deleted, consumers) = (
        span.saturating_sub(stored),
        counted(state.consumer_count, "consumer"),
    );
    let stored = counted(stored, "message");
    let contents = if is_new {
        format!("{stored} stored")
    } else {
        format!(
            "{stored} ({bytes} bytes) stored of {span} from sequence {first} to {last}, \
             {deleted} deleted between them"
        )
    };
    let seen = format!(
        "stream {name}: {retention} retention, {limits}, replicas {replicas}{full}; {contents}; \
         {consumers}"
    );
    Finding::info(Code::StreamState, seen)
}

fn check_new_durable(
    stream: &StreamInfo,
    durable: &ConsumerInfo,
    facts: &Facts,
    findings: &mut Vec<Finding>,
) {
    let age = facts.now.saturating_sub(nanoseconds(&durable.created));
    let is_new = facts.created_now || age <= NEW_DURABLE_NANOS;
    let delivered_or_pending = durable
        .delivered
        .consumer_seq
        .saturating_add(durable.num_pending);
    let has_missed = stream.state.last_seq > 0
        && (delivered_or_pending < stream.state.last_seq || !durable.config.filters().is_empty());
    if is_new && has_missed {
        let what = if facts.created_now {
            "new durable: earlier messages will not reach it"
        } else {
            "recently created durable: earlier messages did not reach it"
        };
        let since = format!(
            "durable {} was created at {}",
            durable.name, durable.created
        );
        findings.push(earlier_is_gone(stream, what, &since));
    }
}

fn earlier_is_gone(stream: &StreamInfo, what: &str, since: &str) -> Finding {
    let (name, last) = (&stream.config.name, stream.state.last_seq);
    let seen = format!("interest retention, {what} (stream {name} is at sequence {last}, {since})");
    let remedy = "if the destination needs the earlier messages, publish them again";
    Finding::warning(Code::InterestNewDurable, seen, remedy)
}

/// Work queues: messages that stay on the stream and are never delivered.
pub(super) fn work_queue(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    overlap(plan, facts, findings);
    if stream.config.retention != "workqueue" {
        return;
    }
    unmatched(
        Code::WorkQueueSubjectUnwanted,
        "these messages are never deleted and count against the stream's limits",
        plan,
        facts,
        findings,
    );
    if let Some(max_deliver) = facts
        .configuration()
        .map(|config| config.max_deliver)
        .filter(|max_deliver| *max_deliver > 0)
    {
        let Plan {
            stream, durable, ..
        } = plan;
        let seen = format!(
            "stream {stream} is a work queue and durable {durable} has max_deliver = {max_deliver}: a message that exceeds it stays on \
             the stream, and no consumer gets it"
        );
        let remedy = "set max_deliver to -1: jetsink limits the attempts itself, and dead-letters such messages";
        findings.push(Finding::warning(Code::WorkQueueMaxDeliver, seen, remedy));
    }
    check_exhausted(Code::WorkQueueExhausted, facts, findings);
}

/// The finding for messages that are stored and will not be delivered again.
fn check_exhausted(code: Code, facts: &Facts, findings: &mut Vec<Finding>) {
    let (
        Some(stream),
        Exhausted {
            count,
            sequences,
            in_hand,
        },
    ) = (facts.stream.found(), &facts.exhausted)
    else {
        return;
    };
    if *count == 0 {
        return;
    }
    let named: Vec<_> = sequences.iter().map(u64::to_string).collect();
    let (name, named) = (&stream.config.name, named.join(", "));
    let others = if *in_hand > 0 {
        format!(" ({in_hand} of those sequences are only in flight)")
    } else {
        String::new()
    };
    let seen = format!(
        "{count} messages of stream {name} exceeded max_deliver or were skipped, and stay there: sequences {named}{others}"
    );
    let remedy =
        "read them (nats stream get), then delete them (nats stream rmm) or publish them again";
    findings.push(Finding::warning(code, seen, remedy));
}

/// The server refuses a new consumer whose filters overlap with those of another one.
pub(super) fn overlap(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let (Some(stream), Some(consumers)) = (facts.stream.found(), facts.consumers.found()) else {
        return;
    };
    if stream.config.retention != "workqueue" {
        return;
    }
    let ours = facts.filters(plan);
    let others = consumers.iter().filter(|other| other.name != plan.durable);
    findings.extend(others.filter_map(|other| {
        let theirs = other.config.filters();
        overlap_on_work_queue(&plan.stream, (&plan.durable, &ours), (&other.name, &theirs))
    }));
}

/// What to do if two durables of a work queue want the same messages.
pub const OVERLAP_REMEDY: &str = "give them filters that have no subject in common, or \
    share one durable. For several destinations use a stream with interest retention; a work queue \
    cannot be changed into one, but the nats sink can copy it into one";

/// The refusal for two consumers of a work queue, each a name and its filters, if these overlap.
pub fn overlap_on_work_queue(
    stream: &str,
    (durable, ours): (&str, &[String]),
    (name, theirs): (&str, &[String]),
) -> Option<Finding> {
    let all = [">".to_owned()];
    let [ours, theirs] =
        [ours, theirs].map(|filters| if filters.is_empty() { &all } else { filters });
    let is_shared = |filter: &&String| theirs.iter().any(|other| overlaps(filter, other));
    let (filter, theirs) = (ours.iter().find(is_shared)?, theirs.join(", "));
    let seen = format!(
        "filter {filter} of durable {durable} overlaps with {theirs} of consumer {name} on work-queue stream {stream}: the \
         server allows one reader of each subject"
    );
    Some(Finding::refusal(
        Code::WorkQueueOverlap,
        seen,
        OVERLAP_REMEDY,
    ))
}

/// Subjects that no consumer filters.
fn unmatched(code: Code, what: &str, plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    // The filters of partitions match renamed subjects. `partitions.rs` checks what they leave out.
    if plan.partition.is_some() {
        return;
    }
    let (Some(stream), Some(consumers)) = (facts.stream.found(), facts.consumers.found()) else {
        return;
    };
    let mut configs: Vec<&ConsumerConfig> =
        consumers.iter().map(|consumer| &consumer.config).collect();
    if facts.durable == FetchResult::Missing {
        configs.extend(&facts.wanted);
    }
    if configs.is_empty() || configs.iter().any(|config| config.filters().is_empty()) {
        return;
    }
    let filters: Vec<_> = configs.iter().flat_map(|config| config.filters()).collect();
    let (name, named) = (&plan.stream, filters.join(", "));
    let remedy =
        "add a consumer or a filter for the subject, or remove the subject from the stream";
    if let Some((sequence, subject)) = oldest_unmatched(facts, &filters) {
        let seen = format!(
            "no consumer of stream {name} has a filter for {subject}, the subject of its oldest message {sequence}: {what}"
        );
        findings.push(Finding::warning(code, seen, remedy));
        return;
    }
    for subject in stream
        .config
        .subjects
        .iter()
        .filter(|subject| !covered(subject, &filters))
    {
        let seen = format!(
            "the consumers of stream {name} do not cover all of {subject} (filters: {named}): {what}"
        );
        let keeps_schedules =
            stream.config.allow_msg_schedules && stream.config.retention == "workqueue";
        findings.push(if keeps_schedules || is_split_up(subject, &filters) {
            // These may be intended: schedules stay on the stream, and docs/guides/scaling.md divides a stream among several
            // durables.
            Finding::info(
                code,
                format!("{seen}; this matters only if a message matches none of the filters"),
            )
        } else {
            Finding::warning(code, seen, remedy)
        });
    }
}

/// The oldest message of a work queue, if no consumer filters it.
fn oldest_unmatched<'a>(facts: &'a Facts, filters: &[String]) -> Option<(u64, &'a str)> {
    let (sequence, subject) = facts.oldest.as_ref()?;
    let mut patterns = filters
        .iter()
        .filter_map(|filter| SubjectPattern::parse(filter).ok());
    (!patterns.any(|pattern| pattern.matches(subject))).then_some((*sequence, subject))
}

/// Whether several filters together may cover the subject.
fn is_split_up(subject: &str, filters: &[String]) -> bool {
    let whole = [subject.to_owned()];
    let parts: Vec<_> = filters
        .iter()
        .filter(|filter| covered(filter, &whole))
        .collect();
    let is_disjoint = |(index, part): (usize, &&String)| {
        !parts
            .iter()
            .skip(index + 1)
            .any(|other| overlaps(part, other))
    };
    parts.len() > 1 && parts.iter().enumerate().all(is_disjoint)
}

/// Schedules (servers since 2.12): while a message with a `Nats-Schedule` header is stored, the server publishes other messages
/// for it. Where the stream deletes acknowledged messages, a consumer that receives schedules ends them.
pub(super) fn schedules(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts
        .stream
        .found()
        .filter(|stream| stream.config.removes_schedules())
    else {
        return;
    };
    let filters = facts.filters(plan);
    let which = match &facts.schedule {
        Some((sequence, subject)) => {
            format!(
                "durable {} receives {subject}, and message {sequence} on that subject is a schedule",
                plan.durable
            )
        }
        // The subjects of future schedules are not known. If the filters leave a subject out, schedules are assumed to go there.
        None if covers_all(stream, &filters) => {
            format!(
                "durable {} receives every subject, including those that may carry schedules",
                plan.durable
            )
        }
        None => return,
    };
    findings.push(removed_schedule(&plan.stream, &which));
}

fn covers_all(stream: &StreamInfo, filters: &[String]) -> bool {
    filters.is_empty()
        || stream
            .config
            .subjects
            .iter()
            .all(|subject| covered(subject, filters))
}

/// The finding for a schedule that an acknowledgement would delete.
#[must_use]
pub fn removed_schedule(stream: &str, which: &str) -> Finding {
    let seen = format!(
        "{which}; stream {stream} deletes acknowledged messages, and a deleted schedule never fires"
    );
    let remedy = "set consumer.filter_subjects to the subjects of ordinary messages, without those of schedules";
    Finding::refusal(Code::ScheduleRemoved, seen, remedy)
}
