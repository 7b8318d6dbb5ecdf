//! The five jobs of docs/guides/own-tables.md.

use jetsink_harness::Rig;
use jetsink_harness::audit::store;
use jetsink_message::envelope::{Envelope, Origin, REQUEST_KEY_HEADER, RequestKey};
use jetsink_sinks_kit::conformance::message;
use serde_json::json;

use super::{Database, apply, messages, write};

/// A redriven copy of a message, with a message id of its own or of jetsink.
fn copy(sequence: u64, original: &Envelope, id: &'static str) -> Envelope {
    let mut copy = Envelope {
        payload: original.payload.clone(),
        ..message(sequence)
    };
    let origin = Origin {
        stream: "ORDERS",
        sequence: original.stream_sequence,
        stored_at: original.stored_at,
    };
    for (name, value) in origin.lines() {
        copy.headers.append(name, value);
    }
    copy.headers.append("Nats-Msg-Id", id);
    copy.headers.append("Jetsink-Redrive-Count", "1");
    let key = RequestKey::Own.header_value(&copy.headers, origin.stream);
    copy.headers.append(REQUEST_KEY_HEADER, key.unwrap());
    copy
}

pub(super) async fn rows_are_appended_once(database: &Database) {
    database.create("shop_payment (id SERIAL, amount int NOT NULL CHECK (amount > 0), created_at TIME NOT NULL)").await;
    let payments = [5, -1, 7, 5, -2].map(|amount| json!({ "amount": amount }));
    for _ in 0..2 {
        let sink = database
            .open(&database.job("jetsink_payments"), "ORDERS")
            .await;
        apply(
            &*sink,
            1,
            &payments,
            &[(2, "the INSERT for table"), (5, "CHECK")],
        )
        .await;
        assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(true));
        assert_eq!(
            sink.memory().remembers(message(1).identity()).await,
            Some(true)
        );
        assert_eq!(
            sink.memory().remembers(message(2).identity()).await,
            Some(false)
        );
        assert_eq!(
            database
                .sql("SELECT amount FROM shop_payment ORDER BY id")
                .await,
            ["5", "7", "5"]
        );
    }
}

pub(super) async fn a_mirror_updates_and_deletes_and_ignores_older_messages(database: &Database) {
    database.create("customers (id SERIAL, email varchar(40) NOT NULL, name varchar(40) NOT NULL UNIQUE, created_at TIME NOT NULL)").await;
    let sink = database
        .open(&database.job("jetsink_customers"), "ORDERS")
        .await;
    let save = |email: &str, name: &str| json!({ "op": "save", "email": email, "name": name });
    let delete = |email: &str| json!({ "op": "delete", "email": email });
    apply(&*sink, 1, &[save("a", "Ann"), save("b", "Bo")], &[]).await;
    database
        .sql("UPDATE customers SET created_at = '2001-01-01 00:00:00'")
        .await;
    let changes = [
        save("a", "Anna"),
        delete("b"),
        delete("c"),
        save("c", "Cy"),
        save("d", "Cy"),
        save("a", "Cy"),
    ];
    for _ in 0..2 {
        apply(
            &*sink,
            10,
            &changes,
            &[(14, "the INSERT"), (15, "the UPDATE")],
        )
        .await;
    }
    apply(
        &*sink,
        3,
        &[save("a", "old"), save("b", "old"), delete("c")],
        &[],
    )
    .await;
    let old = messages(6, &[&save("b", "old").to_string()]);
    write(&*sink, vec![copy(20, &old[0], "kept")], &[]).await;
    assert_eq!(
        database
            .sql("SELECT email, name FROM customers ORDER BY id")
            .await,
        ["a|Anna", "c|Cy"]
    );
    assert_eq!(
        database
            .sql("SELECT id FROM customers WHERE created_at < '2002-01-01'")
            .await,
        ["1"]
    );
    assert_eq!(
        database.sql("SELECT count(*) FROM jetsink_customers").await,
        ["3"]
    );
}

