//! The arguments for a message.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_message::envelope::Headers;
use jetsink_operations::arguments::parse_time;
use jetsink_operations::message::OperationMessage;

use super::{Document, HeaderLines, MessageError, check_subject, read_bytes};

/// A message by its parts, or in one file. Commands put `subject` and `message` into a group of which one is required.
#[derive(Debug, Args)]
pub(crate) struct MessageArguments {
    /// The subject
    #[arg(long, value_name = "SUBJECT")]
    subject: Option<String>,
    /// A header line, `Name: value`; can be given several times
    #[arg(short = 'H', long = "header", value_name = "LINE", value_parser = HeaderLines::line, requires = "subject")]
    headers: Vec<HeaderLines>,
    /// File with the payload; `-` for standard input
    #[arg(long, value_name = "FILE", requires = "subject")]
    payload: Option<PathBuf>,
    /// File with the whole message as JSON: `subject`, `headers`, `payload` or `payload_base64`, `stored_at`
    #[arg(long, value_name = "FILE")]
    message: Option<PathBuf>,
    /// When the stream stored the message, such as "2026-11-30 14:00" (UTC); the default is now
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    stored_at: Option<Timestamp>,
}

/// Where the payload comes from if no argument gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WithoutPayload {
    StandardInput,
    Empty,
}

impl MessageArguments {
    pub(crate) fn read(
        &self,
        without_payload: WithoutPayload,
    ) -> Result<OperationMessage, MessageError> {
        let mut message = match (&self.message, &self.subject) {
            (Some(path), _) => Document::read(path)?,
            (None, Some(subject)) => self.by_parts(subject, without_payload)?,
            // The argument parser requires one of them.
            (None, None) => return Err(MessageError::Header("comes without a subject")),
        };
        if let Some(stored_at) = self.stored_at {
            message.stored_at = stored_at;
        }
        Ok(message)
    }

    fn by_parts(
        &self,
        subject: &str,
        without_payload: WithoutPayload,
    ) -> Result<OperationMessage, MessageError> {
        check_subject(subject)?;
        let mut headers = Headers::new();
        for (name, value) in self.headers.iter().flat_map(|line| line.0.iter()) {
            headers.append(name, value.clone());
        }
        let payload = match (&self.payload, without_payload) {
            (Some(path), _) => read_bytes(path)?,
            (None, WithoutPayload::StandardInput) => read_bytes(Path::new("-"))?,
            (None, WithoutPayload::Empty) => Bytes::new(),
        };
        Ok(OperationMessage {
            subject: subject.to_owned(),
            headers,
            payload,
            stored_at: SystemClock.now(),
            stream_sequence: 0,
        })
    }
}
