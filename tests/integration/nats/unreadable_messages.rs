//! async-nats cannot read some messages. jetsink must dead-letter them, and write the messages around them.

use std::fs;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt as _;
use jetsink_harness::{
    Daemon, RawClient, Rig, RigPlan, ServerKind, Stored, ensure, eventually, eventually_promptly,
    holds_until, oversized, records, sequences, stays,
};
use serde_json::Value;

const NOT_UTF8: &[u8] = b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n";
/// Header blocks that the client cannot read: each ends the connection at every delivery.
const VARIANTS: [&[u8]; 4] = [
    NOT_UTF8,
    b"NATS/1.0\r\nA: 1\r\nno colon\r\n\r\n",
    b"NATS/1.0\r\nA B: 1\r\n\r\n",
    "NATS/1.0\r\nÜ: 1\r\n\r\n".as_bytes(),
];
const BODY: &[u8] = b"{\"poison\":\"\x00\xff\"}";

/// The dead letter of a message of `SRC`.
async fn letter(rig: &Rig, sequence: u64) -> Value {
    let letters = rig.client.messages("DLQ").await;
    let sequence = sequence.to_string();
    let mut found = letters
        .iter()
        .filter(|letter| letter.header("Jetsink-Stream-Sequence") == Some(&*sequence));
    let letter = found
        .next()
        .unwrap_or_else(|| panic!("{sequence} has a dead letter"));
    assert!(found.next().is_none(), "{sequence} has one dead letter");
    assert_eq!(
        letter.header("Jetsink-Reason"),
        Some("undeliverable_message")
    );
    assert_eq!(letter.header("Jetsink-Stage"), Some("delivery"));
    assert_eq!(
        letter.header("Nats-Sinks-Error-Type"),
        Some("UndeliverableMessageError")
    );
    letter.json()
}

fn bytes(letter: &Value, field: &str) -> Vec<u8> {
    STANDARD.decode(letter[field].as_str().unwrap()).unwrap()
}

/// Everything is settled, these sequences are dead-lettered and all others up to `last` are in the sink, each once.
pub(crate) async fn isolated(rig: &Rig, poisons: &[u64], last: u64) {
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, poisons);
    let good = (1..=last)
        .filter(|sequence| !poisons.contains(sequence))
        .collect::<Vec<_>>();
    rig.sink_holds(&good).await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(
        info["ack_floor"]["stream_seq"], last,
        "everything is settled: {info}"
    );
}

#[tokio::test]
async fn a_malformed_header_is_dead_lettered_as_raw_bytes_and_the_flow_goes_on() {
    let rig = RigPlan::redelivering().start().await;
    rig.client.publish("src.a", "{}").await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
    rig.client.publish("src.a", "{}").await;
    let mut daemon = rig.daemon();
    isolated(&rig, &[2], 3).await;
    let letter = letter(&rig, 2).await;
    assert_eq!(bytes(&letter, "headers_base64"), NOT_UTF8);
    assert_eq!(bytes(&letter, "payload_base64"), BODY);
    assert_eq!(letter["subject"], "src.a");
    assert_eq!(letter["error"], "the header block is not UTF-8 at byte 13");
    daemon.ready().await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(
        metrics.sum("jetsink_undeliverable_messages_total", &[]),
        1.0
    );
    assert!(metrics.sum("jetsink_client_deaths_total", &[]) >= 1.0);
    let rejected = metrics.sum(
        "jetsink_messages_rejected_total",
        &["reason=\"undeliverable_message\""],
    );
    assert_eq!(rejected, 1.0);
    rig.client.publish("src.a", "{}").await;
    isolated(&rig, &[2], 4).await;
    daemon.stop().await;
}

