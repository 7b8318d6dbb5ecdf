//! The quality of service and the topic of a message from the server's MQTT gateway, and how the gateway turns a topic
//! into a subject.
//!
//! The gateway turns a PUBLISH into a NATS message with the header `Nmqtt-Pub`, whose value begins with the quality of
//! service; it does not store the topic. The topic is read back from the subject, by the gateway's own rules (nats-server
//! 2.15.1, measured):
//!
//! | topic | subject |
//! |---|---|
//! | `/` between two levels | `.` |
//! | a level without a character | `/` |
//! | `.` within a level | `//` |
//!
//! Every other character stays. No two topics have the same subject, but not every subject has a topic.
//!
//! The messages that the gateway stores for itself (`$MQTT.…`) follow other rules. Their subjects are not topics.

use std::fmt;

use bytes::Bytes;

use super::{Envelope, ORIGINAL_SUBJECT_HEADER, Origin};

/// The header that the gateway adds, in the gateway's spelling; names of NATS headers are compared with their case.
const GATEWAY_HEADER: &str = "Nmqtt-Pub";
/// The gateway's header in a copy that a redrive or a restore has published.
pub const RENAMED_GATEWAY_HEADER: &str = "Jetsink-Original-nmqtt-pub";
/// Where the gateway keeps its own messages: `$MQTT.msgs.sens.a` is not the topic `$MQTT/msgs/sens/a`.
const GATEWAY_SUBJECTS: &str = "$MQTT.";
/// Bytes of a topic: its length on the wire has two bytes (MQTT 3.1.1, section 1.5.3).
const MAX_TOPIC_BYTES: usize = 65_535;

/// The quality of service and the topic of a message that came through the server's MQTT gateway.
///
/// Do not trust them: a NATS publisher can write the gateway's header too.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Mqtt<'a> {
    /// The quality of service that its publisher asked for.
    pub qos: Qos,
    subject: &'a str,
}

/// The quality of service of MQTT. It is about the way from the publisher to the gateway, not about the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(clippy::enum_variant_names, reason = "the names are those of MQTT")]
pub enum Qos {
    /// 0: sent once, not confirmed.
    AtMostOnce,
    /// 1: confirmed by PUBACK, sent again until then.
    AtLeastOnce,
    /// 2: confirmed in two steps, so that sending it again changes nothing.
    ExactlyOnce,
}

impl Envelope {
    /// The quality of service and the topic of a message that came through the gateway. A redriven or restored copy has
    /// them too, if it has the subject of its original.
    ///
    /// `None` for every other message. The gateway writes one header line whose value is the digit of the quality of
    /// service (0 to 2), followed by nothing or by one hexadecimal digit of flags; a header that is anything else, or that
    /// is there twice, was not written by the gateway.
    #[must_use]
    pub fn mqtt(&self) -> Option<Mqtt<'_>> {
        self.mqtt_from_gateway().or_else(|| {
            self.mqtt_in_header(RENAMED_GATEWAY_HEADER)
                .filter(|_| self.has_original_subject())
        })
    }

    /// As [`Self::mqtt`], but `None` for a copy.
    pub fn mqtt_from_gateway(&self) -> Option<Mqtt<'_>> {
        self.mqtt_in_header(GATEWAY_HEADER)
    }

    fn mqtt_in_header(&self, header: &str) -> Option<Mqtt<'_>> {
        let mut lines = self.headers.iter().filter(|(name, _)| *name == header);
        let (Some((_, value)), None) = (lines.next(), lines.next()) else {
            return None;
        };
        Some(Mqtt {
            qos: Qos::of_header(value)?,
            subject: &self.subject,
        })
    }

    /// The nats sink passes headers on, but chooses a subject without saying so.
    fn has_original_subject(&self) -> bool {
        let original = self.headers.get(ORIGINAL_SUBJECT_HEADER);
        original.is_none_or(|subject| subject == self.subject.as_bytes())
            && !Origin::is_copy_of_sink(&self.headers)
    }
}

impl Mqtt<'_> {
    /// The topic to which the message was published. `None` when no topic has this subject, or when the gateway
    /// stored the message for itself (`$MQTT.…`).
    #[must_use]
    pub fn topic(&self) -> Option<String> {
        if self.subject.starts_with(GATEWAY_SUBJECTS) {
            None
        } else {
            subject_to_topic(self.subject)
        }
    }
}

