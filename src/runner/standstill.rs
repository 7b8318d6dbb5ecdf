//! Notices when no message moves: a daemon that is connected and receives nothing must not look
//! healthy.
//!
//! All other reasons for not being ready name something that failed. This one is for silent
//! failures: messages wait and jetsink pulls, but none arrives; or messages are in memory and no
//! write ends. It is checked each time the state of the durable is read, and ends when a message
//! moves. A loop that waits on purpose (a hold, an open breaker, the parking limit, a search
//! for malformed messages, a graceful stop) does not count.

use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::ConsumerFacts;
use tokio::time::Instant;

/// The state of the loop when the state of the durable was read.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoopState {
    /// The messages in memory, without the rejected messages that wait for dead letters.
    pub(super) in_flight: usize,
    /// The loop waits on purpose.
    pub(super) waits: bool,
    pub(super) open_pulls: usize,
}

/// Notices when the loop stands still.
#[derive(Debug)]
pub(super) struct StandstillDetector {
    /// When something last moved: deliveries came, or a round ended.
    last_progress: Instant,
    /// The position of the durable (delivered, ack floor) at the last check. Set only if the
    /// durable had pending messages then, and jetsink had no message in memory.
    starved_position: Option<(u64, u64)>,
    /// The longest time that a round can take.
    max_round_duration: Duration,
    max_ack_pending: Option<usize>,
    /// What readiness says while nothing moves.
    detail: Option<Arc<str>>,
}

/// Readiness must report a problem within ten seconds. So an idle loop is checked after this time,
/// and a second time soon after if messages wait.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

impl StandstillDetector {
    pub(super) const fn new(max_round_duration: Duration, now: Instant) -> Self {
        Self {
            last_progress: now,
            starved_position: None,
            max_round_duration,
            max_ack_pending: None,
            detail: None,
        }
    }

    /// Starts to watch a newly bound durable.
    pub(super) fn begin(&mut self, max_ack_pending: Option<usize>, now: Instant) {
        self.max_ack_pending = max_ack_pending;
        self.note_progress(now);
    }

    /// Notes that a message has moved, which ends a standstill.
    pub(super) fn note_progress(&mut self, now: Instant) {
        self.last_progress = now;
        self.starved_position = None;
        self.detail = None;
    }

    /// Returns what readiness says while nothing moves.
    pub(super) fn detail(&self) -> Option<Arc<str>> {
        self.detail.clone()
    }

    /// Returns the delay until the state of the durable is read again.
    pub(super) fn next_check(&self, interval: Duration, in_flight: usize) -> Duration {
        match (self.starved_position, in_flight) {
            (Some(_), _) if self.detail.is_none() => interval.min(RECHECK_INTERVAL),
            (_, 0) => interval.min(IDLE_CHECK_INTERVAL),
            _ => interval,
        }
    }

    /// Updates the text for readiness. The loop stands still if its writes take too long, or if it
    /// is *starved*: the durable has pending messages, but has not moved between two checks.
    pub(super) fn check(&mut self, facts: ConsumerFacts, loop_state: LoopState, now: Instant) {
        let before = self.starved_position.take();
        if loop_state.waits || facts.paused {
            return self.note_progress(now);
        }
        let stalled_for = now.duration_since(self.last_progress);
        let detail = if loop_state.in_flight > 0 {
            (stalled_for > self.max_round_duration)
                .then(|| describe_stuck_writes(loop_state.in_flight, stalled_for))
        } else {
            let position = (facts.delivered, facts.ack_floor);
            let is_starved = facts.pending > 0;
            self.starved_position = is_starved.then_some(position);
            (is_starved && before == Some(position))
                .then(|| self.describe_starvation(facts, loop_state, stalled_for))
        };
        self.detail = detail.map(Into::into);
    }

    fn describe_starvation(
        &self,
        facts: ConsumerFacts,
        loop_state: LoopState,
        stalled_for: Duration,
    ) -> String {
        let pending = facts.pending;
        let unsettled = facts.ack_pending;
        let seconds = stalled_for.as_secs();
        match self.max_ack_pending.filter(|limit| unsettled >= *limit) {
            Some(limit) => format!(
                "{pending} messages wait and the server has delivered none for {seconds} s: another client has {unsettled} \
                 unsettled messages, and max_ack_pending is {limit}. Find this client (nats consumer info), or raise \
                 max_ack_pending"
            ),
            // The server drops a pull if it cannot send the messages to the client.
            None if facts.waiting_pulls == 0 && loop_state.open_pulls > 0 => format!(
                "{pending} messages wait and the server has delivered none for {seconds} s, and no pull of jetsink \
                 waits there any more. If another account owns the stream, its export of $JS.API.> needs the response type \
                 Stream. Otherwise check the leader of the durable (nats consumer info)"
            ),
            None => format!(
                "{pending} messages wait and the server has delivered none for {seconds} s, although jetsink has {} \
                 open pulls and {} pulls wait at the server. Check the leader of the durable (nats consumer info)",
                loop_state.open_pulls, facts.waiting_pulls
            ),
        }
    }
}

