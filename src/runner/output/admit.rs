//! Checks the new messages of a batch before they are written. The *gate* runs the checks, the
//! transform and the encryption, and admits, skips or rejects each message. This is the first step
//! of a *round*, the task that checks, writes and settles one batch.
//!
//! Fast checks run in the task of the round. Slow ones (a public-key signature takes tens of
//! microseconds) would delay all other tasks of the thread. So they run on the blocking pool, in
//! chunks, several at once. The order of the messages stays. A panic in a check ends the loop, as a
//! panic in the round does. All messages in memory are then delivered again, and the crash limit
//! finds the one that is to blame.
//!
//! A transform can make messages far larger than they came. When its output reaches the size of a
//! batch, the remaining messages are postponed until that output is written.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use jetsink_delivery::{Admitted, Gate, Received, Screened, Skipped};
use jetsink_disposition::RetryHistory;
use jetsink_message::envelope::Identity;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::batch_log::CheckLog;
use crate::context::RunnerContext;
use crate::dead_letters::{Parking, RejectionEvent};
use crate::queues::KeyOrder;
use crate::settlement::Settler;
use crate::work::{PendingRetry, Work};

/// How many messages one task of the blocking pool checks. This takes some milliseconds.
const CHUNK_SIZE: usize = 64;

/// The messages of a batch after the checks, without the rejected messages.
#[derive(Debug, Default)]
pub(super) struct Admission {
    /// The messages that jetsink can write to the sink.
    pub(super) records: Vec<Admitted>,
    /// The earlier failures of the `records`. New messages have no entry.
    pub(super) histories: HashMap<Identity, RetryHistory>,
    pub(super) skipped: Vec<Skipped>,
    /// The messages that must wait until `records` are written, in their order.
    pub(super) postponed: Vec<Work>,
    has_rejected: bool,
    log: CheckLog,
}

/// How many threads of the pool a slow gate gets.
#[derive(Clone, Copy, Debug)]
pub(super) enum CheckThreads {
    All,
    /// For postponed messages. Several threads would spend the output on messages far behind the
    /// first, which cannot be written yet.
    One,
}

/// The result of the checks for one message.
#[derive(Debug)]
enum CheckedWork {
    New(Screened),
    /// The record passed the checks in an earlier round, and is written again.
    Again(Box<PendingRetry>),
    /// The message is unchecked, because the transform has reached its limit of bytes.
    Postponed(Work),
}

/// A gate that stops checking new messages once its transform has produced `max_bytes`.
struct LimitedGate {
    gate: Arc<dyn Gate>,
    added_bytes: AtomicUsize,
    max_bytes: usize,
}

/// Runs the checks of a pipeline.
pub(crate) struct Checker {
    gate: Arc<dyn Gate>,
    /// Limits how many chunks a slow gate checks at once: one for each core.
    gate_threads: Semaphore,
    /// The size of a batch.
    max_bytes: usize,
    key_order: Option<Arc<KeyOrder>>,
    context: Arc<RunnerContext>,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
}

impl Checker {
    pub(crate) fn new(
        gate: &Arc<dyn Gate>,
        max_bytes: usize,
        key_order: Option<Arc<KeyOrder>>,
        context: &Arc<RunnerContext>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self {
            gate: Arc::clone(gate),
            gate_threads: Semaphore::new(cores),
            max_bytes,
            key_order,
            context: Arc::clone(context),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
        }
    }

