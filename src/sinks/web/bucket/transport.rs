//! HTTP for the object_store library. Requests use the client that all sinks have, and responses
//! are corrected where the library would lose something: it drops `Retry-After`, and it fails a
//! whole listing because of one odd key.

use std::error::Error as StdError;
use std::time::Duration;

use axum::http::Uri;
use jetsink_base::tls::VerifyMode;
use jetsink_base::value::Url;
use jetsink_delivery::BoxFuture;
use jetsink_sinks_kit::tls::TlsFiles;
use object_store::ClientConfigKey;
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService,
};
use reqwest::{Client, StatusCode, redirect};

use super::listing::without_invalid_keys;
use crate::transport as web;

/// The connect timeout for the machine's credential service. It is short, because that service has
/// a link-local address at which nothing responds outside a cloud.
const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The store responded with 429 or 503, which S3 calls `SlowDown` and Azure `ServerBusy`.
#[derive(Debug, thiserror::Error)]
#[error("the store is busy ({status})")]
pub(super) struct Busy {
    status: StatusCode,
    pub(super) retry_after: Option<Duration>,
}

#[derive(Debug, thiserror::Error)]
#[error("{cause} (through sink.{sink}.proxy)")]
struct ProxyFailure {
    cause: String,
    sink: &'static str,
}

/// Makes the HTTP clients of one store.
#[derive(Clone, Debug)]
pub struct Connector {
    remote: Transport,
    /// The transport for the credential service of the machine or the container. It uses no proxy,
    /// which would obtain its own credentials.
    local: Transport,
}

impl Connector {
    /// Builds the HTTP clients for the sink of this name. Fails if a TLS file or the proxy cannot
    /// be used.
    pub fn new(sink: &'static str, tls: &TlsFiles, proxy: Option<&Url>) -> Result<Self, String> {
        let remote = web::client(sink, tls, proxy)?;
        let local = Client::builder()
            .tls_backend_preconfigured(tls.client(sink, VerifyMode::Host)?)
            .redirect(redirect::Policy::none())
            .connect_timeout(LOCAL_CONNECT_TIMEOUT)
            .no_proxy()
            .build()
            .map_err(|error| error.to_string())?;
        Ok(Self {
            remote: Transport {
                client: remote,
                sink_with_proxy: proxy.map(|_| sink),
            },
            local: Transport {
                client: local,
                sink_with_proxy: None,
            },
        })
    }

    /// The options that a store needs for this connector. They forbid plain HTTP, and the library
    /// overrides that only for local credential services, so `connect` can recognize those. Whether
    /// a request uses TLS depends only on the scheme of its endpoint.
    pub(super) fn options() -> ClientOptions {
        ClientOptions::new().with_allow_http(false)
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let is_local = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .as_deref()
            == Some("true");
        Ok(HttpClient::new(if is_local {
            self.local.clone()
        } else {
            self.remote.clone()
        }))
    }
}

/// An HTTP client that the library can send its requests through.
#[derive(Clone, Debug)]
struct Transport {
    client: Client,
    /// The name of the sink, if the requests go through its proxy.
    sink_with_proxy: Option<&'static str>,
}

impl Transport {
    /// Sends a request. Turns throttling into a [`Busy`] error, and removes invalid keys from a
    /// listing.
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        remove_user_info(request.uri_mut());
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        let is_listing =
            parameters.any(|parameter| matches!(parameter, "list-type=2" | "comp=list"));
        let response = self
            .client
            .call(request)
            .await
            .map_err(|error| self.name_proxy(error))?;
        let status = response.status();
        if matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
        ) {
            let busy = Busy {
                status,
                retry_after: web::retry_after(response.headers()),
            };
            return Err(HttpError::new(HttpErrorKind::Unknown, busy));
        }
        if !is_listing || !status.is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let listing = without_invalid_keys(&String::from_utf8_lossy(&body.bytes().await?));
        Ok(HttpResponse::from_parts(head, listing.into_bytes().into()))
    }

    /// Adds the proxy's setting to a connection error. Otherwise a proxy that is down would look
    /// like a store that is down.
    fn name_proxy(&self, error: HttpError) -> HttpError {
        let (Some(sink), HttpErrorKind::Connect) = (self.sink_with_proxy, error.kind()) else {
            return error;
        };
        let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
        let cause = cause.map(ToString::to_string).unwrap_or_default();
        HttpError::new(error.kind(), ProxyFailure { cause, sink })
    }
}

/// Removes `user:password@` from a URI. The HTTP library would not send it, but would log it.
fn remove_user_info(uri: &mut Uri) {
    let Some((_, address)) = uri
        .authority()
        .and_then(|authority| authority.as_str().rsplit_once('@'))
    else {
        return;
    };
    let mut parts = uri.clone().into_parts();
    parts.authority = address.parse().ok();
    if let Ok(without) = Uri::from_parts(parts) {
        *uri = without;
    }
}

impl HttpService for Transport {
    // The signature that `async_trait` gives the method.
    fn call<'this, 'future>(
        &'this self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'this: 'future,
        Self: 'future,
    {
        Box::pin(self.send(request))
    }
}
