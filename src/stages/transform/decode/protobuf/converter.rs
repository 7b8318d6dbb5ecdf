//! Converts a binary Protobuf message to JSON, using its descriptor.
//!
//! On the wire, a field can occur repeatedly and in any order, but JSON needs all its values
//! together. So each message is first scanned into an index of field *occurrences*, sorted by field
//! number, and then written. An [`OccurrenceRange`] is a part of that index: `message` has the
//! occurrences in one message, and `found` has the occurrences of one field.

use std::collections::BTreeMap;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::UnknownFields;
use super::index::{OccurrenceIndex, OccurrenceRange};
use super::scalar::{self, KeyScalar};
use super::well_known::WellKnown;
use super::wire::{WireValue, read_field};
use crate::transform::decode::Decoded;
use crate::transform::decode::error::{DecodeCause, DecodeFailure};
use crate::transform::decode::reader::ByteCursor;
use crate::transform::decode::writer::BoundedJsonWriter;

/// The fields of an entry of a map.
const KEY: u32 = 1;
const VALUE: u32 = 2;

/// The least JSON that an entry of a map gives: `"":0,`.
const MIN_ENTRY_BYTES: usize = 5;

pub(super) struct ProtobufConverter<'body> {
    body: ByteCursor<'body>,
    limit: usize,
    pub(super) index: OccurrenceIndex,
    pub(super) json: BoundedJsonWriter,
    unknown_fields: Option<UnknownFields>,
    /// The offset of the field that was read last, for an error.
    offset: usize,
    /// The innermost field that an error has passed through.
    failed_field: Option<String>,
}

impl<'body> ProtobufConverter<'body> {
    pub(super) fn new(body: &'body [u8], limit: usize) -> Self {
        Self {
            body: ByteCursor::new(body),
            limit,
            index: OccurrenceIndex::new(limit),
            json: BoundedJsonWriter::new(limit),
            unknown_fields: None,
            offset: 0,
            failed_field: None,
        }
    }

    pub(super) fn convert(
        mut self,
        descriptor: &MessageDescriptor,
    ) -> Result<Decoded, DecodeFailure> {
        match self.with_fields(descriptor, self.body, Self::write_message) {
            Ok(()) => Ok(Decoded {
                body: self.json.finish(),
                unknown_fields: self.unknown_fields,
            }),
            Err(cause) => Err(DecodeFailure {
                cause,
                offset: self.offset,
                field: self.failed_field,
            }),
        }
    }

    /// Indexes the encoded message in `fields`, calls `write` with its occurrences, and removes
    /// them from the index again.
    pub(super) fn with_fields(
        &mut self,
        descriptor: &MessageDescriptor,
        fields: ByteCursor<'body>,
        write: impl FnOnce(&mut Self, &MessageDescriptor, &OccurrenceRange) -> Result<(), DecodeCause>,
    ) -> Result<(), DecodeCause> {
        let first = self.index.open();
        self.scan(descriptor, fields)?;
        let message = self.index.sort(first);
        write(self, descriptor, &message)?;
        self.index.close(first);
        Ok(())
    }

    /// Writes an indexed message as an object, or in the special form of a well-known type.
    pub(super) fn write_message(
        &mut self,
        descriptor: &MessageDescriptor,
        message: &OccurrenceRange,
    ) -> Result<(), DecodeCause> {
        if let Some(well_known) = WellKnown::of(descriptor) {
            return well_known.write(self, descriptor, message);
        }
        self.json.open("{")?;
        self.write_members(descriptor, message)?;
        self.json.close("}")
    }

    /// Writes the fields and extensions of an indexed message, without the braces around them.
    pub(super) fn write_members(
        &mut self,
        descriptor: &MessageDescriptor,
        message: &OccurrenceRange,
    ) -> Result<(), DecodeCause> {
        let message_offset = self.offset;
        for field in descriptor.fields() {
            let found = self.occurrences(&field, message);
            if found.is_empty() && field.cardinality() == Cardinality::Required {
                self.offset = message_offset;
                return Err(self.note_failed_field(field.full_name(), DecodeCause::MissingField));
            }
            // A field without presence is omitted on the wire if it is zero, so its zero is
            // written.
            if !found.is_empty() || !field.supports_presence() {
                self.json.key(field.name())?;
                self.write_field(&field.kind(), field.cardinality(), found)
                    .map_err(|cause| self.note_failed_field(field.full_name(), cause))?;
            }
        }
        for extension in descriptor.extensions() {
            let found = self.index.field(message, extension.number());
            if !found.is_empty() {
                self.json.key(extension.json_name())?;
                self.write_field(&extension.kind(), extension.cardinality(), found)
                    .map_err(|cause| self.note_failed_field(extension.full_name(), cause))?;
            }
        }
        Ok(())
    }

    /// Returns the occurrences of a field. In a `oneof`, only the occurrences after the last
    /// occurrence of another member count.
    pub(super) fn occurrences(
        &self,
        field: &FieldDescriptor,
        message: &OccurrenceRange,
    ) -> OccurrenceRange {
        let mut found = self.index.field(message, field.number());
        if !found.is_empty()
            && let Some(oneof) = field.containing_oneof()
        {
            for other in oneof.fields().filter(|other| other != field) {
                let other = self.index.field(message, other.number());
                found = self.index.after(found, other);
            }
        }
        found
    }

