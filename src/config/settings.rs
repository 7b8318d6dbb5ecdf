//! The settings of all components, and the sections in which they are written.

use jetsink_base::value::Defaulted;
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::{ConsumerSettings, PublisherSettings};
use jetsink_runner::{DeliverySettings, RejectionSettings};
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::{Sharing, SinkFacts, WrittenIn};
use jetsink_stages::authenticity::AuthenticityTable;
use jetsink_stages::encryption::EncryptionTable;
use jetsink_stages::metadata::{MetadataSettings, SecurityLabelTable};
use jetsink_stages::policy::PolicyTable;
use jetsink_stages::transform::TransformTable;
use jetsink_stages::{GateSettings, RuleContext, SizeLimits};
use jetsink_telemetry::{AdminSettings, LoggingSettings};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::partitions::Partitioned;

/// The checked configuration. Only [`super::load`] makes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// `[nats]`.
    pub connection: ConnectionSettings,
    /// `nats.context`: a context of the nats command that gives servers, credentials and TLS files; `connection.servers` is
    /// empty then. `connection.inbox_prefix` and `connection.domain` win over the context when they are set.
    pub context: Option<String>,
    /// `[consumer]`.
    pub consumer: ConsumerSettings,
    /// `[delivery]`, with what `[dead_letter]` says about rejected messages.
    pub delivery: DeliverySettings,
    /// `[dead_letter]`; `None` = rejected messages stay on the stream.
    pub dead_letter: Option<PublisherSettings>,
    /// Without `dead_letter`: where dead letters go once a stream captures their subject.
    pub awaited_dead_letter: Option<Box<PublisherSettings>>,
    /// `[message_metadata]`, `[message_authenticity]`, `[size_policy]`, `[pre_sink_policy]`,
    /// `[transform]`, `[encryption]`.
    pub gate: GateSettings,
    /// `[sink]`.
    pub sink: Box<SinkTable>,
    /// One of the sink's facts as it was at loading, since a directory compares each pair of pipelines.
    pub sink_sharing: Sharing,
    /// What jetsink needs to notice rules and paths that do not fit the messages.
    pub rule_context: RuleContext,
    /// A setting of the sink has `{instance}`, so each daemon may have a destination of its own.
    pub has_sink_per_instance: bool,
    /// The sink's URL is written in the file or in a flag, and does not come from a secret or a variable.
    pub has_written_url: bool,
    /// `dead_letter.include_payload` is set, and does not just have its default.
    pub has_payload_choice: bool,
    /// The rules of an extended file that a section of this file replaces.
    pub dropped_rules: Vec<super::DroppedRules>,
    /// `[admin]`.
    pub admin: AdminSettings,
    /// `[logging]`.
    pub logging: LoggingSettings,
    /// The settings that give way to limits of the server and the durable.
    pub defaulted: Defaulted,
    /// Warnings for the log at start, without secrets.
    pub warnings: Vec<String>,
    /// Those of the `warnings` that concern a variable of the process.
    pub environment_warnings: Vec<String>,
    /// With `consumer.partitions`, these settings stand for one pipeline for each partition.
    pub partitioned: Option<Partitioned>,
    /// Where the configuration comes from, for the commands that jetsink advises.
    pub location: super::Location,
}

impl Settings {
    /// What the sink states about itself now. A URL in a secret is read again, so keep the result
    /// rather than ask for each message.
    pub fn sink_facts(&self) -> SinkFacts {
        let written_in = match self.location.flags {
            Some(_) => WrittenIn::Flags,
            None => WrittenIn::File,
        };
        self.sink
            .facts_as_written(&self.consumer.stream, &self.consumer.durable, written_in)
    }

    /// Refuses what needs a sink, such as `an audit`, if this pipeline only watches its durable.
    pub fn require_sink(&self, what: &'static str) -> Result<(), OnlyWatches> {
        if self.consumer.watches() {
            let durable = self.consumer.durable.clone();
            return Err(OnlyWatches { what, durable });
        }
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "{what} is not possible with consumer.mode = \"watch\": the application of durable {durable} \
     handles its messages, and jetsink has no sink"
)]
pub struct OnlyWatches {
    what: &'static str,
    durable: String,
}

