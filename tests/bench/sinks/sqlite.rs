//! The sqlite sink, and a bare loop with a prepared INSERT into a table with the same columns and key.

use std::ops::Range;

use rusqlite::{Connection, params};
use tokio::time::Instant;

use crate::shared::per_second;
use crate::{Options, Rates, message_of, open, write};

pub(crate) async fn compare(options: &Options) {
    let folder = tempfile::tempdir().unwrap();
    let [own, bare] = ["own.db", "bare.db"].map(|name| folder.path().join(name));
    let sink =
        format!("[sink]\ntype = \"sqlite\"\n[sink.sqlite]\npath = {own:?}\ntable = \"orders\"\n");
    let (sink, batches) = open(&sink).await;
    let sql: String = Connection::open(&own)
        .unwrap()
        .query_row(
            "SELECT sql FROM sqlite_schema WHERE name = 'orders'",
            [],
            |row| row.get(0),
        )
        .unwrap();
    let mut bare = Connection::open(bare).unwrap();
    bare.execute_batch("PRAGMA journal_mode = wal; PRAGMA synchronous = full")
        .unwrap();
    bare.execute_batch(&sql).unwrap();
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        rates
            .bare
            .push(insert(&mut bare, batches.size, sequences.clone()));
        rates.sink.push(write(&sink, batches, sequences).await);
    }
    rates.print("sqlite");
}

fn insert(file: &mut Connection, batch_size: usize, sequences: Range<u64>) -> f64 {
    let count = sequences.end - sequences.start;
    let messages: Vec<_> = sequences.map(message_of).collect();
    let began = Instant::now();
    for batch in messages.chunks(batch_size) {
        let transaction = file.transaction().unwrap();
        let mut statement = transaction
            .prepare_cached("INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?, ?)")
            .unwrap();
        for message in batch {
            let payload = std::str::from_utf8(&message.payload).unwrap();
            let sequence = i64::try_from(message.stream_sequence).unwrap();
            let time = message.stored_at.rfc3339();
            let values = params![
                "ORDERS",
                sequence,
                time,
                message.subject,
                None::<String>,
                "{}",
                payload
            ];
            statement.execute(values).unwrap();
        }
        drop(statement);
        transaction.commit().unwrap();
    }
    per_second(count, began.elapsed())
}
