//! The mysql sink, and a bare loop that sends ready multi-row `INSERT`s, a transaction for each
//! batch, into a table with the same columns and key.

use std::ops::Range;

use jetsink_harness::servers::Mysql;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, OptsBuilder};
use tokio::time::Instant;

use crate::shared::{peak_rss_kib, per_second};
use crate::{Options, Rates, message_of, open, write};

/// About as many rows as a statement of the sink has.
const ROWS_PER_STATEMENT: usize = 800;

pub(crate) async fn compare(options: &Options) {
    let server = Mysql::start().await;
    let url = server.url();
    let (sink, batches) = open(&format!(
        "[sink]\ntype = 'mysql'\n[sink.mysql]\nurl = {url:?}\ntable = 'orders'"
    ))
    .await;
    server.sql("CREATE TABLE bare LIKE orders").await;
    let over_tcp = OptsBuilder::from_opts(&*url).prefer_socket(false);
    let mut client = Conn::new(over_tcp).await.unwrap();
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        rates
            .bare
            .push(insert(&mut client, batches.size, sequences.clone()).await);
        rates.sink.push(write(&sink, batches, sequences).await);
    }
    rates.print("mysql");
    let peak = peak_rss_kib(std::process::id()) / 1024;
    println!(
        "{:<20} peak memory {peak} MiB, with the messages of a round",
        "mysql"
    );
}

/// Returns the messages a second.
async fn insert(client: &mut Conn, batch_size: usize, sequences: Range<u64>) -> f64 {
    let count = sequences.end - sequences.start;
    let messages: Vec<_> = sequences.map(message_of).collect();
    let began = Instant::now();
    for batch in messages.chunks(batch_size) {
        client.query_drop("BEGIN").await.unwrap();
        for messages in batch.chunks(ROWS_PER_STATEMENT) {
            let rows = messages.iter().map(|message| {
                let time = message.stored_at.rfc3339();
                format!(
                    "('ORDERS',{},'{}','{}',NULL,'{{}}','{}')",
                    message.stream_sequence,
                    time.get(.."2026-11-30T22:36:27.123456".len()).unwrap(),
                    message.subject,
                    String::from_utf8_lossy(&message.payload)
                )
            });
            let rows = rows.collect::<Vec<_>>().join(",");
            let sql =
                format!("INSERT INTO bare VALUES {rows} ON DUPLICATE KEY UPDATE stream = stream");
            client.query_drop(sql).await.unwrap();
        }
        client.query_drop("COMMIT").await.unwrap();
    }
    per_second(count, began.elapsed())
}
