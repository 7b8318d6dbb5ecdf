//! Builds the *copy* that a redrive publishes from the *original*, the rejected message. Does no
//! I/O.
//!
//! The copy repeats the original's headers, but renames the *commands* to the server (`Nats-*` and
//! `Nmqtt-*`, except for `Nats-Sinks-*` and `Nats-Message-Id`). A command could delete messages,
//! and the old `Nats-Msg-Id` could make the stream drop the copy as a duplicate. Pipelines still
//! report the renamed id as the [`message_id`](jetsink_message::envelope::Envelope::message_id). A
//! message that would mean something else without its command is not sent.
//!
//! Servers up to 2.9 search the whole header block for the text `Nats-Msg-Id`, and miss the id if
//! that text first occurs inside another line (measured with 2.9.10). So renamed commands are in
//! lower case, and a message whose own headers contain the text is sent alone.

use std::time::Duration;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::Stage;
use jetsink_base::subject::{LONGEST_SUBJECT, is_service};
use jetsink_base::text::on_one_line;
use jetsink_base::value::duration::parse as parse_duration;
use jetsink_dead_letter::Summary;
use jetsink_message::envelope::{
    EDITED_HEADER, Headers, Identity, ORIGIN_HEADERS, ORIGINAL_ID_HEADER, ORIGINAL_SUBJECT_HEADER,
    Origin, REDRIVE_COUNT_HEADER, REDRIVE_ID, REQUEST_KEY_HEADER, RejectedRequest, RequestKey,
    is_command, is_id_of_jetsink,
};
use sha2::{Digest as _, Sha256};

use super::copies::OriginalId;
use crate::dead_letters::KeepReason;
use crate::message::OperationMessage;

pub const DEFAULT_MAX_REDRIVES: u64 = 3;
/// The header that counts how often a message was redriven.
pub(super) const COUNT_HEADER: &str = REDRIVE_COUNT_HEADER;
const RENAMED_PREFIX: &str = "Jetsink-Original-";
pub(super) const MESSAGE_ID: &str = "Nats-Msg-Id";
const SCHEDULE: &str = "Nats-Schedule";
const TTL: &str = "Nats-TTL";
/// The advice where a message has another meaning without its command.
const PIPELINE_ADVICE: &str = "--through-pipeline writes it into the sink and publishes nothing";
const BODY_ONLY: &str = "--without-headers sends its payload as an ordinary message";

/// The commands without which a message means something else, each with the explanation for the
/// operator. Such a message is not published again.
const MEANINGS: [(&str, &str); 5] = [
    (
        SCHEDULE,
        "it is a schedule, and without that header it would end the schedule",
    ),
    (
        "Nats-Rollup",
        "it replaced earlier messages, so publishing it again could remove newer messages",
    ),
    ("Nats-Incr", "the counter has counted it already"),
    (
        "Nats-Marker-Reason",
        "the server wrote it to mark a deleted message",
    ),
    (
        "Nmqtt-RTopic",
        "it is a retained message of the MQTT gateway",
    ),
];

/// The facts that a copy depends on, besides its original and the operator's options.
#[derive(Clone, Copy, Debug)]
pub(super) struct CopyContext<'a> {
    /// The dead-letter stream. With the letter's `sequence` and `stored_at`, it determines the
    /// copy's id if `origin` is not known.
    pub(super) stream: &'a str,
    pub(super) sequence: u64,
    pub(super) stored_at: Timestamp,
    /// Where its original was stored, if the dead letter says it.
    pub(super) origin: Option<Origin<'a>>,
    /// The key with which the http sink sends the copy, if the dead letter says enough to choose it.
    pub(super) request_key: Option<RequestKey>,
    /// The time of the redrive.
    pub(super) now: Timestamp,
    /// Bytes of headers and body that the server accepts.
    pub(super) max_payload: usize,
}

