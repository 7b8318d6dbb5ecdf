//! Makes a name ready for documents: creates its index or data stream, and completes the mapping of
//! the index that takes them. Otherwise the cluster would guess the types from the first document.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{SinkNotice, SinkNotices};
use jetsink_message::record::RecordContent;
use parking_lot::Mutex;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::Value;
use tokio::time::Instant;
use tracing::warn;

use super::additions::{self, Role};
use super::cluster::Cluster;
use super::error::{CREATION_FORBIDDEN, RequestError};
use super::large_integers::LargeIntegers;
use super::mapping::Mapping;
use super::members::{self, Member};
use super::settings::Search;
use super::{ElasticsearchSettings, index_name, plain_mapping};

/// After this time jetsink checks again whether an index exists, and which index an alias writes to.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
const MAX_CACHED_NAMES: usize = 10_000;

/// The names that were prepared lately.
#[derive(Default)]
pub(super) struct Indices {
    known: Mutex<HashMap<String, CacheEntry>>,
    pub(super) notices: SinkNotices,
}

/// A name that is ready for documents.
#[derive(Default)]
pub(super) struct Prepared {
    /// The indices behind an alias or a data stream. Empty for a plain index.
    pub(super) members: Vec<Member>,
    /// Whether documents get the field `payload_text`.
    pub(super) has_payload_text: bool,
    /// `None` unless the index has jetsink's mapping for plain documents.
    pub(super) large_integers: Option<Arc<LargeIntegers>>,
}

#[derive(Clone)]
struct CacheEntry {
    /// The newest index behind an alias or a data stream, which can roll over at any time.
    newest_member: Option<Member>,
    /// The index that takes the documents. `None`: the credentials may not see that index.
    write_index: Option<WriteIndex>,
    checked_at: Instant,
}

#[derive(Clone)]
struct WriteIndex {
    member: Member,
    has_payload_text: bool,
    large_integers: Option<Arc<LargeIntegers>>,
    /// False if the cluster has refused an addition to the mapping.
    is_complete: bool,
}

impl CacheEntry {
    fn prepared(&self, members: Vec<Member>) -> Prepared {
        let index = self.write_index.as_ref();
        Prepared {
            members,
            has_payload_text: index.is_some_and(|index| index.has_payload_text),
            large_integers: index.and_then(|index| index.large_integers.clone()),
        }
    }
}

impl Indices {
    pub(super) async fn prepare(
        &self,
        cluster: &Cluster,
        settings: &ElasticsearchSettings,
        name: &str,
    ) -> Result<Prepared, RequestError> {
        let known = self.known.lock().get(name).cloned();
        let fresh = known
            .as_ref()
            .filter(|known| known.checked_at.elapsed() < RECHECK_INTERVAL);
        if let Some(known) = fresh.filter(|known| known.newest_member.is_none()) {
            return Ok(known.prepared(Vec::new()));
        }
        let mut members = match members::describe(cluster, name).await {
            // Credentials that can only write. The check at the start has warned of them.
            Err(error) if error.is_forbidden() => return Ok(self.cache(name, Vec::new(), None)),
            members => members?,
        };
        if let Some(known) = fresh.filter(|known| known.newest_member.as_ref() == members.last()) {
            return Ok(known.prepared(members));
        }
        let is_missing = members.is_empty();
        // The review of a start decides whether an index that has had documents may begin again.
        if is_missing && known.is_some() && settings.index.is_fixed() {
            return Err(RequestError::Index("is gone".into()));
        }
        if is_missing {
            create(cluster, settings, name).await?;
            self.announce_new_index(settings, name);
            members = members::describe(cluster, name).await?;
        }
        let Some(member) = members::write_index(cluster, name, &members).await? else {
            return Ok(Prepared {
                members,
                ..Prepared::default()
            });
        };
        let target = Target {
            cluster,
            settings,
            name,
            member,
        };
        let previous = known.and_then(|known| known.write_index);
        let index = match previous {
            Some(index) if index.member.name == member.name && index.member.uuid == member.uuid => {
                if index.is_complete && member.uuid.is_some() {
                    index
                } else {
                    target.complete_mapping(Visit::Repeated).await?
                }
            }
            Some(_) if target.role() == Role::Plain => {
                if !is_missing {
                    // Somebody has deleted the index, and the cluster has created it for a document.
                    self.announce_new_index(settings, name);
                }
                target.complete_mapping(Visit::AfterDeletion).await?
            }
            Some(_) | None => target.complete_mapping(Visit::First).await?,
        };
        if target.role() == Role::Plain {
            return Ok(self.cache(name, Vec::new(), Some(index)));
        }
        Ok(self.cache(name, members, Some(index)))
    }

    /// Adds a notice of a new index, unless `index` is a template, which creates them often.
    fn announce_new_index(&self, settings: &ElasticsearchSettings, name: &str) {
        if settings.index.is_fixed() {
            let name = format!("index {name}");
            self.notices.add(SinkNotice::NewDestination { name });
        }
    }

    fn cache(&self, name: &str, members: Vec<Member>, write_index: Option<WriteIndex>) -> Prepared {
        let entry = CacheEntry {
            newest_member: members.last().cloned(),
            write_index,
            checked_at: Instant::now(),
        };
        let prepared = entry.prepared(members);
        let mut known = self.known.lock();
        if known.len() >= MAX_CACHED_NAMES {
            known.clear();
        }
        known.insert(name.to_owned(), entry);
        prepared
    }
}

