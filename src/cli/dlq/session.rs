//! The server, the dead-letter stream and the terminal that a command works with.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::Failure;
use super::reporter::Reporter;
use crate::base::secret::SecretSource;
use crate::base::subject::SubjectPattern;
use crate::cli::decrypt::Keys;
use crate::cli::{ConfigFile, DEFAULT_CONFIG, output};
use crate::config::{Loaded, Settings};
use crate::nats::{
    Answer, Connection, ConnectionSettings, JetStreamApi, NatsError, Observer, PublisherSettings,
    Refused, Requests, SignIn, StreamPages, StreamState, Ticket, TlsSettings, apply_context,
    apply_urls, find_capturing_stream,
};
use crate::stages::encryption::Decryptor;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE: Duration = Duration::from_secs(2);
const PASSWORD: &str = "NATS_PASSWORD";

/// Flags of every command.
#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Server and stream")]
pub(super) struct Target {
    /// The daemon's configuration: its [nats] and [dead_letter] sections are used. Without any of these flags ./jetsink.toml
    #[arg(short = 'c', long = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The dead-letter stream; without it the one that captures dead_letter.subject of the configuration
    #[arg(long, value_name = "NAME")]
    pub(super) stream: Option<String>,
    /// Servers, separated by commas; without it NATS_URL
    #[arg(long, value_name = "URL", conflicts_with = "config")]
    server: Option<String>,
    /// A context of the nats command; without it NATS_CONTEXT
    #[arg(long, value_name = "NAME", conflicts_with_all = ["config", "server"])]
    context: Option<String>,
    /// Credentials file
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    creds: Option<PathBuf>,
    /// File with an nkey seed
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "creds"])]
    nkey: Option<PathBuf>,
    /// User; the password comes from --password-file, or from NATS_PASSWORD
    #[arg(long, conflicts_with_all = ["config", "creds", "nkey"])]
    user: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// CA certificates (PEM) instead of those of the machine
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    tls_ca: Option<PathBuf>,
    /// Prefix of reply subjects, for users who may not subscribe to _INBOX
    #[arg(long, value_name = "PREFIX", conflicts_with = "config", value_parser = without_wildcard)]
    inbox_prefix: Option<String>,
    /// JetStream domain
    #[arg(long, value_name = "NAME", conflicts_with = "config", value_parser = without_wildcard)]
    domain: Option<String>,
    /// Has no effect: each message is read with a request of its own
    #[arg(long, hide = true)]
    one_by_one: bool,
}

/// A subject, or some tokens of one.
pub(super) fn without_wildcard(text: &str) -> Result<String, String> {
    let pattern = SubjectPattern::parse(text).map_err(|error| error.to_string())?;
    if pattern.is_literal() {
        Ok(text.to_owned())
    } else {
        Err("it has a wildcard".into())
    }
}

/// The open connection, what is known about the stream, and where to report.
pub(super) struct Session {
    pub(super) connection: Connection,
    pub(super) pages: StreamPages,
    pub(super) state: StreamState,
    pub(super) settings: Option<Settings>,
    pub(super) request_timeout: Duration,
    pub(super) reporter: Reporter,
    /// The keys of `--key-file`.
    pub(super) decryptor: Arc<Decryptor>,
    /// Ends the work before the next dead letter. What is in flight is still completed.
    pub(super) stop: CancellationToken,
}

impl Target {
    /// Connects and looks at the stream.
    pub(super) async fn open(&self) -> Result<Session, Failure> {
        self.open_with(self.settings()?).await
    }

    /// The same, for a command that can decrypt.
    pub(super) async fn open_with_keys(&self, keys: &Keys) -> Result<Session, Failure> {
        let decryptor = Arc::new(keys.read().map_err(Failure::Refused)?);
        Ok(Session {
            decryptor,
            ..self.open().await?
        })
    }

    /// The same with settings that are loaded already.
    pub(super) async fn open_with(&self, settings: Option<Settings>) -> Result<Session, Failure> {
        if self.config().is_none() && self.stream.is_none() {
            return Err(Failure::refused(
                "which stream? Name it by --stream, or give the daemon's file by -c",
            ));
        }
        let (connection, settings, request_timeout) = self.connect_with(settings).await?;
        let stream = self.stream(&connection, settings.as_ref()).await?;
        Ok(Session {
            settings,
            request_timeout,
            ..Session::new(connection, &stream).await?
        })
    }

    /// Connects, and does not look at a stream. Also returns the deadline of a request.
    pub(super) async fn connect(
        &self,
    ) -> Result<(Connection, Option<Settings>, Duration), Failure> {
        self.connect_with(self.settings()?).await
    }

    async fn connect_with(
        &self,
        mut settings: Option<Settings>,
    ) -> Result<(Connection, Option<Settings>, Duration), Failure> {
        let observer = Arc::new(Denials::default());
        let (connection, timeout) = match &mut settings {
            Some(settings) => {
                let connection = crate::cli::connect(settings, "dlq", observer).await?;
                (connection, settings.connection.request_timeout)
            }
            None => {
                let connection = match Connection::open(&self.by_flags()?, observer).await {
                    // The advice of the error names keys of the configuration.
                    Err(NatsError::Connect(why)) => {
                        let why = format!("{why} (without -c: by the flags of the same meaning)");
                        return Err(NatsError::Connect(why).into());
                    }
                    opened => opened?,
                };
                (connection, REQUEST_TIMEOUT)
            }
        };
        Ok((connection, settings, timeout))
    }

    /// The file that -c names, or the usual one if no flag names a server or a stream.
    pub(super) fn config(&self) -> Option<PathBuf> {
        let usual = || {
            Some(PathBuf::from(DEFAULT_CONFIG))
                .filter(|path| *self == Self::default() && path.exists())
        };
        self.config.clone().or_else(usual)
    }

