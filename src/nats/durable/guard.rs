//! Guards against settling messages of another durable, or of the same durable after its store was
//! restored.
//!
//! In both cases the server uses sequences again, so a late acknowledgement would settle a new
//! message. So jetsink pulls and settles only on a connection on which it has verified the durable:
//! the durable has the same `created`, and is not behind what it has delivered to this process
//! (`high_water_mark.rs`). A restored store has the same `created`, and a server that was killed
//! can have lost its last writes. If the durable is behind, this binding ends. Messages in memory
//! are still written, but not acknowledged.
//!
//! A short time between the check of the connection and the socket remains;
//! docs/internals/guarantees.md explains it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use jetsink_delivery::SourceError;
use jetsink_jetstream::api::{ConsumerConfig, ConsumerInfo, nanoseconds, version};
use jetsink_message::envelope::{Identity, Incarnation, SourceNames};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::client::connect::Connection;
use crate::durable::absent;
use crate::durable::cumulative::Cumulative;
use crate::durable::high_water_mark::HighWaterMark;
use crate::durable::resends::{RESEND_INTERVAL, ResendBudget};
use crate::durable::settled::RecentSettlements;
use crate::error::ApiError;
use crate::reply::DeliveryFacts;
use crate::streams::stored::StreamReader;

/// Why nothing may be pulled or settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lost {
    /// The durable is gone, or another one has its name.
    Gone,
    /// The durable is behind what it has delivered to this process: its store was restored to an
    /// earlier state.
    RolledBack,
    /// The server did not respond.
    Unknown,
}

impl From<Lost> for SourceError {
    fn from(lost: Lost) -> Self {
        match lost {
            Lost::Gone => Self::Gone {
                detail: "the durable was deleted, or another durable has its name now".into(),
            },
            // It is still the same durable. jetsink checks it with a new client, and the server
            // delivers all unsettled messages again.
            Lost::RolledBack => Self::Disconnected {
                detail: "the durable was restored to an earlier state".into(),
            },
            Lost::Unknown => Self::Again {
                detail: "the durable cannot be verified".into(),
            },
        }
    }
}

/// A new leader can need a moment to learn what was delivered. Only a durable that stays behind was
/// restored to an earlier state.
const VERIFY_ATTEMPTS: u32 = 3;
const VERIFY_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How often a lost connection is checked while a request waits for it, and for how long.
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Older servers store a creation time that is a moment later than the one that they report, and
/// report the stored time after a restart.
const RESTART_SHIFT_NANOS: std::ops::Range<i64> = 1..50_000_000;
const FIRST_WITHOUT_SHIFT: (u32, u32, u32) = (2, 15, 0);

/// Changes of these fields do not matter to a daemon that runs.
const HARMLESS_FIELDS: [&str; 4] = [
    "description",
    "metadata",
    "num_replicas",
    "inactive_threshold",
];

/// A response to CONSUMER.INFO.
#[derive(Clone, Debug)]
pub(crate) struct Polled {
    /// `None` for the response with which the binding began.
    requested_at: Option<Instant>,
    pub(crate) at: Instant,
    pub(crate) info: Arc<ConsumerInfo>,
}

