//! Runs the checks on the cases.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::cases::{Case, FIELDS};
use super::rows;
use crate::base::error::chain;
use crate::base::json::{self, Members};
use crate::cli::explain::finding::FindingReport;
use crate::cli::output::on_one_line;
use crate::cli::signing;
use crate::config::Settings;
use crate::delivery::{Effect, Gate as _, Judgement, Verdict};
use crate::message::envelope::{Envelope, SourceNames};
use crate::stages::authenticity::Authenticity;
use crate::stages::encryption::EncryptionSettings;
use crate::stages::explain::for_subject;
use crate::stages::{Gate, GateError, GateSettings};

const STORED_PAYLOAD: &str = "stored_payload";

/// The checks of a configuration, with or without keys.
pub(super) struct Evaluator<'a> {
    settings: &'a Settings,
    /// The checks as the daemon runs them; `None` where no key is read.
    gate: Option<Gate>,
}

/// The result of one case.
#[derive(Serialize)]
pub(super) struct CaseResult {
    pub(super) name: String,
    /// Whether everything is as expected.
    pub(super) passed: bool,
    /// Whether the signature was assumed to be valid.
    pub(super) signature_assumed: bool,
    pub(super) expected: String,
    /// What the checks said; `None` where they could not run.
    pub(super) found: Option<FindingReport>,
    /// Why they could not run.
    pub(super) error: Option<String>,
    /// The metadata, stored payload, table or rows that differ from the expected ones.
    pub(super) differences: Vec<Difference>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn open(settings: &'a Settings, without_keys: bool) -> Result<Self, GateError> {
        let gate = if without_keys {
            None
        } else {
            Some(Gate::open(before_encryption(settings.gate.clone()))?)
        };
        Ok(Self { settings, gate })
    }

    pub(super) fn evaluate(&self, case: &Case) -> CaseResult {
        let signature_assumed = self.gate.is_none() && case.assume_signed;
        let mut message = case.message.clone();
        let signed = match &case.sign {
            Some(sign) if !signature_assumed => {
                signing::sign_message(&mut message, &self.settings.gate, sign)
            }
            Some(_) | None => Ok(()),
        };
        let consumer = &self.settings.consumer;
        let envelope = message.envelope(SourceNames::shared(&consumer.stream, &consumer.durable));
        let judged =
            signed.map_err(|error| format!("the case cannot be signed: {}", chain(&error)));
        let judged = judged.and_then(|()| match &self.gate {
            Some(gate) => Ok(gate.judge(&envelope)),
            None => self
                .without_keys(&envelope.subject, signature_assumed)
                .map(|gate| gate.judge(&envelope)),
        });
        let (mut found, error) = match judged {
            Ok(judgement) => (Some(judgement), None),
            Err(error) => (None, Some(error)),
        };
        let differences = found.as_mut().map(|found| {
            let mut differences = differences(&case.metadata, &envelope, found);
            differences.extend(payload_difference(case, &envelope, found));
            differences.extend(rows::differences(case, self.settings, &envelope, found));
            differences
        });
        let differences = differences.unwrap_or_default();
        let is_met = found.as_ref().is_some_and(|found| is_expected(case, found));
        CaseResult {
            name: case.name.clone(),
            passed: is_met && differences.is_empty(),
            signature_assumed,
            expected: match &case.stage {
                Some(stage) => format!("{} at stage {stage}", case.expect),
                None => case.expect.clone(),
            },
            found: found.map(|found| match found.effect {
                Effect::Skipped => FindingReport::skipped(),
                Effect::Unchanged | Effect::Changed(_) => (&found.verdict).into(),
            }),
            error,
            differences,
        }
    }

    /// The checks for one subject. Fails where they need a key.
    fn without_keys(&self, subject: &str, signature_assumed: bool) -> Result<Gate, String> {
        let mut settings = for_subject(&self.settings.gate, subject);
        settings.transform.forget_hash_key();
        let settings = if signature_assumed {
            GateSettings {
                authenticity: Authenticity::NotRequired,
                ..settings
            }
        } else if needs_keys(&settings.authenticity) {
            return Err(
                "it needs a key; with --without-keys only cases with assume_signed = true can be judged"
                    .into(),
            );
        } else {
            settings
        };
        Gate::open(before_encryption(settings)).map_err(|error| chain(&error))
    }
}

