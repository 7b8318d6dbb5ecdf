//! Keeps the order when deliveries have gone elsewhere (docs/internals/guarantees.md#catching-up,
//! adr/0032).
//!
//! The server numbers the deliveries of a durable. A crash, a takeover, a lost connection and a
//! leader change all show as a gap in these numbers, if they have cost a delivery. From the gap on,
//! arrivals are collected instead of written. When the server counts no unsettled message that is
//! not in memory, they go to the sink, sorted.
//!
//! Where several daemons may work at once although keys keep their order, a daemon catches up only
//! at its start, and only until there is a sign of another client.
//!
//! This file has the requests and the collected messages. `wait.rs` decides what to pull, and when
//! the wait ends.

mod wait;

use std::collections::BTreeSet;
use std::sync::Arc;

use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{ConsumerFacts, Order, Received};
use jetsink_disposition::{Death, LeftBehind};
use jetsink_message::envelope::{Identity, Incarnation};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use self::wait::{CatchUpFailure, CatchUpProgress, CatchUpRules, CatchUpWait, UnsettledCount};
use crate::binding::Durable;
use crate::context::RunnerContext;
use crate::outcome::RunError;
use crate::output::Output;
use crate::settlement::Redelivery;
use crate::work::Work;

/// The part of the intake that holds messages back while older ones may be missing.
pub(crate) struct CatchUp {
    /// The identity and the rules of the latest durable. It is `None` if that durable needs no
    /// catch-up after a gap.
    durable: Option<(Incarnation, CatchUpRules)>,
    /// `None` while nothing is known to be missing.
    wait: Option<Box<CatchUpWait>>,
    /// The consumer sequence of the last delivery. `None`: the next delivery counts as a gap.
    last_delivery: Option<u64>,
    /// Messages that are held back.
    collected: Vec<Received>,
    /// At most one request for the state of the durable.
    requests: JoinSet<Option<CatchUpPoll>>,
    /// Allows one line a minute about a wait that was given up.
    log_throttle: LogThrottle<60>,
    context: Arc<RunnerContext>,
}

/// The state of the durable, and the unsettled messages in memory before it was requested.
#[derive(Debug)]
pub(crate) struct CatchUpPoll {
    pub(crate) facts: ConsumerFacts,
    pub(crate) requested_at: Instant,
    in_memory_before: BTreeSet<Identity>,
}

impl CatchUp {
    pub(crate) fn new(context: &Arc<RunnerContext>) -> Self {
        Self {
            durable: None,
            wait: None,
            last_delivery: Some(0),
            collected: Vec::new(),
            requests: JoinSet::new(),
            log_throttle: LogThrottle::default(),
            context: Arc::clone(context),
        }
    }

    /// Continues with a new binding. A wait goes on if the durable is the same.
    pub(super) fn bind(&mut self, durable: &Durable, crash_limit: u64, output: &mut Output) {
        let settings = &self.context.settings;
        // A durable with the ack policy `all` is reset after a gap, which restores the order.
        let has_key_order = settings.keeps_key_order && !durable.settles_together;
        let has_order =
            has_key_order || (settings.order != Order::Any && !durable.settles_together);
        let keeps_order = durable.needs_standby(settings) || (durable.is_pinned && has_order);
        output.keep_suspects_in_order(keeps_order || settings.keeps_key_order);
        let rules = CatchUpRules::new(
            durable,
            crash_limit,
            self.context.unacked.capacity(),
            keeps_order,
        );
        let next = keeps_order.then_some((durable.incarnation, rules));
        let incarnation = |(incarnation, _): (Incarnation, CatchUpRules)| incarnation;
        if next.map(incarnation) != self.durable.map(incarnation) {
            self.forget_durable(output);
        }
        self.durable = next;
        self.note_interruption();
        if has_key_order
            && !keeps_order
            && durable.left_behind.is_some()
            && durable.waiting_pulls == 0
        {
            self.last_delivery = None;
            self.wait = Some(Box::new(CatchUpWait::new(rules, Instant::now())));
        }
    }

