//! `--to kafka://HOST/TOPIC`.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::{KafkaSettings, parse_brokers};

impl Shorthand for KafkaSettings {
    fn forms(&self) -> Forms {
        Forms {
            formats: Forms::ONLY_TEXT,
            ..Forms::new("kafka://HOST/TOPIC (also kafkas://)", &["kafka", "kafkas"])
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let wrong = |what| {
            let remedy = "write it like kafka://host:9092/orders; to authenticate, set \
             JETSINK_SINK__KAFKA__USER and JETSINK_SINK__KAFKA__PASSWORD_FILE";
            InvalidValue::new(what, remedy)
        };
        let (brokers, topic) = address.rest().split_once('/').unwrap_or_default();
        if topic.is_empty() {
            return Err(wrong("names no topic"));
        }
        let mut brokers = parse_brokers(brokers)
            .filter(|_| !topic.contains('@'))
            .ok_or_else(|| wrong("has no list of hosts with ports"))?;
        brokers.sort();
        let brokers = brokers.join(",");
        let destination = Destination::new(format!("{brokers}/{topic}"))
            .with("brokers", brokers)
            .with("topic", topic);
        Ok(if address.text.starts_with("kafkas:") {
            destination.with("tls", "true")
        } else {
            destination
        })
    }
}
