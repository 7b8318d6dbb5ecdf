//! Publishes the dead letters, many at once, in the order that `schedule.rs` gives.
//!
//! While the stream refuses letters, the messages that the sink has refused or that have reached
//! `delivery.retry.limit` are *readmitted* from time to time. After a repair the sink stores them,
//! and they need no letter.
//!
//! A waiting message is *parked* if the parking limit allows: it then frees its *permit*, its room
//! among the batches, so that pulling continues.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{DeadLetterError, DeadLettered, Gate, Rejected};
use jetsink_diagnostics::NotReady;
use jetsink_telemetry::PublishFailure;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, error, info, warn};

use super::parking::{LetterBacklog, NewRejection, Parking};
use super::schedule::{PublishSchedule, TryKind};
use super::waiting_letter::{LetterState, WaitingLetter};
use crate::batch_log;
use crate::context::RunnerContext;
use crate::settlement::Settler;

/// How many publishes can run at once.
const MAX_IN_FLIGHT: usize = 256;
/// How many groups of settlements can run at once. Dead letters that are confirmed meanwhile form
/// the next group. So in a burst the groups are large, and each needs one confirmation only.
const MAX_SETTLING: usize = 4;
/// The delay between tries of a dead letter that has a problem of its own: it does not fit, or no
/// subject is set.
const LETTER_PROBLEM_DELAY: Duration = Duration::from_secs(30);
/// The delay between tries of a dead letter that pipelines send back and forth
/// (`DeadLetterError::ComesBack`).
const CYCLE_DELAY: Duration = Duration::from_secs(1);

/// The result of one try.
struct PublishResult {
    outcome: Result<DeadLettered, (Box<Rejected>, DeadLetterError)>,
    attempt: PublishAttempt,
}

#[derive(Clone, Copy)]
struct PublishAttempt {
    /// The state of the letter before this try.
    state: LetterState,
    kind: TryKind,
    began: Instant,
}

/// All rejected messages that wait for their dead letter.
pub(crate) struct PublishQueue {
    /// The publishes that are running.
    publishing: FuturesUnordered<BoxFuture<'static, PublishResult>>,
    schedule: PublishSchedule,
    /// How many dead letters have failed and are not confirmed yet, including those that are being
    /// tried.
    failing: usize,
    /// Rejections that wait until the breaker closes.
    withheld: VecDeque<WaitingLetter>,
    /// Confirmed dead letters whose original messages are not settled yet.
    confirmed: Vec<DeadLettered>,
    /// When messages are readmitted next. `None` unless the stream refuses letters.
    readmit_at: Option<Instant>,
    /// The parking limit is reached and has been logged.
    is_parking_full: bool,
    letter_problem_log: LogThrottle<1>,
    gate: Arc<dyn Gate>,
    parking: Arc<Parking>,
    context: Arc<RunnerContext>,
}

impl PublishQueue {
    pub(crate) fn new(
        gate: &Arc<dyn Gate>,
        parking: &Arc<Parking>,
        context: &Arc<RunnerContext>,
    ) -> Self {
        Self {
            publishing: FuturesUnordered::new(),
            schedule: PublishSchedule::new(Instant::now()),
            failing: 0,
            withheld: VecDeque::new(),
            confirmed: Vec::new(),
            readmit_at: None,
            is_parking_full: false,
            letter_problem_log: LogThrottle::default(),
            gate: Arc::clone(gate),
            parking: Arc::clone(parking),
            context: Arc::clone(context),
        }
    }

