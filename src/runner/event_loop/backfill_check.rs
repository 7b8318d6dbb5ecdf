//! Checks whether a *backfill*, a run that ends at a given stream sequence, can continue.
//!
//! Without a dead-letter stream, rejected messages can never be settled and stay in memory. A
//! daemon would wait for the stream, but a backfill must end once these messages block it.

use super::Runner;
use crate::backfill::MessagesInMemory;

impl Runner {
    /// Ends a backfill that is blocked, and otherwise lets it ask the server what is left.
    pub(super) fn check_backfill(&mut self) {
        let in_memory = self.backfill_memory();
        let is_blocked = self.is_blocked_by_rejected(in_memory);
        let (Some(backfill), Some(bound)) = (&mut self.backfill, self.context.binding.get()) else {
            return;
        };
        backfill
            .note_refusals(self.dead_letters.lack_stream() && self.output.waits_after_refusals());
        if is_blocked {
            backfill.note_blocked();
        } else {
            backfill.check_if_due(bound, in_memory, self.intake.open_pulls());
        }
    }

    /// Returns how many messages are in memory, and whether none of them can make progress.
    pub(super) fn backfill_memory(&self) -> MessagesInMemory {
        let count = self.messages_in_memory();
        let all_lack_stream = self.dead_letters.lack_stream()
            && count <= self.dead_letters.stalled() + self.output.followers();
        MessagesInMemory {
            count,
            is_idle: count == 0 || all_lack_stream,
        }
    }

    /// Returns whether messages that wait for a missing dead-letter stream prevent further pulls.
    fn is_blocked_by_rejected(&self, in_memory: MessagesInMemory) -> bool {
        if !self.dead_letters.lack_stream() {
            return false;
        }
        // With the ack policy `all`, no later message can be acknowledged, so each run would write
        // them all again.
        self.context.binding.is_ack_all()
            || self.dead_letters.is_parking_full()
            || self.rejection_breaker.is_open()
            || (in_memory.is_idle && self.context.unacked.free().messages == 0)
    }
}
