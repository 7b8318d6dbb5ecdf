//! Set-ups that get no warning about a change.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{assert_quiet, edit, metadata, order, record, records, shell_with_orders};
use crate::support::shell::Shell;
use crate::support::{Daemon, Endpoint, RigPlan, ServerKind, on_both};

const RUN: &str = "jetsink run --until-end";
const INIT: &str = "jetsink init --stream ORDERS --to sqlite:a.db --column id:integer=payload.id \
    --column payload:json=payload --set sink.sqlite.add_columns=true --durable d && jetsink dlq init";

/// Creates the durable as another program, or an earlier release, would.
async fn create_durable(shell: &Shell, description: &str) {
    let config = json!({ "durable_name": "d", "ack_policy": "explicit", "description": description,
                         "max_ack_pending": 20000 });
    shell.client.create_consumer("ORDERS", &config).await;
}

#[tokio::test]
async fn a_durable_of_an_earlier_release_gets_a_record_and_that_of_another_program_none() {
    for (description, is_recorded) in [
        ("Read by a pipeline of jetsink", true),
        ("Terraform", false),
    ] {
        let shell = shell_with_orders(ServerKind::New).await;
        create_durable(&shell, description).await;
        shell.run(INIT).await.assert_success();
        let before = shell.client.consumer_info("ORDERS", "d").await["config"].clone();
        assert_quiet(&shell.run(RUN).await);
        assert_quiet(&shell.run("jetsink consumer apply").await);
        let mut after = shell.client.consumer_info("ORDERS", "d").await["config"].clone();
        let removed = after["metadata"]
            .as_object_mut()
            .unwrap()
            .remove("jetsink.pipeline");
        assert_eq!((after, removed.is_some()), (before, is_recorded));
    }
}

#[tokio::test]
async fn a_moved_file_and_an_added_column_are_quiet_on_each_server() {
    on_both(async |kind| {
        let shell = shell_with_orders(kind).await;
        shell.run(INIT).await.assert_success();
        assert_quiet(&shell.run(RUN).await);
        edit(
            &shell,
            "jetsink.toml",
            "columns.id",
            "columns.card = { from = 'payload.card', type = 'text' }\ncolumns.id",
        );
        fs::rename(shell.path("jetsink.toml"), shell.path("moved.toml")).unwrap();
        order(&shell, "orders.eu").await;
        assert_quiet(&shell.run(&format!("{RUN} -c moved.toml")).await);
        let record = record(&shell, "d").await;
        let is_current = record.contains("moved.toml") && record.contains("card");
        assert_eq!(is_current, kind == ServerKind::New, "{record}");
    })
    .await;
}

#[tokio::test]
async fn a_denied_update_costs_one_line_in_the_log_of_the_server() {
    let mut shell = shell_with_orders(ServerKind::New).await;
    create_durable(&shell, "Read by a pipeline of jetsink").await;
    shell.run(INIT).await.assert_success();
    shell.server.stop().await;
    shell.server.configure(
        "no_auth_user: a\nauthorization { users = [{ user: a, password: b, permissions: { publish: { \
         deny: ['$JS.API.CONSUMER.CREATE.>', '$JS.API.CONSUMER.DURABLE.>'] } } }] }",
    );
    shell.server.restart().await;
    let job = shell.start("exec jetsink run");
    job.logs("cannot record the pipeline").await;
    job.logs("has bound").await;
    job.signal(Signal::TERM);
    assert_quiet(&job.ends().await);
    assert_eq!(shell.server.log().matches("Violation").count(), 1);
}

#[tokio::test]
async fn a_first_run_after_dlq_init_and_a_recreated_stream_repeat_nothing() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let init = format!(
        "jetsink init --stream ORDERS --to {} && jetsink dlq init",
        endpoint.url()
    );
    shell.run(&init).await.assert_success();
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
            seen.push(metadata(&shell, durable).await);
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
