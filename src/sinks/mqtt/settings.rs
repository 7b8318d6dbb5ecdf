//! Settings of the MQTT sink.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use jetsink_base::secret::server_url;
use jetsink_base::value::{Checks, ConfigDuration, Password, Url};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{BrokerRecord, HeaderFilter, Record, Template};
use jetsink_sinks_contract::abilities::Overwriting;
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::facts::names_in_use;
use jetsink_sinks_contract::last_write::TemplateTargets;
use jetsink_sinks_contract::misreading::{Corrected, KeyValue, Misreading};
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    Abilities, DeliveryNeeds, DestinationCheck, DestinationKind, ExclusiveUse, FactsContext,
    KeyOrder, LastWriteWins, LateWrite, OpenError, Sharing, SinkAddress, SinkFacts, SinkInput,
    SinkSettings,
};
use jetsink_sinks_kit::tls::TlsFiles;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MqttSink;
use super::connector::Connector;
use super::error::LinkError;
use super::packet::Protocol;
use super::reason::Reason;
use super::topic::{Topics, fault_of};

/// The default client id, without the instance at its end.
const DEFAULT_ID_PREFIX: &str = "jetsink-{durable}-";

/// Publishes messages to an MQTT broker. See docs/guides/mqtt.md.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MqttSettings {
    /// The broker: `mqtt://host:1883`, `mqtts://host:8883` for TLS, or `ws://` and `wss://` for
    /// WebSocket. Required, unless `url_file`, `url_env` or `url_credential` is set.
    /// Example: `"mqtt://127.0.0.1:1883"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    /// The topic, as a template. Not set: the topic that nats-server's MQTT gateway maps the
    /// subject to, such as `orders/new` for `orders.new`. Example: `"shop/{tokens[1]}"`.
    pub(crate) topic: Option<Template>,
    /// Publish each top-level field of a JSON object to `<topic>/<field name>`, without the
    /// message's headers. Strings lose their quotes.
    pub(super) topic_per_field: bool,
    /// The quality of service.
    #[schemars(range(max = 2))]
    pub(crate) qos: u8,
    /// Have the broker keep the last message of each topic for new subscribers.
    pub(crate) retain: bool,
    /// With `retain`, let an empty payload delete the retained message of its topic. Otherwise such a
    /// message is rejected, unless it is the delete of a key-value bucket.
    pub(crate) delete_retained: bool,
    /// How long the broker keeps a message for subscribers that are offline. MQTT 5 only.
    /// Example: `"1h"`.
    #[schemars(with = "ConfigDuration")]
    pub(crate) expiry: Option<ConfigDuration>,
    /// With `raw`, the string that a transform computes is published without quotes.
    pub(super) record: BrokerRecord,
    /// Forward headers as user properties, except credentials and commands to nats-server. MQTT 5
    /// only.
    pub(crate) forward_headers: bool,
    /// Additional headers not to forward.
    pub(crate) omit_headers: Vec<String>,
    /// Headers to forward although their names look like those of credentials.
    pub(crate) keep_headers: Vec<String>,
    /// The user name at the broker. Example: `"jetsink"`.
    pub(crate) user: Option<String>,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// The protocol name to offer in the TLS handshake, for a broker that shares its port with
    /// other protocols. Example: `"mqtt"`.
    pub(crate) alpn: Option<String>,
    /// The client id. It must differ between daemons, because two clients with one id disconnect
    /// each other. `{durable}` is the durable's name, `{instance}` is `JETSINK_INSTANCE` or the
    /// host name.
    pub(crate) client_id: String,
    /// A topic for the retained message `online` or `offline`. It may contain `{instance}`.
    /// Example: `"jetsink/{instance}"`.
    pub(crate) status_topic: Option<String>,
    /// The MQTT version. `auto` uses 5, or 3.1.1 if the broker does not support 5.
    pub version: MqttVersion,
}

/// The version of MQTT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MqttVersion {
    /// MQTT 5, or MQTT 3.1.1 if the broker does not speak 5.
    #[default]
    #[serde(rename = "auto")]
    Auto,
    /// MQTT 5.
    #[serde(rename = "5")]
    V5,
    /// MQTT 3.1.1.
    #[serde(rename = "3.1.1")]
    V311,
}

