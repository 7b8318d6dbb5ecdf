//! Sends the requests of a sink: with credentials, a timeout, and the current certificates.
//!
//! What a status means is left to each sink.
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::secret::SecretSource;
use jetsink_base::value::Url;
use jetsink_disposition::Fault;
use jetsink_sinks_kit::tls::TlsFiles;
use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, IntoUrl, Method, Request, RequestBuilder, Response};
use tokio::time::Instant;

use super::oauth::AccessTokenCache;
use crate::transport as web;

/// The least time between two rebuilds of the client while probes succeed. A probe (a health check
/// of the destination) can follow each failed request. A rebuild for each probe would read all CA
/// certificates again and drop the pooled connections.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
}

/// How a request authenticates.
pub enum Auth {
    /// Nothing is added. The URL or the headers of the request may already have credentials.
    None,
    Header(HeaderValue),
    /// A bearer token. It is read for each request, so another program can renew it.
    Token(SecretSource),
    OAuth2(Box<AccessTokenCache>),
    #[cfg(feature = "cloud")]
    Aws(super::aws_signature::AwsSigner),
}

/// A response whose body is not read yet.
pub struct Exchange {
    pub response: Response,
    /// The request's header `Authorization`. The response can quote it, so the caller needs it to
    /// redact the body.
    pub authorization: Option<HeaderValue>,
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// There are no credentials, so the destination has not processed the request.
    #[error("{}", .0.detail())]
    Credentials(Fault),
    #[error("{}", .0.detail())]
    Transport(Fault),
}

impl From<SendError> for Fault {
    fn from(error: SendError) -> Self {
        let (SendError::Credentials(fault) | SendError::Transport(fault)) = error;
        fault
    }
}

impl From<reqwest::Error> for SendError {
    fn from(error: reqwest::Error) -> Self {
        Self::Transport(web::no_response(error))
    }
}

/// The connections of one sink.
pub struct WebClient {
    /// Builds a client from the certificate files as they are now.
    build: Box<dyn Fn() -> Result<Client, Fault> + Send + Sync>,
    current: Mutex<Client>,
    /// When a probe next replaces the client.
    reload_due: Mutex<Instant>,
    /// The statuses with which the destination refuses a token.
    pub token_refusal_statuses: &'static [u16],
}

impl WebClient {
    /// Reads the certificates, and sends nothing.
    pub fn new(
        sink: &'static str,
        tls: &TlsFiles,
        proxy: Option<&Url>,
        protocol: Protocol,
    ) -> Result<Self, Fault> {
        let (tls, proxy) = (tls.clone(), proxy.cloned());
        let build = move || {
            web::client_with_version(sink, &tls, proxy.as_ref(), protocol == Protocol::Http2)
                .map_err(Fault::sink_down)
        };
        Ok(Self {
            current: Mutex::new(build()?),
            build: Box::new(build),
            reload_due: Mutex::new(Instant::now()),
            token_refusal_statuses: &[401],
        })
    }

    /// Reads the certificates again, so that new ones need no restart.
    pub fn reload(&self) -> Result<(), Fault> {
        *self.current.lock() = (self.build)()?;
        *self.reload_due.lock() = Instant::now() + RELOAD_INTERVAL;
        Ok(())
    }

    /// Runs the health check `probe`. Reloads the certificates first if that is due, or if the last
    /// probe has failed.
    pub async fn probe<T>(
        &self,
        probe: impl Future<Output = Result<T, Fault>> + Send,
    ) -> Result<T, Fault> {
        let now = Instant::now();
        if *self.reload_due.lock() <= now {
            self.reload()?;
        }
        probe.await.inspect_err(|_| *self.reload_due.lock() = now)
    }

    pub fn request(&self, method: Method, url: impl IntoUrl) -> RequestBuilder {
        self.current.lock().request(method, url)
    }

    /// Sends a request. If the destination refuses the token and a new token is available, sends
    /// the request once more. `timeout` also covers the response's body; if it is `None`, the
    /// caller must enforce a deadline.
    pub async fn send(
        &self,
        request: RequestBuilder,
        auth: &Auth,
        timeout: Option<Duration>,
    ) -> Result<Exchange, SendError> {
        let is_refused = |exchange: &Exchange| {
            self.token_refusal_statuses
                .contains(&exchange.response.status().as_u16())
        };
        let can_renew = matches!(auth, Auth::Token(_) | Auth::OAuth2(_));
        let retry = can_renew.then(|| request.try_clone()).flatten();
        let mut exchange = self.send_once(request, auth, timeout).await?;
        if !is_refused(&exchange) {
            return Ok(exchange);
        }
        let Some(retry) = retry else {
            return Ok(exchange);
        };
        // A token can be revoked before it expires.
        let refused = exchange.authorization.as_ref();
        let retry = self.authenticate(retry, auth, refused).await?;
        if retry.headers().get(AUTHORIZATION) != refused {
            exchange = self.execute(retry, timeout).await?;
        }
        if let Auth::OAuth2(tokens) = auth
            && is_refused(&exchange)
        {
            tokens.note_futile_renewal().await;
        }
        Ok(exchange)
    }

    /// Like [`send`](Self::send), but does not renew the token after a refusal.
    pub async fn send_once(
        &self,
        request: RequestBuilder,
        auth: &Auth,
        timeout: Option<Duration>,
    ) -> Result<Exchange, SendError> {
        let request = self.authenticate(request, auth, None).await?;
        self.execute(request, timeout).await
    }

    /// Adds the credentials. `refused` is a header that the destination has just refused.
    async fn authenticate(
        &self,
        request: RequestBuilder,
        auth: &Auth,
        refused: Option<&HeaderValue>,
    ) -> Result<Request, SendError> {
        let mut request = request.build()?;
        let header = match auth {
            Auth::None => return Ok(request),
            Auth::Header(header) => Ok(header.clone()),
            Auth::Token(source) => bearer(source),
            Auth::OAuth2(tokens) => {
                let client = self.current.lock().clone();
                Box::pin(tokens.authorization(&client, refused)).await
            }
            #[cfg(feature = "cloud")]
            Auth::Aws(signer) => {
                let signed = signer.sign(&mut request).await;
                signed.map_err(|error| SendError::Credentials(error.into()))?;
                return Ok(request);
            }
        };
        let header = header.map_err(SendError::Credentials)?;
        request.headers_mut().insert(AUTHORIZATION, header);
        Ok(request)
    }

    async fn execute(
        &self,
        mut request: Request,
        timeout: Option<Duration>,
    ) -> Result<Exchange, SendError> {
        *request.timeout_mut() = timeout;
        let client = self.current.lock().clone();
        Ok(Exchange {
            authorization: request.headers().get(AUTHORIZATION).cloned(),
            response: client.execute(request).await?,
        })
    }
}

fn bearer(source: &SecretSource) -> Result<HeaderValue, Fault> {
    let unusable = |cause: &str| Fault::sink_down(format!("cannot use the token: {cause}"));
    let token = source.read().map_err(|error| unusable(&chain(&error)))?;
    let mut header = HeaderValue::try_from(format!("Bearer {}", token.expose().trim()))
        .map_err(|_| unusable("it has several lines or a control character"))?;
    header.set_sensitive(true);
    Ok(header)
}
