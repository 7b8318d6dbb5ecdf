//! The object_store sink with a local directory.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{
    Daemon, Jetsink, Rig, RigPlan, ServerKind, Settings, Tmpfs, Trace, clean_command, ensure,
    eventually_promptly, number_from_env, output_of, small, tool,
};
use rustix::process::Signal;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};

const READERS: &str = include_str!("read_directory.py");
const SYNCS_AND_ACKS: &str = "write,writev,sendto,sendmsg,fsync,fdatasync,/^renameat";

fn settings(rig: &Rig, directory: &Path) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "object_store")
        .set("sink.object_store.directory", directory.to_str().unwrap())
        .set("sink.object_store.format", "parquet")
        .linger("50ms");
    settings
}

async fn select(columns: &str, directory: &Path) -> String {
    let query = format!(
        "SELECT {columns} FROM '{}/**/*.parquet'",
        directory.display()
    );
    let mut duckdb = clean_command(tool("duckdb"));
    duckdb.args(["-csv", "-noheader", "-c", &query]);
    output_of(duckdb).await.trim().to_owned()
}

async fn assert_each_once(directory: &Path, messages: usize) {
    let counts = select("count(*), count(DISTINCT stream_sequence)", directory).await;
    assert_eq!(counts, format!("{messages},{messages}"));
}

fn unfinished_files(directory: &Path) -> usize {
    let entries = fs::read_dir(directory.join(".jetsink")).unwrap();
    entries
        .filter(|entry| entry.as_ref().unwrap().path().extension() == Some("tmp".as_ref()))
        .count()
}

/// The calls that have succeeded before the first acknowledgement, in the order of their ends.
fn calls_before_ack(trace: &Trace) -> Vec<String> {
    let mut unfinished = HashMap::new();
    let mut ended = Vec::new();
    for call in trace.calls() {
        let thread = call.split(' ').next().unwrap().to_owned();
        if call.contains("+ACK") {
            return ended;
        } else if call.contains("<unfinished") {
            unfinished.insert(thread, call);
        } else {
            let start = unfinished.remove(&thread).unwrap_or_default();
            ended.extend(call.ends_with("= 0").then(|| start + &call));
        }
    }
    panic!("nothing was acknowledged: {ended:#?}");
}

#[track_caller]
fn position(calls: &[String], name: &str, argument: &str) -> usize {
    let found = calls
        .iter()
        .position(|call| call.contains(name) && call.contains(argument));
    found.unwrap_or_else(|| panic!("no {name} of {argument}: {calls:#?}"))
}

