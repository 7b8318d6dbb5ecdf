//! The flags of an export in the commands that store, check and audit.

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{Endpoint, ServerKind, ensure, eventually};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{assert_no_consumer, guide_commands};

const HOOK: &str = "https://example.com/hook";

async fn publish_orders(shell: &Shell) {
    for order in [
        r#"{"id":1,"customer":"bo","total":500}"#,
        r#"{"id":2,"customer":"ada","total":19.99}"#,
        r#"{"id":3}"#,
    ] {
        shell.client.publish("orders.new", order).await;
    }
}

/// One field of each request.
fn received(endpoint: &Endpoint, field: &str) -> Vec<Value> {
    let requests = endpoint.accepted().into_iter();
    requests
        .map(|request| serde_json::from_slice::<Value>(&request.body).unwrap()[field].clone())
        .collect()
}

fn select(shell: &Shell, file: &str, query: &str) -> String {
    let database = rusqlite::Connection::open(shell.path(file)).unwrap();
    database.query_row(query, [], |row| row.get(0)).unwrap()
}

#[tokio::test]
async fn each_condition_reads_the_stream_with_a_durable_of_its_own() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    publish_orders(&shell).await;
    let commands = guide_commands("One customer, then another").replace(HOOK, &endpoint.url());
    assert_ended(
        &shell.run(&commands).await,
        0,
        "1 skipped message lacked a field",
    );
    assert_eq!(received(&endpoint, "id"), [2, 1]);
    let again = shell.run(&commands).await.assert_success();
    assert!(!again.err.contains("another filter"), "{}", again.err);
    assert_eq!(endpoint.accepted().len(), 2);
}

#[tokio::test]
async fn only_new_large_orders_reach_the_chat() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    shell
        .client
        .publish("orders.new", r#"{"id":0,"total":900}"#)
        .await;
    let command = guide_commands("New, large orders to a chat").replace(HOOK, &endpoint.url());
    let job = shell.start(&format!("exec {command}"));
    job.logs("is new").await;
    publish_orders(&shell).await;
    eventually("the chat gets the order", async || {
        ensure(!endpoint.accepted().is_empty(), "no request")
    })
    .await;
    job.signal(Signal::INT);
    job.ends().await.assert_success();
    assert_eq!(received(&endpoint, "text"), ["Order 1"]);

    let mistaken = shell.run("jetsink dlq ls --stream ORDERS").await;
    let advised = mistaken
        .err
        .lines()
        .find(|line| line.starts_with("  jetsink dlq"));
    let listed = shell.run(advised.expect(&mistaken.err)).await;
    assert_ended(&listed, 0, "no dead letter matches");
}