/// Where the broker is.
pub(super) struct Broker {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) has_tls: bool,
    /// The URL for the WebSocket handshake. Its query can hold a token.
    pub(super) websocket_url: Option<String>,
}

impl Default for MqttSettings {
    fn default() -> Self {
        Self {
            url: Url::default(),
            url_source: UrlSource::default(),
            topic: None,
            topic_per_field: false,
            qos: 1,
            retain: false,
            delete_retained: false,
            expiry: None,
            record: BrokerRecord::default(),
            forward_headers: true,
            omit_headers: Vec::new(),
            keep_headers: Vec::new(),
            user: None,
            password: Password::default(),
            tls: TlsFiles::default(),
            alpn: None,
            client_id: format!("{DEFAULT_ID_PREFIX}{{instance}}"),
            status_topic: None,
            version: MqttVersion::default(),
        }
    }
}

impl Broker {
    pub(super) fn parse(url: &Url) -> Result<Self, String> {
        let (scheme, rest) = url.expose().split_once("://").unwrap_or_default();
        let (usual_port, has_tls, is_websocket) = match scheme {
            "mqtt" => (1883, false, false),
            "mqtts" => (8883, true, false),
            "ws" => (80, false, true),
            "wss" => (443, true, true),
            _ => return Err("the scheme must be mqtt, mqtts, ws or wss".into()),
        };
        let path_start = rest.find(['/', '?']).filter(|_| is_websocket);
        let (authority, path) = rest.split_at(path_start.unwrap_or(rest.len()));
        let server = server_url::parse(authority).map_err(|error| error.to_string())?;
        if server.user_info.is_some() {
            return Err(
                "the URL contains a user or a password, which belong in sink.mqtt.user and \
                 sink.mqtt.password_file"
                    .into(),
            );
        }
        let address = server.address;
        let (host, port) = match address
            .rsplit_once(':')
            .map(|(host, port)| (host, port.parse()))
        {
            Some((host, Ok(port))) => (host, port),
            _ => (&*address, usual_port),
        };
        let usual_path = if path.starts_with('/') { "" } else { "/mqtt" };
        let websocket_url = is_websocket.then(|| format!("{scheme}://{address}{usual_path}{path}"));
        if let Some(Err(error)) = websocket_url.as_deref().map(str::parse::<Uri>) {
            return Err(format!("is not a valid URL: {error}"));
        }
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            has_tls,
            websocket_url,
        })
    }
}

impl UrlSettings for MqttSettings {
    const SECTION: &'static str = "sink.mqtt";
    const EXAMPLE: &'static str = "mqtt://host:1883";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        match Broker::parse(url) {
            Ok(broker) => {
                let remedy = "write the URL as \"mqtts://host:8883\" or \"wss://host/mqtt\"";
                self.tls.check_scheme(broker.has_tls, remedy, checks);
                checks.require(
                    broker.has_tls || self.alpn.is_none(),
                    &["alpn", "url"],
                    "needs TLS, but sink.mqtt.url does not use TLS",
                    remedy,
                );
            }
            Err(fault) => checks.refuse(
                "url",
                fault,
                "write the broker as \"mqtt://host:1883\", \"mqtts://host:8883\" for TLS, or \"wss://host/mqtt\" for \
                 WebSocket",
            ),
        }
    }
}

impl MqttSettings {
    /// Replaces `{instance}`. The durable is filled in when the sink connects.
    fn expand_client_id(&mut self, checks: &mut Checks<'_>) {
        let is_default = self.client_id == Self::default().client_id;
        let parts = self.client_id.split("{durable}").map(|part| {
            let mut part = part.to_owned();
            checks.replace_instance("client_id", &mut part);
            part
        });
        self.client_id = parts.collect::<Vec<_>>().join("{durable}");
        if is_default {
            // nats-server refuses dots. Host names have no underscores, so two hosts keep different ids.
            self.client_id = self.client_id.replace('.', "_");
        }
    }

