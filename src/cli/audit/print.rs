//! Prints the result of an audit.

use std::process::ExitCode;

use indicatif::HumanCount;
use jetsink_base::terminal::{Colours, Tone};
use jetsink_base::text::{counted, on_one_line};
use jetsink_operations::audit::{AuditOutcome, AuditReport, UncheckedCause};
use roaring::RoaringTreemap;
use serde_json::{Map, Value, json};

use crate::output::{self, Format};

/// The most ranges of sequences in a list, in text and in JSON.
const TEXT_RANGES: usize = 50;
const JSON_RANGES: usize = 100_000;
/// The audit cannot see records that are elsewhere now.
const CAUTION: &str = "First make sure that nobody has moved or deleted their records on purpose: a repair stores them again.";

const ALSO_MISSING: &str = "A message also looks missing if its dead letter was discarded without \
    a record or has expired, if somebody removed or moved its data, or if an earlier filter or \
    transform left it out.";
const BEFORE_LEDGER: &str = "No repair is advised for missing messages that are older than all entries \
    of the ledger. They may have been applied before this ledger began, as after a change of --existing-row to \
    or from replace, and a repair would apply them again. If your tables lack them, repair them with \
    --include-uncertain; to leave them out, begin after them with --sequence N..";
const DOUBLED_REMEDY: &str = "Remove the extra records yourself: jetsink never deletes one.";
const LOST: &str = "Lost messages have left the stream between stored ones, and have neither a record \
    nor a dead letter. Usually a limit of the stream has discarded them before they were read.";
const UNTRACED: &str = "Messages that left the stream without a trace cannot be checked. They may \
    have been skipped, superseded or meant for another consumer, or be lost.";

/// How the report speaks of a doubt.
struct DoubtText {
    json_name: &'static str,
    cause: &'static str,
    note: &'static str,
}

const fn text_of(doubt: UncheckedCause) -> DoubtText {
    match doubt {
        UncheckedCause::Unreadable => DoubtText {
            json_name: "unreadable",
            cause: "data is unreadable",
            note: "The data that the warnings name may hold the records. Make it readable, or move \
                it away if it is beyond repair, and audit again.",
        },
        UncheckedCause::OtherDaemon => DoubtText {
            json_name: "other_daemon",
            cause: "another daemon may have them",
            note: "Each daemon has a destination of its own. Audit beside each of them: a message \
                is missing only if all lack it. If no other daemon has stored these messages, add \
                --assume-one-daemon.",
        },
        UncheckedCause::UnknownKey => DoubtText {
            json_name: "unknown_key",
            cause: "a newer row may have their key",
            note: "The key of a newer row is not known, or only the database can compare it. Look \
                the keys of these messages up in the destination.",
        },
        UncheckedCause::InFlight => DoubtText {
            json_name: "in_flight",
            cause: "some are unsettled",
            note: "The server does not say which messages are unsettled. Audit again when those \
                that wait are stored or have dead letters.",
        },
    }
}

pub(super) struct Printer<'a> {
    pub(super) report: &'a AuditReport,
    /// Whether the exit code is 0.
    pub(super) is_clean: bool,
    /// The command that repairs, without its `--repair`.
    pub(super) repair_command: Option<String>,
}

