//! What a dead letter has (`[dead_letter]`).

use std::borrow::Cow;

use jetsink_base::secret::{ACCESS_HEADERS, names_credential};
use jetsink_base::value::Checks;
use jetsink_message::envelope::Headers;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The form of a dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// One JSON object with the payload in base64.
    #[default]
    Json,
    /// The payload of the rejected message, with the other fields of the dead letter as `Jetsink-*` headers.
    Original,
}

/// What the record has.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RecordSettings {
    /// With `json`, a dead letter is one JSON object that has the original payload in base64. With
    /// `original`, a dead letter keeps the original payload, and the other fields become headers.
    /// See docs/reference/formats.md#dead-letters.
    pub format: Format,
    /// Include the fields `error_type` and `error`, which say why the message was rejected.
    pub include_error: bool,
    /// Include the original headers.
    pub include_headers: bool,
    /// Headers whose values are redacted; case is ignored. Your list adds to the default list, as do
    /// the headers that the transform hides, and usually the signature and other credentials.
    /// See docs/reference/formats.md#redacted-headers.
    pub redact_headers: Redaction,
    /// Headers whose values are never redacted.
    pub keep_headers: Vec<String>,
    /// The header of signatures, which is redacted unless a redrive would need it. Not a key.
    #[serde(skip)]
    pub signature_header: Option<String>,
    /// Include the original payload. A pipeline that hides values must set this, or encrypt its dead
    /// letters. If the source stream deletes settled messages (a work queue or an interest stream),
    /// `false` also needs `allow_body_loss`.
    pub include_payload: bool,
    /// Allow dead letters without a payload even if the source stream deletes settled messages. The
    /// payload is then lost.
    pub allow_body_loss: bool,
}

impl Default for RecordSettings {
    fn default() -> Self {
        Self {
            format: Format::default(),
            include_error: true,
            include_headers: true,
            redact_headers: Redaction::new(ACCESS_HEADERS),
            keep_headers: Vec::new(),
            signature_header: Some(SIGNATURE_HEADER.to_owned()),
            include_payload: true,
            allow_body_loss: false,
        }
    }
}

/// Bytes of all names together, as a dead letter lists them.
const MAX_REDACTED_BYTES: usize = 4096;

const SIGNATURE_HEADER: &str = "Nats-Sinks-Authenticity-Signature";

impl RecordSettings {
    /// Finds texts that are not header names, and a list that is too long.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        let names = self.redact_headers.names();
        checks.header_names("redact_headers", names);
        checks.header_names("keep_headers", &self.keep_headers);
        checks.require(
            names.iter().map(|name| name.len() + 2).sum::<usize>() <= MAX_REDACTED_BYTES,
            &["redact_headers"],
            "is too long: each dead letter lists the names of its redacted headers",
            "shorten the list to at most 4096 bytes",
        );
    }

    /// Makes `redact_headers` the list in effect: adds the credentials and the headers that are
    /// `hidden` from the sink, and removes those in `keep_headers`.
    pub fn resolve_redaction(&mut self, hidden: &[&str], signature_header: &str) {
        let kept = Redaction::new(&self.keep_headers);
        let listed = self.redact_headers.names.iter().map(String::as_str);
        let names = ACCESS_HEADERS.into_iter().chain(listed);
        let mut redacted = Redaction { names: Vec::new() };
        for name in names.chain(hidden.iter().copied()) {
            if !kept.covers(name) && !redacted.covers(name) {
                redacted.names.push(name.to_owned());
            }
        }
        let is_decided = kept.covers(signature_header) || redacted.covers(signature_header);
        self.signature_header = (!is_decided).then(|| signature_header.to_owned());
        self.redact_headers = redacted;
    }

    /// These settings for one message. Where a redrive can read the original, its letter also hides
    /// the signature and all that looks like a credential. A letter that is the only copy needs those.
    pub fn for_message(&self, headers: &Headers, keeps_settled: bool) -> Cow<'_, Self> {
        let mut settings = Cow::Borrowed(self);
        if !keeps_settled && self.include_payload {
            return settings;
        }
        let kept = Redaction::new(&self.keep_headers);
        let credentials = headers.iter().map(|(name, _)| name);
        // The letter lists the names with commas, in a header of bounded size.
        let credentials = credentials
            .filter(|name| names_credential(name) && !kept.covers(name) && !name.contains(','));
        let mut room = MAX_REDACTED_BYTES;
        for name in self
            .signature_header
            .as_deref()
            .into_iter()
            .chain(credentials)
        {
            if !settings.redact_headers.covers(name)
                && let Some(left) = room.checked_sub(name.len() + ", ".len())
            {
                room = left;
                settings.to_mut().redact_headers.names.push(name.to_owned());
            }
        }
        settings
    }

    /// For dead letters that come back again and again. Neither base64 nor the headers of earlier letters make them larger
    /// each time.
    pub(super) fn flat(&self) -> Self {
        let own = ["Jetsink-Original-Headers".to_owned()];
        let names = self.redact_headers.names.iter().cloned().chain(own);
        Self {
            format: Format::Original,
            redact_headers: Redaction::new(names),
            ..self.clone()
        }
    }
}

/// The headers whose values dead letters do not have. Upper and lower case are the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Redaction {
    pub(super) names: Vec<String>,
}

impl Redaction {
    /// Redacts the values of the headers with these names.
    pub fn new(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            names: names.into_iter().map(Into::into).collect(),
        }
    }

    /// The usual headers that give access, and the header of signatures.
    #[must_use]
    pub(crate) fn usual(signature_header: &str) -> Self {
        Self::new(ACCESS_HEADERS.into_iter().chain([signature_header]))
    }

    /// The names of the headers whose values are redacted.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }
}

impl Default for Redaction {
    fn default() -> Self {
        Self::usual(SIGNATURE_HEADER)
    }
}

/// A value that jetsink adds to the subject of a dead letter as a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SubjectToken {
    /// Where it was rejected.
    Stage,
    /// The reason code.
    Reason,
    /// The stream that stored the original.
    Stream,
    /// The durable that delivered it.
    Consumer,
}