pub(super) async fn a_counter_counts_a_message_and_its_copies_once(database: &Database) {
    let sink = database
        .open(&database.job("jetsink_daily"), "ORDERS")
        .await;
    let batch = messages(
        1,
        &[
            r#"{"day":"2026-01-01","cents":9007199254740992}"#,
            r#"{"day":"2026-01-01","cents":"many"}"#,
            r#"{"day":"2026-01-01","cents":1}"#,
            r#"{"day":"2026-01-01","cents":"2"}"#,
        ],
    );
    write(&*sink, batch[..3].to_vec(), &[(2, "cents")]).await;
    let copies = vec![
        copy(5, &batch[2], "kept"),
        copy(6, &batch[3], "jetsink.redrive.1"),
        copy(7, &batch[3], "jetsink.redrive.2"),
    ];
    write(&*sink, copies, &[]).await;
    write(&*sink, batch, &[(2, "cents")]).await;
    assert_eq!(
        database.sql("SELECT day, cents FROM daily").await,
        ["2026-01-01|9007199254740995"]
    );
    assert_eq!(
        database.sql("SELECT count(*) FROM jetsink_daily").await,
        ["6"]
    );
}

pub(super) async fn an_order_gets_all_its_effects_or_none(database: &Database) {
    database
        .create("reserved (ref text CHECK (ref <> 'sold out'))")
        .await;
    let procedure = database.pick([
        "CREATE PROCEDURE reserve_stock(wanted text) LANGUAGE sql AS 'INSERT INTO reserved VALUES (wanted)'",
        "CREATE PROCEDURE reserve_stock(wanted text) BEGIN SELECT 1; INSERT INTO reserved VALUES (wanted); SELECT 2; END",
        "SELECT 1",
    ]);
    database.sql(procedure).await;
    let sink = database
        .open(&database.job("jetsink_orders"), "ORDERS")
        .await;
    let orders = [
        ("A", "y"),
        ("B", "z"),
        ("C", "bad"),
        ("sold out", "y"),
        ("A", "y"),
        ("D", "y"),
    ];
    let orders = orders.map(|(name, sku)| json!({ "ref": name, "skus": ["x", sku] }));
    for _ in 0..2 {
        apply(
            &*sink,
            1,
            &orders,
            &[
                (3, "statement 2 (INSERT)"),
                (4, "statement 3"),
                (5, "statement 1"),
            ],
        )
        .await;
    }
    let lines = "SELECT ref, count(*) FROM lines LEFT JOIN orders ON id = order_id GROUP BY ref ORDER BY ref";
    assert_eq!(database.sql(lines).await, ["A|2", "B|2", "D|2"]);
    for table in ["orders", "reserved"] {
        assert_eq!(
            database
                .sql(&format!("SELECT ref FROM {table} ORDER BY ref"))
                .await,
            ["A", "B", "D"]
        );
    }
}

pub(super) async fn patches_apply_in_order_and_an_unknown_row_stops_none(database: &Database) {
    let rig = Rig::start().await;
    let mut patches = vec![json!({ "ref": "A", "status": "paid" })];
    // So many in a row would stop a strict pipeline if they counted as ordinary refusals.
    patches.extend(vec![json!({ "ref": "unknown" }); 20]);
    patches.extend([
        json!({ "ref": "A", "status": "sent" }),
        json!({ "ref": "A" }),
    ]);
    for patch in patches {
        rig.client.publish("src.a", patch.to_string()).await;
    }
    let mut settings = database.pipeline(&rig, &database.job("jetsink_patches"));
    settings.set("delivery.retry.max", "50ms");
    store(&rig, &settings).await;
    assert_eq!(
        database
            .sql("SELECT status FROM orders WHERE ref = 'A'")
            .await,
        ["sent"]
    );
    assert_eq!(rig.dead_letters().await, Vec::from_iter(2..=21));
    let letter = rig
        .client
        .message("DLQ", 1)
        .await
        .unwrap()
        .json()
        .to_string();
    assert!(
        letter.contains("statement 1 (UPDATE): no row matches")
            && letter.contains("delivery.retry.max"),
        "{letter}"
    );
}

pub(super) async fn a_table_of_only_key_columns_is_mirrored(database: &Database) {
    let uuid = database.pick(["uuid", "char(36)", "text"]);
    database
        .create(&format!(
            "members (team {uuid}, deleted int, PRIMARY KEY (team, deleted))"
        ))
        .await;
    let recipe = "[sink.postgres]\nledger = 'member_ledger'\ntable = 'members'\nkey = ['team', 'deleted']\n\
        delete_when = 'payload.left'\ncolumns = { team = 'payload.team', deleted = 'payload.n' }";
    let team = "0a0b0c0d-0000-4000-8000-00000000000f";
    let changes = [(1, false), (1, false), (2, false), (1, true)]
        .map(|(n, left)| json!({ "team": team, "n": n, "left": left }));
    apply(&*database.open(recipe, "ORDERS").await, 1, &changes, &[]).await;
    assert_eq!(
        database.sql("SELECT * FROM members").await,
        [format!("{team}|2")]
    );
}
