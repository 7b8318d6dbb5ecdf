use std::sync::Arc;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_conformance::admit;
use jetsink_delivery::{self as delivery, BatchOrder, Guarantee, Sink, SinkProfile, WriteOutcome};
use jetsink_disposition::backpressure::{Isolation, Pacer, Pacing};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::*;
use crate::conformance::messages;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Takes `latency` for each message. With [`Grouping::Batch`] a call is a transaction that names
/// the row at which it fails.
struct Model {
    grouping: Grouping,
    latency: Duration,
    fault_of: fn(u64) -> Option<Fault>,
    /// Whether the subject of a message is its destination.
    has_destinations: bool,
    /// The sequence of a message that cannot be encoded.
    unencodable: Option<u64>,
    stored: Mutex<Vec<u64>>,
}

impl Model {
    fn new(grouping: Grouping, fault_of: fn(u64) -> Option<Fault>) -> Self {
        Self {
            grouping,
            latency: Duration::ZERO,
            fault_of,
            has_destinations: false,
            unencodable: None,
            stored: Mutex::default(),
        }
    }

    async fn write(&self, count: u64, order: BatchOrder, pacing: Pacing) -> WriteOutcome {
        let pacing = Arc::new(pacing);
        let end = async { Fault::aborted(&pacing.write_deadline(TIMEOUT).await) };
        delivery::write_paced(
            admit(messages(1..=count)),
            self,
            Turn::now(),
            end,
            order,
            Arc::clone(&pacing),
        )
        .await
        .0
    }
}

impl Writer for Model {
    type Request = ();

    fn grouping(&self) -> Grouping {
        self.grouping
    }

    fn partition(&self, record: &Record) -> Result<Arc<str>, Refusal> {
        Ok(record.subject.as_str().into())
    }

    fn begin(&self, _messages: &[&Record]) {}

    fn encode(&self, (): &mut (), record: &Record) -> Result<Destination, Refusal> {
        if self.unencodable == Some(record.stream_sequence) {
            return Err(Refusal::by_sink("wrong"));
        }
        Ok(self.destination_of_refused(record))
    }

    fn destination_of_refused(&self, record: &Record) -> Destination {
        if self.has_destinations {
            Destination::named(&record.subject)
        } else {
            Destination::default()
        }
    }

    fn store<'a>(&'a self, (): &'a mut (), call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let mut transaction = Vec::new();
            for (position, message) in call.positions().zip(call.messages()) {
                sleep(self.latency).await;
                match ((self.fault_of)(message.stream_sequence), self.grouping) {
                    (None, Grouping::Pipeline) => {
                        self.stored.lock().push(message.stream_sequence);
                        call.report(position, Ok(()));
                    }
                    (None, _) => transaction.push(message.stream_sequence),
                    (Some(fault), Grouping::Pipeline) => call.report(position, Err(fault)),
                    (Some(fault), _) => {
                        call.aborted_by(position);
                        return Err(fault);
                    }
                }
            }
            self.stored.lock().extend(transaction);
            Ok(())
        })
    }
}

impl Sink for Model {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("model", Guarantee::AtLeastOnce)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(write(self, batch, turn))
    }
}

fn sliced(ceiling: Option<f64>, slice: Duration) -> Pacing {
    Pacing::new(
        Arc::new(Pacer::new(ceiling)),
        TIMEOUT,
        Some(slice),
        Isolation::default(),
    )
}

