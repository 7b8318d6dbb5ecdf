//! Turns a stored message into the record to export. If the export has a configuration, the message
//! passes that pipeline's stages (checks, transform and encryption), as it would on its way to the
//! sink.

use std::sync::Arc;

use jetsink_base::reason::ReasonCode;
use jetsink_config::Settings;
use jetsink_disposition::Refusal;
use jetsink_jetstream::api::StreamConfig;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_nats::{HeadersOnly, StreamMessage};
use jetsink_stages::GateError;
use jetsink_stages::transform::ReplicaEvents;
use jetsink_stages::watch::MatchKind;

use super::subjects::ExportSubjects;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck, omit_body};

/// The filters, and the stages of the configuration if there is one.
pub(super) struct MessageStages {
    subjects: ExportSubjects,
    source: Arc<SourceNames>,
    previewer: Option<Previewer>,
    /// Whether the transform has a `where` filter.
    has_where: bool,
    /// Whether the server writes deletion markers to this stream. They are not exported.
    skips_markers: bool,
    /// Whether the pipeline's durable delivers only headers.
    omits_bodies: bool,
}

/// A message that is to be written.
pub(super) struct ExportableRecord {
    pub(super) record: Record,
    /// A policy in mode `warn` has let it pass.
    pub(super) violates_policy: bool,
}

/// Why a message is not written.
pub(super) enum NotExported {
    OtherSubject,
    Skipped,
    Rejected(Refusal),
}

impl MessageStages {
    /// Reads the keys and schemas that the configuration names.
    pub(super) fn open(
        stream: &StreamConfig,
        pipeline: Option<&Settings>,
        subjects: ExportSubjects,
    ) -> Result<Self, GateError> {
        let consumer = pipeline.map(|settings| &settings.consumer);
        let durable = consumer.map_or("", |consumer| consumer.durable.as_str());
        let previewer = pipeline.cloned().map(|mut settings| {
            // A file has no stored values to keep, and no rows to remove.
            settings.gate.transform.replica_events = ReplicaEvents::default();
            settings.gate.transform.key_of_deletes = Some(Vec::new());
            Previewer::open(&settings, PreviewStages::All, PreviewKeys::All)
        });
        Ok(Self {
            subjects,
            source: SourceNames::shared(&stream.name, durable),
            previewer: previewer.transpose()?,
            has_where: pipeline
                .is_some_and(|settings| settings.gate.transform.filter_outline().is_some()),
            skips_markers: stream.makes_markers(),
            omits_bodies: consumer
                .is_some_and(|consumer| consumer.headers_only == HeadersOnly::Expected),
        })
    }

    /// Returns and resets the number of messages that were skipped because they lack a field that
    /// `where` reads.
    pub(super) fn take_lacking_field_count(&self) -> u64 {
        self.previewer
            .as_ref()
            .map_or(0, Previewer::take_lacking_field_count)
    }

    /// A warning for each path of `hash`, `mask` or `remove` that no message had so far.
    pub(super) fn unmatched_masks(&self) -> Vec<String> {
        let readings = self.previewer.iter().flat_map(Previewer::readings);
        readings
            .filter(|reading| reading.role == MatchKind::Hide)
            .filter(|reading| reading.counts.examined > 0 && reading.counts.matched == 0)
            .map(|reading| reading.without_match("the messages"))
            .collect()
    }

    /// Whether the message counts towards `--last N`. Deletes always pass a `where` filter, so they
    /// do not count if there is one.
    pub(super) fn is_match(&self, message: StreamMessage, is_subject_exact: bool) -> bool {
        self.run(message, is_subject_exact)
            .is_ok_and(|ExportableRecord { record, .. }| {
                let is_delete = record.is_delete() || record.ends_key();
                !(is_delete && self.has_where)
            })
    }

    /// Returns the record for a message, or the reason why it is not exported. `is_subject_exact`
    /// is false if the stored subject is not valid UTF-8.
    pub(super) fn run(
        &self,
        mut message: StreamMessage,
        is_subject_exact: bool,
    ) -> Result<ExportableRecord, NotExported> {
        let subject = self.subjects.select(std::mem::take(&mut message.subject));
        message.subject = subject.ok_or(NotExported::OtherSubject)?;
        if !is_subject_exact {
            return Err(undeliverable("the subject is not UTF-8".into()));
        }
        if message.headers.raw_block().is_some() {
            let headers = message.readable_headers();
            message.headers = headers.map_err(|error| undeliverable(error.to_string()))?;
        }
        let mut envelope = message.into_envelope(&self.source, 1);
        if self.skips_markers && envelope.looks_like_a_marker() {
            return Err(NotExported::Skipped);
        }
        if self.omits_bodies {
            omit_body(&mut envelope);
        }
        // A durable's deliveries have sorted headers, and the export should give the same record.
        envelope.headers.sort_by_name();
        let Some(previewer) = &self.previewer else {
            return Ok(ExportableRecord {
                record: Record::new(envelope),
                violates_policy: false,
            });
        };
        match previewer.preview(envelope, SinkCheck::Nothing).outcome {
            PreviewOutcome::Stored(stored) => Ok(ExportableRecord {
                violates_policy: stored.warning.is_some(),
                record: stored.record,
            }),
            PreviewOutcome::Skipped => Err(NotExported::Skipped),
            PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                Err(NotExported::Rejected(Refusal {
                    reason: rejection.reason,
                    detail: rejection.detail,
                }))
            }
        }
    }
}

const fn undeliverable(detail: String) -> NotExported {
    NotExported::Rejected(Refusal {
        reason: ReasonCode::UndeliverableMessage,
        detail,
    })
}
