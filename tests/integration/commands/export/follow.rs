//! `--follow`.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, ensure, eventually};
use rustix::process::Signal;
use serde_json::json;

use super::{assert_no_consumer, guide_commands, sequences};

/// Waits until the file `seen` has this many lines.
async fn has_seen(shell: &Shell, count: usize) {
    eventually("the export prints the messages", async || {
        let text = std::fs::read_to_string(shell.path("seen")).unwrap_or_default();
        let lines = text.lines().count();
        ensure(lines >= count, format!("{lines} of {count} lines"))
    })
    .await;
}

#[tokio::test]
async fn following_continues_after_a_restart_and_ends_at_a_signal() {
    for kind in [ServerKind::New, ServerKind::Old] {
        let mut shell = Shell::new(kind).await;
        shell.publish("orders.new", 15).await;
        let job = shell.start(&format!("exec {} >seen", guide_commands("Following")));
        has_seen(&shell, 10).await;
        shell.publish("orders.new", 1500).await;
        shell.server.stop().await;
        shell.server.restart().await;
        let last = shell.client.publish("orders.new", "{}").await;
        let expected: Vec<_> = (6..=last).collect();
        has_seen(&shell, expected.len()).await;
        job.signal(Signal::INT);
        assert_ended(
            &job.ends().await,
            0,
            &format!("Exported {} messages", expected.len()),
        );
        assert_eq!(sequences(&shell.run("cat seen").await), expected);
    }
}

#[tokio::test]
async fn a_closed_pipe_ends_an_idle_export_and_a_file_is_refused() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let export = "jetsink export --stream ORDERS --follow";
    let ran = shell
        .run(&format!("set -o pipefail; {export} | head -1"))
        .await;
    assert_eq!(sequences(&ran.assert_success()), [1]);
    for flags in ["-o orders.ndjson", "--until now"] {
        assert_ended(
            &shell.run(&format!("{export} {flags}")).await,
            2,
            "--follow",
        );
    }
}

#[tokio::test]
async fn a_work_queue_is_polled_and_keeps_its_messages() {
    let shell = Shell::new(ServerKind::New).await;
    let queue = json!({ "name": "JOBS", "subjects": ["jobs"], "retention": "workqueue" });
    shell.client.create_stream(&queue).await;
    shell.publish("jobs", 1).await;
    let flags = "--last 0 --follow --where 'stream_sequence != 3'";
    let job = shell.start(&format!("exec jetsink export --stream JOBS {flags} >seen"));
    job.logs("can miss messages that are consumed").await;
    shell.publish("jobs", 3).await;
    has_seen(&shell, 2).await;
    assert_no_consumer(&shell, "JOBS").await;
    job.signal(Signal::TERM);
    job.ends().await.assert_success();
    assert_eq!(sequences(&shell.run("cat seen").await), [2, 4]);
    assert_eq!(shell.client.messages("JOBS").await.len(), 4);
}
