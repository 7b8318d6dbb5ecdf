//! A restore through a pipeline says what it has left undone, and its command continues.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::{Shell, assert_ended, printed_command};
use jetsink_harness::{Endpoint, ServerKind, ensure, eventually_promptly};
use rustix::process::Signal;
use serde_json::json;

use super::{record, write_archive, write_config};

const RESTORE: &str = "jetsink restore --from archive --through-pipeline --yes";

async fn shell_with_archive(endpoint: &Endpoint) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let records = (1..=60).map(|number| record(number, 1, &json!([number])));
    write_archive(&shell, "a.ndjson", records);
    let sink = format!(
        "sink = {{ type = 'http', http.url = '{}' }}",
        endpoint.url()
    );
    write_config(&shell, "hook", &sink);
    shell
}

fn accepted(endpoint: &Endpoint) -> Vec<u64> {
    let number = |body: &[u8]| serde_json::from_slice::<[u64; 1]>(body).unwrap()[0];
    let requests = endpoint.accepted();
    requests
        .iter()
        .map(|request| number(&request.body))
        .collect()
}

#[tokio::test]
async fn after_a_signal_each_message_arrives_once() {
    let endpoint = Endpoint::start();
    let shell = shell_with_archive(&endpoint).await;
    endpoint.slow_down(Duration::from_secs(1));
    let restore = shell.start(&format!("exec {RESTORE} --allow-repeats -c hook.toml"));
    eventually_promptly("the restore has begun", async || {
        ensure(!endpoint.accepted().is_empty(), restore.log())
    })
    .await;
    restore.signal(Signal::TERM);
    let stopped = restore.ends().await;
    assert_eq!(stopped.code, None, "the signal ends it: {stopped:?}");
    endpoint.slow_down(Duration::ZERO);
    shell.run(printed_command(&stopped)).await.assert_success();
    assert_eq!(accepted(&endpoint), Vec::from_iter(1..=60));
}

#[tokio::test]
async fn after_a_failure_the_command_keeps_the_end_of_the_range_and_fixes_the_time() {
    let endpoint = Endpoint::start();
    let shell = shell_with_archive(&endpoint).await;
    endpoint.answer(|request| match &request.body[..] {
        b"[25]" => StatusCode::UNAUTHORIZED.into_response(),
        _ => StatusCode::OK.into_response(),
    });
    let failed = shell
        .run(&format!(
            "{RESTORE} --sequence 5..50 --until 1s -c hook.toml"
        ))
        .await;
    assert_ended(&failed, 69, "--sequence 25..50");
    assert!(!failed.err.contains("--until 1s"), "{}", failed.err);
    endpoint.answer(|_| StatusCode::OK.into_response());
    shell.run(printed_command(&failed)).await.assert_success();
    assert_eq!(accepted(&endpoint), Vec::from_iter(5..=50));
}

#[tokio::test]
async fn a_destination_that_can_be_read_gets_the_same_command_and_other_streams_are_counted() {
    let shell = shell_with_archive(&Endpoint::start()).await;
    let others = (1..=4).map(|number| {
        let mut other = record(number, 1, &json!([number]));
        other["stream"] = "RETURNS".into();
        other
    });
    write_archive(&shell, "b.ndjson", others);
    let sink = "delivery.batch_size = 1\nsink = { type = 'sqlite', sqlite = { path = 'db', table = 't' } }";
    write_config(&shell, "table", sink);
    let restore = shell.start(&format!("exec {RESTORE} -c table.toml --rate 10"));
    eventually_promptly("the restore has begun", async || {
        ensure(shell.path("db").exists(), restore.log())
    })
    .await;
    restore.signal(Signal::INT);
    let stopped = restore.ends().await;
    let command = printed_command(&stopped);
    assert!(!command.contains("--sequence"), "{command}");

    let ran = shell.run(&command.replace("--rate 10", "")).await;
    assert_ended(&ran, 0, "leaves out 4 records of other streams: RETURNS");
    let database = rusqlite::Connection::open(shell.path("db")).unwrap();
    let rows = database.query_row("SELECT count(*) FROM t", [], |row| row.get::<_, i64>(0));
    assert_eq!(rows.unwrap(), 60);
}
