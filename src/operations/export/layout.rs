//! The form of an export: its format, compression and columns.

use std::path::Path;

use jetsink_message::record::{PayloadMode, RecordContent};

use crate::arguments::ColumnFlag;

/// How the messages are written.
#[derive(Debug)]
pub struct ExportLayout {
    pub format: ExportFormat,
    /// Not for Parquet, which compresses its pages.
    pub compression: ExportCompression,
    /// For NDJSON.
    pub record: RecordContent,
    /// For NDJSON.
    pub payload_mode: PayloadMode,
    /// For CSV and Parquet. They replace the columns of the configuration, or single proposed
    /// columns.
    pub columns: Vec<ColumnFlag>,
    /// For CSV and Parquet: each field of the messages gets a column, instead of those.
    pub proposes_columns: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    Ndjson,
    Csv,
    Parquet,
    /// Raw payloads as lines.
    Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportCompression {
    None,
    Gzip,
    Zstd,
}

impl ExportFormat {
    pub const ALL: &'static [Self] = &[Self::Ndjson, Self::Csv, Self::Parquet, Self::Text];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ndjson => "ndjson",
            Self::Csv => "csv",
            Self::Parquet => "parquet",
            Self::Text => "text",
        }
    }

    /// The format that the name of a file stands for. `orders.gz` is NDJSON.
    pub fn of_file(path: &Path) -> Option<Self> {
        let extension = match ExportCompression::of_file(path) {
            ExportCompression::None => extension(path)?,
            ExportCompression::Gzip | ExportCompression::Zstd => {
                extension(Path::new(path.file_stem()?)).unwrap_or_else(|| "ndjson".into())
            }
        };
        match extension.as_str() {
            "ndjson" | "jsonl" | "json" => Some(Self::Ndjson),
            "txt" | "log" => Some(Self::Text),
            "csv" => Some(Self::Csv),
            "parquet" => Some(Self::Parquet),
            _ => None,
        }
    }
}

impl ExportCompression {
    /// The compression that the name of a file stands for.
    pub fn of_file(path: &Path) -> Self {
        match extension(path).as_deref() {
            Some("gz" | "gzip") => Self::Gzip,
            Some("zst" | "zstd") => Self::Zstd,
            _ => Self::None,
        }
    }
}

fn extension(path: &Path) -> Option<String> {
    Some(path.extension()?.to_str()?.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_file_gives_format_and_compression() {
        for (name, format, compression) in [
            (
                "a.jsonl",
                Some(ExportFormat::Ndjson),
                ExportCompression::None,
            ),
            (
                "a.ndjson.zst",
                Some(ExportFormat::Ndjson),
                ExportCompression::Zstd,
            ),
            (
                "in.csv/a.gz",
                Some(ExportFormat::Ndjson),
                ExportCompression::Gzip,
            ),
            ("A.CSV.GZ", Some(ExportFormat::Csv), ExportCompression::Gzip),
            (
                "a.1.parquet",
                Some(ExportFormat::Parquet),
                ExportCompression::None,
            ),
            ("a.tar.gz", None, ExportCompression::Gzip),
            ("a.xlsx", None, ExportCompression::None),
            ("csv", None, ExportCompression::None),
        ] {
            let path = Path::new(name);
            assert_eq!(ExportFormat::of_file(path), format, "{name}");
            assert_eq!(ExportCompression::of_file(path), compression, "{name}");
        }
    }
}
