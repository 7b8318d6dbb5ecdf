//! Sends authenticated requests to a REST catalog.

use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use jetsink_sinks_web::aws_signature::AwsSigner;
use jetsink_sinks_web::client::{Auth, Exchange, Protocol, SendError, WebClient};
use jetsink_sinks_web::oauth::AccessTokenCache;
use jetsink_sinks_web::transport as web;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

use super::response::{Response, UNAUTHENTICATED};
use crate::catalog::{CatalogError, CatalogSettings};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The metadata of a table that keeps 100,000 snapshots fits.
const MAX_RESPONSE_BYTES: usize = 128 << 20;
const DELEGATION_HEADER: &str = "x-iceberg-access-delegation";

pub(super) struct Client {
    pub(super) settings: CatalogSettings,
    auth: Auth,
    http: WebClient,
}

impl Client {
    pub(super) fn new(settings: &CatalogSettings) -> Result<Self, CatalogError> {
        let proxy = settings.proxy.as_ref();
        let mut http = WebClient::new("iceberg", &settings.tls, proxy, Protocol::Http1)?;
        http.token_refusal_statuses = &UNAUTHENTICATED;
        Ok(Self {
            settings: settings.clone(),
            auth: auth(settings)?,
            http,
        })
    }

    /// Sends a GET, or a POST with this body, to a path below `/v1/`.
    pub(super) async fn send(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, CatalogError> {
        let request = self.request(path, body);
        match self
            .http
            .send(request, &self.auth, Some(REQUEST_TIMEOUT))
            .await
        {
            Ok(exchange) => read(exchange)
                .await
                .map_err(|fault| self.no_response(&fault)),
            Err(SendError::Transport(fault)) => Err(self.no_response(&fault)),
            Err(SendError::Credentials(fault)) => Err(fault.into()),
        }
    }

    fn request(&self, path: &str, body: Option<&Value>) -> RequestBuilder {
        let base = self.settings.catalog.expose().trim_end_matches('/');
        let url = format!("{base}/v1/{path}");
        let mut builder = match body {
            Some(body) => self
                .http
                .request(Method::POST, url)
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string()),
            None => self.http.request(Method::GET, url),
        };
        for (name, value) in &self.settings.headers {
            builder = builder.header(name, value);
        }
        if self.settings.storage.uses_vended_credentials() {
            builder = builder.header(DELEGATION_HEADER, "vended-credentials");
        }
        builder.header(ACCEPT, "application/json")
    }

    fn no_response(&self, fault: &Fault) -> CatalogError {
        let text = format!("the catalog {}: {}", self.settings.catalog, fault.detail());
        let detail = Detail::new(text, fault.cause());
        if !matches!(fault, Fault::SinkDown { .. }) {
            return CatalogError::Unknown(detail);
        }
        // If the certificates cannot be read now, the earlier ones stay in use.
        drop(self.http.reload());
        CatalogError::Down(detail)
    }
}

fn auth(settings: &CatalogSettings) -> Result<Auth, Fault> {
    if let (Some(service), Some(region)) = (&settings.aws.service, &settings.aws.region) {
        let signer = AwsSigner::new(service, region, None, settings.proxy.as_ref())?;
        return Ok(Auth::Aws(signer));
    }
    if let Some(tokens) = AccessTokenCache::new("iceberg", &settings.oauth2) {
        return Ok(Auth::OAuth2(Box::new(tokens)));
    }
    Ok(settings.token.source().map_or(Auth::None, Auth::Token))
}

async fn read(exchange: Exchange) -> Result<Response, Fault> {
    let Exchange {
        response,
        authorization,
    } = exchange;
    let status = response.status().as_u16();
    let retry_after = web::retry_after(response.headers());
    let body = web::body_up_to(response, MAX_RESPONSE_BYTES).await?;
    if body.len() >= MAX_RESPONSE_BYTES {
        return Err(Fault::sink_down(
            "the metadata of the table is too large; expire its old snapshots",
        ));
    }
    Ok(Response {
        status,
        retry_after,
        body,
        authorization,
    })
}
