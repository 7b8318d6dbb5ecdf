//! Messages that are gone and should not be.
//!
//! Positions (sequences of the stream) are exact. The counters of a replicated durable are not:
//! a message leaves `num_pending` a moment before it appears in `delivered`. So a difference that
//! only counters show must survive the next snapshot.
//!
//! The *front* of a stream is its first sequence. A limit *overtakes* the durable when it moves the
//! front past messages that were not delivered yet.

use jetsink_diagnostics::Warning;

use super::interest::covers_stream;
use super::{Notice, Report, StreamSnapshot};
use crate::api::{ConsumerInfo, REPORTED_LOSS_KEY, StreamInfo, limit, nanoseconds};
use crate::preflight::percent;

/// How many sequences one log line names at most.
const MAX_NAMED: usize = 10;
/// How many sequences of other clients' messages in flight are examined.
const MAX_EXAMINED: usize = 100_000;
/// From this percentage of a limit on, the limit can be what removes messages.
const NEAR_LIMIT_PERCENT: u64 = 90;
const KEYS_OVERWRITTEN: &str = "keys_overwritten";

/// What the search for losses remembers between two snapshots.
#[derive(Debug, Default)]
pub(super) struct Losses {
    is_vanishing: bool,
    /// Differences of the counters at the last snapshot, which lag can still explain.
    suspected_vanished: u64,
    suspected_removed: u64,
    /// The sequence up to which the durable is known to have had no backlog. A quiet filter leaves
    /// the position of the durable far behind this sequence.
    caught_up_to: u64,
    known_gaps: KnownGaps,
}

/// Missing sequences ahead of the durable that raise no alarm when it passes them: they may be
/// older than the durable, or were reported already.
#[derive(Debug, Default)]
struct KnownGaps {
    /// An upper bound of their number.
    count: u64,
    /// The sequence up to which they can lie.
    up_to: u64,
}

impl KnownGaps {
    fn at_start(latest: &StreamSnapshot) -> Self {
        let state = &latest.stream.state;
        let durable = &latest.durable;
        let next_stored_at = match latest.next_message {
            Some((_, stored_at)) => stored_at,
            None if durable.num_pending == 0 => nanoseconds(&state.last_ts),
            None => nanoseconds(&state.first_ts),
        };
        let has_delivered = durable.delivered.consumer_seq > 0;
        let ahead = state.last_seq.saturating_sub(position(latest));
        let count = if has_delivered
            && (!shows_gaps(latest) || next_stored_at > nanoseconds(&durable.created))
        {
            0
        } else if durable.config.deliver_policy == "last_per_subject" {
            ahead
        } else {
            ahead.min(state.num_deleted)
        };
        Self {
            count,
            up_to: state.last_seq,
        }
    }

    /// Returns how many of the sequences that were `passed` over are new losses.
    fn deduct(&mut self, passed: u64, latest: &StreamSnapshot) -> u64 {
        let known = self.count.min(passed);
        self.count = (self.count - known).min(self.up_to.saturating_sub(position(latest)));
        passed - known
    }
}

impl Losses {
    pub(super) fn starting_at(latest: &StreamSnapshot) -> Self {
        Self {
            caught_up_to: latest
                .next_message
                .map_or(0, |(sequence, _)| sequence.saturating_sub(1)),
            known_gaps: KnownGaps::at_start(latest),
            ..Self::default()
        }
    }

    pub(super) fn compare(
        &mut self,
        before: &StreamSnapshot,
        latest: &StreamSnapshot,
        report: &mut Report,
    ) {
        if before.durable.num_pending == 0 {
            self.caught_up_to = before.stream.state.last_seq;
        }
        deleted_in_flight(before, latest, report);
        removed_unread(before, latest, self, report);
        vanished(before, latest, self, report);
    }
}

/// The part of a `difference` of counters that is known to be lost, with that of the last snapshot.
/// The rest becomes `suspected`. `by_positions` is the most that positions confirm.
fn confirm(
    difference: u64,
    by_positions: u64,
    suspected: &mut u64,
    before: &StreamSnapshot,
    latest: &StreamSnapshot,
) -> u64 {
    let cluster = latest.durable.cluster.as_ref();
    if cluster.is_none_or(|cluster| cluster.replicas.is_empty()) {
        return difference;
    }
    let newly_pending = latest
        .durable
        .num_pending
        .saturating_sub(before.durable.num_pending);
    let max_in_transit = limit(latest.durable.config.max_ack_pending);
    let late = deliveries(before, latest).min(max_in_transit.unwrap_or(u64::MAX)) + newly_pending;
    let certain = difference.min(by_positions);
    let earlier = std::mem::replace(suspected, difference - certain);
    certain + earlier.saturating_sub(late)
}

