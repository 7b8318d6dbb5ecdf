//! The flags and variables with which a command connects without a configuration file.

use std::path::PathBuf;

use clap::Args;
use jetsink_base::secret::SecretSource;
use jetsink_base::value::Url;
use jetsink_base::variable;
use jetsink_config::{self as config, ConfigError, Environment};
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi, SignIn, TlsSettings};
use jetsink_nats::{NatsError, apply_context, apply_urls, selected_context};
use jetsink_operations::setup::flags::{
    Choice, PASSWORD_VARIABLE, TOKEN_VARIABLE, variables_name_server,
};

use super::{heading, output};

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(super) struct ConnectionFlags {
    /// NATS servers, separated by commas; by default NATS_URL, together with NATS_CREDS, NATS_NKEY,
    /// NATS_USER, NATS_TOKEN, NATS_CA, NATS_CERT and NATS_KEY
    #[arg(long, value_name = "URL", help_heading = heading::CONNECTION)]
    pub(super) server: Option<Url>,
    /// A context of the nats command; by default the one that NATS_CONTEXT names, or else the
    /// selected context
    #[arg(long, value_name = "NAME", conflicts_with = "server", help_heading = heading::CONNECTION)]
    pub(super) context: Option<String>,
    /// Credentials file
    #[arg(long, value_name = "FILE", help_heading = heading::CONNECTION)]
    pub(super) creds: Option<PathBuf>,
    /// File with an nkey seed
    #[arg(long, value_name = "FILE", conflicts_with = "creds", help_heading = heading::CONNECTION)]
    pub(super) nkey: Option<PathBuf>,
    /// User; the password comes from --password-file, or from NATS_PASSWORD
    #[arg(long, conflicts_with_all = ["creds", "nkey"], help_heading = heading::CONNECTION)]
    pub(super) user: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "user", help_heading = heading::CONNECTION)]
    pub(super) password_file: Option<PathBuf>,
    /// CA certificates (PEM) to trust instead of the system's
    #[arg(long, visible_alias = "tlsca", value_name = "FILE", help_heading = heading::CONNECTION)]
    pub(super) tls_ca: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, visible_alias = "tlscert", value_name = "FILE", help_heading = heading::CONNECTION)]
    pub(super) tls_cert: Option<PathBuf>,
    /// Private key (PEM) of the client certificate
    #[arg(long, visible_alias = "tlskey", value_name = "FILE", help_heading = heading::CONNECTION)]
    pub(super) tls_key: Option<PathBuf>,
    /// Start with the TLS handshake, for a server with handshake_first
    #[arg(long, visible_alias = "tlsfirst", help_heading = heading::CONNECTION)]
    pub(super) tls_first: bool,
    /// Prefix of reply subjects, for users who may not subscribe to _INBOX
    #[arg(long, value_name = "PREFIX", help_heading = heading::CONNECTION)]
    pub(super) inbox_prefix: Option<String>,
    /// JetStream domain
    #[arg(long, value_name = "NAME", help_heading = heading::CONNECTION)]
    pub(super) domain: Option<String>,
    /// The token is in `NATS_TOKEN`.
    #[arg(skip)]
    pub(super) reads_token_variable: bool,
}

