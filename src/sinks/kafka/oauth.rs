//! Access tokens for SASL OAUTHBEARER. librdkafka asks for them on the thread that polls a client.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::oauth::{AccessTokenCache, OAuth2Settings};
use jetsink_sinks_web::transport as web;
use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::settings::KafkaSettings;

/// Longer than a request for a token may take.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(15);
/// The life of a token whose server does not state one.
const ASSUMED_LIFE: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("{0}")]
    Endpoint(String),
    #[error("no access token from sink.kafka.oauth2.token_url within {TOKEN_TIMEOUT:?}")]
    Timeout,
}

/// The token that all clients of a sink share.
pub(super) struct TokenSource {
    settings: OAuth2Settings,
    /// Only the CAs: the client certificate is for the brokers.
    tls: TlsFiles,
    tokens: Mutex<Option<Arc<AccessTokenCache>>>,
    runtime: Handle,
}

impl TokenSource {
    /// `None` without OAuth 2.0. Call it within the runtime.
    pub(super) fn new(settings: &KafkaSettings) -> Option<Self> {
        settings.oauth2.is_set().then(|| Self {
            settings: settings.oauth2.clone(),
            tls: TlsFiles {
                ca_file: settings.tls_files.ca_file.clone(),
                ..TlsFiles::default()
            },
            tokens: Mutex::default(),
            runtime: Handle::current(),
        })
    }

    /// Makes the next client fetch a new token. A token can be revoked before it expires.
    pub(super) fn forget(&self) {
        *self.tokens.lock() = None;
    }

    fn tokens(&self) -> Option<Arc<AccessTokenCache>> {
        let mut tokens = self.tokens.lock();
        if tokens.is_none() {
            *tokens = AccessTokenCache::new("kafka", &self.settings).map(Arc::new);
        }
        tokens.clone()
    }

    /// A valid token. Blocks.
    pub(super) fn token(&self) -> Result<OAuthToken, TokenError> {
        let client = web::client("kafka", &self.tls, None).map_err(TokenError::Endpoint)?;
        let tokens = self.tokens();
        let (sender, receiver) = mpsc::sync_channel(1);
        // `block_on` would panic while the runtime shuts down.
        self.runtime.spawn(async move {
            if let Some(tokens) = tokens {
                sender.send(tokens.token(&client, None).await).ok();
            }
        });
        let token = receiver
            .recv_timeout(TOKEN_TIMEOUT)
            .map_err(|_| TokenError::Timeout)?
            .map_err(|fault| TokenError::Endpoint(fault.detail().to_owned()))?;
        let life = token
            .expires_at
            .map(|end| end.saturating_duration_since(Instant::now()));
        if life.is_none() {
            self.forget();
        }
        Ok(OAuthToken {
            token: token.expose().to_owned(),
            // The broker takes the principal from the token.
            principal_name: "jetsink".into(),
            lifetime_ms: SystemClock.now().plus(life.unwrap_or(ASSUMED_LIFE)).0 / 1_000_000,
        })
    }
}
