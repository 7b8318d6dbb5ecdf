//! The flags with which a command connects without a configuration file.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::base::secret::SecretSource;
use crate::base::value::Url;
use crate::nats::{
    ConnectionSettings, JetStreamApi, NatsError, SignIn, TlsSettings, apply_context, apply_urls,
    selected_context,
};

pub(super) const PASSWORD_VARIABLE: &str = "NATS_PASSWORD";
pub(super) const TOKEN_VARIABLE: &str = "NATS_TOKEN";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(super) struct ConnectionFlags {
    /// NATS servers, separated by commas; by default NATS_URL, together with NATS_CREDS, NATS_NKEY,
    /// NATS_USER or NATS_TOKEN
    #[arg(long, value_name = "URL")]
    pub(super) server: Option<Url>,
    /// A context of the nats command; by default the one that NATS_CONTEXT names, or else the
    /// selected context
    #[arg(long, value_name = "NAME", conflicts_with = "server")]
    pub(super) context: Option<String>,
    /// Credentials file
    #[arg(long, value_name = "FILE")]
    pub(super) creds: Option<PathBuf>,
    /// File with an nkey seed
    #[arg(long, value_name = "FILE", conflicts_with = "creds")]
    pub(super) nkey: Option<PathBuf>,
    /// User; the password comes from --password-file, or from NATS_PASSWORD
    #[arg(long, conflicts_with_all = ["creds", "nkey"])]
    pub(super) user: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "user")]
    pub(super) password_file: Option<PathBuf>,
    /// CA certificates (PEM) to trust instead of the system's
    #[arg(long, value_name = "FILE")]
    pub(super) tls_ca: Option<PathBuf>,
    /// Prefix of reply subjects, for users who may not subscribe to _INBOX
    #[arg(long, value_name = "PREFIX")]
    pub(super) inbox_prefix: Option<String>,
    /// JetStream domain
    #[arg(long, value_name = "NAME")]
    pub(super) domain: Option<String>,
    /// The token is in `NATS_TOKEN`.
    #[arg(skip)]
    pub(super) reads_token_variable: bool,
}

/// The servers, and the flag or variable that has chosen them.
pub(super) enum Choice {
    Urls(&'static str, Vec<String>),
    Context(&'static str, String),
}

/// Why the flags give no connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionFlagsError {
    #[error("--user needs a password: by --password-file, or in {PASSWORD_VARIABLE}")]
    NoPassword,
    #[error(transparent)]
    Nats(#[from] NatsError),
}

impl Choice {
    /// URLs that are separated by commas.
    pub(super) fn urls(origin: &'static str, list: &str) -> Self {
        let urls = list.split(',').map(|url| url.trim().to_owned());
        Self::Urls(origin, urls.collect())
    }
}

impl ConnectionFlags {
    /// The ids of all flags, for a command in which another flag excludes them.
    pub(super) const IDS: [&str; 8] = [
        "server",
        "context",
        "creds",
        "nkey",
        "user",
        "tls_ca",
        "inbox_prefix",
        "domain",
    ];

    /// Flags come before variables, and these before the selected context. A URL replaces the
    /// context as a whole, so that the context's credentials never go to another server.
    pub(super) fn servers(&self) -> Option<Choice> {
        if let Some(list) = &self.server {
            Some(Choice::urls("--server", list.expose()))
        } else if let Some(name) = &self.context {
            Some(Choice::Context("--context", name.clone()))
        } else if let Some(list) = variable("NATS_URL") {
            Some(Choice::urls("NATS_URL", &list))
        } else if let Some(name) = variable("NATS_CONTEXT") {
            Some(Choice::Context("NATS_CONTEXT", name))
        } else {
            selected_context().map(|name| Choice::Context("the selected context", name))
        }
    }

    /// Adds the credentials in the variables of the `nats` command. They belong to `NATS_URL`, so
    /// they never go to a server that was chosen in another way.
    pub(super) fn with_variables(&self) -> Self {
        let mut flags = self.clone();
        let Some(Choice::Urls("NATS_URL", urls)) = self.servers() else {
            return flags;
        };
        let has_credentials = self.creds.is_some()
            || self.nkey.is_some()
            || self.user.is_some()
            || urls.iter().any(|url| url.contains('@'));
        if has_credentials {
            return flags;
        }
        if let Some(file) = variable("NATS_CREDS") {
            flags.creds = Some(file.into());
        } else if let Some(file) = variable("NATS_NKEY") {
            flags.nkey = Some(file.into());
        } else if let Some((user, _)) = variable("NATS_USER").zip(variable(PASSWORD_VARIABLE)) {
            flags.user = Some(user);
        } else {
            flags.reads_token_variable = variable(TOKEN_VARIABLE).is_some();
        }
        flags
    }

    /// The settings of a connection with this name.
    pub(super) fn settings(&self, name: &str) -> Result<ConnectionSettings, ConnectionFlagsError> {
        let mut settings = ConnectionSettings {
            servers: Vec::new(),
            name: name.into(),
            sign_in: SignIn::Anonymous,
            context: None,
            tls: TlsSettings {
                ca_file: self.tls_ca.clone(),
                ..TlsSettings::default()
            },
            inbox_prefix: self.inbox_prefix.clone(),
            api: self
                .domain
                .clone()
                .map(JetStreamApi::Domain)
                .unwrap_or_default(),
            connect_timeout: REQUEST_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            ping_interval: PING_INTERVAL,
        };
        match self.servers() {
            Some(Choice::Context(_, name)) => apply_context(&name, &mut settings)?,
            Some(Choice::Urls(_, urls)) => apply_urls(&urls.join(","), &mut settings)?,
            None => apply_urls("", &mut settings)?,
        }
        super::warn_of_optional_tls(&settings);
        let flags = self.with_variables();
        if let Some(file) = &flags.creds {
            settings.sign_in = SignIn::Credentials(SecretSource::File(file.clone()));
        } else if let Some(file) = &flags.nkey {
            settings.sign_in = SignIn::Nkey(SecretSource::File(file.clone()));
        } else if let Some(user) = flags.user.clone() {
            let password = flags.password().ok_or(ConnectionFlagsError::NoPassword)?;
            settings.sign_in = SignIn::UserPassword { user, password };
        } else if flags.reads_token_variable {
            settings.sign_in = SignIn::Token(SecretSource::Environment(TOKEN_VARIABLE.into()));
        }
        Ok(settings)
    }

    fn password(&self) -> Option<SecretSource> {
        if let Some(file) = &self.password_file {
            return Some(SecretSource::File(file.clone()));
        }
        variable(PASSWORD_VARIABLE).map(|_| SecretSource::Environment(PASSWORD_VARIABLE.into()))
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