/// The sequences that the durable has passed without delivering them.
fn skipped(before: &StreamSnapshot, latest: &StreamSnapshot) -> u64 {
    let (old, new) = (&before.durable.delivered, &latest.durable.delivered);
    let passed = new.stream_seq.saturating_sub(old.stream_seq);
    passed.saturating_sub(deliveries(before, latest))
}

/// Warns of removed messages. In a stream that keeps the last values of each key they were
/// overwritten, which is only logged.
fn warn_of_removed(warning: Warning, text: String, latest: &StreamSnapshot, report: &mut Report) {
    let config = &latest.stream.config;
    if config.keeps_last_values() && !is_at_limit(&latest.stream) {
        let text = format!(
            "stream {} has replaced values of keys with newer ones before jetsink stored them",
            config.name
        );
        report.notices.push(Notice::fact(KEYS_OVERWRITTEN, text));
    } else {
        report.may_have_lost |= warning == Warning::RemovedUnread;
        report.warn(warning, text, true);
    }
}

/// Whether each removed sequence is a message that the sink should have. Otherwise it can be of
/// another subject, a gap of the origin, or an old value of a key.
pub(super) fn can_prove_loss(latest: &StreamSnapshot) -> bool {
    let config = &latest.stream.config;
    wants_every_message(latest) && config.mirror.is_none() && !config.keeps_last_values()
}

/// Whether the durable's filters, if it has any, leave no subject of the stream out.
fn wants_every_message(latest: &StreamSnapshot) -> bool {
    let filters = latest.durable.config.filters();
    filters.is_empty() || covers_stream(&filters, &latest.stream.config)
}

/// Whether each sequence that the durable passes over in the middle of the stream is a message that
/// it should have delivered. A mirror has the gaps of its origin and of its filter.
fn shows_gaps(latest: &StreamSnapshot) -> bool {
    let config = &latest.stream.config;
    delivers_all(latest)
        && config.keeps_what_is_settled()
        && config.mirror.is_none()
        && !config.keeps_last_values()
        && !latest.durable.config.replays_at_its_pace()
}

/// The sequence up to which the durable has delivered, or the stream has removed, every message.
pub(super) fn position(latest: &StreamSnapshot) -> u64 {
    let removed = latest.stream.state.first_seq.saturating_sub(1);
    latest.durable.delivered.stream_seq.max(removed)
}

/// Whether the size or the age of its messages makes the stream remove the oldest ones.
pub(super) fn is_at_limit(stream: &StreamInfo) -> bool {
    let is_near = |used: u64, limit: u64| limit > 0 && percent(used, limit) >= NEAR_LIMIT_PERCENT;
    let mut fills = stream.fills().into_iter();
    let is_full = fills.any(|(_, limit, used)| is_near(used, limit.unwrap_or(0)));
    // An empty stream has no age, and older servers do not say their time.
    let max_age = stream.config.max_age;
    let is_old = stream
        .age()
        .map_or(max_age > 0, |age| is_near(age, max_age));
    is_old || (is_full && stream.config.discard != "new")
}

/// Messages that an interest stream dropped since no consumer wants them: they were published since the last snapshot, and are
/// neither delivered nor pending. Only for a stream with one consumer; `interest.rs` counts with several. Redeliveries make the
/// number too low.
fn vanished(
    before: &StreamSnapshot,
    latest: &StreamSnapshot,
    losses: &mut Losses,
    report: &mut Report,
) {
    let (old, new) = (&before.stream.state, &latest.stream.state);
    let published = new.last_seq.saturating_sub(old.last_seq);
    let is_interest = latest.stream.config.retention == "interest";
    if !is_interest || new.consumer_count > 1 {
        losses.suspected_vanished = 0;
        return;
    }
    // The requests were sent in this order, so that a message published between two of them does not count as lost.
    let delivered = latest
        .durable
        .delivered
        .consumer_seq
        .saturating_sub(before.delivered_before);
    let difference = published.saturating_sub(delivered + latest.durable.num_pending);
    let suspected = &mut losses.suspected_vanished;
    report.vanished = confirm(
        difference,
        skipped(before, latest),
        suspected,
        before,
        latest,
    );
    if wants_every_message(latest) {
        // A limit or a purge has removed these.
        let removed = std::mem::take(&mut report.vanished);
        if report.removed_unread == 0 {
            report_removed(removed, before, latest, report);
        }
    }
    if report.vanished > 0 {
        let text = format!(
            "interest stream {} discarded {} new messages (up to sequence {}): the filter of durable {} does not \
             match them, and no other consumer wants them; {} consumers. If you need these messages, change the filter",
            latest.stream.config.name,
            report.vanished,
            new.last_seq,
            latest.durable.name,
            new.consumer_count
        );
        report.warn(Warning::PublishesVanish, text, !losses.is_vanishing);
    }
    if published > 0 || report.vanished > 0 {
        losses.is_vanishing = report.vanished > 0;
    }
}

