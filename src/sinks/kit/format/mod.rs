//! Reads the files and objects that jetsink has written, for deduplication, audit and restore.
//!
//! A file's name determines its [`FileFormat`], which can read whole records or only the identities
//! of their messages. *Damage* is content that cannot be decoded. It is described in words, and the
//! caller decides whether it is an error. Iceberg tables have a separate reader.

mod line;
mod local_archive;
pub mod ndjson;
#[cfg(feature = "parquet")]
mod parquet;
mod stream_name;

use std::fs::File;
use std::io::{self, Read};

use flate2::read::MultiGzDecoder;

pub use self::local_archive::{LocalArchive, archive_of_directory};
#[cfg(feature = "parquet")]
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::archive::ArchiveVisitor;

/// The compression of an NDJSON file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileEncoding {
    Plain,
    Gzip,
    Zstd,
}

impl FileEncoding {
    /// Splits a file name into the part before `.gz` or `.zst`, and the compression.
    fn split(file_name: &str) -> (&str, Self) {
        [(".gz", Self::Gzip), (".zst", Self::Zstd)]
            .into_iter()
            .find_map(|(extension, encoding)| Some((file_name.strip_suffix(extension)?, encoding)))
            .unwrap_or((file_name, Self::Plain))
    }

    pub(crate) fn decoder<'a>(self, data: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self {
            Self::Plain => Box::new(data),
            Self::Gzip => Box::new(MultiGzDecoder::new(data)),
            Self::Zstd => Box::new(zstd::stream::read::Decoder::new(data)?),
        })
    }
}

/// The formats that hold records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    Ndjson(FileEncoding),
    Parquet,
}

/// The content of a file or an object.
pub enum FileContent {
    #[cfg(feature = "parquet")]
    Memory(bytes::Bytes),
    /// A file. Its last line can be incomplete while a daemon has it open.
    File { file: File, is_open: bool },
}

/// A message in an object.
#[cfg(feature = "parquet")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectEntry {
    pub identity: Identity,
    pub subject: String,
}

impl FileFormat {
    /// The format of a name with one of the extensions that jetsink gives to batches.
    pub fn of_batch(file_name: &str) -> Option<Self> {
        let (stem, encoding) = FileEncoding::split(file_name);
        match stem.rsplit_once('.')?.1 {
            "ndjson" => Some(Self::Ndjson(encoding)),
            "parquet" if encoding == FileEncoding::Plain => Some(Self::Parquet),
            _ => None,
        }
    }

    /// The format of any file that is found in an archive. Most files that end in `.json` have no
    /// records, so only those count that have a 20-digit sequence in their name, as the files sink
    /// writes them.
    pub fn of(file_name: &str) -> Option<Self> {
        let (stem, encoding) = FileEncoding::split(file_name);
        let (stem, extension) = stem.rsplit_once('.')?;
        let has_sequence = |part: &str| part.len() == 20 && part.parse::<u64>().is_ok();
        match extension {
            "jsonl" => Some(Self::Ndjson(encoding)),
            "json" if stem.rsplit('-').take(3).any(has_sequence) => Some(Self::Ndjson(encoding)),
            _ => Self::of_batch(file_name),
        }
    }

