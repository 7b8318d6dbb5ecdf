//! Settings of the nats sink.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::secret::server_url;
use jetsink_base::secret_setting;
use jetsink_base::subject::{SubjectPattern, is_service};
use jetsink_base::value::{Checks, Name, Server};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_diagnostics::{Code, Detail, Finding};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_jetstream::api::StreamInfo;
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi, SignIn, TlsSettings};
use jetsink_message::envelope::{SourceNames, bucket_of};
use jetsink_message::record::{BrokerRecord, Record, Template};
use jetsink_nats::{Connection, LastTrouble, NatsError, apply_context, apply_urls};
use jetsink_sinks_contract::abilities::Overwriting;
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::misreading::{Corrected, KeyValue, Misreading};
use jetsink_sinks_contract::{
    Abilities, CopyRoute, DeliveryNeeds, DestinationCheck, DestinationKind, FactsContext, KeyOrder,
    LastWriteWins, LateWrite, OpenError, Sharing, SinkAddress, SinkFacts, SinkInput, SinkSettings,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::bucket_keys::BucketKeys;
use super::copy::Copies;
use super::{NatsSink, target};

/// Copies messages into another stream. See docs/guides/nats-sink.md.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NatsSettings {
    /// The subject of the copies, as a template. Required. Example: `"archive.{subject}"`.
    #[serde(skip_serializing_if = "Template::is_empty")]
    pub subject: Template,
    /// The stream that must store the copies. Required. Example: `"ARCHIVE"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(with = "Name")]
    pub stream: String,
    /// With `raw`, the string that a transform computes is published without quotes.
    pub(super) record: BrokerRecord,
    /// The servers to publish to, if not those of `nats.servers`, such as `tls://hub.example:4222`.
    #[schemars(with = "Vec<Server>")]
    pub(crate) servers: Vec<String>,
    #[serde(flatten)]
    credentials: Credentials,
    /// A context of the `nats` command for other servers, which allows every kind of authentication
    /// and TLS. Example: `"hub"`.
    pub(crate) context: Option<String>,
    /// The JetStream domain of the stream, if it is not the server's. Example: `"hub"`.
    #[schemars(with = "Name")]
    pub(crate) domain: Option<String>,
    /// The connection settings of `[nats]`.
    #[serde(skip)]
    own_servers: Box<ConnectionSettings>,
}

secret_setting! {
    Credentials, "the credentials (JWT and seed) for `servers`":
    "credentials_file", "credentials_env", "credentials_credential"
}

impl NatsSettings {
    const fn publishes_to_own_servers(&self) -> bool {
        self.servers.is_empty() && self.context.is_none()
    }

    /// How jetsink reaches the servers that it publishes to.
    fn connection(&self) -> Result<ConnectionSettings, NatsError> {
        let own = &*self.own_servers;
        let mut connection = if self.publishes_to_own_servers() {
            own.clone()
        } else {
            ConnectionSettings {
                context: self.context.clone(),
                sign_in: self
                    .credentials
                    .source()
                    .map_or(SignIn::Anonymous, SignIn::Credentials),
                connect_timeout: own.connect_timeout,
                request_timeout: own.request_timeout,
                ping_interval: own.ping_interval,
                ..ConnectionSettings::default()
            }
        };
        if !self.servers.is_empty() {
            apply_urls(&self.servers.join(","), &mut connection)?;
        } else if connection.servers.is_empty()
            && let Some(context) = connection.context.clone()
        {
            apply_context(&context, &mut connection)?;
        }
        if let Some(domain) = &self.domain {
            connection.api = JetStreamApi::Domain(domain.clone());
        }
        connection.name = format!("{} sink", own.name);
        Ok(connection)
    }

    pub(super) async fn connect(
        &self,
        last_error: Arc<LastTrouble>,
    ) -> Result<Connection, OpenError> {
        let opened = async { Connection::open(&self.connection()?, last_error).await }.await;
        opened.map_err(|error| {
            // The error names keys of `[nats]`.
            let section = if self.publishes_to_own_servers() {
                ""
            } else {
                "[sink.nats] instead of [nats]: "
            };
            let text = format!("{section}{error}");
            if error.is_configuration() {
                OpenError::Refused(text.into())
            } else {
                OpenError::Down(Detail::new(text, error.cause()).into())
            }
        })
    }

