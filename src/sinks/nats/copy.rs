//! The message that the sink publishes for a message of the source.
//!
//! The copy has the body and the headers of the original, except for commands to the server (`Nats-*`, `Nmqtt-*`): those would act
//! on the other stream. docs/reference/formats.md lists the headers that jetsink adds.

use bytes::Bytes;
use jetsink_base::subject::{LONGEST_SUBJECT, SubjectPattern, is_service};
use jetsink_base::text::on_one_line;
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{
    COPY_ID, Envelope, Headers, ORIGIN_HEADERS, ORIGINAL_ID_HEADER, ORIGINAL_SUBJECT_HEADER,
    Origin, RENAMED_GATEWAY_HEADER, is_command,
};
use jetsink_message::record::{BrokerRecord, Record, Template};

/// How many nats sinks the message has passed.
const COPIES_HEADER: &str = "Jetsink-Copies";
/// A message that was copied more often goes round between streams that feed one another.
const MAX_COPIES: u32 = 10;

/// Makes the copies for one stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Copies<'a> {
    subject: &'a Template,
    stream: &'a str,
}

/// A message to publish.
pub struct Copy {
    pub subject: String,
    pub headers: Headers,
    pub body: Bytes,
}

impl<'a> Copies<'a> {
    pub(super) const fn new(subject: &'a Template, stream: &'a str) -> Self {
        Self { subject, stream }
    }

    /// # Errors
    /// No stream could ever store the copy, or the message loops between streams.
    pub(super) fn copy(self, record: &Record, content: BrokerRecord) -> Result<Copy, Refusal> {
        let subject = self.subject_of(record).map_err(Refusal::by_sink)?;
        let copies = copy_count(record);
        if copies >= MAX_COPIES {
            return Err(Refusal::by_sink(format!(
                "the header {COPIES_HEADER} says that nats sinks have copied the message {copies} \
                 times: check for a loop from stream {} back to stream {}",
                self.stream, record.source.stream
            )));
        }
        let message = content.message(record);
        Ok(Copy {
            subject,
            headers: headers(&message, copies + 1, Origin::of(&record.headers)),
            body: message.payload.clone(),
        })
    }

    /// The copy of an archived message. It always has the origin headers. A restore ends by itself,
    /// so the number of earlier copies is no obstacle.
    ///
    /// # Errors
    /// No stream could ever store the copy.
    pub(super) fn restored(self, record: &Record) -> Result<Copy, Refusal> {
        let first = Origin::of(&record.headers).unwrap_or_else(|| origin_of(record));
        let subject = self.subject_of(record).map_err(Refusal::by_sink)?;
        let mut headers = headers(record, copy_count(record).saturating_add(1), Some(first));
        keep_mqtt_fields(record, &subject, &mut headers);
        Ok(Copy {
            subject,
            headers,
            body: record.payload.clone(),
        })
    }

    fn subject_of(&self, record: &Record) -> Result<String, String> {
        let mut subject = String::new();
        let template = self.subject;
        template
            .fill(record, &mut subject)
            .map_err(|missing| format!("{missing}, which subject = \"{template}\" needs"))?;
        let fault = match SubjectPattern::parse(&subject) {
            Err(error) => error.to_string(),
            Ok(pattern) if !pattern.is_literal() => "it has a wildcard".into(),
            Ok(_) if subject.len() > LONGEST_SUBJECT => {
                format!("it is longer than {LONGEST_SUBJECT} bytes")
            }
            // A publisher could choose a command to the server by a value of the template.
            Ok(_) if is_service(&subject) => "messages on it are commands to the server".into(),
            Ok(_) => return Ok(subject),
        };
        Err(format!(
            "subject = \"{template}\" gives a subject that cannot be published to: {fault}"
        ))
    }
}

/// How many nats sinks have copied the message. The first copy is known by its message id.
fn copy_count(envelope: &Envelope) -> u32 {
    let text = |name| {
        envelope
            .headers
            .get(name)
            .and_then(|value| std::str::from_utf8(value).ok())
    };
    text(COPIES_HEADER).map_or_else(
        || {
            text("Nats-Msg-Id")
                .is_some_and(|id| id.starts_with(COPY_ID))
                .into()
        },
        |count| count.parse().unwrap_or(0),
    )
}

