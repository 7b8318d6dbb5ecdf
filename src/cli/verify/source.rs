//! Finds the message to verify.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::input::Input;
use jetsink_config::Settings;
use jetsink_dead_letter::{self as dead_letter, ParseError, Part};
use jetsink_message::envelope::HeaderBlockError;
use jetsink_nats::{Connection, NatsError, StreamReader};
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::original::{original, original_in_letter};
use jetsink_operations::message::OperationMessage;
use serde::de::IgnoredAny;

use super::Arguments;
use crate::dlq::Terminal;
use crate::message::{MessageError, WithoutPayload, read_text};
use crate::{block_on, connect};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why there is no message to verify.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error("{input} is not a dead letter, since it is not JSON")]
    NotJson {
        input: String,
        source: serde_json::Error,
    },
    #[error("it is not a dead letter")]
    DeadLetter(#[source] ParseError),
    #[error("cannot read the dead letter: {}", ParseError::Newer)]
    Newer,
    #[error("a message has one sequence: give --sequence once")]
    Sequences,
    #[error("the signature cannot be verified by the dead letter: {0}")]
    LeftOut(String),
    #[error("the headers of the message cannot be read by any client")]
    Headers(#[from] HeaderBlockError),
    #[error("cannot start")]
    Runtime(ExitCode),
    #[error("cannot read the stream")]
    Server(#[from] NatsError),
}

impl From<ParseError> for SourceError {
    fn from(error: ParseError) -> Self {
        if error == ParseError::Newer {
            Self::Newer
        } else {
            Self::DeadLetter(error)
        }
    }
}

/// The message that the arguments name.
pub(super) fn read(
    arguments: &Arguments,
    settings: Option<&Settings>,
) -> Result<OperationMessage, SourceError> {
    if let Some(path) = &arguments.dead_letter {
        let text = read_text(path)?;
        serde_json::from_str::<IgnoredAny>(&text).map_err(|source| SourceError::NotJson {
            input: Input::argument(path).to_string(),
            source,
        })?;
        let body = Bytes::copy_from_slice(text.trim_start().as_bytes());
        let letter = dead_letter::parse(&[Part {
            headers: Vec::new(),
            body,
        }])?;
        let whole = original_in_letter(&letter, false);
        return whole.map_err(|lack| {
            SourceError::LeftOut(format!(
                "{lack}; --dead-letter-stream takes the rest from the source stream, if that still has the original"
            ))
        });
    }
    let from_stream = arguments
        .stream
        .as_ref()
        .or(arguments.dead_letter_stream.as_ref());
    let (Some(stream), Some(settings)) = (from_stream, settings) else {
        return Ok(arguments.message.read(WithoutPayload::StandardInput)?);
    };
    let reading = async {
        let connection = connect(&mut settings.clone(), "verify", Arc::new(())).await?;
        let found = from_server(&connection, stream, arguments).await;
        connection.close(CLOSE_TIMEOUT).await;
        found
    };
    block_on(reading).map_err(SourceError::Runtime)?
}

async fn from_server(
    connection: &Connection,
    stream: &str,
    arguments: &Arguments,
) -> Result<OperationMessage, SourceError> {
    if arguments.dead_letter_stream.is_some() {
        return original(connection, stream, &arguments.sequence, Terminal::shared())
            .await
            .map_err(|failure| {
                if let DlqError::Nats(error) = failure {
                    SourceError::Server(error)
                } else {
                    SourceError::LeftOut(format!(
                        "{failure}. If the source stream still has the original, verify that with --stream and --sequence"
                    ))
                }
            });
    }
    let [sequence] = *arguments.sequence else {
        return Err(SourceError::Sequences);
    };
    let stored = StreamReader::new(connection, stream)
        .get(sequence)
        .await
        .map_err(NatsError::from)?;
    Ok(OperationMessage::stored(stored)?)
}
