//! Chooses the headers of an original that its copy repeats or renames.

use bytes::Bytes;
use jetsink_message::envelope::{
    Headers, ORIGIN_HEADERS, ORIGINAL_ID_HEADER, ORIGINAL_PREFIX, REQUEST_KEY_HEADER, is_command,
    is_id_of_jetsink,
};

use super::{COUNT_HEADER, MESSAGE_ID, PublishOptions};

/// Returns the id that the first publisher gave the message, if `--keep-message-id` is set.
pub(super) fn kept_id(received: &Headers, options: &PublishOptions) -> Option<Bytes> {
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
pub(super) fn repeated_headers(
    received: &Headers,
    keep_message_id: bool,
    with_commands: bool,
) -> Headers {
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
                format!("{ORIGINAL_PREFIX}{}", name.to_ascii_lowercase()),
                value.clone(),
            );
        }
    }
    headers
}
