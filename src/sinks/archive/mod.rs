//! Reads whole records back from files and objects, for `jetsink restore`.
//!
//! A reader changes nothing and takes no lock, so a daemon can write meanwhile. It reports records
//! in any order, and may report a message more than once.

mod folder;
mod line;
#[cfg(feature = "object_store")]
mod parquet_rows;

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use tokio::task::block_in_place;

use self::folder::LocalArchive;
use super::kit::disk::Directory;
use super::kit::ndjson::Encoding;
#[cfg(feature = "object_store")]
use super::object_store::{ObjectStoreSettings, whole_records::BucketArchive};
use super::{Address, ReadBackError, SinkTable, SinkType};
use crate::base::clock::Timestamp;
#[cfg(feature = "object_store")]
use crate::base::value::Url;
use crate::message::envelope::{Identity, SourceNames};
use crate::message::record::RecordContent;

/// Files or objects with records.
pub(crate) struct Archive(Location);

enum Location {
    Local(Box<LocalArchive>),
    #[cfg(feature = "object_store")]
    Bucket(Box<BucketArchive>),
}

/// What a reader can use to skip whole objects. It may report other records too.
#[cfg_attr(
    not(feature = "object_store"),
    expect(dead_code, reason = "only objects are skipped")
)]
pub(crate) struct ArchiveScope {
    pub(crate) sequences: RangeInclusive<u64>,
    pub(crate) since: Option<Timestamp>,
}

/// A message as an archive has it.
pub(crate) struct ArchivedRecord<'a> {
    /// `None`: the format does not name the stream.
    pub(crate) stream: Option<&'a str>,
    pub(crate) identity: Identity,
    pub(crate) subject: &'a str,
    /// A JSON object, as docs/reference/records.md describes it.
    pub(crate) headers: &'a str,
    pub(crate) body: ArchivedBody<'a>,
    /// `None`: the format does not record it.
    pub(crate) is_transformed: Option<bool>,
}

/// What an archive has of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchivedBody<'a> {
    /// The bytes that the sink was given.
    Exact(&'a [u8]),
    /// The same JSON value, perhaps with other white space or escapes.
    Json(&'a [u8]),
    /// The durable delivered only headers.
    Omitted,
    /// The body cannot be decoded, or differs from its checksum.
    Damaged,
}

/// Receives what an [`Archive`] has.
pub(crate) trait ArchiveVisitor: Send {
    /// # Errors
    /// The visitor cannot continue, which ends the read.
    fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()>;

    /// Data that may hold records, but is damaged or was not read. The text names its location.
    fn damage(&mut self, description: String);

    /// A file or folder that is not read, and probably has no records. The text names it.
    fn skipped(&mut self, _description: String) {}
}

impl Archive {
    /// What a pipeline has written.
    pub(crate) fn of_sink(sink: &SinkTable, source: &SourceNames) -> Result<Self, ReadBackError> {
        #[cfg(feature = "object_store")]
        {
            if sink.kind == SinkType::object_store {
                return Self::of_bucket(&sink.object_store);
            }
        }
        if sink.kind == SinkType::file {
            Self::of_directory(sink.file.as_directory(), source)
        } else if sink.kind == SinkType::files {
            Self::of_directory(sink.files.as_directory(), source)
        } else {
            Err(no_archive(sink.name()))
        }
    }

    /// A folder, a file or a bucket, written as `jetsink run --to` takes it.
    pub(crate) fn at(address: &str) -> Result<Self, ReadBackError> {
        let address = Address::new(address, "");
        if let Some(path) = address.as_path() {
            let archive = LocalArchive::at(PathBuf::from(path))?;
            return Ok(Self(Location::Local(Box::new(archive))));
        }
        let unknown = |_| {
            ReadBackError::Refused(
                "an archive is a folder, a file, a bucket, or the configuration that names one; \
                 begin a path with ./ if its name has a colon or an equals sign"
                    .into(),
            )
        };
        let (sink, _) = address.resolve().map_err(unknown)?;
        #[cfg(feature = "object_store")]
        {
            if sink == "object_store" {
                let mut settings = ObjectStoreSettings::default();
                settings.url = Url::from(address.text.to_owned());
                return Self::of_bucket(&settings);
            }
        }
        Err(no_archive(sink))
    }

    fn of_directory(directory: Directory, source: &SourceNames) -> Result<Self, ReadBackError> {
        if directory.record == RecordContent::Payload {
            return Err(ReadBackError::Refused(
                "with record = \"payload\" the files have neither subjects nor headers, so their \
                 messages cannot be restored"
                    .into(),
            ));
        }
        let archive = LocalArchive::of_pipeline(directory, source)?;
        Ok(Self(Location::Local(Box::new(archive))))
    }

    #[cfg(feature = "object_store")]
    fn of_bucket(settings: &ObjectStoreSettings) -> Result<Self, ReadBackError> {
        let bucket = BucketArchive::open(settings)?;
        Ok(Self(Location::Bucket(Box::new(bucket))))
    }

    /// Reports all records in the scope.
    pub(crate) async fn read(
        &self,
        #[cfg_attr(
            not(feature = "object_store"),
            expect(unused_variables, reason = "only objects are skipped")
        )]
        scope: &ArchiveScope,
        visitor: &mut dyn ArchiveVisitor,
    ) -> Result<(), ReadBackError> {
        match &self.0 {
            Location::Local(files) => block_in_place(|| files.read(visitor)),
            #[cfg(feature = "object_store")]
            Location::Bucket(bucket) => bucket.read(scope, visitor).await,
        }
    }
}

