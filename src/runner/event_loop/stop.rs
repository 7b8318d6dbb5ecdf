//! The graceful stop: drains the messages in memory, reports those that remain, and releases the
//! pin of a pinned durable, all within `delivery.shutdown_timeout`.
//!
//! The timeout has three deadlines. After a third, batches that need several writes send no more.
//! Shortly before the end, the drain stops, so no write begins that would probably last longer. In
//! the remaining time jetsink asks the stream whether it still has the unfinished messages, to
//! report those that are lost.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::debug;

use super::Runner;
use crate::clean_stops::CleanStops;
use crate::outcome::{Ended, RunError};
use crate::unacked::MemoryLoad;
use crate::unfinished::UnfinishedMessages;

/// The time that the stop reserves to ask the stream whether it still has the unfinished messages.
/// At most a quarter of `delivery.shutdown_timeout`.
const PRESENCE_CHECK_TIME: Duration = Duration::from_secs(1);
/// How long the stop tries to give up the pin, within `delivery.shutdown_timeout`.
const UNPIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the stop waits to store its note.
const NOTE_TIMEOUT: Duration = Duration::from_secs(2);
/// Batches that need several writes are continued for this fraction of the timeout.
const SENDING_TIME_DIVISOR: u32 = 3;

/// What the stop does about rejected messages while the dead-letter stream does not confirm.
#[derive(Clone, Copy, Debug)]
enum StalledLetters {
    /// jetsink does not wait for them. They stay on their stream.
    Skip,
    /// jetsink waits for them, since their stream may have removed them.
    Await,
}

impl Runner {
    /// Stores or gives back the messages in memory, for `shutdown_timeout` at the most.
    ///
    /// It sends no new pulls, but still receives the messages of open ones. It gives back only the
    /// messages that it cannot write, and counts and logs what remains at the deadline.
    ///
    /// # Errors
    /// Only [`RunError::Bug`].
    pub async fn stop(&mut self, why: &str) -> Result<Ended, RunError> {
        let now = Instant::now();
        let shutdown_timeout = self.context.settings.shutdown_timeout;
        let sending_deadline = now + shutdown_timeout / SENDING_TIME_DIVISOR;
        let final_deadline = now + shutdown_timeout;
        let drain_deadline = final_deadline - PRESENCE_CHECK_TIME.min(shutdown_timeout / 4);

        self.output.begin_stop(sending_deadline, drain_deadline);
        self.end_standby(now);
        self.context.binding.forbid_rebinding();
        self.flow_control.begin_stop(why);
        self.update_flow();
        debug!(open_pulls = self.intake.open_pulls(), "{why}");
        // Closing a pull can lose a delivery, and its redelivery would break a strict order.
        if !self.context.settings.strict {
            self.intake.close_pulls_when_idle();
        }
        self.output.skip_routine_probe();

        // Another daemon can get a returned message at once, and must find the note by then.
        note_clean_stop(&self.context.clean_stops, now + shutdown_timeout / 4).await;
        let (drained, unfinished) = self
            .drain_and_check_stream(drain_deadline, final_deadline)
            .await?;
        unfinished.report(&self.context.metrics);
        // The open pulls can have brought further redeliveries.
        note_clean_stop(&self.context.clean_stops, final_deadline).await;
        let unpin_deadline = (Instant::now() + UNPIN_TIMEOUT).min(final_deadline);
        // If this fails, the server ends the pin after `priority_timeout`.
        let _timed_out = timeout_at(unpin_deadline, self.intake.unpin()).await;
        Ok(Ended {
            drained,
            unfinished: unfinished.count(),
            has_lost_nothing: unfinished.are_on_the_stream(),
        })
    }

