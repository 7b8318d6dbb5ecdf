//! `--load-again`. `sinks` tries it at every destination that still has its data.

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::{Value, json};

use super::support::{
    MASK, RUN, Service, Snapshot, TO_TABLE, accepting, concurrently, edit, execute, goes_on, init,
    order, pipeline, received, record, refused, select, set, shell_with_orders, shell_with_stream,
    stored, succeeds, unset,
};

const LOAD: &str = "jetsink run --load-again";
const REPEATS: &str = "load_repeats";
const KEY: &str = "--column id:integer=payload.id --key id";
const LEDGER: &str = "--column id=payload.id --set sink.sqlite.ledger=applied";

/// Runs a line that must exit with 78, say this, and change nothing.
async fn is_refused(shell: &Shell, line: &str, text: &str) {
    let before = Snapshot::of(shell).await;
    assert_ended(&shell.run(line).await, 78, text);
    assert_eq!(Snapshot::of(shell).await, before, "{line}");
}

/// A pipeline that has stored three orders in an application's table.
async fn ledger_pipeline(flags: &str) -> Shell {
    let shell = shell_with_orders(ServerKind::New).await;
    execute(&shell, "CREATE TABLE orders (id integer)");
    init(&shell, &format!("{TO_TABLE} {LEDGER} {flags}")).await;
    order(&shell, "orders.eu").await;
    goes_on(&shell, RUN).await;
    shell
}

fn ids(shell: &Shell) -> Vec<i64> {
    select(shell, "a.db", "SELECT id FROM orders ORDER BY 1")
}

async fn consumer_names(shell: &Shell) -> Value {
    let names = shell.client.api("CONSUMER.NAMES.ORDERS", &json!({})).await;
    names["consumers"].clone()
}

#[tokio::test]
async fn the_line_of_a_dropped_table_fills_it_again_on_old_and_new_servers() {
    let line = "jetsink run --stream ORDERS --to sqlite:a.db --propose-columns --yes --until-end";
    concurrently([ServerKind::Old, ServerKind::New].map(async |kind| {
        let shell = shell_with_orders(kind).await;
        goes_on(&shell, line).await;
        let names = consumer_names(&shell).await;
        execute(&shell, "DROP TABLE orders");
        let loaded = shell.run(&format!("{line} --load-again")).await;
        assert_ended(&loaded, 0, "complete: 2 stored");
        assert!(!loaded.err.contains("arning"), "{}", loaded.err);
        goes_on(&shell, line).await;
        assert_eq!(ids(&shell), [1, 2, 3]);
        assert_eq!(consumer_names(&shell).await, names);
    }))
    .await;
}

#[tokio::test]
async fn a_load_without_the_file_and_the_table_proposes_the_columns_again() {
    let line = "jetsink run --stream ORDERS --to sqlite:a.db --propose-columns --yes --until-end";
    let shell = shell_with_orders(ServerKind::New).await;
    let load = format!("{line} --load-again");
    succeeds(&shell, &load).await;
    succeeds(&shell, "rm a.db* jetsink.toml").await;
    is_refused(&shell, line, "--load-again").await;
    goes_on(&shell, &load).await;
    assert_eq!(ids(&shell), [1, 2]);
}

#[tokio::test]
async fn a_directory_is_loaded_as_a_whole_or_not_at_all() {
    let line = "jetsink run --stream ORDERS --to sqlite:a.db --table '*' --propose-columns --yes --until-end";
    let shell = shell_with_orders(ServerKind::New).await;
    succeeds(&shell, line).await;
    execute(&shell, "DROP TABLE orders_eu");
    order(&shell, "orders.us").await;
    succeeds(&shell, &format!("{line} --load-again")).await;
    let both = "SELECT id FROM orders_eu UNION ALL SELECT id FROM orders_us";
    assert_eq!(select::<i64>(&shell, "a.db", both), [1, 2]);

    succeeds(
        &shell,
        "jetsink init --stream ORDERS --to out -o pipelines/z.toml",
    )
    .await;
    succeeds(&shell, &format!("{RUN} -c pipelines")).await;
    is_refused(&shell, &format!("{LOAD} -c pipelines"), "Pipeline z").await;
}

#[tokio::test]
async fn a_load_from_before_the_start_keeps_the_file_the_record_and_the_settings() {
    let shell = shell_with_orders(ServerKind::New).await;
    order(&shell, "orders.eu").await;
    init(&shell, &format!("{TO_TABLE} {MASK} --from-sequence 2")).await;
    succeeds(&shell, RUN).await;
    let recorded = record(&shell, "d").await;
    succeeds(&shell, &format!("{LOAD} --since 7d")).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
    assert_eq!(record(&shell, "d").await, recorded);
    succeeds(&shell, "jetsink check --connect").await;
    succeeds(&shell, "jetsink audit --strict").await;
    goes_on(&shell, RUN).await;

    // Without a flag, the start is that of the file.
    execute(&shell, "DELETE FROM orders");
    succeeds(&shell, LOAD).await;
    assert_eq!(stored(&shell, "a.db"), [2, 3]);
}

