//! Runs the decisions of a redrive against seeded histories, without a server. An operator redrives
//! once with any selection, and then follows all advice that names no risk. A second redrive can
//! start during the first.
//!
//! The test asserts both sides: the redrive does no harm, and it sends every letter that the rules
//! of docs/reference/redrives.md call safe. `JETSINK_REDRIVE_SEEDS` sets the number of seeds.

mod overlap;
mod redrive;
mod rules;
mod world;

use std::collections::BTreeMap;

use self::overlap::Overlap;
use self::redrive::{ModelRedrive, RunPlan};
use self::world::ModelWorld;
use super::overwrites::versions::WritePath;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// A target ends at an older version than it once had, and no race was reported.
    TargetWentBack,
    /// A patch has overtaken an older letter, whose part the target can no longer get.
    PatchLost,
    /// A copy has made a limit remove an unread message.
    MessageLost,
    /// A letter was sent after another redrive had sent and deleted it.
    SentTwice,
    /// A redrive has stopped although it still had its lock.
    NeedlessStop,
    SafeLetterKept,
    NeedlessStall,
}

fn run_seed(seed: u64) -> ModelWorld {
    let mut world = ModelWorld::draw(seed);
    let first = RunPlan::draw(&mut world);
    let overlap = Overlap::draw(&mut world);
    let has_advice = ModelRedrive::run(&mut world, first, overlap);
    if has_advice {
        let advised = RunPlan {
            path: WritePath::Direct,
            selected_percent: 100,
            refused_percent: 0,
            ..first
        };
        ModelRedrive::run(&mut world, advised, None);
    }
    world
}

#[test]
fn a_redrive_does_no_harm_and_sends_every_safe_letter() {
    let seeds = std::env::var("JETSINK_REDRIVE_SEEDS").map_or(1000, |text| text.parse().unwrap());
    // The number of seeds with each violation, and the first of them.
    let mut violations = BTreeMap::new();
    let mut events: BTreeMap<_, u64> = BTreeMap::new();
    for seed in 1..=seeds {
        let world = run_seed(seed);
        for violation in world.violations {
            violations.entry(violation).or_insert((0, seed)).0 += 1;
        }
        for event in world.events {
            *events.entry(event).or_default() += 1;
        }
    }
    assert_eq!(violations, BTreeMap::new());
    for event in [
        "sent",
        "outdated",
        "uncertain",
        "behind",
        "race",
        "withheld",
        "waited",
        "took over",
        "not rewritten",
        "max_msgs",
        "max_bytes",
        "max_msgs_per_subject",
        "max_age",
    ] {
        assert!(
            events.contains_key(event),
            "no seed has {event}: {events:?}"
        );
    }
}
