//! Fetches and caches access tokens with the client credentials grant of OAuth 2.0 (RFC 6749,
//! section 4.4).
//!
//! A token is renewed shortly before it expires, or when the destination refuses it. A renewal is
//! *futile* if the destination refuses the new token too; further renewals then pause.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::backoff::Backoff;
use jetsink_base::error::chain;
use jetsink_base::secret::SecretError;
use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, Url};
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::Fault;
use jetsink_sinks_kit::tls::TlsFiles;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use reqwest::{Client, RequestBuilder};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::transport as web;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A token is renewed this long before it expires, or after half of its life if that is later.
const RENEWAL_MARGIN: Duration = Duration::from_secs(60);
/// Requests that wait for a token share its failure for this long, so that they do not all ask
/// again.
const CACHED_FAILURE_LIFETIME: Duration = Duration::from_millis(100);
/// If a new token is refused too, the next renewal waits this long. The time doubles with each
/// token.
const RENEWAL_BACKOFF: Backoff = Backoff::between(Duration::from_secs(5), Duration::from_secs(300));
const FORM_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'*');
/// Only these errors are shown, since another text of the server could quote the secret.
const KNOWN_ERRORS: [&str; 7] = [
    "access_denied",
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// The table `oauth2` of a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OAuth2Settings {
    /// The token endpoint. Not set: OAuth 2.0 is off.
    /// Example: `"https://login.example.com/oauth/token"`.
    token_url: Option<Url>,
    /// The client id. Example: `"jetsink"`.
    client_id: Option<String>,
    #[serde(flatten)]
    client_secret: ClientSecret,
    /// How the client authenticates: with a `basic` authentication header, or in the request
    /// `body`.
    client_authentication: ClientAuthentication,
    /// The scopes to request.
    scopes: Vec<String>,
    /// Additional parameters of the token request. Example: `{ audience = "https://example.com" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parameters: BTreeMap<String, String>,
}

secret_setting! {
    ClientSecret, "the client secret": "client_secret_file", "client_secret_env", "client_secret_credential"
}

/// How the client authenticates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ClientAuthentication {
    /// With the header of basic authentication.
    #[default]
    Basic,
    /// With `client_id` and `client_secret` in the body.
    Body,
}

/// Keeps the current access token.
pub struct AccessTokenCache {
    /// The name of the sink, for errors.
    sink: &'static str,
    settings: OAuth2Settings,
    url: Url,
    /// The cached token. It stays locked during a token request, so that only one is in flight.
    current: Mutex<Option<CachedToken>>,
}

/// An access token.
#[derive(Clone)]
pub struct AccessToken {
    /// The value of the header `Authorization`.
    header: HeaderValue,
    /// When the token expires, if the server said so.
    pub expires_at: Option<Instant>,
}

/// Why the token endpoint gave no token. The texts quote nothing secret.
#[derive(Debug, thiserror::Error)]
enum TokenError {
    #[error("{}", chain(.0))]
    Secret(#[from] SecretError),
    #[error("{}", .0.detail())]
    Connection(Fault),
    #[error("no response within {REQUEST_TIMEOUT:?}")]
    Timeout,
    #[error("it responds with status {status}{}", .code.map(|code| format!(" ({code})")).unwrap_or_default())]
    Status {
        status: u16,
        code: Option<&'static str>,
        retry_after: Option<Duration>,
    },
    #[error("its response has no access_token")]
    NoToken,
}

/// The result of the last token request.
struct CachedToken {
    token: Result<AccessToken, Fault>,
    /// When to request a new token. `None`: only when the destination refuses this token.
    valid_until: Option<Instant>,
    /// The end of the pause after a futile renewal. Until then, a refusal does not replace this
    /// token.
    kept_until: Option<Instant>,
    /// The step of [`RENEWAL_BACKOFF`] for that pause, should this token turn out to be futile.
    backoff_step: u32,
}

impl CachedToken {
    /// Whether this result still applies, after the destination has refused the header `refused`.
    fn is_usable(&self, refused: Option<&HeaderValue>) -> bool {
        let is_valid = self.valid_until.is_none_or(|until| Instant::now() < until);
        let is_refused = self
            .token
            .as_ref()
            .is_ok_and(|token| Some(&token.header) == refused);
        let is_kept = self.kept_until.is_some_and(|until| Instant::now() < until);
        is_valid && (is_kept || !is_refused)
    }
}

impl OAuth2Settings {
    pub const fn is_set(&self) -> bool {
        self.token_url.is_some()
    }

