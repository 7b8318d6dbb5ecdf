//! Sends the encoded requests of one batch to a sink, and collects the results in a report.
//!
//! A *call* asks the sink to store a range of a request's messages, and needs a permit from the
//! pacer, which limits rate and concurrency. Most requests take one call. A pipeline, in which each
//! message gets its own response, is sent in pieces as large as the permits. A message has a
//! *position* in its request and an *index* in the batch.
//!
//! When the write halts or its time slice ends, the unsent messages are deferred to the next write.

use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jetsink_delivery::{Origin, WriteBatch, WriteReport};
use jetsink_disposition::backpressure::{CallRoute, DeferReason, Pacing, Permit};
use jetsink_disposition::{Destination, Fault, RetryClass};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use super::background::{
    BATCH_RESPONSE_TIMEOUT, SINGLE_RESPONSE_TIMEOUT, continue_in_background, timed_out,
};
use super::call::{Call, CallResults};
use super::request::{EncodedRequest, StorableRequest};
use super::summary::CallSummary;
use super::unstored::UnstoredByDestination;
use super::{Grouping, Writer};

/// After this many failed calls in a row the write ends: the destination is probably down.
const MAX_CONSECUTIVE_FAILURES: usize = 8;
/// How often a long call is checked for progress.
const PROGRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a write waits in all for destinations that have a lower rate than the sink.
const RATE_LIMIT_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a request still waits for its permit after that time is used up.
const MIN_PERMIT_TIMEOUT: Duration = Duration::from_millis(5);

/// Sends the requests of one batch. It is created once the earlier batches allow this batch to
/// begin.
pub(super) struct RequestSender<'a> {
    grouping: Grouping,
    concurrency: usize,
    is_pipeline_ordered: bool,
    batch: &'a WriteBatch,
    pacing: &'a Pacing,
    started_at: Instant,
    /// The time after which no call begins. `None`: no further write follows, so there is no limit.
    slice_end: Option<Instant>,
    state: Mutex<SendingProgress>,
}

/// The state that the concurrent requests of a batch share.
struct SendingProgress {
    report: WriteReport,
    consecutive_failures: usize,
    /// The fault because of which no further call begins.
    halted_by: Option<Fault>,
    /// `None` unless each destination keeps its order.
    unstored: Option<UnstoredByDestination>,
}

/// The ways in which the wait for a call can end.
enum CallOutcome {
    /// The results of single messages, the result of all other messages, and the permit to give
    /// back.
    Response(CallResults, Result<(), Fault>, Permit),
    /// The results that came before the deadline.
    Timeout(CallResults),
    /// The request continues in the background, and the report already says so.
    InFlight,
}

impl<'a> RequestSender<'a> {
    pub(super) fn new(writer: &impl Writer, batch: &'a WriteBatch, report: WriteReport) -> Self {
        let pacing = batch.pacing();
        let started_at = Instant::now();
        let unstored = (batch.keeps_key_order() && batch.keeps_order())
            .then(|| UnstoredByDestination::after_encoding(writer, batch, &report));
        Self {
            grouping: writer.grouping(),
            concurrency: writer.concurrency(),
            is_pipeline_ordered: writer.is_pipeline_ordered(),
            batch,
            pacing,
            started_at,
            slice_end: pacing.slice.map(|slice| started_at + slice),
            state: Mutex::new(SendingProgress {
                report,
                consecutive_failures: 0,
                halted_by: None,
                unstored,
            }),
        }
    }

    /// Sends the requests, concurrently unless the batch must stay in order.
    pub(super) async fn send(self, requests: Vec<EncodedRequest<'_>>) -> WriteReport {
        let concurrency = if self.batch.keeps_order() {
            1
        } else {
            self.concurrency.max(1)
        };
        let sends: Vec<_> = requests
            .into_iter()
            .map(|request| self.send_in_order(request))
            .collect();
        stream::iter(sends)
            .buffer_unordered(concurrency)
            .count()
            .await;
        self.state.into_inner().report
    }

