//! What the flags stand for: the server, the durable, dead letters, and the file of `init`.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{
    CommandOutput, Endpoint, ServerKind, ensure, eventually_promptly, sequences,
};
use rustix::process::Signal;
use serde_json::json;

#[tokio::test]
async fn two_lines_run_side_by_side_in_the_selected_context_and_survive_sighup() {
    let shell = Shell::new(ServerKind::New).await;
    std::fs::create_dir_all(shell.path("nats/context")).unwrap();
    let context = json!({ "url": shell.server.url() }).to_string();
    std::fs::write(shell.path("nats/context/shop.json"), context).unwrap();
    std::fs::write(shell.path("nats/context.txt"), "shop\n").unwrap();
    let line = "NATS_URL= exec jetsink run --stream ORDERS --to";
    let all = shell.start(&format!("{line} all"));
    let some = shell.start(&format!("{line} some --subject 'orders.eu.>'"));
    for job in [&all, &some] {
        job.logs("(context shop)").await;
        job.logs("pulls messages").await;
        job.signal(Signal::HUP);
        job.logs("SIGHUP").await;
    }
    shell.publish("orders.us.new", 1).await;
    shell.publish("orders.eu.new", 1).await;
    eventually_promptly("both have stored", async || {
        let stored = ["all", "some"].map(|name| sequences(&shell.path(name)));
        let is_done = stored == [vec![1, 2], vec![2]];
        ensure(is_done, format!("{stored:?}"))
    })
    .await;
    all.signal(Signal::TERM);
    some.signal(Signal::TERM);
    let all = all.ends().await.assert_success();
    assert!(!all.err.contains("ERROR"), "{}", all.err);
    some.ends().await.assert_success();

    let other_spelling = "cd some && jetsink run --stream ORDERS --to ../all/ --until-end";
    assert_eq!(durable(&shell.run(other_spelling).await), durable(&all));
}

/// The only command that a run has suggested.
fn printed_command(ran: &CommandOutput) -> &str {
    let lines = ran.err.lines();
    let commands: Vec<_> = lines.filter(|line| line.starts_with("  jetsink")).collect();
    assert_eq!(commands.len(), 1, "{}", ran.err);
    commands[0]
}

#[tokio::test]
async fn the_printed_commands_prepare_and_list_dead_letters() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let line = "JETSINK_SIZE_POLICY__MAX_PAYLOAD_BYTES=4B JETSINK_CONSUMER__ACK_WAIT=2s \
                jetsink run --stream ORDERS --to archive --until-end";
    let first = shell.run(&format!("{line} --dlq-init=false")).await;
    assert_ended(&first, 1, "there is no dead-letter stream");
    assert!(!first.err.contains("dead_letter: not"), "{}", first.err);
    assert_ended(&first, 1, "again with --dlq-init");
    let second = shell.run(&format!("{line} --dlq-init")).await;
    assert_ended(&second, 0, "0 stored, 0 skipped, 1 dead letter");
    let list = printed_command(&second);
    let listed = shell
        .run(&format!("NATS_URL= {list}"))
        .await
        .assert_success()
        .text();
    assert!(listed.contains("payload_too_large"), "{listed}");
}

