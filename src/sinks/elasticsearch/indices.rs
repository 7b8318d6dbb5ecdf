//! Finds out what a name stands for, and creates an index before its first document. Otherwise the
//! cluster would create it with a dynamic mapping.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use tokio::time::Instant;
use tracing::warn;

use super::cluster::Cluster;
use super::error::RequestError;
use super::mapping::Mapping;
use super::{ElasticsearchSettings, index_name};
use crate::base::clock::Timestamp;
use crate::delivery::{SinkNotice, SinkNotices};

/// After this time jetsink checks again whether an index exists.
const FRESH: Duration = Duration::from_secs(10);
const MAX_KNOWN: usize = 10_000;
const SETTINGS_FILTER: &str = "*.settings.index.creation_date,*.settings.index.uuid,\
    *.settings.index.translog.durability";

/// A concrete index: the only one of its name, or one of those behind an alias or a data stream.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) created: Timestamp,
    /// The index confirms a write before it has synced it.
    pub(super) is_async: bool,
    uuid: String,
}

#[derive(Deserialize)]
struct Described {
    settings: Value,
}

impl Member {
    fn new(name: String, settings: &Value) -> Self {
        let text = |path| settings.pointer(path).and_then(Value::as_str);
        let milliseconds = text("/index/creation_date").and_then(|time| time.parse().ok());
        let durability = text("/index/translog/durability").unwrap_or_default();
        Self {
            name,
            // Without a time, the index may be new.
            created: Timestamp(milliseconds.unwrap_or(i64::MAX).saturating_mul(1_000_000)),
            is_async: durability.eq_ignore_ascii_case("async"),
            uuid: text("/index/uuid").unwrap_or_default().to_owned(),
        }
    }

    /// The number that each rollover raises. Unlike the time of creation, it stays when a lifecycle
    /// policy replaces the index with a copy.
    fn generation(&self) -> Option<u64> {
        self.name.rsplit_once('-')?.1.parse().ok()
    }
}

/// The indices that a name or pattern stands for, oldest first. Empty if there is none.
pub(super) async fn describe(cluster: &Cluster, name: &str) -> Result<Vec<Member>, RequestError> {
    let query = [("filter_path", SETTINGS_FILTER)];
    let described: BTreeMap<String, Described> =
        match cluster.get(&[name, "_settings"], &query).await {
            Err(error) if error.is_missing_index() => return Ok(Vec::new()),
            described => described?,
        };
    let mut members: Vec<_> = described
        .into_iter()
        .map(|(name, described)| Member::new(name, &described.settings))
        .collect();
    members.sort_by_key(|member| (member.generation(), member.created));
    Ok(members)
}

/// The names that were prepared lately. Aliases and data streams are never among them, since they
/// can roll over at any time.
#[derive(Default)]
pub(super) struct Indices {
    known: Mutex<HashMap<String, Known>>,
    pub(super) notices: SinkNotices,
}

#[derive(Clone)]
struct Known {
    /// `None`: the credentials may not see it.
    uuid: Option<String>,
    checked_at: Instant,
}

impl Indices {
    /// Makes a name ready for documents. For an alias or a data stream, returns its indices.
    pub(super) async fn prepare(
        &self,
        cluster: &Cluster,
        settings: &ElasticsearchSettings,
        name: &str,
    ) -> Result<Vec<Member>, RequestError> {
        let known = self.known.lock().get(name).cloned();
        if known
            .as_ref()
            .is_some_and(|known| known.checked_at.elapsed() < FRESH)
        {
            return Ok(Vec::new());
        }
        let mut members = match describe(cluster, name).await {
            // Credentials that can only write. The check at the start has warned of them.
            Err(error) if error.is_forbidden() => {
                self.note(name, None);
                return Ok(Vec::new());
            }
            members => members?,
        };
        let is_missing = members.is_empty();
        if is_missing {
            create(cluster, settings, name).await?;
            self.note_new(settings, name);
            members = describe(cluster, name).await?;
        }
        let Some(index) = members.iter().find(|member| member.name == name) else {
            return Ok(members);
        };
        let previous = known.and_then(|known| known.uuid);
        if previous.as_ref() != Some(&index.uuid) {
            if previous.is_some() && !is_missing {
                // Somebody has deleted the index, and the cluster has created it for a document.
                self.note_new(settings, name);
            }
            let mapping = Mapping::read(cluster, name).await?;
            if let Some(additions) = mapping.additions(settings) {
                add_to_mapping(cluster, name, &additions).await?;
            } else if previous.is_some() && mapping.is_dynamic(settings.record) {
                warn!(
                    index = index_name::shown(&settings.index, name),
                    "the index was deleted, and the new one has a dynamic mapping"
                );
            }
        }
        self.note(name, Some(index.uuid.clone()));
        Ok(Vec::new())
    }

    /// With a template, new indices are normal.
    fn note_new(&self, settings: &ElasticsearchSettings, name: &str) {
        if settings.index.is_fixed() {
            let name = format!("index {name}");
            self.notices.add(SinkNotice::NewDestination { name });
        }
    }

    fn note(&self, name: &str, uuid: Option<String>) {
        let mut known = self.known.lock();
        if known.len() >= MAX_KNOWN {
            known.clear();
        }
        let checked_at = Instant::now();
        known.insert(name.to_owned(), Known { uuid, checked_at });
    }
}

/// Creates the index without a mapping, which would override that of an index template. If there
/// is no template, the mapping follows in a second request.
async fn create(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    name: &str,
) -> Result<(), RequestError> {
    if !settings.create_index {
        return Err(RequestError::Index(
            "does not exist; create it, or set sink.elasticsearch.create_index = true".into(),
        ));
    }
    let mut created = put(cluster, &[name], None).await;
    if matches!(&created, Err(RequestError::Status { error, .. }) if error.wants_data_stream()) {
        created = put(cluster, &["_data_stream", name], None).await;
    }
    match created {
        Err(error) if error.is("resource_already_exists_exception") => Ok(()),
        Err(error) if error.is_forbidden() => Err(RequestError::Index(
            "does not exist; create it, or grant the privilege create_index".into(),
        )),
        created => created,
    }
}

async fn add_to_mapping(
    cluster: &Cluster,
    name: &str,
    additions: &Value,
) -> Result<(), RequestError> {
    match put(cluster, &[name, "_mapping"], Some(additions)).await {
        Err(error) if error.is_forbidden() => Err(RequestError::Index(
            "lacks the mapping of jetsink; grant the privilege manage, or give it a mapping".into(),
        )),
        Err(RequestError::Status {
            status: 400, error, ..
        }) => Err(RequestError::Index(format!(
            "does not take the mapping of jetsink ({error}); check each type in sink.elasticsearch.fields"
        ))),
        added => added,
    }
}

async fn put(cluster: &Cluster, path: &[&str], body: Option<&Value>) -> Result<(), RequestError> {
    let response = cluster.call::<IgnoredAny>(Method::PUT, path, &[], body);
    response.await.map(drop)
}
