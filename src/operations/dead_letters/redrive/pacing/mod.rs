//! Keeps a redrive from outrunning the consumers of a stream with limits. A copy is often all that
//! is left of its message, so no limit may remove it, or any other unread message, because of the
//! redrive.

mod demand;
mod room;
mod usage;
mod window;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::demand::Demand;
use self::room::{Amount, MAX_OVERHEAD_BYTES};
use self::usage::Usage;
use self::window::Window;
use super::pass::Pass;
use crate::base::text::on_one_line;
use crate::dead_letter::Summary;
use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::session::Session;
use crate::operations::message::Message;

const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Producers fill the stream too, so its room is measured again after this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_NAMED_CONSUMERS: usize = 10;

/// The pace of a redrive at one stream.
#[derive(Debug)]
pub(super) struct Pacing {
    stream: String,
    /// The durables that need the copies.
    durables: BTreeSet<String>,
    /// Other consumers that the limits had overtaken before the redrive.
    overtaken: BTreeSet<String>,
    first_copy: u64,
    /// The copies do not all fit, so half of the stream is left to its producers.
    is_tight: bool,
    window: Option<Window>,
    allowance: Amount,
    measured_at: Instant,
}

impl Pacing {
    /// `None` if the stream has no limit that matters. `letter` is the first for this stream.
    pub(super) async fn open(
        pass: &mut Pass<'_>,
        stream: &StreamInfo,
        letter: &Summary,
    ) -> Result<Option<Self>, DlqError> {
        let capacity = room::capacity(&stream.config);
        let short_age = room::short_age(&stream.config);
        if capacity == Amount::UNLIMITED && short_age.is_none() {
            return Ok(None);
        }
        let name = &stream.config.name;
        pass.session.reporter.stall("counting");
        let mut demand = Demand::count(
            pass.session,
            pass.request,
            letter.stream.as_ref(),
            stream.state.consumer_count > 1,
        )
        .await?;
        if letter.stream.as_ref() != Some(name) {
            demand.durables.clear();
        }
        let mut usage = Usage::read(pass.session, name, &demand.durables).await?;
        let mut pacing = Self {
            stream: name.clone(),
            overtaken: &usage.overtaken().await - &demand.durables,
            durables: demand.durables,
            first_copy: usage.stream.state.last_seq + 1,
            is_tight: false,
            window: short_age.map(|age| Window::new(age, Instant::now())),
            allowance: Amount::default(),
            measured_at: Instant::now(),
        };
        let backlog = pacing
            .backlog(&mut usage, capacity.minus(demand.copies))
            .await;
        pacing.is_tight = !capacity.minus(backlog).holds(demand.copies);
        if pacing.is_tight || short_age.is_some() {
            pass.session.reporter.say(&format!("the limits of stream {name} could remove unread messages, so the redrive sends only as fast as the consumers read"));
        }
        Ok(Some(pacing))
    }

    /// Whether the redrive waits for this durable.
    pub(super) fn follows(&self, durable: &str) -> bool {
        if self.window.is_some() && !self.durables.is_empty() {
            self.durables.contains(durable)
        } else {
            !self.overtaken.contains(durable)
        }
    }

    /// Takes the room for a copy, if that needs no request.
    pub(super) fn try_reserve(&mut self, copy: &Message) -> bool {
        let fits =
            self.allowance.holds(amount_of(copy)) && self.measured_at.elapsed() < REFRESH_INTERVAL;
        if fits {
            self.allowance = self.allowance.minus(amount_of(copy));
        }
        fits
    }

