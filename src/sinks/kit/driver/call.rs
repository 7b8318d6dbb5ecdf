//! One call of [`Writer::store`](super::Writer::store): the messages that it must store, and their
//! results.
//!
//! The driver (the write loop that all sinks share) encodes messages into a request, and calls the
//! sink for a range of them. A message's *position* is its index in the request.

use std::collections::BTreeMap;
use std::ops::Range;

use jetsink_delivery::{BoxFuture, FaultContext, NewerWrites, Origin};
use jetsink_disposition::{Fault, Quote};
use jetsink_message::record::Record;
use parking_lot::Mutex;

/// The messages that a sink must store, and the results that it reports for single messages. Those
/// results count even if the call later times out.
pub struct Call<'a> {
    positions: Range<usize>,
    messages: &'a [&'a Record],
    results: Mutex<CallResults>,
}

/// The rest of a call, as a future that borrows nothing from the batch and so can outlive the
/// write. It yields the results of single messages (in a [`Call`]), and the result of all other
/// messages.
pub(super) type Continuation = BoxFuture<'static, (Call<'static>, Result<(), Fault>)>;

/// Everything that the sink has reported during a call.
#[derive(Default)]
pub(super) struct CallResults {
    /// The results of single messages, each with its position.
    pub(super) individual: Vec<(usize, Result<(), Fault>)>,
    /// The position of the message that made the whole call fail.
    pub(super) aborted_by: Option<usize>,
    /// The destination's own error texts by position, for dead letters.
    pub(super) quotes: BTreeMap<usize, Quote>,
    /// Whether the call failed because of a lock at the destination.
    pub(super) has_lock_conflict: bool,
    /// The origins of the refusals that say nothing about the destination, by position.
    origins: BTreeMap<usize, Origin>,
    pub(super) continuation: Option<Continuation>,
}

impl CallResults {
    /// Returns the result of each position, with the context for a failure. `shared_result` applies
    /// to the messages that have no result of their own.
    pub(super) fn for_each_position(
        mut self,
        positions: Range<usize>,
        shared_result: Result<(), Fault>,
    ) -> impl Iterator<Item = (Result<(), Fault>, FaultContext)> {
        let is_single_message = positions.len() == 1;
        let shared_result = match shared_result {
            Err(Fault::Refused(refusal)) if !is_single_message => {
                Err(Fault::RefusedSomewhere(refusal))
            }
            shared_result => shared_result,
        };
        let origin = if self.has_lock_conflict {
            Origin::Lock
        } else {
            Origin::Response
        };
        self.individual.sort_by_key(|(position, _)| *position);
        self.individual.dedup_by_key(|(position, _)| *position);
        let mut individual = self.individual.into_iter().peekable();
        positions.map(move |position| {
            let (result, is_individual) =
                match individual.next_if(|(reported, _)| *reported == position) {
                    Some((_, result)) => (result, true),
                    None => (shared_result.clone(), is_single_message),
                };
            let quote = if is_individual {
                self.quotes.remove(&position)
            } else {
                None
            };
            (
                result,
                FaultContext {
                    is_individual,
                    quote,
                    origin: self.origins.remove(&position).unwrap_or(origin),
                },
            )
        })
    }
}

impl std::fmt::Debug for Call<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Call")
            .field("positions", &self.positions)
            .finish_non_exhaustive()
    }
}

impl<'a> Call<'a> {
    /// Creates a call for these positions. `messages` has all messages of the request.
    pub(super) fn new(positions: Range<usize>, messages: &'a [&'a Record]) -> Self {
        let messages = messages.get(positions.clone()).unwrap_or_default();
        Self {
            positions,
            messages,
            results: Mutex::default(),
        }
    }

    /// Returns the positions in the request of the messages to store. Never empty.
    pub fn positions(&self) -> Range<usize> {
        self.positions.clone()
    }

    /// Returns the messages at these positions.
    pub const fn messages(&self) -> &'a [&'a Record] {
        self.messages
    }

    /// Notes the result of one message. Each result restarts the deadline of the call.
    ///
    /// A fault here must be about this message alone, since it can count against the message. A
    /// fault that several messages share, such as a lost connection, is the result of the call.
    pub fn report(&self, position: usize, result: Result<(), Fault>) {
        if self.positions.contains(&position) {
            self.results.lock().individual.push((position, result));
        }
    }

    /// Notes that the message at this position caused the fault which the call returns, and that
    /// the call stored nothing. The driver sends the other messages again.
    pub fn aborted_by(&self, position: usize) {
        self.results.lock().aborted_by =
            Some(position).filter(|position| self.positions.contains(position));
    }

    /// Notes that the call has failed at a lock, and that the next call will not wait long for one.
    /// jetsink then searches for the locked messages at once, and keeps its rate.
    pub fn note_lock_conflict(&self) {
        self.results.lock().has_lock_conflict = true;
    }

    /// Notes that the message at this position is refused only because its row is missing, which says
    /// nothing about the destination.
    pub fn note_missing_row(&self, position: usize) {
        self.results
            .lock()
            .origins
            .insert(position, Origin::MissingRow);
    }

    /// Notes that the call's message is refused only because it is a delete that has not found its
    /// document. The runner decides when that counts as done.
    pub fn note_absent(&self, newer_writes: NewerWrites) {
        let origins = &mut self.results.lock().origins;
        origins.insert(self.positions.start, Origin::Absent(newer_writes));
    }

    /// Hands the rest of this call to a future, which the driver can move to the background if it
    /// is slow. `store` must then return `Ok`. `continuation` gets a new call to report to, with
    /// the same positions but without the messages.
    pub fn continue_with<Remainder>(&self, continuation: impl FnOnce(Call<'static>) -> Remainder)
    where
        Remainder: Future<Output = (Call<'static>, Result<(), Fault>)> + Send + 'static,
    {
        let remainder = continuation(Call::new(self.positions(), &[]));
        self.results.lock().continuation = Some(Box::pin(remainder));
    }

    /// Records the destination's own error text for the call. The text is dropped if the call has
    /// several messages, since it could reveal one message in the dead letter of another.
    pub fn quote(&self, quote: Quote) {
        if self.positions.len() == 1 {
            self.quote_for(self.positions.start, quote);
        }
    }

    /// Records the destination's own error text for one message.
    pub fn quote_for(&self, position: usize, quote: Quote) {
        self.results.lock().quotes.insert(position, quote);
    }

    /// Returns whether the sink has reported a failure of this message.
    pub fn has_failed(&self, position: usize) -> bool {
        self.results
            .lock()
            .individual
            .iter()
            .any(|(reported, result)| *reported == position && result.is_err())
    }

    pub fn result_count(&self) -> usize {
        self.results.lock().individual.len()
    }

    /// Takes back the faults that were reported after the first `count` results.
    pub fn take_faults_after(&self, count: usize) -> Vec<(usize, Fault)> {
        let results = &mut self.results.lock().individual;
        let later = results.extract_if(count.min(results.len()).., |(_, result)| result.is_err());
        later
            .filter_map(|(position, result)| Some((position, result.err()?)))
            .collect()
    }

    /// Takes back what [`aborted_by`](Self::aborted_by) has noted.
    pub fn take_aborted_by(&self) -> Option<usize> {
        self.results.lock().aborted_by.take()
    }

    pub(super) fn into_results(self) -> CallResults {
        self.results.into_inner()
    }
}
