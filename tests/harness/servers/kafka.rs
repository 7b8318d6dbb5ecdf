//! A real Kafka broker in KRaft mode, and the clients with which tests prepare and read it.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use aws_lc_rs::pbkdf2;
use bytes::BufMut as _;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::message::{Headers as _, OwnedMessage};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::{DEADLINE, Proxy, ensure, eventually, free_port, output_of, tool};

/// The password of the user `jetsink` for SASL PLAIN.
pub const PLAIN_PASSWORD: &str = "plain-CANARY";

/// One broker. All listeners are on loopback, and keep their ports over restarts.
#[derive(Debug)]
pub struct Kafka {
    directory: TempDir,
    child: Option<Child>,
    /// Without TLS and SASL.
    pub plain: KafkaClient,
    /// Leads to a listener with SCRAM, which tells clients to connect to the proxy.
    pub proxy: Proxy,
    /// TLS for `localhost`, with SASL PLAIN or SCRAM.
    pub sasl_tls_port: u16,
    /// TLS that requires the broker's own certificate from the client.
    pub mutual_tls_port: u16,
    /// SASL OAUTHBEARER with unsigned tokens.
    pub oauth_port: u16,
    /// Tells clients to connect to `closed_port`, on which nothing listens.
    pub astray_port: u16,
    pub closed_port: u16,
}

impl Kafka {
    pub async fn start() -> Self {
        let [plain, controller, sasl, sasl_tls, mutual_tls] = [(); 5].map(|()| free_port());
        let [oauth, astray, closed] = [(); 3].map(|()| free_port());
        let mut kafka = Self {
            directory: tempfile::tempdir().unwrap(),
            child: None,
            plain: KafkaClient { port: plain },
            proxy: Proxy::start(sasl).await,
            sasl_tls_port: sasl_tls,
            mutual_tls_port: mutual_tls,
            oauth_port: oauth,
            astray_port: astray,
            closed_port: closed,
        };
        let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (certificate, key) = (certified.cert.pem(), certified.signing_key.serialize_pem());
        fs::write(kafka.file("certificate.pem"), &certificate).unwrap();
        fs::write(kafka.file("key.pem"), &key).unwrap();
        fs::write(kafka.file("broker.pem"), key + &certificate).unwrap();
        let (folder, proxy) = (kafka.directory.path().display(), kafka.proxy.port());
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let properties = format!(
            "process.roles=broker,controller
            node.id=1
            log.dirs={folder}/data
            controller.quorum.voters=1@127.0.0.1:{controller}
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=PLAIN
            listeners=CONTROLLER://127.0.0.1:{controller},PLAIN://127.0.0.1:{plain},\
                SASL://127.0.0.1:{sasl},TLS://127.0.0.1:{sasl_tls},MUTUAL://127.0.0.1:{mutual_tls},\
                OAUTH://127.0.0.1:{oauth},ASTRAY://127.0.0.1:{astray}
            advertised.listeners=PLAIN://127.0.0.1:{plain},SASL://127.0.0.1:{proxy},\
                TLS://localhost:{sasl_tls},MUTUAL://localhost:{mutual_tls},\
                OAUTH://127.0.0.1:{oauth},ASTRAY://127.0.0.1:{closed}
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAIN:PLAINTEXT,\
                SASL:SASL_PLAINTEXT,TLS:SASL_SSL,MUTUAL:SSL,OAUTH:SASL_PLAINTEXT,ASTRAY:PLAINTEXT
            listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER
            listener.name.oauth.oauthbearer.connections.max.reauth.ms=3600000
            listener.name.oauth.oauthbearer.sasl.jaas.config=\
                org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                unsecuredLoginStringClaim_sub=\"broker\";
            listener.name.sasl.sasl.enabled.mechanisms=SCRAM-SHA-256
            listener.name.sasl.scram-sha-256.sasl.jaas.config={scram}
            listener.name.tls.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
            listener.name.tls.scram-sha-512.sasl.jaas.config={scram}
            listener.name.tls.plain.sasl.jaas.config=\
                org.apache.kafka.common.security.plain.PlainLoginModule required \
                user_jetsink=\"{PLAIN_PASSWORD}\";
            listener.name.mutual.ssl.client.auth=required
            ssl.keystore.type=PEM
            ssl.keystore.location={folder}/broker.pem
            ssl.truststore.type=PEM
            ssl.truststore.location={folder}/certificate.pem
            offsets.topic.replication.factor=1
            offsets.topic.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            transaction.state.log.num.partitions=1
            log.cleaner.dedupe.buffer.size=4194304
            num.network.threads=1
            broker.heartbeat.interval.ms=500
            broker.session.timeout.ms=6000
            "
        );
        fs::write(kafka.file("properties"), properties).unwrap();
        let format = ["format", "-t", "AAAAAAAAAAAAAAAAAAAAAg", "-c"];
        output_of(kafka.java("kafka.tools.StorageTool", &format)).await;
        kafka.restart().await;
        kafka
    }

