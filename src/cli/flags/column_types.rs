//! Refuses `--column` without a type for a table that does not exist, and proposes the types.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use super::{Draft, PipelineFlags};
use crate::base::error::chain;
use crate::base::text::shell_word;
use crate::base::value::DataType;
use crate::cli::{EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, refuse};
use crate::config::Settings;
use crate::message::record::ValueType;
use crate::operations::arguments::ColumnFlag;
use crate::operations::columns::ColumnProposer;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

impl PipelineFlags {
    /// Reports the command with proposed types, if the columns lack types and their table is
    /// missing. A destination that cannot be read passes, because the pipeline waits for it.
    pub(in crate::cli) fn require_column_types(&self, draft: &Draft) -> Result<(), ExitCode> {
        if !lacks_types(&self.column) {
            return Ok(());
        }
        let settings = draft.for_run().load()?.settings;
        let Some(table) = settings.sink.chosen().table_outline() else {
            return Ok(());
        };
        if !matches!(block_on(table.existing_table())?, Ok(None)) {
            return Ok(());
        }
        let mut text =
            "the table does not exist, and jetsink needs the types of its columns to create it.\n"
                .to_owned();
        let mut typed = Vec::new();
        for (column, sampled) in self.column.iter().zip(self.sample_types(settings)?) {
            let data_type = column.data_type.clone().or(sampled).unwrap_or_else(|| {
                text.push_str(&format!("No recent message has {}.\n", column.value));
                DataType::Text
            });
            typed.push(format!(
                "{}:{data_type}={}",
                column.name_in_table(),
                column.value
            ));
        }
        // The text can end up in a log, so it must not repeat a secret.
        let command = if draft.for_file().variables().is_empty() {
            text.push_str("Check these proposed types, and run:");
            let arguments = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
            with_columns(arguments, typed)
        } else {
            text.push_str("Check these proposed types, and use them in your command:");
            with_columns([], typed)
        };
        Err(fail(EXIT_CONFIG, &format!("{text}\n  {command}")))
    }

    fn sample_types(&self, mut settings: Settings) -> Result<Vec<Option<DataType>>, ExitCode> {
        let proposer = ColumnProposer::open(&settings).map_err(refuse)?;
        let values: Vec<_> = self.column.iter().map(|column| &column.value).collect();
        let types = block_on(Box::pin(async {
            let connection = connect(&mut settings, "columns", Arc::new(())).await?;
            let types = proposer.types_of(&values, &connection, &settings).await;
            connection.close(CLOSE_TIMEOUT).await;
            types
        }))?;
        types.map_err(|error| fail(EXIT_UNAVAILABLE, &chain(&error)))
    }
}

/// Whether a new table needs more types. A sink creates its table only if some column has a type,
/// and makes the other columns text.
fn lacks_types(columns: &[ColumnFlag]) -> bool {
    let has_any_type = columns.iter().any(|column| column.data_type.is_some());
    columns.iter().any(|column| {
        let path = column.value.as_path();
        let is_text =
            path.is_some_and(|path| !path.reads_body() && path.value_type() == ValueType::Text);
        column.data_type.is_none() && !(is_text && has_any_type)
    })
}

/// The command line for a shell, with these columns in place of its own.
fn with_columns(arguments: impl IntoIterator<Item = String>, columns: Vec<String>) -> String {
    let mut words = Vec::new();
    let mut arguments = arguments.into_iter();
    while let Some(word) = arguments.next() {
        if word == "--column" {
            arguments.next();
        } else if !word.starts_with("--column=") {
            words.push(shell_word(&word));
        }
    }
    for column in columns {
        words.push(format!("--column {}", shell_word(&column)));
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_path_beside_a_typed_column_needs_no_type() {
        for (columns, expected) in [
            ("", false),
            ("payload.id:integer subject", false),
            ("subject", true),
            ("payload.id:integer payload.total", true),
            ("payload.id:integer payload", true),
        ] {
            let parse = |text| ColumnFlag::parse(text).unwrap();
            let flags: Vec<_> = columns.split_whitespace().map(parse).collect();
            assert_eq!(lacks_types(&flags), expected, "{columns}");
        }
    }
}
