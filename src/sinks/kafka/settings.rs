//! Settings of the kafka sink.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::value::address::{is_host_name, is_loopback};
use jetsink_base::value::{ByteSize, Checks, Password, SecretText};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{BrokerRecord, FieldPath, HeaderFilter, Record, Template};
use jetsink_sinks_contract::abilities::Overwriting;
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::facts::names_in_use;
use jetsink_sinks_contract::misreading::{Corrected, KeyValue, Misreading};
use jetsink_sinks_contract::{
    Abilities, DeliveryNeeds, DestinationCheck, DestinationKind, FactsContext, KeyOrder,
    LastWriteWins, LateWrite, ListedData, MessageList, OpenError, Sharing, SinkAddress, SinkFacts,
    SinkInput, SinkSettings,
};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::oauth::OAuth2Settings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::compaction::Compaction;
use super::properties::Properties;
use super::record::Encoder;
use super::topic::{self, Topics};
use super::{KafkaSink, check};

const DEFAULT_PORT: u16 = 9092;
/// The open transaction of a killed daemon hides later records from readers this long.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_PREFIX: usize = 64;
const JOURNAL_SIZES: std::ops::RangeInclusive<u64> = 64 << 10..=1 << 30;

/// Produces messages to Kafka. It is in the packages and the image; other builds need
/// `--features kafka`. See docs/guides/kafka-sink.md.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KafkaSettings {
    /// The bootstrap brokers, separated by commas. Required.
    /// Example: `"kafka-1:9092,kafka-2:9092"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) brokers: String,
    /// The topic, as a template. It must exist. Required. Example: `"shop.{tokens[0]}"`.
    #[serde(skip_serializing_if = "Template::is_empty")]
    pub(crate) topic: Template,
    /// The key, as a template. Records with the same key share a partition, and keep their
    /// order when writes fail. Not set: records have no key, and spread over the partitions. Example: `"{subject}"`.
    pub key: Option<Template>,
    /// Write a message that lacks a value of `key` without a key. Otherwise it gets a dead letter.
    pub(super) optional_key: bool,
    /// Write an empty payload as a null value, which deletes its key from a compacted topic. If `key`
    /// is `{subject}` or `{kv_key}`, the marker of an expired message also becomes a null value. A
    /// key-value bucket in a compacted topic needs no such setting.
    pub(crate) tombstones: bool,
    /// The timestamp of a record: when jetsink sent it, or when the stream stored the message.
    /// Kafka's retention counts from this time.
    pub(super) timestamp: RecordTimestamp,
    /// With `raw`, the string that a transform computes is published without quotes.
    pub(super) record: BrokerRecord,
    /// Forward headers, except credentials and commands to nats-server.
    pub(super) forward_headers: bool,
    /// Additional headers not to forward.
    pub(super) omit_headers: Vec<String>,
    /// Headers to forward although their names look like those of credentials.
    pub(super) keep_headers: Vec<String>,
    /// Write each batch in a transaction, so that `read_committed` readers get each message once.
    /// Otherwise a redelivered message is stored again.
    pub(crate) transactional: bool,
    /// The prefix of the `transactional.id` and of the journal's topic. jetsink appends the names
    /// of the stream and the durable.
    pub(super) transactional_prefix: String,
    /// How much of the journal is kept in memory, at about 4 bytes for each message and 200 for
    /// each transaction. Its topic keeps twice as much.
    pub(super) journal_size: ByteSize,
    /// Connect with TLS. Not set: no TLS, but a PLAIN password or an access token for another host
    /// then needs a choice. Example: `true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tls: Option<bool>,
    #[serde(flatten)]
    pub(super) tls_files: TlsFiles,
    /// The user name for SASL. Example: `"jetsink"`.
    pub(super) user: Option<String>,
    #[serde(flatten)]
    pub(super) password: Password,
    /// The SASL mechanism for `user`. With `oauth2` it is OAUTHBEARER.
    pub(super) sasl_mechanism: SaslMechanism,
    /// Access tokens for SASL OAUTHBEARER, from the OAuth 2.0 client credentials flow.
    pub(super) oauth2: OAuth2Settings,
    /// Properties of librdkafka. Their values are never shown. Those that would break a guarantee
    /// are refused. Example: `{ "compression.type" = "zstd" }`.
    #[serde(skip_serializing)]
    #[schemars(with = "BTreeMap<String, SecretText>")]
    pub(super) properties: Properties,
}