    pub(crate) fn bucket_deletes(&self) -> BucketDeletes {
        let topic = Vec::from_iter(self.topic.iter().map(|topic| ("topic", topic)));
        match BucketDeletes::by_templates(&topic) {
            _ if !self.retain => BucketDeletes::Stored,
            // Only the payload names the fields.
            BucketDeletes::Applied if self.topic_per_field => {
                BucketDeletes::Lost("topic_per_field")
            }
            deletes @ (BucketDeletes::Stored | BucketDeletes::Applied | BucketDeletes::Lost(_)) => {
                deletes
            }
        }
    }

    /// These settings with another client id, since the same id would end the connection of the running sink.
    pub(super) fn for_check(&self, suffix: &str) -> Self {
        Self {
            client_id: format!("{}-{suffix}", self.client_id),
            status_topic: None,
            ..self.clone()
        }
    }

    /// Whether the error can mean that the broker admits only the configured client id. Brokers give the same responses to a wrong
    /// password and to a client id that they do not know.
    fn may_be_bound_to_client_id(&self, error: &LinkError) -> bool {
        let is_custom_id = !self.client_id.starts_with(DEFAULT_ID_PREFIX);
        let is_cut_off =
            matches!(error, LinkError::NoConnack(end) if matches!(**end, LinkError::Closed));
        let is_refused = matches!(
            error.refusal(),
            Some(Reason::CLIENT_ID_INVALID | Reason::NOT_AUTHORIZED)
        );
        is_custom_id && (is_refused || (is_cut_off && self.tls.certificate_file.is_some()))
    }
}

impl SinkSettings for MqttSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_url_keys(checks);
        checks.header_names("omit_headers", &self.omit_headers);
        checks.header_names("keep_headers", &self.keep_headers);
        self.tls.check(checks);
        if self
            .alpn
            .as_ref()
            .is_some_and(|name| !(1..=255).contains(&name.len()))
        {
            checks.refuse(
                "alpn",
                "must have 1 to 255 bytes",
                "write a name such as \"mqtt\"",
            );
        }
        checks.require(
            self.user.is_some() || self.password.source().is_none(),
            &[
                "password_file",
                "password_env",
                "password_credential",
                "user",
            ],
            "is a password without a user",
            "set sink.mqtt.user",
        );
        self.expand_client_id(checks);
        if let Some(topic) = &mut self.status_topic {
            checks.replace_instance("status_topic", topic);
            if let Some(fault) = fault_of(topic) {
                checks.refuse(
                    "status_topic",
                    fault,
                    "write a topic such as \"jetsink/{instance}\"",
                );
            }
        }
        if let Some(fault) = self
            .topic
            .as_ref()
            .and_then(|topic| fault_of(&topic.example()))
        {
            checks.refuse("topic", fault, "write a topic such as \"shop/{tokens[1]}\"");
        }
        if let Some(expiry) = self.expiry {
            checks.at_least("expiry", expiry, Duration::from_secs(1));
        }
        if self.expiry.is_some() && self.version == MqttVersion::V311 {
            checks.warn("sink.mqtt.expiry has no effect: MQTT 3.1.1 has no message expiry");
        }
        if self.delete_retained && !self.retain {
            checks.warn("sink.mqtt.delete_retained has no effect without sink.mqtt.retain = true");
        }
        checks.needs_bodies("url", "another sink.type");
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let topic = self.topic.as_ref();
        let paths = || topic.into_iter().flat_map(Template::paths);
        let misread = |topic| Misreading::of_template("sink.mqtt.topic", topic, Corrected::Address);
        let replaces_values = self.last_write_wins().is_some();
        SinkFacts {
            destination: format!("to {}", self.shown_url()),
            address: SinkAddress::of_server(
                "mqtt",
                self,
                topic.map(ToString::to_string).unwrap_or_default(),
                pipeline,
            ),
            kind: DestinationKind::Plain,
            sharing: Sharing::Exclusive(self.exclusive_use(pipeline.durable)),
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::kept_if(replaces_values),
            late_write: LateWrite::replacing_if(replaces_values),
            deletes: DeleteHandling {
                of_bucket: self.bucket_deletes(),
                takes_markers: self.takes_markers(pipeline.stream),
                addressed_by: Some(paths().cloned().collect()),
                may_only_append: false,
                of_collection: None,
            },
            decisive_settings: names_in_use([("retain", self.retain)]),
            keys_reading_body: self.keys_reading_body(),
            key_values: KeyValue::all("sink.mqtt.topic", paths()),
            misreadings: Vec::from_iter(topic.and_then(misread)),
            partial_outages: self.partial_outages(),
            // Each batch ends with a wait for the last responses, so large batches are faster.
            delivery: DeliveryNeeds::with_batches_of(2000),
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            overwriting: Some(self),
            gateway: Some(self),
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let target = Topics::new(self).target_of(record)?;
        let mut input = SinkInput::default();
        if target.fields.is_empty() {
            input.add("topic", target.topic);
            input.add("payload", &self.record.message(record).payload);
        }
        for field in target.fields {
            input.add("topic", field.topic);
            input.add("payload", field.payload);
        }
        Ok(input)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            let connector = Connector::new(&self.for_check("check"), source);
            match connector.connect(None).await {
                Ok(link) => {
                    let may_be_gateway = link.protocol() == Protocol::V311;
                    link.disconnect().await;
                    DestinationCheck {
                        may_be_gateway,
                        ..DestinationCheck::default()
                    }
                }
                Err(error) if self.may_be_bound_to_client_id(&error) => {
                    let seen = format!(
                        "the mqtt sink reaches {}, but its credentials are not verified: the check connects as {:?}, \
                         so that a running daemon keeps its connection, and the broker may admit only \
                         sink.mqtt.client_id ({error})",
                        self.shown_url(),
                        connector.client_id()
                    );
                    let findings = vec![Finding::info(Code::NotSeen, seen)];
                    DestinationCheck {
                        findings,
                        ..DestinationCheck::default()
                    }
                }
                Err(error) => {
                    let detail = connector.describe(&error);
                    DestinationCheck::down(detail.reworded(format!("the mqtt sink has {detail}")))
                }
            }
        })
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let opened = MqttSink::open(self, Topics::new(self), source).await;
            opened
                .map(|sink| Arc::new(sink) as _)
                .map_err(|fault| OpenError::Down((&fault).into()))
        })
    }
}

