//! Dead letters: what they hold, in which form, and how they are kept within a size
//! (docs/reference/formats.md#dead-letters). Pure.
//!
//! A letter that does not fit in the configured form takes the other form, then two messages. The body is left out only when the
//! source stream keeps the message anyway, or the operator allows the loss. Otherwise the letter takes more messages. Headers of
//! the original never become headers of the letter, since every `Nats-*` header is a command to the server.

mod chain;
pub mod discards;
mod message_id;
mod original;
mod read;
mod record;
mod redact;
mod settings;
mod subject;
mod text;

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, TRACEPARENT, TraceParent};

use self::record::Record;
pub use chain::chain;
pub use message_id::{PartNumber, message_id};
pub use read::{
    Form, ParseError, PartId, Recovered, Summary, carries_the_same, parse, part, summarise,
};
pub use read::{is_newer, part_number};
pub use settings::{Format, RecordSettings, Redaction, SubjectToken};
pub use subject::LetterSubject;

/// The `schema` of the record.
pub const SCHEMA: &str = "jetsink.dead_letter.v1";

/// The `schema` of a letter with an encrypted body. Versions that do not know it leave the letter
/// alone, so none publishes the envelope as the original.
const SEALED_SCHEMA: &str = "jetsink.dead_letter.sealed.v1";
/// What `Jetsink-Part` of such a letter begins with, for versions that do not look at the schema.
const SEALED_PART: &str = "sealed:";

/// Why a piece of the original is missing: the settings exclude it.
const NOT_INCLUDED: &str = "not_included";
/// This header of one part has the digest of the next part.
const NEXT_SHA256: &str = "Jetsink-Next-Part-Sha256";
/// The header for the field `had_unclear_try`, in a letter that is not JSON.
const HAD_UNCLEAR_TRY: &str = "Jetsink-Had-Unclear-Try";
/// The same for the field `last_write_wins`.
const LAST_WRITE_WINS: &str = "Jetsink-Last-Write-Wins";
/// The most parts of one dead letter.
const MAX_PARTS: usize = 1000;
/// The numbers of parts that jetsink tries where two are too few. The steps are wide, so that a repeated dead letter is cut at the
/// same places although its headers have grown a little.
const PART_COUNTS: [usize; 9] = [4, 8, 16, 32, 64, 128, 256, 512, MAX_PARTS];
/// The server refuses a larger header block for a stream (error 10097).
const MAX_HEADER_BLOCK: usize = 65_535;
/// Room for the headers that the server adds when it republishes a part or answers a direct get. It is as large as the
/// `Nats-Expected-Stream` line of earlier versions, so that a repeated dead letter is split at the same place.
const EXPECTED_STREAM_LINE: usize = "Nats-Expected-Stream: ".len() + 255 + "\r\n".len();

/// What a dead letter reports.
#[derive(Debug)]
pub struct Letter<'a> {
    /// The rejected message.
    pub envelope: &'a Envelope,
    /// Why it was rejected.
    pub rejection: &'a Rejection,
    /// When it was rejected.
    pub failed_at: Timestamp,
    /// The sink's name; `None` where the message never reached the sink.
    pub sink: Option<&'a str>,
}

/// What the pipeline knows about a rejected message besides its [`Letter`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    /// A transform hides values in the body.
    pub is_masked: bool,
    /// A write of the message has failed with an unclear error, so the destination may have it.
    pub had_unclear_try: bool,
    /// In the sink, the message can replace a newer value.
    pub last_write_wins: bool,
}

/// What decides how much of the original a dead letter contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeBudget {
    /// Bytes of headers and body of one published message: the server's `max_payload`, or the `max_msg_size` of the
    /// dead-letter stream where that is smaller.
    pub max_payload: usize,
    /// The source stream keeps the message after its settlement (limits retention).
    pub source_keeps_body: bool,
}

