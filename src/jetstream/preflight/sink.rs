//! Whether the sink still recognizes a message that is delivered again.

use std::time::Duration;

use super::facts::Facts;
use super::finding::{Code, Finding};
use super::plan::Plan;

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let (Some(memory), Some(durable)) = (plan.sink_memory, facts.configuration()) else {
        return;
    };
    let ack_wait = Duration::from_nanos(durable.longest_wait());
    let wanted = ack_wait + plan.write_timeout + plan.longest_retry;
    if memory < wanted {
        let seen = format!(
            "the destination recognizes a repeated message for {memory:?}, and a message can come again after {wanted:?} (ack wait \
             {ack_wait:?}, delivery.write_timeout {:?}, delivery.retry.max {:?}): it would be stored twice",
            plan.write_timeout, plan.longest_retry
        );
        let remedy = format!(
            "raise the duplicate window of the sink's stream to {:?} or more",
            wanted * 2
        );
        findings.push(Finding::warning(Code::SinkForgetsSoon, seen, remedy));
    }
}
