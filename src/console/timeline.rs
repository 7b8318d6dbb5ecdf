//! Counts dead letters over time, in buckets that widen as the time span grows.

use std::collections::BTreeMap;

const HOUR: i64 = 3600;
pub(super) const DAY: i64 = 24 * HOUR;
/// Widths of a bucket in seconds. Each divides the next, so buckets merge without error.
const WIDTHS: [i64; 15] = [
    1,
    5,
    10,
    30,
    60,
    300,
    900,
    1800,
    HOUR,
    3 * HOUR,
    6 * HOUR,
    DAY,
    7 * DAY,
    91 * DAY,
    3640 * DAY,
];
const MAX_BUCKETS: i64 = 64;
/// Values of one dimension that get buckets. Later ones count only in the total.
const MAX_SERIES: usize = 256;
const MAX_VALUE_BYTES: usize = 1024;

/// Counts by the second at which a bucket begins.
pub(super) type Buckets = BTreeMap<i64, u64>;

#[derive(Debug)]
pub(super) struct Timeline {
    /// Seconds of each bucket.
    pub(super) width: i64,
    pub(super) total: Buckets,
    pub(super) by_reason: BTreeMap<String, Buckets>,
    pub(super) by_subject: BTreeMap<String, Buckets>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self {
            width: 1,
            total: Buckets::new(),
            by_reason: BTreeMap::new(),
            by_subject: BTreeMap::new(),
        }
    }
}

impl Timeline {
    pub(super) fn add(&mut self, second: i64, reason: &str, subject: &str) {
        let start = bucket_start(second, self.width);
        *self.total.entry(start).or_default() += 1;
        for (series, value) in [
            (&mut self.by_reason, reason),
            (&mut self.by_subject, subject),
        ] {
            if let Some(buckets) = series.get_mut(value) {
                *buckets.entry(start).or_default() += 1;
            } else if series.len() < MAX_SERIES && value.len() <= MAX_VALUE_BYTES {
                series.insert(value.to_owned(), Buckets::from([(start, 1)]));
            }
        }
        while let Some((first, last)) = self.span()
            && (last - first) / self.width >= MAX_BUCKETS
            && let Some(wider) = WIDTHS.into_iter().find(|width| *width > self.width)
        {
            self.widen(wider);
        }
    }

    /// Where the first and the last bucket begin.
    pub(super) fn span(&self) -> Option<(i64, i64)> {
        let (first, _) = self.total.first_key_value()?;
        let (last, _) = self.total.last_key_value()?;
        Some((*first, *last))
    }

    fn widen(&mut self, width: i64) {
        self.width = width;
        let series = self
            .by_reason
            .values_mut()
            .chain(self.by_subject.values_mut());
        for buckets in series.chain([&mut self.total]) {
            for (start, count) in std::mem::take(buckets) {
                *buckets.entry(bucket_start(start, width)).or_default() += count;
            }
        }
    }
}

const fn bucket_start(second: i64, width: i64) -> i64 {
    second - second.rem_euclid(width)
}
