//! Searches the stream of one pipeline for newer messages with the target of a redriven message.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::versions::{Conflict, Versions};
use crate::base::error::chain;
use crate::base::subject::{partition_of, without_partition};
use crate::config::Settings;
use crate::jetstream::api::ConsumerConfig;
use crate::message::envelope::{Envelope, Identity, SourceNames};
use crate::message::record::Record;
use crate::nats::{FactsReader, NatsError, StreamScanner};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::session::Session;
use crate::operations::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};
use crate::sinks::LastWriteWins;

/// New messages are read after this time.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);
/// Dead letters are only roughly in the order of their originals, so reading begins this early.
const LOOKBACK_SEQUENCES: u64 = 256;

pub(super) struct Guard {
    source: Arc<SourceNames>,
    /// Only its filters count.
    durable: ConsumerConfig,
    has_partitions: bool,
    previewer: Previewer,
    sink: Box<dyn LastWriteWins>,
    versions: Versions,
    /// `Err` once the stream could not be read, so that no further letter waits for it.
    read: Result<Option<ReadPart>, String>,
}

/// A write that has passed the check.
#[derive(Clone, Copy)]
pub(super) struct Write {
    target: u64,
    version: u64,
}

/// The part of the stream that `versions` knows.
#[derive(Clone, Copy)]
struct ReadPart {
    after: u64,
    last: u64,
    /// Messages from before this time were in an earlier stream of the same name.
    exists_since: i64,
    at: Instant,
}

impl Guard {
    pub(super) async fn open(
        session: &Session,
        settings: &Settings,
        sink: Box<dyn LastWriteWins>,
    ) -> Result<Self, DlqError> {
        let consumer = &settings.consumer;
        let has_partitions = consumer.partitions.count.is_some() || consumer.partition.is_some();
        let mut durable = ConsumerConfig::default();
        if !has_partitions {
            durable
                .filter_subjects
                .clone_from(&consumer.filter_subjects);
            let reader = FactsReader::new(&session.connection, session.request_timeout);
            if let Some(found) = reader
                .consumer(&consumer.stream, &consumer.durable)
                .await
                .found()
            {
                durable.clone_from(&found.config);
            }
        }
        // Without the key for `hash`, all hashed targets look equal, which errs on the safe side.
        let open = |keys| Previewer::open(settings, Stages::TransformOnly, keys);
        let previewer = open(Keys::ExceptEncryption).or_else(|_| open(Keys::SignaturesOnly));
        Ok(Self {
            source: SourceNames::shared(&consumer.stream, &consumer.durable),
            durable,
            has_partitions,
            previewer: previewer.map_err(|error| DlqError::refused(chain(&error)))?,
            sink,
            versions: Versions::default(),
            read: Ok(None),
        })
    }

    pub(super) const fn source(&self) -> &Arc<SourceNames> {
        &self.source
    }

    pub(super) fn receives(&self, stream: &str, subject: &str) -> bool {
        self.source.stream == stream && self.durable.delivers(subject)
    }

    /// Notes a copy of this redrive, which the stream can remove before it is read here.
    pub(super) fn note_copy(&mut self, sequence: u64) {
        self.versions.add(sequence, 0, None);
    }

    /// `is_from_own_stream` says whether the identity of the message is one of the pipeline's stream.
    pub(super) async fn check(
        &mut self,
        session: &Session,
        message: Envelope,
        is_from_own_stream: bool,
    ) -> Result<Option<Write>, Conflict> {
        let original = first_original(&message);
        let Some(record) = self.transformed(message) else {
            return Ok(None);
        };
        let Some(target) = self.sink.target(&record) else {
            return Ok(None);
        };
        if !self.sink.applies_to(&record).await {
            return Ok(None);
        }
        if !is_from_own_stream {
            return Err(Conflict::Unknown(
                "the original was not in that stream".into(),
            ));
        }
        let read = self
            .refresh(session, original.sequence, REFRESH_INTERVAL)
            .await?;
        if original.stored_at.0 < read.exists_since {
            return Err(Conflict::Removed);
        }
        self.versions.check(target, original.sequence, read.last)?;
        Ok(Some(Write {
            target,
            version: original.sequence,
        }))
    }

