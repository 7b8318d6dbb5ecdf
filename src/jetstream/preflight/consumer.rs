//! The durable: its limits, and where it does not fit the configuration.

use std::time::Duration;

use jetsink_base::subject::without_partition;
use jetsink_diagnostics::{Code, Finding};

use super::creation::{IMPOSED_REMEDY, vanished_durable, waiting_work_queue};
use super::facts::{Facts, FetchResult, Outcome};
use super::plan::{DestinationHistory, Plan, overlaps, time};
use super::versions::may_drop_large_redeliveries;
use crate::api::{ConsumerConfig, ConsumerInfo, StreamInfo, limit};

/// The ack wait should be longer than this, so that a lost connection can return before the server delivers everything again.
const SHORT_ACK_WAIT: Duration = Duration::from_secs(1);
/// Below this ack wait, the server redelivers a message before jetsink can extend the wait.
const UNUSABLE_ACK_WAIT: Duration = Duration::from_millis(100);
/// Bytes for the subject and the reply subject of a delivery.
const OVERHEAD: usize = 1024;
/// A smaller `max_bytes` leaves no room for a body.
const MIN_PULL_BYTES: u64 = 256;
/// Open pulls of this daemon, and the next one.
const MIN_WAITING_PULLS: u64 = 4;

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Plan {
        stream,
        durable: name,
        batch_bytes,
        ..
    } = plan;
    let largest = facts.server.max_payload + OVERHEAD;
    if *batch_bytes < largest && !plan.defaulted.batch_bytes {
        let consequence = if may_drop_large_redeliveries(
            &facts.server.version,
            facts.stream.found(),
        ) {
            "servers before 2.10.16 do not redeliver a message that exceeds a pull, so jetsink sizes its pulls and its \
             memory for the largest message"
        } else {
            "a message that exceeds a batch is pulled alone"
        };
        let seen = format!(
            "delivery.batch_bytes is {batch_bytes} bytes, and the server's max_payload allows messages of {largest}; {consequence}"
        );
        findings.push(Finding::info(Code::BatchBytesTooSmall, seen));
    }
    for difference in &facts.differences {
        let seen = format!("durable {name} differs from the configuration: {difference}");
        let remedy =
            "change the file or the durable; jetsink consumer plan shows what would change";
        findings.push(Finding::refusal(Code::DurableDiffers, seen, remedy));
    }
    for change in &facts.planned {
        let seen = format!("durable {name} will be changed at start: {change}");
        findings.push(Finding::info(Code::DurableToBeChanged, seen));
    }
    match &facts.durable {
        FetchResult::Found(durable) => {
            findings.push(describe_durable(durable));
            check_delivery_blocked(durable, findings);
            check_config(
                plan,
                facts.wanted.as_ref().unwrap_or(&durable.config),
                facts,
                findings,
            );
        }
        FetchResult::Missing if plan.may_create && has_lost_its_position(&plan.past, facts) => {
            findings.push(vanished_durable(stream, name));
        }
        FetchResult::Missing if plan.first_run_only && may_repeat(plan, facts) => {
            let seen = format!(
                "durable {name} does not exist; a new one would deliver every message that stream {stream} holds, and the sink \
                 may already have some of them"
            );
            let remedy = "correct consumer.durable. If you want a new durable, set consumer.mode = \"create_if_missing\" or a \
                consumer.deliver_policy";
            findings.push(Finding::refusal(Code::DurableMissing, seen, remedy));
        }
        FetchResult::Missing if plan.may_create => {
            let guarded = facts.stream.found().filter(|_| plan.defaulted.mode);
            if let Some(refusal) = guarded.and_then(|stream| waiting_work_queue(stream, name)) {
                return findings.push(refusal);
            }
            let seen = format!("durable {name} does not exist and will be created at start");
            findings.push(Finding::info(Code::DurableToBeCreated, seen));
            match &facts.wanted {
                Some(wanted) => check_config(plan, wanted, facts, findings),
                None => check_filters(&plan.filters, plan, facts, findings),
            }
        }
        FetchResult::Missing => findings.push(Finding::refusal(
            Code::DurableMissing,
            format!("durable {name} of stream {stream} does not exist"),
            "create it (jetsink consumer apply), or set consumer.mode = \"create_if_missing\"",
        )),
        FetchResult::Unseen(why) => {
            let denied = facts
                .trials
                .iter()
                .any(|trial| trial.outcome == Outcome::Denied);
            let seen = format!("durable {name} cannot be read: {why}");
            let remedy = if denied {
                "grant the denied permissions; jetsink permissions prints them"
            } else {
                "check that the server is running and has JetStream enabled"
            };
            findings.push(Finding::warning(Code::NotSeen, seen, remedy));
        }
        FetchResult::NotAsked => {}
    }
}

