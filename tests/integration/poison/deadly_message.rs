//! A message that kills every daemon that reads it.

use jetsink_harness::{Daemon, Rig, RigPlan, ServerKind, Settings, eventually, on_both};
use tokio_util::sync::CancellationToken;

/// Runs one daemon after the other until one has dead-lettered the deadly message. Returns that daemon.
async fn outlive(rig: &Rig, settings: &Settings, boom: u64, most_lives: usize) -> Daemon {
    for _ in 0..most_lives {
        let mut daemon = Daemon::start(settings, &[("JETSINK_FAILPOINT", "gate.boom")]);
        let died = eventually(
            "the daemon dies, or dead-letters the deadly message",
            async || match (daemon.ended(), rig.dead_letters().await) {
                (Some(_), _) => Ok(true),
                (None, letters) if letters == [boom] => Ok(false),
                (None, letters) => Err(format!("{letters:?}")),
            },
        )
        .await;
        if !died {
            return daemon;
        }
    }
    panic!("the daemon still dies after {most_lives} starts");
}

/// One message kills every process that reads it. Five good messages are around it. With `traffic`, more good messages arrive
/// meanwhile.
async fn one_that_kills(rig: &Rig, settings: &mut Settings, most_lives: usize, traffic: bool) {
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 2])
        .await;
    let boom = rig.client.publish("src.a", "BOOM").await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 3])
        .await;
    let stop = CancellationToken::new();
    if !traffic {
        stop.cancel();
    }
    let (published, daemon) = tokio::join!(rig.client.publish_until(&stop), async {
        let daemon = outlive(rig, settings, boom, most_lives).await;
        stop.cancel();
        daemon
    });
    rig.drained().await;
    let expected = (1..=6 + published)
        .filter(|sequence| *sequence != boom)
        .collect::<Vec<_>>();
    rig.sink_holds(&expected).await;
    assert_eq!(
        rig.dead_letters().await,
        [boom],
        "only the deadly message has a dead letter"
    );
    let letter = rig.client.messages("DLQ").await.remove(0);
    assert_eq!(letter.header("Jetsink-Reason"), Some("suspected_crash"));
    assert_eq!(letter.json()["payload_base64"], "Qk9PTQ==");
    daemon.stop().await;
}

#[tokio::test]
async fn a_message_that_kills_the_process_is_dead_lettered_unread_at_the_crash_limit() {
    on_both(async |kind| {
        let one = async |traffic| {
            let rig = RigPlan::redelivering().on(kind).start().await;
            one_that_kills(&rig, &mut rig.settings_with_usual_limits(), 11, traffic).await;
        };
        tokio::join!(one(false), one(true));
    })
    .await;
}

mod timing {
    use super::*;

    /// The limits of the rig: `crash_limit` 3, `max_deliver` 4. The deadly message kills two daemons; the others must all be stored.
    /// Server 2.9 is left out: it counts a redelivery also if the pull has just expired, and this limit has no delivery to spare.
    #[tokio::test]
    async fn a_message_that_kills_the_process_costs_no_neighbour_at_a_crash_limit_of_three() {
        let one = async |traffic| {
            let plan = RigPlan::redelivering().durable("max_deliver", 4);
            let rig = plan.on(ServerKind::New).start().await;
            one_that_kills(&rig, &mut rig.settings(), 6, traffic).await;
        };
        tokio::join!(one(false), one(true));
    }
}
