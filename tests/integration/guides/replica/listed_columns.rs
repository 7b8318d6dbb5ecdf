//! A replica without `follow_source`: its warning, and the recipe that gets the lost values back.

use serde_json::json;

use super::Replica;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;

const LISTED: &str = "\nname = \"payload.name\"";

#[tokio::test]
async fn a_lost_field_gets_one_warning_and_the_recipe_restores_its_values() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica.edit("users", |text| {
        text.replace("follow_source = true", "follow_source = false")
            .replace("\"payload.id\"", &format!("\"payload.id\"{LISTED}"))
    });
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    let log = replica.backfill().await.assert_success().err;
    assert!(!log.contains("WARN"), "{log}");

    for (id, phone) in [(2, "22"), (3, "33")] {
        let row = json!({ "id": id, "full_name": "New", "phone": phone });
        replica.change("public.users", "u", row).await;
    }
    let log = replica.backfill().await.assert_success().err;
    let warning = "the fields full_name, phone, which no column reads. Message 3 ";
    assert_eq!(log.matches("which no column reads").count(), 1, "{log}");
    assert!(log.contains(warning), "{log}");
    assert_eq!(replica.users().await, ["1|Ada", "2|", "3|"]);

    replica
        .sql("ALTER TABLE users RENAME name TO full_name")
        .await;
    replica.sql("ALTER TABLE users ADD phone text").await;
    replica.edit("users", |text| {
        text.replace("follow_source = false", "follow_source = true")
            .replace(LISTED, "")
    });
    let recipe = guide("../reference/replica#A replica with listed columns")
        .replace("jetsink_customers_a0d2c1cf", &replica.ledger().await)
        .replace("customers", "users")
        .replace("1017", "3");
    replica.sql(blocks(&recipe, "sql")[0]).await;
    replica
        .command(blocks(&recipe, "sh")[0])
        .await
        .assert_success();
    assert_eq!(replica.users().await, ["1|Ada|", "2|New|22", "3|New|33"]);
    let log = replica.backfill().await.assert_success().err;
    assert!(!log.contains("WARN"), "{log}");
}
