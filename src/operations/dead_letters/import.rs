//! `jetsink dlq import`: publishes the lines of an export to a dead-letter stream, and checks the
//! server's confirmation of each.
//!
//! An import can be repeated. A message is not stored again while the stream still has the exported
//! message, nor within the stream's duplicate window.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::input::{InputError, Lines};
use jetsink_base::json;
use jetsink_base::subject::{SubjectPattern, is_service};
use jetsink_dead_letter::{Form, ParseError, is_newer, summarise};
use jetsink_jetstream::preflight::{Footprint, Headroom};
use jetsink_message::envelope::{Headers, is_command};
use jetsink_nats::{
    Answer, NatsError, ReadAhead, Requests, StreamMessage, Ticket, WrongStream,
    find_capturing_stream, found,
};

use super::durables::CountsByDurable;
use super::export::ExportedLine;
use super::session::DlqSession;
use super::{DlqError, KeepReason, separate_kept};
use crate::redrive::destinations::{DestinationStreams, InvalidConfirmation};

/// The longest line. No server accepts a message above 64 MiB, which is 86 MiB in base64. The rest
/// is room for the escapes of JSON.
pub const MAX_LINE_BYTES: u64 = 192 << 20;
/// Lines are published in groups. A group ends at this many lines, or at `GROUP_BYTES`.
const GROUP_LINES: usize = 256;
const GROUP_BYTES: usize = 2 << 20;

/// The lines to import.
pub struct ImportRequest {
    pub lines: Lines,
    /// The name of the input, for error messages.
    pub source: String,
    /// The subject to publish to, instead of the one in each line.
    pub to: Option<String>,
}

/// Counts of stored messages.
#[derive(Debug, Default)]
pub struct ImportCounts {
    pub imported: u64,
    /// How many of these the stream had already.
    pub already_there: u64,
    pub refused: u64,
    pub durables: CountsByDurable,
}

/// How an import ended.
pub struct ImportReport {
    pub outcome: ImportCounts,
    /// The error that ended the import early, if any. The counts are valid in either case.
    pub ended: Result<(), DlqError>,
}

/// The message of a line.
struct ImportedMessage {
    /// The sequence and time of the exported message, if it came from a stream with the
    /// destination's name.
    exported_as: Option<(u64, Timestamp)>,
    subject: String,
    headers: Headers,
    body: Bytes,
}

/// The number of each line, with its message or the reason why it is not imported.
type LineGroup = Vec<(u64, Result<ImportedMessage, KeepReason>)>;

/// The state of a running import.
struct LetterImporter<'a> {
    session: &'a mut DlqSession,
    requests: Requests,
    /// Reads stored messages in batches, to compare them with the imported messages.
    reads: ReadAhead,
    destinations: DestinationStreams,
    headroom: Headroom,
    outcome: ImportCounts,
}

impl ImportRequest {
    pub async fn run(self, session: &mut DlqSession) -> Result<ImportReport, DlqError> {
        let mut import = LetterImporter {
            requests: Requests::open(&session.connection).await?,
            reads: ReadAhead::new(&session.connection),
            destinations: DestinationStreams::new(&session.connection, session.request_timeout),
            headroom: read_headroom(session).await?,
            session,
            outcome: ImportCounts::default(),
        };
        let ended = import
            .import_all(&self.source, self.lines, self.to.as_deref())
            .await;
        Ok(ImportReport {
            outcome: import.outcome,
            ended,
        })
    }
}

async fn read_headroom(session: &DlqSession) -> Result<Headroom, NatsError> {
    let stream = session.pages.stream();
    Ok(session.connection.headroom(stream, ">").await?)
}

pub fn unreadable(source: &str, error: &InputError) -> DlqError {
    DlqError::refused(format!("cannot read {source}: {error}"))
}

/// Parses one line. A newer format refuses only this line, whereas invalid JSON ends the import.
fn parse(text: &str, number: u64) -> Result<ExportedLine, DlqError> {
    if ExportedLine::is_newer(text) {
        return Err(DlqError::kept(ParseError::Newer.to_string()));
    }
    serde_json::from_str(text).map_err(|error| {
        // Drop the parser's "at line 1", which would contradict the line number in the file.
        let text = json::describe(&error);
        let cause = text.rsplit_once(" at line ").map_or(text.as_str(), |(cause, _)| cause);
        DlqError::refused(format!(
            "line {number}, column {}: it is not an exported dead letter: {cause}; each line must be one JSON object, as jetsink dlq \
             export writes it; nothing after it was imported",
            error.column()
        ))
    })
}

