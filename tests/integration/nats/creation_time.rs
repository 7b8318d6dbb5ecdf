//! Server 2.9 gives a stream a later `created` after a restart, an edit and another restart. It is still the same stream.

use std::time::Duration;

use async_nats::Request;
use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, ensure, eventually, eventually_promptly, pace, small,
};
use serde_json::{Value, json};

async fn change_created(rig: &mut Rig) {
    let before = rig.client.stream_info("SRC").await;
    // The new time must differ by more than the clocks of a cluster can.
    pace(Duration::from_secs(1)).await;
    let mut config = before["config"].clone();
    config["description"] = json!("edited");
    rig.server.stop().await;
    rig.server.restart().await;
    rig.client.update_stream(&config).await;
    rig.server.stop().await;
    rig.server.restart().await;
    assert_ne!(
        rig.client.stream_info("SRC").await["created"],
        before["created"]
    );
}

#[tokio::test]
async fn a_running_daemon_goes_on_and_reports_no_loss() {
    let mut rig = RigPlan::redelivering().on(ServerKind::Old).start().await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    change_created(&mut rig).await;
    rig.client.publish_many("src.a", small(2)).await;
    rig.sink_holds(&[1, 2, 3, 4, 5]).await;
    daemon.ready().await;
    daemon.stop().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    assert!(
        !daemon.log().contains("WARN jetsink_pipeline::stream_watch"),
        "{}",
        daemon.log()
    );
    assert!(rig.dead_letters().await.is_empty());
}

#[tokio::test]
async fn a_deleted_durable_is_still_not_created_again() {
    let mut rig = RigPlan::redelivering().on(ServerKind::Old).start().await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "create_if_missing");
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    daemon.stop().await;
    change_created(&mut rig).await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    Daemon::start(&settings, &[]).refuses().await;
    assert!(
        rig.client
            .try_api("CONSUMER.INFO.SRC.w", &Value::Null)
            .await
            .is_err()
    );
}

#[tokio::test]
async fn a_message_that_the_server_gave_up_on_before_is_not_reported_as_lost() {
    let mut rig = RigPlan::default().on(ServerKind::Old).start().await;
    let advisories =
        json!({ "name": "ADVISORIES", "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.*.SRC.w"] });
    rig.client.create_stream(&advisories).await;
    rig.client.publish_many("src.a", small(1)).await;
    eventually_promptly("the server gives up", async || {
        let pull = json!({ "batch": 1, "expires": 200_000_000 }).to_string();
        let request = Request::new()
            .payload(pull.into())
            .inbox(rig.client.core().new_inbox());
        let delivery = rig
            .client
            .core()
            .send_request("$JS.API.CONSUMER.MSG.NEXT.SRC.w", request)
            .await;
        if let Some(reply) = delivery.ok().and_then(|delivery| delivery.reply) {
            rig.client
                .core()
                .publish(reply, "-NAK".into())
                .await
                .unwrap();
        }
        let stored = rig.client.messages("ADVISORIES").await;
        let has_given_up = stored
            .iter()
            .any(|advisory| advisory.subject.contains("MAX_DELIVERIES"));
        ensure(has_given_up, "no advisory")
    })
    .await;
    change_created(&mut rig).await;
    let _daemon = Daemon::start(
        rig.settings().set("consumer.mode", "create_if_missing"),
        &[],
    );
    let letter = async || {
        rig.client
            .message("DLQ", 1)
            .await
            .ok_or_else(|| "none".to_owned())
    };
    assert_eq!(
        eventually("a dead letter", letter).await.json()["reason"],
        "deliveries_exhausted"
    );
}
