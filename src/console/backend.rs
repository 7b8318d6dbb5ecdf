//! The connection and the configuration that all requests share.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::Options;
use super::transcript::Recorder;
use crate::config::{self, Effective, Environment, Loaded};
use crate::nats::{Connection, ConnectionSettings, NatsError};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::session::Session;
use crate::stages::encryption::Decryptor;

pub(super) struct Backend {
    connection: Connection,
    pub(super) stream: String,
    request_timeout: Duration,
    config: Option<ConfigSource>,
    decryptor: Arc<Decryptor>,
    pub(super) audit_file: Option<PathBuf>,
    pub(super) log: fn(&str),
}

/// What it takes to load the configuration again.
pub(crate) struct ConfigSource {
    pub(crate) path: PathBuf,
    pub(crate) first: Effective,
    /// The console stays on the server that it has connected to.
    pub(crate) connection: ConnectionSettings,
}

impl Backend {
    pub(super) fn new(session: &Session, options: Options) -> Self {
        Self {
            connection: session.connection.clone(),
            stream: session.pages.stream().to_owned(),
            request_timeout: session.request_timeout,
            config: options.config,
            decryptor: Arc::clone(&session.decryptor),
            audit_file: options.audit_file,
            log: options.log,
        }
    }

    pub(super) fn recorder(&self) -> Arc<Recorder> {
        Arc::new(Recorder::new(self.log))
    }

    /// A session with the stream's present state, and without settings.
    pub(super) async fn session(&self, recorder: Arc<Recorder>) -> Result<Session, DlqError> {
        // A request would only time out, and suggest a missing permission.
        if !self.connection.is_connected() {
            let why = "the connection to the server is lost, and the console keeps trying";
            return Err(NatsError::Connect(why.into()).into());
        }
        Ok(Session {
            request_timeout: self.request_timeout,

            decryptor: Arc::clone(&self.decryptor),
            ..Session::open(self.connection.clone(), &self.stream, recorder).await?
        })
    }

    /// Reads the configuration again, so that the operator can correct it and see the effect.
    /// `None` if the console was started without one.
    pub(super) fn configuration(&self) -> Result<Option<Loaded>, DlqError> {
        let Some(source) = &self.config else {
            return Ok(None);
        };
        let mut loaded = config::reload(&source.path, &source.first, &Environment::of_process())
            .map_err(|error| {
                DlqError::refused(format!("the configuration is not valid: {error}"))
            })?;
        loaded.settings.connection = source.connection.clone();
        Ok(Some(loaded))
    }
}
