//! A confirmation acts once, on the dead letters of its preview.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Rig, RigPlan, ensure, eventually, letter};
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};

use super::fixture::{Console, count, store_letters};

#[tokio::test]
async fn a_confirmation_takes_the_letters_of_its_preview_once() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=5).await;
    let large = envelope(6).payload(vec![b'x'; 65_000]).build();
    let parts = letter(
        &large,
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        8192,
    );
    assert!(rig.client.store_parts("dlq.src", parts).await.len() > 1);
    let audit = rig.folder().join("audit");
    let flags = ["--stream", "DLQ", "--audit-file", audit.to_str().unwrap()];
    let console = Console::start(&rig, &flags).await;

    let id = console
        .preview("action=redrive&all=1", "Redrive 6 dead letters?")
        .await;
    store_letters(&rig, 7..=9).await;
    rig.client.delete_many("DLQ", &[2]).await;
    let (first, second) = tokio::join!(console.post("confirm", &id), console.post("confirm", &id));
    assert_eq!((first.status, second.status), (303, 303));
    let job = format!("job?{id}");
    let result = console.shows(&job, "<b>5</b> redriven").await;
    assert!(
        result.contains("<b>1</b> gone since the preview"),
        "{result}"
    );
    console.post("confirm", &id).await;
    assert_eq!(console.get(&job).await.body, result);
    assert_eq!(count(&rig, "SRC").await, 5);
    assert_eq!(rig.dead_letters().await, [7, 8, 9]);

    let form = "action=discard&all=1&because=ticket+17";
    let id = console.preview(form, "Discard 3 dead letters?").await;
    console.post("stop", &id).await;
    console.post("confirm", &id).await;
    console
        .shows(&format!("job?{id}"), "Discard cancelled")
        .await;

    // A new stream of the same name has other dead letters at the previewed sequences.
    let id = console.preview(form, "Discard 3 dead letters?").await;
    rig.client.api("STREAM.DELETE.DLQ", &json!({})).await;
    rig.client
        .create_stream(&RigPlan::default().dead_letters)
        .await;
    store_letters(&rig, 1..=30).await;
    console.post("confirm", &id).await;
    console
        .shows(&format!("job?{id}"), "<b>0</b> discarded")
        .await;

    let id = console
        .preview(&form.replace("all=1", "letter=4"), "Discard 1 dead letter?")
        .await;
    console.post("confirm", &id).await;
    console
        .shows(&format!("job?{id}"), "<b>1</b> discarded")
        .await;
    assert_eq!(count(&rig, "DLQ").await, 29);
    let line: Value = serde_json::from_slice(&std::fs::read(audit).unwrap()).unwrap();
    assert_eq!(
        (&line["sequence"], &line["because"]),
        (&json!(4), &json!("ticket 17"))
    );
}

#[tokio::test]
async fn one_job_runs_at_a_time_and_a_stop_leaves_each_message_in_one_place() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=600).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let sent_more_than = async |before: u64| {
        eventually("the redrive has begun", async || {
            let sent = count(&rig, "SRC").await;
            ensure(sent > before, sent.to_string())
        })
        .await;
    };
    let (form, question) = ("action=redrive&all=1&rate=3", "Redrive 600 dead letters?");
    let first = console.preview(form, question).await;
    let second = console.preview(form, question).await;
    console.post("confirm", &first).await;
    assert_eq!(console.post("confirm", &second).await.status, 409);
    console.shows(&format!("job?{first}"), " of 600, ").await;
    sent_more_than(0).await;
    console.post("stop", &first).await;
    console
        .shows(&format!("job?{first}"), "left after the stop")
        .await;
    let sent = count(&rig, "SRC").await;
    assert_eq!(sent + count(&rig, "DLQ").await, 600);

    console.post("confirm", &second).await;
    sent_more_than(sent).await;
    let output = console.interrupt().await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(said.matches("left after the stop").count(), 2, "{said}");
    assert_eq!(count(&rig, "SRC").await + count(&rig, "DLQ").await, 600);
}
