//! A dry run of a pipeline for one message, as `jetsink explain`, `run --dry-run`, `test`, `audit`
//! and `export` need it.
//!
//! The real stages run: the checks, the transform and the encryption, which together form the
//! *gate*. The sink's settings then predict a refusal or the rows. The sink is never opened.
//!
//! | file | what it does |
//! |---|---|
//! | `input` | adds what the destination would get, without credentials |
//! | `newest` | finds the message for `run --dry-run` |

mod input;
pub mod newest;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use jetsink_config::Settings;
use jetsink_delivery::{Effect, Gate as _, Rejection, Verdict};
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{Body, Envelope, SharedMetadata};
use jetsink_message::record::Record;
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::TableRows;
use jetsink_stages::authenticity::Authenticity;
use jetsink_stages::encryption::EncryptionSettings;
use jetsink_stages::explain::for_subject;
use jetsink_stages::policy::Policy;
use jetsink_stages::watch::MatchReport;
use jetsink_stages::watch::unmapped::FieldsWithoutColumn;
use jetsink_stages::{Gate, GateError, GateSettings};

/// The stages that a preview runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviewStages {
    All,
    /// Every signature is assumed to be valid, so no key for signatures is read.
    WithoutAuthenticity,
    /// The size limits and the transform.
    TransformOnly,
}

/// The cryptographic keys that a preview may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviewKeys {
    All,
    /// Bodies are encrypted with dummy keys.
    ExceptEncryption,
    /// Bodies are encrypted with dummy keys, and the transform masks values instead of hashing
    /// them.
    SignaturesOnly,
}

/// How much of the sink's behaviour a preview predicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SinkCheck {
    Nothing,
    /// Predicts the refusals that follow from the settings alone, whatever the destination
    /// contains.
    Refusals,
    /// Also builds the rows, using the configured column types. An existing table can have other
    /// types.
    DeclaredTypes,
}

/// The stages of a configuration, with their keys and schemas.
pub struct Previewer {
    /// All stages but encryption.
    gate: Gate,
    /// Encryption runs separately, so that a preview also has the unencrypted body.
    encryption: Gate,
    sink: Box<SinkTable>,
    /// The credentials that the transform writes into payloads.
    written_credentials: Vec<String>,
}

/// What would happen to one message.
#[derive(Debug)]
pub struct Preview {
    pub(crate) outcome: PreviewOutcome,
    /// The metadata, as far as it could be read.
    pub(crate) metadata: SharedMetadata,
    /// The body after the transform and before encryption; `None` if a stage stops the message.
    pub(crate) plain_body: Option<Bytes>,
}

/// Where the message would end.
#[derive(Debug)]
pub enum PreviewOutcome {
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
pub struct PreviewedRecord {
    pub record: Record,
    /// Only with [`SinkCheck::DeclaredTypes`], and if the sink has a table.
    pub rows: Option<TableRows>,
    /// The violation that a policy in mode `warn` reports.
    pub(crate) warning: Option<Box<Rejection>>,
}

impl Previewer {
    /// Reads the keys and schemas of all rules.
    pub fn open(
        settings: &Settings,
        stages: PreviewStages,
        keys: PreviewKeys,
    ) -> Result<Self, GateError> {
        Self::with_gate(settings, settings.gate.clone(), stages, keys)
    }

    /// Opens a previewer for one subject. It reads only the keys and schemas of the rules for that
    /// subject, and never an encryption key.
    pub fn for_subject(
        settings: &Settings,
        subject: &str,
        stages: PreviewStages,
        keys: PreviewKeys,
    ) -> Result<Self, GateError> {
        Self::with_gate(settings, for_subject(&settings.gate, subject), stages, keys)
    }

    /// Turns off the parts of `gate` that `stages` and `keys` exclude, and opens the rest.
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
            written_credentials: settings.gate.transform.written_credentials(),
        })
    }

    /// Runs the stages on a message, and returns what the pipeline would do with it.
    pub fn preview(&self, envelope: Envelope, sink_check: SinkCheck) -> Preview {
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
            Err(refusal) => PreviewOutcome::Refused(Rejection::of_refusal(refusal)),
        };
        Preview {
            outcome,
            metadata,
            plain_body: Some(plain_body),
        }
    }

    /// Returns how often each configured field path has matched in the previews so far.
    pub(crate) fn readings(&self) -> Vec<MatchReport> {
        self.gate.readings()
    }

    /// Returns and resets the number of messages that were skipped because they lack a field that
    /// `where` reads.
    pub(crate) fn take_lacking_field_count(&self) -> u64 {
        self.gate.take_lacking_field_count()
    }

    /// Returns the fields of the previews so far that no column reads.
    pub(crate) fn fields_without_column(&self) -> FieldsWithoutColumn {
        self.gate.fields_without_column()
    }

    fn ask_sink(&self, record: &Record, check: SinkCheck) -> Result<Option<TableRows>, Refusal> {
        let sink = self.sink.chosen();
        match check {
            SinkCheck::Nothing => Ok(None),
            SinkCheck::Refusals => sink.refuses(record).map_or(Ok(None), Err),
            SinkCheck::DeclaredTypes => match (sink.refuses(record), sink.abilities().table) {
                (Some(refusal), _) => Err(refusal),
                (None, Some(table)) => table.rows(record),
                (None, None) => Ok(None),
            },
        }
    }
}

/// Does what the server does for a headers-only durable.
pub(super) fn omit_body(envelope: &mut Envelope) {
    let size = std::mem::take(&mut envelope.payload).len();
    let header = Bytes::from(size.to_string());
    envelope.headers.append("Nats-Msg-Size", header);
    envelope.body = Body::Omitted {
        original_size: size.try_into().ok(),
        malformed: false,
    };
}
