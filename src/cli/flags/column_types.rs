//! Refuses `--column` flags with which jetsink cannot create or fill their table, and proposes the
//! command with the right types, units and names.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_config::Settings;
use jetsink_message::proposal::column::{ColumnSyntax, ProposedColumn};
use jetsink_message::record::ValueType;
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::setup::columns::ColumnProposer;
use jetsink_operations::setup::flags::Draft;
use jetsink_pipeline::proposal_advice;
use jetsink_sinks_contract::sql::catalog::{ColumnContent, ExistingTable};
use jetsink_sinks_contract::sql::repair::TableRepair;
use jetsink_sinks_contract::{ReadBackError, TableOutline};

use super::command_line::CommandLine;
use super::{DocumentChecks as _, PipelineFlags};
use crate::{EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output, refuse};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The options that suit each column in the recent messages. `None` if no message has its value.
type Sample = Vec<Option<ColumnOptions>>;

/// Compares the columns of the flags with their table and with recent messages.
struct ColumnReview<'a> {
    flags: &'a PipelineFlags,
    settings: &'a Settings,
    command: CommandLine,
    /// The names that jetsink or the database needs itself.
    reserved: Vec<String>,
}

impl PipelineFlags {
    /// Reports the corrected command if the columns cannot work. Otherwise returns the command to
    /// advise in case the sink refuses its table. A destination that cannot be read passes, because
    /// the pipeline waits for it.
    pub(crate) fn require_column_types(&self, draft: &Draft) -> Result<CommandLine, ExitCode> {
        let command = CommandLine::of_draft(draft);
        let reserved = self.clashing_names(draft);
        // A script can rely on a run that makes dead letters, so only a person is stopped.
        let may_lack_unit = self.column.iter().any(is_time) && output::can_ask();
        // A proposal completes the types and units itself.
        let is_incomplete =
            (lacks_types(&self.column) || may_lack_unit) && !command.proposes_columns();
        if !is_incomplete && reserved.is_empty() {
            return Ok(command);
        }
        let mut document = draft.for_run();
        document.may_lack_columns |= !reserved.is_empty();
        let settings = document.load()?.settings;
        let Some(outline) = settings.sink.table_outline() else {
            return Ok(command);
        };
        let review = ColumnReview {
            flags: self,
            settings: &settings,
            command,
            reserved,
        };
        match block_on(settings.sink.existing_table())? {
            Ok(None) => review.for_new_table(),
            Ok(Some(table)) => review.for_existing_table(&outline, &table),
            // A sink without a catalog, such as Parquet, would store untyped columns as text.
            Err(ReadBackError::Unsupported) if !review.reserved.is_empty() => {
                review.conclude(&review.sample(false)?, Vec::new())
            }
            Err(_) => review.conclude(&[], Vec::new()),
        }
    }
}

