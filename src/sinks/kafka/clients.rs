//! Creates librdkafka's clients, and keeps their blocking calls away from the runtime's workers.

use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use jetsink_base::secret::{Secret, SecretSource};
use rdkafka::ClientConfig;
use rdkafka::admin::AdminClient;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::producer::ThreadedProducer;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::context::{Context, TLS_FILES};
use super::error::KafkaSinkError;
use super::oauth::TokenSource;
use super::settings::KafkaSettings;

/// The deadline of a request for metadata, including the connection and the login.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long jetsink waits for clients to end.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// librdkafka's default of `batch.size`, a little below Kafka's of `max.message.bytes`.
pub(super) const DEFAULT_BATCH_SIZE: usize = 1_000_000;
const TOKEN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// With these properties librdkafka would give a record up and go on with the next one.
const GAP_CAUSING_PROPERTIES: [&str; 4] = [
    "message.timeout.ms",
    "delivery.timeout.ms",
    "retries",
    "message.send.max.retries",
];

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

/// What a producer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role<'a> {
    /// Reads metadata, and writes records whose order a failure may change.
    Plain,
    /// Stops for good at the first record that fails.
    Gapless,
    /// Has this `transactional.id`.
    Transactional(&'a str),
    /// Finds out whether the user gets a producer id, and writes nothing.
    Check,
}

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
    tokens: Option<Arc<TokenSource>>,
    /// `batch.size`, or the lowest `max.message.bytes` of the topics if that is lower.
    batch_size: AtomicUsize,
    live_clients: TaskTracker,
}

impl Clients {
    pub(super) fn new(settings: &KafkaSettings) -> Self {
        let live_clients = TaskTracker::new();
        live_clients.close();
        let batch_size = settings.properties.get("batch.size");
        let batch_size = batch_size.and_then(|size| size.parse().ok());
        Self {
            settings: settings.clone(),
            tokens: TokenSource::new(settings).map(Arc::new),
            batch_size: AtomicUsize::new(batch_size.unwrap_or(DEFAULT_BATCH_SIZE)),
            live_clients,
        }
    }

    pub(super) const fn settings(&self) -> &KafkaSettings {
        &self.settings
    }

    /// The largest batch of new producers, in bytes.
    pub(super) fn batch_size(&self) -> usize {
        self.batch_size.load(Ordering::Relaxed)
    }

    pub(super) fn limit_batch_size(&self, bytes: usize) {
        self.batch_size.fetch_min(bytes.max(1), Ordering::Relaxed);
    }

    /// Creating a transactional producer fences nobody; `init_transactions` does.
    pub(super) fn producer(
        &self,
        role: Role<'_>,
        batch_size: usize,
    ) -> Result<Detached<ThreadedProducer<Context>>, KafkaSinkError> {
        let transaction_timeout = self.settings.transaction_timeout().as_millis().to_string();
        let mut defaults: Vec<(&str, &str)> = PRODUCER_DEFAULTS.to_vec();
        let batch_size = batch_size.to_string();
        let mut fixed = vec![("acks", "all"), ("batch.size", batch_size.as_str())];
        let mut ignored: &[&str] = &[];
        if let Role::Transactional(id) = role {
            defaults.push(("transaction.timeout.ms", transaction_timeout.as_str()));
            fixed.extend([
                ("transactional.id", id),
                // The end of the journal must include open transactions.
                ("isolation.level", "read_uncommitted"),
                // The journal must not get the broker's default retention.
                ("allow.auto.create.topics", "false"),
            ]);
        } else if role == Role::Gapless {
            ignored = &GAP_CAUSING_PROPERTIES;
            fixed.extend([
                ("enable.idempotence", "true"),
                ("enable.gapless.guarantee", "true"),
                ("message.timeout.ms", "0"),
            ]);
        } else if role == Role::Check {
            defaults.push(("enable.idempotence", "true"));
            fixed.push(("statistics.interval.ms", "50"));
        } else if self.settings.transactional {
            // This one only reads metadata, and needs no producer id.
            fixed.push(("enable.idempotence", "false"));
        } else if self.settings.properties.is_idempotence_disabled() {
            // Otherwise a retry can overtake a later request.
            defaults.push(("max.in.flight", "1"));
        } else {
            defaults.push(("enable.idempotence", "true"));
        }
        self.create(&defaults, &fixed, ignored)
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
        let consumer: Detached<BaseConsumer<Context>> = self.create(&[], &fixed, &[])?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while consumer.context().awaits_token() && Instant::now() < deadline {
            // Nothing is assigned yet, and the context keeps the errors.
            drop(consumer.poll(TOKEN_POLL_INTERVAL));
        }
        Ok(consumer)
    }

    pub(super) fn admin(&self) -> Result<Detached<AdminClient<Context>>, KafkaSinkError> {
        // The crate never passes librdkafka's request for a token on to an admin client's context.
        if self.tokens.is_some() {
            return Err(KafkaSinkError::NoAdminClient);
        }
        self.create(&[], &[], &[])
    }

    /// Waits for the clients that were dropped. A process that exits meanwhile cleans up OpenSSL
    /// under their threads.
    pub(super) async fn wait_until_destroyed(&self, deadline: Duration) {
        timeout(deadline, self.live_clients.wait()).await.ok();
    }

    /// `properties` can change `defaults`, but not `fixed`. The `ignored` ones are left out.
    fn create<T: FromClientConfigAndContext<Context> + Send + Sync + 'static>(
        &self,
        defaults: &[(&str, &str)],
        fixed: &[(&str, &str)],
        ignored: &[&str],
    ) -> Result<Detached<T>, KafkaSinkError> {
        let mut config = ClientConfig::new();
        config.set_log_level(RDKafkaLogLevel::Debug);
        let defaults = DEFAULTS.iter().chain(defaults).copied();
        let properties = self.settings.properties.iter();
        let properties = properties.filter(|(name, _)| !ignored.contains(name));
        for (name, value) in defaults.chain(properties).chain(fixed.iter().copied()) {
            config.set(name, value);
        }
        let mut secrets = self.settings.properties.secrets();
        secrets.extend(self.set_connection(&mut config)?);
        secrets.retain(|secret| !secret.expose().is_empty());
        let context = Context::new(secrets, self.tokens.clone());
        let client = config
            .create_with_context(context.clone())
            .map_err(|error| creation_failed(&error, &context))?;
        self.detach(client)
    }

    /// Sets brokers, TLS and SASL. Returns the password.
    fn set_connection(&self, config: &mut ClientConfig) -> Result<Option<Secret>, KafkaSinkError> {
        let settings = &self.settings;
        let protocol = match (settings.sasl().is_some(), settings.has_tls()) {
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
        if settings.has_tls() && !has_other_trust {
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
        if let Some(mechanism) = settings.sasl() {
            config.set("sasl.mechanism", mechanism.name());
        }
        let (Some(user), Some(password)) = (&settings.user, settings.password.source()) else {
            return Ok(None);
        };
        let password = password.read()?;
        config
            .set("sasl.username", user)
            .set("sasl.password", password.expose());
        Ok(Some(password))
    }

    fn detach<T: Send + Sync + 'static>(&self, client: T) -> Result<Detached<T>, KafkaSinkError> {
        let client = Arc::new(client);
        let (sender, receiver) = mpsc::sync_channel(0);
        let (last_reference, token) = (Arc::clone(&client), self.live_clients.token());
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
