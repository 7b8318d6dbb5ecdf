//! What happens to the stream, the server or the process in the middle of an export.

use jetsink_harness::shell::{Job, Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{assert_no_consumer, sequences};

/// More than the 4,000 messages that an export reads ahead of a full pipe.
const MESSAGES: u64 = 6000;
/// Passes one line on, and the others once the file `go` exists.
const GATE: &str = r#"{ IFS= read -r line; echo "$line"; echo blocked >&2;
    until [ -e go ]; do sleep 0.05; done; rm go; cat; }"#;

async fn filled_shell() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let count = usize::try_from(MESSAGES).unwrap();
    shell.publish("orders.new", count).await;
    shell
}

async fn start_blocked(shell: &Shell, flags: &str) -> Job {
    let line = format!("set -o pipefail; jetsink export --stream ORDERS {flags} | {GATE}");
    let job = shell.start(&line);
    job.logs("blocked").await;
    job
}

async fn release(shell: &Shell, job: Job) -> CommandOutput {
    std::fs::write(shell.path("go"), "").unwrap();
    job.ends().await
}

#[tokio::test]
async fn keys_that_change_during_an_export_have_their_current_values() {
    let shell = Shell::new(ServerKind::New).await;
    let bucket = json!({ "name": "ORDERS", "subjects": ["orders.>"], "max_msgs_per_subject": 1 });
    shell.client.update_stream(&bucket).await;
    for key in 1..=MESSAGES {
        let subject = format!("orders.{key}");
        shell
            .client
            .core()
            .publish(subject, "1".into())
            .await
            .unwrap();
    }
    shell.client.has_stored("ORDERS", MESSAGES).await;

    let job = start_blocked(&shell, "--last-per-subject").await;
    shell.client.publish("orders.1", "2").await;
    let unread = shell.client.publish("orders.5900", "2").await;
    let ran = release(&shell, job).await.assert_success();
    let expected = (1..=MESSAGES)
        .filter(|sequence| *sequence != 5900)
        .chain([unread]);
    assert_eq!(sequences(&ran), expected.collect::<Vec<_>>());

    // This key has always moved on when a read reaches its sequence.
    let updates = async {
        loop {
            shell.client.publish("orders.7", "3").await;
        }
    };
    let export = "jetsink export --stream ORDERS --last-per-subject --column subject";
    let line = format!("set -o pipefail; {export} | sort | uniq -u | grep -c orders");
    tokio::select! {
        ran = shell.run(&line) => assert_eq!(ran.assert_success().text(), format!("{MESSAGES}\n")),
        () = updates => {}
    }
}

#[tokio::test]
async fn an_export_continues_after_a_restart_and_reports_what_was_removed() {
    let mut shell = filled_shell().await;
    let job = start_blocked(&shell, "").await;
    shell.client.delete_many("ORDERS", &[5500, MESSAGES]).await;
    shell.publish("orders.late", 1).await;
    shell.server.stop().await;
    shell.server.restart().await;
    let ran = release(&shell, job).await;
    assert_ended(&ran, 1, "lacks at least 2 messages");
    let expected = (1..MESSAGES).filter(|sequence| *sequence != 5500);
    assert_eq!(sequences(&ran), expected.collect::<Vec<_>>());

    let job = start_blocked(&shell, "--subject orders.new").await;
    let purge = json!({ "seq": 5900 });
    shell.client.api("STREAM.PURGE.ORDERS", &purge).await;
    assert_ended(&release(&shell, job).await, 1, "may lack messages");
}

#[tokio::test]
async fn an_interrupted_export_leaves_nothing_and_a_new_stream_is_not_mixed_in() {
    let shell = filled_shell().await;
    // Each message is rejected, so the export stands still once nobody reads its notes.
    let line = format!(
        "exec jetsink export --stream ORDERS --column 'payload.order / 0' -o orders.csv 2> >({GATE})"
    );
    let job = shell.start(&line);
    job.logs("blocked").await;
    job.signal(Signal::INT);
    let ran = release(&shell, job).await;
    assert_eq!(ran.code, Some(1));
    assert!(ran.text().contains("orders.csv was not written"));
    assert_eq!(shell.run("ls -A").await.text(), "");
    assert_no_consumer(&shell, "ORDERS").await;

    let job = start_blocked(&shell, "").await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"], "first_seq": MESSAGES });
    shell.client.create_stream(&stream).await;
    shell.publish("orders.other", 1).await;
    let ran = release(&shell, job).await;
    assert_ended(&ran, 69, "recreated or rolled back");
    assert!(!ran.text().contains("orders.other"));
}

#[tokio::test]
async fn a_limit_on_the_file_size_is_reported_and_leaves_no_file() {
    let shell = filled_shell().await;
    let line = "ulimit -f 16; jetsink export --stream ORDERS -o all.ndjson";
    assert_ended(&shell.run(line).await, 1, "File too large");
    assert_eq!(shell.run("ls -A").await.text(), "");
}
