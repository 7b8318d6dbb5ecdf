//! Chooses the streams that get a pipeline, for `jetsink init --stream '*'`.

use jetsink_base::subject::SubjectPattern;
use jetsink_dead_letter::discards;
use jetsink_jetstream::api::StreamConfig;
use jetsink_nats::{Connection, NatsError, stream_configuration, stream_names};
use serde::Deserialize;

/// A stream of the account.
#[derive(Debug, Deserialize)]
pub struct ListedStream {
    #[serde(flatten)]
    pub config: StreamConfig,
    #[serde(default)]
    description: String,
}

/// Why a stream gets no pipeline.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamExclusion {
    #[error("it belongs to jetsink")]
    OfJetsink,
    #[error("it takes the dead letters of these pipelines")]
    DeadLetters,
    #[error("it belongs to the MQTT gateway")]
    OfMqttGateway,
    #[error("it is the destination, or copies from it")]
    Destination,
    #[error("it is a work queue, where a new durable would take the workers' messages")]
    WorkQueue,
    #[error("it has none of the subjects")]
    OtherSubjects,
    #[error("it is a mirror of {0}")]
    Mirror(String),
}

/// The streams of the account, and what the user asks of them.
pub struct StreamChoice<'a> {
    pub streams: &'a [ListedStream],
    /// A name in which `*` stands for any text.
    pub pattern: &'a str,
    /// The subject filters of each pipeline.
    pub filters: &'a [String],
    pub dead_letter_stream: &'a str,
    /// The stream of this account into which the pipelines write.
    pub destination: Option<&'a str>,
}

/// All streams, by name.
pub async fn list(connection: &Connection) -> Result<Vec<ListedStream>, NatsError> {
    let mut names = stream_names(connection).await?;
    names.sort();
    let mut streams = Vec::new();
    for name in names {
        // Somebody can have deleted the stream meanwhile.
        if let Some(config) = stream_configuration(connection, &name).await? {
            let unreadable =
                |error| NatsError::Settings(format!("stream {name} cannot be read: {error}"));
            streams.push(serde_json::from_value(config).map_err(unreadable)?);
        }
    }
    Ok(streams)
}

impl ListedStream {
    /// Returns notes for the user about surprising effects of a pipeline on this stream.
    pub fn notes(&self) -> Vec<String> {
        let StreamConfig {
            name,
            sources,
            retention,
            ..
        } = &self.config;
        let mut notes = Vec::new();
        if retention == "interest" {
            notes.push(format!(
                "{name} is an interest stream: it will keep each message until jetsink has \
                 stored it"
            ));
        }
        if !sources.is_empty() {
            let sources: Vec<_> = sources.iter().map(|source| source.name.as_str()).collect();
            notes.push(format!(
                "{name} sources {}, so such messages can be stored under both names",
                sources.join(", ")
            ));
        }
        notes
    }

    /// Whether jetsink created the stream, for dead letters, advisories or the log of discards.
    /// `jetsink dlq init` marks its streams by their description.
    fn belongs_to_jetsink(&self) -> bool {
        let mut purposes = ["Dead letters", "Advisories"].into_iter();
        let has_purpose = purposes.any(|purpose| self.description.starts_with(purpose));
        (has_purpose && self.description.contains("jetsink"))
            || self.config.name == discards::STREAM
    }

    /// Whether the stream can hold messages that match the subject filter.
    fn can_have(&self, filter: &str) -> bool {
        let config = &self.config;
        let has_other_subjects = config.mirror.is_some()
            || !config.sources.is_empty()
            || config.subject_transform.is_some();
        let mut subjects = config
            .subjects
            .iter()
            .flat_map(|subject| SubjectPattern::parse(subject));
        has_other_subjects
            || SubjectPattern::parse(filter)
                .is_ok_and(|filter| subjects.any(|subject| subject.overlaps(&filter)))
    }
}

