//! A series of the last hour as a chart whose axes fit its values.

use std::time::Duration;

use crate::human;
use crate::status::Series;

/// The size of the drawing, in the units of its `viewBox`.
const WIDTH: u64 = 720;
const HEIGHT: u64 = 100;
/// The times that a chart can span, in minutes. Half of each is a round time too.
const SPANS: [u64; 9] = [1, 2, 4, 6, 10, 20, 30, 40, 60];

/// What `chart.html` draws.
#[derive(Debug)]
pub(super) struct Chart {
    pub(super) title: &'static str,
    pub(super) unit: &'static str,
    /// The path along the values; empty without any.
    pub(super) line: String,
    /// The closed path below the line.
    pub(super) area: String,
    /// The labels of the vertical axis, from the top.
    pub(super) levels: [String; 3],
    /// The labels of the time axis, from the left.
    pub(super) times: [String; 3],
}

impl Chart {
    pub(super) fn stored(series: &Series) -> Self {
        let every = series.every_seconds;
        Self::new(
            "Stored",
            "messages per second",
            &series.stored,
            every,
            every,
        )
    }

    pub(super) fn waiting(series: &Series) -> Self {
        Self::new(
            "Waiting",
            "messages",
            &series.waiting,
            series.every_seconds,
            1,
        )
    }

    pub(super) fn rejected(series: &Series) -> Self {
        let every = series.every_seconds;
        Self::new("Rejected", "messages per 10 s", &series.rejected, every, 1)
    }

    pub(super) fn failed(series: &Series) -> Self {
        Self {
            title: "Failed",
            ..Self::rejected(series)
        }
    }

    /// `every`: the seconds between two values. The axis shows the values divided by `divisor`.
    fn new(
        title: &'static str,
        unit: &'static str,
        values: &[u64],
        every: u64,
        divisor: u64,
    ) -> Self {
        let covered = values.len() as u64 * every;
        let span = SPANS
            .iter()
            .map(|minutes| minutes * 60)
            .find(|span| *span >= covered)
            .unwrap_or(covered);
        let top = round_up(values.iter().copied().max().unwrap_or(0).max(divisor));
        let x = |seconds: u64| (span - covered + seconds) * WIDTH / span;
        // A value above zero stays visible beside a high one.
        let y = |value: u64| HEIGHT - value.saturating_mul(HEIGHT).div_ceil(top).min(HEIGHT);
        let steps: String = (1..)
            .zip(values)
            .map(|(index, value)| format!("V{}H{}", y(*value), x(index * every)))
            .collect();
        let (line, area) = values.first().map_or_else(Default::default, |first| {
            let line = format!("M{} {}{steps}", x(0), y(*first));
            let area = format!("{line}V{HEIGHT}H{}z", x(0));
            (line, area)
        });
        let ago = |seconds| match seconds {
            3600 => "1 h ago".to_owned(),
            seconds => format!("{} ago", human::duration(Duration::from_secs(seconds))),
        };
        Self {
            title,
            unit,
            line,
            area,
            levels: [top, top / 2, 0].map(|level| label(level as f64 / divisor as f64)),
            times: [ago(span), ago(span / 2), "now".to_owned()],
        }
    }
}

/// The lowest round number that is at least `value`, and whose half is whole and round too.
fn round_up(value: u64) -> u64 {
    let powers = (0..18).map(|exponent| 10_u64.pow(exponent));
    powers
        .flat_map(|power| [2, 3, 4, 6, 8, 10].map(|digit| digit * power))
        .find(|round| *round >= value && round.is_multiple_of(2))
        .unwrap_or(u64::MAX)
}

/// `0.5`, `300`, `1.5k`, `20M`
fn label(value: f64) -> String {
    [(1e9, "G"), (1e6, "M"), (1e3, "k")]
        .into_iter()
        .find(|(unit, _)| value >= *unit)
        .map_or_else(
            || value.to_string(),
            |(unit, letter)| format!("{}{letter}", value / unit),
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axes_fit_the_values() {
        let young = Chart::new("", "", &[0, 5, 10], 10, 10);
        assert_eq!(young.line, "M360 100V100H480V50H600V0H720");
        assert_eq!(young.levels, ["1", "0.5", "0"]);
        assert_eq!(young.times, ["1 min ago", "30 s ago", "now"]);
        let old = Chart::new("", "", &[2_700; 359], 10, 1);
        assert_eq!(old.levels, ["3k", "1.5k", "0"]);
        assert_eq!(old.times, ["1 h ago", "30 min ago", "now"]);
        assert_eq!(Chart::new("", "", &[], 10, 1).line, "");
    }
}
