//! Finds the complete *original* of a dead letter: the message that was rejected.
//!
//! A dead letter can lack the payload, or have redacted headers. The original is then read from the
//! source stream, provided that the message there has the letter's sequence, time and subject.

use std::sync::Arc;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::subject::{partition_of, without_partition};
use jetsink_dead_letter::Recovered;
use jetsink_nats::{ApiError, Connection, ReadAhead};

use super::reader::{LetterReader, letter_at};
use super::session::{DlqSession, Reporter};
use super::{DlqError, KeepReason};
use crate::message::OperationMessage;

/// The complete original of a dead letter in a stream. `sequences` are those of one or more of its
/// parts.
pub async fn original(
    connection: &Connection,
    stream: &str,
    sequences: &[u64],
    reporter: Arc<dyn Reporter>,
) -> Result<OperationMessage, DlqError> {
    let mut session = DlqSession::open(connection.clone(), stream, reporter).await?;
    let first = sequences.first().copied().unwrap_or_default();
    let (letter, message) = letter_at(&mut session, first).await?;
    let is_part =
        |sequence: &&u64| **sequence == letter.sequence || letter.others.contains(sequence);
    if let Some(other) = sequences.iter().find(|sequence| !is_part(sequence)) {
        return Err(DlqError::refused(format!(
            "messages {first} and {other} are not parts of one dead letter"
        )));
    }
    let recovered = letter.original(&mut session, message).await?;
    OriginalFinder::new(connection)
        .find_complete(&recovered, false)
        .await
        .map_err(DlqError::Kept)
}

/// The reason why an original cannot be taken from the source stream.
enum MissingOriginal {
    /// The stream no longer has it.
    Gone(String),
    /// jetsink cannot find out, or the dead letter does not match the message.
    Unproven(String),
}

/// Finds the originals of successive dead letters, and batches the reads from their source streams.
#[derive(Debug)]
pub struct OriginalFinder {
    connection: Connection,
    reads: ReadAhead,
    /// A source stream was read since the last call of [`read_ahead`](Self::read_ahead).
    has_read: bool,
    /// The last stream that was found to have partitions.
    partitioned: Option<String>,
    /// The last stream that could not be read, with the reason. It is not asked again for the next
    /// dead letter.
    unreadable: Option<(String, String)>,
}

impl OriginalFinder {
    pub fn new(connection: &Connection) -> Self {
        Self {
            connection: connection.clone(),
            reads: ReadAhead::new(connection),
            has_read: false,
            partitioned: None,
            unreadable: None,
        }
    }

    /// Plans to read the originals of the upcoming letters if the last letter needed its source
    /// stream, since the next letters probably do too.
    pub(crate) fn read_ahead(&mut self, letters: &LetterReader) {
        if std::mem::take(&mut self.has_read) && self.reads.is_finished() {
            let unreadable = self.unreadable.as_ref().map(|(stream, _)| stream);
            self.reads.plan(letters.upcoming().filter_map(|letter| {
                let stream = letter.stream.filter(|stream| Some(stream) != unreadable)?;
                Some((stream, letter.stream_sequence?))
            }));
        }
    }

    /// Returns the original from the dead letter, or from the source stream if the letter is
    /// incomplete. With `body_only`, incomplete headers are accepted.
    pub(crate) async fn find_complete(
        &mut self,
        letter: &Recovered,
        body_only: bool,
    ) -> Result<OperationMessage, KeepReason> {
        require_opened(letter)?;
        let lack = match original_in_letter(letter, body_only) {
            Ok(message) => return Ok(message),
            // The header block is malformed, so no client can send it, even if the source stream
            // has it.
            Err(lack) if letter.summary.headers_unread => return Err(lack),
            Err(lack) => lack,
        };
        match self.stored(letter).await {
            Ok(message) => Ok(message),
            Err(MissingOriginal::Gone(why) | MissingOriginal::Unproven(why)) => {
                let advice = advice_for_redacted(&letter.redacted);
                Err(KeepReason(format!("{lack}, and {why}{advice}")))
            }
        }
    }

    /// Returns the original for a direct write into a sink. The dead letter is trusted only if the
    /// source stream no longer has the message. The sink deduplicates by sequence and time, so a
    /// forged letter could otherwise displace a genuine message.
    pub(crate) async fn find_verified(
        &mut self,
        letter: &Recovered,
    ) -> Result<OperationMessage, KeepReason> {
        require_opened(letter)?;
        match self.stored(letter).await {
            Ok(message) => Ok(message),
            Err(MissingOriginal::Gone(_)) => self.find_complete(letter, false).await,
            Err(MissingOriginal::Unproven(why)) => Err(KeepReason(why)),
        }
    }

    /// Whether the source stream is known to have the original.
    pub(crate) async fn is_stored(&mut self, letter: &Recovered) -> bool {
        self.stored(letter).await.is_ok()
    }