    /// `[nats.tls]` can look as if it covered every NATS connection.
    fn warn_of_optional_tls(&self) {
        let has_tls = self
            .servers
            .iter()
            .any(|server| server_url::has_tls(server));
        if self.own_servers.tls != TlsSettings::default() && !has_tls {
            warn!(
                "[nats.tls] does not apply to sink.nats.servers, and these servers do not \
                 require TLS; write their URLs with tls:// or wss://, or use sink.nats.context \
                 for TLS files"
            );
        }
    }

    fn route_to(&self, target: &StreamInfo) -> CopyRoute {
        let prefix = self.subject.prefix();
        let only_adds_tokens = (prefix.is_empty() || prefix.ends_with('.'))
            && self.subject.to_string() == format!("{prefix}{{subject}}");
        let servers = self
            .connection()
            .map(|connection| connection.servers)
            .unwrap_or_default();
        let is_shared = self.publishes_to_own_servers()
            || servers
                .iter()
                .any(|server| self.own_servers.servers.contains(server));
        CopyRoute {
            target: Box::new(target.clone()),
            pattern: self.pattern(),
            subject_prefix: only_adds_tokens.then(|| prefix.to_owned()),
            shared_servers: is_shared.then(|| without_credentials(&servers).join(", ")),
        }
    }

    /// A pattern for all subjects that the template can give.
    pub(super) fn pattern(&self) -> String {
        if self.subject.is_fixed() {
            return self.subject.prefix().to_owned();
        }
        self.subject
            .prefix()
            .rsplit_once('.')
            .map_or_else(|| ">".into(), |(fixed, _)| format!("{fixed}.>"))
    }
}

impl NatsSettings {
    /// A part of the address whose digest durables store. Unlike the text for the log, it never changes.
    pub(crate) fn frozen_address(&self) -> String {
        let servers = match &self.context {
            Some(context) => format!("the server of context {context}"),
            None if self.servers.is_empty() => "the same server".to_owned(),
            None => without_credentials(&self.servers).join(", "),
        };
        format!("into stream {} at {servers}", self.stream)
    }
}

