//! Reads whole records back from files and objects, for `jetsink restore`.
//!
//! A reader changes nothing and takes no lock, so a daemon can write meanwhile. It reports records
//! in any order, and may report a message more than once.

use std::path::PathBuf;

use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::archive::ArchiveReader;
use jetsink_sinks_contract::{Address, ReadBackError};
use jetsink_sinks_kit::format::LocalArchive;
use serde_json::{Map, json};

use crate::{SinkTable, shorthand};

/// What a pipeline has written.
pub fn of_sink(
    sink: &SinkTable,
    source: &SourceNames,
) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
    let files = sink.abilities().files;
    files
        .ok_or_else(|| no_archive(sink.name()))?
        .archive(source)
}

/// A directory, a file or a bucket, written as `jetsink run --to` takes it.
pub fn at(address: &str) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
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
    let (name, destination) = shorthand::resolve(&address).map_err(unknown)?;
    let keys = destination.keys().into_iter();
    let keys = Map::from_iter(keys.map(|(key, value)| (key.into(), value.into())));
    let sink = serde_json::from_value(json!({ "type": name, name: keys }));
    of_sink(
        &sink.map_err(|_| no_archive(name))?,
        &SourceNames::shared("", ""),
    )
}

fn no_archive(sink: &str) -> ReadBackError {
    ReadBackError::Refused(format!(
        "the {sink} sink keeps no archive: only the files of the file and files sinks, the objects \
         of the object_store sink and the files of jetsink export can be restored"
    ))
}
