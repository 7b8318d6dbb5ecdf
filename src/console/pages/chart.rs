//! The chart of dead letters over time: stacked bars, each a link to its time span.

use std::time::Duration;

use indicatif::{HumanCount, HumanDuration};
use jetsink_base::clock::Timestamp;

use super::text::letters;
use crate::timeline::{Buckets, DAY, Timeline};

/// The height of the drawing in its own units.
const HEIGHT: u64 = 1000;
const BAR_WIDTH: i64 = 10;
/// Keeps a single dead letter visible beside thousands.
const MIN_HEIGHT: u64 = 14;
/// Fewer bars would be very wide.
const MIN_BARS: i64 = 24;

pub(super) struct Chart {
    pub(super) bars: Vec<Bar>,
    pub(super) width: usize,
    /// The time span of a bar in words.
    pub(super) step: String,
    /// From the top down.
    pub(super) count_labels: [HumanCount; 3],
    pub(super) time_labels: [String; 3],
}

pub(super) struct Bar {
    pub(super) x: usize,
    pub(super) link: String,
    pub(super) title: String,
    pub(super) slices: Vec<Slice>,
}

pub(super) struct Slice {
    pub(super) y: u64,
    pub(super) height: u64,
    /// The number of its series, from 1; 0 for all others.
    pub(super) series: usize,
}

impl Chart {
    /// `link` gets the start and the end of a bar in RFC 3339. `None` without dead letters.
    pub(super) fn of(
        timeline: &Timeline,
        series: &[&Buckets],
        link: impl Fn(&str, &str) -> String,
    ) -> Option<Self> {
        let (width, (first, last)) = (timeline.width, timeline.span()?);
        let first = first.min(last - (MIN_BARS - 1) * width);
        let top = axis_top(*timeline.total.values().max()?);
        let format = match width {
            ..60 => "%b %-d %H:%M:%S",
            60..DAY => "%b %-d %H:%M",
            DAY.. => "%Y-%m-%d",
        };
        let label = |second| timestamp(second).strftime(format).unwrap_or_default();
        let position =
            |second: i64| usize::try_from((second - first) / width * BAR_WIDTH).unwrap_or(0);
        let bars = timeline.total.iter().map(|(&start, &total)| Bar {
            x: position(start),
            link: link(
                &timestamp(start).rfc3339_seconds(),
                &timestamp(start + width).rfc3339_seconds(),
            ),
            title: format!("{} UTC: {}", label(start), letters(total)),
            slices: slices(series, start, total, top),
        });
        let end = last + width;
        Some(Self {
            bars: bars.collect(),
            width: position(end),
            step: HumanDuration(Duration::from_secs(width.unsigned_abs())).to_string(),
            count_labels: [top, top / 2, 0].map(HumanCount),
            time_labels: [first, first.midpoint(end), end].map(label),
        })
    }
}

const fn timestamp(second: i64) -> Timestamp {
    Timestamp(second.saturating_mul(1_000_000_000))
}

/// A round number, not below `highest`, whose half is whole.
fn axis_top(highest: u64) -> u64 {
    let unit = 10_u64.pow(highest.max(1).ilog10());
    highest.next_multiple_of(unit.max(2))
}

fn slices(series: &[&Buckets], start: i64, total: u64, top: u64) -> Vec<Slice> {
    let mut counts: Vec<(usize, u64)> = (1..)
        .zip(series)
        .map(|(number, buckets)| (number, buckets.get(&start).copied().unwrap_or(0)))
        .collect();
    let named: u64 = counts.iter().map(|(_, count)| count).sum();
    counts.push((0, total - named));
    let bar_height = (total * HEIGHT / top).max(MIN_HEIGHT);
    let mut below = 0;
    let slices = counts.into_iter().filter(|(_, count)| *count > 0);
    let slices = slices.map(|(series, count)| {
        let bottom = below * bar_height / total;
        below += count;
        let top = below * bar_height / total;
        Slice {
            y: HEIGHT - top,
            height: top - bottom,
            series,
        }
    });
    slices.collect()
}
