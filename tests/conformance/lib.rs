//! Tests that every sink must pass. [`run`] runs them with the sink and its destination;
//! docs/guides/writing-a-sink.md shows how.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::future_not_send,
    reason = "a part that fails ends the test"
)]

pub mod blame;
pub mod destinations;
mod injected;
mod pipeline;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_delivery::{
    Admitted, BatchOrder, Guarantee, Received, Sink, Turn, TurnQueue, WriteOutcome, write,
};
use jetsink_disposition::Fault;
use jetsink_doubles::builders::OpenGate;
use jetsink_message::envelope::{Envelope, Incarnation};
use jetsink_sinks_kit::conformance::{REDELIVERIES, Redelivery};

pub use jetsink_sinks_kit::conformance::{EPOCH, large_message, message, messages};

/// The deadline of a write, however slow the machine is.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// A sink with an empty destination.
pub struct Rig {
    /// The sink.
    pub sink: Arc<dyn Sink>,
    /// Reads the stream sequences at the destination, in its order. A record that is stored twice appears twice.
    pub stored: Box<dyn Fn() -> Vec<u64> + Send + Sync>,
    /// The destination keeps the order in which records are written.
    pub ordered: bool,
    /// A message that the sink refuses for good, if there is one.
    pub refused: Option<Envelope>,
    /// The largest message that the sink must take.
    pub largest: Envelope,
}

impl std::fmt::Debug for Rig {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Rig")
            .field("sink", &self.sink)
            .finish_non_exhaustive()
    }
}

/// Messages as deliveries that passed the checks.
pub fn admit(envelopes: Vec<Envelope>) -> Vec<Admitted> {
    let receive = |envelope| Received::new(envelope, Bytes::from_static(b"reply"), Incarnation(1));
    envelopes
        .into_iter()
        .map(|envelope| {
            jetsink_doubles::builders::admitted(receive(envelope).screen(&OpenGate)).unwrap()
        })
        .collect()
}

/// Writes one batch.
pub async fn write_with(sink: &dyn Sink, envelopes: Vec<Envelope>, turn: Turn) -> WriteOutcome {
    write(admit(envelopes), sink, turn, DEADLINE, BatchOrder::Kept).await
}

/// Writes one batch. Returns the sequences that failed, with their faults.
pub async fn write_now(sink: &dyn Sink, envelopes: Vec<Envelope>) -> Vec<(u64, Fault)> {
    let count = envelopes.len();
    let outcome = write_with(sink, envelopes, Turn::now()).await;
    assert_eq!(outcome.committed.len() + outcome.failed.len(), count);
    outcome
        .failed
        .into_iter()
        .map(|(record, fault)| (record.identity().sequence, fault))
        .collect()
}

/// Runs all tests, each with a new rig. If the destination can be made to misbehave, also call [`blame::run`].
/// If the sink can have several destinations, also call [`destinations::run`].
///
/// # Panics
/// The sink breaks a promise of [`Sink`].
pub async fn run(rig: impl AsyncFn() -> Rig) {
    for part in 0..9 {
        let mut rig = rig().await;
        match part {
            0 => one_refused_record(&rig).await,
            1..=3 => redelivery(&rig, &REDELIVERIES[part - 1]).await,
            4 => the_largest_message(&rig).await,
            5 => a_write_that_is_given_up(&rig).await,
            6 => turns(&rig).await,
            7 => a_probe(&rig).await,
            _ => rig = blame::run_injected(rig).await,
        }
        // `close` ends the work of the sink before the test drops the rig. `close` must not add or remove a record.
        let stored = sorted((rig.stored)());
        assert_eq!(rig.sink.close(DEADLINE).await, Ok(()));
        assert_eq!(sorted((rig.stored)()), stored);
    }
}

fn sorted(mut sequences: Vec<u64>) -> Vec<u64> {
    sequences.sort_unstable();
    sequences
}

/// Each sequence must be stored exactly this often, or more often if the sink only promises at least once.
#[track_caller]
fn assert_stored(rig: &Rig, expected: impl IntoIterator<Item = (u64, usize)>) {
    let mut counts = BTreeMap::new();
    (rig.stored)()
        .into_iter()
        .for_each(|sequence| *counts.entry(sequence).or_insert(0) += 1);
    let expected = expected.into_iter().collect::<BTreeMap<u64, usize>>();
    match rig.sink.profile().guarantee {
        Guarantee::EffectivelyOnce | Guarantee::OnceWithOneWriter => assert_eq!(counts, expected),
        Guarantee::AtLeastOnce => {
            assert!(
                counts.keys().eq(expected.keys()),
                "{counts:?} instead of {expected:?}"
            );
            assert!(
                expected
                    .iter()
                    .all(|(sequence, count)| counts[sequence] >= *count),
                "{counts:?}"
            );
        }
    }
}

