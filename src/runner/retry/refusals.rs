//! A sink that refuses nearly everything is misconfigured: its table has a new column, or its
//! endpoint another format. Then the messages are not to blame, so they get no dead letters and
//! wait until the sink is repaired (adr/0015). But if the sink still stores what it has stored
//! before, the messages are wrong. So are those that it cannot even encode, once it has stored any.
//!
//! A burst of bad messages looks the same, so the wait ends: slowly when the waiting messages fill
//! their room (`breaker.rs`), and at once after `delivery.give_up_after`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::delivery::{Admitted, Committed, Origin};
use crate::disposition::{Fault, Refusal, WaitLimits};
use crate::runner::dead_letters::Parking;
use crate::runner::writer::Writer;

/// How many results count.
const LAST: usize = 20;
/// With this many refusals among the last results, the sink counts as misconfigured.
const MOST: usize = 16;

/// Records with their faults.
pub(in crate::runner) type Failed = Vec<(Admitted, Fault)>;

/// Decides whether a refusal is the fault of its message or of the sink.
#[derive(Debug)]
pub(in crate::runner) struct Refusals {
    /// `dead_letter.breaker` decides instead.
    is_off: bool,
    window: Mutex<Window>,
    /// The sink has stored a message since the start, so its settings fit some messages.
    has_stored: AtomicBool,
    writer: Arc<Writer>,
    parking: Arc<Parking>,
}

/// The last results of the sink. Pure: the caller passes the time.
#[derive(Debug, Default)]
struct Window {
    /// `true` = refused. The newest at the end.
    results: VecDeque<bool>,
    /// Since when refused messages have had to wait. Ends when most messages are stored again.
    keeps_since: Option<Instant>,
}

impl Window {
    fn refused(&self) -> usize {
        self.results
            .iter()
            .filter(|is_refused| **is_refused)
            .count()
    }

    fn note(&mut self, is_refused: bool) {
        if self.results.len() == LAST {
            self.results.pop_front();
        }
        self.results.push_back(is_refused);
        if self.keeps_since.is_some() && self.results.len() - self.refused() > LAST / 2 {
            self.keeps_since = None;
        }
    }

    fn is_past(&self, limit: Option<Duration>, now: Instant) -> bool {
        let end = self.keeps_since.zip(limit);
        end.is_some_and(|(since, limit)| since + limit <= now)
    }

    /// Whether the sink is blamed for a refusal that comes after `more` others.
    fn blames_sink(&self, more: usize, limit: Option<Duration>, now: Instant) -> bool {
        self.refused() + more >= MOST && !self.is_past(limit, now)
    }

    /// Notes a refusal. Returns whether its message waits for the sink.
    fn keeps(&mut self, limit: Option<Duration>, now: Instant) -> bool {
        let keeps = self.blames_sink(0, limit, now);
        if keeps {
            self.keeps_since.get_or_insert(now);
        } else {
            self.note(true);
        }
        keeps
    }
}

