//! Pulls the messages of one bound durable.
//!
//! Each call of `pull` verifies the durable if the connection is new, returns what has arrived, or
//! else sends pull requests within the runner's memory budget and waits. The runner can cancel the
//! call at any time, so all state is kept in [`PullSource`]. The link is the network path to the
//! server. A raised `Alarm` makes the pipeline not ready.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::activity::QUIET_POLL_INTERVAL;
use jetsink_base::backoff::Rng;
use jetsink_delivery::{BoxFuture, Budget, Received, Source, SourceError};
use jetsink_diagnostics::NotReady;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_jetstream::preflight::answered_once;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::closing::Closing;
use super::congestion::Congestion;
use super::inbox::{Inbox, disconnected};
use super::open_pulls::{GRACE, OpenPulls, PullLimits, PullRequest, QUORUM_TIMEOUT};
use super::pace::Pace;
use super::pin::GroupPin;
use super::responses::ResponseCounter;
use super::throughput::Throughput;
use crate::client::alarm::Alarm;
use crate::client::api::saturating_usize;
use crate::client::connect::SEND_TIMEOUT;
use crate::durable::bind::BoundConsumer;
use crate::durable::guard::Lost;
use crate::error::NatsError;

/// A pull that stays open for less time than this asks for no idle heartbeat: it ends before a
/// heartbeat could be missed.
const MIN_LIFETIME_FOR_HEARTBEATS: Duration = Duration::from_millis(500);
/// The time between two checks of the connection.
const CONNECTION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The limits of a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullSettings {
    /// The maximum number of messages of one pull.
    pub messages: usize,
    /// The maximum number of bytes of one pull. A larger message is pulled alone.
    pub bytes: usize,
    /// Whether a message above `bytes` is handled like any other.
    /// Otherwise such a message becomes a dead letter.
    pub bytes_give_way: bool,
    /// How long a pull stays open at the server.
    pub expires: Duration,
    /// jetsink dead-letters a message that was delivered this often, and neither checks nor writes
    /// it.
    pub crash_limit: u64,
}

type Verification = BoxFuture<'static, Result<Arc<ConsumerInfo>, Lost>>;

/// The deliveries of one bound durable.
pub(crate) struct PullSource {
    pub(super) bound: BoundConsumer,
    pub(super) settings: PullSettings,
    /// How long the next pull stays open. The runner can make it shorter than the setting.
    expires: Duration,
    /// How long a pull stays open usually, and in a quiet pipeline. `None` if both are the same.
    usual_and_quiet_expires: Option<(Duration, Duration)>,
    /// The subject of pull requests.
    subject: String,
    pub(super) inbox: Inbox,
    pub(super) pulls: OpenPulls,
    /// The measured speed of the link, which sizes the pulls.
    pub(super) throughput: Throughput,
    congestion: Congestion,
    /// The delay before the next pull, after a refusal.
    pub(super) pace: Pace,
    /// Detects an imported JetStream API that sends only one response to each pull.
    pub(super) responses: ResponseCounter,
    /// Whether the next message is too large for an ordinary pull, and must be pulled alone.
    pub(super) is_next_large: bool,
    /// The pin of a durable with a priority group. The server delivers only to the pinned client.
    pub(super) pin: Option<GroupPin>,
    /// Whether a delivery has contradicted the durable's configuration, which may have changed.
    pub(super) needs_verification: bool,
    /// Messages that the server gave up on. They use the same budget.
    given_up: mpsc::Receiver<Received>,
    /// When the server was last heard while pulls were open.
    pub(super) last_response_at: Instant,
    /// Raised while the server refuses the pulls.
    pub(super) refusal_alarm: Alarm,
    /// Raised while the server sends only one response to each pull.
    pub(super) single_response_alarm: Alarm,
    /// Raised while the durable cannot be verified.
    unverified_alarm: Alarm,
    /// The running CONSUMER.INFO request that checks whether the durable is still the same. The
    /// number says how many messages the inbox held when the request began. The response covers
    /// only those. If the caller cancels a pull, the next pull continues this request.
    verification: Option<(usize, Verification)>,
    /// The number of the last connection on which the durable was verified.
    connects: u64,
    /// The number of permission denials on the connection before the open pulls were sent.
    earlier_denials: u64,
    /// Whether the runner has asked to cancel the open pulls.
    must_withdraw: bool,
    /// The progress of closing idle pulls early at a stop.
    pub(super) closing: Closing,
}

