//! Proposes columns for records that the caller reads itself, as `jetsink export` does.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_dead_letter::Redaction;
use jetsink_message::envelope::bucket_of;
use jetsink_message::expression::RowExpression;
use jetsink_message::record::Record;
use jetsink_sinks_contract::TableOutline;

use super::proposal::MessageSample;
use super::{ColumnProposer, UnsuitableConfiguration};

/// Collects the fields of records.
pub(crate) struct ExportProposal<'a> {
    proposer: ColumnProposer,
    pipeline: Option<&'a Settings>,
    sample: MessageSample,
}

impl<'a> ExportProposal<'a> {
    /// `table` has the columns that the file gets in any case.
    pub(crate) fn new(
        table: TableOutline,
        pipeline: Option<&'a Settings>,
    ) -> Result<Self, UnsuitableConfiguration> {
        let proposer = match pipeline {
            Some(settings) => ColumnProposer::for_table(table, settings)?,
            None => ColumnProposer {
                stages: None,
                catalog: None,
                table,
                secret_headers: Redaction::default(),
                mirrors_buckets: false,
                follows_source: false,
                has_row_choice: false,
                needs_table: false,
            },
        };
        Ok(Self {
            proposer,
            pipeline,
            sample: MessageSample::default(),
        })
    }

    /// Adds a record that has passed the transform.
    pub(crate) fn add(&mut self, record: &Record) {
        self.proposer.add(record, &mut self.sample);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.sample.messages() == 0
    }

    /// Returns the table with a column for each field, and notes about what gets no column.
    pub(crate) fn finish(mut self, stream: &str) -> (TableOutline, Vec<String>) {
        let is_bucket = bucket_of(stream).is_some();
        let mut notes = Vec::from_iter(self.sample.set_strays_aside(is_bucket));
        if let Some(settings) = self.pipeline {
            self.proposer.apply_schemas(settings, &mut self.sample);
        }
        let mut table = self.proposer.table;
        let lines = self.sample.proposal(&table, is_bucket);
        for column in lines.columns().cloned() {
            match RowExpression::parse(&column.from) {
                Ok(value) => table.add_column(column.name, value, column.options),
                Err(_) => notes.push(format!(
                    "{} gets no column, because no field path can name it",
                    on_one_line(&column.from)
                )),
            }
        }
        (table, notes)
    }
}
