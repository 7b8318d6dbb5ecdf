//! A sink in memory that fails as the test wants.
//!
//! The stored records are in the [`Warehouse`] and survive the daemon. A [`ScriptedSink`] is the access of one daemon
//! to it.

mod destinations;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::backoff::Rng;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{
    BoxFuture, Guarantee, Memory, Sink, SinkLimits, SinkProfile, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::{Envelope, Identity};
use jetsink_message::record::Record;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::destinations::DestinationFault;
use super::journal::{Journal, Step};

/// How the whole sink behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conduct {
    /// The sink stores every record.
    #[default]
    Works,
    /// Every record fails with a transient fault.
    Transient {
        /// The result of the probe meanwhile.
        probe_passes: bool,
    },
    /// Every record fails with *sink down*, and the probe fails too.
    Down,
    /// Every record fails with *sink down*, but the probe passes.
    DownToWrites,
    /// Every record is refused, as after a bad release of the destination.
    Refuses,
    /// Nothing ends: no write, no probe, and no other call.
    Hangs,
    /// The first half of a batch is stored, the rest fails with a transient fault.
    StoresHalf,
    /// All records are stored, but the response is lost. So every record is reported with a transient fault.
    LosesAnswer,
    /// All records are stored, but the write does not end.
    HangsAfterStoring,
    /// Tries fail at random with a transient fault.
    FailsAtRandom {
        /// How many of a hundred.
        percent: u8,
        /// Each record has its own try. Otherwise a write fails as a whole.
        is_individual: bool,
    },
    /// Records above a rate are throttled.
    Throttles {
        /// How many records are stored in each second.
        per_second: u32,
        /// The sink says how long to wait.
        asks_for_pause: bool,
    },
}

/// How one record behaves, in a sink that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordFault {
    /// The sink refuses the record for good.
    Refused,
    /// The sink refuses the whole batch and cannot say which record is to blame.
    RefusedSomewhere,
    /// The record always fails with a transient fault.
    Transient,
    /// The same, and the sink says that no other record has a part in it.
    Individual,
    /// The record fails this many times with a transient fault.
    TransientTimes(u32),
    /// The whole batch always fails with a transient fault.
    SpoilsBatch,
    /// The record fails with *sink down*, but the probe passes.
    Down,
}

/// A record in the warehouse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The message.
    pub identity: Identity,
    /// The subject of the message.
    pub subject: String,
    /// The body of the message.
    pub payload: Bytes,
}

#[derive(Debug)]
struct Contents {
    records: Vec<StoredRecord>,
    identities: HashSet<Identity>,
    conduct: Conduct,
    faults: HashMap<u64, RecordFault>,
    destination_faults: HashMap<String, DestinationFault>,
    latency: Duration,
    time_per_record: Duration,
    writes: u64,
    probes: u64,
    rng: Rng,
    /// When the current second of a rate limit began, and how many records were stored in it.
    second: (Instant, u32),
}

/// The stored records and the wanted behaviour. Both survive the daemons.
#[derive(Clone, Debug)]
pub struct Warehouse {
    contents: Arc<Mutex<Contents>>,
    /// Wakes the writes that hang when the behaviour changes.
    changed: Arc<Notify>,
    journal: Journal,
    guarantee: Guarantee,
    limits: SinkLimits,
    has_keys: bool,
}

impl Warehouse {
    /// An empty warehouse that works. With [`Guarantee::EffectivelyOnce`] a record that exists already is not stored
    /// again; with [`Guarantee::OnceWithOneWriter`], a record that existed when its write began.
    #[must_use]
    pub fn new(journal: Journal, guarantee: Guarantee) -> Self {
        let contents = Contents {
            records: Vec::new(),
            identities: HashSet::new(),
            conduct: Conduct::Works,
            faults: HashMap::new(),
            destination_faults: HashMap::new(),
            latency: Duration::from_millis(1),
            time_per_record: Duration::ZERO,
            writes: 0,
            probes: 0,
            rng: Rng::seeded(1),
            second: (Instant::now(), 0),
        };
        let limits = SinkLimits {
            max_records: 10_000,
            max_bytes: 64 << 20,
        };
        Self {
            contents: Arc::new(Mutex::new(contents)),
            changed: Arc::new(Notify::new()),
            journal,
            guarantee,
            limits,
            has_keys: false,
        }
    }

