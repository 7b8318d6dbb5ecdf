//! A stop loses no acknowledgement, so no message is written again after a deployment.

use jetsink_harness::{Daemon, Rig, RigPlan, ensure, eventually, records, sequences, small};
use rustix::process::Signal;

const ROUNDS: u64 = 20;
const MESSAGES: usize = 1000;

/// Waits until the sink holds at least this many records.
async fn at_least(rig: &Rig, count: usize) {
    eventually("the sink has enough records", async || {
        let found = records(&rig.sink()).len();
        ensure(found >= count, format!("{found} of {count}"))
    })
    .await;
}

#[tokio::test]
async fn twenty_stops_in_the_middle_of_work_repeat_nothing() {
    let rig = Rig::start().await;
    let settings = rig.settings();
    let mut published = 0;
    for round in 0..ROUNDS {
        let mut daemon = Daemon::start(&settings, &[]);
        rig.client.publish_many("src.a", small(MESSAGES / 20)).await;
        published += MESSAGES / 20;
        // The stop comes at another moment each time.
        let place = usize::try_from(round * 7 % 50).unwrap();
        at_least(&rig, (published - 50 + place).min(published)).await;
        eventually("the daemon is ready", async || {
            daemon
                .readiness()
                .await
                .and_then(|seen| if seen.ready { Ok(()) } else { Err(seen.body) })
        })
        .await;
        daemon.stop().await;
        let info = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(
            info["num_ack_pending"], 0,
            "round {round}: every ack has arrived: {info}"
        );
    }
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(
        info["delivered"]["consumer_seq"], MESSAGES,
        "no message was delivered twice: {info}"
    );
    assert_eq!(sequences(&rig.sink()), (1..=1000).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_stop_while_the_server_restarts_loses_nothing_and_stores_nothing_twice() {
    let mut rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("delivery.shutdown_timeout", "10s");
    for round in 0..5 {
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.client.publish_many("src.a", small(200)).await;
        at_least(&rig, round * 200 + 50).await;
        daemon.signal(Signal::TERM);
        rig.server.kill();
        rig.server.restart().await;
        // The last acks may or may not have arrived here. But the stop must end.
        let code = daemon.exit_code().await;
        assert!(
            code.is_some(),
            "the daemon ended by itself:\n{}",
            daemon.log()
        );
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    rig.all_accounted_for().await;
    let found = sequences(&rig.sink());
    assert!(
        found.windows(2).all(|pair| pair[0] < pair[1]),
        "each once: {found:?}"
    );
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_second_signal_ends_at_once_and_what_was_not_finished_comes_back() {
    let mut rig = RigPlan::redelivering().start().await;
    let expected = rig.client.publish_many("src.a", small(50)).await;
    let mut daemon = Daemon::start(rig.settings().set("consumer.expires", "15s"), &[]);
    at_least(&rig, 50).await;
    // While the server is paused, the stop cannot complete before the open pulls time out.
    rig.server.pause();
    daemon.signal(Signal::TERM);
    // A signal right after the first would be taken for a copy of it.
    let status = eventually("the daemon ends", async || {
        daemon.signal(Signal::INT);
        daemon.ended().ok_or_else(|| "it still runs".to_owned())
    })
    .await;
    rig.server.resume();
    assert_eq!(status.code(), Some(1), "an aborted stop is not a success");
    assert!(daemon.log().contains("a second signal"));
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), expected);
    rig.server.stop().await;
}

#[tokio::test]
async fn two_signals_within_a_moment_are_one_graceful_stop() {
    let rig = Rig::start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    // Both signals wait for the frozen daemon. Two of the same kind would be merged.
    for signal in [Signal::STOP, Signal::TERM, Signal::INT, Signal::CONT] {
        daemon.signal(signal);
    }
    assert_eq!(daemon.exit_code().await, Some(0), "{}", daemon.log());
}
