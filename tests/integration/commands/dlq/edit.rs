//! `dlq redrive --payload`.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::audit::{audit, store};
use jetsink_harness::{Endpoint, Jetsink, Rig, RigPlan, dlq_command, records};
use parking_lot::Mutex;

#[tokio::test]
async fn a_new_payload_is_checked_marked_and_recorded() {
    for route in ["", "--through-pipeline"] {
        let rig = Rig::start().await;
        let settings = rig.settings_for_small();
        rig.reject(&settings, &["wrong", "other"]).await;
        let edit = async |letters: &str, payload: &str| {
            let command =
                Jetsink::line(&format!("dlq redrive {letters} --payload - --yes {route}"));
            command
                .env("USER", "operator")
                .input(payload)
                .run_with(&settings)
                .await
        };
        let unchecked = dlq_command(
            &rig.server,
            &["redrive", "1", "--stream", "DLQ", "--payload", "-", "--yes"],
        );
        for (ran, words) in [
            (edit("1", &"x".repeat(2000)).await, "payload_too_large"),
            (edit("1 2", "{}").await, "for one dead letter"),
            (unchecked.input("{}").run().await, "cannot be checked"),
        ] {
            assert!(ran.code == Some(1) && ran.err.contains(words), "{ran:?}");
        }
        assert_eq!(rig.client.messages("SRC").await.len(), 2);

        edit("1", r#"{"name":"CANARY"}"#).await.assert_success();
        store(&rig, &settings).await;
        let stored = records(&rig.sink()).pop().unwrap().json;
        assert!(
            stored["payload"]["name"] == "CANARY"
                && stored["headers"].to_string().contains("Jetsink-Edited"),
            "{stored}"
        );
        assert_eq!(rig.dead_letters().await, [2]);
        let record = rig
            .client
            .message("JETSINK_DISCARDS", 1)
            .await
            .unwrap()
            .json()
            .to_string();
        assert!(
            record.contains("edited by operator on ") && !record.contains("CANARY"),
            "{record}"
        );
        assert_eq!(audit(&settings, &[]).await["clean"], true);
    }
}

#[tokio::test]
async fn a_broken_payload_needs_force_only_if_the_original_would_be_lost() {
    for (retention, payload, flags, stays) in [
        ("workqueue", "", "", true),
        ("workqueue", "{", "--through-pipeline", true),
        ("workqueue", "", "--force-payload", false),
        ("workqueue", "[]", "", false),
        ("limits", "", "", false),
    ] {
        let rig = RigPlan::default()
            .source("retention", retention)
            .start()
            .await;
        rig.reject(&rig.settings(), &["{}"]).await;
        let command = Jetsink::line(&format!("dlq redrive 1 --payload - --yes {flags}"));
        let ran = command.input(payload).run_with(&rig.settings()).await;
        assert_eq!(ran.err.contains("--force-payload"), stays, "{ran:?}");
        assert_eq!(rig.dead_letters().await.len(), usize::from(stays));
    }
}

#[tokio::test]
async fn a_corrected_request_has_its_own_idempotency_key() {
    let rig = Rig::start().await;
    let endpoint = Endpoint::start();
    let refused_key = Mutex::new(None);
    endpoint.answer(move |request| {
        let key = &request.headers["Idempotency-Key"];
        if *refused_key.lock().get_or_insert_with(|| key.clone()) == *key {
            StatusCode::UNPROCESSABLE_ENTITY.into_response()
        } else {
            StatusCode::OK.into_response()
        }
    });
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    rig.client.publish("src.a", "[-5]").await;
    store(&rig, &settings).await;
    let redrive = "dlq redrive 1 --through-pipeline --yes";
    assert_eq!(
        Jetsink::line(redrive).run_with(&settings).await.code,
        Some(1)
    );
    let edit = Jetsink::line(&format!("{redrive} --payload -")).input("[5]");
    edit.run_with(&settings).await.assert_success();
    assert_eq!(endpoint.accepted()[0].body, "[5]");
}
