//! A command that writes to the destination obeys each hold, unless that hold names it as the repair.

use jetsink_harness::ServerKind;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::holds::Disk;
use super::support::{
    MASK, MASKED, RUN, TO_TABLE, concurrently, emails, execute, goes_on, order, pipeline, refused,
    shell_with_orders, shell_with_stream, stored, succeeds,
};
use crate::guides::table_recipes::database::Database;

const REDRIVE: &str = "jetsink dlq redrive --all --through-pipeline --yes";
const RESTORE: &str = "jetsink restore --from archive --through-pipeline --yes";
const REPAIR: &str = "jetsink audit --repair 2..3 --yes";
const LEDGER: &str = "--column id=payload.id --set sink.SINK.ledger=applied";

/// A pipeline that has rejected the first order and stored three more. The directory `archive` has all.
async fn fill(shell: &Shell, prefix: &str, flags: &str) {
    let init = format!("{prefix}jetsink init --stream ORDERS --durable d {flags}");
    succeeds(shell, &init).await;
    let rejecting = format!("{prefix}{RUN} --set size_policy.max_payload_bytes=8B");
    assert_ended(&shell.run(&rejecting).await, 0, "1 dead letter");
    order(shell, "orders.eu").await;
    order(shell, "orders.eu").await;
    goes_on(shell, &format!("{prefix}{RUN}")).await;
    let archive = format!("{RUN} --stream ORDERS --durable a --to archive");
    succeeds(shell, &archive).await;
}

/// An audit can fail before it has anything to repair, so only its failure counts.
async fn none_writes(shell: &Shell, prefix: &str, hold: &str) {
    for line in [REDRIVE, RESTORE] {
        refused(shell, &format!("{prefix}{line}"), hold).await;
    }
    let repair = shell.run(&format!("{prefix}{REPAIR}")).await;
    assert_ne!(repair.code, Some(0), "{}", repair.combined());
    refused(shell, &format!("{prefix}{RUN}"), hold).await;
}

async fn obeys_the_holds_of(database: Database, sink: &str) {
    let prefix = &format!("{}; ", database.export_password());
    let to = format!("--to '{}'", database.address());

    let shell = shell_with_orders(ServerKind::New).await;
    fill(&shell, prefix, &format!("{to} --table plain")).await;
    database.sql("DROP TABLE plain").await;
    none_writes(&shell, prefix, "destination_gone").await;
    succeeds(&shell, &format!("{prefix}jetsink run --load-again")).await;
    assert_eq!(database.sql("SELECT count(*) FROM plain").await, ["4"]);

    let shell = shell_with_orders(ServerKind::New).await;
    database.sql("CREATE TABLE own (id integer)").await;
    let ledger = LEDGER.replace("SINK", sink);
    fill(&shell, prefix, &format!("{to} --table own {ledger}")).await;
    database.sql("DELETE FROM own WHERE id > 2").await;
    database
        .sql("DELETE FROM applied WHERE stream_sequence > 2")
        .await;
    for line in [REDRIVE, RESTORE, RUN] {
        refused(&shell, &format!("{prefix}{line}"), "ledger_behind").await;
    }
    let repair = REPAIR.replace("2..3", "3..4");
    succeeds(&shell, &format!("{prefix}{repair} && {REDRIVE} && {RUN}")).await;
    assert_eq!(
        database.sql("SELECT id FROM own ORDER BY 1").await,
        ["1", "2", "3", "4"]
    );

    let shell = shell_with_orders(ServerKind::New).await;
    let ledger = ledger.replace("applied", "dropped");
    fill(&shell, prefix, &format!("{to} --table own {ledger}")).await;
    database.sql("DROP TABLE dropped").await;
    none_writes(&shell, prefix, "destination_gone").await;
}

#[tokio::test]
async fn no_writer_ends_a_hold_in_sqlite() {
    obeys_the_holds_of(Database::sqlite(), "sqlite").await;
}

#[tokio::test]
async fn no_writer_ends_a_hold_in_postgres() {
    obeys_the_holds_of(Database::Postgres(Postgres::start().await), "postgres").await;
}

#[tokio::test]
async fn no_writer_ends_a_hold_in_mysql() {
    obeys_the_holds_of(Database::Mysql(Mysql::start().await), "mysql").await;
}

#[tokio::test]
async fn no_writer_passes_a_missing_disk_or_a_durable_that_is_ahead() {
    concurrently(["disk_missing", "durable_ahead"].map(async |hold| {
        let shell = shell_with_orders(ServerKind::New).await;
        let mut disk = Disk::mounted_in(&shell);
        if hold == "disk_missing" {
            fill(&shell, "", "--to disk/orders").await;
            disk.unmount();
        } else {
            fill(&shell, "", "--to sqlite:a.db").await;
            execute(&shell, "DELETE FROM orders");
            // A daemon leaves this mark when it finds the durable ahead.
            let mut config = shell.client.consumer_info("ORDERS", "d").await["config"].clone();
            let description = config["description"].as_str().unwrap();
            config["description"] = json!(format!("{description}; ahead of its stream at 4"));
            shell.client.create_consumer("ORDERS", &config).await;
        }
        none_writes(&shell, "", hold).await;
    }))
    .await;
}

#[tokio::test]
async fn a_restore_fills_the_lost_table_of_a_stream_that_deletes_settled_messages() {
    let shell = shell_with_stream(json!({ "retention": "interest" })).await;
    let archive = format!("{RUN} --stream ORDERS --durable a --to archive");
    let both = format!("{RUN} && {archive}");
    succeeds(
        &shell,
        "jetsink init --stream ORDERS --durable d --to sqlite:a.db",
    )
    .await;
    succeeds(&shell, &both).await;
    goes_on(&shell, &both).await;
    execute(&shell, "DROP TABLE orders");
    refused(&shell, RUN, "destination_gone").await;
    succeeds(&shell, RESTORE).await;
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_restore_in_the_name_of_a_new_durable_keeps_the_masks_of_its_destination() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    order(&shell, "orders.eu").await;
    let prepare = "jetsink export --stream ORDERS > a.ndjson && \
        jetsink init --stream ORDERS --durable other --to sqlite:a.db -o other.toml";
    succeeds(&shell, prepare).await;
    let restore = "jetsink restore --from a.ndjson -c other.toml --through-pipeline --yes";
    refused(&shell, restore, "mask_lost").await;
    assert_eq!(emails(&shell, "a.db"), [MASKED]);
}
