//! Refuses requests for the pages by an unknown host name.
//!
//! A web site can point its own name at this listener, and then read the responses in an operator's
//! browser (DNS rebinding).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::HOST;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

const REFUSAL: &str = "this host name is not allowed: add it to admin.allowed_hosts, or use an IP address or localhost\n";

/// Passes a request on if its `Host` is an IP address, `localhost` or one of `names`.
pub(super) async fn check(
    State(names): State<Arc<[String]>>,
    request: Request,
    next: Next,
) -> Response {
    let host = request.headers().get(HOST);
    let host = host.and_then(|host| host.to_str().ok());
    if host.is_some_and(|host| is_allowed(host, &names)) {
        next.run(request).await
    } else {
        (StatusCode::FORBIDDEN, REFUSAL).into_response()
    }
}

fn is_allowed(host: &str, names: &[String]) -> bool {
    let name = host.split_once(':').map_or(host, |(name, _port)| name);
    let mut names = names.iter().map(String::as_str).chain(["localhost"]);
    names.any(|allowed| allowed.eq_ignore_ascii_case(name))
        || host.parse::<SocketAddr>().is_ok()
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}