/// The malformed message has sequence 2, and six good messages follow it.
async fn six_good_ones_survive(
    block: &'static [u8],
    batch: i64,
    max_deliver: i64,
    kind: ServerKind,
) {
    let mut plan = RigPlan::redelivering().durable("max_deliver", max_deliver);
    plan.server.kind = kind;
    let rig = plan.start().await;
    rig.client.publish("src.a", "{}").await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", block, BODY).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 6])
        .await;
    let mut settings = rig.settings();
    settings.set("delivery.batch_size", batch);
    let mut daemon = Daemon::start(&settings, &[]);
    isolated(&rig, &[2], 8).await;
    let letter = letter(&rig, 2).await;
    assert_eq!(bytes(&letter, "headers_base64"), block);
    assert_eq!(bytes(&letter, "payload_base64"), BODY);
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn broken_header_blocks_cost_no_neighbour() {
    let mut cases = Vec::new();
    for block in VARIANTS {
        for (batch, max_deliver) in [(1, 4), (1, -1), (10, 4), (10, -1)] {
            cases.push(six_good_ones_survive(
                block,
                batch,
                max_deliver,
                ServerKind::New,
            ));
        }
    }
    futures_util::stream::iter(cases)
        .buffer_unordered(8)
        .collect::<Vec<()>>()
        .await;
}

#[tokio::test]
async fn the_old_server_has_the_same_trouble_and_the_same_cure() {
    let cases = VARIANTS.into_iter().flat_map(|block| {
        [(1, -1), (10, 4)].map(|(batch, max_deliver)| {
            six_good_ones_survive(block, batch, max_deliver, ServerKind::Old)
        })
    });
    Box::pin(
        futures_util::stream::iter(cases)
            .buffer_unordered(5)
            .collect::<Vec<()>>(),
    )
    .await;
}

#[tokio::test]
async fn readable_message_is_written() {
    let rig = RigPlan::redelivering().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", b"NATS/1.0\r\nA: one\r\n two\r\n\r\n", b"{}")
        .await;
    raw.publish_with_block(
        "src.a",
        b"NATS/1.0 409 Consumer Deleted\r\nA: 1\r\n\r\n",
        b"{}",
    )
    .await;
    raw.publish("src.\x01", b"{}").await;
    raw.publish_with_block("src.a", b"NATS/1.0\r\nA: a\rb\r\n\r\n", b"{}")
        .await;
    let mut daemon = rig.daemon();
    isolated(&rig, &[], 4).await;
    let written = records(&rig.sink());
    let last = written
        .iter()
        .find(|record| record.sequence() == 4)
        .unwrap();
    assert_eq!(
        last.json["headers"]["A"], "a b",
        "the client replaces a carriage return by a space"
    );
    daemon.ready().await;
    assert_eq!(
        daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_client_deaths_total", &[]),
        0.0
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_subject_that_is_not_utf8_is_isolated_as_well() {
    let rig = RigPlan::redelivering().start().await;
    rig.client.publish("src.a", "{}").await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_bytes(b"src.\xff\xfe", None, BODY).await;
    raw.publish_bytes("src.\u{fffd}".as_bytes(), None, b"{}")
        .await;
    raw.publish_bytes(b"src.a\x0bb", Some(b"NATS/1.0\r\nA: 1\r\n\r\n"), BODY)
        .await;
    rig.client.publish("src.a", "{}").await;
    let daemon = rig.daemon();
    isolated(&rig, &[2, 4], 5).await;
    let letter = letter(&rig, 2).await;
    assert_eq!(bytes(&letter, "payload_base64"), BODY);
    assert_eq!(letter["subject"], "src.\u{fffd}\u{fffd}");
    assert!(
        letter["error"].as_str().unwrap().contains("not UTF-8"),
        "{letter}"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn twenty_in_a_row_do_not_stop_the_flow() {
    let rig = RigPlan::redelivering().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 5])
        .await;
    for number in 0..20 {
        raw.publish_with_block("src.a", VARIANTS[number % 4], BODY)
            .await;
    }
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 5])
        .await;
    let mut daemon = rig.daemon();
    isolated(&rig, &(6..=25).collect::<Vec<_>>(), 30).await;
    daemon.ready().await;
    daemon.stop().await;
}

/// To isolate each message alone would take half a second. jetsink must find many at once.
#[tokio::test]
async fn hundreds_at_once_cost_few_connections_and_readiness_names_them_until_they_end() {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("delivery.batch_size");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let mut raw = RawClient::connect(&rig.server).await;
    for _ in 0..600 {
        raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
    }
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 20])
        .await;
    daemon.not_ready_because("undeliverable_message").await;
    eventually("all are settled", async || {
        let seen = daemon.readiness().await?;
        let info = rig.client.consumer_info("SRC", "w").await;
        let settled = info["ack_floor"]["stream_seq"].as_u64();
        assert!(
            !seen.ready || settled == Some(620),
            "ready before all are settled: {info}"
        );
        ensure(settled == Some(620), info.to_string())
    })
    .await;
    isolated(&rig, &(1..=600).collect::<Vec<_>>(), 620).await;
    let deaths = daemon
        .metrics()
        .await
        .unwrap()
        .sum("jetsink_client_deaths_total", &[]);
    assert!(deaths <= 20.0, "{deaths} deaths");
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_daemon_that_is_killed_in_the_middle_of_it_goes_on_after_its_start() {
    // Each kill and each lost connection costs a delivery.
    let rig = RigPlan::redelivering().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    let mut poisons = Vec::new();
    for number in 0..30_u64 {
        if number % 3 == 1 {
            raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
            poisons.push(number + 1);
        } else {
            rig.client.publish("src.a", "{}").await;
        }
    }
    let settings = rig.settings_with_usual_limits();
    for letters in [1, 4] {
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some messages have dead letters", async || {
            let found = rig.dead_letters().await.len();
            ensure(found >= letters, found.to_string())
        })
        .await;
        daemon.kill();
    }
    let daemon = Daemon::start(&settings, &[]);
    isolated(&rig, &poisons, 30).await;
    daemon.stop().await;
}

