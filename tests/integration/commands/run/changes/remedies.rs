//! What a refusal prints can be pasted into the user's own line or file, and then does what it says.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::{Value, json};

use super::support::{
    EMAIL, FILE, MASK, MASKED, RUN, TO_TABLE, accepting, concurrently, edit, emails, entry,
    goes_on, order, pipeline, received, refusal, set, shell_with_orders, stored, succeeds, unset,
};

/// The text of a refusal from its first `beginning` on, up to what a log line has after it.
#[track_caller]
fn advised<'a>(output: &'a str, beginning: &str) -> &'a str {
    let (_, remedies) = output.split_once("refuses to go on").expect(output);
    let rest = remedies.split_at(remedies.find(beginning).expect(output)).1;
    let ends = ["; To go on", " code=", "\n"].map(|end| rest.find(end).unwrap_or(rest.len()));
    rest.split_at(ends.into_iter().min().unwrap()).0
}

/// Puts the advice below `[consumer]`, in place of the lines that have its keys.
fn paste(shell: &Shell, advice: &str) {
    let pasted = advice.replace("; ", "\n");
    let is_replaced = |line: &str| {
        let key = line.split_once(" = ").map(|(key, _)| format!("{key} = "));
        key.is_some_and(|key| pasted.lines().any(|new| new.starts_with(&key)))
    };
    let text = fs::read_to_string(shell.path(FILE)).unwrap();
    let kept = Vec::from_iter(text.lines().filter(|line| !is_replaced(line))).join("\n");
    let section = format!("[consumer]\n{pasted}");
    fs::write(shell.path(FILE), kept.replace("[consumer]", &section)).unwrap();
}

#[tokio::test]
async fn the_entry_for_a_lost_mask_fits_the_file_of_init() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    unset(&shell, "transform");
    paste(&shell, advised(&refusal(&shell, RUN).await, "accept = "));
    goes_on(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL]);
}

#[tokio::test]
async fn the_durable_for_a_second_destination_gets_every_order() {
    let shell = pipeline(TO_TABLE).await;
    edit(&shell, FILE, "a.db", "b.db");
    paste(&shell, advised(&refusal(&shell, RUN).await, "durable = "));
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "b.db"), [1, 2]);

    let copy = format!("{RUN} --stream ORDERS --to sqlite:c.db");
    let output = refusal(&shell, &format!("{copy} --durable d")).await;
    succeeds(&shell, &format!("{copy} {}", advised(&output, "--durable"))).await;
    assert_eq!(stored(&shell, "c.db"), [1, 2]);
}

#[tokio::test]
async fn a_renamed_durable_continues_after_its_predecessor() {
    let cases = [("[]", "durable = "), ("['orders.eu']", "deliver_policy = ")];
    concurrently(cases.map(async |(subjects, beginning)| {
        let endpoint = Endpoint::start();
        let shell = pipeline(&format!(
            "--stream ORDERS --durable d --to {}",
            endpoint.url()
        ))
        .await;
        set(&shell, "consumer.durable", "'renamed'");
        set(&shell, "consumer.filter_subjects", subjects);
        paste(&shell, advised(&refusal(&shell, RUN).await, beginning));
        goes_on(&shell, RUN).await;
        assert_eq!(received(&endpoint, "/"), [1, 2]);
    }))
    .await;
}

#[tokio::test]
async fn a_changed_line_continues_its_durable_unless_several_jobs_could_be_meant() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let to = |path: &str| format!("{RUN} --stream ORDERS --to {}/{path}", endpoint.url());
    succeeds(&shell, &to("a")).await;
    let output = refusal(&shell, &to("b")).await;
    goes_on(
        &shell,
        &format!("{} {}", to("b"), advised(&output, "--durable")),
    )
    .await;
    assert_eq!(received(&endpoint, "/"), [1, 2]);

    let second_job = entry(&refusal(&shell, &to("c")).await, "replay");
    succeeds(&shell, &accepting(&to("c"), &second_job)).await;
    let output = refusal(&shell, &to("d")).await;
    assert!(output.contains("--durable NAME"), "{output}");
}

#[tokio::test]
async fn the_entry_of_a_repeat_survives_new_messages_but_not_a_second_loss() {
    let endpoint = Endpoint::start();
    let shell = pipeline(&format!(
        "--stream ORDERS --durable d --to {}",
        endpoint.url()
    ))
    .await;
    let delete = async || {
        shell
            .client
            .api("CONSUMER.DELETE.ORDERS.d", &Value::Null)
            .await
    };
    goes_on(&shell, RUN).await;
    delete().await;
    paste(&shell, advised(&refusal(&shell, RUN).await, "accept = "));
    goes_on(&shell, RUN).await;
    assert_eq!(received(&endpoint, "/"), [1, 1, 2, 2, 3]);
    delete().await;
    assert_eq!(
        entry(&refusal(&shell, RUN).await, "replay"),
        "replay:2,replay:3"
    );
}

#[tokio::test]
async fn a_dead_letter_stream_in_memory_needs_its_entry_beside_a_stream_on_disk() {
    let shell = Shell::new(ServerKind::New).await;
    let letters = json!({ "name": "DLQ", "subjects": ["dlq.>"], "storage": "memory" });
    shell.client.create_stream(&letters).await;
    order(&shell, "orders.eu").await;
    let line = format!("jetsink run --until-end {TO_TABLE} --set dead_letter.subject=dlq.a");
    let ran = shell.run(&line).await;
    assert_eq!(ran.code, Some(78), "{}", ran.err);
    assert_eq!(stored(&shell, "a.db"), [0; 0]);
    succeeds(
        &shell,
        &accepting(&line, &entry(&ran.err, "letters_in_memory")),
    )
    .await;
    assert_eq!(stored(&shell, "a.db"), [1]);
}
