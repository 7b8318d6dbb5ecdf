//! The advice for a pipeline that mirrors documents to a REST API.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;

use super::support::{order, shell_with_orders};
use crate::support::shell::assert_ended;
use crate::support::{Endpoint, ServerKind};

const DELETES: &str = r#"--set 'sink.http.delete_when=subject == "orders.gone"'"#;

fn mirror(endpoint: &Endpoint) -> String {
    format!(
        "--stream ORDERS --to '{}/{{payload.id}}' --set sink.http.method=PUT",
        endpoint.url()
    )
}

#[tokio::test]
async fn a_delete_that_gets_404_warns_only_if_no_request_has_succeeded() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    endpoint.respond_to_probes(StatusCode::NOT_FOUND);
    endpoint.answer(|request| match request.method.as_str() {
        "DELETE" => StatusCode::NOT_FOUND.into_response(),
        _ => StatusCode::OK.into_response(),
    });
    let run = format!("jetsink run {} {DELETES} --until-end", mirror(&endpoint));
    order(&shell, "orders.gone").await;
    let after_save = shell.run(&run).await.assert_success();
    assert!(
        !after_save.err.contains("counts as done"),
        "{}",
        after_save.err
    );
    order(&shell, "orders.gone").await;
    assert_ended(
        &shell.run(&run).await,
        0,
        "the delete of message 3 got status 404",
    );
}

#[tokio::test]
async fn a_refused_token_names_the_credentials() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|_| StatusCode::UNAUTHORIZED.into_response());
    let job = shell.start(&format!("exec jetsink run {}", mirror(&endpoint)));
    job.logs("whether the credentials have expired").await;
}
