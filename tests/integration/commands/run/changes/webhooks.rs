//! Changes of a pipeline that mirrors documents to a REST API.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use rustix::process::Signal;

use super::{assert_quiet, edit, order, shell_with_orders};
use crate::support::shell::assert_ended;
use crate::support::{Endpoint, ServerKind};

const BODY: &str = r#"--set 'sink.http.body={"id": payload.id}'"#;
const DELETES: &str = r#"--set 'sink.http.delete_when=subject == "orders.gone"'"#;

fn mirror(endpoint: &Endpoint) -> String {
    format!(
        "--stream ORDERS --to '{}/{{payload.id}}' --set sink.http.method=PUT",
        endpoint.url()
    )
}

#[tokio::test]
async fn a_forgotten_body_or_delete_condition_gets_a_warning() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let run = format!("jetsink run {} --until-end", mirror(&endpoint));
    for added in [BODY, &format!("{BODY} {DELETES}")] {
        assert_quiet(&shell.run(&format!("{run} {added}")).await);
    }
    for (kept, lost) in [(BODY, "delete_when"), (DELETES, "body")] {
        let ran = shell.run(&format!("{run} {kept}")).await;
        assert_ended(&ran, 0, &format!("(no longer set for the sink: {lost})"));
    }
}

#[tokio::test]
async fn a_forgotten_delete_condition_of_a_table_gets_a_warning() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = "jetsink run --stream ORDERS --to sqlite:a.db --column id:integer=payload.id \
               --set 'sink.sqlite.key=[\"id\"]' --until-end";
    let deletes = DELETES.replace("http", "sqlite");
    shell
        .run(&format!("{run} {deletes}"))
        .await
        .assert_success();
    assert_ended(
        &shell.run(run).await,
        0,
        "no longer set for the sink: delete_when",
    );
}

#[tokio::test]
async fn a_redrive_without_the_file_warns_only_where_a_late_message_overwrites() {
    for (method, warns) in [("PUT", true), ("POST", false)] {
        let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
        endpoint.answer(|_| StatusCode::UNPROCESSABLE_ENTITY.into_response());
        let flags = mirror(&endpoint).replace("PUT", method);
        let ran = shell
            .run(&format!("jetsink run {flags} --until-end --dlq-init"))
            .await;
        assert!(ran.err.contains("1 dead letter"), "{}", ran.err);
        let redrive = "jetsink dlq redrive --stream ORDERS_DLQ --dry-run";
        let text = shell.run(redrive).await.assert_success().combined();
        assert_eq!(text.contains("can replace newer values"), warns, "{text}");
    }
}

#[tokio::test]
async fn a_reload_restarts_the_pipeline_for_another_path() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let init = format!("jetsink init {}", mirror(&endpoint));
    shell.run(&init).await.assert_success();
    let job = shell.start("exec jetsink run --dlq-init");
    job.logs("has bound").await;
    job.signal(Signal::HUP);
    job.logs("was reloaded").await;
    assert!(!job.log().contains("restart"), "{}", job.log());
    edit(
        &shell,
        "jetsink.toml",
        "/hook/{payload.id}",
        "/other/{payload.id}",
    );
    job.signal(Signal::HUP);
    job.logs("restarts to apply sink.http.url").await;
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
