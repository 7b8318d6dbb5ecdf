//! Takes the lock of the dead-letter stream, and waits while another redrive has it.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_jetstream::api::StreamConfig;
use jetsink_nats::{ApiError, LOCK_LIFETIME, LockConsumer, LockOwner, NatsError};
use tokio::time::{Instant, sleep};

use super::lease::HeldLock;
use super::{Locking, RedriveLock, holder};
use crate::dead_letters::session::DlqSession;
use crate::dead_letters::{DlqError, OverlapError};
use crate::redrive::RedriveRequest;

const BACKOFF: Backoff = Backoff::between(Duration::from_millis(100), Duration::from_secs(1));
/// How long the requests for the lock may keep failing, as they do during an election.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait ends if the other redrive deletes no letter for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct AcquiredLock {
    pub(crate) lock: RedriveLock,
    /// Another redrive has run meanwhile, and may have taken some of the chosen letters.
    pub(crate) has_waited: bool,
}

/// The result of one attempt.
enum Attempt {
    Taken { renewed_at: Instant },
    Busy { token: u64 },
}

/// Returns when the redrive may begin: with the lock, or with a warning if the operator or the
/// stream rules it out.
pub(crate) async fn acquire(
    session: &DlqSession,
    request: &RedriveRequest,
) -> Result<AcquiredLock, DlqError> {
    let stream = session.connection.stream(session.pages.stream()).await;
    let stream = stream.map_err(NatsError::from)?;
    if let Some(cause) = reason_against_lock(request.locking, &stream.config) {
        return Ok(AcquiredLock {
            lock: unlocked(session, &stream.config, cause),
            has_waited: false,
        });
    }
    let consumer = LockConsumer::new(&session.connection, &stream);
    let mut wait: Option<LockWait> = None;
    let mut announced = None;
    let mut failing_since = None;
    let mut attempts = 0;
    let lock = loop {
        let description = holder::describe(&request.chosen);
        match attempt(&consumer, &description, wait.is_some()).await {
            Ok(Attempt::Taken { renewed_at }) => {
                break RedriveLock::Held(Box::new(HeldLock::new(consumer, renewed_at)));
            }
            Ok(Attempt::Busy { token }) => {
                failing_since = None;
                if announced.replace(token) != Some(token) {
                    announce_wait(session, &consumer).await;
                }
                let wait = wait.get_or_insert_with(|| LockWait::new(Instant::now()));
                wait.observe(progress(session, token).await, Instant::now())?;
            }
            Err(error) => {
                let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
                match after_failure(&error, wait.is_some(), failing_for) {
                    AfterFailure::Retry => {}
                    AfterFailure::GiveUp => return Err(NatsError::from(error).into()),
                    AfterFailure::Refuse => {
                        consumer.release().await;
                        return Err(DlqError::refused(format!(
                            "nothing was sent, since the redrive cannot lock the dead-letter stream: {error}. If no other \
                             redrive runs, jetsink dlq redrive --no-lock does without the lock"
                        )));
                    }
                }
            }
        }
        attempts += 1;
        let pause = sleep(BACKOFF.delay(attempts, &mut Rng::random()));
        if session.stop.run_until_cancelled(pause).await.is_none() {
            return Err(OverlapError::WaitCancelled.into());
        }
    };
    Ok(AcquiredLock {
        lock,
        has_waited: wait.is_some(),
    })
}

fn reason_against_lock(locking: Locking, stream: &StreamConfig) -> Option<&'static str> {
    match locking {
        Locking::WithoutLock => Some(
            "with --no-lock, two redrives that select the same dead letters can send them twice, \
             and two that write to the same URL or key can set its value back",
        ),
        Locking::WaitForLock if !stream.tolerates_temporary_consumers() => Some(
            "a consumer could harm a work queue, an interest stream or a stream with max_consumers",
        ),
        Locking::WaitForLock => None,
    }
}

