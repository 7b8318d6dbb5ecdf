//! Where the order needs it, lets one daemon work while the others stand by
//! (docs/internals/guarantees.md#one-daemon-works, adr/0044). Pure: the caller passes the time and
//! the state of the durable.
//!
//! The server does not say who uses a durable. A daemon without pulls sees another client by a
//! waiting pull, or by a position that moves. A busy client can show neither for a while, so two
//! daemons can both pull. Their catch-ups then keep the order, and one of them gives way.

use std::time::Duration;

use jetsink_delivery::{ConsumerFacts, Received};
use tokio::time::Instant;

use crate::binding::Durable;

/// How long a durable must look unused before a daemon takes it over. An idle client has no pull
/// for a moment after each of its pulls has expired.
const WATCH_TIME: Duration = Duration::from_millis(500);
/// The same if another client was seen and messages are unsettled, since its write can be slow.
const WATCH_TIME_WHILE_UNSETTLED: Duration = Duration::from_secs(5);
/// The time between two requests while a decision is near, and otherwise.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a daemon must not pull so that a standby takes over.
pub(crate) const TAKEOVER_TIME: Duration = Duration::from_secs(8);
/// One sign of another client can be a pull of jetsink's own that has just ended.
const SIGHTINGS_TO_GIVE_WAY: u32 = 2;

/// Whether this daemon works.
#[derive(Debug)]
pub(crate) struct Standby {
    state: State,
    ack_wait: Duration,
    /// The consumer sequence up to which this daemon can explain all deliveries.
    last_delivery: Option<u64>,
    /// When a pull last brought messages or ended.
    last_pull: Instant,
    /// The signs of another client while this daemon works.
    sightings: u32,
    /// The watch time while messages are unsettled. It doubles whenever this daemon has to give
    /// way, so that it does not disturb a slow worker again and again.
    patience: Duration,
    next_request: Option<Instant>,
    /// That request follows a response which has left a doubt.
    is_repeat: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Working,
    /// The server has not responded since an interruption, which can have lost deliveries.
    Offline,
    StandingBy(Watch),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Watch {
    /// The last delivery and the ack floor, and since when the durable has looked unused there.
    unused: Option<((u64, u64), Instant)>,
    has_seen_client: bool,
}

/// A response about the durable, with what this daemon has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    pub(crate) facts: ConsumerFacts,
    pub(crate) requested_at: Instant,
    pub(crate) own_pulls: usize,
    pub(crate) is_catching_up: bool,
    pub(crate) has_oldest: bool,
    /// Keeps several standbys from taking over at once.
    pub(crate) jitter: Duration,
}

/// What a response has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Change {
    None,
    /// Another client works, and this daemon stands by.
    StandsBy,
    TakesOver,
}

impl Standby {
    pub(crate) fn new(durable: &Durable, now: Instant) -> Self {
        let may_be_used = durable.waiting_pulls > 0 || durable.unsettled > 0;
        Self {
            state: if may_be_used {
                State::StandingBy(Watch::default())
            } else {
                State::Working
            },
            ack_wait: durable.ack_wait,
            last_delivery: None,
            last_pull: now,
            sightings: 0,
            patience: WATCH_TIME_WHILE_UNSETTLED,
            next_request: may_be_used.then_some(now),
            is_repeat: false,
        }
    }

    pub(crate) const fn is_standing_by(&self) -> bool {
        matches!(self.state, State::StandingBy(_))
    }

    /// Whether this daemon stands by for a client that it has seen.
    pub(crate) const fn has_seen_client(&self) -> bool {
        matches!(
            self.state,
            State::StandingBy(Watch {
                has_seen_client: true,
                ..
            })
        )
    }

    /// Whether another client waits for the messages that this daemon has.
    pub(crate) const fn is_awaited(&self) -> bool {
        self.sightings > 0
    }

    pub(crate) const fn next_request(&self) -> Option<Instant> {
        self.next_request
    }

    /// Returns whether the state of the durable must be requested now.
    pub(crate) fn take_due_request(&mut self, now: Instant) -> bool {
        self.next_request.take_if(|due| *due <= now).is_some()
    }

