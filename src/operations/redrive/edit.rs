//! Lets the operator replace the payload of one dead letter's message during a redrive.
//!
//! The redrive deletes the dead letter, which may hold the last copy of the original payload. So
//! the new payload is checked first, and the edit is recorded.

use std::fmt;

use bytes::Bytes;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_message::envelope::{EDITED_HEADER, Headers, REQUEST_KEY_HEADER};
use serde::de::IgnoredAny;

use super::destinations::keeps_current_values;
use super::pass::RedrivePass;
use super::recipients::is_from_watcher;
use super::{Prediction, RedriveRoute};
use crate::dead_letters::KeepReason;
use crate::dead_letters::session::DlqSession;
use crate::discards::DiscardRecorder;

#[derive(Clone)]
pub struct PayloadEdit {
    pub payload: Bytes,
    /// Whether `--force-payload` has turned off the check for accidents.
    pub is_forced: bool,
}

/// Shows the size only.
impl fmt::Debug for PayloadEdit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Edit({} bytes)", self.payload.len())
    }
}

impl PayloadEdit {
    /// Puts the new payload into the letter, so an edit needs no original payload. Fails if that
    /// looks like an accident that would destroy the only copy of the original.
    pub(super) async fn complete(
        &self,
        pass: &mut RedrivePass<'_>,
        letter: &mut Recovered,
    ) -> Result<(), KeepReason> {
        if !self.is_forced
            && let Some(flaw) = letter
                .body
                .as_ref()
                .and_then(|original| self.flaw(original))
            && !outlasts_redrive(pass, letter).await
        {
            return Err(KeepReason(format!(
                "the new payload {flaw}, and the dead letter may be the last copy of the original; \
                 correct the payload, or pass --force-payload to give up the original"
            )));
        }
        letter.body = Some(self.payload.clone());
        Ok(())
    }

    /// Returns the reason if the new payload looks like the output of a failed tool.
    fn flaw(&self, original: &[u8]) -> Option<&'static str> {
        let is_json = |payload: &[u8]| serde_json::from_slice::<IgnoredAny>(payload).is_ok();
        if self.payload.trim_ascii().is_empty() && !original.trim_ascii().is_empty() {
            Some("is empty")
        } else if is_json(original) && !is_json(&self.payload) {
            Some("is not JSON (in UTF-8, without a byte order mark) although the original was")
        } else {
            None
        }
    }

    /// Replaces the payload, drops the key of earlier requests and a `Content-Encoding` that no
    /// longer fits, and marks the message as edited.
    pub(super) fn apply(&self, headers: &mut Headers, payload: &mut Bytes) {
        payload.clone_from(&self.payload);
        for (name, value) in std::mem::replace(headers, Headers::new()).iter() {
            if !(name.eq_ignore_ascii_case("Content-Encoding") && lacks_encoding(payload, value)) {
                headers.append(name, value.clone());
            }
        }
        drop(headers.remove_last(REQUEST_KEY_HEADER));
        if headers.get(EDITED_HEADER).is_none() {
            headers.append(EDITED_HEADER, "true");
        }
    }
}

/// Whether the source stream will still have the original after the redrive.
async fn outlasts_redrive(pass: &mut RedrivePass<'_>, letter: &Recovered) -> bool {
    if let (RedriveRoute::Publish { .. }, Some(name)) =
        (&pass.request.route, &letter.summary.stream)
        && let Ok(stream) = pass.session.connection.stream(name).await
        && keeps_current_values(&stream.config)
    {
        // In a key-value bucket, the edited copy can evict the original.
        return false;
    }
    pass.originals.is_stored(letter).await
}

/// Whether a `Content-Encoding` names a compression that the payload does not have.
fn lacks_encoding(payload: &[u8], encoding: &[u8]) -> bool {
    match encoding.trim_ascii().to_ascii_lowercase().as_slice() {
        b"gzip" | b"x-gzip" => !payload.starts_with(&[0x1f, 0x8b]),
        b"zstd" => !payload.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]),
        // These formats need not begin with a signature, but their output is not text.
        b"deflate" | b"br" => std::str::from_utf8(payload).is_ok(),
        _ => false,
    }
}

/// Fails unless the pipeline is predicted to accept the edited message. Otherwise a dead letter
/// with the edit would replace the only letter with the real payload. A watcher, which makes dead
/// letters for another application, has no checks, so its letters pass.
pub(super) fn require_accepted(
    session: &DlqSession,
    letter: &Summary,
    prediction: &Prediction,
) -> Result<(), KeepReason> {
    match prediction {
        Prediction::Passes | Prediction::Watched => Ok(()),
        Prediction::Unchecked if is_from_watcher(session, letter) => Ok(()),
        Prediction::Unchecked => Err(KeepReason(
            "the new payload cannot be checked without the configuration of its pipeline (-c FILE)"
                .into(),
        )),
        Prediction::Rejected(rejection) => Err(KeepReason(format!(
            "the new payload would be rejected: {}: {}",
            rejection.reason, rejection.detail
        ))),
    }
}

/// Records who has replaced the original, before its dead letter is deleted.
pub(super) async fn record(session: &DlqSession, letter: &Summary) {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok());
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let because = format!(
        "edited by {user} on {host} at {}",
        SystemClock.now().rfc3339()
    );
    let mut recorder = DiscardRecorder::new(&session.connection, session.pages.stream(), &because);
    if let Err(error) = recorder.record(&[letter]).await {
        session.reporter.warn(&format!(
            "no record says that the message was {because}: {}",
            error.cause()
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn edit(payload: &'static [u8]) -> PayloadEdit {
        PayloadEdit {
            payload: Bytes::from_static(payload),
            is_forced: false,
        }
    }

    #[test]
    fn only_an_empty_payload_or_broken_json_looks_like_an_accident() {
        for (original, new, is_flawed) in [
            ("{}", "", true),
            ("text", "\n", true),
            ("{}", "{", true),
            ("{}", "\u{feff}{}", true),
            ("{}", "[1]\r\n", false),
            ("{", "text", false),
            ("", "", false),
        ] {
            let flaw = edit(new.as_bytes()).flaw(original.as_bytes());
            assert_eq!(flaw.is_some(), is_flawed, "{new:?}");
        }
    }

    #[test]
    fn an_edit_keeps_only_an_encoding_that_its_bytes_can_have() {
        for (encoding, payload, stays) in [
            ("GZIP", b"{}".as_slice(), false),
            ("gzip", b"\x1f\x8b\x08", true),
            ("zstd", b"\x1f\x8b\x08", false),
            ("deflate", b"{}", false),
            ("deflate", b"\x78\x9c", true),
            ("utf-8", b"{}", true),
        ] {
            let mut headers = Headers::new();
            headers.append("content-encoding", encoding);
            edit(payload).apply(&mut headers, &mut Bytes::new());
            assert_eq!(
                headers.get("content-encoding").is_some(),
                stays,
                "{encoding}"
            );
        }
    }
}