    /// Publishes dead letters, and has the originals of confirmed ones settled. Never ends.
    pub(crate) async fn run(mut self, settler: Arc<Settler>) {
        let mut settling = FuturesUnordered::new();
        loop {
            self.accept_incoming();
            self.readmit_if_due();
            self.start();
            let may_settle = settling.len() < MAX_SETTLING || settler.is_ack_all();
            if !self.confirmed.is_empty() && may_settle {
                let next = Vec::with_capacity(self.confirmed.len());
                let confirmed = std::mem::replace(&mut self.confirmed, next);
                settling.push(settler.settle_originals(confirmed));
            }
            let next_wake = self.next_wake();
            tokio::select! {
                // In this order, so that a simulated run is the same every time.
                biased;
                Some(published) = self.publishing.next() => self.handle_results(published),
                Some(()) = settling.next() => self.park_again(),
                () = self.parking.wake_publisher.notified() => {}
                () = sleep_until(next_wake.unwrap_or_else(Instant::now)), if next_wake.is_some() => {}
            }
        }
    }

    /// Takes new rejections, and withheld ones that can now be published.
    fn accept_incoming(&mut self) {
        let (incoming, released) = self.parking.take_incoming();
        let releases_withheld = released > 0 && !self.withheld.is_empty();
        if incoming.is_empty() && !releases_withheld {
            return;
        }
        let now = Instant::now();
        for NewRejection {
            rejected,
            withheld,
            is_overtaken,
        } in incoming
        {
            let state = LetterState {
                is_overtaken,
                ..LetterState::default()
            };
            let mut letter = WaitingLetter { rejected, state };
            letter.park(&self.context.unacked);
            if withheld || self.schedule.is_stream_failing() {
                letter.prepare_for_long_wait();
            }
            if withheld {
                self.withheld.push_back(letter);
            } else {
                self.schedule.insert(letter, now);
            }
        }
        for letter in self.withheld.drain(..released.min(self.withheld.len())) {
            self.schedule.insert(letter, now);
        }
        self.context
            .metrics
            .withheld_messages
            .set(self.withheld.len());
        self.report_backlog();
    }

    /// Returns the messages that may get another write to the loop, once in `delivery.retry.max`.
    fn readmit_if_due(&mut self) {
        let now = Instant::now();
        if self.readmit_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        if self.context.binding.is_rebinding_forbidden() {
            // The graceful stop has begun.
            return;
        }
        if self.failing == 0 && self.schedule.len() == 0 && self.publishing.is_empty() {
            // No readmitted message has come back.
            self.parking.clear_problems();
        }
        let settings = &self.context.settings;
        let letters = self
            .schedule
            .take_stalled(|letter| letter.may_write_again(settings));
        for WaitingLetter { rejected, state } in letters {
            match rejected.readmit(&*self.gate) {
                Ok(record) => {
                    self.failing = self.failing.saturating_sub(usize::from(state.failures > 0));
                    self.readmit_at = Some(now + settings.retry.max);
                    self.parking.add_readmitted(record);
                }
                Err(rejected) => self.schedule.insert(WaitingLetter { rejected, state }, now),
            }
        }
        self.report_backlog();
    }

    /// Starts all publishes that can start now.
    fn start(&mut self) {
        let began = Instant::now();
        while self.publishing.len() < MAX_IN_FLIGHT
            && let Some((WaitingLetter { rejected, state }, kind)) = self.schedule.take_next(began)
        {
            let attempt = PublishAttempt { state, kind, began };
            let context = Arc::clone(&self.context);
            self.publishing.push(Box::pin(async move {
                let failed_at = context.clock.now();
                let publisher = context.binding.publisher();
                let outcome = rejected.dead_letter(&*publisher, failed_at).await;
                PublishResult { outcome, attempt }
            }));
        }
    }

    /// Returns the time at which the next publish or readmission is due, or `None` if only an event
    /// can bring work.
    fn next_wake(&self) -> Option<Instant> {
        if self.publishing.len() >= MAX_IN_FLIGHT {
            return None;
        }
        self.schedule
            .next_wake()
            .into_iter()
            .chain(self.readmit_at)
            .min()
    }