    /// Ends a wait and passes on the collected messages, because their durable is gone.
    pub(crate) fn forget_durable(&mut self, output: &mut Output) {
        output.put_back(self.end_wait());
        self.last_delivery = Some(0);
    }

    pub(crate) const fn keeps_order(&self) -> bool {
        self.durable.is_some()
    }

    /// Begins a wait if the deliveries have a gap in their numbers, or include a redelivery. Call
    /// it before any of them is [held](Self::hold).
    pub(crate) fn observe(&mut self, deliveries: &[Received], now: Instant) {
        let of_durable = self.durable.map(|(_, rules)| rules);
        let Some(rules) = of_durable.or_else(|| self.wait().map(CatchUpWait::rules)) else {
            return;
        };
        // Messages without a consumer sequence were read from the stream, not delivered.
        let envelopes = deliveries.iter().map(Received::envelope);
        for envelope in envelopes.filter(|envelope| envelope.consumer_sequence > 0) {
            let last = self.last_delivery.replace(envelope.consumer_sequence);
            let is_gap = last != Some(envelope.consumer_sequence - 1);
            let is_redelivery = envelope.delivery_count > 1;
            if is_gap || is_redelivery {
                self.wait
                    .get_or_insert_with(|| Box::new(CatchUpWait::new(rules, now)));
            }
            if let Some(wait) = &mut self.wait {
                if is_gap && last.is_some() {
                    wait.note_gap();
                }
                if is_gap {
                    // The response would not cover what this gap has lost.
                    self.requests = JoinSet::new();
                }
                wait.note_delivery(is_redelivery, now);
            }
        }
    }

    /// Keeps a message back during a wait. Otherwise returns it.
    pub(super) fn hold(&mut self, received: Received, now: Instant) -> Option<Received> {
        let Some(wait) = &mut self.wait else {
            return Some(received);
        };
        wait.note_collected(received.counted_deliveries(), now);
        self.collected.push(received);
        None
    }

    /// Notes a failed pull or a new binding, either of which may have lost redeliveries.
    pub(super) fn note_interruption(&mut self) {
        if let Some(wait) = &mut self.wait {
            wait.note_interruption();
        }
    }

    /// Makes the next delivery count as a gap. Messages that were given back are missing now,
    /// although the numbers of the deliveries do not show that.
    pub(crate) fn expect_gap(&mut self) {
        self.last_delivery = None;
        self.requests = JoinSet::new();
    }

    /// Returns how many messages the open pulls can ask for together. Returns `None` if nothing is
    /// missing.
    pub(crate) fn wanted(&self, now: Instant) -> Option<usize> {
        self.wait()
            .map(|wait| wait.wanted(self.context.unacked.room_with_reserve(), now))
    }

    /// Asks for the state of the durable, if that is due.
    pub(crate) fn request_if_due(&mut self, output: &Output, now: Instant) {
        let is_due = self.wait().is_some_and(|wait| wait.next_request() <= now);
        // Messages that are being given back would count as being here.
        if !is_due || !self.requests.is_empty() || output.status().is_giving_back {
            return;
        }
        let Some(bound) = self.context.binding.get() else {
            return;
        };
        let in_memory = self.context.unacked.unsettled(bound.durable.incarnation);
        let in_memory_before = in_memory
            .into_iter()
            .map(|(identity, _)| identity)
            .collect();
        self.requests.spawn(async move {
            // The monitor makes the same request, and reports its failures.
            let facts = bound.watch.facts().await.ok()?;
            (facts.incarnation == bound.durable.incarnation).then_some(CatchUpPoll {
                facts,
                requested_at: now,
                in_memory_before,
            })
        });
    }

    /// Waits for a response. Returns `None` if the request has failed. Cancel-safe.
    pub(super) async fn next_response(&mut self) -> Result<Option<CatchUpPoll>, RunError> {
        let Some(response) = self.requests.join_next().await else {
            return std::future::pending().await;
        };
        let response = response.map_err(|error| RunError::task_failed(&error))?;
        if let (None, Some(wait)) = (&response, &mut self.wait) {
            wait.note_failed_request(Instant::now());
        }
        Ok(response)
    }