impl PullSource {
    /// Subscribes to an inbox of its own.
    ///
    /// # Errors
    /// The client is dead.
    pub(crate) async fn open(
        bound: &BoundConsumer,
        settings: PullSettings,
        given_up: mpsc::Receiver<Received>,
    ) -> Result<Self, NatsError> {
        let (connection, config) = (&bound.connection, &bound.info.config);
        let inbox = Inbox::open(connection, &bound.guard).await?;
        let operation = format!(
            "CONSUMER.MSG.NEXT.{}.{}",
            bound.names.stream, bound.names.consumer
        );
        // 0 stands for no limit.
        let limit_or_max = |limit: u64| {
            if limit == 0 {
                usize::MAX
            } else {
                saturating_usize(limit)
            }
        };
        let expires = match config.max_expires {
            0 => settings.expires,
            limit => settings.expires.min(Duration::from_nanos(limit)),
        };
        let bytes = settings.bytes.min(limit_or_max(config.max_bytes));
        let limits = PullLimits {
            messages: settings.messages.min(limit_or_max(config.max_batch)).max(1),
            bytes,
            // A durable may allow less than the largest message. Such a message is pulled alone
            // (`large.rs`).
            largest_message: connection.largest_message().min(bytes),
            waiting: limit_or_max(config.max_waiting),
        };
        let pin_timeout = Duration::from_nanos(config.priority_timeout);
        Ok(Self {
            bound: bound.clone(),
            settings: PullSettings {
                expires,
                ..settings
            },
            expires,
            usual_and_quiet_expires: None,
            subject: connection.api.subject(&operation),
            pace: Pace::new(Rng::random()),
            inbox,
            pulls: OpenPulls::new(limits),
            throughput: Throughput::default(),
            congestion: Congestion::new(Instant::now(), connection.link.traffic()),
            responses: ResponseCounter::default(),
            is_next_large: false,
            pin: config
                .priority_groups
                .first()
                .map(|group| GroupPin::new(group.clone(), pin_timeout)),
            needs_verification: false,
            given_up,
            last_response_at: Instant::now(),
            refusal_alarm: Alarm::new(connection, NotReady::PullRefused),
            single_response_alarm: Alarm::new(connection, NotReady::PullRefused),
            unverified_alarm: Alarm::new(connection, NotReady::ConsumerUnbound),
            verification: None,
            connects: connection.connects(),
            earlier_denials: 0,
            must_withdraw: false,
            closing: Closing::Inactive,
        })
    }

    /// The number of the connection on which the durable was verified last. A new number means that
    /// the last connection was lost.
    pub(crate) const fn connects(&self) -> u64 {
        self.connects
    }

    /// The bytes per second of the link, if it was congested when the last connection was lost.
    pub(crate) fn take_congestion(&mut self) -> Option<u64> {
        self.congestion.take_recent(Instant::now())
    }

    /// Lets the pulls stay open for this long while the pipeline is quiet, if the durable allows any
    /// length. A graceful stop must not have to wait for these pulls.
    pub(crate) fn lengthen_quiet_pulls(&mut self, expires: Duration) {
        if self.bound.info.config.max_expires == 0 {
            self.usual_and_quiet_expires = Some((self.expires, expires));
        }
    }

