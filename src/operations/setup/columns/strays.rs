//! Keeps a few *strays* from spoiling a proposal. A stray is a body that is not a JSON object whose
//! fields can become columns, such as a test message `1`. One of them turns all fields of the sample
//! into a single column.

use jetsink_base::json;
use jetsink_message::record::Record;

use super::proposal::SampledField;

/// Strays are ignored if the sample has at least this many bodies for each of them.
const BODIES_PER_STRAY: usize = 100;

/// The strays of a sample.
#[derive(Default)]
pub(super) struct Strays {
    count: usize,
    objects: usize,
    first_sequence: Option<u64>,
    /// The fields of the sample without its strays. `None` while it has no stray.
    pub(super) fields_of_objects: Option<SampledField>,
}

impl Strays {
    /// Counts a body. `fields` are those of all earlier bodies. Empty bodies and `null` say nothing
    /// about the fields, so they do not count.
    pub(super) fn add(&mut self, record: &Record, fields: &SampledField) {
        let json = record.json_body().skipping_byte_order_mark().text();
        if record.payload.is_empty() || json == Some("null") {
            return;
        }
        if let Some(object) = json.filter(|json| has_usable_fields(json)) {
            self.objects += 1;
            if let Some(fields) = &mut self.fields_of_objects {
                fields.add(object, record.stored_at, 0);
            }
            return;
        }
        self.count += 1;
        // Messages are not sampled in order.
        let sequence = record.stream_sequence;
        self.first_sequence = Some(
            self.first_sequence
                .map_or(sequence, |first| first.min(sequence)),
        );
        self.fields_of_objects.get_or_insert_with(|| fields.clone());
    }

    /// Takes the strays out of `fields` if they are rare, and describes them in any case. The table
    /// of a key-value bucket must have all its keys, so it keeps them. Without objects, other
    /// bodies are no strays.
    pub(super) fn set_aside(
        &mut self,
        fields: &mut SampledField,
        is_bucket: bool,
    ) -> Option<String> {
        let first_sequence = self.first_sequence.filter(|_| self.objects > 0)?;
        let fields_of_objects = self.fields_of_objects.take()?;
        let (count, bodies) = (self.count, self.count + self.objects);
        if !is_bucket && count.saturating_mul(BODIES_PER_STRAY) <= bodies {
            *fields = fields_of_objects;
        }
        let verb = if count == 1 { "is" } else { "are" };
        Some(format!(
            "{count} of {bodies} payloads {verb} not a JSON object with usable field names, first at sequence \
             {first_sequence}"
        ))
    }
}

/// A field path cannot contain a control character, such as a line break.
fn has_usable_fields(json: &str) -> bool {
    json::fields(json).is_some_and(|fields| {
        !fields
            .iter()
            .any(|(name, _)| name.contains(char::is_control))
    })
}