/// Whether the sink has records of an earlier durable of this stream.
fn has_lost_its_position(past: &DestinationHistory, facts: &Facts) -> bool {
    let DestinationHistory::FedBy { stream_created } = past else {
        return false;
    };
    let stream = facts
        .stream
        .found()
        .filter(|stream| stream.config.retention == "limits");
    stream.is_some_and(|stream| stream.is_same_as(*stream_created))
}

/// Whether a new durable may deliver messages again that the sink already has.
fn may_repeat(plan: &Plan, facts: &Facts) -> bool {
    let keeps =
        |stream: &StreamInfo| stream.config.keeps_what_is_settled() && stream.state.messages > 0;
    plan.past != DestinationHistory::New && facts.stream.found().is_none_or(keeps)
}

/// The configuration of the durable, present or planned.
fn check_config(plan: &Plan, config: &ConsumerConfig, facts: &Facts, findings: &mut Vec<Finding>) {
    check_ack_wait(plan, config, findings);
    check_max_ack_pending(plan, config, findings);
    check_max_deliver(plan, config, facts, findings);
    check_pulls(plan, config, max_message_bytes(facts), findings);
    check_other_settings(config, facts, findings);
    check_filters(&config.filters(), plan, facts, findings);
}

/// The largest message that the stream accepts, with its subjects.
fn max_message_bytes(facts: &Facts) -> usize {
    let limit = facts
        .stream
        .found()
        .and_then(|stream| limit(stream.config.max_msg_size));
    let limit = limit
        .and_then(|limit| usize::try_from(limit).ok())
        .unwrap_or(usize::MAX);
    facts.server.max_payload.min(limit).saturating_add(OVERHEAD)
}

fn describe_durable(durable: &ConsumerInfo) -> Finding {
    let ConsumerInfo {
        name,
        config,
        num_pending,
        num_ack_pending,
        num_redelivered,
        num_waiting,
        ..
    } = durable;
    let ConsumerConfig {
        max_deliver,
        max_ack_pending,
        ..
    } = config;
    let (wait, floor) = (time(config.shortest_wait()), durable.ack_floor.stream_seq);
    let delivered = durable.delivered.stream_seq;
    let seen = format!(
        "durable {name}: ack wait {wait}, max_deliver {max_deliver}, max_ack_pending {max_ack_pending}; {num_pending} pending, \
         {num_ack_pending} not settled, {num_redelivered} of them redelivered, ack floor {floor}, delivered up to {delivered}, \
         {num_waiting} pulls waiting"
    );
    Finding::info(Code::DurableState, seen)
}