// Each section is declared where it is used. Doc comments are the descriptions of the JSON Schema.
/// The configuration of jetsink.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Sections {
    /// The connection to the NATS servers. Use at most one authentication method: user and
    /// password, token, nkey seed, credentials or context. An auth callout may need a token beside
    /// the user or the credentials. See docs/guides/connecting.md.
    pub(super) nats: ConnectionSettings,
    /// The stream and its durable consumer. If the durable exists, jetsink compares it with the
    /// keys that you set here, and ignores the other keys. If jetsink creates the durable, keys
    /// that are not set get the server's defaults, except for `max_deliver` and `max_ack_pending`.
    /// Only `run --load-again` replaces a durable. See docs/guides/consumers.md.
    pub(super) consumer: ConsumerSettings,
    /// Batching, order, retries and shutdown. Some sinks have other defaults for batches and order,
    /// such as 1250 messages a batch for the file sink; `jetsink show-config` shows them.
    pub(super) delivery: DeliverySettings,
    /// Where rejected messages go. Without this section a rejected message stays on the stream,
    /// unacknowledged, and jetsink then reports that it is not ready.
    /// See docs/guides/dead-letters.md.
    pub(super) dead_letter: DeadLetterSection,
    /// The priority, classification, labels and mission metadata of a message. jetsink takes each
    /// field from its header. Without that header, jetsink uses the first matching rule that sets
    /// the field, and otherwise the default. A blank header means that the field has no value. The
    /// header names here, in `security_labels` and in `message_authenticity` must all differ, and
    /// none may be `message-id` or begin with `Nmqtt-` or `Nats-` (except `Nats-Sinks-`).
    pub(super) message_metadata: MetadataSettings,
    /// The security labels of a message, a JSON object in the format
    /// `nats-sinks.security-label.v1`. jetsink takes the labels from a header. Without that header,
    /// jetsink uses the first rule that matches the subject, and otherwise the default.
    pub(super) security_labels: SecurityLabelTable,
    /// Verification of message signatures. See docs/guides/policy.md#signatures.
    pub(super) message_authenticity: AuthenticityTable,
    /// Size limits. A message that exceeds a limit is rejected. The limit for a total, such as
    /// `max_labels_bytes`, must be at least the limit for one part, such as `max_label_bytes`.
    #[serde(deserialize_with = "SizeSection::limits")]
    #[schemars(with = "SizeSection")]
    pub(super) size_policy: SizeLimits,
    /// Rules that a message must meet before it reaches the sink. See docs/guides/policy.md.
    pub(super) pre_sink_policy: PolicyTable,
    /// Rules that skip messages, or change what the sink gets. They run after the checks. See
    /// docs/guides/transform.md.
    pub(super) transform: TransformTable,
    /// Rules that encrypt payloads, in the sink and in dead letters. Encryption runs after the checks
    /// and the transform. See docs/guides/encryption.md.
    pub(super) encryption: EncryptionTable,
    /// Where jetsink stores messages.
    pub(super) sink: SinkTable,
    /// The HTTP listener for `/status`, `/metrics`, `/livez` and `/readyz`.
    pub(super) admin: AdminSettings,
    /// The log, on standard error.
    pub(super) logging: LoggingSettings,
}

/// `[dead_letter]`: the letters, and what happens after a rejection.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct DeadLetterSection {
    #[serde(flatten)]
    pub(super) letters: PublisherSettings,
    #[serde(flatten)]
    pub(super) rejections: RejectionSettings,
}

/// `[size_policy]`, with the switch that the other checks have too.
#[derive(Deserialize, JsonSchema)]
#[serde(default)]
struct SizeSection {
    /// `false` lifts all limits except `max_mission_metadata_bytes` and `max_batch_messages`.
    enabled: bool,
    #[serde(flatten)]
    limits: SizeLimits,
}

impl Default for SizeSection {
    fn default() -> Self {
        Self {
            enabled: true,
            limits: SizeLimits::default(),
        }
    }
}

impl SizeSection {
    fn limits<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SizeLimits, D::Error> {
        // Servers take at most 64 MiB, and JSON makes a byte six times as long at worst.
        const MESSAGE: usize = 64 << 20;
        const RECORD: usize = 1 << 30;
        let Self { enabled, limits } = Self::deserialize(deserializer)?;
        if enabled {
            return Ok(limits);
        }
        Ok(SizeLimits {
            max_payload_bytes: MESSAGE,
            max_header_count: MESSAGE,
            max_header_name_bytes: MESSAGE,
            max_header_value_bytes: MESSAGE,
            max_headers_bytes: MESSAGE,
            max_label_count: MESSAGE,
            max_label_bytes: MESSAGE,
            max_labels_bytes: MESSAGE,
            max_standard_metadata_bytes: RECORD,
            max_normalized_record_bytes: RECORD,
            ..limits
        })
    }
}
