//! Finds columns whose type differs from that in the stored objects. A query engine takes the types
//! of one object for all, so it rounds the values of the others, or fails.

use std::time::Duration;

use futures_util::StreamExt as _;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore as _, ObjectStoreExt as _};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use super::RECENT_NANOS;
use super::name::Name;
use super::parquet::ObjectEncoder;
use super::store::Store;
use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::diagnostics::{Code, Finding};
use crate::sinks::kit::parquet::{ParquetField, stored_type};

/// The comparison only gives a warning, so it must not delay the start for long.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
/// One page of a listing.
const MAX_LISTED_OBJECTS: usize = 1000;
/// A file ends with the length of its footer, and four fixed bytes.
const TAIL_BYTES: u64 = 8;
/// jetsink writes far smaller footers.
const MAX_FOOTER_BYTES: u64 = 16 << 20;

/// One warning for each changed column. Objects that cannot be read in time are left out.
pub(super) async fn changed_types(store: &Store) -> Vec<Finding> {
    let encoder = ObjectEncoder::new(&store.settings);
    let mut unchanged: Vec<_> = encoder.configured_fields().iter().collect();
    let mut findings = Vec::new();
    if unchanged.is_empty() {
        return findings;
    }
    let compare = async {
        for object in sample(store).await {
            let Some(footer) = read_footer(store, &object).await else {
                continue;
            };
            unchanged.retain(|field| {
                let finding = type_change(field, &footer, &object.location);
                let is_same = finding.is_none();
                findings.extend(finding);
                is_same
            });
        }
    };
    let _in_time = tokio::time::timeout(COMPARISON_TIMEOUT, compare).await;
    findings
}

/// The oldest and the newest Parquet object of two listings: from the first name on, and from the
/// directory of a day ago.
async fn sample(store: &Store) -> Vec<ObjectMeta> {
    let day_ago = Timestamp(SystemClock.now().0.saturating_sub(RECENT_NANOS));
    let directories = store.settings.partition.directories_at(day_ago).into_iter();
    let recent = directories.take(1).filter(|(path, _)| !path.is_empty());
    let mut offsets: Vec<_> = recent.map(|(path, _)| store.directory(&path)).collect();
    offsets.push(store.root.clone());
    let mut sample = Vec::new();
    for offset in offsets {
        let listing = store.client().list_with_offset(Some(&store.root), &offset);
        let mut listing = listing.take(MAX_LISTED_OBJECTS);
        let mut objects = Vec::new();
        while let Some(Ok(object)) = listing.next().await {
            let name = object.location.filename().unwrap_or_default();
            if name.ends_with(".parquet") && Name::parse(name).is_some() {
                objects.push(object);
            }
        }
        objects.sort_by_key(|object| object.last_modified);
        sample.extend(objects.pop());
        sample.extend(objects.into_iter().next());
    }
    sample
}

async fn read_footer(store: &Store, object: &ObjectMeta) -> Option<ParquetMetaData> {
    let client = store.client();
    let end = object.size.checked_sub(TAIL_BYTES)?;
    let tail = client.get_range(&object.location, end..object.size).await;
    let length = u64::from(u32::from_le_bytes(*tail.ok()?.first_chunk()?));
    let start = end
        .checked_sub(length)
        .filter(|_| length <= MAX_FOOTER_BYTES)?;
    let footer = client.get_range(&object.location, start..end).await.ok()?;
    ParquetMetaDataReader::decode_metadata(&footer).ok()
}

/// The warning if this object stores the column with another type.
fn type_change(field: &ParquetField, footer: &ParquetMetaData, object: &Path) -> Option<Finding> {
    let mut columns = footer.file_metadata().schema().get_fields().iter();
    let column = columns.find(|column| column.name().eq_ignore_ascii_case(&field.name))?;
    let stored = stored_type(column).filter(|stored| *stored != field.kind)?;
    Some(Finding::warning(
        Code::SinkTable,
        format!(
            "column {} has the type {}, but {stored} in the stored object {object}; a query over \
             old and new objects can round its values or fail",
            field.name, field.kind
        ),
        "give the column a new name, or write to a new directory",
    ))
}
