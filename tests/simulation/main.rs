//! Simulation: the real runner on an in-memory JetStream, on a paused clock, with faults from a seed.
//!
//! `JETSINK_SIM_SEEDS` sets how many seeds are run, `JETSINK_SIM_START` the first one. A test that fails prints the seed, its
//! settings, its faults and the journal. Add the seed to `seeds.txt`, whose seeds always run. With `--nocapture` the test also
//! prints one digest of all runs: a change that does not change the behaviour of the loop does not change the digest.

#![cfg_attr(
    not(feature = "_full-tests"),
    allow(dead_code, reason = "only the full suite has the long scenarios")
)]

#[cfg(test)]
mod blame;
#[cfg(test)]
mod bursts;
#[cfg(test)]
mod destinations;
#[cfg(test)]
mod fault_plan;
#[cfg(test)]
mod held_keys;
#[cfg(test)]
mod invariants;
#[cfg(test)]
mod keys;
#[cfg(test)]
mod last_state;
#[cfg(test)]
mod model_stream;
#[cfg(test)]
mod process;
#[cfg(test)]
#[cfg(feature = "_full-tests")]
mod real_server;
#[cfg(test)]
mod repairs;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod simulated_http;
#[cfg(test)]
mod workload;
#[cfg(test)]
mod world;

/// The size of a scenario: the nightly stage repeats scenarios with more seeds or for longer.
#[cfg(test)]
fn scaled(usual: u64, nightly: u64) -> u64 {
    std::env::var_os("JETSINK_NIGHTLY").map_or(usual, |_| nightly)
}

#[cfg(test)]
mod seeds {
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
    use std::sync::{Mutex, PoisonError};

