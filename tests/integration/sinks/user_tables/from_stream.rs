//! From a stream to a typed table with the commands alone, without SQL.

use std::path::Path;

use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, Settings};
use serde_json::{Value, json};

async fn stdout_of(config: &Path, arguments: &[&str]) -> String {
    let output = Jetsink::new().args(arguments).config(config).run().await;
    output.assert_success().text()
}

fn order(number: u64) -> Vec<u8> {
    format!(r#"{{"id":{number},"placedAt":{},"total":19.9,"paid":true,"buyer":{{"name":"Ada"}},"tags":["gift"]}}"#, now() + number).into_bytes()
}

fn now() -> u64 {
    use jetsink_base::clock::{Clock as _, SystemClock};
    SystemClock.now().0.unsigned_abs() / 1_000_000
}

fn settings(rig: &Rig, server: &Postgres) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .unset("delivery.batch_size")
        .set("sink.type", "postgres");
    settings
        .set("sink.postgres.url", server.url())
        .set("sink.postgres.table", "orders");
    settings
}

#[tokio::test]
async fn proposed_columns_are_explained_and_created_in_the_order_of_the_file() {
    let (server, rig) = (
        Postgres::start().await,
        RigPlan::unlimited_deliveries().start().await,
    );
    rig.client
        .publish_many("src.orders", (1..=3).map(order).collect())
        .await;
    let config = rig.folder().join("orders.toml");
    let start = settings(&rig, &server).text();
    std::fs::write(&config, &start).unwrap();
    let proposal = stdout_of(&config, &["columns"]).await;
    assert_eq!(rig.client.consumer_info("SRC", "w").await["num_pending"], 3);
    std::fs::write(&config, start + &proposal).unwrap();

    let body = rig.folder().join("body.json");
    std::fs::write(&body, r#"{"id":5.0,"placedAt":1798240615123}"#).unwrap();
    let explain = [
        "explain",
        "--subject",
        "src.orders",
        "--payload",
        body.to_str().unwrap(),
        "--format",
        "json",
    ];
    let explained: Value = serde_json::from_str(&stdout_of(&config, &explain).await).unwrap();
    let values = [0, 1, 2].map(|column| explained["row"][column]["value"].clone());
    assert_eq!(
        values,
        [json!("5"), json!("2026-12-25T23:16:55.123Z"), Value::Null]
    );
    std::fs::write(&body, r#"{"id":"n/a"}"#).unwrap();
    let refused = stdout_of(&config, &explain[..5]).await;
    assert!(
        refused.contains("column id (bigint): the value is not a number"),
        "{refused}"
    );

    let mut daemon = Jetsink::line("run")
        .config(&config)
        .env("JETSINK_ADMIN__LISTEN", "127.0.0.1:0")
        .stderr(std::process::Stdio::null())
        .spawn();
    rig.drained().await;
    daemon.kill().await.unwrap();
    let columns = "SELECT attname, atttypid::regtype FROM pg_attribute WHERE attrelid = 'orders'::regclass AND attnum BETWEEN 1 AND 6 ORDER BY attnum";
    assert_eq!(
        server.sql(columns).await,
        [
            "id|bigint",
            "placed_at|timestamp with time zone",
            "total|numeric",
            "paid|boolean",
            "buyer_name|text",
            "tags|text[]"
        ]
    );
    let rows = "SELECT id, abs(extract(epoch FROM placed_at - timestamp)) < 60, total, tags FROM orders WHERE paid ORDER BY id";
    assert_eq!(
        server.sql(rows).await,
        ["1|t|19.9|{gift}", "2|t|19.9|{gift}", "3|t|19.9|{gift}"]
    );
}

#[tokio::test]
async fn the_log_names_a_misspelt_path_and_has_sql_that_can_be_pasted() {
    let (server, rig) = (Postgres::start().await, Rig::start().await);
    rig.client
        .publish_many("src.orders", (1..=1000).map(order).collect())
        .await;
    let mut settings = settings(&rig, &server);
    settings
        .set("sink.postgres.columns.total", "payload.totl")
        .set("logging.format", "text");
    let daemon = Daemon::start(&settings, &[]);
    daemon.logs("CREATE TABLE").await;
    let log = daemon.log();
    let (_, sql) = log.split_once("CREATE TABLE").unwrap();
    let (sql, _) = sql.split_once(';').unwrap();
    server.sql(&format!("CREATE TABLE {sql}")).await;
    rig.drained().await;
    daemon
        .logs("columns.total finds no value: payload.totl matched none of 1000 messages")
        .await;
    daemon.stop().await;
}

#[tokio::test]
async fn columns_are_proposed_for_rows_and_key_and_never_break_the_file() {
    let rig = Rig::start().await;
    let body = r#"{"id":1,"Größe":2,"items":[{"sku":"a"},{"sku":"b"}]}"#;
    rig.client.publish("src.orders", body).await;
    let config = rig.folder().join("lines.toml");
    let append = async |sink: &str| {
        let mut settings = rig.settings_with_usual_limits();
        let text = format!("{sink}\n{}", settings.unset("sink").text());
        std::fs::write(&config, &text).unwrap();
        let file = std::fs::File::options().append(true).open(&config).unwrap();
        let command = Jetsink::line("columns").config(&config);
        let output = command.stdout(file).run().await;
        let is_unchanged = std::fs::read_to_string(&config).unwrap() == text;
        (output, is_unchanged)
    };
    let path = rig.folder().join("shop.db");
    let path_key = format!("path = {path:?}");
    let keys = [
        &*path_key,
        "table = 't'",
        "rows = 'payload.items'",
        "key = ['id', 'sku']",
    ];

    let inline = format!(
        "sink = {{ type = 'sqlite', sqlite = {{ {} }} }}",
        keys.join(", ")
    );
    let (output, is_unchanged) = append(&inline).await;
    let said = &output.err;
    assert!(is_unchanged && output.code == Some(78), "{output:?}");
    assert!(
        said.contains("item.sku") && said.contains("inline table"),
        "{said}"
    );

    let keys = keys.join("\n");
    let (output, _) = append(&format!("[sink]\ntype = 'sqlite'\n[sink.sqlite]\n{keys}")).await;
    assert!(
        output.code == Some(0) && output.err.starts_with("note: column item keeps"),
        "{output:?}"
    );
    let settings = Settings::parse(&std::fs::read_to_string(&config).unwrap());
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;
    let rows = super::sqlite::lines(&path, "SELECT concat(id, größe, sku) FROM t ORDER BY sku");
    assert_eq!(rows, ["12a", "12b"]);
}