    /// Sends a request, unless it would overtake an unstored message of its destination. With
    /// `delivery.strict`, the later requests then wait too.
    async fn send_in_order(&self, mut request: EncodedRequest<'_>) {
        if self.would_overtake(&request.indexes) {
            if self.batch.stops_at_first_failure() {
                self.halt();
            }
            return self.defer(&request.indexes);
        }
        self.send_request(&mut request).await;
        let state = &mut *self.state.lock();
        if let Some(unstored) = &mut state.unstored {
            unstored.note_request(&request.indexes, &state.report);
        }
    }

    fn would_overtake(&self, indexes: &[usize]) -> bool {
        let state = self.state.lock();
        let unstored = state.unstored.as_ref();
        unstored.is_some_and(|unstored| unstored.blocks(indexes, &state.report))
    }

    /// Makes calls until each message of the request has a result or is deferred.
    async fn send_request(&self, request: &mut EncodedRequest<'_>) {
        let is_pipeline = self.grouping == Grouping::Pipeline;
        let is_ordered = is_pipeline && self.is_pipeline_ordered;
        // A later piece of the pipeline could have the key of a failed message.
        let halts_at_failure = is_ordered || (is_pipeline && self.batch.keeps_key_order());
        // A stack of the ranges that remain. An entry with a fault is a message that aborted a
        // call. Its fault is recorded after the messages before it have been sent again.
        let mut pending: Vec<(Range<usize>, Option<Fault>)> =
            vec![(0..request.messages.len(), None)];
        while let Some((positions, known_fault)) = pending.pop() {
            if positions.is_empty() {
                continue;
            }
            let indexes = request.indexes.get(positions.clone()).unwrap_or_default();
            if let Some(fault) = known_fault {
                let summary =
                    self.record_results(indexes, positions, CallResults::default(), Err(fault));
                self.halt_if_needed(summary, Destination::default());
                continue;
            }
            // With `strict` a message must not be in flight before the previous one is stored.
            let request_count =
                if is_ordered || (is_pipeline && !self.batch.stops_at_first_failure()) {
                    positions.len()
                } else {
                    1
                };
            let route = self.route(indexes);
            let destination = route.destination;
            let Some(permit) = self.acquire_permit(route, request_count, indexes).await else {
                continue;
            };
            let end = if is_pipeline {
                positions.start + permit.requests()
            } else {
                positions.end
            };
            pending.push((end..positions.end, None));
            let positions = positions.start..end;
            let indexes = request.indexes.get(positions.clone()).unwrap_or_default();
            let call = Call::new(positions.clone(), &request.messages);
            match self
                .call(&mut *request.encoded, call, indexes, permit)
                .await
            {
                // One message aborted the call, so those before and after it are sent again.
                CallOutcome::Response(
                    CallResults {
                        aborted_by: Some(aborted_by),
                        ..
                    },
                    Err(fault),
                    _,
                ) if positions.len() > 1 => {
                    pending.push((aborted_by + 1..positions.end, None));
                    pending.push((aborted_by..aborted_by + 1, Some(fault)));
                    pending.push((positions.start..aborted_by, None));
                }
                CallOutcome::Response(results, result, permit) => {
                    let summary = self.record_results(indexes, positions, results, result);
                    permit.finish(if is_pipeline {
                        summary.feedback_of_pipeline()
                    } else {
                        summary.feedback_of_request(indexes.len() > 1)
                    });
                    let is_complete = summary.stored == indexes.len();
                    self.halt_if_needed(summary, destination);
                    if halts_at_failure && !is_complete {
                        self.halt();
                    }
                }
                CallOutcome::Timeout(results) => {
                    let fault = timed_out(self.pacing.request_timeout);
                    let summary = self.record_results(indexes, positions, results, Err(fault));
                    self.halt_if_needed(summary, destination);
                    if halts_at_failure {
                        self.halt();
                    }
                }
                CallOutcome::InFlight => {}
            }
        }
    }

