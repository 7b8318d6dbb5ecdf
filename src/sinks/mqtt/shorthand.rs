//! `--to mqtt://HOST/TOPIC`. The topic is optional.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::{Broker, MqttSettings};

impl Shorthand for MqttSettings {
    fn forms(&self) -> Forms {
        Forms {
            formats: Forms::ONLY_TEXT,
            ..Forms::new("mqtt://HOST/TOPIC (also mqtts://)", &["mqtt", "mqtts"])
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let remedy = "write it like mqtt://host:1883/TOPIC; to authenticate, set JETSINK_SINK__MQTT__USER and \
         JETSINK_SINK__MQTT__PASSWORD_FILE";
        // The topic is taken as it is written, since a template is no valid path of a URL. An @ can end a
        // password with a slash, which the broker's address then refuses.
        let topic = address.rest().split_once('/').map(|(_, topic)| topic);
        let topic = topic.filter(|topic| !topic.is_empty() && !topic.contains('@'));
        let url = topic.and_then(|topic| address.text.strip_suffix(&format!("/{topic}")));
        let url = url.unwrap_or(address.text);
        let Broker { host, port, .. } = Broker::parse(&url.to_owned().into())
            .map_err(|cause| InvalidValue::new(cause, remedy))?;
        let destination =
            Destination::new(format!("{}:{port}", host.to_lowercase())).with("url", url);
        Ok(match topic {
            Some(topic) => destination.with_setting("topic", topic),
            None => destination,
        })
    }
}