/// `stored_payload` is compared with the body that the envelope would have.
fn before_encryption(settings: GateSettings) -> GateSettings {
    GateSettings {
        encryption: EncryptionSettings::default(),
        ..settings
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

fn is_expected(case: &Case, judgement: &Judgement) -> bool {
    let (found, stage) = match &judgement.verdict {
        _ if judgement.effect == Effect::Skipped => ("skip", None),
        Verdict::Permitted => ("pass", None),
        Verdict::PermittedWithWarning(_) => ("warn", None),
        Verdict::Rejected(rejection) => (rejection.reason.as_str(), Some(rejection.stage.as_str())),
    };
    case.expect == found && (case.stage.is_none() || case.stage.as_deref() == stage)
}

/// One field that differs.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Difference {
    pub(super) field: String,
    pub(super) expected: Value,
    pub(super) found: Value,
}

/// What differs from the expected metadata. Fields that the case does not name are not compared. A blank text expects no value.
/// The case gives a document as a table or as JSON text.
fn differences(
    expected: &BTreeMap<String, Value>,
    envelope: &Envelope,
    judgement: &Judgement,
) -> Vec<Difference> {
    let metadata = &judgement.metadata;
    let parsed = |text: &Option<String>| {
        text.as_ref()
            .and_then(|text| serde_json::from_str(text).ok())
    };
    let found = |field: &str| match field {
        "message_id" => envelope.message_id().into(),
        "priority" => metadata.priority.clone().into(),
        "classification" => metadata.classification.clone().into(),
        "labels" => metadata.labels.clone().into(),
        "mission_metadata" => parsed(&metadata.mission_metadata).unwrap_or(Value::Null),
        _ => parsed(&metadata.security_labels).unwrap_or(Value::Null),
    };
    let compared = expected.iter().map(|(field, expected)| {
        let expected = match expected.as_str().map(str::trim) {
            Some("") => Value::Null,
            Some(text) if text.starts_with('{') => {
                serde_json::from_str(text).unwrap_or_else(|_| text.into())
            }
            Some(text) => text.into(),
            None => expected.clone(),
        };
        Difference {
            field: field.clone(),
            expected,
            found: found(field),
        }
    });
    compared
        .filter(|compared| compared.expected != compared.found)
        .collect()
}

/// How the body that the sink gets differs from `stored_payload`.
fn payload_difference(
    case: &Case,
    envelope: &Envelope,
    judgement: &Judgement,
) -> Option<Difference> {
    let expected = case.stored_payload.as_ref()?;
    let found = match (&judgement.verdict, &judgement.effect) {
        (Verdict::Rejected(_), _) | (_, Effect::Skipped) => return None,
        (_, Effect::Changed(content)) => content.payload.as_ref().unwrap_or(&envelope.payload),
        (_, Effect::Unchanged) => &envelope.payload,
    };
    let is_equal = match (json::strict(expected.as_bytes()), json::strict(found)) {
        (Some(expected), Some(found)) => normalized(expected) == normalized(found),
        (None, _) | (_, None) => expected.as_bytes() == found,
    };
    (!is_equal).then(|| Difference {
        field: STORED_PAYLOAD.to_owned(),
        expected: expected.as_str().into(),
        found: String::from_utf8_lossy(found).into(),
    })
}

/// Strict JSON without white space and with sorted keys. Numbers keep their spelling, since a
/// parser would round them.
fn normalized(text: &str) -> String {
    let members = Members::of(text).map(|member| match member.name() {
        Some(name) => format!("{}:{}", json::quoted(&name), normalized(member.value)),
        None => normalized(member.value),
    });
    let mut members: Vec<_> = members.collect();
    if text.starts_with('{') {
        members.sort();
        format!("{{{}}}", members.join(","))
    } else if text.starts_with('[') {
        format!("[{}]", members.join(","))
    } else {
        json::string(text).map_or_else(|| text.to_owned(), |content| json::quoted(&content))
    }
}

impl Difference {
    /// In words.
    pub(super) fn text(&self) -> String {
        if let (STORED_PAYLOAD, Value::String(expected), Value::String(found)) =
            (self.field.as_str(), &self.expected, &self.found)
        {
            return on_one_line(&format!(
                "{STORED_PAYLOAD}: expected {expected}, found {found}"
            ));
        }
        let is_metadata = FIELDS.contains(&self.field.as_str());
        let section = if is_metadata { "metadata." } else { "" };
        on_one_line(&format!(
            "{section}{}: expected {}, found {}",
            self.field, self.expected, self.found
        ))
    }
}
