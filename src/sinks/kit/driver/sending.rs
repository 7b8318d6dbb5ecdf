//! Sends the requests of one write, and turns their results into its report.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use super::call::{Call, Results};
use super::request::Request;
use super::{Grouping, Writer};
use crate::delivery::{WriteBatch, WriteReport};
use crate::disposition::backpressure::{Feedback, Pacing};
use crate::disposition::{Fault, Quote};

/// After this many failed calls in a row the write ends: the destination is probably down.
const MOST_FAILURES: usize = 8;
/// How often a long call is checked for progress.
const PROGRESS_CHECK: Duration = Duration::from_secs(1);

/// One write after its turn has come.
pub(super) struct Sending<'a, W> {
    writer: &'a W,
    batch: &'a WriteBatch,
    pacing: &'a Pacing,
    /// No call begins after this time.
    slice_end: Option<Instant>,
    state: Mutex<State>,
}

struct State {
    report: WriteReport,
    failures_in_a_row: usize,
    /// The fault because of which no further call begins.
    halted_by: Option<Fault>,
}

/// What one call means for the rest of the write.
#[derive(Default)]
struct Summary {
    stored: usize,
    refused: usize,
    throttled: usize,
    retry_after: Option<Duration>,
    /// The first fault after which a message is neither stored nor refused.
    unsettled_by: Option<Fault>,
}

impl<'a, W: Writer> Sending<'a, W> {
    pub(super) fn new(writer: &'a W, batch: &'a WriteBatch, report: WriteReport) -> Self {
        let pacing = batch.pacing();
        Self {
            writer,
            batch,
            pacing,
            slice_end: pacing.slice.map(|slice| Instant::now() + slice),
            state: Mutex::new(State {
                report,
                failures_in_a_row: 0,
                halted_by: None,
            }),
        }
    }

    pub(super) async fn send(self, requests: Vec<Request<'_, W::Request>>) -> WriteReport {
        let window = if self.batch.keeps_order() {
            1
        } else {
            self.writer.concurrency().max(1)
        };
        let sends: Vec<_> = requests
            .into_iter()
            .map(|request| self.send_request(request))
            .collect();
        stream::iter(sends).buffer_unordered(window).count().await;
        self.state.into_inner().report
    }

    async fn send_request(&self, mut request: Request<'_, W::Request>) {
        let is_pipeline = self.writer.grouping() == Grouping::Pipeline;
        // The next positions are at the end. A fault stands for a message that aborted a call: it counts when the messages before
        // it are done.
        let mut pending: Vec<(Range<usize>, Option<Fault>)> =
            vec![(0..request.messages.len(), None)];
        while let Some((positions, known_fault)) = pending.pop() {
            if positions.is_empty() {
                continue;
            }
            if let Some(fault) = known_fault {
                let summary =
                    self.record(&request.indexes, positions, Results::default(), Err(fault));
                self.halt_if_needed(summary);
                continue;
            }
            // With `strict` a message must not be in flight before the previous one is stored.
            let wanted = if is_pipeline && !self.batch.stops_at_first_failure() {
                positions.len()
            } else {
                1
            };
            let acquired = self
                .before_slice_ends(self.pacing.pacer.acquire(wanted, self.writer.concurrency()))
                .await;
            let Some(permit) = acquired else {
                self.defer(&request.indexes, positions);
                continue;
            };
            let end = if is_pipeline {
                positions.start + permit.requests()
            } else {
                positions.end
            };
            pending.push((end..positions.end, None));
            let positions = positions.start..end;
            let call = Call::new(positions.clone(), &request.messages);
            let result = self.store(&mut request.encoded, &call).await;
            match (call.into_results(), result) {
                (
                    Results {
                        culprit: Some(culprit),
                        ..
                    },
                    Err(fault),
                ) if positions.len() > 1 => {
                    pending.push((culprit + 1..positions.end, None));
                    pending.push((culprit..culprit + 1, Some(fault)));
                    pending.push((positions.start..culprit, None));
                }
                (results, result) => {
                    let summary = self.record(&request.indexes, positions, results, result);
                    permit.finish(self.feedback(&summary));
                    self.halt_if_needed(summary);
                }
            }
        }
    }

    /// Waits for `ready`. `None`: the write has been halted or its time is over, so no call may begin.
    async fn before_slice_ends<T>(&self, ready: impl Future<Output = T>) -> Option<T> {
        let is_halted = || self.state.lock().halted_by.is_some();
        if is_halted() || self.slice_end.is_some_and(|end| end <= Instant::now()) {
            return None;
        }
        let ready = match self.slice_end {
            Some(end) => timeout_at(end, ready).await.ok(),
            None => Some(ready.await),
        };
        ready.filter(|_| !is_halted())
    }