    /// Waits for the room for a copy, and takes it. All earlier copies must be confirmed.
    pub(super) async fn reserve(
        &mut self,
        session: &Session,
        copy: &Message,
    ) -> Result<(), DlqError> {
        let mut least_unsettled = u64::MAX;
        let mut progress_at = Instant::now();
        loop {
            let mut usage = Usage::read(session, &self.stream, &self.durables).await?;
            self.allowance = self.measure(&mut usage, amount_of(copy)).await;
            self.measured_at = Instant::now();
            if self.try_reserve(copy) {
                return Ok(());
            }
            let unsettled = self.followed(&usage).map(ConsumerInfo::open).sum();
            if unsettled < least_unsettled {
                least_unsettled = unsettled;
                progress_at = Instant::now();
            }
            if session.stop.is_cancelled() {
                return Err(DlqError::kept("the redrive was stopped"));
            }
            if progress_at.elapsed() >= STALL_TIMEOUT {
                return Err(self.stalled(&usage));
            }
            session.reporter.stall("waiting for the consumers");
            sleep(POLL_INTERVAL.max(progress_at.elapsed() / 10)).await;
        }
    }

    /// What can be sent now, if the next copy has this size.
    async fn measure(&mut self, usage: &mut Usage, copy: Amount) -> Amount {
        let mut capacity = room::capacity(&usage.stream.config);
        if self.is_tight {
            capacity = capacity.half();
        }
        let backlog = self.backlog(usage, capacity.minus(copy)).await;
        let mut room = capacity.minus(backlog);
        if backlog.messages == 0 && room::capacity(&usage.stream.config).holds(copy) {
            room.bytes = room.bytes.max(copy.bytes);
        }
        let followed: Vec<_> = self.followed(usage).collect();
        if let Some(window) = self.window.as_mut().filter(|_| room.holds(copy)) {
            room.messages = room.messages.min(window.next_round(
                usage.stream.state.last_seq,
                &followed,
                Instant::now(),
            ));
        }
        room
    }

    /// An upper bound for the unread part of the stream. Messages are measured only if a rough
    /// bound has more bytes than are `tolerable`.
    async fn backlog(&self, usage: &mut Usage, tolerable: Amount) -> Amount {
        let StreamInfo { config, state, .. } = &usage.stream;
        if config.is_work_queue() || (config.discard == "new" && !config.keeps_what_is_settled()) {
            return room::backlog(&usage.stream, state.first_seq);
        }
        let is_seen = |name: &String| {
            usage
                .consumers
                .iter()
                .any(|consumer| consumer.name == *name)
        };
        // A durable that is created later still needs all copies.
        let are_all_seen = !usage.consumers.is_empty() && self.durables.iter().all(is_seen);
        let mut first_unread = if are_all_seen {
            state.last_seq + 1
        } else {
            self.first_copy
        };
        for consumer in &usage.consumers {
            if !self.overtaken.contains(&consumer.name) {
                first_unread = first_unread.min(usage.first_unread(consumer).await);
            }
        }
        let mut backlog = room::backlog(&usage.stream, first_unread);
        if backlog.bytes > tolerable.bytes {
            let read = usage.bytes_before(first_unread).await;
            backlog.bytes = backlog
                .bytes
                .min(usage.stream.state.bytes.saturating_sub(read));
        }
        backlog
    }

    fn followed<'a>(&self, usage: &'a Usage) -> impl Iterator<Item = &'a ConsumerInfo> {
        usage
            .consumers
            .iter()
            .filter(|consumer| self.follows(&consumer.name))
    }

    fn stalled(&self, usage: &Usage) -> DlqError {
        let behind = usage
            .consumers
            .iter()
            .filter(|consumer| consumer.open() > 0 && !self.overtaken.contains(&consumer.name));
        let behind: Vec<_> = behind
            .take(MAX_NAMED_CONSUMERS)
            .map(|consumer| format!("{} has {} unsettled", consumer.name, consumer.open()))
            .collect();
        let cause = if behind.is_empty() {
            "no client reads the copies".to_owned()
        } else {
            behind.join(", ")
        };
        DlqError::refused(on_one_line(&format!(
            "stopped, and the other dead letters stay: the limits of stream {} would remove unread messages, and its consumers \
             have made no progress for {STALL_TIMEOUT:?} ({cause}); start them or raise the limits, and run the command again; \
             --overwrite sends anyway",
            self.stream
        )))
    }
}

fn amount_of(copy: &Message) -> Amount {
    Amount {
        messages: 1,
        bytes: (copy.subject.len() + copy.wire_bytes()) as u64 + MAX_OVERHEAD_BYTES,
    }
}