    /// Runs a class with these arguments and the broker's properties.
    fn java(&self, class: &str, arguments: &[&str]) -> Command {
        let tool = tool("kafka");
        let log = File::create(self.file("log")).unwrap();
        let mut command = Command::new(tool);
        command
            .arg(class)
            .args(arguments)
            .arg(self.file("properties"));
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        command
    }

    /// Kills the broker (SIGKILL) if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        self.child = Some(self.java("kafka.Kafka", &[]).spawn().unwrap());
        eventually("Kafka has started", async || {
            let ended = self.child.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "Kafka has ended");
            let has_started = self.log().contains("Kafka Server started");
            ensure(has_started, "not yet")
        })
        .await;
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// A file in the broker's folder, which has `certificate.pem` and `key.pem`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.file("log")).unwrap_or_default()
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let lines = log.lines().rev().filter(|line| !line.starts_with('\t'));
            let tail = lines.take(15).collect::<Vec<_>>().join("\n");
            eprintln!("--- Kafka's log, last lines, newest first ---\n{tail}");
        }
        self.kill();
    }
}

/// The stream sequence in the headers of a record.
pub fn stream_sequence_of(record: &OwnedMessage) -> u64 {
    let mut headers = record.headers().unwrap().iter();
    let header = headers.find(|header| header.key == "Jetsink-Stream-Sequence");
    let text = std::str::from_utf8(header.unwrap().value.unwrap());
    text.unwrap().parse().unwrap()
}

/// Which records a reader sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    Uncommitted,
    /// What is committed now.
    Committed,
    /// The same once no transaction is open. A commit becomes visible a moment after its response.
    Settled,
}

/// Talks to the listener without TLS and SASL.
#[derive(Clone, Copy, Debug)]
pub struct KafkaClient {
    port: u16,
}

