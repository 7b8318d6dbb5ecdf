//! A database that goes back in time.

use jetsink_delivery::SinkNotice;
use jetsink_disposition::Fault;
use jetsink_harness::audit::lose_next;
use jetsink_harness::{Rig, jetsink};

use super::{Database, messages, write, write_all};

fn recipe(table: &str, key: &str) -> String {
    format!(
        "[sink.postgres]\nledger = '{table}_ledger'\ntable = '{table}'\ncolumns.n = 'payload'\n{key}"
    )
}

/// The payload of each message is its sequence.
async fn go_back_to(database: &Database, table: &str, sequence: u64) {
    database
        .sql(&format!("DELETE FROM {table} WHERE n > {sequence}"))
        .await;
    database
        .sql(&format!(
            "DELETE FROM {table}_ledger WHERE stream_sequence > {sequence}"
        ))
        .await;
}

pub(super) async fn a_running_sink_writes_nothing_after_the_loss(database: &Database) {
    for (table, key) in [("appended", ""), ("keyed", "key = ['n']")] {
        database.create(&format!("{table} (n int)")).await;
        let sink = database.open(&recipe(table, key), "ORDERS").await;
        sink.take_notices();
        write(&*sink, messages(1, &["1"]), &[]).await;
        write(&*sink, messages(2, &["2", "3"]), &[]).await;
        sink.probe().await.unwrap();
        assert_eq!(sink.take_notices(), []);

        go_back_to(database, table, 1).await;
        let failed = write_all(&*sink, messages(4, &["4"])).await;
        assert!(
            matches!(&failed[..], [(4, Fault::SinkDown { .. })]),
            "{failed:?}"
        );
        let notices = sink.take_notices();
        assert!(
            matches!(&notices[..], [SinkNotice::LostCommits { detail }] if detail.ends_with("--repair 2..3")),
            "{notices:?}"
        );
        sink.probe().await.unwrap_err();
        assert_eq!(database.sql(&format!("SELECT n FROM {table}")).await, ["1"]);
    }
}

#[tokio::test]
async fn a_start_holds_only_for_missing_messages_and_its_advice_repairs_them_in_sqlite() {
    for key in ["", "key = ['n']"] {
        let database = Database::sqlite();
        database.create("paid (n int CHECK (n < 6))").await;
        let rig = Rig::start().await;
        let recipe = recipe("paid", key)
            + "\n[[transform.rules]]\nkeep = 'int(payload) != 5'\notherwise = 'skip'";
        let settings = database.pipeline(&rig, &recipe);
        let advice_of_run = async || {
            let ran = jetsink(&settings, &["run", "--until-end"]).await;
            let log = ran.combined();
            let advice = log.split_once("--repair ");
            let advice = advice.map(|(_, rest)| rest.chars().take(4).collect::<String>());
            let code = if advice.is_some() { 78 } else { 0 };
            assert_eq!(ran.code, Some(code), "{log}");
            assert!(!log.contains("cannot check"), "{log}");
            advice
        };
        // Message 5 is skipped, 6 is discarded and 7 has a dead letter.
        for number in 1..=7 {
            rig.client.publish("src.a", number.to_string()).await;
        }
        assert_eq!(advice_of_run().await, None);
        jetsink(
            &settings,
            &["dlq", "discard", "1", "--because", "test", "--yes"],
        )
        .await
        .assert_success();
        assert_eq!(advice_of_run().await, None);

        go_back_to(&database, "paid", 2).await;
        assert_eq!(advice_of_run().await.as_deref(), Some("3..7"));
        jetsink(&settings, &["audit", "--repair", "3..7", "--yes"])
            .await
            .assert_success();
        assert_eq!(
            database.sql("SELECT n FROM paid ORDER BY n").await,
            ["1", "2", "3", "4"]
        );
        assert_eq!(advice_of_run().await, None);
    }
}

#[tokio::test]
async fn a_start_advises_no_repair_while_an_earlier_message_lacks_its_entry_in_sqlite() {
    for key in ["", "key = ['n']"] {
        let database = Database::sqlite();
        database.create("paid (n int)").await;
        let rig = Rig::start().await;
        let settings = database.pipeline(&rig, &recipe("paid", key));
        let log_of_run = async |code| {
            let ran = jetsink(&settings, &["run", "--until-end"]).await;
            assert_eq!(ran.code, Some(code), "{}", ran.err);
            ran.combined()
        };
        for number in 1..=4 {
            rig.client.publish("src.a", number.to_string()).await;
        }
        // Message 1 is from before the ledger, which alone is no cause for a warning.
        lose_next(&rig.client, "SRC").await;
        log_of_run(0).await;
        let log = log_of_run(0).await;
        assert!(!log.contains("the ledger lacks"), "{log}");

        go_back_to(&database, "paid", 2).await;
        let log = log_of_run(78).await;
        assert!(
            log.contains("--sequence 3..4") && !log.contains("--repair"),
            "{log}"
        );

        // Pruning can have deleted the entry of a message that has left the stream.
        rig.client.delete_many("SRC", &[1]).await;
        let log = log_of_run(78).await;
        assert!(log.contains("--repair 3..4"), "{log}");
    }
}
