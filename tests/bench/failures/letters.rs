//! A watcher makes dead letters, and a redrive sends their originals again. The baselines are bare
//! loops that make the same requests at a second server.

use futures_util::StreamExt as _;
use jetsink_harness::{DEADLINE, Daemon, Rig, Settings, jetsink};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::shared::per_second;
use crate::{Figure, backlog, bare};

pub(crate) async fn measure(messages: u64) -> [Figure; 2] {
    let (rig, settings) = with_advisories(messages).await;
    let (bare_rig, _) = with_advisories(messages).await;
    let bare_client = || bare_rig.client.core().clone();

    let daemon = Daemon::start(&settings, &[]);
    let watcher_rate = rate(messages, rig.client.has_stored("DLQ", messages)).await;
    daemon.stop().await;
    let letter = rig.client.message("DLQ", messages).await.unwrap();
    let watcher = Figure {
        name: "a watcher's dead letters".to_owned(),
        rate: watcher_rate,
        baseline: rate(
            messages,
            bare::watch(bare_client(), messages, letter.into()),
        )
        .await,
    };
    bare_rig.client.has_stored("DLQ", messages).await;

    let command = async {
        let output = jetsink(&settings, &["dlq", "redrive", "--all", "--yes"]).await;
        output.assert_success();
    };
    let redrive_rate = rate(messages, command).await;
    let copy = rig.client.message("SRC", 2 * messages).await.unwrap();
    let redrive = Figure {
        name: "dlq redrive".to_owned(),
        rate: redrive_rate,
        baseline: rate(
            messages,
            bare::redrive(bare_client(), messages, copy.into()),
        )
        .await,
    };
    bare_rig.client.has_stored("SRC", 2 * messages).await;
    [watcher, redrive]
}

async fn rate(messages: u64, work: impl Future<Output = ()>) -> f64 {
    let began = Instant::now();
    timeout(DEADLINE, work).await.unwrap();
    per_second(messages, began.elapsed())
}

/// A server that has an advisory for each message, and the settings of a watcher for that server.
async fn with_advisories(messages: u64) -> (Rig, Settings) {
    let rig = backlog(messages).await;
    let mut settings = Settings::parse(
        "consumer = { stream = 'SRC', durable = 'w', mode = 'watch' }\ndead_letter.subject = 'dlq.w'",
    );
    settings.set("nats.servers", vec![rig.server.url()]);
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    jetsink(&settings, &["dlq", "init", "--stream", "DLQ"])
        .await
        .assert_success();
    terminate(&rig, messages).await;
    (rig, settings)
}

/// An application gives up on each message.
async fn terminate(rig: &Rig, messages: u64) {
    let core = rig.client.core();
    let mut deliveries = core.subscribe("application").await.unwrap();
    let pull = "$JS.API.CONSUMER.MSG.NEXT.SRC.w";
    core.publish_with_reply(pull, "application", messages.to_string().into())
        .await
        .unwrap();
    for _ in 0..messages {
        let delivery = timeout(DEADLINE, deliveries.next()).await.unwrap().unwrap();
        core.publish(delivery.reply.unwrap(), "+TERM".into())
            .await
            .unwrap();
    }
    rig.drained().await;
}
