//! Messages that are gone and should not be.

use super::{Look, Report};
use crate::telemetry::Warning;

/// How many sequences one log line names at most.
const NAMED: usize = 10;

pub(super) fn compare(before: &Look, look: &Look, vanishing: &mut bool, report: &mut Report) {
    vanished(before, look, vanishing, report);
    deleted_in_flight(before, look, report);
    removed_unread(before, look, report);
}

/// Messages that an interest stream dropped since no consumer wants them: they were published since the last look, and are
/// neither delivered nor pending. Only for a stream with one consumer; `interest.rs` counts with several. Redeliveries make the
/// number too low.
fn vanished(before: &Look, look: &Look, reported: &mut bool, report: &mut Report) {
    let (old, new) = (&before.stream.state, &look.stream.state);
    let published = new.last_seq.saturating_sub(old.last_seq);
    let is_interest = look.stream.config.retention == "interest";
    if !is_interest || published == 0 || new.consumer_count > 1 {
        return;
    }
    // The requests were sent in this order, so that a message published between two of them does not count as lost.
    let delivered = look
        .durable
        .delivered
        .consumer_seq
        .saturating_sub(before.delivered_before);
    report.vanished = published.saturating_sub(delivered + look.durable.num_pending);
    if report.vanished > 0 {
        let text = format!(
            "interest stream {} discarded {} of {published} new messages (up to sequence {}): the filter of durable {} does not \
             match them, and no other consumer wants them; {} consumers. If you need these messages, change the filter",
            look.stream.config.name,
            report.vanished,
            new.last_seq,
            look.durable.name,
            new.consumer_count
        );
        report.warn(Warning::PublishesVanish, text, !*reported);
    }
    *reported = report.vanished > 0;
}

/// Messages that were deleted while they were delivered and not settled. A limits stream keeps settled messages, so every message
/// that goes between the ack floor and the last delivery counts. jetsink cannot tell which of them were settled out of order, so
/// these count too. Messages at the front of the stream count only if the durable did not move.
fn deleted_in_flight(before: &Look, look: &Look, report: &mut Report) {
    if look.stream.config.retention != "limits" || before.durable.num_ack_pending == 0 {
        return;
    }
    let (floor, delivered) = (
        before.durable.ack_floor.stream_seq,
        before.durable.delivered.stream_seq,
    );
    let was_in_flight = |sequence: &u64| *sequence > floor && *sequence <= delivered;
    let is_new = |sequence: &u64| {
        *sequence >= before.stream.state.first_seq && !before.deleted.contains(sequence)
    };
    let mut gone: Vec<u64> = if look.stream.state.num_deleted > before.stream.state.num_deleted {
        look.deleted
            .iter()
            .copied()
            .filter(|sequence| was_in_flight(sequence) && is_new(sequence))
            .collect()
    } else {
        Vec::new()
    };
    let first = look.stream.state.first_seq;
    let stood_still = look.durable.delivered.consumer_seq == before.durable.delivered.consumer_seq;
    if first > before.stream.state.first_seq && stood_still {
        let from = before.stream.state.first_seq.max(floor + 1);
        let to = first.saturating_sub(1).min(delivered);
        let bound = u64::try_from(NAMED).unwrap_or(u64::MAX);
        report.deleted_in_flight += (to + 1).saturating_sub(from).saturating_sub(bound);
        gone.extend((from..=to).take(NAMED));
    }
    if gone.is_empty() {
        return;
    }
    report.deleted_in_flight += u64::try_from(gone.len()).unwrap_or(u64::MAX);
    let named: Vec<_> = gone.iter().take(NAMED).map(u64::to_string).collect();
    let text = format!(
        "{} messages of stream {} were deleted after their delivery, before they were settled (ack floor {floor}, delivered up \
         to {delivered}). Look for them in the sink: {}",
        report.deleted_in_flight,
        look.stream.config.name,
        named.join(", ")
    );
    report.warn(Warning::DeletedInFlight, text, true);
}

/// Messages that were removed before the durable delivered them: by a limit, by `max_age`, or by a person.
fn removed_unread(before: &Look, look: &Look, report: &mut Report) {
    if before.durable.created != look.durable.created
        || before.durable.config != look.durable.config
    {
        return;
    }
    // A reset of the durable can lower `num_pending` too. So jetsink reports a loss only if the stream has removed messages.
    let gone = |look: &Look| (look.stream.state.first_seq, look.stream.state.num_deleted);
    if gone(before) == gone(look) {
        return;
    }
    let removed = passed_over(before, look).max(no_longer_pending(before, look));
    report_removed(removed, before, look, report);
}

/// Finds messages that were removed while no daemon ran: the stream begins after the position of the durable. A durable that has
/// never delivered has no position.
pub(super) fn removed_while_away(look: &Look, in_sink: u64, report: &mut Report) {
    let (first, delivered) = (look.stream.state.first_seq, &look.durable.delivered);
    if delivered.consumer_seq > 0 && is_handed_all(look) {
        let removed = first.saturating_sub(1).saturating_sub(delivered.stream_seq);
        report_removed(removed.saturating_sub(in_sink), look, look, report);
    }
}

fn report_removed(removed: u64, before: &Look, look: &Look, report: &mut Report) {
    report.removed_unread = removed;
    if report.removed_unread > 0 {
        let text = format!(
            "{} messages of stream {} were removed before they were delivered: the first sequence is {}, the durable was at {}. \
             If the sink does not have them, raise the limits of the stream",
            report.removed_unread,
            look.stream.config.name,
            look.stream.state.first_seq,
            before.durable.delivered.stream_seq
        );
        report.warn(Warning::RemovedUnread, text, true);
    }
}

/// For a durable without filters: the messages that went from the front of the stream, less those that were delivered since the
/// last look. Redeliveries make the number too low.
fn passed_over(before: &Look, look: &Look) -> u64 {
    if !is_handed_all(look) {
        return 0;
    }
    let first = look.stream.state.first_seq;
    let read_before = before
        .durable
        .delivered
        .stream_seq
        .max(before.stream.state.first_seq.saturating_sub(1));
    let went = first.saturating_sub(1).saturating_sub(read_before);
    went.saturating_sub(deliveries(before, look))
}

/// Whether the durable delivers every stored message. An interest stream can drop messages at once.
fn is_handed_all(look: &Look) -> bool {
    look.stream.config.retention != "interest" && look.durable.config.filters().is_empty()
}

/// The decrease of pending messages that deliveries do not explain. New messages make the number too low, never too high.
fn no_longer_pending(before: &Look, look: &Look) -> u64 {
    // With this replay policy the next message is already taken out, and neither pending nor delivered.
    if look.durable.config.replays_at_its_pace() {
        return 0;
    }
    let fewer = before
        .durable
        .num_pending
        .saturating_sub(look.durable.num_pending);
    fewer.saturating_sub(deliveries(before, look))
}

fn deliveries(before: &Look, look: &Look) -> u64 {
    look.durable
        .delivered
        .consumer_seq
        .saturating_sub(before.durable.delivered.consumer_seq)
}
