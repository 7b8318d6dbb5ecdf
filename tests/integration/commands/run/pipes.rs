//! `--to -` acknowledges only the lines that it has handed over.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, Trace, ensure, eventually};
use rustix::process::Signal;
use serde_json::Value;

const RUN: &str = "jetsink run --stream ORDERS --durable w --to -";

fn sequences(lines: &str) -> Vec<u64> {
    let sequence = |line| serde_json::from_str::<Value>(line).unwrap()["stream_sequence"].as_u64();
    lines.lines().map(|line| sequence(line).unwrap()).collect()
}

#[tokio::test]
async fn the_next_run_has_the_lines_that_a_failed_reader_has_not_read() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 20).await;
    let reader = "read -r first; read -r second; exit 1";
    shell
        .run(&format!("{RUN} --until-end | {{ {reader}; }}"))
        .await;
    let rest = shell.run(&format!("{RUN} --until-end >rest")).await;
    rest.assert_success();
    let rest = sequences(&fs::read_to_string(shell.path("rest")).unwrap());
    assert_eq!(rest, Vec::from_iter(3..=20));
}

#[tokio::test]
async fn a_slow_reader_gets_its_lines_in_order_and_none_twice_across_a_stop() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 600).await;
    shell.run("mkfifo pipe").await.assert_success();
    let reader = shell
        .start(r#"while read -r line; do printf '%s\n' "$line" >>read; sleep 0.05; done <pipe"#);
    let daemon = shell.start(&format!("exec {RUN} >pipe"));
    let read = || fs::read_to_string(shell.path("read")).unwrap_or_default();
    eventually("the reader has begun", async || {
        ensure(read().lines().count() > 3, daemon.log())
    })
    .await;
    daemon.signal(Signal::TERM);
    daemon.ends().await.assert_success();
    reader.ends().await.assert_success();
    let before_stop = sequences(&read());
    assert_eq!(before_stop, Vec::from_iter(1..=before_stop.len() as u64));

    let rest = shell.run(&format!("{RUN} --until-end >>read")).await;
    rest.assert_success();
    assert_eq!(sequences(&read()), Vec::from_iter(1..=600));
}

#[tokio::test]
async fn a_file_is_synced_before_the_acknowledgement() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let trace = Trace::of("write,writev,fdatasync,sendto,sendmsg");
    let strace = trace.launcher().join(" ");
    let ran = shell
        .run(&format!("{strace} {RUN} --until-end >lines"))
        .await;
    ran.assert_success();
    eventually("the sync comes first", async || {
        let calls = trace.calls();
        let place = |texts: [&str; 2]| {
            let has_all = |call: &String| texts.iter().all(|text| call.contains(text));
            calls.iter().position(has_all)
        };
        let synced = place(["fdatasync(", "/lines>"]);
        let acknowledged = place(["$JS.ACK.ORDERS.w.", "+ACK"]);
        ensure(synced.is_some() && synced < acknowledged, calls.join("\n"))
    })
    .await;
}
