//! What a durable remembers of its pipeline. Later releases read this format, so it only grows
//! (docs/reference/formats.md#the-record-of-a-pipeline).

use std::collections::{BTreeMap, BTreeSet};
use std::fs::canonicalize;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{digested_name, names_match, short_digest};
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY};
use jetsink_sinks_contract::sql::repair::BUILTIN_COLUMNS;
use jetsink_sinks_contract::{LateMessageRisk, LateWrite};
use jetsink_stages::protection::Protection;
use serde::{Deserialize, Serialize};

use super::destination::{DestinationRecord, differ};

/// A longer record has digests in place of names, since every `CONSUMER.INFO` carries it.
const MAX_BYTES_WITH_NAMES: usize = 2048;
const SOURCE_DIGEST_BYTES: usize = 3;

/// What a changed set-up could lose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PipelineRecord {
    #[serde(flatten)]
    pub protection: Protection,
    /// The fingerprint of the key of `hash`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hash_key: Option<String>,
    /// A digest of `where` and `keep`, by which pipelines can divide the messages of one subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) filter: Option<String>,
    /// The subjects whose messages that filter can skip, unless it concerns all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    filtered: Vec<SubjectPattern>,
    /// Each configured column, with a digest of its source.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, String>,
    /// A replica that follows its source also writes the columns that are not configured.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) follows_source: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_messages: Option<LateMessageRisk>,
    /// Whether a late message replaces a newer value, as a PUT does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub last_write_wins: bool,
    /// The settings of the sink that decide what a message does there, such as `delete_when`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub sink_settings: BTreeSet<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) letters_without_payload: bool,
    /// The names in a command's `pass_environment` that were set.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) variables: BTreeSet<String>,
    #[serde(flatten)]
    pub target: DestinationRecord,
    /// The destination that the durable has left for one without its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) former: Option<Box<FormerDestination>>,
    /// Whether only flags have described the pipeline so far.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub flags: bool,
    /// Alone no sign of a change: a file can move, and another file can take its path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The names in `pass_environment` that this process lacks.
    #[serde(skip)]
    pub(super) unset_variables: BTreeSet<String>,
    /// Whether this process has observed its variables, its directory and its disk.
    #[serde(skip)]
    pub(super) is_of_writer: bool,
    /// Why this process may leave the recorded destination behind.
    #[serde(skip)]
    pub(super) departure: Option<Departure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// The user has accepted that each destination has only some messages, so the file may return.
    Accepted,
    /// A load gives the new destination every message. A return would leave a gap that nobody has accepted.
    Load,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FormerDestination {
    #[serde(flatten)]
    pub(super) target: DestinationRecord,
    /// The file that has written there, and may return.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<String>,
}

impl PipelineRecord {
    /// What the settings alone say. It reads the hash key.
    pub fn of(settings: &Settings) -> Self {
        let (sink, location) = (settings.sink_facts(), &settings.location);
        let transform = &settings.gate.transform;
        let letters = settings.dead_letter.as_ref();
        let outline = settings.sink.table_outline().unwrap_or_default();
        let columns = outline.values.iter();
        let filter = || short_digest(&transform.filter_hash(), SOURCE_DIGEST_BYTES);
        let mut filtered = transform.filtered_subjects();
        if filtered.contains(&SubjectPattern::everything()) {
            filtered.clear();
        }
        Self {
            protection: Protection::of(&settings.gate),
            hash_key: transform.hash_key_fingerprint(),
            filter: transform.has_filter().then(filter),
            filtered,
            columns: columns
                .map(|(name, source)| (name.clone(), source_digest(&source.to_string())))
                .collect(),
            follows_source: outline.follows_source,
            late_messages: outline.late_message_risk(),
            last_write_wins: matches!(
                sink.late_write,
                LateWrite::ReplacesTarget | LateWrite::ReplacesFixedUrl
            ),
            sink_settings: BTreeSet::from_iter(sink.decisive_settings),
            letters_without_payload: letters.is_some_and(|letters| !letters.record.include_payload),
            target: DestinationRecord::of(settings),
            flags: location.flags.is_some(),
            file: location.file().map(|file| file.display().to_string()),
            ..Self::default()
        }
    }

    /// The record of a process that writes. A check often runs on another machine than the daemon,
    /// so only a writer's surroundings count.
    pub(super) fn of_writer(settings: &Settings) -> Self {
        let kind = settings.sink_facts().kind;
        let command = kind.command().into_iter();
        let passed = command.flat_map(|command| command.passed_variables.clone());
        let (variables, unset_variables) =
            passed.partition(|name| std::env::var_os(name).is_some());
        Self {
            variables,
            unset_variables,
            target: DestinationRecord::of_writer(settings),
            is_of_writer: true,
            ..Self::of(settings)
        }
    }

    /// `None` if the consumer has no record that this release can read.
    pub fn read(consumer: &ConsumerInfo) -> Option<Self> {
        serde_json::from_str(consumer.config.metadata.get(RECORD_KEY)?).ok()
    }