/// Starts a daemon on five messages that an earlier client has left unsettled. The third is
/// malformed. Returns whether the daemon has lost a connection before it found that message.
async fn restart_with_malformed_among_unsettled(max_deliver: i64) -> bool {
    let plan = RigPlan::redelivering().durable("max_deliver", max_deliver);
    let rig = plan.start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 2])
        .await;
    raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 2])
        .await;

    raw.pull_and_leave(5).await;

    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    isolated(&rig, &[3], 5).await;
    assert_eq!(bytes(&letter(&rig, 3).await, "payload_base64"), BODY);
    daemon.ready().await;
    let log = daemon.log();
    let (before, _) = log.split_once("this message is malformed").unwrap();
    before.contains("the connection was lost while messages were unsettled")
}

#[tokio::test]
async fn a_restart_searches_at_once_only_if_a_lost_connection_could_use_up_the_deliveries() {
    let (unlimited, limited) = tokio::join!(
        Box::pin(restart_with_malformed_among_unsettled(-1)),
        Box::pin(restart_with_malformed_among_unsettled(20))
    );
    assert_eq!((unlimited, limited), (true, false));
}

#[tokio::test]
async fn one_whose_settlement_the_server_has_lost_is_settled_again() {
    let positions = "jetstream/$G/streams/SRC/obs";
    let mut rig = RigPlan::redelivering().start().await;
    rig.server.stop().await;
    let saved = rig.server.saved(positions);
    rig.server.restart().await;
    rig.client.publish("src.a", "{}").await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
    rig.client.publish("src.a", "{}").await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    isolated(&rig, &[2], 3).await;
    rig.server.stop().await;
    rig.server.set_back(positions, &saved);
    rig.server.restart().await;
    eventually("the server has delivered all messages again", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["delivered"]["stream_seq"] == 3, info.to_string())
    })
    .await;
    isolated(&rig, &[2], 3).await;
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn on_a_work_queue_the_raw_message_leaves_its_stream_only_for_its_dead_letter() {
    let rig = RigPlan::redelivering()
        .source("retention", "workqueue")
        .start()
        .await;
    let mut raw = RawClient::connect(&rig.server).await;
    let body = vec![0xAB_u8; 65_536 - NOT_UTF8.len()];
    raw.publish_with_block("src.a", NOT_UTF8, &body).await;
    rig.client.publish("src.a", "{}").await;
    let daemon = rig.daemon();
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), [2]);
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    let parts = rig.client.messages("DLQ").await;
    assert_eq!(
        parts.len(),
        2,
        "the message is too large for a letter in one part"
    );
    let data = parts
        .iter()
        .flat_map(|part| part.payload.clone())
        .collect::<Vec<u8>>();
    assert_eq!(data, [NOT_UTF8, &body].concat());
    assert_eq!(parts[0].header("Jetsink-Headers-Unread"), Some("true"));
}

const USERS: &str = r#"
authorization {
    users: [
        { user: admin, password: secret-of-admin }
        { user: daemon, password: secret-of-daemon, permissions: { publish: { deny: ["$JS.API.STREAM.MSG.GET.>"] } } }
    ]
}"#;

