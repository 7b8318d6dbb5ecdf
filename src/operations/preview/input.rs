//! The preview that a person reads: the outcome of a message, with what the destination would get.

use jetsink_base::secret::{names_credential, without_credentials};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, Headers};
use jetsink_sinks_contract::{SinkInput, TableRows};

use super::{PreviewOutcome, Previewer, SinkCheck};

/// A shorter value, such as `true`, also occurs in other places of a message.
const MIN_CREDENTIAL_BYTES: usize = 6;

/// The result of [`Previewer::show`].
pub struct ShownPreview {
    pub outcome: PreviewOutcome,
    /// Empty unless the message would be stored.
    pub input: SinkInput,
    /// `None` unless the message would be stored in a table.
    pub rows: Option<TableRows>,
}

impl Previewer {
    /// Previews a message, and hides the credentials among its headers wherever the sink has put them.
    /// Must not be called within a runtime.
    pub fn show(&self, envelope: Envelope) -> ShownPreview {
        let mut credentials = credentials_among(&envelope.headers);
        let mut shown = ShownPreview {
            outcome: self.preview(envelope, SinkCheck::DeclaredTypes).outcome,
            input: SinkInput::default(),
            rows: None,
        };
        let PreviewOutcome::Stored(stored) = &mut shown.outcome else {
            return shown;
        };
        match self.sink.chosen().input(&stored.record) {
            Ok(input) => shown.input = input,
            Err(refusal) => {
                shown.outcome = PreviewOutcome::Refused(Rejection::of_refusal(refusal));
                return shown;
            }
        }
        // A transform can set a header.
        credentials.extend(credentials_among(&stored.record.headers));
        shown.rows = stored.rows.take();
        if stored.record.is_encrypted() {
            let note = "the payload is encrypted with a dummy key";
            shown.input.add_note(note);
        }
        credentials.extend_from_slice(&self.written_credentials);
        shown.hide(&credentials);
        shown
    }
}

impl ShownPreview {
    fn hide(&mut self, credentials: &[String]) {
        let mut has_hidden = self.input.hide(credentials);
        let rows = self.rows.iter_mut().flat_map(|table| &mut table.rows);
        for value in rows.flatten().filter_map(|cell| cell.value.as_mut()) {
            let shown = without_credentials(value, credentials);
            has_hidden |= shown != *value;
            *value = shown;
        }
        if has_hidden {
            let note = "a credential is hidden only here; the destination gets it";
            self.input.add_note(note);
        }
    }
}

/// The values of the headers that carry credentials, as they are and as JSON writes them.
fn credentials_among(headers: &Headers) -> Vec<String> {
    let mut credentials = Vec::new();
    for (name, value) in headers.iter() {
        if names_credential(name) && value.len() >= MIN_CREDENTIAL_BYTES {
            let text = String::from_utf8_lossy(value).into_owned();
            credentials.push(text.replace('\\', r"\\").replace('"', r#"\""#));
            credentials.push(text);
        }
    }
    credentials
}
