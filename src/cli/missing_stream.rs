//! The usage error of a command that lacks `--stream`.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use jetsink_nats::{Connection, likely_streams};
use tokio::time::timeout;

use super::connection::ConnectionFlags;
use super::flags::EXIT_USAGE;
use super::{block_on, fail};

/// The list of streams is only a hint, so it must not delay the error for long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Reports `usage`, and the streams of the server if it lists them.
pub(super) fn refuse(server: &ConnectionFlags, usage: &str) -> ExitCode {
    match block_on(Box::pin(list_streams(server))) {
        Ok(Some(streams)) => fail(EXIT_USAGE, &format!("{usage}\n{streams}")),
        Ok(None) | Err(_) => fail(EXIT_USAGE, usage),
    }
}

async fn list_streams(server: &ConnectionFlags) -> Option<String> {
    let settings = server.settings("jetsink").ok()?;
    let opening = Box::pin(Connection::open(&settings, Arc::new(())));
    let connection = timeout(CONNECT_TIMEOUT, opening).await.ok()?.ok()?;
    let streams = likely_streams(&connection, None).await;
    connection.close(CLOSE_TIMEOUT).await;
    streams
}
