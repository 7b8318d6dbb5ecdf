//! The advice for a pipeline that mirrors documents to a REST API.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;

use super::support::shell_with_orders;
use crate::support::{Endpoint, ServerKind};

fn mirror(endpoint: &Endpoint) -> String {
    format!(
        "--stream ORDERS --to '{}/{{payload.id}}' --set sink.http.method=PUT",
        endpoint.url()
    )
}

#[tokio::test]
async fn a_refused_token_names_the_credentials() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|_| StatusCode::UNAUTHORIZED.into_response());
    let job = shell.start(&format!("exec jetsink run {}", mirror(&endpoint)));
    job.logs("whether the credentials have expired").await;
}
