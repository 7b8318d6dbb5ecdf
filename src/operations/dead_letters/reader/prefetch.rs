//! Reads the next page of a stream in the background while a command handles the current page.

use std::ops::RangeInclusive;

use tokio_util::task::AbortOnDropHandle;

use crate::nats::{NatsError, Outages, Page, PageRequest, StreamPages};

/// Nothing is prefetched after a page with fewer messages. Its messages are probably large, so a
/// second page would take much memory.
const MIN_MESSAGES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Prefetch {
    /// Whether a page has been read. Prefetching starts only after the second page, because many
    /// commands need just the first.
    has_read: bool,
    in_flight: Option<NextPage>,
}

#[derive(Debug)]
struct NextPage {
    sequences: RangeInclusive<u64>,
    task: AbortOnDropHandle<Result<Page, NatsError>>,
}

impl Prefetch {
    /// Returns the first page of `sequences`, with at most `limit` messages. Starts to prefetch the
    /// next page only if `limit` is `usize::MAX`.
    pub(super) async fn read(
        &mut self,
        pages: &StreamPages,
        sequences: RangeInclusive<u64>,
        limit: usize,
    ) -> Result<Page, NatsError> {
        let last = *sequences.end();
        let prefetched = match self
            .in_flight
            .take()
            .filter(|next| next.sequences == sequences)
        {
            Some(next) => next.task.await.ok(),
            None => None,
        };
        let page = match prefetched {
            Some(page) => page?,
            None => read(pages.clone(), sequences, limit).await?,
        };
        let reads_on = self.has_read && limit == usize::MAX && page.messages.len() >= MIN_MESSAGES;
        self.has_read = true;
        if reads_on && let Some(first) = page.next {
            let task = tokio::spawn(read(pages.clone(), first..=last, limit));
            self.in_flight = Some(NextPage {
                sequences: first..=last,
                task: AbortOnDropHandle::new(task),
            });
        }
        Ok(page)
    }
}

/// Reads one page. It does not use a bulk read, which could return dead letters that the command
/// has deleted meanwhile.
async fn read(
    pages: StreamPages,
    sequences: RangeInclusive<u64>,
    limit: usize,
) -> Result<Page, NatsError> {
    let request = PageRequest {
        sequences,
        only: None,
        filter: None,
        limit,
    };
    let (page, _) = pages.read_verified(&request, &Outages::NONE).await?;
    Ok(page)
}
