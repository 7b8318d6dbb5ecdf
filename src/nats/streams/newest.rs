//! Lists the subjects of a stream, and reads the newest message of each.

use futures_util::future::try_join_all;
use jetsink_jetstream::api::StreamInfo;
use serde_json::json;

use super::scan::{Batch, StreamScanner};
use super::stored::found;
use crate::error::{ApiError, NatsError};

impl StreamScanner<'_> {
    /// The stored subjects that match the filter. `None` if there are more than `limit`, or if the
    /// response could close a leaf link.
    pub async fn subjects(
        &self,
        filter: &str,
        limit: usize,
    ) -> Result<Option<Vec<String>>, NatsError> {
        let connection = self.connection();
        if connection.leaf_reads.may_cross_leaf(connection) {
            return Ok(None);
        }
        let operation = format!("STREAM.INFO.{}", self.stream().config.name);
        let mut subjects = Vec::new();
        loop {
            let body = json!({ "subjects_filter": filter, "offset": subjects.len() });
            let request = || async { Ok(connection.api.call(&operation, &body).await?) };
            let page: StreamInfo = Box::pin(self.outages().retry(request)).await?;
            if page.total > limit {
                return Ok(None);
            }
            let listed = page.state.subjects.unwrap_or_default();
            let is_empty = listed.is_empty();
            subjects.extend(listed.into_keys());
            if is_empty || subjects.len() >= page.total {
                return Ok(Some(subjects));
            }
        }
    }

    /// Takes the subjects for one round trip from the list, and returns the newest message of those
    /// that have a message.
    pub async fn take_newest(&self, subjects: &mut Vec<String>) -> Result<Batch, NatsError> {
        let count = self.pages().concurrency().any;
        let taken = subjects.split_off(subjects.len().saturating_sub(count));
        let reader = self.pages().reader();
        let request = || async {
            let connects = self.connection().connects();
            let mut reads = Vec::new();
            for subject in &taken {
                reads.push(async { found(reader.last(subject).await) });
            }
            let responses = try_join_all(reads).await?;
            // A server that is stopping responds that it has no such message.
            if responses.contains(&None) {
                self.current_state().await?;
                if self.connection().connects() != connects {
                    return Err(ApiError::TimedOut(reader.subject()).into());
                }
            }
            Ok(responses)
        };
        let responses = Box::pin(self.outages().retry(request)).await?;
        let mut messages: Vec<_> = responses.into_iter().flatten().collect();
        messages.sort_by_key(|message| message.sequence);
        self.batch_of(messages).await
    }
}
