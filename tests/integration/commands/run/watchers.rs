//! `jetsink init --watch '*'`: dead letters for all durables of a team.

use futures_util::StreamExt as _;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{DEADLINE, Daemon, ServerKind, ensure, eventually, on_both};
use serde_json::{Value, json};
use tokio::time::timeout;

const SET_UP: &str = "jetsink init --watch '*' && jetsink dlq init -c watchers";

pub(super) async fn create_durable(shell: &Shell, stream: &str, name: &str, max_deliver: i64) {
    let config = json!({ "durable_name": name, "ack_policy": "explicit", "max_deliver": max_deliver, "ack_wait": 600_000_000_000_u64 });
    shell.client.create_consumer(stream, &config).await;
}

pub(super) async fn terminate(shell: &Shell, durable: &str, count: usize) {
    let client = shell.client.core();
    for _ in 0..count {
        let pull = format!("$JS.API.CONSUMER.MSG.NEXT.ORDERS.{durable}");
        let inbox = client.new_inbox();
        let mut deliveries = client.subscribe(inbox.clone()).await.unwrap();
        client
            .publish_with_reply(pull, inbox, "1".into())
            .await
            .unwrap();
        let message = timeout(DEADLINE, deliveries.next()).await.unwrap().unwrap();
        client
            .request(message.reply.unwrap(), "+TERM".into())
            .await
            .unwrap();
    }
}

pub(super) async fn has_metric(daemon: &Daemon, name: &str, labels: &[&str], expected: f64) {
    eventually(name, async || {
        let value = daemon.metrics().await?.sum(name, labels);
        ensure(value == expected, format!("{value}\n{}", daemon.log()))
    })
    .await;
}

async fn has_depths(daemon: &Daemon, billing: f64, mail: f64) {
    has_metric(daemon, "jetsink_dead_letter_depth", &["billing"], billing).await;
    has_metric(daemon, "jetsink_dead_letter_depth", &["mail"], mail).await;
}

#[tokio::test]
async fn all_watchers_share_two_streams_and_a_second_run_adds_new_durables() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        shell
            .client
            .create_stream(&json!({ "name": "KV_a", "subjects": ["$KV.a.>"] }))
            .await;
        create_durable(&shell, "KV_a", "reader", 3).await;
        create_durable(&shell, "ORDERS", "billing", -1).await;
        let ran = shell.run(SET_UP).await;
        assert_ended(&ran, 0, "Left out KV_a > reader");
        assert_ended(&ran, 0, "nats consumer edit ORDERS billing --max-deliver 5");

        create_durable(&shell, "ORDERS", "mail", 3).await;
        shell
            .run("echo '# edited' >> watchers/ORDERS.billing.toml")
            .await
            .assert_success();
        assert_ended(&shell.run(SET_UP).await, 0, "Wrote 1 watcher");
        shell
            .run("grep edited watchers/ORDERS.billing.toml")
            .await
            .assert_success();
        assert_eq!(
            shell.client.api("STREAM.NAMES", &Value::Null).await["total"],
            4
        );
        let permissions = shell.run("jetsink permissions -c watchers").await.text();
        assert!(permissions.contains("ORDERS.mail") && permissions.contains("ORDERS.billing"));

        let mut daemon = Daemon::start_folder(&shell.path("watchers"), &[]);
        daemon.ready().await;
        shell.publish("orders.new", 12).await;
        terminate(&shell, "billing", 12).await;
        terminate(&shell, "mail", 2).await;
        has_depths(&daemon, 12.0, 2.0).await;
        for warning in ["application_fails", "no_max_deliver"] {
            has_metric(&daemon, "jetsink_warning", &[warning], 1.0).await;
        }
        let (_, table) = daemon.status(&[]).await;
        assert!(
            table.contains("FAILING") && !table.contains("STORED"),
            "{table}"
        );
        let redrive = "jetsink dlq redrive -c watchers --yes";
        // Only two messages have failed in both applications.
        assert_ended(&shell.run(redrive).await, 1, "--to SUBJECT");
        has_depths(&daemon, 10.0, 0.0).await;
        let ran = shell.run(&format!("{redrive} --allow-repeats")).await;
        assert_ended(&ran, 0, "10 messages a second time");
        has_depths(&daemon, 0.0, 0.0).await;
    })
    .await;
}

#[tokio::test]
async fn an_original_and_its_failed_copy_get_one_new_copy_and_a_shared_subject_has_two_depths() {
    let shell = Shell::new(ServerKind::New).await;
    for name in ["billing", "mail"] {
        create_durable(&shell, "ORDERS", name, 3).await;
        shell
            .run(&format!(
                "mkdir -p w && jetsink init --stream ORDERS --watch {name} -o w/{name}.toml"
            ))
            .await
            .assert_success();
    }
    shell.run("jetsink dlq init -c w").await.assert_success();
    let daemon = Daemon::start_folder(&shell.path("w"), &[]);
    shell.publish("orders.new", 1).await;
    terminate(&shell, "billing", 1).await;
    terminate(&shell, "mail", 1).await;
    has_depths(&daemon, 1.0, 1.0).await;
    shell
        .run("jetsink dlq redrive -c w --durable mail --to orders.first --allow-repeats --yes")
        .await
        .assert_success();
    terminate(&shell, "billing", 1).await;
    has_depths(&daemon, 2.0, 0.0).await;
    shell
        .run("jetsink dlq redrive -c w --to orders.second --allow-repeats --yes")
        .await
        .assert_success();
    assert_eq!(shell.client.messages("ORDERS").await.len(), 3);
    has_depths(&daemon, 0.0, 0.0).await;
}

