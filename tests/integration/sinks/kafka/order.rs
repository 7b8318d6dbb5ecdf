//! The order of each key. `JETSINK_MESSAGES`, `JETSINK_DESTINATION_KILLS` and `JETSINK_KILLS` set
//! the size of the run through restarts.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::rdkafka::Message as _;
use jetsink_harness::servers::{Isolation, Kafka, KafkaClient, stream_sequence_of};
use jetsink_harness::wait::eventually_every;
use jetsink_harness::{Daemon, Rig, RigPlan, ensure, eventually, jetsink, number_from_env};
use serde_json::json;

use super::{to_topic, with_sink};
use crate::sinks::mirrors::{self, Mirror, State};

/// Each is the name of a durable and of its topic. Only the daemon of the last is killed.
const MODES: [&str; 3] = ["keys", "keys-transactional", "keys-strict"];

/// The stream sequences of each key, as its partition has them.
fn by_key(client: KafkaClient, topic: &str) -> HashMap<Vec<u8>, Vec<u64>> {
    let mut keys: HashMap<_, Vec<_>> = HashMap::new();
    for record in client.records(topic, Isolation::Settled) {
        let sequences = keys.entry(record.key().unwrap().to_vec()).or_default();
        sequences.push(stream_sequence_of(&record));
    }
    keys
}

/// Returns the number of different messages.
fn assert_first_appearances_in_order(topic: &str, keys: &HashMap<Vec<u8>, Vec<u64>>) -> u64 {
    let mut seen = HashSet::new();
    for sequences in keys.values() {
        let first_appearances = sequences.iter().filter(|sequence| seen.insert(**sequence));
        let first_appearances: Vec<_> = first_appearances.collect();
        assert!(first_appearances.is_sorted(), "{topic}: {sequences:?}");
    }
    seen.len() as u64
}

/// With compression only the broker can tell that a record is too large. It refuses one batch while
/// the next ones are in flight, and the first of them comes from a producer that it does not know.
pub(super) async fn a_refused_batch_is_not_overtaken(client: KafkaClient, transactional: bool) {
    let topic = format!("overtaken-{transactional}");
    let limit = [("max.message.bytes", "5000")];
    client.create_topic(&topic, 1, &limit).await;
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.start().await;
    let bad = [1, 250];
    let mut rng = Rng::seeded(1);
    let payloads = (1..=500).map(|sequence| {
        let length = if bad.contains(&sequence) { 8000 } else { 100 };
        let bytes = (0..length).map(|_| u8::try_from(rng.below(256)).unwrap());
        bytes.collect::<Vec<u8>>()
    });
    rig.client.publish_many("src.a", payloads.collect()).await;
    let more = format!(
        "key = '{{subject}}'\ntransactional = {transactional}\n\
         transactional_prefix = 'overtaken'\nproperties.'compression.type' = 'lz4'"
    );
    let lines = to_topic(client, &topic, &more);
    let daemon = Daemon::start(&with_sink(rig.settings_with_usual_limits(), &lines), &[]);
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, bad);
    let stored = assert_first_appearances_in_order(&topic, &by_key(client, &topic));
    assert_eq!(stored, 498);
}

pub(super) async fn a_redrive_keeps_an_old_message_only_for_a_compacted_topic(client: KafkaClient) {
    let rig = Rig::start().await;
    rig.reject(&rig.settings(), &["old"]).await;
    rig.client
        .publish_many("src.a", vec![b"new".to_vec()])
        .await;
    for (policy, kept) in [("compact", "keep 1"), ("delete", "keep 0")] {
        let topic = format!("redriven-{policy}");
        client
            .create_topic(&topic, 1, &[("cleanup.policy", policy)])
            .await;
        let settings = with_sink(
            rig.settings(),
            &to_topic(client, &topic, "key = '{subject}'"),
        );
        let ran = jetsink(&settings, &["dlq", "redrive", "--dry-run"]).await;
        assert!(ran.text().contains(kept), "{ran:?}");
    }
}

struct Compacted<'a>(&'a Kafka);

const MIRROR: &str = "mirror";

impl Mirror for Compacted<'_> {
    async fn set_outage(&self, is_out: bool) {
        if is_out {
            self.0.proxy.refuse();
        } else {
            self.0.proxy.open();
            self.0.proxy.cut_after(2000);
        }
    }

    async fn state(&self) -> State {
        mirrors::state_after(self.0.plain.sequences(MIRROR, Isolation::Settled))
    }
}

