//! Work that precedes the pipelines, such as that of `--dlq-init`. It can wait long for a server,
//! so it runs when the daemon already handles signals and probes. A single pipeline goes on with the
//! connection of that work.

use std::time::Duration;

use futures_util::future::BoxFuture;
use jetsink_nats::Connection;
use jetsink_telemetry::Health;
use tokio::runtime::Runtime;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The default has nothing to do.
#[derive(Default)]
pub struct Preparation {
    work: Option<BoxFuture<'static, Option<Connection>>>,
    workers: Option<Runtime>,
}

/// What the work leaves to the pipeline.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    pub(super) connection: Option<Connection>,
}

impl Preparation {
    /// Each wait of `work` must have a deadline, because the daemon counts as alive meanwhile.
    pub fn new(work: impl Future<Output = Option<Connection>> + Send + 'static) -> Self {
        Self {
            work: Some(Box::pin(work)),
            workers: None,
        }
    }

    /// Gives the daemon the threads on which the connection has been opened, since it ends with them.
    pub fn on_workers(self, workers: Option<Runtime>) -> Self {
        Self { workers, ..self }
    }

    pub(super) const fn take_workers(&mut self) -> Option<Runtime> {
        self.workers.take()
    }

    /// Returns `None` if `stop` has interrupted the work. `health` is that of a pipeline which the
    /// admin listener already reports.
    pub(super) async fn complete(
        self,
        stop: &CancellationToken,
        health: Option<&Health>,
    ) -> Option<Prepared> {
        let Some(mut work) = self.work else {
            return Some(Prepared::default());
        };
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return None,
                connection = &mut work => return Some(Prepared { connection }),
                () = sleep(PROGRESS_INTERVAL) => {}
            }
            if let Some(health) = health {
                health.progress();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_preparation_keeps_the_daemon_alive() {
        let health = Health::new();
        let stop = CancellationToken::new();
        let preparation = Preparation::new(async {
            sleep(Duration::from_secs(300)).await;
            None
        });
        assert!(preparation.complete(&stop, Some(&health)).await.is_some());
        assert!(health.is_alive());
    }
}
