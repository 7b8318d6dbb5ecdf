//! `dlq redrive --payload`.

use crate::support::audit::{audit, store};
use crate::support::{Jetsink, Rig, dlq_command, records};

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