    /// Returns this sink with other limits for one write.
    #[must_use]
    pub const fn with_limits(mut self, limits: SinkLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Returns this sink with the subject of each message as its [key](Sink::order_key).
    #[must_use]
    pub const fn with_keys(mut self) -> Self {
        self.has_keys = true;
        self
    }

    /// One daemon's sink.
    #[must_use]
    pub fn open(&self) -> Arc<ScriptedSink> {
        Arc::new(ScriptedSink {
            warehouse: self.clone(),
            dead: AtomicBool::new(false),
        })
    }

    /// Changes how the sink behaves.
    pub fn set_conduct(&self, conduct: Conduct) {
        self.lock().conduct = conduct;
        self.changed.notify_waiters();
    }

    /// Changes which tries fail at random.
    pub fn set_seed(&self, seed: u64) {
        self.lock().rng = Rng::seeded(seed);
    }

    /// Waits until the sink does not hang.
    async fn answers(&self) {
        self.changes_from(&[Conduct::Hangs]).await;
    }

    /// Waits until the sink behaves in another way.
    async fn changes_from(&self, conducts: &[Conduct]) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if !conducts.contains(&self.lock().conduct) {
                return;
            }
            changed.await;
        }
    }

    /// Changes how the record of this stream sequence behaves; `None` = it does not fail.
    pub fn set_record_fault(&self, sequence: u64, fault: Option<RecordFault>) {
        let mut contents = self.lock();
        match fault {
            Some(fault) => contents.faults.insert(sequence, fault),
            None => contents.faults.remove(&sequence),
        };
    }

    /// Changes how long a write takes.
    pub fn set_latency(&self, latency: Duration) {
        self.lock().latency = latency;
    }

    /// Changes how much longer a write takes for each of its records.
    pub fn set_time_per_record(&self, time: Duration) {
        self.lock().time_per_record = time;
    }

    /// Everything stored, in order.
    #[must_use]
    pub fn records(&self) -> Vec<StoredRecord> {
        self.lock().records.clone()
    }

    /// How many records are stored.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lock().records.len()
    }

    /// Whether nothing is stored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lock().records.is_empty()
    }

    /// Whether this message is stored.
    #[must_use]
    pub fn holds(&self, identity: Identity) -> bool {
        self.lock().identities.contains(&identity)
    }

    /// How many writes there were, failed ones included.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.lock().writes
    }

    /// How many probes there were.
    #[must_use]
    pub fn probes(&self) -> u64 {
        self.lock().probes
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock()
    }
}

/// The access of one daemon to a [`Warehouse`].
pub struct ScriptedSink {
    warehouse: Warehouse,
    dead: AtomicBool,
}

impl fmt::Debug for ScriptedSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ScriptedSink")
            .finish_non_exhaustive()
    }
}

/// The result of a write.
enum Ending {
    Answer(WriteReport),
    Hang,
}

impl ScriptedSink {
    /// The daemon was killed: its writes have no effect any more.
    pub fn kill(&self) {
        self.dead.store(true, Ordering::SeqCst);
    }

    async fn hang_if_dead(&self) {
        if self.dead.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
    }

    async fn store(&self, batch: &WriteBatch, turn: Turn) -> WriteReport {
        turn.wait().await;
        let (latency, known) = {
            let mut contents = self.warehouse.lock();
            contents.writes += 1;
            let identities = batch.envelopes().map(Envelope::identity);
            let records = u32::try_from(batch.len()).unwrap_or(u32::MAX);
            (
                contents.latency + contents.time_per_record * records,
                identities
                    .filter(|own| contents.identities.contains(own))
                    .collect(),
            )
        };
        // A write that is dropped half-way may or may not have stored its records.
        tokio::time::sleep(latency / 2).await;
        self.hang_if_dead().await;
        let (ending, committed) = self.store_now(batch, &known);
        let sequences = batch
            .envelopes()
            .map(|envelope| envelope.stream_sequence)
            .collect();
        self.warehouse.journal.write(Step::Wrote {
            sequences,
            committed,
        });
        tokio::time::sleep(latency / 2).await;
        self.hang_if_dead().await;
        match ending {
            Ending::Answer(report) => report,
            // jetsink gives up no write of this kind. Its connection breaks when the sink is repaired.
            Ending::Hang if self.warehouse.guarantee == Guarantee::OnceWithOneWriter => {
                self.warehouse
                    .changes_from(&[Conduct::Hangs, Conduct::HangsAfterStoring])
                    .await;
                WriteReport::all(batch, &Fault::transient("scripted: connection lost"))
            }
            Ending::Hang => std::future::pending().await,
        }
    }

