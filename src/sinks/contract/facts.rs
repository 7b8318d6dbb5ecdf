//! What a sink states about itself. Nothing outside its directory reads its settings or its name to
//! find that out.

use std::path::{Path, PathBuf};

use jetsink_base::secret::Secret;
use jetsink_base::value::{ByteSize, ConfigDuration, Url};
use jetsink_delivery::{BacklogStrategy, Order};
use jetsink_disposition::PartialOutages;
use serde::Serialize;

use super::address::SinkAddress;
use super::deletes::DeleteHandling;
use super::misreading::{KeyValue, Misreading};

/// What the facts of a sink can depend on, besides its settings.
#[derive(Clone, Copy, Debug)]
pub struct FactsContext<'a> {
    pub stream: &'a str,
    pub durable: &'a str,
    pub written_in: WrittenIn,
    /// Normalizes a URL as for the name of a derived durable. The sink that owns the URL's scheme
    /// does that, and it can be another one: ClickHouse's URLs begin with `http`.
    pub url_identity: fn(&Url) -> String,
}

/// Where the user has written the settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WrittenIn {
    Flags,
    #[default]
    File,
}

/// The result of [`SinkSettings::facts`](super::SinkSettings::facts). It has no default, because most
/// wrong answers can cost data.
pub struct SinkFacts {
    /// Where records go, as the end of a sentence: `below /data/orders`. Without secrets.
    pub destination: String,
    pub address: SinkAddress,
    pub kind: DestinationKind,
    pub sharing: Sharing,
    /// Another durable would repeat effects that cannot be taken back, such as requests. The other
    /// sinks recognize a stored message, or refuse a second durable.
    pub has_lasting_effects: bool,
    /// `None` unless a newer message replaces the record of an older one with the same key.
    pub key: Option<RecordKey>,
    /// The table in which the sink records the messages that it has applied.
    pub ledger: Option<String>,
    pub key_order: KeyOrder,
    pub late_write: LateWrite,
    pub deletes: DeleteHandling,
    /// The settings in use without which the sink would take the same messages, but store other
    /// fields, use other keys or times, or keep deleted records. A key comes with its value. Durables
    /// store these texts.
    pub decisive_settings: Vec<String>,
    /// The keys whose columns or templates take a value from the payload, other than the whole
    /// payload for storing it. jetsink refuses them where payloads are encrypted.
    pub keys_reading_body: Vec<String>,
    /// The values in the sink's key, id, URL, topic or subject. jetsink refuses masked ones.
    pub key_values: Vec<KeyValue>,
    pub misreadings: Vec<Misreading>,
    /// How the sink can fail for a part of the messages. `delivery.give_up_after` follows this.
    pub partial_outages: PartialOutages,
    pub delivery: DeliveryNeeds,
}

impl SinkFacts {
    pub const fn has_ledger(&self) -> bool {
        self.ledger.is_some()
    }

    /// Whether records go to standard output, where jetsink must print nothing else.
    pub const fn writes_to_stdout(&self) -> bool {
        matches!(self.sharing, Sharing::StandardOutput)
    }

    /// Subjects on the source's own NATS servers to which the sink publishes.
    pub fn own_subjects(&self) -> &[String] {
        if let DestinationKind::OwnAccount { subjects } = &self.kind {
            return subjects;
        }
        &[]
    }
}

impl std::fmt::Debug for SinkFacts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut facts = formatter.debug_struct("SinkFacts");
        facts
            .field("destination", &self.destination)
            .finish_non_exhaustive()
    }
}

/// How far the messages of each [`order_key`](jetsink_delivery::Sink::order_key) keep their order,
/// unless `[delivery]` allows any order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    Ignored,
    /// Several daemons can work at once, each in its own order.
    InEachDaemon,
    /// The last write wins, so one daemon works, and the others stand by.
    Kept,
}

impl KeyOrder {
    pub const fn kept_if(last_write_wins: bool) -> Self {
        if last_write_wins {
            Self::Kept
        } else {
            Self::Ignored
        }
    }
}

/// The names of the settings that are in use, for [`SinkFacts::decisive_settings`].
pub fn names_in_use<const N: usize>(settings: [(&str, bool); N]) -> Vec<String> {
    let in_use = settings.into_iter().filter(|(_, is_used)| *is_used);
    in_use.map(|(name, _)| name.to_owned()).collect()
}

/// What the destination is, as far as a changed set-up must be judged by that.
pub enum DestinationKind {
    /// Its address says all.
    Plain,
    /// A local directory, whose subdirectory `.jetsink` has the sink's state.
    Directory(PathBuf),
    /// A local database, which the sink creates if it is missing.
    DatabaseFile(PathBuf),
    /// A table whose catalog is this local file.
    CatalogFile(PathBuf),
    Bucket {
        /// The addresses of the same directory with each other format of objects.
        other_formats: Vec<SinkAddress>,
    },
    Cluster {
        /// As they are written. They are no part of the address, since a cluster can get others.
        brokers: String,
    },
    /// The source's own NATS servers, where the sink publishes to these subjects.
    OwnAccount {
        subjects: Vec<String>,
    },
    Command(CommandFacts),
}

impl DestinationKind {
    pub fn directory(&self) -> Option<&Path> {
        let Self::Directory(directory) = self else {
            return None;
        };
        Some(directory)
    }

