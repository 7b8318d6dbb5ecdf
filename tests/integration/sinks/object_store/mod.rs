//! The object_store sink with a real S3 server. DuckDB reads the objects as a table.

mod listings;
mod local;
mod mock;
mod providers;
mod requests;
pub(crate) mod upgrade;

use std::fs;
use std::time::Duration;

use jetsink_harness::audit::files_below;
use jetsink_harness::servers::Bucket;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, Settings, ensure, eventually, eventually_promptly, free_port,
    number_from_env, small, tool,
};
use rustix::process::Signal;
use serde_json::json;

/// The request and its response are late by this time, so an upload takes longer than the ack wait of two seconds.
const LATE: Duration = Duration::from_millis(1200);
/// Where a daemon ends by itself.
const BOUNDARIES: [&str; 3] = [
    "object_store.before_upload",
    "runner.before_ack",
    "runner.after_ack",
];

fn settings(rig: &Rig, bucket: &Bucket, format: &str) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink");
    bucket.choose(&mut settings);
    settings.set("sink.object_store.format", format);
    settings
}

/// Messages that are not delivered or not settled.
async fn unsettled(rig: &Rig) -> u64 {
    let info = rig.client.consumer_info("SRC", "w").await;
    info["num_pending"].as_u64().unwrap() + info["num_ack_pending"].as_u64().unwrap()
}

/// The sequences that are in the bucket more than once.
async fn repeated(bucket: &Bucket, format: &str) -> Vec<u64> {
    let sequences = bucket.select("stream_sequence", format).await;
    let sequences: Vec<_> = sequences.lines().collect();
    sequences
        .windows(2)
        .filter(|pair| pair[0] == pair[1])
        .map(|pair| pair[0].parse().unwrap())
        .collect()
}

/// `JETSINK_KILLS` sets how often a daemon is killed; after twelve times everything begins anew.
async fn survives_kills(format: &str) {
    let kills: u64 = number_from_env("JETSINK_KILLS", 12);
    for _ in 0..kills.div_ceil(12) {
        survives_twelve_kills(format).await;
    }
}

/// In each round another daemon is killed and gets another batch size. Two of the three daemons also end by themselves at a boundary. The
/// S3 server and the NATS server are killed once, the durable is reset once, and for a while each upload takes longer than the ack wait.
async fn survives_twelve_kills(format: &str) {
    let (mut rig, mut bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let settings = settings(&rig, &bucket, format);
    let start = |number: usize| {
        let mut settings = settings.clone();
        settings.set("delivery.batch_size", [30, 61, 92, 43][number % 4]);
        let point = format!("{}:{}", BOUNDARIES[number / 3 % 3], 1 + number % 3);
        let ends_at = [("JETSINK_FAILPOINT", &*point)];
        Daemon::start(&settings, if number % 3 == 2 { &[] } else { &ends_at })
    };
    let mut daemons = [start(0), start(1), start(2)];
    // The messages whose deliveries the server may have forgotten. Two daemons can then hold such a
    // message (docs/guides/object-storage.md#each-message-once).
    let mut forgotten = Vec::new();
    for kill in 1..=12 {
        rig.client.publish_many("src.a", small(200)).await;
        if kill == 6 {
            let before = unsettled(&rig).await;
            eventually("some messages are settled all the same", async || {
                let now = unsettled(&rig).await;
                // After a stall of the test, `before` can be 0 already.
                let has_progressed = now < before || now == 0;
                ensure(has_progressed, format!("{now} of {before} are left"))
            })
            .await;
            bucket.proxy.open();
        }
        // Somewhere between the first and the last message of the round.
        let wanted = (kill - 1) * 200 + kill * 37 % 190;
        let floor = eventually_promptly("some messages of this round are settled", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let floor = info["ack_floor"]["stream_seq"].as_u64().unwrap();
            ensure(floor >= wanted, format!("{floor} of {wanted}: {info}")).map(|()| floor)
        })
        .await;
        let number = usize::try_from(kill).unwrap();
        daemons[number % 3].kill();
        match kill {
            3 => {
                // While SeaweedFS warms up, it stalls uploads for longer than the ack wait.
                bucket.kill();
                bucket.proxy.refuse();
                bucket.restart().await;
                bucket.proxy.open();
            }
            5 => bucket.proxy.slow_down(LATE),
            7 => {
                rig.server.kill();
                rig.server.restart().await;
            }
            // After a reset to sequence 1 the server can report the old position (docs/internals/architecture.md).
            9 => drop(
                rig.client
                    .api("CONSUMER.RESET.SRC.w", &json!({ "seq": 2 }))
                    .await,
            ),
            _ => {}
        }
        daemons[number % 3] = start(number);
        if matches!(kill, 7 | 9) {
            forgotten.extend(floor + 1..=kill * 200);
            rig.drained().await;
        }
    }
    rig.drained().await;
    daemons.iter_mut().for_each(Daemon::kill);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    let (_, distinct) = bucket.counts(format).await;
    assert_eq!(distinct, 2400);
    let mut duplicates = repeated(&bucket, format).await;
    duplicates.retain(|sequence| !forgotten.contains(sequence));
    assert_eq!(duplicates, [0_u64; 0]);
}

