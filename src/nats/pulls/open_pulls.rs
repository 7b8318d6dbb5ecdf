//! Counts how much the open pulls may still bring. Does no I/O.
//!
//! A message does not name its pull, and the server serves open pulls in turn. So each message is
//! counted for the oldest pull that expects one. When a pull ends, the server tells how much of it
//! was not used, which corrects the count. Only the sum is exact.
//!
//! A pull that is full by this count can still be open at the server. It is kept until the server
//! announces its end.
//!
//! A pull that has ended at the server can still be open by this count: a replicated durable sends
//! the status at once, and each message only when a quorum has stored its delivery.

use std::collections::VecDeque;
use std::time::Duration;

use jetsink_delivery::Budget;
use tokio::time::Instant;

use super::throughput::{PullSize, Throughput};

/// The maximum number of open pulls. The second one is sent while the server still serves the
/// first, so that the server never waits.
const MAX_OPEN_PULLS: usize = 2;

/// The maximum number of pulls that are kept. Servers of 2.9 do not announce the end of a pull that
/// they have filled.
const MAX_TRACKED_PULLS: usize = 16;

/// How long the messages of a pull can follow the status that ends it. They never come if the
/// durable loses its leader.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The `max_bytes` of a pull without this limit.
const ANY_SIZE: usize = 0;

/// How a pull ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The pull is not known. Nothing follows from its end.
    Unknown,
    /// It brought nothing.
    Empty,
    /// It brought something.
    Served,
}

/// What a pull asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullRequest {
    pub number: u64,
    pub messages: usize,
    pub bytes: usize,
}

/// The limits of a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullLimits {
    /// The maximum number of messages, by the settings and `max_batch` of the durable.
    pub messages: usize,
    /// The maximum number of bytes, by the settings and `max_bytes` of the durable.
    pub bytes: usize,
    /// The size of the largest message, with its subjects. The server may never serve a smaller
    /// pull.
    pub largest_message: usize,
    /// The maximum number of open pulls of all daemons (`max_waiting`).
    pub waiting: usize,
}

/// A pull that was sent. It counts as open while `messages_left` is above 0.
#[derive(Clone, Copy, Debug)]
struct Pull {
    request: PullRequest,
    messages_left: usize,
    bytes_left: usize,
    sent: Instant,
    deadline: Instant,
    /// Whether the server has announced the pull's end. The remaining messages are then in transit.
    has_ended: bool,
}

#[derive(Clone, Debug)]
pub struct OpenPulls {
    pulls: VecDeque<Pull>,
    limits: PullLimits,
    last_number: u64,
    size: PullSize,
    /// How many messages the link carries without delay, if the durable has a backlog; otherwise 0.
    /// Within this number, a second pull need not wait for the messages of the first.
    backlog_window: usize,
    /// No message has arrived since the last pull for a message of any size.
    awaits_any_size: bool,
}

impl OpenPulls {
    pub const fn new(limits: PullLimits) -> Self {
        Self {
            pulls: VecDeque::new(),
            limits,
            last_number: 0,
            backlog_window: 0,
            awaits_any_size: false,
            size: PullSize {
                messages: limits.messages,
                bytes: limits.bytes,
            },
        }
    }

    /// Sizes the next pulls for the link, within the limits.
    pub(super) fn resize(&mut self, throughput: &Throughput) {
        let (size, limits) = (throughput.pull_size(), self.limits);
        self.backlog_window = if throughput.has_backlog() {
            size.messages
        } else {
            0
        };
        self.size = PullSize {
            messages: size.messages.min(limits.messages),
            bytes: size.bytes.max(limits.largest_message).min(limits.bytes),
        };
    }

    /// The next pull, if one may be sent now. `budget` is the free room in memory.
    pub fn next(&self, budget: Budget) -> Option<PullRequest> {
        if self.count() >= MAX_OPEN_PULLS.min(self.limits.waiting.max(1)) {
            return None;
        }
        let messages = budget
            .messages
            .saturating_sub(self.messages_left())
            .min(self.size.messages);
        let bytes = budget
            .bytes
            .saturating_sub(self.bytes_left())
            .min(self.size.bytes);
        if messages == 0 || bytes < self.limits.largest_message {
            return None;
        }
        if let Some(first) = self.open().next() {
            let is_half_served =
                first.has_ended || first.messages_left <= first.request.messages / 2;
            let is_worthwhile = messages >= first.request.messages / 2;
            let link_has_room = first.messages_left.saturating_add(messages) <= self.backlog_window;
            if !(is_half_served || link_has_room) || !is_worthwhile {
                return None;
            }
        }
        Some(PullRequest {
            number: self.last_number + 1,
            messages,
            bytes,
        })
    }

