//! Reacts to the statuses that the server sends for pulls, and keeps the pin of a priority group.
//!
//! On a durable with a priority group, the server delivers only to the pinned client. That client
//! must renew its pin with a pull within each `priority_timeout`.

use std::time::Duration;

use async_nats::Message;
use jetsink_delivery::SourceError;
use jetsink_message::envelope::Headers;
use jetsink_telemetry::PullStatus;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::arrivals::InboxEvent;
use super::open_pulls::End;
use super::pin::GroupPin;
use super::pull::PullSource;

/// If pulls stay open for less time than this, jetsink waits after each pull that has brought no
/// message.
const SHORT_PULL_LIFETIME: Duration = Duration::from_millis(500);
/// After this number of refused pulls in a row, some seconds after the first, the daemon is not
/// ready.
const REFUSALS_BEFORE_ALARM: u32 = 3;
/// The last token of the response to a pull that renews the pin. Other pulls have their number
/// there.
const RENEWAL_TOKEN: &str = "pin";

impl PullSource {
    /// Takes out the header with which the server names the pin. The server's header is the last
    /// one of this name, since a publisher can write the same header. Without a priority group all
    /// of them are from the publisher.
    pub(super) fn take_pin(&mut self, mut headers: Headers) -> Headers {
        let Some(pin) = &mut self.pin else {
            return headers;
        };
        let id = headers.remove_last("Nats-Pin-Id");
        if id.is_some_and(|id| pin.delivered(&String::from_utf8_lossy(&id))) {
            info!("pinned: this daemon gets the messages of the durable now");
            self.bound
                .connection
                .observer
                .count(&|metrics| metrics.pinned.set(1));
        }
        headers
    }

    /// Sends a pull that only renews the pin, if no other pull has done so for a while.
    pub(super) async fn renew_pin(&mut self) -> Result<(), SourceError> {
        let now = Instant::now();
        let Some(pin) = &mut self.pin else {
            return Ok(());
        };
        match pin.renewal_due() {
            Some(due) if due <= now => {
                pin.note_pull_sent(now);
                self.bound.own_pulls.note_renewal();
                let payload = pin.renewal();
                self.request(RENEWAL_TOKEN, payload.into()).await
            }
            Some(_) => Ok(()),
            None => {
                self.give_up_lapsed_pin();
                Ok(())
            }
        }
    }

    /// The server gives the pin to another daemon when no pull came for the whole timeout.
    pub(super) fn give_up_lapsed_pin(&mut self) {
        if self
            .pin
            .as_ref()
            .is_some_and(|pin| pin.has_lapsed(Instant::now()))
        {
            self.lose_pin();
        }
    }

    fn lose_pin(&mut self) {
        self.pace.pause_briefly();
        if self.pin.as_mut().is_some_and(GroupPin::refused) {
            warn!(
                "the pin is lost: another daemon may get the messages of the durable; standing by"
            );
            self.bound
                .connection
                .observer
                .count(&|metrics| metrics.pinned.set(0));
        }
    }

    /// Reads the response to a pull that renews the pin.
    fn read_renewal(&mut self, status: PullStatus) -> InboxEvent {
        if status == PullStatus::PinMismatch {
            self.lose_pin();
            return InboxEvent::Ended;
        }
        if matches!(
            status,
            PullStatus::ConsumerDeleted | PullStatus::NoResponders
        ) {
            self.bound.guard.require_verification();
        }
        InboxEvent::Nothing
    }

