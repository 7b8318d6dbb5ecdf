//! The topic of a message. Kafka reports an invalid name like a missing topic, so jetsink checks
//! names itself.

use std::sync::Arc;

use jetsink_disposition::{Destination, Fault};
use jetsink_message::record::{Record, Template};
use rdkafka::error::RDKafkaErrorCode as Code;

use super::error::topic_problem;
use super::journal;
use super::settings::KafkaSettings;

const MAX_NAME: usize = 249;

/// Finds the topics of messages.
pub(super) struct Topics {
    template: Template,
    fixed: Option<Arc<str>>,
    journal_prefix: String,
}

impl Topics {
    pub(super) fn new(settings: &KafkaSettings) -> Self {
        let template = settings.topic.clone();
        Self {
            fixed: template.is_fixed().then(|| template.prefix().into()),
            template,
            journal_prefix: settings.transactional_prefix.clone(),
        }
    }

    /// The topic, if all messages have the same one.
    pub(super) const fn fixed(&self) -> Option<&Arc<str>> {
        self.fixed.as_ref()
    }

    /// # Errors
    /// Why the message has no topic, without any value of the message.
    pub(super) fn of(&self, record: &Record) -> Result<Arc<str>, String> {
        if let Some(fixed) = &self.fixed {
            return Ok(Arc::clone(fixed));
        }
        let mut topic = String::new();
        self.template
            .fill(record, &mut topic)
            .map_err(|missing| format!("{missing}, which sink.kafka.topic needs"))?;
        match self.problem_of(&topic) {
            Some(problem) => Err(format!("sink.kafka.topic gives a name that {problem}")),
            None => Ok(topic.into()),
        }
    }

    /// Why no record may go to a topic of this name.
    pub(super) fn problem_of(&self, name: &str) -> Option<&'static str> {
        if matches!(name, "" | "." | "..") {
            Some("is empty or only dots")
        } else if !name.chars().all(is_allowed) {
            Some("has characters other than ASCII letters, digits, dots, - and _")
        } else if name.len() > MAX_NAME {
            Some("is longer than 249 characters")
        } else if name.starts_with("__") {
            Some("begins with __, like Kafka's internal topics")
        } else {
            journal::Names::is_topic(&self.journal_prefix, name)
                .then_some("is reserved for a journal of jetsink")
        }
    }

    pub(super) fn destination(&self, topic: &str) -> Destination {
        match self.fixed {
            Some(_) => Destination::default(),
            None => Destination::named(topic),
        }
    }

    /// The fault of the messages for a topic that takes no records.
    pub(super) fn unavailable(&self, topic: &str, code: Code) -> Fault {
        let problem = topic_problem(code);
        if self.fixed.is_some() {
            return Fault::sink_down(format!("topic {topic} {problem}"));
        }
        let place = self.shown(topic);
        Fault::PlaceDown {
            detail: format!("{place} {problem}").into(),
            place,
        }
    }

    /// The fault of a message that is older than its topic allows. Newer ones can be stored.
    pub(super) fn too_old(&self, topic: &str) -> Fault {
        let place = self.shown(topic);
        Fault::PlaceDown {
            detail: format!(
                "{place} refuses the timestamps of old messages: raise its \
                 message.timestamp.before.max.ms, or set sink.kafka.timestamp = \"sent\""
            )
            .into(),
            place,
        }
    }

    /// Values of bodies and headers stay out of the log.
    fn shown(&self, topic: &str) -> String {
        let template = self.template.to_string();
        if self.template.reads_body() || template.contains("{header") {
            format!(
                "topic {template} #{:08x}",
                crc32fast::hash(topic.as_bytes())
            )
        } else {
            format!("topic {topic}")
        }
    }
}

/// Whether the name of a topic can have this character.
pub(super) const fn is_allowed(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-' | '_')
}
