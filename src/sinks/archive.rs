//! Reads whole records back from files and objects, for `jetsink restore`.
//!
//! A reader changes nothing and takes no lock, so a daemon can write meanwhile. It reports records
//! in any order, and may report a message more than once.

use std::path::PathBuf;

use tokio::task::block_in_place;

use super::kit::disk::OutputDirectory;
use super::kit::format::LocalArchive;
pub(crate) use super::kit::format::{ArchiveScope, ArchiveVisitor, ArchivedBody, ArchivedRecord};
#[cfg(feature = "object_store")]
use super::object_store::{ObjectStoreSettings, whole_records::BucketArchive};
use super::{Address, ReadBackError, SinkTable, SinkType};
#[cfg(feature = "object_store")]
use crate::base::value::Url;
use crate::message::envelope::SourceNames;
use crate::message::record::RecordContent;

/// Files or objects with records.
pub(crate) struct Archive(Location);

enum Location {
    Local(Box<LocalArchive>),
    #[cfg(feature = "object_store")]
    Bucket(Box<BucketArchive>),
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

    /// A directory, a file or a bucket, written as `jetsink run --to` takes it.
    pub(crate) fn at(address: &str) -> Result<Self, ReadBackError> {
        let address = Address::new(address, "");
        if let Some(path) = address.as_path() {
            let archive = LocalArchive::at(PathBuf::from(path))?;
            return Ok(Self(Location::Local(Box::new(archive))));
        }
        let unknown = |_| {
            ReadBackError::Refused(
                "an archive is a directory, a file, a bucket, or the configuration that names one; \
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

    fn of_directory(
        directory: OutputDirectory,
        source: &SourceNames,
    ) -> Result<Self, ReadBackError> {
        if directory.record != RecordContent::Full {
            return Err(only_payloads(directory.record));
        }
        let archive = LocalArchive::of_pipeline(directory, source)?;
        Ok(Self(Location::Local(Box::new(archive))))
    }

    #[cfg(feature = "object_store")]
    fn of_bucket(settings: &ObjectStoreSettings) -> Result<Self, ReadBackError> {
        if settings.record != RecordContent::Full {
            return Err(only_payloads(settings.record));
        }
        let bucket = BucketArchive::open(settings)?;
        Ok(Self(Location::Bucket(Box::new(bucket))))
    }

    /// Reports all records in the scope.
    pub(crate) async fn read(
        &self,
        scope: &ArchiveScope,
        visitor: &mut dyn ArchiveVisitor,
    ) -> Result<(), ReadBackError> {
        match &self.0 {
            Location::Local(files) => block_in_place(|| files.read(scope, visitor)),
            #[cfg(feature = "object_store")]
            Location::Bucket(bucket) => bucket.read(scope, visitor).await,
        }
    }
}

fn only_payloads(record: RecordContent) -> ReadBackError {
    ReadBackError::Refused(format!(
        "with record = \"{}\" the files have neither subjects nor headers, so their messages cannot \
         be restored",
        record.as_str()
    ))
}

fn no_archive(sink: &str) -> ReadBackError {
    ReadBackError::Refused(format!(
        "the {sink} sink keeps no archive: only the files of the file and files sinks, the objects \
         of the object_store sink and the files of jetsink export can be restored"
    ))
}