    /// Stores the records that do not fail. Also returns how many are reported as stored.
    fn store_now(&self, batch: &WriteBatch, known: &HashSet<Identity>) -> (Ending, usize) {
        let mut contents = self.warehouse.lock();
        let faults: Vec<_> = batch
            .envelopes()
            .map(|envelope| contents.faults.get(&envelope.stream_sequence).copied())
            .collect();
        if contents.conduct == Conduct::Hangs {
            return (Ending::Hang, 0);
        }
        if let Some(fault) = contents.fault_of_all(&faults) {
            return (Ending::Answer(WriteReport::all(batch, &fault)), 0);
        }
        let mut report = WriteReport::new(batch);
        let mut committed = 0;
        let half = batch.len().div_ceil(2);
        let mut failed_keys = HashSet::new();
        let mut is_halted = false;
        for (index, (envelope, fault)) in batch.envelopes().zip(faults).enumerate() {
            let key = self.key_of(envelope);
            if is_halted || (key.is_some() && failed_keys.contains(&key)) {
                report.fail(index, Fault::Deferred);
                is_halted = batch.stops_at_first_failure();
                continue;
            }
            let committed_before = committed;
            let cut = contents.conduct == Conduct::StoresHalf && index >= half;
            let is_individual = fault == Some(RecordFault::Individual)
                || matches!(
                    contents.conduct,
                    Conduct::FailsAtRandom {
                        is_individual: true,
                        ..
                    }
                );
            let own = contents.fault_of_any_record();
            let own = own.or_else(|| {
                fault.and_then(|fault| contents.own_fault(envelope.stream_sequence, fault))
            });
            let failed = match own {
                Some(Fault::Refused(refusal)) => {
                    report.fail(index, Fault::Refused(refusal));
                    false
                }
                Some(fault) if is_individual => {
                    report.fail_individually(index, fault, None);
                    true
                }
                Some(fault) => {
                    report.fail(index, fault);
                    true
                }
                None if cut => {
                    report.fail(index, Fault::transient("scripted: cut half-way"));
                    true
                }
                None => {
                    self.keep(&mut contents, envelope, known);
                    report.commit(index);
                    committed += 1;
                    false
                }
            };
            if key.is_some() && committed == committed_before {
                failed_keys.insert(key);
            }
            if failed && batch.stops_at_first_failure() {
                break;
            }
        }
        match contents.conduct {
            Conduct::LosesAnswer => {
                let lost = Fault::transient("scripted: answer lost");
                (Ending::Answer(WriteReport::all(batch, &lost)), 0)
            }
            Conduct::HangsAfterStoring => (Ending::Hang, 0),
            Conduct::Works
            | Conduct::Transient { .. }
            | Conduct::Down
            | Conduct::DownToWrites
            | Conduct::Refuses
            | Conduct::Hangs
            | Conduct::FailsAtRandom { .. }
            | Conduct::Throttles { .. }
            | Conduct::StoresHalf => (Ending::Answer(report), committed),
        }
    }

    fn key_of(&self, envelope: &Envelope) -> Option<u64> {
        let key = || crc32fast::hash(envelope.subject.as_bytes()).into();
        self.warehouse.has_keys.then(key)
    }

    fn keep(&self, contents: &mut Contents, envelope: &Envelope, known: &HashSet<Identity>) {
        let identity = envelope.identity();
        let exists = !contents.identities.insert(identity);
        let is_recognized = match self.warehouse.guarantee {
            Guarantee::EffectivelyOnce => exists,
            Guarantee::OnceWithOneWriter => known.contains(&identity),
            Guarantee::AtLeastOnce => false,
        };
        if is_recognized {
            return;
        }
        contents.records.push(StoredRecord {
            identity,
            subject: envelope.subject.clone(),
            payload: envelope.payload.clone(),
        });
        self.warehouse.journal.write(Step::Committed { identity });
    }

