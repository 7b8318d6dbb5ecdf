//! Reads whole records back from files and objects, for `jetsink restore`.
//!
//! A reader changes nothing and takes no lock, so a daemon can write meanwhile. It reports records
//! in any order, and may report a message more than once.

use std::path::PathBuf;

use serde_json::{Map, json};
use tokio::task::block_in_place;

use super::kit::disk::OutputDirectory;
use super::kit::format::LocalArchive;
pub(crate) use super::kit::format::{ArchiveScope, ArchiveVisitor, ArchivedBody, ArchivedRecord};
use super::{Address, ReadBackError, SinkTable};
use crate::delivery::BoxFuture;
use crate::message::envelope::SourceNames;
use crate::message::record::RecordContent;

/// Reads the records of files or objects.
pub(crate) trait ArchiveReader: Send + Sync {
    /// Reports all records in the scope.
    fn read<'a>(
        &'a self,
        scope: &'a ArchiveScope,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>>;
}

impl ArchiveReader for LocalArchive {
    fn read<'a>(
        &'a self,
        scope: &'a ArchiveScope,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move { block_in_place(|| self.read(scope, visitor)) })
    }
}

/// What a pipeline has written.
pub(crate) fn of_sink(
    sink: &SinkTable,
    source: &SourceNames,
) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
    let files = sink.abilities().files;
    files
        .ok_or_else(|| no_archive(sink.name()))?
        .archive(source)
}

/// A directory, a file or a bucket, written as `jetsink run --to` takes it.
pub(crate) fn at(address: &str) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
    let address = Address::new(address, "");
    if let Some(path) = address.as_path() {
        return Ok(Box::new(LocalArchive::at(PathBuf::from(path))?));
    }
    let unknown = |_| {
        ReadBackError::Refused(
            "an archive is a directory, a file, a bucket, or the configuration that names one; \
                 begin a path with ./ if its name has a colon or an equals sign"
                .into(),
        )
    };
    let (name, destination) = address.resolve().map_err(unknown)?;
    let keys = destination.keys().into_iter();
    let keys = Map::from_iter(keys.map(|(key, value)| (key.into(), value.into())));
    let sink = serde_json::from_value(json!({ "type": name, name: keys }));
    of_sink(
        &sink.map_err(|_| no_archive(name))?,
        &SourceNames::shared("", ""),
    )
}

pub(super) fn of_directory(
    directory: OutputDirectory,
    source: &SourceNames,
) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
    require_whole_records(directory.record)?;
    Ok(Box::new(LocalArchive::of_pipeline(directory, source)?))
}

pub(super) fn require_whole_records(record: RecordContent) -> Result<(), ReadBackError> {
    if record == RecordContent::Full {
        return Ok(());
    }
    Err(ReadBackError::Refused(format!(
        "with record = \"{}\" the files have neither subjects nor headers, so their messages cannot \
         be restored",
        record.as_str()
    )))
}

fn no_archive(sink: &str) -> ReadBackError {
    ReadBackError::Refused(format!(
        "the {sink} sink keeps no archive: only the files of the file and files sinks, the objects \
         of the object_store sink and the files of jetsink export can be restored"
    ))
}
