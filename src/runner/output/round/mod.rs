//! A *round* is one attempt to check, write and acknowledge one batch. This file has the ordinary
//! path, which begins at [`RoundExecutor::run`].
//!
//! After a round each record is acknowledged, rejected, given back to the server, or returned to
//! the event loop for another try. A round never sleeps for a record that failed (adr/0009).
//! Usually a round needs one write. Otherwise each write takes one *group* of its records.
//!
//! | file | special case |
//! |---|---|
//! | `groups.rs` | a batch needs several writes, or the round ends before all are done |
//! | `failures.rs` | a write leaves records unstored |
//! | `refusals.rs` | the sink refuses records, or their parent rows are missing |
//! | `bisection.rs` | the sink does not say which record made a write fail |
//! | `key_claims.rs` | the records of each key must keep their order |
//! | `bypass.rs` | a record has blocked its key for too long |
//! | `trial.rs` | the round tests whether a failing sink works again |
//! | `late_request.rs` | a request outlasts its write |
//! | `replay.rs` | a command stores messages that no durable has delivered |

mod bisection;
mod bypass;
mod failures;
mod groups;
mod key_claims;
mod late_request;
mod outcome;
mod refusals;
mod replay;
mod trial;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use jetsink_delivery::{Admitted, BacklogStrategy, Committed, KeyClaim, WriteOutcome};
use jetsink_disposition::{Fault, RetryHistory};
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

pub(super) use self::outcome::{Bypass, HeldAck, RoundOutcome, RoundPurpose};
use super::admit::{CheckThreads, Checker};
use crate::context::RunnerContext;
use crate::queues::{KeyOrder, ReadyBatch};
use crate::retry::{FailureAttribution, Incidents};
use crate::settings::TemporaryFailureAction;
use crate::settlement::{Redelivery, Settler};
use crate::work::Work;
use crate::writer::{Admittance, SinkWriter, WriteEnd};

/// Runs the rounds of one runner, several at once.
pub(crate) struct RoundExecutor {
    checker: Checker,
    pub(super) writer: Arc<SinkWriter>,
    pub(super) attribution: FailureAttribution,
    pub(super) settler: Arc<Settler>,
    context: Arc<RunnerContext>,
    /// `delivery.strict`.
    strict: bool,
    /// Whether batches for other destinations may overtake a request that gets no response.
    overtakes_slow_batches: bool,
    /// Whether a round leaves its last acknowledgements to the event loop, so that the next round
    /// need not wait for the server's confirmation.
    leaves_acks: bool,
    /// How a failed record comes again, if it does not stay in memory.
    redelivery: Redelivery,
    /// When the graceful stop gives up sending the messages of a slow destination.
    sending_ends: OnceLock<Instant>,
}

/// A round between its checks and its settlements.
struct Round<'a> {
    executor: &'a RoundExecutor,
    /// The claims on keys. `None` unless each key keeps its order; a replay has no order to keep.
    key_order: Option<&'a KeyOrder>,
    /// Prolongs the key claims of written records until the round has settled them.
    claim_guards: Vec<KeyClaim>,
    /// The messages to try if a certain record fails again.
    bypass: Option<Bypass>,
    /// Whether the round only takes the response to a request of an earlier round.
    is_late: bool,
    began: Instant,
    /// When the latest write began.
    write_began: Instant,
    /// The earlier failures of the records. New messages have no entry.
    histories: HashMap<Identity, RetryHistory>,
    /// The records of the next writes.
    groups: VecDeque<Vec<Admitted>>,
    /// The messages behind `groups`. They are transformed only when those are written, to limit
    /// memory.
    postponed: Vec<Work>,
    /// The stored records that are not acknowledged yet.
    committed: Vec<Committed>,
    /// The failed records that go back to the server at the end of the round.
    given_back: Vec<Work>,
    /// The incidents as they were when the latest write began.
    incidents_before: Incidents,
    /// Whether refused records get their dead letters without a wait.
    are_refusals_final: bool,
    /// The latest refusal that has to wait.
    waiting_refusal: Option<Fault>,
    outcome: RoundOutcome,
}

impl RoundExecutor {
    pub(crate) fn new(
        checker: Checker,
        context: &Arc<RunnerContext>,
        writer: Arc<SinkWriter>,
        attribution: FailureAttribution,
        settler: &Arc<Settler>,
    ) -> Self {
        let settings = &context.settings;
        let redelivery = match settings.temporary_failure_action {
            TemporaryFailureAction::LeaveUnacked => Redelivery::Silently,
            TemporaryFailureAction::HoldBatch | TemporaryFailureAction::Nak => Redelivery::WhenDue,
        };
        Self {
            checker,
            context: Arc::clone(context),
            writer,
            attribution,
            settler: Arc::clone(settler),
            strict: settings.strict,
            overtakes_slow_batches: settings.overtakes_slow_batches,
            leaves_acks: settings.backlog_strategy == BacklogStrategy::Window,
            redelivery,
            sending_ends: OnceLock::new(),
        }
    }

