//! Finds what is wrong with a stream, its durable and the dead-letter stream. Pure: it does not talk to the server.
//!
//! `nats` reads the [`Facts`] from the server. `jetsink check --connect` shows the findings, and the daemon logs them at its
//! start. `diagnostics/code.rs` explains every code.

mod access;
mod account;
mod ack_all;
mod consumer;
mod creation;
mod dead_letters;
mod eviction;
mod facts;
mod only_copy;
mod partitions;
mod permissions;
mod plan;
mod position;
mod retention;
mod sink;
mod stalled;
mod stream;
mod target;
mod versions;
mod watcher;

#[cfg(test)]
mod tests;

use jetsink_diagnostics as diagnostics;

pub use access::{Access, Operation, Resource};
pub use account::{NO_JETSTREAM_REMEDY, answered_once};
pub use ack_all::{ack_all_needs_own_api, ack_all_refused, judge_ack_all};
pub use creation::{IMPOSED_REMEDY, imposed_threshold, namesake, vanished_durable};
pub use creation::{refused_dry_run, waiting_work_queue};
pub use dead_letters::{
    LettersStream, captured_elsewhere, judge_dead_letter_stream, limits as limits_in_words,
    loses_messages, may_forget, missing as missing_dead_letter_stream,
};
pub use dead_letters::{enlarge_command, resize_command};
pub use eviction::{Footprint, Headroom};
pub use facts::{
    DeadLetterFacts, Exhausted, Facts, FetchResult, NoJetStream, Outcome, ServerFacts, Trial,
    percent,
};
pub use only_copy::assess as judge_left_out;
pub use only_copy::{assess_redacted, assess_skips};
pub use partitions::{Outside, describe as describe_partitions, wrong_transform};
pub use permissions::{Direction, For, Permission, block, needed};
pub(crate) use plan::covered;
pub use plan::{DestinationHistory, LeftOut, LetterPlan, Plan};
pub use position::{is_ahead, new_destination, refill_advice};
pub use retention::removed_schedule;
pub use retention::{OVERLAP_REMEDY, overlap_on_work_queue};
pub use target::{forgets, refuses};
pub use versions::may_drop_large_redeliveries;
pub use watcher::{never_exhausts, unwatchable};

/// Why the server would refuse the durable that is to be created or changed.
#[must_use]
pub fn refused_by_server(plan: &Plan, facts: &Facts) -> Vec<diagnostics::Finding> {
    let mut findings = Vec::new();
    creation::assess(plan, facts, &mut findings);
    retention::overlap(plan, facts, &mut findings);
    findings
}

/// All findings, the worst first.
#[must_use]
pub fn inspect(plan: &Plan, facts: &Facts) -> Vec<diagnostics::Finding> {
    let mut findings = Vec::new();
    permissions::assess(facts, &mut findings);
    if account::is_without_jetstream(plan, facts, &mut findings) {
        // This explains all other requests that failed.
        return findings;
    }
    account::assess(facts, &mut findings);
    if plan.watches {
        versions::assess(facts, &mut findings);
        dead_letters::assess(plan, facts, &mut findings);
        watcher::assess(plan, facts, &mut findings);
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        return findings;
    }
    stream::origin(plan, facts, &mut findings);
    partitions::assess(plan, facts, &mut findings);
    retention::assess(plan, facts, &mut findings);
    retention::work_queue(plan, facts, &mut findings);
    retention::schedules(plan, facts, &mut findings);
    stream::limits(plan, facts, &mut findings);
    creation::assess(plan, facts, &mut findings);
    consumer::assess(plan, facts, &mut findings);
    position::assess(plan, facts, &mut findings);
    ack_all::assess(plan, facts, &mut findings);
    sink::assess(plan, facts, &mut findings);
    versions::assess(facts, &mut findings);
    dead_letters::advisories(plan, facts, &mut findings);
    dead_letters::assess(plan, facts, &mut findings);
    if plan.skips
        && let Some(keeps) = only_copy::keeps_settled(facts)
    {
        findings.extend(assess_skips(&plan.stream, keeps));
    }
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    findings
}
