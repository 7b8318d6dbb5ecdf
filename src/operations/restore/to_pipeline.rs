//! Plans and runs a restore through the stages of a pipeline into its sink.
//!
//! The messages keep their identity, so a sink that recognizes duplicates stores each once, however
//! often the restore runs. Nothing is published, not even a dead letter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_delivery::{Rejected, StreamAge};
use jetsink_nats::{Connection, NatsError, replayed};
use jetsink_pipeline::changes::{
    Harm, HarmKind, Refusal, Scope, Writer, check_writer, hidden_scope,
};
use jetsink_pipeline::reach;
use jetsink_runner::{Added, Replay};
use jetsink_sinks_contract::ReadBackError;
use jetsink_stages::authenticity::Authenticity;
use jetsink_stages::protection::{HiddenValue, Protection};
use roaring::RoaringTreemap;
use tokio_util::sync::CancellationToken;

use super::catch_up::AlreadyStoredMessages;
use super::contents::SelectedMessages;
use super::gate::{ArchiveTreatment, RestoreGate};
use super::keyed::{self, ArchivedStream, KeyedTableState};
use super::scan::{DestinationRequirements, scan};
use super::spooled::{IS_ENCRYPTED, IS_TRANSFORMED, MAY_BE_TRANSFORMED};
use super::{
    AcceptedHarms, RestoreError, RestoreObstacle, RestoreSource, RestoreSummary, as_u64,
    newer_values, repeats,
};
use crate::audit::find_lost_commits;
use crate::pacer::Pacer;
use crate::progress::{PhaseGuard, ProgressReporter};
use crate::replay::{OpenReplay, ReplayPurpose, order_warning};

/// The most rejected messages that are named.
const MAX_NAMED_REJECTIONS: u64 = 100;
const INTERRUPTED: &str = "the restore was interrupted";

/// The operator's options for a restore into a sink.
#[derive(Clone, Copy, Debug)]
pub struct PipelineRequest {
    /// The value of `--transformed`, for formats that do not record whether a message was
    /// transformed.
    pub is_transformed: Option<bool>,
    /// Messages per second, instead of `delivery.rate_limit`.
    pub rate: Option<u32>,
    pub accepted: AcceptedHarms,
}

/// What a restore would write. Nothing is written before [`run`](Self::run).
pub struct PipelinePlan {
    settings: Settings,
    contents: SelectedMessages,
    gate: Arc<RestoreGate>,
    /// The creation time that the sink should assume for the stream, if the server no longer has
    /// it.
    age: Option<StreamAge>,
    catch_up: AlreadyStoredMessages,
    /// The sequences of the redriven copies that are left out.
    repeats: RoaringTreemap,
    rate: Option<u32>,
    is_transformed: bool,
    pub warnings: Vec<String>,
}

/// What has become of the messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreCounts {
    /// In the sink now. It may have had some of them before.
    pub stored: u64,
    /// Skipped by the transform, or as a copy that repeats its original.
    pub skipped: u64,
    /// Rejected by a check, or refused by the sink.
    pub rejected: u64,
}

/// A transformed message passes no transform again, and its record does not say what that transform hid
/// or skipped.
fn refuse_skipped_rules(settings: &Settings) -> Result<(), NatsError> {
    let protection = Protection::of(&settings.gate);
    let mut protected = protection.hidden_values(&reach(settings, None, None));
    // A `payload` that selects fields would be skipped too.
    let unlisted = protection
        .values()
        .hidden
        .remove_entry(&HiddenValue::UnlistedFields);
    protected.hidden.extend(unlisted);
    let harm = |scope, rules: &str, effect: &str| Harm {
        kind: HarmKind::MaskSkipped,
        scope,
        seen: format!(
            "the archive has transformed messages, to which the {rules} of this pipeline cannot be applied"
        ),
        remedy: format!(
            "restore an archive of unchanged messages, unless this archive's transform has {effect}"
        ),
    };
    let mut harms = Vec::new();
    if !protected.hidden.is_empty() {
        harms.push(harm(
            hidden_scope(&protected),
            "masks",
            "hidden the same values",
        ));
    }
    if settings.gate.transform.has_filter() {
        harms.push(harm(
            Scope::name("filter"),
            "filters",
            "skipped the same messages",
        ));
    }
    Ok(Refusal::unless_accepted(harms, settings)?)
}