/// Without the permission to read the stream, good messages are stored. The malformed one stays on its stream,
/// readiness names it, and it ends no further connection.
async fn held_back_where_it_cannot_be_read(block: &'static [u8], max_deliver: i64) {
    // A stall of the daemon must not let the malformed message come again.
    let mut plan = RigPlan::default()
        .durable("ack_wait", 5_000_000_000_u64)
        .server(USERS)
        .durable("max_deliver", max_deliver);
    plan.login = Some(("admin", "secret-of-admin"));
    let rig = plan.start().await;
    rig.client.publish("src.a", "{}").await;
    let mut raw = RawClient::connect_as(&rig.server, "admin", "secret-of-admin").await;
    raw.publish_with_block("src.a", block, BODY).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 6])
        .await;
    let password = rig.folder().join("password");
    fs::write(&password, "secret-of-daemon\n").unwrap();
    let mut settings = rig.settings();
    settings
        .set("nats.user", "daemon")
        .set("nats.password_file", password.to_str().unwrap());
    let mut daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&[1, 3, 4, 5, 6, 7, 8]).await;
    let held = async |daemon: &Daemon| {
        daemon
            .metrics()
            .await
            .map(|metrics| metrics.sum("jetsink_undeliverable_held_messages", &[]))
    };
    eventually("jetsink holds the malformed message back", async || {
        let held = held(&daemon).await?;
        ensure(held == 1.0, held.to_string())
    })
    .await;
    daemon.not_ready_because("undeliverable_message").await;
    daemon.logs("$JS.API.STREAM.MSG.GET.SRC").await;
    daemon.logs("stream_sequence=2").await;
    let connects = async |daemon: &Daemon| {
        daemon
            .metrics()
            .await
            .map(|metrics| metrics.sum("jetsink_connects_total", &[]))
    };
    let before = connects(&daemon).await.unwrap();
    holds_until(
        daemon.idles(8),
        "no connection is lost any more",
        async || {
            let now = connects(&daemon).await?;
            ensure(now == before, format!("{before} {now}"))
        },
    )
    .await;
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[1, 3, 4, 5, 6, 7, 8, sequence]).await;
    eventually(
        "every message but the malformed one is settled",
        async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let left = (&info["num_ack_pending"], &info["ack_floor"]["stream_seq"]);
            ensure(left == (&1.into(), &1.into()), info.to_string())
        },
    )
    .await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
    // With the permission, the next daemon reads the malformed message and dead-letters it.
    rig.server.configure(&format!(
        "max_payload: 65536\n{}",
        USERS.replace(
            ", permissions: { publish: { deny: [\"$JS.API.STREAM.MSG.GET.>\"] } }",
            ""
        )
    ));
    rig.server.reload();
    let daemon = Daemon::start(&settings, &[]);
    isolated(&rig, &[2], sequence).await;
    daemon.stop().await;
}

#[tokio::test]
async fn without_the_permission_to_read_it_is_named_and_held_back() {
    tokio::join!(
        held_back_where_it_cannot_be_read(NOT_UTF8, 4),
        held_back_where_it_cannot_be_read(NOT_UTF8, -1),
    );
}

#[tokio::test]
async fn a_window_above_ten_thousand_is_read_from_its_top() {
    let plan = RigPlan::redelivering()
        .durable("max_ack_pending", 2000)
        .durable("filter_subject", "src.a");
    let rig = plan.clone().start().await;
    let mut settings = rig.settings_for_small();
    settings
        .set("delivery.batch_size", 500)
        .set("delivery.crash_limit", 100);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    // A rejection that waits for its dead letter keeps the ack floor at 0.
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    rig.client.publish_many("src.a", oversized(1)).await;
    rig.client
        .publish_many("src.other", vec![b"{}".to_vec(); 500])
        .await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 10_500])
        .await;
    eventually("the good messages are written", async || {
        let found = sequences(&rig.sink()).len();
        ensure(found == 10_500, found.to_string())
    })
    .await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
    raw.publish_with_block("src.other", NOT_UTF8, BODY).await;
    eventually("jetsink has found the malformed message", async || {
        let found = daemon
            .metrics()
            .await?
            .sum("jetsink_undeliverable_messages_total", &[]);
        ensure(found == 1.0, found.to_string())
    })
    .await;
    let deaths = daemon
        .metrics()
        .await
        .unwrap()
        .sum("jetsink_client_deaths_total", &[]);
    assert!(
        deaths <= 2.0,
        "jetsink must search the last deliveries first: {deaths} deaths of the client"
    );
    rig.client.create_stream(&plan.dead_letters).await;
    rig.drained().await;
    assert_eq!(
        rig.dead_letters().await,
        [1, 11_002],
        "none for the other subject"
    );
    daemon.ready().await;
    daemon.stop().await;
}

