//! The context of an operation on dead letters: the connection, the dead-letter stream, the
//! configured pipelines, and the receiver of its reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use jetsink_nats::{
    Answer, Connection, NatsError, Refused, Requests, StreamPages, StreamState, Ticket,
    find_capturing_stream,
};
use jetsink_stages::encryption::Decryptor;
use tokio_util::sync::CancellationToken;

use super::DlqError;
use super::pipelines::KnownPipelines;
use crate::progress::ProgressReporter;

const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives what an operation on dead letters reports besides its progress.
pub trait Reporter: ProgressReporter {
    fn note_letter(&self, note: &LetterNote) {
        self.note(&note.to_string());
    }

    /// Receives the audit lines of a discard that has no audit file. A failure stops the discard.
    fn audit_lines(&self, lines: &str) -> io::Result<()>;
}

/// A remark about the result for one dead letter. The text can contain whatever a publisher has
/// sent.
#[derive(Clone, Debug)]
pub struct LetterNote {
    pub sequence: u64,
    pub text: String,
    /// The sequence of the new dead letter, if the message was rejected again.
    pub successor: Option<u64>,
}

impl fmt::Display for LetterNote {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.sequence, self.text)?;
        match self.successor {
            Some(successor) => write!(formatter, ": see jetsink dlq show {successor}"),
            None => Ok(()),
        }
    }
}

/// An open dead-letter stream, with everything that an operation on it needs.
pub struct DlqSession {
    pub connection: Connection,
    /// Reads the messages of the stream.
    pub pages: StreamPages,
    /// The state of the stream when it was last read, usually at the start.
    pub state: StreamState,
    pub pipelines: KnownPipelines,
    pub request_timeout: Duration,
    pub reporter: Arc<dyn Reporter>,
    /// The keys that open encrypted bodies.
    pub decryptor: Arc<Decryptor>,
    /// Ends the work before the next dead letter. What is in flight is still completed.
    pub stop: CancellationToken,
}

/// The streams that capture the dead letters of the pipelines. There is at least one.
pub async fn find_streams(
    connection: &Connection,
    pipelines: &KnownPipelines,
) -> Result<Vec<String>, DlqError> {
    let mut streams = BTreeSet::new();
    let mut uncaptured = None;
    for pipeline in pipelines.all() {
        let Some(dead_letter) = &pipeline.settings().dead_letter else {
            continue;
        };
        let subject = dead_letter.captured_subjects();
        if let Some(stream) = &dead_letter.stream {
            streams.insert(stream.clone());
        } else if let Some(stream) = find_capturing_stream(connection, &subject).await? {
            streams.insert(stream);
        } else {
            uncaptured = Some(subject);
        }
    }
    if !streams.is_empty() {
        return Ok(Vec::from_iter(streams));
    }
    Err(match uncaptured {
        Some(subject) => {
            let why =
                format!("no stream captures {subject}; run jetsink dlq init with the same -c");
            NatsError::Missing(why).into()
        }
        None => DlqError::refused(
            "the configuration has no [dead_letter] section: name the stream with --stream",
        ),
    })
}

/// The one stream that captures the dead letters of the pipelines.
pub async fn find_stream(
    connection: &Connection,
    pipelines: &KnownPipelines,
) -> Result<String, DlqError> {
    match find_streams(connection, pipelines).await?.as_slice() {
        [only] => Ok(only.clone()),
        several => Err(DlqError::refused(format!(
            "the pipelines have several dead-letter streams: {}; choose one with --stream",
            several.join(", ")
        ))),
    }
}

impl DlqSession {
    /// Reads the state of the stream.
    pub async fn open(
        connection: Connection,
        stream: &str,
        reporter: Arc<dyn Reporter>,
    ) -> Result<Self, NatsError> {
        let (pages, state) = StreamPages::open(&connection, stream).await?;

        Ok(Self {
            connection,
            pages,
            state,
            pipelines: KnownPipelines::default(),
            request_timeout: DEFAULT_REQUEST_TIMEOUT,
            reporter,
            decryptor: Arc::default(),
            stop: CancellationToken::new(),
        })
    }

    /// Refuses streams that do not allow deletions.
    pub fn require_deletable(&self) -> Result<(), DlqError> {
        if self.state.keeps_all {
            return Err(DlqError::refused(format!(
                "stream {} allows no deletion (deny_delete, or sealed); export its letters, and import them into \
                 another one",
                self.pages.stream()
            )));
        }
        Ok(())
    }

    /// Awaits the responses to all sent requests. Returns those that arrived, by their tickets, and
    /// an error if the wait failed or a permission was denied.
    pub(crate) async fn responses(
        &self,
        requests: &mut Requests,
    ) -> (BTreeMap<Ticket, Answer>, Result<(), NatsError>) {
        let mut responses = BTreeMap::new();
        let mut refused = None;
        let ended = loop {
            match requests.next(self.request_timeout).await {
                // A denial ends the operation. Collect the other responses first, since those
                // requests may have succeeded.
                Ok(Some((
                    _,
                    Answer::Published(Err(denied @ Refused::Denied))
                    | Answer::Deleted(Err(denied @ Refused::Denied)),
                ))) => refused = Some(denied),
                Ok(Some((ticket, response))) => drop(responses.insert(ticket, response)),
                Ok(None) => {
                    break refused
                        .map_or(Ok(()), |denied| Err(NatsError::Missing(denied.to_string())));
                }
                Err(error) => break Err(error),
            }
        };
        requests.forget();
        (responses, ended)
    }

    /// Whether a lost connection has `ended` a wait for responses, and the same stream can be reached
    /// again. The open requests can then be repeated.
    pub(crate) async fn has_reconnected(&self, ended: &Result<(), NatsError>) -> bool {
        if !matches!(ended, Err(NatsError::Connect(_))) {
            return false;
        }
        // The client sends the request once it has reconnected.
        let stream = self.connection.stream(self.pages.stream()).await;
        stream.is_ok_and(|stream| stream.created == self.state.created)
    }

    /// Reports what has become of one dead letter.
    pub(crate) fn note(&self, sequence: u64, text: String) {
        self.reporter.note_letter(&LetterNote {
            sequence,
            text,
            successor: None,
        });
    }

    pub fn say_all(&self, lines: &[String]) {
        for line in lines {
            self.reporter.say(line);
        }
    }
}
