//! `jetsink dlq stats`.

use clap::Args;
use jetsink_base::clock::Timestamp;
use jetsink_base::text::{counted, on_one_line};
use jetsink_operations::dead_letters::frequent::{CountBounds, FrequentValues};
use jetsink_operations::dead_letters::reader::ReadTally;
use jetsink_operations::dead_letters::stats::Stats;
use jetsink_operations::progress::ProgressReporter as _;
use serde_json::{Map, Value, json};

use super::print::json_line;
use super::selection::SelectionFlags;
use super::source_stream::refuse_source_stream;
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;
use crate::output::Format;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// How many of the most frequent values each table shows
    #[arg(long, value_name = "N", default_value_t = 20)]
    top: usize,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    selection: SelectionFlags,
    #[command(flatten)]
    target: Target,
}

/// Each table with its name in JSON and its heading.
const fn tables(stats: &Stats) -> [(&'static str, &'static str, &FrequentValues); 5] {
    [
        ("reasons", "reason", &stats.reasons),
        ("causes", "cause", &stats.causes),
        ("stages", "stage", &stats.stages),
        ("origins", "stream > durable", &stats.origins),
        ("subjects", "subject", &stats.subjects),
    ]
}

fn as_text(stats: &Stats, top: usize) -> String {
    let (Some(oldest), Some(newest)) = (stats.oldest, stats.newest) else {
        return "0 dead letters\n".to_owned();
    };
    let mut text = format!(
        "{}, payloads of {}, rejected from {} to {}\n",
        counted(stats.letters, "dead letter"),
        counted(stats.body_bytes, "byte"),
        oldest.rfc3339_seconds(),
        newest.rfc3339_seconds()
    );
    for (_, name, counts) in tables(stats) {
        text.push_str(&format!("\n{:>10}  {name}\n", "LETTERS"));
        let (frequent, others) = counts.top(top);
        for (value, CountBounds { at_least, at_most }) in frequent {
            let count = if at_least == at_most {
                at_least.to_string()
            } else {
                format!("≥{at_least}")
            };
            text.push_str(&format!("{count:>10}  {}\n", on_one_line(value)));
        }
        if others > 0 {
            text.push_str(&format!("{others:>10}  (others)\n"));
        }
    }
    text
}

fn as_json(stats: &Stats, top: usize) -> Map<String, Value> {
    let sum = |count: fn(&ReadTally) -> u64| json!(stats.tallies.iter().map(count).sum::<u64>());
    let facts = [
        ("letters", json!(stats.letters)),
        ("payload_bytes", json!(stats.body_bytes)),
        ("oldest", json!(stats.oldest.map(Timestamp::rfc3339))),
        ("newest", json!(stats.newest.map(Timestamp::rfc3339))),
        ("messages", sum(|tally| tally.messages)),
        ("no_dead_letters", sum(|tally| tally.non_letters)),
        ("newer_format", sum(|tally| tally.newer)),
        (
            "not_searched",
            sum(|tally| tally.unsearched + tally.without_result),
        ),
        ("incomplete", sum(|tally| tally.incomplete())),
    ];
    let tables = tables(stats)
        .map(|(name, _, counts)| (name, counts.top(top).0.into_iter().map(json_of).collect()));
    facts
        .into_iter()
        .chain(tables)
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// One line of a table. Only a count that is not exact has an upper bound.
fn json_of((value, CountBounds { at_least, at_most }): (&str, CountBounds)) -> Value {
    if at_least == at_most {
        json!({ "value": value, "letters": at_least })
    } else {
        json!({ "value": value, "letters": at_least, "letters_at_most": at_most })
    }
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let selection = arguments.selection.selection();
    let mut stats = Stats::default();
    let mut remarks = Vec::new();
    for target in arguments.target.per_stream().await? {
        let mut session = target.open_with_keys(&terminal, &arguments.keys).await?;
        let tally = stats.count(&mut session, &selection).await?;
        refuse_source_stream(&session, &tally)?;
        remarks.extend(tally.remarks(session.pages.stream()));
        close(session).await;
    }
    terminal.print(&match arguments.format {
        Format::Text => as_text(&stats, arguments.top),
        Format::Json => json_line(as_json(&stats, arguments.top)),
    })?;
    terminal.flush()?;
    remarks.iter().for_each(|remark| terminal.say(remark));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_that_is_not_exact_has_both_bounds() {
        let line = json_of((
            "a",
            CountBounds {
                at_least: 5,
                at_most: 6,
            },
        ));
        assert_eq!(
            line,
            json!({ "value": "a", "letters": 5, "letters_at_most": 6 })
        );
    }
}
