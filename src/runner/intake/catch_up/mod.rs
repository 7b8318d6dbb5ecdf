//! Keeps the order when deliveries have gone elsewhere (docs/internals/guarantees.md#catching-up,
//! adr/0032).
//!
//! The server numbers the deliveries of a durable. A crash, a takeover, a lost connection and a
//! leader change all show as a gap in these numbers, if they have cost a delivery. From the gap on,
//! arrivals are collected instead of written. When the server counts no unsettled message that is
//! not in memory, they go to the sink, sorted.
//!
//! Where only keys keep their order, several daemons may share an unpinned durable. A
//! daemon then catches up only at its start, and only until it sees another client.
//!
//! This file has the states and the requests. `wait.rs` decides what to pull and when to give up.

mod wait;

use std::collections::BTreeSet;
use std::sync::Arc;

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
use crate::work::Work;

/// The part of the intake that holds messages back while older ones may be missing.
pub(crate) struct CatchUp {
    order: Order,
    strict: bool,
    /// The identity and the rules of the latest durable. It is `None` if that durable needs no
    /// catch-up after a gap.
    durable: Option<(Incarnation, CatchUpRules)>,
    state: CatchUpState,
    /// Set only during the wait at startup on a durable that other daemons may share.
    startup: Option<ClientsAtStartup>,
    /// The consumer sequence of the last delivery. `None`: the next delivery counts as a gap.
    last_delivery: Option<u64>,
    /// Messages that are held back, in the order of their arrival.
    collected: Vec<Received>,
    /// At most one request for the state of the durable.
    requests: JoinSet<Option<CatchUpPoll>>,
    context: Arc<RunnerContext>,
}

enum CatchUpState {
    /// Nothing is known to be missing.
    Flowing,
    Waiting(Box<CatchUpWait>),
    /// A wait was given up. Its cause counts as lasting until the deliveries have had no gap for a
    /// while. Otherwise two daemons on one durable would wait for each other at every message.
    Suspended {
        until: Instant,
    },
}

/// What a wait at startup knows about other clients of the durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientsAtStartup {
    BeforeFirstPull,
    Alone,
    /// Another client has pulled, so the unsettled messages may never come.
    Shared,
}

/// The state of the durable, and the unsettled messages in memory before it was requested.
#[derive(Debug)]
pub(crate) struct CatchUpPoll {
    facts: ConsumerFacts,
    in_memory_before: BTreeSet<Identity>,
}

/// The state of the rest of the event loop when the server's count arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PullConditions {
    /// Nothing but the catch-up limits the pulls.
    pub(crate) may_pull: bool,
    /// Unsettled messages that a backfill keeps without their payloads. They are not missing.
    pub(crate) messages_beyond_range: usize,
}

impl CatchUp {
    pub(crate) fn new(context: &Arc<RunnerContext>) -> Self {
        let settings = &context.settings;
        Self {
            order: settings.order,
            strict: settings.strict,
            durable: None,
            state: CatchUpState::Flowing,
            startup: None,
            last_delivery: Some(0),
            collected: Vec::new(),
            requests: JoinSet::new(),
            context: Arc::clone(context),
        }
    }

    /// Continues with a new binding. A wait goes on if the durable is the same.
    pub(super) fn bind(&mut self, durable: &Durable, crash_limit: u64, output: &mut Output) {
        let has_key_order = self.context.settings.keeps_key_order;
        // A durable with the ack policy `all` is reset after a gap, which restores the order.
        let keeps_order = (self.strict || durable.is_pinned)
            && (self.order != Order::Any || has_key_order)
            && !durable.settles_together;
        let rules = CatchUpRules::new(durable, crash_limit, self.context.unacked.capacity());
        let next = keeps_order.then_some((durable.incarnation, rules));
        let incarnation = |(incarnation, _): (Incarnation, CatchUpRules)| incarnation;
        if next.map(incarnation) != self.durable.map(incarnation) {
            self.forget_durable(output);
        }
        self.durable = next;
        output.keep_suspects_in_order(keeps_order || has_key_order);
        self.note_interruption();
        if has_key_order
            && !keeps_order
            && !durable.settles_together
            && durable.left_behind.is_some()
        {
            self.last_delivery = None;
            self.startup = Some(ClientsAtStartup::BeforeFirstPull);
            self.begin_wait(rules, Instant::now());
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
            if is_gap && last.is_some() {
                self.startup = self.startup.map(|_| ClientsAtStartup::Shared);
            }
            if is_gap || is_redelivery {
                self.begin_wait(rules, now);
            }
            if let CatchUpState::Waiting(wait) = &mut self.state {
                if is_gap {
                    // The response would not cover what this gap has lost.
                    self.requests = JoinSet::new();
                    wait.note_gap();
                }
                wait.note_delivery(is_redelivery, now);
            }
        }
    }

