//! `cargo bench --bench throughput`: compares the daemon with a bare async-nats loop on the same server.
//!
//! Starts a server, publishes JSON messages of 512 bytes, and lets each contestant write all of them from a new durable to a
//! file: bare loops (fetch → write → fdatasync → ack), and the release binary with more and more to do. Every contestant is a
//! process of its own. The bench measures by the state of the durable: from its first delivery until nothing is pending and
//! nothing is unacknowledged.
//!
//! Options: `--messages N` [200000], `--rounds N` [3], `--only CONTESTANT` (again for more; see contestant.rs), `--write` (puts the table into
//! docs/internals/performance.md), `--backlog N` (compares the peak memory with a backlog of 10000, 200000 and N), `--subjects N` [1],
//! `--instructions` (counts instructions with callgrind instead).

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
mod contestant;
mod instructions;
mod nats_bench;
mod report;
mod run;
#[path = "../shared/mod.rs"]
#[expect(unused_imports, reason = "the other benches measure more")]
mod shared;
mod signatures;
mod transforms;

use contestant::Contestant;
use report::Report;
use run::Track;

/// The options of the command line.
#[derive(Debug)]
struct Options {
    messages: u64,
    rounds: usize,
    only: Vec<String>,
    write: bool,
    instructions: bool,
    backlog: Option<u64>,
    /// The number of subjects of the messages.
    subjects: u64,
}

impl Options {
    fn read(mut words: impl Iterator<Item = String>) -> Self {
        let mut options = Self {
            messages: 200_000,
            rounds: 3,
            only: Vec::new(),
            write: false,
            instructions: false,
            backlog: None,
            subjects: 1,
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
                "--only" => options.only.push(value()),
                "--write" => options.write = true,
                "--instructions" => options.instructions = true,
                "--backlog" => {
                    options.backlog = Some(value().parse().expect("a number of messages"))
                }
                "--subjects" => options.subjects = value().parse().expect("a number of subjects"),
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
        runtime.block_on(bare::run(words.skip(1).collect()));
        return;
    }
    let options = Options::read(words);
    if options.instructions {
        println!("{}", runtime.block_on(instructions::table()));
        return;
    }
    let report = runtime.block_on(async {
        match options.backlog {
            Some(backlog) => compare_backlogs(backlog).await,
            None => compare_contestants(&options).await,
        }
    });
    println!("{}", report.table());
    if options.write {
        report.write();
    }
}

/// Each round runs every contestant, so that a slow minute of the machine slows them all.
async fn compare_contestants(options: &Options) -> Report {
    let track = Track::prepare(options.messages, options.subjects).await;
    let mut report = Report::new(options.messages);
    let is_asked = |one: &&Contestant| {
        options.only.is_empty() || options.only.iter().any(|only| only == one.name())
    };
    let contestants: Vec<_> = Contestant::ALL
        .iter()
        .filter(is_asked)
        .filter(|one| **one != Contestant::NatsBench || nats_bench::is_installed())
        .collect();
    for signed in [Contestant::Signed, Contestant::AllChecks] {
        if contestants
            .iter()
            .any(|one| one.stream() == signed.stream())
        {
            track.publish_signed(signed, options.messages).await;
        }
    }
    if contestants.iter().any(|one| one.stream() == "PROTOBUF") {
        track.publish_protobuf(options.messages).await;
    }
    for round in 1..=options.rounds {
        for contestant in &contestants {
            let figures = track.carry(**contestant, 1).await;
            eprintln!("round {round}, {}: {figures}", contestant.name());
            report.add(contestant.title(), **contestant, figures);
        }
    }
    report
}

/// Runs the daemon on the last 10,000 and 200,000 messages of the backlog, and on all of it.
async fn compare_backlogs(backlog: u64) -> Report {
    let track = Track::prepare(backlog, 1).await;
    let mut report = Report::new(backlog);
    for (name, first) in [
        ("backlog-10000", backlog.saturating_sub(10_000) + 1),
        ("backlog-200000", backlog.saturating_sub(200_000) + 1),
        ("backlog-all", 1),
    ] {
        let figures = track.carry(Contestant::Full, first).await;
        eprintln!("{name}: {figures}");
        report.add(name, Contestant::Full, figures);
    }
    report
}