/// Knows whether the durable is still the one that was bound. The source and the acker of one
/// binding share it.
#[derive(Debug)]
pub(crate) struct Guard {
    connection: Connection,
    names: Arc<SourceNames>,
    /// The creation time of the durable in nanoseconds, which identifies it.
    created: i64,
    /// The number of the connection on which `created` was read.
    bound_connects: u64,
    /// How often this process has seen the durable restored to an earlier state.
    rollbacks: u32,
    /// The configuration that was bound.
    config: ConsumerConfig,
    /// The number of the connection on which the durable was verified last; 0 if it must be
    /// verified again. Connections are counted from 1.
    verified_connects: AtomicU64,
    /// The highest sequences that the durable has delivered to this process.
    high_water_mark: parking_lot::Mutex<HighWaterMark>,
    /// What the server said when the durable was verified last.
    verified: parking_lot::Mutex<Arc<ConsumerInfo>>,
    /// The latest response about the durable, whoever asked.
    latest: watch::Sender<Polled>,
    resends: parking_lot::Mutex<ResendBudget>,
    /// Why the binding has ended, once it has.
    ended: OnceLock<Lost>,
    verification_lock: Mutex<()>,
    /// The consumer sequence of the last delivery. It starts again when somebody resets the
    /// durable.
    last_consumer_sequence: AtomicU64,
    /// The stream sequence at which the durable continued after a reset; 0 for no reset, or once
    /// the reset was reported.
    reset_to: AtomicU64,
    /// The recently settled sequences, whose late advisories are ignored.
    pub(crate) settled: RecentSettlements,
    /// The unacknowledged deliveries, for a durable with `ack_policy = "all"`.
    pub(crate) cumulative: Option<Cumulative>,
}

impl Guard {
    /// `connects` is the number of connections before the durable was asked for `info`. `last` is
    /// the guard of the last binding. This binding may settle the deliveries of the last one as
    /// soon as jetsink has verified that the durable is not behind them.
    pub(crate) fn new(
        connection: Connection,
        names: Arc<SourceNames>,
        info: Arc<ConsumerInfo>,
        connects: u64,
        last: Option<&Self>,
    ) -> Self {
        let created = nanoseconds(&info.created);
        let last = last.filter(|last| last.created == created);
        let was_rolled_back = last.is_some_and(|last| last.ended() == Some(Lost::RolledBack));
        let high_water_mark = last
            .filter(|_| !was_rolled_back)
            .map_or_else(HighWaterMark::default, |last| *last.high_water_mark.lock());
        let has_nothing_to_compare = high_water_mark == HighWaterMark::default();
        Self {
            connection,
            names,
            created,
            bound_connects: connects,
            rollbacks: last.map_or(0, |last| {
                last.rollbacks.saturating_add(u32::from(was_rolled_back))
            }),
            cumulative: info
                .config
                .settles_together()
                .then(|| Cumulative::new(&info)),
            config: info.config.clone(),
            verified_connects: AtomicU64::new(if has_nothing_to_compare { connects } else { 0 }),
            high_water_mark: parking_lot::Mutex::new(high_water_mark),
            latest: watch::Sender::new(Polled {
                requested_at: None,
                at: Instant::now(),
                info: Arc::clone(&info),
            }),
            verified: parking_lot::Mutex::new(info),
            resends: parking_lot::Mutex::default(),
            ended: OnceLock::new(),
            verification_lock: Mutex::default(),
            last_consumer_sequence: AtomicU64::new(0),
            reset_to: AtomicU64::new(0),
            settled: RecentSettlements::default(),
        }
    }

    pub(crate) const fn incarnation(&self) -> Incarnation {
        Incarnation::of(self.created, self.rollbacks)
    }

    /// Whether the server's response is about the durable that was bound.
    pub(crate) fn is_same(&self, info: &ConsumerInfo) -> bool {
        let shift = nanoseconds(&info.created).saturating_sub(self.created);
        let may_have_shifted = || {
            let server = version(&self.connection.server_version());
            self.connection.connects() != self.bound_connects
                && server.is_some_and(|server| server < FIRST_WITHOUT_SHIFT)
        };
        shift == 0 || (RESTART_SHIFT_NANOS.contains(&shift) && may_have_shifted())
    }

