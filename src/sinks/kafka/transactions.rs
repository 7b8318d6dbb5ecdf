//! Stores each batch in a transaction, together with its entry in the journal (adr/0031).
//!
//! A producer is used only as long as each of its transactions commits. After any doubt a new one
//! takes over: it fences all earlier producers, which settles their open transaction, and then the
//! journal says what is stored.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{SinkNotice, SinkNotices};
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Identity, SourceNames};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::Producer as _;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info, warn};

use super::clients::{Clients, REQUEST_TIMEOUT, Role, off_runtime};
use super::context::{Reports, Stored};
use super::error::{KafkaSinkError, is_fenced};
use super::journal::{Entry, Journal, JournalTopic};
use super::producer::{Outgoing, Producer, Until};
use super::request::{Request, shared_fault};
use super::settings::KafkaSettings;
use super::transaction_size::{Attempt, TransactionSize};

/// The deadline of fencing, and of a commit.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);
/// An abort that takes longer is left to the next producer.
pub(super) const ABORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long jetsink waits for further reports after an abort has failed.
const LAST_REPORTS_TIMEOUT: Duration = Duration::from_secs(2);
/// Stands for the journal's record among the positions of a request.
const JOURNAL_POSITION: usize = usize::MAX;
/// How many commits without a result are remembered.
const MAX_IN_DOUBT: usize = 64;

/// The transactional side of the sink.
pub(super) struct Transactions {
    topic: Arc<JournalTopic>,
    /// The topic of the records, if all messages have the same one.
    fixed_topic: Option<String>,
    clients: Arc<Clients>,
    /// Blocking calls own the guard, so a write that is dropped cannot overlap the next one.
    state: Arc<Mutex<State>>,
    /// `transaction.timeout.ms`.
    timeout: Duration,
    size: parking_lot::Mutex<TransactionSize>,
    ack_floor: AtomicU64,
    /// The sequences of commits whose write has not learnt the result. Their messages are written
    /// again as first deliveries, and the journal may rightly list them.
    in_doubt: parking_lot::Mutex<VecDeque<RangeInclusive<u64>>>,
    notices: Arc<SinkNotices>,
}

struct State {
    journal: Journal,
    /// A producer between two transactions. The journal is complete unless it has been fenced.
    idle: Option<Arc<Producer>>,
    /// Whether this process has stored a record, so that the topic is no longer new.
    has_committed: bool,
}

type Locked = OwnedMutexGuard<State>;

/// Why a transaction did not commit.
enum Failure {
    /// Kafka refused records, and the transaction is aborted.
    Records {
        failures: Vec<(usize, Code)>,
        fault: Fault,
    },
    /// Whether it committed can be unknown.
    Other(KafkaSinkError),
}

impl From<KafkaSinkError> for Failure {
    fn from(error: KafkaSinkError) -> Self {
        Self::Other(error)
    }
}

impl Transactions {
    /// Contacts nobody: only the first batch may fence another daemon.
    pub(super) fn new(
        settings: &KafkaSettings,
        source: &SourceNames,
        clients: Arc<Clients>,
        notices: Arc<SinkNotices>,
    ) -> Self {
        let state = State {
            journal: Journal::new(settings.journal_size),
            idle: None,
            has_committed: false,
        };
        Self {
            topic: Arc::new(JournalTopic::new(settings, source)),
            fixed_topic: settings
                .topic
                .is_fixed()
                .then(|| settings.topic.prefix().to_owned()),
            clients,
            state: Arc::new(Mutex::new(state)),
            timeout: settings.transaction_timeout(),
            size: TransactionSize::INITIAL.into(),
            ack_floor: AtomicU64::new(0),
            in_doubt: parking_lot::Mutex::default(),
            notices,
        }
    }

    pub(super) fn note_ack_floor(&self, sequence: u64) {
        self.ack_floor.store(sequence, Ordering::Relaxed);
    }

