//! The list for the kafka sink, with SCRAM. `sinks::kafka` runs it, since it has the broker.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_harness::servers::rdkafka::ClientConfig;
use jetsink_harness::servers::rdkafka::producer::{BaseProducer, Producer as _};
use jetsink_harness::servers::{Isolation, Kafka};
use jetsink_harness::{DEADLINE, Proxy};

use super::{COUNT, Destination};
use crate::sinks::kafka::open;

struct OnKafka<'a> {
    kafka: &'a mut Kafka,
    /// The name of the topic, of the durable and of the user.
    name: String,
    sink: Arc<dyn Sink>,
}

impl Destination for OnKafka<'_> {
    fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    fn proxy(&self) -> &Proxy {
        &self.kafka.proxy
    }

    async fn restart(&mut self) {
        self.kafka.restart().await;
    }

    /// The password is rotated at the broker first, and in the sink's file later.
    async fn accept_sign_in(&mut self, accepted: bool) {
        if accepted {
            return std::fs::write(self.kafka.file(&self.name), "second").unwrap();
        }
        let client = self.kafka.plain;
        client.set_scram_password(&self.name, 256, "second");
        let mut config = ClientConfig::new();
        config
            .set(
                "bootstrap.servers",
                format!("127.0.0.1:{}", self.proxy().port()),
            )
            .set("security.protocol", "sasl_plaintext")
            .set("sasl.mechanism", "SCRAM-SHA-256")
            .set("sasl.username", &self.name)
            .set("sasl.password", "second");
        // This returns when the broker has the new password.
        let login: BaseProducer = config.create().unwrap();
        login
            .client()
            .fetch_metadata(Some(&self.name), DEADLINE)
            .unwrap();
        self.proxy().cut();
    }

    async fn stored(&mut self) -> Vec<u64> {
        let read = |isolation| self.kafka.plain.sequences(&self.name, isolation);
        // Within a part, a transaction can stay open until the next write.
        let newest = read(Isolation::Uncommitted).into_iter().max();
        if newest.is_some_and(|sequence| sequence % 1000 == COUNT - 1) {
            read(Isolation::Settled)
        } else {
            read(Isolation::Committed)
        }
    }
}

pub(crate) async fn run(kafka: &mut Kafka, transactional: bool) {
    let name = format!("networked-{transactional}");
    kafka.plain.create_topic(&name, 1, &[]).await;
    kafka.plain.set_scram_password(&name, 256, "first");
    let file = kafka.file(&name);
    std::fs::write(&file, "first").unwrap();
    let lines = format!(
        "brokers = '127.0.0.1:{}'\ntopic = '{name}'\ntransactional = {transactional}\n\
         user = '{name}'\npassword_file = {file:?}\nsasl_mechanism = 'SCRAM-SHA-256'",
        kafka.proxy.port()
    );
    let sink = open(&lines, &name).await;
    super::run(&mut OnKafka { kafka, name, sink }).await;
}
