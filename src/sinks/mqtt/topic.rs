//! The topic of a message, and the messages that jetsink refuses before it sends them.

use jetsink_base::reason::ReasonCode;
use jetsink_disposition::{Destination, Refusal};
use jetsink_message::envelope::subject_to_topic;
use jetsink_message::record::{BrokerRecord, Record, Template};
use jetsink_sinks_contract::deletes::BucketDeletes;

use super::fields::{self, Field};
use super::settings::MqttSettings;

/// Bytes of a topic: its length on the wire has two bytes.
const MAX_TOPIC_BYTES: usize = 65_535;

/// Where a message is published.
pub(super) struct Target {
    pub(super) topic: String,
    /// With `topic_per_field`, these are published instead of the payload. Otherwise empty.
    pub(super) fields: Vec<Field>,
}

impl Target {
    pub(super) fn publishes_to(&self, topic: &str) -> bool {
        if self.fields.is_empty() {
            self.topic == topic
        } else {
            self.fields.iter().any(|field| field.topic == topic)
        }
    }
}

/// Finds the topics of messages.
pub(super) struct Topics {
    template: Option<Template>,
    /// The operator's own text begins with `$`.
    may_begin_with_dollar: bool,
    /// An empty body would delete a retained message, and the operator has not allowed it.
    needs_body: bool,
    bucket_deletes: BucketDeletes,
    /// The template gives each message a topic of its own.
    are_unique: bool,
    are_per_field: bool,
    record: BrokerRecord,
}

impl Topics {
    pub(super) fn new(settings: &MqttSettings) -> Self {
        Self {
            template: settings.topic.clone(),
            may_begin_with_dollar: settings
                .topic
                .as_ref()
                .is_some_and(|topic| topic.prefix().starts_with('$')),
            needs_body: settings.retain && !settings.delete_retained,
            bucket_deletes: settings.bucket_deletes(),
            are_unique: settings.topic.as_ref().is_some_and(Template::is_unique),
            are_per_field: settings.topic_per_field,
            record: settings.record,
        }
    }

    /// Where other messages show whether the broker works: at the same topic, unless no two messages share one.
    pub(super) fn destination(&self, topic: &str) -> Destination {
        if self.are_unique {
            Destination::default()
        } else {
            Destination::named(topic)
        }
    }

    pub(super) fn target_of(&self, record: &Record) -> Result<Target, Refusal> {
        if !self.are_per_field {
            if !self.bucket_deletes.applies(record) {
                self.check_deletion("the payload", &self.record.message(record).payload)?;
            }
            return Ok(Target {
                topic: self.topic_of(record)?,
                fields: Vec::new(),
            });
        }
        let topic = self.topic_of(record)?;
        let fields = fields::split(record, &topic)?;
        for field in &fields {
            self.check_deletion("a field", &field.payload)?;
            if let Some(fault) = fault_of(&field.topic) {
                return Err(Refusal::by_sink(format!("the topic of a field {fault}")));
            }
        }
        Ok(Target { topic, fields })
    }

    fn check_deletion(&self, what: &str, payload: &[u8]) -> Result<(), Refusal> {
        if self.needs_body && payload.is_empty() {
            return Err(Refusal::by_sink(format!(
                "{what} is empty and would delete the retained message of its topic: to allow \
                 this, set sink.mqtt.delete_retained = true"
            )));
        }
        Ok(())
    }

    fn topic_of(&self, record: &Record) -> Result<String, Refusal> {
        let topic = match &self.template {
            None => subject_to_topic(&record.subject).ok_or_else(|| {
                Refusal::by_sink(
                    "this subject cannot be converted to an MQTT topic: set sink.mqtt.topic",
                )
            })?,
            Some(template) => {
                let mut topic = String::new();
                let written = template.fill(record, &mut topic);
                written.map_err(|missing| {
                    Refusal::by_sink(format!("{missing}, which sink.mqtt.topic needs"))
                })?;
                topic
            }
        };
        if topic.len() > MAX_TOPIC_BYTES {
            let detail = format!(
                "the topic would have {} bytes, and the limit is {MAX_TOPIC_BYTES}",
                topic.len()
            );
            return Err(Refusal {
                reason: ReasonCode::NameTooLong,
                detail,
            });
        }
        if topic.starts_with('$') && !self.may_begin_with_dollar {
            return Err(Refusal::by_sink(
                "the topic begins with $, which is reserved for the broker: to allow this, \
                 begin sink.mqtt.topic with $",
            ));
        }
        fault_of(&topic).map_or(Ok(topic), |fault| {
            Err(Refusal::by_sink(format!("the topic {fault}")))
        })
    }
}

/// mosquitto accepts no topic with more levels.
const MAX_LEVELS: usize = 200;

/// What is wrong with a topic. MQTT has no such topics, or lets brokers close the connection when they get one.
pub(super) fn fault_of(topic: &str) -> Option<&'static str> {
    if topic.is_empty() {
        Some("is empty")
    } else if topic.contains(['+', '#']) {
        Some("has + or #, which are wildcards for subscriptions")
    } else if topic.contains(is_not_allowed) {
        Some("has a control character or a Unicode noncharacter")
    } else {
        (topic.split('/').count() > MAX_LEVELS).then_some("has more than 200 levels")
    }
}