async fn attempt(
    consumer: &LockConsumer,
    description: &str,
    has_seen_other: bool,
) -> Result<Attempt, ApiError> {
    match consumer.owner().await? {
        LockOwner::Other(token) => return Ok(Attempt::Busy { token }),
        LockOwner::Nobody => {
            if has_seen_other {
                consumer.await_cleanup().await;
            }
            consumer.create(description).await?;
        }
        // An earlier attempt has created the consumer, and then failed.
        LockOwner::This => {}
    }
    let renewed_at = Instant::now();
    consumer.renew().await?;
    match consumer.owner().await? {
        LockOwner::This => Ok(Attempt::Taken { renewed_at }),
        LockOwner::Other(token) => Ok(Attempt::Busy { token }),
        LockOwner::Nobody => Err(ApiError::ConsumerNotFound),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterFailure {
    Retry,
    /// The operator can remove the cause, or decide to do without the lock.
    Refuse,
    GiveUp,
}

/// Decides what follows a failed attempt. After another redrive was seen, a server that does not
/// respond is no reason to advise `--no-lock`.
fn after_failure(error: &ApiError, has_seen_other: bool, failing_for: Duration) -> AfterFailure {
    let is_final = matches!(error, ApiError::Denied(_) | ApiError::Refused(_));
    // An import or a leaf link that leaves a subject out reports no denial.
    let is_left_out = matches!(error, ApiError::NoResponders(_)) && !has_seen_other;
    if is_final || is_left_out {
        AfterFailure::Refuse
    } else if failing_for < FAILURE_TIMEOUT {
        AfterFailure::Retry
    } else if has_seen_other {
        AfterFailure::GiveUp
    } else {
        AfterFailure::Refuse
    }
}

fn unlocked(session: &DlqSession, stream: &StreamConfig, cause: &str) -> RedriveLock {
    session.reporter.warn(&format!(
        "this redrive has no lock, so run no other redrive of stream {} beside it: {cause}",
        stream.name
    ));
    RedriveLock::Unlocked {
        max_age: (stream.max_age > 0).then(|| Duration::from_nanos(stream.max_age)),
    }
}

async fn announce_wait(session: &DlqSession, consumer: &LockConsumer) {
    let description = consumer.description().await.unwrap_or_default();
    let holder = holder::named_in(&description).map(|holder| format!(" ({holder})"));
    session.reporter.say(&format!(
        "waiting for another redrive of stream {}{}; if it was killed, its lock expires after {LOCK_LIFETIME:?}; \
         if it sends other dead letters, jetsink dlq redrive --no-lock runs beside it",
        session.pages.stream(),
        holder.unwrap_or_default()
    ));
    session.reporter.begin("waiting for another redrive", None);
}

/// `None` if the stream cannot be read now.
async fn progress(session: &DlqSession, token: u64) -> Option<OwnerProgress> {
    let stream = session.connection.stream(session.pages.stream()).await;
    let state = stream.ok()?.state;
    Some(OwnerProgress {
        token,
        removed_letters: state.last_seq.saturating_sub(state.messages),
    })
}

/// Changes when a letter is deleted, and when the lock passes to a third redrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OwnerProgress {
    token: u64,
    removed_letters: u64,
}

/// The wait for another redrive.
struct LockWait {
    progress: Option<OwnerProgress>,
    progress_at: Instant,
}

impl LockWait {
    const fn new(now: Instant) -> Self {
        Self {
            progress: None,
            progress_at: now,
        }
    }

    /// Fails if the other redrive has made no progress for too long.
    fn observe(&mut self, seen: Option<OwnerProgress>, now: Instant) -> Result<(), OverlapError> {
        if seen.is_some() && seen != self.progress {
            self.progress = seen;
            self.progress_at = now;
        }
        if now >= self.progress_at + STALL_TIMEOUT {
            return Err(OverlapError::OtherStalled(STALL_TIMEOUT));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_waits_as_long_as_the_other_makes_progress() {
        let seen = |token, removed_letters| {
            Some(OwnerProgress {
                token,
                removed_letters,
            })
        };
        let mut now = Instant::now();
        let mut wait = LockWait::new(now);
        for progress in [seen(1, 0), seen(1, 1), None, seen(2, 1), seen(2, 1)] {
            now += STALL_TIMEOUT / 2;
            assert_eq!(wait.observe(progress, now), Ok(()), "{progress:?}");
        }
        now += STALL_TIMEOUT / 2;
        let stalled = Err(OverlapError::OtherStalled(STALL_TIMEOUT));
        assert_eq!(wait.observe(seen(2, 1), now), stalled);
        assert_eq!(wait.observe(None, now), stalled);
    }

    #[test]
    fn a_failed_lock_never_lets_a_redrive_run() {
        use AfterFailure::{GiveUp, Refuse, Retry};
        // At first and after the timeout; alone, and then with another redrive.
        for (error, expected) in [
            (ApiError::Denied(String::new()), [Refuse; 4]),
            (
                ApiError::NoResponders(String::new()),
                [Refuse, Refuse, Retry, GiveUp],
            ),
            (
                ApiError::TimedOut(String::new()),
                [Retry, Refuse, Retry, GiveUp],
            ),
        ] {
            let decided = [false, true].map(|has_seen_other| {
                [Duration::ZERO, FAILURE_TIMEOUT]
                    .map(|failing_for| after_failure(&error, has_seen_other, failing_for))
            });
            assert_eq!(decided.as_flattened(), expected, "{error}");
        }
    }
}
