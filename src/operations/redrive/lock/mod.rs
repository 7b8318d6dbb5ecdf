//! Keeps two redrives of one dead-letter stream from sending the same letter (adr/0038).
//!
//! `acquire` waits for the stream's lock, `holder` says in it who has it, and `lease` keeps it. A
//! redrive that runs without the lock stops at the first sign of another redrive.

mod acquire;
mod holder;
pub(super) mod lease;

use std::time::Duration;

use jetsink_base::clock::Timestamp;

pub(super) use self::acquire::acquire;
use self::lease::HeldLock;
use crate::dead_letters::OverlapError;
use crate::dead_letters::letter::Letter;

/// Whether a redrive asks for the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locking {
    WaitForLock,
    WithoutLock,
}

/// What protects a redrive from other redrives.
pub(crate) enum RedriveLock {
    Held(Box<HeldLock>),
    /// The redrive has no lock. `max_age` is that of the dead-letter stream.
    Unlocked {
        max_age: Option<Duration>,
    },
    /// The redrive must send nothing more.
    Stopped(OverlapError),
}

impl RedriveLock {
    pub(super) const FOR_DRY_RUN: Self = Self::Unlocked { max_age: None };

    /// Fails if another redrive may be sending the same letters. Call this before each write.
    pub(super) async fn permit_write(&mut self) -> Result<(), OverlapError> {
        if let Self::Held(lock) = self
            && !lock.is_still_held().await
        {
            *self = Self::Stopped(OverlapError::LockLost);
        }
        self.require_running()
    }

    /// Fails if the redrive has been stopped already.
    pub(super) const fn require_running(&self) -> Result<(), OverlapError> {
        match self {
            Self::Held(_) | Self::Unlocked { .. } => Ok(()),
            Self::Stopped(cause) => Err(*cause),
        }
    }

    /// Notes that a letter was gone after its message had been sent. That stops a redrive without
    /// a lock, unless the letter has expired.
    pub(super) fn note_gone(&mut self, letter: &Letter, now: Timestamp) {
        if let Self::Unlocked { max_age } = self
            && max_age.is_none_or(|max_age| now < letter.stored_at.plus(max_age))
        {
            *self = Self::Stopped(OverlapError::LetterTaken(letter.sequence));
        }
    }

    /// Lets the next redrive begin.
    pub(super) async fn release(self) {
        if let Self::Held(lock) = self {
            lock.release().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_dead_letter::Summary;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_letter_that_is_gone_stops_an_unlocked_redrive_unless_it_has_expired() {
        let letter = Letter {
            sequence: 7,
            others: Vec::new(),
            next: None,
            shares_parts: false,
            stored_at: Timestamp(0),
            summary: Summary::default(),
        };
        let stopped = Err(OverlapError::LetterTaken(7));
        for (max_age, expected) in [
            (None, stopped),
            (Some(2 * HOUR), stopped),
            (Some(HOUR), Ok(())),
        ] {
            let mut lock = RedriveLock::Unlocked { max_age };
            lock.note_gone(&letter, Timestamp(0).plus(HOUR));
            assert_eq!(lock.require_running(), expected, "{max_age:?}");
        }
    }
}