/// Control characters, and code points that Unicode reserves for programs. Brokers may close the connection when a text has one.
pub(super) fn is_not_allowed(sign: char) -> bool {
    let code = u32::from(sign);
    sign.is_control() || code & 0xfffe == 0xfffe || (0xfdd0..=0xfdef).contains(&code)
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder::envelope;

    use super::*;

    fn topic(
        settings: &MqttSettings,
        subject: &str,
        payload: &'static str,
    ) -> Result<String, String> {
        let topics = Topics::new(settings);
        topics
            .target_of(&Record::new(
                envelope(1).subject(subject).payload(payload).build(),
            ))
            .map(|target| target.topic)
            .map_err(|refusal| refusal.detail)
    }

    #[test]
    fn a_raw_empty_string_does_not_delete_a_retained_message() {
        let mut record = Record::new(envelope(1).build());
        record.transform(&mut jetsink_message::record::Content {
            payload: Some("\"\"".into()),
            is_computed: true,
            ..Default::default()
        });
        for (form, is_refused) in [(BrokerRecord::Raw, true), (BrokerRecord::Payload, false)] {
            let settings = MqttSettings {
                retain: true,
                record: form,
                ..MqttSettings::default()
            };
            assert_eq!(
                Topics::new(&settings).target_of(&record).is_err(),
                is_refused
            );
        }
    }

    #[test]
    fn a_subject_has_the_topic_of_the_gateway_or_that_of_the_template() {
        let exact = MqttSettings::default();
        assert_eq!(topic(&exact, "a./.b//c", "{}"), Ok("a//b.c".into()));
        assert!(
            topic(&exact, "a/b", "{}")
                .unwrap_err()
                .contains("sink.mqtt.topic")
        );
        assert!(topic(&exact, "$a.b", "{}").unwrap_err().contains('$'));
        let template = |text: &str| MqttSettings {
            topic: Template::parse(text).ok(),
            ..MqttSettings::default()
        };
        assert_eq!(
            topic(&template("$aws/{tokens[1]}"), "a.b", "{}"),
            Ok("$aws/b".into())
        );
        let of_body = template("{payload.topic}");
        assert_eq!(
            topic(&of_body, "a", r#"{"topic":"x y/ü"}"#),
            Ok("x y/ü".into())
        );
        for body in [
            "{}",
            r#"{"topic":""}"#,
            r#"{"topic":"$SYS/x"}"#,
            r#"{"topic":"a/+"}"#,
            r#"{"topic":"\u0001"}"#,
            r#"{"topic":"\uffff"}"#,
        ] {
            let refusal = topic(&of_body, "a", body).unwrap_err();
            assert!(!refusal.contains("SYS"), "{refusal}");
        }
        let long = format!(r#"{{"topic":"{}"}}"#, "x".repeat(MAX_TOPIC_BYTES + 1));
        let refused =
            Topics::new(&of_body).topic_of(&Record::new(envelope(1).payload(long).build()));
        assert_eq!(refused.unwrap_err().reason, ReasonCode::NameTooLong);
    }

    #[test]
    fn a_payload_that_cannot_be_split_is_refused_without_quoting_it() {
        let topics = Topics::new(&MqttSettings {
            topic_per_field: true,
            retain: true,
            ..MqttSettings::default()
        });
        let many: Vec<_> = (0..501).map(|number| format!("\"{number}\":1")).collect();
        let many = format!("{{{}}}", many.join(","));
        let long = format!(r#"{{"a{0}":1,"b{0}":1}}"#, "CANARY".repeat(6000));
        for payload in [
            "CANARY",
            "[1]",
            "{}",
            r#"{"":1}"#,
            r#"{"CANARY\/a":1}"#,
            r#"{"CANARY+":1}"#,
            r#"{"CANARY":""}"#,
            many.as_str(),
            long.as_str(),
        ] {
            let record = Record::new(envelope(1).payload(payload.to_owned()).build());
            let refusal = topics.target_of(&record).err().unwrap();
            assert!(!refusal.detail.contains("CANARY"), "{refusal:?}");
        }
    }

    #[test]
    fn topics_are_separate_destinations_unless_each_message_has_its_own() {
        for (template, are_separate) in [("a/{tokens[1]}", true), ("a/{stream_sequence}", false)] {
            let topics = Topics::new(&MqttSettings {
                topic: Template::parse(template).ok(),
                ..MqttSettings::default()
            });
            assert_eq!(
                topics.destination("a/1") != topics.destination("a/2"),
                are_separate,
                "{template}"
            );
        }
    }

    #[test]
    fn an_empty_body_deletes_a_retained_message_only_if_the_operator_says_so() {
        let mut settings = MqttSettings::default();
        assert_eq!(topic(&settings, "a", ""), Ok("a".into()));
        settings.retain = true;
        assert!(
            topic(&settings, "a", "")
                .unwrap_err()
                .contains("sink.mqtt.delete_retained")
        );
        settings.delete_retained = true;
        assert_eq!(topic(&settings, "a", ""), Ok("a".into()));
    }
}
