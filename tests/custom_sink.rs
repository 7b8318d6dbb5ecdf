//! jetsink with a sink of its own, which appends each JSON payload to a file.

use std::path::PathBuf;
use std::process::ExitCode;

use jetsink::app::{self, Message, Sink, SinkError};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;

/// The table `[sink.custom]`.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    path: PathBuf,
}

struct Lines(File);

async fn open(settings: Settings) -> Result<Lines, SinkError> {
    let mut options = File::options();
    let mut file = options
        .create(true)
        .append(true)
        .open(settings.path)
        .await?;
    // The last write can have ended within a line.
    file.write_all(b"\n").await?;
    Ok(Lines(file))
}

impl Sink for Lines {
    async fn write(&mut self, messages: &[Message]) -> Result<(), SinkError> {
        let mut lines = String::new();
        for message in messages {
            match message.json() {
                Some(json) => lines.extend([&json.replace(['\r', '\n'], " "), "\n"]),
                None => message.refuse("the payload is not JSON"),
            }
        }
        self.0.write_all(lines.as_bytes()).await?;
        self.0.flush().await?;
        // jetsink acknowledges the messages next, so they must be on the disk.
        Ok(self.0.sync_data().await?)
    }
}

fn main() -> ExitCode {
    app::main_with_sink(open)
}
