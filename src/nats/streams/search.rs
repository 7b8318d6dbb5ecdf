//! Finds the newest or the oldest messages that match a filter, one window of sequences at a time.
//!
//! A stream can only be read forwards, and nothing tells how far apart the matches are. So each
//! window is sized by the matches of the previous one. It is read by a scan if many matches are
//! expected. Otherwise it is split into *lanes*, in which the server searches for the next match.
//!
//! Messages are found strictly from the chosen end. A search that is cancelled therefore has the
//! newest, or the oldest, of all matches.

use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use jetsink_base::subject::SubjectPattern;

use super::scan::{StreamScanner, average_size, to_u64};
use super::stored::{StreamMessage, StreamReader, found};
use crate::client::api::saturating_usize;
use crate::error::{ApiError, NatsError};

/// The expected size of the matches in a window.
const WINDOW_BYTES: u64 = 4 << 20;
/// A lane takes a round trip for each match, and is sized for this many.
const LANE_MATCHES: u64 = 3;
/// A scan or a lane is given up if it has this many times the matches that it was sized for.
const MAX_EXCESS: u64 = 3;
/// After a window without a match, the lanes are at least this many times as wide.
const WIDENING_FACTOR: u64 = 8;

/// The end of a range at which a search begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchOrder {
    NewestFirst,
    OldestFirst,
}

impl SearchOrder {
    /// Removes up to `width` sequences from this end of the range, and returns them.
    fn split_off(self, range: &mut Range<u64>, width: u64) -> Range<u64> {
        let width = width.min(range.end.saturating_sub(range.start));
        match self {
            Self::NewestFirst => {
                range.end -= width;
                range.end..range.end + width
            }
            Self::OldestFirst => {
                range.start += width;
                range.start - width..range.start
            }
        }
    }
}

/// What the previous window suggests about the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Estimate {
    /// The number of sequences for each match.
    spacing: u64,
    /// The size of a match in bytes.
    size: u64,
    /// Whether the previous window had about the matches that were expected.
    is_confirmed: bool,
}

/// How the stream can be read.
#[derive(Clone, Copy, Debug)]
struct Readers {
    /// How many lanes may be read at a time.
    lanes: u64,
    /// How many single messages a scan without a consumer reads at a time.
    singles: u64,
    allows_bulk: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Window {
    Scan { matches: u64 },
    Lanes { count: u64, matches_each: u64 },
}

impl Estimate {
    fn next_window(self, wanted: u64, readers: Readers) -> Window {
        let matches = wanted.min(WINDOW_BYTES / self.size).max(1);
        if self.is_confirmed && matches > readers.lanes * LANE_MATCHES && self.favours_scan(readers)
        {
            return Window::Scan { matches };
        }
        let count = matches.min(readers.lanes);
        let most = if self.is_confirmed { LANE_MATCHES } else { 1 };
        Window::Lanes {
            count,
            matches_each: matches.div_ceil(count).min(most),
        }
    }

    /// Without a consumer, a scan reads the other messages too. But lanes wait for the longest
    /// among them, so they find a match with only about a third of their requests.
    const fn favours_scan(self, readers: Readers) -> bool {
        readers.allows_bulk || self.spacing <= readers.singles * LANE_MATCHES / readers.lanes
    }

    /// The estimate after `width` sequences have had these matches.
    fn after(self, width: u64, matches: Tally) -> Self {
        if matches.count == 0 {
            return Self {
                spacing: width.max(self.spacing.saturating_mul(WIDENING_FACTOR)),
                is_confirmed: false,
                ..self
            };
        }
        let spacing = (width.saturating_add(matches.count / 2) / matches.count).max(1);
        Self {
            spacing,
            size: average_size(matches.bytes, matches.count),
            is_confirmed: spacing / 2 <= self.spacing && matches.count > 1,
        }
    }

    /// The estimate after `width` sequences have had too many matches. The next lanes split them.
    fn after_excess(width: u64, matches: Tally, lanes: u64) -> Self {
        Self {
            spacing: (width / lanes.max(matches.count)).max(1),
            size: average_size(matches.bytes, matches.count),
            is_confirmed: false,
        }
    }
}

/// The number and the size of some messages.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    count: u64,
    bytes: u64,
}

impl Tally {
    fn add(&mut self, message: &StreamMessage) {
        self.count += 1;
        self.bytes += to_u64(message.weight());
    }
}

