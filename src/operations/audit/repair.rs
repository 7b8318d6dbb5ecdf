//! `jetsink audit --repair`: writes missing messages into the sink, through the pipeline's stages.
//!
//! The operator names the sequences. `plan_repair` finds out which of them are missing, and
//! `repair` writes those after the operator has confirmed the plan.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_config::Settings;
use jetsink_delivery::{Rejected, Rejection};
use jetsink_message::envelope::Envelope;
use jetsink_nats::replayed;
use jetsink_runner::{Added, Replay};
use jetsink_sinks_contract::ReadBackError;
use jetsink_stages::Gate;
use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::report::AuditReport;
use super::tally::AuditTally;
use crate::late_writes::{LateWrite, LateWrites};
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use crate::redrive::Targets;
use crate::replay::{OpenReplay, ReplayError, ReplayPurpose};

const BEFORE_LEDGER: &str = "it is older than all entries of the ledger, so it may have been applied before \
    the ledger began; if your tables lack it, pass --include-uncertain";

/// What a repair would write. Nothing is written before [`Auditor::repair`] gets the plan.
#[derive(Debug)]
pub struct RepairPlan {
    /// The sequences that the operator named.
    named: RoaringTreemap,
    /// The audit of the named messages.
    pub tally: AuditTally,
    /// The missing messages that the pipeline would accept, by the index of their durable.
    writable: BTreeMap<u16, RoaringTreemap>,
    /// The number of missing messages that the repair leaves out.
    pub unwritable: u64,
    /// The messages to show to the operator: up to [`LISTED_MESSAGES`](Self::LISTED_MESSAGES)
    /// writable messages, and as many unwritable ones.
    pub listed: Vec<PlannedMessage>,
}

impl RepairPlan {
    pub const LISTED_MESSAGES: u64 = 20;

    /// How many messages the repair would write.
    pub fn writable(&self) -> u64 {
        self.writable.values().map(RoaringTreemap::len).sum()
    }
}

/// A missing message.
#[derive(Debug)]
pub struct PlannedMessage {
    pub sequence: u64,
    pub stored_at: Timestamp,
    pub subject: String,
    /// Why the repair leaves the message out.
    pub obstacle: Option<String>,
}

