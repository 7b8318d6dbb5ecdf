//! `jetsink run --table '*' --propose-columns`, and the backfill of its directory.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{Shell, assert_ended, printed_command};
use serde_json::json;

use super::saved_flags::edit;
use crate::guides::table_recipes::database::Database;

const OF_DIRECTORY: &str = "jetsink run -c pipelines --until-end";

/// The stream `SHOP`, and its database.
struct Shop {
    shell: Shell,
    database: Database,
}

impl Shop {
    async fn new(database: Database, retention: &str) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        let stream = json!({ "name": "SHOP", "subjects": ["shop.>"], "retention": retention });
        shell.client.create_stream(&stream).await;
        Self { shell, database }
    }

    async fn with(subjects: &[&str]) -> Self {
        let shop = Self::new(Database::sqlite(), "limits").await;
        for subject in subjects {
            shop.publish(subject, 1).await;
        }
        shop
    }

    async fn publish(&self, subject: &str, id: u32) {
        let event = json!({ "id": id }).to_string();
        self.shell
            .client
            .publish(&format!("shop.{subject}"), event)
            .await;
    }

    fn plain_line(&self) -> String {
        let address = self.database.address();
        format!("jetsink run --stream SHOP --to '{address}' --until-end")
    }

    fn line(&self, flags: &str) -> String {
        format!(
            "{} --table '*' --propose-columns {flags}",
            self.plain_line()
        )
    }

    async fn ids(&self, table: &str) -> Vec<String> {
        self.database
            .sql(&format!("SELECT id FROM {table} ORDER BY id"))
            .await
    }
}

#[tokio::test]
async fn each_event_type_gets_a_table_and_a_repeated_run_adds_the_new_ones() {
    let shop = Shop::new(Database::Postgres(Postgres::start().await), "limits").await;
    let line = shop.line("--since 1h");
    shop.publish("orders.placed", 1).await;
    shop.publish("users.created", 2).await;
    assert_ended(
        &shop.shell.run(&line).await,
        0,
        "Backfill complete: 2 stored",
    );

    shop.publish("orders.created", 3).await;
    shop.publish("orders.placed", 4).await;
    let of_directory = format!("{}; {OF_DIRECTORY}", shop.database.export_password());
    let partial = shop.shell.run(&of_directory).await;
    assert_ended(
        &partial,
        1,
        "No table stores 1 subject: shop.orders.created",
    );
    assert_ended(&partial, 1, "Backfill incomplete: 1 stored");

    assert_ended(
        &shop.shell.run(&line).await,
        0,
        "Backfill complete: 1 stored",
    );
    assert_eq!(shop.ids("orders_placed").await, ["1", "4"]);
    assert_eq!(shop.ids("users_created").await, ["2"]);
    assert_eq!(shop.ids("orders_created").await, ["3"]);
    let start = |subject: &str| {
        let file = shop.shell.path(&format!("pipelines/shop.{subject}.toml"));
        let values: toml::Table = fs::read_to_string(file).unwrap().parse().unwrap();
        values["consumer"]["start_time"].clone()
    };
    assert_eq!(start("orders.created"), start("orders.placed"));
}

#[tokio::test]
async fn only_a_filter_or_a_file_that_is_off_leaves_a_subject_out() {
    let shop = Shop::with(&["orders.placed", "users.created"]).await;
    let line = shop.line("--subject 'shop.orders.>'");
    assert_ended(&shop.shell.run(&line).await, 0, "complete: 1 stored");
    assert_ended(&shop.shell.run(OF_DIRECTORY).await, 0, "Backfill complete");

    shop.publish("orders.viewed", 2).await;
    assert_ended(&shop.shell.run(OF_DIRECTORY).await, 1, "shop.orders.viewed");
    fs::write(shop.shell.path("pipelines/shop.orders.viewed.toml.off"), "").unwrap();
    for line in [OF_DIRECTORY, &line] {
        assert_ended(&shop.shell.run(line).await, 0, "complete: 0 stored");
    }

    fs::remove_file(shop.shell.path("pipelines/subjects.txt")).unwrap();
    assert_ended(&shop.shell.run(OF_DIRECTORY).await, 1, "shop.users.created");
}