impl SinkSettings for NatsSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        if self.subject.is_empty() {
            checks.missing(
                "subject",
                "write the subject of the copies, such as \"archive.{subject}\"",
            );
        }
        if self.stream.is_empty() {
            checks.missing(
                "stream",
                "write the name of the stream that stores the copies",
            );
        }
        let example = self.subject.example();
        let is_subject = SubjectPattern::parse(&example).is_ok_and(|pattern| pattern.is_literal());
        checks.require(
            self.subject.is_empty() || (is_subject && !is_service(&example)),
            &["subject"],
            "is not a subject that a stream captures",
            "write tokens separated by dots, without wildcards, such as \"archive.{subject}\"",
        );
        checks.require(
            self.servers.is_empty() || self.context.is_none(),
            &["context", "servers"],
            "both name the servers",
            "keep one of them",
        );
        checks.require(
            !self.servers.is_empty() || self.credentials.source().is_none(),
            &[
                "credentials_file",
                "credentials_env",
                "credentials_credential",
            ],
            "are credentials without servers",
            "add sink.nats.servers, or remove the credentials: without servers, the sink uses \
             the connection settings of [nats]",
        );
        checks.needs_bodies("subject", "sink.type = \"file\"");
    }

    fn use_connection(&mut self, own: &ConnectionSettings) {
        *self.own_servers = own.clone();
    }

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        let replaces_values = self.last_write_wins().is_some();
        SinkFacts {
            destination: self.destination(),
            address: SinkAddress::new(
                "nats",
                vec![self.frozen_address(), self.subject.to_string()],
            )
            .at(
                &self.server_name(),
                format!("{}/{}", self.stream, self.subject),
            ),
            kind: self.destination_kind(),
            sharing: Sharing::Shared,
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::kept_if(replaces_values),
            late_write: LateWrite::replacing_if(replaces_values),
            deletes: DeleteHandling {
                of_bucket: BucketDeletes::by_templates(&[("subject", &self.subject)])
                    .for_stream(&self.stream),
                addressed_by: Some(self.subject.paths().cloned().collect()),
                ..DeleteHandling::STORED
            },
            decisive_settings: Vec::new(),
            keys_reading_body: Vec::from_iter(
                self.subject.reads_body().then(|| "subject".to_owned()),
            ),
            key_values: KeyValue::all("sink.nats.subject", self.subject.paths()),
            misreadings: Vec::from_iter(Misreading::of_template(
                "sink.nats.subject",
                &self.subject,
                Corrected::Address,
            )),
            partial_outages: PartialOutages::default(),
            // Each batch ends with a wait for the last confirmations, so large batches are faster.
            delivery: DeliveryNeeds::with_batches_of(2000),
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            overwriting: Some(self),
            notices_loss: true,
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let copy = Copies::new(&self.subject, &self.stream).copy(record, self.record)?;
        let mut input = SinkInput::default();
        input.add("subject", copy.subject);
        for (name, value) in copy.headers.iter() {
            input.add_header(name, value);
        }
        input.add("payload", copy.body);
        Ok(input)
    }

    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            let connection = match self.connect(Arc::default()).await {
                Ok(connection) => connection,
                Err(error) => {
                    let seen = format!("the nats sink cannot connect: {error}");
                    let seen = Detail::new(seen, error.cause());
                    return DestinationCheck {
                        findings: vec![Finding::warning(
                            Code::NotSeen,
                            seen,
                            "check the server and the connection settings of the sink; jetsink \
                             keeps retrying",
                        )],
                        ..DestinationCheck::default()
                    };
                }
            };
            let found = connection.stream(&self.stream).await;
            connection.close(Duration::from_secs(1)).await;
            let copies = found.as_ref().ok().map(|target| self.route_to(target));
            DestinationCheck {
                copies,
                ..target::check(&self.stream, &self.pattern(), found)
            }
        })
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            self.warn_of_optional_tls();
            let last_error = Arc::<LastTrouble>::default();
            let connection = self.connect(Arc::clone(&last_error)).await?;
            Ok(Arc::new(NatsSink::new(connection, last_error, self)) as _)
        })
    }
}

impl NatsSettings {
    fn destination_kind(&self) -> DestinationKind {
        if !self.publishes_to_own_servers() {
            return DestinationKind::Plain;
        }
        let api = self
            .domain
            .clone()
            .map_or_else(|| self.own_servers.api.clone(), JetStreamApi::Domain);
        DestinationKind::OwnAccount {
            subjects: vec![
                self.pattern(),
                format!("{}.STREAM.INFO.{}", api.prefix(), self.stream),
            ],
        }
    }

    /// As the beginning of an address of `--to`.
    fn server_name(&self) -> String {
        let first = self
            .servers
            .first()
            .map(|server| server_url::redact(server));
        let other = self.context.clone().or(first);
        other.unwrap_or_else(|| "stream:".to_owned())
    }

    fn destination(&self) -> String {
        let servers = match &self.context {
            Some(context) => format!("the server of context {context}"),
            None if self.servers.is_empty() => "the same server".to_owned(),
            None => without_credentials(&self.servers).join(", "),
        };
        format!("into stream {} at {servers}", self.stream)
    }
}

impl Overwriting for NatsSettings {
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>> {
        if bucket_of(&self.stream).is_none() || self.subject.is_unique() {
            return None;
        }
        Some(Box::new(BucketKeys::new(self)))
    }
}

fn without_credentials(servers: &[String]) -> Vec<String> {
    servers
        .iter()
        .map(|server| server_url::redact(server))
        .collect()
}

/// Does not show the servers: a URL can contain a password.
impl std::fmt::Debug for NatsSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = formatter.debug_struct("NatsSettings");
        shown
            .field("subject", &self.subject)
            .field("stream", &self.stream)
            .finish_non_exhaustive()
    }
}
