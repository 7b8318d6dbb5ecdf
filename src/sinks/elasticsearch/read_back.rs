//! Lists the documents of a stream for `jetsink audit`, with the scroll API that both products have.

use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_message::record::{Record, RecordContent};
use jetsink_sinks_contract::{
    ReadBack, ReadBackError, ReadScope, RecordShape, RecordVisitor, RowKey,
};
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::error::RequestError;
use super::own_indices::OwnIndices;
use super::settings::Deletes;
use super::{ElasticsearchSettings, document, index_name, lookup};

/// The name under which `Tabular::rows` gives the key.
pub(super) const KEY_COLUMN: &str = "_id";
const PAGE_SIZE: usize = 2000;
const KEEP_ALIVE: &str = "2m";
const FILTER: &str =
    "error,_scroll_id,timed_out,_shards.failed,hits.hits._index,hits.hits._id,hits.hits._source";

pub(super) struct IndexReader {
    settings: ElasticsearchSettings,
    stream: String,
}

#[derive(Deserialize)]
struct Page {
    #[serde(rename = "_scroll_id")]
    scroll_id: Option<String>,
    timed_out: bool,
    #[serde(rename = "_shards")]
    shards: Shards,
    #[serde(default)]
    hits: Hits,
}

#[derive(Deserialize)]
struct Shards {
    failed: u64,
}

#[derive(Default, Deserialize)]
struct Hits {
    hits: Vec<Hit>,
}

#[derive(Deserialize)]
struct Hit {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id")]
    id: String,
    #[serde(default, rename = "_source")]
    source: Value,
}

impl IndexReader {
    pub(super) fn new(
        settings: &ElasticsearchSettings,
        stream: &str,
    ) -> Result<Self, ReadBackError> {
        if settings.id.is_some() && settings.record == RecordContent::Payload {
            return Err(ReadBackError::Refused(
                "with --key, or id and record = \"payload\", a document does not identify its message; an \
                 audit needs record = \"full\""
                    .into(),
            ));
        }
        if settings.deletes == Deletes::Remove {
            return Err(ReadBackError::Refused(
                "with deletes = \"remove\", a deleted document cannot be told from a missing one; an \
                 audit needs deletes = \"mark\""
                    .into(),
            ));
        }
        Ok(Self {
            settings: settings.clone(),
            stream: stream.to_owned(),
        })
    }

    async fn scroll(
        &self,
        pattern: &str,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), RequestError> {
        let cluster = Cluster::connect(&self.settings)?;
        if !lookup::refresh(&cluster, pattern).await? {
            visitor.warn(format!(
                "the credentials may not refresh {pattern}, so its newest documents can look missing"
            ));
        }
        let mut own_indices = OwnIndices::read(&cluster, &self.settings.index).await?;
        let query = [
            ("filter_path", FILTER),
            ("scroll", KEEP_ALIVE),
            // A closed index must be an error, and not a reason for missing messages.
            ("expand_wildcards", "open,closed"),
            ("allow_partial_search_results", "false"),
        ];
        let search = self.search(scope);
        let mut page: Page = cluster.post(&[pattern, "_search"], &query, &search).await?;
        loop {
            if page.timed_out || page.shards.failed > 0 {
                return Err(Fault::transient("some shards did not respond").into());
            }
            for hit in &page.hits.hits {
                let Some(identity) = self.identity(hit) else {
                    continue;
                };
                if !own_indices.contains(&hit.index) {
                    if !own_indices.knows_aliases {
                        visitor.warn(format!(
                            "the credentials may not resolve {pattern}, so the indices behind its aliases and \
                             data streams were not read; grant view_index_metadata"
                        ));
                    }
                    continue;
                }
                // A keyed document of a deleted stream must not pass for a successor.
                if self.settings.id.is_none() || identity.stored_at >= scope.stream_existed_at {
                    visitor.record(identity.into());
                }
            }
            let Some(scroll_id) = page.scroll_id else {
                return Ok(());
            };
            let path = ["_search", "scroll"];
            if page.hits.hits.is_empty() {
                let body = json!({ "scroll_id": scroll_id });
                let clear = cluster.call::<IgnoredAny>(Method::DELETE, &path, &[], Some(&body));
                let _expires_anyway = clear.await;
                return Ok(());
            }
            let body = json!({ "scroll_id": scroll_id, "scroll": KEEP_ALIVE });
            page = cluster
                .post(&path, &[("filter_path", FILTER)], &body)
                .await?;
        }
    }

    fn search(&self, scope: &ReadScope) -> Value {
        let source = match self.settings.id {
            Some(_) => json!(["stream", "stream_sequence", "timestamp"]),
            None => json!(false),
        };
        let query = match self.settings.record {
            // A mapping that is not jetsink's may not index the sequence.
            RecordContent::Full => json!({ "bool": { "should": [
                lookup::with_sequences(&scope.sequences),
                { "bool": { "must_not": { "exists": { "field": "stream_sequence" } } } },
            ] } }),
            RecordContent::Payload | RecordContent::Raw => json!({ "match_all": {} }),
        };
        json!({ "size": PAGE_SIZE, "sort": ["_doc"], "_source": source, "query": query })
    }

    /// `None` for a document of another stream or another program.
    fn identity(&self, hit: &Hit) -> Option<Identity> {
        if self.settings.id.is_none() {
            return document::parse_message_id(&hit.id, &self.stream);
        }
        let text = |name: &str| hit.source.get(name).and_then(Value::as_str);
        text("stream").filter(|stream| *stream == self.stream)?;
        Some(Identity {
            sequence: hit.source.get("stream_sequence")?.as_u64()?,
            stored_at: Timestamp::from_rfc3339(text("timestamp")?)?,
        })
    }
}

impl ReadBack for IndexReader {
    fn shape(&self) -> RecordShape {
        match self.settings.id {
            Some(_) => RecordShape::OnePerKey(vec![KEY_COLUMN.into()]),
            None => RecordShape::OnePerMessage,
        }
    }

    fn key(&self, record: &Record) -> Option<RowKey> {
        let mut key = String::new();
        index_name::write(&self.settings.index, record, &mut key).ok()?;
        // No name of an index has a slash.
        key.push('/');
        key.push_str(&document::key_id(self.settings.id.as_ref()?, record).ok()?);
        Some(RowKey::Known {
            exact: key.clone().into(),
            folded: key.into(),
        })
    }

    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            let pattern = index_name::pattern(&self.settings.index);
            match self.scroll(&pattern, scope, visitor).await {
                Ok(()) => Ok(()),
                Err(error) if error.is_missing_index() => Err(ReadBackError::Refused(format!(
                    "index {pattern} does not exist; check sink.elasticsearch.index"
                ))),
                Err(error) => Err(ReadBackError::Unavailable(format!(
                    "cannot read index {pattern}: {error}"
                ))),
            }
        })
    }
}