#[tokio::test]
async fn a_load_cannot_drop_a_mask_even_before_its_first_message() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    execute(&shell, "DROP TABLE orders");
    let unmasked = "--set 'transform.rules=[]'";
    refused(&shell, &format!("{LOAD} {unmasked}"), "mask_lost").await;
    succeeds(&shell, &format!("{LOAD} --until 2020-01-01")).await;
    refused(&shell, &format!("{RUN} {unmasked}"), "mask_lost").await;
}

#[tokio::test]
async fn a_load_gives_a_renamed_table_the_old_messages() {
    let shell = pipeline(&format!("{TO_TABLE} {KEY}")).await;
    edit(&shell, "jetsink.toml", "\"orders\"", "\"sales\"");
    refused(&shell, RUN, "destination_changed").await;
    succeeds(&shell, LOAD).await;
    goes_on(&shell, RUN).await;
    let sales: Vec<i64> = select(&shell, "a.db", "SELECT id FROM sales ORDER BY 1");
    assert_eq!(sales, [1, 2]);
}

#[tokio::test]
async fn a_stream_that_deletes_settled_messages_is_refused_and_its_hold_names_the_restore() {
    concurrently(["workqueue", "interest"].map(async |retention| {
        let shell = shell_with_stream(json!({ "retention": retention })).await;
        init(&shell, &format!("{TO_TABLE} {KEY}")).await;
        succeeds(&shell, RUN).await;
        goes_on(&shell, RUN).await;
        execute(&shell, "DROP TABLE orders");
        is_refused(&shell, LOAD, "jetsink restore").await;
        is_refused(&shell, RUN, "jetsink restore").await;
    }))
    .await;
}

#[tokio::test]
async fn a_durable_in_use_is_refused() {
    let shell = pipeline(TO_TABLE).await;
    let created = shell.client.consumer_info("ORDERS", "d").await["created"].clone();
    let service = Service::start(&shell, "");
    service.ready().await;
    assert_ended(&shell.run(LOAD).await, 78, "stop its daemons");
    let durable = shell.client.consumer_info("ORDERS", "d").await;
    assert_eq!(durable["created"], created);
    service.stop().await;
}

#[tokio::test]
async fn a_start_that_would_skip_messages_is_refused() {
    let shell = pipeline(TO_TABLE).await;
    order(&shell, "orders.eu").await;
    order(&shell, "orders.eu").await;
    let from = |sequence| format!("{LOAD} --from-sequence {sequence}");
    is_refused(&shell, &from(3), "unsettled messages").await;
    is_refused(&shell, &from(9), "nothing to load").await;
    is_refused(
        &shell,
        &format!("{LOAD} --since 2200-01-01"),
        "nothing to load",
    )
    .await;
    succeeds(&shell, &from(2)).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2, 3]);
}

#[tokio::test]
async fn a_durable_without_a_fixed_start_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(
        &shell,
        &format!("{TO_TABLE} --set consumer.deliver_policy=new"),
    )
    .await;
    succeeds(&shell, RUN).await;
    goes_on(&shell, RUN).await;
    is_refused(&shell, LOAD, "--since").await;
    succeeds(&shell, &format!("{LOAD} --since 1h")).await;
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2, 3]);
}

#[tokio::test]
async fn a_ledger_is_forgotten_only_if_its_table_is_empty() {
    concurrently(["", "--key id"].map(async |key| {
        let shell = ledger_pipeline(key).await;
        execute(&shell, "DELETE FROM orders WHERE id = 2");
        is_refused(&shell, LOAD, "needs the table empty").await;
        execute(&shell, "DELETE FROM orders");
        succeeds(&shell, LOAD).await;
        assert_eq!(ids(&shell), [1, 2, 3]);
        succeeds(&shell, "jetsink audit --strict").await;
    }))
    .await;
}

#[tokio::test]
async fn an_unfinished_load_is_continued_by_an_ordinary_run() {
    let shell = ledger_pipeline("").await;
    execute(&shell, "DELETE FROM orders");
    succeeds(&shell, &format!("{LOAD} --until-sequence 1")).await;
    is_refused(&shell, LOAD, "without --load-again").await;
    succeeds(&shell, RUN).await;
    assert_eq!(ids(&shell), [1, 2, 3]);
}

