//! Each kind of printed SQL, on a table with a view, an index and a key.

use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::assert_ended;
use serde_json::{Value, json};

use super::TypedTable;
use crate::guides::table_recipes::database::Database;

/// The view and the index on column `amount` of one table.
struct Dependents<'a> {
    database: &'a Database,
    table: &'a str,
}

impl Dependents<'_> {
    async fn create_view(&self) {
        let table = self.table;
        let view = format!("CREATE VIEW {table}_view AS SELECT id, amount FROM {table}");
        self.database.sql(&view).await;
    }

    async fn create_index(&self) {
        let table = self.table;
        let index = match self.database {
            Database::Clickhouse(_) => {
                format!("ALTER TABLE {table} ADD INDEX {table}_index amount TYPE minmax")
            }
            Database::Postgres(_) | Database::Mysql(_) | Database::Sqlite(_) => {
                format!("CREATE INDEX {table}_index ON {table} (amount)")
            }
        };
        self.database.sql(&index).await;
    }

    async fn drop_index(&self) {
        let table = self.table;
        let sql = match self.database {
            Database::Clickhouse(_) => format!("ALTER TABLE {table} DROP INDEX {table}_index"),
            Database::Postgres(_) | Database::Mysql(_) | Database::Sqlite(_) => {
                format!("DROP INDEX {table}_index")
            }
        };
        self.database.sql(&sql).await;
    }

    async fn assert_amounts(&self, expected: &[&str]) {
        for source in [self.table.to_owned(), format!("{}_view", self.table)] {
            let query = format!("SELECT amount FROM {source} ORDER BY id");
            let amounts = self.database.sql(&query).await;
            let without_zeros = |amount: &String| match amount.parse::<f64>() {
                Ok(number) => number.to_string(),
                Err(_) => amount.clone(),
            };
            assert_eq!(
                Vec::from_iter(amounts.iter().map(without_zeros)),
                expected,
                "{source}"
            );
        }
    }
}

pub(super) async fn respects_a_view_an_index_and_a_key(database: &Database) {
    Box::pin(changes_the_type(database, "decimal", json!(12.5), "12.5")).await;
    Box::pin(changes_the_type(database, "text", json!("five"), "five")).await;
    Box::pin(names_each_indirect_dependent(database)).await;
    Box::pin(adds_and_fills_a_column(database)).await;
    if !matches!(database, Database::Clickhouse(_)) {
        Box::pin(adds_the_columns_of_jetsink(database)).await;
        Box::pin(widens_a_column_of_merging_statements(database)).await;
    }
}

async fn changes_the_type(database: &Database, wanted: &str, amount: Value, stored: &str) {
    let name = format!("to_{wanted}");
    let table = TypedTable::new(database, &name, "limits", "--key id").await;
    table.store(&[json!({ "id": 2, "amount": amount })]).await;
    let dependents = Dependents {
        database,
        table: &name,
    };
    dependents.create_view().await;
    dependents.create_index().await;
    let (harms_view, harms_index) = match database {
        Database::Mysql(_) => (false, false),
        Database::Postgres(_) => (true, false),
        Database::Sqlite(_) | Database::Clickhouse(_) => (true, true),
    };

    let report = table.advice_for_amount(wanted).await;
    assert_eq!(
        report.contains(&format!("{name}_view")),
        harms_view,
        "{report}"
    );
    assert_eq!(report.contains("index"), harms_index, "{report}");
    assert_eq!(report.contains("ALTER TABLE"), !harms_view, "{report}");
    if harms_view {
        database.sql(&format!("DROP VIEW {name}_view")).await;
    }
    if harms_index {
        dependents.drop_index().await;
    }
    table.change_type_of_amount(wanted).await;
    if harms_view {
        dependents.create_view().await;
    }
    if harms_index {
        dependents.create_index().await;
    }
    dependents.assert_amounts(&["5", stored]).await;
}