    /// Ends the wait if the response allows it. Returns the unsettled messages if one of them may
    /// crash the process, so that the caller pulls them one at a time. A backfill keeps the messages
    /// `beyond_range` without their payloads, so they are not missing.
    pub(super) fn accept(
        &mut self,
        response: &CatchUpPoll,
        beyond_range: usize,
        is_standing_by: bool,
        output: &mut Output,
    ) -> Option<LeftBehind> {
        let now = Instant::now();
        let unsettled_count = self.unsettled_count(response, beyond_range, is_standing_by);
        let Some(wait) = &mut self.wait else {
            return None;
        };
        let (rules, waited, redeliveries) = (wait.rules(), wait.age(now), wait.redeliveries());
        match wait.assess(unsettled_count, now) {
            CatchUpProgress::Waiting if unsettled_count.is_memory_full => {
                self.make_room(&response.facts, unsettled_count.missing, output, now);
            }
            CatchUpProgress::Waiting => {}
            CatchUpProgress::Complete => {
                if redeliveries > 0 {
                    info!(
                        redeliveries,
                        ?waited,
                        "caught up: jetsink has all unsettled messages, and writes them in order"
                    );
                } else {
                    debug!(?waited, "no unsettled message is missing");
                }
                output.put_back(self.end_wait());
            }
            CatchUpProgress::PinLost => {
                info!(
                    messages = self.collected.len(),
                    "the pin was lost while catching up: jetsink gives the collected messages back"
                );
                self.give_back(output);
            }
            CatchUpProgress::GivenUp(why) => {
                self.give_up(why, unsettled_count.missing, rules, output);
                return (why == CatchUpFailure::NearCrashLimit).then_some(LeftBehind {
                    delivered: response.facts.delivered,
                    death: Death::OfProcess {
                        redelivered: response.facts.redelivered,
                    },
                    longest_ack_wait: rules.max_wait,
                });
            }
        }
        None
    }

    /// Frees memory for the `missing` messages. The collected ones that directly follow the ack floor
    /// can be written. Failing that, the newest go back to the server, once in an ack wait.
    fn make_room(
        &mut self,
        facts: &ConsumerFacts,
        missing: usize,
        output: &mut Output,
        now: Instant,
    ) {
        let sequence = |received: &Received| received.identity().sequence;
        self.collected.sort_by_key(sequence);
        let pairs = self
            .collected
            .iter()
            .map(sequence)
            .zip(facts.ack_floor + 1..);
        let oldest = pairs.take_while(|(own, next)| own == next).count();
        if oldest > 0 {
            return output.put_back(self.collected.drain(..oldest).map(Work::New).collect());
        }
        let Some(wait) = self.wait.as_mut().filter(|wait| wait.is_overdue(now)) else {
            return;
        };
        let kept = self
            .collected
            .len()
            .saturating_sub(missing)
            .max(self.collected.len() / 2);
        let can_go =
            |received: &mut Received| wait.rules().may_return(received.counted_deliveries());
        let newest = self
            .collected
            .extract_if(kept.., can_go)
            .map(Work::New)
            .collect();
        wait.note_room(now);
        output.start_giving_back(newest, Redelivery::AfterFullAckWait);
    }

    /// Drops the collected messages that another client has settled. A new leader can have given
    /// them to both.
    pub(crate) fn drop_settled(&mut self, facts: &ConsumerFacts, output: &mut Output) {
        let is_settled = |received: &mut Received| received.identity().sequence <= facts.ack_floor;
        let settled = self.collected.extract_if(.., is_settled);
        output.start_giving_back(settled.map(Work::New).collect(), Redelivery::Silently);
    }

