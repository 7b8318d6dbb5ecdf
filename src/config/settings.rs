//! The settings of all components, and the sections in which they are written.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::base::value::Defaulted;
use crate::nats::{ConnectionSettings, ConsumerSettings, PublisherSettings};
use crate::runner::{DeliverySettings, RejectionSettings};
use crate::sinks::SinkTable;
use crate::stages::authenticity::AuthenticityTable;
use crate::stages::metadata::{MetadataSettings, SecurityLabelTable};
use crate::stages::policy::PolicyTable;
use crate::stages::{GateSettings, SizeLimits};
use crate::telemetry::{AdminSettings, LoggingSettings};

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
    /// `[message_metadata]`, `[message_authenticity]`, `[size_policy]`, `[pre_sink_policy]`.
    pub gate: GateSettings,
    /// `[sink]`.
    pub sink: Box<SinkTable>,
    /// `[admin]`.
    pub admin: AdminSettings,
    /// `[logging]`.
    pub logging: LoggingSettings,
    /// The settings that give way to limits of the server and the durable.
    pub defaulted: Defaulted,
    /// Warnings for the log at start, without secrets.
    pub warnings: Vec<String>,
}

// Each section is declared where it is used. Doc comments are the descriptions of the JSON Schema.
/// The configuration of jetsink.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Sections {
    /// How to reach the servers and authenticate.
    pub(super) nats: ConnectionSettings,
    /// The stream and its durable consumer.
    pub(super) consumer: ConsumerSettings,
    /// Batches, order, retries, stop.
    pub(super) delivery: DeliverySettings,
    /// Where failed messages go. Without this section they stay on the stream and readiness says so.
    pub(super) dead_letter: DeadLetterSection,
    /// Where metadata comes from: a header, else the first rule for the subject that sets the field, else the default.
    pub(super) message_metadata: MetadataSettings,
    /// Security labels, profile `nats-sinks.security-label.v1`: from a header, else from the first rule for the subject, else
    /// the default.
    pub(super) security_labels: SecurityLabelTable,
    /// Signatures of messages.
    pub(super) message_authenticity: AuthenticityTable,
    /// Limits of sizes.
    pub(super) size_policy: SizeLimits,
    /// Rules that a message must meet before it reaches the sink.
    pub(super) pre_sink_policy: PolicyTable,
    /// Where jetsink stores messages.
    pub(super) sink: SinkTable,
    /// The listener of metrics and health.
    pub(super) admin: AdminSettings,
    /// Logs, on standard error.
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
