//! Encodes messages as the content of an object: NDJSON, optionally compressed, or Parquet.

use std::io::Write as _;
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use jetsink_disposition::Refusal;
use jetsink_message::record::{
    BYTES_PER_RECORD, HeaderFilter, PayloadMode, Record, RecordContent, RecordEncoder,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::parquet::{Columns, ObjectEncoder};
use super::settings::ObjectStoreSettings;

/// The form of the objects. The name is also the extension.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Format {
    /// A line of JSON for each message, compressed with zstd.
    #[default]
    #[serde(rename = "ndjson.zst")]
    NdjsonZstd,
    /// A line of JSON for each message, compressed with gzip.
    #[serde(rename = "ndjson.gz")]
    NdjsonGzip,
    /// A line of JSON for each message.
    #[serde(rename = "ndjson")]
    Ndjson,
    /// Apache Parquet.
    #[serde(rename = "parquet")]
    Parquet,
}

impl Format {
    pub(super) const fn extension(self) -> &'static str {
        match self {
            Self::NdjsonZstd => "ndjson.zst",
            Self::NdjsonGzip => "ndjson.gz",
            Self::Ndjson => "ndjson",
            Self::Parquet => "parquet",
        }
    }
}

/// How a sink encodes its objects.
pub(super) enum Encoding {
    Lines(Format, RecordContent, PayloadMode, HeaderFilter),
    Parquet(Arc<ObjectEncoder>),
}

impl Encoding {
    pub(super) fn new(settings: &ObjectStoreSettings) -> Self {
        match settings.format {
            Format::Parquet => Self::Parquet(Arc::new(ObjectEncoder::new(settings))),
            format @ (Format::Ndjson | Format::NdjsonGzip | Format::NdjsonZstd) => {
                let header_filter = HeaderFilter::of_archive(&settings.keep_headers);
                Self::Lines(
                    format,
                    settings.record,
                    settings.payload_mode,
                    header_filter,
                )
            }
        }
    }

    /// An empty object for these messages.
    pub(super) fn object<'a>(&self, messages: impl Iterator<Item = &'a Record>) -> Object {
        match self {
            Self::Parquet(encoder) => Object::Columns(Box::new(Columns::new(encoder))),
            Self::Lines(format, record, payload_mode, header_filter) => {
                let bytes = messages
                    .map(|message| message.weight() + BYTES_PER_RECORD)
                    .sum();
                Object::Lines {
                    lines: Vec::with_capacity(bytes),
                    encoder: Box::new(
                        RecordEncoder::for_archive(*record, *payload_mode)
                            .with_header_filter(header_filter.clone()),
                    ),
                    format: *format,
                }
            }
        }
    }
}

/// An object that is being made.
pub(super) enum Object {
    Lines {
        lines: Vec<u8>,
        encoder: Box<RecordEncoder>,
        format: Format,
    },
    Columns(Box<Columns>),
}

impl Object {
    /// Adds a message.
    ///
    /// # Errors
    /// The object cannot have this message.
    pub(super) fn add(&mut self, record: &Record) -> Result<(), Refusal> {
        match self {
            Self::Lines { lines, encoder, .. } => encoder.write_record(record, lines),
            Self::Columns(columns) => columns.add(record),
        }
    }

    /// The bytes of the object. Blocks.
    pub(super) fn finish(self) -> Result<Vec<u8>, String> {
        let text = |error: std::io::Error| error.to_string();
        match self {
            Self::Columns(columns) => columns.finish().map_err(|error| error.to_string()),
            Self::Lines {
                lines,
                format: Format::NdjsonZstd,
                ..
            } => zstd::bulk::compress(&lines, zstd::DEFAULT_COMPRESSION_LEVEL).map_err(text),
            Self::Lines {
                lines,
                format: Format::NdjsonGzip,
                ..
            } => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder
                    .write_all(&lines)
                    .and_then(|()| encoder.finish())
                    .map_err(text)
            }
            Self::Lines { lines, .. } => Ok(lines),
        }
    }
}
