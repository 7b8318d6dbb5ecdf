//! Plans and runs a restore into a stream.
//!
//! The *source* is the stream that was archived, and the *target* is the stream that gets the
//! messages. The target may replace a lost source under the same name. Messages that an earlier run
//! has published are skipped, so an interrupted restore can be repeated.

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::error::chain;
use jetsink_base::text::counted;
use jetsink_jetstream::api::StreamInfo;
use jetsink_message::envelope::Origin;
use jetsink_message::record::{Record, Template};
use jetsink_nats::{Connection, Requests, StreamReader};
use jetsink_sinks_nats::RestoreTarget;

use super::contents::SelectedMessages;
use super::earlier_copies::{EarlierCopies, durable_name, refuse_removed};
use super::publisher::{MAX_IN_FLIGHT, RestorePublishError, RestorePublisher};
use super::scan::{DestinationRequirements, scan};
use super::{
    AcceptedHarms, RestoreError, RestoreObstacle, RestoreSource, RestoreSummary, newer_values,
    target,
};
use crate::progress::{PhaseGuard, ProgressReporter};

/// The least overhead of a restored message in the stream: the headers that name its origin, and
/// the server's own framing.
const ADDED_BYTES: u64 = 200;
/// Progress is reported after this many messages, unless the rate is limited.
const PROGRESS_STEP: u64 = 256;

/// Where and how to publish.
#[derive(Clone, Debug)]
pub struct StreamRequest {
    pub stream: String,
    pub subject: Template,
    /// `--ignore-up-to`: the target is not searched for earlier copies up to this sequence.
    pub ignored_up_to: u64,
    /// Messages per second.
    pub rate: Option<u32>,
    /// Whether only one message is in flight at a time, so that no failure can change the order.
    pub is_strict: bool,
    pub accepted: AcceptedHarms,
}

/// Where a pipeline that has already stored the originals should resume in the restored stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuation {
    /// At this sequence. The stream has only restored messages before it.
    At(u64),
    /// There is no safe sequence. The stream also has `others` messages that were not restored, and
    /// a start after the restored messages could skip them.
    Mixed { others: u64 },
}

/// What a restore would publish. Nothing is published before [`run`](Self::run).
pub struct StreamPlan {
    request: StreamRequest,
    contents: SelectedMessages,
    target: StreamInfo,
    earlier: EarlierCopies,
    /// The consumers that get the messages; `None` if they cannot be listed.
    pub consumers: Option<Vec<String>>,
    pub warnings: Vec<String>,
}

impl StreamPlan {
    /// Reads the archive and the target, and collects warnings. Fails if the restore would be
    /// unsafe.
    pub async fn new(
        connection: &Connection,
        source: RestoreSource,
        request: StreamRequest,
        progress: &dyn ProgressReporter,
    ) -> Result<Self, RestoreError> {
        let name = &request.stream;
        let target = target::read(connection, name).await?;
        // Reading the archive can take long, so what can be refused without it is refused first.
        if let Some(stream) = source.selection.stream.as_ref()
            && stream != name
        {
            target::refuse_feeding(connection, name, stream).await?;
            refuse_removed(&target, request.ignored_up_to)?;
        }
        let rules = rules_for(connection, &target, &request)?;
        let durable = durable_name(request.ignored_up_to);
        let requirements = DestinationRequirements {
            durable: &durable,
            filters: &[],
            target: Some(&rules),
            maps_subjects: !request
                .subject
                .to_string()
                .replace("{subject}", "")
                .contains('{'),
            encryption: None,
        };
        let has_source_name = source.selection.stream.as_ref() == Some(name);
        if has_source_name && target.state.first_seq > 1 {
            return Err(refusal_of_source(connection, &target).await.into());
        }
        let contents = scan(source, &requirements, progress).await?;
        let summary = &contents.summary;
        let target = target::read(connection, name).await?;
        if target::is_source(&target, summary) {
            return Err(refusal_of_source(connection, &target).await.into());
        }
        let is_replacement = *name == summary.stream;
        if is_replacement && transforms_again(&target, &request.subject) {
            return Err(RestoreObstacle::TransformsTwice(name.clone()).into());
        }
        let mut warnings = contents.warnings();
        let repeats = contents.redriven.iter();
        let repeats = repeats.filter(|(original, _)| summary.selected.contains(*original));
        if let count @ 1.. = repeats.count() {
            warnings.push(format!(
                "the archive has {} beside the original, and both are restored",
                counted(count, "redriven message")
            ));
        }
        warnings.extend(target::revival_warnings(
            &target,
            &contents,
            SystemClock.now(),
        ));
        warnings.extend(contents.transform_warning().map(str::to_owned));
        warnings.extend(target::refuse_feeding(connection, name, &summary.stream).await?);
        let consumers =
            target::receiving_consumers(connection, &target, contents.subjects.as_ref()).await;
        let mut earlier = EarlierCopies::after(request.ignored_up_to);
        earlier
            .update(connection, &target, &contents, progress)
            .await?;
        let missing = summary.messages - earlier.present.len();
        let bytes = missing.saturating_mul(summary.bytes / summary.messages + ADDED_BYTES);
        warnings.extend(target::check_room(&target, missing, bytes)?);
        if missing > 0 && is_replacement && !request.accepted.repeats {
            target::refuse_durables(&target, consumers.as_deref(), missing)?;
        }
        if missing > 0 && !request.accepted.overwrites {
            let (target, present) = ((&target, &rules), &earlier.present);
            Box::pin(newer_values::refuse_in_stream(
                connection, target, &contents, present,
            ))
            .await?;
        }
        if earlier.overtaken > 0 {
            warnings.push(format!(
                "{} will be out of order, behind later ones that stream {name} has already; for the \
                 original order, restore into a new stream",
                counted(earlier.overtaken, "message")
            ));
        }
        Ok(Self {
            request,
            contents,
            target,
            earlier,
            consumers: consumers.map(|all| all.into_iter().map(|info| info.name).collect()),
            warnings,
        })
    }