impl Qos {
    /// 0, 1 or 2.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::AtMostOnce => 0,
            Self::AtLeastOnce => 1,
            Self::ExactlyOnce => 2,
        }
    }

    /// The quality of service with this number.
    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::AtMostOnce),
            1 => Some(Self::AtLeastOnce),
            2 => Some(Self::ExactlyOnce),
            _ => None,
        }
    }

    fn of_header(value: &Bytes) -> Option<Self> {
        let (digit, flags) = value.split_first()?;
        let known_flags = match flags {
            [] => true,
            [flag] => flag.is_ascii_hexdigit(),
            _ => false,
        };
        known_flags
            .then_some(digit.wrapping_sub(b'0'))
            .and_then(Self::from_number)
    }
}

/// The topic whose subject this is; `None` when there is none, as for `nats.a/b`.
#[must_use]
pub fn subject_to_topic(subject: &str) -> Option<String> {
    let levels = subject.split('.').map(|token| match token {
        "" => None,
        "/" => Some(String::new()),
        _ => Some(token.replace("//", ".")).filter(|level| !level.contains('/')),
    });
    Some(levels.collect::<Option<Vec<_>>>()?.join("/")).filter(|topic| is_topic(topic))
}

/// The subject on which the gateway publishes the messages of this topic.
pub fn topic_to_subject(topic: &str) -> String {
    let tokens = topic.split('/').map(|level| match level {
        "" => "/".to_owned(),
        _ => level.replace('.', "//"),
    });
    tokens.collect::<Vec<_>>().join(".")
}

/// Whether the gateway takes this topic in a PUBLISH. MQTT allows wildcards only in topic filters.
fn is_topic(topic: &str) -> bool {
    let forbidden = ['+', '#', ' ', '\t', '\n', '\r', '\u{c}', '\u{7f}', '\0'];
    !topic.is_empty() && topic.len() <= MAX_TOPIC_BYTES && !topic.contains(forbidden)
}