fn check_ack_wait(plan: &Plan, config: &ConsumerConfig, findings: &mut Vec<Finding>) {
    if !config.backoff.is_empty() {
        let steps: Vec<_> = config
            .backoff
            .iter()
            .copied()
            .map(Duration::from_nanos)
            .collect();
        findings.push(Finding::warning(
            Code::BackoffReplacesAckWait,
            format!("the durable's backoff {steps:?} replaces its ack wait"),
            "remove the backoff: jetsink has its own retry delays, and a short step makes it send in-progress more often",
        ));
    }
    let ack_wait = Duration::from_nanos(config.shortest_wait());
    let Plan {
        write_timeout,
        batches,
        ..
    } = plan;
    let max_batch_time = *write_timeout + plan.linger;
    let remedy = "set delivery.in_progress = true, or raise the ack wait";
    // Only the first problem is reported. A negative ack wait is parsed as 0.
    if config.ack_wait == 0 && config.backoff.is_empty() && config.ack_policy == "explicit" {
        let seen =
            "the durable's ack wait is negative: the server delivers every message again at once";
        let remedy = "set a positive ack wait: nats consumer edit --wait 30s";
        findings.push(Finding::refusal(Code::AckWaitTooShort, seen, remedy));
    } else if !plan.in_progress && *write_timeout >= ack_wait {
        let seen = format!(
            "delivery.write_timeout is {write_timeout:?} and the durable's ack wait {ack_wait:?}: without delivery.in_progress a \
             write can take longer, and the server would deliver its messages again"
        );
        findings.push(Finding::refusal(Code::AckWaitTooShort, seen, remedy));
    } else if ack_wait < UNUSABLE_ACK_WAIT {
        let seen = format!(
            "the durable's ack wait is {ack_wait:?}: the server would redeliver each message before jetsink has stored it"
        );
        let remedy = "raise it with nats consumer edit --wait 30s, or with ackWait: 30s in the Consumer resource of NACK, \
                      whose default is 1ns";
        findings.push(Finding::refusal(Code::AckWaitUnusable, seen, remedy));
    } else if !plan.in_progress
        && max_batch_time * u32::try_from(*batches).unwrap_or(u32::MAX) >= ack_wait
    {
        let seen = format!(
            "{batches} batches can queue behind each other for up to {max_batch_time:?} each, but the durable's ack wait is \
             {ack_wait:?} and delivery.in_progress is off, so the server can redeliver their messages"
        );
        findings.push(Finding::warning(Code::AckWaitTooShort, seen, remedy));
    } else if ack_wait < SHORT_ACK_WAIT {
        let seen = format!(
            "the durable's ack wait is {ack_wait:?}: even a brief disconnect makes the server redeliver all unsettled messages"
        );
        let remedy = "raise the ack wait to several seconds; jetsink extends it during slow writes";
        findings.push(Finding::warning(Code::AckWaitTooShort, seen, remedy));
    }
}

fn check_max_ack_pending(plan: &Plan, config: &ConsumerConfig, findings: &mut Vec<Finding>) {
    let Some(limit) = limit(config.max_ack_pending) else {
        return;
    };
    let Plan {
        batches,
        batch_size,
        ..
    } = plan;
    let count = |messages: usize| u64::try_from(messages).unwrap_or(u64::MAX);
    let (needed, parked) = (
        count(plan.in_hand),
        count(plan.max_parked).min(limit.div_ceil(2)),
    );
    if limit < needed.saturating_add(parked) {
        let seen = format!(
            "max_ack_pending is {limit}, but {batches} batches of {batch_size} need {needed}, plus {parked} for rejected \
             messages that wait for their dead letters: jetsink uses fewer or smaller batches, which can lower the throughput"
        );
        let enough = needed.saturating_add(count(plan.max_parked));
        let remedy = format!("raise max_ack_pending to {enough} or lower delivery.batch_size");
        // The runner keeps the size of the batches as long as two of them fit.
        let only_fewer = count(*batch_size).saturating_mul(2).saturating_add(parked) <= limit;
        let is_default =
            plan.defaulted.batch_size || (plan.defaulted.max_in_flight_batches && only_fewer);
        findings.push(lowered(
            is_default,
            Finding::warning(Code::MaxAckPendingTooSmall, seen, remedy),
        ));
    }
}

/// The finding for a setting that jetsink lowers to a limit of the durable. A default that gives way is no reason to warn.
fn lowered(is_default: bool, warning: Finding) -> Finding {
    if is_default {
        Finding::info(warning.code, warning.text())
    } else {
        warning
    }
}

