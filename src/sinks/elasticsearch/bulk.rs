//! The body of a bulk request: an action line and a document for each message.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use jetsink_base::json;
use jetsink_disposition::{Destination, Refusal};
use jetsink_message::envelope::Origin;
use jetsink_message::record::{BYTES_PER_RECORD, Record};

use super::document::{self, DocumentEncoder};
use super::settings::Deletes;
use super::{ElasticsearchSettings, index_name, mongo_id, payload_text};

/// Estimated size of an action line and of `@timestamp`.
const BYTES_PER_ACTION: usize = 160;

/// The encoded messages of one batch.
pub(super) struct Bulk {
    encoder: DocumentEncoder,
    /// The lines while messages are added. [`body_of`](Self::body_of) moves them to `body`.
    lines: Vec<u8>,
    body: Bytes,
    actions: Vec<Action>,
    indices: Vec<Index>,
    /// The number of each name in `indices`.
    numbers: HashMap<String, usize>,
    /// A buffer for the name of a message's index.
    name: String,
}

/// A message that goes into the request.
#[derive(Clone, Copy)]
pub(super) struct Unsent {
    pub(super) position: usize,
    /// This depends on the mapping of the index, which is not known while messages are added.
    pub(super) has_payload_text: bool,
}

struct Action {
    /// The number of its index.
    index: usize,
    start: usize,
    document: Range<usize>,
}

struct Index {
    name: String,
    positions: Vec<usize>,
}

impl Bulk {
    pub(super) fn new(settings: &ElasticsearchSettings, messages: &[&Record]) -> Self {
        let sizes = messages.iter().map(|record| record.weight());
        let overhead = messages.len() * (BYTES_PER_RECORD + BYTES_PER_ACTION);
        Self {
            encoder: DocumentEncoder::new(settings),
            lines: Vec::with_capacity(sizes.sum::<usize>() + overhead),
            body: Bytes::new(),
            actions: Vec::with_capacity(messages.len()),
            indices: Vec::new(),
            numbers: HashMap::new(),
            name: String::new(),
        }
    }

    /// Appends a message. A refused one leaves nothing behind, so its index is not created.
    pub(super) fn add(
        &mut self,
        settings: &ElasticsearchSettings,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        index_name::write(&settings.index, record, &mut self.name)?;
        let start = self.lines.len();
        let written = self.write_lines(settings, record);
        let document_start = written.inspect_err(|_| self.lines.truncate(start))?;
        let index = self.number_of_index();
        if let Some(index) = self.indices.get_mut(index) {
            index.positions.push(self.actions.len());
        }
        self.actions.push(Action {
            index,
            start,
            document: document_start..self.lines.len(),
        });
        Ok(if settings.index.is_fixed() {
            Destination::default()
        } else {
            Destination::named(&self.name)
        })
    }

    /// Returns where the document begins.
    fn write_lines(
        &mut self,
        settings: &ElasticsearchSettings,
        record: &Record,
    ) -> Result<usize, Refusal> {
        let id = settings.id.as_ref();
        let key = id.map(|id| document::key_id(id, record)).transpose()?;
        let delete = document::is_delete(settings, record)?.then_some(settings.deletes);
        let out = &mut self.lines;
        write_operation(key.as_deref(), delete, record, out);
        if let Some(routing) = document::routing(settings, record)? {
            out.extend_from_slice(b",\"routing\":");
            json::write_string(&routing, out);
        }
        out.extend_from_slice(b",\"_index\":");
        json::write_string(&self.name, out);
        out.extend_from_slice(b"}}\n");
        let document_start = out.len();
        match delete {
            None => self.encoder.write(settings, record, out)?,
            Some(Deletes::Mark) => self.encoder.write_tombstone(settings.record, record, out),
            Some(Deletes::Remove) => {}
        }
        if let Some(key) = &key {
            mongo_id::remove_if_key(key, out, document_start);
        }
        Ok(document_start)
    }

    fn number_of_index(&mut self) -> usize {
        if let Some(number) = self.numbers.get(&self.name) {
            return *number;
        }
        let number = self.indices.len();
        self.numbers.insert(self.name.clone(), number);
        self.indices.push(Index {
            name: self.name.clone(),
            positions: Vec::new(),
        });
        number
    }

    /// The name of each index, with the positions of its messages.
    pub(super) fn indices(&self) -> impl Iterator<Item = (&str, &[usize])> {
        self.indices
            .iter()
            .map(|index| (index.name.as_str(), index.positions.as_slice()))
    }

    /// The body for these messages, sorted by position. No message can be added after this.
    pub(super) fn body_of(&mut self, messages: &[Unsent]) -> Bytes {
        if !self.lines.is_empty() {
            self.body = std::mem::take(&mut self.lines).into();
        }
        let has_payload_text = messages.iter().any(|message| message.has_payload_text);
        if messages.len() == self.actions.len() && !has_payload_text {
            return self.body.clone();
        }
        let mut body = Vec::with_capacity(self.body.len() * (1 + usize::from(has_payload_text)));
        for message in messages {
            let action = self.actions.get(message.position);
            let line = action.and_then(|action| self.body.get(action.start..action.document.start));
            body.extend_from_slice(line.unwrap_or_default());
            let document = self.document_at(message.position);
            if message.has_payload_text {
                payload_text::write_document(document, &mut body);
            } else {
                body.extend_from_slice(document);
            }
        }
        body.into()
    }

    pub(super) fn index_at(&self, position: usize) -> &str {
        let action = self.actions.get(position);
        let index = action.and_then(|action| self.indices.get(action.index));
        index.map_or("", |index| &index.name)
    }

    pub(super) fn document_at(&self, position: usize) -> &[u8] {
        let action = self.actions.get(position);
        let lines: &[u8] = if self.lines.is_empty() {
            &self.body
        } else {
            &self.lines
        };
        let document = action.and_then(|action| lines.get(action.document.clone()));
        document.unwrap_or_default()
    }
}

/// Begins the action line. `key` is the value of the setting `id`.
fn write_operation(key: Option<&str>, delete: Option<Deletes>, record: &Record, out: &mut Vec<u8>) {
    let Some(key) = key else {
        out.extend_from_slice(b"{\"create\":{\"_id\":");
        return document::write_message_id(record, out);
    };
    if delete == Some(Deletes::Remove) {
        out.extend_from_slice(b"{\"delete\":{\"_id\":");
    } else {
        out.extend_from_slice(b"{\"index\":{\"_id\":");
    }
    json::write_string(key, out);
    // Of two messages with the same time, `external` would keep the first.
    out.extend_from_slice(b",\"version_type\":\"external_gte\",\"version\":");
    json::write_number(version(record), out);
}

/// The time, since sequences start again in a recreated stream. A redriven message is as old as its
/// original, and its headers cannot make it newer than it is.
fn version(record: &Record) -> u64 {
    let original = Origin::of_redriven(&record.headers, &record.source.stream);
    let time = original.map_or(record.stored_at, |original| {
        original.stored_at.min(record.stored_at)
    });
    time.0.try_into().unwrap_or(0)
}