fn second_is_refused_and_fourth_fails(sequence: u64) -> Option<Fault> {
    match sequence {
        2 => Some(Fault::Refused(Refusal {
            reason: ReasonCode::SinkRefused,
            detail: "wrong".into(),
        })),
        4 => Some(Fault::transient("unknown")),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_the_messages_behind_it_only_with_strict() {
    for grouping in [Grouping::Message, Grouping::Batch, Grouping::Pipeline] {
        for (order, expected) in [
            (BatchOrder::Strict, vec![1, 3]),
            (BatchOrder::Kept, vec![1, 3, 5, 6]),
        ] {
            let model = Model::new(grouping, second_is_refused_and_fourth_fails);
            let outcome = model.write(6, order, sliced(None, TIMEOUT)).await;
            assert_eq!(*model.stored.lock(), expected, "{grouping:?}, {order:?}");
            assert!(
                outcome
                    .committed
                    .iter()
                    .map(|record| record.identity().sequence)
                    .eq(expected)
            );
            let [
                (_, Fault::Refused(_)),
                (fourth, Fault::Transient { .. }),
                rest @ ..,
            ] = &outcome.failed[..]
            else {
                panic!("{:?}", outcome.failed)
            };
            assert!(
                fourth.failed_individually()
                    && rest.iter().all(|(_, fault)| *fault == Fault::Deferred)
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_request_overtakes_an_unstored_message_of_its_destination() {
    let refused = || {
        Model::new(Grouping::Message, |sequence| {
            (sequence == 2).then(|| Fault::Refused(Refusal::by_sink("wrong")))
        })
    };
    let unencodable = || Model {
        unencodable: Some(2),
        ..Model::new(Grouping::Message, |_| None)
    };
    // Messages 2 and 5 have the same subject.
    for (order, has_destinations, after_refused, after_unencodable) in [
        (BatchOrder::Strict, true, vec![1, 3, 4], vec![1, 3, 4]),
        (BatchOrder::Kept, true, vec![1, 3, 4, 6], vec![1, 3, 4, 6]),
        (BatchOrder::Kept, false, vec![1], vec![1, 3, 4, 5, 6]),
    ] {
        for (model, expected) in [
            (refused(), after_refused),
            (unencodable(), after_unencodable),
        ] {
            let model = Model {
                has_destinations,
                ..model
            };
            let mut pacing = sliced(None, TIMEOUT);
            pacing.isolation.keeps_key_order = true;
            let outcome = model.write(6, order, pacing).await;
            assert_eq!(*model.stored.lock(), expected, "{order:?}");
            let mut unsent = outcome.failed.iter().skip(1);
            assert!(unsent.all(|(_, fault)| *fault == Fault::Deferred));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_partition_is_one_request() {
    let model = Model::new(Grouping::Partition, |_| None);
    assert!(
        model
            .write(7, BatchOrder::Kept, Pacing::standalone(TIMEOUT))
            .await
            .failed
            .is_empty()
    );
    assert_eq!(*model.stored.lock(), [1, 4, 7, 2, 5, 3, 6]);
}

#[tokio::test(start_paused = true)]
async fn the_deadline_is_for_one_request_and_not_for_the_batch() {
    for grouping in [Grouping::Message, Grouping::Pipeline] {
        let slow = Model {
            latency: TIMEOUT.mul_f64(0.7),
            ..Model::new(grouping, |_| None)
        };
        assert!(
            slow.write(10, BatchOrder::Kept, Pacing::standalone(TIMEOUT))
                .await
                .failed
                .is_empty()
        );
        let too_slow = Model {
            latency: 2 * TIMEOUT,
            ..Model::new(grouping, |_| None)
        };
        let outcome = too_slow
            .write(2, BatchOrder::Kept, Pacing::standalone(TIMEOUT))
            .await;
        assert_eq!(
            outcome
                .failed
                .iter()
                .filter(|(_, fault)| fault.is_unclear())
                .count(),
            2
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_ends_with_its_slice_and_keeps_the_rate() {
    for grouping in [Grouping::Message, Grouping::Pipeline] {
        let (model, began) = (Model::new(grouping, |_| None), Instant::now());
        let outcome = model
            .write(
                1000,
                BatchOrder::Kept,
                sliced(Some(200.0), Duration::from_secs(2)),
            )
            .await;
        assert!(
            (396..=404).contains(&outcome.committed.len()),
            "{}",
            outcome.committed.len()
        );
        assert!(
            outcome
                .failed
                .iter()
                .all(|(_, fault)| *fault == Fault::Deferred)
        );
        assert!(began.elapsed() < Duration::from_millis(2100));
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_fails_for_all_gets_few_requests() {
    for (fault_of, requests) in [
        ((|_| Some(Fault::transient("500"))) as fn(u64) -> _, 8),
        (|_| Some(Fault::sink_down("401")), 1),
    ] {
        let outcome = Model::new(Grouping::Message, fault_of)
            .write(100, BatchOrder::Kept, sliced(None, TIMEOUT))
            .await;
        assert_eq!(
            outcome
                .failed
                .iter()
                .filter(|(_, fault)| *fault != Fault::Deferred)
                .count(),
            requests
        );
    }
}