impl LetterImporter<'_> {
    async fn import_all(
        &mut self,
        source: &str,
        mut lines: Lines,
        to: Option<&str>,
    ) -> Result<(), DlqError> {
        let size = lines.size().map(|bytes| bytes / 1024);
        self.session.reporter.begin("importing (KiB)", size);
        let mut number = 0;
        loop {
            let mut group = LineGroup::new();
            let has_more = self.read_group(source, &mut lines, to, &mut number, &mut group);
            // The lines before an unreadable one are still imported.
            self.import(group).await?;
            if !has_more? {
                return Ok(());
            }
            if self.headroom.is_limited() {
                // Daemons can publish to the stream too.
                self.headroom = read_headroom(self.session).await?;
            }
        }
    }

    /// Reads the lines after `number` until the group is full. Returns whether more can follow.
    fn read_group(
        &self,
        source: &str,
        lines: &mut Lines,
        to: Option<&str>,
        number: &mut u64,
        group: &mut LineGroup,
    ) -> Result<bool, DlqError> {
        let mut bytes = 0;
        while group.len() < GROUP_LINES && bytes < GROUP_BYTES {
            let Some(text) = lines.next() else {
                return Ok(false);
            };
            *number += 1;
            let text = text.map_err(|error| unreadable(source, &error))?;
            self.session.reporter.advance(lines.bytes_read() / 1024);
            if text.trim().is_empty() {
                continue;
            }
            bytes += text.len();
            group.push((*number, separate_kept(self.entry(&text, *number, to))?));
        }
        Ok(true)
    }

    /// Parses and decodes one line.
    fn entry(
        &self,
        text: &str,
        number: u64,
        to: Option<&str>,
    ) -> Result<ImportedMessage, DlqError> {
        let line = parse(text, number)?;
        let (subject, headers, body) = message(&line, to).map_err(DlqError::kept)?;
        if is_newer(&headers, &body) {
            return Err(DlqError::kept(ParseError::Newer.to_string()));
        }
        let exported_as = if line.stream == self.session.pages.stream() {
            Timestamp::from_rfc3339(&line.stored_at).map(|stored_at| (line.sequence, stored_at))
        } else {
            None
        };
        Ok(ImportedMessage {
            exported_as,
            subject,
            headers,
            body,
        })
    }

    /// Publishes the messages in their order, and then awaits all confirmations.
    async fn import(&mut self, group: LineGroup) -> Result<(), DlqError> {
        let stream = self.session.pages.stream();
        self.reads.plan(group.iter().filter_map(|(_, entry)| {
            let (sequence, _) = entry.as_ref().ok()?.exported_as?;
            Some((stream, sequence))
        }));
        let mut sent = Vec::new();
        let mut ended = Ok(());
        for (number, entry) in group {
            let published = match entry {
                Ok(entry) => self.publish(&entry).await.map(|ticket| (entry, ticket)),
                Err(why) => Err(why.into()),
            };
            match separate_kept(published) {
                Ok(published) => sent.push((number, published)),
                Err(error) => {
                    ended = Err(error);
                    break;
                }
            }
        }
        let (mut responses, awaited) = self.session.responses(&mut self.requests).await;
        self.reads
            .plan(responses.values().filter_map(Answer::duplicate_of));
        for (number, published) in sent {
            let imported = match published {
                Ok((entry, Some(ticket))) => {
                    // The error of the wait says why a response is missing.
                    let Some(response) = responses.remove(&ticket) else {
                        continue;
                    };
                    let verified = separate_kept(self.verify(&entry, response).await)?;
                    verified.map(|was_there| (entry, was_there))
                }
                Ok((entry, None)) => Ok((entry, true)),
                Err(why) => Err(why),
            };
            match imported {
                Ok((entry, was_there)) => self.count(&entry, was_there),
                Err(why) => {
                    self.outcome.refused += 1;
                    self.session
                        .reporter
                        .note(&format!("line {number}: refused: {why}"));
                }
            }
        }
        awaited?;
        ended
    }

    fn count(&mut self, entry: &ImportedMessage, was_there: bool) {
        self.outcome.imported += 1;
        self.outcome.already_there += u64::from(was_there);
        let summary = summarise(&entry.headers, &entry.body);
        if let Some(summary) = summary.filter(|summary| summary.form != Form::LaterPart) {
            self.outcome.durables.add(&summary);
        }
    }

    /// Publishes a message, and returns the ticket that identifies the server's response. Returns
    /// `None` without publishing if the stream still has the exported message. Ends the import
    /// before a message that could evict another.
    async fn publish(&mut self, entry: &ImportedMessage) -> Result<Option<Ticket>, DlqError> {
        if let Some((sequence, stored_at)) = entry.exported_as
            && let Some(stored) = self.read(sequence).await?
            && stored.stored_at == stored_at
        {
            return Ok(None);
        }
        if !self.may_capture(&entry.subject).await {
            return Err(DlqError::kept(self.not_captured()));
        }
        let lines = entry.headers.iter();
        let lines = lines.map(|(name, value)| name.len() + value.len());
        let footprint = Footprint::default().with_message(&entry.subject, lines, &entry.body);
        self.headroom
            .admit(&entry.subject, footprint)
            .map_err(|error| DlqError::refused(format!("the import has stopped: {error}")))?;
        let sent = self
            .requests
            .publish(&entry.subject, &entry.headers, entry.body.clone());
        Ok(Some(sent.await?))
    }

    /// Checks the confirmation of a message. Returns whether the stream had it already.
    async fn verify(
        &mut self,
        entry: &ImportedMessage,
        response: Answer,
    ) -> Result<bool, DlqError> {
        let stored = match response {
            Answer::Published(stored) => {
                stored.map_err(|refused| DlqError::kept(refused.to_string()))?
            }
            Answer::Deleted(_) => {
                return Err(DlqError::kept("the server did not respond"));
            }
        };
        let expected = Some(self.session.pages.stream());
        let stored = match self
            .destinations
            .verify(expected, &entry.subject, stored)
            .await
        {
            Ok(stored) => stored,
            Err(InvalidConfirmation::Elsewhere(WrongStream::Name { found, .. })) => {
                return Err(DlqError::kept(format!(
                    "stream {found} has stored it: {}",
                    self.not_captured()
                )));
            }
            Err(why) => return Err(DlqError::kept(why.to_string())),
        };
        if !stored.is_duplicate() {
            return Ok(false);
        }
        // The server knows the id from its duplicate window, but the message may have been deleted
        // since.
        let (stream, sequence) = (stored.stream(), stored.sequence());
        let why = match self.read(sequence).await? {
            Some(found) if is_same(&found, &entry.headers, &entry.body) => return Ok(true),
            // The stored message is another one. Any client can publish a message with this id.
            Some(_) => format!(
                "another message, {sequence} of stream {stream}, has its id: import it again when the stream's duplicate window is over"
            ),
            None => "it was imported and deleted within the stream's duplicate window: import it again later".into(),
        };
        Err(DlqError::kept(why))
    }

    /// Whether a message on this subject can reach the stream. A subject that no stream captures is
    /// tried too, because the server may map it to one of the stream's subjects.
    async fn may_capture(&self, subject: &str) -> bool {
        let captures = |filter: &String| {
            SubjectPattern::parse(filter).is_ok_and(|pattern| pattern.matches(subject))
        };
        self.session.state.subjects.iter().any(captures)
            || matches!(
                find_capturing_stream(&self.session.connection, subject).await,
                Ok(None)
            )
    }

    fn not_captured(&self) -> String {
        let stream = self.session.pages.stream();
        format!(
            "stream {stream} does not capture its subject; name one of the stream's subjects with --to"
        )
    }

    async fn read(&mut self, sequence: u64) -> Result<Option<StreamMessage>, NatsError> {
        let stream = self.session.pages.stream();
        Ok(found(self.reads.get(stream, sequence).await)?)
    }
}