impl MqttSettings {
    pub(super) fn takes_markers(&self, stream: &str) -> bool {
        self.bucket_deletes().for_stream(stream) == BucketDeletes::Applied
    }

    fn exclusive_use(&self, durable: &str) -> ExclusiveUse {
        let id = self.client_id.replace("{durable}", durable);
        ExclusiveUse::new(
            "client_id",
            format!("the MQTT client id {id:?} at {}", self.shown_url()),
            "give each pipeline its own id, such as \"jetsink-{instance}-{durable}\"",
        )
    }

    fn keys_reading_body(&self) -> Vec<String> {
        let reads_body = self.topic.as_ref().is_some_and(Template::reads_body);
        let mut keys = Vec::from_iter(reads_body.then(|| "topic".to_owned()));
        if self.topic_per_field {
            keys.push("topic_per_field".to_owned());
        }
        keys
    }

    fn partial_outages(&self) -> PartialOutages {
        let has_template = self.topic.as_ref().is_some_and(|topic| !topic.is_fixed());
        PartialOutages::of_template(has_template || self.topic_per_field)
    }
}

impl Overwriting for MqttSettings {
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>> {
        if !self.retain || self.topic.as_ref().is_some_and(Template::is_unique) {
            return None;
        }
        let topics = Topics::new(self);
        Some(Box::new(TemplateTargets {
            target: Some(move |record: &Record| {
                topics
                    .destination(&topics.target_of(record).ok()?.topic)
                    .as_order_key()
            }),
            is_partial: self.topic_per_field,
            follows_from_subject: self
                .topic
                .as_ref()
                .is_none_or(Template::follows_from_subject),
        }))
    }
}

