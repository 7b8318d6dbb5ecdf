//! A status as text for people. Subjects and errors come from strangers, so each line is escaped.

use jetsink_admin::Status;
use jetsink_admin::human::{self, count};
use jetsink_base::terminal::{self, shortened};
use jetsink_base::text::on_one_line;
use jetsink_diagnostics::LEDGER_STEPS;

use super::client::Report;
use super::problems;

/// The characters of a small chart.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The width of a chart.
const CHART_WIDTH: usize = 40;
const MAX_CHANGES: usize = 10;
/// The last column of the table is not shortened below this width.
const MIN_SUMMARY_WIDTH: usize = 16;

/// The headings of the table of pipelines. The columns of [`NUMBER_COLUMNS`] are aligned to the right.
const HEADINGS: [&str; 7] = [
    "PIPELINE",
    "STATE",
    "STORED",
    "WAITING",
    "REJECTED",
    "DEAD LETTERS",
    "STREAM → SINK",
];
pub(super) const NUMBER_COLUMNS: std::ops::Range<usize> = 2..6;

/// The headings above these pipelines or partitions.
pub(super) fn headings(pipelines: &[(&str, &Status)]) -> [String; 7] {
    let mut headings = HEADINGS;
    if pipelines
        .iter()
        .any(|(_, status)| status.partition.is_some())
    {
        let [name, .., summary] = &mut headings;
        (*name, *summary) = ("PARTITION", "ROLE");
    }
    if has_only_watchers(pipelines) {
        let [_, _, rate, ..] = &mut headings;
        *rate = "FAILING";
    }
    headings.map(String::from)
}

/// A watcher stores nothing, so a table of watchers shows the rate of failures instead.
fn has_only_watchers(pipelines: &[(&str, &Status)]) -> bool {
    !pipelines.is_empty() && pipelines.iter().all(|(_, status)| status.watches)
}

/// What `jetsink status` prints.
pub(super) fn of(report: &Report) -> String {
    let lines = match report {
        Report::One(status) => of_pipeline(status),
        Report::Directory(directory) => of_directory(&directory.verdict, &report.pipelines()),
        Report::Partitions(all) => of_directory(&all.verdict, &report.pipelines()),
    };
    lines.iter().map(|line| on_one_line(line) + "\n").collect()
}

fn of_pipeline(status: &Status) -> Vec<String> {
    let mut lines = vec![status.verdict.clone()];
    for (index, (_, problem)) in status.problems().into_iter().enumerate() {
        // The verdict has the first one.
        if index > 0 {
            let age = status.age(&problem.since);
            lines.push(format!(
                "  {} for {age}: {}",
                problem.reason, problem.detail
            ));
        }
        lines.push(format!("    -> {}", problem.remedy));
    }
    lines.push(String::new());
    let mut facts = facts(status);
    let history = &status.history;
    let peak = history.stored.iter().copied().max().unwrap_or(0);
    if history.stored.len() > 1 && peak > 0 {
        let seconds = history.every_seconds.max(1);
        let span = std::time::Duration::from_secs(history.stored.len() as u64 * seconds);
        let chart = format!(
            "{} stored in {}, up to {}",
            chart(&history.stored),
            human::duration(span),
            human::rate(peak as f64 / seconds as f64)
        );
        facts.push(("history", chart));
    }
    facts.push(("version", status.version.clone()));
    lines.extend(facts.iter().map(|(name, fact)| format!("{name:<14}{fact}")));
    lines.push(String::new());
    for (fields, problem) in [
        (&status.missing_columns, "are not stored"),
        (
            &status.fields_in_payload,
            "are stored only within the payload",
        ),
    ] {
        if !fields.is_empty() {
            lines.push(format!("These fields have no column, and {problem}:"));
            lines.extend(fields.iter().map(|line| format!("  {line}")));
            lines.push(if status.pipeline.has_ledger {
                format!("To store a field, {LEDGER_STEPS}.")
            } else {
                "To give them columns, stop jetsink, and run jetsink columns --add.".to_owned()
            });
            lines.push(String::new());
        }
    }
    let changes = status.changes.iter().take(MAX_CHANGES);
    lines.extend(changes.map(|change| format!("{:<13} {}", status.ago(&change.at), change.what)));
    lines
}

fn of_directory(verdict: &str, pipelines: &[(&str, &Status)]) -> Vec<String> {
    let rows = rows(pipelines);
    let widths = widths(&rows, pipelines);
    let mut lines = vec![verdict.to_owned(), String::new()];
    let columns = terminal::columns().unwrap_or(usize::MAX);
    for [figures @ .., summary] in [headings(pipelines)].iter().chain(&rows) {
        let cells = figures.iter().zip(widths).enumerate();
        let cells = cells.map(|(column, (cell, width))| {
            if NUMBER_COLUMNS.contains(&column) {
                format!("{cell:>width$}  ")
            } else {
                format!("{cell:<width$}  ")
            }
        });
        let mut line: String = cells.collect();
        let room = columns.saturating_sub(line.chars().count());
        line.push_str(&shortened(summary, room.max(MIN_SUMMARY_WIDTH)));
        lines.push(line.trim_end().to_owned());
    }
    if pipelines
        .iter()
        .any(|(_, status)| status.dead_letters.depth.is_some() && status.dead_letters.published > 0)
    {
        lines.push(
            "DEAD LETTERS is counted periodically, so it can lag behind REJECTED.".to_owned(),
        );
    }
    lines.extend(problems::lines(pipelines));
    lines
}