fn no_archive(sink: &str) -> ReadBackError {
    ReadBackError::Refused(format!(
        "the {sink} sink keeps no archive: only the files of the file and files sinks, the objects \
         of the object_store sink and the files of jetsink export can be restored"
    ))
}

/// Refuses the metadata of an Iceberg table. Its data files include those that were replaced or
/// never committed.
pub(in crate::sinks) fn refuse_iceberg(file_name: &str) -> Result<(), ReadBackError> {
    if file_name.ends_with(".metadata.json") || file_name.ends_with(".metadata.json.gz") {
        return Err(ReadBackError::Refused(
            "this location has an Iceberg table, which is no archive and cannot be restored".into(),
        ));
    }
    Ok(())
}

/// The formats that hold records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum ArchiveFormat {
    Ndjson(Encoding),
    Parquet,
}

impl ArchiveFormat {
    /// The format of a file among others. Most files that end in `.json` have no records, so only
    /// those of the files sink count.
    pub(in crate::sinks) fn of(file_name: &str) -> Option<Self> {
        let (stem, encoding) = split_compression(file_name);
        let (stem, extension) = stem.rsplit_once('.')?;
        let has_sequence = |part: &str| part.len() == 20 && part.parse::<u64>().is_ok();
        match extension {
            "ndjson" | "jsonl" => Some(Self::Ndjson(encoding)),
            "json" if stem.rsplit('-').take(3).any(has_sequence) => Some(Self::Ndjson(encoding)),
            "parquet" if encoding == Encoding::Plain => Some(Self::Parquet),
            _ => None,
        }
    }
}

fn split_compression(file_name: &str) -> (&str, Encoding) {
    [(".gz", Encoding::Gzip), (".zst", Encoding::Zstd)]
        .into_iter()
        .find_map(|(extension, encoding)| Some((file_name.strip_suffix(extension)?, encoding)))
        .unwrap_or((file_name, Encoding::Plain))
}

/// Reports the records of NDJSON, and its damage under the name `location`. The last line of a file
/// that `is_open` may be incomplete. Blocks.
pub(in crate::sinks) fn read_lines(
    data: impl Read,
    encoding: Encoding,
    is_open: bool,
    location: &str,
    visitor: &mut dyn ArchiveVisitor,
) -> io::Result<()> {
    let mut damage =
        super::kit::ndjson::scan_lines(data, encoding, |text| line::read(text, visitor))?;
    damage.has_torn_end &= !is_open;
    if let Some(description) = damage.describe() {
        visitor.damage(format!("{location} {description}"));
    }
    Ok(())
}

#[cfg(feature = "object_store")]
pub(in crate::sinks) use self::parquet_rows::read_parquet;

#[cfg(not(feature = "object_store"))]
fn read_parquet(
    _file: std::fs::File,
    location: &str,
    visitor: &mut dyn ArchiveVisitor,
) -> io::Result<()> {
    visitor.damage(format!(
        "{location} was not read: Parquet needs a build with the feature object_store"
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_file_gives_its_format() {
        let plain = Some(ArchiveFormat::Ndjson(Encoding::Plain));
        for (name, format) in [
            ("a.ndjson", plain),
            ("a.jsonl.gz", Some(ArchiveFormat::Ndjson(Encoding::Gzip))),
            (
                "ORDERS-00000000000000000001-1798271690668138662.json",
                plain,
            ),
            ("a.parquet", Some(ArchiveFormat::Parquet)),
            ("manifest.json", None),
            ("a.csv", None),
            ("_SUCCESS", None),
        ] {
            assert_eq!(ArchiveFormat::of(name), format, "{name}");
        }
    }
}
