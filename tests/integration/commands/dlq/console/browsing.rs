//! The console in a browser.

use std::time::Duration;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Browser, Endpoint, Rig, RigPlan, letter, number_from_env, records, within};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

use super::fixture::{Console, configure, count, store_letters};

const PEAK_KIB: u64 = 128 << 10;

/// `JETSINK_CONSOLE_LETTERS` raises the number of dead letters.
fn many() -> u64 {
    number_from_env("JETSINK_CONSOLE_LETTERS", 5_500)
}

#[tokio::test]
async fn the_letters_of_one_reason_are_found_among_many_and_redriven_into_the_sink() {
    let total = many();
    let rig = RigPlan::unlimited_deliveries().start().await;
    store_letters(&rig, 1..=total).await;
    let config = configure(&rig, &rig.settings());

    let mut daemon = rig.daemon();
    daemon.ready().await;
    let console = Console::start(&rig, &["-c", &config]).await;
    let mut browser = Browser::start().await;
    browser.open(&console.url).await;
    browser.shows("#groups", "sink_refused").await;
    browser.click("#groups a[href*=sink_refused]").await;
    browser.shows(".chip", "sink_refused").await;
    let headline = browser
        .shows("#summary .row:not(:has(progress)) h1", "")
        .await;
    assert_eq!(
        headline.replace(',', ""),
        format!("{} dead letters", total / 50)
    );

    browser.click(".letters .sequence a").await;
    let newest = total / 50 * 50;
    browser
        .shows("#body", &format!("\"number\": {newest}"))
        .await;
    browser.shows("#now", "Passes the checks").await;
    browser.click("#cause a").await;
    browser.shows("#list", "Redrive…").await;
    browser.click("#redrive-all").await;
    browser
        .shows("h1", "Redrive the matching dead letters")
        .await;
    browser.enter("[name=limit]", "100").await;
    browser.shows("h1", "Redrive 100 dead letters?").await;
    assert_eq!(count(&rig, "SRC").await, 0, "a preview sends nothing");
    browser.click("#confirm").await;
    assert_eq!(
        browser.shows("#result", "").await,
        "100 redriven 100 accepted"
    );

    rig.sink_holds(&(1..=100).collect::<Vec<_>>()).await;
    let stored = records(&rig.sink());
    let numbers = stored
        .iter()
        .map(|record| record.json["payload"]["number"].as_u64().unwrap());
    let mut numbers: Vec<_> = numbers.collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=100).map(|nth| nth * 50).collect::<Vec<u64>>());
    assert_eq!(count(&rig, "DLQ").await, total - 100);
    let peak = console.peak_kib();
    println!("{total} letters: peak {peak} KiB");
    assert!(peak < PEAK_KIB, "{peak} KiB");
}

#[tokio::test]
async fn html_in_a_message_stays_text_and_another_site_gets_nothing() {
    const HTML: &str =
        "\"'><img/src=x/onerror=document.title='run'><script>document.title='run'</script>";
    let rig = Rig::start().await;
    let original = envelope(1)
        .subject(format!("src.{HTML}"))
        .header("<i>Name", HTML)
        .payload(format!("</code></pre>{HTML}"));
    let rejection = (Stage::Policy, ReasonCode::PayloadNotJson);
    let parts = letter(&original.build(), rejection, Format::Json, 65_536);
    rig.client.store_parts("dlq.src", parts).await;
    store_letters(&rig, 2..=3).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let mut browser = Browser::start().await;
    browser.resize(360).await;
    let check_page = async |browser: &mut Browser, selector: &str| {
        browser.shows(selector, HTML).await;
        let facts = browser.evaluate(
            "({ injected: document.querySelectorAll('body :is(img, script, i)').length,
                ran: document.title === 'run',
                fits: document.documentElement.scrollWidth <= 360 })",
        );
        let expected = json!({ "injected": 0, "ran": false, "fits": true });
        assert_eq!(facts.await, expected, "{selector}");
    };

    browser.open(&console.url).await;
    check_page(&mut browser, "#list").await;
    browser.click("#groups a[href*=img]").await;
    check_page(&mut browser, ".chip").await;
    browser.open(&format!("{}letter?id=1", console.url)).await;
    for selector in ["#body", "#headers", "#facts"] {
        check_page(&mut browser, selector).await;
    }
    browser.open(&console.url).await;
    check_page(&mut browser, "#list").await;
    browser.click("#select-1").await;
    browser.click("#select-3").await;
    browser.shows("#scope", "2 selected").await;
    browser.click("button[value=discard]").await;
    browser.shows("h1", "Discard 2 dead letters").await;
    browser.enter("[name=because]", HTML).await;
    check_page(&mut browser, ".sample").await;

    // A page on another port of this machine, which even knows the token.
    let site = Endpoint::start();
    site.answer(|_| axum::response::IntoResponse::into_response("another site"));
    browser.open(&site.url()).await;
    browser.shows("body", "another site").await;
    let url = &console.url;
    let read = format!("fetch('{url}letter?id=1').then((page) => page.text(), () => 'refused')");
    assert_eq!(browser.evaluate(&read).await, "refused");
    let form = format!("<form method=post action={url}confirm><button name=id value=1></form>");
    browser
        .evaluate(&format!("document.body.innerHTML = '{form}'"))
        .await;
    browser.click("button").await;
    browser
        .shows("body", "does not respond to other sites")
        .await;

    browser.open(&format!("{url}job?id=1")).await;
    browser.shows("h1", "Discard 2 dead letters?").await;
    assert_eq!(count(&rig, "DLQ").await, 3);
    browser.click("#confirm").await;
    assert_eq!(browser.shows("#result", "").await, "2 discarded");
    let left = rig.client.messages("DLQ").await;
    assert_eq!(
        left.iter()
            .map(|letter| letter.sequence)
            .collect::<Vec<_>>(),
        [2]
    );
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn the_first_page_of_many_letters_takes_less_than_a_second() {
        let (rig, total) = (RigPlan::unlimited_deliveries().start().await, many());
        store_letters(&rig, 1..=total).await;
        let config = configure(&rig, &rig.settings());
        let console = Console::start(&rig, &["-c", &config]).await;
        let page = within(Duration::from_secs(1), "the first page", console.get("")).await;
        let digits = page.body.replace(',', "");
        assert!(
            digits.contains(&format!("Messages in the stream: {total}.")),
            "{page:?}"
        );
    }
}
