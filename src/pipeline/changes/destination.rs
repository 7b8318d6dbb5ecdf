//! The part of a record that identifies the destination, and when a pipeline has left it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jetsink_base::mount::mount_point_of;
use jetsink_base::text::{on_one_line, short_digest};
use jetsink_config::{self as config, Environment, Settings};
use jetsink_sinks_contract::{DestinationKind, SinkAddress, SinkFacts};
use serde::{Deserialize, Serialize};

use super::harm::{Harm, HarmKind};
use super::record::PipelineRecord;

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
    /// A digest of the URL, if the file has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
    /// Digests of a relative path, as it is written and as it resolves.
    #[serde(skip_serializing_if = "Option::is_none")]
    relative: Option<[String; 2]>,
    /// A digest of a command's variables, which can choose its destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<String>,
    /// The working directory of a command that has a relative path as an argument.
    #[serde(skip_serializing_if = "Option::is_none")]
    directory: Option<String>,
    /// The mount point of a local destination, unless that is the root.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mount: Option<String>,
    /// A digest that the ledgers which jetsink proposes for one table have in common.
    #[serde(skip_serializing_if = "Option::is_none")]
    ledgers: Option<String>,
    /// A digest of a destination that has one record for each key, or of a ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    keyed: Option<String>,
    /// Whether that destination has got a message.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    filled: bool,
    /// How often another or an empty destination was accepted. Each token serves only once.
    #[serde(skip_serializing_if = "is_zero")]
    pub(super) moves: u32,
}

impl DestinationRecord {
    pub(super) fn of(settings: &Settings) -> Self {
        let facts = settings.sink_facts();
        // An MQTT sink names its instance in the client id, which is not part of the destination.
        if settings.has_sink_per_instance && settings.sink.abilities().gateway.is_none() {
            return Self::default();
        }
        let is_url_in_file = settings.has_written_url && settings.location.flags.is_none();
        let (address, kind) = (&facts.address, &facts.kind);
        Self {
            destination: Some(facts.destination.clone()),
            brokers: kind.brokers().map(str::to_owned),
            route: digest(address.route()),
            host: digest(address.host_name()),
            url: digest(address.url().filter(|_| is_url_in_file)),
            relative: written_path(settings)
                .as_deref()
                .and_then(digests_of_relative),
            environment: digest(kind.command().map(|command| command.variables.clone())),
            ledgers: digest(facts.address_of_ledgers()),
            keyed: digest(facts.keyed_address()),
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
        Self {
            directory: directory.map(|directory| directory.display().to_string()),
            mount: mount.map(|mount| mount.display().to_string()),
            ..Self::of(settings)
        }
    }

    /// Keeps what only a writer can observe.
    pub(super) fn take_surroundings(&mut self, recorded: &Self) {
        if self.address == recorded.address {
            self.directory.clone_from(&recorded.directory);
            self.mount.clone_from(&recorded.mount);
        }
    }

    pub(super) fn take_history(&mut self, recorded: &Self) {
        self.moves = self.moves.max(recorded.moves);
        self.filled |= self.has_filled(recorded);
    }

    /// Makes this the record of a destination with another table, topic or command.
    pub(super) fn suppose_other_address(&mut self) {
        for digest in [&mut self.address, &mut self.place, &mut self.route] {
            digest.iter_mut().for_each(String::clear);
        }
        self.ledgers = None;
    }

    /// Makes this the record of a destination with another path or query in its URL.
    pub(super) fn suppose_other_url(&mut self) {
        self.suppose_other_address();
        self.url.iter_mut().for_each(String::clear);
    }

    pub(super) const fn note_write(&mut self) {
        self.filled = self.keyed.is_some();
    }

    /// Whether the `recorded` pipeline has written to this keyed destination.
    pub(super) fn has_filled(&self, recorded: &Self) -> bool {
        recorded.filled && self.keyed == recorded.keyed
    }

    pub(super) fn has_other_address(&self, other: &Self) -> bool {
        differ(&self.address, &other.address)
    }

    /// Whether both pipelines write to one destination.
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        // The records of 0.10.0 have only the shorter digest.
        let has_same_address = match (&self.place, &other.place) {
            (Some(place), Some(other)) => place == other,
            _ => agree(&self.address, &other.address),
        };
        (has_same_address && !self.has_other_cluster(other)) || agree(&self.ledgers, &other.ledgers)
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

/// The harm, if the pipeline has another destination that nobody seems to have chosen for its
/// durable. It is harmless if that destination has the pipeline's data.
pub(super) fn other_destination(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
) -> Option<Harm> {
    let (earlier, present) = (&recorded.target, &current.target);
    let location = &settings.location;
    // Whoever names a durable has chosen its position for the new destination, unless the name has
    // come with a copy of a file.
    let is_borrowed =
        location.derives(&settings.consumer.durable) || differ(&recorded.file, &current.file);
    // A keyed destination is wrong without the earlier messages, whoever has chosen it.
    let must_stay = is_borrowed || earlier.filled;
    let is_same =
        earlier.is_shared_with(present) && !differ(&earlier.environment, &present.environment);
    // A URL from outside the file can have the address of the node on which a pod runs.
    let has_other_address = match (&present.url, &present.route) {
        (None, Some(_)) => differ(&earlier.route, &present.route),
        _ => {
            earlier.has_other_address(present) || differ(&earlier.environment, &present.environment)
        }
    };
    let has_moved = (must_stay && has_other_address)
        || (is_borrowed && earlier.has_other_cluster(present))
        || differ(&earlier.url, &present.url)
        || differ(&earlier.host, &present.host);
    let is_elsewhere = match (&earlier.relative, &present.relative) {
        (Some([written, resolved]), Some([same, other])) => written == same && resolved != other,
        _ => false,
    };
    let (seen, remedy) = if let Some(original) = changed_copy_of(recorded, current, settings) {
        let seen = format!(
            "this file has other settings in sink.{} than {}, which has the same durable and still exists",
            settings.sink.name(),
            on_one_line(original)
        );
        let remedy = "give a second pipeline its own consumer.durable, or remove that file if this one replaces it";
        (seen, remedy.to_owned())
    } else if is_elsewhere {
        let path = written_path(settings)?;
        let path = path.display();
        let seen = format!("the relative path {path} leads elsewhere from this working directory");
        let remedy = "start jetsink in the earlier directory, or write an absolute path";
        (seen, remedy.to_owned())
    } else if has_moved && !is_same {
        let setting = match location.flags {
            Some(_) => "--durable",
            None => "consumer.durable",
        };
        let mut remedy =
            format!("correct the destination, or give a second pipeline its own {setting}");
        if earlier.destination.is_some() && earlier.destination == present.destination {
            remedy.push_str(". If only a secret has changed, keep the durable and use the token");
        }
        (describe_move(recorded, present), remedy)
    } else {
        return None;
    };
    Some(Harm {
        kind: HarmKind::DestinationChanged,
        mark: earlier.moves.to_string(),
        seen: format!(
            "{seen}, so each of two destinations would get only some messages of durable {}",
            settings.consumer.durable
        ),
        remedy,
    })
}

/// For a sink whose address is unknown: the recorded file, if it exists beside this pipeline's file,
/// and has other settings of the sink.
fn changed_copy_of<'a>(
    recorded: &'a PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
) -> Option<&'a str> {
    let file = recorded.file.as_deref()?;
    let is_copy = current.is_beside_file_of(recorded) && Path::new(file).is_file();
    if !(is_copy && settings.sink_facts().address.is_unknown) {
        return None;
    }
    let original = config::load(Path::new(file), &Environment::of_process());
    let has_same_sink = original.is_ok_and(|original| {
        let pipelines = original.settings.pipelines();
        pipelines
            .iter()
            .any(|pipeline| pipeline.sink == settings.sink)
    });
    (!has_same_sink).then_some(file)
}

