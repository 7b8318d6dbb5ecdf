//! From the list to a corrected message, in a browser.

use super::fixture::{Console, configure};
use crate::support::{Browser, Rig};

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