pub(super) async fn keys_end_in_the_last_state(kafka: &Kafka) {
    kafka.plain.create_topic(MIRROR, 3, &[]).await;
    kafka.plain.set_scram_password(MIRROR, 256, "secret");
    let file = kafka.file(MIRROR);
    std::fs::write(&file, "secret").unwrap();
    let lines = format!(
        "brokers = '127.0.0.1:{}'\ntopic = '{MIRROR}'\nkey = '{{payload.key}}'\n\
         user = '{MIRROR}'\npassword_file = {file:?}\nsasl_mechanism = 'SCRAM-SHA-256'",
        kafka.proxy.port()
    );
    let scenario = mirrors::Scenario::start(5).await;
    let mut settings = with_sink(scenario.rig.settings_with_usual_limits(), &lines);
    settings.set("delivery.write_timeout", "5s");
    kafka.proxy.open();
    scenario
        .ends_in_the_last_state(settings, &Compacted(kafka))
        .await;
    kafka.proxy.open();
}

/// Updates of keys flow into compacted topics while the broker is killed and started again.
pub(super) async fn through_restarts(kafka: &mut Kafka) {
    let restarts = number_from_env("JETSINK_DESTINATION_KILLS", 1_u64);
    let kills = number_from_env("JETSINK_KILLS", 1_u64);
    let messages = number_from_env("JETSINK_MESSAGES", 2000_u64);
    let client = kafka.plain;
    let rig = RigPlan::redelivering().start().await;
    let mut all_settings = Vec::new();
    for mode in MODES {
        let compacted = [("cleanup.policy", "compact")];
        client.create_topic(mode, 3, &compacted).await;
        let is_strict = mode == MODES[2];
        let ack_wait = Duration::from_secs(if is_strict { 3 } else { 60 });
        let durable = json!({ "durable_name": mode, "ack_policy": "explicit",
                              "ack_wait": u64::try_from(ack_wait.as_nanos()).unwrap(),
                              "max_ack_pending": 8000 });
        rig.client.create_consumer("SRC", &durable).await;
        let transactional = mode != MODES[0];
        let more = format!("key = '{{payload.key}}'\ntransactional = {transactional}");
        let lines = to_topic(client, mode, &more);
        let mut settings = with_sink(rig.settings_with_usual_limits(), &lines);
        settings
            .set("consumer.durable", mode)
            .set("delivery.strict", is_strict)
            .unset("delivery.batch_size");
        all_settings.push(settings);
    }
    let daemons = all_settings.iter();
    let mut daemons: Vec<_> = daemons
        .map(|settings| Daemon::start(settings, &[]))
        .collect();
    let mut updates = Updates {
        rig: &rig,
        keys: messages / 100,
        published: 0,
    };
    let share = messages / restarts / 4;
    let mut killed = 0;
    for restart in 1..=restarts {
        updates.publish(share).await;
        for mode in MODES {
            await_ack_floor(&rig, mode, updates.published - share + 1).await;
        }
        updates.publish(share).await;
        tokio::join!(kafka.restart(), updates.trickle(share));
        await_ack_floor(&rig, MODES[2], updates.published).await;
        updates.publish(share).await;
        if killed * restarts < restart * kills {
            daemons[2].kill();
            daemons[2] = Daemon::start(&all_settings[2], &[]);
            killed += 1;
        }
    }
    for (mode, mut daemon) in MODES.into_iter().zip(daemons) {
        daemon.ready().await;
        rig.settled("SRC", mode).await;
        daemon.stop().await;
        let keys = by_key(client, mode);
        let records: usize = keys.values().map(Vec::len).sum();
        println!("{mode}: {records} records of {} keys", keys.len());
        let stored = assert_first_appearances_in_order(mode, &keys);
        assert_eq!(stored, updates.published, "{mode}");
        // With transactions each message is there once, so the last record is the newest.
        assert!(mode == MODES[0] || records as u64 == stored, "{mode}");
    }
    println!("{restarts} kills of the broker, {killed} of the strict daemon");
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

/// Publishes updates of keys in turn.
struct Updates<'a> {
    rig: &'a Rig,
    keys: u64,
    published: u64,
}

impl Updates<'_> {
    async fn publish(&mut self, count: u64) {
        let numbers = self.published..self.published + count;
        let payloads = numbers.map(|number| json!({ "key": number % self.keys }).to_string());
        let payloads = payloads.map(String::into_bytes).collect();
        self.rig.client.publish_many("src.a", payloads).await;
        self.published += count;
    }

    /// Many small batches meet the outage, each at another of its stages.
    async fn trickle(&mut self, count: u64) {
        let end = self.published + count;
        let period = Duration::from_millis(200);
        eventually_every(period, "all are published", async || {
            let size = count.div_ceil(25).min(end - self.published);
            self.publish(size).await;
            let is_complete = self.published == end;
            ensure(is_complete, "not yet")
        })
        .await;
    }
}

async fn await_ack_floor(rig: &Rig, durable: &str, sequence: u64) {
    eventually("the daemon makes progress", async || {
        let info = rig.client.consumer_info("SRC", durable).await;
        let has_reached = info["ack_floor"]["stream_seq"].as_u64() >= Some(sequence);
        ensure(has_reached, info.to_string())
    })
    .await;
}
