//! The source of one bound durable: the loop that pulls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::closing::Closing;
use super::congestion::Congestion;
use super::inbox::{Inbox, dead};
use super::open_pulls::{GRACE, OpenPulls, PullLimits, PullRequest, QUORUM_TIMEOUT};
use super::pace::Pace;
use super::pin::GroupPin;
use super::responses::Responses;
use super::throughput::Throughput;
use crate::base::backoff::Rng;
use crate::delivery::{BoxFuture, Budget, Received, Source, SourceError};
use crate::diagnostics::NotReady;
use crate::jetstream::api::ConsumerInfo;
use crate::jetstream::preflight::answered_once;
use crate::nats::client::alarm::Alarm;
use crate::nats::client::api::in_memory;
use crate::nats::client::connect::SEND;
use crate::nats::durable::bind::BoundConsumer;
use crate::nats::durable::guard::Lost;
use crate::nats::error::NatsError;

/// A pull that stays open for less time than this asks for no idle heartbeat: it ends before a heartbeat could be missed.
const SHORT: Duration = Duration::from_millis(500);
/// Between two checks of the connection.
const LOOK: Duration = Duration::from_millis(500);

/// The limits of a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullSettings {
    /// The most messages of one pull.
    pub messages: usize,
    /// The most bytes of one pull. A larger message is pulled alone.
    pub bytes: usize,
    /// `bytes` is only a default, so a larger message is handled like any other. Otherwise it becomes a dead letter.
    pub bytes_give_way: bool,
    /// How long a pull stays open at the server.
    pub expires: Duration,
    /// jetsink dead-letters a message that was delivered this often, and neither checks nor writes it.
    pub crash_limit: u64,
}

type Verification = BoxFuture<'static, Result<Arc<ConsumerInfo>, Lost>>;

/// The deliveries of one bound durable.
pub(in crate::nats) struct PullSource {
    pub(super) bound: BoundConsumer,
    pub(super) settings: PullSettings,
    /// How long the next pull stays open. The loop can make it shorter than the setting.
    expires: Duration,
    /// The subject of pull requests.
    subject: String,
    pub(super) inbox: Inbox,
    pub(super) pulls: OpenPulls,
    pub(super) throughput: Throughput,
    congestion: Congestion,
    pub(super) pace: Pace,
    pub(super) responses: Responses,
    /// The next message is too large for an ordinary pull (`large.rs`).
    pub(super) is_next_large: bool,
    /// For a durable with a priority group.
    pub(super) pin: Option<GroupPin>,
    /// A delivery does not fit the configuration of the durable, which may have been changed.
    pub(super) has_doubt: bool,
    /// Messages that the server gave up on. They use the same budget.
    given_up: mpsc::Receiver<Received>,
    /// When the server was last heard while pulls were open.
    pub(super) heard: Instant,
    /// The server refuses the pulls.
    pub(super) refusals: Alarm,
    /// The server answers each pull only once.
    pub(super) single_responses: Alarm,
    /// The durable cannot be verified.
    unverified: Alarm,
    /// The running CONSUMER.INFO request that checks whether the durable is still the same. The number says how many
    /// messages the inbox held when the request began. The response covers only those. If the caller cancels a pull,
    /// the next pull continues this request.
    verification: Option<(usize, Verification)>,
    /// The number of the last connection on which the durable was verified.
    connects: u64,
    /// The number of denials before the open pulls.
    denials_seen: u64,
    /// The open pulls have to end.
    withdraws: bool,
    pub(super) closing: Closing,
}

impl PullSource {
    /// Subscribes to an inbox of its own.
    ///
    /// # Errors
    /// The client is dead.
    pub(in crate::nats) async fn open(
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
        let at_most = |limit: u64| {
            if limit == 0 {
                usize::MAX
            } else {
                in_memory(limit)
            }
        };
        let expires = match config.max_expires {
            0 => settings.expires,
            limit => settings.expires.min(Duration::from_nanos(limit)),
        };
        let bytes = settings.bytes.min(at_most(config.max_bytes));
        let limits = PullLimits {
            messages: settings.messages.min(at_most(config.max_batch)).max(1),
            bytes,
            // A durable may allow less than the largest message. Such a message is pulled alone (`large.rs`).
            largest_message: connection.largest_message().min(bytes),
            waiting: at_most(config.max_waiting),
        };
        let pin_timeout = Duration::from_nanos(config.priority_timeout);
        Ok(Self {
            bound: bound.clone(),
            settings: PullSettings {
                expires,
                ..settings
            },
            expires,
            subject: connection.api.subject(&operation),
            pace: Pace::new(Rng::random()),
            inbox,
            pulls: OpenPulls::new(limits),
            throughput: Throughput::default(),
            congestion: Congestion::new(Instant::now(), connection.link.traffic()),
            responses: Responses::default(),
            is_next_large: false,
            pin: config
                .priority_groups
                .first()
                .map(|group| GroupPin::new(group.clone(), pin_timeout)),
            has_doubt: false,
            given_up,
            heard: Instant::now(),
            refusals: Alarm::new(connection, NotReady::PullRefused),
            single_responses: Alarm::new(connection, NotReady::PullRefused),
            unverified: Alarm::new(connection, NotReady::ConsumerUnbound),
            verification: None,
            connects: connection.connects(),
            denials_seen: 0,
            withdraws: false,
            closing: Closing::No,
        })
    }

