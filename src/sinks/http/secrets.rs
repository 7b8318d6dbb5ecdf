//! The secret headers and the signing keys of the requests. jetsink reads them for each batch, so new ones need no restart.

use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use hmac::{Hmac, Mac as _};
use jetsink_base::error::chain;
use jetsink_base::secret::{SecretError, SecretSource};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use sha2::Sha256;

use super::settings::HttpSettings;

const WITH_OR_WITHOUT_PADDING: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Clone, Default)]
pub(super) struct Secrets {
    pub(super) headers: HeaderMap,
    /// More than one during a rotation.
    signing_keys: Vec<Hmac<Sha256>>,
    /// The key of `[sink.http.signature]`.
    pub(super) signature_key: Option<Hmac<Sha256>>,
}

/// Why the secrets cannot be used. The texts show nothing of them.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretsError {
    #[error("{}", chain(.0))]
    Unreadable(#[from] SecretError),
    #[error("a line of {0} is not a header of the form `Name: value`")]
    Header(String),
    #[error("{0} must contain a secret of the form whsec_… (base64) that is not empty")]
    SigningSecret(String),
    #[error("{0} is empty, and must contain the key of the signature")]
    EmptyKey(String),
}

impl Secrets {
    pub(super) fn read(settings: &HttpSettings) -> Result<Self, SecretsError> {
        Ok(Self {
            headers: settings
                .secret_headers
                .source()
                .as_ref()
                .map(headers)
                .transpose()?
                .unwrap_or_default(),
            signing_keys: settings
                .signing_secret
                .source()
                .as_ref()
                .map(signing_keys)
                .transpose()?
                .unwrap_or_default(),
            signature_key: settings
                .signature
                .secret
                .source()
                .as_ref()
                .map(signature_key)
                .transpose()?,
        })
    }

    pub(super) const fn signs(&self) -> bool {
        !self.signing_keys.is_empty()
    }

    /// The signatures of [Standard Webhooks](https://www.standardwebhooks.com): for each key `v1,` and the HMAC of id, time and body.
    pub(super) fn signatures(&self, id: &str, seconds: &str, body: &[u8]) -> String {
        let sign = |key: &Hmac<Sha256>| {
            let mut key = key.clone();
            for part in [id.as_bytes(), b".", seconds.as_bytes(), b".", body] {
                key.update(part);
            }
            format!("v1,{}", STANDARD.encode(key.finalize().into_bytes()))
        };
        self.signing_keys
            .iter()
            .map(sign)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

fn headers(source: &SecretSource) -> Result<HeaderMap, SecretsError> {
    let text = source.read()?;
    let mut headers = HeaderMap::new();
    for line in text.expose().lines().filter(|line| !line.trim().is_empty()) {
        let header = line.split_once(':').and_then(|(name, value)| {
            let mut value = HeaderValue::try_from(value.trim()).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name.trim()).ok()?, value))
        });
        let (name, value) = header.ok_or_else(|| SecretsError::Header(source.place()))?;
        headers.insert(name, value);
    }
    Ok(headers)
}

fn signing_keys(source: &SecretSource) -> Result<Vec<Hmac<Sha256>>, SecretsError> {
    parse_keys(source.read()?.expose()).ok_or_else(|| SecretsError::SigningSecret(source.place()))
}

fn signature_key(source: &SecretSource) -> Result<Hmac<Sha256>, SecretsError> {
    let secret = source.read()?;
    let key = Hmac::new_from_slice(secret.expose().as_bytes()).ok();
    key.filter(|_| !secret.expose().is_empty())
        .ok_or_else(|| SecretsError::EmptyKey(source.place()))
}

/// Secrets between white space.
fn parse_keys(text: &str) -> Option<Vec<Hmac<Sha256>>> {
    let key = |secret: &str| {
        let key = WITH_OR_WITHOUT_PADDING
            .decode(secret.strip_prefix("whsec_").unwrap_or(secret))
            .ok()?;
        Hmac::new_from_slice(&key).ok().filter(|_| !key.is_empty())
    };
    let keys: Vec<_> = text.split_whitespace().map(key).collect::<Option<_>>()?;
    (!keys.is_empty()).then_some(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reference library for Python gives this signature.
    const SIGNATURE: &str = "v1,/Xy7FLfFISa1TZH7WLT+0x/orG5MlcutAFOpVan3/00=";

    fn signatures(secrets: &str) -> Option<String> {
        let secrets = Secrets {
            signing_keys: parse_keys(secrets)?,
            ..Secrets::default()
        };
        Some(secrets.signatures(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            "1614265330",
            br#"{"test": 2432232314}"#,
        ))
    }

    #[test]
    fn a_signature_is_that_of_standard_webhooks() {
        for secret in [
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLw==",
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLw",
            "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLw==",
        ] {
            assert_eq!(signatures(secret).as_deref(), Some(SIGNATURE), "{secret}");
        }
    }

    #[test]
    fn each_secret_of_a_rotation_signs() {
        let both =
            signatures("whsec_bmV3LXNlY3JldA==\r\nwhsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLw==\r\n")
                .unwrap();
        let (new, old) = both.split_once(' ').unwrap();
        assert_eq!(
            (Some(new), old),
            (signatures("whsec_bmV3LXNlY3JldA==").as_deref(), SIGNATURE)
        );
    }

    #[test]
    fn an_empty_secret_is_refused() {
        assert_eq!(
            ["whsec_", "", "whsec_bmV3 whsec_", "whsec_?"].map(signatures),
            [None, None, None, None]
        );
    }
}
