//! Ordinary changes, which go on without an entry and without a warning.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{ACK_WAIT_NANOS, Daemon, Endpoint, RigPlan, ServerKind, on_both};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::support::{
    EMAIL, FILE, MASK, MASKED, RUN, TO_TABLE, assert_quiet, concurrently, durable_in, edit, emails,
    goes_on, init, order, pipeline, received, record, records, select, set, shell_with_orders,
    stored, succeeds, unset,
};

#[tokio::test]
async fn a_moved_file_and_an_added_column_go_on_with_each_server() {
    on_both(async |kind| {
        let shell = shell_with_orders(kind).await;
        let columns = "--column id:integer=payload.id --column payload:json=payload \
            --set sink.sqlite.add_columns=true";
        init(
            &shell,
            &format!("--stream ORDERS --to sqlite:a.db {columns}"),
        )
        .await;
        let durable = durable_in(&shell, FILE);
        assert_quiet(&shell.run(RUN).await);
        let card = "{ from = 'payload.card', type = 'text' }";
        set(&shell, "sink.sqlite.columns.card", card);
        fs::rename(shell.path(FILE), shell.path("moved.toml")).unwrap();
        assert_quiet(&goes_on(&shell, &format!("{RUN} -c moved.toml")).await);
        assert_eq!(stored(&shell, "a.db"), [1, 2]);
        let record = record(&shell, &durable).await;
        let is_current = record.contains("moved.toml") && record.contains("card");
        assert_eq!(is_current, kind == ServerKind::New, "{record}");
    })
    .await;
}

#[tokio::test]
async fn a_file_that_drops_a_column_goes_on() {
    let columns = "--column id:integer=payload.id --column card:text=payload.card";
    let shell = pipeline(&format!("{TO_TABLE} {columns}")).await;
    unset(&shell, "sink.sqlite.columns.card");
    goes_on(&shell, RUN).await;
    let sql = "SELECT card IS NULL FROM orders ORDER BY id";
    assert_eq!(select::<bool>(&shell, "a.db", sql), [false, true]);
}

#[tokio::test]
async fn a_dropped_cast_goes_on() {
    let cast = r#"--set 'transform.rules=[{set.card="int(payload.card)"}]'"#;
    let shell = pipeline(&format!("{TO_TABLE} {cast}")).await;
    unset(&shell, "transform");
    assert_quiet(&goes_on(&shell, RUN).await);
    let sql = "SELECT json_type(payload, '$.card') FROM orders ORDER BY stream_sequence";
    assert_eq!(select::<String>(&shell, "a.db", sql), ["integer", "text"]);
}

#[tokio::test]
async fn a_dropped_change_of_unit_goes_on() {
    let cents = r#"--set 'transform.rules=[{set.id="payload.id * 100"}]'"#;
    let shell = pipeline(&format!("{TO_TABLE} {cents}")).await;
    unset(&shell, "transform");
    assert_quiet(&goes_on(&shell, RUN).await);
    let sql = "SELECT payload ->> 'id' FROM orders ORDER BY stream_sequence";
    assert_eq!(select::<i64>(&shell, "a.db", sql), [100, 2]);
}

#[tokio::test]
async fn server_2_9_keeps_no_record_so_each_start_goes_on() {
    let shell = shell_with_orders(ServerKind::Old).await;
    let run = format!("{RUN} {TO_TABLE}");
    succeeds(&shell, &run).await;
    goes_on(&shell, &format!("{run} {MASK}")).await;
    assert_quiet(&goes_on(&shell, &run).await);
    assert_eq!(emails(&shell, "a.db"), [EMAIL, MASKED, EMAIL]);
}

#[tokio::test]
async fn a_first_run_after_dlq_init_and_a_recreated_stream_repeat_nothing() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let init = format!(
        "jetsink init --stream ORDERS --to {} && jetsink dlq init",
        endpoint.url()
    );
    succeeds(&shell, &init).await;
    assert_quiet(&shell.run(RUN).await);
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    shell.client.create_stream(&stream).await;
    order(&shell, "orders.eu").await;
    assert_quiet(&shell.run(RUN).await);
    assert_eq!(endpoint.accepted().len(), 2);
}

