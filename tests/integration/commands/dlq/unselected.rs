//! A copy also reaches the durables whose dead letters were not selected.

use jetsink_harness::audit::{audit, store};
use jetsink_harness::{Rig, Settings, jetsink};
use serde_json::json;

fn of_durable(rig: &Rig, name: &str) -> Settings {
    let mut settings = rig.settings();
    settings
        .set("consumer.durable", name)
        .set("consumer.mode", "create_if_missing")
        .set(
            "sink.file.directory",
            rig.folder().join(name).to_str().unwrap(),
        );
    settings
}

#[tokio::test]
async fn only_an_unchanged_copy_replaces_the_letters_of_durables_that_receive_it() {
    let rig = Rig::start().await;
    let settings = rig.settings();
    rig.reject(&settings, &["11", "22", "33", "44"]).await;
    for name in ["mail", "deleted"] {
        rig.reject(&of_durable(&rig, name), &[]).await;
    }
    rig.client
        .api("CONSUMER.DELETE.SRC.deleted", &json!({}))
        .await;
    let redrive = async |flags: &str| {
        let line = format!("dlq redrive --durable w --original-sequence {flags}");
        jetsink(&settings, &line.split(' ').collect::<Vec<_>>()).await
    };
    for preview in ["1", "1 --dry-run"] {
        let text = redrive(preview).await.err;
        assert!(
            text.contains("same originals: mail on SRC (1)\n") && !text.contains("a second time"),
            "{text}"
        );
    }
    // Such a copy would leave the letter of `mail`, whose redrive would then repeat the message.
    let changed = redrive("3 --without-headers --yes").await;
    assert!(
        changed.err.contains("durable mail gets the original too"),
        "{changed:?}"
    );
    for (flags, replaced) in [
        ("1", 1),
        ("2 --to src.b --allow-repeats", 0),
        ("3 --without-headers --allow-repeats", 0),
        ("4 --through-pipeline", 0),
    ] {
        let outcome = &redrive(&format!("{flags} --yes --format json"))
            .await
            .assert_success()
            .lines()[0];
        assert!(
            outcome["redriven"] == 1 && outcome["replaced"] == replaced,
            "{flags}: {outcome}"
        );
    }
    assert_eq!(rig.dead_letters().await, [1, 2, 2, 3, 3, 4, 4]);
}

#[tokio::test]
async fn an_audit_names_a_copy_beside_its_original_and_stays_clean() {
    let rig = Rig::start().await;
    let mail = of_durable(&rig, "mail");
    rig.reject(&mail, &["11", "22"]).await;
    jetsink(&mail, &["dlq", "redrive", "--yes", "--allow-repeats"])
        .await
        .assert_success();
    jetsink(&mail, &["run", "--until-end"])
        .await
        .assert_success();
    store(&rig, &rig.settings()).await;
    for (settings, repeated) in [(rig.settings(), json!(["3..4"])), (mail, json!([]))] {
        let report = audit(&settings, &[]).await;
        assert!(
            report["clean"] == true && report["repeated"] == repeated,
            "{report}"
        );
    }
}
