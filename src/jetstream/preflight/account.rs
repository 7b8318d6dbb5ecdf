//! The account: whether it has JetStream, and how full its limits are.

use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult, NEARLY_FULL_PERCENT, NoJetStream, percent};
use super::plan::Plan;
use crate::api::AccountInfo;

/// What to do when JetStream is off.
pub const NO_JETSTREAM_REMEDY: &str =
    "enable JetStream on the server and for the account, or use the credentials of another account";

/// Whether JetStream is off or does not respond. Then nothing else is known.
pub(super) fn is_without_jetstream(
    plan: &Plan,
    facts: &Facts,
    findings: &mut Vec<Finding>,
) -> bool {
    findings.push(match &facts.without_jetstream {
        None => return false,
        Some(NoJetStream::Off(why)) => Finding::refusal(
            Code::JetStreamOff,
            format!("JetStream is not enabled for this user at {}: {why}", plan.api),
            NO_JETSTREAM_REMEDY,
        ),
        Some(NoJetStream::Silent(why)) => Finding::refusal(
            Code::JetStreamSilent,
            format!("JetStream does not respond at {}: {why}", plan.api),
            "start its servers, enable JetStream there, or correct nats.domain or nats.api_prefix; the daemon waits for JetStream",
        ),
    });
    true
}

/// The finding for an API that sends only one response to each request.
#[must_use]
pub fn answered_once() -> Finding {
    Finding::refusal(
        Code::AnsweredOnce,
        "each pull returns only one message, because the imported JetStream API allows only one response per request",
        "set response: Stream on the export in the other account; the default is Singleton",
    )
}

pub(super) fn assess(facts: &Facts, findings: &mut Vec<Finding>) {
    if facts.answers_once {
        findings.push(answered_once());
    }
    let account = match &facts.account {
        FetchResult::Found(account) => account,
        FetchResult::Unseen(why) => {
            let seen = format!("jetsink cannot read the account's usage and limits: {why}");
            findings.push(Finding::info(Code::AccountState, seen));
            return;
        }
        FetchResult::Missing | FetchResult::NotAsked => return,
    };
    let mut used = Vec::new();
    for (tier, usage) in &account.tiers {
        fills(tier, usage, &mut used, findings);
    }
    fills("", account, &mut used, findings);
    if !used.is_empty() {
        findings.push(Finding::info(
            Code::AccountState,
            format!("the account uses {}", used.join(", ")),
        ));
    }
}

fn fills(tier: &str, usage: &AccountInfo, used: &mut Vec<String>, findings: &mut Vec<Finding>) {
    let of_tier = if tier.is_empty() {
        String::new()
    } else {
        format!(" of tier {tier}")
    };
    for (name, limit, count, when_full) in usage.fills(tier) {
        let Some(limit) = limit else { continue };
        let filled = percent(count, limit);
        used.push(format!("{filled} % of {name}{of_tier}"));
        if filled >= NEARLY_FULL_PERCENT {
            let seen = format!(
                "the account uses {filled} % of {name}{of_tier} ({count} of {limit}): when it is full, {when_full}"
            );
            let remedy = "raise the account's limit, or delete unused data, streams or consumers; raising a stream's limit does \
                not help";
            findings.push(Finding::warning(Code::AccountNearlyFull, seen, remedy));
        }
    }
}