    /// The number of the connection on which the durable was verified last. A new number means that the last connection was lost.
    pub(in crate::nats) const fn connects(&self) -> u64 {
        self.connects
    }

    /// The bytes per second of the link, if it was congested when the last connection was lost.
    pub(in crate::nats) fn take_congestion(&mut self) -> Option<u64> {
        self.congestion.take_recent(Instant::now())
    }

    async fn pull_some(&mut self, budget: Budget) -> Result<Vec<Received>, SourceError> {
        loop {
            if self.bound.connection.has_lost_inbox() {
                return Err(dead("the server denies the reply subjects of this client"));
            }
            self.check_sequence()?;
            let is_verified =
                self.bound.guard.is_verified() && self.connects == self.bound.connection.connects();
            if self.has_doubt || !is_verified {
                self.verify().await?;
            }
            // The acker can have verified the durable.
            self.unverified.clear();
            if self.withdraws {
                self.inbox.change().await?;
                self.pulls.forget();
                self.withdraws = false;
                return Ok(Vec::new());
            }
            let has_room = budget.messages > 0 && budget.bytes > 0;
            if has_room && let Ok(given_up) = self.given_up.try_recv() {
                return Ok(vec![given_up]);
            }
            if let Some(frame) = self.inbox.ready()
                && let Some(response) = self.take(frame)
            {
                return response;
            }
            if !self.has_doubt && self.continue_closing().await? {
                return Ok(Vec::new());
            }
            self.send_pulls(budget).await?;
            self.bound.own_pulls.set_open(self.pulls.count());
            self.watch_link();
            self.renew_pin().await?;
            let wake = self.next_wake(budget);
            let prefix = self.inbox.prefix();
            let subjects = [self.subject.as_str(), &*prefix];
            tokio::select! {
                Some(given_up) = self.given_up.recv(), if has_room => return Ok(vec![given_up]),
                frame = self.inbox.next() => {
                    if let Some(response) = self.take(frame?) {
                        return response;
                    }
                }
                () = self.bound.connection.denied.since(self.denials_seen, &subjects), if self.pulls.count() > 0 => {
                    return Err(self.denied());
                }
                () = self.closing.advance() => {}
                () = self.bound.own_pulls.resumed() => {}
                () = sleep_until(wake) => {
                    if let Some(response) = self.take_silence() {
                        return response;
                    }
                }
            }
        }
    }