/// All values that a reader of a dead letter can find in it, decoded.
fn said(letter: &Stored) -> String {
    let mut all = format!(
        "{} {}",
        letter.headers,
        String::from_utf8_lossy(&letter.payload)
    );
    let encoded = [
        letter.header("Jetsink-Original-Headers").map(str::to_owned),
        serde_json::from_slice::<Value>(&letter.payload)
            .ok()
            .and_then(|record| record["headers_base64"].as_str().map(str::to_owned)),
    ];
    for text in encoded.iter().flatten() {
        all.push_str(&String::from_utf8_lossy(&STANDARD.decode(text).unwrap()));
    }
    all
}

#[tokio::test]
async fn no_secret_of_a_broken_header_block_comes_into_a_letter() {
    tokio::join!(
        no_secret_comes_into_a_letter(ServerKind::New),
        no_secret_comes_into_a_letter(ServerKind::Old)
    );
}

async fn no_secret_comes_into_a_letter(kind: ServerKind) {
    // The headers are so large that the dead letter has two parts, and the cut is within the secret.
    let padding = "p".repeat(32_500);
    let large = format!(
        "NATS/1.0\r\nX-A: kept{padding}\r\nAuthorization: Bearer s3cret{}\r\nno colon{}\r\n\r\n",
        "s3cret".repeat(20),
        "q".repeat(32_000)
    );
    let rig = RigPlan::redelivering().on(kind).start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", large.as_bytes(), b"{}")
        .await;
    let daemon = rig.daemon();
    rig.drained().await;
    let letters = rig.client.messages("DLQ").await;
    let all: String = letters.iter().map(said).collect();
    assert!(
        letters.len() == 2 && all.contains("kept") && !all.contains("s3cret"),
        "{}",
        letters.len()
    );
    daemon.stop().await;
    let block =
        b"NATS/1.0\r\nX-A: kept\rAuthorization: Bearer s3cret-1\r\ncookie : s3cret-2\r\n s3cret-3\r\n\
                  X-Api-Key:s3cret-4\nY: \xff\r\n\r\n";
    for (format, body) in [
        ("json", BODY.to_vec()),
        ("original", BODY.to_vec()),
        ("original", vec![b'x'; 65_536 - block.len()]),
    ] {
        let rig = RigPlan::redelivering().on(kind).start().await;
        let mut raw = RawClient::connect(&rig.server).await;
        raw.publish_with_block("src.a", block, &body).await;
        let mut settings = rig.settings();
        settings.set("dead_letter.format", format);
        let daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        let letters = rig.client.messages("DLQ").await;
        assert_eq!(
            letters.len(),
            if body.len() > 60_000 { 2 } else { 1 },
            "{format}"
        );
        let all: String = letters.iter().map(said).collect();
        assert!(!all.contains("s3cret"), "{format}: {all}");
        assert!(
            all.contains("kept") && all.contains("[redacted by jetsink]"),
            "{format}: the letter has the other headers: {all}"
        );
        let log = daemon.log();
        daemon.stop().await;
        assert!(!log.contains("s3cret"));
    }
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn while_the_dead_letter_stream_is_gone_the_good_ones_flow_and_nothing_is_lost() {
        let plan = RigPlan::redelivering().durable("max_deliver", 4);
        let rig = plan.clone().start().await;
        let mut daemon = rig.daemon();
        daemon.ready().await;
        rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
        let mut raw = RawClient::connect(&rig.server).await;
        raw.publish_with_block("src.a", NOT_UTF8, BODY).await;
        rig.client
            .publish_many("src.a", vec![b"{}".to_vec(); 5])
            .await;
        rig.sink_holds(&[2, 3, 4, 5, 6]).await;
        daemon.not_ready_because("dead_letter_unavailable").await;
        let only_one_is_pending = async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            ensure(info["num_ack_pending"] == 1, info.to_string())
        };
        eventually("the good messages are settled", only_one_is_pending).await;
        // Longer than four ack waits: without in-progress answers the server would have given up on the malformed message.
        stays(
            Duration::from_secs(10),
            "the malformed message is parked and not settled",
            only_one_is_pending,
        )
        .await;
        rig.client.create_stream(&plan.dead_letters).await;
        isolated(&rig, &[1], 6).await;
        let deaths = daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_client_deaths_total", &[]);
        assert!(
            deaths <= 2.0,
            "the malformed message was delivered again: {deaths} deaths of the client"
        );
        daemon.ready().await;
        daemon.stop().await;
    }
}
