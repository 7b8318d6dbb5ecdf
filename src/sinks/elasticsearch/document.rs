//! The document of a message, and its `_id`.

use std::borrow::Cow;

use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{Body, Identity};
use jetsink_message::expression::{Expression, Failure};
use jetsink_message::record::time_text::TimeText;
use jetsink_message::record::{HeaderFilter, Record, RecordContent, RecordEncoder};

use super::field::Field;
use super::{ElasticsearchSettings, mapping, mongo_id, time};

/// The field that data streams require.
pub(super) const TIME_FIELD: &str = "@timestamp";
/// A longer `_id` fails the whole bulk request.
const MAX_ID_BYTES: usize = 512;

/// Encodes documents, one line each.
pub(super) struct DocumentEncoder {
    records: RecordEncoder,
    time: TimeText,
}

impl DocumentEncoder {
    pub(super) fn new(settings: &ElasticsearchSettings) -> Self {
        let records = RecordEncoder::new(settings.record, settings.payload_mode)
            .with_header_filter(HeaderFilter::keeping(&settings.keep_headers));
        Self {
            records,
            time: TimeText::default(),
        }
    }

    /// Appends one line. After a refusal, a part of it may have been appended.
    pub(super) fn write(
        &mut self,
        settings: &ElasticsearchSettings,
        record: &Record,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let start = out.len();
        self.records.write_record(record, out)?;
        if out.get(start) != Some(&b'{') {
            return Err(Refusal::by_sink(
                "with record = \"payload\", the body must be a JSON object",
            ));
        }
        if settings.record == RecordContent::Full {
            out.truncate(out.len() - "}\n".len());
            self.write_added_fields(settings, record, out)?;
            out.extend_from_slice(b"}\n");
        }
        match settings.max_fields {
            Some(limit)
                if mapping::has_more_fields(out.get(start..).unwrap_or_default(), limit) =>
            {
                Err(Refusal::by_sink(format!(
                    "the document has more than {limit} fields (sink.elasticsearch.max_fields)"
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn write_added_fields(
        &mut self,
        settings: &ElasticsearchSettings,
        record: &Record,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let mut has_time = false;
        let mut objects = Objects::default();
        for (name, field) in &settings.fields {
            let value = match field.from.json(record) {
                Ok(Some(value)) if value != "null" => value,
                Ok(_) | Err(Failure::NotJson) => continue,
                Err(failure) => return Err(Refusal::by_sink(format!("field {name}: {failure}"))),
            };
            has_time |= name == TIME_FIELD;
            objects.write_name(name, out);
            write_value(name, field, &value, out)?;
        }
        objects.close_down_to(0, out);
        if !has_time {
            self.write_time(TIME_FIELD, record, out);
        }
        Ok(())
    }

    /// A delete is a document without values. The cluster forgets the version of a document that is
    /// really deleted within a minute, and an old message that is redelivered would bring it back.
    pub(super) fn write_tombstone(
        &mut self,
        content: RecordContent,
        record: &Record,
        out: &mut Vec<u8>,
    ) {
        out.extend_from_slice(b"{\"deleted\":true");
        if content == RecordContent::Full {
            write_name("stream", out);
            json::write_string(&record.source.stream, out);
            write_name("stream_sequence", out);
            json::write_number(record.stream_sequence, out);
            self.write_time("timestamp", record, out);
            self.write_time(TIME_FIELD, record, out);
        }
        out.extend_from_slice(b"}\n");
    }

    fn write_time(&mut self, name: &str, record: &Record, out: &mut Vec<u8>) {
        write_name(name, out);
        out.push(b'"');
        self.time.write_rfc3339(record.stored_at, out);
        out.push(b'"');
    }
}

/// The objects of dotted names that are open, the outermost first. An ingest pipeline does not find
/// `a.b` unless it is written as an object. The names come sorted, so each object opens once.
#[derive(Default)]
struct Objects<'a>(Vec<&'a str>);

impl<'a> Objects<'a> {
    fn write_name(&mut self, name: &'a str, out: &mut Vec<u8>) {
        let pairs = self.0.iter().zip(name.split('.'));
        let shared = pairs.take_while(|(open, part)| **open == *part).count();
        self.close_down_to(shared, out);
        out.push(b',');
        let mut parts = name.split('.').skip(shared).peekable();
        while let Some(part) = parts.next() {
            json::write_string(part, out);
            out.push(b':');
            if parts.peek().is_some() {
                out.push(b'{');
                self.0.push(part);
            }
        }
    }

    fn close_down_to(&mut self, depth: usize, out: &mut Vec<u8>) {
        out.extend(self.0.drain(depth..).map(|_| b'}'));
    }
}

fn write_value(name: &str, field: &Field, value: &str, out: &mut Vec<u8>) -> Result<(), Refusal> {
    if !field.is_time() {
        json::write_on_one_line(value, out);
        return Ok(());
    }
    let Some(time) = time::parse(value, field.unit, field.format.as_deref()) else {
        return Err(Refusal::by_sink(format!(
            "field {name}: the value is not a time in the years 1 to 9999; check unit and format"
        )));
    };
    json::write_string(&time.to_string(), out);
    Ok(())
}

fn write_name(name: &str, out: &mut Vec<u8>) {
    out.push(b',');
    json::write_string(name, out);
    out.push(b':');
}

pub(super) fn is_delete(
    settings: &ElasticsearchSettings,
    record: &Record,
) -> Result<bool, Refusal> {
    if settings.has_deletes(&record.source.stream) && record.is_delete() {
        return Ok(true);
    }
    if settings.id.is_some() && record.ends_key() {
        return Ok(true);
    }
    let Some(condition) = &settings.delete_when else {
        return Ok(false);
    };
    match condition.holds(record) {
        Ok(holds) => Ok(holds),
        // A tombstone, as Kafka's tools write them.
        Err(Failure::NotJson) if record.body == Body::Present && record.payload.is_empty() => {
            Ok(true)
        }
        Err(failure) => Err(Refusal::by_sink(format!(
            "delete_when: {}",
            failure.in_condition()
        ))),
    }
}

/// The `_id` of a message that has a document of its own: `ORDERS:42:1796078187322511484`.
pub(super) fn message_id(stream: &str, identity: Identity) -> String {
    format!("{stream}:{}:{}", identity.sequence, identity.stored_at.0)
}

/// Appends [`message_id`] as a JSON string, without allocating.
pub(super) fn write_message_id(record: &Record, out: &mut Vec<u8>) {
    json::write_string(&record.source.stream, out);
    // The closing quote comes after the numbers.
    out.pop();
    out.push(b':');
    json::write_number(record.stream_sequence, out);
    out.push(b':');
    if record.stored_at.0 < 0 {
        out.push(b'-');
    }
    json::write_number(record.stored_at.0.unsigned_abs(), out);
    out.push(b'"');
}

/// The reverse of [`message_id`]. `None`: the document is not that of a message of this stream.
pub(super) fn parse_message_id(id: &str, stream: &str) -> Option<Identity> {
    let numbers = id.strip_prefix(stream)?.strip_prefix(':')?;
    let (sequence, time) = numbers.split_once(':')?;
    Some(Identity {
        sequence: sequence.parse().ok()?,
        stored_at: Timestamp(time.parse().ok()?),
    })
}

/// The `_id` that the setting `id` gives.
pub(super) fn key_id(id: &Expression, record: &Record) -> Result<String, Refusal> {
    let text = short_text("id", id, record);
    if text.is_err() && record.ends_key() {
        return Err(Refusal::by_sink(
            "the message deletes a key, and has no payload for the id, so the document stays; take the id from the key, \
             as with id = \"kv_key\"",
        ));
    }
    text
}

/// The value that chooses the shard, if the setting `routing` is set.
pub(super) fn routing(
    settings: &ElasticsearchSettings,
    record: &Record,
) -> Result<Option<String>, Refusal> {
    let routing = settings.routing.as_ref();
    routing
        .map(|routing| short_text("routing", routing, record))
        .transpose()
}

fn short_text(key: &str, expression: &Expression, record: &Record) -> Result<String, Refusal> {
    let value = expression
        .json(record)
        .map_err(|failure| Refusal::by_sink(format!("{key}: {failure}")))?;
    let Some(value) = value.filter(|value| value != "null") else {
        return Err(Refusal::by_sink(format!(
            "the message has no value for {key}, {expression}"
        )));
    };
    let value = mongo_id::unwrapped(&value);
    if value.starts_with(['{', '[']) {
        return Err(Refusal::by_sink(format!("{key} is an object or an array")));
    }
    let text = json::string(value).map_or_else(|| value.to_owned(), Cow::into_owned);
    if text.is_empty() || text.len() > MAX_ID_BYTES {
        return Err(Refusal::by_sink(format!(
            "{key} has {} bytes, and must have 1 to {MAX_ID_BYTES}",
            text.len()
        )));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder::envelope;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_document_omits_the_credentials_that_are_not_kept() {
        let mut settings = ElasticsearchSettings::default();
        settings.keep_headers.push("token-count".to_owned());
        let names = ["Authorization", "Token-Count", "Tenant"].into_iter();
        let message = names.fold(envelope(1), |message, name| message.header(name, "1"));
        let mut line = Vec::new();
        DocumentEncoder::new(&settings)
            .write(&settings, &Record::new(message.build()), &mut line)
            .unwrap();
        let document: Value = serde_json::from_slice(&line).unwrap();
        let expected = json!({ "Tenant": "1", "Token-Count": "1" });
        assert_eq!(document["headers"], expected);
    }
}
