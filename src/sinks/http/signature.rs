//! The signature that most webhook receivers verify: the HMAC-SHA256 of the body, in one header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac as _};
use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, TextOrNothing};
use reqwest::header::{HeaderName, HeaderValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

/// `[sink.http.signature]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SignatureSettings {
    /// The header that gets the signature. Example: `"X-Hub-Signature-256"`.
    header: Option<String>,
    /// The text before the signature. Example: `"sha256="`.
    #[schemars(with = "Option<TextOrNothing>")]
    prefix: Option<String>,
    /// How the signature is written.
    encoding: Encoding,
    #[serde(flatten)]
    pub(super) secret: SignatureSecret,
}

secret_setting! {
    pub(super) SignatureSecret, "the key of the signature":
    "secret_file", "secret_env", "secret_credential"
}

/// How the bytes of a signature become text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Encoding {
    /// Hexadecimal digits in lower case.
    #[default]
    Hex,
    /// Base64 with padding.
    Base64,
}

impl SignatureSettings {
    pub(super) fn check(&self, checks: &mut Checks<'_>) {
        if *self == Self::default() {
            return;
        }
        match &self.header {
            Some(name) => checks.require(
                HeaderName::try_from(name).is_ok(),
                &["signature.header"],
                "is not a header name",
                "use only letters, digits and -",
            ),
            None => checks.missing(
                "signature.header",
                "name the header that the receiver reads",
            ),
        }
        if self.secret.source().is_none() {
            checks.missing(
                "signature.secret_file",
                "name the file with the key, or set secret_env or secret_credential",
            );
        }
    }

    /// The header for a body as it is sent.
    pub(super) fn sign(
        &self,
        key: &Hmac<Sha256>,
        body: &[u8],
    ) -> Option<(HeaderName, HeaderValue)> {
        let signature = key.clone().chain_update(body).finalize().into_bytes();
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let value = match self.encoding {
            Encoding::Hex => format!("{prefix}{signature:x}"),
            Encoding::Base64 => format!("{prefix}{}", STANDARD.encode(signature)),
        };
        Some((
            self.header.as_ref()?.try_into().ok()?,
            value.try_into().ok()?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key, the text and the digest are those of test case 2 in RFC 4231.
    #[test]
    fn a_signature_is_the_hmac_after_its_prefix() {
        let key = Hmac::new_from_slice(b"Jefe").unwrap();
        for (line, expected) in [
            (
                "prefix = 'sha256='",
                "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
            ),
            (
                "encoding = 'base64'",
                "W9zBRr9gdU5qBCQmCJV1x1oAPwidJzmDnexYuWTsOEM=",
            ),
        ] {
            let settings: SignatureSettings =
                toml::from_str(&format!("header = 'X-Signature'\n{line}")).unwrap();
            let (name, value) = settings
                .sign(&key, b"what do ya want for nothing?")
                .unwrap();
            assert_eq!(
                (name.as_str(), value.to_str().unwrap()),
                ("x-signature", expected)
            );
        }
    }
}