    /// Checks a batch, writes it, and acknowledges the stored messages. Returns the remaining work.
    pub(super) async fn run(
        &self,
        batch: ReadyBatch,
        purpose: RoundPurpose,
        bypass: Option<Bypass>,
    ) -> RoundOutcome {
        let ReadyBatch {
            work,
            turn,
            mut first_try,
            ..
        } = batch;

        // Check the messages. Rejected messages leave the round here, for their dead letters.
        let work = self.settler.keep_owned(work).await;
        let admission = self.checker.admit(work, CheckThreads::All).await;

        // The batch's turn comes when the earlier batches of its queue have been written.
        // Usually the sink awaits the turn in the first write, after it has encoded the records.
        let mut round = Round::new(self, purpose);
        round.bypass = bypass;
        let mut first_write = None;
        if round.needs_turn_before_encoding() {
            round
                .queue_in_key_order(admission, turn, &mut first_try)
                .await;
        } else {
            round.queue(admission);
            first_write = Some(Admittance {
                turn,
                batches_ahead: first_try.batches_ahead,
                is_required: false,
                unchecked_order: round.key_order,
            });
        }

        // Write the records.
        while let Some(group) = round.next_group().await {
            let admittance = first_write.take().unwrap_or_else(Admittance::now);
            let has_blocker = round.has_blocker(&group);
            round.write(group, admittance).await;
            if has_blocker {
                Box::pin(round.bypass_blocker()).await;
            }
        }
        round.cancel_bypass();
        if let Some(Admittance { turn, .. }) = first_write {
            // Nothing was written, but the next batch must still wait for the earlier batches.
            turn.wait().await;
            return round.outcome;
        }

        // Dropping `first_try` gives the next batch its turn. In strict order, the event loop must
        // first requeue the failed records.
        if self.strict {
            round.outcome._first_try = Some(first_try);
        } else {
            drop(first_try);
        }
        round.settle().await
    }

    /// Sets the time after which no round continues a batch that needs several writes.
    pub(super) fn stop_sending_at(&self, end: Instant) {
        self.sending_ends.get_or_init(|| end);
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.sending_ends
            .get()
            .is_some_and(|end| *end <= Instant::now())
    }
}

impl<'a> Round<'a> {
    fn new(executor: &'a RoundExecutor, purpose: RoundPurpose) -> Self {
        let key_order = if purpose == RoundPurpose::Replay {
            None
        } else {
            executor.attribution.key_order.as_deref()
        };
        Self {
            executor,
            key_order,
            claim_guards: Vec::new(),
            bypass: None,
            is_late: false,
            began: Instant::now(),
            write_began: Instant::now(),
            groups: VecDeque::new(),
            postponed: Vec::new(),
            histories: HashMap::new(),
            committed: Vec::new(),
            given_back: Vec::new(),
            incidents_before: *executor.attribution.incidents.lock(),
            are_refusals_final: purpose == RoundPurpose::Replay
                || executor.context.settings.breaker.is_some(),
            waiting_refusal: None,
            outcome: RoundOutcome {
                purpose,
                ..RoundOutcome::default()
            },
        }
    }

    /// Writes one group to the sink, and handles the result of each record.
    async fn write(&mut self, group: Vec<Admitted>, mut admittance: Admittance<'_>) {
        self.write_began = Instant::now();
        self.incidents_before = *self.executor.attribution.incidents.lock();
        let is_single = group.len() == 1;
        let isolation = self.isolation(&group);
        self.keep_claims_until_settled(&group);
        let writer = &self.executor.writer;
        admittance.is_required = writer.max_write(Instant::now()) == 0 && !self.can_go_back(&group);
        match writer.write(group, admittance, isolation).await {
            WriteEnd::Reported(written, in_flight) => {
                for request in in_flight {
                    self.leave_in_flight(request);
                }
                self.handle_result(written, is_single).await;
            }
            WriteEnd::Withdrawn(records) => self.groups.push_front(records),
            // Only a new round checks which messages this daemon still owns.
            WriteEnd::OwnershipLost(records) => {
                self.return_untried(records.into_iter());
                self.return_unwritten();
            }
        }
    }

    /// Collects the stored records of a write, requeues the others, and decides whether the round
    /// continues. `is_single` says that the write had only one record.
    async fn handle_result(&mut self, written: WriteOutcome, is_single: bool) {
        let WriteOutcome {
            mut committed,
            failed,
        } = written;
        let unstored = self.assess_write(&committed, failed, is_single).await;
        self.outcome.committed |= !committed.is_empty();
        self.committed.append(&mut committed);

        let has_failed = unstored.assessment.has_failure;
        let has_more = !unstored.deferred.is_empty() || !self.postponed.is_empty();
        self.requeue(unstored);
        if self.outcome.hold.is_some() {
            self.executor.writer.stop_deadline().note_sink_down();
        }
        self.outcome.is_cut_short = has_more && self.executor.is_out_of_time();
        if self.outcome.is_cut_short {
            // The batches that await their turn would overtake the rest of this one.
            self.executor.writer.stop_deadline().end_writing();
        }
        if self.must_end(has_failed, has_more) {
            self.return_unwritten();
        } else if has_more {
            // The rest of the batch can take long, so the stored records do not wait for it.
            self.acknowledge().await;
        }
        self.end_claims_of_stored().await;
    }

    /// Ends the round: gives failed records back to the server if the settings ask for that, and
    /// acknowledges the stored records.
    async fn settle(mut self) -> RoundOutcome {
        let executor = self.executor;
        if !self.given_back.is_empty() {
            let given_back = std::mem::take(&mut self.given_back);
            let kept = executor
                .settler
                .give_back(given_back, executor.redelivery)
                .await;
            self.outcome.retries.extend(kept);
        }
        if executor.leaves_acks {
            self.outcome.unacknowledged.append(&mut self.committed);
        } else {
            self.acknowledge().await;
        }
        self.outcome
    }

    /// Acknowledges the records stored so far. Two cases are left to the round's caller: a replay
    /// has nothing to acknowledge, and under the ack policy `all` an ack must wait for all earlier
    /// messages, which would block the round.
    async fn acknowledge(&mut self) {
        let settler = &self.executor.settler;
        let committed = std::mem::take(&mut self.committed);
        if self.outcome.purpose == RoundPurpose::Replay || settler.is_ack_all() {
            self.outcome.unacknowledged.extend(committed);
        } else {
            settler.acknowledge(committed).await;
        }
    }
}
