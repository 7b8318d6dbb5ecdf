//! The cases that generated values do not reach.

use crate::guides::table_recipes::database::{Database, messages, write};

pub(super) async fn only_a_chosen_scale_rounds(database: &Database) {
    let recipe = |declared: &str| {
        format!(
            "[sink.postgres]\ntable = 'prices'\ncolumns.price = {{ from = 'payload', type = '{declared}' }}"
        )
    };
    let chosen = database.open(&recipe("decimal(9,2)"), "ORDERS").await;
    write(&*chosen, messages(1, &["1.005"]), &[]).await;
    let ahead = database.open(&recipe("decimal(11,4)"), "ORDERS").await;
    let batch = messages(2, &["1.005", "1.1100000000000003"]);
    write(&*ahead, batch, &[(2, "more decimal places")]).await;
    let query = "SELECT price FROM prices ORDER BY stream_sequence";
    assert_eq!(database.sql(query).await, ["1.01", "1.11"]);
}

pub(super) async fn a_statement_follows_its_columns(database: &Database) {
    let is_sqlite = matches!(database, Database::Sqlite(_));
    database
        .sql("CREATE TABLE parcels (kg int, rounded int)")
        .await;
    let recipe = "[sink.postgres]\nledger = 'parcels_ledger'
        sql = ['INSERT INTO parcels VALUES (coalesce(:weight, 0), round(:weight))']
        columns.weight = { from = 'payload', type = 'decimal' }";
    database
        .finding(recipe, "ORDERS", "column kg of table parcels")
        .await;
    let sink = database.open(recipe, "ORDERS").await;
    // SQLite keeps the fraction in such a column.
    if !is_sqlite {
        write(&*sink, messages(1, &["12.5"]), &[(1, "column kg (int")]).await;
        let change = match database {
            Database::Mysql(_) => "MODIFY kg",
            Database::Postgres(_) | Database::Sqlite(_) | Database::Clickhouse(_) => {
                "ALTER kg TYPE"
            }
        };
        database
            .sql(&format!("ALTER TABLE parcels {change} decimal(9,1)"))
            .await;
    }
    write(&*sink, messages(1, &["12.5"]), &[]).await;
    assert_eq!(database.sql("SELECT * FROM parcels").await, ["12.5|13"]);
}

pub(super) async fn a_tuple_is_checked(database: &Database) {
    database
        .sql(
            "CREATE TABLE pairs (pair Tuple(UInt8, Enum8('a, (' = 1)), \
             items Array(Tuple(`n o` UInt8, price Decimal(5, 2), due Date)), \
             stream String, stream_sequence UInt64, timestamp DateTime64(6)) ENGINE = Memory",
        )
        .await;
    let recipe = "[sink.postgres]\ntable = 'pairs'
        columns = { pair = 'payload.pair', items = 'payload.items' }";
    let bodies = [
        r#"{"pair":[255,"a, ("],"items":[{"price":1.5,"n o":7,"due":"2026-12-03"}]}"#,
        r#"{"pair":[300,"a, ("]}"#,
        r#"{"pair":[1]}"#,
        r#"{"items":[{"n o":300}]}"#,
        r#"{"items":[[1,1,"03/12/2026"]]}"#,
    ];
    let refused = [
        (2, "out of range"),
        (3, "elements of the tuple"),
        (4, "out of range"),
        (5, "set format"),
    ];
    let sink = database.open(recipe, "ORDERS").await;
    write(&*sink, messages(1, &bodies), &refused).await;
    let query = "SELECT pair.1, items[1].1, items[1].2, items[1].3 FROM pairs";
    assert_eq!(database.sql(query).await, ["255|7|1.5|2026-12-03"]);
}
