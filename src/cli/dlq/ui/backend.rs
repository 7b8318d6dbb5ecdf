//! The connection and the configuration that all requests share.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::cli::decrypt::Keys;
use crate::cli::dlq::Failure;
use crate::cli::dlq::reporter::{Reporter, Transcript};
use crate::cli::dlq::session::{Session, Target};
use crate::config::{self, Effective, Environment, Loaded};
use crate::nats::{Connection, ConnectionSettings, NatsError};
use crate::stages::encryption::Decryptor;

pub(super) struct Backend {
    connection: Connection,
    pub(super) stream: String,
    request_timeout: Duration,
    config: Option<ConfigSource>,
    decryptor: Arc<Decryptor>,
    pub(super) audit_file: Option<PathBuf>,
}

/// What it takes to load the configuration again.
struct ConfigSource {
    path: PathBuf,
    first: Effective,
    /// The console stays on the server that it has connected to.
    connection: ConnectionSettings,
}

impl Backend {
    /// Connects. The session reports to the terminal, and closes the connection.
    pub(super) async fn open(
        target: &Target,
        keys: &Keys,
        audit_file: Option<PathBuf>,
    ) -> Result<(Self, Session), Failure> {
        let decryptor = Arc::new(keys.read().map_err(Failure::Refused)?);
        let loaded = target.load()?;
        let (settings, effective) = loaded
            .map(|loaded| (loaded.settings, loaded.effective))
            .unzip();
        let session = target.open_with(settings).await?;
        let config = match (target.config(), effective, &session.settings) {
            (Some(path), Some(first), Some(settings)) => Some(ConfigSource {
                path,
                first,
                connection: settings.connection.clone(),
            }),
            _ => None,
        };
        let backend = Self {
            connection: session.connection.clone(),
            stream: session.pages.stream().to_owned(),
            request_timeout: session.request_timeout,
            config,
            decryptor,
            audit_file,
        };
        Ok((backend, session))
    }

    /// A session with the stream's present state, and without settings.
    pub(super) async fn session(
        &self,
        transcript: Arc<Mutex<Transcript>>,
    ) -> Result<Session, Failure> {
        // A request would only time out, and suggest a missing permission.
        if !self.connection.is_connected() {
            let why = "the connection to the server is lost, and the console keeps trying";
            return Err(NatsError::Connect(why.into()).into());
        }
        Ok(Session {
            request_timeout: self.request_timeout,
            reporter: Reporter::recording(transcript),
            decryptor: Arc::clone(&self.decryptor),
            ..Session::new(self.connection.clone(), &self.stream).await?
        })
    }

    /// Reads the configuration again, so that the operator can correct it and see the effect.
    /// `None` if the console was started without one.
    pub(super) fn configuration(&self) -> Result<Option<Loaded>, Failure> {
        let Some(source) = &self.config else {
            return Ok(None);
        };
        let mut loaded = config::reload(&source.path, &source.first, &Environment::of_process())
            .map_err(|error| {
                Failure::refused(format!("the configuration is not valid: {error}"))
            })?;
        loaded.settings.connection = source.connection.clone();
        Ok(Some(loaded))
    }
}
