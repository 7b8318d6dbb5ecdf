//! The flags that say where an export goes, and in which form.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use jetsink_message::record::{PayloadMode, RecordContent};
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::export::{
    ExportCompression, ExportError, ExportFormat, ExportLayout, ExportTarget,
};

use crate::flags::EXIT_USAGE;
use crate::{fail, heading, one_of};

const PAYLOAD_MODES: &[PayloadMode] = &[
    PayloadMode::JsonOrEnvelope,
    PayloadMode::JsonOnly,
    PayloadMode::TextEnvelope,
    PayloadMode::BytesEnvelope,
];

#[derive(Debug, Args)]
pub(super) struct OutputFlags {
    /// The file to write: *.ndjson, *.csv or *.txt, optionally with .gz or .zst, or *.parquet; by default
    /// standard output
    #[arg(short, long, value_name = "FILE", visible_alias = "to")]
    #[arg(help_heading = heading::OUTPUT)]
    output: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(long, requires = "output", help_heading = heading::OUTPUT)]
    force: bool,
    /// The format; by default it follows the file extension, or is ndjson, or csv with columns
    #[arg(long, value_parser = one_of(ExportFormat::ALL, ExportFormat::as_str))]
    #[arg(help_heading = heading::OUTPUT)]
    format: Option<ExportFormat>,
    /// For CSV and Parquet: a column, as a field path such as payload.total or as NAME=EXPRESSION,
    /// in Parquet also with a type, as in payload.total:float; can be repeated. CSV gets only these
    /// columns, and Parquet also the whole message
    #[arg(long, value_name = "COLUMN", value_parser = ColumnFlag::parse_without_items)]
    #[arg(help_heading = heading::OUTPUT)]
    column: Vec<ColumnFlag>,
    /// For CSV and Parquet: a column for each field of the messages; reads the messages twice.
    /// --column then replaces the column of its name, or adds one
    #[arg(long, help_heading = heading::OUTPUT)]
    propose_columns: bool,
    /// The full record (the default), only the payload as JSON, or its raw bytes as in --format text
    #[arg(long, value_parser = one_of(RecordContent::ALL, RecordContent::as_str))]
    #[arg(help_heading = heading::OUTPUT)]
    record: Option<RecordContent>,
    /// For NDJSON: how a line holds the payload; text_envelope keeps every payload exactly
    #[arg(long, value_name = "MODE", value_parser = one_of(PAYLOAD_MODES, payload_mode_name))]
    #[arg(help_heading = heading::OUTPUT)]
    payload_mode: Option<PayloadMode>,
}

/// Why the flags describe no output.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum UsageError {
    // The text can have a password, so it is not repeated.
    #[error("an export goes to one local file; for a bucket or a database, use jetsink run --to")]
    NotAFile,
    #[error(
        "the file name has no known extension; end it with .ndjson, .csv, .txt or .parquet, or add \
         --format"
    )]
    UnknownFormat,
    #[error("--format differs from the format of the file name's extension")]
    OtherFormat,
    #[error("Parquet is compressed already; end the name of the file with .parquet")]
    CompressedParquet,
    #[error("Parquet is binary, and standard output is a terminal; name a file by -o")]
    ParquetToTerminal,
    #[error("{0} is for CSV and Parquet; name such a file, or add --format csv")]
    ColumnsInNdjson(&'static str),
    #[error("--record and --payload-mode are for NDJSON; for CSV and Parquet, use --column")]
    RecordsInTable,
    #[error("two columns have the name {0}; rename one, as in --column NAME=VALUE")]
    DuplicateColumn(String),
}

impl OutputFlags {
    /// `None` for standard output.
    pub(super) fn path(&self) -> Option<&Path> {
        let is_standard = |path: &Path| path == Path::new("-") || path == Path::new("/dev/stdout");
        self.output.as_deref().filter(|path| !is_standard(path))
    }

    /// The destination, for a person.
    pub(super) fn name(&self) -> String {
        let name = self.path().map(|path| path.display().to_string());
        name.unwrap_or_else(|| "standard output".into())
    }

    /// Whether the output has whole messages, although the flags name single columns.
    pub(super) fn adds_to_whole_messages(&self) -> bool {
        !self.column.is_empty() && self.chosen_format() == Ok(ExportFormat::Parquet)
    }

    /// Whether the records, or a program that reads them, may use the terminal.
    pub(super) fn shares_terminal(&self) -> bool {
        let is_redirected = || Ok::<_, io::Error>(standard_output()?.metadata()?.is_file());
        self.path().is_none() && !is_redirected().unwrap_or(false)
    }

    /// Refuses an output that cannot be read before the export ends.
    pub(super) fn check_for_follow(&self) -> Result<(), ExitCode> {
        if self.path().is_some() || self.format == Some(ExportFormat::Parquet) {
            let text = "--follow writes lines to standard output only; to keep storing messages, use jetsink run --to";
            return Err(fail(EXIT_USAGE, text));
        }
        Ok(())
    }

    pub(super) fn target(&self) -> Result<ExportTarget, ExportError> {
        match self.path() {
            Some(path) => ExportTarget::at(path, self.force),
            None => Ok(ExportTarget::Open(standard_output()?)),
        }
    }

    pub(super) fn layout(&self) -> Result<ExportLayout, ExitCode> {
        self.checked_layout()
            .map_err(|error| fail(EXIT_USAGE, &error.to_string()))
    }

