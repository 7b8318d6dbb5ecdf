//! The state that the event loop of one pipeline shares with all its parts and tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jetsink_base::activity::Activity;
use jetsink_base::clock::Clock;
use jetsink_telemetry::Metrics;
use tokio::sync::Notify;

use super::binding::CurrentBinding;
use super::clean_stops::CleanStops;
use super::delays::Delays;
use super::settings::DeliverySettings;
use super::unacked::UnackedMessages;

/// The settings and the shared state of one runner.
#[derive(Debug)]
pub(super) struct RunnerContext {
    pub(super) settings: DeliverySettings,
    pub(super) metrics: Arc<Metrics>,
    /// Tracks whether the pipeline has been idle for so long that its timers slow down.
    pub(super) activity: Activity,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) delays: Delays,
    /// The durable that is bound now, and the connection to it.
    pub(super) binding: CurrentBinding,
    pub(super) clean_stops: CleanStops,
    /// The free memory that a pull needs: `delivery.batch_bytes`, unless the binding has raised it.
    pub(super) pull_bytes: AtomicUsize,
    /// Every message that is in memory and not settled yet.
    pub(super) unacked: UnackedMessages,
    /// Wakes the event loop when a task has freed memory, or has changed something that stops the
    /// pulls.
    pub(super) wake_loop: Notify,
}

impl RunnerContext {
    pub(super) fn pull_bytes(&self) -> usize {
        self.pull_bytes.load(Ordering::Relaxed)
    }
}

/// Shows other tasks which messages the runner has in memory and has not stored.
#[derive(Debug)]
pub struct Unstored(pub(super) Arc<RunnerContext>);

impl Unstored {
    /// The stream sequences, in ascending order.
    pub fn sequences(&self) -> Vec<u64> {
        let messages = self.0.unacked.not_stored();
        messages.iter().map(|message| message.sequence).collect()
    }
}