    async fn try_out(&self) -> Result<(), Fault> {
        self.hang_if_dead().await;
        let latency = {
            let mut contents = self.warehouse.lock();
            contents.probes += 1;
            contents.latency
        };
        // A probe takes as long as a write.
        tokio::time::sleep(latency).await;
        let conduct = self.warehouse.lock().conduct;
        match conduct {
            Conduct::Works
            | Conduct::Transient { probe_passes: true }
            | Conduct::DownToWrites
            | Conduct::Refuses
            | Conduct::StoresHalf
            | Conduct::LosesAnswer
            | Conduct::FailsAtRandom { .. }
            | Conduct::Throttles { .. }
            | Conduct::HangsAfterStoring => Ok(()),
            Conduct::Transient {
                probe_passes: false,
            } => Err(Fault::transient("scripted: no connection")),
            Conduct::Down => Err(Fault::sink_down("scripted: disk full")),
            Conduct::Hangs => std::future::pending().await,
        }
    }
}

impl Contents {
    /// The fault of a whole write whose records have these faults of their own.
    fn fault_of_all(&mut self, faults: &[Option<RecordFault>]) -> Option<Fault> {
        match self.conduct {
            Conduct::Transient { .. } => Some(Fault::transient("scripted: connection lost")),
            Conduct::Down | Conduct::DownToWrites => Some(Fault::sink_down("scripted: disk full")),
            Conduct::FailsAtRandom {
                percent,
                is_individual: false,
            } => self.fails_at_random(percent).or_else(|| spoiled(faults)),
            Conduct::Works
            | Conduct::Refuses
            | Conduct::Hangs
            | Conduct::StoresHalf
            | Conduct::LosesAnswer
            | Conduct::HangsAfterStoring
            | Conduct::FailsAtRandom { .. }
            | Conduct::Throttles { .. } => spoiled(faults),
        }
    }

    fn fails_at_random(&mut self, percent: u8) -> Option<Fault> {
        (self.rng.below(100) < u64::from(percent)).then(|| Fault::transient("scripted: bad luck"))
    }

    /// The fault that the next record gets, whichever it is.
    fn fault_of_any_record(&mut self) -> Option<Fault> {
        if self.conduct == Conduct::Refuses {
            return Some(Fault::Refused(refusal()));
        }
        if let Conduct::FailsAtRandom {
            percent,
            is_individual: true,
        } = self.conduct
        {
            return self.fails_at_random(percent);
        }
        let Conduct::Throttles {
            per_second,
            asks_for_pause,
        } = self.conduct
        else {
            return None;
        };
        let second = Duration::from_secs(1);
        if self.second.0.elapsed() >= second {
            self.second = (Instant::now(), 0);
        }
        self.second.1 += 1;
        let retry_after = asks_for_pause.then_some(second);
        (self.second.1 > per_second).then(|| Fault::Throttled {
            detail: "scripted: too many".into(),
            retry_after,
        })
    }

    /// The fault of this record in this write.
    fn own_fault(&mut self, sequence: u64, fault: RecordFault) -> Option<Fault> {
        match fault {
            RecordFault::Refused => Some(Fault::Refused(refusal())),
            RecordFault::Transient | RecordFault::Individual => {
                Some(Fault::transient("scripted: this record only"))
            }
            RecordFault::TransientTimes(0) => None,
            RecordFault::TransientTimes(times) => {
                self.faults
                    .insert(sequence, RecordFault::TransientTimes(times - 1));
                Some(Fault::transient("scripted: this record, for a while"))
            }
            RecordFault::Down => Some(Fault::sink_down("scripted: no table for this record")),
            RecordFault::RefusedSomewhere | RecordFault::SpoilsBatch => None,
        }
    }
}

/// The fault of the whole batch, if one record causes it.
fn spoiled(faults: &[Option<RecordFault>]) -> Option<Fault> {
    faults.iter().flatten().find_map(|fault| match fault {
        RecordFault::RefusedSomewhere => Some(Fault::RefusedSomewhere(refusal())),
        RecordFault::SpoilsBatch => Some(Fault::transient("scripted: unknown driver error")),
        RecordFault::Refused
        | RecordFault::Transient
        | RecordFault::Individual
        | RecordFault::TransientTimes(_)
        | RecordFault::Down => None,
    })
}

fn refusal() -> Refusal {
    Refusal {
        reason: ReasonCode::SinkRefused,
        detail: "scripted: data error".into(),
    }
}

