//! Refuses a sink that feeds its own source stream: the nats sink, or the MQTT sink through the gateway
//! of the stream's own server.

use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::shell_word;
use jetsink_config::Settings;
use jetsink_delivery::BoxFuture;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_message::envelope::SourceNames;
use jetsink_nats::Connection;
use jetsink_sinks_contract::CopyRoute;
use jetsink_sinks_contract::abilities::MqttSessions;
use tokio::time::timeout;

use super::changes::{Harm, HarmKind, Refusal, Scope};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The findings about the way of the sink's messages. `copies` and `may_be_gateway` are what the sink
/// has seen at its destination.
pub async fn review_loops(
    connection: &Connection,
    settings: &Settings,
    (stream, durable): (Option<&StreamInfo>, Option<&ConsumerInfo>),
    copies: Option<&CopyRoute>,
    may_be_gateway: bool,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut harms = Vec::new();
    if let Some(copies) = copies {
        let filters = super::filters_in_effect(settings, durable);
        findings.extend(copies.uncaptured(stream, &filters));
        let feedback = copies.feedback(stream, &filters);
        harms.extend(feedback.map(|seen| copy_loop(settings, seen)));
    }
    if let Some(stream) = stream.filter(|_| may_be_gateway) {
        harms.extend(gateway_loop(connection, settings, stream).await);
    }
    if let Err(refusal) = Refusal::unless_accepted(harms, settings) {
        findings.extend(refusal.findings());
    }
    findings
}

fn copy_loop(settings: &Settings, seen: String) -> Harm {
    Harm {
        kind: HarmKind::CopyLoop,
        scope: Scope::Lasting,
        seen,
        remedy: format!(
            "name another server in sink.{}.servers, or exclude the subjects of the copies with \
             consumer.filter_subjects",
            settings.sink.name()
        ),
    }
}

/// Connects to the broker only if the topics map into the stream.
async fn gateway_loop(
    connection: &Connection,
    settings: &Settings,
    stream: &StreamInfo,
) -> Option<Harm> {
    let (consumer, publisher) = (&settings.consumer, settings.sink.abilities().gateway?);
    let captured = stream.config.subjects.iter();
    let captured: Vec<_> = captured
        .filter_map(|subject| SubjectPattern::parse(subject).ok())
        .collect();
    let reachable = Vec::from_iter(super::reach(settings, Some(stream), None).patterns());
    let source = SourceNames::shared(&consumer.stream, &consumer.durable);
    let sessions = OwnGateway(connection);
    let is_own_gateway = timeout(
        PROBE_TIMEOUT,
        publisher.leads_back(&sessions, &source, &reachable, &captured),
    );
    (is_own_gateway.await == Ok(true)).then(|| describe_gateway(settings, &captured))
}

/// The MQTT gateway of the server that the pipeline reads from.
struct OwnGateway<'a>(&'a Connection);

impl MqttSessions for OwnGateway<'_> {
    fn has_session<'a>(&'a self, client_id: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(self.0.has_mqtt_session(client_id))
    }
}

fn describe_gateway(settings: &Settings, captured: &[SubjectPattern]) -> Harm {
    let consumer = &settings.consumer;
    let seen = format!(
        "the mqtt sink writes {}, the gateway of this NATS server, with topics that lead back into stream {}, so that \
         stream and its other consumers would get each message at least twice",
        settings.sink_facts().destination,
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
    Harm {
        kind: HarmKind::GatewayLoop,
        scope: Scope::Lasting,
        seen,
        remedy,
    }
}