    pub(super) fn write_field(
        &mut self,
        kind: &Kind,
        cardinality: Cardinality,
        found: OccurrenceRange,
    ) -> Result<(), DecodeCause> {
        if cardinality != Cardinality::Repeated {
            return self.write_single(kind, found);
        }
        match kind.as_message() {
            Some(entry) if entry.is_map_entry() => self.write_map(entry, found),
            _ => self.write_list(kind, found),
        }
    }

    /// Returns the value of a singular scalar field: its last occurrence, or zero if it is missing.
    pub(super) fn last_value(
        &mut self,
        kind: &Kind,
        mut found: OccurrenceRange,
    ) -> Result<WireValue<'body>, DecodeCause> {
        found
            .next_back()
            .map_or_else(|| Ok(scalar::zero(kind)), |last| self.value_at(last))
    }

    fn write_single(&mut self, kind: &Kind, found: OccurrenceRange) -> Result<(), DecodeCause> {
        let Kind::Message(descriptor) = kind else {
            let value = self.last_value(kind, found)?;
            return scalar::write(kind, value, &mut self.json);
        };
        // The occurrences of a message are merged.
        let first = self.index.open();
        for position in found {
            let fields = self.value_at(position)?.fields()?;
            self.scan(descriptor, fields)?;
        }
        let message = self.index.sort(first);
        self.write_message(descriptor, &message)?;
        self.index.close(first);
        Ok(())
    }

    fn write_list(&mut self, kind: &Kind, found: OccurrenceRange) -> Result<(), DecodeCause> {
        self.json.open("[")?;
        for position in found {
            let value = self.value_at(position)?;
            if let Kind::Message(descriptor) = kind {
                self.json.item()?;
                self.with_fields(descriptor, value.fields()?, Self::write_message)?;
            } else {
                scalar::write_items(kind, value, &mut self.json)?;
            }
        }
        self.json.close("]")
    }

    /// Writes the entries in the order of their keys. Of two with the same key the last one wins.
    fn write_map(
        &mut self,
        entry: &MessageDescriptor,
        found: OccurrenceRange,
    ) -> Result<(), DecodeCause> {
        let (Some(key), Some(value)) = (entry.get_field(KEY), entry.get_field(VALUE)) else {
            return Err(DecodeCause::WireType);
        };
        let key_kind = key.kind();
        let value_kind = value.kind();
        let mut entries = BTreeMap::new();
        for position in found {
            let fields = self.value_at(position)?.fields()?;
            entries.insert(key_of(&key_kind, fields)?, position);
            if entries.len() * MIN_ENTRY_BYTES > self.limit {
                return Err(DecodeCause::TooLarge);
            }
        }
        self.json.open("{")?;
        for (key, position) in entries {
            key.write_as_key(&mut self.json)?;
            let fields = self.value_at(position)?.fields()?;
            self.with_fields(entry, fields, |converter, _, message| {
                converter.write_single(&value_kind, converter.index.field(message, VALUE))
            })?;
        }
        self.json.close("}")
    }

    /// Adds the known fields to the index, and counts the others.
    fn scan(
        &mut self,
        descriptor: &MessageDescriptor,
        mut fields: ByteCursor<'body>,
    ) -> Result<(), DecodeCause> {
        let message_offset = self.offset;
        while !fields.is_empty() {
            self.offset = fields.offset();
            let (number, _) = read_field(&mut fields)?;
            if descriptor.get_field(number).is_some() || descriptor.get_extension(number).is_some()
            {
                self.index.push(number, self.offset)?;
            } else {
                let unknown = self.unknown_fields.get_or_insert_with(|| UnknownFields {
                    count: 0,
                    message: descriptor.full_name().to_owned(),
                    number,
                });
                unknown.count += 1;
            }
        }
        self.offset = message_offset;
        Ok(())
    }

    /// Reads the value of the occurrence at this position of the index.
    fn value_at(&mut self, position: usize) -> Result<WireValue<'body>, DecodeCause> {
        self.offset = self.index.offset(position).ok_or(DecodeCause::Truncated)?;
        let mut input = self.body;
        input.split(self.offset)?;
        read_field(&mut input).map(|(_, value)| value)
    }

    fn note_failed_field(&mut self, field: &str, cause: DecodeCause) -> DecodeCause {
        self.failed_field.get_or_insert_with(|| field.to_owned());
        cause
    }
}

/// Reads the key of an encoded map entry.
fn key_of<'body>(
    kind: &Kind,
    mut entry: ByteCursor<'body>,
) -> Result<KeyScalar<'body>, DecodeCause> {
    let mut key = scalar::zero(kind);
    while !entry.is_empty() {
        if let (KEY, value) = read_field(&mut entry)? {
            key = value;
        }
    }
    KeyScalar::read(kind, key)
}