    /// Handles the result of a publish, and the results of all other publishes that have ended.
    fn handle_results(&mut self, first: PublishResult) {
        let before = self.confirmed.len();
        let mut has_confirmed_oldest = false;
        let mut next = Some(first);
        while let Some(PublishResult { outcome, attempt }) = next {
            match outcome {
                Ok(dead_lettered) => {
                    has_confirmed_oldest |= self
                        .schedule
                        .end_try(dead_lettered.identity(), attempt.kind);
                    self.context
                        .metrics
                        .dead_letter_seconds
                        .observe(attempt.began.elapsed());
                    self.confirmed.push(dead_lettered);
                    self.failing = self
                        .failing
                        .saturating_sub(usize::from(attempt.state.failures > 0));
                }
                Err((rejected, error)) => self.note_failure(rejected, &error, attempt),
            }
            next = self.publishing.next().now_or_never().flatten();
        }
        let confirmed = self.confirmed.get(before..).unwrap_or_default();
        if confirmed.is_empty() {
            return;
        }
        batch_log::dead_lettered(confirmed);
        self.context
            .metrics
            .dead_letters_published
            .add(confirmed.len());
        let duplicates = confirmed
            .iter()
            .filter(|letter| letter.receipt().duplicate)
            .count();
        self.context.metrics.dead_letters_duplicate.add(duplicates);
        self.schedule
            .note_success(has_confirmed_oldest, Instant::now());
        if self.failing == 0 {
            self.readmit_at = None;
            self.parking.clear_problems();
        }
        // The confirmed messages no longer claim their keys.
        self.parking.wake_loop();
    }

    /// Reports a failed publish, and schedules the next try of its letter.
    fn note_failure(
        &mut self,
        mut rejected: Box<Rejected>,
        error: &DeadLetterError,
        attempt: PublishAttempt,
    ) {
        let now = Instant::now();
        let sequence = rejected.identity().sequence;
        let failures = attempt.state.failures;
        self.schedule.end_try(rejected.identity(), attempt.kind);
        let (kind, reason, fixed_delay) = classify_failure(error);
        self.context
            .metrics
            .dead_letter_publish_failures
            .increment(kind);
        let parking_note = if self.is_parking_full {
            "; the parking limit is reached: pulling stops"
        } else {
            ""
        };
        self.parking.note_problem(
            reason,
            format!("dead_letter_publish_failed: {error}{parking_note}"),
        );
        let was_failing = self.schedule.is_stream_failing();
        let failures_now = failures.saturating_add(1);
        let delay = if let Some(delay) = fixed_delay {
            // Logged at most once for each dead letter. Readiness keeps reporting it.
            if failures == 0 && self.letter_problem_log.is_due() {
                let subject = &rejected.envelope().subject;
                error!(stream_sequence = sequence, subject, %error, "dead_letter_publish_failed: the message stays on its stream, and jetsink tries again later");
            }
            // Creating a dead-letter stream ends that wait. Nothing ends the wait of the others.
            if !matches!(error, DeadLetterError::NotConfigured) {
                rejected.release_key();
            }
            delay
        } else {
            let delay_after = |in_a_row| self.context.delays.retry(in_a_row);
            if self
                .schedule
                .note_stream_failure(attempt.kind, attempt.began, now, delay_after)
            {
                warn!(stream_sequence = sequence, %error, failures = failures_now, "dead_letter_publish_failed: jetsink keeps the message and tries again");
            } else {
                debug!(stream_sequence = sequence, %error, failures = failures_now, "dead_letter_publish_failed: jetsink keeps the message and tries again");
            }
            self.context.delays.retry(failures_now)
        };
        if self.schedule.is_stream_failing() && !was_failing {
            self.schedule
                .letters_mut()
                .for_each(WaitingLetter::prepare_for_long_wait);
        }
        let is_refused = matches!(error, DeadLetterError::Refused(_));
        if is_refused {
            self.readmit_at
                .get_or_insert(now + self.context.settings.retry.max);
        }
        let has_own_problem = fixed_delay.is_some();
        let state = LetterState {
            failures: failures_now,
            has_own_problem,
            may_be_stored: attempt.state.may_be_stored || !(is_refused || has_own_problem),
            ..attempt.state
        };
        let mut letter = WaitingLetter { rejected, state };
        letter.park(&self.context.unacked);
        letter.prepare_for_long_wait();
        self.failing += usize::from(failures == 0);
        self.schedule.insert(letter, now + delay);
        self.report_backlog();
    }

