//! Parts of a message that dead letters leave out and that no stream keeps.

use super::finding::{Code, Finding};
use super::plan::LeftOut;

/// Finds what would be lost with a rejected message. `keeps`: whether the stream keeps settled messages, if that is known.
#[must_use]
pub fn assess(stream: &str, keeps: Option<bool>, left_out: LeftOut) -> Vec<Finding> {
    let (seen, permit) = match keeps {
        Some(true) => return Vec::new(),
        Some(false) => (
            format!("stream {stream} deletes settled messages"),
            String::new(),
        ),
        None => (
            format!("jetsink cannot see whether stream {stream} keeps settled messages"),
            format!("permit STREAM.INFO.{stream} of the JetStream API, "),
        ),
    };
    let mut findings = Vec::new();
    let every = "with every rejected message";
    if left_out.body {
        let seen = format!(
            "{seen}, and dead_letter.include_payload = false leaves the body out of dead letters: it would be lost {every}"
        );
        let remedy = format!(
            "{permit}set dead_letter.include_payload = true, or dead_letter.allow_body_loss = true if bodies may be lost"
        );
        findings.push(Finding::refusal(Code::DeadLetterOnlyCopy, seen, remedy));
    }
    if keeps.is_none() {
        return findings;
    }
    if left_out.headers {
        let seen = format!(
            "{seen}, and dead_letter.include_headers = false leaves the headers out of dead letters: they are lost {every}, and \
             only its body can be sent again"
        );
        let remedy = "set dead_letter.include_headers = true";
        findings.push(Finding::warning(Code::DeadLetterOnlyCopy, seen, remedy));
    } else if left_out.signature {
        let seen = format!(
            "{seen}, and dead_letter.redact_headers takes the signature out of dead letters: no signed message that was rejected \
             can be sent again as it was"
        );
        let remedy = "list dead_letter.redact_headers without the header of the signature";
        findings.push(Finding::warning(Code::DeadLetterOnlyCopy, seen, remedy));
    }
    findings
}
