//! Reads the advisories of a durable for as long as the daemon runs, and starts again after every error.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::base::backoff::{Backoff, Rng};
use crate::base::error::chain;
use crate::delivery::{Budget, Received, Sink};
use crate::diagnostics::NotReady;
use crate::nats::durable::bind::BoundConsumer;
use crate::nats::error::{ApiError, NatsError};
use crate::nats::isolation::quarantine::Quarantine;
use crate::nats::isolation::source::IsolatingSource;
use crate::nats::pulls::pull::PullSettings;
use crate::nats::settings::AdvisorySettings;
use crate::nats::streams::stored::StreamReader;

/// The most advisories of one pull.
const MESSAGES: usize = 500;
/// How long a pull stays open.
pub(super) const EXPIRES: Duration = Duration::from_secs(5);
/// After this time without an error the delays begin again with the shortest one.
const HEALTHY: Duration = Duration::from_secs(60);
/// The delay between two attempts when the user has no permission to ask for the stream.
const BETWEEN_DENIED: Duration = Duration::from_secs(600);

/// What the reader still knows after a reconnect.
#[derive(Debug, Default)]
pub struct AdvisoryMemory {
    pub(super) quarantine: Arc<Quarantine>,
    /// The `created` of the last advisory stream.
    pub(super) bound_before: Mutex<Option<i64>>,
    /// The last text in the log, so that it is not repeated.
    said: Mutex<String>,
}

/// Reads the advisories of a bound durable.
#[derive(Debug)]
pub struct AdvisoryReader {
    pub(super) bound: BoundConsumer,
    pub(super) settings: AdvisorySettings,
    pub(super) may_create: bool,
    /// The durable is an application's, so its advisories are all that the pipeline has.
    pub(super) watches: bool,
    pub(super) stored: StreamReader,
    pub(super) to_loop: mpsc::Sender<Received>,
    pub(super) sink: Arc<dyn Sink>,
    pub(super) memory: Arc<AdvisoryMemory>,
}

/// Why reading has ended.
enum End {
    NoStream,
    /// The user may not ask which stream captures the advisories.
    MayNotAsk(String),
    Failed(String),
}

impl From<NatsError> for End {
    fn from(error: NatsError) -> Self {
        let remedy = if matches!(error, NatsError::Missing(_)) {
            " (jetsink dlq init -c FILE creates the stream and the durable)"
        } else {
            ""
        };
        Self::Failed(chain(&error) + remedy)
    }
}

impl AdvisoryReader {
    /// A reader for this durable. `to_loop` takes the messages that the server gave up on.
    #[must_use]
    pub fn new(
        bound: &BoundConsumer,
        settings: &AdvisorySettings,
        may_create: bool,
        to_loop: mpsc::Sender<Received>,
        sink: Arc<dyn Sink>,
        memory: Arc<AdvisoryMemory>,
    ) -> Self {
        let stored = StreamReader::new(&bound.connection, &bound.names.stream);
        Self {
            bound: bound.clone(),
            settings: settings.clone(),
            may_create,
            watches: false,
            stored,
            to_loop,
            sink,
            memory,
        }
    }

    pub(crate) const fn for_watcher(mut self, watches: bool) -> Self {
        self.watches = watches;
        self
    }

    /// A watcher is not ready while it has a problem. A pipeline with a sink still stores messages.
    pub(super) fn note_problem(&self, problem: Option<&str>) {
        if self.watches {
            let observer = &self.bound.connection.observer;
            observer.readiness(NotReady::AdvisoriesUnread, problem);
        }
    }

    /// Runs until it is dropped. After an error or a panic it logs the reason and tries again, with growing delays. `every`: how often
    /// it counts messages that a work queue keeps and that will not be delivered again.
    pub async fn run(self, every: Duration) {
        join(self.read(), self.watch_exhausted(every)).await;
    }

