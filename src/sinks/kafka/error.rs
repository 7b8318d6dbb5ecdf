//! The errors of the sink, and what Kafka's error codes say about a record.

use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::secret::SecretError;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::Fault;
use rdkafka::error::RDKafkaErrorCode as Code;

/// A failure for which no message is to blame.
#[derive(Debug, thiserror::Error)]
pub(super) enum KafkaSinkError {
    #[error("the password of sink.kafka: {}", chain(.0))]
    Password(#[from] SecretError),
    #[error("cannot create a Kafka client: {0}")]
    Client(String),
    #[error("cannot {action}: {cause}")]
    Request { action: String, cause: String },
    /// No broker has responded, not even by refusing the login.
    #[error("cannot reach Kafka: {0}")]
    Unreachable(String),
    #[error("{error}; the broker accepts connections, so if its listener requires {remedy}")]
    Handshake {
        error: Box<Self>,
        remedy: &'static str,
    },
    #[error(
        "Kafka advertises {addresses}, where jetsink cannot connect: {cause}; set the broker's \
         advertised.listeners to an address that this host can reach"
    )]
    Advertised {
        addresses: String,
        cause: std::io::Error,
    },
    #[error(
        "Kafka gives this user no producer id (cluster authorization failed): give the user the \
         Write permission on the topic, and before Kafka 2.8 IdempotentWrite on the cluster"
    )]
    WriteDenied,
    #[error("jetsink cannot use Kafka's admin API with OAUTHBEARER")]
    NoAdminClient,
    #[error("topic {topic} {}", topic_problem(*.code))]
    Topic { topic: String, code: Code },
    #[error("Kafka has not confirmed the records: {0}")]
    Unconfirmed(String),
    #[error(
        "Kafka has not completed the write within {0:?}: look for a Kafka partition without a \
         leader or with too few in-sync replicas, and for a quota"
    )]
    TimedOut(Duration),
    #[error(
        "this producer was fenced: its transaction timed out, or another daemon has taken over its \
         transactional.id; several daemons on one durable need a pinned durable"
    )]
    Fenced,
    #[error(
        "the record at offset {offset} of topic {topic} is not a journal entry of this jetsink \
         version; deleting the topic resumes the flow, and may duplicate unacknowledged messages"
    )]
    JournalEntry { topic: String, offset: i64 },
    #[error(
        "the journal {journal} lists unacknowledged messages as stored, but topic {topic} has never had a \
         record; to send them again, delete the journal topic, or use a durable with a new name"
    )]
    StaleJournal { journal: String, topic: String },
    #[error("jetsink is shutting down")]
    Stopped,
}

impl KafkaSinkError {
    pub(super) fn detail(&self) -> Detail {
        let cause = match self {
            // These texts are those of librdkafka.
            Self::Request { cause, .. } | Self::Unreachable(cause) | Self::Unconfirmed(cause) => {
                KnownCause::named_by(cause)
            }
            Self::Advertised { cause, .. } => KnownCause::named_by(&cause.to_string()),
            Self::Handshake { error, .. } => error.detail().cause(),
            Self::Password(_)
            | Self::Client(_)
            | Self::WriteDenied
            | Self::NoAdminClient
            | Self::Topic { .. }
            | Self::TimedOut(_)
            | Self::Fenced
            | Self::JournalEntry { .. }
            | Self::StaleJournal { .. }
            | Self::Stopped => None,
        };
        Detail::new(self.to_string(), cause)
    }
}

impl From<KafkaSinkError> for Fault {
    fn from(error: KafkaSinkError) -> Self {
        Self::sink_down(error.detail())
    }
}

/// The end of a sentence that begins with the topic.
pub(super) fn topic_problem(code: Code) -> String {
    if is_missing_topic(code) {
        "does not exist: create it, or correct sink.kafka.topic".into()
    } else if code == Code::TopicAuthorizationFailed {
        "is not permitted: give the user the Write and Describe permissions on it".into()
    } else if code == Code::InvalidTimestamp {
        "refuses the record's timestamp: check the clocks, sink.kafka.timestamp, and the topic's \
         message.timestamp.* settings"
            .into()
    } else {
        format!("accepts no records: {code}")
    }
}

pub(super) fn is_missing_topic(code: Code) -> bool {
    [Code::UnknownTopic, Code::UnknownTopicOrPartition].contains(&code)
}

pub(super) fn is_fenced(code: Code) -> bool {
    [
        Code::Fenced,
        Code::ProducerFenced,
        Code::InvalidProducerEpoch,
    ]
    .contains(&code)
}

/// Whether a record can get this code only because an earlier one has stopped a gapless producer.
pub(super) fn is_caused_by_gap(code: Code) -> bool {
    let of_producer = [
        Code::Fatal,
        Code::GaplessGuarantee,
        Code::OutOfOrderSequenceNumber,
    ];
    Cause::of(code) == Cause::OtherRecord || of_producer.contains(&code)
}

