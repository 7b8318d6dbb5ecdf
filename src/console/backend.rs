//! The connection and the configuration that all requests share.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_nats::{Connection, NatsError};
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;
use jetsink_operations::dead_letters::session::DlqSession;
use jetsink_stages::encryption::Decryptor;

use super::transcript::Recorder;
use super::{Log, Options};

pub(super) struct Backend {
    connection: Connection,
    pub(super) stream: String,
    request_timeout: Duration,
    /// As they were at the start.
    pipelines: KnownPipelines,
    decryptor: Arc<Decryptor>,
    pub(super) audit_file: Option<PathBuf>,
    pub(super) log: Log,
}

impl Backend {
    pub(super) fn new(session: &DlqSession, options: Options) -> Self {
        Self {
            connection: session.connection.clone(),
            stream: session.pages.stream().to_owned(),
            request_timeout: session.request_timeout,
            pipelines: session.pipelines.clone(),
            decryptor: Arc::clone(&session.decryptor),
            audit_file: options.audit_file,
            log: options.log,
        }
    }

    pub(super) fn recorder(&self) -> Arc<Recorder> {
        Arc::new(Recorder::new(self.log))
    }

    /// A session with the stream's present state, and without pipelines.
    pub(super) async fn session(&self, recorder: Arc<Recorder>) -> Result<DlqSession, DlqError> {
        // A request would only time out, and suggest a missing permission.
        if !self.connection.is_connected() {
            let why = "the connection to the server is lost, and the console keeps trying";
            return Err(NatsError::Connect(why.into()).into());
        }
        Ok(DlqSession {
            request_timeout: self.request_timeout,

            decryptor: Arc::clone(&self.decryptor),
            ..DlqSession::open(self.connection.clone(), &self.stream, recorder).await?
        })
    }

    /// The text of a failure. Without a connection, any request can be the first to time out, and
    /// its error would suggest a missing permission.
    pub(super) fn explain(&self, failure: &DlqError) -> String {
        if matches!(failure, DlqError::Nats(_)) && !self.connection.is_connected() {
            return "the connection to the server is lost; try again when the server is back"
                .into();
        }
        chain(failure)
    }

    /// For the names in a list, which is shown too often to read all files each time.
    pub(super) const fn pipelines_at_start(&self) -> &KnownPipelines {
        &self.pipelines
    }

    /// The pipelines as their files are now.
    pub(super) fn pipelines(&self) -> Result<KnownPipelines, DlqError> {
        self.pipelines.reload()
    }
}
