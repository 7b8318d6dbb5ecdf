//! The console acts on the dead letters that the operator has chosen, and keeps the filter.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Browser, Rig, letter};
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};

use super::fixture::{Console, store_letters};

/// The list, once its survey has ended.
const LIST: &str = "main:not(:has(progress)) #list";

async fn ticked(browser: &mut Browser) -> Value {
    let values = "[...document.querySelectorAll('[name=letter]:checked')].map((box) => +box.value)";
    browser.evaluate(values).await
}

/// Ticks the letters of 30, opens one of them, and goes back after further letters have arrived.
async fn tick_and_return(
    rig: &Rig,
    console: &Console,
    sequences: [u64; 3],
    arrivals: u64,
) -> Browser {
    let mut browser = Browser::start().await;
    browser.open(&console.url).await;
    browser.shows(LIST, r#"{"number":30}"#).await;
    // After a poll, as for a large stream, Chromium does not keep the page for the way back.
    browser
        .evaluate("fetch('./?poll=1').then((page) => page.text())")
        .await;
    for sequence in sequences {
        browser.click(&format!("#select-{sequence}")).await;
    }
    browser.click("tr:has(:checked) .sequence a").await;
    browser.shows("#body", "number").await;
    store_letters(rig, 31..=30 + arrivals).await;
    browser.evaluate("history.back()").await;
    let newest = format!(r#"{{"number":{}}}"#, 30 + arrivals);
    browser.shows(LIST, &newest).await;
    browser
}

#[tokio::test]
async fn ticks_stay_with_their_letters_when_new_letters_move_the_rows() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=30).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let chosen = [29, 26, 20];
    let mut browser = tick_and_return(&rig, &console, chosen, 2).await;
    browser.shows("#scope", "3 selected").await;
    browser.click("button[value=discard]").await;
    browser.shows("h1", "Discard 3 dead letters").await;
    browser.enter("[name=because]", "test data").await;
    browser.shows("h1", "Discard 3 dead letters?").await;
    browser.click("#confirm").await;
    assert_eq!(browser.shows("#result", "").await, "3 discarded");
    let others = (1..=32).filter(|sequence| !chosen.contains(sequence));
    assert_eq!(rig.dead_letters().await, others.collect::<Vec<_>>());
}

#[tokio::test]
async fn a_selection_that_has_left_the_page_is_empty_and_never_means_all() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=30).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    // The page ends with letter 6, and then with letter 8.
    let mut browser = tick_and_return(&rig, &console, [29, 26, 6], 2).await;
    assert_eq!(ticked(&mut browser).await, json!([]));

    browser.click("#select-30").await;
    assert_eq!(ticked(&mut browser).await, json!([30]));
    browser.click("#older").await;
    browser.shows(LIST, "26 to 32").await;
    browser.click("#newer").await;
    browser.shows(LIST, "1 to 25").await;
    browser.shows("#scope", "None selected").await;
    let is_disabled = "document.querySelector('button[value=discard]').disabled";
    assert_eq!(browser.evaluate(is_disabled).await, true);

    // A browser without scripts can submit the empty selection.
    for response in [
        console.get("prepare?action=discard").await,
        console.post("preview", "action=discard&because=x").await,
    ] {
        assert!(
            response.status == 400 && response.body.contains("no dead letter is selected"),
            "{response:?}"
        );
    }
}

#[tokio::test]
async fn the_filter_survives_the_work_on_one_letter() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=160).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let mut browser = Browser::start().await;
    let filter = "?reason=sink_refused&body=NUMBER&sequence=2..160";
    browser.open(&format!("{}{filter}", console.url)).await;
    browser.shows(LIST, "1 to 3,").await;
    browser.click(".letters .sequence a").await;
    browser.shows("h1", "Dead letter 150").await;
    // The list of another tab does not change the neighbours.
    console.shows("", "160 dead letters</h1>").await;
    browser.click("[rel=next]").await;
    browser.shows("h1", "Dead letter 100").await;
    browser.click("[rel=next]").await;
    browser.shows("h1", "Dead letter 50").await;
    browser.click("button[value=redrive]").await;
    browser.shows("h1", "Redrive dead letter 50").await;
    browser.click("#preview").await;
    browser.shows("h1", "Redrive 1 dead letter?").await;
    browser.click("#confirm").await;
    assert_eq!(browser.shows("#result", "").await, "1 redriven");
    browser.click("#back").await;
    browser.shows(LIST, "1 to 2,").await;
    let conditions = "document.querySelectorAll('.chip').length";
    assert_eq!(browser.evaluate(conditions).await, 3);
}

#[tokio::test]
async fn a_later_page_ignores_new_letters_but_lists_none_that_is_gone() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=30).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    console.shows("", "30 dead letters</h1>").await;
    store_letters(&rig, 31..=32).await;
    let html = console.get("?page=2").await.body;
    assert!(html.contains("26 to 30,"), "{html}");

    // The stream has as many messages as at first.
    rig.client.delete_many("DLQ", &[2, 4]).await;
    let html = console.get("?page=2").await.body;
    assert!(!html.contains(r#""select-2""#), "{html}");
    let html = console.shows("?page=2", "30 dead letters</h1>").await;
    for sequence in 1..=7 {
        let is_listed = html.contains(&format!(r#""select-{sequence}""#));
        assert_eq!(is_listed, ![2, 4].contains(&sequence), "{sequence}: {html}");
    }
}

#[tokio::test]
async fn the_link_of_a_subject_with_a_wildcard_leads_to_its_letters_only() {
    let rig = Rig::start().await;
    for (sequence, subject) in [(1, "src.a"), (2, "src.*")] {
        let original = envelope(sequence).subject(subject.to_owned()).build();
        let rejection = (Stage::Sink, ReasonCode::SinkRefused);
        let parts = letter(&original, rejection, Format::Json, 65_536);
        rig.client.store_parts("dlq.src", parts).await;
    }
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let mut browser = Browser::start().await;
    browser.open(&console.url).await;
    browser.shows(LIST, "1 to 2,").await;
    browser.click("#groups a[href$='src.*']").await;
    browser.shows(LIST, "1 to 1,").await;
    browser.enter("[name=reason]", "sink_refused").await;
    browser.shows(".chip", "sink_refused").await;
    browser.shows(LIST, "src.*").await;
    browser.click("#discard-all").await;
    browser.shows("h1", "Discard the matching").await;
    browser.enter("[name=because]", "test data").await;
    browser.shows("h1", "Discard 1 dead letter?").await;
    browser.click("#confirm").await;
    browser.shows("#result", "1 discarded").await;
    assert_eq!(rig.dead_letters().await, [1]);
}
