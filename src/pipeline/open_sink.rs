//! Opening the sink: once, before anything is pulled. jetsink waits while the destination is down
//! or another daemon writes there.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_delivery::Sink;
use jetsink_diagnostics::{Detail, KnownCause, NotReady};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::sql::checked::CheckedSink;
use jetsink_sinks_contract::{DestinationCheck, OpenError};
use jetsink_telemetry::Health;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use super::backfill::Backfill;
use super::setup_problem::SetupProblem;
use super::state::PipelineError;

/// The longest delay between two tries of a destination that is down.
pub(super) const MAX_OPEN_DELAY: Duration = Duration::from_secs(2);

/// The longest delay while a partition's sink is locked. When a stand-in daemon releases the lock,
/// the partition's usual daemon must get it before the next stand-in does.
const PARTITION_LOCK_RETRY_DELAY: Duration = Duration::from_millis(250);

/// After this time the log names a sink that is still opening.
const SLOW_OPEN_INTERVAL: Duration = Duration::from_secs(15);

/// Why the sink is not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenSinkError {
    /// Only a person can remove the cause.
    #[error(transparent)]
    Refused(Box<dyn Error + Send + Sync>),
    /// The caller gave up while the sink was down or locked. Its `Health` says which.
    #[error("stopped while waiting for the sink")]
    Stopped,
}

/// Opens the configured sink, with retries and growing delays. `stop` lets the current attempt
/// finish; drop the future to interrupt it.
///
/// If the destination is `checked`, or the sink can check it on its own connections, the first
/// attempt does so. It then also returns what the open sink sees there.
pub async fn open_sink(
    settings: &Settings,
    health: &Health,
    stop: &CancellationToken,
    backfill: Option<&Backfill>,
    mut checked: Option<Box<CheckedSink>>,
) -> Result<(Arc<dyn Sink>, Option<DestinationCheck>), OpenSinkError> {
    let mut sink_failures = SinkFailures::new(settings, health, backfill)?;
    let sink = sink_of(settings);
    let source = source_of(settings);
    let backoff = Backoff {
        max: MAX_OPEN_DELAY,
        ..Backoff::default()
    };
    let mut rng = Rng::random();
    let mut failures = 0u32;
    loop {
        let opening = async {
            if failures == 0 && checked.is_none() {
                checked = check_before_opening(settings).await;
            }
            match checked.take() {
                Some(checked) => checked.open().await,
                None => Ok((sink.chosen().open(&source).await?, None)),
            }
        };
        let failure = match attempt(opening, &sink, &source, health, failures == 0).await {
            Ok(opened) => {
                health.clear(NotReady::SinkLocked);
                health.clear(NotReady::SinkDown);
                if let Some(backfill) = backfill {
                    backfill.note_closed_sink(None);
                }
                return Ok(opened);
            }
            Err(failure) => failure,
        };
        let reason = sink_failures.report(failure)?;
        failures = failures.saturating_add(1);
        health.progress();
        let mut delay = backoff.delay(failures, &mut rng);
        if reason == NotReady::SinkLocked && settings.consumer.partition.is_some() {
            delay = delay.min(PARTITION_LOCK_RETRY_DELAY);
        }
        tokio::select! {
            () = sleep(delay) => {}
            () = stop.cancelled() => return Err(OpenSinkError::Stopped),
        }
    }
}

/// Reports the failures of a sink that is not open yet, each cause once.
pub(super) struct SinkFailures<'a> {
    settings: &'a Settings,
    health: &'a Health,
    backfill: Option<&'a Backfill>,
    last_text: Detail,
    detail: Detail,
}

impl<'a> SinkFailures<'a> {
    /// # Errors
    /// A person waits at a terminal, and a variable with a secret is not set. Some sinks read a secret
    /// only when they write, so a failed attempt would not show it.
    pub(super) fn new(
        settings: &'a Settings,
        health: &'a Health,
        backfill: Option<&'a Backfill>,
    ) -> Result<Self, OpenSinkError> {
        if backfill.is_some_and(Backfill::is_attended)
            && let Err(unset) = settings.require_secret_variables()
        {
            return Err(OpenSinkError::Refused(unset.into()));
        }
        Ok(Self {
            settings,
            health,
            backfill,
            last_text: Detail::default(),
            detail: Detail::default(),
        })
    }