/// `JETSINK_MESSAGES` sets the number of messages.
#[tokio::test]
async fn readers_see_each_message_once_during_writes_and_after_three_kills() {
    let messages: usize = number_from_env("JETSINK_MESSAGES", 4000);
    let rig = RigPlan::redelivering()
        .durable("max_ack_pending", 20_000)
        .start()
        .await;
    let directory = rig.sink();
    let mut settings = settings(&rig, &directory);
    let mut with_batches = |size: i64| settings.set("delivery.batch_size", size).clone();
    rig.client.publish_many("src.a", small(messages)).await;

    let before_ack = [("JETSINK_FAILPOINT", "runner.before_ack:2")];
    Daemon::start(&with_batches(70), &before_ack)
        .exit_code()
        .await;
    let mut readers = Jetsink::program(tool("iceberg-readers"))
        .args(["-c", READERS])
        .arg(&directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn();
    let mut counts = BufReader::new(readers.stdout.take().unwrap()).lines();
    counts.next_line().await.unwrap().expect("the first read");

    let before_rename = Trace::injecting("/^renameat:error=EIO:signal=KILL");
    let mut daemon = Daemon::start_under(before_rename.launcher(), &with_batches(110), &[]);
    assert_eq!(daemon.exit_code().await, None);
    assert!(unfinished_files(&directory) > 0);

    let mut daemon = Daemon::start(&with_batches(190), &[]);
    eventually_promptly("half of the messages are delivered", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
        ensure(delivered * 2 >= messages as u64, info.to_string())
    })
    .await;
    daemon.kill();

    let mut daemon = Daemon::start(&with_batches(1000), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    drop(readers.stdin.take());
    assert_eq!(
        counts.next_line().await.unwrap(),
        Some(format!("{messages} {messages}"))
    );
    assert_eq!(unfinished_files(&directory), 0);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_new_or_found_file_and_its_directories_are_synced_before_the_acknowledgement() {
    let rig = Rig::start().await;
    let directory = rig.folder().join("new/lake");
    let mut settings = settings(&rig, &directory);
    settings.set("sink.object_store.partition", "{tokens[0]}/{tokens[1]}");
    rig.client.publish("src.a", "{}").await;
    let run = async || {
        let trace = Trace::of(SYNCS_AND_ACKS);
        let daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
        rig.drained().await;
        daemon.stop().await;
        calls_before_ack(&trace)
    };
    let directories = ["/lake>", "/lake/src>", "/lake/src/a>"];

    let calls = run().await;
    let renamed = position(&calls, "renameat", ".parquet");
    assert!(position(&calls, "fdatasync(", "/.jetsink/.jetsink-0.tmp>") < renamed);
    position(&calls, "fsync(", "/new>");
    position(&calls, "fsync(", &format!("{}>", rig.folder().display()));
    for directory in directories {
        position(&calls[renamed..], "fsync(", directory);
    }

    rig.client.api("CONSUMER.DELETE.SRC.w", &json!(null)).await;
    rig.client
        .create_consumer("SRC", &RigPlan::default().durable)
        .await;
    let calls = run().await;
    assert!(!calls.concat().contains(".parquet"), "{calls:#?}");
    for directory in directories {
        position(&calls, "fsync(", directory);
    }
    assert_each_once(&directory, 1).await;
}

#[tokio::test]
async fn a_disk_without_room_for_the_file_is_an_outage() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let disk = Tmpfs::mount("48k");
    let mut daemon = Daemon::start(&settings(&rig, disk.path()), &[]);
    daemon.ready().await;
    // A small probe would fit on the disk, and this message cannot be compressed.
    let mut payload = vec![0_u8; 60_000];
    getrandom::fill(&mut payload).unwrap();
    rig.client.publish("src.a", payload).await;
    daemon.not_ready_because("sink_down").await;
    daemon.logs("free space on this file system").await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(info["ack_floor"]["stream_seq"], 0);

    disk.resize("1m");
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    assert_each_once(disk.path(), 1).await;
    assert_eq!(unfinished_files(disk.path()), 0);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_directory_that_is_moved_away_is_an_outage_until_it_returns() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut daemon = Daemon::start(&settings(&rig, &rig.sink()), &[]);
    daemon.ready().await;
    let elsewhere = rig.folder().join("elsewhere");
    fs::rename(rig.sink(), &elsewhere).unwrap();
    rig.client.publish_many("src.a", small(5)).await;
    daemon.not_ready_because("sink_down").await;
    assert!(!rig.sink().exists());
    fs::rename(&elsewhere, rig.sink()).unwrap();
    rig.drained().await;
    assert_each_once(&rig.sink(), 5).await;
}

#[tokio::test]
async fn a_second_daemon_waits_and_leaves_the_unfinished_files_of_the_first_alone() {
    let rig = RigPlan::redelivering().start().await;
    let settings = settings(&rig, &rig.sink());
    let mut first = Daemon::start(&settings, &[]);
    first.ready().await;
    let unfinished = rig.sink().join(".jetsink/.jetsink-0.tmp");
    fs::write(&unfinished, "PAR1").unwrap();
    let second = Daemon::start(&settings, &[]);
    second.logs("another daemon of this pipeline").await;
    assert!(unfinished.exists());

    first.kill();
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    assert!(!unfinished.exists());
    assert_each_once(&rig.sink(), 5).await;
}

#[tokio::test]
async fn a_directory_belongs_to_one_pipeline() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let run = async |flags: &str| {
        let line = format!("jetsink run --stream ORDERS --until-end --dlq-init {flags}");
        shell.run(&line).await
    };
    run("--to lake/lines").await.assert_success();
    run("--to lake/inner --format parquet")
        .await
        .assert_success();
    for flags in [
        "--to lake/lines --format parquet",
        "--to lake/inner",
        "--to lake/inner --format parquet --subject orders.new",
    ] {
        assert_ended(&run(flags).await, 78, "a directory of its own");
    }
    // The files of the inner pipelines neither replace nor duplicate those of the outer one.
    run("--to lake --format parquet --set sink.object_store.partition=none")
        .await
        .assert_success();
    let audit = shell
        .run("ls lake/*.parquet && jetsink audit --stream ORDERS --to lake --strict")
        .await;
    audit.assert_success();
}

#[tokio::test]
async fn generated_pipelines_are_checked_redriven_repaired_and_restored() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    shell
        .client
        .publish("orders.new", r#"{"order":"seven"}"#)
        .await;
    let script = r#"set -ex
        jetsink init --stream '*' --to lake --format parquet --column id:integer=payload.order
        jetsink dlq init -c pipelines
        jetsink check --connect -c pipelines
        test ! -e lake
        jetsink run -c pipelines --until-end
        rm -r lake/ORDERS/dt=*
        jetsink audit -c pipelines && exit 1
        jetsink audit -c pipelines/ORDERS.toml --repair 1..3 --yes
        echo '{"order":7}' | jetsink dlq redrive 1 -c pipelines/ORDERS.toml --through-pipeline --payload - --yes
        jetsink audit -c pipelines
        nats stream add COPY --subjects 'copy.>' --defaults
        jetsink restore -c pipelines/ORDERS.toml --sequence ..2 --to COPY --to-subject 'copy.{subject}' --yes
        jetsink restore --from lake/ORDERS --stream ORDERS --to COPY --to-subject 'copy.{subject}' --yes"#;
    shell.run(script).await.assert_success();
    let stored = select(
        "sum(id), count(dt), count(hour)",
        &shell.path("lake/ORDERS"),
    )
    .await;
    assert_eq!(stored, "10,4,4");
    assert_eq!(shell.client.messages("COPY").await.len(), 4);
}