    use crate::workload::{Case, Failure};
    use crate::{blame, bursts, destinations, held_keys, keys, last_state, repairs};

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime can be built")
    }

    /// Runs one seed on a runtime of its own.
    fn run(seed: u64) -> Result<u64, Failure> {
        let runtime = runtime();
        let run = std::panic::AssertUnwindSafe(|| runtime.block_on(Case::from_seed(seed).run()));
        std::panic::catch_unwind(run).unwrap_or_else(|_| {
            Err(Failure {
                seed,
                text: format!("seed {seed} panicked: {:?}", Case::from_seed(seed)),
            })
        })
    }

    fn run_blame(seed: u64) -> Result<u64, Failure> {
        runtime().block_on(blame::Case::from_seed(seed).run())
    }

    fn run_destinations(seed: u64) -> Result<u64, Failure> {
        runtime().block_on(destinations::Case::from_seed(seed).run())
    }

    /// The journal of one run.
    fn digest(seed: u64) -> Vec<String> {
        let runtime = runtime();
        let entries = runtime.block_on(Case::from_seed(seed).entries());
        entries.iter().map(ToString::to_string).collect()
    }

    /// Runs the seeds on two threads. Prints the shortest failure, and only the seeds of the others.
    fn run_all(seeds: &[u64], run: impl Fn(u64) -> Result<u64, Failure> + Sync) {
        let next = AtomicU64::new(0);
        let digest = AtomicU64::new(0);
        let stop = AtomicBool::new(false);
        let failures = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    while !stop.load(Ordering::Relaxed) {
                        let index = next.fetch_add(1, Ordering::Relaxed);
                        let Some(&seed) = seeds.get(usize::try_from(index).unwrap_or(usize::MAX))
                        else {
                            return;
                        };
                        match run(seed) {
                            Ok(own) => drop(digest.fetch_add(own, Ordering::Relaxed)),
                            Err(failure) => {
                                let mut failures =
                                    failures.lock().unwrap_or_else(PoisonError::into_inner);
                                failures.push(failure);
                                if failures.len() >= 20 {
                                    stop.store(true, Ordering::Relaxed);
                                }
                            }
                        }
                    }
                });
            }
        });
        let mut failures = failures
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        failures.sort_by_key(|failure| failure.text.len());
        if let Some(first) = failures.first() {
            let seeds: Vec<_> = failures.iter().map(|failure| failure.seed).collect();
            panic!("failing seeds {seeds:?}\n\n{}", first.text);
        }
        println!("{} seeds, digest {:016x}", seeds.len(), digest.into_inner());
    }

    fn number(variable: &str, otherwise: u64) -> u64 {
        std::env::var(variable)
            .ok()
            .and_then(|text| text.parse().ok())
            .unwrap_or(otherwise)
    }

    /// The nightly stage runs this many seeds, the full suite a tenth of them, and `cargo test` a
    /// twentieth.
    fn seeds(nightly: u64) -> Vec<u64> {
        let divisor = if cfg!(feature = "_full-tests") {
            10
        } else {
            20
        };
        let usual = crate::scaled(nightly.div_ceil(divisor), nightly);
        let start = number("JETSINK_SIM_START", 1);
        (start..start + number("JETSINK_SIM_SEEDS", usual)).collect()
    }

    #[test]
    fn seeded_runs_keep_every_invariant() {
        let seeds = seeds(2000);
        run_all(&seeds, run);
    }

    #[test]
    fn seeded_runs_blame_only_bad_messages_and_store_the_good_ones_in_time() {
        let seeds = seeds(200);
        run_all(&seeds, run_blame);
    }

    #[test]
    fn seeded_runs_keep_healthy_destinations_flowing() {
        let seeds = seeds(30);
        run_all(&seeds, run_destinations);
    }

    #[test]
    fn seeded_runs_keep_the_order_of_each_key() {
        let seeds = seeds(40);
        run_all(&seeds, |seed| runtime().block_on(keys::run(seed)));
    }

    #[test]
    fn seeded_runs_end_in_the_last_state_of_each_key() {
        let seeds = seeds(1000);
        run_all(&seeds, |seed| runtime().block_on(last_state::run(seed)));
    }

    #[test]
    fn seeded_runs_let_nothing_overtake_a_rejected_message_of_its_key() {
        let seeds = seeds(200);
        let with_exemptions = Mutex::new(Vec::new());
        run_all(&seeds, |seed| {
            let passed = runtime().block_on(held_keys::run(seed))?;
            if !passed.is_fully_checked {
                with_exemptions.lock().unwrap().push(seed);
            }
            Ok(passed.digest)
        });
        let with_exemptions = with_exemptions.into_inner().unwrap();
        println!("I15 has exempted messages in the seeds {with_exemptions:?}");
        assert!(
            2 * with_exemptions.len() <= seeds.len(),
            "I15 was fully checked in under half of the runs"
        );
    }

    #[test]
    fn seeded_runs_store_the_messages_behind_a_refused_burst() {
        let seeds = seeds(100);
        run_all(&seeds, |seed| runtime().block_on(bursts::run(seed)));
    }

    #[test]
    fn seeded_runs_store_the_waiting_messages_after_each_repair() {
        let seeds = seeds(100);
        run_all(&seeds, |seed| runtime().block_on(repairs::run(seed)));
    }

    /// Newer messages filled the memory of a catch-up, so that the oldest one had no room.
    #[test]
    fn a_seed_with_held_keys_that_failed_once_passes() {
        run_all(&[415], |seed| {
            Ok(runtime().block_on(held_keys::run(seed))?.digest)
        });
    }

    /// A new leader gave a message to two daemons.
    #[test]
    fn seeds_with_several_daemons_that_failed_once_pass() {
        run_all(&[552, 1153], |seed| {
            runtime().block_on(last_state::run(seed))
        });
    }

    /// In 95 the witnesses used up their room. The others have long pauses, and restarts.
    #[test]
    fn seeds_with_destinations_that_failed_once_pass() {
        run_all(&[95, 115, 445, 514], run_destinations);
    }

    #[test]
    fn a_seed_gives_the_same_run_every_time() {
        for seed in 1..=20 {
            let (first, second) = (digest(seed), digest(seed));
            if let Some(at) = first
                .iter()
                .zip(&second)
                .position(|(one, other)| one != other)
            {
                let before = first[at.saturating_sub(20)..at].join("\n");
                panic!(
                    "seed {seed}:\n{before}\nthen: {}\nor:   {}",
                    first[at], second[at]
                );
            }
            assert_eq!(first.len(), second.len(), "seed {seed}");
        }
    }

    pub(crate) fn that_failed_once() -> Vec<u64> {
        include_str!("seeds.txt")
            .lines()
            .filter_map(|line| line.split('#').next())
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .map(|line| line.parse().expect("seeds.txt holds numbers"))
            .collect()
    }

    #[test]
    fn seeds_that_failed_once_pass() {
        let seeds = that_failed_once();
        assert!(!seeds.is_empty());
        run_all(&seeds, run);
    }
}