/// How the messages are published.
#[derive(Clone, Debug)]
pub struct PublishOptions {
    /// The subject to publish to, instead of the original's.
    pub to: Option<String>,
    /// The stream that must confirm, instead of the original's or the one that captures `to`.
    pub to_stream: Option<String>,
    /// Send a copy only when it makes the stream remove no unread message.
    pub is_paced: bool,
    /// A message that was redriven this often is left alone.
    pub max_redrives: u64,
    /// Send a copy even if another durable then gets the message a second time.
    pub allow_repeats: bool,
    /// Repeat the original's `Nats-Msg-Id`.
    pub keep_message_id: bool,
    pub without_headers: bool,
    /// The letter's durable sends the copy with a new `Idempotency-Key`.
    pub has_new_key: bool,
}

impl Default for PublishOptions {
    fn default() -> Self {
        Self {
            to: None,
            to_stream: None,
            is_paced: true,
            max_redrives: DEFAULT_MAX_REDRIVES,
            allow_repeats: false,
            keep_message_id: false,
            without_headers: false,
            has_new_key: false,
        }
    }
}

impl PublishOptions {
    /// Consumers can recognize a repeat by its kept id.
    pub(super) const fn accepts_repeats(&self) -> bool {
        self.allow_repeats || self.keep_message_id
    }

    pub(super) const fn names_destination(&self) -> bool {
        self.to.is_some() || self.to_stream.is_some()
    }
}

/// Builds the copy of an original. The error says why the dead letter has to stay.
pub(super) fn rebuild(
    original: OperationMessage,
    letter: CopyContext<'_>,
    options: &PublishOptions,
) -> Result<OperationMessage, KeepReason> {
    let OperationMessage {
        subject: original_subject,
        headers: received,
        payload,
        stored_at,
        stream_sequence,
    } = original;
    let subject = copy_subject(&original_subject, options)?;
    let redriven = received
        .get(COUNT_HEADER)
        .and_then(|value| std::str::from_utf8(value).ok()?.trim().parse().ok());
    // Only 32 bits: a publisher can set the header too, and `--max-redrives` must be able to go
    // above every value.
    let redriven = redriven.map_or(0, |count: u32| u64::from(count));
    if redriven >= options.max_redrives {
        return Err(KeepReason(format!(
            "its header {COUNT_HEADER} says that it was sent again {redriven} times already; --max-redrives {} sends it anyway",
            redriven + 1
        )));
    }
    // The body of a schedule alone would also end the schedule.
    let ends_schedule = options.to.is_none() && received.get(SCHEDULE).is_some();
    if !options.without_headers || ends_schedule {
        require_same_meaning(&received)?;
    }
    let received = if options.without_headers {
        Headers::new()
    } else {
        received
    };
    let ttl = time_left(
        &received,
        letter.origin.map(|origin| origin.stored_at),
        letter.now,
    )?;
    let count = redriven + 1;
    // The stream must not take an edited copy for a duplicate of an unchanged one.
    let edited = received.get(EDITED_HEADER).map_or("", |_| ".edited");
    let id = kept_id(&received, options)
        .unwrap_or_else(|| (copy_id(letter, count, &subject, options) + edited).into());
    let message = |headers| OperationMessage {
        subject: subject.clone(),
        headers,
        payload: payload.clone(),
        stored_at,
        stream_sequence,
    };
    let origin = if redriven > 0 {
        Origin::of(&received).or(letter.origin)
    } else {
        letter.origin
    };
    let build = |with_optional: bool| {
        let mut headers = repeated_headers(&received, options.keep_message_id, with_optional);
        if with_optional && let Some(origin) = &origin {
            for (name, value) in origin.lines() {
                headers.append(name, value);
            }
        }
        if with_optional
            && subject != original_subject
            && headers.get(ORIGINAL_SUBJECT_HEADER).is_none()
        {
            // A malformed subject can have characters that end a header.
            headers.append(ORIGINAL_SUBJECT_HEADER, on_one_line(&original_subject));
        }
        if let Some(ttl) = &ttl {
            headers.append(TTL, ttl.clone());
        }
        headers.append(MESSAGE_ID, id.clone());
        headers.append(COUNT_HEADER, count.to_string());
        message(headers)
    };
    // Take the first form that fits into `max_payload`: with all headers, without the informational
    // headers, or, for an original without headers, with no header at all.
    let bare = || message(received.clone());
    let mut candidates = [true, false]
        .into_iter()
        .map(build)
        .chain(received.is_empty().then(bare));
    let mut copy = candidates.find(|message| message.wire_bytes() <= letter.max_payload).ok_or_else(|| {
        KeepReason("the headers that a redrive adds would take it above the server's max_payload; use --through-pipeline".into())
    })?;
    if let Some((key, origin)) = letter.request_key.zip(letter.origin)
        && let Some(value) = key.header_value(&copy.headers, origin.stream)
    {
        copy.append_if_fits(REQUEST_KEY_HEADER, value, letter.max_payload);
    }
    Ok(copy)
}