/// Why the flags give no connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionFlagsError {
    #[error("--user needs a password: by --password-file, or in {PASSWORD_VARIABLE}")]
    NoPassword,
    #[error("a client certificate needs both --tls-cert and --tls-key")]
    HalfCertificate,
    #[error(transparent)]
    Variables(#[from] ConfigError),
    #[error(transparent)]
    Nats(#[from] NatsError),
}

impl ConnectionFlags {
    /// The ids of all flags, for a command in which another flag excludes them.
    pub(super) const IDS: [&str; 11] = [
        "server",
        "context",
        "creds",
        "nkey",
        "user",
        "tls_ca",
        "tls_cert",
        "tls_key",
        "tls_first",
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
        } else if let Some(list) = variable::read("NATS_URL") {
            Some(Choice::urls("NATS_URL", &list))
        } else if let Some(name) = variable::read("NATS_CONTEXT") {
            Some(Choice::Context("NATS_CONTEXT", name))
        } else if variables_name_server() {
            Some(Choice::Variables)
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
        if let Some(file) = variable::read("NATS_CREDS") {
            flags.creds = Some(file.into());
        } else if let Some(file) = variable::read("NATS_NKEY") {
            flags.nkey = Some(file.into());
        } else if let Some((user, _)) =
            variable::read("NATS_USER").zip(variable::read(PASSWORD_VARIABLE))
        {
            flags.user = Some(user);
        } else {
            flags.reads_token_variable = variable::read(TOKEN_VARIABLE).is_some();
        }
        flags
    }

    /// Adds the certificates in the variables of the `nats` command. `NATS_CA` only demands TLS, so it
    /// applies to each URL. The client's certificate is a credential, and belongs to `NATS_URL`.
    pub(super) fn add_certificate_variables(&mut self) {
        let Some(Choice::Urls(origin, _)) = self.servers() else {
            return;
        };
        let file = |flag: &Option<PathBuf>, name| {
            flag.clone()
                .or_else(|| variable::read(name).map(PathBuf::from))
        };
        self.tls_ca = file(&self.tls_ca, "NATS_CA");
        if origin != "NATS_URL" {
            return;
        }
        // The `nats` command also ignores half of a pair.
        if let Some((certificate, key)) =
            file(&self.tls_cert, "NATS_CERT").zip(file(&self.tls_key, "NATS_KEY"))
        {
            (self.tls_cert, self.tls_key) = (Some(certificate), Some(key));
        }
    }

    /// The settings of a connection with this name: those of the variables, and the flags on top.
    pub(super) fn settings(&self, name: &str) -> Result<ConnectionSettings, ConnectionFlagsError> {
        let choice = self
            .servers()
            .unwrap_or_else(|| Choice::urls("the default", ""));
        let mut settings = config::connection(&variables_for(&choice))?;
        settings.name = name.into();
        match (choice, settings.context.clone()) {
            (Choice::Context(_, name), _) | (Choice::Variables, Some(name)) => {
                apply_context(&name, &mut settings)?
            }
            (Choice::Urls(_, urls), _) => apply_urls(&urls.join(","), &mut settings)?,
            (Choice::Variables, None) => {}
        }
        let mut flags = self.with_variables();
        flags.add_certificate_variables();
        flags.apply_tls(&mut settings.tls)?;
        settings.inbox_prefix = flags.inbox_prefix.clone().or(settings.inbox_prefix);
        settings.api = flags
            .domain
            .clone()
            .map_or(settings.api, JetStreamApi::Domain);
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

    fn apply_tls(&self, tls: &mut TlsSettings) -> Result<(), ConnectionFlagsError> {
        tls.first |= self.tls_first;
        if self.tls_ca.is_some() {
            tls.ca_file.clone_from(&self.tls_ca);
        }
        match (self.tls_cert.clone(), self.tls_key.clone()) {
            (Some(certificate), Some(key)) => tls.client_certificate = Some((certificate, key)),
            (None, None) => {}
            (Some(_), None) | (None, Some(_)) => return Err(ConnectionFlagsError::HalfCertificate),
        }
        Ok(())
    }

    fn password(&self) -> Option<SecretSource> {
        if let Some(file) = &self.password_file {
            return Some(SecretSource::File(file.clone()));
        }
        variable::read(PASSWORD_VARIABLE)
            .map(|_| SecretSource::Environment(PASSWORD_VARIABLE.into()))
    }
}

/// Whether a key of `[nats]` identifies the client.
fn is_credential(key: &str) -> bool {
    let is_secret = ["_file", "_env", "_credential"]
        .iter()
        .any(|ending| key.ends_with(ending));
    key == "user" || (is_secret && key != "tls.ca_file")
}

/// The `JETSINK_NATS__…` variables that apply to this server. Warns of the others.
fn variables_for(choice: &Choice) -> Environment {
    let gets_credentials = variables_name_server() || matches!(choice, Choice::Urls("NATS_URL", _));
    let is_other_server = choice.differs_from_variables();
    let mut ignored = Vec::new();
    let mut environment = Environment::of_process();
    environment.retain_keys(|key| {
        let Some(name) = key.strip_prefix("nats.") else {
            return false;
        };
        let applies = !is_other_server && (gets_credentials || !is_credential(name));
        if !applies {
            ignored.push(config::variable_of(key));
        }
        applies
    });
    if let Choice::Urls(origin, _) | Choice::Context(origin, _) = choice
        && !ignored.is_empty()
    {
        output::to_stderr(&format!(
            "warning: {origin} chooses the server, so jetsink ignores {}\n",
            ignored.join(", ")
        ));
    }
    environment
}
