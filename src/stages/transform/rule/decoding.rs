//! The step `decode` of a transform rule: replaces the message's body by the decompressed or
//! decoded body, and turns a decoding error into a rejection.

use std::borrow::Cow;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Rejection;
use tracing::warn;

use super::{MessageDraft, RuleRun};
use crate::transform::changes;
use crate::transform::decode::{DebeziumEvent, DecodeError, PayloadDecoder, ReplicaEvents};
use crate::transform::edit::EditError;

impl RuleRun<'_> {
    /// Decodes the body of `draft` in place. Returns the number of Protobuf fields that were
    /// dropped because the schema lacks them. Returns `None` if the message must be skipped because
    /// it is a Debezium tombstone, which only repeats the delete before it.
    pub(super) fn decode(
        &mut self,
        draft: &mut MessageDraft<'_>,
    ) -> Result<Option<usize>, Box<Rejection>> {
        let Some(decoder) = &self.rule.decoder else {
            return Ok(Some(0));
        };
        // Protobuf would decode a delete's empty payload to zeros.
        if draft.record.is_delete() {
            self.trace
                .note("decode", decoder, "nothing: a delete has no payload");
            return Ok(Some(0));
        }
        // The step `payload` builds a new row, of which the sink could not keep or delete a part.
        let accepted = match self.rule.settings.payload {
            Some(_) => ReplicaEvents::default(),
            None => self.context.replica_events,
        };
        let event = decoder.event(&draft.record.payload, accepted);
        if let Some(event) = event.map_err(|error| self.decode_rejection(&error))? {
            let has_row = self.take_row(decoder, event, draft)?;
            return Ok(has_row.then_some(0));
        }
        let decoded = decoder.decode(&draft.record.payload);
        let decoded = decoded.map_err(|error| self.decode_rejection(&error))?;
        if decoded.body.len() > self.context.max_payload_bytes {
            return Err(self.edit_rejection("decode", EditError::TooLarge));
        }
        self.trace.note("decode", decoder, decoded.display());
        draft.replace_body(decoded.body.into());
        let Some(unknown) = decoded.unknown_fields else {
            return Ok(Some(0));
        };
        self.rule.unknown_fields_warning.call_once(|| {
            warn!(
                "{}.decode leaves out {unknown}; update the schema and send SIGHUP",
                self.rule.key
            );
        });
        Ok(Some(unknown.count))
    }

    /// Replaces the body by the row of a Debezium event. Returns `false` for a tombstone, which has
    /// no row.
    fn take_row(
        &mut self,
        decoder: &PayloadDecoder,
        event: DebeziumEvent,
        draft: &mut MessageDraft<'_>,
    ) -> Result<bool, Box<Rejection>> {
        let DebeziumEvent::Row {
            json,
            operation,
            change,
        } = event
        else {
            self.trace
                .note("decode", decoder, "a tombstone, which is skipped");
            return Ok(false);
        };
        if json.len() > self.context.max_payload_bytes {
            return Err(self.edit_rejection("decode", EditError::TooLarge));
        }
        if let Some(field) = change
            .unchanged_fields()
            .find(|field| self.needs_value_of(field))
        {
            return Err(self.decode_rejection(&DecodeError::unavailable(field)));
        }
        let row = str::from_utf8(&json).unwrap_or_default();
        self.trace
            .note("decode", decoder, format_args!("op {operation}: {row}"));
        draft.record = Cow::Owned(changes::with_operation(&draft.record, operation));
        draft.replace_body(json.into_boxed_slice().into());
        self.change = Some(Box::new(change));
        Ok(true)
    }

    /// Whether `where` or the rule would take this field's `null` for its value.
    fn needs_value_of(&self, field: &str) -> bool {
        let mut filter = self.context.filter.iter();
        self.rule.settings.needs_value_of(field)
            || filter.any(|filter| changes::depends_on_field(filter.condition(), field))
    }

    fn decode_rejection(&self, error: &DecodeError) -> Box<Rejection> {
        let reason = if matches!(error, DecodeError::TooLarge { .. }) {
            ReasonCode::PayloadTooLarge
        } else {
            ReasonCode::DecodeFailed
        };
        self.rejection("decode", reason, error).at(error.position())
    }
}