/// Why the durable delivers nothing now.
fn check_delivery_blocked(durable: &ConsumerInfo, findings: &mut Vec<Finding>) {
    let ConsumerInfo {
        name,
        num_ack_pending,
        num_pending,
        ..
    } = durable;
    if let Some(limit) =
        limit(durable.config.max_ack_pending).filter(|limit| num_ack_pending >= limit)
    {
        findings.push(Finding::warning(
            Code::AckPendingAtLimit,
            format!("{num_ack_pending} deliveries are not settled, and max_ack_pending is {limit}: nothing new is delivered"),
            "find the client that does not settle them; the server redelivers them after the ack wait",
        ));
    }
    if durable.paused {
        let seen = format!("durable {name} is paused: nothing is delivered, {num_pending} pending");
        findings.push(Finding::warning(
            Code::DurablePaused,
            seen,
            "resume it (nats consumer resume)",
        ));
    }
}

fn check_max_deliver(
    plan: &Plan,
    config: &ConsumerConfig,
    facts: &Facts,
    findings: &mut Vec<Finding>,
) {
    let Some(max_deliver) = u64::try_from(config.max_deliver)
        .ok()
        .filter(|maximum| *maximum > 0)
    else {
        return;
    };
    let Plan {
        stream,
        durable,
        max_attempts,
        crash_limit,
        ..
    } = plan;
    let jetsink_limit = max_attempts.max(crash_limit);
    if max_deliver <= *jetsink_limit {
        let seen = format!(
            "max_deliver is {max_deliver}, but should exceed both delivery.crash_limit {crash_limit} and delivery.max_attempts \
             {max_attempts}: the server may give up on a message before jetsink dead-letters it"
        );
        let remedy = format!("set max_deliver to -1, or above {jetsink_limit}");
        findings.push(Finding::warning(Code::MaxDeliverTooSmall, seen, remedy));
    }
    let unwatched = match &facts.advisory_streams {
        FetchResult::Found(streams) => streams.is_empty(),
        FetchResult::Missing => true,
        FetchResult::Unseen(_) | FetchResult::NotAsked => false,
    };
    if unwatched {
        let seen = format!(
            "the durable has max_deliver = {max_deliver}, and no stream captures \
             $JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.{stream}.{durable}: when the server gives up on a message, jetsink does \
             not notice and publishes no dead letter"
        );
        let remedy =
            "set max_deliver to -1, or run jetsink dlq init to create a stream for that subject";
        findings.push(Finding::warning(Code::MaxDeliverUnwatched, seen, remedy));
    }
}

fn check_pulls(plan: &Plan, config: &ConsumerConfig, largest: usize, findings: &mut Vec<Finding>) {
    let ConsumerConfig {
        max_bytes,
        max_batch,
        max_waiting,
        ..
    } = config;
    let Plan {
        pull_messages,
        expires,
        ..
    } = plan;
    let is_below = |limit: &u64, wanted: usize| {
        *limit > 0 && usize::try_from(*limit).is_ok_and(|limit| limit < wanted)
    };
    if (1..MIN_PULL_BYTES).contains(max_bytes) {
        let seen = format!(
            "the durable limits a pull to {max_bytes} bytes, including subjects and headers: almost every message would be \
             dead-lettered as message_too_large"
        );
        let remedy = format!("raise its max_bytes to {largest}, or remove that limit");
        findings.push(Finding::refusal(Code::PullLimit, seen, remedy));
    }
    let warning = |seen: String, remedy: &str| Finding::warning(Code::PullLimit, seen, remedy);
    if is_below(max_bytes, largest) {
        let seen = format!(
            "the durable limits a pull to {max_bytes} bytes, but the stream accepts messages of up to {largest} bytes, including \
             subjects and headers: larger messages are dead-lettered as message_too_large"
        );
        let remedy = "or remove that limit, or set the stream's max_msg_size below it";
        findings.push(warning(
            seen,
            &format!("raise its max_bytes to {largest} {remedy}"),
        ));
    }
    if is_below(max_batch, *pull_messages) {
        let seen = format!(
            "the durable limits a pull to {max_batch} messages, but jetsink would ask for {pull_messages}: jetsink uses smaller \
             pulls"
        );
        let remedy = "raise its max_batch or lower delivery.batch_size";
        findings.push(lowered(plan.defaulted.batch_size, warning(seen, remedy)));
    }
    if (1..MIN_WAITING_PULLS).contains(max_waiting) {
        let seen = format!(
            "max_waiting of the durable is {max_waiting}: the server may refuse further open pulls of this daemon or of other \
             daemons"
        );
        let remedy = "create a new durable with a higher max_waiting, because NATS cannot change \
            that limit";
        findings.push(warning(seen, remedy));
    }
    if config.max_expires > 0 && Duration::from_nanos(config.max_expires) < *expires {
        let maximum = time(config.max_expires);
        let seen = format!(
            "the durable lets a pull stay open for {maximum}, but consumer.expires is {expires:?}: jetsink uses shorter pulls"
        );
        let remedy = "raise its max_expires or lower consumer.expires";
        findings.push(lowered(plan.defaulted.expires, warning(seen, remedy)));
    }
}