impl StreamChoice<'_> {
    /// The streams whose names match the pattern.
    pub fn matching(&self) -> impl Iterator<Item = &ListedStream> {
        self.streams
            .iter()
            .filter(|stream| matches(self.pattern, &stream.config.name))
    }

    /// Returns why the stream gets no pipeline, or `None` if it gets one. A mirror is excluded if
    /// its origin gets a pipeline, which stores the same messages.
    pub fn exclusion(&self, stream: &ListedStream) -> Option<StreamExclusion> {
        self.own_exclusion(stream).or_else(|| {
            let mirror = stream
                .config
                .mirror
                .as_ref()
                .filter(|mirror| mirror.external.is_none())?;
            let origin = self
                .matching()
                .find(|origin| origin.config.name == mirror.name)?;
            self.own_exclusion(origin)
                .is_none()
                .then(|| StreamExclusion::Mirror(mirror.name.clone()))
        })
    }

    /// Like [`exclusion`](Self::exclusion), without the rule for mirrors.
    fn own_exclusion(&self, stream: &ListedStream) -> Option<StreamExclusion> {
        let name = &stream.config.name;
        if stream.belongs_to_jetsink() {
            Some(StreamExclusion::OfJetsink)
        } else if name == self.dead_letter_stream {
            Some(StreamExclusion::DeadLetters)
        } else if name.starts_with("$MQTT_") {
            Some(StreamExclusion::OfMqttGateway)
        } else if self.receives_copies(name) {
            Some(StreamExclusion::Destination)
        } else if stream.config.is_work_queue() {
            Some(StreamExclusion::WorkQueue)
        } else if !self.filters.is_empty()
            && !self.filters.iter().any(|filter| stream.can_have(filter))
        {
            Some(StreamExclusion::OtherSubjects)
        } else {
            None
        }
    }

    /// Whether the stream is the destination, or copies from it through any chain of mirrors and
    /// sources. A pipeline on such a stream would read its own output in a loop.
    fn receives_copies(&self, name: &str) -> bool {
        let mut receivers = Vec::from_iter(self.destination);
        loop {
            let mut configs = self.streams.iter().map(|stream| &stream.config);
            let next = configs.find(|config| {
                let mut origins = config.mirror.iter().chain(&config.sources);
                !receivers.contains(&config.name.as_str())
                    && origins.any(|origin| receivers.contains(&origin.name.as_str()))
            });
            match next {
                Some(config) => receivers.push(&config.name),
                None => return receivers.contains(&name),
            }
        }
    }
}

/// Whether the name matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let after_first = name.strip_prefix(parts.next().unwrap_or_default());
    let Some(last) = parts.next_back() else {
        return pattern == name;
    };
    after_first
        .and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for pattern in ["*", "ORDERS_*", "*_EU", "O*_*U", "ORDERS_EU*"] {
            assert!(matches(pattern, "ORDERS_EU"), "{pattern}");
        }
        for pattern in ["orders*", "*_US", "ORDERS_*_EU", "ORDERS"] {
            assert!(!matches(pattern, "ORDERS_EU"), "{pattern}");
        }
    }

    #[test]
    fn a_stream_is_left_out_only_if_its_pipeline_would_harm_or_repeat_another() {
        let streams: Vec<ListedStream> = serde_json::from_value(json!([
            { "name": "A", "description": "Orders for jetsink" },
            { "name": "A_MIRROR", "mirror": { "name": "A" } },
            { "name": "FAR_MIRROR", "mirror": { "name": "A", "external": {} } },
            { "name": "JOBS", "retention": "workqueue" },
            { "name": "JOBS_MIRROR", "mirror": { "name": "JOBS" } },
            { "name": "A_DLQ", "description": "Dead letters of jetsink" },
            { "name": "DLQ" },
            { "name": "$MQTT_msgs" },
            { "name": "ALL", "sources": [{ "name": "COPY_MIRROR" }] },
            { "name": "COPY" },
            { "name": "COPY_MIRROR", "mirror": { "name": "COPY" } },
        ]))
        .unwrap();
        for (pattern, expected) in [
            ("*", ["A", "FAR_MIRROR", "JOBS_MIRROR"]),
            ("*_MIRROR", ["A_MIRROR", "FAR_MIRROR", "JOBS_MIRROR"]),
        ] {
            let choice = StreamChoice {
                streams: &streams,
                pattern,
                filters: &[],
                dead_letter_stream: "DLQ",
                destination: Some("COPY"),
            };
            let chosen = choice
                .matching()
                .filter(|stream| choice.exclusion(stream).is_none());
            let names: Vec<_> = chosen.map(|stream| stream.config.name.as_str()).collect();
            assert_eq!(names, expected);
        }
    }
}