    /// Repeats a check, with all messages that the stream had when the write was confirmed.
    pub(super) async fn check_again(
        &mut self,
        session: &Session,
        write: Write,
        confirmed_at: Instant,
    ) -> Result<(), Conflict> {
        let read = self
            .refresh(session, write.version, confirmed_at.elapsed())
            .await?;
        self.versions.check(write.target, write.version, read.last)
    }

    /// Reads the messages after this sequence, unless that was done within `max_age`.
    async fn refresh(
        &mut self,
        session: &Session,
        sequence: u64,
        max_age: Duration,
    ) -> Result<ReadPart, Conflict> {
        match self.read.clone().map_err(Conflict::Unknown)? {
            Some(read) if read.after <= sequence && read.at.elapsed() < max_age => Ok(read),
            earlier => {
                let read = Box::pin(self.read_after(session, sequence, earlier))
                    .await
                    .map_err(|error| chain(&error));
                self.read = read.clone().map(Some);
                read.map_err(Conflict::Unknown)
            }
        }
    }

    /// Reads what is still unknown between this sequence and the end of the stream.
    async fn read_after(
        &mut self,
        session: &Session,
        sequence: u64,
        earlier: Option<ReadPart>,
    ) -> Result<ReadPart, NatsError> {
        let scanner = StreamScanner::open(&session.connection, &self.source.stream, |_| {}).await?;
        let stream = scanner.stream();
        let last = stream.state.last_seq;
        let (mut after, known_last) = earlier.map_or((last, last), |read| (read.after, read.last));
        if sequence < after {
            session.reporter.stall("searching for newer messages");
            let from = sequence.saturating_sub(LOOKBACK_SEQUENCES);
            self.scan(session, &scanner, from + 1..=after).await?;
            after = from;
        }
        self.scan(session, &scanner, known_last + 1..=last).await?;
        // A long scan leaves new messages behind it.
        let newest = session
            .connection
            .stream(&self.source.stream)
            .await?
            .state
            .last_seq;
        self.scan(session, &scanner, last + 1..=newest).await?;
        let exists_since = if stream.config.mirror.is_some() {
            0
        } else {
            stream.exists_since()
        };
        Ok(ReadPart {
            after,
            last: newest,
            exists_since,
            at: Instant::now(),
        })
    }

    async fn scan(
        &mut self,
        session: &Session,
        scanner: &StreamScanner<'_>,
        sequences: RangeInclusive<u64>,
    ) -> Result<(), NatsError> {
        // The short reads for the writes in flight go on after a stop.
        let may_stop = sequences.end().saturating_sub(*sequences.start()) > LOOKBACK_SEQUENCES;
        let mut scan = scanner.range(sequences, None);
        while !(may_stop && session.stop.is_cancelled())
            && let Some(message) = scan.next().await?
        {
            let mut message = message.into_envelope(&self.source, 1);
            let partition = partition_of(&message.subject).filter(|_| self.has_partitions);
            message.subject = without_partition(message.subject, partition);
            let (sequence, version) = (message.stream_sequence, first_original(&message).sequence);
            let delivered = Some(message).filter(|message| self.durable.delivers(&message.subject));
            let target =
                delivered.and_then(|message| self.sink.target(&self.transformed(message)?));
            self.versions.add(sequence, version, target);
        }
        scan.close().await;
        Ok(())
    }

    /// `None` if the message does not reach the sink.
    fn transformed(&self, message: Envelope) -> Option<Record> {
        match self.previewer.preview(message, SinkCheck::Nothing).outcome {
            Outcome::Stored(stored) => Some(stored.record),
            Outcome::Skipped | Outcome::Rejected(_) | Outcome::Refused(_) => None,
        }
    }
}

fn first_original(message: &Envelope) -> Identity {
    message
        .identity()
        .before_redrives(&message.headers, &message.source.stream)
}