fn check_other_settings(config: &ConsumerConfig, facts: &Facts, findings: &mut Vec<Finding>) {
    if config.replays_at_its_pace() {
        findings.push(Finding::warning(
            Code::ReplayOriginal,
            "the durable has replay_policy original: it delivers stored messages as slowly as they were published",
            "create another durable with replay_policy instant; the policy of an existing durable cannot be changed",
        ));
    }
    if config.mem_storage
        && facts
            .stream
            .found()
            .is_some_and(|stream| stream.config.storage != "memory")
    {
        findings.push(Finding::warning(
            Code::DurableVolatile,
            "the durable keeps its position in memory: when its servers restart, the durable is gone, and a new one starts from \
             the beginning",
            "create another durable with consumer.storage = \"file\"",
        ));
    }
    if config.headers_only && facts.differences.is_empty() {
        let seen = "the durable delivers no payloads (headers_only), as configured: records have no payload";
        findings.push(Finding::info(Code::HeadersOnly, seen));
    }
    let limits = facts
        .stream
        .found()
        .map(|stream| &stream.config.consumer_limits);
    let is_imposed = limits.is_some_and(|limits| limits.inactive_threshold > 0);
    if let Some(threshold) = limit(config.inactive_threshold).map(time) {
        let seen = format!(
            "the durable has an inactive threshold of {threshold}: the server deletes the durable when no client pulls for that \
             long"
        );
        let usual = "run jetsink consumer apply, which removes the inactive threshold";
        let remedy = if is_imposed { IMPOSED_REMEDY } else { usual };
        findings.push(Finding::warning(Code::InactiveThreshold, seen, remedy));
    }
}

/// Filters that match no subject of the stream, or no stored message. Such a durable can wait for ever without a delivery.
fn check_filters(filters: &[String], plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    let (name, subjects, messages) = (&plan.stream, &stream.config.subjects, stream.state.messages);
    for filter in filters {
        let filter = &without_partition(filter.clone(), plan.partition);
        if !subjects.is_empty() && !subjects.iter().any(|subject| overlaps(subject, filter)) {
            let subjects = subjects.join(", ");
            let seen =
                format!("filter {filter} is outside the subjects of stream {name} ({subjects})");
            let remedy = "correct the filter or the stream's subjects";
            findings.push(Finding::warning(Code::FilterOutsideStream, seen, remedy));
        } else if facts.unmatched.contains(filter) && plan.partition.is_none() {
            let seen = format!(
                "filter {filter} matches none of the {messages} messages that stream {name} holds"
            );
            let remedy = "correct the filter, unless its first message is not published yet";
            findings.push(Finding::warning(Code::FilterUnmatched, seen, remedy));
        }
    }
}
