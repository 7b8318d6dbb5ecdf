//! What a pipeline hides stays out of its dead letters, and credentials stay out of its table.

use std::fs;

use async_nats::HeaderMap;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::servers::IcebergReader;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind, ensure, eventually};
use serde_json::{Value, json};

use super::support::{
    EMAIL, FILE, MASK_RULES, MASKED, RUN, Service, TO_TABLE, edit, emails, init, refused, select,
    set, shell_with_orders, succeeds, unset,
};

const RULES: &str = r#"--set 'transform.rules=[{mask=["payload.email"]}]'"#;
const WITHOUT_PAYLOAD: &str = "--set dead_letter.include_payload=false";
const REDACTED: &str = "[redacted by jetsink]";

async fn publish_with_headers(shell: &Shell, payload: &str) {
    let mut headers = HeaderMap::new();
    for name in ["Authorization", "X-Auth-Token", "X-Tenant", "X-User"] {
        headers.insert(name, "1");
    }
    shell
        .client
        .publish_with("orders.eu", headers, payload)
        .await;
}

#[tokio::test]
async fn flags_that_hide_values_are_refused_with_the_flag_that_works() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} {TO_TABLE} {RULES}");
    for line in [
        run.clone(),
        format!("{run} --propose-columns"),
        format!("jetsink init {TO_TABLE} {RULES}"),
    ] {
        assert_ended(&shell.run(&line).await, 78, WITHOUT_PAYLOAD);
        assert!(!shell.path(FILE).exists() && !shell.path("a.db").exists());
    }
    succeeds(&shell, &format!("{run} {WITHOUT_PAYLOAD}")).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED]);
}

#[tokio::test]
async fn a_file_that_hides_values_is_refused_only_where_it_would_publish_letters() {
    let shell = shell_with_orders(ServerKind::New).await;
    succeeds(&shell, &format!("jetsink init {TO_TABLE}")).await;
    set(&shell, "transform.rules", MASK_RULES);
    for line in ["jetsink check", RUN] {
        let setting = "set dead_letter.include_payload = false";
        assert_ended(&shell.run(line).await, 78, setting);
    }
    let exported = succeeds(&shell, "jetsink export -c jetsink.toml").await;
    assert!(exported.text().contains(MASKED) && !exported.text().contains(EMAIL));
}

#[tokio::test]
async fn a_section_may_not_forget_what_the_shared_letters_leave_out() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    let shared = "dead_letter = { subject = 'dlq.all', include_payload = false }";
    fs::write(shell.path("shared.toml"), shared).unwrap();
    edit(&shell, FILE, "[nats]", "extends = 'shared.toml'\n[nats]");
    succeeds(&shell, RUN).await;
    unset(&shell, "dead_letter.include_payload");
    refused(&shell, RUN, "shared_rule_lost").await;
}

#[tokio::test]
async fn a_letter_redacts_the_usual_and_the_listed_headers_and_those_of_a_reloaded_rule() {
    let shell = Shell::new(ServerKind::New).await;
    let letters = "--set dead_letter.redact_headers=X-Tenant --set dead_letter.stream=ORDERS_DLQ \
        --set dead_letter.keep_headers=x-auth-token";
    let flags = format!("{TO_TABLE} {letters} --set sink.sqlite.payload_mode=json_only");
    init(&shell, &flags).await;
    succeeds(&shell, RUN).await;
    let service = Service::start(&shell, "");
    service.ready().await;
    set(
        &shell,
        "transform.rules",
        r#"[{ mask = ['headers["X-User"]'] }]"#,
    );
    service.reloads().await;
    publish_with_headers(&shell, "no JSON").await;
    eventually("the message has its letter", async || {
        let letters = shell.client.messages("ORDERS_DLQ").await;
        ensure(letters.len() == 1, letters.len().to_string())
    })
    .await;
    service.stop().await;
    let letter = shell.client.messages("ORDERS_DLQ").await[0].json();
    let expected = json!({
        "Authorization": REDACTED, "X-Auth-Token": "1", "X-Tenant": REDACTED, "X-User": REDACTED,
    });
    assert_eq!(letter["headers"], expected);
}

