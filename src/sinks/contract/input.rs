//! What a sink would hand to its destination for one message, for `jetsink explain` and
//! `jetsink run --dry-run`.

use std::borrow::Cow;

use jetsink_base::secret::{REDACTED, names_credential, without_credentials};

/// The result of [`SinkSettings::input`](super::SinkSettings::input): named parts, such as the method,
/// the URL, each header and the body. It has no secret of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SinkInput {
    pub parts: Vec<InputPart>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputPart {
    /// `explain --format json` prints it, so it must not change.
    pub name: &'static str,
    pub value: Vec<u8>,
}

impl SinkInput {
    pub fn add(&mut self, name: &'static str, value: impl AsRef<[u8]>) {
        let value = value.as_ref().to_vec();
        self.parts.push(InputPart { name, value });
    }

    /// Adds a header, without its value if its name is that of a credential.
    pub fn add_header(&mut self, name: &str, value: &[u8]) {
        let value = if names_credential(name) {
            Cow::Borrowed(REDACTED)
        } else {
            String::from_utf8_lossy(value)
        };
        self.add("header", format!("{name}: {value}"));
    }

    /// Replaces these texts in each part. Returns whether any part had one.
    pub fn hide(&mut self, credentials: &[String]) -> bool {
        let mut has_hidden = false;
        for part in &mut self.parts {
            let mut shown = Vec::with_capacity(part.value.len());
            for chunk in part.value.utf8_chunks() {
                shown.extend(without_credentials(chunk.valid(), credentials).bytes());
                shown.extend(chunk.invalid());
            }
            has_hidden |= shown != part.value;
            part.value = shown;
        }
        has_hidden
    }

    /// Says how the real write can differ from the other parts.
    pub fn add_note(&mut self, text: &str) {
        self.add("note", text);
    }
}
