//! Finds the newest message of a stream that a pipeline does not leave out, and consumes nothing.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::subject::{partition_of, without_partition};
use jetsink_config::Settings;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_nats::{
    Connection, FactsReader, HeadersOnly, NatsError, SearchOrder, StreamMessage, StreamPages,
    StreamScanner, StreamSearch, stream_configuration, unknown_stream,
};
use jetsink_pipeline::{Until, filters_in_effect};
use tokio::time::timeout;

use super::{PreviewOutcome, Previewer, SinkCheck, omit_body};

/// A condition that is never true would otherwise read the whole stream.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of [`find`].
#[derive(Default)]
pub struct NewestMatch {
    /// The message as the durable would deliver it.
    pub message: Option<Envelope>,
    /// The partition of that message, if the stream has partitions.
    pub partition: Option<u32>,
    /// The subject filters that were used. None means all subjects.
    pub filters: Vec<String>,
    /// How many messages of those subjects the pipeline would skip.
    pub skipped: u64,
    /// Whether the search has ended within [`SEARCH_TIMEOUT`].
    pub is_complete: bool,
}

/// Searches backwards from the end of the stream, or from that of a backfill. The position of the
/// durable does not matter. A message that would be rejected is a match.
pub async fn find(
    connection: &Connection,
    settings: &Settings,
    previewer: &Previewer,
    until: Option<Until>,
) -> Result<NewestMatch, NatsError> {
    let consumer = &settings.consumer;
    if stream_configuration(connection, &consumer.stream)
        .await?
        .is_none()
    {
        return Err(unknown_stream(connection, &consumer.stream).await);
    }
    let (pages, state) = StreamPages::open(connection, &consumer.stream).await?;
    let end = match until {
        None | Some(Until::End) => u64::MAX,
        Some(Until::Sequence(last)) => last.saturating_add(1),
        Some(Until::Time(time)) => pages.boundary(time, state.first..=state.last).await?,
    };
    let reader = FactsReader::new(connection, settings.connection.request_timeout);
    let durable = reader.consumer(&consumer.stream, &consumer.durable).await;
    let scanner = StreamScanner::over(pages);
    let matcher = Matcher {
        settings,
        previewer,
        source: SourceNames::shared(&consumer.stream, &consumer.durable),
        skips_markers: scanner.stream().config.makes_markers()
            && !settings.sink_facts().deletes.takes_markers,
    };
    let mut newest = NewestMatch {
        filters: filters_in_effect(settings, durable.found()),
        ..NewestMatch::default()
    };
    let searches = matcher.stored_filters(&newest.filters).into_iter();
    let searches = searches.map(|filter| {
        StreamSearch::new(&scanner, filter, 1, SearchOrder::NewestFirst, u64::MAX).before(end)
    });
    let searching = Box::pin(matcher.search(searches.collect(), &mut newest));
    newest.is_complete = timeout(SEARCH_TIMEOUT, searching)
        .await
        .ok()
        .transpose()?
        .is_some();
    Ok(newest)
}

struct Matcher<'a> {
    settings: &'a Settings,
    previewer: &'a Previewer,
    source: Arc<SourceNames>,
    skips_markers: bool,
}

impl Matcher<'_> {
    /// The filters with the token of a partition, if stored subjects have one.
    fn stored_filters(&self, published: &[String]) -> Vec<String> {
        let consumer = &self.settings.consumer;
        let prefix = match (consumer.partition, consumer.partitions.count) {
            (Some(partition), _) => format!("{partition}."),
            (None, Some(_)) => "*.".to_owned(),
            (None, None) => String::new(),
        };
        if published.is_empty() {
            return vec![format!("{prefix}>")];
        }
        let filters = published.iter();
        filters.map(|filter| format!("{prefix}{filter}")).collect()
    }

    /// The searches take turns, so that a long one does not use up the time of the others. Each
    /// ends at its first match, or when it has passed the match of another.
    async fn search(
        &self,
        mut searches: Vec<StreamSearch<'_>>,
        newest: &mut NewestMatch,
    ) -> Result<(), NatsError> {
        while !searches.is_empty() {
            let mut search = searches.remove(0);
            if search.is_finished() {
                continue;
            }
            search.advance().await?;
            let mut found = std::mem::take(&mut search.found).into_iter();
            if !found.any(|message| self.ends_search(message, newest)) {
                searches.push(search);
            }
        }
        Ok(())
    }

    /// Notes a match in `newest`. Returns whether older messages can no longer be the newest match.
    fn ends_search(&self, message: StreamMessage, newest: &mut NewestMatch) -> bool {
        let known = newest.message.as_ref();
        if known.is_some_and(|known| known.stream_sequence >= message.sequence) {
            return true;
        }
        let partitions = self.settings.consumer.partitions.count;
        let partition = partitions.and_then(|_| partition_of(&message.subject));
        let envelope = self.as_delivered(message, partition);
        if self.is_skipped(&envelope) {
            newest.skipped += 1;
            return false;
        }
        newest.message = Some(envelope);
        newest.partition = partition;
        true
    }

    fn is_skipped(&self, envelope: &Envelope) -> bool {
        let preview = || self.previewer.preview(envelope.clone(), SinkCheck::Nothing);
        (self.skips_markers && envelope.looks_like_a_marker())
            || matches!(preview().outcome, PreviewOutcome::Skipped)
    }

    fn as_delivered(&self, mut message: StreamMessage, partition: Option<u32>) -> Envelope {
        message.subject = without_partition(message.subject, partition);
        let mut envelope = message.into_envelope(&self.source, 1);
        // A sink takes the number 0 for a message that a redrive writes directly.
        envelope.consumer_sequence = envelope.stream_sequence;
        if self.settings.consumer.headers_only == HeadersOnly::Expected {
            omit_body(&mut envelope);
        }
        envelope.headers.sort_by_name();
        envelope
    }
}
