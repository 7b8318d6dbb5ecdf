//! The flags that name the server and the dead-letter stream.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, Args};
use jetsink_config::Settings;
use jetsink_nats::{Connection, NatsError, Observer};
use jetsink_operations::arguments::parse_literal_tokens;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;
use jetsink_operations::dead_letters::session::{DlqSession, find_stream, find_streams};
use parking_lot::Mutex;

use super::{CLOSE_TIMEOUT, Failure, Terminal, source_stream};
use crate::connection::{ConnectionFlags, ConnectionFlagsError};
use crate::decrypt::Keys;
use crate::{ConfigFile, DEFAULT_CONFIG, directory, output};

const MAX_REPORTED_DENIALS: usize = 8;

/// Flags of every command.
#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(
    mut_arg("inbox_prefix", without_wildcard),
    mut_arg("domain", without_wildcard)
)]
#[allow(
    clippy::duplicated_attributes,
    reason = "clap takes one `mut_arg` for each flag"
)]
pub(super) struct Target {
    /// The daemon's configuration, or its directory of pipelines; by default ./jetsink.toml, unless a flag names a server or stream
    #[arg(short = 'c', long = "config", value_name = "FILE|DIRECTORY", conflicts_with_all = ConnectionFlags::IDS)]
    config: Option<PathBuf>,
    /// The dead-letter stream; by default the stream that captures dead_letter.subject of the configuration
    #[arg(long, value_name = "NAME")]
    pub(super) stream: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

fn without_wildcard(flag: Arg) -> Arg {
    flag.value_parser(parse_literal_tokens)
}

impl Target {
    /// One target for each dead-letter stream of a directory.
    pub(super) async fn per_stream(&self) -> Result<Vec<Self>, Failure> {
        // `open` reports what is wrong with the directory.
        let directory = self.config.as_ref().filter(|_| self.stream.is_none());
        let pipelines = directory
            .and_then(|directory| KnownPipelines::of_directory(directory).ok())
            .unwrap_or_default();
        let Some(mut settings) = pipelines.server()? else {
            return Ok(vec![self.clone()]);
        };
        let (connection, _) = self.connect(Some(&mut settings)).await?;
        let streams = find_streams(&connection, &pipelines).await?;
        connection.close(CLOSE_TIMEOUT).await;
        let with_stream = |stream| Self {
            stream: Some(stream),
            ..self.clone()
        };
        Ok(streams.into_iter().map(with_stream).collect())
    }

    /// Runs a command for each dead-letter stream. Dead letters that stay in one stream do not keep it
    /// from the others.
    pub(super) async fn for_each_stream<Done>(
        &self,
        command: impl Fn(Self) -> Done,
    ) -> Result<(), Failure>
    where
        Done: Future<Output = Result<(), Failure>>,
    {
        let targets = self.per_stream().await?;
        let is_one = targets.len() == 1;
        let mut ended = Ok(());
        for target in targets {
            if let Some(stream) = target.stream.as_ref().filter(|_| !is_one) {
                output::to_stderr(&format!("stream {stream}:\n"));
            }
            match Box::pin(command(target)).await {
                Err(Failure::Partly) => ended = Err(Failure::Partly),
                done => done?,
            }
        }
        ended
    }

    /// Connects, and reads the state of the stream.
    pub(super) async fn open(&self, terminal: &Arc<Terminal>) -> Result<DlqSession, Failure> {
        let mut pipelines = self.load()?;
        let mut settings = pipelines.server()?;
        if settings.is_none() && self.stream.is_none() {
            return Err(Failure::refused(
                "which stream? Name it with --stream, or pass the daemon's file with -c",
            ));
        }
        let (connection, request_timeout) = self.connect(settings.as_mut()).await?;
        if let Some(settings) = &settings {
            pipelines.set_connection(&settings.connection);
        }
        let stream = match &self.stream {
            Some(stream) => stream.clone(),
            None => find_stream(&connection, &pipelines).await?,
        };
        let reporter = Arc::clone(terminal);
        let mut session = DlqSession {
            pipelines,
            request_timeout,
            ..DlqSession::open(connection, &stream, reporter).await?
        };
        if settings.is_none()
            && let Some(advice) = Box::pin(source_stream::advice(&mut session)).await
        {
            output::to_stderr(&advice);
        }
        Ok(session)
    }