    /// Parks the waiting messages that did not fit earlier, after settlements have made room.
    fn park_again(&mut self) {
        let is_stream_failing = self.schedule.is_stream_failing();
        let scheduled = self.schedule.letters_mut().map(|letter| {
            let will_wait_long = is_stream_failing || letter.state.failures > 0;
            (letter, will_wait_long)
        });
        let withheld = self.withheld.iter_mut().map(|letter| (letter, true));
        for (letter, will_wait_long) in scheduled.chain(withheld) {
            if self.context.unacked.is_parking_full() {
                break;
            }
            if !letter.state.is_parked {
                letter.park(&self.context.unacked);
                if will_wait_long {
                    letter.prepare_for_long_wait();
                }
            }
        }
        self.report_backlog();
    }

    /// Tells the loop how many messages are stalled, and how many of them could not be parked.
    fn report_backlog(&mut self) {
        // While the stream confirms, the batch permits limit the messages enough. Otherwise a burst
        // of rejections would stop the pulls again and again. Withheld rejections do not stop
        // pulling by themselves: a trial of the breaker needs messages.
        let waiting = self.schedule.stalled();
        let unparked = waiting
            .clone()
            .filter(|letter| !letter.state.is_parked)
            .count();
        let stalled = waiting.count() + self.withheld.len();
        self.parking
            .set_backlog(LetterBacklog { stalled, unparked });
        self.update_parking_full(unparked > 0);
        self.parking.wake_loop();
    }

    /// Tells the log and readiness when the parking limit begins or ceases to stop the pulls.
    fn update_parking_full(&mut self, is_full: bool) {
        if is_full == self.is_parking_full {
            return;
        }
        self.is_parking_full = is_full;
        let waiting = self.schedule.len();
        let detail = if is_full {
            warn!(
                waiting,
                "too many rejected messages wait for the dead-letter stream: pulling stops until the stream confirms some"
            );
            format!(
                "{waiting} rejected messages wait for their dead letters, and the parking limit is reached: pulling stops"
            )
        } else {
            info!("fewer rejected messages wait for the dead-letter stream: jetsink pulls again");
            format!("{waiting} rejected messages wait for their dead letters")
        };
        if is_full || self.failing > 0 {
            self.parking
                .note_problem(NotReady::DeadLetterUnavailable, detail);
        }
    }
}

/// Returns the metric label and the readiness reason of a failure. If the failure concerns only
/// this dead letter, it also returns the fixed delay until the next try.
const fn classify_failure(error: &DeadLetterError) -> (PublishFailure, NotReady, Option<Duration>) {
    use NotReady::{DeadLetterNotConfigured, DeadLetterUnavailable as Unavailable};
    match error {
        DeadLetterError::NotConfigured => (
            PublishFailure::NotConfigured,
            DeadLetterNotConfigured,
            Some(LETTER_PROBLEM_DELAY),
        ),
        DeadLetterError::TooLarge(_) => (
            PublishFailure::TooLarge,
            Unavailable,
            Some(LETTER_PROBLEM_DELAY),
        ),
        DeadLetterError::ComesBack(_) => {
            (PublishFailure::ComesBack, Unavailable, Some(CYCLE_DELAY))
        }
        DeadLetterError::Unavailable(_) => (PublishFailure::Unavailable, Unavailable, None),
        DeadLetterError::Refused(_) => (PublishFailure::Refused, Unavailable, None),
        DeadLetterError::Unconfirmed => (PublishFailure::Unconfirmed, Unavailable, None),
    }
}
