//! Runs the commands that the manual shows.

mod all_streams;
mod all_tables;
mod changelog;
mod cloudevents;
mod connection_limits;
mod deployment;
pub(crate) mod examples;
mod filtered_deletes;
mod generated_files;
mod getting_started;
mod iceberg;
mod life_cycle;
mod misspelt;
pub(crate) mod nats_command;
mod pipelines;
mod proposed_columns;
mod replica;
pub(crate) mod table_recipes;
mod transform;
mod transform_recipes;

/// Stands in for the sqlite3 command, which the tests do not require.
const SQLITE: &str = r#"sqlite3() { python3 -c '
import sqlite3, sys
for row in sqlite3.connect(sys.argv[1]).execute(sys.argv[2]): print(*row, sep="|")' "$@"; }"#;

/// The code blocks of one language.
pub(crate) fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let begin = format!("\n```{language}\n");
    page.split(&*begin)
        .skip(1)
        .map(|rest| rest.split("\n```").next().unwrap())
        .collect()
}

/// The first inline code span that has this beginning.
fn inline_code(page: &str, beginning: &str) -> String {
    let (_, rest) = page.split_once(&format!("`{beginning}")).unwrap();
    let (rest, _) = rest.split_once('`').unwrap();
    format!("{beginning}{rest}")
}