/// Messages that the stream has removed although they were in flight at both snapshots. If this
/// daemon has no message, another client has them, and only the ack floor shows what is settled.
fn deleted_in_flight(before: &StreamSnapshot, latest: &StreamSnapshot, report: &mut Report) {
    if latest.stream.config.retention != "limits" || before.durable.num_ack_pending == 0 {
        return;
    }
    let (floor, delivered) = (
        before.durable.ack_floor.stream_seq,
        before.durable.delivered.stream_seq,
    );
    let (old, new) = (&before.stream.state, &latest.stream.state);
    let from = old.first_seq.max(floor + 1);
    let in_flight: Vec<u64> = if !latest.unstored.is_empty() {
        let unstored = latest.unstored.iter().copied();
        unstored
            .filter(|sequence| (from..=delivered).contains(sequence))
            .collect()
    } else if deliveries(before, latest) == 0 && latest.durable.ack_floor.stream_seq == floor {
        (from..=delivered).take(MAX_EXAMINED).collect()
    } else {
        return;
    };
    let is_listed =
        |snapshot: &StreamSnapshot, sequence| snapshot.deleted.binary_search(&sequence).is_ok();
    let is_gone = |sequence: &u64| {
        *sequence < new.first_seq || (is_listed(latest, *sequence) && !is_listed(before, *sequence))
    };
    let gone: Vec<u64> = in_flight.into_iter().filter(is_gone).collect();
    if gone.is_empty() {
        return;
    }
    report.deleted_in_flight = u64::try_from(gone.len()).unwrap_or(u64::MAX);
    let named: Vec<_> = gone.iter().take(MAX_NAMED).map(u64::to_string).collect();
    let text = format!(
        "{} messages of stream {} were deleted after their delivery, before they were settled (ack floor {floor}, delivered up \
         to {delivered}). Look for them in the sink: {}",
        report.deleted_in_flight,
        latest.stream.config.name,
        named.join(", ")
    );
    warn_of_removed(Warning::DeletedInFlight, text, latest, report);
}

/// Messages that were removed before the durable delivered them: by a limit, by `max_age`, or by a person.
fn removed_unread(
    before: &StreamSnapshot,
    latest: &StreamSnapshot,
    losses: &mut Losses,
    report: &mut Report,
) {
    if before.durable.created != latest.durable.created
        || before.durable.config != latest.durable.config
    {
        losses.suspected_removed = 0;
        return;
    }
    let (old, new) = (&before.stream.state, &latest.stream.state);
    // A reset of the durable can lower `num_pending` too. So jetsink reports a loss only if the stream has removed messages.
    let has_removed = (old.first_seq, old.num_deleted) != (new.first_seq, new.num_deleted);
    let difference = if has_removed {
        no_longer_pending(before, latest)
    } else {
        0
    };
    let overtaken = overtaken(before, latest, losses.caught_up_to);
    let by_positions = if latest.stream.config.keeps_what_is_settled() {
        overtaken + new.num_deleted.saturating_sub(old.num_deleted)
    } else if delivers_all(latest) {
        skipped(before, latest)
    } else {
        0
    };
    let by_counters = confirm(
        difference,
        by_positions,
        &mut losses.suspected_removed,
        before,
        latest,
    );
    let passed_over = losses
        .known_gaps
        .deduct(passed_over(before, latest), latest);
    if by_counters > passed_over && shows_gaps(latest) {
        losses.known_gaps.count += by_counters - passed_over;
        losses.known_gaps.up_to = new.last_seq;
    }
    report_removed(passed_over.max(by_counters), before, latest, report);
    let is_uncounted = report.removed_unread == 0 && !delivers_all(latest);
    if is_uncounted && overtaken > 0 && was_backlog_overtaken(before, latest) {
        warn_of_possible_loss(
            before.durable.delivered.stream_seq.max(losses.caught_up_to),
            latest,
            report,
        );
    }
}

