//! The bare loops that the daemon is compared with: what async-nats alone can do. Each runs in a process of its own.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{self, Message};
use futures_util::StreamExt as _;
use tokio::signal::unix::{SignalKind, signal};

/// What a loop does besides writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loop {
    /// One step after the other.
    InTurn,
    /// The next fetch runs meanwhile.
    Overlapped,
    /// The same, on messages that are signed: they have headers, which the client reads.
    Signed,
    /// The next fetch runs meanwhile, with one acknowledgement for each batch (ack policy `all`).
    Cumulative,
}

/// The first argument of the child process. It tells the bench to run a loop.
pub(crate) const ROLE: &str = "--bare";
pub(crate) const BATCH: usize = 500;

/// The command that runs a loop as a child process.
pub(crate) fn command(kind: Loop, url: &str, stream: &str, durable: &str, file: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([ROLE, &format!("{kind:?}"), url, stream, durable])
        .arg(file)
        .stdin(Stdio::null());
    command
}

/// Runs a loop until SIGTERM. The process must exit by itself to report its allocations.
pub(crate) async fn run(words: Vec<String>) {
    let mut terminate = signal(SignalKind::terminate()).unwrap();
    tokio::select! {
        () = carry(words) => {}
        _ = terminate.recv() => {}
    }
}

/// Fetches, writes, syncs and acknowledges messages.
async fn carry(words: Vec<String>) {
    let [kind, url, stream, durable, path] = &words[..] else {
        panic!("{ROLE} LOOP URL STREAM DURABLE FILE")
    };
    let is = |other: Loop| *kind == format!("{other:?}");
    let client = async_nats::connect(url).await.unwrap();
    let stream = jetstream::new(client).get_stream(stream).await.unwrap();
    let consumer: PullConsumer = stream.get_consumer(durable).await.unwrap();
    let mut file = std::fs::File::create(path).unwrap();
    let mut lines = Vec::new();
    let mut next = None;
    loop {
        let mut batch = next
            .unwrap_or_else(|| tokio::spawn(fetch(consumer.clone())))
            .await
            .unwrap();
        next = (!is(Loop::InTurn)).then(|| tokio::spawn(fetch(consumer.clone())));
        for message in &batch {
            lines.extend_from_slice(&message.payload);
            lines.push(b'\n');
        }
        (file, lines) = tokio::task::spawn_blocking(move || {
            file.write_all(&lines).unwrap();
            file.sync_data().unwrap();
            lines.clear();
            (file, lines)
        })
        .await
        .unwrap();
        if is(Loop::Cumulative) {
            batch.drain(..batch.len().saturating_sub(1));
        }
        for message in batch {
            #[expect(
                clippy::disallowed_methods,
                reason = "this is the bare loop, without the daemon's seal"
            )]
            message.ack().await.unwrap();
        }
    }
}

async fn fetch(consumer: PullConsumer) -> Vec<Message> {
    let batch = consumer
        .batch()
        .max_messages(BATCH)
        .expires(Duration::from_secs(5))
        .messages()
        .await
        .unwrap();
    batch.map(Result::unwrap).collect().await
}
