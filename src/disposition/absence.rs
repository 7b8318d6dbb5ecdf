//! Decides when jetsink believes that the document of a DELETE does not exist. A gateway that has
//! lost its route responds with 404 too, so one such response proves nothing. This file reads no
//! clock: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

/// The state of a delete that has not found its document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// The delete has waited for evidence since this time.
    Doubted(Instant),
    /// The same, while the delete is sent again in case the route is back.
    Repeated(Instant),
    /// The delete is sent once more, and is done if it gets the same response.
    Credible,
}

/// The facts that can end the wait of such a delete.
#[derive(Clone, Copy, Debug)]
pub struct AbsenceEvidence {
    /// When the latest write began that has stored a message. The end of a write would not do: its
    /// requests may have succeeded just before the route was lost.
    pub success_began: Option<Instant>,
    /// `delivery.give_up_after`.
    pub limit: Option<Duration>,
    /// A backfill has nothing else left to write.
    pub is_last_work: bool,
}

impl AbsenceEvidence {
    /// Returns whether a delete that is doubted `since` this time gets its last try.
    pub fn ends_doubt(&self, since: Instant, now: Instant) -> bool {
        self.is_last_work
            || self.success_began.is_some_and(|began| began >= since)
            || self.limit.is_some_and(|limit| now - since >= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_success_the_limit_or_the_end_of_a_backfill_ends_the_doubt() {
        let minute = Duration::from_secs(60);
        let earlier = Instant::now();
        let since = earlier + minute;
        let now = since + minute;
        for (success_began, limit, is_last_work, expected) in [
            (None, None, false, false),
            (Some(earlier), Some(2 * minute), false, false),
            (Some(now), None, false, true),
            (None, Some(minute), false, true),
            (None, None, true, true),
        ] {
            let evidence = AbsenceEvidence {
                success_began,
                limit,
                is_last_work,
            };
            assert_eq!(evidence.ends_doubt(since, now), expected, "{evidence:?}");
        }
    }
}