impl Auditor<'_> {
    /// Audits the named messages, and previews those that are missing. Those below the lowest entry
    /// of a ledger count as writable only with `includes_uncertain`.
    pub async fn plan_repair(
        &mut self,
        ranges: &[RangeInclusive<u64>],
        includes_uncertain: bool,
    ) -> Result<RepairPlan, AuditError> {
        let mut named = RoaringTreemap::new();
        for range in ranges {
            self.check_in_stream(*range.end())?;
            named.insert_range(range.clone());
        }
        self.stream.keep_from_now();
        let mut plan = RepairPlan {
            tally: self.audit(&named).await?,
            named,
            writable: BTreeMap::new(),
            unwritable: 0,
            listed: Vec::new(),
        };
        if !plan.tally.missing.is_empty() {
            let uncertain = if includes_uncertain {
                RoaringTreemap::new()
            } else {
                self.missing_before_ledger(&plan.tally).await?
            };
            self.preview(&mut plan, &uncertain).await?;
        }
        Ok(plan)
    }

    /// Sorts the missing messages into writable and unwritable, by a dry run of the pipeline.
    async fn preview(
        &self,
        plan: &mut RepairPlan,
        uncertain: &RoaringTreemap,
    ) -> Result<(), AuditError> {
        let previewer = Previewer::open(self.settings, PreviewStages::All, PreviewKeys::All)?;
        let mut messages = self.stream.read("preview", &plan.tally.missing);
        while let Some(message) = messages.next().await? {
            let durable = self.snapshot.durable_of(&message.subject);
            let durable = durable.map_or(0, |durable| durable.index);
            let envelope = self.predictor.envelope(message);
            let is_uncertain = uncertain.contains(envelope.stream_sequence);
            let planned = PlannedMessage {
                sequence: envelope.stream_sequence,
                stored_at: envelope.stored_at,
                subject: envelope.subject.clone(),
                obstacle: obstacle(&previewer, envelope)
                    .or_else(|| is_uncertain.then(|| BEFORE_LEDGER.to_owned())),
            };
            let count_of_kind = if planned.obstacle.is_some() {
                plan.unwritable += 1;
                plan.unwritable
            } else {
                plan.writable
                    .entry(durable)
                    .or_default()
                    .insert(planned.sequence);
                plan.writable()
            };
            if count_of_kind <= RepairPlan::LISTED_MESSAGES {
                plan.listed.push(planned);
            }
        }
        Ok(())
    }

    /// Fails if a message of the plan could replace a newer value in the sink.
    pub async fn refuse_overwrites(&mut self, plan: &RepairPlan) -> Result<(), AuditError> {
        let Some(mut targets) = Targets::of(self.settings)? else {
            return Ok(());
        };
        let mut writes = LateWrites::default();
        for sequences in plan.writable.values() {
            let mut messages = self.stream.read("finding targets", sequences);
            while let Some(message) = messages.next().await? {
                let record = targets.transformed(self.predictor.envelope(message));
                if let Some(write) = LateWrite::of(&mut targets, record).await {
                    writes.add(write);
                }
            }
        }
        let last_stored = self.last_stored().await?;
        let scanner = self.stream.scanner();
        let newer = writes.find_newer_in_source(scanner, (self.settings, &targets), last_stored);
        newer
            .await?
            .map_or(Ok(()), |newer| Err(AuditError::WouldOverwrite(newer)))
    }

    /// Writes the messages of the plan, and audits the named messages again.
    pub async fn repair(&mut self, plan: RepairPlan) -> Result<AuditReport, AuditError> {
        // The stream may have removed messages while the operator was asked.
        self.stream.forget(&plan.tally.missing);
        let mut tally = plan.tally;
        let mut written = 0;
        for (durable, pipeline) in (0..=u16::MAX).zip(self.settings.pipelines()) {
            if let Some(confirmed) = plan.writable.get(&durable) {
                Box::pin(self.open_and_write(&pipeline, confirmed, &mut written)).await?;
            }
        }
        if !plan.writable.is_empty() {
            tally = self.audit(&plan.named).await?;
        }
        Ok(AuditReport {
            repaired: Some(written),
            ..AuditReport::new(self, plan.named, tally)
        })
    }

    /// Opens the sink of one partition, writes the `confirmed` messages, and closes the sink.
    async fn open_and_write(
        &mut self,
        pipeline: &Settings,
        confirmed: &RoaringTreemap,
        written: &mut u64,
    ) -> Result<(), AuditError> {
        let gate = Arc::new(Gate::open(pipeline.gate.clone())?);
        let opened = OpenReplay::open(self.connection, pipeline, gate, ReplayPurpose::Repair).await;
        let mut sink = opened.map_err(|error| match error {
            ReplayError::Locked(cause) => AuditError::SinkLocked(cause),
            ReplayError::Unavailable(cause) => ReadBackError::Unavailable(cause).into(),
            ReplayError::Refused(cause) => ReadBackError::Refused(cause).into(),
        })?;
        let ended = self
            .write_missing(confirmed, &mut sink.replay, written)
            .await;
        if let Err(error) = sink.close().await {
            let warning = format!("warning: the sink did not close cleanly: {error}");
            self.progress.say(&warning);
        }
        ended
    }

    /// Writes the `confirmed` messages that are still missing, and adds their number to `written`.
    async fn write_missing(
        &mut self,
        confirmed: &RoaringTreemap,
        replay: &mut Replay,
        written: &mut u64,
    ) -> Result<(), AuditError> {
        // Another repair or a redrive may have run while the operator was asked, and the sink would
        // not notice.
        let missing = self.audit(confirmed).await?.missing;
        let mut is_batch_empty = true;
        let mut messages = self.stream.read("writing", &missing);
        loop {
            let envelope = messages.next().await?;
            let envelope = envelope.map(|message| self.predictor.envelope(message));
            let has_room = envelope
                .as_ref()
                .is_some_and(|next| replay.has_room_for(next));
            // Flush when the batch is full, and after the last message.
            if !has_room && !is_batch_empty {
                let flushed = replay.flush().await;
                is_batch_empty = true;
                *written += u64::try_from(flushed.stored.len()).unwrap_or_default();
                for rejected in &flushed.refused {
                    self.report_rejection(rejected);
                }
                if let Some(error) = flushed.error {
                    let cause = error.to_string();
                    return Err(AuditError::RepairStopped {
                        written: *written,
                        cause,
                    });
                }
            }
            let Some(envelope) = envelope else {
                return Ok(());
            };
            match replay.add_missing(replayed(envelope)).await {
                Added::Batched => is_batch_empty = false,
                Added::Rejected(rejected) => self.report_rejection(&rejected),
                Added::AlreadyStored(_) | Added::Skipped => {}
            }
        }
    }

    fn report_rejection(&self, rejected: &Rejected) {
        let sequence = rejected.identity().sequence;
        let cause = cause_of(rejected.rejection());
        self.progress
            .note(&format!("message {sequence} was not written: {cause}"));
    }
}

/// Returns why the pipeline would not store the message, or `None` if it would.
fn obstacle(previewer: &Previewer, envelope: Envelope) -> Option<String> {
    if envelope.headers.raw_block().is_some() {
        return Some("its headers are malformed".to_owned());
    }
    match previewer.preview(envelope, SinkCheck::Refusals).outcome {
        PreviewOutcome::Stored(_) => None,
        PreviewOutcome::Skipped => Some("the transform skips it".to_owned()),
        PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
            Some(cause_of(&rejection))
        }
    }
}

fn cause_of(rejection: &Rejection) -> String {
    let remedy = if rejection.reason == ReasonCode::KeyIdMismatch {
        "; if you have removed that key, list it in its rule again, with not_after"
    } else {
        ""
    };
    format!("{}: {}{remedy}", rejection.reason, rejection.detail)
}