#[tokio::test]
async fn a_repair_from_flags_refuses_to_leave_out_the_typed_columns() {
    let shell = Shell::new(ServerKind::New).await;
    let plain = "--stream ORDERS --to lake";
    let written = format!(
        "{plain} --format parquet --column id:integer=payload.order --until-end --dlq-init"
    );
    let run = async |line: String| shell.run(&line).await;
    for _ in 0..3 {
        shell.publish("orders.new", 1).await;
        run(format!("jetsink run {written}")).await.assert_success();
    }
    let lose = "rm $(ls lake/*/*/*.parquet | head -1)";

    let refused = run(format!("{lose}; jetsink audit {plain} --repair 1 --yes")).await;
    assert_ended(&refused, 78, "leave out: id.");
    assert!(refused.err.contains("-c FILE"));
    assert_each_once(&shell.path("lake"), 2).await;
    let needless = run(format!("jetsink audit {plain} --repair 2 --yes")).await;
    needless.assert_success();

    let repaired = run(format!("jetsink audit {written} --repair 1 --yes --json")).await;
    let repaired = repaired.assert_success();
    assert!(repaired.out.starts_with(b"{") && !repaired.err.contains("warning"));
    assert_eq!(select("count(id)", &shell.path("lake")).await, "3");

    let other = "--column other:text=subject --repair 1 --yes";
    let warned = run(format!("{lose}; jetsink audit {plain} {other}")).await;
    assert_ended(&warned, 0, "stored files have: id");

    let damage = "for file in lake/*/*/*.parquet; do echo damaged >$file; done";
    let unblocked = run(format!(
        "{lose}; {damage}; jetsink audit {plain} --repair 1 --yes"
    ))
    .await;
    assert!(
        unblocked.combined().contains("Wrote 1 message"),
        "{unblocked:?}"
    );
}

#[tokio::test]
async fn a_directory_without_records_accepts_another_durable() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    for destination in ["lake --format parquet", "lines"] {
        let run = async |condition: &str| {
            let flags = format!("--stream ORDERS --to {destination} --until-end --dlq-init");
            shell
                .run(&format!(
                    "jetsink run {flags} --where 'payload.order {condition}'"
                ))
                .await
        };
        assert_ended(&run("> 5").await, 0, "0 stored");
        assert_ended(&run("> 0").await, 0, "3 stored");
        assert_ended(&run("> 5").await, 78, "a directory of its own");
    }
}

#[tokio::test]
async fn a_restore_takes_the_name_of_the_stream_from_the_directory() {
    let shell = Shell::new(ServerKind::New).await;
    for (name, subjects) in [("PAYMENTS", "payments.>"), ("COPY", "copy.>")] {
        let stream = json!({ "name": name, "subjects": [subjects] });
        shell.client.create_stream(&stream).await;
    }
    shell.publish("orders.new", 3).await;
    shell.publish("payments.new", 2).await;
    for stream in ["ORDERS", "PAYMENTS"] {
        let line = format!(
            "jetsink run --stream {stream} --to lake/{stream} --format parquet --until-end --dlq-init"
        );
        shell.run(&line).await.assert_success();
    }
    let restore = async |from: &str| {
        let line = format!(
            "jetsink restore --from {from} --to COPY --to-subject 'copy.{{subject}}' --yes"
        );
        shell.run(&line).await
    };
    assert_ended(&restore("lake").await, 1, "choose one with --stream");
    restore("lake --stream PAYMENTS").await.assert_success();
    assert_eq!(shell.client.messages("COPY").await.len(), 2);
    for from in [
        "lake/ORDERS",
        "lake/ORDERS/dt=*",
        "lake/ORDERS --stream RENAMED",
    ] {
        shell.client.api("STREAM.DELETE.COPY", &json!(null)).await;
        let stream = json!({ "name": "COPY", "subjects": ["copy.>"] });
        shell.client.create_stream(&stream).await;
        restore(from).await.assert_success();
        assert_eq!(shell.client.messages("COPY").await.len(), 3, "{from}");
    }
}

#[tokio::test]
async fn only_a_daemon_with_the_default_linger_names_that_setting() {
    let shell = Shell::new(ServerKind::New).await;
    let line = "exec jetsink run --stream ORDERS --to lake --format parquet --dlq-init";
    for (flags, is_named) in [("", true), ("--set delivery.linger=10m", false)] {
        let job = shell.start(&format!("{line} {flags}"));
        job.logs("has bound").await;
        job.signal(Signal::TERM);
        let ended = job.ends().await.assert_success();
        assert_eq!(
            ended.err.contains("delivery.linger"),
            is_named,
            "{}",
            ended.err
        );
    }
    let backfill = shell.run(&format!("{line} --until-end")).await;
    assert!(!backfill.assert_success().err.contains("delivery.linger"));
}
