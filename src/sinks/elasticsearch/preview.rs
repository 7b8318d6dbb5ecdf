//! The bulk action and the document for one message. Nothing is sent.

use std::collections::BTreeMap;

use jetsink_disposition::Refusal;
use jetsink_message::record::{Record, RecordContent};
use jetsink_sinks_contract::SinkInput;
use serde::Deserialize;

use super::bulk::{Bulk, Unsent};
use super::{ElasticsearchSettings, payload_text};

/// What an action line says about its document.
#[derive(Deserialize)]
struct Target {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id")]
    id: String,
    routing: Option<String>,
}

pub(super) fn input(
    settings: &ElasticsearchSettings,
    record: &Record,
) -> Result<SinkInput, Refusal> {
    let mut bulk = Bulk::new(settings, &[]);
    bulk.add(settings, record)?;
    let body = bulk.body_of(&[Unsent {
        position: 0,
        has_payload_text: false,
    }]);
    let document = bulk.document_at(0);
    let line = body.strip_suffix(document).unwrap_or_default();
    let actions: BTreeMap<String, Target> = serde_json::from_slice(line).unwrap_or_default();
    let mut input = SinkInput::default();
    for (action, target) in actions {
        input.add("action", action);
        input.add("index", target.index);
        input.add("id", target.id);
        if let Some(routing) = target.routing {
            input.add("routing", routing);
        }
    }
    if !document.is_empty() {
        input.add("document", document);
        if settings.record == RecordContent::Full {
            let field = payload_text::FIELD;
            input.add_note(&format!(
                "jetsink adds the field {field} if the mapping of the index has it"
            ));
        }
    }
    Ok(input)
}
