//! Settings of the connection (`[nats]`).

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use jetsink_base::secret::SecretSource;
use jetsink_base::secret::server_url::{self, UserInfo};
use jetsink_base::secret_setting;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{Checks, ConfigDuration, FilePath, Name, Password, Server};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use crate::api::OWN_API;

/// How to reach and sign in to the servers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConnectionSettings {
    /// The servers, each as `host`, `host:port` or a URL with `nats://`, `tls://`, `ws://` or
    /// `wss://`. Required, unless `context` or the variable `NATS_URL` is set.
    /// Example: `["nats://127.0.0.1:4222"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<Server>")]
    pub servers: Vec<String>,
    /// The connection name that the server shows.
    pub name: String,
    /// How to authenticate.
    #[serde(flatten)]
    pub sign_in: SignIn,
    /// The name of a context of the `nats` command. jetsink takes the servers, the authentication
    /// and the TLS files from the context, so do not set them here. Example: `"production"`.
    pub context: Option<String>,
    /// TLS to the servers.
    pub tls: TlsSettings,
    /// Replaces `_INBOX` as the prefix of reply subjects, for a user who may not subscribe to
    /// `_INBOX.>`. Example: `"_INBOX_jetsink"`.
    #[schemars(with = "SubjectPattern")]
    pub inbox_prefix: Option<String>,
    /// The JetStream API to use.
    #[serde(flatten)]
    pub api: JetStreamApi,
    /// The timeout of one connection attempt.
    #[serde(with = "ConfigDuration")]
    pub connect_timeout: Duration,
    /// The timeout of one request to the server.
    #[serde(with = "ConfigDuration")]
    pub request_timeout: Duration,
    /// How often jetsink pings the server on an idle connection. At the third ping without a
    /// response, jetsink reconnects.
    #[serde(with = "ConfigDuration")]
    pub ping_interval: Duration,
}

impl Default for ConnectionSettings {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            name: "jetsink".into(),
            sign_in: SignIn::Anonymous,
            context: None,
            tls: TlsSettings::default(),
            inbox_prefix: None,
            api: JetStreamApi::Own,
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(5),
            ping_interval: Duration::from_secs(10),
        }
    }
}

impl ConnectionSettings {
    /// Whether both connections have the same credentials, and use the same JetStream API.
    pub fn has_user_and_api_of(&self, other: &Self) -> bool {
        self.api == other.api
            && self.sign_in == other.sign_in
            && self.tls.client_certificate == other.tls.client_certificate
    }