#[tokio::test]
async fn sensor_rows_name_their_device() {
    let shell = Shell::new(ServerKind::New).await;
    let sensors = json!({ "name": "SENSORS", "subjects": ["sensors.>"] });
    shell.client.create_stream(&sensors).await;
    shell
        .client
        .publish("sensors.kitchen", r#"{"celsius":21.5}"#)
        .await;
    shell
        .run(guide_commands("A typed table"))
        .await
        .assert_success();
    let query = "SELECT device || ' ' || celsius || ' ' || typeof(celsius) FROM sensors";
    assert_eq!(select(&shell, "readings.db", query), "kitchen 21.5 real");

    let both = "jetsink run --stream SENSORS --to sqlite:both.db --until-end \
                --column 'at:timestamp=timestamp_millis(1500)' --set";
    let one_option = format!("{both} sink.sqlite.columns.other.unit=ms");
    assert_ended(&shell.run(&one_option).await, 78, "set the whole entry");
    let all_columns = format!(r#"{both} 'sink.sqlite.columns={{device="tokens[1]"}}'"#);
    shell.run(&all_columns).await.assert_success();
    let row = select(&shell, "both.db", "SELECT device || ' ' || at FROM sensors");
    assert_eq!(row, "kitchen 1970-01-01T00:00:01.500000Z");
}

#[tokio::test]
async fn a_new_table_gets_proposed_types_and_all_commands_take_the_flags() {
    let shell = Shell::new(ServerKind::New).await;
    publish_orders(&shell).await;
    publish_orders(&shell).await;
    let flags = "--stream ORDERS --to sqlite:shop.db --column payload.id --column='cents=payload.total * 100' \
                 --key id --where 'payload.total > 100'";
    let untyped = shell.run(&format!("jetsink run {flags} --until-end")).await;
    assert_ended(&untyped, 78, "cents:integer=payload.total * 100");
    assert_no_consumer(&shell, "ORDERS").await;

    let corrected = untyped.err.lines().last().unwrap();
    let refused = shell.run(corrected).await;
    assert_ended(&refused, 78, "can skip the newest message of a key");
    let mut words = refused.err.split_whitespace();
    let token = words
        .find(|word| word.starts_with("consumer.accept="))
        .unwrap();
    let flags = format!("{flags} --set {token}");
    let typed = shell.run(&format!("{corrected} --set {token}")).await;
    assert_ended(&typed, 0, "2 stored");
    let query = "SELECT group_concat(typeof(id) || ' ' || cents) FROM orders";
    assert_eq!(select(&shell, "shop.db", query), "integer 50000");

    std::fs::write(shell.path("order"), r#"{"id":4,"total":1}"#).unwrap();
    for (command, expected) in [
        ("run --until-end", "had no message left"),
        ("audit", "Nothing is missing"),
        ("check", "configuration is valid"),
        ("check --connect", "0 refusals"),
        (
            "explain --subject orders.new --payload order",
            "payload.total > 100  →  false",
        ),
        ("columns", "From 2 messages"),
        ("init", &durable(&typed)),
    ] {
        let output = shell
            .run(&format!("jetsink {command} {flags} 2>&1"))
            .await
            .text();
        assert!(output.contains(expected), "{command}: {output}");
    }
    publish_orders(&shell).await;
    let of_file = shell.run("jetsink run --dlq-init --until-end").await;
    assert_ended(&of_file, 0, "1 stored, 2 skipped");
}

#[tokio::test]
async fn a_condition_consumes_neither_a_work_queue_nor_the_durable_of_a_file() {
    let shell = Shell::new(ServerKind::New).await;
    let queue = json!({ "name": "JOBS", "subjects": ["jobs"], "retention": "workqueue" });
    shell.client.create_stream(&queue).await;
    shell.publish("jobs", 2).await;
    let run = "jetsink run --until-end --where 'stream_sequence == 1'";
    let on_queue = format!("{run} --stream JOBS --to - --durable one");
    assert_ended(&shell.run(&on_queue).await, 78, "allow_skip_loss");
    assert_eq!(shell.client.messages("JOBS").await.len(), 2);
    let allowed = format!("{on_queue} --set transform.allow_skip_loss=true");
    assert_ended(&shell.run(&allowed).await, 0, "1 stored, 1 skipped");

    shell.publish("orders.new", 2).await;
    shell
        .run("jetsink init --stream ORDERS --to - && jetsink dlq init")
        .await
        .assert_success();
    assert_ended(&shell.run(run).await, 2, "--durable");
    let by_setting = run.replace("--where ", "--set transform.where=");
    assert_ended(&shell.run(&by_setting).await, 2, "--durable");
    assert_ended(
        &shell.run(&format!("{run} --durable first")).await,
        0,
        "1 stored",
    );
    assert_ended(&shell.run("jetsink run --until-end").await, 0, "2 stored");
}

#[tokio::test]
async fn other_keep_rules_on_a_used_derived_durable_are_refused_where_the_server_has_metadata() {
    for (kind, code) in [(ServerKind::New, 78), (ServerKind::Old, 0)] {
        let shell = Shell::new(kind).await;
        let run = async |rule: &str, flags: &str| {
            let line = format!(
                "jetsink run --stream ORDERS --to - --until-end --set 'transform.rules=[{{{rule}}}]' \
                 --set dead_letter.include_payload=false {flags}"
            );
            shell.run(&line).await
        };
        // Nothing is at stake before the first delivery.
        let mistyped = run(r#"keep="payload.x""#, "").await.assert_success();
        let named = format!("--durable {}", durable(&mistyped));
        for rule in [
            r#"keep="payload.a""#,
            r#"keep="payload.a",mask=["payload.b"]"#,
        ] {
            let order = r#"{"a":true,"b":true}"#;
            shell.client.publish("orders.new", order).await;
            assert_ended(&run(rule, "").await, 0, "1 stored");
        }

        shell.client.publish("orders.new", r#"{"b":true}"#).await;
        let other = r#"keep="payload.b",mask=["payload.b"]"#;
        if code == 0 {
            assert_ended(&run(other, "").await, 0, "1 stored");
        } else {
            let check = format!(
                "jetsink check --connect --stream ORDERS --to - --set 'transform.rules=[{{{other}}}]' \
                 --set dead_letter.include_payload=false"
            );
            let checked = shell.run(&check).await;
            assert_eq!(checked.code, Some(code));
            assert!(
                checked.combined().contains(&named),
                "{}",
                checked.combined()
            );
            assert_ended(&run(other, "").await, code, &named);
            assert_ended(&run(other, &named).await, 0, "1 stored");
            assert_ended(&run(other, "").await, 0, "0 stored");
            assert_ended(&run(r#"keep="payload.a""#, "").await, code, &named);
        }
    }
}
