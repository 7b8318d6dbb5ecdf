//! In an application's table, jetsink guesses neither what an absent field means, nor a column.

use jetsink_harness::ServerKind;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::{Value, json};

use super::{Database, apply};

async fn only_an_absent_field_that_changes_its_row_is_refused(database: &Database) {
    let document = database.pick([
        "json DEFAULT '{}'",
        "json DEFAULT ('{}')",
        "json DEFAULT '{}'",
    ]);
    let columns = format!(
        "id int PRIMARY KEY, total decimal(9,2), city text, plan varchar(9) DEFAULT 'free', \
         fee decimal(9,2) DEFAULT 0, ratio float DEFAULT 0.1, extra {document}"
    );
    database.create(&format!("guarded ({columns})")).await;
    let recipe = |choice: &str| {
        format!(
            "[sink.postgres]\nledger = 'guarded_ledger'\ntable = 'guarded'\nkey = ['id']
            existing_row = '{choice}'\n[sink.postgres.columns]
            id = 'payload.id'\ntotal = 'payload.total'\ncity = 'payload.address.city'
            plan = {{ from = 'payload.plan', use_default = true }}
            fee = {{ from = 'payload.fee', use_default = true }}
            ratio = {{ from = 'payload.ratio', use_default = true }}
            extra = {{ from = 'payload.extra', use_default = true }}"
        )
    };
    let whole =
        |id| json!({ "id": id, "total": 2.25, "address": { "city": "Oslo" }, "plan": "pro" });
    let events = [
        json!({ "id": 1 }),
        json!({ "id": 1 }),
        whole(2),
        json!({ "id": 2, "total": null, "address": null, "plan": null }),
        whole(3),
        json!({ "id": 3, "address": { "city": "Rome" }, "plan": "pro" }),
        json!({ "id": 3, "total": 3.25, "address": {}, "plan": "pro" }),
        json!({ "id": 3, "total": 3.25, "address": null }),
        json!({ "id": 2 }),
    ];
    let refused = [
        (6, "no field for extra, fee, ratio, total;"),
        (7, "--existing-row merge"),
        (8, r#"existing_row = "replace""#),
        (9, "would erase"),
    ];
    let sink = database.open(&recipe("undecided"), "ORDERS").await;
    apply(&*sink, 1, &events, &refused).await;
    let select = "SELECT id, total, city, plan FROM guarded ORDER BY id";
    assert_eq!(
        database.sql(select).await,
        ["1|||free", "2|||", "3|2.25|Oslo|pro"]
    );

    // The choice keeps the ledger, so only the refused messages are applied.
    let sink = database.open(&recipe("replace"), "ORDERS").await;
    apply(&*sink, 1, &events, &[]).await;
    assert_eq!(
        database.sql(select).await,
        ["1|||free", "2|||free", "3|3.25||free"]
    );
}

/// A stream, and the command that proposes columns for one table.
struct Shop {
    shell: Shell,
    line: String,
}

impl Shop {
    async fn new(database: &Database, table: &str, columns: &str, flags: &str) -> Self {
        database.create(&format!("{table} ({columns})")).await;
        let line = format!(
            "{}; jetsink run --stream ORDERS --to '{}' --table {table} --propose-columns --until-end {flags}",
            database.export_password(),
            database.address()
        );
        let shell = Shell::new(ServerKind::New).await;
        Self { shell, line }
    }

    async fn publish(&self, events: &[Value]) {
        for event in events {
            let payload = event.to_string();
            self.shell.client.publish("orders.a", payload).await;
        }
    }

    /// Runs the command, which must make this many dead letters.
    async fn run(&self, events: &[Value], letters: u8) {
        self.publish(events).await;
        let ran = self.shell.run(&self.line).await;
        assert_ended(&ran, 0, &format!(" {letters} dead letter"));
    }

    async fn letters(&self) -> String {
        let listed = self.shell.run("jetsink dlq ls --format json").await;
        listed.assert_success().text().replace("\\\"", "\"")
    }
}

async fn a_null_gets_no_default_with_any_choice(database: &Database) {
    let columns = "id int PRIMARY KEY, plan varchar(9) DEFAULT 'free', tier int NOT NULL DEFAULT 1";
    for (number, flags) in [
        "",
        "--existing-row replace",
        "--existing-row keep",
        "--existing-row merge",
        "--existing-row merge --null-clears=false",
    ]
    .into_iter()
    .enumerate()
    {
        let table = format!("plans_{number}");
        let shop = Shop::new(database, &table, columns, flags).await;
        let events = [
            json!({ "id": 1, "plan": "pro", "tier": 2 }),
            json!({ "id": 2, "plan": null, "tier": null }),
            json!({ "id": 3 }),
        ];
        shop.run(&events, 0).await;
        let rows = database
            .sql(&format!("SELECT * FROM {table} ORDER BY id"))
            .await;
        assert_eq!(rows, ["1|pro|2", "2||1", "3|free|1"], "{flags}");
    }
}

async fn a_new_field_for_an_unwritten_column_is_refused(database: &Database) {
    let columns = "id SERIAL, ref varchar(9) NOT NULL UNIQUE, total int, coupon text";
    for (table, flags) in [("carts", ""), ("baskets", "--existing-row merge")] {
        let shop = Shop::new(database, table, columns, flags).await;
        shop.run(&[json!({ "ref": "A", "total": 1 })], 0).await;
        let events = [
            json!({ "ref": "B", "total": 2, "id": 99, "other": 1, "coupon": null }),
            json!({ "ref": "C", "total": 3, "coupon": "SPRING" }),
        ];
        shop.run(&events, 1).await;
        let select = format!("SELECT ref, coupon FROM {table} WHERE id < 99 ORDER BY ref");
        assert_eq!(database.sql(&select).await, ["A|", "B|"]);
        let letters = shop.letters().await;
        assert!(
            letters.contains(r#"add coupon = "payload.coupon" to columns"#),
            "{letters}"
        );
    }
}

async fn later_events_need_not_resemble_the_sample(database: &Database) {
    let columns =
        "id int PRIMARY KEY, state varchar(9) NOT NULL DEFAULT 'new', email text, ship_city text";
    for (table, flags) in [("parcels", ""), ("packets", "--existing-row merge")] {
        let shop = Shop::new(database, table, columns, flags).await;
        let sample = json!({ "id": 1, "state": "open", "email": "a", "ship": null });
        shop.run(&[sample], 0).await;
        let events = [
            json!({ "id": 2, "email": "b" }),
            json!({ "id": 3, "Email": "c" }),
            json!({ "id": 4, "ship": { "city": "Ulm" } }),
        ];
        shop.run(&events, 2).await;
        let letters = shop.letters().await;
        let rule = letters.split_once("a transform rule with ").unwrap().1;
        let rule = rule.split_once(';').unwrap().0.replace(" and set", ", set");
        let redrive = format!(
            "{}; JETSINK_TRANSFORM__RULES='[{{ {rule} }}]' jetsink dlq redrive 1 --through-pipeline --yes",
            database.export_password()
        );
        shop.shell.run(&redrive).await.assert_success();
        let rows = database
            .sql(&format!("SELECT * FROM {table} ORDER BY id"))
            .await;
        assert_eq!(rows, ["1|open|a|", "2|new|b|", "3|new|c|"]);
    }
}

async fn a_merge_follows_the_types_of_its_columns_in_mysql(database: &Database) {
    let columns = "id int PRIMARY KEY, price decimal(9,2), due date, grade enum('0','1','2')";
    let shop = Shop::new(database, "prices", columns, "--existing-row merge").await;
    let event = |id, grade| json!({ "id": id, "price": 1.2345, "due": "2026-12-03T10:30:00Z", "grade": grade });
    shop.run(&[event(1, 1)], 0).await;
    database
        .sql("ALTER TABLE prices MODIFY price decimal(12,4), MODIFY due datetime")
        .await;
    shop.run(&[event(2, 2), event(3, 3)], 1).await;
    assert_eq!(
        database.sql("SELECT * FROM prices").await,
        [
            "1|1.2300|2026-12-03 00:00:00|1",
            "2|1.2345|2026-12-03 10:30:00|2"
        ]
    );
}

async fn run_cases(database: &Database) {
    only_an_absent_field_that_changes_its_row_is_refused(database).await;
    Box::pin(a_null_gets_no_default_with_any_choice(database)).await;
    Box::pin(a_new_field_for_an_unwritten_column_is_refused(database)).await;
    Box::pin(later_events_need_not_resemble_the_sample(database)).await;
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(run_cases(&Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn on_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    Box::pin(run_cases(&database)).await;
    Box::pin(a_merge_follows_the_types_of_its_columns_in_mysql(&database)).await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(run_cases(&Database::sqlite())).await;
}

#[tokio::test]
async fn a_proposal_without_a_choice_refuses_a_partial_event_until_the_user_chooses() {
    for (choice, expected) in [("replace", "A|shipped|"), ("merge", "A|shipped|25")] {
        let database = Database::sqlite();
        let columns = "ref text PRIMARY KEY, status text, total int";
        let shop = Shop::new(&database, "orders", columns, "").await;
        let rows = async || database.sql("SELECT * FROM orders").await;
        shop.run(&[json!({ "ref": "A", "status": "paid", "total": 25 })], 0)
            .await;
        shop.run(&[json!({ "ref": "A", "status": "shipped" })], 1)
            .await;
        assert_eq!(rows().await, ["A|paid|25"]);

        let chosen = format!("{} --existing-row {choice}", shop.line);
        assert_ended(&shop.shell.run(&chosen).await, 78, "jetsink.toml exists");
        let steps = match choice {
            "replace" => format!("sed -i 's/\"undecided\"/\"replace\"/' jetsink.toml; {chosen}"),
            _ => format!("{chosen} --output merge.toml && mv merge.toml jetsink.toml"),
        };
        let redrive = format!("{steps} && jetsink dlq redrive --through-pipeline --yes");
        shop.shell.run(&redrive).await.assert_success();
        assert_eq!(rows().await, [expected]);
    }
}

#[tokio::test]
async fn without_its_file_a_repeated_command_writes_no_further_column_unasked() {
    let database = Database::sqlite();
    let columns = "name text PRIMARY KEY, is_admin int";
    let shop = Shop::new(&database, "users", columns, "&& rm jetsink.toml").await;
    shop.run(&[json!({ "name": "ada" })], 0).await;
    shop.run(&[json!({ "name": "bob", "other": 1 })], 0).await;
    shop.publish(&[json!({ "name": "eve", "isAdmin": 1 })])
        .await;
    let flag = "--column 'is_admin=payload.isAdmin'";
    assert_ended(&shop.shell.run(&shop.line).await, 78, flag);
    let rows = async || database.sql("SELECT * FROM users").await;
    assert_eq!(rows().await, ["ada|", "bob|"]);

    let named = shop.line.replace("&&", &format!("{flag} &&"));
    shop.shell.run(&named).await.assert_success();
    assert_eq!(rows().await, ["ada|", "bob|", "eve|1"]);
}
