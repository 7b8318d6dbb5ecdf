//! The part of a record that identifies the destination, and whether two records have the same.

use std::collections::BTreeSet;
use std::fs::canonicalize;

use jetsink_base::mount::mount_point_of;
use jetsink_base::text::short_digest;
use jetsink_config::Settings;
use jetsink_sinks_contract::{DestinationKind, SinkAddress, SinkFacts};
use serde::{Deserialize, Serialize};

/// An address can have a secret. So short a digest notices a change, but confirms no guess.
const DIGEST_BYTES: usize = 2;
/// This digest is compared with those of hundreds of other durables.
const PLACE_DIGEST_BYTES: usize = 3;

/// Where a pipeline writes. If each daemon has its own destination, it has only the mount point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DestinationRecord {
    /// As the log shows it. Only for messages, since its wording can change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// A digest of the whole address.
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    /// A digest that different spellings of the address have in common.
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<String>,
    /// The brokers of Kafka. They are no part of the address, since a cluster can get others.
    #[serde(skip_serializing_if = "Option::is_none")]
    brokers: Option<String>,
    /// A digest of the address without the host and the port of its URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    route: Option<String>,
    /// A digest of the URL's host, unless that is an IP address or `localhost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// A digest of the local directory or file, with its links resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    /// A digest of the address without its server or path.
    #[serde(skip_serializing_if = "Option::is_none")]
    within: Option<String>,
    /// A digest of a command in which each word that names a file is resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
    /// A digest of a command's variables, which can choose its destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<String>,
    /// The working directory of a command that has a relative path as an argument.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) directory: Option<String>,
    /// The mount point of a local destination, unless that is the root.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mount: Option<String>,
    /// A digest of each name in `tables`. Only a writer records them, since it has created them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    tables: BTreeSet<String>,
    /// A digest of the ledger's address.
    #[serde(rename = "keyed", skip_serializing_if = "Option::is_none")]
    ledger: Option<String>,
    /// A digest that the ledgers which jetsink proposes for one table have in common.
    #[serde(skip_serializing_if = "Option::is_none")]
    ledgers: Option<String>,
    /// Whether a topic or a stream has got a message. Until then it rightly looks new.
    #[serde(rename = "filled", skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_published: bool,
    /// The URL comes from a variable or a secret file.
    #[serde(skip)]
    has_hidden_url: bool,
}

impl DestinationRecord {
    pub(super) fn of(settings: &Settings) -> Self {
        let facts = settings.sink_facts();
        // An MQTT sink names its instance in the client id, which is not part of the destination.
        if settings.has_sink_per_instance && settings.sink.abilities().gateway.is_none() {
            return Self::default();
        }
        let (address, kind) = (&facts.address, &facts.kind);
        Self {
            destination: Some(facts.destination.clone()),
            brokers: kind.brokers().map(str::to_owned),
            route: digest(address.route()),
            host: digest(address.host_name()),
            path: digest(facts.resolved_path()),
            within: digest(Some(address.within())),
            command: kind.command().map(|command| command_digest(&command.words)),
            environment: digest(kind.command().map(|command| command.variables.clone())),
            ledger: digest(facts.address_of_ledger()),
            ledgers: digest(facts.address_of_ledgers()),
            has_hidden_url: address.has_url && !settings.has_written_url,
            ..Self::of_address(address)
        }
    }

    fn of_address(address: &SinkAddress) -> Self {
        let place = address.place();
        Self {
            address: digest(address.whole()),
            place: place.map(|place| short_digest(&place, PLACE_DIGEST_BYTES)),
            ..Self::default()
        }
    }

    pub(super) fn of_writer(settings: &Settings) -> Self {
        let kind = settings.sink_facts().kind;
        let directory = kind
            .command()
            .and_then(|command| command.directory.as_ref());
        let directory = directory.filter(|_| !settings.has_sink_per_instance);
        let mount = kind.local_path().and_then(mount_point_of);
        let outline = settings.sink.table_outline().unwrap_or_default();
        let tables = outline.listed_tables.iter();
        Self {
            tables: tables.map(|name| table_digest(name)).collect(),
            directory: directory.map(|directory| directory.display().to_string()),
            mount: mount.map(|mount| mount.display().to_string()),
            ..Self::of(settings)
        }
    }

    /// Keeps what only a writer can observe, which includes where a local path leads.
    pub(super) fn take_surroundings(&mut self, recorded: &Self) {
        if self.leads_elsewhere_than(recorded) {
            self.clone_from(recorded);
        } else if self.address == recorded.address {
            self.directory.clone_from(&recorded.directory);
            self.mount.clone_from(&recorded.mount);
            self.command.clone_from(&recorded.command);
            self.tables.clone_from(&recorded.tables);
        }
    }