/// What a scan or a lane has found.
enum Matches {
    /// All matches, in the order of the stream.
    All(Vec<StreamMessage>),
    /// The read was given up after these.
    TooMany(Tally),
}

/// A search for some messages that match one filter.
pub struct StreamSearch<'a> {
    scanner: &'a StreamScanner<'a>,
    filter: String,
    order: SearchOrder,
    unread: Range<u64>,
    /// How many messages are still to be found.
    wanted: u64,
    estimate: Estimate,
    /// The messages that were found, in the order of the search. The caller may take them.
    pub found: Vec<StreamMessage>,
}

impl<'a> StreamSearch<'a> {
    /// Searches for `wanted` messages among those that the stream had from the sequence `first` on.
    pub fn new(
        scanner: &'a StreamScanner<'a>,
        filter: String,
        first: u64,
        order: SearchOrder,
        wanted: u64,
    ) -> Self {
        let state = &scanner.stream().state;
        Self {
            scanner,
            filter,
            order,
            unread: first.max(state.first_seq).max(1)..state.last_seq.saturating_add(1),
            wanted,
            estimate: Estimate {
                spacing: 1,
                size: average_size(state.bytes, state.messages),
                is_confirmed: false,
            },
            found: Vec::new(),
        }
    }

    /// Leaves out the messages from the sequence `end` on.
    pub fn before(mut self, end: u64) -> Self {
        self.unread.end = self.unread.end.min(end);
        self
    }

    pub fn is_finished(&self) -> bool {
        self.wanted == 0 || self.unread.is_empty()
    }

    /// Reads the next window, and adds its matches to [`found`](Self::found).
    pub async fn advance(&mut self) -> Result<(), NatsError> {
        match self.estimate.next_window(self.wanted, self.readers()) {
            Window::Scan { matches } => Box::pin(self.read_by_scan(matches)).await,
            Window::Lanes {
                count,
                matches_each,
            } => Box::pin(self.read_in_lanes(count, matches_each)).await,
        }
    }

    fn readers(&self) -> Readers {
        let concurrency = self.scanner.pages().concurrency();
        Readers {
            lanes: to_u64(concurrency.any),
            singles: to_u64(concurrency.up_to(self.unread.end.saturating_sub(1))),
            allows_bulk: self.scanner.allows_bulk(),
        }
    }

    async fn read_by_scan(&mut self, expected: u64) -> Result<(), NatsError> {
        // A scan also returns messages that do not match. Only the server can judge an odd filter.
        let Ok(pattern) = SubjectPattern::parse(&self.filter) else {
            return self.read_in_lanes(self.readers().lanes, 1).await;
        };
        let width = expected.saturating_mul(self.estimate.spacing);
        let window = self.order.split_off(&mut self.unread.clone(), width);
        let width = window.end - window.start;
        let filter = (self.filter != ">").then(|| self.filter.clone());
        let mut scan = self.scanner.range(window.start..=window.end - 1, filter);
        let mut messages = Vec::new();
        let mut tally = Tally::default();
        while let Some(message) = scan.next().await? {
            if !self.estimate.favours_scan(self.readers()) {
                // The consumer was refused.
                return Ok(());
            }
            if pattern.matches(&message.subject) {
                tally.add(&message);
                messages.push(message);
            }
            if tally.count > expected * MAX_EXCESS || tally.bytes > WINDOW_BYTES * MAX_EXCESS {
                self.estimate = Estimate::after_excess(width, tally, self.readers().lanes);
                return Ok(());
            }
        }
        self.estimate = self.estimate.after(width, tally);
        self.accept(width, messages);
        Ok(())
    }

    async fn read_in_lanes(&mut self, count: u64, matches_each: u64) -> Result<(), NatsError> {
        let lane_width = matches_each.saturating_mul(self.estimate.spacing);
        let reader = self.scanner.pages().reader();
        let filter = self.filter.clone();
        let mut unread = self.unread.clone();
        let mut lanes = Vec::new();
        while to_u64(lanes.len()) < count && !unread.is_empty() {
            let lane = self.order.split_off(&mut unread, lane_width);
            let width = lane.end - lane.start;
            let reading = read_lane(&reader, &filter, lane, WINDOW_BYTES * MAX_EXCESS / count);
            lanes.push(async move { (width, reading.await) });
        }
        let mut lanes = stream::iter(lanes).buffered(saturating_usize(count));
        let mut total_width = 0;
        let mut tally = Tally::default();
        while let Some((width, matches)) = lanes.next().await {
            let messages = match matches? {
                Matches::All(messages) => messages,
                Matches::TooMany(excess) => {
                    self.estimate = Estimate::after_excess(width, excess, self.readers().lanes);
                    return Ok(());
                }
            };
            total_width += width;
            messages.iter().for_each(|message| tally.add(message));
            self.accept(width, messages);
        }
        self.estimate = self.estimate.after(total_width, tally);
        Ok(())
    }

