//! `cargo bench -F _full-tests --bench sinks`: compares each sink with a bare loop of its client library, at the same destination.
//!
//! Both write the same messages of 256 bytes: the sink in batches of its own default size, the loop in the same way as the sink.
//! Options: `--messages N` [50000], `--rounds N` [5], `--only NAME`.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a measurement that cannot go on ends"
)]
#![expect(clippy::print_stdout, reason = "the figures are the output")]
#![expect(
    clippy::indexing_slicing,
    reason = "answers of the server are read by field name"
)]

mod distance;
mod elasticsearch;
mod exec;
mod export;
mod http;
mod iceberg;
mod kafka;
mod ledger;
mod mqtt;
mod mysql;
mod nats;
mod object_store;
mod payload_column;
mod postgres;
mod postgres_typed;
mod restore;
#[path = "../shared/mod.rs"]
#[allow(dead_code, reason = "the other benches measure more")]
#[expect(unused_imports, reason = "the other benches measure more")]
mod shared;
mod sqlite;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jetsink_config::{Environment, load};
use jetsink_conformance::{DEADLINE, admit};
use jetsink_delivery::{BatchOrder, Order, Sink, Turn, TurnQueue, write as deliver};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_kit::conformance::message;
use tokio::time::Instant;

use shared::{median, per_second};

/// The options of the command line.
#[derive(Debug)]
struct Options {
    messages: u64,
    rounds: u64,
    only: Option<String>,
}

fn options() -> Options {
    let mut options = Options {
        messages: 50_000,
        rounds: 5,
        only: None,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut text = || words.next().expect("the option needs a value");
        let mut value = || text().parse().expect("the option needs a number");
        match &*word {
            "--only" => options.only = Some(text()),
            "--messages" => options.messages = value(),
            "--rounds" => options.rounds = value(),
            // Cargo adds this one.
            "--bench" => {}
            unknown => panic!("unknown option {unknown}"),
        }
    }
    options
}

fn main() {
    let options = options();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let is_wanted = |name: &str| options.only.as_deref().is_none_or(|only| only == name);
        if is_wanted("nats") {
            nats::compare(&options).await;
        }
        if is_wanted("exec") {
            exec::compare(&options).await;
        }
        if is_wanted("export") {
            export::compare(&options).await;
        }
        if is_wanted("mqtt") {
            mqtt::compare(&options).await;
        }
        if is_wanted("kafka") {
            kafka::compare(&options).await;
        }
        if is_wanted("object_store") {
            object_store::compare(&options).await;
        }
        if is_wanted("iceberg") {
            iceberg::compare(&options).await;
        }
        if is_wanted("postgres") {
            postgres::compare(&options).await;
        }
        if is_wanted("postgres_typed") {
            postgres_typed::compare(&options).await;
        }
        if is_wanted("mysql") {
            mysql::compare(&options).await;
        }
        if is_wanted("distance") {
            Box::pin(distance::compare(&options)).await;
        }
        if is_wanted("ledger") {
            Box::pin(ledger::compare(&options)).await;
        }
        if is_wanted("payload_column") {
            Box::pin(payload_column::compare(&options)).await;
        }
        if is_wanted("restore") {
            Box::pin(restore::compare(&options)).await;
        }
        if is_wanted("sqlite") {
            sqlite::compare(&options).await;
        }
        if is_wanted("elasticsearch") {
            elasticsearch::compare(&options).await;
        }
        if is_wanted("http") {
            http::compare(&options).await;
        }
    });
}

/// The rates of a sink and of the bare loop, measured in turns.
#[derive(Debug, Default)]
struct Rates {
    sink: Vec<f64>,
    bare: Vec<f64>,
}

impl Rates {
    fn print(&self, name: &str) {
        self.print_beside(name, "bare loop");
    }

    /// The ratio is the median of the rounds: the speed of a machine changes between rounds, and less within one.
    fn print_beside(&self, name: &str, baseline: &str) {
        let ratios = self
            .sink
            .iter()
            .zip(&self.bare)
            .map(|(sink, bare)| sink / bare)
            .collect();
        let [sink, bare, ratio] =
            [self.sink.clone(), self.bare.clone(), ratios].map(|all| median(all).unwrap());
        println!("{name:<20} {sink:>10.0} messages/s, {baseline} {bare:>10.0}, ratio {ratio:.2}");
    }
}

/// How the daemon writes batches.
#[derive(Clone, Copy, Debug)]
struct Batches {
    size: usize,
    order: Order,
}

/// Opens a sink by a configuration, as the daemon does.
async fn open(sink: &str) -> (Arc<dyn Sink>, Batches) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("jetsink.toml");
    let source = "[nats]\nservers = [\"127.0.0.1:1\"]\n[consumer]\nstream = \"ORDERS\"\ndurable = \"sink\"\n";
    std::fs::write(&path, format!("{source}{sink}")).unwrap();
    let settings = load(&path, &Environment::default()).unwrap().settings;
    let batches = Batches {
        size: settings.delivery.batch_size,
        order: settings.delivery.order,
    };
    let sink = settings
        .sink
        .chosen()
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    sink.memory().note_stream(1, None, None).await;
    (sink, batches)
}

/// A message with a JSON body of about 256 bytes.
fn message_of(sequence: u64) -> Envelope {
    let payload = format!("{{\"n\":{sequence},\"text\":\"{}\"}}", "x".repeat(235));
    Envelope {
        payload: payload.into(),
        ..message(sequence)
    }
}

/// Writes messages with these sequences. Returns the messages a second.
async fn write(sink: &Arc<dyn Sink>, batches: Batches, sequences: std::ops::Range<u64>) -> f64 {
    write_messages(sink, batches, sequences.map(message_of).collect()).await
}

/// Returns the messages a second.
async fn write_messages(sink: &Arc<dyn Sink>, batches: Batches, messages: Vec<Envelope>) -> f64 {
    let count = u64::try_from(messages.len()).unwrap();
    let groups: Vec<_> = messages
        .chunks(batches.size)
        .map(|batch| admit(batch.to_vec()))
        .collect();
    let began = Instant::now();
    let mut turns = TurnQueue::default();
    let writes = groups.into_iter().map(|batch| {
        let (turn, over) = turns.take();
        let (turn, order) = match batches.order {
            Order::Any => (Turn::now(), BatchOrder::Any),
            Order::Stream | Order::Subject => (turn, BatchOrder::Kept),
        };
        let sink = Arc::clone(sink);
        // Each batch has a task of its own, as in the daemon.
        let round = async move {
            let outcome = deliver(batch, &*sink, turn, DEADLINE, order).await;
            drop(over);
            outcome.failed
        };
        async { tokio::spawn(round).await.unwrap() }
    });
    stream::iter(writes)
        .buffered(IN_FLIGHT)
        .for_each(async |failed| assert!(failed.is_empty()))
        .await;
    per_second(count, began.elapsed())
}

/// As many batches as the daemon writes at once by default (`delivery.max_in_flight_batches`).
const IN_FLIGHT: usize = 4;
/// How long one message may take.
const TIMEOUT: Duration = Duration::from_secs(30);