/// One message to publish.
#[derive(Clone, PartialEq, Eq)]
pub struct Part {
    /// Header lines, `Nats-Msg-Id` among them.
    pub headers: Vec<(Cow<'static, str>, String)>,
    /// The body.
    pub body: Bytes,
}

/// The dead letter fits in no permitted form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the dead letter needs messages of {needed} bytes, and {max_payload} bytes are allowed")]
pub struct TooLarge {
    /// The smallest `max_payload` with which the dead letter fits.
    pub needed: usize,
    /// The `max_payload` that applies now.
    pub(crate) max_payload: usize,
}

/// Renders the dead letter of a message without encryption or other circumstances.
///
/// # Errors
/// No permitted form fits.
pub fn render(
    letter: &Letter<'_>,
    settings: &RecordSettings,
    budget: SizeBudget,
) -> Result<Vec<Part>, TooLarge> {
    render_with(letter, None, Circumstances::default(), settings, budget)
}

/// Renders the dead letter: one message, or several that must all be confirmed before the original is
/// settled. If no permitted form fits, the original must not be settled.
///
/// If a rule of encryption covers the message, `sealed` is its encrypted body, which is empty if it has
/// none. The letter then has nothing else that comes from the body.
pub fn render_with(
    letter: &Letter<'_>,
    sealed: Option<&Bytes>,
    circumstances: Circumstances,
    settings: &RecordSettings,
    budget: SizeBudget,
) -> Result<Vec<Part>, TooLarge> {
    let settings = &*settings.for_message(&letter.envelope.headers, budget.source_keeps_body);
    // A dead letter of a dead letter must not grow with each nesting, so deep letters are *flat*:
    // they keep the payload as it is, without base64.
    let nested_settings = match depth(letter.envelope) {
        MAX_DEPTH.. => Some(settings.flat()),
        // This dead letter is JSON, so that it has all fields. The flat letters that jetsink makes of it later have fewer
        // fields.
        depth if depth + 1 == MAX_DEPTH => Some(RecordSettings {
            format: Format::Json,
            ..settings.clone()
        }),
        _ => None,
    };
    let settings = nested_settings.as_ref().unwrap_or(settings);
    let is_masked = circumstances.is_masked;
    let mut record = Record::of(letter, sealed, settings).masked(is_masked);
    record.had_unclear_try = circumstances.had_unclear_try;
    record.last_write_wins = circumstances.last_write_wins;
    // The JSON objects of the metadata can be large. They are left out before the message itself is.
    let without_metadata = record.clone().without_objects();
    let mut records = vec![record.clone(), without_metadata.clone()];
    if budget.source_keeps_body || settings.allow_body_loss {
        let without_body = record.without_body().masked(is_masked);
        let without_headers = without_body.clone().without_headers();
        records.extend([
            without_body,
            without_headers.clone(),
            without_headers.without_objects(),
        ]);
    }
    let forms: &[fn(&Record<'_>) -> Vec<Part>] = match settings.format {
        // Readers of the other form take the body of the letter for the original's.
        _ if sealed.is_some_and(|sealed| !sealed.is_empty()) => &[record::json, original::halves],
        Format::Json => &[record::json, original::whole, original::halves],
        // The MQTT gateway accepts subjects of tens of kilobytes. They fit into a JSON body, but not into a header block.
        Format::Original => &[original::whole, record::json, original::halves],
    };
    let mut needed = usize::MAX;
    let few_parts = records
        .iter()
        .flat_map(|record| forms.iter().map(move |form| form(record)));
    let many_parts = PART_COUNTS
        .into_iter()
        .map(|count| original::parts(&without_metadata, count));
    // The candidates are in order of preference, and the first that fits wins.
    for parts in few_parts.chain(many_parts) {
        let largest = parts.iter().map(Part::size).max().unwrap_or(usize::MAX);
        if largest <= budget.max_payload {
            return Ok(parts);
        }
        needed = needed.min(largest);
    }
    Err(TooLarge {
        needed,
        max_payload: budget.max_payload,
    })
}

/// Dead letters of dead letters are counted up to this depth. A letter this deep means that pipelines read one another's dead
/// letters, or that something forwards them back, so jetsink publishes it slowly.
pub const MAX_DEPTH: u32 = 3;

/// 0 for an ordinary message, 1 for a dead letter, 2 for the dead letter of a dead letter, and so on up to [`MAX_DEPTH`]. A publisher
/// can forge the headers that give the depth. So jetsink never drops a message because of its depth.
#[must_use]
pub fn depth(envelope: &Envelope) -> u32 {
    if author(envelope).is_none() {
        return 0;
    }
    // The innermost dead letter does not have this header.
    header(envelope, "Jetsink-Letter-Depth")
        .and_then(|depth| depth.parse().ok())
        .map_or(1, |depth: u32| depth.clamp(1, MAX_DEPTH))
}

/// The stream and the durable of the pipeline that wrote the message, if it is a dead letter.
#[must_use]
pub fn author(envelope: &Envelope) -> Option<(&str, &str)> {
    Some((
        header(envelope, "Jetsink-Stream")?,
        header(envelope, "Jetsink-Consumer")?,
    ))
}

fn header<'a>(envelope: &'a Envelope, name: &str) -> Option<&'a str> {
    envelope
        .headers
        .get(name)
        .and_then(|value| std::str::from_utf8(value).ok())
}

