//! Test cases: previews messages, and compares the results with the expected ones.
//!
//! These are the cases that a user writes for `jetsink test`, not tests of jetsink itself.

mod difference;
mod rows;

use std::collections::BTreeMap;

use jetsink_base::error::chain;
use jetsink_base::reason::ReasonCode;
use jetsink_config::Settings;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_stages::GateError;
use jetsink_stages::authenticity::Authenticity;
use jetsink_stages::explain::for_subject;
use serde::Serialize;
use serde_json::Value;

use self::difference::CaseDifference;
use super::finding::FindingReport;
use super::message::OperationMessage;
use super::preview::{Preview, PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use super::signing::{self, SignError, SigningKeySource};

/// One case: a message, and the expected result of the checks.
#[derive(Debug)]
pub struct TestCase {
    pub name: String,
    pub message: OperationMessage,
    /// The key that signs the message before the checks.
    pub sign: Option<SigningKeySource>,
    /// Whether the signature check is skipped when the cases run with `--without-keys`.
    pub assume_signed: bool,
    /// The expected outcome: `pass`, `skip`, the reason code of a rejection, or `warn` if a policy
    /// in mode `warn` reports the message.
    pub expect: String,
    /// The stage of the rejection, if the case names one.
    pub stage: Option<String>,
    pub metadata: BTreeMap<String, Value>,
    /// The body that the sink must get.
    pub stored_payload: Option<String>,
    /// Headers that the sink must get. An empty value expects that it does not get the header.
    pub stored_headers: BTreeMap<String, String>,
    /// The table that must get the message.
    pub table: Option<String>,
    /// The rows that the table must get, each with the columns to compare.
    pub rows: Option<Vec<ExpectedRow>>,
}

/// The value of each column that a case names.
pub type ExpectedRow = BTreeMap<String, toml::Value>;

/// The metadata fields that a test case can name.
pub const METADATA_FIELDS: [&str; 6] = [
    "message_id",
    "priority",
    "classification",
    "labels",
    "mission_metadata",
    "security_labels",
];

/// The result of one case.
#[derive(Serialize)]
pub struct CaseResult {
    pub name: String,
    /// Whether everything is as expected.
    pub passed: bool,
    /// Whether the signature was assumed to be valid.
    pub signature_assumed: bool,
    pub expected: String,
    /// The actual outcome; `None` if the checks could not run.
    pub found: Option<FindingReport>,
    /// The error that kept the checks from running.
    pub error: Option<String>,
    /// The metadata, stored payload, table or rows that differ from the expected ones.
    pub differences: Vec<CaseDifference>,
}

/// Why a case cannot be previewed.
#[derive(Debug, thiserror::Error)]
enum CaseError {
    #[error("the case cannot be signed")]
    Sign(#[from] SignError),
    #[error(
        "the signature check needs a key; set assume_signed = true in this case, or run without --without-keys"
    )]
    NeedsKey,
    #[error(transparent)]
    Gate(#[from] GateError),
}

/// Runs test cases through the stages of a configuration, without writing anything.
pub struct CaseEvaluator<'a> {
    settings: &'a Settings,
    /// `None` with `--without-keys`. Each case then opens only the rules for its own subject.
    previewer: Option<Previewer>,
}

impl<'a> CaseEvaluator<'a> {
    pub fn open(settings: &'a Settings, without_keys: bool) -> Result<Self, GateError> {
        let open = || Previewer::open(settings, PreviewStages::All, PreviewKeys::ExceptEncryption);
        Ok(Self {
            settings,
            previewer: (!without_keys).then(open).transpose()?,
        })
    }

    pub fn evaluate(&self, case: &TestCase) -> CaseResult {
        let signature_assumed = self.previewer.is_none() && case.assume_signed;
        let mut result = CaseResult {
            name: case.name.clone(),
            passed: false,
            signature_assumed,
            expected: match &case.stage {
                Some(stage) => format!("{} at stage {stage}", case.expect),
                None => case.expect.clone(),
            },
            found: None,
            error: None,
            differences: Vec::new(),
        };
        match self.preview(case, signature_assumed) {
            Ok((envelope, preview)) => {
                result.differences = difference::all(case, &envelope, &preview);
                result.passed = case.expects(&preview.outcome) && result.differences.is_empty();
                result.found = Some((&preview.outcome).into());
            }
            Err(error) => result.error = Some(chain(&error)),
        }
        result
    }

    /// Signs the message if the case asks for that, and runs the stages. Returns the message as it
    /// entered the stages, and their result.
    fn preview(
        &self,
        case: &TestCase,
        signature_assumed: bool,
    ) -> Result<(Envelope, Preview), CaseError> {
        let mut message = case.message.clone();
        if let Some(sign) = &case.sign
            && !signature_assumed
        {
            signing::sign_message(&mut message, &self.settings.gate, sign)?;
        }
        let consumer = &self.settings.consumer;
        let envelope = message.envelope(SourceNames::shared(&consumer.stream, &consumer.durable));
        let preview = match &self.previewer {
            Some(previewer) => previewer.preview(envelope.clone(), case.sink_check()),
            None => self
                .without_keys(&envelope.subject, signature_assumed)?
                .preview(envelope.clone(), case.sink_check()),
        };
        Ok((envelope, preview))
    }

    /// Opens the stages for one subject without reading a key. Fails if a signature must be
    /// verified.
    fn without_keys(&self, subject: &str, signature_assumed: bool) -> Result<Previewer, CaseError> {
        let stages = if signature_assumed {
            PreviewStages::WithoutAuthenticity
        } else if needs_keys(&for_subject(&self.settings.gate, subject).authenticity) {
            return Err(CaseError::NeedsKey);
        } else {
            PreviewStages::All
        };
        Ok(Previewer::for_subject(
            self.settings,
            subject,
            stages,
            PreviewKeys::SignaturesOnly,
        )?)
    }
}

impl TestCase {
    /// Chooses whether the preview includes the sink: only if the case expects rows, a table or a
    /// refusal.
    fn sink_check(&self) -> SinkCheck {
        let expects_refusal = self.expect == ReasonCode::SinkRefused.as_str();
        if self.rows.is_some() || self.table.is_some() || expects_refusal {
            SinkCheck::DeclaredTypes
        } else {
            SinkCheck::Nothing
        }
    }

    /// Whether the outcome, and the rejecting stage if the case names one, are as expected.
    fn expects(&self, outcome: &PreviewOutcome) -> bool {
        let (found, stage) = match outcome {
            PreviewOutcome::Stored(stored) if stored.warning.is_some() => ("warn", None),
            PreviewOutcome::Stored(_) => ("pass", None),
            PreviewOutcome::Skipped => ("skip", None),
            PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                (rejection.reason.as_str(), Some(rejection.stage.as_str()))
            }
        };
        self.expect == found && (self.stage.is_none() || self.stage.as_deref() == stage)
    }
}

/// Whether a rule asks for a signature.
fn needs_keys(authenticity: &Authenticity) -> bool {
    match authenticity {
        Authenticity::NotRequired => false,
        Authenticity::Required(settings) => {
            settings.rules.iter().any(|rule| rule.signature.is_some())
        }
    }
}
