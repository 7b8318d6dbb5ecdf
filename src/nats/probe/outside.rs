//! Counts the stored messages whose subject does not begin with a partition.

use jetsink_jetstream::api::StreamInfo;
use jetsink_jetstream::preflight::{FetchResult, Outside};
use serde_json::json;

use super::facts::FactsReader;

/// The server lists 100,000 subjects a page, and sorts all of them for each page.
const MAX_PAGES: usize = 5;

impl FactsReader {
    /// The messages of the stream that belong to none of `count` partitions.
    pub async fn outside_partitions(&self, stream: &str, count: u32) -> FetchResult<Outside> {
        if self.may_cross_leaf() {
            return FetchResult::Unseen("the list of subjects could close a leaf link".into());
        }
        let operation = format!("STREAM.INFO.{stream}");
        let mut outside = Outside::default();
        let mut offset = 0;
        for _ in 0..MAX_PAGES {
            let request = json!({ "subjects_filter": ">", "offset": offset });
            let page: StreamInfo = match self.fetch(&operation, &request).await {
                FetchResult::Found(page) => page,
                FetchResult::Unseen(why) => return FetchResult::Unseen(why),
                FetchResult::Missing | FetchResult::NotAsked => return FetchResult::Missing,
            };
            let subjects = page.state.subjects.unwrap_or_default();
            offset += subjects.len();
            outside.is_complete = subjects.is_empty() || offset >= page.total;
            for (subject, messages) in subjects {
                if !has_partition_prefix(&subject, count) {
                    outside.messages += messages;
                    outside.example.get_or_insert(subject);
                }
            }
            if outside.is_complete {
                break;
            }
        }
        FetchResult::Found(outside)
    }
}

fn has_partition_prefix(subject: &str, count: u32) -> bool {
    subject.split_once('.').is_some_and(|(token, _)| {
        // No filter matches `07` or `+7`.
        let is_partition = |number: u32| number < count && number.to_string() == token;
        token.parse().is_ok_and(is_partition)
    })
}
