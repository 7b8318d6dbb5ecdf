//! Makes the parts of a runner and connects them.

use std::sync::Arc;

use tokio::sync::Notify;

use super::binding::CurrentBinding;
use super::dead_letters::{DeadLetters, Parking, PublishQueue};
use super::delays::Delays;
use super::intake::{Intake, Unread};
use super::output::{Checker, Output, Rounds};
use super::ports::Ports;
use super::retry::{Breaker, FailureAttribution};
use super::settings::DeliverySettings;
use super::settlement::Settler;
use super::unacked::UnackedMessages;
use super::writer::Writer;
use crate::telemetry::Metrics;

/// The parts before they are put to use. Each has only the others that it calls.
pub(super) struct Parts {
    pub(super) intake: Intake,
    pub(super) output: Output,
    pub(super) breaker: Breaker,
    pub(super) dead_letters: DeadLetters,
    pub(super) publish_queue: PublishQueue,
    pub(super) settler: Arc<Settler>,
    pub(super) binding: Arc<CurrentBinding>,
    pub(super) unacked: Arc<UnackedMessages>,
    /// A task has freed permits, or has changed something that stops the pulls.
    pub(super) wake_loop: Arc<Notify>,
}

impl Parts {
    /// `seed` is for jitter.
    pub(super) fn new(
        ports: &Ports,
        settings: &Arc<DeliverySettings>,
        metrics: &Arc<Metrics>,
        seed: u64,
    ) -> Self {
        let Ports {
            gate,
            sink,
            clock,
            spans,
        } = ports;
        let binding = Arc::new(CurrentBinding::new(settings.crash_limit));
        let unacked = Arc::new(UnackedMessages::new(spans.clone()));
        let delays = Arc::new(Delays::new(settings.retry, seed));
        let wake_loop = Arc::new(Notify::new());

        let settler = Settler::new(
            ports, settings, &binding, &unacked, &delays, metrics, &wake_loop,
        );
        let settler = Arc::new(settler);

        let parking = Arc::new(Parking::new(settings.breaker, metrics, &wake_loop));
        let dead_letters = DeadLetters::new(&parking);
        let breaker = Breaker::new(&parking, &delays, metrics);
        let publish_queue =
            PublishQueue::new(&parking, &binding, &unacked, clock, &delays, metrics);

        let writer = Writer::new(sink, settings, &settler, metrics, &wake_loop);
        let writer = Arc::new(writer);
        let attribution = FailureAttribution::new(
            settings, &writer, &settler, &parking, &unacked, &delays, metrics,
        );
        let max_bytes = settings.batch_bytes.min(sink.limits().max_bytes);
        let checker = Checker::new(gate, max_bytes, &unacked, &settler, &parking, metrics);
        let rounds = Rounds::new(checker, settings, writer, attribution, &settler, &parking);
        let output = Output::new(rounds, settings, &unacked, &delays, clock, metrics);

        let unread = Unread::new(sink, settings.write_timeout, &settler, &parking, metrics);
        let intake = Intake::new(
            unread, settings, &binding, &unacked, &settler, &parking, metrics,
        );

        Self {
            intake,
            output,
            breaker,
            dead_letters,
            publish_queue,
            settler,
            binding,
            unacked,
            wake_loop,
        }
    }
}