/// None of these objects has the column's name together with that of its table.
async fn names_each_indirect_dependent(database: &Database) {
    let table = TypedTable::new(database, "takings", "limits", "").await;
    table.store(&[]).await;
    let (statements, names): (&[&str], &[&str]) = match database {
        Database::Postgres(_) => (
            &[
                "CREATE TABLE old_takings () INHERITS (takings)",
                "CREATE VIEW inner_view AS SELECT amount AS n FROM old_takings",
                "CREATE VIEW outer_view AS SELECT n FROM inner_view",
                "CREATE FUNCTION revenue() RETURNS bigint LANGUAGE sql AS 'SELECT sum(n) FROM outer_view'",
                "CREATE FUNCTION unrelated() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
                "CREATE TRIGGER copier AFTER INSERT ON takings FOR EACH ROW EXECUTE FUNCTION unrelated()",
            ],
            &["inner_view", "outer_view", "function revenue", "copier"],
        ),
        Database::Mysql(_) => (
            &["CREATE TRIGGER copier AFTER INSERT ON takings FOR EACH ROW SET @seen = 1"],
            &["copier"],
        ),
        Database::Sqlite(_) => (
            &[
                "CREATE VIEW inner_view AS SELECT * FROM takings",
                "CREATE VIEW outer_view AS SELECT * FROM inner_view",
                "CREATE VIEW unrelated AS SELECT 1 AS amount",
                "CREATE TRIGGER copier AFTER UPDATE\nON takings BEGIN SELECT 1; END",
            ],
            &["inner_view", "outer_view", "copier"],
        ),
        Database::Clickhouse(_) => (
            &[
                "CREATE TABLE all_years (amount Nullable(Int64)) ENGINE = Merge(currentDatabase(), '^taki')",
                "CREATE VIEW outer_view AS SELECT amount AS n FROM all_years",
                "CREATE VIEW by_pattern AS SELECT amount FROM merge('^taki')",
                "CREATE VIEW unrelated AS SELECT 1 AS amount",
            ],
            &["all_years", "outer_view", "by_pattern"],
        ),
    };
    for statement in statements {
        database.sql(statement).await;
    }
    let report = table.advice_for_amount("decimal").await;
    for name in names {
        assert!(report.contains(name), "{name}: {report}");
    }
    for absent in ["ALTER TABLE", "unrelated"] {
        assert!(!report.contains(absent), "{report}");
    }
    // They would count for each column of this name.
    if matches!(database, Database::Clickhouse(_)) {
        database.sql("DROP TABLE all_years").await;
        database.sql("DROP VIEW by_pattern").await;
    }
}

async fn adds_and_fills_a_column(database: &Database) {
    let table = TypedTable::new(database, "queued", "workqueue", "--key id").await;
    let events = [
        json!({ "id": 2, "amount": 6, "tax": 0.25 }),
        json!({ "id": 3, "amount": 7, "tax": "free" }),
    ];
    table.store(&events).await;
    let dependents = Dependents {
        database,
        table: "queued",
    };
    dependents.create_view().await;
    dependents.create_index().await;
    let add = "jetsink columns --add payload.tax:decimal --yes";
    let added = table.run(add).await.assert_success();
    table.run_statements_of(&added.text()).await;
    let taxed = "SELECT id FROM queued WHERE tax IS NOT NULL AND tax * 4 = 1";
    assert_eq!(database.sql(taxed).await, ["2"]);
    dependents.assert_amounts(&["5", "6", "7"]).await;
}

async fn adds_the_columns_of_jetsink(database: &Database) {
    database
        .sql("CREATE TABLE owned (id int PRIMARY KEY, amount int)")
        .await;
    database.sql("INSERT INTO owned VALUES (0, 4)").await;
    let dependents = Dependents {
        database,
        table: "owned",
    };
    dependents.create_view().await;
    dependents.create_index().await;
    let table = TypedTable::new(database, "owned", "limits", "").await;
    let file = table.file();
    let without_ledger = file
        .lines()
        .filter(|line| !line.starts_with("ledger") && !line.starts_with("existing_row"));
    table.write_file(&Vec::from_iter(without_ledger).join("\n"));
    table
        .run_statements_of(&table.advice_for_amount("integer").await)
        .await;
    table.store(&[json!({ "id": 2, "amount": 6 })]).await;
    dependents.assert_amounts(&["4", "5", "6"]).await;
}

