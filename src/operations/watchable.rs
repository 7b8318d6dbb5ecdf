//! Finds the durables of applications, for `jetsink init --watch '*'`.
//!
//! Each suitable durable gets a *watcher*: a pipeline without a sink, which reads the server's
//! advisories and makes dead letters of the messages that the application gave up on.

use std::time::Duration;

use jetsink_base::text::shell_word;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_jetstream::preflight::{FetchResult, never_exhausts, unwatchable};
use jetsink_nats::{
    Connection, FactsReader, NatsError, advisory_durable, advisory_subjects, find_capturing_stream,
    stream_names,
};

/// The name prefixes of streams whose consumers belong to the server or to client libraries, each
/// with the reason that the user is shown.
const SYSTEM_STREAMS: [(&str, &str); 3] = [
    ("KV_", "it reads a key-value bucket"),
    ("OBJ_", "it reads an object store"),
    ("$MQTT_", "it belongs to the MQTT gateway"),
];

/// A consumer, and whether jetsink can watch it.
pub struct WatchCandidate {
    pub stream: String,
    pub durable: String,
    pub suitability: Suitability,
    /// Some configuration of jetsink has a reader for the advisories of this consumer.
    pub has_reader: bool,
}

pub enum Suitability {
    /// It can be watched. The finding says which failures would get no dead letter.
    Watchable(Option<Finding>),
    /// It is left out, for this reason.
    LeftOut(String),
    /// It is left out because jetsink itself uses it, as the text says.
    OfJetsink(String),
}

/// Lists the consumers of one stream, or of all streams, and whether each can be watched.
pub async fn list(
    connection: &Connection,
    request_timeout: Duration,
    stream: Option<&str>,
    dead_letter_stream: &str,
) -> Result<Vec<WatchCandidate>, NatsError> {
    let reader = FactsReader::new(connection, request_timeout);
    let streams = match stream {
        Some(stream) => vec![stream.to_owned()],
        None => stream_names(connection).await?,
    };
    let mut candidates = Vec::new();
    for stream in streams {
        let consumers = match reader.consumers(&stream).await {
            FetchResult::Found(consumers) => consumers,
            FetchResult::Missing | FetchResult::NotAsked => {
                return Err(NatsError::no_stream(&stream));
            }
            FetchResult::Unseen(why) => {
                return Err(NatsError::Missing(format!(
                    "the consumers of stream {stream} cannot be listed: {why}"
                )));
            }
        };
        for info in consumers {
            let [subject, _] = advisory_subjects(&stream, &info.name);
            let advisories = match find_capturing_stream(connection, &subject).await? {
                Some(capturing) => {
                    reader
                        .consumer(&capturing, &advisory_durable(&stream, &info.name))
                        .await
                }
                None => FetchResult::Missing,
            };
            let suitability = exclusion(&stream, &info, advisories.found(), dead_letter_stream)
                .unwrap_or_else(|| Suitability::Watchable(never_exhausts(&stream, &info)));
            candidates.push(WatchCandidate {
                stream: stream.clone(),
                durable: info.name,
                suitability,
                has_reader: advisories.found().is_some(),
            });
        }
    }
    Ok(candidates)
}

/// Returns why a consumer gets no watcher, or `None` if it gets one. `advisories` is jetsink's
/// durable for this consumer's advisories, if that exists.
fn exclusion(
    stream: &str,
    info: &ConsumerInfo,
    advisories: Option<&ConsumerInfo>,
    dead_letter_stream: &str,
) -> Option<Suitability> {
    let config = &info.config;
    let system = SYSTEM_STREAMS
        .iter()
        .find(|(prefix, _)| stream.starts_with(prefix));
    let reason = if let Some((_, reason)) = system {
        reason
    } else if stream == dead_letter_stream {
        "it reads the watchers' dead letters"
    } else if config.filter_subject.starts_with("$JS.EVENT.ADVISORY.") {
        return Some(Suitability::OfJetsink("it reads advisories".to_owned()));
    } else if [stream, &info.name]
        .iter()
        .any(|name| name.contains(char::is_control))
    {
        "a configuration cannot name it, because of a control character"
    } else if config.durable_name.is_empty() {
        "it is not durable"
    } else if config.ack_policy != "explicit" {
        return Some(Suitability::LeftOut(format!(
            "its ack policy is {}, which cannot be edited; move the application to a copy: \
             nats consumer copy {} {} NEW_NAME --ack explicit",
            config.ack_policy,
            shell_word(stream),
            shell_word(&info.name)
        )));
    } else if unwatchable(info, advisories).is_some() {
        let reason = "it belongs to a pipeline of jetsink, which makes its own dead letters";
        return Some(Suitability::OfJetsink(reason.to_owned()));
    } else {
        return None;
    };
    Some(Suitability::LeftOut(reason.to_owned()))
}