/// How many sequences a durable without a filter will never deliver, by the positions.
fn passed_over(before: &StreamSnapshot, latest: &StreamSnapshot) -> u64 {
    if !delivers_all(latest) {
        return 0;
    }
    let at_front = overtaken(before, latest, 0);
    if !shows_gaps(latest) {
        return at_front;
    }
    let passed = position(latest).saturating_sub(position(before));
    let undelivered = passed.saturating_sub(deliveries(before, latest));
    // A durable can also be moved forward, so the stream must lack as many sequences.
    let state = &latest.stream.state;
    let removed_at_front = state.first_seq.saturating_sub(position(before) + 1);
    undelivered.min(removed_at_front + state.num_deleted)
}

/// Whether the stream has removed its oldest messages while the durable was working off a backlog.
fn was_backlog_overtaken(before: &StreamSnapshot, latest: &StreamSnapshot) -> bool {
    let backlog = before.durable.num_pending;
    let has_backlog_left = backlog > deliveries(before, latest);
    let is_behind = is_behind_front(latest);
    if latest.stream.config.keeps_what_is_settled() {
        has_backlog_left || (backlog > 0 && is_behind)
    } else {
        // Acknowledgements move the front of such a stream too.
        backlog > 0 && is_behind && is_at_limit(&latest.stream)
    }
}

/// Whether the durable has a backlog, and the stream begins after its position.
fn is_behind_front(latest: &StreamSnapshot) -> bool {
    let durable = &latest.durable;
    durable.num_pending > 0 && latest.stream.state.first_seq > durable.delivered.stream_seq + 1
}

/// Whether the first snapshot needs [`StreamSnapshot::next_message`].
pub fn needs_next_message(latest: &StreamSnapshot) -> bool {
    let state = &latest.stream.state;
    let is_useful = if delivers_all(latest) {
        shows_gaps(latest) && state.num_deleted > 0
    } else {
        state.first_seq > 1 && can_limits_move_front(latest)
    };
    latest.durable.num_pending > 0 && is_useful
}

/// In a stream that deletes settled messages, acknowledgements explain the front unless a limit is near.
fn can_limits_move_front(latest: &StreamSnapshot) -> bool {
    latest.stream.config.keeps_what_is_settled() || is_at_limit(&latest.stream)
}

/// Whether the durable's backlog can reach into the older half of the stream. Otherwise its filter
/// was probably quiet when the removed messages were published.
fn may_have_old_backlog(latest: &StreamSnapshot) -> bool {
    let state = &latest.stream.state;
    let middle = state.first_seq.midpoint(state.last_seq);
    latest
        .next_message
        .is_none_or(|(sequence, _)| sequence <= middle)
}

/// The server does not say which of the removed messages matched the filter of the durable.
fn warn_of_possible_loss(position: u64, latest: &StreamSnapshot, report: &mut Report) {
    let text = format!(
        "messages of stream {} may be lost: it removed sequences {} to {} while durable {} had a backlog, and jetsink cannot \
         know which of them matched the filter. If the sink lacks messages of that time, raise the limits of the stream",
        latest.stream.config.name,
        position + 1,
        latest.stream.state.first_seq.saturating_sub(1),
        latest.durable.name
    );
    warn_of_removed(Warning::RemovedUnread, text, latest, report);
}

/// Finds messages that were removed while no daemon ran: the stream begins after the position of the durable.
pub(super) fn removed_while_away(latest: &StreamSnapshot, in_sink: u64, report: &mut Report) {
    let (first, delivered) = (latest.stream.state.first_seq, &latest.durable.delivered);
    if delivered.consumer_seq == 0 {
        return;
    }
    let is_unfiltered = wants_every_message(latest);
    if delivers_all(latest) || (is_unfiltered && latest.stream.config.removes_unsettled()) {
        let removed = removed_unreported(latest);
        report_removed(removed.saturating_sub(in_sink), latest, latest, report);
    }
    let is_uncounted = report.removed_unread == 0 && !delivers_all(latest);
    if is_uncounted
        && is_behind_front(latest)
        && can_limits_move_front(latest)
        && may_have_old_backlog(latest)
    {
        warn_of_possible_loss(delivered.stream_seq, latest, report);
    }
    let mut notices = report.notices.iter();
    let overwritten = notices.position(|notice| notice.code == KEYS_OVERWRITTEN);
    if let Some(index) = overwritten.filter(|_| was_away_beyond_max_age(latest)) {
        report.notices.remove(index);
        report.may_have_lost = true;
        let text = format!(
            "messages of stream {} may be lost: it removed sequences {} to {} before they were delivered, and the last \
             delivery is older than its max_age. They have expired, unless newer values have replaced them",
            latest.stream.config.name,
            delivered.stream_seq + 1,
            first.saturating_sub(1)
        );
        report.warn(Warning::RemovedUnread, text, true);
    }
}