    async fn pull_some(&mut self, budget: Budget) -> Result<Vec<Received>, SourceError> {
        loop {
            if self.bound.connection.has_lost_inbox() {
                return Err(disconnected(
                    "the server denies the reply subjects of this client",
                ));
            }
            self.check_ack_all_order()?;
            let is_verified =
                self.bound.guard.is_verified() && self.connects == self.bound.connection.connects();
            if self.needs_verification || !is_verified {
                self.verify().await?;
            }
            // The acker can have verified the durable.
            self.unverified_alarm.clear();
            if self.must_withdraw {
                self.inbox.resubscribe().await?;
                self.pulls.forget();
                self.must_withdraw = false;
                return Ok(Vec::new());
            }
            let has_room = budget.messages > 0 && budget.bytes > 0;
            if has_room && let Ok(given_up) = self.given_up.try_recv() {
                return Ok(vec![given_up]);
            }
            if let Some(frame) = self.inbox.ready()
                && let Some(response) = self.read_batch(frame)
            {
                return response;
            }
            if !self.needs_verification && self.continue_closing().await? {
                return Ok(Vec::new());
            }
            self.send_pulls(budget).await?;
            // The daemon compares this count with the server's, to notice other clients.
            let waiting = self.pulls.max_waiting_at_server(Instant::now());
            self.bound.own_pulls.set_open(waiting);
            self.watch_link();
            self.renew_pin().await?;
            let is_quiet = self.bound.connection.activity.is_quiet();
            let wake = self.next_wake(budget, is_quiet);
            let prefix = self.inbox.prefix();
            let subjects = [self.subject.as_str(), &*prefix];
            tokio::select! {
                Some(given_up) = self.given_up.recv(), if has_room => return Ok(vec![given_up]),
                frame = self.inbox.next() => {
                    if let Some(response) = self.read_batch(frame?) {
                        return response;
                    }
                }
                () = self.bound.connection.denied.wait_for(self.earlier_denials, &subjects), if self.pulls.count() > 0 => {
                    return Err(self.handle_denial());
                }
                () = self.bound.connection.activity.active(), if is_quiet => {}
                () = self.closing.advance() => {}
                () = self.bound.own_pulls.resumed() => {}
                () = sleep_until(wake) => {
                    if let Some(response) = self.handle_timeouts() {
                        return response;
                    }
                }
            }
        }
    }

    /// With `ack_policy = "all"`, returns an error if a delivery is missing or repeated. It also
    /// does so after each reconnect, since a reconnect can lose deliveries. jetsink then binds
    /// again and resets the durable.
    fn check_ack_all_order(&mut self) -> Result<(), SourceError> {
        let Some(cumulative) = &self.bound.guard.cumulative else {
            return Ok(());
        };
        if self.connects != self.bound.connection.connects() {
            cumulative.end();
        }
        if !cumulative.has_ended() {
            return Ok(());
        }
        self.pulls.forget();
        let detail = "the connection is new, or a delivery was lost or repeated, so jetsink resets the durable to the last acknowledged \
                      message (ack_policy = \"all\"); if this repeats, read docs/guides/consumers.md#a-malformed-message-stops-the-pipeline";
        Err(SourceError::Changed {
            detail: detail.into(),
        })
    }

    /// Verifies the durable: on a new connection, after a silence, and when a delivery does not fit
    /// its configuration. On a new connection it returns an error, so that the runner learns of the
    /// connection.
    async fn verify(&mut self) -> Result<(), SourceError> {
        let connects = self.bound.connection.connects();
        let is_new_connection = self.connects != connects;
        if is_new_connection {
            // The new connection can take another route.
            self.throughput = Throughput::default();
        }
        if is_new_connection || !self.bound.guard.is_verified() {
            self.pulls.forget();
            self.give_up_lapsed_pin();
        }
        sleep_until(self.pace.not_before()).await;
        let guard = Arc::clone(&self.bound.guard);
        let arrived = self.inbox.buffer_arrived();
        let (covered_frames, verification) = self
            .verification
            .get_or_insert_with(|| (arrived, Box::pin(async move { guard.verify_now().await })));
        let (covered_frames, verified) = (
            *covered_frames,
            self.inbox.buffer_until(verification).await?,
        );
        self.verification = None;
        self.last_response_at = Instant::now();
        let info = match verified {
            Ok(info) => info,
            Err(lost) => {
                if lost == Lost::Unknown {
                    self.pace.refused();
                    self.unverified_alarm.raise(
                        "jetsink cannot verify that the durable is still the same, and pulls nothing until the server responds \
                         (CONSUMER.INFO)",
                    );
                }
                return Err(lost.into());
            }
        };
        if let Err(changed) = self.bound.guard.check_configuration(&info.config) {
            // The runner checks the durable as at its start when no pull is open. The server
            // repeats deliveries that are on their way now.
            self.pulls.forget();
            return Err(changed);
        }
        self.needs_verification = false;
        self.inbox.confirm(covered_frames);
        self.connects = connects;
        if is_new_connection {
            return Err(SourceError::Again {
                detail: "the connection is new, and the durable is still the same".into(),
            });
        }
        Ok(())
    }

