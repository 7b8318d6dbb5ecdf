//! Authentication. The secrets are read again for each connection.

use async_nats::Auth;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jetsink_base::secret::SecretSource;
use jetsink_jetstream::connection::SignIn;
use jiff::Timestamp;
use serde::Deserialize;

use crate::error::NatsError;

/// Reads the secrets and signs the nonce of the server.
pub(super) fn sign(method: &SignIn, nonce: &[u8]) -> Result<Auth, NatsError> {
    let mut auth = Auth::new();
    match method {
        SignIn::Anonymous => {}
        SignIn::UserPassword { user, password } => {
            auth.username = Some(user.clone());
            auth.password = Some(password.read()?.expose().to_owned());
        }
        SignIn::Token(token) => auth.token = Some(token.read()?.expose().to_owned()),
        SignIn::Nkey(source) => {
            let keys = keys_of(source)?;
            auth.nkey = Some(keys.public_key());
            auth.signature = Some(signature(&keys, nonce)?);
        }
        SignIn::Credentials(source) => {
            let text = source.read()?;
            let part = |label| {
                section_of(text.expose(), label).ok_or_else(|| {
                    NatsError::Settings(format!("{} holds no {label}", source.place()))
                })
            };
            let jwt = part("NATS USER JWT")?;
            let keys = key_pair(part("USER NKEY SEED")?, || {
                format!("{} holds no valid seed beside its JWT", source.place())
            })?;
            auth.jwt = Some(jwt.to_owned());
            auth.signature = Some(signature(&keys, nonce)?);
        }
        SignIn::Jwt { jwt, seed } => {
            let text = jwt.read()?;
            let encoded = jwt_of(text.expose());
            if !encoded.starts_with("eyJ") {
                return Err(NatsError::Settings(format!("{} holds no JWT", jwt.place())));
            }
            auth.jwt = Some(encoded.to_owned());
            if let Some(seed) = seed {
                auth.signature = Some(signature(&keys_of(seed)?, nonce)?);
            }
        }
        SignIn::WithToken { base, token } => {
            auth = sign(base, nonce)?;
            auth.token = Some(token.read()?.expose().to_owned());
        }
    }
    Ok(auth)
}

/// When the credentials expire, if they say so.
pub(super) fn expiry(method: &SignIn) -> Option<Timestamp> {
    #[derive(Deserialize)]
    struct Claims {
        exp: i64,
    }
    let text = match method {
        SignIn::Credentials(source) | SignIn::Jwt { jwt: source, .. } => source.read().ok()?,
        SignIn::WithToken { base, .. } => return expiry(base),
        SignIn::Anonymous | SignIn::UserPassword { .. } | SignIn::Token(_) | SignIn::Nkey(_) => {
            return None;
        }
    };
    let claims = jwt_of(text.expose()).split('.').nth(1)?;
    let claims: Claims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
    Timestamp::from_second(claims.exp)
        .ok()
        .filter(|_| claims.exp > 0)
}

fn keys_of(source: &SecretSource) -> Result<nkeys::KeyPair, NatsError> {
    let text = source.read()?;
    let error_text = || format!("{} holds no valid nkey seed", source.place());
    key_pair(
        seed_of(text.expose()).ok_or_else(|| NatsError::Settings(error_text()))?,
        error_text,
    )
}

fn key_pair(seed: &str, error_text: impl Fn() -> String) -> Result<nkeys::KeyPair, NatsError> {
    nkeys::KeyPair::from_seed(seed).map_err(|_| NatsError::Settings(error_text()))
}

fn signature(keys: &nkeys::KeyPair, nonce: &[u8]) -> Result<Vec<u8>, NatsError> {
    keys.sign(nonce)
        .map_err(|_| NatsError::Settings("the nkey seed cannot sign".into()))
}

/// Finds the seed. Such files may also have comments, or lines of dashes as in a credentials file.
fn seed_of(text: &str) -> Option<&str> {
    text.lines()
        .map(str::trim)
        .find(|line| line.starts_with('S') && !line.contains([' ', '-']))
}

/// Finds the JWT. It may be the whole text.
fn jwt_of(text: &str) -> &str {
    section_of(text, "NATS USER JWT").unwrap_or_else(|| text.trim())
}

/// Returns the first line after `-----BEGIN label-----` that is not empty and does not begin with a
/// dash.
fn section_of<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    let (_, after) = text.split_once(&format!("BEGIN {label}"))?;
    after
        .lines()
        .skip(1)
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use jetsink_base::secret::Secret;

    use super::*;

    fn inline(text: &str) -> SecretSource {
        SecretSource::Inline(Secret::new(text.into()))
    }

    fn credentials(jwt: &str, seed: &str) -> String {
        format!(
            "-----BEGIN NATS USER JWT-----\n{jwt}\n------END NATS USER JWT------\n\n\
             -----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
        )
    }

    #[test]
    fn credentials_are_taken_apart() {
        let text = credentials("eyJ0.x.y", "SUA");
        assert_eq!(section_of(&text, "NATS USER JWT"), Some("eyJ0.x.y"));
        assert_eq!(section_of(&text, "USER NKEY SEED"), Some("SUA"));
        assert_eq!(section_of("nothing", "USER NKEY SEED"), None);
    }

    #[test]
    fn a_seed_is_found_in_every_form_of_its_file() {
        for text in [
            "SUA",
            " SUA \n",
            "# mine\nSUA\n",
            "-----BEGIN USER NKEY SEED-----\nSUA\n------END\n",
        ] {
            assert_eq!(seed_of(text), Some("SUA"), "{text:?}");
        }
        assert_eq!(seed_of("UAB\n"), None);
    }

    #[test]
    fn a_bad_seed_is_named_and_not_shown() {
        let bad = [
            SignIn::Nkey(inline("CANARY")),
            SignIn::Nkey(inline("SUCANARY")),
            SignIn::Credentials(inline("CANARY")),
            SignIn::Credentials(inline(&credentials("CANARY", "SUCANARY"))),
            SignIn::Jwt {
                jwt: inline("CANARY"),
                seed: None,
            },
            SignIn::Jwt {
                jwt: inline("eyJ.b.c"),
                seed: Some(inline("SUCANARY")),
            },
        ];
        for method in bad {
            let error = sign(&method, b"nonce").err().unwrap().to_string();
            assert!(
                error.contains("holds no") && !error.contains("CANARY"),
                "{error}"
            );
        }
    }

    #[test]
    fn credentials_say_when_they_expire() {
        let of = |claims: &str| {
            let jwt = format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims));
            expiry(&SignIn::Credentials(inline(&credentials(&jwt, "SUA"))))
        };
        assert_eq!(
            of(r#"{"exp":1796078187}"#),
            Timestamp::from_second(1_796_078_187).ok()
        );
        assert_eq!(of(r#"{"exp":0}"#), None);
        assert_eq!(of("{}"), None);
        assert_eq!(expiry(&SignIn::Nkey(inline("SUA"))), None);
    }
}
