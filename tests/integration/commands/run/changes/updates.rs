//! An update of the record leaves the durable as it is.

use async_nats::ConnectOptions;
use jetsink_harness::shell::Shell;
use jetsink_harness::{Client, Daemon, Rig, ServerKind, Tmpfs, ensure, eventually, sequences};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::support::{
    MASK, MASK_RULES, RUN, TO_TABLE, assert_quiet, edit, init, order, record, records, set,
    shell_with_orders, succeeds,
};
use crate::commands::consumer::cluster::cluster;

const RELOADS: usize = 8;

#[tokio::test]
async fn updates_under_traffic_lose_and_repeat_nothing_on_a_cluster_and_on_a_work_queue() {
    for retention in ["limits", "workqueue"] {
        let (_nodes, sandbox) = cluster(ServerKind::New).await;
        let rig = Rig::on(sandbox.server, sandbox.client);
        let stream = json!({ "name": "SRC", "subjects": ["src.>"], "num_replicas": 3, "retention": retention });
        eventually("the cluster creates the stream", async || {
            rig.client.try_api("STREAM.CREATE.SRC", &stream).await
        })
        .await;
        let mut settings = rig.settings();
        settings
            .unset("dead_letter")
            .set("consumer.mode", "create_if_missing")
            .set("consumer.ack_wait", "10m");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let stop = CancellationToken::new();
        let reloads = async {
            let mut paths = Vec::new();
            for number in 0..RELOADS {
                let path = format!("payload.secret{number}");
                paths.push(path.clone());
                let rules = toml::Value::try_from([json!({ "remove": paths })]).unwrap();
                daemon.configure(settings.set("transform.rules", rules));
                daemon.signal(Signal::HUP);
                eventually("the durable has the new record", async || {
                    let config = rig.client.consumer_info("SRC", "w").await["config"].to_string();
                    ensure(config.contains(&path), config)
                })
                .await;
            }
            stop.cancel();
        };
        let (count, ()) = tokio::join!(rig.client.publish_until(&stop), reloads);
        rig.drained().await;
        let durable = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(durable["delivered"]["consumer_seq"], count, "{durable}");
        let log = daemon.log_after_stop().await;
        assert!(!log.contains("durable_changed"), "{log}");
        assert_eq!(sequences(&rig.sink()), Vec::from_iter(1..=count));
    }
}

#[tokio::test]
async fn a_stream_that_later_imposes_an_inactive_threshold_keeps_its_durables() {
    let shell = shell_with_orders(ServerKind::New).await;
    let first = "jetsink init --stream ORDERS --durable d --to command:true && jetsink run --until-end --dlq-init";
    assert_quiet(&shell.run(first).await);
    let limits = json!({ "inactive_threshold": 1_000_000_000 });
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"], "consumer_limits": limits });
    shell.client.update_stream(&stream).await;
    order(&shell, "orders.eu").await;
    shell
        .run(&format!("jetsink run --until-end {MASK}"))
        .await
        .assert_success();
    edit(&shell, "jetsink.toml", "\"true\"", "\"cat\"");
    let apply = "JETSINK_CONSUMER__ACCEPT=destination_changed:cat jetsink consumer apply";
    shell.run(apply).await.assert_success();
    let durable = shell.client.consumer_info("ORDERS", "d").await;
    assert_eq!(
        durable["config"]["inactive_threshold"],
        Value::Null,
        "{durable}"
    );
    assert!(record(&shell, "d").await.contains("to the command true"));
}

#[tokio::test]
async fn a_mask_that_a_full_disk_of_the_server_cannot_take_is_warned_of_and_recorded_later() {
    let disk = Tmpfs::mount("4m");
    let mut shell = Shell::new(ServerKind::New).await;
    let store = disk.path().display();
    shell.server.stop().await;
    shell.server.configure(&format!(
        "jetstream {{ store_dir: '{store}', max_file: 8GB }}"
    ));
    shell.server.restart().await;
    shell.client = Client::connect(&shell.server, ConnectOptions::new()).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    shell.client.create_stream(&stream).await;
    order(&shell, "orders.eu").await;
    init(&shell, TO_TABLE).await;
    succeeds(&shell, RUN).await;
    order(&shell, "orders.eu").await;
    set(&shell, "transform.rules", MASK_RULES);

    let ballast = disk.fill();
    let job = shell.start("exec jetsink run");
    job.logs("cannot record the pipeline").await;
    assert!(!record(&shell, "d").await.contains("payload.email"));
    std::fs::remove_file(ballast).unwrap();
    records(&shell, "d", "payload.email").await;
    job.signal(Signal::TERM);
    let log = job.ends().await.assert_success().err;
    assert_eq!(
        log.matches("cannot record the pipeline").count(),
        1,
        "{log}"
    );
}
