//! Stores a batch in a distant database with one or two round trips
//! (docs/reference/tables.md#a-distant-database).
//!
//! An *optimistic* insert sends `BEGIN`, the checks and all rows without waiting in between. Its
//! `COMMIT` follows only when all results are read. If the next batch already waits, that batch's
//! insert travels with the `COMMIT`, as an *early* insert.
//!
//! These inserts decide nothing about a message. Whatever fails is rolled back, and the batch takes
//! the ordinary way, which finds the cause.

mod distance;
mod early;
mod waiting;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_sinks_kit::driver::Call;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub use self::distance::Distance;
pub(super) use self::early::EarlyInsert;
pub(crate) use self::waiting::WaitingBatch;
pub use self::waiting::WaitingBatches;
use super::rows::BatchRows;
use super::session_slot::{SessionSlot, TakenSession};

/// After an insert in vain, this many calls take the ordinary way.
const PAUSED_CALLS: u8 = 10;
/// A chain of transactions ends after this time, since a pooler can take its connection back only
/// between two chains. So a slow table gets no early inserts, which a stop would wait for.
const MAX_CHAIN_TIME: Duration = Duration::from_secs(2);

/// The messages of one transaction.
#[derive(Clone)]
pub struct Insertion {
    pub rows: Arc<BatchRows>,
    pub positions: Range<usize>,
}

impl Insertion {
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows) && self.positions == other.positions
    }
}

/// Why a `COMMIT` has not succeeded.
#[derive(Debug)]
pub enum CommitFailure {
    /// Certainly nothing is stored.
    RolledBack,
    /// The rows may be stored.
    Unknown(Fault),
}

/// What an early insert has to do with the batches before and after it.
pub struct Chain {
    /// Takes the result of the `COMMIT` of the previous batch.
    pub report: oneshot::Sender<Result<(), CommitFailure>>,
    /// The batch that probably follows. A session can prepare it while the server works.
    pub upcoming: Option<Insertion>,
}

/// A session that can insert optimistically.
pub trait OptimisticSession: Send + 'static {
    /// Whether the server is distant, and [`insert_all`](Self::insert_all) would store these rows
    /// as the ordinary way does.
    fn suits(&self, insertion: &Insertion) -> bool;

    /// Begins a transaction, and returns whether it has inserted every message. In a `chain`, the
    /// same request first commits the open transaction. If that fails, no row may be stored.
    fn insert_all(
        &mut self,
        insertion: &Insertion,
        chain: Option<Chain>,
    ) -> impl Future<Output = bool> + Send;

    fn commit(&mut self) -> impl Future<Output = Result<(), CommitFailure>> + Send;

    /// Rolls back, and returns whether the session is still usable.
    fn undo(&mut self) -> impl Future<Output = bool> + Send;
}

/// The optimistic inserts into one table.
#[derive(Default)]
pub struct OptimisticInserts {
    pub waiting: WaitingBatches,
    pause: Pause,
    /// The time from which the running chain of transactions takes no further batch.
    chain_ends: Mutex<Option<Instant>>,
}

impl OptimisticInserts {
    /// Returns whether all messages of the call are stored. Otherwise none is.
    ///
    /// # Errors
    /// The result of the `COMMIT` is unknown.
    pub async fn store<S: OptimisticSession>(
        &self,
        slot: &SessionSlot<S>,
        rows: &Arc<BatchRows>,
        call: &Call<'_>,
    ) -> Result<bool, Fault> {
        let insertion = Insertion {
            rows: Arc::clone(rows),
            positions: call.positions(),
        };
        let Some(taken) = self.insert(slot, &insertion).await else {
            return Ok(false);
        };
        let may_chain = (self.chain_ends.lock()).is_some_and(|end| Instant::now() < end);
        let last_sequence = call.messages().last().map(|last| last.stream_sequence);
        let [next, upcoming] = self
            .waiting
            .successors_of(last_sequence.unwrap_or(u64::MAX));
        let next = next.filter(|next| may_chain && taken.session.suits(next));
        match self.commit(taken, next, upcoming).await {
            Ok(()) => Ok(true),
            Err(failure) => {
                self.pause.begin();
                match failure {
                    CommitFailure::RolledBack => Ok(false),
                    CommitFailure::Unknown(fault) => Err(fault),
                }
            }
        }
    }

    /// Returns the session if its open transaction has all the rows.
    async fn insert<'a, S: OptimisticSession>(
        &self,
        slot: &'a SessionSlot<S>,
        insertion: &Insertion,
    ) -> Option<TakenSession<'a, S>> {
        let (mut taken, has_rows) = slot.take_for(Some(insertion)).await?;
        if has_rows {
            return Some(taken);
        }
        if self.pause.skips_call() || !taken.session.suits(insertion) {
            taken.put_back();
            return None;
        }
        *self.chain_ends.lock() = Some(Instant::now() + MAX_CHAIN_TIME);
        if taken.session.insert_all(insertion, None).await {
            return Some(taken);
        }
        self.pause.begin();
        let is_usable = taken.session.undo().await;
        taken.put_back_if(is_usable);
        None
    }

    /// Commits, and leaves the early insert of `next` in the slot. A failure ends the session, and
    /// with it that insert.
    async fn commit<S: OptimisticSession>(
        &self,
        mut taken: TakenSession<'_, S>,
        next: Option<Insertion>,
        upcoming: Option<Insertion>,
    ) -> Result<(), CommitFailure> {
        let Some(next) = next else {
            taken.session.commit().await?;
            taken.put_back();
            return Ok(());
        };
        let pause = self.pause.clone();
        let begin = |session| EarlyInsert::commit_and_begin(session, next, upcoming, pause);
        taken.put_back_busy(begin).await
    }
}

/// Counts the calls that must still take the ordinary way. Clones share the count.
#[derive(Clone, Default)]
struct Pause(Arc<AtomicU8>);

impl Pause {
    fn begin(&self) {
        self.0.store(PAUSED_CALLS, Relaxed);
    }

    fn skips_call(&self) -> bool {
        let count_down = |calls: u8| calls.checked_sub(1);
        self.0.fetch_update(Relaxed, Relaxed, count_down).is_ok()
    }
}
