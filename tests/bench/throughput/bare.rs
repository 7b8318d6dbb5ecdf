//! The bare loops that the daemon is compared with: what async-nats alone can do. Each runs in a process of its own.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{self, Message};
use futures_util::StreamExt as _;

use crate::contestant::Contestant;
use crate::signatures;

/// How a loop differs from the plain one. Each fetches the next batch while it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loop {
    Plain,
    SmallBatches,
    /// The messages have headers, which the client reads.
    Signed,
    /// The loop verifies an Ed25519 signature of each message.
    Verifying,
    /// One acknowledgement for each batch (ack policy `all`).
    Cumulative,
    Protobuf,
}

/// The first argument of the child process. It tells the bench to run a loop.
pub(crate) const ROLE: &str = "--bare";

/// The command that runs a loop as a child process.
pub(crate) fn command(contestant: Contestant, url: &str, file: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([ROLE, contestant.name(), url])
        .arg(file)
        .stdin(Stdio::null());
    command
}

/// Fetches, writes, syncs and acknowledges messages, until the process is killed.
pub(crate) async fn run(words: Vec<String>) {
    let [name, url, path] = &words[..] else {
        panic!("{ROLE} LOOP URL FILE")
    };
    let contestant = *Contestant::ALL
        .iter()
        .find(|one| one.name() == name)
        .unwrap();
    let client = async_nats::connect(url).await.unwrap();
    let stream = jetstream::new(client)
        .get_stream(contestant.stream())
        .await
        .unwrap();
    let consumer: PullConsumer = stream.get_consumer(contestant.durable()).await.unwrap();
    let mut file = std::fs::File::create(path).unwrap();
    let mut lines = Vec::new();
    let start_fetch = || tokio::spawn(fetch(consumer.clone(), contestant.batch_size()));
    let mut next = start_fetch();
    loop {
        let mut batch = next.await.unwrap();
        next = start_fetch();
        if contestant.baseline() == Loop::Verifying {
            tokio::task::block_in_place(|| signatures::verify_on_all_cores(&batch));
        }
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
        if contestant.baseline() == Loop::Cumulative {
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

async fn fetch(consumer: PullConsumer, size: usize) -> Vec<Message> {
    let batch = consumer
        .batch()
        .max_messages(size)
        .expires(Duration::from_secs(5))
        .messages()
        .await
        .unwrap();
    batch.map(Result::unwrap).collect().await
}
