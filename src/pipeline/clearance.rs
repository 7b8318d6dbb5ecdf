//! Waits until a pipeline may open its sink: until the server has told its record, and nothing holds
//! it. `changes/` decides; this file connects, repeats and reports.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_config::Settings;
use jetsink_diagnostics::NotReady;
use jetsink_nats::{Connection, NatsError, SharedPolls};
use jetsink_sinks_contract::sql::checked::CheckedSink;
use jetsink_telemetry::{Health, Metrics};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, warn};

use super::backfill::Backfill;
use super::bind_failure::BindFailures;
use super::binder::{CLOSE_TIMEOUT, connect, observer};
use super::changes::{LedgerAudit, RecordKeeper, Refusal, Verdict};
use super::open_sink::{MAX_OPEN_DELAY, SinkFailures, report_refusal};
use super::state::PipelineError;

const MAX_DELAY: Duration = Duration::from_secs(10);
/// A review can wait for several servers in turn, and a restart by a liveness probe would not help.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The reasons that this wait gives, and that nothing else would end while the sink opens.
const OWN_REASONS: [NotReady; 3] = [
    NotReady::Held,
    NotReady::DurableAhead,
    NotReady::ConsumerUnbound,
];

/// What a pipeline needs to get its clearance.
pub(super) struct Clearance<'a> {
    pub(super) settings: &'a Settings,
    pub(super) record: &'a RecordKeeper,
    pub(super) metrics: &'a Arc<Metrics>,
    pub(super) health: &'a Health,
    pub(super) shared_polls: &'a SharedPolls,
    pub(super) audit: Option<LedgerAudit>,
    pub(super) backfill: Option<&'a Backfill>,
    /// The process has run the pipeline before, until a hold began.
    pub(super) has_run: bool,
}

/// The pipeline may start.
#[derive(Debug)]
pub(super) struct Cleared {
    /// The connection of the review, which the first binding goes on to use.
    pub(super) connection: Option<Connection>,
    pub(super) expects_new_destination: bool,
    pub(super) checked: Option<Box<CheckedSink>>,
}

impl Clearance<'_> {
    /// `prepared` is the connection of the steps before the start.
    ///
    /// # Errors
    /// The pipeline is refused, or is a backfill and would hold. The log has the cause.
    pub(super) async fn obtain(
        &self,
        prepared: Option<Connection>,
        reloads: &mut watch::Receiver<()>,
    ) -> Result<Cleared, PipelineError> {
        let mut connection = prepared.and_then(|prepared| self.take_over(prepared));
        // A watcher needs no review.
        if self.settings.consumer.watches() {
            return Ok(Cleared {
                connection,
                expects_new_destination: false,
                checked: None,
            });
        }
        let mut sink_failures = SinkFailures::new(self.settings, self.health, self.backfill)
            .map_err(|error| report_refusal(self.health, &error))?;
        let backoff = Backoff {
            max: MAX_DELAY,
            ..Backoff::default()
        };
        let mut rng = Rng::random();
        let mut last_hold = None;
        let mut failures = 0u32;
        loop {
            let mut max_delay = MAX_DELAY;
            match Box::pin(self.review(&mut connection)).await {
                Ok(Verdict::Start {
                    expects_new_destination,
                    checked,
                }) => {
                    OWN_REASONS
                        .into_iter()
                        .for_each(|reason| self.health.clear(reason));
                    return Ok(Cleared {
                        connection,
                        expects_new_destination,
                        checked,
                    });
                }
                Ok(Verdict::Refuse(refusal)) => return Err(self.refuse(&refusal)),
                Ok(Verdict::Hold(_, refusal)) if self.backfill.is_some() => {
                    return Err(self.refuse(&refusal));
                }
                Ok(Verdict::Hold(reason, refusal)) => {
                    if last_hold.as_ref() != Some(&refusal) {
                        self.hold(reason, &refusal);
                    }
                    last_hold = Some(refusal);
                }
                Ok(Verdict::Wait(failure)) => {
                    max_delay = MAX_OPEN_DELAY;
                    let reported = sink_failures.report(failure);
                    reported.map_err(|error| report_refusal(self.health, &error))?;
                }
                Err(error) => {
                    let failures = BindFailures::new(self.settings, self.metrics, self.health);
                    if let Some(fatal) = failures.report(&error, self.has_run) {
                        return Err(fatal);
                    }
                    if let Some(connection) = connection.take() {
                        connection.close(CLOSE_TIMEOUT).await;
                    }
                }
            }
            failures = failures.saturating_add(1);
            tokio::select! {
                () = sleep(backoff.delay(failures, &mut rng).min(max_delay)) => {}
                Ok(()) = reloads.changed() => {}
            }
        }
    }

    fn take_over(&self, prepared: Connection) -> Option<Connection> {
        let connection = prepared.handed_to(observer(self.settings, self.metrics, self.health))?;
        Some(connection.of_pipeline(self.health.activity(), self.shared_polls))
    }

    async fn review(&self, open: &mut Option<Connection>) -> Result<Verdict, NatsError> {
        let mut reviewing = Box::pin(async {
            let connection = match open.take() {
                Some(connection) => connection,
                None => {
                    connect(self.settings, self.metrics, self.health, self.shared_polls).await?
                }
            };
            self.record
                .review_start(open.insert(connection), self.audit, !self.has_run)
                .await
        });
        loop {
            self.health.progress();
            if let Ok(verdict) = timeout(PROGRESS_INTERVAL, &mut reviewing).await {
                return verdict;
            }
        }
    }

    fn refuse(&self, refusal: &Refusal) -> PipelineError {
        let code = refusal.code().as_str();
        error!(code, "jetsink refuses to go on: {}", self.for_log(refusal));
        self.health.note_fatal(refusal.on_one_line());
        if let Some(backfill) = self.backfill {
            backfill.note_refusal();
        }
        PipelineError::Configuration
    }

    fn hold(&self, reason: NotReady, refusal: &Refusal) {
        let code = refusal.code().as_str();
        warn!(
            code,
            "jetsink holds its messages: {}",
            self.for_log(refusal)
        );
        self.health
            .not_ready_as_warned(reason, refusal.on_one_line());
        let others = OWN_REASONS.into_iter().chain([NotReady::SinkDown]);
        for other in others.filter(|other| *other != reason) {
            self.health.clear(other);
        }
    }

    /// The text is part of the message, because a field would escape the quotes of its settings.
    fn for_log(&self, refusal: &Refusal) -> String {
        if self.settings.logging.is_for_terminal() {
            refusal.to_string()
        } else {
            refusal.on_one_line()
        }
    }
}
