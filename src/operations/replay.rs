//! Opens a pipeline's sink for a *replay*, in which a command writes messages directly instead of a
//! durable delivering them. A redrive replays dead letters, a repair replays missing messages, and
//! a restore replays an archive.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::SystemClock;
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_delivery::{BoxFuture, Gate, OlderStream, Order, Sink, StreamAge, StreamEnd};
use jetsink_diagnostics::{NotReady, ROWS_SET_BACK};
use jetsink_message::envelope::SourceNames;
use jetsink_nats::Connection;
use jetsink_pipeline::{OpenSinkError, open_sink};
use jetsink_runner::{DeliverySettings, FailurePolicy, Ports, Replay};
use jetsink_sinks_contract::{LateMessageRisk, OpenError};
use jetsink_telemetry::{Health, Metrics};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long a redrive or a restore retries a sink that is down, or that a daemon has locked.
const REDRIVE_OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The file sink reads all its indexes when it opens for a repair.
const REPAIR_OPEN_TIMEOUT: Duration = Duration::from_secs(300);
/// The least time that the sink gets to close. `delivery.shutdown_timeout` can allow more.
const MIN_CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// What the sink is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplayPurpose {
    /// The sink opens as it does for a daemon. A failure does not always end the replay.
    Redrive,
    /// The sink also writes messages that its index lists as stored. The first failure ends the
    /// replay.
    Repair,
    /// The sink opens as it does for a daemon, and the first failure ends the replay. If the
    /// archived stream no longer exists, the field has the creation time that the sink should
    /// assume for it.
    Restore(Option<StreamAge>),
}

/// Why no replay can begin.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A daemon writes to the destination.
    #[error("{0}")]
    Locked(String),
    /// The destination is down.
    #[error("{0}")]
    Unavailable(String),
    /// Only a person can remove the cause.
    #[error("{0}")]
    Refused(String),
}

impl ReplayError {
    fn refused(error: &dyn Error) -> Self {
        Self::Refused(chain(error))
    }
}

/// The sink did not finish its work when it was closed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CloseError(String);

/// An open sink, and the replay that writes into it. Call [`close`](Self::close) at the end.
pub(crate) struct OpenReplay {
    pub(crate) replay: Replay,
    sink: Arc<dyn Sink>,
    close_timeout: Duration,
}

impl OpenReplay {
    pub(crate) fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    /// Opens the sink of `settings`, and tells it about the stream as a daemon would. `gate` has
    /// the checks and the transform that each message must pass.
    pub(crate) async fn open(
        connection: &Connection,
        settings: &Settings,
        gate: Arc<impl Gate + 'static>,
        purpose: ReplayPurpose,
    ) -> Result<Self, ReplayError> {
        settings
            .require_sink("a write through the pipeline")
            .map_err(|error| ReplayError::refused(&error))?;
        // The parts of the runner count what they do, although an operation serves no metrics.
        let metrics = Metrics::new().map_err(|error| ReplayError::refused(&error))?;
        let sink = match purpose {
            ReplayPurpose::Redrive | ReplayPurpose::Restore(_) => open_as_daemon(settings).await?,
            ReplayPurpose::Repair => open_for_repair(settings).await?,
        };
        let consumer = &settings.consumer;
        if let ReplayPurpose::Restore(Some(age)) = purpose {
            let end = Arc::new(UnknownEnd);
            sink.memory()
                .note_stream(age.created.0, Some(OlderStream { age, end }), None)
                .await;
        } else {
            connection
                .read_and_describe_stream(&*sink, &consumer.stream, &consumer.durable)
                .await;
        }
        let ports = Ports {
            gate,
            sink: Arc::clone(&sink),
            clock: Arc::new(SystemClock),
            spans: None,
        };
        let (delivery, policy) = replay_rules(settings, purpose);
        Ok(Self {
            replay: Replay::new(ports, &delivery, policy, &Arc::new(metrics)),
            sink,
            close_timeout: MIN_CLOSE_TIMEOUT.max(delivery.shutdown_timeout),
        })
    }

    /// Closes the sink. A lock on the destination is released when this value is dropped.
    pub(crate) async fn close(&self) -> Result<(), CloseError> {
        let closed = self.sink.close(self.close_timeout).await;
        closed.map_err(|fault| CloseError(fault.detail().to_owned()))
    }
}

/// Returns the warning for a `command`, such as "a repair", whose late messages can undo newer ones.
pub fn order_warning(settings: &Settings, command: &str) -> Option<String> {
    let risk = settings.sink.table_outline()?.late_message_risk()?;
    Some(describe_late_messages(risk, command))
}