/// The timestamp of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RecordTimestamp {
    /// When jetsink sent the record.
    Sent,
    /// When the stream stored the message.
    Stored,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(super) enum SaslMechanism {
    /// The password itself is sent.
    #[serde(rename = "PLAIN")]
    Plain,
    /// SCRAM with SHA-256.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// SCRAM with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// An access token from `oauth2`.
    #[serde(rename = "OAUTHBEARER")]
    OAuthBearer,
}

impl SaslMechanism {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

impl Default for KafkaSettings {
    fn default() -> Self {
        Self {
            brokers: String::new(),
            topic: Template::default(),
            key: None,
            optional_key: false,
            tombstones: false,
            timestamp: RecordTimestamp::Sent,
            record: BrokerRecord::default(),
            forward_headers: true,
            omit_headers: Vec::new(),
            keep_headers: Vec::new(),
            transactional: false,
            transactional_prefix: "jetsink".into(),
            journal_size: ByteSize(16 << 20),
            tls: None,
            tls_files: TlsFiles::default(),
            user: None,
            password: Password::default(),
            sasl_mechanism: SaslMechanism::Plain,
            oauth2: OAuth2Settings::default(),
            properties: Properties::default(),
        }
    }
}

/// Each broker as `host:port`, in lower case. `None` if one is anything else, such as a URL.
pub(super) fn parse_brokers(text: &str) -> Option<Vec<String>> {
    let parse = |broker: &str| {
        let (host, port) = match broker.rsplit_once(':') {
            Some((host, port)) if !broker.ends_with(']') => (host, port.parse().ok()?),
            Some(_) | None => (broker, DEFAULT_PORT),
        };
        let in_brackets = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let is_ipv6 = in_brackets.is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
        let is_valid = (is_ipv6 || is_host_name(host)) && port != 0;
        is_valid.then(|| format!("{}:{port}", host.to_lowercase()))
    };
    text.split(',').map(str::trim).map(parse).collect()
}

impl KafkaSettings {
    pub(super) fn has_tls(&self) -> bool {
        self.tls == Some(true)
    }

    /// `None` without SASL.
    pub(super) fn sasl(&self) -> Option<SaslMechanism> {
        if self.oauth2.is_set() {
            Some(SaslMechanism::OAuthBearer)
        } else {
            self.user.as_ref().map(|_| self.sasl_mechanism)
        }
    }

    pub(super) fn transaction_timeout(&self) -> Duration {
        let written = self.properties.get("transaction.timeout.ms");
        let milliseconds = written.and_then(|timeout| timeout.parse().ok());
        milliseconds.map_or(TRANSACTION_TIMEOUT, Duration::from_millis)
    }

    /// What a compacted topic gets.
    pub(crate) fn bucket_deletes(&self) -> BucketDeletes {
        self.key.as_ref().map_or(BucketDeletes::Stored, |key| {
            BucketDeletes::by_templates(&[("key", key), ("topic", &self.topic)])
        })
    }

    /// Whether a deletion marker can become a tombstone. It has only a subject, and must not delete
    /// a key that other subjects share.
    pub(super) fn has_tombstones_for_markers(&self) -> bool {
        let Some(key) = self.key.as_ref().filter(|_| self.tombstones) else {
            return false;
        };
        key.bare_paths().any(FieldPath::identifies_subject)
            && self.bucket_deletes() == BucketDeletes::Applied
    }

    fn check_oauth(&self, checks: &mut Checks<'_>) {
        self.oauth2.check("kafka", &TlsFiles::default(), checks);
        checks.require(
            self.oauth2 != OAuth2Settings::default(),
            &["sasl_mechanism"],
            "needs access tokens",
            "set sink.kafka.oauth2.token_url, client_id and client_secret_file",
        );
        checks.require(
            self.user.is_none() && self.password.source().is_none(),
            &[
                "user",
                "password_file",
                "password_env",
                "password_credential",
            ],
            "cannot be used with OAUTHBEARER",
            "remove it, or remove sink.kafka.oauth2",
        );
        checks.require(
            matches!(
                self.sasl_mechanism,
                SaslMechanism::Plain | SaslMechanism::OAuthBearer
            ),
            &["sasl_mechanism"],
            "does not use sink.kafka.oauth2",
            "remove one of the two",
        );
        self.check_secret_in_the_clear("access token", checks);
    }

