//! Tells the operator which other consumers get the messages of a redrive. They may have stored the originals already.

use std::collections::BTreeMap;

use crate::base::text::on_one_line;
use crate::dead_letter::Summary;
use crate::jetstream::api::ConsumerInfo;
use crate::jetstream::preflight::Seen;
use crate::nats::FactsReader;
use crate::operations::dead_letters::session::Session;

/// The most streams whose consumers are listed.
const MAX_STREAMS: usize = 64;
/// The most consumers that one warning names.
const MAX_NAMED_CONSUMERS: usize = 10;
const INSTEAD: &str =
    "--through-pipeline writes into the sink of one pipeline and publishes nothing";

/// The consumers of the streams that a redrive publishes to.
#[derive(Debug)]
pub(super) struct Audience {
    reader: FactsReader,
    /// By stream, the consumers that no warning has named yet.
    unnamed: BTreeMap<String, Vec<ConsumerInfo>>,
}

impl Audience {
    pub(super) fn new(session: &Session) -> Self {
        Self {
            reader: FactsReader::new(&session.connection, session.request_timeout),
            unnamed: BTreeMap::new(),
        }
    }

    /// Warns of the consumers that get a message of this stream and subject, but for the durable of its dead letter. It names
    /// each consumer once.
    pub(super) async fn warn(
        &mut self,
        session: &Session,
        letter: &Summary,
        stream: &str,
        subject: &str,
    ) {
        if !self.unnamed.contains_key(stream) && self.unnamed.len() < MAX_STREAMS {
            let consumers = self.list(session, stream).await;
            self.unnamed.insert(stream.to_owned(), consumers);
        }
        let Some(consumers) = self.unnamed.get_mut(stream) else {
            return;
        };
        let origin = letter
            .consumer
            .as_ref()
            .filter(|_| letter.stream.as_deref() == Some(stream));
        // The message returns to its partition, where the partitions of other pipelines get it too.
        let partition = origin.and_then(|durable| super::partition_of_durable(durable));
        let stored = partition.map(|partition| format!("{partition}.{subject}"));
        let is_reached = |consumer: &mut ConsumerInfo| {
            let mut subjects = stored.as_deref().into_iter().chain([subject]);
            Some(&consumer.name) != origin && subjects.any(|one| consumer.config.delivers(one))
        };
        let mut names: Vec<_> = consumers
            .extract_if(.., is_reached)
            .map(|consumer| consumer.name)
            .collect();
        if names.is_empty() {
            return;
        }
        if names.len() > MAX_NAMED_CONSUMERS {
            let more = names.split_off(MAX_NAMED_CONSUMERS).len();
            names.push(format!("and {more} more"));
        }
        let names = names.join(", ");
        say(
            session,
            &format!("other consumers of stream {stream} get the redriven messages too: {names}"),
        );
    }

    async fn list(&self, session: &Session, stream: &str) -> Vec<ConsumerInfo> {
        match self.reader.consumers(stream).await {
            Seen::Found(consumers) => consumers,
            Seen::Unseen(_) => {
                say(
                    session,
                    &format!(
                        "the consumers of stream {stream} cannot be listed, and others may get the redriven messages too"
                    ),
                );
                Vec::new()
            }
            Seen::Missing | Seen::NotAsked => Vec::new(),
        }
    }
}

fn say(session: &Session, warning: &str) {
    session
        .reporter
        .say(&format!("warning: {}; {INSTEAD}", on_one_line(warning)));
}
