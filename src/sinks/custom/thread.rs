//! The thread on which one open sink of the embedding program lives.
//!
//! It has a runtime of its own, so a panic or a blocking call cannot stop the daemon. The next sink is
//! opened only when this thread has ended, and with it all blocking work of its runtime. So a write
//! that has timed out cannot land after a newer one.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;

use jetsink_base::error::chain;
use jetsink_disposition::Fault;
use serde_json::Value;
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::api::{Message, SinkError};
use super::opener::Opener;

const PANICKED: &str = "the custom sink has panicked";

/// Errors of the system for which no message is to blame.
const OUTAGES: [ErrorKind; 7] = [
    ErrorKind::ConnectionRefused,
    ErrorKind::HostUnreachable,
    ErrorKind::NetworkDown,
    ErrorKind::NetworkUnreachable,
    ErrorKind::QuotaExceeded,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::StorageFull,
];

/// One write. Its messages come back with their refusals.
pub(super) struct Write {
    pub(super) messages: Vec<Message>,
    pub(super) done: oneshot::Sender<(Vec<Message>, Result<(), SinkError>)>,
}

/// Dropping it drops the sink, also during a write.
pub(super) struct SinkThread {
    writes: mpsc::Sender<Write>,
    _stop: DropGuard,
}

impl SinkThread {
    /// Opens the sink. The thread keeps `turn` until it ends.
    pub(super) async fn open(
        opener: &'static dyn Opener,
        settings: Value,
        turn: OwnedMutexGuard<()>,
    ) -> Result<Self, SinkError> {
        let (writes, received) = mpsc::channel(1);
        let (opened, has_opened) = oneshot::channel();
        let stop = CancellationToken::new();
        let thread = Self {
            writes,
            _stop: stop.clone().drop_guard(),
        };
        std::thread::Builder::new()
            .name("custom-sink".into())
            .spawn(move || {
                let _turn = turn;
                let mut runtime = tokio::runtime::Builder::new_multi_thread();
                match runtime.worker_threads(1).enable_all().build() {
                    Ok(runtime) => {
                        let serving = async { opener.serve(settings, opened, received).await };
                        runtime.block_on(stop.run_until_cancelled(serving));
                    }
                    Err(error) => drop(opened.send(Err(error.into()))),
                }
            })?;
        has_opened.await.map_err(|_| "it has panicked")??;
        Ok(thread)
    }

    /// Returns the messages too, unless the sink has panicked.
    pub(super) async fn write(&self, messages: Vec<Message>) -> (Vec<Message>, Result<(), Fault>) {
        let (done, result) = oneshot::channel();
        // If the thread has ended, this drops `done`.
        drop(self.writes.send(Write { messages, done }).await);
        match result.await {
            Ok((messages, written)) => (messages, written.map_err(|error| fault_of(&*error))),
            Err(_) => (Vec::new(), Err(Fault::transient(PANICKED))),
        }
    }
}

fn fault_of(error: &(dyn Error + 'static)) -> Fault {
    let causes = successors(Some(error), |&error| error.source());
    let mut of_system = causes.filter_map(|cause| cause.downcast_ref::<io::Error>());
    if of_system.any(|cause| OUTAGES.contains(&cause.kind())) {
        Fault::sink_down(chain(error))
    } else {
        Fault::transient(chain(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_an_outage_and_an_unknown_error_is_unclear() {
        assert!(!fault_of(&io::Error::from(ErrorKind::StorageFull)).is_unclear());
        assert!(fault_of(&io::Error::other("no")).is_unclear());
    }
}