    /// Notes a failed pull or request, or a new binding.
    pub(crate) fn note_interruption(&mut self, now: Instant) {
        match &mut self.state {
            State::StandingBy(watch) => watch.unused = None,
            State::Working | State::Offline => self.state = State::Offline,
        }
        self.last_pull = now;
        self.sightings = 0;
        self.next_request.get_or_insert(now + FAST_POLL_INTERVAL);
    }

    /// Notes the result of a pull, which can be empty.
    pub(crate) fn note_pull(&mut self, deliveries: &[Received], now: Instant) {
        self.last_pull = now;
        if self.state != State::Working || deliveries.is_empty() {
            return;
        }
        let numbers = deliveries
            .iter()
            .map(|received| received.envelope().consumer_sequence);
        for number in numbers.filter(|number| *number > 0) {
            let last = self.last_delivery.replace(number);
            self.sightings += u32::from(last.is_some_and(|last| number > last + 1));
        }
    }

    /// Decides from the state of the durable.
    pub(crate) fn note(&mut self, sighting: &Sighting, now: Instant) -> Change {
        match self.state {
            State::Working => self.note_while_working(sighting, now),
            State::Offline => {
                self.work(sighting);
                Change::None
            }
            State::StandingBy(watch) => self.note_while_standing_by(watch, sighting, now),
        }
    }

    fn note_while_working(&mut self, sighting: &Sighting, now: Instant) -> Change {
        // Otherwise the response can count a pull or a delivery of this daemon.
        let is_current = self.last_pull < sighting.requested_at;
        let has_other_delivery = sighting.own_pulls == 0
            && self
                .last_delivery
                .is_some_and(|last| sighting.facts.last_delivery > last);
        if is_current && (sighting.has_other_pull() || has_other_delivery) {
            self.sightings += 1;
        } else if !sighting.is_catching_up {
            self.sightings = 0;
        }
        if sighting.has_oldest || (self.sightings == 0 && (is_current || self.is_repeat)) {
            self.is_repeat = false;
            return Change::None;
        }
        self.is_repeat = true;
        self.next_request = Some(now + FAST_POLL_INTERVAL);
        if self.sightings < SIGHTINGS_TO_GIVE_WAY {
            return Change::None;
        }
        if sighting.is_catching_up {
            self.patience = (self.patience * 2).min(self.ack_wait.max(WATCH_TIME_WHILE_UNSETTLED));
        }
        self.give_way(now);
        Change::StandsBy
    }

    fn note_while_standing_by(
        &mut self,
        mut watch: Watch,
        sighting: &Sighting,
        now: Instant,
    ) -> Change {
        let facts = &sighting.facts;
        let position = (facts.last_delivery, facts.ack_floor);
        let has_moved = watch.unused.is_some_and(|(before, _)| before != position);
        let is_used = sighting.has_other_pull() || has_moved;
        let is_news = is_used && !watch.has_seen_client;
        watch.has_seen_client |= is_used;
        let since = match watch.unused {
            Some((_, since)) if !is_used && sighting.own_pulls == 0 => since,
            Some(_) | None => now,
        };
        watch.unused = Some((position, since)).filter(|_| !sighting.has_other_pull());
        let watch_time = match (watch.has_seen_client, facts.ack_pending) {
            (false, _) => WATCH_TIME,
            (true, 0) => WATCH_TIME + sighting.jitter,
            (true, _) => self.patience + sighting.jitter,
        };
        if now >= since + watch_time {
            self.work(sighting);
            return Change::TakesOver;
        }
        self.state = State::StandingBy(watch);
        self.next_request = Some(if is_used {
            now + POLL_INTERVAL
        } else {
            (now + FAST_POLL_INTERVAL.max(watch_time / 10)).min(since + watch_time)
        });
        if is_news {
            Change::StandsBy
        } else {
            Change::None
        }
    }

    /// Stands by for a client that was just seen.
    pub(crate) fn give_way(&mut self, now: Instant) {
        self.sightings = 0;
        self.next_request = Some(now + FAST_POLL_INTERVAL);
        self.state = State::StandingBy(Watch {
            unused: None,
            has_seen_client: true,
        });
    }

    const fn work(&mut self, sighting: &Sighting) {
        self.state = State::Working;
        self.last_delivery = Some(sighting.facts.last_delivery);
        self.next_request = None;
    }
}

impl Sighting {
    const fn has_other_pull(&self) -> bool {
        self.facts.waiting_pulls > self.own_pulls
    }
}
