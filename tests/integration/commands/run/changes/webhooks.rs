//! The advice for a pipeline that mirrors documents to a REST API.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Endpoint, ServerKind};

use super::support::{RUN, accepting, refused, shell_with_orders, succeeds};

fn mirror(endpoint: &Endpoint) -> String {
    format!(
        "--stream ORDERS --to '{}/{{payload.id}}' --set sink.http.method=PUT",
        endpoint.url()
    )
}

#[tokio::test]
async fn a_delete_that_names_no_document_is_refused() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let line = |durable: &str| {
        let url = endpoint.url();
        format!(
            "{RUN} --stream ORDERS --durable {durable} --to {url}/{durable} --set sink.http.delete_when=true"
        )
    };
    let without_streams = line("a").replace("--dlq-init", "");
    let listed = refused(&shell, &without_streams, "deletes_all").await;
    assert!(endpoint.accepted().is_empty());
    succeeds(&shell, &accepting(&line("a"), &listed)).await;
    succeeds(&shell, &format!("{} -H 'Id: {{payload.id}}'", line("b"))).await;
    let delete_url = "--set 'sink.http.delete_url=/c/{payload.id}'";
    succeeds(&shell, &format!("{} {delete_url}", line("c"))).await;
    assert_eq!(endpoint.accepted().len(), 3);
}

#[tokio::test]
async fn a_refused_token_names_the_credentials() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|_| StatusCode::UNAUTHORIZED.into_response());
    let job = shell.start(&format!("exec jetsink run {}", mirror(&endpoint)));
    job.logs("whether the credentials have expired").await;
}
