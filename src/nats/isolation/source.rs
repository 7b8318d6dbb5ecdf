//! Wraps the pulls so that the pipeline survives malformed messages, whose headers or subject make
//! the NATS client drop its connection.
//!
//! If the connection is lost while messages are unsettled, no pull goes out until jetsink has read
//! those messages from the stream. A malformed message goes to the runner as a delivery that can
//! only be dead-lettered. Pulls wait a moment for its settlement: otherwise the server could
//! deliver it again, and end the connection again. The binding's `Quarantine` keeps the findings
//! across connections.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use jetsink_base::activity::QuietSleep;
use jetsink_delivery::{BoxFuture, Budget, Received, Source, SourceError};
use jetsink_diagnostics::NotReady;
use jetsink_disposition::{Death, LeftBehind};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::quarantine::{Quarantine, Verdict};
use super::search::{Malformed, Search};
use crate::client::alarm::Alarm;
use crate::durable::bind::BoundConsumer;
use crate::error::{ApiError, NatsError};
use crate::pulls::pull::{PullSettings, PullSource};
use crate::reply::{self, IN_PROGRESS};

/// How long pulls wait for the settlement of a malformed message. It takes longer only when the
/// dead-letter stream does not confirm; then in-progress keeps the server from delivering the
/// message again.
const SETTLEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two checks, while a settlement is awaited or connections are lost one after
/// another.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time between two checks otherwise.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Where reading is denied, jetsink pulls one message at a time for this long.
const DENIED_SINGLE_PULL_DURATION: Duration = Duration::from_secs(60);
/// When no response came, jetsink pulls one message at a time for this long. A server recovers
/// sooner than somebody grants a permission.
const UNRESPONSIVE_SINGLE_PULL_DURATION: Duration = Duration::from_secs(5);
/// The maximum number of malformed messages that one pull fetches.
const MAX_MALFORMED_PER_PULL: usize = 256;

/// The deliveries of one bound durable. Malformed messages arrive as deliveries that can only be
/// dead-lettered.
pub struct IsolatingSource {
    source: PullSource,
    bound: BoundConsumer,
    /// The delivery count at which a message is dead-lettered without a write.
    crash_limit: u64,
    /// The number of the last connection that was examined.
    connects: u64,
    /// The id of that connection's server.
    server: String,
    /// The deliveries that were unsettled when the connection was lost, until the runner takes
    /// them.
    left_behind: Option<LeftBehind>,
    /// The search for malformed messages. A dropped pull does not stop it.
    search: Option<BoxStream<'static, Result<Malformed, ApiError>>>,
    /// The message that ended the connection, if the durable's sequences identify it.
    culprit: Option<u64>,
    /// The number of messages that this search has found.
    found: usize,
    /// Counts the malformed messages that come next. After a lost connection jetsink pulls one
    /// message at a time, and each malformed one would end another connection. So jetsink pulls
    /// exactly as many as are malformed in a row. The client then dies once, the server has
    /// delivered them all, and the search finds them. A dropped pull does not stop the count.
    counting: Option<BoxFuture<'static, usize>>,
    /// The number of malformed messages that come next in a row. It is valid until the next pull.
    malformed_ahead: usize,
    /// Pulls wait until then for the settlement of malformed messages.
    paused_until: Instant,
    /// The next in-progress for messages that are held back.
    next_in_progress: Instant,
    /// Reports the pipeline as not ready because of malformed messages.
    alarm: Alarm,
}

impl IsolatingSource {
    /// Subscribes to an inbox of its own. `given_up` brings messages that the server gave up on.
    ///
    /// # Errors
    /// The client is dead.
    pub async fn open(
        bound: &BoundConsumer,
        settings: PullSettings,
        given_up: mpsc::Receiver<Received>,
    ) -> Result<Self, NatsError> {
        let source = PullSource::open(bound, settings, given_up).await?;
        let now = Instant::now();
        let mut alarm = Alarm::new(&bound.connection, NotReady::UndeliverableMessage);
        // The source of the last client can have raised the alarm. This source keeps the alarm or
        // ends it.
        alarm.is_raised = true;
        let mut source = Self {
            connects: source.connects(),
            source,
            crash_limit: settings.crash_limit,
            server: bound.connection.server().0,
            left_behind: None,
            search: None,
            culprit: None,
            found: 0,
            counting: None,
            malformed_ahead: 0,
            paused_until: now,
            next_in_progress: now,
            alarm,
            bound: bound.clone(),
        };
        let client_died = bound.quarantine.bind(bound.incarnation());
        source.start_search_if_needed(false, client_died);
        Ok(source)
    }