    fn check_secret_in_the_clear(&self, secret: &str, checks: &mut Checks<'_>) {
        let is_local = |broker: &str| {
            broker
                .rsplit_once(':')
                .is_none_or(|(host, _)| is_loopback(host))
        };
        if self.tls.is_none() && !self.brokers.split(',').all(is_local) {
            let remedy =
                format!("set sink.kafka.tls = true, or false to send the {secret} in the clear");
            checks.missing("tls", &remedy);
        }
    }

    fn check_connection(&mut self, checks: &mut Checks<'_>) {
        let remedy = "write them like \"kafka-1:9092,kafka-2:9092\", without a scheme or a user";
        match parse_brokers(&self.brokers) {
            Some(brokers) => self.brokers = brokers.join(","),
            None if self.brokers.is_empty() => checks.missing("brokers", remedy),
            None => checks.refuse("brokers", "is not a list of hosts with ports", remedy),
        }
        self.tls_files.check(checks);
        checks.require(
            self.has_tls() || !self.tls_files.is_set(),
            &["ca_file", "certificate_file", "key_file"],
            "has no effect without TLS",
            "set sink.kafka.tls = true",
        );
        if self.oauth2 == OAuth2Settings::default()
            && self.sasl_mechanism != SaslMechanism::OAuthBearer
        {
            self.check_password(checks);
        } else {
            self.check_oauth(checks);
        }
    }

    fn check_password(&self, checks: &mut Checks<'_>) {
        let has_password = self.password.source().is_some();
        checks.require(
            self.user.is_some() || !(has_password || self.sasl_mechanism != SaslMechanism::Plain),
            &[
                "password_file",
                "password_env",
                "password_credential",
                "sasl_mechanism",
            ],
            "has no effect without a SASL user",
            "set sink.kafka.user",
        );
        checks.require(
            self.user.is_none() || has_password,
            &["user"],
            "has no password",
            "set sink.kafka.password_file, password_env or password_credential",
        );
        if has_password && self.sasl_mechanism == SaslMechanism::Plain {
            self.check_secret_in_the_clear("password", checks);
        }
    }

    fn check_records(&self, checks: &mut Checks<'_>) {
        let remedy = "write a topic such as \"orders\" or \"shop.{tokens[0]}\"";
        if self.topic.is_empty() {
            checks.missing("topic", remedy);
        } else if let Some(problem) = Topics::new(self).problem_of(&self.topic.example()) {
            checks.refuse("topic", problem, remedy);
        }
        checks.require(
            self.key.is_some() || !self.tombstones,
            &["tombstones"],
            "needs a Kafka key, which tells Kafka what to delete",
            "set sink.kafka.key",
        );
        checks.require(
            self.key.is_some() || !self.optional_key,
            &["optional_key"],
            "has no effect without a Kafka key",
            "set sink.kafka.key",
        );
        checks.needs_bodies("topic", "another sink.type");
    }

