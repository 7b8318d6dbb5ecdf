//! Reads the next page of a long range while a command handles the last page.

use std::ops::RangeInclusive;

use tokio_util::task::AbortOnDropHandle;

use crate::nats::{NatsError, Outages, Page, PageRequest, StreamPages};

/// A page with fewer messages has large messages, so no second page is kept beside it.
const MIN_MESSAGES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Prefetch {
    /// Many commands need only their first page.
    has_read: bool,
    in_flight: Option<NextPage>,
}

#[derive(Debug)]
struct NextPage {
    sequences: RangeInclusive<u64>,
    task: AbortOnDropHandle<Result<Page, NatsError>>,
}

impl Prefetch {
    /// The first page of these sequences. A caller with a `limit` wants nothing read beyond it.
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

/// A bulk read would bring dead letters that the command has deleted meanwhile.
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