    /// Drops the search among the messages that an earlier process has left unsettled. If one of
    /// them is malformed, it ends a connection, and jetsink searches then.
    pub fn skip_first_search(&mut self) {
        self.search = None;
        self.end_alarm();
    }

    /// Lets the pulls stay open for this long while the pipeline is quiet.
    pub(crate) fn lengthen_quiet_pulls(&mut self, expires: Duration) {
        self.source.lengthen_quiet_pulls(expires);
    }

    fn quarantine(&self) -> &Quarantine {
        &self.bound.quarantine
    }

    async fn pull_some(&mut self, budget: Budget) -> Result<Vec<Received>, SourceError> {
        loop {
            if budget.messages > 0
                && let Some(found) = self.next_malformed().await
            {
                return Ok(vec![found]);
            }
            self.extend_held().await;
            self.count_malformed_ahead(budget).await;
            let polls_fast =
                self.waits_for_settlement() || self.quarantine().has_found_recently(Instant::now());
            let interval = if polls_fast {
                FAST_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            };
            let allowed = self.allowed_budget(budget);
            let pulled = tokio::select! {
                biased;
                pulled = self.source.pull(allowed) => pulled,
                () = self.bound.connection.activity.sleep(interval, QuietSleep::UntilWoken) => continue,
            };
            self.malformed_ahead = 0;
            // This comes before the runner sees an error, since the runner then asks what was left
            // behind.
            self.examine_connection();
            if let Ok(received) = &pulled {
                self.quarantine().note_received(received);
            }
            return pulled;
        }
    }

    /// What may be pulled now.
    fn allowed_budget(&self, budget: Budget) -> Budget {
        if self.search.is_some() || self.waits_for_settlement() {
            return Budget::default();
        }
        if self.quarantine().pulls_singly(Instant::now()) {
            // One at a time: then the numbers tell which message ended the connection.
            if self.source.open_pulls() == 0 && budget.messages > 0 {
                self.quarantine().note_single_pull();
            }
            return Budget {
                messages: budget.messages.min(1),
                ..budget
            };
        }
        // The client dies before any of these malformed messages arrives, so they need no room in
        // the budget.
        let messages = if self.malformed_ahead > 1 && budget.messages > 0 {
            self.malformed_ahead
        } else {
            budget.messages
        };
        Budget { messages, ..budget }
    }

    /// Finds out whether malformed messages come next, where some were just found.
    async fn count_malformed_ahead(&mut self, budget: Budget) {
        let may_pull =
            budget.messages > 0 && self.source.open_pulls() == 0 && !self.source.is_standing_by();
        if may_pull
            && self.search.is_none()
            && !self.waits_for_settlement()
            && let Some(counting) = &mut self.counting
        {
            // While dead letters are not confirmed, no more malformed messages are fetched than
            // necessary.
            self.malformed_ahead = if self.bound.quarantine.is_waiting() {
                0
            } else {
                counting.as_mut().await
            };
            self.counting = None;
        }
    }

    /// Notices when the source works on a new connection.
    fn examine_connection(&mut self) {
        let connects = self.source.connects();
        if std::mem::replace(&mut self.connects, connects) == connects {
            return;
        }
        let (server, is_clustered) = self.bound.connection.server();
        // Another server id means another server process, so the old process has ended.
        let is_new_server = std::mem::replace(&mut self.server, server) != self.server;
        let congested = self.source.take_congestion();
        if let Some(bytes_per_second) = congested {
            warn!(
                bytes_per_second,
                "the link was too slow for the open pulls, so the server has probably closed the connection as a slow consumer \
                 (its log says \"Slow Consumer Detected\"). jetsink continues with smaller pulls; if this repeats, raise \
                 write_deadline of the server"
            );
        }
        self.start_search_if_needed(
            congested.is_some() || (is_new_server && !is_clustered),
            true,
        );
    }