    /// Returns whether the oldest unsettled message is among the collected ones. After an expired
    /// lease two daemons can both have it, so it no longer counts once the wait is overdue.
    pub(crate) fn has_oldest(&self, facts: &ConsumerFacts, now: Instant) -> bool {
        let is_oldest = |received: &Received| received.identity().sequence <= facts.ack_floor + 1;
        self.wait().is_some_and(|wait| !wait.is_overdue(now))
            && self.collected.iter().any(is_oldest)
    }

    /// Compares the server's count with the memory. In doubt a message counts as missing, which
    /// only costs another request.
    fn unsettled_count(
        &self,
        response: &CatchUpPoll,
        beyond_range: usize,
        is_standing_by: bool,
    ) -> UnsettledCount {
        let facts = &response.facts;
        // Only a message that was unsettled here before and after the request is surely counted.
        let mut in_memory = self.context.unacked.unsettled(facts.incarnation);
        in_memory.retain(|(identity, _)| {
            // After a reset the server no longer counts what it had delivered before.
            (facts.ack_floor + 1..=facts.delivered).contains(&identity.sequence)
                && response.in_memory_before.contains(identity)
        });
        let redelivered_in_memory = in_memory.iter().filter(|(_, deliveries)| *deliveries > 1);
        let only_collected = self.context.unacked.usage().batches.messages <= self.collected.len();
        UnsettledCount {
            missing: facts
                .ack_pending
                .saturating_sub(in_memory.len() + beyond_range),
            were_redelivered: facts.redelivered > redelivered_in_memory.count(),
            collected: self.collected.len(),
            is_memory_full: only_collected && self.context.unacked.room_with_reserve() == 0,
            is_standing_by,
        }
    }

    /// Passes on the collected messages although older messages are missing.
    fn give_up(
        &mut self,
        why: CatchUpFailure,
        missing: usize,
        rules: CatchUpRules,
        output: &mut Output,
    ) {
        self.context.metrics.catch_ups_abandoned.increment();
        if self.log_throttle.is_due() {
            warn!(
                missing,
                "jetsink stops catching up, so messages may be stored out of order: {why}"
            );
        }
        if why == CatchUpFailure::NearCrashLimit {
            // Another message could crash the process while these are in memory, so they go first.
            let mut messages = std::mem::take(&mut self.collected);
            messages.sort_by_key(|received| {
                let may_wait = rules.may_collect(received.counted_deliveries());
                (may_wait, received.identity())
            });
            output.push_suspects(messages);
        }
        output.put_back(self.end_wait());
    }

    /// Ends a wait by giving the collected messages back, so that the next daemon can sort them.
    pub(crate) fn give_back(&mut self, output: &mut Output) {
        if self.is_waiting() {
            output.give_back(self.end_wait());
            self.expect_gap();
        }
    }

    /// Ends the wait, and returns the collected messages in the order of the stream.
    fn end_wait(&mut self) -> Vec<Work> {
        self.wait = None;
        self.requests = JoinSet::new();
        let mut messages = std::mem::take(&mut self.collected);
        messages.sort_by_key(|received| received.identity().sequence);
        messages.into_iter().map(Work::New).collect()
    }

    /// Ends a wait, since all messages in memory are about to be dropped. The next delivery begins
    /// a new one.
    pub(super) fn restart(&mut self, output: &mut Output) {
        output.put_back(self.end_wait());
        self.expect_gap();
    }

    pub(crate) const fn collected(&self) -> usize {
        self.collected.len()
    }

    /// Returns whether a collected message is close to the crash limit. The next response ends the
    /// wait.
    pub(super) fn has_suspect(&self) -> bool {
        self.wait().is_some_and(CatchUpWait::has_suspect)
    }

    /// Returns the time at which the loop must wake for a pull or a request.
    pub(crate) fn next_wake(&self, now: Instant) -> Option<Instant> {
        self.wait()?
            .wake_times()
            .into_iter()
            .filter(|at| *at > now)
            .min()
    }

    /// Returns the text for readiness.
    pub(crate) fn detail(&self) -> Option<Arc<str>> {
        self.wait()?.detail()
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.wait().is_some()
    }

    fn wait(&self) -> Option<&CatchUpWait> {
        self.wait.as_deref()
    }
}
