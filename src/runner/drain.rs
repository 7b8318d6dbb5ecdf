//! The orderly stop: jetsink sends no new pulls, but still receives the messages of open pulls. It writes the
//! messages in memory, and gives back only those that it cannot write. It counts and logs what remains at the
//! deadline.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};
use tracing::{error, info, warn};

use super::core::Core;
use super::round::Work;
use super::{Ended, RunError, Runner};
use crate::delivery::Presence;
use crate::envelope::Identity;

/// How long jetsink asks the stream whether it still has the remaining messages. At most a quarter of
/// `shutdown_timeout`.
const QUESTION: Duration = Duration::from_secs(1);

impl Runner {
    /// Stores or gives back the messages in memory, for `shutdown_timeout` at the most.
    ///
    /// # Errors
    /// Only [`RunError::Bug`].
    pub async fn stop(&mut self, why: &str) -> Result<Ended, RunError> {
        let shutdown_timeout = self.core.settings.shutdown_timeout;
        let question = QUESTION.min(shutdown_timeout / 4);
        let deadline = Instant::now() + shutdown_timeout - question;
        self.core
            .sending_ends
            .get_or_init(|| Instant::now() + shutdown_timeout / 3);
        self.core.draining.store(true, Ordering::Release);
        // Wakes the settlements that wait for the next binding, so that they end: there is no next binding.
        self.core.bound_changed.notify_waiters();
        self.stopping = Some(why.into());
        self.look_around();
        info!(open_pulls = self.source.open_pulls(), "{why}");
        if self.is_routine_probe() {
            // No write has failed, so the messages that have arrived during the probe are written.
            self.hold = None;
        }
        let mut drained = self.drain(deadline, Rejections::MayStay).await?;
        let mut left = not_stored(&self.core, question).await;
        // The stream perhaps no longer has a rejected message without a confirmed dead letter, so jetsink waits for it.
        if drained
            && left
                .iter()
                .any(|(_, presence)| *presence != Presence::Stored)
        {
            drained = self.drain(deadline, Rejections::AreAwaited).await?;
            left = not_stored(&self.core, question).await;
        }
        if !drained && left.is_empty() {
            // Everything in memory is stored, so jetsink need not ask the stream. It waits for the open pulls
            // instead.
            drained = self.drain(deadline + question, Rejections::MayStay).await?;
            left = not_stored(&self.core, Duration::ZERO).await;
        }
        self.report(&left);
        Ok(Ended {
            drained,
            unfinished: left.len(),
        })
    }

    /// Returns whether everything has left the memory before the deadline.
    async fn drain(&mut self, deadline: Instant, rejections: Rejections) -> Result<bool, RunError> {
        let drained = timeout_at(deadline, async {
            loop {
                if self.source.open_pulls() == 0 {
                    self.source.finish();
                }
                self.give_back_what_cannot_be_written();
                self.dispatch();
                if self.has_drained(rejections) {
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

    /// Gives back the messages that cannot be written. During a hold, with an open breaker, behind a failed record
    /// of a strict lane, or when the destination is too slow for the stop, no message can be written. Otherwise only messages that have failed before are given back.
    ///
    /// Does nothing while jetsink has an open pull: the messages would come back through it again and again, until
    /// good messages reach their crash limit.
    fn give_back_what_cannot_be_written(&mut self) {
        if self.source.open_pulls() > 0 || self.core.bound().is_none() {
            return;
        }
        let is_down = self.hold.is_some() || self.is_narrowed();
        if is_down || self.breaker_hold.is_some() || self.lanes.is_blocked() || self.is_cut_short {
            self.give_back_where(|core, identity| core.returnable(identity).is_some());
        } else {
            let core = &self.core;
            let failed = self.retries.extract_if(.., |tried| {
                core.returnable(&tried.record.identity()).is_some()
            });
            let failed = failed.map(Work::Again).collect();
            self.give_back(failed);
        }
    }

    fn has_drained(&self, rejections: Rejections) -> bool {
        let usage = self.core.in_hand.usage();
        let may_stay = match rejections {
            Rejections::MayStay => self.core.parking.lock().stalled,
            Rejections::AreAwaited => 0,
        };
        // A rejected message that stays also keeps those after it from being acknowledged.
        if may_stay > 0 && self.core.settles_together() && self.running == 0 {
            return self.source.open_pulls() == 0
                && self.lanes.is_empty()
                && self.core.in_hand.not_stored().len() <= may_stay;
        }
        self.source.open_pulls() == 0
            && self.tasks.is_empty()
            && self.lanes.is_empty()
            && self.suspects.is_empty()
            && self.unanswered.is_empty()
            && self.retries.is_empty()
            && usage.batches.messages + usage.parked.messages <= may_stay
    }

    fn report(&self, left: &[(Identity, Presence)]) {
        let sequences = |wanted: Presence| {
            let wanted = left.iter().filter(|(_, presence)| *presence == wanted);
            wanted
                .map(|(identity, _)| identity.sequence)
                .collect::<Vec<_>>()
        };
        let (stored, lost, unknown) = (
            sequences(Presence::Stored),
            sequences(Presence::Removed),
            sequences(Presence::Unknown),
        );
        if !stored.is_empty() {
            warn!(
                count = stored.len(),
                "jetsink stops with this many messages that it has not stored. The stream has them, so the server will deliver them again"
            );
        }
        if !unknown.is_empty() {
            let sequences = ranges(&unknown);
            warn!(
                count = unknown.len(),
                sequences,
                "jetsink exits without storing these messages, and cannot ask whether the stream still has them. If it has not, they are lost"
            );
        }
        if !lost.is_empty() {
            self.core.metrics.messages_lost.add(lost.len());
            let sequences = ranges(&lost);
            error!(
                count = lost.len(),
                sequences,
                "messages are lost, unless an earlier delivery of them was stored: the stream no longer has them, and jetsink \
                 could not store them in time"
            );
        }
    }
}

/// The messages in memory that are not stored, and whether the stream still has them.
async fn not_stored(core: &Core, patience: Duration) -> Vec<(Identity, Presence)> {
    let messages = core.in_hand.not_stored();
    let presence = timeout(patience, core.presence(&messages)).await;
    let presence = presence.unwrap_or_else(|_| vec![Presence::Unknown; messages.len()]);
    messages.into_iter().zip(presence).collect()
}

/// What the stop does about rejected messages while the dead-letter stream does not confirm.
#[derive(Clone, Copy, Debug)]
enum Rejections {
    /// jetsink does not wait for them. They stay on their stream.
    MayStay,
    /// jetsink waits for them, since their stream may have removed them.
    AreAwaited,
}

/// Ascending sequences as text, such as `5-24, 30`.
fn ranges(sequences: &[u64]) -> String {
    let mut text = String::new();
    for run in sequences.chunk_by(|one, next| one + 1 == *next) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else {
            continue;
        };
        let comma = if text.is_empty() { "" } else { ", " };
        let run = if first == last {
            format!("{comma}{first}")
        } else {
            format!("{comma}{first}-{last}")
        };
        text.push_str(&run);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::ranges;

    #[test]
    fn sequences_are_named_in_ranges() {
        assert_eq!(ranges(&[5, 6, 7, 9, 11, 12]), "5-7, 9, 11-12");
    }
}