/// Whether the found message is the one to import. Servers may return the headers in another order.
fn is_same(found: &StreamMessage, headers: &Headers, body: &Bytes) -> bool {
    let lines = |headers: &Headers| {
        // Earlier versions imported with this header.
        let headers = headers
            .iter()
            .filter(|(name, _)| *name != "Nats-Expected-Stream");
        let mut lines: Vec<_> = headers
            .map(|(name, value)| (name.to_owned(), value.clone()))
            .collect();
        lines.sort();
        lines
    };
    found.body == *body && lines(&found.headers) == lines(headers)
}

/// Returns the subject, headers and body to publish. Headers that are commands to the server are
/// dropped. The message gets a new id, because the duplicate window may still have the old id.
fn message(
    line: &ExportedLine,
    to: Option<&str>,
) -> Result<(String, Headers, Bytes), &'static str> {
    let decode = |text: &str| {
        STANDARD
            .decode(text)
            .map_err(|_| "headers or payload are not base64")
    };
    let body = Bytes::from(decode(&line.body_base64)?);
    let block = decode(&line.headers_base64)?;
    let exported = if block.is_empty() {
        Ok(Headers::new())
    } else {
        Headers::parse_block(&block)
    };
    let mut headers = Headers::new();
    for (name, value) in exported.map_err(|_| "the headers are malformed")?.iter() {
        if !is_command(name) {
            headers.append(name, value.clone());
        }
    }
    // A tool may have changed the spelling of the time.
    let stored_at = Timestamp::from_rfc3339(&line.stored_at)
        .map_or_else(|| line.stored_at.clone(), Timestamp::rfc3339);
    let id = format!(
        "jetsink.import.{}.{}.{stored_at}",
        line.stream, line.sequence
    );
    headers.append("Nats-Msg-Id", id);
    let subject = to.unwrap_or(&line.subject);
    if is_service(subject) {
        return Err("messages on its subject are commands to the server");
    }
    if subject.is_empty()
        || subject
            .chars()
            .any(|sign| sign.is_whitespace() || sign.is_control())
    {
        return Err("the subject cannot be published to");
    }
    Ok((subject.to_owned(), headers, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_becomes_a_message_without_foreign_commands() {
        let block = "NATS/1.0\r\nNats-Msg-Id: jetsink.dlq.S.w.1.2\r\nNats-Sinks-Error-Type: X\r\nJetsink-Reason: y\r\n\
                     Nats-Expected-Stream: OTHER\r\n\r\n";
        let line = ExportedLine {
            schema: None,
            stream: "DLQ".into(),
            sequence: 7,
            stored_at: "2026-11-30T23:36:27.322511484+01:00".into(),
            subject: "dlq.src".into(),
            headers_base64: STANDARD.encode(block),
            body_base64: STANDARD.encode("body"),
        };
        let (subject, headers, body) = message(&line, None).unwrap();
        let lines: Vec<_> = headers
            .iter()
            .map(|(name, value)| (name, value.as_ref()))
            .collect();
        let id = b"jetsink.import.DLQ.7.2026-11-30T22:36:27.322511484Z";
        let expected: [(&str, &[u8]); 3] = [
            ("Nats-Sinks-Error-Type", b"X"),
            ("Jetsink-Reason", b"y"),
            ("Nats-Msg-Id", id),
        ];
        assert_eq!(lines, expected);
        assert_eq!((subject.as_str(), body.as_ref()), ("dlq.src", &b"body"[..]));
        let broken = ExportedLine {
            body_base64: "?".into(),
            ..line
        };
        assert!(message(&broken, None).is_err());
    }

    #[test]
    fn an_error_names_line_column_and_cause_and_quotes_nothing() {
        let error = |text| parse(text, 3).err().unwrap().to_string();
        for (text, start) in [
            (
                r#"{"stream":"S" "sequence":1}"#,
                "line 3, column 15: it is not an exported dead letter: expected `,` or `}`;",
            ),
            (
                r#"{"stream":"S"}"#,
                "line 3, column 14: it is not an exported dead letter: missing field `sequence`;",
            ),
            (
                r#"{"sequence":"CANARY"}"#,
                "line 3, column 20: it is not an exported dead letter: unexpected type or value;",
            ),
            (
                r#"{"schema":"jetsink.dlq_export.v2"}"#,
                "it was made by a newer jetsink",
            ),
        ] {
            assert!(
                error(text).starts_with(start) && !error(text).contains("CANARY"),
                "{}",
                error(text)
            );
        }
    }
}