#[tokio::test]
async fn a_table_omits_credentials_that_nobody_names() {
    let shell = Shell::new(ServerKind::New).await;
    publish_with_headers(&shell, r#"{"id":1}"#).await;
    let run = format!("{RUN} --stream ORDERS");
    let keep = "--set sink.sqlite.keep_headers=x-auth-token";
    for (file, flags, expected) in [
        ("a.db", "", json!({ "X-Tenant": "1", "X-User": "1" })),
        (
            "b.db",
            keep,
            json!({ "X-Auth-Token": "1", "X-Tenant": "1", "X-User": "1" }),
        ),
    ] {
        succeeds(&shell, &format!("{run} --to sqlite:{file} {flags}")).await;
        let stored: Vec<String> = select(&shell, file, "SELECT headers FROM orders");
        assert_eq!(serde_json::from_str::<Value>(&stored[0]).unwrap(), expected);
        let propose = format!(
            "jetsink init --stream ORDERS --to sqlite:new-{file} {flags} --propose-columns -o -"
        );
        let proposal = succeeds(&shell, &propose).await.text();
        for name in ["Authorization", "X-Auth-Token", "X-Tenant"] {
            let is_stored = expected.get(name).is_some();
            assert_eq!(proposal.contains(name), is_stored, "{name}: {proposal}");
        }
    }
    let column = r#"--column 'login:text=headers["Authorization"]'"#;
    succeeds(&shell, &format!("{run} --to sqlite:c.db {column}")).await;
    assert_eq!(
        select::<String>(&shell, "c.db", "SELECT login FROM orders"),
        ["1"]
    );
}

#[tokio::test]
async fn an_iceberg_table_omits_credentials() {
    let shell = Shell::new(ServerKind::New).await;
    publish_with_headers(&shell, r#"{"id":1}"#).await;
    succeeds(&shell, &format!("{RUN} --stream ORDERS --to iceberg:lake")).await;
    let files = shell.path("lake/**/*.parquet");
    let query = format!("SELECT headers::text FROM '{}'", files.display());
    let stored = IcebergReader::DuckDb.query(&[query]).await[0].to_string();
    assert!(
        stored.contains("X-Tenant") && !stored.contains("Auth"),
        "{stored}"
    );
}

#[tokio::test]
async fn a_letter_shows_no_credential_of_its_message_or_of_the_webhook() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|request| {
        let echo = format!("no access for {:?}", request.headers["Authorization"]);
        (StatusCode::UNPROCESSABLE_ENTITY, echo).into_response()
    });
    publish_with_headers(&shell, r#"{"id":1}"#).await;
    let url = endpoint.url();
    let line = format!("{RUN} --stream ORDERS --to {url} -H 'Authorization: Bearer CANARY'");
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    let letters = shell.client.messages("ORDERS_DLQ").await;
    let letter: Value = serde_json::from_slice(&letters[0].payload).unwrap();
    let error = letter["error"].as_str().unwrap();
    assert!(
        error.contains("no access") && !error.contains("CANARY"),
        "{error}"
    );
    assert_eq!(letter["headers"]["X-Auth-Token"], REDACTED);
    assert_eq!(letter["headers"]["X-Tenant"], "1");
}

#[tokio::test]
async fn a_lost_header_keeps_its_letter_only_if_the_pipeline_needs_its_value() {
    let removes = r#"remove=["headers.User"]"#;
    for (rule, is_redriven) in [
        (removes.to_owned(), true),
        (format!(r#"{removes},set.user="headers.User""#), false),
        (format!(r#"{removes},when="payload.id == 2"}},{{"#), false),
    ] {
        let shell = Shell::new(ServerKind::New).await;
        let queue = json!({ "name": "JOBS", "subjects": ["jobs"], "retention": "workqueue" });
        shell.client.create_stream(&queue).await;
        let line = format!(
            r#"nats pub jobs --jetstream '{{"id":1}}' -H User:ada -H X-Auth-Token:1 &&
               jetsink init --stream JOBS --durable d --to sqlite:a.db --set 'transform.rules=[{{{rule}}}]' &&
               {RUN} --set size_policy.enabled=true --set size_policy.max_payload_bytes=1"#
        );
        assert_ended(&shell.run(&line).await, 0, "1 dead letter");
        let ran = shell
            .run("jetsink dlq redrive --through-pipeline --yes")
            .await;
        let stored: Vec<String> = select(&shell, "a.db", "SELECT headers FROM jobs");
        let expected = Vec::from_iter(is_redriven.then_some("{}"));
        assert_eq!(stored, expected, "{rule}: {ran:?}");
    }
}
