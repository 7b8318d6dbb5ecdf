//! The first check: whether the message comes from whom it says (docs/guides/policy.md#signatures).
//!
//! The first rule that matches the subject decides. It requires a signature, or is an exemption.
//! Messages without a rule are rejected, unless the settings allow them. The result depends only on
//! the message and the keys, never on the time. So a redelivery and a redrive have the same result
//! as the first delivery.

mod canonical;
mod keys;
mod settings;
mod signer;
mod verify;

use jetsink_message::envelope::Envelope;

use super::metadata::ParsedMetadata;
pub use canonical::{SigningInput, signed_bytes};
pub use keys::KeyError;
pub(crate) use keys::KeyRingError;
pub use settings::{
    Algorithm, Authenticity, AuthenticityHeaders, AuthenticityRule, AuthenticitySettings,
    AuthenticityTable, KeySettings, SignatureRule, SignedField,
};
pub use signer::SigningKey;
pub(super) use verify::AuthenticityCheck;

/// A message that passed the first check. Only [`AuthenticityCheck::check`] makes one.
#[derive(Debug)]
pub(super) struct Authentic<'a> {
    envelope: &'a Envelope,
    reading: &'a ParsedMetadata,
}

impl<'a> Authentic<'a> {
    pub(super) const fn envelope(&self) -> &'a Envelope {
        self.envelope
    }

    pub(super) const fn reading(&self) -> &'a ParsedMetadata {
        self.reading
    }
}

#[cfg(test)]
mod tests;