    pub(super) fn has_written_table(&self, name: &str) -> bool {
        self.tables.contains(&table_digest(name))
    }

    /// Whether this is a local path that does not lead to the `recorded` directory or file.
    pub(super) fn leads_elsewhere_than(&self, recorded: &Self) -> bool {
        self.path.is_some() && self.path != recorded.path && !self.is_shared_with(recorded)
    }

    /// Whether this is another destination than the `recorded` one. A secret can be rotated, and a
    /// variable can have the address of a pod's node, so such a URL counts only by its host name.
    pub(super) fn has_left(&self, recorded: &Self) -> bool {
        if !self.has_hidden_url {
            let are_known = self.address.is_some() && recorded.address.is_some();
            return (are_known && !self.is_shared_with(recorded))
                || differ(&self.environment, &recorded.environment);
        }
        let has_other_table =
            !agree(&self.ledgers, &recorded.ledgers) && self.has_other_name(recorded);
        has_other_table || differ(&self.host, &recorded.host)
    }

    /// Whether the URL has another path or query, whatever its host and port.
    pub(super) fn has_other_route(&self, recorded: &Self) -> bool {
        differ(&self.route, &recorded.route) && !self.is_shared_with(recorded)
    }

    pub(super) fn has_other_address(&self, other: &Self) -> bool {
        differ(&self.address, &other.address)
    }

    /// Whether the sink, the table or the topic differs, whatever the server.
    pub(super) fn has_other_name(&self, other: &Self) -> bool {
        differ(&self.within, &other.within)
    }

    /// Whether all runs of this pipeline have one destination, and its ledger, if it has one, is not
    /// newer than the record.
    pub(super) fn continues(&self, recorded: &Self) -> bool {
        self.address.is_some() && (self.ledger.is_none() || self.ledger == recorded.ledger)
    }

    /// Whether both pipelines write to one destination.
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        // The records of 0.10.0 have only the shorter digest.
        let has_same_address = match (&self.place, &other.place) {
            (Some(place), Some(other)) => place == other,
            _ => agree(&self.address, &other.address),
        };
        (has_same_address && !self.has_other_cluster(other))
            || agree(&self.ledgers, &other.ledgers)
            || agree(&self.command, &other.command)
    }

    /// Whether 0.10.0 has written this record. Later releases give each address a `place`.
    pub(super) const fn is_of_first_version(&self) -> bool {
        self.address.is_some() && self.place.is_none()
    }

    /// Whether this is the bucket and the directory of `sink`, with another format of objects.
    pub(super) fn is_other_format_of(&self, sink: &SinkFacts) -> bool {
        let DestinationKind::Bucket { other_formats } = &sink.kind else {
            return false;
        };
        let mut formats = other_formats.iter();
        formats.any(|format| self.is_shared_with(&Self::of_address(format)))
    }

    /// Whether both write to Kafka, and have no broker in common.
    pub(super) fn has_other_cluster(&self, other: &Self) -> bool {
        let brokers = self.broker_set().zip(other.broker_set());
        brokers.is_some_and(|(own, others)| own.is_disjoint(&others))
    }

    /// Each broker in one spelling. `None` for other sinks than Kafka.
    fn broker_set(&self) -> Option<BTreeSet<String>> {
        // 0.10.0 has stored them only in this text.
        let of_release = || {
            let topic_and_brokers = self
                .destination
                .as_ref()?
                .strip_prefix("into Kafka topic ")?;
            Some(topic_and_brokers.rsplit_once(" at ")?.1)
        };
        let list = self.brokers.as_deref().or_else(of_release)?.to_lowercase();
        let spelling = |broker: &str| {
            let without_default_port = broker.trim().trim_end_matches(":9092");
            without_default_port.replace("127.0.0.1", "localhost")
        };
        Some(list.split(',').map(spelling).collect())
    }
}

fn digest(text: Option<String>) -> Option<String> {
    Some(short_digest(&text?, DIGEST_BYTES))
}

fn command_digest(words: &[String]) -> String {
    let resolve = |word: &String| {
        canonicalize(word).map_or_else(|_| word.clone(), |path| path.display().to_string())
    };
    let resolved = Vec::from_iter(words.iter().map(resolve));
    short_digest(&resolved.join("\n"), PLACE_DIGEST_BYTES)
}

fn table_digest(name: &str) -> String {
    short_digest(name, PLACE_DIGEST_BYTES)
}

/// Whether both records have a value, and the values differ.
pub(super) fn differ<T: PartialEq>(earlier: &Option<T>, present: &Option<T>) -> bool {
    earlier.is_some() && present.is_some() && earlier != present
}

pub(super) fn agree(earlier: &Option<String>, present: &Option<String>) -> bool {
    earlier.is_some() && earlier == present
}
