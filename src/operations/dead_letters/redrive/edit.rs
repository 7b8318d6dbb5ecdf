//! A corrected payload for the message of one dead letter.

use std::fmt;

use bytes::Bytes;

use super::Prediction;
use super::recipients::is_from_watcher;
use crate::base::clock::{Clock as _, SystemClock};
use crate::dead_letter::{Recovered, Summary};
use crate::message::envelope::Headers;
use crate::operations::dead_letters::Kept;
use crate::operations::dead_letters::session::Session;
use crate::operations::discards::DiscardRecorder;

/// Marks a message whose payload an operator has replaced.
pub(super) const EDITED_HEADER: &str = "Jetsink-Edited";

#[derive(Clone)]
pub(crate) struct Edit {
    pub(crate) payload: Bytes,
}

/// Shows the size only.
impl fmt::Debug for Edit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Edit({} bytes)", self.payload.len())
    }
}

impl Edit {
    /// An edit needs no original payload. An encrypted letter still needs its key.
    pub(super) fn complete(&self, letter: &mut Recovered) {
        letter.body = Some(self.payload.clone());
    }

    pub(super) fn apply(&self, headers: &mut Headers, payload: &mut Bytes) {
        payload.clone_from(&self.payload);
        if headers.get(EDITED_HEADER).is_none() {
            headers.append(EDITED_HEADER, "true");
        }
    }
}

/// An edit that is rejected again would take the place of the only letter with the real payload.
pub(super) fn require_accepted(
    session: &Session,
    letter: &Summary,
    prediction: &Prediction,
) -> Result<(), Kept> {
    match prediction {
        Prediction::Passes | Prediction::Watched => Ok(()),
        Prediction::Unchecked if is_from_watcher(session, letter) => Ok(()),
        Prediction::Unchecked => Err(Kept(
            "the new payload cannot be checked without the configuration of its pipeline (-c FILE)"
                .into(),
        )),
        Prediction::Rejected(rejection) => Err(Kept(format!(
            "the new payload would be rejected: {}: {}",
            rejection.reason, rejection.detail
        ))),
    }
}

/// Records who has replaced the original, before its dead letter is deleted.
pub(super) async fn record(session: &Session, letter: &Summary) {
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
        session.reporter.say(&format!(
            "warning: no record says that the message was {because}: {}",
            error.cause()
        ));
    }
}