    pub fn check(&self, sink: &str, tls: &TlsFiles, checks: &mut Checks<'_>) {
        let Some(url) = &self.token_url else {
            if *self != Self::default() {
                checks.missing(
                    "oauth2.token_url",
                    "write it like \"https://login.example.com/oauth/token\"",
                );
            }
            return;
        };
        web::check_url(
            "oauth2.token_url",
            url,
            "https://login.example.com/oauth/token",
            checks,
        );
        if tls.is_set() && url.expose().starts_with("http://") {
            checks.warn(format!(
                "sink.{sink} names TLS files, but sink.{sink}.oauth2.token_url has no TLS, so the client secret travels in the clear; \
                 write it with https://"
            ));
        }
        if self.client_id.is_none() {
            checks.missing(
                "oauth2.client_id",
                "write the id that the authorization server has for jetsink",
            );
        }
        if self.client_secret.source().is_none() {
            checks.missing(
                "oauth2.client_secret_file",
                "name the file with the secret, or set client_secret_env",
            );
        }
    }
}

impl AccessToken {
    /// The token without its scheme.
    pub fn expose(&self) -> &str {
        let header = self.header.to_str().unwrap_or_default();
        header.strip_prefix("Bearer ").unwrap_or(header)
    }
}

impl AccessTokenCache {
    /// Creates an empty cache. Returns `None` if OAuth 2.0 is not configured.
    pub fn new(sink: &'static str, settings: &OAuth2Settings) -> Option<Self> {
        Some(Self {
            sink,
            url: settings.token_url.clone()?,
            settings: settings.clone(),
            current: Mutex::default(),
        })
    }

    /// Returns the value for the header `Authorization`. `refused` is a value that the destination
    /// has just refused.
    pub(crate) async fn authorization(
        &self,
        client: &Client,
        refused: Option<&HeaderValue>,
    ) -> Result<HeaderValue, Fault> {
        Ok(self.token(client, refused).await?.header)
    }

    /// The cached token, or a new one if it is about to expire or its header was `refused`. A
    /// refusal is ignored during the pause after a futile renewal.
    pub async fn token(
        &self,
        client: &Client,
        refused: Option<&HeaderValue>,
    ) -> Result<AccessToken, Fault> {
        let mut current = self.current.lock().await;
        if let Some(cached) = current.as_ref().filter(|cached| cached.is_usable(refused)) {
            return cached.token.clone();
        }
        let fetched = timeout(REQUEST_TIMEOUT, self.fetch(client)).await;
        let fetched = fetched.unwrap_or(Err(TokenError::Timeout));
        let (token, valid_until) = match fetched {
            Ok((token, renew_at)) => (Ok(token), renew_at),
            Err(error) => (
                Err(self.fault(&error)),
                Some(Instant::now() + CACHED_FAILURE_LIFETIME),
            ),
        };
        let backoff_step = match current.as_ref().filter(|last| last.kept_until.is_some()) {
            Some(last) => last.backoff_step.saturating_add(1),
            None => 1,
        };
        let cached = CachedToken {
            token,
            valid_until,
            kept_until: None,
            backoff_step,
        };
        current.insert(cached).token.clone()
    }

