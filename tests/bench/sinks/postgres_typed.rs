//! Ten typed columns into PostgreSQL, and a bare `COPY` of rows that are ready before the clock starts.
//! One row counts by the server's CPU time, as the other PostgreSQL rows do; one by elapsed time, which
//! includes parsing and converting.

use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use jetsink_base::clock::Timestamp;
use jetsink_harness::daemon::processor_time;
use jetsink_harness::servers::Postgres;
use jetsink_harness::servers::postgres::connect;
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::conformance::message;
use tokio::time::Instant;
use tokio_postgres::Client;

use crate::postgres::process_of;
use crate::shared::per_second;
use crate::shared::typed::{self, ADDRESS, SESSION};
use crate::{Options, Rates, open, write_messages};

pub(crate) async fn compare(options: &Options) {
    let server = Postgres::start().await;
    let (sink, batches) = open(&typed::sink(&server.url(), "orders")).await;
    let sink_process = process_of(&server).await;
    server
        .sql("CREATE TABLE bare (LIKE orders INCLUDING ALL)")
        .await;
    let client = connect(server.port()).await.unwrap();
    let row = client
        .query_one("SELECT pg_backend_pid()", &[])
        .await
        .unwrap();
    let bare_process = u32::try_from(row.get::<_, i32>(0)).unwrap();
    let mut cpu = Rates::default();
    let mut elapsed = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        let (messages, lines): (Vec<_>, Vec<_>) = sequences.map(order).unzip();
        let ready = lines
            .chunks(batches.size)
            .map(|batch| batch.concat().into())
            .collect();

        let before = processor_time(bare_process);
        let began = Instant::now();
        copy(&client, ready).await;
        elapsed
            .bare
            .push(per_second(options.messages, began.elapsed()));
        cpu.bare.push(per_second(
            options.messages,
            processor_time(bare_process) - before,
        ));

        let before = processor_time(sink_process);
        elapsed
            .sink
            .push(write_messages(&sink, batches, messages).await);
        cpu.sink.push(per_second(
            options.messages,
            processor_time(sink_process) - before,
        ));
    }
    let different = "SELECT count(*) FROM (TABLE bare EXCEPT TABLE orders) different";
    assert_eq!(server.sql(different).await, ["0"]);
    cpu.print("postgres typed");
    elapsed.print("postgres typed, wall");
}

/// A message of about 256 bytes, and its line for `COPY`.
fn order(sequence: u64) -> (Envelope, String) {
    let (placed, total) = (typed::placed(sequence), typed::total(sequence));
    let message = Envelope {
        payload: typed::order(sequence).into(),
        ..message(sequence)
    };
    let placed = Timestamp(placed * 1_000_000).rfc3339();
    let stored_at = Timestamp(message.stored_at.0 / 1000 * 1000).rfc3339();
    let line = format!(
        "{sequence}\t{placed}\t2027-01-15\t{total}\t1.375\tt\tAda Lovelace\t{SESSION}\t{{gift,express}}\t{ADDRESS}\tORDERS\t{sequence}\t{stored_at}\n"
    );
    (message, line)
}

async fn copy(client: &Client, batches: Vec<Bytes>) {
    for lines in batches {
        client.batch_execute("BEGIN").await.unwrap();
        let mut sink = pin!(
            client
                .copy_in::<_, Bytes>("COPY bare FROM STDIN")
                .await
                .unwrap()
        );
        sink.send(lines).await.unwrap();
        sink.finish().await.unwrap();
        client.batch_execute("COMMIT").await.unwrap();
    }
}
