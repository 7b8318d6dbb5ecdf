//! What `consumer.ack_policy = "all"` needs of the server, the stream and the durable
//! (docs/guides/consumers.md#less-work-for-the-server).

use jetsink_diagnostics::{Code, Finding};

use super::facts::Facts;
use super::plan::Plan;
use crate::api::{ConsumerConfig, OWN_API, StreamConfig, version};

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    if plan.resets && plan.api != OWN_API {
        findings.push(ack_all_needs_own_api());
    } else if let (true, Some(stream), Some(durable)) =
        (plan.resets, facts.stream.found(), facts.configuration())
    {
        findings.extend(judge_ack_all(
            &facts.server.version,
            &stream.config,
            durable,
        ));
    }
}

/// The refusal, if one acknowledgement for many messages could lose messages here. `server` is the version of nats-server.
#[must_use]
pub fn judge_ack_all(
    server: &str,
    stream: &StreamConfig,
    durable: &ConsumerConfig,
) -> Option<Finding> {
    let name = &stream.name;
    let why = if version(server).is_some_and(|version| version < (2, 14, 0)) {
        format!("nats-server {server} cannot reset a durable; that needs 2.14 or later")
    } else if stream.retention == "workqueue" {
        format!("stream {name} is a work queue, which needs an acknowledgement for each message")
    } else if stream.max_msgs_per_subject > 0 || stream.allow_rollup_hdrs || stream.allow_msg_ttl {
        format!(
            "stream {name} removes single messages (max_msgs_per_subject, allow_rollup_hdrs or allow_msg_ttl). The server then \
             settles all earlier messages too, although jetsink may not have stored them yet. If the stream was changed while \
             jetsink ran, check the sink for gaps"
        )
    } else if durable.max_ack_pending <= 0 {
        "the durable allows any number of unsettled messages; set its max_ack_pending".into()
    } else {
        return None;
    };
    Some(ack_all_refused(&why))
}

/// Refuses `ack_policy = "all"` for the JetStream of another domain or account.
#[must_use]
pub fn ack_all_needs_own_api() -> Finding {
    ack_all_refused(
        "this policy needs the account's own JetStream, without nats.domain or nats.api_prefix",
    )
}

/// Refuses `ack_policy = "all"` for this reason.
#[must_use]
pub fn ack_all_refused(why: &str) -> Finding {
    let seen = format!("consumer.ack_policy = \"all\": {why}");
    Finding::refusal(
        Code::AckAllRefused,
        seen,
        "remove that cause, or create another durable with ack_policy = \"explicit\"",
    )
}