/// Does not show the subject, since the publisher chose it.
impl fmt::Debug for Mqtt<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Mqtt")
            .field("qos", &self.qos)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::envelope::{Body, Headers, SharedMetadata, SourceNames};

    /// Topics and their subjects, as nats-server 2.15.1 makes them.
    const PAIRS: [(&str, &str); 16] = [
        ("x", "x"),
        ("sens/a/b", "sens.a.b"),
        ("x//y", "x./.y"),
        ("/x", "/.x"),
        ("x/", "x./"),
        ("/", "/./"),
        ("//", "/././"),
        ("x.y", "x//y"),
        ("x/.", "x.//"),
        (".", "//"),
        ("./x", "//.x"),
        ("a/b/c.d.e//f", "a.b.c//d//e./.f"),
        ("x/>", "x.>"),
        ("x/*/y", "x.*.y"),
        ("größe/7", "größe.7"),
        ("$a/..", "$a.////"),
    ];

    /// The subject that the gateway publishes a topic to.
    fn topic_to_subject(topic: &str) -> String {
        let token = |level: &str| {
            if level.is_empty() {
                "/".to_owned()
            } else {
                level.replace('.', "//")
            }
        };
        topic.split('/').map(token).collect::<Vec<_>>().join(".")
    }

    fn envelope(subject: &str, lines: &[(&str, &'static str)]) -> Envelope {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(*name, *value);
        }
        Envelope {
            subject: subject.into(),
            headers,
            payload: Bytes::new(),
            body: Body::Present,
            source: SourceNames::shared("S", "c"),
            stream_sequence: 1,
            consumer_sequence: 1,
            delivery_count: 1,
            stored_at: Timestamp(0),
            pending: 0,
            metadata: SharedMetadata::NONE,
        }
    }

    #[test]
    fn topics_and_subjects_are_pairs() {
        for (topic, subject) in PAIRS {
            assert_eq!(topic_to_subject(topic), subject);
            assert_eq!(
                subject_to_topic(subject).as_deref(),
                Some(topic),
                "{subject}"
            );
        }
    }

    #[test]
    fn invalid_topics_are_recognized() {
        let long = "x".repeat(MAX_TOPIC_BYTES + 1);
        for topic in ["", "x/+", "#", "a b", "a\tb", "a\u{7f}", "a\0", &long] {
            assert!(!is_topic(topic));
        }
    }

    #[test]
    fn a_subject_that_no_topic_has_cannot_be_decoded() {
        for subject in [
            "", "/", "nats.a/b", "a/", "/a", "a.///", "a..b", ".a", "a.", "a.+", "a.#", "a b",
            "a.\0",
        ] {
            assert_eq!(subject_to_topic(subject), None, "{subject:?}");
        }
        assert_eq!(
            envelope("nats.a/b", &[("Nmqtt-Pub", "1")])
                .mqtt()
                .unwrap()
                .topic(),
            None
        );
    }

    #[test]
    fn the_header_of_the_gateway_gives_the_quality_of_service() {
        for (value, qos) in [
            ("0", Some(Qos::AtMostOnce)),
            ("1", Some(Qos::AtLeastOnce)),
            ("2", Some(Qos::ExactlyOnce)),
            ("24", Some(Qos::ExactlyOnce)),
            ("1b", Some(Qos::AtLeastOnce)),
            ("3", None),
            ("/", None),
            ("", None),
            (" 1", None),
            ("1x", None),
            ("100", None),
            ("one", None),
        ] {
            let message = envelope("sens.a", &[("X", "2"), ("Nmqtt-Pub", value)]);
            assert_eq!(message.mqtt().map(|mqtt| mqtt.qos), qos, "{value:?}");
        }
        let message = envelope("sens.CANARY", &[("Nmqtt-Pub", "1")]);
        assert_eq!(
            message.mqtt().unwrap().topic().as_deref(),
            Some("sens/CANARY")
        );
        assert!(!format!("{:?}", message.mqtt()).contains("CANARY"));
        let message = envelope("$MQTT.msgs.sens.a", &[("Nmqtt-Pub", "1")]);
        assert_eq!(
            message.mqtt().unwrap().topic(),
            None,
            "the gateway stored this message for itself"
        );
        assert!(Qos::ExactlyOnce > Qos::AtLeastOnce && Qos::AtLeastOnce > Qos::AtMostOnce);
    }

    #[test]
    fn message_of_a_nats_client_has_no_mqtt_facts() {
        assert_eq!(envelope("sens.a", &[]).mqtt(), None);
        for name in ["nmqtt-pub", "NMQTT-PUB", "Nmqtt-Pub "] {
            assert_eq!(envelope("sens.a", &[(name, "1")]).mqtt(), None, "{name}");
        }
        assert_eq!(
            envelope("sens.a", &[("Nmqtt-Pub", "1"), ("Nmqtt-Pub", "1")]).mqtt(),
            None
        );
    }

    proptest! {
        #[test]
        fn every_topic_comes_back(topic in "[a-c./*>$é]{1,12}") {
            let subject = topic_to_subject(&topic);
            prop_assert!(!subject.split('.').any(str::is_empty), "{}", subject);
            prop_assert_eq!(subject_to_topic(&subject), Some(topic));
        }

        #[test]
        fn any_text_either_comes_back_or_is_refused(topic in any::<String>()) {
            let expected = is_topic(&topic).then(|| topic.clone());
            prop_assert_eq!(subject_to_topic(&topic_to_subject(&topic)), expected);
        }

        #[test]
        fn a_decoded_subject_is_the_very_subject_of_its_topic(subject in "[ab./+]{0,10}|.*") {
            if let Some(topic) = subject_to_topic(&subject) {
                prop_assert_eq!(topic_to_subject(&topic), subject);
            }
        }

        #[test]
        fn the_header_is_read_without_fail(value in any::<Vec<u8>>()) {
            let value = Bytes::from(value);
            if let Some(qos) = Qos::of_header(&value) {
                prop_assert_eq!(value.first().copied(), Some(b'0' + qos.number()));
            }
        }
    }

    #[test]
    fn a_copy_keeps_topic_and_quality_only_with_the_subject_of_its_original() {
        let renamed = (RENAMED_GATEWAY_HEADER, "1");
        let id = |id| ("Nats-Msg-Id", id);
        for (header, is_kept) in [
            (id("jetsink.redrive.A.1.2.1.f"), true),
            (id("jetsink.copy.A.restore-1.1.2"), true),
            (id("jetsink.copy.A.mirror.1.2"), false),
            ((ORIGINAL_SUBJECT_HEADER, "sens.a"), true),
            ((ORIGINAL_SUBJECT_HEADER, "other.a"), false),
        ] {
            let copy = envelope("sens.a", &[renamed, header]);
            let facts = copy.mqtt().map(|mqtt| (mqtt.qos, mqtt.topic().unwrap()));
            let expected = is_kept.then(|| (Qos::AtLeastOnce, "sens/a".to_owned()));
            assert_eq!(facts, expected, "{header:?}");
            assert_eq!(copy.mqtt_from_gateway(), None);
        }
    }

    #[test]
    fn the_subject_of_a_topic_gives_that_topic_back() {
        for topic in ["a/b", "/a//b/", "a.b/c", "./.", "/"] {
            assert_eq!(subject_to_topic(&topic_to_subject(topic)).unwrap(), topic);
        }
    }
}
