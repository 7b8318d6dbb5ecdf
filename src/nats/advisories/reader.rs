//! Reads the advisories of a durable for as long as the daemon runs, and starts again after every
//! error.
//!
//! An advisory names a message that the server will not deliver again. A separate stream captures
//! the advisories. The reader pulls from a durable on that stream, and passes each named message to
//! the runner for dead-lettering.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use jetsink_base::activity::QuietSleep;
use jetsink_base::backoff::{Backoff, Rng};
use jetsink_base::error::chain;
use jetsink_delivery::{Budget, Received, Sink};
use jetsink_diagnostics::NotReady;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::durable::bind::BoundConsumer;
use crate::error::{ApiError, NatsError};
use crate::isolation::quarantine::Quarantine;
use crate::isolation::source::IsolatingSource;
use crate::pulls::pull::PullSettings;
use crate::settings::AdvisorySettings;
use crate::streams::stored::StreamReader;

/// The maximum number of advisories of one pull.
const PULL_MESSAGES: usize = 500;
/// How long a pull stays open.
pub(super) const PULL_LIFETIME: Duration = Duration::from_secs(5);
const QUIET_PULL_LIFETIME: Duration = Duration::from_secs(45);
/// After this time without an error the delays begin again with the shortest one.
const BACKOFF_RESET_INTERVAL: Duration = Duration::from_secs(60);
/// The delay between two attempts when the user has no permission to ask for the stream.
const DENIED_RETRY_DELAY: Duration = Duration::from_secs(600);

/// What the reader still knows after a reconnect.
#[derive(Debug, Default)]
pub struct AdvisoryMemory {
    /// The known malformed messages of the advisory stream.
    pub(super) quarantine: Arc<Quarantine>,
    /// The creation time of the advisory stream that was bound last, in nanoseconds.
    pub(super) bound_before: Mutex<Option<i64>>,
    /// The last text in the log, so that it is not repeated.
    last_logged: Mutex<String>,
}

/// Reads the advisories of a bound durable.
#[derive(Debug)]
pub struct AdvisoryReader {
    /// The durable that the advisories are about.
    pub(super) bound: BoundConsumer,
    pub(super) settings: AdvisorySettings,
    /// Whether the reader may create the durable on the advisory stream.
    pub(super) may_create: bool,
    /// Whether the pipeline is a watcher: the durable belongs to an application, so advisories are
    /// the only input.
    pub(super) watches: bool,
    /// Reads the messages that the advisories name.
    pub(super) stream_reader: StreamReader,
    pub(super) to_runner: mpsc::Sender<Received>,
    /// The sink, which can tell whether it has a message that is gone from the stream.
    pub(super) sink: Arc<dyn Sink>,
    pub(super) state: Arc<AdvisoryMemory>,
}

/// Why reading has ended.
enum ReadFailure {
    NoStream,
    /// The user may not ask which stream captures the advisories.
    LookupDenied(String),
    /// The server is slow, or a leaf node has dropped the lookup without reporting a denial.
    LookupTimedOut(String),
    Failed(String),
}

impl From<NatsError> for ReadFailure {
    fn from(error: NatsError) -> Self {
        let remedy = if matches!(error, NatsError::Missing(_)) {
            " (--dlq-init or jetsink dlq init -c FILE creates the stream and the durable)"
        } else {
            ""
        };
        Self::Failed(chain(&error) + remedy)
    }
}

impl AdvisoryReader {
    /// A reader for this durable. `to_runner` takes the messages that the server gave up on.
    #[must_use]
    pub fn new(
        bound: &BoundConsumer,
        settings: &AdvisorySettings,
        may_create: bool,
        to_runner: mpsc::Sender<Received>,
        sink: Arc<dyn Sink>,
        state: Arc<AdvisoryMemory>,
    ) -> Self {
        let stream_reader = StreamReader::new(&bound.connection, &bound.names.stream);
        Self {
            bound: bound.clone(),
            settings: settings.clone(),
            may_create,
            watches: false,
            stream_reader,
            to_runner,
            sink,
            state,
        }
    }

    pub const fn for_watcher(mut self, watches: bool) -> Self {
        self.watches = watches;
        self
    }

    /// A watcher is not ready while it has a problem. A pipeline with a sink still stores messages.
    pub(super) fn note_problem(&self, problem: Option<&str>) {
        if self.watches {
            let observer = &self.bound.connection.observer;
            observer.readiness(NotReady::AdvisoriesUnread, problem.map(Into::into));
        }
    }

    /// Runs until it is dropped. After an error or a panic it logs the reason and tries again, with
    /// growing delays. `interval`: how often it counts messages that a work queue keeps and that
    /// will not be delivered again.
    pub async fn run(self, interval: Duration) {
        join(self.read_with_retries(), self.watch_exhausted(interval)).await;
    }

