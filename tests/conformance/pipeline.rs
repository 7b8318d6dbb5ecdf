//! The real delivery loop between a sink and a stream in memory that has the messages of [`message`].

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::backoff::Backoff;
use jetsink_base::clock::{SystemClock, Timestamp};
use jetsink_delivery::{
    Acker, BoxFuture, Budget, Confirm, ConsumerFacts, ConsumerWatch, DeadLetterError,
    DeadLetterPublisher, Lease, Presence, PublishReceipt, Received, Rejection, Settled, Settlement,
    Sink, Source, SourceError,
};
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::builders::OpenGate;
use jetsink_message::envelope::{Envelope, Identity, Incarnation};
use jetsink_runner::{Binding, DeliverySettings, Durable, Ports, Runner};
use jetsink_sinks_kit::conformance::message;
use jetsink_telemetry::{Health, Metrics};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

const INCARNATION: Incarnation = Incarnation(1);

pub(super) struct Pipeline {
    pub(super) metrics: Arc<Metrics>,
    stream: Arc<Stream>,
    stop: CancellationToken,
    running: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct Stream {
    state: Mutex<State>,
    has_message: Notify,
}

#[derive(Default)]
struct State {
    published: u64,
    delivered: u64,
    unsettled: BTreeSet<u64>,
    dead_letters: Vec<u64>,
}

impl Pipeline {
    pub(super) fn start(sink: Arc<dyn Sink>, give_up_after: Option<GiveUpAfter>) -> Self {
        let retry = Backoff {
            initial: Duration::from_millis(2),
            max: Duration::from_millis(20),
            ..Backoff::default()
        };
        let ports = Ports {
            gate: Arc::new(OpenGate),
            sink,
            clock: Arc::new(SystemClock),
            spans: None,
        };
        let metrics = Arc::new(Metrics::new().unwrap());
        let settings = DeliverySettings {
            retry,
            give_up_after,
            ..DeliverySettings::default()
        };
        let pull_bytes = settings.batch_bytes;
        let mut runner = Runner::new(ports, settings, (Arc::clone(&metrics), Health::new()), 1);
        let stream = Arc::new(Stream::default());
        let binding = Binding {
            source: Box::new(Pulls(Arc::clone(&stream))),
            publisher: Arc::<Stream>::clone(&stream),
            acker: Arc::<Stream>::clone(&stream),
            watch: Arc::<Stream>::clone(&stream),
            durable: Durable {
                incarnation: INCARNATION,
                ack_wait: Duration::from_secs(600),
                longest_ack_wait: Duration::from_secs(600),
                is_pinned: false,
                max_ack_pending: None,
                max_deliver: None,
                stream_makes_markers: false,
                stream_may_remove: false,
                settles_together: false,
                unsettled: 0,
                waiting_pulls: 0,
                left_behind: None,
            },
        };
        runner.bind(binding, pull_bytes, None);
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let running =
            tokio::spawn(async move { assert!(runner.run(&stopped).await.unwrap().drained) });
        Self {
            metrics,
            stream,
            stop,
            running: AbortOnDropHandle::new(running),
        }
    }

    pub(super) fn publish(&mut self, count: u64) {
        let mut state = self.stream.state.lock();
        let first = state.published + 1;
        state.unsettled.extend(first..first + count);
        state.published += count;
        self.stream.has_message.notify_one();
    }

    pub(super) fn published(&self) -> u64 {
        self.stream.state.lock().published
    }

    pub(super) fn unsettled(&self) -> BTreeSet<u64> {
        self.stream.state.lock().unsettled.clone()
    }

    pub(super) fn dead_letters(&self) -> Vec<u64> {
        self.stream.state.lock().dead_letters.clone()
    }

    pub(super) async fn stop(self) {
        self.stop.cancel();
        self.running.await.unwrap();
    }
}

impl Stream {
    fn deliver(&self, most: usize) -> Vec<Received> {
        let mut state = self.state.lock();
        let sequences: Vec<_> = (state.delivered + 1..=state.published).take(most).collect();
        state.delivered = sequences.last().copied().unwrap_or(state.delivered);
        sequences
            .into_iter()
            .map(|sequence| {
                Received::new(message(sequence), Bytes::from_static(b"reply"), INCARNATION)
            })
            .collect()
    }
}

/// The side of the stream from which the runner pulls.
struct Pulls(Arc<Stream>);

impl Source for Pulls {
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        Box::pin(async move {
            loop {
                let delivered = self.0.deliver(budget.messages);
                if !delivered.is_empty() {
                    return Ok(delivered);
                }
                self.0.has_message.notified().await;
            }
        })
    }

    fn open_pulls(&self) -> usize {
        0
    }
}

impl Acker for Stream {
    fn settle(&self, settlements: Vec<Settlement>, _confirm: Confirm) -> BoxFuture<'_, Settled> {
        let mut state = self.state.lock();
        for settlement in settlements {
            state.unsettled.remove(&settlement.identity().sequence);
        }
        Box::pin(std::future::ready(Settled::Done))
    }

    fn extend(&self, _leases: Vec<Lease>, _confirm: Confirm) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }
}

impl DeadLetterPublisher for Stream {
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        _rejection: &'a Rejection,
        _had_unclear_try: bool,
        _failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        self.state
            .lock()
            .dead_letters
            .push(envelope.stream_sequence);
        Box::pin(std::future::ready(Ok(PublishReceipt {
            stream: "DLQ".into(),
            sequence: NonZeroU64::MIN,
            duplicate: false,
        })))
    }
}

impl ConsumerWatch for Stream {
    fn facts(&self) -> BoxFuture<'_, Result<ConsumerFacts, SourceError>> {
        let state = self.state.lock();
        Box::pin(std::future::ready(Ok(ConsumerFacts {
            incarnation: INCARNATION,
            waiting_pulls: 0,
            ack_pending: state.unsettled.range(..=state.delivered).count(),
            pending: state.published - state.delivered,
            redelivered: 0,
            ack_floor: state
                .unsettled
                .first()
                .map_or(state.published, |first| first - 1),
            delivered: state.delivered,
            last_delivery: 0,
            paused: false,
        })))
    }

    fn presence(&self, messages: Vec<Identity>) -> BoxFuture<'_, Vec<Presence>> {
        Box::pin(std::future::ready(vec![Presence::Stored; messages.len()]))
    }
}