impl PipelinePlan {
    /// Reads the archive, and checks the destination.
    pub async fn new(
        connection: &Connection,
        mut source: RestoreSource,
        whole: &Settings,
        request: PipelineRequest,
        progress: &dyn ProgressReporter,
    ) -> Result<Self, RestoreError> {
        let mut settings = one_pipeline(whole)?;
        // The pacer only limits the rate of batches. This setting limits the requests within a
        // batch.
        if let Some(rate) = request.rate {
            settings.delivery.rate_limit = Some(rate.into());
        }
        let stream = &settings.consumer.stream;
        let archived = source
            .selection
            .stream
            .get_or_insert_with(|| stream.clone());
        if *archived != *stream {
            return Err(RestoreObstacle::OtherStream {
                archive: archived.clone(),
                pipeline: stream.clone(),
            }
            .into());
        }
        let gate = Arc::new(RestoreGate::open(&settings.gate)?);
        let review = Box::pin(check_writer(
            connection,
            whole,
            Writer::Restore(find_lost_commits),
        ))
        .await;
        review.map_err(NatsError::from)?;
        let filters = whole.consumer.filter_subjects.iter();
        let filters: Vec<_> = filters
            .filter_map(|filter| SubjectPattern::parse(filter).ok())
            .collect();
        let requirements = DestinationRequirements {
            durable: &settings.consumer.durable,
            filters: &filters,
            target: None,
            maps_subjects: false,
            encryption: Some(&settings.gate.encryption),
        };
        let has_start = source.selection.has_start();
        let contents = scan(source, &requirements, progress).await?;
        let summary = &contents.summary;
        let checks_signatures = settings.gate.authenticity != Authenticity::NotRequired;
        let transforms = !settings.gate.transform.is_off();
        let mut warnings = contents.warnings();
        if request.is_transformed.is_none() && summary.maybe_transformed > 0 {
            if checks_signatures || transforms {
                return Err(RestoreObstacle::TransformUnknown.into());
            }
            warnings.extend(contents.transform_warning().map(str::to_owned));
        }
        let is_transformed = request.is_transformed == Some(true);
        let transformed =
            summary.transformed + summary.maybe_transformed * u64::from(is_transformed);
        if transforms && transformed > 0 {
            refuse_skipped_rules(&settings)?;
            let messages = counted(transformed, "transformed message");
            warnings.push(format!(
                "the transform of this pipeline, with its filters, masks and deletes, is not \
                 applied to {messages}"
            ));
        }
        if checks_signatures && transformed + summary.encrypted > 0 {
            warnings.push(
                "the signatures of transformed and of decrypted messages are not checked, since the \
                 archive does not have them"
                    .to_owned(),
            );
        }
        let archived_stream = ArchivedStream::of(connection, summary).await?;
        let sink = &settings.sink;
        let mut table = KeyedTableState::New;
        let mut catch_up = AlreadyStoredMessages::default();
        // A keyed table must be able to tell which message is newer. Any other destination is
        // checked for duplicates, unless the operator has chosen where to start.
        if settings.sink_facts().key.is_some() {
            table = keyed::check_table(sink, &contents.names, summary, archived_stream).await?;
            warnings.push(
                "the table gets rows for expired keys, and for deleted keys whose delete is not \
                 among the restored messages"
                    .to_owned(),
            );
        } else if !has_start {
            // Standard output has no past.
            let may_repeat = request.accepted.repeats || settings.sink_facts().writes_to_stdout();
            catch_up =
                AlreadyStoredMessages::compare(sink, &contents, may_repeat, &mut warnings).await?;
        }
        let repeats = Box::pin(repeats::find(sink, &contents)).await?;
        if !request.accepted.overwrites {
            let check = newer_values::refuse_in_sink(
                connection,
                whole,
                (&contents, &repeats),
                transformed > 0,
            );
            Box::pin(check).await?;
        }
        warnings.extend(order_warning(&settings, "a restore"));
        let age = archived_stream.age(summary, table);
        Ok(Self {
            settings,
            contents,
            gate,
            age,
            catch_up,
            repeats,
            rate: request.rate,
            is_transformed,
            warnings,
        })
    }

    pub const fn summary(&self) -> &RestoreSummary {
        &self.contents.summary
    }

    /// Where the messages go, as the end of a sentence.
    pub fn destination(&self) -> String {
        self.settings.sink_facts().destination
    }

    /// How long the writes in flight can take after a stop.
    pub fn write_timeout(&self) -> Duration {
        Replay::write_timeout(&self.settings.delivery)
    }

    /// Whether a second restore can find out which messages the destination has.
    fn can_read_back(&self) -> bool {
        let reader = self.settings.sink.read_back(&self.contents.names);
        !(self.catch_up.is_unknown || matches!(reader, Err(ReadBackError::Unsupported)))
    }

    /// Writes all messages, but begins no write once `stop` is cancelled.
    pub async fn run(
        &self,
        connection: &Connection,
        progress: &dyn ProgressReporter,
        stop: &CancellationToken,
    ) -> Result<RestoreCounts, RestoreError> {
        let purpose = ReplayPurpose::Restore(self.age);
        let gate = Arc::clone(&self.gate);
        let mut sink = OpenReplay::open(connection, &self.settings, gate, purpose).await?;
        let recognizes = self
            .catch_up
            .check_deduplication(sink.sink(), &self.contents)
            .await;
        sink.replay.stop_on(stop.clone());
        let mut run = SinkRestoreRun {
            stop,
            can_read_back: self.can_read_back(),
            replay: &mut sink.replay,
            progress,
            total: self.summary().messages,
            written: RestoreCounts::default(),
            batched: BTreeSet::new(),
            pacer: Pacer::new(self.rate),
        };
        let written = match recognizes {
            Ok(()) => self.write(&mut run).await.map(|()| run.written),
            Err(obstacle) => Err(obstacle.into()),
        };
        if let Err(error) = sink.close().await {
            progress.say(&format!("warning: the sink did not close cleanly: {error}"));
        }
        written
    }