    /// Waits until the pacer permits up to `request_count` requests. Without a permit, reports the
    /// messages at these batch indexes as not sent.
    async fn acquire_permit(
        &self,
        route: CallRoute,
        request_count: usize,
        indexes: &[usize],
    ) -> Option<Permit> {
        let pacer = &self.pacing.pacer;
        let acquired = pacer.acquire(route, request_count, self.concurrency);
        match self.before_slice_ends(acquired).await {
            Some(Ok(permit)) => Some(permit),
            Some(Err(defer_reason)) => {
                self.hold_back(indexes, defer_reason);
                None
            }
            None => {
                self.defer(indexes);
                None
            }
        }
    }

    /// Describes the call for the messages at these batch indexes to the pacer, which chooses the
    /// limits by it.
    fn route(&self, indexes: &[usize]) -> CallRoute {
        let isolation = &self.pacing.isolation;
        let destination = match indexes.first() {
            Some(index) if self.has_limits_per_destination() => {
                self.state.lock().report.destination(*index)
            }
            Some(_) | None => Destination::default(),
        };
        let retry_classes = indexes
            .iter()
            .map_while(|index| isolation.retry_classes.get(*index));
        let latest_start =
            || (self.started_at + RATE_LIMIT_TIMEOUT).max(Instant::now() + MIN_PERMIT_TIMEOUT);
        CallRoute {
            destination,
            retry_class: retry_classes.min().copied().unwrap_or(RetryClass::New),
            shares_slots: self.grouping == Grouping::Message,
            latest_start: isolation.may_hold_back.then(latest_start),
        }
    }

    /// Waits for `ready`. Returns `None` if the write has been halted, its time is over or the
    /// pacer is closed, so no call may begin.
    async fn before_slice_ends<T>(&self, ready: impl Future<Output = T>) -> Option<T> {
        let is_halted = || self.state.lock().halted_by.is_some();
        if is_halted() || self.slice_end.is_some_and(|end| end <= Instant::now()) {
            return None;
        }
        let ready = self.pacing.pacer.while_open(ready);
        let ready = match self.slice_end {
            Some(end) => timeout_at(end, ready).await.ok().flatten(),
            None => ready.await,
        };
        if is_halted() { None } else { ready }
    }

    /// Makes one call and waits for its response. A slow request can be left in flight instead.
    async fn call(
        &self,
        request: &mut dyn StorableRequest,
        call: Call<'_>,
        indexes: &[usize],
        permit: Permit,
    ) -> CallOutcome {
        let started_at = Instant::now();
        let request_timeout = self.pacing.request_timeout;
        let Some(result) = self.store(request, &call).await else {
            return CallOutcome::Timeout(call.into_results());
        };
        let positions = call.positions();
        let mut results = call.into_results();
        let Some(mut continuation) = results.continuation.take() else {
            return CallOutcome::Response(results, result, permit);
        };
        let response = match self.time_until_background(indexes.len()) {
            Some(time) => {
                let Ok(response) = timeout(time.min(request_timeout), &mut continuation).await
                else {
                    let task = continue_in_background(
                        continuation,
                        positions,
                        permit,
                        started_at,
                        request_timeout,
                    );
                    self.state.lock().report.leave_in_flight(indexes, task);
                    return CallOutcome::InFlight;
                };
                Some(response)
            }
            None => timeout_at(started_at + request_timeout, continuation)
                .await
                .ok(),
        };
        match response {
            Some((call, result)) => CallOutcome::Response(call.into_results(), result, permit),
            None => CallOutcome::Timeout(results),
        }
    }

    /// Returns the time after which a request with this many messages continues in the background,
    /// or `None` if the write must wait for its response.
    fn time_until_background(&self, messages: usize) -> Option<Duration> {
        let isolation = &self.pacing.isolation;
        if !isolation.may_leave_requests {
            None
        } else if messages == 1 && !self.batch.keeps_order() {
            Some(SINGLE_RESPONSE_TIMEOUT)
        } else {
            isolation
                .may_leave_batches
                .then_some(BATCH_RESPONSE_TIMEOUT)
        }
    }

