//! Changes of the stream and its durable, and limits that are reached.

use std::time::Duration;

use jetsink_base::text::counted;
use jetsink_diagnostics::Warning;

use super::{Notice, Report, StreamSnapshot};
use crate::api::{AccountInfo, ConsumerConfig, ConsumerInfo, StreamConfig};
use crate::preflight::percent;

/// A limit is reported once at each of these percentages.
const WARNING_PERCENTAGES: [u64; 3] = [80, 90, 100];
/// Below this percentage a limit counts as eased, and is reported again later.
const RECOVERED_PERCENT: u64 = 70;
/// The first message of the stream can stay this long while later ones are settled.
const MAX_FIRST_SEQUENCE_AGE: Duration = Duration::from_secs(60);

/// A limit of the stream or of its account.
struct Fill {
    owner: String,
    name: &'static str,
    limit: u64,
    used: u64,
    percent: u64,
    /// When the limit is reached, the server refuses new messages.
    refuses: bool,
}

fn fills(latest: &StreamSnapshot) -> [Fill; 3] {
    let config = &latest.stream.config;
    let fill = |owner: &str, (name, limit, used): (_, Option<u64>, _), refuses| {
        let limit = limit.unwrap_or(0);
        Fill {
            owner: owner.to_owned(),
            name,
            limit,
            used,
            percent: percent(used, limit),
            refuses,
        }
    };
    let stream = format!("stream {}", config.name);
    // A stream that discards old messages is normally full. `preflight` reports where that is a risk.
    let [messages, bytes] = latest
        .stream
        .fills()
        .map(|usage| fill(&stream, usage, config.discard == "new"));
    let account = latest
        .account
        .as_ref()
        .map_or(("", None, 0), |account| account.fill_for(config));
    [messages, bytes, fill("the account", account, true)]
}

fn nearly_full(owner: &str, name: &str, limit: u64, used: u64) -> String {
    format!(
        "{owner} is {} % full: {used} of {name} {limit}; when it is full, the server refuses new messages",
        percent(used, limit)
    )
}

/// The used percentage of an account's file storage, and the warning if it is nearly full.
pub fn account_fill(account: &AccountInfo, num_replicas: usize) -> (u64, Option<String>) {
    let stream = StreamConfig {
        num_replicas,
        ..StreamConfig::default()
    };
    let (name, limit, used) = account.fill_for(&stream);
    let limit = limit.unwrap_or(0);
    let [threshold, ..] = WARNING_PERCENTAGES;
    let filled = percent(used, limit);
    let warning = (filled >= threshold).then(|| nearly_full("the account", name, limit, used));
    (filled, warning)
}

/// Warns of limits that are nearly reached. `reported` has the highest of the
/// [`WARNING_PERCENTAGES`] that was logged for each limit, or 0.
pub(super) fn report_limits(latest: &StreamSnapshot, reported: &mut [u64; 3], report: &mut Report) {
    let fills = fills(latest);
    report.fill = fills.each_ref().map(|fill| fill.percent);
    for (
        Fill {
            owner,
            name,
            limit,
            used,
            percent,
            refuses,
        },
        reported,
    ) in fills.into_iter().zip(reported)
    {
        let step = WARNING_PERCENTAGES
            .into_iter()
            .rev()
            .find(|step| percent >= *step)
            .unwrap_or(0);
        if refuses && percent >= RECOVERED_PERCENT && step.max(*reported) > 0 {
            let text = nearly_full(&owner, name, limit, used);
            report.warn(Warning::LimitFill, text, step > *reported);
            *reported = step.max(*reported);
        } else if *reported > 0 {
            *reported = 0;
            let text = format!("{owner} is down to {percent} % full: {used} of {name} {limit}");
            report
                .notices
                .push(Notice::fact(Warning::LimitFill.as_str(), text));
        }
    }
}

pub(super) fn report_ack_pending(
    latest: &StreamSnapshot,
    reported: &mut bool,
    report: &mut Report,
) {
    let (pending, limit) = (
        latest.durable.num_ack_pending,
        latest.durable.config.max_ack_pending,
    );
    let is_at_limit = u64::try_from(limit).is_ok_and(|limit| limit > 0 && pending >= limit);
    if is_at_limit && !*reported {
        let text = format!(
            "{pending} deliveries are not settled, max_ack_pending is {limit}: the server delivers nothing new until some are settled"
        );
        report
            .notices
            .push(Notice::warning("ack_pending_at_limit", text));
    } else if !is_at_limit && *reported {
        let text =
            format!("{pending} deliveries are not settled, below max_ack_pending {limit} again");
        report
            .notices
            .push(Notice::fact("ack_pending_at_limit", text));
    }
    *reported = is_at_limit;
}

/// A work-queue or interest stream that keeps its first message although the durable has settled it.
pub(super) fn report_clogged(
    latest: &StreamSnapshot,
    first_sequence_age: Duration,
    reported: &mut bool,
    report: &mut Report,
) {
    let (config, state) = (&latest.stream.config, &latest.stream.state);
    let floor = latest.durable.ack_floor.stream_seq;
    let is_clogged = config.retention != "limits"
        && state.messages > 0
        && state.first_seq <= floor
        && first_sequence_age >= MAX_FIRST_SEQUENCE_AGE;
    if is_clogged {
        let text = format!(
            "first sequence {} of stream {} has not advanced for {first_sequence_age:?}, although the durable has settled everything up to \
             {floor}: {} stored, {} pending, {} not settled. Another consumer has not settled that message, or the server no \
             longer delivers it; jetsink check --connect looks for the cause",
            state.first_seq,
            config.name,
            state.messages,
            latest.durable.num_pending,
            latest.durable.num_ack_pending
        );
        report.warn(Warning::FirstSequenceStands, text, !*reported);
    }
    *reported = is_clogged;
}

