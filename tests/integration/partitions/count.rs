//! The stream has, or had, another number of partitions than the daemons.

use jetsink_harness::RigPlan;
use serde_json::{Value, json};

use super::{daemon, publish, rig, run_command, settings, settled, stream};

fn interest(count: u32) -> Value {
    let mut config = stream(count);
    config["retention"] = json!("interest");
    config
}

#[tokio::test]
async fn partitions_that_are_added_while_the_daemon_runs_get_warnings() {
    let plan = RigPlan {
        source: interest(2),
        ..RigPlan::default()
    };
    let rig = plan.start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let mut settings = settings(&rig, 2, 1);
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = daemon(&settings, 0);
    daemon.ready().await;
    publish(&rig, "{}").await;
    settled(&rig, 2).await;
    assert!(!daemon.readiness().await.unwrap().body.contains("warning"));

    rig.client.update_stream(&interest(4)).await;
    daemon
        .warns("partitions_differ", "makes 4 partitions")
        .await;
    publish(&rig, "{}").await;
    daemon.warns("publishes_vanish", "its 2 consumers").await;
    daemon.stop().await;
}

#[tokio::test]
async fn messages_that_a_lowered_count_leaves_behind_get_a_warning_at_the_start() {
    let rig = rig(4).await;
    run_command(&settings(&rig, 4, 1), "consumer apply --yes")
        .await
        .assert_success();
    publish(&rig, "{}").await;
    rig.client.update_stream(&stream(2)).await;
    let lowered = settings(&rig, 2, 1);
    let mut daemon = daemon(&lowered, 0);
    let words = "in 2 durables of higher partitions, such as p-2";
    daemon.warns("partitions_differ", words).await;
    daemon.stop().await;
    let checked = run_command(&lowered, "check --connect").await.text();
    assert!(checked.contains("partition_left_over"), "{checked}");
}
