//! A user changes `--existing-row`, `--null-clears` or `merge_key`, and follows the printed advice.

use jetsink_harness::ServerKind;
use jetsink_harness::audit::lose_next;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::Database;

struct Shop {
    database: Database,
    shell: Shell,
}

impl Shop {
    /// The table refuses the status `taken` until the row 0 is deleted.
    async fn with_events(events: &[serde_json::Value]) -> Self {
        let database = Database::sqlite();
        let definition = "orders (id integer PRIMARY KEY, status text UNIQUE, note text)";
        database.create(definition).await;
        let blocker = "INSERT INTO orders VALUES (0, 'taken', NULL)";
        database.sql(blocker).await;
        let shell = Shell::new(ServerKind::New).await;
        for event in events {
            shell.client.publish("orders.a", event.to_string()).await;
        }
        Self { database, shell }
    }

    fn command(&self, verb: &str, flags: &str) -> String {
        let address = self.database.address();
        format!(
            "jetsink {verb} --stream ORDERS --to {address} --durable w --propose-columns {flags}"
        )
    }

    async fn succeeds(&self, line: &str) -> String {
        self.shell.run(line).await.assert_success().combined()
    }

    async fn rows(&self) -> Vec<String> {
        self.database.sql("SELECT * FROM orders WHERE id > 0").await
    }
}

#[tokio::test]
async fn a_changed_null_clears_keeps_guarding_the_values_of_the_earlier_file() {
    let shop = Shop::with_events(&[
        json!({ "id": 1, "status": "taken", "note": "old" }),
        json!({ "id": 1, "status": "shipped" }),
        json!({ "id": 2, "note": "open" }),
        json!({ "id": 2, "note": null }),
    ])
    .await;
    let line = shop.command("run", "--until-end --existing-row merge");
    shop.succeeds(&format!("{line} --null-clears=false")).await;
    assert_eq!(shop.rows().await, ["1|shipped|", "2||open"]);
    let ignored = shop.shell.run(&format!("{line} --null-clears")).await;
    assert_ended(&ignored, 78, "another --null-clears");
    // Without the flag, the saved file keeps its meaning.
    shop.succeeds(&line).await;

    let cleared = json!({ "id": 2, "note": null }).to_string();
    shop.shell.client.publish("orders.a", cleared).await;
    shop.succeeds(&format!("{line} --output jetsink-nulls.toml"))
        .await;
    shop.database.sql("DELETE FROM orders WHERE id = 0").await;
    shop.succeeds("jetsink dlq redrive -c jetsink-nulls.toml --through-pipeline --yes")
        .await;
    assert_eq!(shop.rows().await, ["1|shipped|old", "2||"]);

    for choice in ["keep", "replace"] {
        let line = shop.command("init", &format!("--existing-row {choice} --null-clears"));
        assert_ended(&shop.shell.run(&line).await, 2, "is for merge and update");
    }
}

#[tokio::test]
async fn each_preview_warns_until_a_file_gets_its_merge_key() {
    let shop = Shop::with_events(&[json!({ "id": 1, "status": "taken" })]).await;
    shop.succeeds(&shop.command("init", "--existing-row merge"))
        .await;
    shop.succeeds(
        "grep -v ^merge_key jetsink.toml >old.toml && jetsink run -c old.toml --dlq-init --until-end",
    )
    .await;
    shop.shell.client.publish("orders.a", r#"{"id":2}"#).await;
    lose_next(&shop.shell.client, "ORDERS").await;
    shop.succeeds("jetsink run --stream ORDERS --to ./archive --until-end")
        .await;
    for (preview, code) in [
        ("dlq redrive --dry-run", 0),
        ("dlq redrive", 1),
        ("restore --from archive --through-pipeline --dry-run", 0),
        ("audit --repair 2 --include-uncertain", 1),
    ] {
        for (file, warnings) in [("old.toml", 1), ("jetsink.toml", 0)] {
            let line = format!("jetsink {preview} -c {file}");
            let ran = shop.shell.run(&line).await;
            let found = ran.err.matches("can set rows back").count();
            // A redrive checks for newer messages instead.
            let expected = if preview.starts_with("dlq") {
                0
            } else {
                warnings
            };
            assert_eq!((ran.code, found), (Some(code), expected), "{}", ran.err);
            let limits = ran.err.matches("your application's own writes").count();
            assert_eq!(limits, 1 - warnings, "{}", ran.err);
        }
    }
    let edit = "echo '{\"id\":1}' | jetsink dlq redrive 1 --payload - --dry-run";
    for (flag, is_warned) in [("--through-pipeline", true), ("", false)] {
        let said = shop.succeeds(&format!("{edit} {flag}")).await;
        assert_eq!(said.contains("keep your file"), is_warned, "{said}");
    }
    let addition = shop
        .shell
        .run("jetsink columns --add coupon:text=payload.coupon")
        .await;
    assert_ended(&addition, 78, "jetsink init with another --output");

    // The ledger of the earlier file gets its third table, and repeats no message.
    let check = shop.shell.run("jetsink check --connect").await.combined();
    assert!(
        check.contains("_merge for merge_key") && !check.contains("destination_new"),
        "{check}"
    );
    shop.succeeds("jetsink audit --repair 2 --include-uncertain --yes")
        .await;
    assert_eq!(shop.rows().await, ["2||"]);
}

#[tokio::test]
async fn an_audit_advises_a_repair_only_from_the_lowest_entry_of_the_ledger() {
    let shop = Shop::with_events(&[json!({ "id": 1, "status": "pending" })]).await;
    shop.succeeds(&shop.command("run", "--until-end -o replace.toml"))
        .await;
    let merge = shop.command("run", "--until-end --existing-row merge");
    shop.succeeds(&merge).await;
    let advice = async |flags: &str| {
        let audit = shop.shell.run(&format!("jetsink audit {flags}")).await;
        assert_eq!(audit.code, Some(1), "{}", audit.combined());
        let text = audit.text();
        let range = text.split_once("--repair ").map(|(_, range)| range.trim());
        (
            range.map(str::to_owned),
            text.contains("No repair is advised"),
        )
    };
    assert_eq!(advice("").await, (None, true));

    for status in ["paid", "shipped"] {
        let event = json!({ "id": 1, "status": status }).to_string();
        shop.shell.client.publish("orders.a", event).await;
        if status == "paid" {
            shop.succeeds(&merge).await;
            assert_eq!(advice("").await, (None, true));
        }
    }
    lose_next(&shop.shell.client, "ORDERS").await;
    assert_eq!(advice("").await, (Some("3".to_owned()), true));
    assert_eq!(advice("--sequence 3").await, (Some("3".to_owned()), false));

    let repair = "jetsink audit --repair 1..3 --yes";
    assert_ended(&shop.shell.run(repair).await, 1, "pass --include-uncertain");
    assert_eq!(advice("").await, (None, true));
    shop.succeeds(&format!("{repair} --include-uncertain"))
        .await;
    assert_eq!(shop.rows().await, ["1|shipped|"]);
}
