//! The cases on a cluster of three servers: one shared durable, and `consumer.partitions`.
//!
//! - `cluster-shared-N`, `cluster-partitions-N`: N daemons read a stream with three replicas. Each
//!   daemon has a link of its own, with a delay and a bandwidth that all its connections share. The
//!   link stands for whatever limits one machine. A delay alone would not: each partition has its
//!   own window, so one daemon with twelve partitions has as much in flight as four with three.
//!   These cases show whether cluster and daemons turn more such machines into more throughput.
//! - `cluster-cost-…`: one daemon with default settings and no link. These cases show the CPU time
//!   for each message. The stream's leader also leads all durables, so that the cost of leading and
//!   that of following can be told apart.
//!
//! A run lasts from the first delivery to the last acknowledgement, so the rate includes the slow
//! start and the wait for the daemon with the largest partitions.

mod cases;
mod report;
mod run;
mod streams;

use crate::Options;
use report::Report;
use streams::Streams;

/// The default of `--messages`. With three rounds, it keeps these cases within three minutes.
const MESSAGES: u64 = 120_000;

/// Runs the selected cases, and returns their tables. `None` if no case is selected.
pub(crate) async fn measure(options: &Options) -> Option<String> {
    let messages = options.messages.unwrap_or(MESSAGES);
    let mut cases = cases::all(messages);
    cases.retain(|case| case.name.starts_with(&options.only));
    if cases.is_empty() {
        return None;
    }
    let streams = Streams::fill(messages).await;
    let mut report = Report::default();
    for round in 1..=options.rounds {
        for case in &cases {
            let figures = run::run(&streams, case).await;
            eprintln!("round {round}, {}: {figures}", case.name);
            report.add(case, figures);
        }
    }
    Some(report.tables(&streams))
}
