//! The kafka sink, without and with transactions and keys, and a bare loop of rdkafka that sends
//! the same records and waits after each batch.

use std::fmt::Write as _;
use std::sync::mpsc;
use std::time::Duration;

use jetsink_harness::servers::rdkafka::ClientContext;
use jetsink_harness::servers::rdkafka::message::{Header, OwnedHeaders};
use jetsink_harness::servers::rdkafka::producer::{
    BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer,
};
use jetsink_harness::servers::{Kafka, KafkaClient};
use jetsink_message::envelope::Envelope;
use tokio::time::Instant;

use crate::shared::{peak_rss_kib, per_second};
use crate::{Options, Rates, TIMEOUT, message_of, open, write_messages};

pub(crate) async fn compare(options: &Options) {
    let kafka = Kafka::start().await;
    let client = kafka.plain;
    for (name, transactional, has_keys) in [
        ("kafka", false, false),
        ("kafka_transactional", true, false),
        ("kafka_keys", false, true),
        ("kafka_keys_transactional", true, true),
    ] {
        let key = if has_keys { "key = '{subject}'" } else { "" };
        client.create_topic(name, 3, &[]).await;
        let (sink, batches) = open(&format!(
            "[sink]\ntype = 'kafka'\n[sink.kafka]\nbrokers = '{}'\ntopic = '{name}'\n\
             transactional = {transactional}\n{key}\n",
            client.brokers()
        ))
        .await;
        let bare = Bare::new(client, name, transactional, has_keys);
        let mut rates = Rates::default();
        // Round 0 connects both, and warms the JVM.
        for round in 0..=options.rounds {
            let sequences = round * options.messages..(round + 1) * options.messages;
            let messages = || sequences.clone().map(update_of).collect::<Vec<_>>();
            let of_bare = bare.write(&messages(), batches.size);
            let of_sink = write_messages(&sink, batches, messages()).await;
            if round > 0 {
                rates.bare.push(of_bare);
                rates.sink.push(of_sink);
            }
        }
        rates.print(name);
    }
    let peak = peak_rss_kib(std::process::id()) / 1024;
    println!("kafka: peak memory of this process, with the messages of a round: {peak} MiB");
}

/// A message with one of 1,000 subjects.
fn update_of(sequence: u64) -> Envelope {
    Envelope {
        subject: format!("orders.{}", sequence % 1000),
        ..message_of(sequence)
    }
}

/// Says when the last record of a batch is confirmed.
struct Confirmations {
    outstanding: parking_lot::Mutex<usize>,
    complete: mpsc::SyncSender<()>,
}

impl ClientContext for Confirmations {}

impl ProducerContext for Confirmations {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        assert!(result.is_ok());
        let mut outstanding = self.outstanding.lock();
        *outstanding -= 1;
        if *outstanding == 0 {
            self.complete.send(()).unwrap();
        }
    }
}

struct Bare {
    producer: ThreadedProducer<Confirmations>,
    completed: mpsc::Receiver<()>,
    topic: &'static str,
    transactional: bool,
    has_keys: bool,
}

impl Bare {
    fn new(client: KafkaClient, topic: &'static str, transactional: bool, has_keys: bool) -> Self {
        let mut config = client.config();
        config
            .set("enable.idempotence", "true")
            .set("partitioner", "murmur2_random")
            .set("linger.ms", "1");
        if transactional {
            config.set("transactional.id", "bare");
        }
        let (complete, completed) = mpsc::sync_channel(1);
        let context = Confirmations {
            outstanding: 0.into(),
            complete,
        };
        let producer: ThreadedProducer<_> = config.create_with_context(context).unwrap();
        if transactional {
            producer.init_transactions(TIMEOUT).unwrap();
        }
        Self {
            producer,
            completed,
            topic,
            transactional,
            has_keys,
        }
    }

    fn write(&self, messages: &[Envelope], batch_size: usize) -> f64 {
        let count = messages.len() as u64;
        let (time, mut sequence) = (messages[0].stored_at.rfc3339(), String::new());
        let began = Instant::now();
        for batch in messages.chunks(batch_size) {
            if self.transactional {
                self.producer.begin_transaction().unwrap();
            }
            *self.producer.context().outstanding.lock() = batch.len();
            for message in batch {
                sequence.clear();
                write!(sequence, "{}", message.stream_sequence).unwrap();
                let headers = headers([
                    ("Jetsink-Stream", &message.source.stream),
                    ("Jetsink-Stream-Sequence", &sequence),
                    ("Jetsink-Timestamp", &time),
                    ("Jetsink-Subject", &message.subject),
                ]);
                let mut record = BaseRecord::<str, _>::to(self.topic).payload(&*message.payload);
                record.key = self.has_keys.then_some(message.subject.as_str());
                self.producer.send(record.headers(headers)).unwrap();
            }
            self.completed.recv_timeout(TIMEOUT).unwrap();
            if self.transactional {
                // As in the sink, this avoids a pause of 100 ms in the crate's commit.
                while self.producer.flush(Duration::from_millis(1)).is_err() {}
                self.producer.commit_transaction(TIMEOUT).unwrap();
            }
        }
        per_second(count, began.elapsed())
    }
}

fn headers(lines: [(&str, &String); 4]) -> OwnedHeaders {
    let insert = |headers: OwnedHeaders, (key, value)| {
        let value = Some(value);
        headers.insert(Header { key, value })
    };
    lines.into_iter().fold(OwnedHeaders::new(), insert)
}
