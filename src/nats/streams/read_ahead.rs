//! Reads single messages for a caller that needs them one by one, but knows which come next.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio_util::task::AbortOnDropHandle;

use super::concurrency::{Concurrency, MAX_CONCURRENT_READS};
use super::stored::{StreamMessage, StreamReader};
use crate::client::connect::Connection;
use crate::error::ApiError;

/// The messages of one round trip take this much, if they are no larger than those of the last.
/// Otherwise [`Concurrency`] bounds them.
const WINDOW_BYTES: usize = 2 << 20;

/// A stream and a sequence.
type Location = (Arc<str>, u64);
type Response = (Location, Result<StreamMessage, ApiError>);

/// Reads the expected messages along with the one that is asked for. A wrong expectation only costs
/// time.
#[derive(Debug)]
pub struct ReadAhead {
    connection: Arc<Connection>,
    expected: VecDeque<Location>,
    responses: VecDeque<Response>,
    /// The round trip for the messages after those of `responses`.
    in_flight: Option<AbortOnDropHandle<Vec<Response>>>,
    /// How many messages of the recent size fill a round trip.
    window: usize,
    measured: Option<MeasuredStream>,
    /// False once a stream's size could not be read, as without the permission.
    may_measure: bool,
}

/// A stream whose size may allow more reads at a time.
#[derive(Debug)]
struct MeasuredStream {
    name: Arc<str>,
    last_sequence: u64,
    concurrency: Concurrency,
}

impl ReadAhead {
    pub fn new(connection: &Connection) -> Self {
        Self {
            connection: Arc::new(connection.clone()),
            expected: VecDeque::new(),
            responses: VecDeque::new(),
            in_flight: None,
            window: 1,
            measured: None,
            may_measure: true,
        }
    }

    /// Names the streams and sequences of the next calls of [`get`](Self::get), in their order.
    /// Their responses will be newer than this call.
    pub fn plan<S: Into<Arc<str>>>(&mut self, locations: impl IntoIterator<Item = (S, u64)>) {
        let locations = locations.into_iter();
        self.expected = locations
            .map(|(stream, sequence)| (stream.into(), sequence))
            .collect();
        self.responses.clear();
        self.in_flight = None;
    }

    /// Whether no further message is expected.
    pub fn is_finished(&self) -> bool {
        self.expected.is_empty() && self.responses.is_empty() && self.in_flight.is_none()
    }

    /// As [`StreamReader::get`]. The expected messages before this one are forgotten.
    pub async fn get(&mut self, stream: &str, sequence: u64) -> Result<StreamMessage, ApiError> {
        let wanted: Location = (stream.into(), sequence);
        loop {
            match self.responses.pop_front() {
                Some((location, response)) if location == wanted => return response,
                Some(_) => {}
                None => self.read_from(&wanted).await,
            }
        }
    }

    async fn read_from(&mut self, first: &Location) {
        let mut responses = match self.in_flight.take() {
            Some(round_trip) => round_trip.await.unwrap_or_default(),
            None => Vec::new(),
        };
        if responses.iter().all(|(location, _)| location != first) {
            while self
                .expected
                .pop_front()
                .is_some_and(|location| location != *first)
            {}
            self.expected.push_front(first.clone());
            responses.clear();
            responses = self.read_window().await;
        }
        let weights = responses.iter().map(|(_, response)| match response {
            Ok(message) => message.weight(),
            Err(ApiError::MessageNotFound) => 0,
            // A server that fails gets one request at a time.
            Err(_) => WINDOW_BYTES,
        });
        let bytes: usize = weights.clone().sum();
        self.window = window(weights.max().unwrap_or(0));
        self.responses = responses.into();
        if bytes < WINDOW_BYTES && !self.expected.is_empty() {
            self.measure().await;
            self.in_flight = Some(AbortOnDropHandle::new(tokio::spawn(self.read_window())));
        }
    }

    /// Reads the size of the next message's stream, if that can save round trips.
    async fn measure(&mut self) {
        let Some((name, sequence)) = self.expected.front() else {
            return;
        };
        let measured = self.measured.as_ref();
        let is_known =
            measured.is_some_and(|known| known.name == *name && known.last_sequence >= *sequence);
        let of_stream = self.expected.iter().take_while(|(other, _)| other == name);
        let could_read = of_stream.take(self.window).count();
        if is_known || !self.may_measure || could_read <= 2 * self.concurrency() {
            return;
        }
        let info = self.connection.stream(name).await.ok();
        self.may_measure = info.is_some();
        self.measured = info.map(|info| MeasuredStream {
            name: Arc::clone(name),
            last_sequence: info.state.last_seq,
            concurrency: Concurrency::of(&info, self.connection.max_payload()),
        });
    }

    /// How many of the expected messages may be read at a time.
    fn concurrency(&self) -> usize {
        let for_any_stream = Concurrency::for_largest(self.connection.max_payload()).any;
        let Some(measured) = &self.measured else {
            return for_any_stream;
        };
        let expected = self.expected.iter().take(MAX_CONCURRENT_READS);
        let of_stream = expected.take_while(|(name, _)| *name == measured.name);
        let sequences = of_stream.map(|(_, sequence)| *sequence);
        let count = measured.concurrency.among(sequences.clone());
        count.min(sequences.count()).max(for_any_stream)
    }

    /// Takes the next expected messages, and reads them in one round trip.
    fn read_window(&mut self) -> impl Future<Output = Vec<Response>> + use<> {
        let mut reads = Vec::new();
        let count = self.window.min(self.concurrency()).min(self.expected.len());
        for (stream, sequence) in self.expected.drain(..count) {
            let reader = StreamReader {
                connection: Arc::clone(&self.connection),
                stream,
            };
            reads.push(async move {
                let response = reader.get(sequence).await;
                ((reader.stream, sequence), response)
            });
        }
        join_all(reads)
    }
}

fn window(largest_seen: usize) -> usize {
    (WINDOW_BYTES / largest_seen.max(1)).clamp(1, MAX_CONCURRENT_READS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_messages_are_read_few_at_a_time() {
        assert_eq!(window(0), MAX_CONCURRENT_READS);
        assert_eq!(window(1 << 20), 2);
        assert_eq!(window(4 << 20), 1);
    }
}
