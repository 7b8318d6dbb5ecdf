//! The MQTT 5 properties of a message: its expiry, its content type, its identity and its headers.

use std::time::Duration;

use bytes::BufMut as _;
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::forwarding::{Forwarding, MESSAGE_ID, SEQUENCE, STREAM, TIMESTAMP};

use super::packet::put_text;
use super::settings::MqttSettings;
use super::topic::is_not_allowed;

const MESSAGE_EXPIRY: u8 = 0x02;
const CONTENT_TYPE: u8 = 0x03;
const USER_PROPERTY: u8 = 0x26;

/// Encodes the properties of messages.
pub(super) struct Properties {
    expiry: Option<Duration>,
    forwarding: Forwarding,
    buffer: Vec<u8>,
}

impl Properties {
    pub(super) fn new(settings: &MqttSettings) -> Self {
        Self {
            expiry: settings.expiry.map(Duration::from),
            forwarding: Forwarding::new(
                settings.forward_headers,
                &settings.omit_headers,
                "Content-Type",
            )
            .with_kept_headers(&settings.keep_headers),
            buffer: Vec::new(),
        }
    }

    /// A subscriber that gets a message twice can recognize it by stream, sequence and time.
    pub(super) fn encode(&mut self, envelope: &Envelope) -> &[u8] {
        self.buffer.clear();
        if let Some(expiry) = self.expiry {
            self.buffer.put_u8(MESSAGE_EXPIRY);
            self.buffer
                .put_u32(u32::try_from(expiry.as_secs()).unwrap_or(u32::MAX));
        }
        let content_type = envelope.headers.all_ignoring_case("Content-Type").next();
        if let Some(text) = content_type.and_then(|value| as_mqtt_text(value)) {
            self.buffer.put_u8(CONTENT_TYPE);
            put_text(&mut self.buffer, text);
        }
        let buffer = &mut self.buffer;
        put_property(buffer, STREAM, &envelope.source.stream);
        put_property(buffer, SEQUENCE, &envelope.stream_sequence.to_string());
        put_property(buffer, TIMESTAMP, &envelope.stored_at.rfc3339());
        let message_id = self.forwarding.message_id(envelope);
        if let Some(id) = message_id.and_then(|id| as_mqtt_text(id.as_bytes())) {
            put_property(buffer, MESSAGE_ID, id);
        }
        for (name, value) in self.forwarding.headers(envelope) {
            if let (Some(name), Some(value)) = (as_mqtt_text(name.as_bytes()), as_mqtt_text(value))
            {
                put_property(buffer, name, value);
            }
        }
        buffer
    }
}

fn put_property(buffer: &mut Vec<u8>, name: &str, value: &str) {
    buffer.put_u8(USER_PROPERTY);
    put_text(buffer, name);
    put_text(buffer, value);
}

/// `None` if MQTT cannot carry these bytes as a string. A broker may close the connection when it gets them.
fn as_mqtt_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    (text.len() <= u16::MAX.into() && !text.contains(is_not_allowed)).then_some(text)
}

#[cfg(test)]
mod tests {
    use jetsink_base::value::ConfigDuration;
    use jetsink_message::envelope::builder::envelope;

    use super::*;

    fn encoded(settings: &MqttSettings, envelope: &Envelope) -> String {
        String::from_utf8_lossy(Properties::new(settings).encode(envelope)).into_owned()
    }

    #[test]
    fn a_message_has_its_identity_as_properties() {
        let message = envelope(7).header("content-type", "text/plain").build();
        let settings = MqttSettings {
            expiry: Some(ConfigDuration(Duration::from_secs(258))),
            ..MqttSettings::default()
        };
        let text = encoded(&settings, &message);
        assert!(
            text.starts_with(
                "\u{2}\0\0\u{1}\u{2}\u{3}\0\u{a}text/plain&\0\u{e}Jetsink-Stream\0\u{3}SRC&"
            ),
            "{text:?}"
        );
        assert!(
            text.contains("Jetsink-Stream-Sequence\0\u{1}7&\0\u{11}Jetsink-Timestamp"),
            "{text:?}"
        );
        assert!(!text.contains("content-type"), "{text:?}");
    }

    #[test]
    fn credentials_commands_and_forged_identities_are_not_forwarded() {
        let mut message = envelope(7)
            .header("ce-type", "created")
            .header("Nats-Msg-Id", "order-17");
        for name in [
            "Authorization",
            "set-cookie",
            "X-Auth-Token",
            "Nats-Rollup",
            "jetsink-stream",
            "X-Internal",
        ] {
            message = message.header(name, "CANARY");
        }
        let message = message
            .header("Control", "CANARY\t")
            .header("Binary", &b"CANARY\xff"[..])
            .header("Long", "CANARY".repeat(11_000))
            .build();
        let mut settings = MqttSettings {
            omit_headers: vec!["x-internal".into()],
            ..MqttSettings::default()
        };
        let text = encoded(&settings, &message);
        assert!(
            text.ends_with("Jetsink-Message-Id\0\u{8}order-17&\0\u{7}ce-type\0\u{7}created"),
            "{text:?}"
        );
        assert!(!text.contains("CANARY"), "{text:?}");
        settings.forward_headers = false;
        assert_eq!(
            encoded(&settings, &message),
            encoded(&settings, &envelope(7).build())
        );
    }
}
