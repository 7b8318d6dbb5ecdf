//! `cargo bench --bench scaling`: how throughput changes with daemons, filters, partitions and `max_ack_pending`.
//!
//! Starts a server with JSON messages of 512 bytes, and release daemons with the file sink, each with a directory of its own.
//! The bench measures by the state that the server reports of the durables.
//!
//! - `shared-N`: N daemons on one durable. `filters-N`: N durables whose filters do not overlap, a daemon each.
//!   `partitions-N`: the same by a partition that the stream's subject transform writes into the subject. `pinned-N`: N
//!   daemons on one durable with a priority group, of which one works.
//! - `far-N`, `far-filters-N`, `far-partitions-N`: the same over a line with a round trip of 100 ms and with few messages in
//!   hand, so that each daemon mostly waits and no processor is short.
//! - `limit-P-R`: three daemons on one durable with `max_ack_pending` P over a line with a round trip of R, which is nearly
//!   all of the time from delivery to acknowledgement. The report compares the rate with `max_ack_pending ÷ hold time`.
//! - `cluster-…`: three servers, with a shared durable and with `consumer.partitions`; see [`cluster`].
//!
//! Server, daemons, line and the bench share the processors of one machine. So the first group shows what one set-up costs
//! compared with another, and not the rate on several machines: see `processors busy`. Each round runs every case, so that a
//! slow minute of the machine slows them all.
//!
//! Options: `--messages N` of each stream [200000; 120000 on the cluster], `--rounds N` [3], `--only PREFIX` of the names.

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

mod cases;
mod cluster;
mod line;
mod report;
#[path = "../shared/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the other benches measure more")]
mod shared;
mod track;

use report::Report;
use track::Track;

/// The options of the command line.
#[derive(Debug)]
struct Options {
    messages: Option<u64>,
    rounds: usize,
    only: String,
}

impl Options {
    fn read(mut words: impl Iterator<Item = String>) -> Self {
        let mut options = Self {
            messages: None,
            rounds: 3,
            only: String::new(),
        };
        while let Some(word) = words.next() {
            let mut value = || {
                words
                    .next()
                    .unwrap_or_else(|| panic!("{word} needs a value"))
            };
            match &*word {
                "--messages" => {
                    options.messages = Some(value().parse().expect("a number of messages"))
                }
                "--rounds" => options.rounds = value().parse().expect("a number of rounds"),
                "--only" => options.only = value(),
                // Cargo adds this one.
                "--bench" => {}
                unknown => panic!("unknown option {unknown}"),
            }
        }
        options
    }
}

fn main() {
    let options = Options::read(std::env::args().skip(1));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let single_server = runtime.block_on(measure(&options));
    let cluster = runtime.block_on(cluster::measure(&options));
    let tables: Vec<_> = [single_server, cluster].into_iter().flatten().collect();
    assert!(!tables.is_empty(), "no case begins with {:?}", options.only);
    println!("{}", tables.join("\n"));
}

/// Runs the selected cases of a single server, and returns their tables. `None` if there are none.
async fn measure(options: &Options) -> Option<String> {
    let mut cases = cases::all();
    cases.retain(|case| case.name.starts_with(&options.only));
    if cases.is_empty() {
        return None;
    }
    let track = Track::prepare(options.messages.unwrap_or(200_000)).await;
    let mut report = Report::default();
    for round in 1..=options.rounds {
        for case in &cases {
            let figures = track.carry(case).await;
            eprintln!("round {round}, {}: {figures}", case.name);
            report.add(*case, figures);
        }
    }
    Some(report.table())
}