    /// Checks the new messages of a batch, and passes rejected messages to the dead-letter queue.
    /// Returns all other messages.
    pub(super) async fn admit(&self, mut work: Vec<Work>, threads: CheckThreads) -> Admission {
        if let Some(bound) = self.context.binding.latest() {
            let new = work.iter_mut().filter_map(|message| match message {
                Work::New(received) => Some(received),
                Work::Again(_) => None,
            });
            Received::find_repeats(new, &*bound.watch).await;
        }
        let mut admission = Admission {
            records: Vec::with_capacity(work.len()),
            log: CheckLog::begin(),
            ..Admission::default()
        };
        let began = Instant::now();
        let gate = LimitedGate::new(&self.gate, self.max_bytes);
        let has_new = work.iter().any(|message| matches!(message, Work::New(_)));
        if self.gate.is_heavy() && has_new {
            let chunk = match threads {
                CheckThreads::All => CHUNK_SIZE,
                CheckThreads::One => work.len(),
            };
            for checked in check_on_the_pool(gate, &self.gate_threads, work, chunk).await {
                self.route(&mut admission, checked);
            }
        } else {
            for message in work {
                self.route(&mut admission, gate.check(message));
            }
        }
        if has_new {
            self.context.metrics.check_seconds.observe(began.elapsed());
        }
        std::mem::take(&mut admission.log).finish(began);
        if admission.has_rejected
            && let Some(key_order) = &self.key_order
        {
            key_order.remove_ended_claims();
        }
        admission
    }

    /// Adds a checked message to the admission, or passes a rejected message to the dead letters.
    fn route(&self, admission: &mut Admission, checked: CheckedWork) {
        if let CheckedWork::New(screened) = &checked {
            admission.log.add(screened);
        }
        match checked {
            CheckedWork::Postponed(message) => admission.postponed.push(message),
            CheckedWork::Again(retry) => self.queue_again(admission, *retry),
            CheckedWork::New(Screened::Admitted(record)) => self.accept(admission, record),
            CheckedWork::New(Screened::Skipped(skipped)) => {
                self.parking.note_passed();
                admission.skipped.push(skipped);
            }
            CheckedWork::New(Screened::Rejected(mut rejected)) => {
                admission.has_rejected = true;
                if let Some(key_order) = &self.key_order {
                    key_order.claim_rejected(&mut rejected);
                }
                self.parking
                    .log_and_reject(RejectionEvent::Rejected, rejected);
            }
        }
    }

    /// Queues a record for another try. Encrypts it first if an encryption rule was added while it
    /// waited.
    fn queue_again(&self, admission: &mut Admission, retry: PendingRetry) {
        let bytes_before = retry.record.added_bytes();
        match retry.record.encrypt(&*self.gate) {
            Ok(record) => {
                let added_bytes = record.added_bytes().saturating_sub(bytes_before);
                if added_bytes > 0 {
                    self.context
                        .unacked
                        .add_weight(&record.identity(), added_bytes);
                }
                self.queue(admission, PendingRetry { record, ..retry });
            }
            Err(rejected) => self.route(admission, CheckedWork::New(Screened::Rejected(rejected))),
        }
    }

    /// Adds a record with its history to the admission. Behind a postponed message, the record is
    /// postponed too, to keep the order.
    fn queue(&self, admission: &mut Admission, retry: PendingRetry) {
        if !admission.postponed.is_empty() {
            return admission.postponed.push(retry.into());
        }
        self.context
            .metrics
            .retries
            .add(usize::from(retry.history.failures > 0));
        admission
            .histories
            .insert(retry.record.identity(), retry.history);
        admission.records.push(retry.record);
    }

    /// Counts and queues a new record that has passed the checks.
    fn accept(&self, admission: &mut Admission, mut record: Admitted) {
        let metrics = &self.context.metrics;
        if let Some(warning) = record.warning() {
            metrics.policy_warnings.increment(warning.reason);
            self.parking
                .log(RejectionEvent::Warned, record.envelope(), warning);
        }
        let added_bytes = record.added_bytes();
        if added_bytes > 0 {
            self.context
                .unacked
                .add_weight(&record.identity(), added_bytes);
            metrics.unknown_fields.add(record.unknown_fields());
        }
        let history = self.settler.take_history(&record.identity());
        if history.is_some_and(|history| history.had_unclear_try) {
            record.note_unclear_try();
        }
        self.parking.note_passed();
        if !admission.postponed.is_empty() {
            let retry = PendingRetry {
                record,
                history: history.unwrap_or_default(),
                due: Instant::now(),
            };
            return self.queue(admission, retry);
        }
        if let Some(history) = history {
            admission.histories.insert(record.identity(), history);
        }
        admission.records.push(record);
    }
}

