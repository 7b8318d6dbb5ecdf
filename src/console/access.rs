//! Decides who gets a response, and what the browser may do with it.
//!
//! The token is the first segment of every path, and all links are relative. A cookie would not
//! do: browsers send it to every port of a host, so to any other server on this machine.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jetsink_base::value::address;
use jetsink_operations::dead_letters::DlqError;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    // With `no-referrer`, browsers would send `Origin: null` for the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The secret in the console's address. It lasts as long as the process.
pub(super) struct Token(String);

impl Token {
    pub(super) fn random() -> Result<Self, DlqError> {
        let mut bytes = [0; 24];
        getrandom::fill(&mut bytes)
            .map_err(|error| DlqError::refused(format!("cannot make a random token: {error}")))?;
        Ok(Self(URL_SAFE_NO_PAD.encode(bytes)))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Compares digests, so that the time taken says nothing about the token.
    fn matches(&self, given: &str) -> bool {
        Sha256::digest(given) == Sha256::digest(&self.0)
    }
}

/// Why a request is refused.
#[derive(Debug, thiserror::Error)]
enum Denial {
    #[error("The console responds only to a loopback address or to localhost.")]
    Host,
    #[error("The console does not respond to other sites. Paste its address into the address bar.")]
    Origin,
    #[error("Open the address that jetsink dlq ui has printed. It changes with every start.")]
    Token,
}

/// Runs before every handler, also for unknown paths.
pub(super) async fn guard(
    State(token): State<Arc<Token>>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match check(&token, &request) {
        Ok(()) => timeout(REQUEST_TIMEOUT, next.run(request))
            .await
            .unwrap_or_else(|_| {
                (StatusCode::GATEWAY_TIMEOUT, "The request timed out.\n").into_response()
            }),
        Err(denial) => (StatusCode::FORBIDDEN, format!("{denial}\n")).into_response(),
    };
    for (name, value) in RESPONSE_HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

fn check(token: &Token, request: &Request) -> Result<(), Denial> {
    let headers = request.headers();
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.filter(|host| is_loopback(host)).ok_or(Denial::Host)?;
    // Browsers leave out `Origin` only where a request changes nothing.
    let is_same_origin = headers.get(ORIGIN).map_or_else(
        || request.method().is_safe(),
        |origin| *origin == format!("http://{host}"),
    );
    let is_from_elsewhere = headers
        .get("sec-fetch-site")
        .is_some_and(|site| site != "same-origin" && site != "none");
    if !is_same_origin || is_from_elsewhere {
        return Err(Denial::Origin);
    }
    let given = request.uri().path().split('/').nth(1).unwrap_or_default();
    if token.matches(given) {
        Ok(())
    } else {
        Err(Denial::Token)
    }
}

/// Any other name could belong to a site that points it at this machine (DNS rebinding). The port
/// is free, since a tunnel may change it.
fn is_loopback(host: &str) -> bool {
    let authority = host.parse::<Authority>();
    authority.is_ok_and(|authority| address::is_loopback(authority.host()))
}