/// Chooses the key with which the http sink sends the unedited copy of a letter's original, which
/// has these headers.
pub(super) fn request_key(
    letter: &Summary,
    headers: &Headers,
    has_new_key: bool,
) -> Option<RequestKey> {
    // Such a message has had no clear response, or its tries are not known.
    let was_given_up = letter.stage.as_deref() == Some(Stage::Delivery.as_str());
    let rejected = RejectedRequest {
        identity: Identity {
            sequence: letter.stream_sequence?,
            stored_at: letter.stored_at?,
        },
        key: RequestKey::read(headers, letter.stream.as_deref()?),
        durable: letter.consumer.as_deref()?,
        may_be_delivered: was_given_up || letter.had_unclear_try,
    };
    Some(if has_new_key {
        RequestKey::renewed(rejected)
    } else {
        RequestKey::of_copy(rejected)
    })
}

/// Returns the subject to publish the copy to. Fails if that is impossible or would do harm.
fn copy_subject(original: &str, options: &PublishOptions) -> Result<String, KeepReason> {
    if options.to.is_none() && is_service(original) {
        return Err(KeepReason(
            "messages on its subject are commands to the server; name another subject with --to"
                .into(),
        ));
    }
    if options.to.is_none() && original.starts_with("$O.") {
        return Err(KeepReason("it is a part of a file in an object store, and sent again it would damage the file; put the whole file \
                    again (nats object put)"
            .into()));
    }
    let subject = options.to.as_deref().unwrap_or(original);
    // A replacement character stands for bytes that are not UTF-8, so the real subject is not
    // known.
    let is_invalid = |sign: char| {
        sign.is_whitespace() || sign.is_control() || sign == char::REPLACEMENT_CHARACTER
    };
    if subject.is_empty() || subject.contains(is_invalid) {
        return Err(KeepReason(
            "its subject cannot be published to; name another subject with --to".into(),
        ));
    }
    if subject.len() > LONGEST_SUBJECT {
        return Err(KeepReason(
            "its subject is too long for the server's control line; name another subject with --to"
                .into(),
        ));
    }
    Ok(subject.to_owned())
}

/// Identifies a message without what redrives have added, so that an original and its earlier
/// copies share one new copy.
pub(super) fn original_id(
    stored: Origin<'_>,
    message: &OperationMessage,
    options: &PublishOptions,
) -> OriginalId {
    let received = &message.headers;
    let first = if received.get(COUNT_HEADER).is_some() {
        Origin::of(received)
    } else {
        None
    };
    let mut headers = Headers::new();
    for (name, value) in repeated_headers(received, false, false).iter() {
        if name == ORIGINAL_ID_HEADER || !name.starts_with(RENAMED_PREFIX) {
            headers.append(name, value.clone());
        }
    }
    let content = OperationMessage {
        subject: options.to.as_ref().unwrap_or(&message.subject).clone(),
        headers,
        payload: message.payload.clone(),
        ..*message
    };
    OriginalId::of(first.unwrap_or(stored), &content)
}

