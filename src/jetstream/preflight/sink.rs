//! Whether the sink still recognizes a message that is delivered again.

use std::time::Duration;

use jetsink_diagnostics::{Code, Finding};

use super::facts::Facts;
use super::plan::Plan;

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let (Some(duplicate_window), Some(durable)) = (plan.sink_memory, facts.configuration()) else {
        return;
    };
    let ack_wait = Duration::from_nanos(durable.longest_wait());
    let max_redelivery_delay = ack_wait + plan.write_timeout + plan.longest_retry;
    if duplicate_window < max_redelivery_delay {
        let seen = format!(
            "the destination recognizes a duplicate for {duplicate_window:?}, but a message can be redelivered after {max_redelivery_delay:?} (ack wait \
             {ack_wait:?}, delivery.write_timeout {:?}, delivery.retry.max {:?}): it would be stored twice",
            plan.write_timeout, plan.longest_retry
        );
        let remedy = format!(
            "raise the duplicate window of the sink's stream to {:?} or more",
            max_redelivery_delay * 2
        );
        findings.push(Finding::warning(Code::SinkForgetsSoon, seen, remedy));
    }
}