    /// The server denies the pulls or their responses. The observer knows which subject.
    fn handle_denial(&mut self) -> SourceError {
        self.earlier_denials = self.bound.connection.denied.count();
        self.pulls.forget();
        self.pace.refused();
        SourceError::Again {
            detail: "the server denies the pulls or their responses".into(),
        }
    }

    async fn send_pulls(&mut self, budget: Budget) -> Result<(), SourceError> {
        let now = Instant::now();
        // Without the pin, only one pull may be open: the server would treat a second as another
        // client's.
        let is_single = self.is_standing_by();
        // All open pulls must have the same heartbeat.
        if let Some((usual, quiet)) = self.usual_and_quiet_expires
            && self.pulls.count() == 0
        {
            self.expires = if self.bound.connection.activity.is_quiet() {
                quiet
            } else {
                usual
            };
            self.settings.expires = self.expires;
        }
        self.pulls.resize(&self.throughput);
        while now >= self.pace.not_before()
            && !self.bound.own_pulls.is_paused()
            && !(is_single && self.pulls.count() > 0)
            && let Some(request) = self.next_request(budget)
        {
            self.is_next_large = false;
            let denials = self.bound.connection.denied.count();
            let payload = self.pull_payload(request);
            self.request(&request.number.to_string(), payload).await?;
            if let Some(pin) = &mut self.pin {
                pin.note_pull_sent(now);
            }
            let is_alone = self.pulls.count() == 0;
            if is_alone {
                self.last_response_at = now;
                self.earlier_denials = denials;
            }
            self.responses.note_pull_sent(self.pulls.count());
            self.pulls.sent(request, now, self.expires + GRACE);
            self.throughput
                .sent(self.pulls.messages_left(), is_alone, now);
        }
        Ok(())
    }

    /// Tells requests how much can be ahead of their responses, and keeps the pulls while a large
    /// message arrives.
    fn watch_link(&mut self) {
        let (link, now) = (&self.bound.connection.link, Instant::now());
        self.throughput.set_round_trip(link.round_trip());
        let has_backlog = self.throughput.has_backlog();
        link.set_backlog(if has_backlog {
            self.pulls.bytes_left()
        } else {
            0
        });
        if self
            .congestion
            .sample(now, link.traffic(), self.pulls.oldest(), has_backlog)
        {
            self.last_response_at = now;
            self.pulls.postpone(now + GRACE);
        }
    }

    /// Sends a pull request. `token` is the last token of the subject of the responses.
    pub(super) async fn request(&mut self, token: &str, payload: Bytes) -> Result<(), SourceError> {
        let reply = format!("{}{token}", self.inbox.prefix());
        let request =
            self.bound
                .connection
                .client
                .publish_with_reply(self.subject.clone(), reply, payload);
        match timeout(SEND_TIMEOUT, request).await {
            Ok(sent) => sent.map_err(|error| disconnected(&error.to_string())),
            Err(_) => Err(SourceError::Again {
                detail: "the NATS client accepts no request".into(),
            }),
        }
    }

    fn pull_payload(&self, request: PullRequest) -> Bytes {
        Bytes::from(format!(
            "{{\"batch\":{},\"expires\":{},\"idle_heartbeat\":{},\"max_bytes\":{}{}}}",
            request.messages,
            self.expires.as_nanos(),
            if self.expires < MIN_LIFETIME_FOR_HEARTBEATS.max(self.settings.expires) {
                0
            } else {
                self.heartbeat().as_nanos()
            },
            request.bytes,
            self.pin
                .as_ref()
                .map(GroupPin::json_members)
                .unwrap_or_default()
        ))
    }