    /// Calls the sink. The deadline begins again whenever a message gets its result.
    async fn store(&self, request: &mut W::Request, call: &Call<'_>) -> Result<(), Fault> {
        let limit = self.pacing.request_timeout;
        let mut stored = pin!(self.writer.store(request, call));
        let (mut reported, mut deadline) = (0, Instant::now() + limit);
        loop {
            let wait = deadline.duration_since(Instant::now()).min(PROGRESS_CHECK);
            if let Ok(result) = timeout(wait, &mut stored).await {
                return result;
            }
            if call.reported() > reported {
                reported = call.reported();
                deadline = Instant::now() + limit;
                self.pacing.pacer.note_progress();
            } else if Instant::now() >= deadline {
                return Err(Fault::transient(format!(
                    "the write did not end within {limit:?}; its outcome is unknown"
                )));
            }
        }
    }

    /// Puts the results of a call into the report. `shared` is the result of the messages that have none of their own.
    fn record(
        &self,
        indexes: &[usize],
        positions: Range<usize>,
        results: Results,
        shared: Result<(), Fault>,
    ) -> Summary {
        let is_alone = positions.len() == 1;
        let shared = match shared {
            Err(Fault::Refused(refusal)) if !is_alone => Err(Fault::RefusedSomewhere(refusal)),
            shared => shared,
        };
        let mut individual = results.individual;
        individual.sort_by_key(|(position, _)| *position);
        individual.dedup_by_key(|(position, _)| *position);
        let mut individual = individual.into_iter().peekable();
        let mut summary = Summary::default();
        let report = &mut self.state.lock().report;
        for (position, index) in positions
            .clone()
            .zip(indexes.get(positions).unwrap_or_default())
        {
            let (result, is_individual) =
                match individual.next_if(|(reported, _)| *reported == position) {
                    Some((_, result)) => (result, true),
                    None => (shared.clone(), is_alone),
                };
            summary.add(&result);
            note(
                report,
                *index,
                result,
                is_individual,
                results.quotes.get(&position),
            );
        }
        summary
    }

    fn feedback(&self, summary: &Summary) -> Feedback {
        let responded = summary.stored + summary.refused;
        let throttled = if self.pacing.adapts {
            summary.throttled
        } else {
            0
        };
        let retry_after = summary.retry_after.filter(|_| self.pacing.adapts);
        if self.writer.grouping() == Grouping::Pipeline {
            return Feedback {
                accepted: responded,
                throttled,
                retry_after,
            };
        }
        Feedback {
            accepted: responded.min(1),
            throttled: throttled.min(1),
            retry_after,
        }
    }

    /// Ends the write if the sink seems to be down, and at the first failure with `delivery.strict`.
    fn halt_if_needed(&self, summary: Summary) {
        let mut state = self.state.lock();
        if summary.stored > 0 {
            state.failures_in_a_row = 0;
        }
        let Some(fault) = summary.unsettled_by else {
            return;
        };
        if summary.stored == 0
            && !matches!(fault, Fault::PlaceDown { .. } | Fault::RefusedSomewhere(_))
        {
            state.failures_in_a_row += 1;
        }
        let is_down =
            matches!(fault, Fault::SinkDown { .. }) || state.failures_in_a_row >= MOST_FAILURES;
        if is_down || self.batch.stops_at_first_failure() {
            state.halted_by.get_or_insert(fault);
        }
    }

    /// Reports messages that were not sent.
    fn defer(&self, indexes: &[usize], positions: Range<usize>) {
        let mut state = self.state.lock();
        // A caller that cannot continue the write needs to know why it ended.
        let cause = state.halted_by.clone().filter(|_| self.slice_end.is_none());
        for index in indexes.get(positions).unwrap_or_default() {
            state
                .report
                .fail(*index, cause.clone().unwrap_or(Fault::Deferred));
        }
    }
}

impl Summary {
    fn add(&mut self, result: &Result<(), Fault>) {
        match result {
            Ok(()) => self.stored += 1,
            Err(Fault::Refused(_)) => self.refused += 1,
            Err(fault) => {
                self.throttled += usize::from(fault.is_throttling());
                self.retry_after = self.retry_after.max(fault.retry_after());
                if self.unsettled_by.is_none() {
                    self.unsettled_by = Some(fault.clone());
                }
            }
        }
    }
}

fn note(
    report: &mut WriteReport,
    index: usize,
    result: Result<(), Fault>,
    is_individual: bool,
    quote: Option<&Quote>,
) {
    match result {
        Ok(()) => report.commit(index),
        Err(fault) if is_individual => report.fail_individually(index, fault, quote.cloned()),
        Err(fault) => report.fail(index, fault),
    }
}