    /// Calls the sink. The deadline begins again whenever a message gets its result. Returns `None`
    /// if the deadline has passed.
    async fn store(
        &self,
        request: &mut dyn StorableRequest,
        call: &Call<'_>,
    ) -> Option<Result<(), Fault>> {
        let request_timeout = self.pacing.request_timeout;
        let mut stored = request.store(call);
        let mut reported = 0;
        let mut deadline = Instant::now() + request_timeout;
        loop {
            let wait = deadline
                .duration_since(Instant::now())
                .min(PROGRESS_CHECK_INTERVAL);
            if let Ok(result) = timeout(wait, &mut stored).await {
                return Some(result);
            }
            if call.result_count() > reported {
                reported = call.result_count();
                deadline = Instant::now() + request_timeout;
                self.pacing.pacer.note_progress();
            } else if Instant::now() >= deadline {
                return None;
            }
        }
    }

    /// Puts the results of a call into the report. `indexes` are those of its positions in the
    /// batch. `shared_result` is the result of the messages that have none of their own.
    fn record_results(
        &self,
        indexes: &[usize],
        positions: Range<usize>,
        results: CallResults,
        shared_result: Result<(), Fault>,
    ) -> CallSummary {
        let failing = self.pacing.isolation.failing.as_deref();
        let mut summary = CallSummary::default();
        let report = &mut self.state.lock().report;
        for ((result, context), index) in results
            .for_each_position(positions, shared_result)
            .zip(indexes)
        {
            // A destination that is known to fail must not lower the rate of the whole sink. If it
            // has its own limits, those must learn of every throttling response.
            let is_known_to_fail = !self.has_limits_per_destination()
                && failing.is_some_and(|failing| failing.contains(&report.destination(*index)));
            summary.add(&result, context.origin != Origin::Lock && !is_known_to_fail);
            match result {
                Ok(()) => report.commit(*index),
                Err(fault) => report.fail_in(*index, fault, context),
            }
        }
        summary
    }

    /// Returns whether each call goes to one destination (such as a table or a URL) that is paced
    /// separately.
    fn has_limits_per_destination(&self) -> bool {
        self.pacing.isolation.may_hold_back
            && matches!(self.grouping, Grouping::Message | Grouping::Partition)
    }

    /// Ends the write if the sink seems to be down, and at the first failure with
    /// `delivery.strict`. `destination` is the default value unless the call's destination is paced
    /// separately.
    fn halt_if_needed(&self, summary: CallSummary, destination: Destination) {
        let mut state = self.state.lock();
        if summary.stored > 0 {
            state.consecutive_failures = 0;
        }
        let Some(fault) = summary.first_failure else {
            return;
        };
        let failing = self.pacing.isolation.failing.as_deref();
        let is_expected = matches!(fault, Fault::PlaceDown { .. } | Fault::RefusedSomewhere(_))
            || failing.is_some_and(|failing| failing.contains(&destination));
        if summary.stored == 0 && !is_expected {
            state.consecutive_failures += 1;
        }
        let is_down =
            matches!(fault, Fault::SinkDown { .. }) && destination == Destination::default();
        if is_down
            || state.consecutive_failures >= MAX_CONSECUTIVE_FAILURES
            || self.batch.stops_at_first_failure()
        {
            state.halted_by.get_or_insert(fault);
        }
    }

    /// Leaves the remaining messages to the next write, so that they do not overtake a failed
    /// message.
    fn halt(&self) {
        self.state.lock().halted_by.get_or_insert(Fault::Deferred);
    }

    /// Reports messages that were not sent, and that the next write can send.
    fn defer(&self, indexes: &[usize]) {
        let mut state = self.state.lock();
        // A caller that cannot continue the write needs to know why it ended.
        let fault = match &state.halted_by {
            Some(cause) if self.slice_end.is_none() => cause.clone(),
            Some(_) | None => Fault::Deferred,
        };
        for index in indexes {
            state.report.fail(*index, fault.clone());
        }
    }

    /// Reports messages that were not sent because the pacer makes them wait.
    fn hold_back(&self, indexes: &[usize], defer_reason: DeferReason) {
        let report = &mut self.state.lock().report;
        for index in indexes {
            report.fail_in(
                *index,
                Fault::Deferred,
                Origin::HeldBack(defer_reason).into(),
            );
        }
    }
}