impl Refusals {
    pub(in crate::runner) fn new(
        has_breaker: bool,
        writer: &Arc<Writer>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            is_off: has_breaker,
            window: Mutex::default(),
            has_stored: AtomicBool::new(false),
            writer: Arc::clone(writer),
            parking: Arc::clone(parking),
        }
    }

    /// Whether refused messages have had to wait, and the sink has stored little since.
    pub(in crate::runner) fn keeps_messages(&self) -> bool {
        self.window.lock().keeps_since.is_some()
    }

    /// Whether `delivery.give_up_after` has ended that wait.
    pub(in crate::runner) fn has_given_up(&self, limits: &WaitLimits, now: Instant) -> bool {
        self.window.lock().is_past(limits.busy, now)
    }

    /// Lets the next few refusals have their dead letters.
    pub(in crate::runner) fn allow_dead_letters(&self) {
        self.window.lock().results.clear();
    }

    /// Rejects the records of one write that the sink has refused. Returns the other failures in
    /// the order of the write, and the records among which the sink refuses one without saying
    /// which.
    pub(in crate::runner) async fn sort_out(
        &self,
        committed: &[Committed],
        failed: Failed,
        limits: &WaitLimits,
        messages_are_wrong: &mut bool,
    ) -> (Failed, Vec<Admitted>) {
        if !committed.is_empty() {
            self.has_stored.store(true, Ordering::Relaxed);
        }
        let failed = self.reject_unencodable(failed);
        let refused = failed
            .iter()
            .filter(|(_, fault)| fault.is_refusal())
            .count();
        if !*messages_are_wrong && refused > 0 && self.blames_sink(refused, limits) {
            *messages_are_wrong = self.writer.still_accepts().await;
        }
        if *messages_are_wrong {
            *self.window.lock() = Window::default();
        }
        let somewhere = failed
            .iter()
            .filter(|(_, fault)| matches!(fault, Fault::RefusedSomewhere(_)))
            .count();
        let is_searched = somewhere > 1 && !self.blames_sink(0, limits);
        let mut others = Vec::new();
        let mut undecided = Vec::new();
        let mut stored = committed
            .iter()
            .map(|record| record.identity().sequence)
            .peekable();
        for (record, fault) in failed {
            while stored
                .next_if(|sequence| *sequence < record.identity().sequence)
                .is_some()
            {
                self.window.lock().note(false);
            }
            match fault {
                Fault::RefusedSomewhere(_) if is_searched => undecided.push(record),
                // Another write can end the suspicion at any moment, and these records must not all
                // be rejected then.
                Fault::RefusedSomewhere(refusal) if somewhere > 1 => {
                    self.window
                        .lock()
                        .keeps_since
                        .get_or_insert_with(Instant::now);
                    others.push((record, misconfigured(&refusal, limits)));
                }
                Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) => {
                    let may_wait = !self.is_off && !*messages_are_wrong;
                    if may_wait && self.window.lock().keeps(limits.busy, Instant::now()) {
                        others.push((record, misconfigured(&refusal, limits)));
                    } else {
                        reject(&self.parking, &self.writer, record, refusal);
                    }
                }
                fault @ (Fault::Transient { .. }
                | Fault::Throttled { .. }
                | Fault::MissingReference { .. }
                | Fault::Deferred
                | Fault::PlaceDown { .. }
                | Fault::SinkDown { .. }) => others.push((record, fault)),
            }
        }
        let mut window = self.window.lock();
        stored.take(LAST).for_each(|_| window.note(false));
        (others, undecided)
    }

    /// Rejects the records whose refusal does not depend on the destination. Returns the others.
    fn reject_unencodable(&self, failed: Failed) -> Failed {
        if failed.is_empty() || !self.has_stored.load(Ordering::Relaxed) {
            return failed;
        }
        let mut others = Vec::new();
        for (record, fault) in failed {
            if let (Fault::Refused(refusal), Origin::Encoding) = (&fault, record.failure_origin()) {
                reject(&self.parking, &self.writer, record, refusal.clone());
            } else {
                others.push((record, fault));
            }
        }
        others
    }

    /// Whether the sink counts as misconfigured after `more` further refusals.
    fn blames_sink(&self, more: usize, limits: &WaitLimits) -> bool {
        !self.is_off
            && self
                .window
                .lock()
                .blames_sink(more, limits.busy, Instant::now())
    }
}

fn misconfigured(refusal: &Refusal, limits: &WaitLimits) -> Fault {
    let remedy = match (limits.busy, limits.exemption) {
        (Some(_), _) => "they get their dead letters after delivery.give_up_after",
        (None, None) => "set delivery.give_up_after to a short time such as \"1m\", and restart",
        (None, Some(_)) => "set dead_letter.breaker",
    };
    Fault::sink_down(format!(
        "the sink refuses nearly every message, so jetsink keeps the others and tries again; if the \
         messages are wrong and not the sink, {remedy}; the last refusal: {}",
        refusal.detail
    ))
}

/// Rejects a record that the sink refuses.
pub(in crate::runner) fn reject(
    parking: &Parking,
    writer: &Writer,
    record: Admitted,
    refusal: Refusal,
) {
    warn!(
        stream_sequence = record.identity().sequence,
        subject = record.envelope().subject,
        reason = %refusal.reason,
        error = refusal.detail,
        sink = writer.sink_name(),
        "the sink refuses the message, so it needs a dead letter"
    );
    parking.reject(record.refuse(refusal));
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Option<Duration> = Some(Duration::from_secs(60));

    /// Notes results: `.` stored, `x` refused. Returns for how many refusals the sink is to blame.
    fn note(window: &mut Window, results: &str, now: Instant) -> usize {
        let mut kept = 0;
        for result in results.chars() {
            if result == 'x' {
                kept += usize::from(window.keeps(LIMIT, now));
            } else {
                window.note(false);
            }
        }
        kept
    }

    #[test]
    fn a_sink_that_refuses_nearly_everything_is_to_blame_until_it_stores_again() {
        let (mut window, now) = (Window::default(), Instant::now());
        assert_eq!(note(&mut window, &"x.xx".repeat(100), now), 0);
        assert_eq!(note(&mut window, &"....".repeat(5), now), 0);
        assert_eq!(note(&mut window, &"x".repeat(30), now), 14);
        assert_eq!(note(&mut window, ".....xxx", now), 0);
    }

    #[test]
    fn after_the_limit_no_refusal_waits_until_most_messages_are_stored_again() {
        let (mut window, now) = (Window::default(), Instant::now());
        assert_eq!(note(&mut window, &"x".repeat(30), now), 14);
        let later = now + LIMIT.unwrap();
        assert_eq!(note(&mut window, &"xxxxxxxxx.".repeat(30), later), 0);
        assert_eq!(note(&mut window, &".".repeat(20), later), 0);
        assert_eq!(note(&mut window, &"x".repeat(30), later), 14);
    }
}