    async fn read_with_retries(&self) {
        let backoff = Backoff::default();
        let mut rng = Rng::random();
        let mut failures = 0u32;
        loop {
            let began = Instant::now();
            let failure = match AssertUnwindSafe(Box::pin(self.read_until_failure()))
                .catch_unwind()
                .await
            {
                Ok(Err(failure)) => failure,
                Ok(Ok(detail)) => ReadFailure::Failed(detail),
                Err(_) => ReadFailure::Failed("internal error".into()),
            };
            self.set_bound_metric(false);
            self.report_failure(&failure);
            let activity = &self.bound.connection.activity;
            if matches!(failure, ReadFailure::Failed(_)) {
                activity.wake();
            }
            failures = if began.elapsed() >= BACKOFF_RESET_INTERVAL {
                1
            } else {
                failures.saturating_add(1)
            };
            // The server would only deny the same request again.
            let min_delay = if matches!(failure, ReadFailure::LookupDenied(_)) {
                DENIED_RETRY_DELAY
            } else {
                Duration::ZERO
            };
            let delay = backoff.delay(failures, &mut rng).max(min_delay);
            activity.sleep(delay, QuietSleep::PollInterval).await;
        }
    }

    /// Finds the stream, binds its durable, and reads until something fails. Returns what failed.
    async fn read_until_failure(&self) -> Result<String, ReadFailure> {
        let stream = match self.find_stream().await {
            Ok(stream) => stream.ok_or(ReadFailure::NoStream)?,
            Err(NatsError::Api(error @ ApiError::TimedOut(_))) => {
                return Err(ReadFailure::LookupTimedOut(error.to_string()));
            }
            Err(NatsError::Api(error @ ApiError::Denied(_))) => {
                return Err(ReadFailure::LookupDenied(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        };
        let advisories = self.bind(stream).await?;
        Box::pin(self.read_bound(&advisories)).await
    }

    async fn read_bound(&self, advisories: &BoundConsumer) -> Result<String, ReadFailure> {
        *self.state.bound_before.lock() = Some(advisories.stream_created());
        for warning in &advisories.warnings {
            warn!(
                stream = advisories.names.stream,
                "advisory stream: {warning}"
            );
        }
        let budget = Budget {
            messages: PULL_MESSAGES,
            bytes: 2 * advisories.connection.largest_message(),
        };
        let pulls = PullSettings {
            messages: budget.messages,
            bytes: budget.bytes,
            bytes_give_way: false,
            expires: PULL_LIFETIME,
            crash_limit: u64::MAX,
        };
        let (_unused_sender, given_up) = mpsc::channel(1);
        // This source survives malformed messages, whose delivery ends the connection.
        let mut source = IsolatingSource::open(advisories, pulls, given_up).await?;
        source.lengthen_quiet_pulls(QUIET_PULL_LIFETIME);
        info!(
            stream = advisories.names.stream,
            durable = advisories.names.consumer,
            "jetsink reads the advisories about messages that exceed max_deliver"
        );
        self.state.last_logged.lock().clear();
        self.set_bound_metric(true);
        self.note_problem(None);
        // Only before the first pull is the durable still where the last run left it.
        self.report_backlog(advisories).await;
        tokio::select! {
            failure = self.read_all(advisories, source, budget) => Ok(failure),
            never = self.watch_backlog(advisories) => match never {},
        }
    }

    fn set_bound_metric(&self, is_bound: bool) {
        let observer = &self.bound.connection.observer;
        observer.count(&|metrics| metrics.advisory_stream_bound.set(i64::from(is_bound)));
    }

    /// Logs the reason, unless it is the same as last time.
    fn report_failure(&self, failure: &ReadFailure) {
        let max_deliver = self.bound.info.config.max_deliver;
        let text = match failure {
            ReadFailure::NoStream if max_deliver > 0 => format!(
                "the durable has max_deliver = {max_deliver}, and no stream captures its advisories: a message that exceeds max_deliver \
                 gets no dead letter. Create the stream with --dlq-init or jetsink dlq init -c FILE"
            ),
            ReadFailure::NoStream => "no stream captures the advisories of the durable: a message that somebody else terminates gets no dead \
                              letter (jetsink dlq init -c FILE creates the stream)"
                .to_owned(),
            ReadFailure::LookupDenied(detail) | ReadFailure::LookupTimedOut(detail) => format!(
                "jetsink cannot find out which stream captures the advisories of the durable: {detail}. Set \
                 dead_letter.advisory_stream"
            ),
            ReadFailure::Failed(detail) => format!(
                "advisories cannot be read now, so messages that exceed max_deliver wait for their dead letters: {detail}"
            ),
        };
        self.note_problem(Some(&text));
        let is_new = std::mem::replace(&mut *self.state.last_logged.lock(), text.clone()) != text;
        match failure {
            _ if !is_new => debug!("{text}"),
            ReadFailure::NoStream
            | ReadFailure::LookupDenied(_)
            | ReadFailure::LookupTimedOut(_)
                if max_deliver <= 0 =>
            {
                info!("{text}")
            }
            ReadFailure::NoStream
            | ReadFailure::LookupDenied(_)
            | ReadFailure::LookupTimedOut(_)
            | ReadFailure::Failed(_) => {
                warn!("{text}")
            }
        }
    }
}
