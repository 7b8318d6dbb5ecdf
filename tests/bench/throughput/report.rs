//! Medians, ratios, and how they are shown.

use std::fmt::Write as _;
use std::path::Path;

use crate::contestant::Contestant;
use crate::run::Figures;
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
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    title: &'static str,
    contestant: Contestant,
    /// One for each round.
    runs: Vec<Figures>,
}

impl Row {
    fn median(&self, figure: fn(&Figures) -> f64) -> f64 {
        median(self.runs.iter().map(figure).collect()).unwrap_or_default()
    }
}

impl Report {
    pub(crate) const fn new(messages: u64) -> Self {
        Self {
            messages,
            rows: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, title: &'static str, contestant: Contestant, figures: Figures) {
        match self.rows.iter_mut().find(|row| row.title == title) {
            Some(row) => row.runs.push(figures),
            None => self.rows.push(Row {
                title,
                contestant,
                runs: vec![figures],
            }),
        }
    }

    /// A table in Markdown.
    pub(crate) fn table(&self) -> String {
        let mut text = format!("{} messages, medians:\n\n", self.messages);
        text.push_str("| | messages/s | ratio | CPU time | server's CPU time | peak memory |\n|---|---|---|---|---|---|\n");
        for row in &self.rows {
            // Rates vary too much between rounds for more digits.
            let rate = (row.median(|run| run.messages_per_second) / 1000.0).round() * 1000.0;
            let ratio = self
                .ratio(row)
                .map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}"));
            let client = row.median(|run| run.microseconds[0]);
            let server = row.median(|run| run.microseconds[1]);
            let peaks = row.runs.iter().map(|run| run.peak_rss_kib);
            let peak = peaks.max().unwrap_or_default().div_ceil(1024);
            let title = row.title;
            writeln!(
                text,
                "| {title} | {rate:.0} | {ratio} | {client:.1} µs | {server:.1} µs | {peak} MiB |"
            )
            .unwrap();
        }
        text
    }

    /// The median, over the rounds, of the row's rate divided by that of its bare loop.
    fn ratio(&self, row: &Row) -> Option<f64> {
        let baseline = Contestant::Bare(row.contestant.baseline());
        let bare = self.rows.iter().find(|row| row.contestant == baseline)?;
        let ratios = std::iter::zip(&row.runs, &bare.runs)
            .map(|(run, bare)| run.messages_per_second / bare.messages_per_second);
        median(ratios.collect())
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
