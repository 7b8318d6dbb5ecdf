//! Parses the advisory that the server publishes when it will not deliver a message again.

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_message::envelope::SourceNames;
use serde::Deserialize;

use crate::advisories::names::advisory_subjects;

/// The longest advisory that jetsink reads. Most have a few hundred bytes, but a client can
/// terminate a message with a reason as long as a message, and the server repeats the reason.
const MAX_ADVISORY_BYTES: usize = 2 << 20;
/// jetsink begins the reason of its own terms with this text, to recognise their advisories.
const JETSINK_REASON_PREFIX: &str = "jetsink:";
/// The reason that the server gives when it deletes a message that is delivered and not settled.
const DELETED_REASON: &str = "Unacknowledged message was deleted";

/// An advisory: the server will not deliver a message again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Advisory {
    pub(super) kind: Kind,
    /// The sequence of the message.
    pub(super) stream_sequence: u64,
    /// How often it was delivered; 0 where this is not known.
    pub(super) deliveries: u64,
    /// When the advisory was stored. The time in its payload could be forged.
    pub(super) at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The message exceeded `max_deliver`.
    Exhausted,
    /// Another client terminated the message.
    Terminated {
        /// The reason that the client gave. It can have any content, so it goes into the dead
        /// letter and not into logs.
        reason: String,
    },
    /// A jetsink daemon terminated the message after its dead letter was confirmed.
    TerminatedByUs,
    /// The message was deleted from the stream after its delivery and before its settlement.
    Deleted,
    /// There is no advisory. A work queue still stores the message, although the durable has
    /// delivered it and waits for no settlement.
    Stuck,
}

/// Why jetsink ignores a message of the advisory stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParseError {
    /// Its subject belongs to another kind of advisory, or to another durable.
    #[error("it is an advisory of another kind, or about another durable")]
    Other,
    /// No server writes an advisory with this content.
    #[error("{0}")]
    Malformed(&'static str),
}

#[derive(Deserialize)]
struct AdvisoryJson {
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    stream: String,
    #[serde(default)]
    consumer: String,
    #[serde(default)]
    stream_seq: u64,
    #[serde(default)]
    deliveries: u64,
    #[serde(default)]
    reason: String,
}

/// The reason for a term by jetsink: `+TERM jetsink:<reason code>`.
pub(crate) fn term_reason(reason: ReasonCode) -> String {
    format!("{JETSINK_REASON_PREFIX}{reason}")
}