    /// Whether the pipeline, if it has a table, writes the columns of jetsink's default table.
    pub fn has_builtin_columns(&self) -> bool {
        let mut names = BUILTIN_COLUMNS.into_iter();
        self.columns.is_empty() || names.all(|name| self.columns.contains_key(name))
    }

    /// Whether the pipeline lists columns, and no column or parameter has one of these names.
    pub fn leaves_out(&self, names: &[&str]) -> bool {
        let is_listed = |own: &String| names.iter().any(|name| names_match(own, name));
        !self.columns.is_empty() && !self.columns.keys().any(is_listed)
    }

    /// Whether an old message can replace a newer value in the destination.
    pub fn can_be_set_back(&self) -> bool {
        self.last_write_wins || self.late_messages == Some(LateMessageRisk::SetsRowsBack)
    }

    /// Whether `where` or `keep` can skip a message of these subjects.
    pub(super) fn filters(&self, subjects: &[SubjectPattern]) -> bool {
        let is_reached = |rule: &SubjectPattern| subjects.iter().any(|other| rule.overlaps(other));
        self.filter.is_some() && (self.filtered.is_empty() || self.filtered.iter().any(is_reached))
    }

    pub(super) fn encode(&self) -> String {
        let text = serde_json::to_string(self).unwrap_or_default();
        if text.len() <= MAX_BYTES_WITH_NAMES {
            return text;
        }
        let mut short = self.clone();
        short.protection.digest_names();
        let columns = short.columns.into_iter();
        short.columns = columns
            .map(|(name, source)| (digested_name(&name), source))
            .collect();
        serde_json::to_string(&short).unwrap_or_default()
    }

    /// This record as the successor of `recorded`, whose facts stay where this process has none.
    pub(super) fn succeeding(mut self, recorded: &Self) -> Self {
        // The destination keeps its hashes, also while no rule makes any.
        self.hash_key = self.hash_key.or_else(|| recorded.hash_key.clone());
        if !self.is_of_writer {
            self.variables.clone_from(&recorded.variables);
            self.target.take_surroundings(&recorded.target);
        }
        let has_left = self.target.has_left(&recorded.target);
        self.target.has_published |= recorded.target.has_published && !has_left;
        self.former = if let Some(departure) = self.departure.filter(|_| has_left) {
            Some(Box::new(FormerDestination {
                target: recorded.target.clone(),
                file: recorded
                    .file
                    .clone()
                    .filter(|_| departure == Departure::Accepted),
            }))
        } else {
            let former = recorded.former.clone();
            former.filter(|former| self.target.has_left(&former.target))
        };
        if self.flags && self.lacking_columns(recorded).is_empty() {
            // The columns of a file remain its columns, whoever repeats them.
            self.flags = recorded.flags;
            self.file.clone_from(&recorded.file);
        }
        self
    }

    /// This record with the masks, encryption and filter of `other`.
    pub(super) fn with_rules_of(self, other: Self) -> Self {
        Self {
            protection: other.protection,
            hash_key: other.hash_key,
            filter: other.filter,
            filtered: other.filtered,
            ..self
        }
    }

    /// Whether the `recorded` file still exists beside this pipeline's file. Then it was copied, not moved,
    /// and can still run.
    pub(super) fn is_beside_file_of(&self, recorded: &Self) -> bool {
        let existing = |record: &Self| canonicalize(record.file.as_ref()?).ok();
        differ(&existing(recorded), &existing(self))
    }

    /// The `recorded` columns that this pipeline does not write, or takes from another source.
    pub(super) fn lacking_columns(&self, recorded: &Self) -> Vec<String> {
        let is_lacking = |name: &String, source: &String| {
            // In proposed statements, a second parameter can mark that a field is present. It has
            // either the plain name, beside `NAME_value`, or the name `NAME_is_present`.
            let of_value = recorded.columns.get(&format!("{name}_value"));
            let is_marker = name.ends_with("_is_present")
                || of_value.is_some_and(|source| self.columns.get(name) == Some(source));
            let plain_name = name.strip_suffix("_value").unwrap_or(name);
            let own_names = [name.clone(), format!("{name}_value"), plain_name.to_owned()];
            let has_source = self.columns.iter().any(|(own, own_source)| {
                own_source == source && own_names.iter().any(|name| names_match(name, own))
            });
            let is_configured = self.columns.keys().any(|own| names_match(name, own));
            !has_source && !is_marker && (is_configured || !self.follows_source)
        };
        let columns = recorded.columns.iter();
        let lacking = columns.filter(|(name, source)| is_lacking(name, source));
        lacking.map(|(name, _)| name.clone()).collect()
    }
}

/// The spaces of an expression do not count.
fn source_digest(source: &str) -> String {
    short_digest(
        &source.replace(char::is_whitespace, ""),
        SOURCE_DIGEST_BYTES,
    )
}