    /// A pull for one message of any size, if `room` bytes are free and no other pull is open.
    pub(super) fn next_of_any_size(&self, budget: Budget, room: usize) -> Option<PullRequest> {
        let may_send = self.count() == 0 && budget.messages > 0 && budget.bytes >= room;
        may_send.then_some(PullRequest {
            number: self.last_number + 1,
            messages: 1,
            bytes: ANY_SIZE,
        })
    }

    /// Whether a pull for a message of any size is open.
    pub(super) fn is_of_any_size(&self) -> bool {
        self.open().any(|pull| pull.request.bytes == ANY_SIZE)
    }

    /// Whether the next message can be of any size. A pull that jetsink has given up can still
    /// deliver.
    pub(super) const fn may_bring_any_size(&self) -> bool {
        self.awaits_any_size
    }

    /// The limits of an ordinary pull.
    pub(super) const fn limits(&self) -> PullLimits {
        self.limits
    }

    /// The pull was sent.
    pub fn sent(&mut self, request: PullRequest, now: Instant, lifetime: Duration) {
        self.last_number = request.number;
        self.awaits_any_size |= request.bytes == ANY_SIZE;
        self.pulls.push_back(Pull {
            request,
            messages_left: request.messages,
            bytes_left: request.bytes,
            sent: now,
            deadline: now + lifetime,
            has_ended: false,
        });
        if self.pulls.len() > MAX_TRACKED_PULLS {
            self.pulls.pop_front();
        }
    }

    /// A message has arrived.
    pub fn arrived(&mut self, bytes: usize) {
        self.awaits_any_size = false;
        if let Some(pull) = self.pulls.iter_mut().find(|pull| pull.messages_left > 0) {
            pull.messages_left -= 1;
            pull.bytes_left = pull.bytes_left.saturating_sub(bytes);
            if pull.messages_left == 0 {
                self.remove_finished();
            }
        }
    }

    /// The server has announced the end of a pull. `unused` is the number of messages that it did
    /// not send, if it is known.
    pub fn ended(&mut self, number: u64, unused: Option<usize>, now: Instant) -> End {
        let is_named = |pull: &&mut Pull| pull.request.number == number && !pull.has_ended;
        let Some(pull) = self.pulls.iter_mut().find(is_named) else {
            return End::Unknown;
        };
        let requested = pull.request.messages;
        let unused = unused.unwrap_or(pull.messages_left).min(requested);
        // Messages that were counted for this pull, although they came by another one.
        let mut miscounted = unused.saturating_sub(pull.messages_left);
        pull.messages_left = pull.messages_left.saturating_sub(unused);
        pull.has_ended = true;
        pull.deadline = pull.deadline.max(now + QUORUM_TIMEOUT);
        for other in &mut self.pulls {
            let moved = miscounted.min(other.messages_left);
            other.messages_left -= moved;
            miscounted -= moved;
        }
        self.remove_finished();
        if unused < requested {
            End::Served
        } else {
            End::Empty
        }
    }

    fn remove_finished(&mut self) {
        self.pulls
            .retain(|pull| !pull.has_ended || pull.messages_left > 0);
    }

    /// Whether messages are missing of a pull that has ended.
    pub(super) fn awaits_quorum(&self) -> bool {
        self.open().any(|pull| pull.has_ended)
    }

    /// The durable has lost its leader, and with it the messages that waited for a quorum.
    pub(super) fn forget_ended(&mut self) {
        self.pulls.retain(|pull| !pull.has_ended);
    }

    /// Forgets all pulls, as the server does after a reconnect.
    pub fn forget(&mut self) {
        self.pulls.clear();
    }

    /// Forgets pulls whose end is overdue.
    pub fn expire(&mut self, now: Instant) {
        self.pulls.retain(|pull| pull.deadline > now);
    }

    /// Keeps the pulls at least until this time.
    pub(super) fn postpone(&mut self, until: Instant) {
        self.pulls
            .iter_mut()
            .for_each(|pull| pull.deadline = pull.deadline.max(until));
    }

    /// When the oldest open pull was sent.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.open().next().map(|pull| pull.sent)
    }

    fn open(&self) -> impl Iterator<Item = &Pull> {
        self.pulls.iter().filter(|pull| pull.messages_left > 0)
    }

    pub fn count(&self) -> usize {
        self.open().count()
    }

    /// The most pulls that can be waiting at the server. This can exceed [`count`](Self::count),
    /// because any pull whose end is not announced can be the pull that still expects a message.
    pub(super) fn max_waiting_at_server(&self, now: Instant) -> usize {
        let may_wait = |pull: &&Pull| !pull.has_ended && pull.deadline > now;
        let unannounced = self.pulls.iter().filter(may_wait).count();
        unannounced.min(self.messages_left())
    }

    /// When the next pull is given up.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.open().map(|pull| pull.deadline).min()
    }

    pub(super) fn messages_left(&self) -> usize {
        self.open().map(|pull| pull.messages_left).sum()
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.open().map(|pull| pull.bytes_left).sum()
    }
}

