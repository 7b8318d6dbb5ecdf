//! Creates librdkafka's clients, and keeps their blocking calls away from the runtime's workers.

use std::ops::Deref;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::admin::AdminClient;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::KafkaError;
use rdkafka::producer::ThreadedProducer;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::context::{Context, TLS_FILES};
use super::error::KafkaSinkError;
use super::settings::KafkaSettings;
use crate::base::secret::{Secret, SecretSource};

/// The deadline of a request for metadata, including the connection and the login.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long jetsink waits for clients to end.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Where jetsink differs from librdkafka's defaults. `properties` can change these.
const DEFAULTS: [(&str, &str); 5] = [
    ("client.id", "jetsink"),
    // A misspelt topic would be created, and take the messages.
    ("allow.auto.create.topics", "false"),
    ("socket.keepalive.enable", "true"),
    ("reconnect.backoff.max.ms", "2000"),
    ("enable.metrics.push", "false"),
];
const PRODUCER_DEFAULTS: [(&str, &str); 5] = [
    // The Java client's hash of keys.
    ("partitioner", "murmur2_random"),
    // The batches are formed already.
    ("linger.ms", "1"),
    // The topic's limit decides. librdkafka's own is below the default of NATS.
    ("message.max.bytes", "100000000"),
    // `[delivery]` bounds what is in flight.
    ("queue.buffering.max.messages", "0"),
    ("queue.buffering.max.kbytes", "2147483647"),
];

/// Runs blocking calls of librdkafka. Each of them must have a timeout, since they go on when the
/// returned future is dropped.
pub(super) async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, KafkaSinkError> + Send + 'static,
) -> Result<T, KafkaSinkError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_cancelled) => Err(KafkaSinkError::Stopped),
        },
    }
}

/// A client that can be dropped anywhere. Destroying a client blocks without a deadline, during a
/// DNS lookup for instance, so a thread holds the last reference.
pub(super) struct Detached<T> {
    // Declared first, so that it is dropped before the thread wakes.
    client: Arc<T>,
    _wakes_thread: mpsc::SyncSender<()>,
}

impl<T> Deref for Detached<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.client
    }
}

/// Creates clients. That blocks, and reads the password and the TLS files again each time.
pub(super) struct Clients {
    settings: KafkaSettings,
    living: TaskTracker,
}

impl Clients {
    pub(super) fn new(settings: &KafkaSettings) -> Self {
        let living = TaskTracker::new();
        living.close();
        Self {
            settings: settings.clone(),
            living,
        }
    }

    /// Creating a transactional producer fences nobody; `init_transactions` does.
    pub(super) fn producer(
        &self,
        transactional_id: Option<&str>,
    ) -> Result<Detached<ThreadedProducer<Context>>, KafkaSinkError> {
        let mut defaults = PRODUCER_DEFAULTS.to_vec();
        let mut fixed = vec![("acks", "all")];
        if let Some(id) = transactional_id {
            // The open transaction of a killed daemon hides later records from readers this long.
            defaults.push(("transaction.timeout.ms", "30000"));
            fixed.extend([
                ("transactional.id", id),
                // The end of the journal must include open transactions.
                ("isolation.level", "read_uncommitted"),
                // The journal must not get the broker's default retention.
                ("allow.auto.create.topics", "false"),
            ]);
        } else if self.settings.transactional {
            // This one only reads metadata, and needs no producer id.
            fixed.push(("enable.idempotence", "false"));
        } else if self.settings.properties.disable_idempotence() {
            // Otherwise a retry can overtake a later request.
            defaults.push(("max.in.flight", "1"));
        } else {
            defaults.push(("enable.idempotence", "true"));
        }
        self.create(&defaults, &fixed)
    }

    /// A reader of committed records. It joins no group, but librdkafka needs the name of one.
    pub(super) fn consumer(
        &self,
        group: &str,
    ) -> Result<Detached<BaseConsumer<Context>>, KafkaSinkError> {
        let fixed = [
            ("group.id", group),
            ("isolation.level", "read_committed"),
            ("enable.auto.commit", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "earliest"),
            ("allow.auto.create.topics", "false"),
            ("check.crcs", "true"),
            ("fetch.wait.max.ms", "10"),
            ("fetch.queue.backoff.ms", "10"),
            ("queued.max.messages.kbytes", "4096"),
            ("queued.min.messages", "10000"),
        ];
        self.create(&[], &fixed)
    }