    pub const fn summary(&self) -> &RestoreSummary {
        &self.contents.summary
    }

    /// How many selected messages the target has already.
    pub fn present(&self) -> u64 {
        self.earlier.present.len()
    }

    /// How many messages would be published.
    pub fn missing(&self) -> u64 {
        self.contents.summary.messages - self.present()
    }

    /// Returns where the source's pipelines should resume after the restore. Returns `None` if the
    /// target does not replace the source, or cannot be read.
    pub async fn continuation(
        &self,
        connection: &Connection,
        published: u64,
    ) -> Option<Continuation> {
        let summary = self.summary();
        if self.request.stream != summary.stream {
            return None;
        }
        let last = target::read(connection, &self.request.stream)
            .await
            .ok()?
            .state
            .last_seq;
        Some(match last.saturating_sub(self.present() + published) {
            0 => Continuation::At(last + 1),
            others => Continuation::Mixed { others },
        })
    }

    /// Publishes the missing messages, and returns their number.
    pub async fn run(
        &mut self,
        connection: &Connection,
        progress: &dyn ProgressReporter,
    ) -> Result<u64, RestoreError> {
        // The target may have changed while the operator was asked.
        let target = target::read(connection, &self.request.stream).await?;
        if !target.is_same_as(self.target.created_at()) {
            self.earlier = EarlierCopies::after(self.request.ignored_up_to);
        }
        self.earlier
            .update(connection, &target, &self.contents, progress)
            .await?;
        let rules = rules_for(connection, &target, &self.request)?;
        let max_in_flight = if self.request.is_strict {
            1
        } else {
            MAX_IN_FLIGHT
        };
        let mut publisher = RestorePublisher::new(
            Requests::open(connection).await?,
            &rules,
            self.earlier.read_up_to,
            max_in_flight,
            self.request.rate,
        );
        let total = self.missing();
        let phase = PhaseGuard::begin(progress, "publishing", Some(total));
        match self.publish(&mut publisher, &rules, &phase).await {
            Ok(()) => Ok(publisher.confirmed),
            Err(cause) => Err(RestoreError::Stopped {
                done: publisher.confirmed,
                total,
                cause: chain(&cause),
            }),
        }
    }

    async fn publish(
        &self,
        publisher: &mut RestorePublisher<'_>,
        rules: &RestoreTarget,
        phase: &PhaseGuard<'_>,
    ) -> Result<(), PublishInterruption> {
        let step = self.request.rate.map_or(PROGRESS_STEP, |_| 1);
        let mut reported = 0;
        let mut reader = self.contents.sorted.reader()?;
        while let Some(head) = reader.next_head()? {
            let sequence = head.identity.sequence;
            if self.earlier.present.contains(sequence) {
                continue;
            }
            let record = Record::new(self.contents.message(&mut reader, head)?);
            let copy = rules.copy(&record);
            let copy =
                copy.map_err(|refusal| PublishInterruption::Changed(sequence, refusal.detail))?;
            publisher.publish(sequence, copy).await?;
            if publisher.confirmed >= reported + step {
                reported = publisher.confirmed;
                phase.advance(reported);
            }
        }
        Ok(publisher.confirm_until(0).await?)
    }
}

/// The refusal of a target that may be the source. If an interrupted restore has filled the target
/// instead, the error about removed messages is the true one.
async fn refusal_of_source(connection: &Connection, target: &StreamInfo) -> RestoreObstacle {
    let name = &target.config.name;
    let first = StreamReader::new(connection, name)
        .get(target.state.first_seq)
        .await;
    let is_restored = first.is_ok_and(|first| Origin::of_restored(&first.headers, name).is_some());
    let removed = refuse_removed(target, 0).err().filter(|_| is_restored);
    removed.unwrap_or_else(|| RestoreObstacle::TargetIsSource(name.clone()))
}

/// Whether the target's transform would change the archived subjects. It may add a partition, or
/// remove the prefix that the `subject` template adds.
fn transforms_again(target: &StreamInfo, subject: &Template) -> bool {
    let Some(transform) = target.config.own_transform() else {
        return false;
    };
    let template = subject.to_string();
    let added_prefix = template.strip_suffix("{subject}");
    let undoes_template = added_prefix.is_some() && transform.removed_prefix() == added_prefix;
    !undoes_template && !transform.only_adds_partition()
}

/// Why publishing ends early.
#[derive(Debug, thiserror::Error)]
enum PublishInterruption {
    #[error(transparent)]
    Publish(#[from] RestorePublishError),
    #[error("cannot read the temporary file: {0}")]
    TemporaryFile(#[from] std::io::Error),
    /// The target has changed since the plan was made.
    #[error("message {0} cannot be published: {1}")]
    Changed(u64, String),
}

/// Returns the rules for building copies that the target accepts. Fails if nothing can be published
/// to the target.
fn rules_for(
    connection: &Connection,
    target: &StreamInfo,
    request: &StreamRequest,
) -> Result<RestoreTarget, RestoreObstacle> {
    if let Some(obstacle) = RestoreTarget::obstacle(target) {
        return Err(RestoreObstacle::TargetClosed(obstacle));
    }
    let max_payload = connection.max_payload();
    Ok(RestoreTarget::new(target, &request.subject, max_payload))
}