/// As few headers as possible, since each one makes the server slower (docs/internals/architecture.md#publishing). There is no
/// `Nats-Expected-Stream`: a stream that captures a `republish` would drop the copy. The PubAck names the stream.
fn headers(envelope: &Envelope, copies: u32, first: Option<Origin<'_>>) -> Headers {
    let mut headers = Headers::new();
    let durable = &envelope.source.consumer;
    // Servers up to 2.9 take the first place where this name occurs, even within a value.
    headers.append("Nats-Msg-Id", origin_of(envelope).copy_id(durable));
    if let Some(id) = envelope.message_id() {
        headers.append(ORIGINAL_ID_HEADER, id.to_owned());
    }
    if copies > 1 {
        headers.append(COPIES_HEADER, copies.to_string());
    }
    if let Some(first) = first {
        first
            .lines()
            .into_iter()
            .for_each(|(name, value)| headers.append(name, value));
    }
    let is_written = |name: &str| {
        name == COPIES_HEADER
            || name.eq_ignore_ascii_case(ORIGINAL_ID_HEADER)
            || ORIGIN_HEADERS.contains(&name)
    };
    for (name, value) in envelope.headers.iter() {
        if !is_command(name) && !is_written(name) {
            headers.append(name, value.clone());
        }
    }
    headers
}

/// Lets a restored copy have the MQTT fields of its original, unless it gets another subject.
fn keep_mqtt_fields(original: &Envelope, subject: &str, headers: &mut Headers) {
    let is_marked = headers.get(RENAMED_GATEWAY_HEADER).is_some();
    if subject != original.subject {
        if is_marked && headers.get(ORIGINAL_SUBJECT_HEADER).is_none() {
            headers.append(ORIGINAL_SUBJECT_HEADER, on_one_line(&original.subject));
        }
    } else if let Some(mqtt) = original.mqtt().filter(|_| !is_marked) {
        headers.append(RENAMED_GATEWAY_HEADER, mqtt.qos.number().to_string());
    }
}

fn origin_of(envelope: &Envelope) -> Origin<'_> {
    Origin {
        stream: &envelope.source.stream,
        sequence: envelope.stream_sequence,
        stored_at: envelope.stored_at,
    }
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_kit::conformance::message;

    use super::*;

    fn copy(template: &str, envelope: &Envelope) -> Result<Copy, String> {
        let template = Template::parse(template).unwrap();
        Copies::new(&template, "ARCHIVE")
            .copy(&Record::new(envelope.clone()), BrokerRecord::Payload)
            .map_err(|refusal| refusal.detail)
    }

    fn with(lines: &[(&'static str, &'static str)]) -> Envelope {
        let mut envelope = message(7);
        lines
            .iter()
            .for_each(|(name, value)| envelope.headers.append(*name, *value));
        envelope
    }

    #[test]
    fn a_copy_has_no_command_of_its_original_and_names_it() {
        let original = with(&[
            ("Nats-Rollup", "all"),
            ("Nmqtt-Pub", "1"),
            ("A", "b"),
            ("Nats-Msg-Id", "own"),
        ]);
        let first = copy("archive.{subject}", &original).unwrap();
        assert_eq!(first.subject, "archive.orders.1");
        let text = |name| {
            first
                .headers
                .get(name)
                .map(|value| std::str::from_utf8(value).unwrap())
        };
        assert_eq!(
            text("Nats-Msg-Id").unwrap(),
            format!("jetsink.copy.ORDERS.sink.7.{}", original.stored_at.0)
        );
        assert_eq!(
            [text("Nats-Rollup"), text("Nmqtt-Pub"), text("A")],
            [None, None, Some("b")]
        );
        assert_eq!(text("Nats-Expected-Stream"), None);
        let again = Envelope {
            headers: first.headers,
            stream_sequence: 1,
            ..message(1)
        };
        assert_eq!(again.message_id(), Some("own"));
        assert_eq!(
            Origin::of(&again.headers).map(|origin| (origin.stream, origin.sequence)),
            Some(("ORDERS", 7))
        );
        let second = copy("again.{subject}", &again).unwrap();
        assert_eq!(
            Origin::of(&second.headers),
            Origin::of(&again.headers),
            "the first place remains"
        );
    }

    #[test]
    fn no_publisher_chooses_a_command_to_the_server() {
        let evil = Envelope {
            payload: r#"{"to":"$JS.API.STREAM.DELETE.ORDERS"}"#.into(),
            ..message(1)
        };
        assert!(
            copy("{payload.to}", &evil)
                .err()
                .unwrap()
                .contains("commands to the server")
        );
        for to in ["a b", "a..b", "a.*", "", &"a".repeat(4000)] {
            let message = Envelope {
                payload: format!("{{\"to\":\"{to}\"}}").into(),
                ..message(1)
            };
            assert!(copy("{payload.to}", &message).is_err(), "{to}");
        }
    }

    #[test]
    fn a_message_that_goes_round_is_refused_in_the_end() {
        let mut envelope = message(1);
        for round in 0..MAX_COPIES {
            let copy =
                copy("orders.{subject}", &envelope).unwrap_or_else(|why| panic!("{round}: {why}"));
            envelope = Envelope {
                subject: copy.subject,
                headers: copy.headers,
                ..message(1)
            };
        }
        assert!(
            copy("orders.{subject}", &envelope)
                .err()
                .unwrap()
                .contains("back to stream ORDERS")
        );
    }
}