/// Shows no file names: somebody may have written a key in place of its file.
impl std::fmt::Debug for MqttSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("MqttSettings")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(settings: &mut MqttSettings) -> Vec<String> {
        let mut checks = Checks::new("sink.mqtt", Vec::new()).for_sink(Some("host-1"), false);
        settings.check_values(&mut checks);
        checks
            .into_findings()
            .0
            .into_iter()
            .map(|mistake| mistake.wrong.what)
            .collect()
    }

    fn at(url: &str) -> MqttSettings {
        MqttSettings {
            url: url.to_owned().into(),
            ..MqttSettings::default()
        }
    }

    #[test]
    fn a_url_names_host_port_and_tls() {
        for (url, host, port, has_tls) in [
            ("mqtt://broker.example", "broker.example", 1883, false),
            ("mqtt://127.0.0.1:1884", "127.0.0.1", 1884, false),
            ("mqtts://[::1]", "::1", 8883, true),
            ("mqtts://[::1]:1", "::1", 1, true),
            ("ws://broker.example/a?b", "broker.example", 80, false),
            ("wss://[::1]", "::1", 443, true),
        ] {
            let broker = Broker::parse(&at(url).url).unwrap();
            assert_eq!(
                (&*broker.host, broker.port, broker.has_tls),
                (host, port, has_tls),
                "{url}"
            );
            assert_eq!(check(&mut at(url)), [""; 0]);
        }
        for url in [
            "",
            "broker:1883",
            "tcp://broker",
            "mqtt://me:CANARY@broker",
            "mqtt://broker/a",
            "mqtt://",
            "ws://me:CANARY@b/a",
            "ws://b/a CANARY",
        ] {
            let found = check(&mut at(url));
            assert_eq!(found.len(), 1, "{url}: {found:?}");
            assert!(!found[0].contains("CANARY"), "{found:?}");
        }
    }

    #[test]
    fn each_daemon_has_its_own_client_id() {
        let mut settings = MqttSettings {
            status_topic: Some("s/{instance}".into()),
            ..at("mqtt://b")
        };
        assert_eq!(check(&mut settings), [""; 0]);
        assert_eq!(settings.client_id, "jetsink-{durable}-host-1");
        assert_eq!(settings.status_topic.as_deref(), Some("s/host-1"));
    }

    #[test]
    fn a_websocket_url_without_a_path_gets_the_usual_one() {
        for (url, requested) in [
            ("ws://b:81", "ws://b:81/mqtt"),
            ("wss://b?t=1", "wss://b/mqtt?t=1"),
            ("ws://b/", "ws://b/"),
        ] {
            assert_eq!(
                Broker::parse(&at(url).url)
                    .unwrap()
                    .websocket_url
                    .as_deref(),
                Some(requested)
            );
        }
    }

    #[test]
    fn only_the_default_client_id_loses_its_dots() {
        for (written, expanded) in [
            (None, "jetsink-{durable}-web1_example"),
            (Some("a.{instance}"), "a.web1.example"),
        ] {
            let mut settings = at("mqtt://b");
            if let Some(written) = written {
                settings.client_id = written.into();
            }
            settings.check_values(
                &mut Checks::new("sink.mqtt", Vec::new()).for_sink(Some("web1.example"), false),
            );
            assert_eq!(settings.client_id, expanded);
        }
    }

    #[test]
    fn settings_that_do_not_fit_together_are_refused() {
        let with = |change: fn(&mut MqttSettings)| {
            let mut settings = at("mqtt://b");
            change(&mut settings);
            check(&mut settings).len()
        };
        assert_eq!(with(|own| own.tls.ca_file = Some("ca.pem".into())), 1);
        assert_eq!(
            with(|own| own.tls.certificate_file = Some("a.pem".into())),
            2
        );
        assert_eq!(with(|own| own.status_topic = Some("a/#".into())), 1);
        assert_eq!(
            with(|own| own.topic = Template::parse("{subject}/#").ok()),
            1
        );
        assert_eq!(with(|own| own.alpn = Some("mqtt".into())), 1);
        assert_eq!(with(|own| own.client_id = "{host}".into()), 1);
        assert_eq!(
            with(|own| own.expiry = Some(ConfigDuration(Duration::ZERO))),
            1
        );
    }
}