impl Advisory {
    /// Reads a message that was captured on `subject` and stored at `at`.
    pub(super) fn read(
        subject: &str,
        payload: &[u8],
        at: Timestamp,
        names: &SourceNames,
    ) -> Result<Self, ParseError> {
        let [exhausted, terminated] = advisory_subjects(&names.stream, &names.consumer);
        let expected_type = if subject == exhausted {
            "io.nats.jetstream.advisory.v1.max_deliver"
        } else if subject == terminated {
            "io.nats.jetstream.advisory.v1.terminated"
        } else {
            return Err(ParseError::Other);
        };
        if payload.len() > MAX_ADVISORY_BYTES {
            return Err(ParseError::Malformed("it is larger than any advisory"));
        }
        let json: AdvisoryJson = serde_json::from_slice(payload)
            .map_err(|_| ParseError::Malformed("it is not the JSON of an advisory"))?;
        if json.kind != expected_type {
            return Err(ParseError::Malformed("its type does not fit its subject"));
        }
        if json.stream != names.stream || json.consumer != names.consumer {
            return Err(ParseError::Malformed(
                "its stream and consumer do not fit its subject",
            ));
        }
        if json.stream_seq == 0 {
            return Err(ParseError::Malformed("it names no stream sequence"));
        }
        let is_by_jetsink = json
            .reason
            .strip_prefix(JETSINK_REASON_PREFIX)
            .is_some_and(|code| ReasonCode::ALL.iter().any(|known| known.as_str() == code));
        let kind = if subject == exhausted {
            Kind::Exhausted
        } else if is_by_jetsink {
            Kind::TerminatedByUs
        } else if json.reason == DELETED_REASON {
            Kind::Deleted
        } else {
            Kind::Terminated {
                reason: json.reason,
            }
        };
        Ok(Self {
            kind,
            stream_sequence: json.stream_seq,
            deliveries: json.deliveries,
            at,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    const EXHAUSTED: &str = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.C";
    const TERMINATED: &str = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C";

    fn read(subject: &str, payload: &str) -> Result<Advisory, ParseError> {
        let names = SourceNames::shared("S", "C");
        Advisory::read(subject, payload.as_bytes(), Timestamp(7), &names)
    }

    fn terminated(reason: &str) -> Kind {
        let payload = format!(
            r#"{{"type":"io.nats.jetstream.advisory.v1.terminated","id":"x","timestamp":"t","stream":"S","consumer":"C",
                "consumer_seq":3,"stream_seq":2,"deliveries":1,"reason":"{reason}"}}"#
        );
        read(TERMINATED, &payload).unwrap().kind
    }

    #[test]
    fn advisories_of_servers_are_read() {
        let advisory = read(
            EXHAUSTED,
            r#"{"type":"io.nats.jetstream.advisory.v1.max_deliver","id":"qpQBar5QWWgvq1hHwbdLqJ",
                "timestamp":"2026-11-30T22:37:18.187951344Z","stream":"S","consumer":"C","stream_seq":9,"deliveries":4}"#,
        );
        let expected_type = Advisory {
            kind: Kind::Exhausted,
            stream_sequence: 9,
            deliveries: 4,
            at: Timestamp(7),
        };
        assert_eq!(advisory, Ok(expected_type));
        assert_eq!(
            terminated(""),
            Kind::Terminated {
                reason: String::new()
            }
        );
        assert_eq!(
            terminated("bad order"),
            Kind::Terminated {
                reason: "bad order".into()
            }
        );
        assert_eq!(
            terminated("Unacknowledged message was deleted"),
            Kind::Deleted
        );
    }

    #[test]
    fn a_term_of_ours_is_known_by_its_mark() {
        for code in ReasonCode::ALL {
            assert_eq!(terminated(&term_reason(*code)), Kind::TerminatedByUs);
        }
        let foreign = [
            "jetsink:",
            "jetsink:nonsense",
            "payload_too_large",
            " jetsink:payload_too_large",
        ];
        for reason in foreign {
            assert_eq!(
                terminated(reason),
                Kind::Terminated {
                    reason: reason.into()
                }
            );
        }
    }

    #[test]
    fn bad_forgeries_are_malformed_and_other_kinds_are_foreign() {
        let right = r#"{"type":"io.nats.jetstream.advisory.v1.max_deliver","stream":"S","consumer":"C","stream_seq":1}"#;
        assert!(read(EXHAUSTED, right).is_ok());
        for payload in [
            "",
            "{",
            "[]",
            "null",
            "{}",
            &right.replace("max_deliver", "terminated"),
            &right.replace("\"S\"", "\"T\""),
            &right.replace("\"C\"", "\"D\""),
            &right.replace(":1}", ":0}"),
            &right.replace(":1}", ":-1}"),
            &right.replace(":1}", ":1e300}"),
            &right.replace(":1}", ":\"1\"}"),
        ] {
            assert!(
                matches!(read(EXHAUSTED, payload), Err(ParseError::Malformed(_))),
                "{payload}"
            );
        }
        assert!(matches!(
            read(TERMINATED, right),
            Err(ParseError::Malformed(_))
        ));
        for subject in [
            "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C",
            "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.D",
            "x",
        ] {
            assert_eq!(read(subject, right), Err(ParseError::Other));
        }
    }

    proptest! {
        #[test]
        fn reading_is_total(payload in any::<Vec<u8>>(), sequence in any::<i64>(), reason in any::<String>()) {
            let names = SourceNames::shared("S", "C");
            let _advisory = Advisory::read(EXHAUSTED, &payload, Timestamp(7), &names);
            let text = serde_json::json!({ "type": "io.nats.jetstream.advisory.v1.terminated", "stream": "S", "consumer": "C",
                "stream_seq": sequence, "reason": reason }).to_string();
            let _advisory = Advisory::read(TERMINATED, text.as_bytes(), Timestamp(7), &names);
        }
    }
}
