//! `jetsink export --propose-columns`: gives each field of the messages a column.
//!
//! The columns come from a first read of all selected messages. With a sample, rare fields would be
//! missing, and Parquet would reject the messages whose values need a wider type.

use std::ops::RangeInclusive;

use jetsink_base::value::ColumnOptions;
use jetsink_message::proposal::names::snake_case;
use jetsink_message::record::{FieldPath, Record};
use jetsink_nats::Batch;
use jetsink_sinks_contract::TableOutline;
use jetsink_stages::watch::unmapped::UnmappedFields;

use super::latest::LatestSequences;
use super::reader::{BatchReceiver, ExportReader};
use super::stages::MessageStages;
use super::{ExportError, ExportFormat, ExportRequest, last, length};
use crate::arguments::ColumnFlag;
use crate::progress::ProgressReporter;
use crate::setup::columns::{DEFAULT_SAMPLE_SIZE, ExportProposal};

/// The columns before the fields in a CSV file.
const CSV_COLUMNS: [&str; 3] = ["stream_sequence", "timestamp", "subject"];

/// Returns the columns for the messages in `range`, or `None` if no message has a payload.
pub(super) async fn propose(
    reader: &ExportReader<'_>,
    request: &ExportRequest<'_>,
    range: RangeInclusive<u64>,
    latest: Option<&LatestSequences>,
    stages: &MessageStages,
) -> Result<Option<TableOutline>, ExportError> {
    let table = fixed_columns(request.layout.format);
    let mut collector = FieldCollector {
        stages,
        proposal: ExportProposal::new(table, request.pipeline)?,
    };
    reader
        .progress
        .begin("finding fields", Some(length(&range)));
    reader.read(range, latest, &mut collector).await?;
    if collector.proposal.is_empty() && request.range.follows {
        // Only new messages are selected, and they probably resemble the recent ones.
        let state = &reader.scanner.stream().state;
        let all = state.first_seq.max(1)..=state.last_seq;
        let recent = last::narrow(reader, all, None, stages, DEFAULT_SAMPLE_SIZE).await?;
        reader.read(recent, None, &mut collector).await?;
    }
    if collector.proposal.is_empty() {
        return Ok(None);
    }
    let (table, notes) = collector.proposal.finish(request.stream);
    for note in notes {
        reader.progress.say(&format!("Note: {note}."));
    }
    Ok(Some(table))
}

/// Gives each flag the place and the name of the column that is named like it, or else a new column.
pub(super) fn override_columns(table: &mut TableOutline, flags: Vec<ColumnFlag>) {
    for flag in flags {
        let options = ColumnOptions::default().with_type(flag.data_type);
        let mut columns = table.values.iter_mut();
        match columns.find(|(name, _)| *name == flag.name || *name == snake_case(&flag.name)) {
            Some((name, value)) => {
                *value = flag.value;
                table.options.insert(name.clone(), options);
            }
            None => table.add_column(flag.name, flag.value, options),
        }
    }
}

fn fixed_columns(format: ExportFormat) -> TableOutline {
    #[cfg(feature = "parquet")]
    if format == ExportFormat::Parquet {
        return jetsink_sinks_parquet::builtin_outline();
    }
    let mut table = TableOutline::default();
    if format == ExportFormat::Csv {
        for path in CSV_COLUMNS.into_iter().flat_map(FieldPath::parse) {
            table.reserved.push(path.to_string());
            table.add_column(path.to_string(), path.into(), ColumnOptions::default());
        }
    }
    table
}

struct FieldCollector<'a> {
    stages: &'a MessageStages,
    proposal: ExportProposal<'a>,
}

impl BatchReceiver for FieldCollector<'_> {
    async fn receive(&mut self, batch: Batch) -> Result<(), ExportError> {
        for message in batch.messages {
            let is_subject_exact = !batch.inexact_subjects.contains(&message.sequence);
            if let Ok(passed) = self.stages.run(message, is_subject_exact) {
                self.proposal.add(&passed.record);
            }
        }
        Ok(())
    }
}

/// Warns once of each field that the first read has not seen, as in a new message of `--follow`.
pub(super) struct NewFieldWatch {
    fields: UnmappedFields,
    reported: usize,
}

impl NewFieldWatch {
    pub(super) fn new(table: &TableOutline) -> Self {
        let paths = table.values.iter().filter_map(|(_, value)| value.as_path());
        Self {
            fields: UnmappedFields::beside(paths),
            reported: 0,
        }
    }

    pub(super) fn examine(&mut self, record: &Record, progress: &dyn ProgressReporter) {
        if let Some(json) = record.json_body().skipping_byte_order_mark().text() {
            self.fields.examine(json, None, record.stored_at);
        }
        while let Some(path) = self.fields.path_at(self.reported) {
            self.reported += 1;
            let sequence = record.stream_sequence;
            progress.note(&format!(
                "Warning: {path} is new in sequence {sequence}, and has no column."
            ));
        }
    }
}