fn describe_stuck_writes(in_flight: usize, stalled_for: Duration) -> String {
    format!(
        "{in_flight} messages are in memory and no write has ended for {} s, longer than a write and its retry can take; if this \
         lasts, restart jetsink and report it with the log",
        stalled_for.as_secs()
    )
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::Incarnation;

    use super::*;

    const FACTS: ConsumerFacts = ConsumerFacts {
        incarnation: Incarnation(1),
        waiting_pulls: 1,
        ack_pending: 5,
        pending: 15,
        redelivered: 0,
        ack_floor: 0,
        delivered: 5,
        last_delivery: 0,
        paused: false,
    };
    const ASKING: LoopState = LoopState {
        in_flight: 0,
        waits: false,
        open_pulls: 1,
    };
    const ROUND: Duration = Duration::from_secs(60);

    fn standstill() -> StandstillDetector {
        let mut standstill = StandstillDetector::new(ROUND, Instant::now());
        standstill.begin(Some(5), Instant::now());
        standstill
    }

    fn check(
        standstill: &mut StandstillDetector,
        facts: ConsumerFacts,
        loop_state: LoopState,
        now: Instant,
    ) -> Option<Arc<str>> {
        standstill.check(facts, loop_state, now);
        standstill.detail()
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_nobody_gets_at_two_checks_are_a_standstill() {
        let mut standstill = standstill();
        let now = Instant::now();
        assert_eq!(
            check(&mut standstill, FACTS, ASKING, now),
            None,
            "one check alone proves nothing"
        );
        let said = check(
            &mut standstill,
            FACTS,
            ASKING,
            now + Duration::from_secs(10),
        )
        .expect("a standstill");
        assert!(
            said.contains("15 messages wait") && said.contains("max_ack_pending is 5"),
            "{said}"
        );
        standstill.note_progress(now);
        assert_eq!(
            standstill.detail(),
            None,
            "the standstill ends when a message moves"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_works_on_the_durable_is_progress() {
        let mut standstill = standstill();
        let now = Instant::now();
        for step in 0..5 {
            let facts = ConsumerFacts {
                delivered: 5 + step,
                ..FACTS
            };
            assert_eq!(
                check(&mut standstill, facts, ASKING, now),
                None,
                "another daemon gets the messages"
            );
        }
        let none = ConsumerFacts {
            pending: 0,
            ..FACTS
        };
        let paused = ConsumerFacts {
            paused: true,
            ..FACTS
        };
        let waiting = LoopState {
            waits: true,
            ..ASKING
        };
        for (facts, loop_state) in [(none, ASKING), (paused, ASKING), (FACTS, waiting)] {
            let mut standstill = StandstillDetector::new(ROUND, now);
            assert_eq!(
                [
                    check(&mut standstill, facts, loop_state, now),
                    check(&mut standstill, facts, loop_state, now)
                ],
                [None, None]
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_outlasts_its_deadline_is_one() {
        let mut standstill = standstill();
        let now = Instant::now();
        let working = LoopState {
            in_flight: 3,
            ..ASKING
        };
        assert_eq!(check(&mut standstill, FACTS, working, now + ROUND), None);
        let late = now + ROUND + Duration::from_secs(1);
        let said = check(&mut standstill, FACTS, working, late).expect("a standstill");
        assert!(said.contains("3 messages are in memory"), "{said}");
        standstill.note_progress(late);
        assert_eq!(check(&mut standstill, FACTS, working, late), None);
    }

    #[tokio::test(start_paused = true)]
    async fn who_may_be_starved_is_checked_again_soon() {
        let mut standstill = standstill();
        let interval = Duration::from_secs(10);
        assert_eq!(
            [0, 3].map(|in_flight| standstill.next_check(interval, in_flight)),
            [IDLE_CHECK_INTERVAL, interval]
        );
        check(&mut standstill, FACTS, ASKING, Instant::now());
        assert_eq!(standstill.next_check(interval, 0), RECHECK_INTERVAL);
        assert_eq!(
            standstill.next_check(Duration::from_secs(1), 0),
            Duration::from_secs(1)
        );
    }
}