/// The sink refuses one record of a batch. The other records must be stored.
async fn one_refused_record(rig: &Rig) {
    let Some(refused) = rig.refused.clone() else {
        return;
    };
    let refused = Envelope {
        stream_sequence: 3,
        ..refused
    };
    let mut batch = messages(1..=5);
    batch[2] = refused.clone();
    let is_refusal = |failed: &[(u64, Fault)]| matches!(failed, [(3, Fault::Refused(_))]);
    let mut failed = write_now(&*rig.sink, batch.clone()).await;
    if failed
        .iter()
        .any(|(_, fault)| matches!(fault, Fault::RefusedSomewhere(_)))
    {
        // The sink cannot say which record it refuses. jetsink finds it with smaller batches.
        failed.clear();
        for envelope in batch {
            failed.extend(write_now(&*rig.sink, vec![envelope]).await);
        }
        assert!(
            matches!(
                failed[..],
                [(3, Fault::Refused(_) | Fault::RefusedSomewhere(_))]
            ),
            "{failed:?}"
        );
    } else {
        assert!(is_refusal(&failed), "{failed:?}");
    }
    assert_stored(rig, [1, 2, 4, 5].map(|sequence| (sequence, 1)));
}

async fn redelivery(rig: &Rig, case: &Redelivery) {
    for batch in (case.batches)() {
        assert_eq!(write_now(&*rig.sink, batch).await, [], "{}", case.name);
    }
    // A sequence has one record for each life of the stream.
    let mut times = BTreeMap::<_, BTreeSet<_>>::new();
    for message in (case.batches)().concat() {
        let of_sequence = times.entry(message.stream_sequence).or_default();
        of_sequence.insert(message.stored_at);
    }
    let expected = times
        .iter()
        .map(|(sequence, times)| (*sequence, times.len()));
    assert_stored(rig, expected);
}

async fn the_largest_message(rig: &Rig) {
    assert!(rig.sink.profile().limits.max_records >= 1);
    let largest = Envelope {
        stream_sequence: 2,
        ..rig.largest.clone()
    };
    assert!(rig.sink.profile().limits.max_bytes >= largest.weight());
    assert_eq!(
        write_now(&*rig.sink, vec![message(1), largest, message(3)]).await,
        []
    );
    assert_stored(rig, (1..=3).map(|sequence| (sequence, 1)));
}

/// A write that was dropped may have stored its records or not. After another write they must be stored.
async fn a_write_that_is_given_up(rig: &Rig) {
    for round in 0..20_u64 {
        let batch = || messages(round * 10..round * 10 + 10);
        let mut first = Box::pin(write_with(&*rig.sink, batch(), Turn::now()));
        for _ in 0..round / 4 {
            if futures_util::poll!(first.as_mut()).is_ready() {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(first);
        assert_eq!(write_now(&*rig.sink, batch()).await, []);
    }
    assert_stored(rig, (0..200).map(|sequence| (sequence, 1)));
}

/// The sink stores batches in the order of their turns.
async fn turns(rig: &Rig) {
    let mut queue = TurnQueue::default();
    let (one, one_over) = queue.take();
    let (two, two_over) = queue.take();
    let second = async {
        assert!(
            write_with(&*rig.sink, messages(11..=20), two)
                .await
                .failed
                .is_empty()
        );
        drop(two_over);
    };
    let first = async {
        assert!(
            write_with(&*rig.sink, messages(1..=10), one)
                .await
                .failed
                .is_empty()
        );
        drop(one_over);
    };
    tokio::join!(second, first);
    if rig.ordered {
        assert_eq!((rig.stored)(), (1..=20).collect::<Vec<u64>>());
    }
    assert_stored(rig, (1..=20).map(|sequence| (sequence, 1)));
}

/// A probe stores no record. A server that was killed can forget acknowledgements, so a message can also come again after the ack floor
/// has passed it.
async fn a_probe(rig: &Rig) {
    assert_eq!(write_now(&*rig.sink, messages(1..=3)).await, []);
    assert_eq!(rig.sink.probe().await, Ok(()));
    rig.sink.memory().note_ack_floor(3).await;
    assert_eq!(write_now(&*rig.sink, messages(1..=3)).await, []);
    assert_stored(rig, (1..=3).map(|sequence| (sequence, 1)));
}