#[tokio::test]
async fn a_mistake_names_its_flag_and_no_secret_and_creates_nothing() {
    let shell = Shell::new(ServerKind::New).await;
    let queue = json!({ "name": "JOBS", "subjects": ["jobs"], "retention": "workqueue" });
    shell.client.create_stream(&queue).await;
    shell.publish("jobs", 3).await;
    for (flags, code, text) in [
        ("--stream JOBS --to -", 78, "--durable"),
        ("--stream NONE --to -", 69, "does not exist"),
        ("--stream ORDERS", 2, "--to"),
        ("--subject a", 2, "--stream and --to"),
        ("--stream ORDERS postgres://u:hunter2@h/d", 2, "--to"),
        ("--stream ORDERS --to oracle://u:hunter2@h/d", 78, "sqlite:"),
        ("--stream ORDERS --to 'host=h password=hunter2'", 78, "--to"),
        ("--stream ORDERS --to s3://u:hunter2@b", 78, "--to"),
        ("--stream ORDERS --to sqlite::memory:", 78, "in memory"),
        ("--stream ORDERS --to out --table t", 78, "no tables"),
        ("--stream ORDERS --to - --subject a..b", 78, "--subject"),
        ("--stream A --to - --server u:hunter2@h:x", 78, "--server"),
    ] {
        for command in ["run", "init"] {
            if (command, code) == ("init", 69) {
                continue;
            }
            let ran = shell.run(&format!("jetsink {command} {flags}")).await;
            assert_ended(&ran, code, text);
            assert!(!ran.err.contains("hunter2"), "{}", ran.err);
        }
    }
    assert_ended(
        &shell.run("jetsink run -c . --until-sequence 1").await,
        2,
        "directory",
    );
    assert_eq!(shell.run("ls").await.text(), "");
    let jobs = shell.client.stream_info("JOBS").await;
    assert_eq!(jobs["state"]["consumer_count"], 0);
    let named = "jetsink run --stream JOBS --to - --durable worker --until-end";
    assert_eq!(shell.run(named).await.assert_success().lines().len(), 3);
}

#[tokio::test]
async fn a_start_is_repeatable_and_never_ignored_and_a_closed_pipe_ends_the_run() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 5).await;
    let line = "jetsink run --stream ORDERS --to - --until-end";
    let since = format!("{line} --since 1h");
    assert_eq!(shell.run(&since).await.assert_success().lines().len(), 5);
    assert_ended(&shell.run(&since).await, 0, "complete: 0 stored");
    let earlier = format!("{line} --since 2h");
    assert_ended(&shell.run(&earlier).await, 78, "another start");
    let from = format!("{line} --from-sequence 4 --durable late");
    assert_eq!(shell.run(&from).await.assert_success().lines().len(), 2);

    let piped = "set -o pipefail; jetsink run --stream ORDERS --to - --durable peek | head -1";
    assert_eq!(shell.run(piped).await.assert_success().lines().len(), 1);
}

#[tokio::test]
async fn a_backfill_stores_nothing_from_before_its_absolute_start() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.old", 1).await;
    let mut marks = vec![SystemClock.now().rfc3339()];
    for _period in 0..3 {
        shell.publish("orders.new", 2).await;
        marks.push(SystemClock.now().rfc3339());
    }
    let line = "jetsink run --stream ORDERS --to -";
    let period = |number: usize| {
        let since = &marks[number - 1];
        format!("{line} --since {since} --until {}", marks[number])
    };
    assert_eq!(
        shell.run(&period(1)).await.assert_success().lines().len(),
        2
    );

    let skipping = shell.run(&period(3)).await;
    assert_ended(&skipping, 78, "beginning at stream sequence 4");
    assert_ended(&skipping, 78, "jetsink export");
    assert_eq!(skipping.text(), "");
    assert_eq!(
        shell.run(&period(2)).await.assert_success().lines().len(),
        2
    );
    let again = shell.run(&period(2)).await;
    assert_ended(&again, 0, "add --load-again");

    let age = format!("{line} --since 0s --until-end");
    assert_eq!(shell.run(&age).await.assert_success().lines().len(), 2);
}

#[tokio::test]
async fn a_dead_letter_stream_that_is_created_later_is_used_without_a_restart() {
    let shell = Shell::new(ServerKind::New).await;
    let endpoint = Endpoint::start();
    endpoint.answer(|_| StatusCode::BAD_REQUEST.into_response());
    shell.publish("orders.new", 3).await;
    let job = shell.start(&format!(
        "exec jetsink run --stream ORDERS --durable w --dlq-init=false --to {}",
        endpoint.url()
    ));
    job.logs("dead_letter_publish_failed").await;
    let init = "jetsink dlq init --stream ORDERS_DLQ --subject dlq.orders";
    shell.run(init).await.assert_success();
    shell.client.drained("ORDERS", "w").await;
    assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 3);
}