    /// Drains the memory, and continues if the remaining messages make that worthwhile. Returns
    /// whether the last drain ended in time, and the messages that are not stored.
    async fn drain_and_check_stream(
        &mut self,
        drain_deadline: Instant,
        final_deadline: Instant,
    ) -> Result<(bool, UnfinishedMessages), RunError> {
        let context = Arc::clone(&self.context);
        let find_unfinished =
            || UnfinishedMessages::find(&context.unacked, &context.binding, final_deadline);

        let mut drained = self.drain(drain_deadline, StalledLetters::Skip).await?;
        let mut unfinished = find_unfinished().await;

        // A rejected message can be the only copy, so jetsink waits for its dead letter.
        let may_lose_rejected_messages = drained && !unfinished.are_on_the_stream();
        if may_lose_rejected_messages {
            drained = self.drain(drain_deadline, StalledLetters::Await).await?;
            unfinished = find_unfinished().await;
        }

        let only_pulls_or_acks_remain = !drained && unfinished.count() == 0;
        if only_pulls_or_acks_remain {
            // The stream need not be asked, so the drain can use the time reserved for that.
            drained = self.drain(final_deadline, StalledLetters::Skip).await?;
            unfinished = find_unfinished().await;
        }
        Ok((drained, unfinished))
    }

    /// Runs the event loop without new pulls until all messages are stored or given back. Returns
    /// false if the deadline comes first.
    async fn drain(
        &mut self,
        deadline: Instant,
        stalled: StalledLetters,
    ) -> Result<bool, RunError> {
        let drained = timeout_at(deadline, async {
            loop {
                // Through an open pull the returned messages would come back again and again, until
                // good messages reach their crash limit.
                if !self.intake.has_open_pulls() {
                    self.intake.note_last_pull_ended();
                    if self.dead_letters.stalled() > 0 {
                        self.output.give_back_behind_rejected();
                    }
                    self.intake.flush_probation_batch(&mut self.output);
                    self.intake.catch_up_mut().give_back(&mut self.output);
                    self.give_back_what_cannot_be_written();
                }
                // Rounds would only return their messages, which must wait for the last pull.
                let is_writing_over = self.output.is_writing_over(Instant::now());
                if !(is_writing_over && self.intake.has_open_pulls()) {
                    self.start_due_rounds();
                }
                if self.has_drained(stalled) {
                    return Ok(true);
                }
                // The binding can end meanwhile. The messages are written all the same.
                if let Err(error @ RunError::Bug(_)) = self.step().await {
                    return Err(error);
                }
            }
        });
        drained.await.unwrap_or(Ok(false))
    }

    /// Gives back all queued messages if no write can proceed, and otherwise only the failed
    /// messages.
    fn give_back_what_cannot_be_written(&mut self) {
        if self.context.binding.get().is_none() {
            return;
        }
        if self.output.is_blocked()
            || self.rejection_breaker.is_open()
            || self.has_keys_behind_dead_letters()
        {
            self.intake.give_back_pending_lookups();
            self.output.give_back_all();
        } else {
            self.output.give_back_failed();
        }
    }

    /// Returns whether the stop has no pull, write or settlement left to wait for.
    fn has_drained(&self, stalled: StalledLetters) -> bool {
        let output = self.output.status();
        let MemoryLoad { batches, parked } = self.context.unacked.usage();
        let may_stay = match stalled {
            StalledLetters::Skip => self.dead_letters.stalled() + self.output.held_acks(),
            StalledLetters::Await => 0,
        };
        // A rejected message that stays also keeps those after it from being acknowledged.
        if may_stay > 0 && self.context.binding.is_ack_all() && !output.is_writing {
            return !self.intake.has_open_pulls()
                && !output.has_batches
                && self.context.unacked.not_stored().len() <= may_stay;
        }
        self.intake.is_idle() && output.is_idle && batches.messages + parked.messages <= may_stay
    }
}

/// Stores the note of this stop. If that fails, the stop counts towards the crash limit.
async fn note_clean_stop(clean_stops: &CleanStops, deadline: Instant) {
    let deadline = deadline.min(Instant::now() + NOTE_TIMEOUT);
    let _timed_out = timeout_at(deadline, clean_stops.write()).await;
}