/// Counts the messages that the stream has removed since the creation of a durable that has never
/// delivered. They raise no alarm, because a durable can be created long before its first use.
pub fn removed_before_first_delivery(latest: &StreamSnapshot) -> u64 {
    let durable = &latest.durable;
    let wants_each = can_prove_loss(latest)
        && latest.stream.config.keeps_what_is_settled()
        && durable.config.deliver_policy != "last_per_subject";
    if durable.delivered.consumer_seq > 0 || !wants_each {
        return 0;
    }
    removed_unreported(latest)
}

/// Counts the sequences between the durable and the front that no backfill has reported as lost.
fn removed_unreported(latest: &StreamSnapshot) -> u64 {
    position(latest).saturating_sub(delivered_or_reported(&latest.durable))
}

/// The sequence up to which each message was delivered, or was reported as lost by a backfill.
pub fn delivered_or_reported(durable: &ConsumerInfo) -> u64 {
    let entry = durable.config.metadata.get(REPORTED_LOSS_KEY);
    let reported = entry.and_then(|sequence| sequence.parse().ok());
    durable.delivered.stream_seq.max(reported.unwrap_or(0))
}

/// Whether a message can have come and expired since the durable's last delivery.
fn was_away_beyond_max_age(latest: &StreamSnapshot) -> bool {
    let stream = &latest.stream;
    // Older servers do not say their time.
    let now = nanoseconds(&stream.ts).max(nanoseconds(&stream.state.last_ts));
    let last_delivery = latest.durable.delivered.last_active.as_deref();
    let away =
        last_delivery.and_then(|time| u64::try_from(now.saturating_sub(nanoseconds(time))).ok());
    stream.config.max_age > 0 && away.is_some_and(|away| away > stream.config.max_age)
}

fn report_removed(
    removed: u64,
    before: &StreamSnapshot,
    latest: &StreamSnapshot,
    report: &mut Report,
) {
    report.removed_unread = removed;
    if report.removed_unread > 0 {
        let text = format!(
            "{} messages of stream {} were removed before they were delivered: the first sequence is {}, the durable was at {}. \
             If the sink does not have them, raise the limits of the stream",
            report.removed_unread,
            latest.stream.config.name,
            latest.stream.state.first_seq,
            before.durable.delivered.stream_seq
        );
        warn_of_removed(Warning::RemovedUnread, text, latest, report);
    }
}

/// The sequences that went from the front of the stream ahead of the durable, less the deliveries since the last snapshot.
/// Redeliveries make the number too low.
fn overtaken(before: &StreamSnapshot, latest: &StreamSnapshot, caught_up_to: u64) -> u64 {
    let first = latest.stream.state.first_seq;
    let read_before = if delivers_all(latest) {
        position(before)
    } else {
        position(before).max(caught_up_to)
    };
    let removed = first.saturating_sub(1).saturating_sub(read_before);
    removed.saturating_sub(deliveries(before, latest))
}

/// Whether the durable delivers every stored message. An interest stream can drop messages at once.
pub(super) fn delivers_all(latest: &StreamSnapshot) -> bool {
    latest.stream.config.retention != "interest" && wants_every_message(latest)
}

/// The decrease of pending messages that deliveries do not explain. New messages make the number too low, never too high.
fn no_longer_pending(before: &StreamSnapshot, latest: &StreamSnapshot) -> u64 {
    // With this replay policy the next message is already taken out, and neither pending nor delivered.
    if latest.durable.config.replays_at_its_pace() {
        return 0;
    }
    let fewer = before
        .durable
        .num_pending
        .saturating_sub(latest.durable.num_pending);
    fewer.saturating_sub(deliveries(before, latest))
}

fn deliveries(before: &StreamSnapshot, latest: &StreamSnapshot) -> u64 {
    latest
        .durable
        .delivered
        .consumer_seq
        .saturating_sub(before.durable.delivered.consumer_seq)
}