fn describe_move(recorded: &PipelineRecord, present: &DestinationRecord) -> String {
    // Whoever may change the durable can write its record.
    let earlier = on_one_line(recorded.target.destination.as_deref().unwrap_or_default());
    let origin = recorded.file.as_deref().map(on_one_line);
    let origin = origin.unwrap_or_else(|| "the last run".to_owned());
    let present = present.destination.as_deref().unwrap_or_default();
    if earlier == present {
        return format!(
            "the pipeline writes {present}, but with another server, path, query, topic, format, argument or \
             variable than {origin}"
        );
    }
    format!("the pipeline writes {present}, but {origin} wrote {earlier}")
}

/// The harm, if a command with a relative file as its argument runs in another directory.
pub(super) fn other_directory(
    recorded: &DestinationRecord,
    current: &DestinationRecord,
) -> Option<Harm> {
    let (earlier, present) = recorded
        .directory
        .as_ref()
        .zip(current.directory.as_ref())?;
    (earlier != present).then(|| Harm {
        kind: HarmKind::DirectoryChanged,
        mark: recorded.moves.to_string(),
        seen: format!(
            "the command's relative paths would name files in {present}, and no longer in {}",
            on_one_line(earlier)
        ),
        remedy: "start jetsink in the earlier directory".to_owned(),
    })
}

/// The local path as the user has written it.
fn written_path(settings: &Settings) -> Option<PathBuf> {
    let flags = settings.location.flags.as_deref();
    let of_flags = flags.and_then(|flags| flags.relative_path.clone());
    of_flags.or_else(|| Some(settings.sink_facts().kind.local_path()?.to_owned()))
}

fn digests_of_relative(path: &Path) -> Option<[String; 2]> {
    let resolved = std::path::absolute(path).ok()?;
    let digest = |path: &Path| short_digest(&path.to_string_lossy(), DIGEST_BYTES);
    path.is_relative()
        .then(|| [digest(path), digest(&resolved)])
}

/// Whether both records have a value, and the values differ.
pub(super) fn differ<T: PartialEq>(earlier: &Option<T>, present: &Option<T>) -> bool {
    earlier.is_some() && present.is_some() && earlier != present
}

fn agree(earlier: &Option<String>, present: &Option<String>) -> bool {
    earlier.is_some() && earlier == present
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}
