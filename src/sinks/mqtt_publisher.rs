//! What the pipeline asks the MQTT sink, in every build.

use super::SinkTable;
use crate::base::subject::SubjectPattern;
use crate::delivery::BoxFuture;
use crate::message::envelope::SourceNames;
use crate::nats::Connection;

/// A sink whose broker can be the MQTT gateway of a NATS server.
pub(crate) trait MqttPublisher: Sync {
    /// The subjects that a gateway would make of the topics of some messages with these subjects. An
    /// `x` stands for each value that is not known.
    fn gateway_subjects(&self, subjects: &SubjectPattern) -> Vec<String>;

    /// Connects to the broker, and asks the NATS server whether it knows that client.
    fn is_gateway_of<'a>(
        &'a self,
        server: &'a Connection,
        source: &'a SourceNames,
    ) -> BoxFuture<'a, bool>;
}

impl SinkTable {
    pub(crate) fn as_mqtt_publisher(&self) -> Option<&dyn MqttPublisher> {
        #[cfg(feature = "mqtt")]
        if self.is(super::SinkType::mqtt) {
            return Some(&self.mqtt);
        }
        None
    }
}