/// What the error in a delivery report is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The data of one record. The other records of its Kafka batch may get the same code.
    Record,
    Topic,
    Throttling,
    /// The connection, the login, or the state of the producer.
    Producer,
    /// Another record failed, and this one was dropped with it.
    OtherRecord,
    Unknown,
}

const OF_RECORD: [Code; 3] = [
    Code::InvalidRecord,
    Code::MessageSizeTooLarge,
    Code::MessageBatchTooLarge,
];
const OF_TOPIC: [Code; 10] = [
    Code::UnknownTopic,
    Code::UnknownPartition,
    Code::UnknownTopicOrPartition,
    Code::InvalidTopic,
    Code::TopicAuthorizationFailed,
    Code::InvalidTimestamp,
    Code::NotEnoughReplicas,
    Code::NotEnoughReplicasAfterAppend,
    Code::KafkaStorageError,
    Code::UnsupportedCompressionType,
];
/// Azure Event Hubs reports an exceeded quota as a policy violation.
const OF_THROTTLING: [Code; 3] = [
    Code::ThrottlingQuotaExceeded,
    Code::PolicyViolation,
    Code::QueueFull,
];
const OF_OTHER_RECORD: [Code; 4] = [
    Code::InvalidDifferentRecord,
    Code::PurgeQueue,
    Code::PurgeInflight,
    Code::State,
];
const OF_PRODUCER: [Code; 16] = [
    Code::LeaderNotAvailable,
    Code::NotLeaderForPartition,
    Code::RequestTimedOut,
    Code::NetworkException,
    Code::CoordinatorLoadInProgress,
    Code::CoordinatorNotAvailable,
    Code::NotCoordinator,
    Code::ClusterAuthorizationFailed,
    Code::OutOfOrderSequenceNumber,
    Code::InvalidTransactionalState,
    Code::InvalidProducerIdMapping,
    Code::ConcurrentTransactions,
    Code::TransactionalIdAuthorizationFailed,
    Code::SaslAuthenticationFailed,
    Code::UnknownProducerId,
    Code::TransactionAbortable,
];

impl Cause {
    pub(super) fn of(code: Code) -> Self {
        let is_from_librdkafka = (code as i32) < Code::End as i32;
        if OF_RECORD.contains(&code) {
            Self::Record
        } else if OF_TOPIC.contains(&code) {
            Self::Topic
        } else if OF_THROTTLING.contains(&code) {
            Self::Throttling
        } else if OF_OTHER_RECORD.contains(&code) {
            Self::OtherRecord
        } else if is_from_librdkafka || is_fenced(code) || OF_PRODUCER.contains(&code) {
            Self::Producer
        } else {
            Self::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_names_its_cause() {
        let cases = [
            (Code::MessageSizeTooLarge, Cause::Record),
            (Code::InvalidRecord, Cause::Record),
            (Code::UnknownTopicOrPartition, Cause::Topic),
            (Code::TopicAuthorizationFailed, Cause::Topic),
            (Code::NotEnoughReplicas, Cause::Topic),
            // The clock of the daemon or of the broker can be the cause.
            (Code::InvalidTimestamp, Cause::Topic),
            (Code::PolicyViolation, Cause::Throttling),
            (Code::InvalidDifferentRecord, Cause::OtherRecord),
            (Code::ProducerFenced, Cause::Producer),
            (Code::SaslAuthenticationFailed, Cause::Producer),
            (Code::Unknown, Cause::Unknown),
            (Code::InvalidMessage, Cause::Unknown),
        ];
        for (code, cause) in cases {
            assert_eq!(Cause::of(code), cause, "{code:?}");
        }
    }

    #[test]
    fn a_code_of_librdkafka_blames_the_producer_unless_it_has_a_meaning_of_its_own() {
        let cases = [
            (Code::MessageTimedOut, Cause::Producer),
            (Code::AllBrokersDown, Cause::Producer),
            (Code::Fenced, Cause::Producer),
            (Code::UnknownTopic, Cause::Topic),
            (Code::QueueFull, Cause::Throttling),
            (Code::PurgeInflight, Cause::OtherRecord),
        ];
        for (code, cause) in cases {
            assert_eq!(Cause::of(code), cause, "{code:?}");
        }
    }

    #[test]
    fn a_problem_of_a_topic_is_an_outage_with_a_remedy() {
        let cases = [
            (Code::UnknownTopic, "does not exist: create it"),
            (Code::TopicAuthorizationFailed, "Write and Describe"),
            (Code::InvalidTimestamp, "check the clocks"),
            (Code::NotEnoughReplicas, "NotEnoughReplicas"),
        ];
        for (code, remedy) in cases {
            let topic = "orders".into();
            let fault = Fault::from(KafkaSinkError::Topic { topic, code });
            assert!(matches!(fault, Fault::SinkDown { .. }), "{fault:?}");
            assert!(fault.detail().starts_with("topic orders "), "{fault:?}");
            assert!(fault.detail().contains(remedy), "{fault:?}");
        }
    }
}
