//! The console and dead letters with an encrypted body.

use jetsink_harness::{Daemon, Rig, Settings, ensure, eventually};

use super::fixture::{Console, configure, count};
use crate::encryption::{CANARY, Keys, assert_hidden, body};

#[tokio::test]
async fn only_a_console_with_the_key_shows_and_redrives_the_body() {
    let (rig, keys) = (Rig::start().await, Keys::new().await);
    let original = body(1).repeat(50);
    rig.client.publish("src.a", original.clone()).await;
    let daemon = Daemon::start(&keys.encrypting(&rig.settings_for_small(), &["a"]), &[]);
    rig.drained().await;
    daemon.stop().await;
    // This transform would show the message, which the source stream still has.
    let mut settings = rig.settings();
    settings.merge(&Settings::parse(
        "transform.rules = [{ remove = ['headers[\"X\"]'] }]",
    ));
    let config = configure(&rig, &settings);

    let without_key = Console::start(&rig, &["-c", &config]).await;
    let page = without_key
        .shows("letter?id=1", "The payload is encrypted")
        .await;
    assert_hidden("the page", page);
    assert_eq!(without_key.get("body?id=1").await.status, 404);

    let console = Console::start(&rig, &["-c", &config, "--key", &keys.path("a.key")]).await;
    console.shows("letter?id=1", CANARY).await;
    assert_eq!(console.get("body?id=1").await.body, original);
    let id = console
        .preview("action=redrive&all=1", "Redrive 1 dead letter?")
        .await;
    console.post("confirm", &id).await;
    eventually("the letter is redriven", async || {
        let left = count(&rig, "DLQ").await;
        ensure(left == 0, left.to_string())
    })
    .await;
    assert_eq!(
        rig.client.message("SRC", 2).await.unwrap().payload,
        original.as_bytes()
    );
}
