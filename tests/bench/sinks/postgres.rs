//! The postgres sink, and a bare loop that sends ready text with `COPY` into a table with the same columns and key. Both count by the
//! processor time of the server: it is the part that costs, and it changes less than the time of a small transaction.

use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use jetsink_harness::daemon::processor_time;
use jetsink_harness::servers::Postgres;
use jetsink_harness::servers::postgres::connect;
use tokio_postgres::Client;

use crate::shared::per_second;
use crate::{Options, Rates, message_of, open, write};

pub(crate) async fn compare(options: &Options) {
    let server = Postgres::start().await;
    let sink = |lines: &str| {
        format!(
            "[sink]\ntype = \"postgres\"\n[sink.postgres]\nurl = {:?}\n{lines}",
            server.url()
        )
    };
    let (inserting, batches) = open(&sink("table = \"orders\"")).await;
    let inserting_process = process_of(&server).await;
    let (replacing, _) = open(&sink("table = \"newest\"\nkey = [\"stream_sequence\"]")).await;
    let replacing_process = process_of(&server).await;
    server
        .sql("CREATE TABLE bare (LIKE orders INCLUDING ALL)")
        .await;
    let client = connect(server.port()).await.unwrap();
    let row = client
        .query_one("SELECT pg_backend_pid()", &[])
        .await
        .unwrap();
    let bare_process = u32::try_from(row.get::<_, i32>(0)).unwrap();
    let (mut inserts, mut replacements) = (Rates::default(), Rates::default());
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        let before = processor_time(bare_process);
        copy(&client, batches.size, sequences.clone()).await;
        let bare = per_second(options.messages, processor_time(bare_process) - before);
        let before = processor_time(inserting_process);
        write(&inserting, batches, sequences.clone()).await;
        inserts.sink.push(per_second(
            options.messages,
            processor_time(inserting_process) - before,
        ));
        let before = processor_time(replacing_process);
        write(&replacing, batches, sequences).await;
        replacements.sink.push(per_second(
            options.messages,
            processor_time(replacing_process) - before,
        ));
        inserts.bare.push(bare);
        replacements.bare.push(bare);
    }
    inserts.print("postgres");
    replacements.print("postgres key");
}

/// The server's process for the newest session of jetsink.
pub(crate) async fn process_of(server: &Postgres) -> u32 {
    let sql = "SELECT pid FROM pg_stat_activity WHERE application_name = 'jetsink' ORDER BY backend_start DESC LIMIT 1";
    server.sql(sql).await[0].parse().unwrap()
}

async fn copy(client: &Client, batch_size: usize, sequences: Range<u64>) {
    let sequences: Vec<_> = sequences.collect();
    for batch in sequences.chunks(batch_size) {
        let lines = batch.iter().map(|sequence| {
            let message = message_of(*sequence);
            let (subject, payload) = (&message.subject, String::from_utf8_lossy(&message.payload));
            format!(
                "ORDERS\t{sequence}\t{}\t{subject}\t\\N\t{{}}\t{payload}\n",
                message.stored_at.rfc3339()
            )
        });
        let lines = Bytes::from(lines.collect::<String>());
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