    /// The directory or the file, if the sink writes to a disk of this machine.
    pub fn local_path(&self) -> Option<&Path> {
        let (Self::Directory(path) | Self::DatabaseFile(path) | Self::CatalogFile(path)) = self
        else {
            return None;
        };
        Some(path)
    }

    pub fn brokers(&self) -> Option<&str> {
        let Self::Cluster { brokers } = self else {
            return None;
        };
        Some(brokers)
    }

    pub const fn command(&self) -> Option<&CommandFacts> {
        let Self::Command(command) = self else {
            return None;
        };
        Some(command)
    }
}

/// What can choose the destination of a command, besides its arguments.
pub struct CommandFacts {
    /// The program and its arguments, which must never be shown.
    pub words: Vec<String>,
    /// Its variables with their values, which must never be shown.
    pub variables: String,
    /// The names of the variables that it gets from jetsink's environment.
    pub passed_variables: Vec<String>,
    /// The working directory, if an argument is a relative file.
    pub directory: Option<PathBuf>,
    /// If it runs for each message, says what it gets.
    pub input: Option<&'static str>,
}

/// Who else can write to the destination while a daemon does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sharing {
    Shared,
    /// Other pipelines can, but no second writer of this pipeline, such as a redrive.
    OneWriter,
    StandardOutput,
    /// Two pipelines of one stream would take each other's objects for their own.
    Bucket {
        url: Secret,
        endpoint: Option<Secret>,
    },
    Exclusive(ExclusiveUse),
}

impl Sharing {
    /// Whether a command can write to the destination without disturbing a running daemon.
    pub const fn allows_writes_beside_daemon(&self) -> bool {
        matches!(self, Self::Shared | Self::Bucket { .. })
    }

    pub const fn exclusive_use(&self) -> Option<&ExclusiveUse> {
        let Self::Exclusive(exclusive) = self else {
            return None;
        };
        Some(exclusive)
    }
}

/// What the write of an old message, as by a redrive, can do to the effects of newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateWrite {
    /// Nothing, as far as the sink knows.
    Harmless,
    /// It replaces the value of its target, which [`Overwriting`](super::abilities::Overwriting) names.
    ReplacesTarget,
    /// It replaces the value at the one URL of all messages.
    ReplacesFixedUrl,
    /// The user's statements can undo them.
    SetsRowsBack,
}

impl LateWrite {
    pub const fn replacing_if(replaces_target: bool) -> Self {
        if replaces_target {
            Self::ReplacesTarget
        } else {
            Self::Harmless
        }
    }
}

/// How the sink wants its messages. The default suits most sinks.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeliveryNeeds {
    /// Defaults of `[delivery]`. Written values win.
    pub batches: BatchDefaults,
    /// The strategy in a backlog. It grows from the size in `batches`.
    pub backlog_strategy: BacklogStrategy,
    /// Small batches harm the destination, so jetsink warns if a limit of the durable lowers their size.
    pub needs_large_batches: bool,
    /// Each batch becomes a file of its own in a local directory.
    pub has_file_per_batch: bool,
    /// The open sink has [`OnceWithOneWriter`](jetsink_delivery::Guarantee::OnceWithOneWriter), so
    /// jetsink warns of `delivery.in_progress = false`.
    pub needs_ownership: bool,
    /// The limit of a sink that sends a request for each destination, and queues further requests. A
    /// redrive checks only so many messages at a time. `None`: the sink sends a batch at once.
    pub max_requests_in_flight: Option<usize>,
    pub has_request_per_message: bool,
}

impl DeliveryNeeds {
    pub fn with_batches_of(size: u64) -> Self {
        Self {
            batches: BatchDefaults {
                batch_size: Some(size),
                ..BatchDefaults::default()
            },
            ..Self::default()
        }
    }
}

/// Defaults of `[delivery]` that suit a sink. `None` = the default of jetsink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BatchDefaults {
    /// Messages of a batch.
    pub batch_size: Option<u64>,
    /// Bytes of a batch.
    pub batch_bytes: Option<ByteSize>,
    /// How long a batch that is not full waits for more.
    pub linger: Option<ConfigDuration>,
    /// Batches that jetsink works on at once.
    pub max_in_flight_batches: Option<u64>,
    /// The order in which the sink stores records.
    pub order: Option<Order>,
    /// Whether that order also holds after failures.
    pub strict: Option<bool>,
}

/// What jetsink must know about the key of a sink to check the rest of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordKey {
    /// The key, or the name of the table or index, takes a value from the subject.
    pub separates_subjects: bool,
    /// The key reads a field in `before` or `after`, as an event of Debezium has them.
    pub reads_change_event: bool,
}

/// A resource that two pipelines of a directory cannot both name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExclusiveUse {
    /// The key of the sink that names the resource.
    pub key: &'static str,
    /// The resource in words, without secrets: `the directory /data/orders`.
    pub resource: String,
    /// What to do if two pipelines name it.
    pub remedy: &'static str,
}

impl ExclusiveUse {
    /// The use of this resource.
    pub const fn new(key: &'static str, resource: String, remedy: &'static str) -> Self {
        Self {
            key,
            resource,
            remedy,
        }
    }

    /// The use of the directory that the key `directory` names.
    pub fn of_directory(directory: &Path) -> Self {
        let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.into());
        let normalized: PathBuf = absolute.components().collect();
        let resource = format!("the directory {}", normalized.display());
        Self::new(
            "directory",
            resource,
            "give each pipeline its own directory",
        )
    }
}
