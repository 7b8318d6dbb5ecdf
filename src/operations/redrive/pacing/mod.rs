//! Keeps a redrive from outrunning the consumers of a stream with limits.
//!
//! A redrive publishes a *copy* of each rejected message and deletes its dead letter, so the copy
//! is often all that is left. The redrive must not make a limit remove that copy, or any other
//! unread message. This file measures the stream and waits; [`CopyBudget`] decides whether there is
//! room.

pub(super) mod budget;
pub(super) mod demand;
mod room;
mod tail;
pub(super) mod usage;
mod window;

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::text::{counted, on_one_line};
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::StreamInfo;
use jetsink_nats::StreamPages;
use tokio::time::{Instant, sleep};

use self::budget::{CopyBudget, LackOfRoom};
use self::demand::CopyDemand;
use self::room::{Amount, MAX_OVERHEAD_BYTES};
use self::tail::UnreadTail;
use self::usage::{StreamUsage, measure_tail};
use super::pass::RedrivePass;
use crate::dead_letters::DlqError;
use crate::dead_letters::session::DlqSession;
use crate::message::OperationMessage;

/// The redrive gives up if the awaited consumer makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Producers fill the stream too, so its room is measured again after this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Paces the copies for one stream.
#[derive(Debug)]
pub(super) struct Pacing {
    pages: StreamPages,
    budget: CopyBudget,
    measured_at: Instant,
}

impl Pacing {
    /// Measures the stream and counts the copies to send. Returns `None` if no limit can remove an
    /// unread message. `letter` is the first letter for this stream, and `to` is the subject that
    /// the operator has named.
    pub(super) async fn open(
        pass: &mut RedrivePass<'_>,
        stream: &StreamInfo,
        letter: &Summary,
        to: Option<&str>,
    ) -> Result<Option<Self>, DlqError> {
        let config = &stream.config;
        if room::capacity(config) == Amount::UNLIMITED
            && room::subject_capacity(config).is_none()
            && room::short_age(config).is_none()
        {
            return Ok(None);
        }
        let name = &config.name;
        let session = &mut *pass.session;
        session.reporter.stall("counting");
        let source = letter.stream.as_ref();
        let has_several_consumers = stream.state.consumer_count > 1;
        let mut demand =
            CopyDemand::count(session, pass.request, source, to, has_several_consumers).await?;
        if source != Some(name) {
            demand.durables.clear();
        }
        let (pages, _) = StreamPages::open(&session.connection, name).await?;
        let usage = StreamUsage::read(session, &pages, &demand.durables).await?;
        let mut pacing = Self {
            pages,
            measured_at: Instant::now(),
            budget: CopyBudget::new(usage, demand, Instant::now()),
        };
        pacing.measure_messages(session).await;
        if pacing.budget.plan() {
            session.reporter.say(&format!(
                "the limits of stream {name} could remove unread messages, so the redrive sends only \
                 as fast as the consumers read"
            ));
        }
        Ok(Some(pacing))
    }

    /// Whether the redrive waits for this durable.
    pub(super) fn follows(&self, durable: &str) -> bool {
        self.budget.follows(durable)
    }

    /// Reserves the room for a copy if a recent measurement shows enough. Otherwise returns false,
    /// and the caller must use [`Self::reserve`].
    pub(super) fn try_reserve(&mut self, copy: &OperationMessage) -> bool {
        self.measured_at.elapsed() < REFRESH_INTERVAL && self.take(copy).is_ok()
    }

    fn take(&mut self, copy: &OperationMessage) -> Result<(), LackOfRoom> {
        let bytes = (copy.subject.len() + copy.wire_bytes()) as u64 + MAX_OVERHEAD_BYTES;
        self.budget.take(&copy.subject, bytes, Instant::now())
    }

    /// Waits for the room for a copy, and takes it. All earlier copies must be confirmed.
    pub(super) async fn reserve(
        &mut self,
        session: &DlqSession,
        copy: &OperationMessage,
    ) -> Result<(), DlqError> {
        // Only a new low in the backlog of an awaited consumer counts as progress.
        let mut smallest_backlogs = BTreeMap::new();
        let mut progress_at = Instant::now();
        loop {
            let usage =
                StreamUsage::read(session, &self.pages, &self.budget.demand.durables).await?;
            self.budget.update(usage);
            self.measure_messages(session).await;
            self.measured_at = Instant::now();
            let Err(lack) = self.take(copy) else {
                return Ok(());
            };
            let mut consumers = self.budget.usage.consumers.iter();
            let awaited =
                consumers.find(|consumer| lack.consumer.as_ref() == Some(&consumer.info.name));
            let backlog = awaited.map_or(0, |consumer| consumer.info.open());
            let smallest = smallest_backlogs
                .entry(lack.consumer.clone())
                .or_insert(backlog);
            if backlog < *smallest {
                *smallest = backlog;
                progress_at = Instant::now();
            }
            if session.stop.is_cancelled() {
                return Err(DlqError::kept("the redrive was stopped"));
            }
            if progress_at.elapsed() >= STALL_TIMEOUT {
                return Err(self.stalled(&lack, backlog));
            }
            if !self.budget.usage.stream.config.keeps_what_is_settled() {
                // This stream deletes acknowledged messages, so the measured sizes are out of date.
                self.budget.tail = UnreadTail::default();
            }
            session.reporter.stall("waiting for the consumers");
            sleep(POLL_INTERVAL.max(progress_at.elapsed() / 10)).await;
        }
    }

    /// Reads the sizes and subjects of single messages if the stream's totals show too little room.
    /// The totals give only an upper bound for the unread messages.
    async fn measure_messages(&mut self, session: &DlqSession) {
        let budget = &mut self.budget;
        if budget.needs_sizes() && !budget.tail.is_in_use() {
            let first_unread = *budget.unread_sequences().start();
            budget
                .usage
                .measure_settled(&mut self.pages, first_unread)
                .await;
        }
        if let Some(sequences) = budget.tail_to_measure() {
            let tail = std::mem::take(&mut budget.tail);
            let measured =
                Box::pin(measure_tail(session, self.pages.stream(), tail, sequences)).await;
            budget.tail = measured.unwrap_or_default();
        }
    }

    /// Returns the error for a redrive that has waited in vain.
    fn stalled(&self, lack: &LackOfRoom, backlog: u64) -> DlqError {
        let cause = match &lack.consumer {
            Some(name) if backlog > 0 => format!(
                "consumer {name} has not reduced its backlog of {} for {STALL_TIMEOUT:?}",
                counted(backlog, "message")
            ),
            Some(name) => format!("consumer {name} is not running"),
            None => "no consumer reads them".to_owned(),
        };
        DlqError::Stalled(on_one_line(&format!(
            "the {} of stream {} could remove unread messages, and {cause}; let the consumer catch \
             up or raise the limit, and run the command again; --no-pacing sends the copies now, \
             at the risk of losing messages",
            lack.limit,
            self.pages.stream()
        )))
    }
}