    /// Finds values that are invalid or conflict. Moves credentials from the server URLs to
    /// `sign_in`.
    pub fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_context(checks);
        self.check_authentication(checks);
        let shortest = Duration::from_millis(100);
        checks.at_least("connect_timeout", self.connect_timeout, shortest);
        checks.at_least("request_timeout", self.request_timeout, shortest);
        checks.at_least("ping_interval", self.ping_interval, Duration::from_secs(1));
        let api_prefix = if let JetStreamApi::Imported(prefix) = &self.api {
            Some(prefix)
        } else {
            None
        };
        for (key, prefix) in [
            ("inbox_prefix", self.inbox_prefix.as_ref()),
            ("api_prefix", api_prefix),
        ] {
            checks.require(
                prefix.is_none_or(|prefix| !prefix.contains(['*', '>'])),
                &[key],
                "contains a wildcard",
                "write a subject without a dot at the end, \"_INBOX_jetsink\" for instance",
            );
        }
        checks.require(
            !(checks.is_written("domain") && checks.is_written("api_prefix")),
            &["api_prefix", "domain"],
            "both settings choose the JetStream API",
            "keep one of nats.domain and nats.api_prefix",
        );
        self.check_tls(checks);
        if let Some((fault, remedy)) = self.websocket_conflict() {
            checks.refuse("servers", fault, remedy);
        }
    }

    /// What is wrong with the WebSocket addresses among the servers, and the remedy.
    pub fn websocket_conflict(&self) -> Option<(&'static str, &'static str)> {
        let (websockets, others): (Vec<_>, Vec<_>) = self
            .servers
            .iter()
            .partition(|server| server_url::is_websocket(server));
        if !websockets.is_empty() && !others.is_empty() {
            return Some((
                "WebSocket addresses are mixed with others",
                "write all servers as ws:// or wss://, or none",
            ));
        }
        let needs_tls = self.requires_tls() || self.tls.first;
        (needs_tls && websockets.iter().any(|server| !server_url::has_tls(server))).then_some((
            "TLS is required, but ws:// does not use TLS",
            "write it as wss://, or remove the settings for TLS",
        ))
    }

    /// A context gives servers, authentication and TLS files. Setting them here as well is refused, since it would be unclear which counts.
    fn check_context(&self, checks: &mut Checks<'_>) {
        let Some(name) = &self.context else {
            if self.servers.is_empty() {
                checks.missing(
                    "servers",
                    "write servers = [\"nats://host:4222\"], or name a context, or set NATS_URL",
                );
            }
            return;
        };
        checks.require(
            !name.contains(['/', '\\']) && !name.contains(".."),
            &["context"],
            "is not the name of a context",
            "write a name that `nats context ls` shows",
        );
        let also_from_context = |key: &&&str| {
            ["servers", "user"].contains(*key)
                || ["_file", "_env", "_credential"]
                    .iter()
                    .any(|ending| key.ends_with(ending))
        };
        let conflicts = checks
            .written()
            .iter()
            .filter(also_from_context)
            .map(|key| checks.path_of(key));
        let conflicts = conflicts.collect::<Vec<_>>().join(", ");
        if !conflicts.is_empty() {
            checks.refuse(
                "context",
                format!("the context already sets these: {conflicts}"),
                "remove these keys, or remove nats.context",
            );
        }
    }

    fn check_authentication(&mut self, checks: &mut Checks<'_>) {
        let url_credentials = self.take_url_credentials(checks);
        let written_key = |secret: &str| {
            let keys = ["file", "env", "credential"].map(|suffix| format!("{secret}_{suffix}"));
            keys.into_iter().find(|key| checks.is_written(key))
        };
        let user = checks.is_written("user").then(|| "user".to_owned());
        let password = written_key("password");
        // An auth callout takes a token beside a user or sentinel credentials.
        let takes_token = user.is_some() || written_key("credentials").is_some();
        let methods = [
            url_credentials.is_some().then(|| "servers".to_owned()),
            user.clone().or_else(|| password.clone()),
            written_key("token").filter(|_| !takes_token),
            written_key("nkey_seed"),
            written_key("credentials"),
        ];
        match (user, password) {
            (Some(_), None) => checks.refuse_together(
                &[
                    "user",
                    "password_file",
                    "password_env",
                    "password_credential",
                ],
                "a user without a password",
                "add nats.password_file, nats.password_env or nats.password_credential",
            ),
            (None, Some(key)) => {
                checks.refuse_together(
                    &[&key, "user"],
                    "a password without a user",
                    "add nats.user",
                );
            }
            (Some(_), Some(_)) | (None, None) => {}
        }
        let methods = methods
            .iter()
            .flatten()
            .map(String::as_str)
            .collect::<Vec<_>>();
        if methods.len() > 1 {
            let named = methods
                .iter()
                .map(|key| checks.path_of(key))
                .collect::<Vec<_>>()
                .join(", ");
            checks.refuse_together(
                &methods,
                format!("more than one authentication method: {named}"),
                "keep one of user and password, token, nkey seed, credentials; a token may accompany a user or credentials",
            );
        }
        if let Some(url_credentials) = url_credentials {
            self.sign_in = url_credentials.into();
            checks.warn(
                "nats.servers contains a secret in plain text; move it to nats.password_file or nats.token_file",
            );
        }
    }

    /// Removes the credentials from the server URLs, and returns the first.
    fn take_url_credentials(&mut self, checks: &mut Checks<'_>) -> Option<UserInfo> {
        let mut url_credentials: Option<UserInfo> = None;
        for (index, text) in self.servers.iter_mut().enumerate() {
            let Ok(server) = server_url::parse(text) else {
                continue;
            };
            *text = server.address;
            if server.user_info.is_some()
                && url_credentials.is_some()
                && server.user_info != url_credentials
            {
                checks.refuse(
                    &format!("servers[{index}]"),
                    "its user and password differ from those of an earlier server",
                    "use the same credentials for all servers: nats.user and nats.password_file",
                );
            }
            url_credentials = url_credentials.or(server.user_info);
        }
        url_credentials
    }

    fn check_tls(&self, checks: &mut Checks<'_>) {
        checks.require(
            checks.is_written("tls.certificate_file") == checks.is_written("tls.key_file"),
            &["tls.certificate_file", "tls.key_file"],
            "certificate and key go together, and one of them is missing",
            "set both nats.tls.certificate_file and nats.tls.key_file",
        );
    }

    /// A TLS file or one `tls://` address means TLS for every server, unless `tls.required` is `false`.
    pub fn requires_tls(&self) -> bool {
        let has_files = self.tls.ca_file.is_some() || self.tls.client_certificate.is_some();
        let has_tls = |server: &String| server_url::has_tls(server);
        let is_implied = has_files || self.servers.iter().any(has_tls);
        self.tls.required.unwrap_or(is_implied) || self.servers.iter().all(has_tls)
    }
}

/// A JetStream API. It decides which stream and durable the names mean.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(from = "ApiKeys")]
#[schemars(with = "ApiKeys")]
pub enum JetStreamApi {
    /// That of the account, at the connected server.
    #[default]
    Own,
    /// That of a domain.
    Domain(String),
    /// That of another account, imported with this prefix.
    Imported(String),
}

/// [`JetStreamApi`] as it is written.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ApiKeys {
    /// The JetStream domain of the stream, if it differs from the domain of the connected server.
    /// Example: `"hub"`.
    #[schemars(with = "Name")]
    domain: Option<String>,
    /// Replaces `$JS.API` when the account imports JetStream from another account.
    /// Example: `"hub.api"`.
    #[schemars(with = "SubjectPattern")]
    api_prefix: Option<String>,
}

