//! `cargo bench -F _full-tests --bench failures`: how fast jetsink is when messages fail. Each
//! workload has its baseline in the same round, and jetsink has its default settings.
//!
//! Options: `--messages N` [50000], `--rounds N` [3].

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a measurement that cannot go on ends"
)]
#![expect(clippy::print_stdout, reason = "the figures are the output")]
#![expect(
    clippy::indexing_slicing,
    reason = "responses of the server are read by field name"
)]

mod bare;
mod letters;
mod refusals;
#[path = "../shared/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the other benches measure more")]
mod shared;

use jetsink_harness::{Rig, RigPlan, ServerKind};

use shared::{median, payload, publish};

/// The result of one workload in one round.
struct Figure {
    name: String,
    rate: f64,
    baseline: f64,
}

fn main() {
    let mut messages = 50_000;
    let mut rounds = 3;
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || {
            let number = words.next().and_then(|text| text.parse::<u64>().ok());
            number.expect("the option needs a number")
        };
        match &*word {
            "--messages" => messages = value(),
            "--rounds" => rounds = value(),
            // Cargo adds this one.
            "--bench" => {}
            unknown => panic!("unknown option {unknown}"),
        }
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let round = |_| {
        let mut figures = runtime.block_on(refusals::measure(messages));
        figures.extend(runtime.block_on(letters::measure(messages)));
        figures
    };
    let rounds: Vec<_> = (0..rounds).map(round).collect();
    for (row, Figure { name, .. }) in rounds[0].iter().enumerate() {
        let figures = || rounds.iter().map(|round| &round[row]);
        let rate = median(figures().map(|own| own.rate).collect()).unwrap();
        let ratio = median(figures().map(|own| own.rate / own.baseline).collect()).unwrap();
        println!("{name:<44} {rate:>8.0}/s  ratio {ratio:.2}");
    }
}

/// A server with its defaults, and a backlog for the durable.
async fn backlog(messages: u64) -> Rig {
    let mut plan = RigPlan::unlimited_deliveries()
        .on(ServerKind::New)
        .durable("max_ack_pending", 10_000);
    plan.server.extra.clear();
    let rig = plan.start().await;
    publish(&rig.client, "SRC", messages, |number| {
        ("src.orders".to_owned(), payload(number))
    })
    .await;
    rig
}
