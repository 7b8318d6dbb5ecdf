//! The first part of a round: the checks of new messages.
//!
//! Fast checks run in the task of the round. Slow ones (a public-key signature takes tens of microseconds) would
//! delay all other tasks of the thread. So they run on the blocking pool, in chunks, several at once. The order of
//! the messages stays. A panic in a check ends the loop, as a panic in the round does. All messages in memory are then
//! delivered again, and the crash limit finds the one that is to blame.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::attempts::History;
use super::core::Core;
use super::notices::Event;
use super::round::{Tried, Work};
use crate::delivery::{Admitted, Gate, Rejected};
use crate::envelope::Identity;

/// How many messages one task of the blocking pool checks. This takes some milliseconds.
const CHUNK: usize = 64;

/// The messages that passed the checks, so jetsink can write them to the sink.
#[derive(Debug, Default)]
pub(super) struct Admission {
    pub(super) records: Vec<Admitted>,
    pub(super) histories: HashMap<Identity, History>,
}

/// The result of the checks for a new message; or a message that passed them before and is written again.
#[derive(Debug)]
enum Judged {
    New(Result<Admitted, Box<Rejected>>),
    Again(Tried),
}

/// Checks the new messages. Rejected ones are parked.
pub(super) async fn admit(core: &Core, work: Vec<Work>) -> Admission {
    let mut admission = Admission {
        records: Vec::with_capacity(work.len()),
        histories: HashMap::new(),
    };
    let gate = &core.ports.gate;
    let (began, has_new) = (
        Instant::now(),
        work.iter().any(|one| matches!(one, Work::New(_))),
    );
    if gate.is_heavy() && has_new {
        for judged in judge_on_the_pool(gate, &core.gate_threads, work).await {
            admission.take(core, judged);
        }
    } else {
        for one in work {
            admission.take(core, judge(one, &**gate));
        }
    }
    if has_new {
        core.metrics.check_seconds.observe(began.elapsed());
    }
    admission
}

fn judge(one: Work, gate: &dyn Gate) -> Judged {
    match one {
        Work::New(received) => {
            // In tests a message with this body crashes the process.
            #[cfg(feature = "testing")]
            if received.envelope().payload.as_ref() == b"BOOM" {
                crate::failpoint::hit("gate.boom");
            }
            Judged::New(received.admit(gate))
        }
        Work::Again(tried) => Judged::Again(tried),
    }
}

async fn judge_on_the_pool(
    gate: &Arc<dyn Gate>,
    gate_threads: &Semaphore,
    work: Vec<Work>,
) -> Vec<Judged> {
    let mut chunks = Vec::with_capacity(work.len().div_ceil(CHUNK));
    let mut work = work.into_iter();
    loop {
        let chunk: Vec<_> = work.by_ref().take(CHUNK).collect();
        if chunk.is_empty() {
            break;
        }
        chunks.push(judge_chunk(gate, gate_threads, chunk));
    }
    join_all(chunks).await.into_iter().flatten().collect()
}

async fn judge_chunk(
    gate: &Arc<dyn Gate>,
    gate_threads: &Semaphore,
    chunk: Vec<Work>,
) -> Vec<Judged> {
    // The semaphore is never closed.
    let _permit = gate_threads.acquire().await;
    let gate = Arc::clone(gate);
    let judged =
        spawn_blocking(move || chunk.into_iter().map(|one| judge(one, &*gate)).collect()).await;
    judged.unwrap_or_else(|error| {
        std::panic::resume_unwind(
            error
                .try_into_panic()
                .unwrap_or_else(|ended| Box::new(ended)),
        )
    })
}

impl Admission {
    fn take(&mut self, core: &Core, judged: Judged) {
        match judged {
            Judged::Again(tried) => {
                core.metrics
                    .retries
                    .add(usize::from(tried.history.failures > 0));
                self.histories
                    .insert(tried.record.identity(), tried.history);
                self.records.push(tried.record);
            }
            Judged::New(Ok(record)) => {
                if let Some(warning) = record.warning() {
                    core.metrics.policy_warnings.increment(warning.reason);
                    core.notices.log(Event::Warned, record.envelope(), warning);
                }
                let history = core.ledger.lock().take(&record.identity());
                if let Some(history) = history {
                    self.histories.insert(record.identity(), history);
                }
                core.breaker.note_passed();
                self.records.push(record);
            }
            Judged::New(Err(rejected)) => {
                core.notices
                    .log(Event::Rejected, rejected.envelope(), rejected.rejection());
                core.reject(rejected);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Mutex;
    use std::thread::ThreadId;

    use super::*;
    use crate::delivery::{Judgement, Verdict};
    use crate::envelope::Envelope;
    use crate::testing::builders;

    /// Rejects every third message, panics at one message, and notes the threads that run the checks.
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
    async fn chunks_are_judged_elsewhere_and_the_order_stays() {
        let gate = Arc::new(HeavyGate::default());
        let judged = judge_on_the_pool(
            &(Arc::clone(&gate) as Arc<dyn Gate>),
            &Semaphore::new(2),
            work(),
        )
        .await;
        let sequences = judged.iter().map(|one| match one {
            Judged::New(Ok(admitted)) => (admitted.identity().sequence, true),
            Judged::New(Err(rejected)) => (rejected.identity().sequence, false),
            Judged::Again(tried) => panic!("the test gave only new messages: {tried:?}"),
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
            judge_on_the_pool(&gate, &Semaphore::new(2), work())
                .await
                .len()
        });
        assert!(round.await.unwrap_err().is_panic());
    }
}