    pub(super) fn read_status(
        &mut self,
        status: PullStatus,
        message: &Message,
        description: &str,
    ) -> InboxEvent {
        if message.subject.rsplit('.').next() == Some(RENEWAL_TOKEN) {
            return self.read_renewal(status);
        }
        self.bound
            .connection
            .observer
            .count(&|metrics| metrics.pull_statuses.increment(status));
        let of_any_size = self.pulls.is_of_any_size();
        let open_before = self.pulls.count();
        let end = if status.ends_pull() {
            self.end_pull(message)
        } else {
            End::Empty
        };
        if end != End::Unknown
            && matches!(status, PullStatus::Expired | PullStatus::MessageTooLarge)
        {
            self.throughput.finish();
        }
        match status {
            PullStatus::IdleHeartbeat => {
                self.note_served();
                InboxEvent::Nothing
            }
            // The pull is of an earlier connection.
            _ if end == End::Unknown => InboxEvent::Nothing,
            // The messages of this pull are still in transit, and will show the runner that it has
            // ended. The status alone would look like an empty pull.
            PullStatus::BatchCompleted | PullStatus::MessageTooLarge
                if end == End::Served && self.pulls.count() == open_before =>
            {
                self.note_served();
                InboxEvent::Nothing
            }
            PullStatus::Expired | PullStatus::NoMessages | PullStatus::BatchCompleted => {
                self.note_served();
                if end == End::Empty && self.settings.expires < SHORT_PULL_LIFETIME {
                    self.pace.pause_briefly();
                }
                InboxEvent::Ended
            }
            // The next message is larger than what is left of the pull. If the pull brought
            // nothing, the message is larger than a pull may be.
            PullStatus::MessageTooLarge if end == End::Served => {
                self.note_served();
                InboxEvent::Ended
            }
            PullStatus::MessageTooLarge if !of_any_size => {
                let limit = self.pulls.limits().bytes;
                let text = "the next message exceeds the size of a pull, so jetsink pulls it alone";
                // Above a small `batch_bytes`, such messages are routine.
                let is_limit_of_durable = limit < self.settings.bytes;
                if is_limit_of_durable {
                    info!(description, limit, "{text}");
                } else {
                    debug!(description, limit, "{text}");
                }
                self.is_next_large = true;
                InboxEvent::Ended
            }
            PullStatus::ConsumerDeleted | PullStatus::NoResponders => {
                // The stream, the durable or only its leader is gone. Nothing is settled until
                // CONSUMER.INFO has told which.
                self.bound.guard.require_verification();
                self.fail(description, false)
            }
            PullStatus::LeadershipChange | PullStatus::ServerShutdown => {
                self.pulls.forget_ended();
                self.pace.pause_briefly();
                InboxEvent::Failed(SourceError::Again {
                    detail: description.to_owned(),
                })
            }
            PullStatus::PinMismatch if self.pin.is_some() => {
                self.lose_pin();
                InboxEvent::Ended
            }
            PullStatus::PushBased | PullStatus::LimitExceeded => {
                InboxEvent::Failed(SourceError::Refused {
                    detail: format!("pull refused: {description}"),
                })
            }
            // Other daemons pull. This daemon stands by until they are gone (adr/0019).
            PullStatus::TooManyWaiting => self.fail(description, false),
            PullStatus::MessageTooLarge
            | PullStatus::BadRequest
            | PullStatus::PinMismatch
            | PullStatus::Other => self.fail(description, true),
        }
    }

    /// Records the end of the pull whose number is the last token of the subject.
    fn end_pull(&mut self, message: &Message) -> End {
        let number = message
            .subject
            .rsplit('.')
            .next()
            .and_then(|token| token.parse().ok())
            .unwrap_or(0);
        let unused = message
            .headers
            .as_ref()
            .and_then(|headers| headers.get("Nats-Pending-Messages"));
        let unused = unused.and_then(|count| count.as_str().parse().ok());
        self.pulls.ended(number, unused, Instant::now())
    }

    /// The server serves the pulls.
    pub(super) fn note_served(&mut self) {
        self.pace.note_served();
        self.refusal_alarm.clear();
    }

    fn fail(&mut self, description: &str, is_refusal: bool) -> InboxEvent {
        // `pace` delays the next pull. A raised alarm makes the pipeline not ready.
        let in_a_row = self.pace.refused();
        if in_a_row < 5 {
            warn!(
                description,
                "the server ended a pull; jetsink pulls again after a delay"
            );
        } else {
            debug!(description, "the server ended a pull");
        }
        if is_refusal && in_a_row >= REFUSALS_BEFORE_ALARM {
            self.refusal_alarm.raise(&format!(
                "the server has refused {in_a_row} pulls in a row: {description}; see the limits that the durable sets for pulls (nats \
                 consumer info)"
            ));
        }
        InboxEvent::Failed(SourceError::Again {
            detail: format!("the server ended a pull: {description}"),
        })
    }
}
