//! The dead-letter stream is full, missing, or never confirms.

use async_nats::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::{PartNumber, message_id};
use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, dlq, ensure, eventually, oversized, small,
};
use jetsink_message::envelope::Identity;
use rustix::process::Signal;
use serde_json::{Value, json};

#[tokio::test]
async fn a_stream_that_drops_its_oldest_is_warned_of_at_start() {
    let rig = RigPlan::default()
        .dead_letters("discard", "old")
        .dead_letters("max_msgs", 100)
        .start()
        .await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let log = daemon.log();
    let warned = log
        .lines()
        .any(|line| line.contains("WARN") && line.contains("discard"));
    assert!(warned, "no warning in:\n{log}");
    daemon.stop().await;
}

async fn a_stream_that_stops_to_confirm_gets_one_copy_of_a_dead_letter_on(kind: ServerKind) {
    let plan = RigPlan::default().on(kind);
    let rig = plan.clone().start().await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.client
        .update_stream(&plan.clone().dead_letters("no_ack", true).dead_letters)
        .await;
    // An old server does not find the message id of the dead letter if the value of an earlier header contains the text
    // `Nats-Msg-Id`.
    rig.client
        .publish_many("src.Nats-Msg-Id", oversized(1))
        .await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    daemon
        .counts_again("jetsink_dead_letter_publish_failures_total", &[], 1)
        .await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(info["num_ack_pending"], 1, "{info}");
    assert_eq!(info["ack_floor"]["stream_seq"], 0, "{info}");
    assert_eq!(rig.dead_letters().await, [1]);
    rig.client.update_stream(&plan.dead_letters).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [1]);
    daemon.stop().await;
}

#[tokio::test]
async fn a_stream_that_stops_to_confirm_gets_one_copy_of_a_dead_letter() {
    a_stream_that_stops_to_confirm_gets_one_copy_of_a_dead_letter_on(ServerKind::New).await;
}

#[tokio::test]
async fn a_stream_that_stops_to_confirm_gets_one_copy_of_a_dead_letter_on_an_old_server() {
    a_stream_that_stops_to_confirm_gets_one_copy_of_a_dead_letter_on(ServerKind::Old).await;
}

async fn a_stream_that_cannot_keep_or_confirm_is_found_out_at_start_on(kind: ServerKind) {
    let unfit: [(&str, Value, &str); 4] = [
        ("no_ack", json!(true), "no_ack"),
        ("retention", json!("interest"), "interest"),
        ("subjects", json!(["elsewhere.>"]), "dlq.src"),
        ("sealed", json!(true), "sealed"),
    ];
    for (field, value, word) in unfit {
        let plan = RigPlan::default().on(kind);
        let sealed = field == "sealed";
        let plan = if sealed {
            plan
        } else {
            plan.dead_letters(field, value.clone())
        };
        let rig = plan.clone().start().await;
        if sealed {
            rig.client
                .update_stream(&plan.dead_letters(field, value).dead_letters)
                .await;
        }
        rig.client.publish_many("src.bad", oversized(1)).await;
        let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
        eventually(
            &format!("{field}: jetsink exits or is not ready, and says why"),
            async || {
                let refused = daemon.ended().is_some_and(|status| !status.success());
                let not_ready = daemon
                    .readiness()
                    .await
                    .is_ok_and(|seen| seen.body.contains("dead_letter_unavailable"));
                let log = daemon.log();
                ensure(log.contains(word) && (refused || not_ready), log)
            },
        )
        .await;
        let info = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(
            info["ack_floor"]["stream_seq"], 0,
            "{field}: the original is not settled: {info}"
        );
    }
}

#[tokio::test]
async fn a_stream_that_cannot_keep_or_confirm_is_found_out_at_start() {
    a_stream_that_cannot_keep_or_confirm_is_found_out_at_start_on(ServerKind::New).await;
}

#[tokio::test]
async fn a_stream_that_cannot_keep_or_confirm_is_found_out_at_start_on_an_old_server() {
    a_stream_that_cannot_keep_or_confirm_is_found_out_at_start_on(ServerKind::Old).await;
}