impl Sink for ScriptedSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            limits: self.warehouse.limits,
            takes_large_batches: true,
            ..SinkProfile::new("scripted", self.warehouse.guarantee)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        self.key_of(record.envelope())
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(self.store(batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.try_out())
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl Memory for ScriptedSink {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        let remembers =
            self.warehouse.guarantee != Guarantee::AtLeastOnce && self.warehouse.holds(identity);
        Box::pin(async move {
            self.hang_if_dead().await;
            self.warehouse.answers().await;
            Some(remembers)
        })
    }

    fn note_ack_floor(&self, _sequence: u64) -> BoxFuture<'_, ()> {
        Box::pin(self.warehouse.answers())
    }
}

#[cfg(test)]
mod tests {
    use jetsink_delivery::{BatchOrder, WriteOutcome, write};
    use jetsink_message::envelope::builder;

    use super::*;
    use crate::builders::Deliver as _;

    async fn outcome(
        warehouse: &Warehouse,
        sequences: std::ops::RangeInclusive<u64>,
    ) -> WriteOutcome {
        let records = sequences
            .map(|sequence| builder::envelope(sequence).admitted())
            .collect();
        write(
            records,
            &*warehouse.open(),
            Turn::now(),
            Duration::from_secs(5),
            BatchOrder::Kept,
        )
        .await
    }

    fn failed(outcome: &WriteOutcome) -> Vec<u64> {
        outcome
            .failed
            .iter()
            .map(|(record, _)| record.identity().sequence)
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn one_record_fails_alone_for_as_long_as_told() {
        let warehouse = Warehouse::new(Journal::open(), Guarantee::EffectivelyOnce);
        warehouse.set_record_fault(2, Some(RecordFault::TransientTimes(1)));
        warehouse.set_record_fault(3, Some(RecordFault::Refused));
        assert_eq!(failed(&outcome(&warehouse, 1..=4).await), [2, 3]);
        assert_eq!(failed(&outcome(&warehouse, 1..=4).await), [3]);
        assert_eq!(
            warehouse.len(),
            3,
            "a record that is there already is not stored again"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_can_spoil_its_batch() {
        let warehouse = Warehouse::new(Journal::open(), Guarantee::AtLeastOnce);
        warehouse.set_record_fault(2, Some(RecordFault::RefusedSomewhere));
        let outcome = outcome(&warehouse, 1..=3).await;
        assert_eq!(failed(&outcome), [1, 2, 3]);
        assert!(
            outcome
                .failed
                .iter()
                .all(|(_, fault)| matches!(fault, Fault::RefusedSomewhere(_)))
        );
        assert!(warehouse.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_answer_leaves_the_records_stored() {
        let warehouse = Warehouse::new(Journal::open(), Guarantee::AtLeastOnce);
        warehouse.set_conduct(Conduct::LosesAnswer);
        assert_eq!(outcome(&warehouse, 1..=3).await.committed.len(), 0);
        warehouse.set_conduct(Conduct::HangsAfterStoring);
        assert_eq!(outcome(&warehouse, 1..=3).await.committed.len(), 0);
        assert_eq!(warehouse.len(), 6);
        warehouse.set_conduct(Conduct::StoresHalf);
        assert_eq!(failed(&outcome(&warehouse, 4..=7).await), [6, 7]);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_of_a_dead_daemon_are_not_stored() {
        let warehouse = Warehouse::new(Journal::open(), Guarantee::AtLeastOnce);
        let sink = warehouse.open();
        sink.kill();
        let records = vec![builder::envelope(1).admitted()];
        let outcome = write(
            records,
            &*sink,
            Turn::now(),
            Duration::from_secs(5),
            BatchOrder::Kept,
        )
        .await;
        assert_eq!((outcome.committed.len(), warehouse.len()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_probe_says_what_the_script_says() {
        let warehouse = Warehouse::new(Journal::open(), Guarantee::AtLeastOnce);
        let sink = warehouse.open();
        for (conduct, passes) in [
            (Conduct::Works, true),
            (Conduct::Transient { probe_passes: true }, true),
            (
                Conduct::Transient {
                    probe_passes: false,
                },
                false,
            ),
            (Conduct::Down, false),
        ] {
            warehouse.set_conduct(conduct);
            assert_eq!(sink.probe().await.is_ok(), passes, "{conduct:?}");
        }
        assert_eq!(warehouse.probes(), 4);
    }
}
