//! Warns before the MQTT sink doubles its source stream through the gateway of the stream's own server.
//! The pipeline still runs, because such a set-up can be deliberate.

use std::time::Duration;

use tokio::time::timeout;

use crate::base::subject::SubjectPattern;
use crate::base::text::shell_word;
use crate::config::Settings;
use crate::diagnostics::{Code, Finding};
use crate::message::envelope::SourceNames;
use crate::nats::Connection;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The warning, if there is one. Connects to the broker only if the topics map into the stream.
pub(crate) async fn review_gateway(
    connection: &Connection,
    settings: &Settings,
) -> Option<Finding> {
    let (consumer, publisher) = (&settings.consumer, settings.sink.as_mqtt_publisher()?);
    let stream = connection.stream(&consumer.stream).await.ok()?;
    let captured = stream.config.subjects.iter();
    let captured: Vec<_> = captured
        .filter_map(|subject| SubjectPattern::parse(subject).ok())
        .collect();
    let reachable = super::reach(settings, Some(&stream), None).patterns();
    let mut subjects = reachable
        .iter()
        .flat_map(|pattern| publisher.gateway_subjects(pattern));
    if !subjects.any(|subject| captured.iter().any(|pattern| pattern.matches(&subject))) {
        return None;
    }
    let source = SourceNames::shared(&consumer.stream, &consumer.durable);
    let is_own_gateway = timeout(PROBE_TIMEOUT, publisher.is_gateway_of(connection, &source));
    (is_own_gateway.await == Ok(true)).then(|| finding(settings, &captured))
}

fn finding(settings: &Settings, captured: &[SubjectPattern]) -> Finding {
    let consumer = &settings.consumer;
    let seen = format!(
        "the mqtt sink writes {}, the gateway of this NATS server, with topics that lead back into stream {}, so that \
         stream and its other consumers get each message at least twice",
        settings.sink.chosen().destination(),
        consumer.stream
    );
    let is_free = |prefix: &&str| {
        !captured
            .iter()
            .any(|pattern| pattern.as_str().starts_with(prefix))
    };
    let prefix = ["devices", "out"]
        .into_iter()
        .find(is_free)
        .unwrap_or("jetsink");
    // Older gateways refuse a topic with a dot, which `{subject}` would have.
    let has_second_token = captured
        .iter()
        .all(|pattern| pattern.as_str().contains('.'));
    let topic = format!("{prefix}/{{tokens[{}]}}", u8::from(has_second_token));
    let key = format!("sink.{}.topic", settings.sink.name());
    let setting = match &settings.location.flags {
        // Another topic would derive another durable, which would send the old messages again.
        Some(flags) if flags.derives_durable => format!(
            "--set '{key}={topic}' --durable {}",
            shell_word(&consumer.durable)
        ),
        Some(_) => format!("--set '{key}={topic}'"),
        None => format!("{key} = \"{topic}\""),
    };
    let remedy = format!(
        "choose topics outside the subjects of the stream, and keep the durable, as with:\n  {setting}"
    );
    Finding::warning(Code::GatewayLoop, seen, remedy)
}