    /// The settings of the configuration, if one is given.
    pub(super) fn settings(&self) -> Result<Option<Settings>, Failure> {
        Ok(self.load()?.map(|loaded| loaded.settings))
    }

    /// Loads the configuration, if one is given.
    pub(super) fn load(&self) -> Result<Option<Loaded>, Failure> {
        let loaded = self.config().map(|config| ConfigFile { config }.load());
        loaded.transpose().map_err(|_| Failure::Configuration)
    }

    async fn stream(
        &self,
        connection: &Connection,
        settings: Option<&Settings>,
    ) -> Result<String, Failure> {
        if let Some(stream) = &self.stream {
            return Ok(stream.clone());
        }
        let Some(dead_letter) = settings.and_then(|settings| settings.dead_letter.as_ref()) else {
            return Err(Failure::refused(
                "the configuration has no [dead_letter] section: name the stream by --stream",
            ));
        };
        if let Some(stream) = &dead_letter.stream {
            return Ok(stream.clone());
        }
        let subject = captured(dead_letter);
        find_capturing_stream(connection, &subject)
            .await?
            .ok_or_else(|| {
                NatsError::Missing(format!(
                    "no stream captures {subject}; make one with jetsink dlq init -c FILE"
                ))
                .into()
            })
    }

    fn by_flags(&self) -> Result<ConnectionSettings, Failure> {
        let mut settings = ConnectionSettings {
            servers: Vec::new(),
            name: "jetsink dlq".into(),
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
            ping_interval: Duration::from_secs(10),
        };
        let of = |variable: &str| {
            std::env::var(variable)
                .ok()
                .filter(|value| !value.is_empty())
        };
        let server = self
            .server
            .clone()
            .or_else(|| self.context.is_none().then(|| of("NATS_URL")).flatten());
        let context = self
            .context
            .clone()
            .or_else(|| server.is_none().then(|| of("NATS_CONTEXT")).flatten());
        match context {
            Some(context) => apply_context(&context, &mut settings)?,
            None => apply_urls(&server.unwrap_or_default(), &mut settings)?,
        }
        crate::cli::warn_of_optional_tls(&settings);
        if let Some(file) = &self.creds {
            settings.sign_in = SignIn::Credentials(SecretSource::File(file.clone()));
        } else if let Some(file) = &self.nkey {
            settings.sign_in = SignIn::Nkey(SecretSource::File(file.clone()));
        } else if let Some(user) = self.user.clone() {
            let file = self.password_file.clone().map(SecretSource::File);
            let password =
                file.or_else(|| of(PASSWORD).map(|_| SecretSource::Environment(PASSWORD.into())));
            let password = password.ok_or_else(|| {
                Failure::refused(format!(
                    "--user needs a password: by --password-file, or in {PASSWORD}"
                ))
            })?;
            settings.sign_in = SignIn::UserPassword { user, password };
        }
        Ok(settings)
    }
}

/// The subjects of the dead letters of a configuration.
pub(in crate::cli) fn captured(dead_letter: &PublisherSettings) -> String {
    let subject = &dead_letter.subject;
    if dead_letter.subject_tokens.is_empty() {
        subject.clone()
    } else {
        format!("{subject}.>")
    }
}

impl Session {
    /// Looks at the stream.
    pub(super) async fn new(connection: Connection, stream: &str) -> Result<Self, NatsError> {
        let (pages, state) = StreamPages::open(&connection, stream).await?;
        let reporter = Reporter::new();
        Ok(Self {
            connection,
            pages,
            state,
            settings: None,
            request_timeout: REQUEST_TIMEOUT,
            reporter,
            decryptor: Arc::default(),
            stop: CancellationToken::new(),
        })
    }

    /// Refuses streams that do not allow deletions.
    pub(super) fn can_delete(&self) -> Result<(), Failure> {
        if self.state.keeps_all {
            return Err(Failure::refused(format!(
                "stream {} allows no deletion (deny_delete, or sealed); export its letters, and import them into \
                 another one",
                self.pages.stream()
            )));
        }
        Ok(())
    }

    /// All answers to the requests that were sent. The second result is the error that ended the wait.
    pub(super) async fn answers(
        &self,
        requests: &mut Requests,
    ) -> (BTreeMap<Ticket, Answer>, Result<(), NatsError>) {
        let (mut answers, mut refused) = (BTreeMap::new(), None);
        let ended = loop {
            match requests.next(self.request_timeout).await {
                // All later requests of this kind would be denied too. But others may have been done.
                Ok(Some((
                    _,
                    Answer::Published(Err(denied @ Refused::Denied))
                    | Answer::Deleted(Err(denied @ Refused::Denied)),
                ))) => refused = Some(denied),
                Ok(Some((ticket, answer))) => drop(answers.insert(ticket, answer)),
                Ok(None) => {
                    break refused
                        .map_or(Ok(()), |denied| Err(NatsError::Missing(denied.to_string())));
                }
                Err(error) => break Err(error),
            }
        };
        requests.forget();
        (answers, ended)
    }

    /// Writes the rest of the answer, and closes the connection.
    pub(super) async fn close(mut self) -> Result<(), Failure> {
        self.reporter.flush()?;
        self.connection.close(CLOSE).await;
        Ok(())
    }
}

/// Reports each denial of the server once.
#[derive(Debug, Default)]
struct Denials {
    said: Mutex<BTreeSet<String>>,
}

impl Observer for Denials {
    fn permission_violation(&self, text: &str) {
        let mut said = self.said.lock();
        if said.len() < 8 && said.insert(text.to_owned()) {
            output::to_stderr(&format!("jetsink dlq: the server denies: {text}\n"));
        }
    }
}