    fn checked_layout(&self) -> Result<ExportLayout, UsageError> {
        let format = self.chosen_format()?;
        let compression = self
            .path()
            .map_or(ExportCompression::None, ExportCompression::of_file);
        let has_record_flags = self.record.is_some() || self.payload_mode.is_some();
        match format {
            ExportFormat::Ndjson | ExportFormat::Text if !self.column.is_empty() => {
                return Err(UsageError::ColumnsInNdjson("--column"));
            }
            ExportFormat::Ndjson | ExportFormat::Text if self.propose_columns => {
                return Err(UsageError::ColumnsInNdjson("--propose-columns"));
            }
            ExportFormat::Csv | ExportFormat::Parquet if has_record_flags => {
                return Err(UsageError::RecordsInTable);
            }
            ExportFormat::Parquet if compression != ExportCompression::None => {
                return Err(UsageError::CompressedParquet);
            }
            ExportFormat::Parquet if self.path().is_none() && io::stdout().is_terminal() => {
                return Err(UsageError::ParquetToTerminal);
            }
            ExportFormat::Ndjson
            | ExportFormat::Csv
            | ExportFormat::Parquet
            | ExportFormat::Text => {}
        }
        for (index, column) in self.column.iter().enumerate() {
            let mut earlier = self.column.iter().take(index);
            if earlier.any(|other| other.name == column.name) {
                return Err(UsageError::DuplicateColumn(column.name.clone()));
            }
        }
        Ok(ExportLayout {
            format,
            compression,
            record: self.record.unwrap_or(if format == ExportFormat::Text {
                RecordContent::Raw
            } else {
                RecordContent::Full
            }),
            payload_mode: self.payload_mode.unwrap_or_default(),
            columns: self.column.clone(),
            proposes_columns: self.propose_columns,
        })
    }

    fn chosen_format(&self) -> Result<ExportFormat, UsageError> {
        let Some(path) = self.path() else {
            let default = if self.column.is_empty() && !self.propose_columns {
                ExportFormat::Ndjson
            } else {
                ExportFormat::Csv
            };
            return Ok(self.format.unwrap_or(default));
        };
        let text = path.to_string_lossy();
        let schemes = ["sqlite:", "stream:", "exec:"];
        if text.contains("://") || schemes.iter().any(|scheme| text.starts_with(scheme)) {
            return Err(UsageError::NotAFile);
        }
        // A pipe or a device needs no extension, and a directory has an error of its own.
        let is_special = || path.metadata().is_ok_and(|existing| !existing.is_file());
        let of_record = (self.record == Some(RecordContent::Raw)).then_some(ExportFormat::Text);
        match (self.format.or(of_record), ExportFormat::of_file(path)) {
            // Raw payloads can be rows of CSV or lines of JSON, and any format can be in a `.txt` file.
            (Some(format @ ExportFormat::Text), Some(ExportFormat::Csv | ExportFormat::Ndjson))
            | (Some(format), Some(ExportFormat::Text)) => Ok(format),
            (Some(flag), Some(of_name)) if flag != of_name => Err(UsageError::OtherFormat),
            (Some(format), _) | (None, Some(format)) => Ok(format),
            (None, None) if is_special() => Ok(ExportFormat::Ndjson),
            (None, None) => Err(UsageError::UnknownFormat),
        }
    }
}

/// Without the standard library's buffer, which would search each write for line breaks.
fn standard_output() -> io::Result<File> {
    Ok(File::from(io::stdout().as_fd().try_clone_to_owned()?))
}

const fn payload_mode_name(mode: PayloadMode) -> &'static str {
    match mode {
        PayloadMode::JsonOrEnvelope => "json_or_envelope",
        PayloadMode::JsonOnly => "json_only",
        PayloadMode::TextEnvelope => "text_envelope",
        PayloadMode::BytesEnvelope => "bytes_envelope",
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: OutputFlags,
    }

    fn format_of(line: &str) -> Result<ExportFormat, UsageError> {
        let words = std::iter::once("export").chain(line.split_whitespace());
        let layout = Line::try_parse_from(words).unwrap().flags.checked_layout();
        layout.map(|layout| layout.format)
    }

    #[test]
    fn the_format_comes_from_the_name_or_the_flag_and_contradictions_are_refused() {
        for (line, expected) in [
            ("", Ok(ExportFormat::Ndjson)),
            ("--to - --format csv", Ok(ExportFormat::Csv)),
            ("-o /dev/null", Ok(ExportFormat::Ndjson)),
            ("-o a.txt --format csv", Ok(ExportFormat::Csv)),
            ("-o a.db", Err(UsageError::UnknownFormat)),
            ("-o s3://bucket/a.csv", Err(UsageError::NotAFile)),
            ("-o a.csv --format ndjson", Err(UsageError::OtherFormat)),
            ("-o a.parquet.gz", Err(UsageError::CompressedParquet)),
            ("--column subject", Ok(ExportFormat::Csv)),
            (
                "-o a.ndjson --column subject",
                Err(UsageError::ColumnsInNdjson("--column")),
            ),
            ("--propose-columns", Ok(ExportFormat::Csv)),
            (
                "-o a.json --propose-columns",
                Err(UsageError::ColumnsInNdjson("--propose-columns")),
            ),
            ("-o a.csv --record full", Err(UsageError::RecordsInTable)),
            (
                "-o a.csv --column subject --column payload.subject",
                Err(UsageError::DuplicateColumn("subject".into())),
            ),
        ] {
            assert_eq!(format_of(line), expected, "{line}");
        }
    }
}
