//! The least work that stores a steady flow: async-nats on one thread, with one write and one sync for each batch.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::interval;

use crate::shared::Bare;

/// The first argument of the child process. It tells the bench to run the loop.
pub(crate) const ROLE: &str = "--bare";
/// The time between two batches. With a longer one, messages need more than 5 ms until they are durable.
const PACE: Duration = Duration::from_millis(4);

/// Starts the loop as a child process.
pub(crate) fn spawn(url: &str, file: &Path) -> Bare {
    let mut command = Command::new(std::env::current_exe().unwrap());
    Bare(
        command
            .args([ROLE, url])
            .arg(file)
            .stdin(Stdio::null())
            .spawn()
            .unwrap(),
    )
}

/// Writes, syncs and acknowledges messages until the bench kills the process.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(url: &str, path: &str) {
    let jetstream = async_nats::jetstream::new(async_nats::connect(url).await.unwrap());
    let consumer: PullConsumer = jetstream
        .get_consumer_from_stream("latency", "BENCH")
        .await
        .unwrap();
    let mut messages = consumer.messages().await.unwrap();
    let mut file = std::fs::File::create(path).unwrap();
    let mut ticks = interval(PACE);
    loop {
        ticks.tick().await;
        let arrived = std::iter::from_fn(|| messages.next().now_or_never().flatten());
        let batch: Vec<_> = arrived.map(Result::unwrap).collect();
        let lines: Vec<&[u8]> = batch
            .iter()
            .flat_map(|message| [&*message.payload, b"\n"])
            .collect();
        file.write_all(&lines.concat()).unwrap();
        file.sync_data().unwrap();
        for message in batch {
            #[expect(
                clippy::disallowed_methods,
                reason = "this is the bare loop, without the daemon's seal"
            )]
            message.ack().await.unwrap();
        }
    }
}
