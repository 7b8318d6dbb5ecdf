//! Probes the endpoint with a request that has no message. The response proves little, since many
//! endpoints accept only POST.

use std::time::Duration;

use jetsink_base::text::on_one_line;
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{Fault, Quote};
use jetsink_sinks_contract::DestinationCheck;
use jetsink_sinks_web::client::{Exchange, SendError};
use jetsink_sinks_web::transport as web;
use reqwest::header::HeaderMap;
use reqwest::{Method, Response, StatusCode};

use super::echo::{without_secrets_of, without_values};
use super::error::{redirect, tls_mistake};
use super::secrets::Secrets;
use super::{HttpSink, Sender};

/// Longer than it can take to connect.
const TIMEOUT: Duration = web::CONNECT_TIMEOUT.saturating_add(Duration::from_secs(1));

impl HttpSink {
    /// Sends a request without a body. `None`: the server can be reached, but does not respond to it.
    pub(super) async fn send_probe(&self, method: Method) -> Result<Option<Exchange>, Fault> {
        let Sender { url, secrets, .. } = self.sender()?;
        let url = url
            .shared()
            .map_err(|error| Fault::sink_down(format!("sink.http.url {error}")))?;
        let request = self
            .client
            .request(method, url)
            .headers(self.probe_headers(secrets));
        match self
            .client
            .send_once(request, &self.auth, Some(TIMEOUT))
            .await
        {
            Ok(exchange) => Ok(Some(exchange)),
            Err(SendError::Transport(Fault::Transient { .. })) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The headers that every message has, since any of them can be a credential.
    fn probe_headers(&self, secrets: Secrets) -> HeaderMap {
        let fixed = self
            .settings
            .headers
            .iter()
            .filter(|(_, value)| value.is_fixed());
        let mut headers: HeaderMap = fixed
            .filter_map(|(name, value)| {
                Some((name.try_into().ok()?, value.example().try_into().ok()?))
            })
            .collect();
        headers.extend(secrets.headers);
        headers
    }

    /// The start of the body with which the endpoint refuses a probe. The response to HEAD has no
    /// body, so this repeats the probe as a GET.
    async fn explanation(&self, refusal: StatusCode) -> Option<Quote> {
        let headers = self.probe_headers(self.sender().ok()?.secrets);
        let Exchange {
            response,
            authorization,
        } = self.send_probe(Method::GET).await.ok()??;
        if response.status() != refusal {
            return None;
        }
        let url = response.url().clone();
        let body = web::body(response).await.ok()?;
        let text = without_values(
            headers.values().chain(&authorization),
            &String::from_utf8_lossy(&body),
        );
        Quote::new(without_secrets_of(&url, &text).as_bytes())
    }

    /// For `jetsink check --connect`.
    pub(super) async fn check(&self) -> DestinationCheck {
        let finding = match self.send_probe(Method::HEAD).await {
            Ok(Some(exchange)) => self.finding(&exchange.response).await,
            Ok(None) => Some(Finding::info(
                Code::SinkDown,
                "the endpoint does not respond to HEAD, so jetsink cannot test it before the \
                 first message",
            )),
            Err(fault) => return DestinationCheck::down(&fault),
        };
        DestinationCheck {
            findings: finding.into_iter().collect(),
            ..DestinationCheck::default()
        }
    }

    async fn finding(&self, response: &Response) -> Option<Finding> {
        let status = response.status();
        let mut observation = format!(
            "the endpoint responds to HEAD with status {}",
            status.as_u16()
        );
        if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            && let Some(explanation) = self.explanation(status).await
        {
            observation += &format!(
                " (its response to GET: {})",
                on_one_line(explanation.expose())
            );
        }
        let warning = |observation: String, remedy: &str| {
            Some(Finding::warning(Code::SinkDown, observation, remedy))
        };
        let is_signed = self.settings.signing_secret.source().is_some()
            || self.settings.signature.secret.source().is_some();
        match status {
            _ if status.is_redirection() => warning(
                format!("{observation}, {}", redirect(response)),
                "change the URL, because jetsink does not follow redirects",
            ),
            // A probe has no signature.
            StatusCode::UNAUTHORIZED if !is_signed => warning(
                observation,
                "check the credentials; ignore this warning if the endpoint refuses only HEAD \
                 requests",
            ),
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                warning(observation, "add the user and password to sink.http.proxy")
            }
            StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT => warning(
                observation,
                "check the server behind the gateway; ignore this warning if only HEAD requests \
                 fail",
            ),
            StatusCode::BAD_REQUEST => {
                // The response to HEAD has no body that could say why.
                let explained = self.send_probe(Method::OPTIONS).await.ok()??;
                let body = web::body(explained.response).await.ok()?;
                warning(observation, tls_mistake(&body)?)
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => {
                Some(Finding::info(
                    Code::SinkDown,
                    format!(
                        "{observation}, so jetsink cannot verify the URL and the credentials before \
                         the first message"
                    ),
                ))
            }
            _ => None,
        }
    }
}
