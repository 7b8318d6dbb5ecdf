//! `record = "raw"`: the string that a transform has computed is sent as text, without the quotes
//! of JSON.

use std::borrow::Cow;

use bytes::Bytes;
use jetsink_base::json;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Record;
use crate::envelope::{Envelope, Headers};

/// The headers that state the media type of the payload.
pub const MEDIA_TYPES: [&str; 2] = ["Content-Type", "ce-datacontenttype"];
pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// What a message for a broker contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BrokerRecord {
    /// The payload. The result of a transform is JSON.
    #[default]
    Payload,
    /// The payload, and the string of a transform without quotes.
    Raw,
}

impl Record {
    /// The payload without quotes and escapes, if a transform has computed a string. A publisher's
    /// own quotes stay.
    pub(crate) fn computed_text(&self) -> Option<Cow<'_, str>> {
        if !self.is_computed {
            return None;
        }
        json::string(self.json()?)
    }
}

impl BrokerRecord {
    /// The message to publish.
    pub fn message(self, record: &Record) -> Cow<'_, Envelope> {
        let text = match self {
            Self::Payload => None,
            Self::Raw => record.computed_text(),
        };
        let Some(text) = text else {
            return Cow::Borrowed(record.envelope());
        };
        let mut headers = Headers::new();
        for (name, value) in record.headers.iter() {
            let is_media_type = MEDIA_TYPES
                .iter()
                .any(|known| name.eq_ignore_ascii_case(known));
            // The transform has labelled its result as JSON.
            if is_media_type && value == "application/json" {
                headers.append(name, PLAIN_TEXT);
            } else {
                headers.append(name, value.clone());
            }
        }
        Cow::Owned(Envelope {
            headers,
            payload: Bytes::from(text.into_owned()),
            ..record.envelope().clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::builder::envelope;
    use crate::record::{Content, PayloadMode, RecordContent, RecordEncoder};

    fn published(payload: &'static [u8]) -> Record {
        Record::new(envelope(1).payload(payload).build())
    }

    fn computed(json: &'static str) -> Record {
        let mut headers = Headers::new();
        headers.append("content-type", "application/json");
        let mut record = published(b"{}");
        record.transform(&mut Content {
            headers: Some(headers),
            payload: Some(json.into()),
            is_computed: true,
            ..Content::default()
        });
        record
    }

    #[test]
    fn each_raw_line_ends_with_one_line_break() {
        let mut encoder = RecordEncoder::new(RecordContent::Raw, PayloadMode::default());
        let mut lines = Vec::new();
        for record in [
            published(b"a\r\n"),
            published(b""),
            published(b"b\n \xff"),
            published(b"\"c\""),
            computed(r#""d \"e\"\n""#),
            computed("[1]"),
        ] {
            encoder.write_record(&record, &mut lines).unwrap();
        }
        assert_eq!(lines, b"a\r\n\nb\n \xff\n\"c\"\nd \"e\"\n[1]\n");
    }

    #[test]
    fn a_broker_gets_a_computed_string_as_text_only_on_request() {
        let record = computed("\"ON\"");
        assert_eq!(BrokerRecord::Payload.message(&record).payload, "\"ON\"");
        let message = BrokerRecord::Raw.message(&record);
        assert_eq!(message.payload, "ON");
        assert_eq!(message.headers.get("content-type").unwrap(), PLAIN_TEXT);
    }
}
