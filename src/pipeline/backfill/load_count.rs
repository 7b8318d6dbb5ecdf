//! Tells the messages that a load writes from those that its destination has already. A sink reports
//! both as stored, so they are counted at the destination.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::Sink;
use jetsink_nats::BoundConsumer;
use tokio::time::timeout;

use super::Backfill;

/// The summary does without a count that takes longer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The messages of a load's range that the destination has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loaded {
    pub(super) written: u64,
    pub(super) were_there: u64,
}

/// A count that has begun.
pub(crate) struct LoadCount {
    sink: Arc<dyn Sink>,
    backfill: Backfill,
    sequences: RangeInclusive<u64>,
    since: Timestamp,
    before: u64,
}

impl LoadCount {
    /// `None` unless this is the first binding of a load, and the sink can count.
    pub(crate) async fn begin(
        bound: &BoundConsumer,
        sink: &Arc<dyn Sink>,
        backfill: &Backfill,
    ) -> Option<Self> {
        bound
            .info
            .load_end()
            .filter(|_| !bound.info.has_settled())?;
        let range = backfill.shared.lock().progress.as_ref()?.0;
        let mut count = Self {
            sink: Arc::clone(sink),
            backfill: backfill.clone(),
            sequences: range.first..=range.last?.sequence,
            since: Timestamp(bound.stream.as_ref()?.exists_since()),
            before: 0,
        };
        count.before = count.read().await?;
        Some(count)
    }

    /// Notes the result for the summary. A sink that remembers no message has none.
    pub(crate) async fn end(self) {
        let after = self.read().await.filter(|after| *after > 0);
        self.backfill.shared.lock().loaded = after.map(|after| Loaded {
            written: after.saturating_sub(self.before),
            were_there: self.before,
        });
    }

    async fn read(&self) -> Option<u64> {
        let times = self.since..=Timestamp(i64::MAX);
        let count = self
            .sink
            .memory()
            .count_remembered(self.sequences.clone(), times);
        timeout(TIMEOUT, count).await.ok()?
    }
}
