//! Finds out whether the sink's messages would return to its source stream through the MQTT gateway
//! of the stream's own server.

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::{
    Body, Envelope, Headers, RENAMED_GATEWAY_HEADER, SharedMetadata, SourceNames, subject_to_topic,
    topic_to_subject,
};
use jetsink_message::record::Record;
use jetsink_sinks_contract::abilities::{GatewayClient, MqttSessions};

use super::connector::Connector;
use super::packet::Protocol;
use super::settings::MqttSettings;

/// What stands for a `>`, so that a template finds the tokens that it names.
const WILDCARD_EXAMPLES: [&str; 4] = ["x", "x.x", "x.x.x", "x.x.x.x"];

impl GatewayClient for MqttSettings {
    fn leads_back<'a>(
        &'a self,
        server: &'a dyn MqttSessions,
        source: &'a SourceNames,
        reachable: &'a [SubjectPattern],
        captured: &'a [SubjectPattern],
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let mut subjects = reachable
                .iter()
                .flat_map(|pattern| self.gateway_subjects(pattern));
            if !subjects.any(|subject| captured.iter().any(|pattern| pattern.matches(&subject))) {
                return false;
            }
            // A gateway turns away an id that has just been in use, such as that of the check.
            let connector = Connector::new(&self.for_check("probe"), source);
            let Ok(link) = connector.connect(None).await else {
                return false;
            };
            let is_own = link.protocol() == Protocol::V311
                && server.has_session(connector.client_id()).await;
            link.disconnect().await;
            is_own
        })
    }
}

impl MqttSettings {
    /// The subjects that a gateway would make of the topics of some messages with these subjects. An
    /// `x` stands for each value that is not known.
    fn gateway_subjects(&self, subjects: &SubjectPattern) -> Vec<String> {
        let examples = WILDCARD_EXAMPLES.map(|tail| {
            let tokens = subjects.as_str().split('.').map(|token| match token {
                "*" => "x",
                ">" => tail,
                literal => literal,
            });
            tokens.collect::<Vec<_>>().join(".")
        });
        let topics = examples
            .into_iter()
            .filter_map(|subject| self.example_topic(subject));
        let mut topics: Vec<_> = topics.collect();
        if topics.is_empty() {
            topics.extend(self.topic.iter().map(|template| template.example()));
        }
        let field = if self.topic_per_field { "/x" } else { "" };
        let subjects = topics
            .iter()
            .map(|topic| topic_to_subject(&format!("{topic}{field}")));
        subjects.collect()
    }

    fn example_topic(&self, subject: String) -> Option<String> {
        let Some(template) = &self.topic else {
            return subject_to_topic(&subject);
        };
        let mut topic = String::new();
        template.fill(&example_record(subject), &mut topic).ok()?;
        Some(topic)
    }
}

/// A message with `mqtt.topic`, and without a payload.
fn example_record(subject: String) -> Record {
    let mut headers = Headers::new();
    headers.append(RENAMED_GATEWAY_HEADER, "1");
    Record::new(Envelope {
        subject,
        headers,
        payload: Bytes::new(),
        body: Body::Present,
        source: SourceNames::shared("x", "x"),
        stream_sequence: 1,
        consumer_sequence: 1,
        delivery_count: 1,
        stored_at: Timestamp(0),
        pending: 0,
        metadata: SharedMetadata::NONE,
    })
}

#[cfg(test)]
mod tests {
    use jetsink_message::record::Template;

    use super::*;

    #[test]
    fn a_topic_returns_only_if_its_subject_is_that_of_the_stream() {
        let stream = SubjectPattern::parse("orders.>").unwrap();
        for (topic, returns) in [
            (None, true),
            (Some("{mqtt.topic}"), true),
            (Some("orders/out/{tokens[2]}"), true),
            (Some("{tokens[0]}/state"), true),
            (Some("orders/{payload.device}"), true),
            (Some("devices/{tokens[1]}"), false),
            (Some("{tokens[1]}/state"), false),
            (Some("{payload.device}/state"), false),
            (Some("{subject}"), false),
        ] {
            let settings = MqttSettings {
                topic: topic.map(|topic| Template::parse(topic).unwrap()),
                ..MqttSettings::default()
            };
            let subjects = settings.gateway_subjects(&stream);
            let is_captured = subjects.iter().any(|subject| stream.matches(subject));
            assert_eq!(is_captured, returns, "{topic:?}: {subjects:?}");
        }
    }
}