impl Printer<'_> {
    pub(super) fn print(&self, format: Format) -> ExitCode {
        match format {
            Format::Text => output::to_stdout(&self.text()),
            Format::Json => output::json_to_stdout(&self.json()),
        }
    }

    /// The verdict and the counts on one line, for a pipeline of a directory.
    pub(super) fn line(&self) -> String {
        let tally = &self.report.tally;
        let verdict = match (self.is_clean, tally.is_complete()) {
            (true, true) => "clean",
            (true, false) => "clean, but not complete",
            (false, _) => "not clean",
        };
        let mut counts = Vec::new();
        for (outcome, _, name) in AuditOutcome::NAMES {
            let count = tally.count(outcome);
            if count > 0 || outcome == AuditOutcome::Stored {
                counts.push(format!("{count} {name}"));
            }
        }
        if !tally.lost.is_empty() {
            counts.push(format!("{} lost", tally.lost.len()));
        }
        if let warnings @ 1.. = tally.warnings.texts().count() {
            counts.push(counted(warnings, "warning"));
        }
        format!("{verdict}: {}", counts.join(", "))
    }

    pub(super) fn json(&self) -> Value {
        let report = self.report;
        let tally = &report.tally;
        let counts = AuditOutcome::NAMES
            .iter()
            .map(|(outcome, name, _)| ((*name).to_owned(), tally.count(*outcome).into()));
        let list = |sequences| ranges(sequences).take(JSON_RANGES).collect::<Vec<_>>();
        let unchecked = tally.unchecked.iter().map(|(doubt, sequences)| {
            (text_of(*doubt).json_name.to_owned(), list(sequences).into())
        });
        let durables = report.durables.iter();
        let durables = durables.map(|(name, floor)| json!({ "durable": name, "ack_floor": floor }));
        json!({
            "clean": self.is_clean,
            "complete": tally.is_complete(),
            "stream": report.stream,
            "durable": report.durable,
            "durables": durables.collect::<Vec<_>>(),
            "sink": report.sink,
            "first_sequence": report.sequences.min(),
            "last_sequence": report.sequences.max(),
            "ack_floor": report.ack_floor(),
            "counts": counts.collect::<Map<_, _>>(),
            "gone": {
                "stored": tally.gone_stored,
                "dead_lettered": tally.gone_dead_lettered,
                "discarded": tally.gone_discarded,
                "untraced": tally.untraced.len(),
            },
            "missing": list(&tally.missing),
            "before_ledger": list(&report.before_ledger),
            "doubled": list(&tally.doubled),
            "repeated": list(&tally.repeated),
            "untraced": list(&tally.untraced),
            "lost": list(&tally.lost),
            "unchecked": unchecked.collect::<Map<_, _>>(),
            "missing_among_unchecked": tally.missing_in_flight,
            "repaired": report.repaired,
            "warnings": tally.warnings.texts().collect::<Vec<_>>(),
            "notes": self.notes(),
        })
    }

    fn text(&self) -> String {
        let AuditReport {
            stream,
            durable,
            sink,
            destination,
            tally,
            ..
        } = self.report;
        let durables = match self.report.durables.as_slice() {
            [(first, _), .., (last, _)] => format!("durables {first} to {last}"),
            [(only, _)] => format!("durable {only}"),
            [] => format!("durable {durable}"),
        };
        let mut lines = vec![
            format!("stream {stream}, {durables}, {sink} sink writing {destination}"),
            format!(
                "sequences {}; settled up to {}",
                list(&self.report.sequences),
                self.report.ack_floor()
            ),
            String::new(),
        ];
        lines.extend(self.table());
        lines.push(String::new());
        let warnings = tally.warnings.texts();
        lines.extend(warnings.map(|text| format!("warning: {}", on_one_line(text))));
        for (name, sequences) in [
            ("missing", &tally.missing),
            (
                "of these, older than the ledger",
                &self.report.before_ledger,
            ),
            ("doubled", &tally.doubled),
            ("redriven copies of stored messages", &tally.repeated),
            ("lost", &tally.lost),
            ("without a trace", &(&tally.untraced - &tally.lost)),
        ] {
            if !sequences.is_empty() {
                lines.push(format!("{name}: {}", list(sequences)));
            }
        }
        for (doubt, sequences) in &tally.unchecked {
            let cause = text_of(*doubt).cause;
            lines.push(format!(
                "could not check, since {cause}: {}",
                list(sequences)
            ));
        }
        if tally.missing_in_flight > 0 {
            let messages = counted(tally.missing_in_flight, "message");
            lines.push(format!(
                "acknowledged without a record among these: at least {messages}"
            ));
        }
        lines.extend(self.notes().into_iter().map(str::to_owned));
        let tone = if self.is_clean { Tone::Good } else { Tone::Bad };
        let mut conclusion = self.conclusion().into_iter();
        lines.extend(
            conclusion
                .next()
                .map(|verdict| Colours::of(&std::io::stdout()).paint(tone, verdict)),
        );
        lines.extend(conclusion);
        lines.join("\n") + "\n"
    }

    fn table(&self) -> impl Iterator<Item = String> {
        let tally = &self.report.tally;
        let rare = [
            AuditOutcome::Superseded,
            AuditOutcome::Discarded,
            AuditOutcome::Redriven,
            AuditOutcome::NotConsumed,
            AuditOutcome::Unchecked,
        ];
        let outcomes = AuditOutcome::NAMES.into_iter();
        outcomes.filter_map(move |(outcome, _, name)| {
            let count = tally.count(outcome);
            let mut line = format!("  {name:<24}{:>13}", HumanCount(count).to_string());
            if outcome == AuditOutcome::Gone && count > 0 {
                line.push_str(&format!(
                    "  ({} stored, {} dead-lettered, {} discarded, {} without a trace)",
                    HumanCount(tally.gone_stored),
                    HumanCount(tally.gone_dead_lettered),
                    HumanCount(tally.gone_discarded),
                    HumanCount(tally.untraced.len())
                ));
            }
            (count > 0 || !rare.contains(&outcome)).then_some(line)
        })
    }

    fn notes(&self) -> Vec<&'static str> {
        let tally = &self.report.tally;
        let notes = [
            (!tally.missing.is_empty(), ALSO_MISSING),
            (!self.report.before_ledger.is_empty(), BEFORE_LEDGER),
            (!tally.doubled.is_empty(), DOUBLED_REMEDY),
            (!tally.lost.is_empty(), LOST),
            (tally.untraced.len() > tally.lost.len(), UNTRACED),
        ];
        let notes = notes.into_iter();
        let notes = notes.filter_map(|(applies, note)| applies.then_some(note));
        let doubts = tally.unchecked.keys().map(|doubt| text_of(*doubt).note);
        notes.chain(doubts).collect()
    }

    fn conclusion(&self) -> Option<String> {
        let tally = &self.report.tally;
        if let Some(written) = self.report.repaired {
            let rest = match self.report.unrepaired() {
                0 => "none of these is missing now".to_owned(),
                count => format!("{count} could not be repaired"),
            };
            return Some(format!("Wrote {}; {rest}.", counted(written, "message")));
        }
        if tally.missing.is_empty() {
            let verdict = if !tally.repeated.is_empty() {
                "Of the messages that can be checked, none is missing, but a redrive has repeated some."
            } else if tally.is_complete() {
                "Nothing is missing or doubled."
            } else if !tally.untraced.is_empty() {
                "The audit is not complete. Of the messages that can be checked, none is missing or doubled. \
                 To leave out messages that were removed on purpose, begin after them with --sequence N.."
            } else {
                "The audit is not complete. Of the messages that can be checked, none is missing or doubled."
            };
            return self.report.has_succeeded().then(|| verdict.to_owned());
        }
        let repairable = &tally.missing - &self.report.before_ledger;
        if repairable.is_empty() {
            return None;
        }
        let sequences = if ranges(&repairable).nth(TEXT_RANGES).is_some() {
            "SEQUENCES".to_owned()
        } else {
            list(&repairable)
        };
        Some(match &self.repair_command {
            Some(command) => {
                format!("{CAUTION}\nTo write the missing messages: {command} --repair {sequences}")
            }
            None => format!(
                "{CAUTION}\nTo write the missing messages, repeat the flags of the pipeline with --repair {sequences}"
            ),
        })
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
