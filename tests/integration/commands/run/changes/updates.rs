//! An update of the record leaves the durable as it is.

use rustix::process::Signal;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::support::{MASK, assert_quiet, edit, order, record, shell_with_orders};
use crate::commands::consumer::cluster::cluster;
use crate::support::{Daemon, Rig, ServerKind, ensure, eventually, sequences};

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
    shell.run("jetsink consumer apply").await.assert_success();
    let durable = shell.client.consumer_info("ORDERS", "d").await;
    assert_eq!(
        durable["config"]["inactive_threshold"],
        Value::Null,
        "{durable}"
    );
    assert!(record(&shell, "d").await.contains("to the command true"));
}