/// What happens to the dead-letter stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Interest,
    NoAck,
    Sealed,
    Removed,
    Full,
}

impl Change {
    /// The changes to test while the connection is lost.
    const ALL: [Self; 4] = [Self::Interest, Self::NoAck, Self::Sealed, Self::Removed];

    async fn make(self, plan: &RigPlan, rig: &Rig) {
        let changed = |field, value: Value| plan.clone().dead_letters(field, value).dead_letters;
        match self {
            Self::Interest => {
                rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
                rig.client
                    .create_stream(&changed("retention", json!("interest")))
                    .await;
            }
            Self::NoAck => {
                rig.client
                    .update_stream(&changed("no_ack", json!(true)))
                    .await
            }
            Self::Sealed => {
                rig.client
                    .update_stream(&changed("sealed", json!(true)))
                    .await
            }
            Self::Removed => {
                rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
            }
            Self::Full => {
                rig.client
                    .update_stream(&changed("max_bytes", json!(400)))
                    .await
            }
        }
    }

    /// Repairs the stream, so that it stores and confirms dead letters again.
    async fn mend(self, plan: &RigPlan, rig: &Rig) {
        if [Self::NoAck, Self::Full].contains(&self) {
            return rig.client.update_stream(&plan.dead_letters).await;
        }
        if self != Self::Removed {
            rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
        }
        rig.client.create_stream(&plan.dead_letters).await;
    }

    /// A text of the reason that readiness gives.
    const fn word(self) -> &'static str {
        match self {
            Self::Interest => "interest",
            Self::NoAck => "no_ack",
            Self::Sealed => "sealed",
            Self::Removed => "no stream captures",
            Self::Full => "is full",
        }
    }
}

async fn a_stream_that_was_changed_behind_a_lost_connection_is_looked_at_again_on(
    kind: ServerKind,
) {
    let [one, two, three, four] =
        Change::ALL.map(|change| Box::pin(changed_behind_a_lost_connection(kind, change)));
    tokio::join!(one, two, three, four);
}