    /// Reads the original from the source stream, and verifies that it is the letter's message.
    async fn stored(&mut self, letter: &Recovered) -> Result<OperationMessage, MissingOriginal> {
        let summary = &letter.summary;
        let (Some(stream), Some(sequence)) = (&summary.stream, summary.stream_sequence) else {
            return Err(MissingOriginal::Unproven(
                "the dead letter does not name the stream and sequence of its original".into(),
            ));
        };
        let Some(stored_at) = summary.stored_at else {
            return Err(MissingOriginal::Unproven(
                "the message was lost before the dead letter was written".into(),
            ));
        };
        if let Some((_, why)) = self
            .unreadable
            .as_ref()
            .filter(|(unreadable, _)| unreadable == stream)
        {
            return Err(MissingOriginal::Unproven(why.clone()));
        }
        self.has_read = true;
        let mut found = match self.reads.get(stream, sequence).await {
            Ok(found) => found,
            Err(ApiError::MessageNotFound) => {
                return Err(MissingOriginal::Gone(format!(
                    "stream {stream} no longer has message {sequence}"
                )));
            }
            Err(ApiError::StreamNotFound) => {
                return Err(MissingOriginal::Gone(format!(
                    "there is no stream {stream}"
                )));
            }
            Err(error) => {
                let why = format!("stream {stream} cannot be read: {error}");
                self.unreadable = Some((stream.clone(), why.clone()));
                return Err(MissingOriginal::Unproven(why));
            }
        };
        let another = format!("stream {stream} has another message {sequence} now");
        if found.stored_at != stored_at {
            return Err(MissingOriginal::Gone(another));
        }
        if found.subject != summary.subject && self.has_partitions(stream).await {
            let partition = partition_of(&found.subject);
            found.subject = without_partition(found.subject, partition);
        }
        // Whoever can write to the dead-letter stream could name a message that they may not read.
        // So the letter's subject must match too.
        if found.subject != summary.subject {
            return Err(MissingOriginal::Unproven(another));
        }
        OperationMessage::stored(found)
            .map_err(|error| MissingOriginal::Unproven(format!("no client can send it: {error}")))
    }

    /// Whether the stream prefixes its subjects with a partition number. Dead letters have the
    /// subject without that prefix.
    async fn has_partitions(&mut self, stream: &str) -> bool {
        if self.partitioned.as_deref() != Some(stream) {
            let found = self.connection.stream(stream).await;
            let has_partitions = found.is_ok_and(|found| found.config.partitions().is_some());
            self.partitioned = has_partitions.then(|| stream.to_owned());
        }
        self.partitioned.is_some()
    }
}

/// Advice for a dead letter with redacted headers whose original the source stream does not give.
fn advice_for_redacted(headers: &[String]) -> String {
    if headers.is_empty() {
        return String::new();
    }
    let is_signature = |name: &String| name.to_ascii_lowercase().contains("signature");
    let next_step = if headers.iter().any(is_signature) {
        "sign it with `jetsink sign`"
    } else {
        "send it with new values for those headers"
    };
    format!(
        " (to keep these values in future dead letters, list the headers in \
         dead_letter.keep_headers; to publish this message again, get its payload with \
         `jetsink dlq show SEQ --raw` and {next_step})"
    )
}

/// Why a dead letter with an encrypted body gives no original.
pub const NEEDS_KEY: &str =
    "its payload is encrypted; jetsink dlq show, redrive and ui open it with --key-file FILE";

/// Fails if the letter's body is still encrypted. The source stream is not a fallback then, because
/// an operator without the key is not meant to see the body.
fn require_opened(letter: &Recovered) -> Result<(), KeepReason> {
    match letter.sealed {
        Some(_) => Err(KeepReason(NEEDS_KEY.into())),
        None => Ok(()),
    }
}

/// Builds the original from the dead letter alone. The error says what the letter lacks.
pub fn original_in_letter(
    letter: &Recovered,
    body_only: bool,
) -> Result<OperationMessage, KeepReason> {
    require_opened(letter)?;
    let payload = letter
        .body
        .clone()
        .ok_or_else(|| KeepReason("it does not have the payload".into()))?;
    let headers = match &letter.headers {
        headers if body_only => headers.clone().unwrap_or_default(),
        Some(_) if !letter.redacted.is_empty() => {
            return Err(KeepReason(format!(
                "the values of {} are redacted",
                letter.redacted.join(", ")
            )));
        }
        Some(headers) if headers.raw_block().is_none() => headers.clone(),
        Some(_) | None => {
            return Err(KeepReason(
                "it does not have the original's headers, or has them as bytes that no client can send"
                    .into(),
            ));
        }
    };
    Ok(OperationMessage {
        subject: letter.summary.subject.clone(),
        headers,
        payload,
        stored_at: letter
            .summary
            .stored_at
            .unwrap_or_else(|| SystemClock.now()),
        stream_sequence: letter.summary.stream_sequence.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use jetsink_dead_letter::Summary;
    use jetsink_message::envelope::Headers;

    use super::*;

    fn letter(change: impl FnOnce(&mut Recovered)) -> Recovered {
        let mut headers = Headers::new();
        headers.append("Cookie", "x");
        let summary = Summary {
            subject: "orders.new".into(),
            ..Summary::default()
        };
        let mut letter = Recovered {
            summary,
            headers: Some(headers),
            redacted: Vec::new(),
            body: Some("{}".into()),
            sealed: None,
        };
        change(&mut letter);
        letter
    }

    #[test]
    fn a_letter_carries_its_original_or_says_what_it_lacks() {
        let complete = original_in_letter(&letter(|_| {}), false).unwrap();
        assert_eq!(complete.headers.len(), 1);
        let headless = letter(|letter| letter.headers = None);
        let redacted = letter(|letter| letter.redacted = vec!["Cookie".into()]);
        let unread = letter(|letter| letter.headers = Some(Headers::unread("x".into())));
        for (lacking, word) in [
            (headless, "headers"),
            (redacted, "Cookie"),
            (unread, "no client can send"),
        ] {
            assert!(
                original_in_letter(&lacking, false)
                    .unwrap_err()
                    .0
                    .contains(word),
                "{lacking:?}"
            );
            assert!(original_in_letter(&lacking, true).is_ok());
        }
        assert!(original_in_letter(&letter(|letter| letter.body = None), true).is_err());
    }
}
