//! The message id and the request key of a copy, and what identifies its original.

use jetsink_base::reason::Stage;
use jetsink_dead_letter::Summary;
use jetsink_message::envelope::{
    Headers, Identity, ORIGINAL_ID_HEADER, ORIGINAL_PREFIX, Origin, REDRIVE_ID, RejectedRequest,
    RequestKey,
};
use sha2::{Digest as _, Sha256};

use super::headers::repeated_headers;
use super::{COUNT_HEADER, CopyContext, PublishOptions};
use crate::message::OperationMessage;
use crate::redrive::copies::OriginalId;

/// Chooses the key with which the http sink sends the unedited copy of a letter's original, which
/// has these headers.
pub(in crate::redrive) fn request_key(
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

/// Identifies a message without what redrives have added, so that an original and its earlier
/// copies share one new copy.
pub(in crate::redrive) fn original_id(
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
        if name == ORIGINAL_ID_HEADER || !name.starts_with(ORIGINAL_PREFIX) {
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
pub(super) fn copy_id(
    letter: CopyContext<'_>,
    count: u64,
    subject: &str,
    options: &PublishOptions,
) -> String {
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
