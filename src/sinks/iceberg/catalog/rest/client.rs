//! Sends authenticated requests to a REST catalog.

use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use serde_json::Value;
use tokio::time::timeout;

use super::authentication::Authentication;
use super::response::Response;
use crate::disposition::Fault;
use crate::sinks::iceberg::catalog::{CatalogError, CatalogSettings};
use crate::sinks::kit::web;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The metadata of a table that keeps 100,000 snapshots fits.
const MAX_RESPONSE_BYTES: usize = 128 << 20;
const DELEGATION_HEADER: &str = "x-iceberg-access-delegation";

pub(super) struct Client {
    pub(super) settings: CatalogSettings,
    authentication: Authentication,
    http: Mutex<reqwest::Client>,
}

impl Client {
    pub(super) fn new(settings: &CatalogSettings) -> Result<Self, CatalogError> {
        Ok(Self {
            settings: settings.clone(),
            authentication: Authentication::new(settings)?,
            http: Mutex::new(http_client(settings)?),
        })
    }

    /// Sends a GET, or a POST with this body, to a path below `/v1/`. If the catalog refuses the
    /// credentials, jetsink sends the request once more with new ones.
    pub(super) async fn send(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, CatalogError> {
        let response = self.send_once(path, body, None).await?;
        match &response.authorization {
            Some(refused) if response.is_unauthenticated() => {
                let response = self.send_once(path, body, Some(refused)).await?;
                if let Authentication::OAuth2(tokens) = &self.authentication
                    && response.is_unauthenticated()
                {
                    tokens.note_futile_renewal().await;
                }
                Ok(response)
            }
            Some(_) | None => Ok(response),
        }
    }

    async fn send_once(
        &self,
        path: &str,
        body: Option<&Value>,
        refused: Option<&HeaderValue>,
    ) -> Result<Response, CatalogError> {
        let http = self.http.lock().clone();
        let mut request = self.request(&http, path, body)?;
        self.authentication
            .apply(&http, &mut request, refused)
            .await?;
        match timeout(REQUEST_TIMEOUT, exchange(&http, request)).await {
            Ok(result) => result.map_err(|fault| self.no_response(&fault)),
            Err(_) => Err(CatalogError::Unknown(format!(
                "the catalog did not respond within {REQUEST_TIMEOUT:?}"
            ))),
        }
    }

    fn request(
        &self,
        http: &reqwest::Client,
        path: &str,
        body: Option<&Value>,
    ) -> Result<reqwest::Request, CatalogError> {
        let base = self.settings.catalog.expose().trim_end_matches('/');
        let url = format!("{base}/v1/{path}");
        let mut builder = match body {
            Some(body) => http
                .post(url)
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string()),
            None => http.get(url),
        };
        for (name, value) in &self.settings.headers {
            builder = builder.header(name, value);
        }
        if self.settings.storage.uses_vended_credentials() {
            builder = builder.header(DELEGATION_HEADER, "vended-credentials");
        }
        let request = builder.header(ACCEPT, "application/json").build();
        request.map_err(|_| CatalogError::Down("sink.iceberg.catalog is not a URL".to_owned()))
    }

    fn no_response(&self, fault: &Fault) -> CatalogError {
        let detail = format!("the catalog {}: {}", self.settings.catalog, fault.detail());
        if !matches!(fault, Fault::SinkDown { .. }) {
            return CatalogError::Unknown(detail);
        }
        // A new client reads the certificates again, so new ones need no restart.
        if let Ok(http) = http_client(&self.settings) {
            *self.http.lock() = http;
        }
        CatalogError::Down(detail)
    }
}

fn http_client(settings: &CatalogSettings) -> Result<reqwest::Client, CatalogError> {
    web::client("iceberg", &settings.tls, settings.proxy.as_ref()).map_err(CatalogError::Down)
}

async fn exchange(http: &reqwest::Client, request: reqwest::Request) -> Result<Response, Fault> {
    let authorization = request.headers().get(AUTHORIZATION).cloned();
    let response = http.execute(request).await.map_err(web::no_response)?;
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
