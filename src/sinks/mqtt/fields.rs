//! `topic_per_field`: splits a payload into its fields, and folds their results into one result for
//! each message.

use std::borrow::Cow;
use std::collections::HashMap;

use bytes::Bytes;
use jetsink_base::json::{self, Members};
use jetsink_base::reason::ReasonCode;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::Record;

const MAX_FIELDS: usize = 500;
/// The limit for all topics of a message together, since each repeats the prefix.
const MAX_TOTAL_TOPIC_BYTES: usize = 65_535;

pub(super) struct Field {
    pub(super) topic: String,
    pub(super) payload: Bytes,
}

/// The top-level fields in order, at least one. Refusals quote no name, since names are payload.
pub(super) fn split(record: &Record, prefix: &str) -> Result<Vec<Field>, Refusal> {
    let needs = |what: &str| Refusal::by_sink(format!("sink.mqtt.topic_per_field needs {what}"));
    if record.is_encrypted() {
        return Err(needs("a payload that is not encrypted"));
    }
    let Some(object) = record.json().filter(|text| text.starts_with('{')) else {
        return Err(needs("a payload that is a JSON object"));
    };
    let mut fields = Vec::new();
    let mut topic_bytes = 0;
    for member in Members::of(object) {
        if fields.len() == MAX_FIELDS {
            return Err(needs(&format!(
                "an object with at most {MAX_FIELDS} fields"
            )));
        }
        let name = member.name().unwrap_or_default();
        if name.is_empty() || name.contains('/') {
            return Err(needs("field names that are not empty and have no /"));
        }
        let topic = format!("{prefix}/{name}");
        topic_bytes += topic.len();
        if topic_bytes > MAX_TOTAL_TOPIC_BYTES {
            return Err(Refusal {
                reason: ReasonCode::NameTooLong,
                detail: format!(
                    "the topics of all fields together exceed {MAX_TOTAL_TOPIC_BYTES} bytes"
                ),
            });
        }
        let text = json::string(member.value).unwrap_or(Cow::Borrowed(member.value));
        let payload = Bytes::from(text.into_owned());
        fields.push(Field { topic, payload });
    }
    if fields.is_empty() {
        return Err(needs("an object with at least one field"));
    }
    Ok(fields)
}

/// The split messages of a call that have no result yet, by their position.
#[derive(Default)]
pub(super) struct FieldResults {
    pending: HashMap<usize, Pending>,
}

struct Pending {
    fields_left: usize,
    result: Result<(), Fault>,
}

impl FieldResults {
    pub(super) fn begin(&mut self, position: usize, fields: usize) {
        let pending = Pending {
            fields_left: fields,
            result: Ok(()),
        };
        self.pending.insert(position, pending);
    }

    /// Notes the result of a field, and returns the result of its message once that is decided.
    ///
    /// A retryable fault decides at once. A refusal or a deferral waits for all other fields, so
    /// that it hides neither their faults nor the fault of the call.
    pub(super) fn note(
        &mut self,
        position: usize,
        result: Result<(), Fault>,
    ) -> Option<Result<(), Fault>> {
        let pending = self.pending.get_mut(&position)?;
        pending.fields_left -= 1;
        match result {
            Ok(()) => {}
            Err(Fault::Refused(_)) if pending.result == Err(Fault::Deferred) => {}
            Err(Fault::Refused(_) | Fault::Deferred) => pending.result = result,
            Err(_) => {
                pending.result = result;
                pending.fields_left = 0;
            }
        }
        if pending.fields_left > 0 {
            return None;
        }
        self.pending.remove(&position).map(|done| done.result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is reported for a message of three fields after these results.
    fn reported(of_fields: &[&Result<(), Fault>]) -> Vec<Result<(), Fault>> {
        let mut results = FieldResults::default();
        results.begin(7, 3);
        of_fields
            .iter()
            .filter_map(|&result| results.note(7, result.clone()))
            .collect()
    }

    #[test]
    fn a_message_is_stored_or_refused_only_after_its_last_field() {
        let stored = Ok(());
        let refused = Err(Fault::Refused(Refusal::by_sink("too large")));
        assert!(reported(&[&stored, &stored]).is_empty());
        assert!(reported(&[&refused, &Err(Fault::Deferred)]).is_empty());
        assert_eq!(reported(&[&stored, &stored, &stored]), [Ok(())]);
        assert_eq!(reported(&[&stored, &refused, &stored]), [refused]);
    }

    #[test]
    fn a_retryable_fault_is_reported_once_and_never_hidden() {
        let refused = Err(Fault::Refused(Refusal::by_sink("too large")));
        for fault in [
            Fault::transient("lost"),
            Fault::throttled("busy"),
            Fault::Deferred,
        ] {
            let failed = Err(fault);
            let expected = [failed.clone()];
            assert_eq!(reported(&[&failed, &refused, &Ok(())]), expected);
            assert_eq!(reported(&[&refused, &failed, &failed]), expected);
        }
        let busy = Err(Fault::throttled("busy"));
        assert_eq!(reported(&[&Err(Fault::Deferred), &busy]), [busy]);
    }
}
