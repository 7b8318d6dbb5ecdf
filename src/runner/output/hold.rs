//! The hold: the sink cannot be reached. jetsink pulls nothing, keeps its messages or gives them
//! back, and probes the sink until it works (docs/internals/guarantees.md#hold).

use std::sync::Arc;

use tokio::time::Instant;
use tracing::{info, warn};

use super::writer::Writer;
use crate::disposition::Fault;
use crate::runner::delays::Delays;
use crate::telemetry::Metrics;

/// Whether the output is on hold, and when it probes the sink.
#[derive(Debug)]
pub(super) struct Hold {
    /// `None` while writes can begin.
    cause: Option<Cause>,
    /// When the next probe is due; `None` while one is in flight, and without a hold.
    next_probe: Option<Instant>,
    /// The last error of a sink that is down. It stays until a write shows that the sink works.
    sink_down: Option<Arc<str>>,
    /// Holds in a row without a committed record between them.
    holds_without_commit: u32,
    writer: Arc<Writer>,
    delays: Arc<Delays>,
    metrics: Arc<Metrics>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// Nothing has failed. jetsink has just started, or has written nothing for a while, and probes
    /// the sink before it pulls. Each useless pull raises the delivery counts, and during a long
    /// outage with many restarts the messages would reach their crash limit.
    RoutineProbe,
    SinkDown {
        failed_probes: u32,
    },
}

/// What the result of a probe has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Change {
    None,
    OutageBegan,
    OutageEnded,
}

impl Hold {
    pub(super) fn new(writer: &Arc<Writer>, delays: &Arc<Delays>, metrics: &Arc<Metrics>) -> Self {
        Self {
            cause: None,
            next_probe: None,
            sink_down: None,
            holds_without_commit: 0,
            writer: Arc::clone(writer),
            delays: Arc::clone(delays),
            metrics: Arc::clone(metrics),
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        self.cause.is_some()
    }

    pub(super) const fn is_routine_probe(&self) -> bool {
        matches!(self.cause, Some(Cause::RoutineProbe))
    }

    pub(super) const fn is_outage(&self) -> bool {
        matches!(self.cause, Some(Cause::SinkDown { .. }))
    }

    /// The text for readiness while the sink counts as down.
    pub(super) fn sink_down(&self) -> Option<Arc<str>> {
        self.sink_down.clone()
    }

    pub(super) const fn next_probe(&self) -> Option<Instant> {
        self.next_probe
    }

    /// Holds because the sink is down. Does nothing during another hold.
    pub(super) fn begin_outage(&mut self, detail: &str) -> Change {
        if self.is_active() {
            return Change::None;
        }
        self.holds_without_commit = self.holds_without_commit.saturating_add(1);
        self.metrics.holds.increment();
        self.sink_down = Some(detail.into());
        warn!(
            sink = self.writer.sink_name(),
            detail, "the sink is down: jetsink stops pulling and probes the sink until it works"
        );
        self.cause = Some(Cause::SinkDown { failed_probes: 0 });
        self.next_probe = Some(Instant::now() + self.delays.retry(self.holds_without_commit));
        Change::OutageBegan
    }

    /// Probes the sink before pulling more. A probe can hang like a write, so it is timed like one.
    pub(super) fn begin_routine_probe(&mut self, now: Instant) {
        self.cause = Some(Cause::RoutineProbe);
        self.next_probe = Some(now);
        self.writer.begin_call(now);
    }

    /// Lets writes begin without the result of a routine probe.
    pub(super) const fn skip_routine_probe(&mut self) {
        if self.is_routine_probe() {
            self.end();
        }
    }

    /// Whether a probe is due. The caller must start it, and pass on its result.
    pub(super) fn take_due_probe(&mut self, now: Instant) -> bool {
        self.next_probe.take_if(|due| *due <= now).is_some()
    }

    pub(super) fn note_probe(&mut self, result: Result<(), Fault>) -> Change {
        match (self.cause, result) {
            (None, _) => Change::None,
            (Some(Cause::RoutineProbe), result) => {
                self.end();
                let change = match result {
                    Ok(()) => Change::None,
                    Err(fault) => self.begin_outage(fault.detail()),
                };
                self.writer.end_call(false);
                change
            }
            (Some(Cause::SinkDown { failed_probes }), Err(fault)) => {
                let delay = self
                    .delays
                    .retry(failed_probes.saturating_add(self.holds_without_commit));
                self.cause = Some(Cause::SinkDown {
                    failed_probes: failed_probes.saturating_add(1),
                });
                self.next_probe = Some(Instant::now() + delay);
                self.sink_down = Some(fault.detail().into());
                Change::None
            }
            (Some(Cause::SinkDown { .. }), Ok(())) => {
                self.end();
                info!(
                    sink = self.writer.sink_name(),
                    "the sink works again: pulling starts again"
                );
                Change::OutageEnded
            }
        }
    }

    /// The sink has stored a record, so the delays of the next hold start from the shortest.
    pub(super) const fn note_commit(&mut self) {
        self.holds_without_commit = 0;
    }

    /// Clears the reason `sink_down`, unless a hold is active.
    pub(super) fn clear_sink_down(&mut self) {
        if !self.is_active() {
            self.sink_down = None;
        }
    }

    const fn end(&mut self) {
        self.cause = None;
        self.next_probe = None;
    }
}