#[tokio::test]
async fn daemons_with_their_own_directories_and_partitions_are_quiet() {
    for partitions in ["", "--set consumer.partitions.count=2"] {
        let shell = Shell::new(ServerKind::New).await;
        let transform =
            json!({ "src": "orders.*", "dest": "{{partition(2,1)}}.orders.{{wildcard(1)}}" });
        let stream =
            json!({ "name": "ORDERS", "subjects": ["orders.*"], "subject_transform": transform });
        shell.client.update_stream(&stream).await;
        let directory = if partitions.is_empty() {
            "{instance}"
        } else {
            "{partition}"
        };
        let init = format!(
            "jetsink init --stream ORDERS --to 'out/{directory}' --durable file-00000000000a {partitions} \
             --set consumer.partitions.daemons=1 && jetsink dlq init"
        );
        let init = if partitions.is_empty() {
            init.replace("--set consumer.partitions.daemons=1", "")
        } else {
            init
        };
        shell.run(&init).await.assert_success();
        let durable = if partitions.is_empty() {
            "file-00000000000a"
        } else {
            "file-00000000000a-1"
        };
        let mut seen = Vec::new();
        for instance in ["a-0", "b-0"] {
            let job = shell.start(&format!("JETSINK_INSTANCE={instance} exec jetsink run"));
            job.logs("has bound").await;
            records(&shell, durable, "jetsink.toml").await;
            job.signal(Signal::TERM);
            assert_quiet(&job.ends().await);
            seen.push(record(&shell, durable).await);
        }
        assert_eq!(seen[0], seen[1]);
    }
}

#[tokio::test]
async fn an_old_server_that_restarts_still_has_the_same_durable() {
    let mut rig = RigPlan::default().on(ServerKind::Old).start().await;
    let mut settings = rig.settings();
    let mut daemon = Daemon::start(settings.set("consumer.on_gone", "exit"), &[]);
    daemon.ready().await;
    rig.server.stop().await;
    daemon.not_ready_because("disconnected").await;
    rig.server.restart().await;
    daemon.ready().await;
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence]).await;
    let log = daemon.log_after_stop().await;
    assert!(!log.contains("is gone"), "{log}");
}

#[tokio::test]
async fn releases_with_linked_data_and_a_check_in_another_checkout_go_on() {
    concurrently(["data/orders", "sqlite:data/a.db"].map(async |to| {
        let shell = shell_with_orders(ServerKind::New).await;
        fs::create_dir(shell.path("data")).unwrap();
        init(&shell, &format!("--stream ORDERS --to {to}")).await;
        let directory = fs::canonicalize(shell.path("")).unwrap();
        edit(
            &shell,
            FILE,
            &format!("{}/data", directory.display()),
            "data",
        );
        let release = |name| {
            format!("mkdir {name} && cp {FILE} {name} && cd {name} && ln -s ../data data && {RUN}")
        };
        succeeds(&shell, &release("first")).await;
        let checked = shell
            .run(&format!(
                "mkdir ci && cp {FILE} ci && cd ci && jetsink check --connect"
            ))
            .await;
        assert!(
            matches!(checked.code, Some(0 | 2)),
            "{}",
            checked.combined()
        );
        // An `apply` from there does not make the checkout the pipeline's destination.
        succeeds(&shell, "cd ci && jetsink consumer apply --yes").await;
        assert_quiet(&goes_on(&shell, &release("second")).await);
        succeeds(&shell, "cd second && jetsink audit --strict").await;
    }))
    .await;
}

#[tokio::test]
async fn a_replaced_consumer_that_starts_with_new_messages_goes_on() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    init(
        &shell,
        &format!("--stream ORDERS --durable d --to {}", endpoint.url()),
    )
    .await;
    set(&shell, "consumer.mode", "'bind'");
    let config = json!({ "durable_name": "d", "ack_policy": "explicit", "deliver_policy": "new",
                         "ack_wait": ACK_WAIT_NANOS });
    for _ in 0..2 {
        shell.client.create_consumer("ORDERS", &config).await;
        goes_on(&shell, RUN).await;
        shell
            .client
            .api("CONSUMER.DELETE.ORDERS.d", &Value::Null)
            .await;
    }
    assert_eq!(received(&endpoint, "/"), [1, 2]);
}