/// Returns the `Nats-Msg-Id` of a copy. All dead letters of one original get the same id, so the
/// stream stores one copy. A copy with another subject or without headers gets another id. The id
/// has no digest of the body or headers, which would let somebody confirm a guess of a masked
/// value.
fn copy_id(letter: CopyContext<'_>, count: u64, subject: &str, options: &PublishOptions) -> String {
    let Some(origin) = letter.origin else {
        let CopyContext {
            stream, sequence, ..
        } = letter;
        return format!(
            "{REDRIVE_ID}{stream}.{sequence}.{}.{count}",
            letter.stored_at.0
        );
    };
    let Origin {
        stream, sequence, ..
    } = origin;
    let digest = Sha256::digest(subject).first_chunk().copied();
    let subject = u64::from_be_bytes(digest.unwrap_or_default());
    let kind = if options.without_headers { ".body" } else { "" };
    format!(
        "{REDRIVE_ID}{stream}.{sequence}.{}.{count}.{subject:016x}{kind}",
        origin.stored_at.0
    )
}

/// The bytes of a message as the server counts them; without headers there is no block.
pub(super) fn wire_bytes(headers: &Headers, payload: &[u8]) -> usize {
    let block = if headers.is_empty() {
        0
    } else {
        "NATS/1.0\r\n\r\n".len()
    };
    block + headers.total_bytes() + headers.len() * ": \r\n".len() + payload.len()
}

impl OperationMessage {
    pub(super) fn wire_bytes(&self) -> usize {
        wire_bytes(&self.headers, &self.payload)
    }

    /// Adds a header. Returns false and changes nothing if that would exceed `max_payload`.
    pub(super) fn append_if_fits(&mut self, name: &str, value: String, max_payload: usize) -> bool {
        self.headers.append(name, value);
        let fits = self.wire_bytes() <= max_payload;
        if !fits {
            drop(self.headers.remove_last(name));
        }
        fits
    }

    /// Whether the copy had no room for an id, so that the server cannot recognise a duplicate.
    pub(super) fn is_bare(&self) -> bool {
        self.headers.get(MESSAGE_ID).is_none()
    }

    /// Whether a header other than the id has the text `Nats-Msg-Id`. An old server may miss the id
    /// then.
    pub(super) fn hides_id(&self) -> bool {
        let holds = |bytes: &[u8]| {
            bytes
                .windows(MESSAGE_ID.len())
                .any(|part| part == MESSAGE_ID.as_bytes())
        };
        let mut headers = self.headers.iter();
        headers.any(|(name, value)| (name != MESSAGE_ID && holds(name.as_bytes())) || holds(value))
    }
}

/// Refuses a message that has another meaning without its commands.
fn require_same_meaning(headers: &Headers) -> Result<(), KeepReason> {
    let Some((name, why)) = MEANINGS
        .into_iter()
        .find(|(name, _)| headers.get(name).is_some())
    else {
        return Ok(());
    };
    let or = if name == SCHEDULE {
        String::new()
    } else {
        format!("; {BODY_ONLY}")
    };
    Err(KeepReason(format!(
        "it has the header {name}: {why}; {PIPELINE_ADVICE}{or}"
    )))
}

/// Returns the remaining `Nats-TTL` in the server's notation, or `None` for a message without that
/// header. Fails if the lifetime is over or cannot be computed.
fn time_left(
    headers: &Headers,
    stored_at: Option<Timestamp>,
    now: Timestamp,
) -> Result<Option<String>, KeepReason> {
    let Some(value) = headers.get(TTL) else {
        return Ok(None);
    };
    let text = std::str::from_utf8(value).unwrap_or_default().trim();
    if text == "never" {
        return Ok(Some(text.to_owned()));
    }
    let refused = |why: &str| Err(KeepReason(format!("{why}; {PIPELINE_ADVICE}; {BODY_ONLY}")));
    let seconds = text.parse().map(Duration::from_secs).ok();
    let (Some(ttl), Some(stored_at)) = (seconds.or_else(|| parse_duration(text).ok()), stored_at)
    else {
        return refused("it has a Nats-TTL, and its remaining lifetime is not known");
    };
    let ends = stored_at.plus(ttl);
    let left = ends.0.saturating_sub(now.0) / 1_000_000_000;
    // The server accepts no `Nats-TTL` below one second.
    if left < 1 {
        return refused(&format!("its Nats-TTL ended at {}", ends.rfc3339()));
    }
    Ok(Some(format!("{left}s")))
}