#[tokio::test]
async fn the_ledgers_of_postgres_and_mysql_are_forgotten() {
    let (postgres, mysql) = tokio::join!(Postgres::start(), Mysql::start());
    let servers = [("postgres", postgres.url()), ("mysql", mysql.url())];
    concurrently(servers.map(async |(sink, url)| {
        let execute = async |sql: &str| match sink {
            "postgres" => drop(postgres.sql(sql).await),
            _ => drop(mysql.sql(sql).await),
        };
        let mut shell = shell_with_orders(ServerKind::New).await;
        shell.variables = vec![
            ("PGPASSWORD", Postgres::PASSWORD),
            ("MYSQL_PWD", Mysql::PASSWORD),
        ];
        execute("CREATE TABLE orders (id integer)").await;
        let flags = LEDGER.replace("sqlite", sink);
        init(&shell, &format!("--stream ORDERS --to '{url}' {flags}")).await;
        goes_on(&shell, RUN).await;
        is_refused(&shell, LOAD, "needs the table empty").await;
        execute("TRUNCATE TABLE orders").await;
        succeeds(&shell, LOAD).await;
        // Only a table with rows refuses the next load.
        is_refused(&shell, LOAD, "has rows").await;
        succeeds(&shell, "jetsink audit --strict").await;
    }))
    .await;
}

#[tokio::test]
async fn own_statements_run_again_with_an_entry_for_their_last_sequence() {
    let shell = shell_with_orders(ServerKind::New).await;
    execute(&shell, "CREATE TABLE orders (id integer)");
    init(&shell, &format!("{TO_TABLE} {LEDGER}")).await;
    unset(&shell, "sink.sqlite.table");
    set(
        &shell,
        "sink.sqlite.sql",
        "['INSERT INTO orders VALUES (:id)']",
    );
    goes_on(&shell, RUN).await;
    execute(&shell, "DELETE FROM orders WHERE id = 2");
    let line = format!("{LOAD} --from-sequence 2");
    let listed = refused(&shell, &line, REPEATS).await;
    let line = accepting(&line, &listed);
    succeeds(&shell, &line).await;
    assert_eq!(ids(&shell), [1, 2]);
    let entries: Vec<i64> = select(
        &shell,
        "a.db",
        "SELECT stream_sequence FROM applied ORDER BY 1",
    );
    assert_eq!(entries, [1, 2]);
    goes_on(&shell, RUN).await;
    refused(&shell, &line, REPEATS).await;
}

#[tokio::test]
async fn an_entry_in_the_file_does_not_accept_the_repeat_of_later_messages() {
    let endpoint = Endpoint::start();
    let shell = pipeline(&format!("--stream ORDERS --to {}/hook", endpoint.url())).await;
    assert_eq!(refused(&shell, LOAD, REPEATS).await, "load_repeats:1");
    set(&shell, "consumer.accept", "['load_repeats:1']");
    succeeds(&shell, LOAD).await;
    goes_on(&shell, RUN).await;
    assert_eq!(refused(&shell, LOAD, REPEATS).await, "load_repeats:2");
    assert_eq!(received(&endpoint, "hook"), [1, 1, 2]);
}

#[tokio::test]
async fn one_line_serves_a_development_loop_and_counts_what_it_writes() {
    let cases = [("", &[1, 2, 3][..]), ("--from-sequence 2", &[2, 3])];
    concurrently(cases.map(async |(start, expected)| {
        let shell = shell_with_orders(ServerKind::New).await;
        let line = format!("{LOAD} --stream ORDERS --to sqlite:a.db {start}");
        goes_on(&shell, &line).await;
        let summary = format!(
            "has written 1 message, and the destination had {} already",
            expected.len() - 1
        );
        assert_ended(&goes_on(&shell, &line).await, 0, &summary);
        execute(&shell, "DROP TABLE orders");
        succeeds(&shell, &line).await;
        assert_eq!(stored(&shell, "a.db"), expected);
    }))
    .await;
}

#[tokio::test]
async fn a_changed_line_repeats_no_request_as_a_first_load() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let to = format!("--stream ORDERS --to {}", endpoint.url());
    succeeds(&shell, &format!("{RUN} {to}/a")).await;
    for start in ["", "--since 1h"] {
        refused(&shell, &format!("{LOAD} {to}/b {start}"), "replay").await;
    }
}

#[tokio::test]
async fn a_table_of_parents_must_go_with_its_items() {
    let shell = Shell::new(ServerKind::New).await;
    let cart = json!({ "cart": 1, "items": [{ "id": 7 }] });
    shell.client.publish("orders.eu", cart.to_string()).await;
    let columns = "--column cart:integer=payload.cart --column id:integer=item.id --key cart,id";
    let rows = r#"--set sink.sqlite.rows=payload.items --set 'sink.sqlite.parent_key=["cart"]'"#;
    init(&shell, &format!("{TO_TABLE} {columns} {rows}")).await;
    succeeds(&shell, RUN).await;
    execute(&shell, "DROP TABLE orders");
    is_refused(&shell, LOAD, "orders_parents").await;
    execute(&shell, "DELETE FROM orders_parents");
    succeeds(&shell, LOAD).await;
    assert_eq!(ids(&shell), [7]);
}