/// A pull is given up this long after it has expired at the server.
pub const GRACE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, any, prop_assert, prop_oneof, proptest};

    use super::*;

    const LIMITS: PullLimits = PullLimits {
        messages: 1000,
        bytes: 8 << 20,
        largest_message: 64 << 10,
        waiting: 512,
    };
    const BUDGET: Budget = Budget {
        messages: 2000,
        bytes: 32 << 20,
    };

    const LASTS: Duration = Duration::from_secs(7);

    #[test]
    fn a_second_pull_goes_out_when_the_first_is_half_served() {
        let mut pulls = OpenPulls::new(LIMITS);
        let first = pulls.next(BUDGET).unwrap();
        assert_eq!((first.messages, first.bytes), (1000, 8 << 20));
        pulls.sent(first, Instant::now(), LASTS);
        assert_eq!(pulls.next(BUDGET), None);
        for _ in 0..500 {
            pulls.arrived(600);
        }
        let rest = Budget {
            messages: 1500,
            bytes: (32 << 20) - 500 * 600,
        };
        let second = pulls.next(rest).unwrap();
        assert_eq!((second.number, second.messages), (2, 1000));
    }

    #[test]
    fn a_second_pull_goes_out_at_once_only_in_a_backlog_on_a_link_with_room() {
        for (message_bytes, pending, goes_out) in
            [(10, 5000, true), (10, 0, false), (20, 5000, false)]
        {
            let mut throughput = Throughput::default();
            throughput.arrived(message_bytes, pending, Instant::now());
            let mut pulls = OpenPulls::new(LIMITS);
            pulls.resize(&throughput);
            pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
            assert_eq!(pulls.next(BUDGET).is_some(), goes_out);
        }
    }

    #[test]
    fn no_pull_goes_out_that_the_largest_message_would_not_fit() {
        let pulls = OpenPulls::new(LIMITS);
        assert_eq!(
            pulls.next(Budget {
                messages: 10,
                bytes: (64 << 10) - 1
            }),
            None
        );
        assert_eq!(
            pulls.next(Budget {
                messages: 0,
                bytes: 32 << 20
            }),
            None
        );
    }

    #[test]
    fn a_pull_of_any_size_is_alone() {
        let mut pulls = OpenPulls::new(LIMITS);
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        assert_eq!(pulls.next_of_any_size(BUDGET, 1), None);
        assert_eq!(pulls.ended(1, Some(1000), Instant::now()), End::Empty);
        assert_eq!(
            pulls.next_of_any_size(
                Budget {
                    messages: 1,
                    bytes: 9
                },
                10
            ),
            None
        );
        let request = pulls.next_of_any_size(BUDGET, 10).unwrap();
        assert_eq!((request.number, request.messages, request.bytes), (2, 1, 0));
        pulls.sent(request, Instant::now(), LASTS);
        assert!(pulls.is_of_any_size() && pulls.next(BUDGET).is_none());
        pulls.arrived(100_000);
        assert!(!pulls.is_of_any_size() && pulls.next(BUDGET).is_some());
    }

    #[test]
    fn a_pull_that_is_full_by_count_can_still_wait_at_the_server() {
        let now = Instant::now();
        let mut pulls = OpenPulls::new(PullLimits {
            messages: 10,
            ..LIMITS
        });
        for _ in 0..2 {
            pulls.sent(pulls.next(BUDGET).unwrap(), now, LASTS);
            (0..5).for_each(|_| pulls.arrived(1));
        }
        // The server has divided the last five messages between both pulls.
        assert_eq!((pulls.count(), pulls.max_waiting_at_server(now)), (1, 2));
        assert_eq!(pulls.max_waiting_at_server(now + LASTS), 0);
        pulls.ended(1, Some(2), now);
        assert_eq!(pulls.max_waiting_at_server(now), 1);
        (0..8).for_each(|_| pulls.arrived(1));
        assert_eq!(pulls.max_waiting_at_server(now), 0);
    }

    #[test]
    fn unused_part_of_an_ended_pull_corrects_the_other() {
        let mut pulls = OpenPulls::new(PullLimits {
            messages: 10,
            ..LIMITS
        });
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        for _ in 0..5 {
            pulls.arrived(1);
        }
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        // Four more come; we count them against the first, but the server took two from each.
        for _ in 0..4 {
            pulls.arrived(1);
        }
        assert_eq!(pulls.messages_left(), 11);
        assert_eq!(pulls.ended(1, Some(3), Instant::now()), End::Served);
        assert_eq!(pulls.messages_left(), 8);
        assert_eq!(pulls.ended(2, Some(8), Instant::now()), End::Served);
        assert_eq!(pulls.count(), 0);
    }

    #[test]
    fn a_pull_that_is_full_by_our_count_is_still_believed_when_it_ends() {
        let mut pulls = OpenPulls::new(PullLimits {
            messages: 4,
            ..LIMITS
        });
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        pulls.arrived(1);
        pulls.arrived(1);
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        // Two more come by the second pull; the first seems full, and then expires with two unused.
        pulls.arrived(1);
        pulls.arrived(1);
        assert_eq!((pulls.count(), pulls.messages_left()), (1, 4));
        assert_eq!(pulls.ended(1, Some(2), Instant::now()), End::Served);
        assert_eq!((pulls.count(), pulls.messages_left()), (1, 2));
    }

    #[test]
    fn messages_that_their_status_has_overtaken_keep_their_room() {
        let now = Instant::now();
        let room = Budget {
            messages: 10,
            ..BUDGET
        };
        // The pull is full, or the next message is too large for it.
        for unused in [0, 4] {
            let mut pulls = OpenPulls::new(LIMITS);
            pulls.sent(pulls.next(room).unwrap(), now, LASTS);
            assert_eq!(pulls.ended(1, Some(unused), now), End::Served);
            assert_eq!(pulls.messages_left(), 10 - unused);
            assert!(
                pulls
                    .next(room)
                    .is_none_or(|request| request.messages <= unused)
            );
            for _ in unused..10 {
                assert!(pulls.awaits_quorum());
                pulls.arrived(1);
            }
            assert_eq!(pulls.count(), 0);
        }
    }

    #[test]
    fn overtaken_messages_that_never_come_are_given_up() {
        let now = Instant::now();
        let mut pulls = OpenPulls::new(LIMITS);
        pulls.sent(pulls.next(BUDGET).unwrap(), now, GRACE);
        pulls.ended(1, Some(0), now);
        pulls.expire(now + GRACE);
        assert_eq!(pulls.count(), 1);
        pulls.expire(now + QUORUM_TIMEOUT);
        assert_eq!(pulls.count(), 0);
    }

    #[test]
    fn the_end_of_a_forgotten_pull_changes_nothing() {
        let mut pulls = OpenPulls::new(LIMITS);
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        pulls.forget();
        pulls.sent(pulls.next(BUDGET).unwrap(), Instant::now(), LASTS);
        assert_eq!(pulls.ended(1, Some(1000), Instant::now()), End::Unknown);
        assert_eq!((pulls.count(), pulls.messages_left()), (1, 1000));
        assert_eq!(pulls.ended(2, Some(1000), Instant::now()), End::Empty);
        assert_eq!(pulls.count(), 0);
    }

    #[derive(Clone, Debug)]
    enum Step {
        PullRequest,
        Arrive(usize),
        End(u64, Option<usize>),
        Forget,
    }

    proptest! {
        #[test]
        fn expected_messages_never_exceed_the_request(
            steps in proptest::collection::vec(prop_oneof![
                Just(Step::PullRequest),
                (0usize..2000).prop_map(Step::Arrive),
                (0u64..20, any::<Option<u8>>()).prop_map(|(number, unused)| Step::End(number, unused.map(usize::from))),
                Just(Step::Forget),
            ], 0..200),
        ) {
            let mut pulls = OpenPulls::new(PullLimits { messages: 10, ..LIMITS });
            let budget = Budget { messages: 25, bytes: 1 << 20 };
            for step in steps {
                match step {
                    Step::PullRequest => if let Some(request) = pulls.next(budget) { pulls.sent(request, Instant::now(), LASTS); },
                    Step::Arrive(bytes) => pulls.arrived(bytes),
                    Step::End(number, unused) => {
                        let before = pulls.messages_left();
                        let end = pulls.ended(number, unused, Instant::now());
                        prop_assert!(end != End::Unknown || pulls.messages_left() == before);
                    }
                    Step::Forget => pulls.forget(),
                }
                prop_assert!(pulls.messages_left() <= budget.messages);
                prop_assert!(pulls.bytes_left() <= budget.bytes);
                prop_assert!(pulls.count() <= MAX_OPEN_PULLS);
            }
        }
    }

    #[test]
    fn a_pull_of_any_size_counts_until_a_message_arrives() {
        let mut pulls = OpenPulls::new(PullLimits {
            messages: 10,
            bytes: 1024,
            largest_message: 1024,
            waiting: 2,
        });
        let request = PullRequest {
            number: 1,
            messages: 1,
            bytes: ANY_SIZE,
        };
        pulls.sent(request, Instant::now(), GRACE);
        pulls.forget();
        assert!(pulls.may_bring_any_size());
        pulls.arrived(2000);
        assert!(!pulls.may_bring_any_size());
    }
}