    async fn read(&self) {
        let backoff = Backoff::default();
        let mut rng = Rng::random();
        let mut failures = 0u32;
        loop {
            let began = Instant::now();
            let end = match AssertUnwindSafe(Box::pin(self.live())).catch_unwind().await {
                Ok(Err(end)) => end,
                Ok(Ok(detail)) => End::Failed(detail),
                Err(_) => End::Failed("internal error".into()),
            };
            self.count_bound(false);
            self.say(&end);
            failures = if began.elapsed() >= HEALTHY {
                1
            } else {
                failures.saturating_add(1)
            };
            // The server would only deny the same request again.
            let floor = if matches!(end, End::MayNotAsk(_)) {
                BETWEEN_DENIED
            } else {
                Duration::ZERO
            };
            sleep(backoff.delay(failures, &mut rng).max(floor)).await;
        }
    }

    /// Finds the stream, binds its durable, and reads until something fails. Returns what failed.
    async fn live(&self) -> Result<String, End> {
        let stream = match self.find_stream().await {
            Ok(stream) => stream.ok_or(End::NoStream)?,
            Err(NatsError::Api(error @ (ApiError::TimedOut(_) | ApiError::Denied(_)))) => {
                return Err(End::MayNotAsk(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        };
        let advisories = self.bind(stream).await?;
        *self.memory.bound_before.lock() = Some(advisories.stream_created());
        for warning in &advisories.warnings {
            warn!(
                stream = advisories.names.stream,
                "advisory stream: {warning}"
            );
        }
        let budget = Budget {
            messages: MESSAGES,
            bytes: 2 * advisories.connection.largest_message(),
        };
        let pulls = PullSettings {
            messages: budget.messages,
            bytes: budget.bytes,
            bytes_give_way: false,
            expires: EXPIRES,
            crash_limit: u64::MAX,
        };
        let (_nothing, given_up) = mpsc::channel(1);
        let source = IsolatingSource::open(&advisories, pulls, given_up).await?;
        info!(
            stream = advisories.names.stream,
            durable = advisories.names.consumer,
            "jetsink reads the advisories about messages that exceed max_deliver"
        );
        self.memory.said.lock().clear();
        self.count_bound(true);
        self.note_problem(None);
        // Only before the first pull is the durable still where the last run left it.
        self.report_backlog(&advisories).await;
        tokio::select! {
            failure = self.read_all(&advisories, source, budget) => Ok(failure),
            never = self.watch_backlog(&advisories) => match never {},
        }
    }

    fn count_bound(&self, is_bound: bool) {
        let observer = &self.bound.connection.observer;
        observer.count(&|metrics| metrics.advisory_stream_bound.set(i64::from(is_bound)));
    }

    /// Logs the reason, unless it is the same as last time.
    fn say(&self, end: &End) {
        let limit = self.bound.info.config.max_deliver;
        let text = match end {
            End::NoStream if limit > 0 => format!(
                "the durable has max_deliver = {limit}, and no stream captures its advisories: a message that exceeds max_deliver \
                 gets no dead letter. Create the stream with jetsink dlq init -c FILE"
            ),
            End::NoStream => "no stream captures the advisories of the durable: a message that somebody else terminates gets no dead \
                              letter (jetsink dlq init -c FILE creates the stream)"
                .to_owned(),
            End::MayNotAsk(detail) => format!(
                "jetsink cannot find out which stream captures the advisories of the durable: {detail}. Set \
                 dead_letter.advisory_stream"
            ),
            End::Failed(detail) => format!(
                "advisories cannot be read now, so messages that exceed max_deliver wait for their dead letters: {detail}"
            ),
        };
        self.note_problem(Some(&text));
        let is_new = std::mem::replace(&mut *self.memory.said.lock(), text.clone()) != text;
        match end {
            _ if !is_new => debug!("{text}"),
            End::NoStream | End::MayNotAsk(_) if limit <= 0 => info!("{text}"),
            End::NoStream | End::MayNotAsk(_) | End::Failed(_) => warn!("{text}"),
        }
    }
}
