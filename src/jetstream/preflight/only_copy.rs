//! What no stream keeps: parts of a message that dead letters leave out, and skipped messages.

use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult};
use super::plan::LeftOut;
use crate::api::StreamConfig;

/// Whether the stream keeps settled messages. `Some(None)` if the stream cannot be read, and `None`
/// if there is no stream.
pub(super) fn keeps_settled(facts: &Facts) -> Option<Option<bool>> {
    match &facts.stream {
        FetchResult::Found(stream) => Some(Some(stream.config.keeps_what_is_settled())),
        FetchResult::Unseen(_) => Some(None),
        FetchResult::Missing | FetchResult::NotAsked => None,
    }
}

/// Finds what would be lost with a rejected message. `keeps`: whether the stream keeps settled messages, if that is known.
#[must_use]
pub fn assess(stream: &str, keeps: Option<bool>, left_out: LeftOut) -> Vec<Finding> {
    let Some((seen, permit)) = deletion(stream, keeps) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    let every = "with every rejected message";
    if left_out.body {
        let seen = format!(
            "{seen}, and dead_letter.include_payload = false leaves the payload out of dead letters: it would be lost {every}"
        );
        let remedy = format!(
            "{permit}set dead_letter.include_payload = true, or dead_letter.allow_body_loss = true if payloads may be lost"
        );
        findings.push(Finding::refusal(Code::DeadLetterOnlyCopy, seen, remedy));
    }
    if keeps.is_none() {
        return findings;
    }
    if left_out.headers {
        let seen = format!(
            "{seen}, and dead_letter.include_headers = false leaves the headers out of dead letters: they are lost {every}, and \
             only its payload can be sent again"
        );
        let remedy = "set dead_letter.include_headers = true";
        findings.push(Finding::warning(Code::DeadLetterOnlyCopy, seen, remedy));
    } else if left_out.signature {
        let seen = format!(
            "{seen}, and dead_letter.redact_headers removes the signature from dead letters: a rejected signed message cannot be \
             redriven with its signature"
        );
        let remedy = "remove the signature header from dead_letter.redact_headers";
        findings.push(Finding::warning(Code::DeadLetterOnlyCopy, seen, remedy));
    }
    findings
}

/// The warning for a dead letter that redacts these headers, if their only copy is in a stream that
/// will remove the message.
pub fn assess_redacted(source: &StreamConfig, headers: &[&str]) -> Option<Finding> {
    if headers.is_empty() {
        return None;
    }
    let stream = &source.name;
    let loss = if !source.keeps_what_is_settled() {
        format!("stream {stream} deletes settled messages, so a redrive cannot send those values")
    } else if source.removes_unsettled() {
        format!(
            "a redrive can send those values only until a limit of stream {stream} removes the message"
        )
    } else {
        return None;
    };
    let headers = headers.join(", ");
    Some(Finding::warning(
        Code::DeadLetterOnlyCopy,
        format!("a dead letter leaves out the values of {headers}, and {loss}"),
        "if a redrive needs them, list them in dead_letter.keep_headers",
    ))
}

/// The refusal of a transform that skips, if a skipped message could be gone.
pub fn assess_skips(stream: &str, keeps: Option<bool>) -> Option<Finding> {
    let (seen, permit) = deletion(stream, keeps)?;
    Some(Finding::refusal(
        Code::SkipOnlyCopy,
        format!("{seen}, and the transform has keep or where: a skipped message would be lost"),
        format!(
            "{permit}remove that filter, or set transform.allow_skip_loss = true if that is intended"
        ),
    ))
}

/// Why settled messages may be gone, and the start of a remedy; `None` if the stream keeps them.
fn deletion(stream: &str, keeps: Option<bool>) -> Option<(String, String)> {
    match keeps {
        Some(true) => None,
        Some(false) => Some((
            format!("stream {stream} deletes settled messages"),
            String::new(),
        )),
        None => Some((
            format!("jetsink cannot see whether stream {stream} keeps settled messages"),
            format!("permit STREAM.INFO.{stream} of the JetStream API, "),
        )),
    }
}
