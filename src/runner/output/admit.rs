//! The first part of a round: the checks of new messages.
//!
//! Fast checks run in the task of the round. Slow ones (a public-key signature takes tens of
//! microseconds) would delay all other tasks of the thread. So they run on the blocking pool, in
//! chunks, several at once. The order of the messages stays. A panic in a check ends the loop, as a
//! panic in the round does. All messages in memory are then delivered again, and the crash limit
//! finds the one that is to blame.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::delivery::{Admitted, Gate, Rejected};
use crate::message::envelope::Identity;
use crate::runner::attempts::History;
use crate::runner::dead_letters::{Event, Parking};
use crate::runner::settlement::Settler;
use crate::runner::work::{Tried, Work};
use crate::telemetry::Metrics;

/// How many messages one task of the blocking pool checks. This takes some milliseconds.
const CHUNK: usize = 64;

/// The messages that passed the checks, so jetsink can write them to the sink.
#[derive(Debug, Default)]
pub(super) struct Admission {
    pub(super) records: Vec<Admitted>,
    pub(super) histories: HashMap<Identity, History>,
}

/// The result of the checks for a new message; or a message that passed them before and is written
/// again.
#[derive(Debug)]
enum Checked {
    New(Result<Admitted, Box<Rejected>>),
    Again(Tried),
}

/// Runs the checks of a pipeline.
pub(super) struct Checker {
    gate: Arc<dyn Gate>,
    /// Limits how many chunks a slow gate checks at once: one for each core.
    gate_threads: Semaphore,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
    metrics: Arc<Metrics>,
}

impl Checker {
    pub(super) fn new(
        gate: &Arc<dyn Gate>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
        metrics: &Arc<Metrics>,
    ) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self {
            gate: Arc::clone(gate),
            gate_threads: Semaphore::new(cores),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
            metrics: Arc::clone(metrics),
        }
    }

    /// Checks the new messages. Rejected ones are parked.
    pub(super) async fn admit(&self, work: Vec<Work>) -> Admission {
        let mut admission = Admission {
            records: Vec::with_capacity(work.len()),
            histories: HashMap::new(),
        };
        let began = Instant::now();
        let has_new = work.iter().any(|message| matches!(message, Work::New(_)));
        if self.gate.is_heavy() && has_new {
            for checked in check_on_the_pool(&self.gate, &self.gate_threads, work).await {
                self.sort(&mut admission, checked);
            }
        } else {
            for message in work {
                self.sort(&mut admission, check(message, &*self.gate));
            }
        }
        if has_new {
            self.metrics.check_seconds.observe(began.elapsed());
        }
        admission
    }

    fn sort(&self, admission: &mut Admission, checked: Checked) {
        match checked {
            Checked::Again(tried) => {
                self.metrics
                    .retries
                    .add(usize::from(tried.history.failures > 0));
                admission
                    .histories
                    .insert(tried.record.identity(), tried.history);
                admission.records.push(tried.record);
            }
            Checked::New(Ok(record)) => {
                if let Some(warning) = record.warning() {
                    self.metrics.policy_warnings.increment(warning.reason);
                    self.parking.log(Event::Warned, record.envelope(), warning);
                }
                let history = self.settler.take_history(&record.identity());
                if let Some(history) = history {
                    admission.histories.insert(record.identity(), history);
                }
                self.parking.note_passed();
                admission.records.push(record);
            }
            Checked::New(Err(rejected)) => {
                self.parking
                    .log(Event::Rejected, rejected.envelope(), rejected.rejection());
                self.parking.reject(rejected);
            }
        }
    }
}

fn check(message: Work, gate: &dyn Gate) -> Checked {
    match message {
        Work::New(received) => {
            // In tests a message with this body crashes the process.
            #[cfg(feature = "testing")]
            if received.envelope().payload.as_ref() == b"BOOM" {
                crate::base::failpoint::hit("gate.boom");
            }
            Checked::New(received.admit(gate))
        }
        Work::Again(tried) => Checked::Again(tried),
    }
}

async fn check_on_the_pool(
    gate: &Arc<dyn Gate>,
    gate_threads: &Semaphore,
    work: Vec<Work>,
) -> Vec<Checked> {
    let mut chunks = Vec::with_capacity(work.len().div_ceil(CHUNK));
    let mut work = work.into_iter();
    loop {
        let chunk: Vec<_> = work.by_ref().take(CHUNK).collect();
        if chunk.is_empty() {
            break;
        }
        chunks.push(check_chunk(gate, gate_threads, chunk));
    }
    join_all(chunks).await.into_iter().flatten().collect()
}

async fn check_chunk(
    gate: &Arc<dyn Gate>,
    gate_threads: &Semaphore,
    chunk: Vec<Work>,
) -> Vec<Checked> {
    // The semaphore is never closed.
    let _permit = gate_threads.acquire().await;
    let gate = Arc::clone(gate);
    let checked = spawn_blocking(move || {
        chunk
            .into_iter()
            .map(|message| check(message, &*gate))
            .collect()
    })
    .await;
    checked.unwrap_or_else(|error| {
        std::panic::resume_unwind(
            error
                .try_into_panic()
                .unwrap_or_else(|ended| Box::new(ended)),
        )
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Mutex;
    use std::thread::ThreadId;

    use super::*;
    use crate::delivery::{Judgement, Verdict};
    use crate::message::envelope::Envelope;
    use crate::testing::builders;

    /// Rejects every third message, panics at one message, and notes the threads that run the
    /// checks.
    #[derive(Default)]
    struct HeavyGate {
        panics_at: Option<u64>,
        threads: Mutex<HashSet<ThreadId>>,
    }

    impl Gate for HeavyGate {
        fn judge(&self, envelope: &Envelope) -> Judgement {
            self.threads
                .lock()
                .unwrap()
                .insert(std::thread::current().id());
            assert_ne!(
                Some(envelope.stream_sequence),
                self.panics_at,
                "the gate panics"
            );
            if envelope.stream_sequence.is_multiple_of(3) {
                return Verdict::Rejected(builders::too_large()).into();
            }
            Verdict::Permitted.into()
        }

        fn is_heavy(&self) -> bool {
            true
        }
    }

    fn work() -> Vec<Work> {
        (1..=1000)
            .map(|sequence| Work::New(builders::envelope(sequence).received()))
            .collect()
    }

    #[tokio::test]
    async fn chunks_are_checked_elsewhere_and_the_order_stays() {
        let gate = Arc::new(HeavyGate::default());
        let checked = check_on_the_pool(
            &(Arc::clone(&gate) as Arc<dyn Gate>),
            &Semaphore::new(2),
            work(),
        )
        .await;
        let sequences = checked.iter().map(|message| match message {
            Checked::New(Ok(admitted)) => (admitted.identity().sequence, true),
            Checked::New(Err(rejected)) => (rejected.identity().sequence, false),
            Checked::Again(tried) => panic!("the test gave only new messages: {tried:?}"),
        });
        let expected = (1..=1000).map(|sequence| (sequence, sequence % 3 != 0));
        assert!(sequences.eq(expected));
        assert!(
            !gate
                .threads
                .lock()
                .unwrap()
                .contains(&std::thread::current().id())
        );
    }

    #[tokio::test]
    async fn a_panic_of_the_gate_ends_the_round() {
        let round = tokio::spawn(async {
            let gate: Arc<dyn Gate> = Arc::new(HeavyGate {
                panics_at: Some(500),
                ..HeavyGate::default()
            });
            check_on_the_pool(&gate, &Semaphore::new(2), work())
                .await
                .len()
        });
        assert!(round.await.unwrap_err().is_panic());
    }
}
