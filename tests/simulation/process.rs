//! Lets a message crash the daemon that handles it.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_delivery::{BoxFuture, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::Fault;
use jetsink_doubles::ScriptedSink;
use tokio::time::sleep;

use crate::model_stream::ModelConnection;

/// How long a write runs before it crashes. More messages can arrive meanwhile.
const TIME_TO_CRASH: Duration = Duration::from_millis(300);

/// Everything by which a daemon has an effect.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) connection: ModelConnection,
    pub(crate) sink: Arc<ScriptedSink>,
    pub(crate) died: Arc<AtomicBool>,
}

impl Process {
    /// From here on the daemon has no effect any more. The supervisor removes it.
    pub(crate) fn crash(&self) {
        self.connection.kill();
        self.sink.kill();
        self.died.store(true, Ordering::SeqCst);
    }

    /// Its sink, in which a write of these stream sequences crashes the process.
    pub(crate) fn sink_that_crashes_on(self, poison: &HashSet<u64>) -> Arc<dyn Sink> {
        if poison.is_empty() {
            return self.sink;
        }
        Arc::new(DeadlySink {
            poison: poison.clone(),
            process: self,
        })
    }
}

struct DeadlySink {
    poison: HashSet<u64>,
    process: Process,
}

impl Sink for DeadlySink {
    fn profile(&self) -> SinkProfile {
        self.process.sink.profile()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        let is_deadly = batch
            .envelopes()
            .any(|envelope| self.poison.contains(&envelope.stream_sequence));
        Box::pin(async move {
            if is_deadly {
                sleep(TIME_TO_CRASH).await;
                self.process.crash();
            }
            self.process.sink.write(batch, turn).await
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        self.process.sink.probe()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.process.sink.close(deadline)
    }
}