    fn heartbeat(&self) -> Duration {
        self.settings.expires / 3
    }

    fn next_wake(&self, budget: Budget, is_quiet: bool) -> Instant {
        let now = Instant::now();
        let silence =
            (self.pulls.count() > 0).then(|| self.last_response_at + self.heartbeat_timeout());
        let not_before = self.pace.not_before();
        let pull = (not_before > now && self.next_request(budget).is_some()).then_some(not_before);
        let renewal = self.pin.as_ref().and_then(GroupPin::renewal_due);
        let times = [silence, self.pulls.next_deadline(), pull, renewal];
        // A lost connection wakes a quiet pipeline.
        let check = if is_quiet {
            QUIET_POLL_INTERVAL
        } else {
            CONNECTION_CHECK_INTERVAL
        };
        times.into_iter().flatten().fold(now + check, Instant::min)
    }

    /// How long the server may be silent while a pull is open.
    pub(super) fn heartbeat_timeout(&self) -> Duration {
        let usual = if self.settings.expires < MIN_LIFETIME_FOR_HEARTBEATS {
            MIN_LIFETIME_FOR_HEARTBEATS
        } else {
            2 * self.heartbeat()
        };
        // A pull that has ended gets no heartbeats.
        if self.pulls.awaits_quorum() {
            usual.max(QUORUM_TIMEOUT)
        } else {
            usual
        }
    }

    /// Gives up the pulls that are overdue or have missed their heartbeats. Returns `None` if there
    /// is nothing to report to the runner.
    fn handle_timeouts(&mut self) -> Option<Result<Vec<Received>, SourceError>> {
        self.watch_link();
        let now = Instant::now();
        let before = self.pulls.count();
        self.pulls.expire(now);
        if self.pulls.count() > 0 && now >= self.last_response_at + self.heartbeat_timeout() {
            self.bound
                .connection
                .observer
                .count(&|metrics| metrics.missed_heartbeats.increment());
            self.bound.connection.activity.wake();
            if self.responses.note_timeout() {
                self.single_response_alarm.raise(&answered_once().text());
            }
            self.pulls.forget();
            self.bound.guard.require_verification();
            return Some(Err(SourceError::Again {
                detail: "the server's idle heartbeat did not come".into(),
            }));
        }
        (before > 0 && self.pulls.count() == 0).then(|| Ok(Vec::new()))
    }
}

impl Source for PullSource {
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        Box::pin(self.pull_some(budget))
    }

    fn open_pulls(&self) -> usize {
        self.pulls.count()
    }

    fn withdraw(&mut self) {
        self.must_withdraw = self.pulls.count() > 0;
    }

    fn limit_expiry(&mut self, limit: Option<Duration>) {
        let configured = self.settings.expires;
        self.expires = limit.map_or(configured, |limit| limit.min(configured));
    }

    fn close_when_idle(&mut self) {
        self.begin_closing();
    }

    fn finish(&mut self) {
        if let Some(cumulative) = &self.bound.guard.cumulative {
            cumulative.finish();
        }
    }

    fn stay_pinned(&mut self, stays: bool) {
        if let Some(pin) = &mut self.pin {
            pin.keep(stays);
        }
    }

    fn is_standing_by(&self) -> bool {
        self.pin.as_ref().is_some_and(|pin| !pin.is_ours())
    }

    fn unpin(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.give_up_pin())
    }

    fn take_rest(&mut self) -> Vec<Received> {
        self.drain_inbox()
    }
}

impl Drop for PullSource {
    /// Ends cumulative acknowledgements too, because deliveries that arrive from now on are lost.
    fn drop(&mut self) {
        self.bound.connection.link.set_backlog(0);
        self.bound.own_pulls.set_open(0);
        if let Some(cumulative) = &self.bound.guard.cumulative {
            cumulative.end();
        }
    }
}

impl std::fmt::Debug for PullSource {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("PullSource")
            .field("names", &self.bound.names)
            .field("pulls", &self.pulls)
            .finish_non_exhaustive()
    }
}
