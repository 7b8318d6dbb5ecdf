//! What the commands other than `run` do with a pipeline that loses something of its record.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::assert_ended;
use serde_json::{Value, json};

use super::support::{
    EMAIL, MASK, MASKED, RUN, TO_TABLE, accepting, accepting_by_variable, emails, execute, goes_on,
    init, order, pipeline, printed, record, refused, select, shell_with_orders, stored, succeeds,
    unset,
};

const LOST: &str = "mask_lost";

#[tokio::test]
async fn a_repair_and_a_fill_without_the_mask_are_refused_in_spite_of_yes() {
    let flags = format!("{TO_TABLE} --column email:text=payload.email");
    let shell = pipeline(&format!("{flags} {MASK}")).await;
    goes_on(&shell, RUN).await;
    let damage = "DELETE FROM orders WHERE stream_sequence = 1; UPDATE orders SET email = NULL";
    execute(&shell, damage);
    unset(&shell, "transform");
    let listed = refused(&shell, RUN, LOST).await;
    for line in [
        "jetsink audit --repair 1 --yes",
        "jetsink audit --fill email --yes",
        "jetsink columns --add card:text=payload.card --yes",
        &format!("jetsink audit {flags} --repair 1 --yes"),
        &format!("jetsink audit {flags} --fill email --yes"),
    ] {
        assert_eq!(refused(&shell, line, LOST).await, listed, "{line}");
    }

    succeeds(&shell, &format!("jetsink audit {MASK} --repair 1 --yes")).await;
    succeeds(
        &shell,
        &accepting("jetsink audit --fill email --yes", &listed),
    )
    .await;
    let sql = "SELECT email FROM orders ORDER BY stream_sequence";
    assert_eq!(select::<String>(&shell, "a.db", sql), [MASKED, EMAIL]);
}

#[tokio::test]
async fn a_redrive_without_the_mask_is_refused_in_spite_of_yes() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, &format!("{TO_TABLE} {MASK}")).await;
    let rejecting = format!("{RUN} --set size_policy.max_payload_bytes=8B");
    assert_ended(&shell.run(&rejecting).await, 0, "1 dead letter");
    unset(&shell, "transform");

    let redrive = "jetsink dlq redrive --through-pipeline --yes";
    let listed = refused(&shell, redrive, LOST).await;
    assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 1);
    succeeds(&shell, &accepting_by_variable(redrive, &listed)).await;
    assert_eq!(emails(&shell, "a.db"), [EMAIL]);
}

#[tokio::test]
async fn a_restore_without_the_mask_is_refused_in_spite_of_yes() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    succeeds(&shell, &format!("{RUN} --stream ORDERS --to archive")).await;
    execute(&shell, "DELETE FROM orders");
    unset(&shell, "transform");

    let restore = "jetsink restore --from archive --through-pipeline --yes";
    let listed = refused(&shell, restore, LOST).await;
    succeeds(&shell, &accepting_by_variable(restore, &listed)).await;
    assert_eq!(emails(&shell, "a.db"), [EMAIL]);
}

#[tokio::test]
async fn consumer_apply_needs_the_entry_in_spite_of_yes_and_records_the_change() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    unset(&shell, "transform");
    let listed = refused(&shell, RUN, LOST).await;
    let apply = "jetsink consumer apply --yes";
    for line in ["jetsink consumer plan", apply] {
        assert_eq!(refused(&shell, line, LOST).await, listed);
    }
    succeeds(&shell, &accepting_by_variable(apply, &listed)).await;
    goes_on(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL]);
}

#[tokio::test]
async fn a_terminal_shows_the_setting_that_accepts_a_refused_change() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} {TO_TABLE}");
    succeeds(&shell, &format!("{run} {MASK}")).await;
    order(&shell, "orders.eu").await;
    let listed = refused(&shell, &run, LOST).await;
    let mut terminal = shell.on_terminal(&format!("{run}; echo exit code $?"));
    terminal.shows(&accepting("", &listed)).await;
    terminal.shows("exit code 78").await;
    terminal.ends().await;
    assert_eq!(stored(&shell, "a.db"), [1]);
}

#[tokio::test]
async fn a_redrive_without_the_file_warns_that_it_can_overwrite_merged_rows() {
    let shell = shell_with_orders(ServerKind::New).await;
    let table = "CREATE TABLE orders (id integer PRIMARY KEY, email text CHECK (email <> '***'))";
    execute(&shell, table);
    let line = format!("{RUN} {TO_TABLE} --propose-columns --existing-row merge {MASK}");
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    let without_file = shell.run("jetsink dlq redrive --stream ORDERS_DLQ").await;
    assert_ended(&without_file, 1, "so a redrive for durable d can overwrite");
}

#[tokio::test]
async fn flags_that_differ_from_their_durable_get_a_command_that_changes_it() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("jetsink run {TO_TABLE} --until-end --dlq-init --subject orders.eu");
    shell.run(&run).await.assert_success();
    let wider = format!("{run} --subject orders.us");
    let check = wider
        .replace("run", "check --connect")
        .replace("--until-end --dlq-init", "");
    assert_ended(
        &shell.run(&format!("{check} >&2")).await,
        78,
        "jetsink init --stream ORDERS",
    );
    let refused = shell.run(&wider).await;
    assert_ended(&refused, 78, "differs from the flags");
    let command = printed(&refused.err, "jetsink init");
    shell
        .run(&format!("{command} --yes"))
        .await
        .assert_success();
    order(&shell, "orders.us").await;
    assert_ended(&shell.run(&wider).await, 0, "complete: 1 stored");
}

#[tokio::test]
async fn the_printed_removal_leaves_only_dead_letters_and_a_shared_advisory_stream() {
    let shell = shell_with_orders(ServerKind::New).await;
    let interest = json!({ "name": "EVENTS", "subjects": ["events.>"], "retention": "interest" });
    shell.client.create_stream(&interest).await;
    let steps = format!(
        "jetsink init {TO_TABLE} {MASK} && jetsink run --dlq-init --until-end && \
         jetsink run --stream EVENTS --durable e --to e --dlq-init --until-end && \
         jetsink run --stream EVENTS --durable f --to f --dlq-init --until-end"
    );
    shell.run(&steps).await.assert_success();
    let shown = shell
        .run("jetsink consumer show")
        .await
        .assert_success()
        .text();
    assert!(shown.contains("hides: payload.email"), "{shown}");
    let other = shell
        .run("jetsink consumer show --stream EVENTS --durable e")
        .await
        .text();
    assert!(
        other.contains("would be lost") && !other.contains("nats stream rm"),
        "{other}"
    );

    let json = shell.run("jetsink consumer show --format json").await;
    let json: Value = serde_json::from_slice(&json.out).unwrap();
    assert_eq!(
        json["record"].to_string().len(),
        record(&shell, "d").await.len()
    );
    let nats = jetsink_harness::tool("nats");
    for command in json["removal"]["commands"].as_array().unwrap() {
        let command = command.as_str().unwrap();
        assert!(shown.contains(command), "{shown}");
        let command = command.replacen("nats", nats.to_str().unwrap(), 1);
        shell
            .run(&format!("{command} --force"))
            .await
            .assert_success();
    }
    let streams = shell.client.api("STREAM.NAMES", &Value::Null).await["streams"].to_string();
    assert!(
        streams.contains("DLQ") && !streams.contains("advisories-ORDERS"),
        "{streams}"
    );
    assert_eq!(
        shell.client.stream_info("ORDERS").await["state"]["consumer_count"],
        0
    );
}