pub(super) fn compare(before: &StreamSnapshot, latest: &StreamSnapshot, report: &mut Report) {
    let (old, new) = (
        before.stream.state.consumer_count,
        latest.stream.state.consumer_count,
    );
    if old != new {
        let text = format!(
            "stream {} now has {}, previously {old}",
            latest.stream.config.name,
            counted(new, "consumer")
        );
        report.notices.push(Notice::fact("consumer_count", text));
    }
    let pairs = [
        ("stream", &before.stream.cluster, &latest.stream.cluster),
        ("durable", &before.durable.cluster, &latest.durable.cluster),
    ];
    for (what, old, new) in pairs {
        if let (Some(old), Some(new)) = (old, new)
            && old.leader != new.leader
        {
            report.leader_changes += 1;
            let text = format!(
                "the {what} has a new leader: {:?}, previously {:?}",
                new.leader, old.leader
            );
            report.notices.push(Notice::fact("leader_change", text));
        }
    }
    if user_configuration(&before.durable) != user_configuration(&latest.durable) {
        let text = format!(
            "somebody changed the configuration of durable {}: jetsink checks it again",
            latest.durable.name
        );
        report
            .notices
            .push(Notice::warning("durable_changed", text));
    }
    if before.durable.paused && !latest.durable.paused {
        let text = format!(
            "durable {} is resumed, {} messages pending",
            latest.durable.name, latest.durable.num_pending
        );
        report
            .notices
            .push(Notice::fact(Warning::DurablePaused.as_str(), text));
    }
}

/// A paused durable. `before`: whether it was paused at the last snapshot.
pub(super) fn report_paused(latest: &StreamSnapshot, before: bool, report: &mut Report) {
    let durable = &latest.durable;
    if durable.paused {
        let minutes = Duration::from_nanos(durable.pause_remaining)
            .as_secs()
            .div_ceil(60);
        let text = format!(
            "durable {} is paused for another {minutes} min: nothing is delivered, {} messages pending; to end the pause, run \
             nats consumer resume {} {}",
            durable.name, durable.num_pending, latest.stream.config.name, durable.name
        );
        report.warn(Warning::DurablePaused, text, !before);
    }
}

/// The configuration without what jetsink writes into it, or the server, for instance at a pause.
fn user_configuration(durable: &ConsumerInfo) -> ConsumerConfig {
    let mut config = durable.config.clone();
    config
        .metadata
        .retain(|key, _| !(key.starts_with("_nats.") || key.starts_with("jetsink.")));
    config
}

/// Whether the durable was reset, or its store was restored. It counts its deliveries from the start then, so the numbers cannot
/// be compared with the last snapshot.
pub(super) fn report_reset(
    before: &StreamSnapshot,
    latest: &StreamSnapshot,
    reported: &mut bool,
    report: &mut Report,
) -> bool {
    let (old, new) = (&before.durable, &latest.durable);
    let has_count_restarted = new.delivered.consumer_seq < old.delivered.consumer_seq;
    // The delivery count and `reset_to` can show the same reset at two snapshots. jetsink reports it once.
    // With the ack policy `all` jetsink itself resets the durable.
    let is_reset = old.created == new.created
        && !new.config.settles_together()
        && (has_count_restarted || (latest.reset_to > 0 && !*reported));
    *reported = is_reset;
    // A new leader can have missed the last deliveries of the old one.
    let leader = |durable: &ConsumerInfo| {
        durable
            .cluster
            .as_ref()
            .map(|cluster| cluster.leader.clone())
    };
    let is_new_leader = leader(old) != leader(new) && latest.reset_to == 0;
    if is_reset && !is_new_leader {
        let start = if new.delivered.consumer_seq == 0 {
            new.delivered.stream_seq + 1
        } else {
            latest.reset_to
        };
        let start = if start > 0 {
            format!("it continued at {start}, ")
        } else {
            String::new()
        };
        let text = format!(
            "durable {} was reset (nats consumer reset), or restored to an earlier state: it had delivered up to sequence {}, {} \
             pending; {start}now it has delivered up to {}, {} pending",
            new.name,
            old.delivered.stream_seq,
            old.num_pending,
            new.delivered.stream_seq,
            new.num_pending
        );
        report.warn(Warning::DurableReset, text, true);
    }
    is_reset
}

/// Finds a reset while no daemon ran: the durable has delivered nothing, and does not begin with the first message.
pub(super) fn report_reset_while_away(latest: &StreamSnapshot, report: &mut Report) {
    let (durable, position) = (&latest.durable, &latest.durable.delivered);
    let begins_behind =
        position.consumer_seq == 0 && position.stream_seq >= latest.stream.state.first_seq.max(1);
    if begins_behind
        && !durable.config.settles_together()
        && durable.config.deliver_policy == "all"
        && durable.config.filters().is_empty()
    {
        let text = format!(
            "durable {} was reset (nats consumer reset): it continues at sequence {}, {} pending",
            durable.name,
            position.stream_seq + 1,
            durable.num_pending
        );
        report.warn(Warning::DurableReset, text, true);
    }
}
