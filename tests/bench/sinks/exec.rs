//! The exec sink with the example plug-in, and a bare loop that feeds the same program.

use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::process::{Child, Command, Stdio};

use tokio::time::Instant;

use crate::shared::{peak_rss_kib, per_second};
use crate::{Options, Rates, TIMEOUT, message_of, open, write};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/plugins/dbapi.py");

pub(crate) async fn compare(options: &Options) {
    let folder = tempfile::tempdir().unwrap();
    let [sink_file, bare_file] = ["sink.db", "bare.db"].map(|name| folder.path().join(name));
    let (sink, batches) = open(&format!(
        "[sink]\ntype = \"exec\"\n[sink.exec]\ncommand = [\"python3\", {EXAMPLE:?}, {sink_file:?}]\n\
         pass_environment = [\"PATH\", \"HOME\"]\n"
    ))
    .await;
    sink.probe().await.unwrap();
    let mut child = Command::new("python3")
        .arg(EXAMPLE)
        .arg(bare_file)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    read_line(&mut child);
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        rates
            .bare
            .push(feed(&mut child, batches.size, sequences.clone()));
        rates.sink.push(write(&sink, batches, sequences).await);
    }
    rates.print("exec");
    println!(
        "{:<20} peak memory {} MiB with the messages of a round, plug-in {} MiB",
        "",
        peak_rss_kib(std::process::id()) / 1024,
        peak_rss_kib(child.id()) / 1024
    );
    sink.close(TIMEOUT).await.unwrap();
    assert!(child.wait().unwrap().success());
}

fn feed(child: &mut Child, batch_size: usize, sequences: Range<u64>) -> f64 {
    let count = sequences.end - sequences.start;
    let messages: Vec<_> = sequences.map(message_of).collect();
    let began = Instant::now();
    let mut request = Vec::new();
    for (number, batch) in messages.chunks(batch_size).enumerate() {
        request.clear();
        writeln!(request, r#"{{"batch":{number},"count":{}}}"#, batch.len()).unwrap();
        for message in batch {
            writeln!(
                request,
                r#"{{"subject":"{}","stream":"ORDERS","stream_sequence":{sequence},"timestamp":"{}","message_id":null,"idempotency_key":"stream-sequence:ORDERS:{sequence}","headers":{{}},"payload":{}}}"#,
                message.subject,
                message.stored_at.rfc3339(),
                std::str::from_utf8(&message.payload).unwrap(),
                sequence = message.stream_sequence,
            )
            .unwrap();
        }
        child.stdin.as_mut().unwrap().write_all(&request).unwrap();
        assert_eq!(read_line(child).matches("stored").count(), batch.len());
    }
    per_second(count, began.elapsed())
}

/// The plug-in prints one line and then waits, so the reader buffers nothing beyond it.
fn read_line(child: &mut Child) -> String {
    let mut line = String::new();
    let mut stdout = BufReader::new(child.stdout.as_mut().unwrap());
    stdout.read_line(&mut line).unwrap();
    line
}