async fn changed_behind_a_lost_connection(kind: ServerKind, change: Change) {
    let plan = RigPlan::redelivering().on(kind);
    let mut rig = plan.clone().start().await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.client.publish_many("src.bad", oversized(1)).await;
    rig.drained().await;
    rig.server.has_saved_the_ack_floor(1).await;
    // The daemon is paused while its server and the stream are replaced.
    daemon.signal(Signal::STOP);
    rig.server.stop().await;
    rig.server.restart().await;
    change.make(&plan, &rig).await;
    rig.client.publish_many("src.bad", oversized(2)).await;
    let good = rig.client.publish_many("src.good", small(10)).await;
    daemon.signal(Signal::CONT);
    rig.sink_holds(&good).await;
    eventually(
        &format!("readiness names the stream's fault: {change:?}"),
        async || {
            let seen = daemon.readiness().await?;
            let said =
                seen.body.contains("dead_letter_unavailable") && seen.body.contains(change.word());
            ensure(!seen.ready && said, format!("{seen:?}"))
        },
    )
    .await;
    // A message can come twice. The client can send a pull of the old connection on the new one. And server 2.9 gives the durable
    // another `created` at its restart, so the daemon sends no in-progress for the messages of this pull.
    rig.keeps_unsettled(&mut daemon, 2).await;
    change.mend(&plan, &rig).await;
    rig.drained().await;
    daemon.ready().await;
    let before = if change == Change::NoAck {
        &[1][..]
    } else {
        &[]
    };
    let expected = [before, &[2, 3]].concat();
    assert_eq!(
        rig.dead_letters().await,
        expected,
        "{change:?}: the repaired stream has each letter once"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_stream_that_was_changed_behind_a_lost_connection_is_looked_at_again() {
    Box::pin(
        a_stream_that_was_changed_behind_a_lost_connection_is_looked_at_again_on(ServerKind::New),
    )
    .await;
}

#[tokio::test]
async fn a_stream_that_was_changed_behind_a_lost_connection_is_looked_at_again_on_an_old_server() {
    Box::pin(
        a_stream_that_was_changed_behind_a_lost_connection_is_looked_at_again_on(ServerKind::Old),
    )
    .await;
}

async fn told_without_a_rejection(change: Change) {
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.clone().start().await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    change.make(&plan, &rig).await;
    daemon.not_ready_because(change.word()).await;
    let good = rig.client.publish_many("src.good", small(10)).await;
    rig.sink_holds(&good).await;
    let seen = daemon.readiness().await.unwrap();
    assert!(seen.body.contains(change.word()), "{seen:?}");
    change.mend(&plan, &rig).await;
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_stream_that_takes_no_letters_is_told_before_a_message_is_rejected() {
    let [one, two, three] = [Change::Sealed, Change::Removed, Change::Full]
        .map(|change| Box::pin(told_without_a_rejection(change)));
    tokio::join!(one, two, three);
}

/// The message id of the dead letter for a message of `SRC`. Anyone who can read the stream can compute it.
async fn foreseen_id(rig: &Rig, sequence: u64) -> HeaderMap {
    let stored = rig
        .client
        .api("STREAM.MSG.GET.SRC", &json!({ "seq": sequence }))
        .await;
    let stored_at = Timestamp::from_rfc3339(stored["message"]["time"].as_str().unwrap()).unwrap();
    let id = message_id(
        Identity {
            sequence,
            stored_at,
        },
        "SRC",
        "w",
        PartNumber::Whole,
    );
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Msg-Id", id.as_str());
    headers
}

#[tokio::test]
async fn a_message_with_the_id_of_a_dead_letter_and_another_body_is_no_proof() {
    let rig = RigPlan::unlimited_deliveries()
        .source("retention", "workqueue")
        .start()
        .await;
    let bodies = oversized(2);
    rig.client.publish_many("src.bad", bodies.clone()).await;
    let forged = foreseen_id(&rig, 1).await;
    rig.client.publish_with("dlq.src", forged, "nothing").await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    rig.drained().await;
    let letters = rig.client.messages("DLQ").await;
    let kept = letters
        .iter()
        .skip(1)
        .map(|letter| letter.json()["payload_base64"].clone());
    let mut kept = kept
        .map(|body| STANDARD.decode(body.as_str().unwrap()).unwrap())
        .collect::<Vec<_>>();
    kept.sort();
    assert_eq!(kept, bodies, "the dead letters have both payloads");
    let unproven = async |daemon: &Daemon| {
        daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_dead_letters_unproven_total", &[])
    };
    assert_eq!(unproven(&daemon).await, 0.0);
    daemon.ready().await;
    daemon.stop().await;
    // The stream still knows the ids of purged messages. So the dead letter gets another id.
    let sequence = rig.client.publish_many("src.bad", oversized(1)).await[0];
    rig.client
        .publish_with("dlq.src", foreseen_id(&rig, sequence).await, "nothing")
        .await;
    rig.client.api("STREAM.PURGE.DLQ", &Value::Null).await;
    let daemon = Daemon::start(&rig.settings_for_small(), &[]);
    rig.drained().await;
    assert_eq!(
        (rig.dead_letters().await, unproven(&daemon).await),
        (vec![sequence], 0.0)
    );
    daemon.stop().await;
}

const USERS: &str = r#"
authorization {
    users: [
        { user: admin, password: secret-of-admin }
        { user: daemon, password: secret-of-daemon, permissions: { publish: { deny: ["$JS.API.STREAM.MSG.GET.DLQ"] } } }
    ]
}"#;

/// jetsink has no permission to read the message that has the id of its dead letter. So it publishes the dead letter with a
/// new id, and the work queue loses no body.
#[tokio::test]
async fn a_duplicate_that_jetsink_cannot_read_is_no_proof() {
    let mut plan = RigPlan::unlimited_deliveries()
        .source("retention", "workqueue")
        .server(USERS);
    plan.login = Some(("admin", "secret-of-admin"));
    let rig = plan.start().await;
    let bodies = oversized(1);
    rig.client.publish_many("src.bad", bodies.clone()).await;
    rig.client
        .publish_with("dlq.src", foreseen_id(&rig, 1).await, "nothing")
        .await;
    let password = rig.folder().join("password");
    std::fs::write(&password, "secret-of-daemon\n").unwrap();
    let mut settings = rig.settings_for_small();
    settings
        .set("nats.user", "daemon")
        .set("nats.password_file", password.to_str().unwrap());
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let letters = rig.client.messages("DLQ").await;
    assert_eq!(letters.len(), 2, "the forged message and the dead letter");
    let body = letters[1].json()["payload_base64"].clone();
    assert_eq!(STANDARD.decode(body.as_str().unwrap()).unwrap(), bodies[0]);
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_dead_letters_unproven_total", &[]), 1.0);
    daemon.stop().await;
}

async fn a_stream_that_takes_one_letter_of_a_subject_holds_the_others_on(kind: ServerKind) {
    let plan = RigPlan::unlimited_deliveries().on(kind);
    let limited = plan.clone().dead_letters("max_msgs_per_subject", 1);
    let rig = limited
        .dead_letters("discard_new_per_subject", true)
        .start()
        .await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.client.publish_many("src.bad", oversized(3)).await;
    let good = rig.client.publish_many("src.good", small(5)).await;
    rig.sink_holds(&good).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    rig.keeps_unsettled(&mut daemon, 2).await;
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["messages"], 1);
    rig.client
        .update_stream(&plan.dead_letters("max_msgs_per_subject", -1).dead_letters)
        .await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [1, 2, 3]);
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_stream_that_takes_one_letter_of_a_subject_holds_the_others() {
    a_stream_that_takes_one_letter_of_a_subject_holds_the_others_on(ServerKind::New).await;
}

#[tokio::test]
async fn a_stream_that_takes_one_letter_of_a_subject_holds_the_others_on_an_old_server() {
    a_stream_that_takes_one_letter_of_a_subject_holds_the_others_on(ServerKind::Old).await;
}

/// The dead-letter stream accepts small messages only. One body fits into one message, one needs two, and one does not fit at
/// all: its letter leaves the body out, since the source stream keeps it.
async fn a_stream_for_small_letters_on(kind: ServerKind) {
    for (retention, sizes) in [
        ("limits", &[2_000, 10_000, 40_000][..]),
        ("workqueue", &[2_000, 10_000]),
    ] {
        let plan = RigPlan::unlimited_deliveries()
            .on(kind)
            .source("retention", retention);
        let rig = plan.dead_letters("max_msg_size", 8_000).start().await;
        let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
        daemon.ready().await;
        rig.client
            .publish_many(
                "src.bad",
                sizes.iter().map(|size| vec![b'x'; *size]).collect(),
            )
            .await;
        let good = rig.client.publish_many("src.good", small(3)).await;
        rig.sink_holds(&good).await;
        rig.drained().await;
        let last = sizes.len();
        let expected = if last == 3 {
            &[1, 2, 2, 3][..]
        } else {
            &[1, 2, 2]
        };
        assert_eq!(rig.dead_letters().await, expected, "{retention}");
        let original = format!("{last}..{last}");
        let find = [
            "ls",
            "--stream",
            "DLQ",
            "--original-sequence",
            &original,
            "--format",
            "json",
        ];
        let sequence =
            dlq(&rig.server, &find).await.assert_success().lines()[0]["sequence"].to_string();
        let shown = dlq(
            &rig.server,
            &["show", &sequence, "--stream", "DLQ", "--raw"],
        )
        .await;
        match retention {
            "workqueue" => assert_eq!(shown.assert_success().out, vec![b'x'; 10_000]),
            _ => assert!(shown.err.contains("exceeds_max_payload"), "{}", shown.err),
        }
        daemon.ready().await;
        daemon.stop().await;
    }
}

#[tokio::test]
async fn a_stream_for_small_letters_loses_no_body() {
    a_stream_for_small_letters_on(ServerKind::New).await;
}

#[tokio::test]
async fn a_stream_for_small_letters_loses_no_body_on_an_old_server() {
    a_stream_for_small_letters_on(ServerKind::Old).await;
}
