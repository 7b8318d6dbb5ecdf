//! Reads the next batch of a scan in the background while a command handles the current batch.

use std::fmt;
use std::ops::RangeInclusive;

use jetsink_nats::{NatsError, Page, Scan, StreamPages, StreamScanner};
use tokio_util::task::AbortOnDropHandle;

/// Nothing is prefetched after a batch with fewer messages. Its messages are probably large, so a
/// second batch would take much memory.
const MIN_MESSAGES: usize = 100;
/// The many headers of a dead letter take much memory, and a letter that is read early can be deleted
/// before its turn.
const PULL_MESSAGES: usize = 1000;

#[derive(Default)]
pub(super) struct Prefetch {
    /// Whether a batch has been read. Prefetching starts only after the second, because many
    /// commands need just the first.
    has_read: bool,
    /// The scan of the last call, and the sequences that it has left.
    rest: Option<(RangeInclusive<u64>, Rest)>,
}

enum Rest {
    Waiting(Box<Scan<'static>>),
    Reading(AbortOnDropHandle<Result<Step, NatsError>>),
}

/// A batch, and the scan that has read it.
type Step = (Page, Box<Scan<'static>>);

impl Prefetch {
    /// Returns the first messages of `sequences`. With a `limit`, it reads at most so many, and
    /// neither prefetches nor uses a consumer.
    pub(super) async fn read(
        &mut self,
        pages: &StreamPages,
        sequences: RangeInclusive<u64>,
        limit: Option<usize>,
    ) -> Result<Page, NatsError> {
        let last = *sequences.end();
        let step = match self.rest.take().filter(|(rest, _)| *rest == sequences) {
            Some((_, Rest::Waiting(scan))) => Some(advance(scan).await),
            Some((_, Rest::Reading(task))) => task.await.ok(),
            None => None,
        };
        let (page, scan) = match step {
            Some(step) => step?,
            None => advance(start(pages, sequences, limit)).await?,
        };
        let reads_on = self.has_read && limit.is_none() && page.messages.len() >= MIN_MESSAGES;
        self.has_read = true;
        if let Some(first) = page.next {
            let rest = if reads_on {
                Rest::Reading(AbortOnDropHandle::new(tokio::spawn(advance(scan))))
            } else {
                Rest::Waiting(scan)
            };
            self.rest = Some((first..=last, rest));
        }
        Ok(page)
    }
}

fn start(
    pages: &StreamPages,
    sequences: RangeInclusive<u64>,
    limit: Option<usize>,
) -> Box<Scan<'static>> {
    let scan = StreamScanner::over(pages.clone()).range(sequences, None);
    Box::new(match limit {
        Some(limit) => scan.in_pages().at_most(limit),
        // A replica that is behind would return letters that were redriven or discarded.
        None => scan.on_leader().at_most(PULL_MESSAGES),
    })
}

async fn advance(mut scan: Box<Scan<'static>>) -> Result<Step, NatsError> {
    let batch = Box::pin(scan.next_batch()).await?.unwrap_or_default();
    let page = Page {
        messages: batch.messages,
        next: scan.position(),
    };
    if page.next.is_none() {
        scan.close().await;
    }
    Ok((page, scan))
}

impl fmt::Debug for Prefetch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Prefetch").finish_non_exhaustive()
    }
}
