//! Whether the server will refuse the durable that the daemon creates or changes at its start.

use jetsink_base::text::counted;
use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult};
use super::plan::{Plan, time};
use crate::api::{StreamInfo, limit};

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    if let Some(why) = &facts.cannot_make {
        let seen = format!("durable {} cannot be created: {why}", plan.durable);
        let remedy = "upgrade the server, or remove the setting";
        findings.push(Finding::refusal(Code::DurableRefused, seen, remedy));
    }
    if facts.has_namesake {
        findings.push(namesake(&plan.stream, &plan.durable));
    }
    let earlier_findings = findings.len();
    check_stream_limits(plan, facts, findings);
    // The server's words are less clear, so they only stand in for a finding of jetsink.
    if let Some(why) = facts
        .refused
        .as_ref()
        .filter(|_| facts.cannot_make.is_none() && findings.len() == earlier_findings)
    {
        findings.push(refused_dry_run(&plan.durable, why));
    }
}

/// The finding for a durable whose dry run the server has refused.
pub fn refused_dry_run(durable: &str, why: &str) -> Finding {
    let seen = format!("the server refuses durable {durable}: {why}");
    Finding::refusal(
        Code::DurableRefused,
        seen,
        "change that setting, or the server's limit if there is one",
    )
}

fn check_stream_limits(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let mut refuse = |seen: String, remedy: &str| {
        findings.push(Finding::refusal(Code::DurableRefused, seen, remedy));
    };
    let (Some(wanted), Some(stream)) = (&facts.wanted, facts.stream.found()) else {
        return;
    };
    let (name, durable, retention) = (&plan.stream, &plan.durable, &stream.config.retention);
    if facts.durable == FetchResult::Missing {
        let policy = &wanted.deliver_policy;
        if retention == "workqueue" && policy != "all" {
            let seen = format!(
                "stream {name} is a work queue, so the server refuses a durable that does not start at the first message; \
                 durable {durable} would have deliver_policy {policy}"
            );
            refuse(seen, "remove consumer.deliver_policy");
        }
        let last = stream.state.last_seq;
        if let Some(start) = wanted.opt_start_seq.filter(|start| *start > last + 1) {
            let seen = format!(
                "durable {durable} would start at sequence {start}, and the last message of stream {name} is {last}: the messages between \
                 them would never be delivered"
            );
            refuse(
                seen,
                "correct consumer.start_sequence; a stream that was created again counts from 1",
            );
        }
        let count = u64::try_from(stream.state.consumer_count).unwrap_or(u64::MAX);
        if let Some(max) = limit(stream.config.max_consumers).filter(|max| count >= *max) {
            let count = counted(count, "consumer");
            let seen = format!(
                "stream {name} has {count} and allows {max} (max_consumers): the server refuses durable {durable}"
            );
            refuse(
                seen,
                "raise max_consumers of the stream, or delete a consumer that is not needed",
            );
        }
        let threshold = stream.config.consumer_limits.inactive_threshold;
        if threshold > 0 {
            refuse(imposed_threshold(name, threshold), IMPOSED_REMEDY);
        }
    }
    let pending = wanted.max_ack_pending;
    let is_capped = plan.defaulted.max_ack_pending && facts.durable == FetchResult::Missing;
    let max = limit(stream.config.consumer_limits.max_ack_pending).filter(|_| !is_capped);
    if let Some(max) = max.filter(|max| limit(pending).is_some_and(|wanted| wanted > *max)) {
        let seen = format!(
            "stream {name} allows its consumers a max_ack_pending of {max} (consumer_limits), and durable {durable} would have \
             {pending}: the server refuses that"
        );
        refuse(
            seen,
            &format!("set consumer.max_ack_pending to {max}, or raise the stream's limit"),
        );
    }
    let (replicas, max) = (wanted.num_replicas, stream.config.num_replicas);
    if replicas > max || (retention != "limits" && replicas > 0 && replicas < max) {
        let seen = format!(
            "durable {durable} would have {replicas} replicas, and stream {name} ({retention} retention) has {max}: the server \
             refuses that"
        );
        refuse(
            seen,
            "remove consumer.replicas: the durable then gets as many as its stream",
        );
    }
}

/// The remedy for [`imposed_threshold`].
pub const IMPOSED_REMEDY: &str = "remove inactive_threshold from the stream's consumer_limits. If you accept losing the \
    position, create the durable yourself and set consumer.mode = \"bind\"";

/// The text for a stream that gives its inactive threshold to every consumer. No request can prevent that (measured with 2.15.1).
#[must_use]
pub fn imposed_threshold(stream: &str, threshold: u64) -> String {
    format!(
        "stream {stream} gives every consumer an inactive threshold of {} (consumer_limits): the server would delete the durable \
         and its position when no client pulls for that long",
        time(threshold)
    )
}

/// The finding for a durable that existed before and is missing now.
#[must_use]
pub fn vanished_durable(stream: &str, durable: &str) -> Finding {
    let seen =
        format!("durable {durable} of stream {stream} was deleted, and its position is lost");
    let remedy = "run jetsink consumer apply to create it again. To avoid repeating old messages, first set \
        consumer.deliver_policy = \"start_sequence\" and consumer.start_sequence to the message after the last settled one (the \
        log names it, if jetsink ran at that time). If the stream was recreated too, set neither: a new stream counts from 1";
    Finding::refusal(Code::DurableMissing, seen, remedy)
}

/// The finding for a missing durable without `consumer.mode`, if the stream is a work queue that holds messages.
pub fn waiting_work_queue(stream: &StreamInfo, durable: &str) -> Option<Finding> {
    let StreamInfo { config, state, .. } = stream;
    (config.retention == "workqueue" && state.messages > 0).then(|| {
        let (name, messages) = (&config.name, counted(state.messages, "message"));
        let seen = format!(
            "durable {durable} does not exist, and work queue {name} holds {messages}: a new durable would take them off the \
             stream, although they may be meant for another consumer"
        );
        let remedy = "correct consumer.durable. If you want a new durable, set consumer.mode = \"create_if_missing\"";
        Finding::refusal(Code::DurableMissing, seen, remedy)
    })
}

/// The finding for a durable with the same names in the account's own JetStream.
#[must_use]
pub fn namesake(stream: &str, durable: &str) -> Finding {
    let seen = format!(
        "the connected server also has a durable {durable} of a stream {stream}, outside nats.domain or nats.api_prefix: an \
         acknowledgement names no domain or account, so it would settle the messages of both durables"
    );
    Finding::refusal(
        Code::DurableNamesake,
        seen,
        "give one of the two durables another name",
    )
}