    /// Begins a wait, since older messages may be unsettled. A suspension is prolonged instead.
    fn begin_wait(&mut self, rules: CatchUpRules, now: Instant) {
        match &mut self.state {
            CatchUpState::Waiting(_) => {}
            CatchUpState::Suspended { until } if now < *until => *until = now + rules.max_wait,
            CatchUpState::Flowing | CatchUpState::Suspended { .. } => {
                self.state = CatchUpState::Waiting(Box::new(CatchUpWait::new(rules, now)));
            }
        }
    }

    /// Keeps a message back during a wait. Otherwise returns it.
    pub(super) fn hold(&mut self, received: Received, now: Instant) -> Option<Received> {
        let CatchUpState::Waiting(wait) = &mut self.state else {
            return Some(received);
        };
        wait.note_collected(received.counted_deliveries(), now);
        self.collected.push(received);
        None
    }

    /// Notes a failed pull or a new binding, either of which may have lost redeliveries.
    pub(super) fn note_interruption(&mut self) {
        if let CatchUpState::Waiting(wait) = &mut self.state {
            wait.note_interruption();
        }
    }

    /// Makes the next delivery count as a gap. Messages that were given back are missing now,
    /// although the numbers of the deliveries do not show that.
    pub(crate) fn note_given_back(&mut self) {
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
        if let (None, CatchUpState::Waiting(wait)) = (&response, &mut self.state) {
            wait.note_failed_request(Instant::now());
        }
        Ok(response)
    }

    /// Ends the wait if the response allows it. Returns the unsettled messages if one of them may
    /// crash the process, so that the caller pulls them one at a time.
    pub(super) fn accept(
        &mut self,
        response: &CatchUpPoll,
        pull_conditions: PullConditions,
        is_standing_by: bool,
        output: &mut Output,
    ) -> Option<LeftBehind> {
        if self.is_shared_at_startup(&response.facts) {
            warn!(
                "another client pulls from the durable, so the messages of a key can overtake each other; run one daemon, set consumer.priority_group on a new durable, or set delivery.order = \"any\""
            );
            output.put_back(self.end_wait());
            return None;
        }
        let now = Instant::now();
        let unsettled_count = self.unsettled_count(response, pull_conditions, is_standing_by);
        let CatchUpState::Waiting(wait) = &mut self.state else {
            return None;
        };
        let (rules, waited, redeliveries) = (wait.rules(), wait.age(now), wait.redeliveries());
        match wait.assess(unsettled_count, now) {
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

    /// Returns whether the wait at startup has seen another client. Before jetsink's first pull,
    /// any pull that waits at the server belongs to another client.
    fn is_shared_at_startup(&mut self, facts: &ConsumerFacts) -> bool {
        if self.startup == Some(ClientsAtStartup::BeforeFirstPull) {
            self.startup = Some(if facts.waiting_pulls == 0 {
                ClientsAtStartup::Alone
            } else {
                ClientsAtStartup::Shared
            });
        }
        self.startup == Some(ClientsAtStartup::Shared)
    }

    /// Compares the server's count with the memory. In doubt a message counts as missing, which
    /// only costs another request.
    fn unsettled_count(
        &self,
        response: &CatchUpPoll,
        pull_conditions: PullConditions,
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
                .saturating_sub(in_memory.len() + pull_conditions.messages_beyond_range),
            were_redelivered: facts.redelivered > redelivered_in_memory.count(),
            collected: self.collected.len(),
            is_memory_full: only_collected && self.context.unacked.room_with_reserve() == 0,
            could_arrive: pull_conditions.may_pull && !facts.paused,
            is_standing_by,
        }
    }

    /// Passes on the collected messages although older messages are missing, and suspends catching
    /// up.
    fn give_up(
        &mut self,
        why: CatchUpFailure,
        missing: usize,
        rules: CatchUpRules,
        output: &mut Output,
    ) {
        self.context.metrics.catch_ups_abandoned.increment();
        warn!(
            missing,
            "jetsink stops catching up, so messages may be stored out of order: {why}"
        );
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
        self.state = CatchUpState::Suspended {
            until: Instant::now() + rules.max_wait,
        };
    }

    /// Ends a wait by giving the collected messages back, so that the next daemon can sort them.
    pub(crate) fn give_back(&mut self, output: &mut Output) {
        if self.is_waiting() {
            output.give_back(self.end_wait());
            self.note_given_back();
        }
    }

    /// Ends the wait, and returns the collected messages in the order of the stream.
    fn end_wait(&mut self) -> Vec<Work> {
        self.state = CatchUpState::Flowing;
        self.startup = None;
        self.requests = JoinSet::new();
        let mut messages = std::mem::take(&mut self.collected);
        messages.sort_by_key(|received| received.identity().sequence);
        messages.into_iter().map(Work::New).collect()
    }

    /// Ends a wait, since all messages in memory are about to be dropped. The next delivery begins
    /// a new one.
    pub(super) fn restart(&mut self, output: &mut Output) {
        output.put_back(self.end_wait());
        self.note_given_back();
    }

    pub(super) const fn collected(&self) -> usize {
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
        match &self.state {
            CatchUpState::Waiting(wait) => Some(wait),
            CatchUpState::Flowing | CatchUpState::Suspended { .. } => None,
        }
    }
}
