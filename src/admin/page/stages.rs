//! The way of a message, with the counts at each stage.

use std::time::Duration;

use jetsink_diagnostics::{Code, Part};

use super::class;
use crate::human::{self, count};
use crate::status::Status;

/// One box of the diagram.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) title: &'static str,
    /// The class of the worst problem at this stage; empty without one.
    pub(super) tone: &'static str,
    pub(super) figure: String,
    /// What the figure counts.
    pub(super) unit: &'static str,
    pub(super) notes: Vec<String>,
}

/// The stages in the order of the diagram.
pub(super) fn of(status: &Status) -> Vec<Stage> {
    let (totals, rates) = (&status.totals, &status.rates);
    let problems = status.problems();
    let tone = |part| {
        let is_here = |code: &str| {
            Code::named(code)
                .and_then(Code::row)
                .is_some_and(|row| row.part == part)
        };
        let here = problems.iter().find(|(_, one)| is_here(&one.reason));
        here.map_or("", |(tone, _)| class(*tone))
    };
    let read = |at: &Option<String>| at.as_ref().map(|at| format!("as of {}", status.ago(at)));
    if status.watches {
        return vec![
            Stage {
                title: "Application",
                tone: tone(Part::Consumer),
                figure: status.rejected_count(),
                unit: "failed",
                notes: present([if_any(
                    status.dead_letters.waiting,
                    "waiting for a dead letter",
                )]),
            },
            Stage {
                title: "Dead letters",
                tone: tone(Part::DeadLetters),
                figure: status.depth(),
                unit: "stored for this durable",
                notes: present([read(&status.dead_letters.read)]),
            },
        ];
    }
    vec![
        Stage {
            title: "Stream",
            tone: tone(Part::Stream),
            figure: status.waiting(),
            unit: "waiting",
            notes: present([
                Some(status.stream_size()),
                read(&status.stream.read),
                time_left(status),
            ]),
        },
        Stage {
            title: "Consumer",
            tone: tone(Part::Consumer),
            figure: count(totals.received),
            unit: "received",
            notes: present([
                Some(human::rate(rates.received)),
                Some(format!("{} in flight", count(totals.in_flight))),
                if_any(totals.redelivered, "redelivered"),
            ]),
        },
        Stage {
            title: "Checks",
            tone: tone(Part::Checks),
            figure: count(totals.rejected),
            unit: "rejected by a check",
            notes: vec![format!("{} skipped by a transform", count(totals.skipped))],
        },
        Stage {
            title: "Sink",
            tone: tone(Part::Sink),
            figure: count(totals.stored),
            unit: "stored",
            notes: present([
                Some(format!(
                    "{}, {} in total",
                    human::rate(rates.stored),
                    human::bytes(totals.stored_bytes)
                )),
                Some(status.last_write()),
                if_any(totals.retrying, "waiting for a retry"),
                if_any(totals.refused, "refused"),
            ]),
        },
        Stage {
            title: "Dead letters",
            tone: tone(Part::DeadLetters),
            figure: status.dead_letter_count(),
            unit: "in the dead-letter stream",
            notes: present([
                Some(read(&status.dead_letters.read).map_or_else(
                    || "not configured, or not readable".to_owned(),
                    |read| format!("from all runs and pipelines that use it, {read}"),
                )),
                status
                    .dead_letters
                    .depth
                    .map(|depth| format!("{} of this durable", count(depth))),
                if_any(status.dead_letters.waiting, "waiting to be published"),
            ]),
        },
    ]
}

fn time_left(status: &Status) -> Option<String> {
    let seconds = status.flow.caught_up_in_seconds?;
    let left = human::duration(Duration::from_secs(seconds));
    (status.ready && seconds >= 10).then(|| format!("caught up in about {left}"))
}

fn if_any(number: u64, what: &str) -> Option<String> {
    (number > 0).then(|| format!("{} {what}", count(number)))
}

fn present<const N: usize>(notes: [Option<String>; N]) -> Vec<String> {
    notes.into_iter().flatten().collect()
}