impl KafkaClient {
    pub fn brokers(self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn config(self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", self.brokers())
            .set("allow.auto.create.topics", "false");
        config
    }

    pub async fn create_topic(self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        let admin: AdminClient<DefaultClientContext> = self.config().create().unwrap();
        let mut topic = NewTopic::new(name, partitions, TopicReplication::Fixed(1));
        topic.config = settings.to_vec();
        let options = AdminOptions::new().request_timeout(Some(DEADLINE));
        let created = admin.create_topics([&topic], &options).await.unwrap();
        assert!(created[0].is_ok(), "{created:?}");
        eventually("the topic has a leader", async || {
            let offsets = admin
                .inner()
                .fetch_watermarks(name, partitions - 1, DEADLINE);
            offsets.map(drop).map_err(|error| error.to_string())
        })
        .await;
    }

    pub async fn delete_topic(self, name: &str) {
        let admin: AdminClient<DefaultClientContext> = self.config().create().unwrap();
        let options = AdminOptions::new().request_timeout(Some(DEADLINE));
        let deleted = admin.delete_topics(&[name], &options).await.unwrap();
        assert!(deleted[0].is_ok(), "{deleted:?}");
        eventually("the topic is gone", async || {
            ensure(!self.has_topic(name), "not yet")
        })
        .await;
    }

    pub fn has_topic(self, name: &str) -> bool {
        let consumer: BaseConsumer = self.config().create().unwrap();
        let metadata = consumer.fetch_metadata(Some(name), DEADLINE).unwrap();
        metadata.topics()[0].error().is_none()
    }

    fn consumer(self, isolation_level: &str) -> BaseConsumer {
        let mut config = self.config();
        config
            .set("group.id", "tests")
            .set("isolation.level", isolation_level)
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("fetch.wait.max.ms", "10");
        config.create().unwrap()
    }

    /// All records of a topic, those of each partition in their order. Blocks.
    pub fn records(self, topic: &str, isolation: Isolation) -> Vec<OwnedMessage> {
        let consumer = self.consumer(match isolation {
            Isolation::Uncommitted => "read_uncommitted",
            Isolation::Committed | Isolation::Settled => "read_committed",
        });
        let deadline = Instant::now() + DEADLINE;
        let metadata = consumer.fetch_metadata(Some(topic), DEADLINE).unwrap();
        let mut partitions = TopicPartitionList::new();
        let all = (isolation == Isolation::Settled).then(|| self.consumer("read_uncommitted"));
        for partition in metadata.topics()[0].partitions() {
            let end = |client: &BaseConsumer| {
                let offsets = client.fetch_watermarks(topic, partition.id(), DEADLINE);
                offsets.ok().map(|(_, end)| end)
            };
            while let Some(all) = &all
                && end(&consumer).is_none_or(|stable| Some(stable) != end(all))
            {
                assert!(Instant::now() < deadline, "a transaction stays open");
                drop(all.poll(Duration::from_millis(20)));
            }
            partitions
                .add_partition_offset(topic, partition.id(), Offset::Offset(0))
                .unwrap();
        }
        consumer.assign(&partitions).unwrap();
        let mut unfinished: Vec<_> = (0..i32::try_from(partitions.count()).unwrap()).collect();
        let mut records = Vec::new();
        while !unfinished.is_empty() {
            assert!(Instant::now() < deadline, "topic {topic} cannot be read");
            match consumer.poll(Duration::from_millis(100)) {
                Some(Ok(record)) => records.push(record.detach()),
                Some(Err(KafkaError::PartitionEOF(ended))) => unfinished.retain(|id| *id != ended),
                Some(Err(_)) | None => {}
            }
        }
        records
    }

    /// The stream sequence of each record. Blocks.
    pub fn sequences(self, topic: &str, isolation: Isolation) -> Vec<u64> {
        let records = self.records(topic, isolation);
        records.iter().map(stream_sequence_of).collect()
    }

    /// Sets the password of a user for SCRAM with SHA-256 or SHA-512 (AlterUserScramCredentials).
    pub fn set_scram_password(self, user: &str, bits: usize, password: &str) {
        let (mechanism, algorithm) = match bits {
            256 => (1, pbkdf2::PBKDF2_HMAC_SHA256),
            _ => (2, pbkdf2::PBKDF2_HMAC_SHA512),
        };
        let (salt, mut salted) = (b"salt", vec![0; bits / 8]);
        let iterations = 4096.try_into().unwrap();
        pbkdf2::derive(
            algorithm,
            iterations,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        let compact = |bytes: &[u8]| [&[u8::try_from(bytes.len() + 1).unwrap()], bytes].concat();
        // No tagged fields in the header, no deletion, one change.
        let mut body = vec![0, 1, 2];
        body.extend(compact(user.as_bytes()));
        body.put_u8(mechanism);
        body.put_u32(iterations.get());
        body.extend(compact(salt));
        body.extend(compact(&salted));
        body.extend([0, 0]);
        self.request(51, &body);
    }

    /// Limits the bytes per second of the producers with this client id (AlterClientQuotas).
    pub fn set_quota(self, client_id: &str, bytes_per_second: f64) {
        let text = |body: &mut Vec<u8>, text: &str| {
            body.put_u16(text.len().try_into().unwrap());
            body.put_slice(text.as_bytes());
        };
        // One entry with one entity and one change.
        let mut body = vec![0, 0, 0, 1, 0, 0, 0, 1];
        text(&mut body, "client-id");
        text(&mut body, client_id);
        body.put_u32(1);
        text(&mut body, "producer_byte_rate");
        body.put_f64(bytes_per_second);
        body.extend([0, 0]);
        self.request(49, &body);
    }

    /// Sends version 0 of a request that the crate lacks, and for which Kafka's tools would start
    /// another JVM. Tests see by its effect whether it worked.
    fn request(self, api_key: u16, body: &[u8]) {
        let mut request = Vec::new();
        request.put_u32((10 + body.len()).try_into().unwrap());
        request.put_u16(api_key);
        // Version, correlation id, and the length of the client id.
        request.extend([0; 8]);
        request.extend(body);
        let mut socket = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.write_all(&request).unwrap();
        socket.read_exact(&mut [0; 4]).unwrap();
    }
}
