//! `jetsink dlq stats`.

use clap::Args;
use serde_json::{Map, Value, json};

use super::Failure;
use super::frequent::{Count, Counts};
use super::letters::{Letter, Letters, Tally};
use super::print::{json_line, seconds, visible};
use super::selection::Selection;
use super::session::Target;
use crate::base::clock::Timestamp;
use crate::base::text::counted;
use crate::cli::output::Format;

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// How to write it
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Lines of each table: the most frequent values
    #[arg(long, value_name = "N", default_value_t = 20)]
    top: usize,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    selection: Selection,
}

/// The names of the tables in JSON and for people.
const TABLES: [(&str, &str); 4] = [
    ("reasons", "reason"),
    ("stages", "stage"),
    ("origins", "stream > durable"),
    ("subjects", "subject"),
];

#[derive(Debug, Default)]
struct Stats {
    letters: u64,
    body_bytes: u64,
    oldest: Option<Timestamp>,
    newest: Option<Timestamp>,
    /// In the order of [`TABLES`].
    tables: [Counts; 4],
}

impl Stats {
    fn add(&mut self, letter: &Letter) {
        let summary = &letter.summary;
        let at = summary.failed_at.unwrap_or(letter.stored_at);
        self.letters += 1;
        self.body_bytes = self
            .body_bytes
            .saturating_add(summary.body_bytes.unwrap_or(0));
        self.oldest = Some(self.oldest.map_or(at, |oldest| oldest.min(at)));
        self.newest = self.newest.max(Some(at));
        let text = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let origin = format!("{} > {}", text(&summary.stream), text(&summary.consumer));
        let values = [
            letter.reason(),
            &text(&summary.stage),
            &origin,
            &summary.subject,
        ];
        for (counts, value) in self.tables.iter_mut().zip(values) {
            counts.add(value);
        }
    }

    fn table(&self, top: usize) -> String {
        let (Some(oldest), Some(newest)) = (self.oldest, self.newest) else {
            return "0 dead letters\n".to_owned();
        };
        let mut text = format!(
            "{}, bodies of {}, rejected from {} to {}\n",
            counted(self.letters, "dead letter"),
            counted(self.body_bytes, "byte"),
            seconds(oldest),
            seconds(newest)
        );
        for ((_, name), counts) in TABLES.iter().zip(&self.tables) {
            text.push_str(&format!("\n{:>10}  {name}\n", "LETTERS"));
            let (frequent, others) = counts.top(top);
            for (value, Count { at_least, at_most }) in frequent {
                let count = if at_least == at_most {
                    at_least.to_string()
                } else {
                    format!("≥{at_least}")
                };
                text.push_str(&format!("{count:>10}  {}\n", visible(value)));
            }
            if others > 0 {
                text.push_str(&format!("{others:>10}  (others)\n"));
            }
        }
        text
    }

    fn json(&self, tally: &Tally, top: usize) -> Map<String, Value> {
        let facts = [
            ("letters", json!(self.letters)),
            ("payload_bytes", json!(self.body_bytes)),
            ("oldest", json!(self.oldest.map(Timestamp::rfc3339))),
            ("newest", json!(self.newest.map(Timestamp::rfc3339))),
            ("messages", json!(tally.messages)),
            ("no_dead_letters", json!(tally.strangers)),
            ("newer_format", json!(tally.newer)),
            ("incomplete", json!(tally.incomplete())),
        ];
        let tables = TABLES.iter().zip(&self.tables).map(|((name, _), counts)| {
            (*name, counts.top(top).0.into_iter().map(json_of).collect())
        });
        facts
            .into_iter()
            .chain(tables)
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }
}

/// One line of a table. Only a count that is not exact has an upper bound.
fn json_of((value, Count { at_least, at_most }): (&str, Count)) -> Value {
    if at_least == at_most {
        json!({ "value": value, "letters": at_least })
    } else {
        json!({ "value": value, "letters": at_least, "letters_at_most": at_most })
    }
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments.target.open().await?;
    let mut letters = Letters::selected(&arguments.selection, &mut session).await?;
    letters.report_as("counting", u64::MAX, &mut session);
    let mut stats = Stats::default();
    while let Some((letter, _)) = letters.next(&mut session).await? {
        stats.add(&letter);
    }
    let tally = letters.tally();
    session.reporter.answer(&match arguments.format {
        Format::Text => stats.table(arguments.top),
        Format::Json => json_line(stats.json(&tally, arguments.top)),
    })?;
    session.reporter.flush()?;
    session.reporter.say(&tally.remarks(session.pages.stream()));
    session.close().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_that_is_not_exact_has_both_bounds() {
        let line = json_of((
            "a",
            Count {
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
