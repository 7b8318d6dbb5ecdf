//! From the list to a corrected message, in a browser.

use jetsink_harness::{Browser, Rig};

use super::fixture::{Console, configure};

#[tokio::test]
async fn a_letter_is_reached_by_keys_edited_and_sent_to_another_subject() {
    let rig = Rig::start().await;
    let payload = "\n</textarea> Zoë\n";
    rig.reject(&rig.settings(), &[payload, "second"]).await;
    let _daemon = rig.daemon();
    let console = Console::start(&rig, &["-c", &configure(&rig, &rig.settings())]).await;
    let mut browser = Browser::start().await;
    browser.open(&console.url).await;
    browser.shows("#list", "</textarea> Zoë").await;
    for (key, sequence) in [("j", 2), ("j", 1), ("k", 2), ("j", 1)] {
        let press = format!(
            "document.body.dispatchEvent(new KeyboardEvent('keydown', {{ key: '{key}', bubbles: true }}))"
        );
        browser.evaluate(&format!("document.readyState == 'complete' ? {press} : addEventListener('load', () => {press})")).await;
        browser
            .shows("h1", &format!("Dead letter {sequence}"))
            .await;
    }
    browser.click("button[value=edit]").await;
    browser.shows("#preview", "Preview").await;
    browser
        .evaluate("document.querySelector('textarea').value += 'corrected '")
        .await;
    browser.enter("[name=to]", "src.retry").await;
    browser.shows("#new-payload", "corrected").await;
    browser.click("#confirm").await;
    assert_eq!(browser.shows("#result", "").await, "1 redriven 1 accepted");
    let copy = rig.client.message("SRC", 3).await.unwrap();
    assert_eq!(
        (&*copy.subject, copy.header("Jetsink-Edited")),
        ("src.retry", Some("true"))
    );
    assert_eq!(copy.payload, format!("{payload}corrected ").as_bytes());
}

#[tokio::test]
async fn an_edit_that_cannot_be_sent_is_corrected_with_its_options_kept() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("sink.file.payload_mode", "json_only");
    rig.reject(&settings, &["{}"]).await;
    let console = Console::start(&rig, &["-c", &configure(&rig, &settings)]).await;
    let mut browser = Browser::start().await;
    browser
        .open(&format!("{}prepare?action=edit&letter=1", console.url))
        .await;
    browser.shows("#preview", "Preview").await;
    browser
        .evaluate("document.querySelector('textarea').value = '[1,\\n2'")
        .await;
    browser.click("[name=allow-repeats]").await;
    browser.click("[name=wait]").await;
    browser.enter("[name=to]", "src.retry").await;
    browser.shows("h1", "Nothing to redrive").await;
    browser.click("#change").await;
    browser.shows("#preview", "Preview").await;
    let allows_repeats = "document.querySelector('[name=allow-repeats]').checked";
    assert_eq!(browser.evaluate(allows_repeats).await, true);
    browser
        .evaluate("document.querySelector('textarea').value += ']'")
        .await;
    browser.click("#preview").await;
    browser.shows("h1", "Redrive 1 dead letter?").await;
    browser.click("#confirm").await;
    assert_eq!(browser.shows("#result", "").await, "1 redriven");
    let copy = rig.client.message("SRC", 2).await.unwrap();
    assert_eq!(&*copy.subject, "src.retry");
    assert_eq!(copy.payload, "[1,\n2]".as_bytes());
}