#[tokio::test]
async fn a_run_restores_the_durable_of_a_load_that_was_killed_while_it_was_gone() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK} {KEY}")).await;
    let recorded = record(&shell, "d").await;
    execute(&shell, "DROP TABLE orders");
    // This load moves the durable and stores nothing. Renaming the durable then goes back by one step.
    succeeds(&shell, &format!("{LOAD} --until 2020-01-01")).await;
    execute(&shell, "DROP TABLE orders");
    let mut config = shell.client.consumer_info("ORDERS", "d").await["config"].clone();
    config["name"] = json!("d-jetsink-spare");
    config["durable_name"] = json!("d-jetsink-spare");
    shell.client.create_consumer("ORDERS", &config).await;
    shell
        .client
        .api("CONSUMER.DELETE.ORDERS.d", &Value::Null)
        .await;

    set(&shell, "consumer.mode", "'bind'");
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
    assert_eq!(record(&shell, "d").await, recorded);
    assert_eq!(consumer_names(&shell).await, json!(["d"]));
}

#[tokio::test]
async fn a_redrive_does_not_double_a_message_that_a_load_has_stored() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(
        &shell,
        &format!("{TO_TABLE} --column email:integer=payload.email"),
    )
    .await;
    assert_ended(&shell.run(RUN).await, 0, "1 dead letter");
    execute(&shell, "DROP TABLE orders");
    edit(&shell, "jetsink.toml", "\"integer\"", "\"text\"");
    succeeds(&shell, LOAD).await;
    let redriven = shell.run("jetsink dlq redrive --all --yes").await;
    assert!(
        redriven.combined().contains("--load-again"),
        "{}",
        redriven.combined()
    );
    succeeds(&shell, "jetsink dlq redrive --all --yes --through-pipeline").await;
    succeeds(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1]);
}

#[tokio::test]
async fn a_load_stores_a_redriven_message_once() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(
        &shell,
        &format!("{TO_TABLE} --column id:integer=payload.email"),
    )
    .await;
    // The first copy is rejected too.
    for _ in 0..2 {
        assert_ended(&shell.run(RUN).await, 0, "1 dead letter");
        succeeds(&shell, "jetsink dlq redrive --all --yes").await;
    }
    edit(&shell, "jetsink.toml", "payload.email", "payload.id");
    goes_on(&shell, RUN).await;
    for change in ["", "DROP TABLE orders"] {
        execute(&shell, change);
        // An ordinary run finishes the load.
        succeeds(&shell, &format!("{LOAD} --until-sequence 1")).await;
        succeeds(&shell, RUN).await;
        assert_eq!(ids(&shell), [1, 4], "{change}");
        succeeds(&shell, "jetsink audit --strict").await;
    }
}

#[tokio::test]
async fn a_second_proposal_keeps_the_types_for_a_load() {
    let line = "jetsink run --stream ORDERS --to sqlite:a.db --propose-columns --yes --until-end";
    let shell = shell_with_orders(ServerKind::New).await;
    let order = json!({ "id": 2, "paid": true, "total": 2.5, "at": "2026-03-01T10:00:00Z" });
    shell.client.publish("orders.eu", order.to_string()).await;
    let table = || {
        let columns = "SELECT name || ' ' || type FROM pragma_table_info('orders') ORDER BY 1";
        let rows = "SELECT json_array(id, paid, total, at, card) FROM orders ORDER BY id";
        [columns, rows].map(|sql| select::<String>(&shell, "a.db", sql))
    };
    succeeds(&shell, line).await;
    let first = table();
    succeeds(&shell, &format!("rm jetsink.toml && {line}")).await;
    execute(&shell, "DROP TABLE orders");
    succeeds(&shell, &format!("{line} --load-again")).await;
    assert_eq!(table(), first);
}

#[tokio::test]
async fn a_table_that_does_not_fit_is_refused_before_the_move() {
    let shell = pipeline(&format!("{TO_TABLE} --column id:integer=payload.id")).await;
    execute(&shell, "ALTER TABLE orders DROP COLUMN id");
    is_refused(&shell, LOAD, "ALTER TABLE").await;
}

#[tokio::test]
async fn a_new_durable_may_fill_an_emptied_table_through_a_new_ledger() {
    let shell = shell_with_orders(ServerKind::New).await;
    execute(&shell, "CREATE TABLE orders (id integer)");
    let line = "jetsink run --stream ORDERS --to sqlite:a.db --propose-columns --yes --until-end";
    succeeds(&shell, &format!("{line} --subject orders.eu -o eu.toml")).await;
    execute(&shell, "DELETE FROM orders");
    goes_on(&shell, line).await;
    assert_eq!(ids(&shell), [1, 2]);
}
