//! What a configuration would do with a message: the real stages run, and the settings of the sink
//! are asked. The sink stays closed, and nothing is written.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::config::Settings;
use crate::delivery::{Effect, Gate as _, Rejection, Verdict};
use crate::disposition::Refusal;
use crate::message::envelope::{Envelope, SharedMetadata};
use crate::message::record::Record;
use crate::sinks::{SinkTable, TableRows};
use crate::stages::authenticity::Authenticity;
use crate::stages::encryption::EncryptionSettings;
use crate::stages::explain::for_subject;
use crate::stages::policy::Policy;
use crate::stages::watch::MatchReport;
use crate::stages::{Gate, GateError, GateSettings};

/// The stages that a preview runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreviewStages {
    All,
    /// Every signature is assumed to be valid, so no key for signatures is read.
    WithoutAuthenticity,
    /// The size limits and the transform.
    TransformOnly,
}

/// The keys that a preview may read for its stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreviewKeys {
    All,
    /// Bodies are encrypted for keys that nobody has.
    ExceptEncryption,
    /// As `ExceptEncryption`, and `hash` acts as `mask`.
    SignaturesOnly,
}

/// What a preview asks the settings of the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SinkCheck {
    Nothing,
    /// What the sink refuses whatever its destination is like.
    Refusals,
    /// Also the rows in a table with the declared column types. An existing table can have others.
    DeclaredTypes,
}

/// The stages of a configuration, with their keys and schemas.
pub(crate) struct Previewer {
    /// All stages but encryption.
    gate: Gate,
    /// Runs apart, so that a preview has the body before encryption too.
    encryption: Gate,
    sink: Box<SinkTable>,
}

/// What would happen to one message.
#[derive(Debug)]
pub(crate) struct Preview {
    pub(crate) outcome: PreviewOutcome,
    /// The metadata, as far as it could be read.
    pub(crate) metadata: SharedMetadata,
    /// The body after the transform and before encryption; `None` if a stage stops the message.
    pub(crate) plain_body: Option<Bytes>,
}

/// Where the message would end.
#[derive(Debug)]
pub(crate) enum PreviewOutcome {
    Stored(Box<PreviewedRecord>),
    /// The `keep` or `where` of a transform is false.
    Skipped,
    /// A stage rejects the message.
    Rejected(Rejection),
    /// The sink refuses the message.
    Refused(Rejection),
}

/// A message as the sink would get it.
#[derive(Debug)]
pub(crate) struct PreviewedRecord {
    pub(crate) record: Record,
    /// Only with [`SinkCheck::DeclaredTypes`], and if the sink has a table.
    pub(crate) rows: Option<TableRows>,
    /// The violation that a policy in mode `warn` reports.
    pub(crate) warning: Option<Box<Rejection>>,
}

impl Previewer {
    /// Reads the keys and schemas of all rules.
    pub(crate) fn open(
        settings: &Settings,
        stages: PreviewStages,
        keys: PreviewKeys,
    ) -> Result<Self, GateError> {
        Self::with_gate(settings, settings.gate.clone(), stages, keys)
    }

    /// For the messages of one subject. Reads only the keys and schemas of the rules for that
    /// subject, and never a key for encryption.
    pub(crate) fn for_subject(
        settings: &Settings,
        subject: &str,
        stages: PreviewStages,
        keys: PreviewKeys,
    ) -> Result<Self, GateError> {
        Self::with_gate(settings, for_subject(&settings.gate, subject), stages, keys)
    }

    fn with_gate(
        settings: &Settings,
        mut gate: GateSettings,
        stages: PreviewStages,
        keys: PreviewKeys,
    ) -> Result<Self, GateError> {
        let mut encryption = std::mem::take(&mut gate.encryption);
        if stages != PreviewStages::All {
            gate.authenticity = Authenticity::NotRequired;
        }
        if stages == PreviewStages::TransformOnly {
            gate.policy = Policy::NotRequired;
            encryption = EncryptionSettings::default();
        }
        if keys != PreviewKeys::All {
            encryption.use_dummy_keys();
        }
        if keys == PreviewKeys::SignaturesOnly {
            gate.transform.forget_hash_key();
        }
        Ok(Self {
            gate: Gate::open(gate)?
                .with_context(&settings.rule_context)
                .with_schemas(&settings.gate.transform),
            encryption: Gate::open(GateSettings {
                encryption,
                ..GateSettings::default()
            })?,
            sink: settings.sink.clone(),
        })
    }

    /// What the pipeline would do with this delivery.
    pub(crate) fn preview(&self, envelope: Envelope, sink_check: SinkCheck) -> Preview {
        let mut record = Record::new(envelope);
        let judgement = self.gate.check_record(&record);
        let metadata = judgement.metadata;
        record.set_metadata(metadata.clone());
        let stopped = |outcome| Preview {
            outcome,
            metadata: metadata.clone(),
            plain_body: None,
        };
        let warning = match judgement.verdict {
            Verdict::Permitted => None,
            Verdict::PermittedWithWarning(warning) => Some(warning),
            Verdict::Rejected(rejection) => return stopped(PreviewOutcome::Rejected(rejection)),
        };
        match judgement.effect {
            Effect::Unchanged => {}
            Effect::Changed(mut content) => record.transform(&mut content),
            Effect::Skipped => return stopped(PreviewOutcome::Skipped),
        }
        let plain_body = record.payload.clone();
        match self.encryption.encrypt(&record) {
            Ok(None) => {}
            Ok(Some(mut content)) => record.transform(&mut content),
            Err(rejection) => return stopped(PreviewOutcome::Rejected(*rejection)),
        }
        let outcome = match self.ask_sink(&record, sink_check) {
            Ok(rows) => PreviewOutcome::Stored(Box::new(PreviewedRecord {
                record,
                rows,
                warning,
            })),
            Err(refusal) => PreviewOutcome::Refused(refusal.into()),
        };
        Preview {
            outcome,
            metadata,
            plain_body: Some(plain_body),
        }
    }

    /// How often each path has matched in the previews so far.
    pub(crate) fn readings(&self) -> Vec<MatchReport> {
        self.gate.readings()
    }

    /// See [`Gate::take_lacking_field_count`].
    pub(crate) fn take_lacking_field_count(&self) -> u64 {
        self.gate.take_lacking_field_count()
    }

    /// See [`Gate::missing_columns`].
    pub(crate) fn missing_columns(&self) -> Vec<String> {
        self.gate.missing_columns()
    }

    fn ask_sink(&self, record: &Record, check: SinkCheck) -> Result<Option<TableRows>, Refusal> {
        let sink = self.sink.chosen();
        match check {
            SinkCheck::Nothing => Ok(None),
            SinkCheck::Refusals => sink.refuses_record(record).map_or(Ok(None), Err),
            SinkCheck::DeclaredTypes => sink
                .refuses_record(record)
                .map_or_else(|| sink.rows(record), Err),
        }
    }
}