    /// Passes each record to the visitor, and then reports any damage. That report names the file
    /// as `location`. Blocks.
    pub fn read_records(
        self,
        data: FileContent,
        location: &str,
        visitor: &mut dyn ArchiveVisitor,
    ) -> io::Result<()> {
        let mut record = |text: &[u8]| line::read(text, visitor);
        let damage = match (self, data) {
            (Self::Ndjson(encoding), FileContent::File { file, is_open }) => {
                // A daemon can append faster than the file is read.
                let length = file.metadata()?.len();
                let mut damage = ndjson::scan_lines(file.take(length), encoding, &mut record)?;
                damage.has_torn_end &= !is_open;
                damage.describe()
            }
            #[cfg(feature = "parquet")]
            (Self::Ndjson(encoding), FileContent::Memory(bytes)) => {
                ndjson::scan_lines(&*bytes, encoding, &mut record)?.describe()
            }
            #[cfg(feature = "parquet")]
            (Self::Parquet, FileContent::Memory(bytes)) => parquet::records(bytes, visitor)?,
            #[cfg(feature = "parquet")]
            (Self::Parquet, FileContent::File { file, .. }) => parquet::records(file, visitor)?,
            #[cfg(not(feature = "parquet"))]
            (Self::Parquet, _) => {
                Some("was not read: Parquet needs a build with the feature object_store".to_owned())
            }
        };
        if let Some(damage) = damage {
            visitor.damage(format!("{location} {damage}"));
        }
        Ok(())
    }

    /// Returns the identities of the readable messages of `stream`, and a description of any
    /// damage, such as "ends with an incomplete line". Blocks.
    #[cfg(feature = "parquet")]
    pub fn read_identities(
        self,
        bytes: bytes::Bytes,
        stream: &str,
    ) -> (Vec<Identity>, Option<String>) {
        let mut messages = Vec::new();
        let damage = match self {
            Self::Ndjson(encoding) => {
                ndjson::scan(&*bytes, encoding, stream, |message| messages.push(message))
                    .map_or_else(|error| Some(unreadable(&error)), |damage| damage.describe())
            }
            Self::Parquet => parquet::identities(bytes)
                .map(|identities| messages = identities)
                .err()
                .map(|error| unreadable(&error)),
        };
        (messages, damage)
    }

    /// Returns the identity and subject of every message. Any damage is an error. Blocks.
    #[cfg(feature = "parquet")]
    pub fn read_entries(self, bytes: bytes::Bytes) -> Result<Vec<ObjectEntry>, String> {
        match self {
            Self::Ndjson(encoding) => {
                let (entries, damage) =
                    ndjson::entries(&*bytes, encoding).map_err(|error| error.to_string())?;
                damage
                    .describe()
                    .map_or(Ok(entries), |damage| Err(format!("it {damage}")))
            }
            Self::Parquet => parquet::entries(bytes).map_err(|error| error.to_string()),
        }
    }
}

#[cfg(feature = "parquet")]
fn unreadable(error: &dyn std::error::Error) -> String {
    format!("cannot be read: {error}")
}

/// Why a file that jetsink has written with `record = "raw"` is not read, as the end of a sentence.
pub const TEXT_IS_NOT_READ: &str = "is not read: text files have no sequences, subjects or headers";

/// Whether a name is that of a text file, compressed or not.
pub fn is_text(file_name: &str) -> bool {
    let (stem, _) = FileEncoding::split(file_name);
    stem.trim_end_matches(".open").ends_with(".txt")
}

/// Fails if the name is that of Iceberg metadata. An Iceberg table cannot be restored file by file,
/// because some of its data files were replaced or never committed.
pub fn refuse_iceberg(file_name: &str) -> Result<(), ReadBackError> {
    if file_name.ends_with(".metadata.json") || file_name.ends_with(".metadata.json.gz") {
        return Err(ReadBackError::Refused(
            "this location has an Iceberg table, which is not an archive and cannot be restored"
                .into(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_file_gives_its_format() {
        let plain = Some(FileFormat::Ndjson(FileEncoding::Plain));
        for (name, format) in [
            ("a.ndjson", plain),
            ("a.jsonl.gz", Some(FileFormat::Ndjson(FileEncoding::Gzip))),
            (
                "ORDERS-00000000000000000001-1798271690668138662.json",
                plain,
            ),
            ("a.parquet", Some(FileFormat::Parquet)),
            ("manifest.json", None),
            ("a.csv", None),
            ("_SUCCESS", None),
        ] {
            assert_eq!(FileFormat::of(name), format, "{name}");
        }
    }
}