#[tokio::test]
async fn advisories_that_are_evicted_unread_are_reported() {
    let shell = Shell::new(ServerKind::New).await;
    create_durable(&shell, "ORDERS", "billing", 3).await;
    shell.run(SET_UP).await.assert_success();
    let mut config = shell.client.stream_info("advisories-watchers").await["config"].take();
    config["max_msgs"] = 5.into();
    shell.client.update_stream(&config).await;
    shell.publish("orders.new", 8).await;
    terminate(&shell, "billing", 8).await;
    shell.client.has_stored("advisories-watchers", 8).await;
    let daemon = Daemon::start_folder(&shell.path("watchers"), &[]);
    has_metric(&daemon, "jetsink_warning", &["advisories_evicted"], 1.0).await;
    has_depths(&daemon, 5.0, 0.0).await;
}

#[tokio::test]
async fn a_deleted_durable_is_a_warning_and_hides_no_failure() {
    let shell = Shell::new(ServerKind::New).await;
    for name in ["billing", "mail"] {
        create_durable(&shell, "ORDERS", name, 3).await;
    }
    shell.run(SET_UP).await.assert_success();
    shell.publish("orders.new", 3).await;
    terminate(&shell, "billing", 3).await;
    terminate(&shell, "mail", 1).await;
    shell.client.has_stored("advisories-watchers", 4).await;
    shell
        .client
        .api("CONSUMER.DELETE.ORDERS.billing", &Value::Null)
        .await;
    let mut daemon = Daemon::start_folder(&shell.path("watchers"), &[]);
    has_depths(&daemon, 3.0, 1.0).await;
    shell
        .client
        .drained("advisories-watchers", "jetsink-ORDERS-billing")
        .await;

    shell
        .client
        .api("CONSUMER.DELETE.ORDERS.mail", &Value::Null)
        .await;
    create_durable(&shell, "ORDERS", "billing", 3).await;
    has_metric(&daemon, "jetsink_warning", &["durable_absent", "mail"], 1.0).await;
    has_metric(
        &daemon,
        "jetsink_warning",
        &["durable_absent", "billing"],
        0.0,
    )
    .await;
    has_depths(&daemon, 3.0, 1.0).await;
    daemon.ready().await;
}

#[tokio::test]
async fn a_new_durable_is_named_and_its_late_watcher_gets_the_earlier_failures() {
    let shell = Shell::new(ServerKind::New).await;
    create_durable(&shell, "ORDERS", "billing", 3).await;
    assert!(
        shell
            .run(SET_UP)
            .await
            .text()
            .contains("all consumers of ORDERS")
    );
    create_durable(&shell, "ORDERS", "mail", 3).await;
    shell.publish("orders.new", 2).await;
    terminate(&shell, "mail", 2).await;
    let check = async || {
        shell
            .run("jetsink check --connect -c watchers")
            .await
            .text()
    };
    assert!(
        check()
            .await
            .contains("no watcher in this configuration: mail;")
    );

    shell.run(SET_UP).await.assert_success();
    assert!(!check().await.contains("durable_unwatched"));
    let daemon = Daemon::start_folder(&shell.path("watchers"), &[]);
    has_depths(&daemon, 0.0, 2.0).await;
}

#[tokio::test]
async fn pipelines_beside_a_watcher_keep_their_advisory_streams_or_share_one() {
    for (flag, streams) in [
        ("", ["advisories-ORDERS-a", "advisories-ORDERS-b"]),
        ("--share-advisories", ["advisories-pipelines"; 2]),
    ] {
        let shell = Shell::new(ServerKind::New).await;
        create_durable(&shell, "ORDERS", "billing", 3).await;
        shell.run("jetsink init --watch '*'").await.assert_success();
        for name in ["a", "b"] {
            let init = format!(
                "jetsink init --stream ORDERS --durable {name} --to {name} -o watchers/{name}.toml"
            );
            shell.run(&init).await.assert_success();
        }
        shell
            .run(&format!("jetsink dlq init -c watchers {flag}"))
            .await
            .assert_success();
        for (stream, durable) in streams
            .into_iter()
            .zip(["jetsink-ORDERS-a", "jetsink-ORDERS-b"])
        {
            assert_eq!(
                shell.client.consumer_info(stream, durable).await["name"],
                durable
            );
        }
    }
}

#[tokio::test]
async fn a_directory_names_a_durable_that_has_had_a_single_watcher() {
    let shell = Shell::new(ServerKind::New).await;
    for name in ["billing", "mail"] {
        create_durable(&shell, "ORDERS", name, 3).await;
    }
    let single = "jetsink init --stream ORDERS --watch billing && jetsink dlq init";
    shell.run(single).await.assert_success();
    let first = shell.run("jetsink init --watch '*'").await;
    assert_ended(&first, 0, "ORDERS > billing has had a watcher");
    assert!(!first.err.contains("mail has had"), "{}", first.err);
    let second = shell.run(SET_UP).await.assert_success();
    assert!(!second.err.contains("has had"), "{}", second.err);
}