    /// Takes all matches of the next `width` sequences, as far as they are wanted.
    fn accept(&mut self, width: u64, mut messages: Vec<StreamMessage>) {
        self.order.split_off(&mut self.unread, width);
        if self.order == SearchOrder::NewestFirst {
            messages.reverse();
        }
        messages.truncate(saturating_usize(self.wanted));
        self.wanted -= to_u64(messages.len());
        self.found.append(&mut messages);
    }
}

/// Gives up at a further match once the lane has too many, or more than `max_bytes`.
async fn read_lane(
    reader: &StreamReader,
    filter: &str,
    mut lane: Range<u64>,
    max_bytes: u64,
) -> Result<Matches, ApiError> {
    let mut messages = Vec::new();
    let mut tally = Tally::default();
    while !lane.is_empty()
        && let Some(message) = found(reader.next(lane.start, filter).await)?
        && lane.contains(&message.sequence)
    {
        let is_full = tally.count >= LANE_MATCHES * MAX_EXCESS || tally.bytes > max_bytes;
        tally.add(&message);
        if is_full {
            return Ok(Matches::TooMany(tally));
        }
        lane.start = message.sequence + 1;
        messages.push(message);
    }
    Ok(Matches::All(messages))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORK_QUEUE: Readers = Readers {
        lanes: 36,
        singles: 36,
        allows_bulk: false,
    };
    const LIMITS: Readers = Readers {
        allows_bulk: true,
        ..WORK_QUEUE
    };

    const fn confirmed(spacing: u64, size: u64) -> Estimate {
        Estimate {
            spacing,
            size,
            is_confirmed: true,
        }
    }

    const fn lanes(count: u64, matches_each: u64) -> Window {
        Window::Lanes {
            count,
            matches_each,
        }
    }

    const fn small(count: u64) -> Tally {
        Tally {
            count,
            bytes: count * 100,
        }
    }

    #[test]
    fn a_range_is_split_from_either_end() {
        let mut range = 10..20;
        assert_eq!(SearchOrder::NewestFirst.split_off(&mut range, 3), 17..20);
        assert_eq!(SearchOrder::OldestFirst.split_off(&mut range, 3), 10..13);
        assert_eq!(SearchOrder::NewestFirst.split_off(&mut range, 9), 13..17);
        assert!(range.is_empty());
    }

    #[test]
    fn many_matches_are_scanned_unless_that_reads_too_many_other_messages() {
        let scan = Window::Scan { matches: 500 };
        assert_eq!(confirmed(1, 100).next_window(500, WORK_QUEUE), scan);
        assert_eq!(confirmed(50, 100).next_window(500, LIMITS), scan);
        let sparse = confirmed(50, 100).next_window(500, WORK_QUEUE);
        assert_eq!(sparse, lanes(36, 3));
        assert_eq!(confirmed(1, 100).next_window(10, LIMITS), lanes(10, 1));
    }

    #[test]
    fn a_window_of_large_messages_has_few() {
        assert_eq!(confirmed(1, 1 << 20).next_window(500, LIMITS), lanes(4, 1));
        assert_eq!(confirmed(1, 8 << 20).next_window(500, LIMITS), lanes(1, 1));
    }

    #[test]
    fn lanes_widen_over_a_gap() {
        let estimate = confirmed(1, 100).after(36, small(0));
        assert_eq!(estimate.spacing, 36);
        assert_eq!(estimate.next_window(500, LIMITS), lanes(36, 1));
        assert_eq!(confirmed(5, 100).after(5, small(0)).spacing, 40);
    }

    #[test]
    fn lanes_narrow_after_too_many_matches_even_if_there_is_only_one() {
        assert_eq!(Estimate::after_excess(3600, small(10), 36).spacing, 100);
        assert_eq!(Estimate::after_excess(2, small(2), 1).spacing, 1);
    }
}