impl ColumnReview<'_> {
    fn for_new_table(mut self) -> Result<CommandLine, ExitCode> {
        let columns = &self.flags.column;
        let mut problems = Vec::new();
        let mut sample = self.sample(lacks_types(columns))?;
        if lacks_types(columns) {
            problems.push("the table does not exist, and jetsink needs the types of its columns to create it.".to_owned());
            self.reserved.extend(self.flags.system_names());
        }
        for (column, sampled) in columns.iter().zip(&mut sample) {
            if sampled.is_none() && column.data_type.is_none() && lacks_types(columns) {
                problems.push(format!("No recent message has {}.", column.value));
                *sampled = Some(ColumnOptions::default().with_type(Some(DataType::Text)));
            }
            let has_unit = sampled
                .as_ref()
                .is_some_and(|sampled| sampled.unit.is_some());
            if is_time(column) && has_unit && self.takes_options(column) {
                problems.push(format!(
                    "{} is a Unix time, so its column needs a unit.",
                    column.value
                ));
            }
        }
        self.conclude(&sample, problems)
    }

    fn for_existing_table(
        mut self,
        outline: &TableOutline,
        table: &ExistingTable,
    ) -> Result<CommandLine, ExitCode> {
        let has_ledger = self.settings.sink_facts().has_ledger();
        let repair = outline.repair_for(table).filter(|_| !has_ledger);
        if repair.is_none() && self.reserved.is_empty() {
            return Ok(self.command);
        }
        // The table knows the types of its columns, but not the unit of a time.
        let absent = outline.absent_columns(table);
        let mut sample = self.sample(false)?;
        for (column, sampled) in self.flags.column.iter().zip(&mut sample) {
            let name = column.name_in_table();
            let is_new = absent.contains(&name)
                || (self.reserved.contains(&name) && repair != Some(TableRepair::Propose));
            let holds_time = table
                .column(&name)
                .is_some_and(|column| column.content == ColumnContent::Time);
            *sampled = sampled
                .take()
                .filter(|sampled| is_new || (holds_time && sampled.unit.is_some()));
        }
        // The proposal adds a ledger, or gives jetsink's own columns other names.
        if repair == Some(TableRepair::Propose) && !self.reserved.is_empty() {
            self.reserved.clear();
            if self.command.is_run() && !self.command.proposes_columns() {
                let commands = self.corrected(&sample).flag_commands();
                return Err(fail(EXIT_CONFIG, &proposal_advice(&commands, &table.name)));
            }
        }
        self.conclude(&sample, Vec::new())
    }

    /// Reports the problems with the corrected command. Without any, returns that command.
    fn conclude(
        &self,
        sample: &[Option<ColumnOptions>],
        mut problems: Vec<String>,
    ) -> Result<CommandLine, ExitCode> {
        let command = self.corrected(sample);
        problems.extend(
            self.reserved
                .iter()
                .map(|name| format!("The column name {name} is reserved.")),
        );
        if problems.is_empty() {
            return Ok(command);
        }
        let text = format!(
            "{}\nCheck these proposed columns, then {}:\n  {command}",
            problems.join("\n"),
            command.instruction()
        );
        Err(fail(EXIT_CONFIG, &text))
    }

    /// The user's command with the sampled types and without reserved names. A written type stays.
    fn corrected(&self, sample: &[Option<ColumnOptions>]) -> CommandLine {
        let renamed = self.flags.renaming(&self.reserved);
        let mut command = self.command.clone();
        command.remove("column");
        for (index, column) in renamed.column.iter().enumerate() {
            let sampled = sample.get(index).and_then(Option::as_ref);
            let sampled = sampled.filter(|_| column.data_type.is_none() || is_time(column));
            let data_type = column
                .data_type
                .clone()
                .or_else(|| sampled?.data_type.clone());
            let options = sampled.filter(|_| self.takes_options(column));
            let options = options.cloned().unwrap_or_default().with_type(data_type);
            let proposed = ProposedColumn::new(&column.name, &column.value.to_string(), options);
            let key = &self.key_of(column);
            for (flag, value) in proposed.print(ColumnSyntax::Flags { key }) {
                command.add(&flag, Some(&value));
            }
        }
        command.remove("key");
        if !renamed.key.is_empty() {
            command.add("key", Some(&renamed.key.join(",")));
        }
        command
    }

    /// Whether the user has left open how the values of this column are read.
    fn takes_options(&self, column: &ColumnFlag) -> bool {
        let key = self.key_of(column);
        ["unit", "format"]
            .iter()
            .all(|option| self.flags.set_value(&format!("{key}.{option}")).is_none())
    }

    fn key_of(&self, column: &ColumnFlag) -> String {
        let sink = self.settings.sink.name();
        format!("sink.{sink}.columns.{}", column.name_in_table())
    }

    /// A sample that cannot be read is empty, unless it `is_needed`.
    fn sample(&self, is_needed: bool) -> Result<Sample, ExitCode> {
        let mut settings = self.settings.clone();
        let proposer = match ColumnProposer::open(&settings) {
            Ok(proposer) => proposer,
            Err(_) if !is_needed => return Ok(Sample::new()),
            Err(error) => return Err(refuse(error)),
        };
        let sample = block_on(Box::pin(async {
            let connection = connect(&mut settings, "columns", Arc::new(())).await?;
            let types = proposer
                .types_of_flags(&self.flags.column, &connection, &settings)
                .await;
            connection.close(CLOSE_TIMEOUT).await;
            types
        }))?;
        match sample {
            Err(error) if is_needed => Err(fail(EXIT_UNAVAILABLE, &chain(&error))),
            sample => Ok(sample.unwrap_or_default()),
        }
    }
}

const fn is_time(column: &ColumnFlag) -> bool {
    matches!(column.data_type, Some(DataType::Timestamp | DataType::Date))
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