    fn check_transactions(&self, checks: &mut Checks<'_>) {
        let prefix = &self.transactional_prefix;
        checks.require(
            prefix.len() <= MAX_PREFIX && prefix.chars().all(topic::is_allowed),
            &["transactional_prefix"],
            "is not a valid start of a topic name",
            "write up to 64 ASCII letters, digits, dots, - and _",
        );
        checks.require(
            JOURNAL_SIZES.contains(&self.journal_size.0),
            &["journal_size"],
            "is out of range",
            "write a size from \"64 KiB\" to \"1 GiB\"",
        );
        // By value, since `show-config` writes the defaults too.
        let default = Self::default();
        for (key, is_changed) in [
            (
                "transactional_prefix",
                self.transactional_prefix != default.transactional_prefix,
            ),
            ("journal_size", self.journal_size != default.journal_size),
        ] {
            if !self.transactional && is_changed {
                checks.warn(format!(
                    "sink.kafka.{key} has no effect without sink.kafka.transactional = true"
                ));
            }
        }
    }
}

impl SinkSettings for KafkaSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_connection(checks);
        self.check_records(checks);
        checks.header_names("omit_headers", &self.omit_headers);
        checks.header_names("keep_headers", &self.keep_headers);
        self.check_transactions(checks);
        self.properties.check(self.transactional, checks);
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let templates = self.key.iter().chain([&self.topic]);
        let key_setting = |key: &Template| format!("key = {key}");
        let mut decisive_settings = names_in_use([
            ("tombstones", self.tombstones),
            ("transactional", self.transactional),
        ]);
        decisive_settings.extend(self.key.as_ref().map(key_setting));
        // Kafka allows no braces in a topic, so only the key can be misread.
        let misread_key = |key| {
            Misreading::of_template("sink.kafka.key", key, Corrected::Setting(key_setting(key)))
        };
        let first_broker = self.brokers.split(',').next().unwrap_or_default().trim();
        SinkFacts {
            destination: format!("into Kafka topic {} at {}", self.topic, self.brokers),
            address: SinkAddress::new("kafka", vec![self.topic.to_string()])
                .at(&format!("kafka://{first_broker}"), self.topic.to_string()),
            kind: DestinationKind::Cluster {
                brokers: self.brokers.clone(),
            },
            // A second producer with the same transactional id would fence the daemon.
            sharing: if self.transactional {
                Sharing::OneWriter
            } else {
                Sharing::Shared
            },
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::kept_if(self.key.is_some()),
            late_write: LateWrite::replacing_if(self.has_shared_keys()),
            deletes: DeleteHandling {
                of_bucket: self.bucket_deletes(),
                takes_markers: self.takes_markers(pipeline.stream),
                addressed_by: Some(templates.flat_map(Template::paths).cloned().collect()),
                may_only_append: true,
                of_collection: None,
            },
            decisive_settings,
            keys_reading_body: self.keys_reading_body(),
            key_values: KeyValue::all("sink.kafka.key", self.key.iter().flat_map(Template::paths)),
            misreadings: Vec::from_iter(self.key.as_ref().and_then(misread_key)),
            partial_outages: PartialOutages {
                has_template: !self.topic.is_fixed(),
                needs_whole_history: self.key.is_some(),
                ..PartialOutages::default()
            },
            // Each batch ends with a wait for the last confirmations, so large batches are faster.
            delivery: DeliveryNeeds::with_batches_of(2000),
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            overwriting: Some(self),
            message_list: Some(self),
            notices_loss: true,
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        Encoder::new(self).input(record)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(check::destination(self, source))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            match KafkaSink::open(self, source).await {
                Ok(sink) => Ok(Arc::new(sink) as _),
                Err(error) => Err(OpenError::Down(error.detail().into())),
            }
        })
    }
}

impl KafkaSettings {
    pub(super) fn takes_markers(&self, stream: &str) -> bool {
        self.has_tombstones_for_markers()
            || self.bucket_deletes().for_stream(stream) == BucketDeletes::Applied
    }

    fn keys_reading_body(&self) -> Vec<String> {
        let templates = [("topic", Some(&self.topic)), ("key", self.key.as_ref())];
        let reading = templates
            .into_iter()
            .filter(|(_, template)| template.is_some_and(Template::reads_body));
        reading.map(|(key, _)| key.to_owned()).collect()
    }

    fn has_shared_keys(&self) -> bool {
        self.key.as_ref().is_some_and(|key| !key.is_unique())
    }
}

impl MessageList for KafkaSettings {
    fn listed_data<'a>(
        &'a self,
        _source: &'a SourceNames,
    ) -> BoxFuture<'a, Result<ListedData, OpenError>> {
        let data = if self.transactional {
            let text = "the journal of a transactional sink would skip the messages; send them through a durable \
                        of another name instead";
            ListedData::Obstructs(text.to_owned())
        } else {
            ListedData::NotListed
        };
        Box::pin(std::future::ready(Ok(data)))
    }
}

impl Overwriting for KafkaSettings {
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>> {
        self.has_shared_keys()
            .then(|| Box::new(Compaction::new(self)) as _)
    }
}

/// Shows no file names: somebody may have written a key in place of its file.
impl std::fmt::Debug for KafkaSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("KafkaSettings")
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
