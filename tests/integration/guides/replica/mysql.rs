//! What `init`, the check before a reload and the comparison find in MySQL or MariaDB.
//!
//! MySQL's default `sql_mode` refuses to create a column with a zero date, so the tests clear that mode.

use jetsink_harness::servers::Mysql;
use jetsink_harness::shell::assert_ended;
use serde_json::json;

use super::Replica;
use super::init::assert_prints_settings;
use super::reload_steps::checksums;
use crate::guides::table_recipes::database::Database;

#[tokio::test]
async fn init_names_only_the_columns_that_a_snapshot_changes() {
    let replica = Replica::new(Database::Mysql(Mysql::start().await)).await;
    replica
        .sql(
            "SET sql_mode = '';
             CREATE TABLE visits (id int PRIMARY KEY, revenue float, price float, exact double, hidden int INVISIBLE,
             seen date NOT NULL DEFAULT '0000-00-00', born date DEFAULT '2000-01-01')",
        )
        .await;
    let types = [
        ("id", "int32"),
        ("revenue", "float"),
        ("price", "float"),
        ("exact", "double"),
        ("hidden", "int32"),
    ];
    let fields = types.map(|(name, kind)| json!({ "field": name, "type": kind, "optional": true }));
    let event = json!({
        "schema": { "type": "struct", "fields": [{ "field": "after", "type": "struct", "fields": fields }] },
        "payload": {
            "op": "r",
            "after": { "id": 1, "revenue": 1_234_570.0, "price": 19.99, "exact": 1_234_567.9, "hidden": 9 },
            "source": { "connector": "mysql" },
        },
    });
    replica
        .shell
        .client
        .publish("shop.shop.visits", event.to_string())
        .await;
    let ran = replica.backfill().await;
    assert_ended(&ran, 0, "reload their tables: visits.revenue\n");
    assert_eq!(
        ran.err.matches("visits.").count(),
        ran.err.matches("visits.toml").count() + 1,
        "{}",
        ran.err
    );
    assert_prints_settings(&ran, "A MySQL or MariaDB source");
    assert_eq!(replica.sql("SELECT hidden FROM visits").await, ["9"]);
}

#[tokio::test]
async fn the_check_before_a_reload_names_each_obstacle() {
    let replica = Replica::new(Database::Mysql(Mysql::start().await)).await;
    for (table, columns, obstacles) in [
        (
            "harmless",
            "id int PRIMARY KEY, price float(9, 2), state enum('b', 'a')",
            0,
        ),
        ("keyless", "id int", 1),
        (
            "damaged",
            "state enum('b', 'a') PRIMARY KEY, price float, hidden int INVISIBLE, seen date DEFAULT '0000-00-00'",
            4,
        ),
    ] {
        replica
            .sql(&format!(
                "SET sql_mode = ''; CREATE TABLE {table} ({columns})"
            ))
            .await;
        let name = format!("shop.{table}");
        let mut problems = replica.reload_steps(&name).check(&replica.database).await;
        assert_eq!(problems.pop().unwrap(), "Debezium is not running");
        assert_eq!(problems.len(), obstacles, "{problems:?}");
    }
}

#[tokio::test]
async fn the_checksum_sees_bytes_all_digits_and_nulls() {
    let database = Database::Mysql(Mysql::start().await);
    database
        .sql("CREATE TABLE visits (id int PRIMARY KEY, visitor binary(2), revenue float, note text, tag text)")
        .await;
    let mut seen = Vec::new();
    for values in [
        "x'b5c6', 1234567.9, 'a', NULL",
        "x'b5c7', 1234567.9, 'a', NULL",
        "x'b5c6', 1234570, 'a', NULL",
        "x'b5c6', 1234567.9, 'A', NULL",
        "x'b5c6', 1234567.9, 'a', ''",
        "x'b5c6', 1234567.9, NULL, 'a'",
    ] {
        database
            .sql(&format!("REPLACE INTO visits VALUES (1, {values})"))
            .await;
        let sums = checksums(&database).await;
        assert!(!seen.contains(&sums), "{values}: {sums:?}");
        seen.push(sums);
    }
}

/// Returns what `init` and `check --connect` say about triggers. Neither may fail.
async fn remarks_on_triggers(replica: &Replica) -> [String; 2] {
    let recipe = replica.recipe();
    let init = replica
        .shell
        .run(&format!("rm -rf pipelines\n{recipe}"))
        .await;
    let check = replica
        .command("jetsink check --connect -c pipelines")
        .await;
    [init, check].map(|ran| {
        let text = ran.assert_success().combined();
        let remark = text.lines().find(|line| line.contains("TRIGGER"));
        remark.unwrap_or_default().to_owned()
    })
}

async fn without_trigger_privilege(server: Mysql) -> Replica {
    server
        .sql("REVOKE ALL ON shop.* FROM sink; GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON shop.* TO sink")
        .await;
    Replica::of_users(Database::Mysql(server), "name text").await
}

#[tokio::test]
async fn mariadb_shows_triggers_without_the_privilege() {
    let replica = without_trigger_privilege(Mysql::start_program("mariadb", None).await).await;
    assert_eq!(remarks_on_triggers(&replica).await, ["", ""]);
    replica
        .sql("CREATE TRIGGER rename_user BEFORE INSERT ON users FOR EACH ROW SET NEW.name = 'x'")
        .await;
    let check = replica
        .command("jetsink check --connect -c pipelines")
        .await;
    assert!(check.text().contains("rename_user"), "{check:?}");
}

/// These tests need MySQL itself.
mod nightly {
    use super::*;

    #[tokio::test]
    async fn a_user_who_cannot_see_triggers_is_told_so_until_a_role_has_the_privilege() {
        let replica = without_trigger_privilege(Mysql::start_program("mysqld", None).await).await;
        let [of_init, of_check] = remarks_on_triggers(&replica).await;
        assert!(of_check.contains("cannot see"), "{of_check}");
        let (_, grant) = of_init.split_once("run: ").expect(&of_init);

        replica.sql(grant).await;
        assert_eq!(remarks_on_triggers(&replica).await, ["", ""]);

        replica
            .sql("REVOKE TRIGGER ON shop.* FROM sink; CREATE ROLE copier; GRANT TRIGGER ON shop.* TO copier; GRANT copier TO sink")
            .await;
        assert_eq!(remarks_on_triggers(&replica).await[0], of_init);
        replica.sql("SET DEFAULT ROLE copier TO sink").await;
        assert_eq!(remarks_on_triggers(&replica).await, ["", ""]);

        replica.sql("REVOKE copier FROM sink").await;
        replica.edit("users", |text| {
            text.replace("replica = true", "")
                .replace("follow_source = true", "")
        });
        let check = replica
            .command("jetsink check --connect -c pipelines")
            .await;
        assert!(!check.combined().contains("TRIGGER"), "{check:?}");
    }

    #[tokio::test]
    async fn init_names_a_vector() {
        let replica =
            Replica::new(Database::Mysql(Mysql::start_program("mysqld", None).await)).await;
        replica
            .sql("CREATE TABLE documents (id int PRIMARY KEY, meaning vector(2))")
            .await;
        replica
            .change("shop.documents", "r", json!({ "id": 1, "meaning": null }))
            .await;
        assert_ended(
            &replica.backfill().await,
            0,
            "in the transform: documents.meaning\n",
        );
    }
}
