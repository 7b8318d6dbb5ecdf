//! The hold: the sink cannot be reached. jetsink pulls nothing, keeps its messages or gives them
//! back, and probes the sink until it works (docs/internals/guarantees.md#failed-writes).

use std::sync::Arc;
use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use tokio::time::Instant;
use tracing::info;

use super::circuit::Circuit;
use crate::context::RunnerContext;
use crate::writer::SinkWriter;

/// The longest delay between probes during a stop. The usual backoff can outlast the stop, which
/// would lose the messages that the stream has removed, although the sink works again.
const MAX_DELAY_DURING_STOP: Duration = Duration::from_secs(1);

/// Whether the output is on hold, and when it probes the sink.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The timer of the probes: closed while writes can begin, open between probes, and half-open
    /// during a probe.
    circuit: Circuit,
    /// The reason of the current hold, or of the last hold.
    reason: HoldReason,
    /// The last error of a sink that is down. It stays until a write shows that the sink works.
    sink_down: Option<Detail>,
    /// The longest delay between probes, whatever `delivery.retry` says.
    max_delay: Duration,
    writer: Arc<SinkWriter>,
    context: Arc<RunnerContext>,
}

/// Why the output is on hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HoldReason {
    /// Nothing has failed. jetsink has just started, or has written nothing for a while, and probes
    /// the sink before it pulls. Each useless pull raises the delivery counts, and during a long
    /// outage with many restarts the messages would reach their crash limit.
    RoutineProbe,
    /// The sink is down.
    Outage,
}

/// What the result of a probe has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum HoldChange {
    None,
    OutageBegan,
    OutageEnded,
}

impl Hold {
    pub(crate) fn new(writer: &Arc<SinkWriter>, context: &Arc<RunnerContext>) -> Self {
        Self {
            circuit: Circuit::default(),
            reason: HoldReason::RoutineProbe,
            sink_down: None,
            max_delay: Duration::MAX,
            writer: Arc::clone(writer),
            context: Arc::clone(context),
        }
    }

    pub(crate) const fn is_active(&self) -> bool {
        !self.circuit.is_closed()
    }

    pub(crate) fn reason(&self) -> Option<HoldReason> {
        self.is_active().then_some(self.reason)
    }

    /// Returns the text for readiness while the sink counts as down.
    pub(crate) fn sink_down(&self) -> Option<Detail> {
        self.sink_down.clone()
    }

    pub(crate) const fn next_probe(&self) -> Option<Instant> {
        self.circuit.next_trial()
    }

    /// Holds because the sink is down. Does nothing during another hold.
    pub(crate) fn begin_outage(&mut self, detail: Detail) -> HoldChange {
        if self.is_active() {
            return HoldChange::None;
        }
        self.context.metrics.holds.increment();
        // Readiness gives the warning.
        info!(
            sink = self.writer.sink_name(),
            detail = detail.as_str(),
            "the sink is down: jetsink stops pulling and probes the sink until it works"
        );
        self.reason = HoldReason::Outage;
        self.pause(detail);
        HoldChange::OutageBegan
    }

    /// Probes the sink before pulling more. A probe can hang like a write, so it is timed like one.
    /// Does nothing during a hold, which has a probe of its own.
    pub(crate) fn begin_routine_probe(&mut self, now: Instant) {
        if self.is_active() {
            return;
        }
        self.reason = HoldReason::RoutineProbe;
        self.circuit.open_until(now);
        self.writer.begin_call(now);
    }

    /// Lets writes begin without the result of a routine probe.
    pub(crate) fn skip_routine_probe(&mut self) {
        if self.reason() == Some(HoldReason::RoutineProbe) {
            self.circuit.close();
            self.writer.end_call(false);
        }
    }

    /// Probes often from now on, since little time is left.
    pub(crate) fn begin_stop(&mut self, now: Instant) {
        self.max_delay = MAX_DELAY_DURING_STOP;
        if let Some(due) = self.next_probe() {
            self.circuit.open_until(due.min(now + self.max_delay));
        }
    }

    /// Returns whether a probe is due. The caller must start it, and pass on its result.
    pub(crate) fn take_due_probe(&mut self, now: Instant) -> bool {
        self.circuit.begin_trial(now)
    }

    /// Ends the hold if the probe has passed, and otherwise schedules the next probe.
    pub(crate) fn note_probe(&mut self, result: Result<(), Fault>) -> HoldChange {
        if !self.is_active() {
            return HoldChange::None;
        }
        if self.reason == HoldReason::RoutineProbe {
            return self.end_routine_probe(result);
        }
        if let Err(fault) = result {
            self.pause(Detail::from(&fault));
            return HoldChange::None;
        }
        self.circuit.close();
        info!(
            sink = self.writer.sink_name(),
            "the sink works again: pulling starts again"
        );
        HoldChange::OutageEnded
    }

    fn end_routine_probe(&mut self, result: Result<(), Fault>) -> HoldChange {
        self.circuit.close();
        self.writer.end_call(false);
        if let Err(fault) = result {
            return self.begin_outage(Detail::from(&fault));
        }
        self.circuit.reset_backoff();
        HoldChange::None
    }

    /// Keeps the error for readiness, and schedules the next probe after a growing delay.
    fn pause(&mut self, detail: Detail) {
        self.sink_down = Some(detail);
        self.circuit.open(Instant::now(), |failures| {
            self.context.delays.retry(failures).min(self.max_delay)
        });
    }

    /// Resets the delay between probes, because the sink has stored a record.
    pub(crate) const fn note_commit(&mut self) {
        self.circuit.reset_backoff();
    }

    /// Clears the reason `sink_down`, unless a hold is active.
    pub(crate) fn clear_sink_down(&mut self) {
        if !self.is_active() {
            self.sink_down = None;
        }
    }
}