    /// The same, for a command that can decrypt.
    pub(super) async fn open_with_keys(
        &self,
        terminal: &Arc<Terminal>,
        keys: &Keys,
    ) -> Result<DlqSession, Failure> {
        let decryptor = Arc::new(keys.read().map_err(Failure::refused)?);
        Ok(DlqSession {
            decryptor,
            ..self.open(terminal).await?
        })
    }

    /// Connects with the settings, or else by the flags. Also returns the timeout of a request.
    pub(super) async fn connect(
        &self,
        settings: Option<&mut Settings>,
    ) -> Result<(Connection, Duration), Failure> {
        let observer = Arc::new(Denials::default());
        if let Some(settings) = settings {
            let connection = crate::connect(settings, "dlq", observer).await?;
            return Ok((connection, settings.connection.request_timeout));
        }
        let by_flags = self
            .connection
            .settings("jetsink dlq")
            .map_err(|error| match error {
                ConnectionFlagsError::Nats(error) => error.into(),
                ConnectionFlagsError::Variables(error) => {
                    NatsError::Settings(error.to_string()).into()
                }
                ConnectionFlagsError::NoPassword | ConnectionFlagsError::HalfCertificate => {
                    Failure::refused(error.to_string())
                }
            })?;
        match Connection::open(&by_flags, observer).await {
            // The advice of the error names keys of the configuration.
            Err(NatsError::Connect(why)) => {
                let why = why.reworded(format!("{why} (without -c, use the corresponding flags)"));
                Err(NatsError::Connect(why).into())
            }
            opened => Ok((opened?, by_flags.request_timeout)),
        }
    }

    /// The file that -c names, or the usual one if no flag names a server or a stream.
    fn config(&self) -> Option<PathBuf> {
        let usual = || {
            Some(PathBuf::from(DEFAULT_CONFIG))
                .filter(|_| *self == Self::default() && ConfigFile::has_default())
        };
        self.config.clone().or_else(usual)
    }

    /// Loads the configuration, if one is given.
    pub(super) fn load(&self) -> Result<KnownPipelines, Failure> {
        let Some(config) = self.config() else {
            return Ok(KnownPipelines::default());
        };
        let file = ConfigFile { config };
        if !file.is_directory() {
            let loaded = file.load().map_err(|_reported| Failure::Configuration)?;
            return Ok(KnownPipelines::of_file(&file.config, loaded));
        }
        let pipelines = KnownPipelines::of_directory(&file.config).unwrap_or_default();
        if pipelines.all().is_empty() {
            // This reports a directory that is unreadable or empty.
            if let Ok(directory) = directory::load(&file.config) {
                output::to_stderr(&format!(
                    "{}\nno pipeline is valid\n",
                    directory::problems(&directory).join("\n")
                ));
            }
            return Err(Failure::Configuration);
        }
        for warning in &pipelines.warnings {
            output::to_stderr(&format!("warning: {warning}\n"));
        }
        Ok(pipelines)
    }
}

/// Reports each denial of the server once.
#[derive(Debug, Default)]
struct Denials {
    reported: Mutex<BTreeSet<String>>,
}

impl Observer for Denials {
    fn permission_violation(&self, text: &str) {
        let mut reported = self.reported.lock();
        if reported.len() < MAX_REPORTED_DENIALS && reported.insert(text.to_owned()) {
            output::to_stderr(&format!("jetsink dlq: the server denies: {text}\n"));
        }
    }
}
