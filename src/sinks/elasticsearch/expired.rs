//! Deletes the documents of a key-value bucket whose keys have expired unseen. A marker expires too,
//! so a mirror that is down for long never gets it.

use jetsink_delivery::ExpiredMessages;
use jetsink_disposition::Fault;
use jetsink_message::record::RecordContent;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::cluster::Cluster;
use super::document::TIME_FIELD;
use super::error::RequestError;
use super::settings::Deletes;
use super::{ElasticsearchSettings, index_name, lookup, response};

const PAGE_SIZE: usize = 1000;
/// The fields that a tombstone keeps.
const IDENTITY: [&str; 4] = ["stream", "stream_sequence", "timestamp", TIME_FIELD];

#[derive(Deserialize)]
struct Page {
    hits: Hits,
}

#[derive(Deserialize)]
struct Hits {
    hits: Vec<Hit>,
}

#[derive(Deserialize)]
struct Hit {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id")]
    id: String,
    #[serde(rename = "_version")]
    version: u64,
    #[serde(rename = "_routing")]
    routing: Option<String>,
    #[serde(rename = "_source")]
    identity: Map<String, Value>,
}

/// See [`Memory::delete_expired`](jetsink_delivery::Memory::delete_expired).
pub(super) async fn delete(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    stream: &str,
    expired: ExpiredMessages,
) -> Result<u64, RequestError> {
    // Other documents do not say which stream has written them.
    if settings.record != RecordContent::Full || !settings.has_deletes_by_subject(stream) {
        return Ok(0);
    }
    let pattern = index_name::pattern(&settings.index);
    let of_bucket = json!([
        { "term": { "stream": stream } },
        { "range": { "stream_sequence": { "lt": expired.first_sequence } } },
        { "range": { "timestamp": { "gte": expired.since.rfc3339() } } },
    ]);
    let is_live = json!({ "filter": of_bucket, "must_not": { "term": { "deleted": true } } });
    let search = json!({
        "query": { "bool": is_live }, "size": PAGE_SIZE, "version": true, "_source": IDENTITY,
    });
    let mut deleted = 0;
    loop {
        let is_refreshed = lookup::refresh(cluster, &pattern).await?;
        let page: Page = cluster.post(&[&pattern, "_search"], &[], &search).await?;
        let hits = page.hits.hits;
        let count = hits.len();
        if count > 0 {
            delete_all(cluster, settings, hits).await?;
            deleted += count as u64;
        }
        if count < PAGE_SIZE {
            return Ok(deleted);
        }
        if !is_refreshed {
            return Err(Fault::transient("the credentials may not refresh the index").into());
        }
    }
}

/// Each version stays, so a newer message wins, even one that is stored meanwhile.
async fn delete_all(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    hits: Vec<Hit>,
) -> Result<(), RequestError> {
    let count = hits.len();
    let lines = hits.into_iter().map(|hit| hit.deletion(settings.deletes));
    let body = cluster.bulk(settings, String::from_iter(lines).into(), count);
    let body = body.await?;
    let pattern = index_name::pattern(&settings.index);
    let mut items = response::items(&body, count)?.into_iter();
    match items.find_map(|item| item.fault(&settings.index, &pattern, b"")) {
        Some(fault) => Err(fault.into()),
        None => Ok(()),
    }
}

impl Hit {
    /// The lines of a bulk request.
    fn deletion(mut self, deletes: Deletes) -> String {
        let mut target = Map::new();
        target.insert("_index".to_owned(), self.index.into());
        target.insert("_id".to_owned(), self.id.into());
        target.insert("version".to_owned(), self.version.into());
        target.insert("version_type".to_owned(), "external_gte".into());
        target.extend(
            self.routing
                .map(|value| ("routing".to_owned(), value.into())),
        );
        match deletes {
            Deletes::Remove => format!("{}\n", json!({ "delete": target })),
            Deletes::Mark => {
                self.identity.insert("deleted".to_owned(), true.into());
                format!("{}\n{}\n", json!({ "index": target }), json!(self.identity))
            }
        }
    }
}