    pub(super) fn disconnect(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            state.idle = None;
        }
    }

    /// How many of these messages the journal lists. Fences nobody.
    pub(super) async fn count(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> Result<u64, KafkaSinkError> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let (topic, clients) = (Arc::clone(&self.topic), Arc::clone(&self.clients));
        off_runtime(move || {
            topic.read_committed(&clients, &mut state.journal)?;
            Ok(state.journal.count(&sequences, &stored_at))
        })
        .await
    }

    /// Commits the pending messages, without those that the journal lists or Kafka refuses.
    pub(super) async fn store(&self, request: &mut Request<'_>) -> Result<(), Fault> {
        let began = Instant::now();
        let mut deadline = began + request.timeout;
        // A producer that was idle may have been fenced or disconnected long ago.
        let mut may_retry = self
            .state
            .try_lock()
            .is_ok_and(|state| state.idle.is_some());
        while !request.pending().is_empty() {
            let (count, bytes) = self.next_transaction(request);
            // The start of a producer can take long, and that says nothing about the size.
            let mut transaction_began: Option<Instant> = None;
            let attempt = timeout_at(deadline, async {
                let (state, producer) = self.take_producer().await?;
                transaction_began = Some(Instant::now());
                self.attempt(request, count, state, producer).await
            })
            .await;
            if let Some(transaction_began) = transaction_began {
                let ended = Attempt {
                    bytes,
                    duration: transaction_began.elapsed(),
                    has_committed: matches!(attempt, Ok(Ok(()))),
                };
                self.resize(ended, request.timeout);
            }
            let fault = match attempt.map_err(|_| KafkaSinkError::TimedOut(request.timeout))? {
                Ok(()) if count == request.pending().len() => break,
                Ok(()) => {
                    for &position in request.pending().iter().take(count) {
                        request.report_stored(position);
                    }
                    request.remove_first_pending(count);
                    // The next write continues, once these messages are acknowledged.
                    if request
                        .time_slice()
                        .is_some_and(|slice| began.elapsed() >= slice)
                    {
                        return Err(Fault::Deferred);
                    }
                    deadline = Instant::now() + request.timeout;
                    continue;
                }
                Err(Failure::Other(error)) => error.into(),
                Err(Failure::Records { failures, fault }) => {
                    let before = request.pending().len();
                    request.report_culprits(&failures)?;
                    if request.pending().len() < before {
                        // A result restarts the driver's deadline too.
                        deadline = Instant::now() + request.timeout;
                        continue;
                    }
                    fault
                }
            };
            if !may_retry || !matches!(fault, Fault::SinkDown { .. }) {
                return Err(fault);
            }
            may_retry = false;
            warn!(
                transactional_id = self.topic.names.transactional_id,
                "the kafka sink repeats a transaction with a new producer: {}",
                fault.detail()
            );
        }
        Ok(())
    }

    /// How many of the pending messages the next transaction takes, and their bytes. A record that
    /// the broker may refuse for its size goes alone, so that its abort costs no other record.
    fn next_transaction(&self, request: &Request<'_>) -> (usize, usize) {
        let max_bytes = self.size.lock().bytes();
        let mut bytes = 0;
        for (index, &position) in request.pending().iter().enumerate() {
            let weight = request
                .message(position)
                .map_or(0, |message| message.weight());
            let goes_alone = request.may_be_too_large(position);
            if index > 0 && (goes_alone || bytes + weight > max_bytes) {
                return (index, bytes);
            }
            bytes += weight;
            if goes_alone {
                return (1, bytes);
            }
        }
        (request.pending().len(), bytes)
    }

    fn resize(&self, attempt: Attempt, write_timeout: Duration) {
        let mut size = self.size.lock();
        *size = size.after(attempt, write_timeout.min(self.timeout));
    }

    /// Commits the first `count` pending messages.
    async fn attempt(
        &self,
        request: &Request<'_>,
        count: usize,
        mut state: Locked,
        producer: Arc<Producer>,
    ) -> Result<(), Failure> {
        let batch = request.pending().get(..count).unwrap_or_default();
        let mut unstored = BTreeMap::new();
        for &position in batch {
            if let Some(message) = request.message(position) {
                unstored.entry(message.identity()).or_insert(position);
            }
        }
        state.journal.remove_listed(&mut unstored);
        let repeated = batch.len() - unstored.len();
        // A first record would hide that the topic is new from the listed messages that it overtakes.
        if repeated > 0
            || (!state.has_committed && self.overtakes_listed(&state.journal, &unstored))
        {
            self.require_records(&producer).await?;
        }
        if repeated > 0 {
            debug!(repeated, "the journal lists messages of this batch");
            self.note_skipped(request, batch, &unstored);
        }
        let Some(entry) = Entry::listing(unstored.keys().copied()) else {
            state.idle = Some(producer);
            return Ok(());
        };
        let sequences = entry.sequences();
        let mut positions: Vec<usize> = unstored.into_values().collect();
        positions.sort_unstable();
        let offset = self.produce(request, &positions, &entry, &producer).await?;
        let ack_floor = self.ack_floor.load(Ordering::Relaxed);
        self.note_in_doubt(sequences.clone());
        off_runtime(move || {
            commit(&producer)?;
            state.journal.add_committed(entry, offset, ack_floor);
            state.has_committed = true;
            state.idle = Some(producer);
            Ok(())
        })
        .await?;
        self.in_doubt.lock().retain(|other| *other != sequences);
        Ok(())
    }

    /// Whether the journal lists a message between the ack floor and this batch.
    fn overtakes_listed(&self, journal: &Journal, batch: &BTreeMap<Identity, usize>) -> bool {
        let ack_floor = self.ack_floor.load(Ordering::Relaxed);
        batch.keys().next().is_some_and(|first| {
            let earlier = ack_floor.saturating_add(1)..=first.sequence.saturating_sub(1);
            journal.count(&earlier, &(Timestamp(i64::MIN)..=first.stored_at)) > 0
        })
    }

    /// The journal outlives the topic. If that was deleted, the listed messages are not stored.
    async fn require_records(&self, producer: &Arc<Producer>) -> Result<(), KafkaSinkError> {
        let Some(topic) = self.fixed_topic.clone() else {
            return Ok(());
        };
        let journal = self.topic.names.topic.clone();
        let producer = Arc::clone(producer);
        off_runtime(move || {
            if producer.is_new(&topic) {
                return Err(KafkaSinkError::StaleJournal { journal, topic });
            }
            Ok(())
        })
        .await
    }

    fn note_in_doubt(&self, sequences: RangeInclusive<u64>) {
        let mut in_doubt = self.in_doubt.lock();
        if in_doubt.len() == MAX_IN_DOUBT {
            in_doubt.pop_front();
        }
        in_doubt.push_back(sequences);
    }

    /// Adds a notice if the journal lists a first delivery. The journal outlives the topic, so
    /// the topic may not have that message.
    fn note_skipped(
        &self,
        request: &Request<'_>,
        batch: &[usize],
        unstored: &BTreeMap<Identity, usize>,
    ) {
        let in_doubt = self.in_doubt.lock();
        let positions = batch.iter();
        let skipped = positions
            .filter_map(|position| request.message(*position))
            .filter(|message| message.delivery_count == 1)
            .filter(|message| !unstored.contains_key(&message.identity()))
            .map(|message| message.stream_sequence)
            .find(|sequence| !in_doubt.iter().any(|range| range.contains(sequence)));
        if let Some(sequence) = skipped {
            self.notices.add(SinkNotice::SkippedFirstDeliveries {
                sequence,
                memory: format!("the journal topic {}", self.topic.names.topic),
                remedy: "use a durable with a new name".into(),
            });
        }
    }

    /// Takes the idle producer out of the state, so that it is dropped unless it commits.
    async fn take_producer(&self) -> Result<(Locked, Arc<Producer>), KafkaSinkError> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        loop {
            let idle = state.idle.take();
            if let Some(producer) = idle.filter(|producer| !producer.is_outdated(&self.clients)) {
                return Ok((state, producer));
            }
            let (topic, clients) = (Arc::clone(&self.topic), Arc::clone(&self.clients));
            state = off_runtime(move || {
                let producer = take_over(&topic, &clients, &mut state.journal)?;
                state.idle = Some(Arc::new(producer));
                Ok(state)
            })
            .await?;
        }
    }

    /// Begins a transaction, and waits until its records are confirmed. Returns the entry's offset.
    async fn produce(
        &self,
        request: &Request<'_>,
        positions: &[usize],
        entry: &Entry,
        producer: &Arc<Producer>,
    ) -> Result<i64, Failure> {
        let beginning = Arc::clone(producer);
        off_runtime(move || {
            let begun = beginning.client().begin_transaction();
            begun.map_err(|error| failed(&beginning, "begin a transaction", &error))
        })
        .await?;
        let reports = Arc::<Reports>::default();
        let ticket = reports.ticket(JOURNAL_POSITION);
        let record = Outgoing::with_opaque_to(&self.topic.names.topic, ticket);
        producer.send(
            record
                .partition(0)
                .key(self.topic.key())
                .payload(entry.bytes()),
        );
        request.send_all(positions, producer, &reports);
        let mut entry_offset = -1;
        let stored = |position, stored: Stored| {
            if position == JOURNAL_POSITION {
                entry_offset = stored.offset;
            }
        };
        let mut failures = request
            .wait_for(producer, &reports, Until::FirstFailure, stored)
            .await?;
        if failures.is_empty() {
            return Ok(entry_offset);
        }
        let first_fault = shared_fault(&failures, producer);
        let aborting = Arc::clone(producer);
        // If this fails, the next producer or the transaction's timeout aborts it.
        let abort = move || Ok(aborting.client().abort_transaction(ABORT_TIMEOUT).is_ok());
        // Who is to blame shows only in all reports of a Kafka batch together. An abort times out
        // if librdkafka has queued another batch again, and that batch never gets its reports.
        let is_aborted = off_runtime(abort).await?;
        let (until, limit) = if is_aborted {
            (Until::Complete, REQUEST_TIMEOUT)
        } else {
            (Until::Silence, LAST_REPORTS_TIMEOUT)
        };
        let rest = producer.wait_for(&reports, until, limit, |_, _| ());
        failures.extend(rest.await?);
        failures.sort_unstable_by_key(|(position, _)| *position);
        // No message is to blame for the journal's record.
        let of_journal = failures.pop_if(|(position, _)| *position == JOURNAL_POSITION);
        let mut fault = shared_fault(&failures, producer);
        // An abort can fail too, and its error would hide the cause.
        if let (Fault::SinkDown { .. }, Fault::SinkDown { .. }) = (&first_fault, &fault) {
            fault = first_fault;
        }
        match of_journal.and_then(|(_, code)| self.topic.refusal(code)) {
            Some(error) => Err(error.into()),
            None => Err(Failure::Records { failures, fault }),
        }
    }
}