/// As [`order_warning`], for a risk that a durable has recorded.
pub(crate) fn describe_late_messages(risk: LateMessageRisk, command: &str) -> String {
    match risk {
        LateMessageRisk::SetsRowsBack => format!("{command} {ROWS_SET_BACK}"),
        LateMessageRisk::BeyondMergeKey => format!(
            "merge_key guards only the values that jetsink has written with that setting, so {command} can \
             overwrite earlier values and your application's own writes, and can insert a deleted row again. It also \
             takes keys for different that differ only in case, accents or trailing spaces, even if the table's collation does not"
        ),
    }
}

/// Returns the pipeline's settings as far as a replay can follow them, and its failure policy.
fn replay_rules(settings: &Settings, purpose: ReplayPurpose) -> (DeliverySettings, FailurePolicy) {
    let mut delivery = settings.delivery.clone();
    if settings.sink_facts().delivery.has_request_per_message {
        delivery.batch_size = match purpose {
            // No request may pass a failed request, or the continued restore would repeat it.
            ReplayPurpose::Restore(_) => 1,
            // The destination sees no batches, so a small one would only lower the concurrency.
            ReplayPurpose::Redrive | ReplayPurpose::Repair => usize::MAX,
        };
    }
    // Concurrent requests could reorder two messages for the same URL. Only a redrive keeps such
    // messages in separate batches, so only a redrive may write in any order.
    let (order, policy) = match purpose {
        ReplayPurpose::Redrive if delivery.allows_concurrent_requests() => {
            (Order::Any, FailurePolicy::PassRecords)
        }
        ReplayPurpose::Redrive => (Order::Stream, FailurePolicy::PassDestinations),
        ReplayPurpose::Repair | ReplayPurpose::Restore(_) => (Order::Stream, FailurePolicy::End),
    };
    (DeliverySettings { order, ..delivery }, policy)
}

/// Stands in for a stream that no longer exists. It reports the highest possible last sequence, so
/// that the sink takes no row to be beyond the stream's end.
struct UnknownEnd;

impl StreamEnd for UnknownEnd {
    fn last_sequence(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(std::future::ready(Some(u64::MAX)))
    }
}

/// Opens the sink with the daemon's retries, but starts no attempt after [`REDRIVE_OPEN_TIMEOUT`].
async fn open_as_daemon(settings: &Settings) -> Result<Arc<dyn Sink>, ReplayError> {
    let health = Health::new();
    let stop = CancellationToken::new();
    let mut opening = std::pin::pin!(open_sink(settings, &health, &stop, None, None));
    // The attempt that is under way may finish: a sink can need long to read its indexes.
    let opened = match timeout(REDRIVE_OPEN_TIMEOUT, &mut opening).await {
        Ok(opened) => opened,
        Err(_elapsed) => {
            stop.cancel();
            opening.await
        }
    };
    match opened {
        Ok((sink, _check)) => Ok(sink),
        Err(OpenSinkError::Refused(error)) => Err(ReplayError::refused(&*error)),
        Err(OpenSinkError::Stopped) => Err(last_failure(&health)),
    }
}

/// Builds the error from the failures that the attempts to open the sink have recorded in `health`.
fn last_failure(health: &Health) -> ReplayError {
    let mut reasons = health.reasons();
    reasons.retain(|(_, detail)| !detail.is_empty());
    let causes: Vec<_> = reasons
        .iter()
        .map(|(reason, detail)| format!("{}: {detail}", reason.as_str()))
        .collect();
    let is_locked = reasons
        .iter()
        .any(|(reason, _)| *reason == NotReady::SinkLocked);
    if is_locked {
        ReplayError::Locked(causes.join("; "))
    } else {
        ReplayError::Unavailable(causes.join("; "))
    }
}

async fn open_for_repair(settings: &Settings) -> Result<Arc<dyn Sink>, ReplayError> {
    let source = SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable);
    let sink = settings.sink.chosen();
    let audit = sink.abilities().audit;
    let opening = audit.and_then(|audit| audit.open_for_repair(&source));
    let opening = opening.unwrap_or_else(|| sink.open(&source));
    match timeout(REPAIR_OPEN_TIMEOUT, opening).await {
        Ok(Ok(sink)) => Ok(sink),
        Ok(Err(OpenError::Locked(cause))) => Err(ReplayError::Locked(cause)),
        Ok(Err(OpenError::Down(outage))) => {
            Err(ReplayError::Unavailable(outage.detail.to_string()))
        }
        Ok(Err(OpenError::Refused(error))) => Err(ReplayError::refused(&*error)),
        Err(_elapsed) => Err(ReplayError::Unavailable(format!(
            "the sink did not open within {REPAIR_OPEN_TIMEOUT:?}"
        ))),
    }
}
