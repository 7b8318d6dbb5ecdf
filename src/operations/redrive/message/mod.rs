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

mod commands;
mod headers;
mod ids;
mod options;
#[cfg(test)]
mod tests;
mod wire;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::{LONGEST_SUBJECT, is_service};
use jetsink_base::text::on_one_line;
use jetsink_message::envelope::{
    EDITED_HEADER, Headers, ORIGINAL_SUBJECT_HEADER, Origin, REDRIVE_COUNT_HEADER,
    REQUEST_KEY_HEADER, RequestKey,
};

use self::commands::{SCHEDULE, TTL, require_same_meaning, time_left};
use self::headers::{kept_id, repeated_headers};
use self::ids::copy_id;
pub(super) use self::ids::{original_id, request_key};
pub use self::options::{DEFAULT_MAX_REDRIVES, PublishOptions};
pub(super) use self::wire::wire_bytes;
use crate::dead_letters::KeepReason;
use crate::message::OperationMessage;

/// The header that counts how often a message was redriven.
pub(super) const COUNT_HEADER: &str = REDRIVE_COUNT_HEADER;
pub(super) const MESSAGE_ID: &str = "Nats-Msg-Id";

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
    let kept = kept_id(&received, options);
    // Only the key binds the other headers to an id that jetsink has not made.
    let key = letter
        .request_key
        .or_else(|| kept.as_ref().map(|_| RequestKey::Own));
    let id = kept.unwrap_or_else(|| (copy_id(letter, count, &subject, options) + edited).into());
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
    if let Some((key, origin)) = key.zip(letter.origin)
        && let Some(value) = key.header_value(&copy.headers, origin.stream)
    {
        copy.append_if_fits(REQUEST_KEY_HEADER, value, letter.max_payload);
    }
    Ok(copy)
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