#[tokio::test]
async fn a_single_daemon_writes_each_message_once_although_the_server_forgets_deliveries() {
    let mut rig = RigPlan::redelivering().start().await;
    let bucket = Bucket::start().await;
    let format = "ndjson.zst";
    let mut daemon = Daemon::start(&settings(&rig, &bucket, format), &[]);
    // The redeliveries arrive while the first deliveries are being uploaded.
    bucket.proxy.slow_down(Duration::from_millis(100));
    let rounds = number_from_env("JETSINK_SERVER_FAULTS", 2);
    for round in 0..rounds {
        daemon.ready().await;
        let sequences = rig.client.publish_many("src.a", small(200)).await;
        if round % 2 == 0 {
            rig.server.kill();
            rig.server.restart().await;
        } else {
            let start = json!({ "seq": sequences[0] });
            rig.client.api("CONSUMER.RESET.SRC.w", &start).await;
        }
        rig.drained().await;
    }
    daemon.stop().await;
    assert_eq!(bucket.counts(format).await, (rounds * 200, rounds * 200));
}

#[tokio::test]
async fn three_daemons_that_are_killed_write_each_message_once_in_lines() {
    survives_kills("ndjson.zst").await;
}

#[tokio::test]
async fn three_daemons_that_are_killed_write_each_message_once_in_parquet() {
    survives_kills("parquet").await;
}

#[tokio::test]
async fn an_error_names_the_missing_key_or_the_address() {
    let rig = Rig::start().await;
    let address = format!("127.0.0.1:{}", free_port());
    let url = format!("http://{address}");
    let mut settings = rig.settings();
    settings.unset("sink");
    settings
        .set("sink.type", "object_store")
        .set("sink.object_store.url", "s3://events");
    settings.set("sink.object_store.endpoint", &*url);
    let says = async |settings: &Settings, text: &str| {
        // Where the AWS client asks for the identity of the machine.
        let mut daemon = Daemon::start(
            settings,
            &[("AWS_METADATA_ENDPOINT", &url), ("K", "secret")],
        );
        daemon.not_ready_because("sink_down").await;
        daemon.logs(text).await;
    };
    says(
        &settings,
        "set access_key_id and secret_access_key_file, or the variables AWS_ACCESS_KEY_ID",
    )
    .await;
    settings
        .set("sink.object_store.access_key_id", "a")
        .set("sink.object_store.secret_access_key_env", "K");
    says(&settings, &format!("cannot connect to {address}")).await;
}

