//! Prints the result of an audit.

use std::process::ExitCode;

use indicatif::HumanCount;
use roaring::RoaringTreemap;
use serde_json::{Map, Value, json};

use crate::base::text::counted;
use crate::cli::output::{self, Format, on_one_line, quoted};
use crate::operations::audit::{Outcome, Report};

/// The most ranges of sequences in a list, in text and in JSON.
const TEXT_RANGES: usize = 50;
const JSON_RANGES: usize = 100_000;

const ALSO_MISSING: &str = "A message also looks missing if its dead letter was discarded or has \
    expired, if somebody removed or moved its data, or if an earlier filter or transform left it out.";
const DOUBLED_REMEDY: &str = "Remove the extra records yourself: jetsink never deletes one.";
const UNTRACED: &str = "Messages that left the stream without a trace cannot be checked. They may \
    have been skipped, superseded or meant for another consumer, or be lost.";

pub(super) struct Printer<'a> {
    pub(super) report: &'a Report,
    /// The path of the configuration, for the command that repairs.
    pub(super) config: String,
}

impl Printer<'_> {
    pub(super) fn print(&self, format: Format) -> ExitCode {
        match format {
            Format::Text => output::to_stdout(&self.text()),
            Format::Json => output::json_to_stdout(&self.json()),
        }
    }

    fn json(&self) -> Value {
        let tally = &self.report.tally;
        let counts = Outcome::NAMES
            .iter()
            .map(|(outcome, name, _)| ((*name).to_owned(), tally.count(*outcome).into()));
        let list = |sequences| ranges(sequences).take(JSON_RANGES).collect::<Vec<_>>();
        json!({
            "clean": self.report.is_clean(),
            "stream": self.report.stream,
            "durable": self.report.durable,
            "sink": self.report.sink,
            "first_sequence": self.report.sequences.min(),
            "last_sequence": self.report.sequences.max(),
            "ack_floor": self.report.ack_floor,
            "counts": counts.collect::<Map<_, _>>(),
            "gone": {
                "stored": tally.gone_stored,
                "dead_lettered": tally.gone_dead_lettered,
                "untraced": tally.untraced.len(),
            },
            "missing": list(&tally.missing),
            "doubled": list(&tally.doubled),
            "untraced": list(&tally.untraced),
            "repaired": self.report.repaired,
            "warnings": tally.warnings.texts().collect::<Vec<_>>(),
            "notes": self.notes().collect::<Vec<_>>(),
        })
    }

    fn text(&self) -> String {
        let Report {
            stream,
            durable,
            sink,
            destination,
            ack_floor,
            tally,
            ..
        } = self.report;
        let mut lines = vec![
            format!("stream {stream}, durable {durable}, {sink} sink writing {destination}"),
            format!(
                "sequences {}; settled up to {ack_floor}",
                list(&self.report.sequences)
            ),
            String::new(),
        ];
        lines.extend(self.table());
        lines.push(String::new());
        let warnings = tally.warnings.texts();
        lines.extend(warnings.map(|text| format!("warning: {}", on_one_line(text))));
        for (name, sequences) in [
            ("missing", &tally.missing),
            ("doubled", &tally.doubled),
            ("without a trace", &tally.untraced),
        ] {
            if !sequences.is_empty() {
                lines.push(format!("{name}: {}", list(sequences)));
            }
        }
        lines.extend(self.notes().map(str::to_owned));
        lines.extend(self.conclusion());
        lines.join("\n") + "\n"
    }

    fn table(&self) -> impl Iterator<Item = String> {
        let tally = &self.report.tally;
        let rare = [Outcome::Superseded, Outcome::Redriven, Outcome::NotConsumed];
        let outcomes = Outcome::NAMES.into_iter();
        outcomes.filter_map(move |(outcome, _, name)| {
            let count = tally.count(outcome);
            let mut line = format!("  {name:<24}{:>13}", HumanCount(count).to_string());
            if outcome == Outcome::Gone && count > 0 {
                line.push_str(&format!(
                    "  ({} stored, {} dead-lettered, {} without a trace)",
                    HumanCount(tally.gone_stored),
                    HumanCount(tally.gone_dead_lettered),
                    HumanCount(tally.untraced.len())
                ));
            }
            (count > 0 || !rare.contains(&outcome)).then_some(line)
        })
    }

    fn notes(&self) -> impl Iterator<Item = &'static str> {
        let notes = [
            (&self.report.tally.missing, ALSO_MISSING),
            (&self.report.tally.doubled, DOUBLED_REMEDY),
            (&self.report.tally.untraced, UNTRACED),
        ];
        let notes = notes.into_iter();
        notes.filter_map(|(sequences, note)| (!sequences.is_empty()).then_some(note))
    }

    fn conclusion(&self) -> Option<String> {
        let missing = &self.report.tally.missing;
        if let Some(written) = self.report.repaired {
            let rest = match missing.len() + self.report.tally.untraced.len() {
                0 => "none of these is missing now".to_owned(),
                count => format!("{count} could not be repaired"),
            };
            return Some(format!("Wrote {}; {rest}.", counted(written, "message")));
        }
        if missing.is_empty() {
            let verdict = if self.report.tally.untraced.is_empty() {
                "Nothing is missing or doubled."
            } else {
                "Of the messages that can be checked, none is missing or doubled."
            };
            return self.report.is_clean().then(|| verdict.to_owned());
        }
        let sequences = if ranges(missing).nth(TEXT_RANGES).is_some() {
            "SEQUENCES".to_owned()
        } else {
            list(missing)
        };
        Some(format!(
            "To write the missing messages: jetsink audit -c {} --repair {sequences}",
            quoted(&self.config)
        ))
    }
}

/// Sequences as `--repair` takes them, shortened if there are many.
fn list(sequences: &RoaringTreemap) -> String {
    let mut ranges = ranges(sequences);
    let shown: Vec<_> = ranges.by_ref().take(TEXT_RANGES).collect();
    match (shown.is_empty(), ranges.next()) {
        (true, _) => "none".to_owned(),
        (false, None) => shown.join(","),
        (false, Some(_)) => format!("{} and more (see --format json)", shown.join(",")),
    }
}

/// Each run of sequences as `7` or `7..9`.
fn ranges(sequences: &RoaringTreemap) -> impl Iterator<Item = String> {
    let mut sequences = sequences.iter().peekable();
    std::iter::from_fn(move || {
        let first = sequences.next()?;
        let mut last = first;
        while let Some(next) = sequences.next_if(|next| next - 1 == last) {
            last = next;
        }
        Some(if first == last {
            first.to_string()
        } else {
            format!("{first}..{last}")
        })
    })
}