    /// Decides whether a malformed message may have ended the last connection.
    fn start_search_if_needed(&mut self, has_other_cause: bool, client_died: bool) {
        self.counting = None;
        let durable = self.bound.guard.verified_info();
        let (floor, delivered) = (durable.ack_floor.stream_seq, durable.delivered.stream_seq);
        let verdict = self
            .quarantine()
            .assess_reconnect(&durable, has_other_cause);
        let connection = &self.bound.connection;
        let is_lost = self.quarantine().note_connection(connection.identity()) && client_died;
        if verdict != Verdict::Unsuspicious && is_lost {
            let observer = &connection.observer;
            observer.count(&|metrics| metrics.client_deaths.increment());
        }
        if verdict != Verdict::Unsuspicious && client_died {
            self.left_behind = Some(LeftBehind {
                delivered,
                death: Death::OfClient {
                    deliveries: self.quarantine().max_deliveries(),
                },
                longest_ack_wait: Duration::from_nanos(self.bound.info.config.longest_wait()),
            });
        }
        match verdict {
            Verdict::Unsuspicious => self.end_alarm(),
            Verdict::Wait => {}
            Verdict::Search { culprit } => {
                if is_lost {
                    warn!(
                        ack_floor = floor,
                        delivered,
                        ack_pending = durable.num_ack_pending,
                        "the connection was lost while messages were unsettled: jetsink reads these messages from the stream, since a \
                         malformed one may have ended the connection"
                    );
                }
                self.search = Some(Search::new(&self.bound).unsettled(floor, delivered));
                (self.culprit, self.found) = (culprit, 0);
            }
        }
    }

    /// Goes on with a search, if there is one, and returns the next malformed message.
    async fn next_malformed(&mut self) -> Option<Received> {
        let next = self.search.as_mut()?.next().await;
        match next {
            Some(Ok(malformed)) => return Some(self.reject(malformed)),
            Some(Err(error)) if self.found == 0 => self.handle_unreadable_stream(&error),
            Some(Err(error)) => {
                warn!(%error, "jetsink could not read all unsettled messages, so a malformed one can still be among them")
            }
            None => {
                let found = self.found;
                info!(
                    found,
                    "jetsink has searched the unsettled messages for malformed ones, which end the connection; `found` is their number"
                );
                if found == 0 {
                    self.quarantine().found_nothing();
                }
                self.end_alarm();
            }
        }
        self.search = None;
        None
    }

    /// Records a malformed message, and turns it into a delivery that can only be dead-lettered.
    fn reject(&mut self, (message, rejection): Malformed) -> Received {
        error!(
            stream_sequence = message.sequence,
            cause = rejection.detail,
            "this message is malformed and ends the connection: it is dead-lettered as raw bytes"
        );
        let now = Instant::now();
        self.quarantine().note_found(message.sequence, now);
        self.found += 1;
        self.bound.connection.reset_reconnect_delay();
        self.counting = Some(Box::pin(
            Search::new(&self.bound).count_next(MAX_MALFORMED_PER_PULL, self.crash_limit),
        ));
        self.paused_until = now + SETTLEMENT_TIMEOUT;
        self.bound
            .connection
            .observer
            .count(&|metrics| metrics.undeliverable_found.increment());
        self.alarm
            .raise("malformed messages arrive: each ends the connection, and is dead-lettered");
        let reply = reply::rebuilt(&self.bound.names, message.sequence, 1);
        let mut envelope = message.into_envelope(&self.bound.names, 1);
        envelope.subject = self.bound.as_published(envelope.subject);
        let received = Received::doomed(envelope, reply, self.bound.incarnation(), rejection);
        self.bound.guard.note_read(received.identity());
        received
    }