impl From<ApiKeys> for JetStreamApi {
    fn from(ApiKeys { domain, api_prefix }: ApiKeys) -> Self {
        domain
            .map(Self::Domain)
            .or_else(|| api_prefix.map(Self::Imported))
            .unwrap_or_default()
    }
}

impl JetStreamApi {
    /// The prefix of its subjects, without a dot at the end.
    #[must_use]
    pub fn prefix(&self) -> String {
        match self {
            Self::Own => OWN_API.into(),
            Self::Domain(domain) => format!("$JS.{domain}.API"),
            Self::Imported(prefix) => prefix.clone(),
        }
    }
}

/// How to authenticate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(from = "AuthenticationKeys")]
#[schemars(with = "AuthenticationKeys")]
pub enum SignIn {
    /// Without authentication.
    #[default]
    Anonymous,
    /// User and password.
    UserPassword {
        /// The user.
        user: String,
        /// The password.
        password: SecretSource,
    },
    /// A token.
    Token(SecretSource),
    /// An nkey seed.
    Nkey(SecretSource),
    /// A credentials file (JWT and seed).
    Credentials(SecretSource),
    /// A JWT and its seed. A bearer JWT has no seed.
    Jwt {
        /// The JWT.
        jwt: SecretSource,
        /// The seed.
        seed: Option<SecretSource>,
    },
    /// Another authentication method together with a token, as an auth callout needs it.
    WithToken {
        /// The user, or the sentinel credentials.
        base: Box<Self>,
        /// The token.
        token: SecretSource,
    },
}

impl SignIn {
    /// Adds a token, if there is one.
    pub fn with_token(self, token: Option<SecretSource>) -> Self {
        match token {
            None => self,
            Some(token) if self == Self::Anonymous => Self::Token(token),
            Some(token) => Self::WithToken {
                base: Box::new(self),
                token,
            },
        }
    }
}

/// [`SignIn`] as it is written.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct AuthenticationKeys {
    /// The user name for password authentication. Example: `"jetsink"`.
    user: Option<String>,
    #[serde(flatten)]
    password: Password,
    #[serde(flatten)]
    token: TokenPlace,
    #[serde(flatten)]
    nkey_seed: SeedPlace,
    #[serde(flatten)]
    credentials: CredentialsPlace,
}

secret_setting! { TokenPlace, "the token": "token_file", "token_env", "token_credential" }
secret_setting! { SeedPlace, "the nkey seed": "nkey_seed_file", "nkey_seed_env", "nkey_seed_credential" }
secret_setting! {
    CredentialsPlace, "the credentials (JWT and seed)":
    "credentials_file", "credentials_env", "credentials_credential"
}

impl From<AuthenticationKeys> for SignIn {
    fn from(keys: AuthenticationKeys) -> Self {
        let password = keys.user.zip(keys.password.source());
        password
            .map(|(user, password)| Self::UserPassword { user, password })
            .or_else(|| keys.nkey_seed.source().map(Self::Nkey))
            .or_else(|| keys.credentials.source().map(Self::Credentials))
            .unwrap_or_default()
            .with_token(keys.token.source())
    }
}

impl From<UserInfo> for SignIn {
    fn from(info: UserInfo) -> Self {
        match info {
            UserInfo::Token(token) => Self::Token(SecretSource::Inline(token)),
            UserInfo::UserPassword(user, password) => Self::UserPassword {
                user,
                password: SecretSource::Inline(password),
            },
        }
    }
}

/// TLS towards the server.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TlsSettings {
    /// Refuse a server without TLS. Not set: `true` if there is a TLS file or a `tls://` address.
    /// With `false`, the server decides at a `nats://` address. Example: `true`.
    pub required: Option<bool>,
    /// Start the TLS handshake at once, without waiting for the server's `INFO` line. The server
    /// must have `handshake_first` set.
    pub first: bool,
    /// CA certificates (PEM) to trust instead of the system's. Example: `"/etc/jetsink/ca.pem"`.
    #[schemars(with = "FilePath")]
    pub ca_file: Option<PathBuf>,
    /// Client certificate and key (PEM), for mTLS.
    #[serde(flatten, deserialize_with = "CertificateKeys::both")]
    #[schemars(with = "CertificateKeys")]
    pub client_certificate: Option<(PathBuf, PathBuf)>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct CertificateKeys {
    /// The client certificate (PEM) for mutual TLS. Needs `key_file`.
    /// Example: `"/etc/jetsink/client.pem"`.
    #[schemars(with = "FilePath")]
    certificate_file: Option<PathBuf>,
    /// The private key (PEM) of the client certificate. Example: `"/etc/jetsink/client-key.pem"`.
    #[schemars(with = "FilePath")]
    key_file: Option<PathBuf>,
}

impl CertificateKeys {
    fn both<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<(PathBuf, PathBuf)>, D::Error> {
        Self::deserialize(deserializer).map(|keys| keys.certificate_file.zip(keys.key_file))
    }
}

/// Shows no file names: somebody may have written a key in place of its file.
impl fmt::Debug for TlsSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("TlsSettings");
        shown
            .field("required", &self.required)
            .field("first", &self.first)
            .finish_non_exhaustive()
    }
}