/// Returns the id that the first publisher gave the message, if `--keep-message-id` is set.
fn kept_id(received: &Headers, options: &PublishOptions) -> Option<Bytes> {
    if !options.keep_message_id {
        return None;
    }
    let first = |name| {
        received
            .all_ignoring_case(name)
            .find(|value| !value.trim_ascii().is_empty())
    };
    let id = first(MESSAGE_ID).filter(|id| !is_id_of_jetsink(id));
    if id.is_none() && is_redriven(received) {
        return first(ORIGINAL_ID_HEADER).cloned();
    }
    id.cloned()
}

/// Whether jetsink has published this message before. Only then did jetsink write the header with
/// the old id.
fn is_redriven(received: &Headers) -> bool {
    received
        .all_ignoring_case(MESSAGE_ID)
        .any(|id| is_id_of_jetsink(id))
}

/// The headers to repeat. Commands to the server get another name, or are left out where
/// `with_commands` is false. The message id always stays, since signatures cover it and records
/// have it.
fn repeated_headers(received: &Headers, keep_message_id: bool, with_commands: bool) -> Headers {
    let is_redriven = is_redriven(received);
    let mut headers = Headers::new();
    for (name, value) in received.iter() {
        let is_id = name.eq_ignore_ascii_case(MESSAGE_ID);
        // The `Nats-Expected-*` headers belong to the first publish.
        let is_condition = name.starts_with("Nats-Expected-");
        let is_replaced = is_condition
            || name.eq_ignore_ascii_case(COUNT_HEADER)
            || name == REQUEST_KEY_HEADER
            || ORIGIN_HEADERS.contains(&name);
        if is_replaced || (is_id && (keep_message_id || is_id_of_jetsink(value))) {
            continue;
        }
        if name.eq_ignore_ascii_case(ORIGINAL_ID_HEADER) {
            if is_redriven && !keep_message_id {
                headers.append(name, value.clone());
            }
        } else if is_id {
            headers.append(ORIGINAL_ID_HEADER, value.clone());
        } else if !is_command(name) {
            headers.append(name, value.clone());
        } else if with_commands {
            headers.append(
                format!("{RENAMED_PREFIX}{}", name.to_ascii_lowercase()),
                value.clone(),
            );
        }
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    const LETTER: CopyContext<'_> = CopyContext {
        stream: "DLQ",
        sequence: 7,
        stored_at: Timestamp(9),
        origin: None,
        request_key: None,
        now: Timestamp(10),
        max_payload: 1024,
    };

    fn options() -> PublishOptions {
        PublishOptions::default()
    }

    fn original(lines: &[(&str, &str)], body: usize) -> OperationMessage {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(*name, (*value).to_owned());
        }
        OperationMessage {
            subject: "orders.new".into(),
            headers,
            payload: vec![b'x'; body].into(),
            stored_at: Timestamp(0),
            stream_sequence: 1,
        }
    }

    fn lines(message: &OperationMessage) -> Vec<(String, String)> {
        let lines = message.headers.iter();
        lines
            .map(|(name, value)| (name.to_owned(), String::from_utf8_lossy(value).into_owned()))
            .collect()
    }

    fn expected(lines: &[(&str, &str)]) -> Vec<(String, String)> {
        lines
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn headers_come_back_and_commands_do_not() {
        let received = [
            ("Tenant", "a"),
            ("Tenant", "b"),
            ("Nats-Sinks-Priority", "high"),
            ("Nats-Msg-Id", "order-17"),
            ("Nats-Expected-Stream", "S"),
            ("nats-Trace-Dest", "t"),
            ("Nmqtt-Pub", "1"),
        ];
        let message = rebuild(original(&received, 10), LETTER, &options()).unwrap();
        let wanted = [
            ("Tenant", "a"),
            ("Tenant", "b"),
            ("Nats-Sinks-Priority", "high"),
            ("Jetsink-Original-nats-msg-id", "order-17"),
            ("Jetsink-Original-nats-trace-dest", "t"),
            ("Jetsink-Original-nmqtt-pub", "1"),
            ("Nats-Msg-Id", "jetsink.redrive.DLQ.7.9.1"),
            ("Jetsink-Redrive-Count", "1"),
        ];
        assert_eq!(lines(&message), expected(&wanted));
        assert_eq!(message.subject, "orders.new");
    }

    #[test]
    fn a_second_redrive_counts_on_and_has_another_id() {
        let received = [
            ("Jetsink-Original-Nats-Msg-Id", "order-17"),
            ("Nats-Msg-Id", "jetsink.redrive.DLQ.3.1.1"),
            (COUNT_HEADER, "1"),
        ];
        let message = rebuild(original(&received, 10), LETTER, &options()).unwrap();
        let wanted = [
            ("Jetsink-Original-Nats-Msg-Id", "order-17"),
            ("Nats-Msg-Id", "jetsink.redrive.DLQ.7.9.2"),
            (COUNT_HEADER, "2"),
        ];
        assert_eq!(lines(&message), expected(&wanted));
        let kept = PublishOptions {
            keep_message_id: true,
            ..options()
        };
        let message = rebuild(original(&received, 10), LETTER, &kept).unwrap();
        assert_eq!(
            message.headers.get(MESSAGE_ID).map(AsRef::as_ref),
            Some(&b"order-17"[..])
        );
    }

    #[test]
    fn the_first_place_of_the_original_stays_known() {
        let origin = |stream, sequence| {
            Some(Origin {
                stream,
                sequence,
                stored_at: Timestamp(1),
            })
        };
        let first = rebuild(
            original(&[], 10),
            CopyContext {
                origin: origin("A", 3),
                ..LETTER
            },
            &options(),
        )
        .unwrap();
        assert_eq!(Origin::of(&first.headers), origin("A", 3));
        let again = OperationMessage {
            headers: first.headers,
            ..original(&[], 10)
        };
        let second = rebuild(
            again,
            CopyContext {
                origin: origin("A", 9),
                ..LETTER
            },
            &options(),
        )
        .unwrap();
        assert_eq!(Origin::of(&second.headers), origin("A", 3));
        assert_eq!(
            second.headers.all_ignoring_case(ORIGIN_HEADERS[0]).count(),
            1
        );
    }

    #[test]
    fn the_letters_of_one_original_have_one_id_for_each_kind_of_copy() {
        let id = |letter: u64, subject: &str, without_headers: bool| {
            let origin = Origin {
                stream: "A",
                sequence: 3,
                stored_at: Timestamp(1),
            };
            let letter = CopyContext {
                sequence: letter,
                origin: Some(origin),
                ..LETTER
            };
            copy_id(
                letter,
                1,
                subject,
                &PublishOptions {
                    without_headers,
                    ..options()
                },
            )
        };
        assert_eq!(
            id(7, "a", false),
            "jetsink.redrive.A.3.1.1.ca978112ca1bbdca"
        );
        assert_eq!(id(8, "a", false), id(7, "a", false));
        assert_ne!(id(7, "b", false), id(7, "a", false));
        assert_ne!(id(7, "a", true), id(7, "a", false));
    }

    #[test]
    fn a_copy_has_only_its_own_request_key_and_only_if_that_fits() {
        let key = RequestKey::Kept(Identity {
            sequence: 3,
            stored_at: Timestamp(1),
        });
        let letter = CopyContext {
            origin: Some(Origin {
                stream: "A",
                sequence: 3,
                stored_at: Timestamp(1),
            }),
            request_key: Some(key),
            ..LETTER
        };
        let forged = || original(&[(REQUEST_KEY_HEADER, "forged")], 10);
        let copy = rebuild(forged(), letter, &options()).unwrap();
        assert_eq!(RequestKey::read(&copy.headers, "A"), Some(key));
        let tight = CopyContext {
            max_payload: copy.wire_bytes() - 1,
            ..letter
        };
        let smaller = rebuild(forged(), tight, &options()).unwrap();
        assert_eq!(smaller.headers.get(REQUEST_KEY_HEADER), None);
        assert_eq!(Origin::of(&smaller.headers), letter.origin);
    }

    #[test]
    fn a_letter_of_an_earlier_release_keeps_the_key_unless_its_rejection_was_clear() {
        for (stage, is_kept) in [("delivery", true), ("sink", false), ("policy", false)] {
            let letter = Summary {
                stream: Some("A".into()),
                stream_sequence: Some(3),
                stored_at: Some(Timestamp(1)),
                consumer: Some("hook".into()),
                stage: Some(stage.into()),
                ..Summary::default()
            };
            let key = request_key(&letter, &Headers::new(), false).unwrap();
            assert_eq!(key.kept_for("hook").is_some(), is_kept, "{stage}");
        }
    }

    #[test]
    fn a_schedule_is_not_ended_by_its_own_body() {
        let schedule = || original(&[("Nats-Schedule", "@every 2s")], 10);
        let body = PublishOptions {
            without_headers: true,
            ..options()
        };
        assert!(
            rebuild(schedule(), LETTER, &options()).is_err()
                && rebuild(schedule(), LETTER, &body).is_err()
        );
        let elsewhere = PublishOptions {
            to: Some("repair".into()),
            ..body
        };
        assert!(
            rebuild(schedule(), LETTER, &elsewhere)
                .unwrap()
                .headers
                .get("Nats-Schedule")
                .is_none()
        );
    }

    /// What the daemon takes for the message id is the same before and after, however often the
    /// message is redriven.
    #[test]
    fn the_message_id_stays_that_of_the_original() {
        let id_of = |headers: &Headers| {
            let mut envelope = jetsink_message::envelope::builder::envelope(1).build();
            envelope.headers = headers.clone();
            envelope.message_id().map(str::to_owned)
        };
        for received in [
            &[("Nats-Msg-Id", "order-17")][..],
            &[("nats-msg-id", "order-17")],
            &[("Nats-Msg-Id", " "), ("Nats-Message-Id", "order-17")],
            &[("message-id", "order-17")],
            &[("Tenant", "a")],
            &[
                ("Nats-Msg-Id", "order-17"),
                ("Jetsink-Original-nats-msg-id", "no id of this message"),
            ],
            &[("Jetsink-Original-nats-msg-id", "no id of this message")],
        ] {
            let before = original(received, 10);
            let expected = id_of(&before.headers);
            let keep = PublishOptions {
                keep_message_id: true,
                ..options()
            };
            for runs in [
                [options(), options()],
                [keep.clone(), options()],
                [options(), keep],
            ] {
                let mut next = before.clone();
                for options in runs {
                    let message = rebuild(next.clone(), LETTER, &options).unwrap();
                    assert_eq!(
                        id_of(&message.headers),
                        expected,
                        "{received:?} {options:?}"
                    );
                    assert!(
                        message
                            .headers
                            .all_ignoring_case(ORIGINAL_ID_HEADER)
                            .count()
                            <= 1
                    );
                    next.headers = message.headers;
                }
            }
        }
    }

    #[test]
    fn id_that_old_servers_miss_is_recognized() {
        let hides = |name: &str, value: &str| {
            rebuild(original(&[(name, value)], 10), LETTER, &options())
                .unwrap()
                .hides_id()
        };
        assert!(!hides("Nats-Msg-Id", "a") && !hides("Tenant", "a"));
        assert!(hides("X", "Nats-Msg-Id: a") && hides("X-Nats-Msg-Id", "a"));
    }

    #[test]
    fn unsendable_letter_stays() {
        let too_often =
            rebuild(original(&[(COUNT_HEADER, "3")], 10), LETTER, &options()).unwrap_err();
        assert!(
            too_often.0.contains("3 times already; --max-redrives 4"),
            "{too_often}"
        );
        // A publisher can write any number.
        let forged = || original(&[(COUNT_HEADER, "4294967295")], 10);
        let most = PublishOptions {
            max_redrives: 4_294_967_296,
            ..options()
        };
        assert!(
            rebuild(forged(), LETTER, &options()).is_err()
                && rebuild(forged(), LETTER, &most).is_ok()
        );
        let mut spaced = original(&[], 10);
        spaced.subject = "a b\r\nPUB c 1".into();
        assert!(rebuild(spaced.clone(), LETTER, &options()).is_err());
        let kept = [
            "$JS.API.STREAM.PURGE.S",
            "$JS.hub.API.STREAM.DELETE.S",
            "$SYS.REQ.SERVER.PING",
            "$O.b.C.part",
        ];
        for service in kept {
            let mut forged = original(&[], 10);
            forged.subject = service.into();
            assert!(rebuild(forged, LETTER, &options()).is_err(), "{service}");
        }
        let elsewhere = PublishOptions {
            to: Some("repair".into()),
            ..options()
        };
        assert_eq!(
            rebuild(spaced, LETTER, &elsewhere).unwrap().subject,
            "repair"
        );
    }

    #[test]
    fn a_body_that_fills_the_limit_goes_without_an_id_and_nothing_else() {
        let full = rebuild(original(&[], 1024), LETTER, &options()).unwrap();
        assert!(full.is_bare() && full.headers.is_empty() && full.payload.len() == 1024);
        assert!(rebuild(original(&[("A", "b")], 1005), LETTER, &options()).is_err());
        assert!(rebuild(original(&[], 1025), LETTER, &options()).is_err());
        let long = "x".repeat(200);
        let renamed = rebuild(
            original(&[("A", "b"), ("Nats-Trace-Dest", &long)], 850),
            LETTER,
            &options(),
        )
        .unwrap();
        assert_eq!(
            renamed.headers.len(),
            3,
            "a message that is too large loses its renamed commands first"
        );
    }

    fn headers(name: &str, value: &str) -> Headers {
        let mut headers = Headers::new();
        headers.append(name, value.to_owned());
        headers
    }

    #[test]
    fn only_what_the_server_would_have_obeyed_is_lost() {
        assert!(
            require_same_meaning(&headers("Nats-Schedule", "@every 2s"))
                .unwrap_err()
                .0
                .contains("Nats-Schedule")
        );
        for name in [
            "Nats-Scheduler",
            "Nats-Expected-Stream",
            "nats-schedule",
            "Tenant",
        ] {
            assert_eq!(require_same_meaning(&headers(name, "x")), Ok(()), "{name}");
        }
    }

    #[test]
    fn a_message_is_sent_with_the_time_it_has_left() {
        const SECOND: i64 = 1_000_000_000;
        let left = |text: &str, now: i64| {
            time_left(
                &headers(TTL, text),
                Some(Timestamp(0)),
                Timestamp(now * SECOND),
            )
            .ok()
            .flatten()
        };
        assert_eq!(left("1h0m0s", 60).as_deref(), Some("3540s"));
        assert_eq!(left("90", 60).as_deref(), Some("30s"));
        assert_eq!(left("never", 60).as_deref(), Some("never"));
        for text in ["5s", "60", "soon", ""] {
            assert_eq!(left(text, 60), None, "{text}");
        }
        assert!(time_left(&headers(TTL, "5s"), None, Timestamp(0)).is_err());
        assert_eq!(time_left(&Headers::new(), None, Timestamp(0)), Ok(None));
    }
}
