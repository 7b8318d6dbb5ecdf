//! Work that precedes the pipelines, such as that of `--dlq-init`. It can wait long for a server,
//! so it runs when the daemon already handles signals and probes.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::telemetry::Health;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The default has nothing to do.
#[derive(Default)]
pub(crate) struct Preparation(Option<BoxFuture<'static, ()>>);

impl Preparation {
    /// Each wait of `work` must have a deadline, because the daemon counts as alive meanwhile.
    pub(crate) fn new(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(Some(Box::pin(work)))
    }

    /// Returns false if `stop` has interrupted the work. `health` is that of a pipeline which the
    /// admin listener already reports.
    pub(super) async fn complete(self, stop: &CancellationToken, health: Option<&Health>) -> bool {
        let Some(mut work) = self.0 else {
            return true;
        };
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return false,
                () = &mut work => return true,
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
        let preparation = Preparation::new(sleep(Duration::from_secs(300)));
        assert!(preparation.complete(&stop, Some(&health)).await);
        assert!(health.is_alive());
    }
}