    /// Fails if the configuration of the durable has changed since the bind in a way that matters.
    /// Then jetsink must check the durable as at its start: another filter could skip messages, and
    /// a difference to the file must be reported.
    pub(crate) fn check_configuration(&self, current: &ConsumerConfig) -> Result<(), SourceError> {
        if self.config == *current {
            return Ok(());
        }
        let fields = |config| match serde_json::to_value(config) {
            Ok(serde_json::Value::Object(fields)) => fields,
            Ok(_) | Err(_) => serde_json::Map::new(),
        };
        let current = fields(current);
        let changed = fields(&self.config)
            .into_iter()
            .filter(|(key, value)| current.get(key) != Some(value));
        let changed: Vec<_> = changed
            .map(|(key, _)| key)
            .filter(|key| !HARMLESS_FIELDS.contains(&key.as_str()))
            .collect();
        if changed.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "somebody changed the configuration of the durable: {}",
            changed.join(", ")
        );
        Err(SourceError::Changed { detail })
    }

    /// Why the binding ended; `None` while it lasts. jetsink settles no delivery of a binding that
    /// has ended.
    pub(crate) fn ended(&self) -> Option<Lost> {
        self.ended.get().copied()
    }

    /// What the server said when the durable was verified last.
    pub(crate) fn verified_info(&self) -> Arc<ConsumerInfo> {
        Arc::clone(&self.verified.lock())
    }

    /// Notes a delivery.
    pub(crate) fn note_delivered(&self, facts: DeliveryFacts) {
        // A durable that is reset counts from 1 again. A change of its leader can repeat any other
        // number.
        let last_consumer_sequence = self
            .last_consumer_sequence
            .swap(facts.consumer_sequence, Ordering::AcqRel);
        if facts.consumer_sequence == 1 && last_consumer_sequence > 1 {
            self.reset_to
                .store(facts.stream_sequence, Ordering::Release);
        }
        self.high_water_mark.lock().note_delivered(facts);
    }

    /// The stream sequence at which the durable continued after a reset since the last call; 0 for
    /// none.
    pub(crate) fn take_reset(&self) -> u64 {
        self.reset_to.swap(0, Ordering::AcqRel)
    }

    /// Notes a message that was read from the stream and will be settled by its sequence.
    pub(crate) fn note_read(&self, message: Identity) {
        self.high_water_mark.lock().note_read(message);
    }

    /// Requires a new verification, also on the same connection.
    pub(crate) fn require_verification(&self) {
        self.verified_connects.store(0, Ordering::Release);
    }

    /// The number of the connection on which the durable was verified last; 0 if it must be
    /// verified again.
    pub(crate) fn verified_connection(&self) -> u64 {
        self.verified_connects.load(Ordering::Acquire)
    }

    /// Whether the durable was verified on the present connection. This only reads atomics.
    pub(crate) fn is_verified(&self) -> bool {
        self.ended().is_none()
            && self.connection.is_connected()
            && self.connection.connects() == self.verified_connection()
    }

    /// Verifies the durable, unless it is verified already.
    pub(crate) async fn verify(&self) -> Result<(), Lost> {
        let _one_at_a_time = self.verification_lock.lock().await;
        if self.is_verified() {
            Ok(())
        } else {
            self.compare_with_server().await.map(drop)
        }
    }

    /// Verifies the durable by a request that is sent after this call. So the response holds for
    /// everything that has arrived by now.
    pub(crate) async fn verify_now(&self) -> Result<Arc<ConsumerInfo>, Lost> {
        let _one_at_a_time = self.verification_lock.lock().await;
        self.compare_with_server().await
    }

    async fn compare_with_server(&self) -> Result<Arc<ConsumerInfo>, Lost> {
        if let Some(ended) = self.ended() {
            return Err(ended);
        }
        // Without a connection a request would only wait in the client's queue.
        let connected = async {
            while !self.connection.is_connected() {
                sleep(RECONNECT_POLL_INTERVAL).await;
            }
        };
        timeout(RECONNECT_TIMEOUT, connected)
            .await
            .map_err(|_| Lost::Unknown)?;
        for attempt in 1..=VERIFY_ATTEMPTS {
            let connects = self.connection.connects();
            // Read before the request: deliveries that arrive during the request are not in the
            // response.
            let high_water_mark = *self.high_water_mark.lock();
            let info = match self.fetch_info().await {
                Ok(info) => Arc::new(info),
                Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound) => {
                    return Err(self.end_binding(Lost::Gone, "it does not exist"));
                }
                Err(error) => {
                    info!(%error, "jetsink cannot check yet whether the durable is still the same; it settles no message until it can");
                    return Err(Lost::Unknown);
                }
            };
            if !self.is_same(&info) {
                return Err(
                    self.end_binding(Lost::Gone, "another durable of the same name was created")
                );
            }
            if high_water_mark.is_reached_by(&info.delivered) {
                let reader = StreamReader::new(&self.connection, &self.names.stream);
                if high_water_mark
                    .was_overwritten(&info.delivered, &reader)
                    .await
                {
                    return Err(self.end_binding(
                        Lost::RolledBack,
                        "the stream now has another message at the sequence of one that was delivered: the stream was restored to an earlier state",
                    ));
                }
                *self.verified.lock() = Arc::clone(&info);
                self.verified_connects.store(connects, Ordering::Release);
                return Ok(info);
            }
            if attempt < VERIFY_ATTEMPTS {
                sleep(VERIFY_RETRY_DELAY).await;
            }
        }
        Err(self.end_binding(
            Lost::RolledBack,
            "its position has moved back: its store was restored to an earlier state",
        ))
    }

    /// Sends CONSUMER.INFO, and resends it while the budget allows (`resends.rs`). Returns the first
    /// response to a request that any task has sent since this call.
    pub(crate) async fn fetch_info(&self) -> Result<ConsumerInfo, ApiError> {
        let called_at = Instant::now();
        let is_fresh = |polled: &Polled| polled.requested_at.is_some_and(|at| at > called_at);
        let mut responses = self.responses();
        let mut requests = FuturesUnordered::new();
        self.resends.lock().note_request(called_at);
        requests.push(Box::pin(self.request_info()));
        loop {
            tokio::select! {
                biased;
                Some(response) = requests.next() => return response,
                Ok(polled) = responses.wait_for(is_fresh) => return Ok((*polled.info).clone()),
                () = sleep(RESEND_INTERVAL) => {}
            }
            if self.resends.lock().try_take(Instant::now()) {
                requests.push(Box::pin(self.request_info()));
            }
        }
    }

    /// Sends CONSUMER.INFO once, and passes a successful response to the other tasks.
    async fn request_info(&self) -> Result<ConsumerInfo, ApiError> {
        let requested_at = Instant::now();
        let request = self
            .connection
            .api
            .consumer(&self.names.stream, &self.names.consumer);
        // `link` measures the round trip, which helps to size the pulls.
        let info = match self.connection.link.measure(request).await {
            Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound)
                if absent::is_stand_in(&self.verified_info()) =>
            {
                absent::stand_in(&self.names.consumer)
            }
            response => response?,
        };
        self.resends.lock().note_response(requested_at.elapsed());
        self.latest.send_replace(Polled {
            requested_at: Some(requested_at),
            at: Instant::now(),
            info: Arc::new(info.clone()),
        });
        Ok(info)
    }

    /// Subscribes to the responses of [`fetch_info`](Self::fetch_info), so that one request serves
    /// all tasks that watch the durable.
    pub(crate) fn responses(&self) -> watch::Receiver<Polled> {
        self.latest.subscribe()
    }

    /// The latest response if it is younger than `max_age`, or else a new one.
    pub(crate) async fn recent(&self, max_age: Duration) -> Result<ConsumerInfo, ApiError> {
        let latest = self.latest.borrow().clone();
        if latest.at.elapsed() < max_age {
            return Ok((*latest.info).clone());
        }
        self.fetch_info().await
    }

    fn end_binding(&self, lost: Lost, detail: &str) -> Lost {
        warn!(
            stream = self.names.stream,
            durable = self.names.consumer,
            detail,
            "the durable is gone, replaced or restored: jetsink does not acknowledge the messages that it has from it"
        );
        *self.ended.get_or_init(|| lost)
    }
}
