//! Keeps clean stops from counting towards `delivery.crash_limit`: applies the durable's
//! [`StopNote`] to deliveries, and collects the note that this process leaves when it stops.

use std::sync::Arc;

use jetsink_delivery::{Received, StopNote, StopNotes};
use jetsink_message::envelope::Incarnation;
use parking_lot::Mutex;

use super::binding::Durable;

#[derive(Debug, Default)]
pub(super) struct CleanStops(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `None` where the server's counts apply unchanged.
    notes: Option<Arc<dyn StopNotes>>,
    incarnation: Option<Incarnation>,
    crash_limit: u64,
    max_excused: u64,
    /// Covers the redelivered messages that this process has received, and that may be unsettled.
    unwritten: Option<StopNote>,
}

impl CleanStops {
    pub(super) fn bind(
        &self,
        notes: Option<Arc<dyn StopNotes>>,
        durable: &Durable,
        crash_limit: u64,
    ) {
        let mut state = self.0.lock();
        let is_same_durable = state.incarnation == Some(durable.incarnation);
        *state = State {
            // With the ack policy `all`, each binding restarts the counts.
            notes: notes.filter(|_| !durable.settles_together),
            incarnation: Some(durable.incarnation),
            crash_limit,
            max_excused: max_excused(crash_limit, durable.max_deliver),
            unwritten: state.unwritten.filter(|_| is_same_durable),
        };
    }

    /// Applies the latest note to the deliveries of a pull.
    pub(super) fn excuse(&self, deliveries: &mut [Received]) {
        let mut state = self.0.lock();
        let mut latest = None;
        for received in deliveries {
            if received.envelope().delivery_count > 1
                && let Some(notes) = &state.notes
            {
                let note = *latest.get_or_insert_with(|| notes.latest());
                state.apply(note, received);
            }
        }
    }

    /// Reads the note again, since another daemon can have stopped meanwhile. Returns whether the
    /// message is below the crash limit now.
    pub(super) async fn excuse_again(&self, received: &mut Received) -> bool {
        let notes = self.0.lock().notes.clone();
        let Some(notes) = notes else {
            return false;
        };
        let note = notes.read().await;
        self.0.lock().apply(note, received)
    }

    pub(super) fn note_ack_floor(&self, ack_floor: u64) {
        let mut state = self.0.lock();
        state.unwritten = state.unwritten.and_then(|note| note.above(ack_floor));
    }

    /// Stores the note of this process, if it has one. Only for a clean stop, or when the process
    /// drops its messages after a freeze. Cancel-safe.
    pub(super) async fn write(&self) {
        let due = {
            let state = self.0.lock();
            state.notes.clone().zip(state.unwritten)
        };
        if let Some((notes, note)) = due
            && notes.write(note).await
        {
            self.0.lock().unwritten.take_if(|latest| *latest == note);
        }
    }
}

impl State {
    /// Returns whether the message is below the crash limit. Only then does this process vouch for
    /// it, because it never reads the others.
    fn apply(&mut self, note: StopNote, received: &mut Received) -> bool {
        let own = StopNote {
            sequence: received.identity().sequence,
            deliveries: received.envelope().delivery_count,
        };
        received.excuse(note.excused(own.sequence).min(self.max_excused));
        let is_read = received.counted_deliveries() < self.crash_limit;
        if is_read && self.max_excused > 0 {
            self.unwritten = Some(own.merged(self.unwritten.unwrap_or_default()));
        }
        is_read
    }
}

/// The server knows no note. So a message must still reach the crash limit before `max_deliver`,
/// or it would stay on its stream without a dead letter.
fn max_excused(crash_limit: u64, max_deliver: Option<u64>) -> u64 {
    max_deliver.map_or(u64::MAX, |max_deliver| {
        max_deliver.saturating_sub(crash_limit).saturating_sub(1)
    })
}

#[cfg(test)]
mod tests {
    use jetsink_delivery::BoxFuture;
    use jetsink_doubles::builders::Deliver as _;
    use jetsink_message::envelope::builder;

    use super::*;

    /// A durable whose note has changed since the last response.
    #[derive(Debug)]
    struct Changed {
        latest: StopNote,
        stored: Mutex<StopNote>,
    }

    impl StopNotes for Changed {
        fn latest(&self) -> StopNote {
            self.latest
        }

        fn read(&self) -> BoxFuture<'_, StopNote> {
            Box::pin(std::future::ready(*self.stored.lock()))
        }

        fn write(&self, note: StopNote) -> BoxFuture<'_, bool> {
            *self.stored.lock() = note;
            Box::pin(std::future::ready(true))
        }
    }

    const fn note(sequence: u64, deliveries: u64) -> StopNote {
        StopNote {
            sequence,
            deliveries,
        }
    }

    fn bound(latest: StopNote, stored: StopNote) -> (CleanStops, Arc<Changed>) {
        let durable = Arc::new(Changed {
            latest,
            stored: Mutex::new(stored),
        });
        let state = State {
            notes: Some(Arc::<Changed>::clone(&durable)),
            crash_limit: 10,
            max_excused: u64::MAX,
            ..State::default()
        };
        (CleanStops(Mutex::new(state)), durable)
    }

    fn delivery((sequence, count): (u64, u64)) -> Received {
        builder::envelope(sequence).delivery_count(count).received()
    }

    #[tokio::test]
    async fn a_stop_vouches_only_for_redeliveries_below_the_limit() {
        let (stops, durable) = bound(note(5, 20), note(5, 20));
        let mut pull = [(1, 3), (4, 22), (5, 30), (6, 2), (7, 10), (8, 1)].map(delivery);
        stops.excuse(&mut pull);
        let counts = pull.each_ref().map(Received::counted_deliveries);
        assert_eq!(counts, [1, 2, 10, 2, 10, 1]);
        stops.write().await;
        assert_eq!(*durable.stored.lock(), note(6, 22));
    }

    #[tokio::test]
    async fn settled_messages_need_no_note() {
        let (stops, durable) = bound(note(0, 0), note(0, 0));
        stops.excuse(&mut [delivery((6, 2))]);
        stops.note_ack_floor(6);
        stops.write().await;
        assert_eq!(*durable.stored.lock(), note(0, 0));
    }

    #[tokio::test]
    async fn the_note_of_another_daemon_is_read_before_a_message_is_blamed() {
        let (stops, _durable) = bound(note(0, 0), note(5, 9));
        assert!(stops.excuse_again(&mut delivery((5, 10))).await);
        assert!(!stops.excuse_again(&mut delivery((6, 10))).await);
        assert!(!stops.excuse_again(&mut delivery((5, 19))).await);
    }

    #[test]
    fn a_message_reaches_the_crash_limit_before_the_server_gives_up() {
        let limits = [Some(10), Some(11), Some(50), None];
        assert_eq!(
            limits.map(|max_deliver| max_excused(10, max_deliver)),
            [0, 0, 39, u64::MAX]
        );
    }
}
