//! Plays the same schedules on the model and on a real server. Both must deliver the same messages.
//!
//! The test acts in the first 100 ms of a turn. Ack waits and delays of naks end 160 to 260 ms after the beginning of a later
//! turn, so never during a move.
//!
//! Messages that become due in the same turn have no fixed order: the server sorts only those that one tick of its timer finds.
//! So [`Move::Pull`] takes all due messages, and only [`with_ordered_redeliveries`] compares their order.

mod on_model;
mod on_server;

use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_harness::{Server, ServerPlan};

/// The time from one turn of a schedule to the next.
const TURN: Duration = Duration::from_millis(400);
const ACK_WAIT: Duration = Duration::from_millis(960);
const NAK_DELAY: Duration = Duration::from_millis(560);

#[derive(Clone, Copy, Debug)]
enum Verb {
    Ack,
    Nak,
    NakLater,
    Term,
    InProgress,
}

#[derive(Clone, Copy, Debug)]
enum Move {
    Publish,
    /// Pulls this many messages, and repeats the pull until [no redelivery is due](pull_all_due).
    Pull(usize),
    /// Pulls one message, even if more are due.
    PullFirst,
    /// Settles the n-th message in memory, counted in a circle. Does nothing when there is none.
    Say(usize, Verb),
    /// Resets the durable to this sequence, and drops the messages in memory.
    Reset(u64),
}

#[derive(Clone, Debug)]
struct Schedule {
    name: String,
    max_deliver: Option<u64>,
    max_ack_pending: usize,
    work_queue: bool,
    turns: Vec<Vec<Move>>,
}

/// The result of playing a schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct FetchResult {
    /// Every pull: stream sequence and delivered count, sorted.
    pulls: Vec<Vec<(u64, u64)>>,
    /// The state of the durable at the end: unsettled, undelivered, ack floor, delivered.
    facts: (u64, u64, u64, u64),
    /// Messages left in the stream.
    kept: u64,
}

impl Schedule {
    /// The ack floor, where it is comparable: the server moves it past exhausted messages at a time of its own.
    fn floor(&self, floor: u64) -> u64 {
        if self.max_deliver.is_none() { floor } else { 0 }
    }

    fn seeded(seed: u64) -> Self {
        let rng = &mut Rng::seeded(seed);
        let below = |rng: &mut Rng, bound: u64| usize::try_from(rng.below(bound)).unwrap();
        let turns = (0..16)
            .map(|_| {
                (0..=below(rng, 4))
                    .map(|_| match rng.below(10) {
                        0..2 => Move::Publish,
                        2..6 => Move::Pull(1 + below(rng, 4)),
                        _ => {
                            let verb = [
                                Verb::Ack,
                                Verb::Nak,
                                Verb::NakLater,
                                Verb::Term,
                                Verb::InProgress,
                            ][below(rng, 5)];
                            Move::Say(below(rng, 8), verb)
                        }
                    })
                    .collect()
            })
            .collect();
        Self {
            name: format!("seed{seed}"),
            max_deliver: [None, None, Some(2), Some(3)][below(rng, 4)],
            max_ack_pending: [2, 4, 1000][below(rng, 3)],
            work_queue: below(rng, 3) == 0,
            turns,
        }
    }
}

/// Repeats a pull of `batch` messages while redeliveries fill it. The server sends them before new messages, so none is left.
async fn pull_all_due(
    batch: usize,
    mut pull: impl AsyncFnMut() -> Vec<(u64, u64)>,
) -> Vec<(u64, u64)> {
    let mut seen = Vec::new();
    loop {
        let pulled = pull().await;
        seen.extend(&pulled);
        if pulled.len() < batch || pulled.iter().any(|&(_, count)| count == 1) {
            seen.sort_unstable();
            return seen;
        }
    }
}

/// A schedule with every kind of settlement, and with quiet turns in which ack waits end.
fn by_hand() -> Schedule {
    let quiet = Vec::new;
    Schedule {
        name: "by-hand".into(),
        max_deliver: Some(3),
        max_ack_pending: 4,
        work_queue: false,
        turns: vec![
            vec![
                Move::Publish,
                Move::Publish,
                Move::Publish,
                Move::Publish,
                Move::Publish,
                Move::Pull(5),
            ],
            vec![
                Move::Say(0, Verb::Ack),
                Move::Say(0, Verb::NakLater),
                Move::Say(1, Verb::InProgress),
                Move::Pull(5),
            ],
            vec![Move::Pull(5), Move::Say(2, Verb::Term)],
            vec![Move::Pull(2)],
            vec![Move::Pull(5)],
            quiet(),
            quiet(),
            vec![Move::Pull(1), Move::Say(0, Verb::Nak), Move::Pull(5)],
            quiet(),
            quiet(),
            quiet(),
            vec![Move::Pull(5)],
            quiet(),
            quiet(),
            quiet(),
            vec![Move::Pull(5)],
        ],
    }
}

/// A reset behind messages that are settled, redelivered and in flight.
fn with_reset() -> Schedule {
    Schedule {
        name: "reset".into(),
        max_deliver: None,
        max_ack_pending: 1000,
        work_queue: false,
        turns: vec![
            vec![Move::Publish; 6],
            vec![
                Move::Pull(5),
                Move::Say(0, Verb::Ack),
                Move::Say(0, Verb::Ack),
                Move::Say(0, Verb::Nak),
            ],
            vec![Move::Pull(1), Move::Reset(2)],
            vec![Move::Pull(3), Move::Say(0, Verb::Ack)],
        ],
    }
}

/// Messages become due against the order of their sequences: first by naks, and then by ack waits that end in different turns.
fn with_ordered_redeliveries() -> Schedule {
    let quiet = Vec::new;
    Schedule {
        name: "order".into(),
        max_deliver: None,
        max_ack_pending: 1000,
        work_queue: false,
        turns: vec![
            vec![Move::Publish; 3],
            vec![
                Move::Pull(3),
                Move::Say(2, Verb::Nak),
                Move::Say(0, Verb::Nak),
                Move::Say(0, Verb::Nak),
                Move::PullFirst,
            ],
            vec![Move::PullFirst],
            vec![Move::PullFirst],
            quiet(),
            quiet(),
            vec![Move::PullFirst; 3],
        ],
    }
}

mod timing {
    use super::*;

    #[test]
    fn the_model_does_what_the_real_server_does() {
        let schedules: Vec<_> = [by_hand(), with_reset(), with_ordered_redeliveries()]
            .into_iter()
            .chain((1..=20).map(Schedule::seeded))
            .collect();
        let expected = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .expect("a runtime")
            .block_on(on_server::play_all(&schedules));
        for (schedule, expected) in schedules.iter().zip(expected) {
            let seen = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .expect("a runtime")
                .block_on(on_model::play(schedule));
            assert_eq!(
                seen, expected,
                "left the model, right the server: {schedule:#?}"
            );
        }
    }
}