    /// Passes each message through the stages, and writes full batches to the sink.
    async fn write(&self, run: &mut SinkRestoreRun<'_>) -> Result<(), RestoreError> {
        let phase = PhaseGuard::begin(run.progress, "writing", Some(run.total));
        let mut reader = self.contents.sorted.reader()?;
        while let Some(head) = reader.next_head()? {
            if self.repeats.contains(head.identity.sequence) {
                run.written.skipped += 1;
                continue;
            }
            let message = self.contents.message(&mut reader, head)?;
            if !run.replay.has_room_for(&message) {
                run.flush().await?;
            }
            let sequence = head.identity.sequence;
            if run.stop.is_cancelled() {
                run.batched.insert(sequence);
                return Err(run.unfinished(INTERRUPTED));
            }
            self.gate
                .announce(treatment(head.flags, self.is_transformed));
            match run.replay.add_missing(replayed(message)).await {
                Added::Batched => drop(run.batched.insert(sequence)),
                Added::AlreadyStored(_) => run.written.stored += 1,
                Added::Skipped => run.written.skipped += 1,
                Added::Rejected(rejected) => run.reject(&rejected),
            }
            phase.advance(run.done());
        }
        run.flush().await
    }
}

/// A restore that is writing.
struct SinkRestoreRun<'a> {
    replay: &'a mut Replay,
    progress: &'a dyn ProgressReporter,
    total: u64,
    written: RestoreCounts,
    /// The sequences of the messages that the next flush writes, or that the last has left.
    batched: BTreeSet<u64>,
    stop: &'a CancellationToken,
    can_read_back: bool,
    pacer: Pacer,
}

impl SinkRestoreRun<'_> {
    const fn done(&self) -> u64 {
        self.written.stored + self.written.skipped + self.written.rejected
    }

    /// Writes the current batch once the rate allows it, and counts the results.
    async fn flush(&mut self) -> Result<(), RestoreError> {
        if self.batched.is_empty() {
            return Ok(());
        }
        self.stop.run_until_cancelled(self.pacer.wait()).await;
        let count = u32::try_from(self.batched.len()).unwrap_or(u32::MAX);
        self.pacer.note_sent(count);
        let flushed = self.replay.flush().await;
        self.written.stored += as_u64(flushed.stored.len());
        for proof in &flushed.stored {
            self.batched.remove(&proof.identity().sequence);
        }
        for rejected in &flushed.refused {
            self.batched.remove(&rejected.identity().sequence);
            self.reject(rejected);
        }
        match flushed.error {
            Some(error) => Err(self.unfinished(&error.to_string())),
            // Only a stop leaves messages without an error.
            None if !self.batched.is_empty() => Err(self.unfinished(INTERRUPTED)),
            None => Ok(()),
        }
    }

    fn unfinished(&self, cause: &str) -> RestoreError {
        RestoreError::Unfinished {
            done: self.done(),
            total: self.total,
            cause: cause.to_owned(),
            continue_at: self
                .batched
                .first()
                .copied()
                .filter(|_| !self.can_read_back),
        }
    }

    fn reject(&mut self, rejected: &Rejected) {
        self.written.rejected += 1;
        if self.written.rejected <= MAX_NAMED_REJECTIONS {
            let sequence = rejected.identity().sequence;
            let rejection = rejected.rejection();
            self.progress.note(&format!(
                "message {sequence} was rejected: {}: {}",
                rejection.reason, rejection.detail
            ));
        }
    }
}

/// Returns the first partition's settings, through which all messages are written. Fails if the
/// partitions have different sinks.
fn one_pipeline(settings: &Settings) -> Result<Settings, RestoreObstacle> {
    let mut pipelines = settings.pipelines().into_iter();
    let first = pipelines.next().ok_or(RestoreObstacle::SinkPerPartition)?;
    if pipelines.any(|other| other.sink != first.sink) {
        return Err(RestoreObstacle::SinkPerPartition);
    }
    Ok(first)
}

/// Returns what the archiving pipeline did to a record, according to its flags. `is_transformed`
/// decides if the archive's format does not record it.
const fn treatment(flags: u8, is_transformed: bool) -> ArchiveTreatment {
    if flags & IS_TRANSFORMED != 0 || (flags & MAY_BE_TRANSFORMED != 0 && is_transformed) {
        ArchiveTreatment::Transformed
    } else if flags & IS_ENCRYPTED != 0 {
        ArchiveTreatment::Encrypted
    } else {
        ArchiveTreatment::Untouched
    }
}
