//! `cargo bench --bench storm`: compares a daemon that rejects every message with a loop that only publishes, on the same server.
//!
//! Starts a server and stores messages that all break the size policy. The daemon dead-letters each of them: it receives the
//! message, checks it, publishes the letter, awaits the confirmation and settles the message. The bare loop uses async-nats
//! alone: it publishes letters with the same body and headers, many at once, and awaits each confirmation. Both are processes of
//! their own. The bench measures the daemon from its first delivery until nothing is pending and nothing is unacknowledged, and
//! the loop from its first stored letter to its last.
//!
//! So the two do not do the same work: for the daemon the server also reads and delivers each original and takes in its
//! acknowledgement, on the same cores. Both write the same number of letters with the same body to streams of the same kind. The
//! other differences favour the loop: its letters are a little smaller (no `Nats-Expected-Stream`, a shorter message id), it
//! renders and hashes nothing, it has more publishes under way at once, and it gets a new stream in each round, while the
//! daemon's stream is purged and still remembers the message ids.
//!
//! Options: `--messages N` [50000], `--rounds N` [3], `--require RATIO` (fails below this ratio of the medians).

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a measurement that cannot go on ends"
)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the figures are the output"
)]
#![expect(
    clippy::indexing_slicing,
    reason = "answers of the server are read by field name"
)]

mod bare;
mod run;
#[path = "../shared/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the other benches measure more")]
mod shared;

use run::Storm;
use shared::median;

/// The options of the command line.
#[derive(Debug)]
struct Options {
    messages: u64,
    rounds: usize,
    require: f64,
}

impl Options {
    fn read(mut words: impl Iterator<Item = String>) -> Self {
        let mut options = Self {
            messages: 50_000,
            rounds: 3,
            require: 0.0,
        };
        while let Some(word) = words.next() {
            let mut value = || {
                words
                    .next()
                    .unwrap_or_else(|| panic!("{word} needs a value"))
            };
            match &*word {
                "--messages" => options.messages = value().parse().expect("a number of messages"),
                "--rounds" => options.rounds = value().parse().expect("a number of rounds"),
                "--require" => options.require = value().parse().expect("a ratio"),
                // Cargo adds this one.
                "--bench" => {}
                unknown => panic!("unknown option {unknown}"),
            }
        }
        options
    }
}

fn main() {
    let mut words = std::env::args().skip(1).peekable();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    if words.peek().is_some_and(|word| word == bare::ROLE) {
        runtime.block_on(bare::publish_all(words.skip(1).collect()));
        return;
    }
    let options = Options::read(words);
    let (daemon, bare) = runtime.block_on(measure(&options));
    let ratio = daemon / bare;
    println!(
        "{} rejections, medians of {} rounds",
        options.messages, options.rounds
    );
    println!(
        "daemon {daemon:>8.0} rejections/s\nbare   {bare:>8.0} publishes/s\nratio  {ratio:>8.2}"
    );
    assert!(
        ratio >= options.require,
        "the ratio {ratio:.2} is below {}",
        options.require
    );
}

/// The median rates of both.
async fn measure(options: &Options) -> (f64, f64) {
    let storm = Storm::prepare(options.messages).await;
    let (mut daemon, mut bare) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        daemon.push(storm.let_the_daemon_reject().await);
        bare.push(storm.publish_the_same_letters().await);
        eprintln!(
            "round {round}: daemon {:.0}/s, bare {:.0}/s",
            daemon[round - 1],
            bare[round - 1]
        );
    }
    (median(daemon).unwrap(), median(bare).unwrap())
}
