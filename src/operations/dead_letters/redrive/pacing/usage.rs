//! Reads a stream together with the positions of its consumers.

use std::collections::BTreeSet;

use super::room::{MIN_OVERHEAD_BYTES, is_full};
use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::jetstream::preflight::FetchResult;
use crate::nats::{FactsReader, NatsError, StreamPages};
use crate::operations::dead_letters::session::Session;

/// How many of a stream's oldest messages are measured.
const MEASURED_MESSAGES: usize = 256;

pub(super) struct Usage {
    pub(super) stream: StreamInfo,
    pub(super) consumers: Vec<ConsumerInfo>,
    pages: StreamPages,
}

impl Usage {
    /// Without the permission to list consumers, only the `durables` are read.
    pub(super) async fn read(
        session: &Session,
        name: &str,
        durables: &BTreeSet<String>,
    ) -> Result<Self, NatsError> {
        let reader = FactsReader::new(&session.connection, session.request_timeout);
        let mut consumers = Vec::new();
        if let FetchResult::Found(all) = reader.consumers(name).await {
            consumers = all;
        } else {
            for durable in durables {
                consumers.extend(reader.consumer(name, durable).await.found().cloned());
            }
        }
        let (pages, _) = StreamPages::open(&session.connection, name).await?;
        Ok(Self {
            stream: session.connection.stream(name).await?,
            consumers,
            pages,
        })
    }

    /// The oldest sequence that the consumer still needs, or an earlier one.
    pub(super) async fn first_unread(&self, consumer: &ConsumerInfo) -> u64 {
        let end = self.stream.state.last_seq + 1;
        let next = consumer.done_up_to() + 1;
        if consumer.open() == 0 {
            return end;
        }
        // The position of a consumer with a filter can be far behind its next message.
        let mut matches = Vec::new();
        for filter in consumer.config.filters() {
            let found = self.pages.first_matching(next, &filter).await;
            matches.push(found.map_or(next, |found| found.unwrap_or(end)));
        }
        matches.into_iter().min().unwrap_or(next)
    }

    /// The consumers whose messages the stream's limits are removing already.
    pub(super) async fn overtaken(&self) -> BTreeSet<String> {
        let first = self.stream.state.first_seq;
        let mut names = BTreeSet::new();
        // Acknowledgements and purges also move the start of a stream past a consumer's position.
        if !is_full(&self.stream) {
            return names;
        }
        for consumer in &self.consumers {
            if consumer.open() > 0
                && consumer.delivered.stream_seq + 1 < first
                && self.first_unread(consumer).await <= first
            {
                names.insert(consumer.name.clone());
            }
        }
        names
    }

    /// A lower bound for the size of the messages before this sequence.
    pub(super) async fn bytes_before(&mut self, sequence: u64) -> u64 {
        let first = self.stream.state.first_seq.max(1);
        if sequence <= first {
            return 0;
        }
        let page = self
            .pages
            .read(first, sequence - 1, MEASURED_MESSAGES)
            .await;
        let messages = page.map(|page| page.messages).unwrap_or_default();
        messages
            .iter()
            .map(|message| message.weight() as u64 + MIN_OVERHEAD_BYTES)
            .sum()
    }
}
