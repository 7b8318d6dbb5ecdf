//! The medians of the cluster's cases, as tables in Markdown.

use std::fmt::Write as _;

use super::cases::{Access, BITS_PER_SECOND, Case, ROUND_TRIP};
use super::run::Figures;
use super::streams::Streams;
use crate::shared::median;

/// The figures of all runs, by case.
#[derive(Debug, Default)]
pub(super) struct Report {
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    case: Case,
    rounds: Vec<Figures>,
}

impl Row {
    fn median(&self, figure: impl Fn(&Figures) -> f64) -> f64 {
        median(self.rounds.iter().map(figure).collect()).unwrap()
    }

    fn rate(&self) -> f64 {
        self.median(|run| run.messages_per_second)
    }
}

impl Report {
    pub(super) fn add(&mut self, case: &Case, figures: Figures) {
        match self.rows.iter_mut().find(|row| row.case.name == case.name) {
            Some(row) => row.rounds.push(figures),
            None => self.rows.push(Row {
                case: case.clone(),
                rounds: vec![figures],
            }),
        }
    }

    pub(super) fn tables(&self, streams: &Streams) -> String {
        let (linked, costs): (Vec<_>, Vec<_>) = self
            .rows
            .iter()
            .partition(|row| row.case.access == Access::Links);
        let costs = costs_table(&costs, streams);
        if linked.is_empty() {
            costs
        } else {
            format!("{}\n{costs}", rates_table(&linked))
        }
    }
}

fn rates_table(rows: &[&Row]) -> String {
    let mut text = format!(
        "Three replicas; each daemon has a link of {} Mbit/s with a round trip of {ROUND_TRIP:?}. Medians:\n\n\
         | case | messages/s | ratio to one daemon (lowest…highest) | cores that servers and daemons use |\n\
         |---|---|---|---|\n",
        BITS_PER_SECOND / 1_000_000
    );
    for row in rows {
        let single = rows
            .iter()
            .find(|other| other.case.split == row.case.split && other.case.daemons == 1);
        let ratio = single.map_or_else(|| "-".to_owned(), |single| ratio(row, single.rate()));
        let cores =
            row.median(|run| run.messages_per_second * (run.servers.total() + run.daemons) / 1e6);
        let (name, rate) = (&row.case.name, row.rate());
        writeln!(text, "| `{name}` | {rate:.0} | {ratio} | {cores:.2} |").unwrap();
    }
    text
}

fn ratio(row: &Row, baseline: f64) -> String {
    let rates = || row.rounds.iter().map(|run| run.messages_per_second);
    format!(
        "{:.2} ({:.2}…{:.2})",
        row.rate() / baseline,
        rates().fold(f64::INFINITY, f64::min) / baseline,
        rates().fold(0.0, f64::max) / baseline
    )
}

fn costs_table(rows: &[&Row], streams: &Streams) -> String {
    let mut text = "CPU time for each message, in µs. Medians, but each publish is measured once. \
                    In `forwarded` the daemon is connected to the first follower:\n\n\
                    | case | leader | first follower | second follower | all servers | daemon | daemon's peak memory | messages/s |\n\
                    |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for stream in &streams.all {
        let cost = stream.publish_cost;
        let [first, second] = cost.followers;
        writeln!(
            text,
            "| `publish-r{}` | {:.1} | {first:.1} | {second:.1} | {:.1} | | | |",
            stream.replicas,
            cost.leader,
            cost.total()
        )
        .unwrap();
    }
    for row in rows {
        let peak = row.rounds.iter().map(|run| run.peak_rss_kib).max().unwrap();
        writeln!(
            text,
            "| `{}` | {:.1} | {:.1} | {:.1} | {:.1} | {:.1} | {} MiB | {:.0} |",
            row.case.name,
            row.median(|run| run.servers.leader),
            row.median(|run| run.servers.followers[0]),
            row.median(|run| run.servers.followers[1]),
            row.median(|run| run.servers.total()),
            row.median(|run| run.daemons),
            peak.div_ceil(1024),
            row.rate()
        )
        .unwrap();
    }
    text
}
