//! Asks the cluster whether it has messages.
//!
//! An `_id` is unique only within one index. After a rollover of a data stream or an alias, the new
//! index would take a message that an older one has.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jetsink_base::clock::Timestamp;
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_message::record::RecordContent;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::error::{RequestError, ServerError};
use super::members::{self, Member};
use super::{ElasticsearchSettings, document, index_name};

/// How far the clock of NATS can be ahead of that of the cluster.
const CLOCK_SKEW: Duration = Duration::from_secs(600);
const CONCURRENT_LOOKUPS: usize = 8;

/// A message of a batch.
pub(super) struct Wanted {
    pub(super) position: usize,
    pub(super) id: String,
    pub(super) routing: Option<String>,
    pub(super) stored_at: Timestamp,
}

#[derive(Deserialize)]
struct Documents {
    docs: Vec<Document>,
}

#[derive(Deserialize)]
struct Document {
    #[serde(default)]
    found: bool,
    error: Option<ServerError>,
}

#[derive(Deserialize)]
struct Count {
    count: u64,
}

/// The sorted positions of the messages that one of the older `members` has.
///
/// An index cannot have a message that the stream stored after the next index was created. So a
/// pipeline that keeps up makes no lookups, except shortly after a rollover. The delivery count
/// cannot narrow this down: a new durable delivers stored messages for the first time.
pub(super) async fn stored_before_rollover(
    cluster: &Cluster,
    members: &[Member],
    messages: &[Wanted],
) -> Result<Vec<usize>, RequestError> {
    let mut lookups = Vec::new();
    for (index, next) in members.iter().zip(members.iter().skip(1)) {
        lookups.push(find(cluster, index, next.created, messages));
    }
    let mut lookups = stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS);
    let mut positions = Vec::new();
    while let Some(found) = lookups.next().await {
        positions.extend(empty_if_unreadable(found)?);
    }
    positions.sort_unstable();
    positions.dedup();
    Ok(positions)
}

/// The positions of the messages that one index has, which took no documents after `retired`.
/// Unlike a search, `_mget` finds documents before a refresh.
async fn find(
    cluster: &Cluster,
    index: &Member,
    retired: Timestamp,
    messages: &[Wanted],
) -> Result<Vec<usize>, RequestError> {
    let latest = retired.plus(CLOCK_SKEW);
    let mut candidates: Vec<_> = messages.iter().collect();
    candidates.retain(|message| message.stored_at <= latest);
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let address = |message: &&Wanted| match &message.routing {
        Some(routing) => json!({ "_id": message.id, "routing": routing }),
        None => json!({ "_id": message.id }),
    };
    let addresses: Vec<_> = candidates.iter().map(address).collect();
    let body = json!({ "docs": addresses });
    let query = [
        ("_source", "false"),
        ("filter_path", "error,docs.found,docs.error.type"),
    ];
    let Documents { docs } = cluster.post(&[&index.name, "_mget"], &query, &body).await?;
    if docs.len() != candidates.len() {
        return Err(RequestError::OtherServer);
    }
    let mut positions = Vec::new();
    for (message, document) in candidates.into_iter().zip(docs) {
        match document.error {
            Some(error) if !is_unreadable(&error) => {
                return Err(Fault::throttled(format!(
                    "cannot look for duplicates in an index from before a rollover ({error})"
                ))
                .into());
            }
            Some(_) | None => positions.extend(document.found.then_some(message.position)),
        }
    }
    Ok(positions)
}

/// Whether waiting would not help.
fn is_unreadable(error: &ServerError) -> bool {
    let kinds = [
        "index_closed_exception",
        "index_not_found_exception",
        "security_exception",
        "routing_missing_exception",
    ];
    kinds.into_iter().any(|kind| error.is(kind))
}

/// Takes an index that is closed, gone or forbidden for one that has nothing.
pub(super) fn empty_if_unreadable<T: Default>(
    result: Result<T, RequestError>,
) -> Result<T, RequestError> {
    match result {
        Err(RequestError::Status { status, error, .. })
            if status == 403 || is_unreadable(&error) =>
        {
            Ok(T::default())
        }
        result => result,
    }
}

/// Whether the document of a message is stored.
pub(super) async fn has(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    stream: &str,
    identity: Identity,
) -> Result<bool, RequestError> {
    if settings.id.is_some() {
        return Ok(false);
    }
    let id = document::message_id(stream, identity);
    let name = index_name::at(&settings.index, identity.stored_at)
        .unwrap_or_else(|| index_name::pattern(&settings.index));
    if !settings.index.names_messages()
        && settings.routing.is_none()
        && let [index] = members::describe(cluster, &name).await?.as_slice()
    {
        let message = Wanted {
            position: 0,
            id,
            routing: None,
            stored_at: identity.stored_at,
        };
        let found = find(cluster, index, identity.stored_at, &[message]).await?;
        return Ok(!found.is_empty());
    }
    refresh(cluster, &name).await?;
    Ok(count_matches(cluster, &name, json!({ "ids": { "values": [id] } })).await? > 0)
}

/// How many messages of these sequences and times have a document.
pub(super) async fn count(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    stream: &str,
    sequences: RangeInclusive<u64>,
    stored_at: RangeInclusive<Timestamp>,
) -> Result<u64, RequestError> {
    if settings.record != RecordContent::Full {
        return Ok(0);
    }
    let times = json!({ "gte": stored_at.start().rfc3339(), "lte": stored_at.end().rfc3339() });
    let conditions = json!([
        { "term": { "stream": stream } },
        with_sequences(&sequences),
        { "range": { "timestamp": times } },
    ]);
    let pattern = index_name::pattern(&settings.index);
    refresh(cluster, &pattern).await?;
    count_matches(
        cluster,
        &pattern,
        json!({ "bool": { "filter": conditions } }),
    )
    .await
}

/// The query for the full records of these sequences.
pub(super) fn with_sequences(sequences: &RangeInclusive<u64>) -> Value {
    let [first, last] = [sequences.start(), sequences.end()]
        .map(|sequence| i64::try_from(*sequence).unwrap_or(i64::MAX));
    json!({ "range": { "stream_sequence": { "gte": first, "lte": last } } })
}

pub(super) async fn count_matches(
    cluster: &Cluster,
    pattern: &str,
    query: Value,
) -> Result<u64, RequestError> {
    let body = json!({ "query": query });
    let Count { count } = cluster.post(&[pattern, "_count"], &[], &body).await?;
    Ok(count)
}

/// Makes the newest documents visible to searches. Returns false if that is forbidden.
pub(super) async fn refresh(cluster: &Cluster, pattern: &str) -> Result<bool, RequestError> {
    let path = [pattern, "_refresh"];
    match cluster
        .call::<IgnoredAny>(Method::POST, &path, &[], None)
        .await
    {
        Ok(_) => Ok(true),
        Err(error) if error.is_forbidden() => Ok(false),
        Err(error) => Err(error),
    }
}
