//! The response to a bulk request. Its status is 200 even if every item has failed.

use std::sync::atomic::{AtomicUsize, Ordering};

use jetsink_base::log_throttle::LogThrottle;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::Template;
use jetsink_sinks_kit::discarded::DiscardedMessages;
use serde::Deserialize;
use tracing::warn;

use super::error::{Blame, RequestError, ServerError};
use super::{index_name, mapping};

#[derive(Deserialize)]
struct Response<'a> {
    #[serde(borrow)]
    items: Vec<Action<'a>>,
}

#[derive(Deserialize)]
struct Action<'a> {
    #[serde(borrow, rename = "create", alias = "index", alias = "delete")]
    item: Item<'a>,
}

/// The result of one document.
#[derive(Deserialize)]
pub(super) struct Item<'a> {
    status: u16,
    result: Option<&'a str>,
    failure_store: Option<&'a str>,
    error: Option<ServerError>,
}

/// The items, in the order of the request.
pub(super) fn items(body: &[u8], expected: usize) -> Result<Vec<Item<'_>>, Fault> {
    match serde_json::from_slice::<Response<'_>>(body) {
        Ok(Response { items }) if items.len() == expected => {
            Ok(items.into_iter().map(|action| action.item).collect())
        }
        Err(error) if !error.is_eof() => Err(RequestError::OtherServer.into_cluster_fault()),
        Ok(_) | Err(_) => Err(Fault::transient(
            "the response lacks the results of some documents",
        )),
    }
}

impl Item<'_> {
    pub(super) fn is_mapping_conflict(&self) -> bool {
        self.error
            .as_ref()
            .is_some_and(ServerError::is_mapping_conflict)
    }

    /// `None`: the index has this document, or a newer one with its `_id`.
    pub(super) fn fault(self, template: &Template, index: &str, document: &[u8]) -> Option<Fault> {
        let status = self.status;
        // A delete of a key without a document has the status 404.
        let is_done = (200..300).contains(&status) || self.result == Some("not_found");
        if self.error.is_none() && is_done {
            return None;
        }
        let error = self.error.unwrap_or_default();
        if error.is("version_conflict_engine_exception") {
            return None;
        }
        let shown = index_name::shown(template, index);
        let refused = |cause: String| {
            Fault::Refused(Refusal::by_sink(format!(
                "index {shown} refuses the document: {cause}"
            )))
        };
        let failed = || {
            let text = format!("index {shown} responds with status {status} ({error})");
            Detail::new(text, KnownCause::HttpStatus(status))
        };
        Some(match error.blame(status) {
            Blame::Document(cause) => refused(cause),
            // A dynamic mapping makes two fields of each string.
            Blame::FieldLimit(limit) if mapping::has_more_fields(document, limit / 2) => {
                refused(format!(
                    "it has too many fields for index.mapping.total_fields.limit, which is {limit}"
                ))
            }
            // Earlier documents have filled the mapping, so this one waits.
            Blame::FieldLimit(limit) => Fault::sink_down(format!(
                "index {shown} has reached its limit of {limit} fields; raise \
                 index.mapping.total_fields.limit, or set \"dynamic\": false in its mapping"
            )),
            Blame::Index(cause) => index_name::down(template, index, cause),
            Blame::Load => Fault::throttled(failed()),
            Blame::Unclear => Fault::transient(failed()),
        })
    }
}

/// Counts the documents that the cluster confirms without putting them into their index.
#[derive(Default)]
pub(super) struct DivertedDocuments {
    /// Those that an ingest pipeline has dropped, which is its purpose.
    pub(super) dropped: DiscardedMessages,
    in_failure_store: AtomicUsize,
    log_throttle: LogThrottle<60>,
}

impl DivertedDocuments {
    pub(super) fn count(&self, items: &[Item<'_>]) {
        let (mut dropped, mut failed) = (0, 0);
        for item in items {
            dropped += usize::from(item.result == Some("noop"));
            failed += usize::from(item.failure_store == Some("used"));
        }
        self.dropped.add(dropped);
        let earlier = self.in_failure_store.fetch_add(failed, Ordering::Relaxed);
        if failed > 0 && self.log_throttle.is_due() {
            warn!(
                in_failure_store = earlier + failed,
                "since the start, the cluster has confirmed documents that are in its failure store; their messages are acknowledged"
            );
        }
    }
}

#[cfg(test)]
mod tests;