    /// With `ack_policy = "all"`, returns an error if a delivery is missing or repeated. It also does so after each
    /// reconnect, since a reconnect can lose deliveries. jetsink then binds again and resets the durable.
    fn check_sequence(&mut self) -> Result<(), SourceError> {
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

    /// Verifies the durable: on a new connection, after a silence, and when a delivery does not fit its configuration. On a new
    /// connection it returns an error, so that the loop learns of the connection.
    async fn verify(&mut self) -> Result<(), SourceError> {
        let connects = self.bound.connection.connects();
        let is_new = self.connects != connects;
        if is_new {
            // The new connection can take another route.
            self.throughput = Throughput::default();
        }
        if is_new || !self.bound.guard.is_verified() {
            self.pulls.forget();
            self.give_up_lapsed_pin();
        }
        sleep_until(self.pace.not_before()).await;
        let guard = Arc::clone(&self.bound.guard);
        let arrived = self.inbox.keep_arrived();
        let (covers, verification) = self
            .verification
            .get_or_insert_with(|| (arrived, Box::pin(async move { guard.verify_anew().await })));
        let (covers, verified) = (*covers, self.inbox.keep_until(verification).await?);
        self.verification = None;
        self.heard = Instant::now();
        let info = match verified {
            Ok(info) => info,
            Err(lost) => {
                if lost == Lost::Unknown {
                    self.pace.refused();
                    self.unverified.raise(
                        "jetsink cannot verify that the durable is still the same, and pulls nothing until the server responds \
                         (CONSUMER.INFO)",
                    );
                }
                return Err(lost.into());
            }
        };
        if let Err(changed) = self.bound.guard.check_configuration(&info.config) {
            // The loop checks the durable as at its start when no pull is open. The server repeats deliveries that are on their
            // way now.
            self.pulls.forget();
            return Err(changed);
        }
        self.has_doubt = false;
        self.inbox.confirm(covers);
        self.connects = connects;
        if is_new {
            return Err(SourceError::Again {
                detail: "the connection is new, and the durable is still the same".into(),
            });
        }
        Ok(())
    }

    /// The server denies the pulls or their responses. The observer knows which subject.
    fn denied(&mut self) -> SourceError {
        self.denials_seen = self.bound.connection.denied.count();
        self.pulls.forget();
        self.pace.refused();
        SourceError::Again {
            detail: "the server denies the pulls or their responses".into(),
        }
    }

    async fn send_pulls(&mut self, budget: Budget) -> Result<(), SourceError> {
        let now = Instant::now();
        // The server would take a second pull for another client.
        let is_single = self.is_standing_by();
        self.pulls.resize(&self.throughput);
        while now >= self.pace.not_before()
            && !self.bound.own_pulls.is_paused()
            && !(is_single && self.pulls.count() > 0)
            && let Some(ask) = self.next_ask(budget)
        {
            self.is_next_large = false;
            let denials = self.bound.connection.denied.count();
            let body = self.body(ask);
            self.request(&ask.number.to_string(), body).await?;
            if let Some(pin) = &mut self.pin {
                pin.asked(now);
            }
            let is_alone = self.pulls.count() == 0;
            if is_alone {
                self.heard = now;
                self.denials_seen = denials;
            }
            self.responses.asked(self.pulls.count());
            self.pulls.sent(ask, now, self.expires + GRACE);
            self.throughput
                .sent(self.pulls.messages_left(), is_alone, now);
        }
        Ok(())
    }

    /// Tells requests how much can be ahead of their responses, and keeps the pulls while a large message arrives.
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
            self.heard = now;
            self.pulls.postpone(now + GRACE);
        }
    }

    /// Sends a pull request. `token` is the last token of the subject of the responses.
    pub(super) async fn request(&mut self, token: &str, body: Bytes) -> Result<(), SourceError> {
        let reply = format!("{}{token}", self.inbox.prefix());
        let request =
            self.bound
                .connection
                .client
                .publish_with_reply(self.subject.clone(), reply, body);
        match timeout(SEND, request).await {
            Ok(sent) => sent.map_err(|error| dead(&error.to_string())),
            Err(_) => Err(SourceError::Again {
                detail: "the NATS client accepts no request".into(),
            }),
        }
    }

    fn body(&self, ask: PullRequest) -> Bytes {
        Bytes::from(format!(
            "{{\"batch\":{},\"expires\":{},\"idle_heartbeat\":{},\"max_bytes\":{}{}}}",
            ask.messages,
            self.expires.as_nanos(),
            if self.expires < SHORT.max(self.settings.expires) {
                0
            } else {
                self.heartbeat().as_nanos()
            },
            ask.bytes,
            self.pin.as_ref().map(GroupPin::members).unwrap_or_default()
        ))
    }

    fn heartbeat(&self) -> Duration {
        self.settings.expires / 3
    }

    fn next_wake(&self, budget: Budget) -> Instant {
        let now = Instant::now();
        let silence = (self.pulls.count() > 0).then(|| self.heard + self.silence_timeout());
        let not_before = self.pace.not_before();
        let pull = (not_before > now && self.next_ask(budget).is_some()).then_some(not_before);
        let renewal = self.pin.as_ref().and_then(GroupPin::renewal_due);
        let times = [silence, self.pulls.next_deadline(), pull, renewal];
        times.into_iter().flatten().fold(now + LOOK, Instant::min)
    }

    /// How long the server may be silent while a pull is open.
    pub(super) fn silence_timeout(&self) -> Duration {
        let usual = if self.settings.expires < SHORT {
            SHORT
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

    fn take_silence(&mut self) -> Option<Result<Vec<Received>, SourceError>> {
        self.watch_link();
        let now = Instant::now();
        let before = self.pulls.count();
        self.pulls.expire(now);
        if self.pulls.count() > 0 && now >= self.heard + self.silence_timeout() {
            self.bound
                .connection
                .observer
                .count(&|metrics| metrics.missed_heartbeats.increment());
            if self.responses.fell_silent() {
                self.single_responses.raise(&answered_once().text());
            }
            self.pulls.forget();
            self.bound.guard.doubt();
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
        self.withdraws = self.pulls.count() > 0;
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
        self.read_rest()
    }
}

impl Drop for PullSource {
    /// What arrives from now on is lost.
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