/// The cells of each pipeline below [`headings`].
pub(super) fn rows(pipelines: &[(&str, &Status)]) -> Vec<[String; 7]> {
    let rate = if has_only_watchers(pipelines) {
        |status: &Status| human::rate(status.rates.rejected)
    } else {
        Status::stored_rate
    };
    pipelines
        .iter()
        .map(|(name, status)| row(name, status, rate(status)))
        .collect()
}

fn row(name: &str, status: &Status, rate: String) -> [String; 7] {
    [
        name.to_owned(),
        status.state().to_lowercase(),
        rate,
        status.waiting(),
        status.rejected_count(),
        status.depth(),
        status.summary(),
    ]
    .map(|cell| on_one_line(&cell))
}

/// The width of each column, with its heading.
pub(super) fn widths(rows: &[[String; 7]], pipelines: &[(&str, &Status)]) -> [usize; 7] {
    let mut widths = headings(pipelines).map(|heading| heading.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    widths
}

/// The names and figures of a pipeline, each with its label.
pub(super) fn facts(status: &Status) -> Vec<(&'static str, String)> {
    if !status.pipeline.is_configured() {
        return Vec::new();
    }
    let (totals, letters) = (&status.totals, &status.dead_letters);
    let mut stream = status.stream_size();
    if let Some(read) = &status.stream.read {
        let consumers = human::counted(status.stream.consumers, "consumer");
        stream += &format!(", {consumers} (as of {})", status.ago(read));
    }
    let waiting = if status.knows_waiting() {
        status.waiting()
    } else {
        "unknown".to_owned()
    };
    let stored = format!(
        "{}; {} since the start; {}",
        status.stored_rate(),
        count(totals.stored),
        status.last_write()
    );
    let mut dead_letters = letters.in_stream.map_or_else(
        || "unknown: their stream is not configured, or not readable".to_owned(),
        |number| format!("{} in the dead-letter stream", count(number)),
    );
    if let Some(depth) = letters.depth {
        dead_letters += &format!(", {} of this durable", count(depth));
    }
    if let Some(read) = &letters.read {
        dead_letters += &format!(" (as of {})", status.ago(read));
    }
    if letters.waiting > 0 {
        dead_letters += &format!(", {} waiting to be published", count(letters.waiting));
    }
    let durable = &status.pipeline.durable;
    let published = human::rate(status.flow.published_per_second);
    let mut facts = vec![
        (
            "pipeline",
            format!("{} (durable {durable})", status.pipeline.route()),
        ),
        ("stream", stream),
        ("published", format!("{published} over the last 30 s")),
    ];
    if status.partition.is_some() {
        facts.insert(1, ("role", status.summary()));
    }
    facts.push((
        "waiting",
        format!("{waiting} ({} in flight)", count(totals.in_flight)),
    ));
    facts.push(("stored", stored));
    if totals.skipped > 0 {
        facts.push((
            "skipped",
            format!("{} since the start", count(totals.skipped)),
        ));
    }
    facts.push((
        if status.watches { "failed" } else { "rejected" },
        rejected(status),
    ));
    facts.push(("dead letters", dead_letters));
    if status.watches {
        // The stream and its backlog concern the application.
        facts.retain(|(name, _)| !["stream", "published", "waiting", "stored"].contains(name));
    }
    facts
}

fn rejected(status: &Status) -> String {
    let reasons: Vec<_> = status
        .rejections()
        .iter()
        .map(|rejection| format!("{} {}", count(rejection.since_start), rejection.reason))
        .collect();
    if reasons.is_empty() {
        "none since the start".to_owned()
    } else {
        format!("{} since the start", reasons.join(", "))
    }
}

/// A chart in one line.
fn chart(values: &[u64]) -> String {
    let peak = values.iter().copied().max().unwrap_or(0);
    let tallest = BARS.len() as u64 - 1;
    let group = values.len().div_ceil(CHART_WIDTH).max(1);
    let bar = |values: &[u64]| {
        let value = values.iter().copied().max().unwrap_or(0);
        let height = usize::try_from(value.saturating_mul(tallest) / peak.max(1)).unwrap_or(0);
        BARS.get(height).copied().unwrap_or(' ')
    };
    values.chunks(group).map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_one_line_whatever_its_length() {
        assert_eq!(chart(&[0, 7, 14]), "▁▄█");
        assert_eq!(chart(&[]), "");
        assert_eq!(chart(&vec![5; 360]).chars().count(), CHART_WIDTH);
    }
}
