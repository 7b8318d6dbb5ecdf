//! An idle daemon stops without waiting for its pulls to expire, and says little about it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_harness::{Daemon, Rig, RigPlan, Settings, ensure, eventually, on_both, small, within};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

/// Far below the expiry of the pulls, and long enough for a loaded machine.
const PROMPTLY: Duration = Duration::from_secs(10);

fn with_long_pulls(rig: &Rig) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.set("consumer.expires", "60s");
    settings
}

#[tokio::test]
async fn a_message_that_crosses_the_closing_of_the_pulls_is_reported_and_comes_again() {
    let rig = RigPlan::redelivering().start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("nats://{}", listener.local_addr().unwrap());
    let mut settings = with_long_pulls(&rig);
    settings.set("nats.servers", vec![url]);
    let mut daemon = Daemon::start(&settings, &[]);
    let is_stopping = AtomicBool::new(false);
    let stop = async {
        daemon.ready().await;
        rig.has_open_pull().await;
        is_stopping.store(true, Ordering::SeqCst);
        daemon.signal(Signal::TERM);
        daemon.exit_code().await
    };
    let (code, ()) = tokio::join!(
        stop,
        publish_before_unsubscribe(&rig, &listener, &is_stopping)
    );
    assert_eq!(code, Some(0));
    let log = daemon.log();
    let is_report = |line: &str| line.contains("closed its pulls") && line.contains("deliveries=1");
    assert!(log.lines().any(is_report), "{log}");

    let _next = Daemon::start(&with_long_pulls(&rig), &[]);
    rig.sink_holds(&[1]).await;
}

/// Carries one connection to the server. It holds back the first UNSUB of the stop until the server
/// has delivered a new message.
async fn publish_before_unsubscribe(rig: &Rig, listener: &TcpListener, is_stopping: &AtomicBool) {
    let (mut from_daemon, mut to_daemon) = listener.accept().await.unwrap().0.into_split();
    let server = TcpStream::connect(("127.0.0.1", rig.server.port())).await;
    let (mut from_server, mut to_server) = server.unwrap().into_split();
    tokio::spawn(async move { copy(&mut from_server, &mut to_daemon).await });
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from_daemon.read(&mut buffer).await {
        let sent = &buffer[..length];
        let unsubscribes = sent.windows(6).any(|word| word == b"UNSUB ");
        if unsubscribes && is_stopping.swap(false, Ordering::SeqCst) {
            rig.client.publish("src.a", "{}").await;
            eventually("the server has delivered it", async || {
                let info = rig.client.consumer_info("SRC", "w").await;
                let is_delivered = info["num_ack_pending"] == 1;
                ensure(is_delivered, info.to_string())
            })
            .await;
        }
        to_server.write_all(sent).await.unwrap();
    }
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn a_normal_start_and_stop_are_prompt_and_quiet() {
        on_both(async |kind| {
            let rig = RigPlan::unlimited_deliveries().on(kind).start().await;
            let expected = rig.client.publish_many("src.a", small(5)).await;
            let mut settings = with_long_pulls(&rig);
            settings
                .set("consumer.durable", "new")
                .set("consumer.mode", "create_if_missing");
            let mut daemon = Daemon::start(&settings, &[]);
            rig.sink_holds(&expected).await;
            daemon.signal(Signal::TERM);
            assert_eq!(
                within(PROMPTLY, "the daemon ends", daemon.exit_code()).await,
                Some(0)
            );
            let log = daemon.log();
            assert!(log.lines().count() <= 10, "{log}");
            assert!(log.lines().all(|line| line.contains(" INFO ")), "{log}");
            let info = rig.client.consumer_info("SRC", "new").await;
            assert_eq!(info["delivered"]["consumer_seq"], 5, "{info}");
            assert_eq!(info["num_ack_pending"], 0, "{info}");
        })
        .await;
    }
}
