//! Creates the parts of a runner and connects them, for the event loop or for a command that writes
//! messages without it.

use std::sync::Arc;

use jetsink_base::activity::Activity;
use jetsink_telemetry::Metrics;
use tokio::sync::Notify;

use super::binding::CurrentBinding;
use super::clean_stops::CleanStops;
use super::context::RunnerContext;
use super::dead_letters::{DeadLetters, Parking, PublishQueue};
use super::delays::Delays;
use super::intake::{Intake, UnreadSettler};
use super::output::{Checker, Output, RoundExecutor};
use super::ports::Ports;
use super::retry::{FailureAttribution, RejectionBreaker};
use super::settings::DeliverySettings;
use super::settlement::Settler;
use super::unacked::UnackedMessages;
use super::writer::SinkWriter;

/// The connected parts. Each part refers only to the parts that it calls.
pub(super) struct RunnerParts {
    /// Pulls messages.
    pub(super) intake: Intake,
    /// Checks and writes messages in batches.
    pub(super) output: Output,
    /// Stops the flow while too many messages are rejected.
    pub(super) rejection_breaker: RejectionBreaker,
    /// Shows the state of the rejected messages.
    pub(super) dead_letters: DeadLetters,
    /// Publishes the dead letters.
    pub(super) publish_queue: PublishQueue,
    /// Sends acks, terms and naks.
    pub(super) settler: Arc<Settler>,
    pub(super) context: Arc<RunnerContext>,
}

impl RunnerParts {
    /// Creates the parts without starting any task. `seed` determines the jitter of retry delays.
    pub(super) fn new(
        ports: &Ports,
        settings: DeliverySettings,
        metrics: &Arc<Metrics>,
        activity: Activity,
        seed: u64,
    ) -> Self {
        let Ports {
            gate,
            sink,
            clock,
            spans,
        } = ports;
        let context = Arc::new(RunnerContext {
            metrics: Arc::clone(metrics),
            activity,
            clock: Arc::clone(clock),
            delays: Delays::new(settings.retry, seed),
            binding: CurrentBinding::new(settings.crash_limit),
            clean_stops: CleanStops::default(),
            pull_bytes: settings.batch_bytes.into(),
            unacked: UnackedMessages::new(spans.clone()),
            wake_loop: Notify::new(),
            settings,
        });
        let settings = &context.settings;
        let settler = Arc::new(Settler::new(ports, &context));
        let parking = Arc::new(Parking::new(&context));

        let writer = Arc::new(SinkWriter::new(sink, &context, &settler));
        let attribution = FailureAttribution::new(&context, &writer, &settler, &parking);
        let max_bytes = settings.batch_bytes.min(sink.profile().limits.max_bytes);
        // A rejected message holds back newer messages of its key only if a failed message does.
        let key_order = attribution
            .key_order
            .clone()
            .filter(|order| order.survives_failures());
        let checker = Checker::new(gate, max_bytes, key_order, &context, &settler, &parking);
        let rounds = RoundExecutor::new(checker, &context, writer, attribution, &settler);
        let unread_settler = UnreadSettler::new(sink, &context, &settler, &parking);

        Self {
            intake: Intake::new(unread_settler, &context, &settler, &parking),
            output: Output::new(rounds, &context),
            rejection_breaker: RejectionBreaker::new(&parking, &context),
            dead_letters: DeadLetters::new(&parking),
            publish_queue: PublishQueue::new(gate, &parking, &context),
            settler,
            context,
        }
    }
}