#[tokio::test]
async fn a_flag_beside_the_directory_is_honoured_or_refused() {
    let shop = Shop::with(&["orders.placed", "orders.placed", "users.created"]).await;
    let line = shop.line("--from-sequence 2");
    assert_ended(&shop.shell.run(&line).await, 0, "complete: 2 stored");
    edit(
        &shop.shell,
        "pipelines/shop.users.created.toml",
        "payload.id\", type",
        "payload.id + 1\", type",
    );
    shop.publish("users.created", 6).await;
    for (changed, cause) in [
        (
            format!("{line} --subject 'shop.orders.>'"),
            "other subjects",
        ),
        (format!("{line} --where 'payload.id > 9'"), "--where"),
        (line.replace("'*'", "'raw_*'"), "another table"),
        (line.replace("SHOP", "ORDERS"), "another stream"),
        (shop.line("--from-sequence 3"), "another start"),
    ] {
        assert_ended(&shop.shell.run(&changed).await, 78, cause);
    }
    assert_ended(&shop.shell.run(&line).await, 0, "complete: 1 stored");
    assert_eq!(shop.ids("users_created").await, ["1", "7"]);

    let earlier = shop.shell.run(&shop.line("--from-sequence 1")).await;
    assert_ended(&earlier, 78, "--load-again");
    let load = shop.line("--from-sequence 1 --load-again");
    shop.shell.run(&load).await.assert_success();
    assert_eq!(shop.ids("orders_placed").await, ["1", "1"]);
}

#[tokio::test]
async fn a_near_miss_gets_the_line_that_works() {
    for flags in [
        "--table '*'",
        "--table '{subject}'",
        "--table '{tokens[2]}' --propose-columns",
    ] {
        let shop = Shop::with(&["orders.placed"]).await;
        let refused = shop
            .shell
            .run(&format!("{} {flags}", shop.plain_line()))
            .await;
        assert_ne!(refused.code, Some(0), "{}", refused.err);
        shop.shell
            .run(printed_command(&refused))
            .await
            .assert_success();
        let tables = shop
            .database
            .sql("SELECT name FROM sqlite_master WHERE type = 'table'")
            .await;
        assert_eq!(tables, ["orders_placed"], "{flags}");
    }
}

#[tokio::test]
async fn subjects_with_ids_get_no_tables() {
    let shop = Shop::with(&[]).await;
    for id in 0..11 {
        shop.publish(&format!("orders.{id}.placed"), id).await;
    }
    assert_ended(&shop.shell.run(&shop.line("")).await, 78, "ids in them");
    assert!(!shop.shell.path("pipelines").exists());
}

#[tokio::test]
async fn a_stream_that_would_lose_a_new_subject_is_refused() {
    let queue = Shop::new(Database::sqlite(), "workqueue").await;
    queue.publish("orders.placed", 1).await;
    assert_ended(&queue.shell.run(&queue.line("")).await, 78, "work queue");

    let shop = Shop::new(Database::sqlite(), "interest").await;
    let application = "nats consumer add SHOP app --pull --defaults";
    shop.shell.run(application).await.assert_success();
    shop.publish("orders.placed", 1).await;
    let listed = "--subject shop.orders.placed";
    for flags in ["", &format!("{listed} --subject shop.orders.paid")] {
        assert_ended(
            &shop.shell.run(&shop.line(flags)).await,
            78,
            "interest retention",
        );
        assert!(!shop.shell.path("pipelines").exists());
    }
    shop.shell.run(&shop.line(listed)).await.assert_success();
    assert_eq!(shop.ids("orders_placed").await, ["1"]);
}

#[tokio::test]
async fn a_terminal_names_the_tables_and_a_no_leaves_nothing_behind() {
    let shop = Shop::with(&["orders.placed"]).await;
    for (answer, code) in [("n", 1), ("y", 0)] {
        let mut terminal = shop.shell.on_terminal(&format!("exec {}", shop.line("")));
        terminal.shows("[y/N]").await;
        assert!(
            terminal.text().contains("new table orders_placed"),
            "{}",
            terminal.text()
        );
        terminal.types(answer);
        assert_eq!(terminal.ends().await, Some(code));
        assert_eq!(shop.shell.path("pipelines").exists(), code == 0);
    }
}