    /// Returns the reason for which the pipeline is now not ready.
    ///
    /// # Errors
    /// Only a person can remove the cause.
    pub(super) fn report(&mut self, failure: OpenError) -> Result<NotReady, OpenSinkError> {
        let (reason, outage) = match failure {
            OpenError::Refused(error) => return Err(OpenSinkError::Refused(error)),
            OpenError::Locked(text) => (NotReady::SinkLocked, text.into()),
            OpenError::Down(outage) => {
                self.health.clear(NotReady::SinkLocked);
                (NotReady::SinkDown, outage)
            }
        };
        let text = outage.detail;
        let problem = outage
            .cause
            .and_then(|cause| SetupProblem::of(&cause, self.settings));
        let is_attended = self.backfill.is_some_and(Backfill::is_attended);
        if is_attended && let Some(SetupProblem { advice }) = problem {
            return Err(OpenSinkError::Refused(
                advice.unwrap_or_else(|| text.to_string()).into(),
            ));
        }
        if text != self.last_text {
            self.detail = log_cause(self.settings, &text, problem.as_ref(), self.backfill);
            self.last_text = text;
        }
        self.health.not_ready_as_warned(reason, self.detail.clone());
        Ok(reason)
    }
}

/// Reports a sink that cannot start, and returns the end of its pipeline.
pub(super) fn report_refusal(health: &Health, error: &OpenSinkError) -> PipelineError {
    let error = chain(error);
    error!(error, "jetsink cannot start");
    health.note_fatal(error);
    PipelineError::Configuration
}

/// Logs a new cause, and returns its text for the status.
fn log_cause(
    settings: &Settings,
    failure: &Detail,
    problem: Option<&SetupProblem>,
    backfill: Option<&Backfill>,
) -> Detail {
    let advice = problem.and_then(|problem| problem.advice.as_deref());
    let explanation = advice.unwrap_or(failure);
    let mut waiting = "jetsink cannot open the sink yet, and pulls nothing until it can";
    if let Some(backfill) = backfill {
        if problem.is_some() {
            waiting = "jetsink cannot open the sink, and waits for a repair";
        }
        backfill.note_closed_sink(Some(explanation));
    }
    let form = settings.location.form();
    let usual_remedy = failure
        .cause()
        .and_then(KnownCause::advice)
        .map(|advice| advice.render(form));
    // A log keeps the whole cause, and one line for each event.
    let (detail, remedy) = if settings.logging.is_for_terminal() {
        (explanation, usual_remedy.as_deref())
    } else {
        (failure.as_str(), advice.or(usual_remedy.as_deref()))
    };
    // The detail is part of the message: in a log field its quotes would be escaped, and SQL in it
    // could not be pasted.
    warn!(remedy, "{waiting}: {detail}");
    failure.reworded(detail.to_owned())
}

/// Tries once to open the sink. There is no timeout, since recovering files can take long. The
/// sinks limit their own requests.
async fn attempt<T>(
    opening: impl Future<Output = Result<T, OpenError>> + Send,
    sink: &SinkTable,
    source: &Arc<SourceNames>,
    health: &Health,
    mut logs_delay: bool,
) -> Result<T, OpenError> {
    let mut opening = Box::pin(opening);
    loop {
        if let Ok(opened) = timeout(SLOW_OPEN_INTERVAL, &mut opening).await {
            return opened;
        }
        if std::mem::take(&mut logs_delay) {
            let destination = sink.facts(&source.stream, &source.consumer).destination;
            warn!(
                "jetsink is still opening the {} sink, to write {destination}",
                sink.name()
            );
        }
        // A restart by a liveness probe would not help.
        health.progress();
    }
}

/// What the sink sees at its destination, without opening it.
pub async fn check_sink(settings: &Settings) -> DestinationCheck {
    let sink = sink_of(settings);
    sink.chosen().check_destination(&source_of(settings)).await
}

/// As [`check_sink`], if the sink can keep the connections of that check.
pub(super) async fn check_before_opening(settings: &Settings) -> Option<Box<CheckedSink>> {
    let sql = settings.sink.abilities().sql?;
    let checked = sql.check_before_opening(&source_of(settings)).await;
    checked.map(Box::new)
}

/// The sink, which knows the connection settings of `[nats]`.
pub fn sink_of(settings: &Settings) -> Box<SinkTable> {
    let mut sink = settings.sink.clone();
    sink.chosen_mut().use_connection(&settings.connection);
    sink
}

fn source_of(settings: &Settings) -> Arc<SourceNames> {
    SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable)
}
