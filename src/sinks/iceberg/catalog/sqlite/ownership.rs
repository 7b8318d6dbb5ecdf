//! Whether this catalog is the one that the table's files belong to.
//!
//! A catalog file can be lost, copied or restored from a backup. A changed path proves none of
//! that, since mount points move, so each refusal rests on files of the table.

use iceberg::spec::TableMetadata;

use super::metadata_file::{self, MetadataFile};
use crate::catalog::CatalogError;
use crate::storage::{Storage, StorageError};

const RECOVERY: &str = "docs/guides/iceberg-sink.md#a-lost-or-outdated-catalog";

/// Why jetsink must not use the catalog for this table.
#[derive(Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error(
        "the catalog does not have the table, but {directory} holds a table with rows, which a new \
         table would hide; register that table again ({RECOVERY}), or choose another location"
    )]
    Unregistered { directory: String },
    #[error(
        "the catalog is a copy or an outdated backup: it names {current}, but jetsink has also \
         committed {confirmed}; use the current catalog, or follow {RECOVERY}"
    )]
    Outdated { current: String, confirmed: String },
    #[error(
        "the catalog names the file {current}, which does not exist; if the table's directory has \
         moved, put it back, since a table cannot move (for another place, fill a new table with a new durable); if \
         nothing has moved and the catalog is a copy or a backup, follow {RECOVERY}"
    )]
    MissingFile { current: String },
    #[error(
        "{copy} is a copy of the table at {original}, and its metadata points there, so jetsink \
         would change the original; use the original's catalog, or fill a new table in an empty \
         directory"
    )]
    Copied { copy: String, original: String },
}

impl From<Mismatch> for CatalogError {
    fn from(mismatch: Mismatch) -> Self {
        Self::Down(mismatch.to_string().into())
    }
}

/// Looks for a table with rows where jetsink would create one. A table without rows can be the
/// remainder of an interrupted creation.
pub(super) async fn check_vacant(
    storage: &Storage,
    directory: &str,
) -> Result<Option<Mismatch>, StorageError> {
    let metadata = format!("{directory}/metadata");
    let endings = [metadata_file::EXTENSION, ".avro"];
    let is_occupied = match storage.has_files(&metadata, &endings).await {
        Ok(found) => found,
        Err(StorageError::Denied(_)) => read_hint(storage, &metadata).await?.is_some(),
        Err(error) => return Err(error),
    };
    let directory = directory.to_owned();
    Ok(is_occupied.then_some(Mismatch::Unregistered { directory }))
}

/// Compares the catalog's version with the table's files. `own_directory` is where this catalog
/// would create the table.
pub(super) async fn check_current(
    storage: &Storage,
    file: &MetadataFile,
    own_directory: &str,
) -> Result<Option<Mismatch>, CatalogError> {
    let (directory, name) = metadata_file::split(&file.location);
    let own_metadata = format!("{own_directory}/metadata");
    if storage.has_copy(name, directory, &own_metadata).await? {
        return Ok(Some(Mismatch::Copied {
            copy: own_directory.to_owned(),
            original: file.metadata.location().to_owned(),
        }));
    }
    let Some(confirmed) = read_hint(storage, directory).await? else {
        return Ok(None);
    };
    if descends_from(&file.metadata, &file.location, &confirmed) {
        return Ok(None);
    }
    // The hint can be left from a table that was dropped.
    let Some(content) = storage.get_if_present(&confirmed).await? else {
        return Ok(None);
    };
    let confirmed = MetadataFile::decode(confirmed, &content)?;
    let is_same_table = confirmed.metadata.uuid() == file.metadata.uuid();
    Ok(is_same_table.then(|| Mismatch::Outdated {
        current: file.location.clone(),
        confirmed: confirmed.location,
    }))
}

/// The metadata file of the last commit that jetsink has noted in this directory.
async fn read_hint(storage: &Storage, directory: &str) -> Result<Option<String>, StorageError> {
    let hint = metadata_file::hint_in(directory);
    let content = storage.get_if_present(&hint).await?;
    Ok(content.and_then(|content| metadata_file::hinted(directory, &content)))
}

/// Whether `earlier` is the file at `location`, or can be one of its predecessors.
fn descends_from(metadata: &TableMetadata, location: &str, earlier: &str) -> bool {
    let log = metadata.metadata_log().iter();
    let mut history: Vec<_> = log.map(|entry| entry.metadata_file.as_str()).collect();
    history.push(location);
    let (_, name) = metadata_file::split(earlier);
    let is_listed = history
        .iter()
        .any(|file| metadata_file::split(file).1 == name);
    let oldest = history.first().copied();
    is_listed
        || metadata_file::version_number(earlier) < oldest.and_then(metadata_file::version_number)
}