/// The headers of every dead letter, in each form and on each part.
fn common_headers(letter: &Letter<'_>, part: PartNumber) -> Vec<(Cow<'static, str>, String)> {
    let envelope = letter.envelope;
    let source = &envelope.source;
    let id = message_id(envelope.identity(), &source.stream, &source.consumer, part);
    let clean = |value: &str| text::header_value(value, text::MAX_NAME);
    let depth = depth(envelope);
    let depth = (depth > 0).then(|| {
        (
            "Jetsink-Letter-Depth",
            depth.saturating_add(1).min(MAX_DEPTH).to_string(),
        )
    });
    // So that tools for traces find the dead letter.
    let trace =
        TraceParent::of(&envelope.headers).map(|trace| (TRACEPARENT, trace.as_str().to_owned()));
    [
        ("Nats-Msg-Id", id),
        (
            "Nats-Sinks-Error-Type",
            letter.rejection.error_type.as_str().to_owned(),
        ),
        (
            "Nats-Sinks-Original-Subject",
            text::header_value(&envelope.subject, text::MAX_SUBJECT),
        ),
        (
            "Jetsink-Reason",
            letter.rejection.reason.as_str().to_owned(),
        ),
        ("Jetsink-Stage", letter.rejection.stage.as_str().to_owned()),
        ("Jetsink-Stream", clean(&source.stream)),
        (
            "Jetsink-Stream-Sequence",
            envelope.stream_sequence.to_string(),
        ),
        ("Jetsink-Consumer", clean(&source.consumer)),
        (
            "Jetsink-Delivery-Count",
            envelope.delivery_count.to_string(),
        ),
    ]
    .into_iter()
    .chain(depth)
    .chain(trace)
    .map(|(name, value)| (Cow::Borrowed(name), value))
    .collect()
}

impl Part {
    /// The smallest `max_payload` with which the server accepts this message, counted as the server counts. `usize::MAX` if the
    /// header block is too large for every server. The block is `NATS/1.0\r\n`, each `Name: value\r\n`, `\r\n`.
    fn size(&self) -> usize {
        let lines = self
            .headers
            .iter()
            .map(|(name, value)| name.len() + value.len() + ": \r\n".len());
        let block = "NATS/1.0\r\n\r\n".len() + lines.sum::<usize>() + EXPECTED_STREAM_LINE;
        if block > MAX_HEADER_BLOCK {
            usize::MAX
        } else {
            block.saturating_add(self.body.len())
        }
    }
}

/// Shows header names and sizes only.
impl fmt::Debug for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.headers.iter().map(|(name, _)| name).collect();
        formatter
            .debug_struct("Part")
            .field("headers", &names)
            .field("body_bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