impl LimitedGate {
    fn new(gate: &Arc<dyn Gate>, max_bytes: usize) -> Self {
        Self {
            gate: Arc::clone(gate),
            added_bytes: AtomicUsize::new(0),
            max_bytes: max_bytes.max(1),
        }
    }

    fn check(&self, message: Work) -> CheckedWork {
        match message {
            Work::Again(retry) => CheckedWork::Again(retry),
            Work::New(_) if self.added_bytes.load(Ordering::Relaxed) >= self.max_bytes => {
                CheckedWork::Postponed(message)
            }
            Work::New(received) => {
                // In tests a message with this payload crashes the process.
                if received.envelope().payload.as_ref() == b"BOOM" {
                    jetsink_base::failpoint::hit("gate.boom");
                }
                let screened = received.screen(&*self.gate);
                if let Screened::Admitted(record) = &screened
                    && record.added_bytes() > 0
                {
                    self.added_bytes
                        .fetch_add(record.added_bytes(), Ordering::Relaxed);
                }
                CheckedWork::New(screened)
            }
        }
    }
}

/// Checks chunks of messages in parallel on the blocking pool. Returns the results in order.
async fn check_on_the_pool(
    gate: LimitedGate,
    gate_threads: &Semaphore,
    work: Vec<Work>,
    chunk_size: usize,
) -> Vec<CheckedWork> {
    let gate = Arc::new(gate);
    let mut chunks = Vec::with_capacity(work.len().div_ceil(chunk_size));
    let mut work = work.into_iter();
    loop {
        let chunk: Vec<_> = work.by_ref().take(chunk_size).collect();
        if chunk.is_empty() {
            break;
        }
        chunks.push(check_chunk(&gate, gate_threads, chunk));
    }
    join_all(chunks).await.into_iter().flatten().collect()
}

async fn check_chunk(
    gate: &Arc<LimitedGate>,
    gate_threads: &Semaphore,
    chunk: Vec<Work>,
) -> Vec<CheckedWork> {
    // The semaphore is never closed.
    let _permit = gate_threads.acquire().await;
    let gate = Arc::clone(gate);
    let checked = spawn_blocking(move || {
        chunk
            .into_iter()
            .map(|message| gate.check(message))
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

    use jetsink_delivery::{Judgement, Verdict};
    use jetsink_doubles::builders::{self, Deliver as _};
    use jetsink_message::envelope::builder;
    use jetsink_message::record::Record;

    use super::*;

    /// Rejects every third message, panics at one message, and notes the threads that run the
    /// checks.
    #[derive(Default)]
    struct HeavyGate {
        panics_at: Option<u64>,
        threads: Mutex<HashSet<ThreadId>>,
    }

    impl Gate for HeavyGate {
        fn check_record(&self, record: &Record) -> Judgement {
            self.threads
                .lock()
                .unwrap()
                .insert(std::thread::current().id());
            assert_ne!(
                Some(record.stream_sequence),
                self.panics_at,
                "the gate panics"
            );
            if record.stream_sequence.is_multiple_of(3) {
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
            .map(|sequence| Work::New(builder::envelope(sequence).received()))
            .collect()
    }

    #[tokio::test]
    async fn chunks_are_checked_elsewhere_and_the_order_stays() {
        let gate = Arc::new(HeavyGate::default());
        let checked = check_on_the_pool(
            LimitedGate::new(&(Arc::clone(&gate) as Arc<dyn Gate>), usize::MAX),
            &Semaphore::new(2),
            work(),
            CHUNK_SIZE,
        )
        .await;
        let sequences = checked.iter().map(|message| match message {
            CheckedWork::New(Screened::Admitted(admitted)) => (admitted.identity().sequence, true),
            CheckedWork::New(Screened::Rejected(rejected)) => (rejected.identity().sequence, false),
            CheckedWork::New(Screened::Skipped(_))
            | CheckedWork::Again(_)
            | CheckedWork::Postponed(_) => {
                panic!("the gate admits or rejects each message: {message:?}")
            }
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
            let gate = LimitedGate::new(&gate, usize::MAX);
            check_on_the_pool(gate, &Semaphore::new(2), work(), CHUNK_SIZE)
                .await
                .len()
        });
        assert!(round.await.unwrap_err().is_panic());
    }
}