/// Fences every other producer of this durable, and reads what they have committed. Blocks.
fn take_over(
    topic: &JournalTopic,
    clients: &Clients,
    journal: &mut Journal,
) -> Result<Producer, KafkaSinkError> {
    let transactional_id = &topic.names.transactional_id;
    let producer = Producer::new(clients, Role::Transactional(transactional_id))?;
    topic.create_if_missing(clients, &producer)?;
    let action = format!("start transactions as transactional.id {transactional_id}");
    let started = producer.client().init_transactions(COORDINATOR_TIMEOUT);
    started.map_err(|error| failed(&producer, &action, &error))?;
    let is_first = journal.is_empty();
    topic.read_to_end(clients, &producer, journal)?;
    if is_first {
        info!(
            transactional_id,
            journal = topic.names.topic,
            entries = journal.len(),
            "the kafka sink has read its journal"
        );
    }
    Ok(producer)
}

/// Blocks.
fn commit(producer: &Producer) -> Result<(), KafkaSinkError> {
    // The last delivery report may still count as outstanding, and for that the crate's own flush
    // would wait 100 ms.
    let deadline = Instant::now() + Duration::from_millis(100);
    while producer.client().flush(Duration::from_millis(1)).is_err() && Instant::now() < deadline {}
    let committed = producer.client().commit_transaction(COORDINATOR_TIMEOUT);
    committed.map_err(|error| failed(producer, "commit the transaction", &error))
}

fn failed(producer: &Producer, action: &str, error: &KafkaError) -> KafkaSinkError {
    if error.rdkafka_error_code().is_some_and(is_fenced) {
        KafkaSinkError::Fenced
    } else {
        producer.context().failed(action, error)
    }
}
