//! The threads of one pipeline.
//!
//! Each pipeline has its own runtime (adr/0040). So a call that blocks holds no other pipeline up,
//! every log line has the pipeline's name, and none of its tasks outlives it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use jetsink_base::pipeline_name;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::spawn_blocking;

use crate::exit::Exit;

/// How long a pipeline's end waits for its threads. A write can hang in the kernel.
const JOIN_TIMEOUT: Duration = Duration::from_millis(500);
/// A pipeline has few sockets. Tokio would reserve memory for the events of a thousand.
const IO_EVENTS_PER_TICK: usize = 64;

/// A runtime that can be dropped within another one.
#[derive(Debug)]
pub(crate) struct Threads {
    handle: Handle,
    /// `None` once it is shut down.
    runtime: Option<Runtime>,
}

impl Threads {
    pub(crate) fn start(name: &str, workers: usize) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(workers).thread_name(name);
        builder.max_io_events_per_tick(IO_EVENTS_PER_TICK);
        let name = Arc::<str>::from(name);
        builder.on_thread_start(move || pipeline_name::set(Some(Arc::clone(&name))));
        // Tokio panics if the system refuses a worker thread.
        let built = catch_unwind(AssertUnwindSafe(|| builder.enable_all().build()));
        let runtime =
            built.map_err(|_| io::Error::other("the system refuses another thread"))??;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    pub(super) const fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Starts `task` on the threads. The future ends when the task and the threads have.
    pub(crate) fn run(
        self,
        task: impl Future<Output = Exit> + Send + 'static,
    ) -> BoxFuture<'static, Exit> {
        let running = self.handle.spawn(task);
        Box::pin(async move {
            let exit = running.await.unwrap_or(Exit::Software);
            self.shut_down().await;
            exit
        })
    }

    /// Drops the tasks that are left, and ends the threads.
    async fn shut_down(mut self) {
        let shut_down = move || {
            if let Some(runtime) = self.runtime.take() {
                runtime.shutdown_timeout(JOIN_TIMEOUT);
            }
        };
        let _has_ended_anyway = spawn_blocking(shut_down).await;
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