    pub(super) fn admin(&self) -> Result<Detached<AdminClient<Context>>, KafkaSinkError> {
        self.create(&[], &[])
    }

    /// Waits for the clients that were dropped. A process that exits meanwhile cleans up OpenSSL
    /// under their threads.
    pub(super) async fn wait_until_destroyed(&self, deadline: Duration) {
        timeout(deadline, self.living.wait()).await.ok();
    }

    /// `properties` can change `defaults`, but not `fixed`.
    fn create<T: FromClientConfigAndContext<Context> + Send + Sync + 'static>(
        &self,
        defaults: &[(&str, &str)],
        fixed: &[(&str, &str)],
    ) -> Result<Detached<T>, KafkaSinkError> {
        let mut config = ClientConfig::new();
        config.set_log_level(RDKafkaLogLevel::Debug);
        let defaults = DEFAULTS.iter().chain(defaults).copied();
        let properties = self.settings.properties.iter();
        for (name, value) in defaults.chain(properties).chain(fixed.iter().copied()) {
            config.set(name, value);
        }
        let mut secrets = self.settings.properties.secrets();
        secrets.extend(self.set_connection(&mut config)?);
        secrets.retain(|secret| !secret.expose().is_empty());
        let context = Context::new(secrets);
        let client = config
            .create_with_context(context.clone())
            .map_err(|error| creation_failed(&error, &context))?;
        self.detach(client)
    }

    /// Sets brokers, TLS and SASL. Returns the password.
    fn set_connection(&self, config: &mut ClientConfig) -> Result<Option<Secret>, KafkaSinkError> {
        let settings = &self.settings;
        let protocol = match (settings.user.is_some(), settings.tls) {
            (false, false) => "plaintext",
            (false, true) => "ssl",
            (true, false) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };
        config
            .set("bootstrap.servers", &settings.brokers)
            .set("security.protocol", protocol);
        // OpenSSL looks where the machine that built it keeps its CAs. `probe` tries the places of
        // all distributions, but would override the variables that the other sinks obey too.
        let variables = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
        let has_other_trust = config.get("ssl.ca.pem").is_some()
            || variables
                .iter()
                .any(|name| std::env::var_os(name).is_some());
        if settings.tls && !has_other_trust {
            config.set("ssl.ca.location", "probe");
        }
        let files = &settings.tls_files;
        let files = [&files.ca_file, &files.certificate_file, &files.key_file];
        for ((property, key), file) in TLS_FILES.into_iter().zip(files) {
            let Some(file) = file else { continue };
            // OpenSSL's own error for a missing file does not say so.
            std::fs::File::open(file).map_err(|error| {
                let place = SecretSource::File(file.clone()).place();
                KafkaSinkError::Client(format!("{key}: {place} cannot be read: {error}"))
            })?;
            config.set(property, file.to_string_lossy());
        }
        let (Some(user), Some(password)) = (&settings.user, settings.password.source()) else {
            return Ok(None);
        };
        let password = password.read()?;
        config
            .set("sasl.mechanism", settings.sasl_mechanism.name())
            .set("sasl.username", user)
            .set("sasl.password", password.expose());
        Ok(Some(password))
    }

    fn detach<T: Send + Sync + 'static>(&self, client: T) -> Result<Detached<T>, KafkaSinkError> {
        let client = Arc::new(client);
        let (sender, receiver) = mpsc::sync_channel(0);
        let (last_reference, token) = (Arc::clone(&client), self.living.token());
        std::thread::Builder::new()
            .name("kafka-destroy".into())
            .spawn(move || {
                receiver.recv().ok();
                drop(last_reference);
                drop(token);
            })
            .map_err(|error| KafkaSinkError::Client(error.to_string()))?;
        Ok(Detached {
            client,
            _wakes_thread: sender,
        })
    }
}

fn creation_failed(error: &KafkaError, context: &Context) -> KafkaSinkError {
    let cause = if let KafkaError::ClientConfig(_, _, property, _value) = error {
        format!("librdkafka refuses the value of {property}")
    } else if let KafkaError::ClientCreation(cause) = error {
        context.redact(cause)
    } else {
        context.redact(&error.to_string())
    };
    KafkaSinkError::Client(cause)
}