    /// Notes that a request was refused with a renewed token too. Then the token is not the cause,
    /// and it is kept for a while, since issuers ration tokens.
    pub(crate) async fn note_futile_renewal(&self) {
        if let Some(cached) = self.current.lock().await.as_mut() {
            let until = Instant::now() + RENEWAL_BACKOFF.delay_without_jitter(cached.backoff_step);
            cached.kept_until.get_or_insert(until);
        }
    }

    /// Classifies a failed token request as throttling or as an outage.
    fn fault(&self, error: &TokenError) -> Fault {
        let cause = match error {
            TokenError::Connection(fault) => fault.cause(),
            TokenError::Status { status, .. } => Some(KnownCause::HttpStatus(*status)),
            TokenError::Secret(_) | TokenError::Timeout | TokenError::NoToken => None,
        };
        let text = format!(
            "no access token from sink.{}.oauth2.token_url: {error}",
            self.sink
        );
        let detail = Detail::new(text, cause);
        if let TokenError::Status {
            status,
            retry_after,
            ..
        } = *error
            && (status == 429 || retry_after.is_some())
        {
            return Fault::Throttled {
                detail,
                retry_after,
            };
        }
        Fault::sink_down(detail)
    }

    /// Returns a new token, and when to renew it.
    async fn fetch(&self, client: &Client) -> Result<(AccessToken, Option<Instant>), TokenError> {
        let requested_at = Instant::now();
        let response = self.request(client)?.send().await;
        let response = response.map_err(|error| TokenError::Connection(web::no_response(error)))?;
        let status = response.status();
        let retry_after = web::retry_after(response.headers());
        let body = web::body(response).await.map_err(TokenError::Connection)?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !status.is_success() {
            let code = body.get("error").and_then(Value::as_str);
            return Err(TokenError::Status {
                status: status.as_u16(),
                code: KNOWN_ERRORS.into_iter().find(|known| Some(*known) == code),
                retry_after,
            });
        }
        let token = body.get("access_token").and_then(Value::as_str);
        let header = token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
        let mut header = header.ok_or(TokenError::NoToken)?;
        header.set_sensitive(true);
        // Some servers send the number as a string.
        let lifetime = body
            .get("expires_in")
            .and_then(|lifetime| {
                lifetime
                    .as_f64()
                    .or_else(|| lifetime.as_str()?.parse().ok())
            })
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let renew_after =
            lifetime.map(|lifetime| lifetime.saturating_sub(RENEWAL_MARGIN).max(lifetime / 2));
        let token = AccessToken {
            header,
            expires_at: lifetime.and_then(|lifetime| requested_at.checked_add(lifetime)),
        };
        Ok((
            token,
            renew_after.and_then(|time| requested_at.checked_add(time)),
        ))
    }

    fn request(&self, client: &Client) -> Result<RequestBuilder, TokenError> {
        let settings = &self.settings;
        let secret = settings
            .client_secret
            .source()
            .map(|source| source.read())
            .transpose()?;
        let secret = secret
            .as_ref()
            .map(|secret| secret.expose())
            .unwrap_or_default();
        let id = settings.client_id.as_deref().unwrap_or_default();
        let scope = settings.scopes.join(" ");
        let mut form = vec![("grant_type", "client_credentials")];
        if !scope.is_empty() {
            form.push(("scope", &scope));
        }
        form.extend(
            settings
                .parameters
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        );
        let escape = |text| utf8_percent_encode(text, FORM_ESCAPED);
        let mut request = client.post(self.url.expose());
        match settings.client_authentication {
            ClientAuthentication::Basic => {
                request = request.basic_auth(escape(id), Some(escape(secret)))
            }
            ClientAuthentication::Body => {
                form.extend([("client_id", id), ("client_secret", secret)])
            }
        }
        let form: Vec<_> = form
            .into_iter()
            .map(|(name, value)| format!("{}={}", escape(name), escape(value)))
            .collect();
        Ok(request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json")
            .body(form.join("&")))
    }
}