#[tokio::test]
async fn an_outage_of_the_store_costs_no_message() {
    let (rig, mut bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let clock = bucket.key().with_file_name("clock");
    let library = tool("faketime");
    fs::write(&clock, "+0").unwrap();
    let its_clock = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("FAKETIME_CACHE_DURATION", "1"),
    ];
    let mut daemon = Daemon::start(&settings(&rig, &bucket, "parquet"), &its_clock);
    daemon.ready().await;
    for outage in 0..3 {
        match outage {
            0 => bucket.kill(),
            1 => fs::write(&clock, "+1h").unwrap(),
            _ => bucket.change_secret("another-secret").await,
        }
        rig.client.publish_many("src.a", small(50)).await;
        daemon.not_ready_because("sink_down").await;
        match outage {
            0 => bucket.restart().await,
            1 => fs::write(&clock, "+0").unwrap(),
            _ => fs::write(bucket.key(), "another-secret").unwrap(),
        }
        rig.drained().await;
        daemon.ready().await;
    }
    daemon.stop().await;
    assert_eq!(bucket.counts("parquet").await, (150, 150));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_missing_bucket_costs_no_message() {
    let rig = RigPlan::redelivering().start().await;
    let bucket = Bucket::start().await;
    let mut daemon = Daemon::start(&settings(&rig, &bucket, "parquet"), &[]);
    daemon.ready().await;
    let aside = bucket.folder().with_extension("aside");
    fs::rename(bucket.folder(), &aside).unwrap();
    rig.client.publish_many("src.a", small(50)).await;
    daemon.not_ready_because("sink_down").await;
    fs::rename(&aside, bucket.folder()).unwrap();
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(bucket.counts("parquet").await, (50, 50));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn the_guarantee_follows_from_the_key_and_never_drops_while_jetsink_runs() {
    let (rig, bucket) = (
        RigPlan::unlimited_deliveries().start().await,
        Bucket::start().await,
    );
    let mut settings = settings(&rig, &bucket, "parquet");
    settings.set("sink.object_store.access_key_id", "guest");
    bucket.allow_guest(&["s3:PutObject", "s3:GetObject"]).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon
        .not_ready_because("check that the credentials may list the bucket")
        .await;

    bucket
        .allow_guest(&["s3:PutObject", "s3:GetObject", "s3:ListBucket"])
        .await;
    daemon.ready().await;
    assert!(
        daemon.log().contains("so it stores each message once"),
        "{}",
        daemon.log()
    );

    bucket.allow_guest(&["s3:PutObject"]).await;
    rig.client.publish_many("src.a", small(50)).await;
    daemon
        .not_ready_because("to continue without deduplication")
        .await;
    daemon.stop().await;
    assert_eq!(unsettled(&rig).await, 50);

    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert!(
        daemon
            .log()
            .contains("so it stores each message at least once"),
        "{}",
        daemon.log()
    );
    assert_eq!(bucket.counts("parquet").await, (50, 50));
}

#[tokio::test]
async fn a_store_that_is_silent_at_the_start_is_reported_and_tried_again() {
    let (rig, bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    bucket.proxy.silence();
    let mut daemon = Daemon::start(&settings(&rig, &bucket, "parquet"), &[]);
    daemon.not_ready_because("the store did not respond").await;
    bucket.proxy.open();
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    assert_eq!(bucket.counts("parquet").await, (5, 5));
}

#[tokio::test]
async fn a_metric_says_what_closed_each_object() {
    let (rig, bucket) = (
        RigPlan::unlimited_deliveries().start().await,
        Bucket::start().await,
    );
    let mut settings = settings(&rig, &bucket, "parquet");
    settings
        .set("delivery.batch_size", 10)
        .set("delivery.batch_bytes", "128KiB")
        .linger("5s");
    // Two full batches, two large messages that leave no room for the third, and the third.
    rig.client.publish_many("src.a", small(20)).await;
    rig.client
        .publish_many("src.a", vec![vec![b'x'; 50_000]; 3])
        .await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let metrics = daemon.metrics().await.unwrap();
    let closed_by = |end| metrics.sum("jetsink_batches_total", &[&format!("closed_by=\"{end}\"")]);
    assert_eq!(
        ["batch_size", "batch_bytes", "linger", "recovery"].map(closed_by),
        [2.0, 1.0, 1.0, 0.0]
    );
}

#[tokio::test]
async fn a_folder_that_the_store_refuses_makes_no_dead_letters_and_no_small_objects() {
    let (rig, bucket) = (
        RigPlan::unlimited_deliveries().start().await,
        Bucket::start().await,
    );
    let mut settings = settings(&rig, &bucket, "parquet");
    settings
        .set("sink.object_store.partition", "subject")
        .set("delivery.max_attempts", 1);
    settings.set("delivery.batch_size", 100).linger("10s");
    let blocked = bucket.folder().join("archive/src.a");
    fs::create_dir(blocked.parent().unwrap()).unwrap();
    fs::write(&blocked, "a file where the directory belongs").unwrap();
    rig.client.publish_many("src.a", small(50)).await;
    rig.client.publish_many("src.b", small(50)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon
        .not_ready_because("messages that wait for directory /src.a: 50")
        .await;
    assert_eq!(bucket.counts("parquet").await, (50, 50));
    fs::remove_file(&blocked).unwrap();
    rig.drained().await;
    assert_eq!(bucket.counts("parquet").await, (100, 100));
    assert_eq!(fs::read_dir(&blocked).unwrap().count(), 1);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_daemon_that_stood_still_uploads_no_delivery_that_waited_in_its_socket() {
    let (rig, bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let mut settings = settings(&rig, &bucket, "parquet");
    settings.set("consumer.expires", "4s");
    let mut paused = Daemon::start(&settings, &[]);
    paused.ready().await;
    rig.has_open_pull().await;
    paused.signal(Signal::STOP);
    rig.client.publish_many("src.a", small(10)).await;
    // This daemon writes files. So the bucket does not show its messages, as during an upload.
    let other = Daemon::start(&rig.settings(), &[]);
    rig.drained().await;
    other.stop().await;
    paused.signal(Signal::CONT);
    rig.client.publish_many("src.a", small(1)).await;
    rig.drained().await;
    paused.stop().await;
    assert_eq!(bucket.counts("parquet").await, (1, 1));
}

#[tokio::test]
async fn duckdb_reads_times_of_all_years_in_microseconds() {
    let (rig, bucket) = (
        RigPlan::unlimited_deliveries().start().await,
        Bucket::start().await,
    );
    let mut settings = settings(&rig, &bucket, "parquet");
    settings
        .set("sink.object_store.columns.due.value", "payload.due")
        .set("sink.object_store.columns.due.type", "time");
    for due in [
        "0001-01-01T00:00:00Z",
        "2026-12-24T18:00:00.123456789+01:00",
        "9999-12-31T23:59:59Z",
        "2026-12-24T18:00:00",
    ] {
        rig.client
            .publish("src.a", json!({ "due": due }).to_string())
            .await;
    }
    let _daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert_eq!(
        bucket.select(
            "make_timestamp(epoch_us(due)), epoch_us(timestamp) = timestamp_ns // 1000, subject",
            "parquet"
        ).await,
        "0001-01-01 00:00:00,true,src.a\n2026-12-24 17:00:00.123456,true,src.a\n9999-12-31 23:59:59,true,src.a\n"
    );
    assert_eq!(rig.dead_letters().await, [4], "a time needs its offset");
}

#[tokio::test]
async fn a_repair_of_a_bucket_from_flags_needs_the_typed_columns() {
    let (shell, bucket) = (Shell::new(ServerKind::New).await, Bucket::start().await);
    let credentials = format!(
        "export AWS_ENDPOINT={} AWS_ACCESS_KEY_ID=jetsink AWS_SECRET_ACCESS_KEY=$(cat {})",
        bucket.endpoint(),
        bucket.key().display()
    );
    let run = async |command: &str, flags: &str| {
        let line = format!(
            "{credentials}; jetsink {command} --stream ORDERS --to s3://events/archive {flags}"
        );
        shell.run(&line).await
    };
    let typed = "--format parquet --column id:integer=payload.order --until-end --dlq-init";
    for _ in 0..2 {
        shell.publish("orders.new", 1).await;
        run("run", typed).await.assert_success();
    }
    bucket
        .edit(|files| fs::remove_file(&files_below(files)[0]).unwrap())
        .await;

    for format in ["", "--format parquet"] {
        let refused = run("audit", &format!("{format} --repair 1 --yes")).await;
        assert_ended(&refused, 78, "leave out: id.");
    }
    run("audit", &format!("{typed} --repair 1 --yes"))
        .await
        .assert_success();
    assert_eq!(bucket.select("id", "parquet").await.trim(), "1\n1");
}
