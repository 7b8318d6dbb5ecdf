//! Compares what a pipeline would store for a message with what a case of `jetsink test` expects.

use std::collections::BTreeMap;

use jetsink_base::json::{self, Members};
use jetsink_base::text::on_one_line;
use jetsink_message::envelope::{Envelope, Metadata};
use serde::Serialize;
use serde_json::Value;

use super::{METADATA_FIELDS, TestCase, rows};
use crate::preview::{Preview, PreviewOutcome};

const STORED_PAYLOAD: &str = "stored_payload";

/// One field that differs.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct CaseDifference {
    pub(crate) field: String,
    pub(crate) expected: Value,
    pub(crate) found: Value,
}

/// Returns the differences in metadata, body, headers and rows. The caller checks whether the
/// message passes or is rejected as expected.
pub(super) fn all(case: &TestCase, envelope: &Envelope, preview: &Preview) -> Vec<CaseDifference> {
    let mut differences = of_metadata(&case.metadata, envelope, &preview.metadata);
    differences.extend(of_payload(case, preview));
    if let PreviewOutcome::Stored(stored) = &preview.outcome {
        differences.extend(of_headers(case, &stored.record));
        differences.extend(rows::compare(
            case,
            &stored.rows.clone().unwrap_or_default(),
        ));
    }
    differences
}

/// Compares the metadata fields that the case names. A blank string expects that the field is
/// absent. An expected JSON object can be written as a TOML table or as a string of JSON.
fn of_metadata(
    expected: &BTreeMap<String, Value>,
    envelope: &Envelope,
    metadata: &Metadata,
) -> Vec<CaseDifference> {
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
        CaseDifference {
            field: field.clone(),
            expected,
            found: found(field),
        }
    });
    compared
        .filter(|compared| compared.expected != compared.found)
        .collect()
}

/// Compares the body that the sink would get with `stored_payload`. If both are JSON, white space
/// and the order of keys are ignored.
fn of_payload(case: &TestCase, preview: &Preview) -> Option<CaseDifference> {
    let expected = case.stored_payload.as_ref()?;
    let found = preview.plain_body.as_ref()?;
    let is_equal = match (json::strict(expected.as_bytes()), json::strict(found)) {
        (Some(expected), Some(found)) => normalized(expected) == normalized(found),
        (None, _) | (_, None) => expected.as_bytes() == found,
    };
    (!is_equal).then(|| CaseDifference {
        field: STORED_PAYLOAD.to_owned(),
        expected: expected.as_str().into(),
        found: String::from_utf8_lossy(found).into(),
    })
}

/// Compares the headers that the sink would get with `stored_headers`.
fn of_headers(case: &TestCase, stored: &Envelope) -> impl Iterator<Item = CaseDifference> {
    case.stored_headers.iter().filter_map(|(name, expected)| {
        let values = stored.headers.all_ignoring_case(name);
        let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value)).collect();
        let found = values.join(", ");
        (found != *expected).then(|| CaseDifference {
            field: format!("stored_headers.{name}"),
            expected: expected.as_str().into(),
            found: found.into(),
        })
    })
}

/// Rewrites valid JSON without white space and with sorted keys. Numbers keep their spelling, since
/// a parser would round them.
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

impl CaseDifference {
    /// Describes the difference in one line for the user.
    pub fn text(&self) -> String {
        if let (STORED_PAYLOAD, Value::String(expected), Value::String(found)) =
            (self.field.as_str(), &self.expected, &self.found)
        {
            return on_one_line(&format!(
                "{STORED_PAYLOAD}: expected {expected}, found {found}"
            ));
        }
        let is_metadata = METADATA_FIELDS.contains(&self.field.as_str());
        let section = if is_metadata { "metadata." } else { "" };
        on_one_line(&format!(
            "{section}{}: expected {}, found {}",
            self.field, self.expected, self.found
        ))
    }
}
