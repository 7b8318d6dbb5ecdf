//! An export has the selected messages, each time, and changes nothing at the server.

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{RawClient, ServerKind};
use serde_json::json;

use super::{assert_no_consumer, sequences};

async fn selects_ranges_and_subjects(kind: ServerKind) {
    let shell = Shell::new(kind).await;
    shell.publish("orders.eu.new", 2).await;
    let start = SystemClock.now().rfc3339();
    shell.publish("orders.us.new", 2).await;
    let end = SystemClock.now().rfc3339();
    // Enough for a bulk read, which a malformed message then ends.
    shell.publish("orders.eu.paid", 1600).await;
    let mut raw = RawClient::connect(&shell.server).await;
    let malformed = b"NATS/1.0\r\nX: \xff\r\n\r\n";
    raw.publish_with_block("orders.bad", malformed, b"{}").await;
    raw.publish_bytes(b"orders.\xff", None, b"{}").await;
    let unsorted = b"NATS/1.0\r\nZ: 1\r\nA: 2\r\nZ: 3\r\n\r\n";
    for subject in ["orders.eu.new", "orders.us.new"] {
        raw.publish_with_block(subject, unsorted, b"{}").await;
    }
    shell.client.delete_many("ORDERS", &[700]).await;

    let export = async |flags: &str| {
        let line = format!("jetsink export --stream ORDERS {flags}");
        shell.run(&line).await
    };
    let period = format!("--since {start} --until {end}");
    assert_eq!(sequences(&export(&period).await.assert_success()), [3, 4]);
    assert_eq!(
        sequences(&export("--sequence 699..701").await.assert_success()),
        [699, 701]
    );
    let of_backfill = "--to - --from-sequence 2 --until-sequence 3";
    assert_eq!(
        sequences(&export(of_backfill).await.assert_success()),
        [2, 3]
    );
    let in_bulk = export("--subject '*.eu.new' --subject orders.us.new").await;
    assert_eq!(sequences(&in_bulk), [1, 2, 3, 4, 1607, 1608]);
    let in_bulk = export("--subject orders.eu.new").await.assert_success();
    let singly = export("--sequence 1607").await.assert_success();
    assert_eq!(sequences(&in_bulk), [1, 2, 1607]);
    assert!(in_bulk.out.ends_with(&singly.out), "{}", singly.text());

    let all = export("").await;
    assert_ended(&all, 1, "sequence 1605: undeliverable_message");
    assert_ended(&all, 1, "lacks 2 rejected messages");
    let expected = (1..=1608).filter(|sequence| ![700, 1605, 1606].contains(sequence));
    assert_eq!(sequences(&all), expected.collect::<Vec<u64>>());
    assert!(!all.err.contains("removed"), "{}", all.err);

    assert_ended(&export("--subject order.new").await, 0, "captures orders.>");
    assert_ended(&export("--since 1h --until 2h").await, 2, "range is empty");
    let piped = export("--sequence ..1604 | head -1; exit $PIPESTATUS").await;
    assert_eq!(sequences(&piped), [1]);
    assert_eq!(piped.assert_success().err, "");
    assert_no_consumer(&shell, "ORDERS").await;
}

#[tokio::test]
async fn an_export_has_the_selected_messages() {
    selects_ranges_and_subjects(ServerKind::New).await;
}

#[tokio::test]
async fn an_export_has_the_selected_messages_at_the_oldest_server() {
    selects_ranges_and_subjects(ServerKind::Old).await;
}

#[tokio::test]
async fn work_queues_and_interest_streams_keep_their_messages() {
    let shell = Shell::new(ServerKind::New).await;
    for name in ["workqueue", "interest"] {
        let stream = json!({ "name": name, "subjects": [name], "retention": name });
        shell.client.create_stream(&stream).await;
        let worker = json!({ "durable_name": "worker", "ack_policy": "explicit" });
        shell.client.create_consumer(name, &worker).await;
        shell.publish(name, 1600).await;

        let ran = shell.run(&format!("jetsink export --stream {name}")).await;
        assert!(!ran.err.contains("slow"), "{}", ran.err);
        assert_eq!(
            sequences(&ran.assert_success()),
            (1..=1600).collect::<Vec<u64>>()
        );
        let state = &shell.client.stream_info(name).await["state"];
        assert_eq!(state["messages"], 1600);
        assert_eq!(state["consumer_count"], 1);
        let worker = shell.client.consumer_info(name, "worker").await;
        assert_eq!(worker["num_pending"], 1600);
    }
}