/// Whether jetsink has seen an index before, which decides about warnings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    First,
    /// The index has replaced another of the same name.
    AfterDeletion,
    Repeated,
}

/// The index that takes the documents for a name.
struct Target<'a> {
    cluster: &'a Cluster,
    settings: &'a ElasticsearchSettings,
    name: &'a str,
    member: &'a Member,
}

impl Target<'_> {
    fn role(&self) -> Role {
        if self.member.name == self.name {
            Role::Plain
        } else {
            Role::Member
        }
    }

    /// Messages wait for the mapping of a plain index that is jetsink's. Other mappings have an
    /// owner who may have withheld the privilege on purpose, so jetsink warns and goes on.
    async fn complete_mapping(&self, visit: Visit) -> Result<WriteIndex, RequestError> {
        let is_plain = self.role() == Role::Plain;
        let mut index = WriteIndex {
            member: self.member.clone(),
            has_payload_text: false,
            large_integers: None,
            is_complete: true,
        };
        if !is_plain && self.settings.record == RecordContent::Payload {
            return Ok(index);
        }
        let mapping = match Mapping::read(self.cluster, self.name, &self.member.name).await {
            Err(error) if !is_plain && error.is_refusal() => {
                self.warn_of_refusal(&error, visit);
                index.is_complete = false;
                return Ok(index);
            }
            mapping => mapping?,
        };
        self.warn_of_mapping(&mapping, visit);
        let added = match self.add_to(&mapping).await {
            Ok(added) => added,
            Err(error) if is_plain && (mapping.is_empty() || mapping.is_created_by_jetsink()) => {
                return Err(explain_refused_mapping(error));
            }
            Err(error) if error.is_refusal() => {
                self.warn_of_refusal(&error, visit);
                index.is_complete = false;
                None
            }
            Err(error) => return Err(error),
        };
        let has = |part: fn(&Mapping) -> bool| part(&mapping) || added.as_ref().is_some_and(part);
        index.has_payload_text =
            has(Mapping::has_payload_text) && self.settings.search == Search::Payload;
        if has(plain_mapping::is_in) && self.settings.record == RecordContent::Payload {
            index.large_integers = Some(Arc::default());
        }
        Ok(index)
    }

    /// Returns what was added.
    async fn add_to(&self, mapping: &Mapping) -> Result<Option<Mapping>, RequestError> {
        let added = additions::find(self.cluster, self.settings, mapping, self.role()).await?;
        if let Some(added) = &added {
            self.put_mapping(added.as_json()).await?;
        }
        Ok(added)
    }

    async fn put_mapping(&self, mapping: &Value) -> Result<(), RequestError> {
        let path = [self.member.name.as_str(), "_mapping"];
        match put(self.cluster, &path, Some(mapping)).await {
            // Credentials can be limited to an alias.
            Err(error) if error.is_forbidden() && self.role() == Role::Member => {
                let path = [self.name, "_mapping"];
                let query = [("write_index_only", "true")];
                let cluster = self.cluster;
                let response =
                    cluster.call::<IgnoredAny>(Method::PUT, &path, &query, Some(mapping));
                response.await.map(drop)
            }
            result => result,
        }
    }

    fn shown_name(&self) -> String {
        index_name::shown(&self.settings.index, &self.member.name)
    }

    fn warn_of_refusal(&self, error: &RequestError, visit: Visit) {
        if visit == Visit::Repeated || self.settings.fields.is_empty() {
            return;
        }
        let remedy = if error.is_forbidden() {
            "grant the privilege manage, or put the output of `jetsink component-template` into the index template"
        } else {
            "check each type in sink.elasticsearch.fields; `jetsink check --connect` compares them with the index"
        };
        warn!(
            index = self.shown_name(),
            cause = error.to_string(),
            remedy,
            "the types of sink.elasticsearch.fields cannot be added to the mapping; documents are still written"
        );
    }

    fn warn_of_mapping(&self, mapping: &Mapping, visit: Visit) {
        if visit == Visit::Repeated {
            return;
        }
        if let Some(conflicts) = mapping.conflicts(self.settings) {
            warn!(
                index = self.shown_name(),
                conflicts,
                remedy = "put the output of `jetsink component-template` into the index template, and begin a new index",
                "the index has other types than sink.elasticsearch.fields declares"
            );
        }
        let content = self.settings.record;
        if visit == Visit::AfterDeletion && !mapping.is_empty() && mapping.is_dynamic(content) {
            warn!(
                index = self.shown_name(),
                "the index was deleted, and the new one has a dynamic mapping"
            );
        }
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
        Err(error) if error.is_forbidden() => Err(RequestError::Index(CREATION_FORBIDDEN.into())),
        created => created,
    }
}

fn explain_refused_mapping(error: RequestError) -> RequestError {
    if error.is_forbidden() {
        return RequestError::Index(
            "lacks jetsink's mapping; grant the privilege manage, or add a mapping yourself".into(),
        );
    }
    if let RequestError::Status {
        status: 400, error, ..
    } = &error
    {
        return RequestError::Index(format!(
            "refuses jetsink's mapping ({error}); check each type in sink.elasticsearch.fields"
        ));
    }
    error
}

async fn put(cluster: &Cluster, path: &[&str], body: Option<&Value>) -> Result<(), RequestError> {
    let response = cluster.call::<IgnoredAny>(Method::PUT, path, &[], body);
    response.await.map(drop)
}
