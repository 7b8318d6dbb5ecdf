//! The body of a bulk request: an action line and a document for each message.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;

use super::document::{self, DocumentEncoder};
use super::{ElasticsearchSettings, index_name};
use crate::base::json;
use crate::disposition::{Destination, Refusal};
use crate::message::envelope::Origin;
use crate::message::record::{BYTES_PER_RECORD, Record};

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
        write_action(settings, &self.name, record, &mut self.lines)?;
        let document_start = self.lines.len();
        if let Err(refusal) = self.encoder.write(settings, record, &mut self.lines) {
            self.lines.truncate(start);
            return Err(refusal);
        }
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

    /// The body for the messages at these sorted positions. No message can be added after this.
    pub(super) fn body_of(&mut self, positions: &[usize]) -> Bytes {
        if !self.lines.is_empty() {
            self.body = std::mem::take(&mut self.lines).into();
        }
        if positions.len() == self.actions.len() {
            return self.body.clone();
        }
        let parts: Vec<_> = positions
            .iter()
            .filter_map(|position| self.actions.get(*position))
            .filter_map(|action| self.body.get(action.start..action.document.end))
            .collect();
        parts.concat().into()
    }

    pub(super) fn index_at(&self, position: usize) -> &str {
        let action = self.actions.get(position);
        let index = action.and_then(|action| self.indices.get(action.index));
        index.map_or("", |index| &index.name)
    }

    /// A document of a request that was sent.
    pub(super) fn document_at(&self, position: usize) -> &[u8] {
        let action = self.actions.get(position);
        let document = action.and_then(|action| self.body.get(action.document.clone()));
        document.unwrap_or_default()
    }
}

/// Appends the action line, or nothing if the message is refused.
fn write_action(
    settings: &ElasticsearchSettings,
    index: &str,
    record: &Record,
    out: &mut Vec<u8>,
) -> Result<(), Refusal> {
    if let Some(id) = &settings.id {
        let id = document::key_id(id, record)?;
        out.extend_from_slice(b"{\"index\":{\"_id\":");
        json::write_string(&id, out);
        // Of two messages with the same time, `external` would keep the first.
        out.extend_from_slice(b",\"version_type\":\"external_gte\",\"version\":");
        json::write_number(version(record), out);
    } else {
        out.extend_from_slice(b"{\"create\":{\"_id\":");
        document::write_message_id(record, out);
    }
    out.extend_from_slice(b",\"_index\":");
    json::write_string(index, out);
    out.extend_from_slice(b"}}\n");
    Ok(())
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
