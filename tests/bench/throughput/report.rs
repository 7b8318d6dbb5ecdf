//! Medians, ratios, and how they are shown.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use crate::run::{Contestant, Figures};
use crate::shared::median;

/// The table is between these lines of the page.
const MARKS: [&str; 2] = [
    "<!-- cargo bench --bench throughput -- --write -->\n",
    "<!-- end -->\n",
];

/// The figures of all runs.
#[derive(Debug)]
pub(crate) struct Report {
    messages: u64,
    runs: Vec<(&'static str, Vec<Figures>)>,
    /// Allocations for each message, by contestant.
    allocations: BTreeMap<&'static str, f64>,
}

impl Report {
    pub(crate) const fn new(messages: u64) -> Self {
        Self {
            messages,
            runs: Vec::new(),
            allocations: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, name: &'static str, figures: Figures) {
        match self.runs.iter_mut().find(|(own, _)| *own == name) {
            Some((_, runs)) => runs.push(figures),
            None => self.runs.push((name, vec![figures])),
        }
    }

    pub(crate) fn add_allocations(&mut self, name: &'static str, count: u32) {
        self.allocations
            .insert(name, f64::from(count) / self.messages as f64);
    }

    /// A table in Markdown. The ratio is that of the rates, to the bare loop.
    pub(crate) fn table(&self) -> String {
        let mut text = format!("{} messages of 512 bytes, medians:\n\n", self.messages);
        text.push_str("| | messages/s | ratio | CPU time | server's CPU time | allocations | peak memory |\n|---|---|---|---|---|---|---|\n");
        let median = |runs: &[Figures], figure: fn(&Figures) -> f64| {
            median(runs.iter().map(figure).collect()).unwrap_or_default()
        };
        let rate = |runs: &[Figures]| median(runs, |run| run.messages_per_second);
        let bare = self
            .runs
            .iter()
            .find(|(name, _)| *name == "bare")
            .map(|(_, runs)| rate(runs));
        for (name, runs) in &self.runs {
            let ratio = bare.map_or_else(
                || "-".to_owned(),
                |bare| format!("{:.2}", rate(runs) / bare),
            );
            let [own, servers] = [
                median(runs, |run| run.microseconds[0]),
                median(runs, |run| run.microseconds[1]),
            ];
            let peak = runs
                .iter()
                .map(|run| run.peak_rss_kib)
                .max()
                .unwrap_or_default()
                .div_ceil(1024);
            let allocations = self
                .allocations
                .get(name)
                .map_or_else(|| "-".to_owned(), |count| format!("{count:.1}"));
            // Rates vary too much between rounds for more digits.
            let rate = (rate(runs) / 1000.0).round() * 1000.0;
            writeln!(text, "| `{name}` | {rate:.0} | {ratio} | {own:.1} µs | {servers:.1} µs | {allocations} | {peak} MiB |")
                .unwrap();
        }
        text + &self.transform_ratios()
    }

    /// One line for each transform: the median, over the rounds, of its rate divided by that of the
    /// same pipeline without it.
    fn transform_ratios(&self) -> String {
        let mut text = String::new();
        for contestant in Contestant::ALL {
            let Some(baseline) = contestant.without_transform() else {
                continue;
            };
            let ratios = std::iter::zip(self.rates(*contestant), self.rates(baseline))
                .map(|(rate, baseline)| rate / baseline);
            if let Some(ratio) = median(ratios.collect()) {
                let (name, baseline) = (contestant.name(), baseline.name());
                write!(text, "\n`{name}` reaches {ratio:.2} of `{baseline}`.").unwrap();
            }
        }
        if !text.is_empty() {
            text.push('\n');
        }
        text
    }

    /// The messages per second in each round.
    fn rates(&self, contestant: Contestant) -> impl Iterator<Item = f64> {
        self.runs
            .iter()
            .filter(move |(name, _)| *name == contestant.name())
            .flat_map(|(_, runs)| runs.iter().map(|run| run.messages_per_second))
    }

    /// Puts the table into its page.
    pub(crate) fn write(&self) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/internals/performance.md");
        let page = std::fs::read_to_string(&path).unwrap();
        let (before, rest) = page
            .split_once(MARKS[0])
            .expect("the page has a place for the table");
        let (_, after) = rest.split_once(MARKS[1]).expect("the table has an end");
        let [begin, end] = MARKS;
        std::fs::write(
            path,
            format!("{before}{begin}\n{}\n{end}{after}", self.table()),
        )
        .unwrap();
    }
}