    /// The stream could not be read. If it is known which message ended the connection, it is held
    /// back: in-progress keeps the server from delivering it again.
    fn handle_unreadable_stream(&mut self, error: &ApiError) {
        // Without a connection the error means nothing. jetsink examines the next connection
        // anyway.
        if !self.bound.connection.is_connected() {
            return;
        }
        let is_denied = matches!(error, ApiError::Denied(_) | ApiError::LeafLink(_));
        self.bound.connection.reset_reconnect_delay();
        self.quarantine().pull_singly_until(
            Instant::now()
                + if is_denied {
                    DENIED_SINGLE_PULL_DURATION
                } else {
                    UNRESPONSIVE_SINGLE_PULL_DURATION
                },
        );
        let subject = Search::new(&self.bound).subject();
        match self
            .culprit
            .take()
            .filter(|sequence| self.quarantine().hold(*sequence))
        {
            Some(stream_sequence) => error!(
                stream_sequence,
                %error,
                "this message ends the connection, and jetsink cannot read it from the stream. It stays there, and the server does not \
                 deliver it while jetsink runs. Let jetsink's user publish to {subject} (this request reads the message) and restart \
                 jetsink, or delete the message"
            ),
            None if is_denied => error!(
                %error,
                "a malformed message seems to end the connection. jetsink has no permission to read the stream and find it, so it pulls \
                 one message at a time. Let jetsink's user publish to {subject}: then jetsink dead-letters the message"
            ),
            // Usually a cluster that changes its leaders.
            None => warn!(
                %error,
                "the connection was lost, perhaps because of a malformed message. jetsink cannot read the stream now to find it, so it pulls \
                 one message at a time for some seconds"
            ),
        }
        let held = self.quarantine().held();
        self.bound
            .connection
            .observer
            .count(&|metrics| metrics.undeliverable_held.set(held.len()));
        match held.first() {
            Some(first) => self.alarm.raise(&format!(
                "messages that end the connection are held back and cannot be dead-lettered without the permission to publish to \
                 {subject}: {} of them, the first is {first}",
                held.len()
            )),
            None if is_denied => self.alarm.raise(&format!(
                "the connection was lost, perhaps because of a malformed message, and {subject} gets no response"
            )),
            // Nothing indicates a malformed message, and readiness reports an unresponsive server
            // separately.
            None => {}
        }
        self.next_in_progress = Instant::now();
    }

    /// Sends in-progress for the messages that are held back. Ends the alarm when there is no
    /// reason for it any more.
    async fn extend_held(&mut self) {
        let now = Instant::now();
        if self.search.is_some() || now < self.next_in_progress {
            return;
        }
        self.next_in_progress = now
            + (Duration::from_nanos(self.bound.info.config.shortest_wait()) / 3).min(POLL_INTERVAL);
        let held = self.quarantine().held();
        for sequence in held {
            let reply = reply::rebuilt(&self.bound.names, sequence, 1);
            // If this is lost, the server delivers the message again.
            self.bound.connection.settle(reply, IN_PROGRESS).await;
        }
        if !self.quarantine().pulls_singly(now) {
            self.end_alarm();
        }
    }

    fn waits_for_settlement(&self) -> bool {
        self.paused_until > Instant::now() && self.quarantine().is_waiting()
    }

    /// Ends the alarm when no malformed message came for a while, so that readiness does not change
    /// with each.
    fn end_alarm(&mut self) {
        let held = self.quarantine().held().len();
        self.bound
            .connection
            .observer
            .count(&|metrics| metrics.undeliverable_held.set(held));
        if held == 0 && !self.quarantine().has_found_recently(Instant::now()) {
            self.alarm.clear();
        }
    }
}

impl Source for IsolatingSource {
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        Box::pin(self.pull_some(budget))
    }

    fn open_pulls(&self) -> usize {
        self.source.open_pulls()
    }

    fn withdraw(&mut self) {
        self.source.withdraw();
    }

    fn limit_expiry(&mut self, limit: Option<Duration>) {
        self.source.limit_expiry(limit);
    }

    fn close_when_idle(&mut self) {
        self.source.close_when_idle();
    }

    fn finish(&mut self) {
        self.source.finish();
    }

    fn stay_pinned(&mut self, stays: bool) {
        self.source.stay_pinned(stays);
    }

    fn is_standing_by(&self) -> bool {
        self.source.is_standing_by()
    }

    fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    fn unpin(&mut self) -> BoxFuture<'_, ()> {
        self.source.unpin()
    }

    fn take_left_behind(&mut self) -> Option<LeftBehind> {
        self.left_behind.take()
    }

    fn take_rest(&mut self) -> Vec<Received> {
        self.source.take_rest()
    }
}

impl std::fmt::Debug for IsolatingSource {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("IsolatingSource")
            .field("source", &self.source)
            .finish_non_exhaustive()
    }
}
