//! The forms of an object.

use std::borrow::Cow;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::parquet::{Columns, ObjectEncoder};
use super::settings::ObjectStoreSettings;
use crate::base::clock::Timestamp;
use crate::disposition::Refusal;
use crate::message::envelope::Identity;
use crate::message::record::{BYTES_PER_RECORD, PayloadMode, Record, RecordContent, RecordEncoder};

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

/// What all objects of a sink share.
pub(super) enum Encoding {
    Lines(Format, PayloadMode),
    Parquet(Arc<ObjectEncoder>),
}

impl Encoding {
    pub(super) fn new(settings: &ObjectStoreSettings) -> Self {
        match settings.format {
            Format::Parquet => Self::Parquet(Arc::new(ObjectEncoder::new(settings))),
            format @ (Format::Ndjson | Format::NdjsonGzip | Format::NdjsonZstd) => {
                Self::Lines(format, settings.payload_mode)
            }
        }
    }

    /// An empty object for these messages.
    pub(super) fn object<'a>(&self, messages: impl Iterator<Item = &'a Record>) -> Object {
        match self {
            Self::Parquet(encoder) => Object::Columns(Box::new(Columns::new(encoder))),
            Self::Lines(format, payload_mode) => {
                let bytes = messages
                    .map(|message| message.weight() + BYTES_PER_RECORD)
                    .sum();
                Object::Lines {
                    lines: Vec::with_capacity(bytes),
                    encoder: Box::new(RecordEncoder::new(RecordContent::Full, *payload_mode)),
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

/// What a line says about its message.
#[derive(Deserialize)]
struct Line<'line> {
    stream_sequence: u64,
    timestamp: &'line str,
    #[serde(borrow)]
    subject: Cow<'line, str>,
}

/// A message in an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) identity: Identity,
    pub(super) subject: String,
}

/// Why the messages of an object are not known.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("its extension is unknown")]
    UnknownFormat,
    #[error("{0}")]
    Damaged(String),
}

/// The messages of an object with this extension. Blocks.
pub(super) fn read(extension: &str, bytes: Bytes) -> Result<Vec<Entry>, ReadError> {
    let text = |error: std::io::Error| ReadError::Damaged(error.to_string());
    let lines: Box<dyn Read> = match extension {
        "parquet" => {
            return super::parquet::read(bytes)
                .map_err(|error| ReadError::Damaged(error.to_string()));
        }
        "ndjson.zst" => Box::new(zstd::stream::read::Decoder::new(&*bytes).map_err(text)?),
        "ndjson.gz" => Box::new(MultiGzDecoder::new(&*bytes)),
        "ndjson" => Box::new(&*bytes),
        _ => return Err(ReadError::UnknownFormat),
    };
    let (mut lines, mut line, mut messages) = (BufReader::new(lines), String::new(), Vec::new());
    while lines.read_line(&mut line).map_err(text)? > 0 {
        let Line {
            stream_sequence: sequence,
            timestamp,
            subject,
        } = serde_json::from_str(&line).map_err(|error| {
            ReadError::Damaged(format!(
                "line {}, column {}",
                messages.len() + 1,
                error.column()
            ))
        })?;
        let stored_at = Timestamp::from_rfc3339(timestamp)
            .ok_or_else(|| ReadError::Damaged("a line has no valid timestamp".into()))?;
        messages.push(Entry {
            identity: Identity {
                sequence,
                stored_at,
            },
            subject: subject.into_owned(),
        });
        line.clear();
    }
    Ok(messages)
}