async fn widens_a_column_of_merging_statements(database: &Database) {
    database
        .sql("CREATE TABLE merged (id int PRIMARY KEY, amount int NOT NULL DEFAULT 1)")
        .await;
    let table = TypedTable::new(database, "merged", "limits", "--existing-row merge").await;
    table
        .store(&[json!({ "id": 2, "amount": 2.5 }), json!({ "id": 3 })])
        .await;
    let unchanged = table.advice_for_amount("integer").await;
    assert!(!unchanged.contains("its type in columns"), "{unchanged}");
    table.change_type_of_amount("decimal").await;
    let dependents = Dependents {
        database,
        table: "merged",
    };
    dependents.create_view().await;
    dependents.assert_amounts(&["5", "2.5", "1"]).await;

    let integer = r#"payload.id", type = "integer""#;
    table.write_file(
        &table
            .file()
            .replace(integer, r#"payload.id", type = "text""#),
    );
    let report = table.advice_for_amount("decimal").await;
    assert!(report.contains("takes each key for a new one"), "{report}");
}

#[tokio::test]
async fn a_code_keeps_its_zeros_in_a_table_of_sqlite_that_is_not_strict() {
    let database = Database::sqlite();
    database
        .sql("CREATE TABLE codes (id int PRIMARY KEY, amount int)")
        .await;
    let table = TypedTable::new(
        &database,
        "codes",
        "limits",
        "--column amount:integer=payload.amount",
    )
    .await;
    table.store(&[]).await;
    table
        .run_statements_of(&table.advice_for_amount("text").await)
        .await;
    table.store(&[json!({ "id": 2, "amount": "007" })]).await;
    assert_eq!(
        database.sql("SELECT amount FROM codes ORDER BY id").await,
        ["5", "007"]
    );
}

#[tokio::test]
async fn the_update_stores_what_jetsink_would_in_any_time_zone() {
    let database = Database::Postgres(Postgres::start().await);
    let columns = [
        ("at", "timestamp"),
        ("day", "date"),
        ("token", "uuid"),
        ("extra", "json"),
    ];
    let fields = columns.map(|(name, data_type)| format!("{name}:{data_type}=payload.{name}"));
    let events = [
        json!({ "at": "2027-03-28T01:30:00.9999999+02:00", "day": "2028-02-29", "extra": { "a": [1] },
                "token": "6F9619FF-8B86-D011-B42D-00C04FC964FF" }),
        json!({ "at": "2027-01-04 23:59:59.1234567Z", "day": "2027-01-04T23:30:00-08:00", "extra": "text",
                "token": "6f9619ff8b86d011b42d00c04fc964ff" }),
        json!({ "at": "2027-02-30T00:00:00Z" }),
        json!({ "at": "soon" }),
        json!({ "day": "2027-02-29" }),
        json!({ "token": "6f9619ff" }),
    ];
    let numbered = |(id, event): (u32, &Value)| {
        let mut event = event.clone();
        event["id"] = json!(id);
        event
    };
    let events = Vec::from_iter((2..).zip(&events).map(numbered));
    let add = format!("jetsink columns --add {} --yes", fields.join(" "));

    let by_jetsink = TypedTable::new(&database, "written", "limits", "").await;
    by_jetsink.store(&[]).await;
    by_jetsink.run(&add).await.assert_success();
    by_jetsink.store(&events).await;
    let by_update = TypedTable::new(&database, "updated", "workqueue", "").await;
    by_update.store(&events).await;
    let added = by_update.run(&add).await;
    assert_ended(&added, 0, "times without a zone");

    let values = |table: &str| {
        format!(
            "SELECT id, extract(epoch FROM at), day, token, extra FROM {table} \
             WHERE num_nonnulls(at, day, token, extra) > 0 ORDER BY id"
        )
    };
    let expected = database.sql(&values("written")).await;
    assert_eq!(expected.len(), 2, "{expected:?}");
    for zone in ["UTC", "Pacific/Kiritimati", "America/St_Johns"] {
        database
            .sql("UPDATE updated SET at = NULL, day = NULL, token = NULL, extra = NULL")
            .await;
        database
            .sql(&format!("SET TIME ZONE '{zone}'; {}", added.text()))
            .await;
        assert_eq!(database.sql(&values("updated")).await, expected, "{zone}");
    }
}
