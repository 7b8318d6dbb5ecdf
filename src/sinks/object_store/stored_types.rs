//! Compares the configured columns with those of the stored objects. A query engine takes the
//! columns of one object for all, so it rounds or misses the values of the others, or fails.

use std::cmp::Reverse;
use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_sinks_contract::ColumnDifferences;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_parquet::{BUILTIN_COLUMNS, ParquetField, stored_type};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt as _};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use super::listing::list_after;
use super::name::Name;
use super::parquet::ObjectEncoder;
use super::store::Store;
use super::{Format, ObjectStoreSettings, RECENT_NANOS};

/// The comparison must not delay a start or a repair for long.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
/// One page of a listing.
const MAX_LISTED_OBJECTS: usize = 1000;
/// A file ends with the length of its footer, and four fixed bytes.
const TAIL_BYTES: u64 = 8;
/// jetsink writes far smaller footers.
const MAX_FOOTER_BYTES: u64 = 16 << 20;

/// A stored Parquet object, and its footer.
type SampledObject = (Path, ParquetMetaData);

/// The columns whose types differ from those in the newest object that has them. `None` if no object
/// has been read.
pub(crate) async fn changed_types(settings: &ObjectStoreSettings) -> Option<Vec<Hazard>> {
    if ObjectEncoder::new(settings).configured_fields().is_empty() {
        return Some(Vec::new());
    }
    changed_types_in(&Store::open_to_read(settings).ok()?).await
}

pub(super) async fn changed_types_in(store: &Store) -> Option<Vec<Hazard>> {
    let sample = read_sample(store).await;
    let encoder = ObjectEncoder::new(&store.settings);
    let fields = encoder.configured_fields().iter();
    let changes = fields.filter_map(|field| type_change(field, &sample));
    (!sample.is_empty()).then(|| changes.collect())
}

/// How new objects would differ from the stored Parquet objects, as far as those can be read.
pub(crate) async fn column_differences(settings: &ObjectStoreSettings) -> ColumnDifferences {
    let Ok(store) = Store::open_to_read(settings) else {
        return ColumnDifferences::default();
    };
    let sample = read_sample(&store).await;
    if sample.is_empty() {
        return ColumnDifferences::default();
    }
    let encoder = ObjectEncoder::new(settings);
    let fields = encoder.configured_fields();
    let configured: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
    let stored = typed_columns(&sample);
    ColumnDifferences {
        has_configured_columns: !configured.is_empty(),
        dropped: only_in(&stored, &configured),
        added: only_in(&configured, &stored),
        other_format: (settings.format != Format::Parquet).then(|| settings.format.extension()),
    }
}

/// The names of the stored columns that are not built in, each once.
fn typed_columns(sample: &[SampledObject]) -> Vec<&str> {
    let mut names = Vec::new();
    for (_, footer) in sample {
        for column in footer.file_metadata().schema().get_fields() {
            let name = column.name();
            if !BUILTIN_COLUMNS.contains(&name) && !names.contains(&name) {
                names.push(name);
            }
        }
    }
    names
}

/// The `names` that `others` lacks. Query engines ignore the case.
fn only_in(names: &[&str], others: &[&str]) -> Vec<String> {
    names
        .iter()
        .filter(|name| !others.iter().any(|other| other.eq_ignore_ascii_case(name)))
        .map(|name| (*name).to_owned())
        .collect()
}

/// Reads the footers of a few objects, the newest first. Objects that cannot be read in time are
/// left out.
async fn read_sample(store: &Store) -> Vec<SampledObject> {
    let mut objects = Vec::new();
    let read = async {
        for object in sample(store).await {
            if let Some(footer) = read_footer(store, &object).await {
                objects.push((object.location, footer));
            }
        }
    };
    let _in_time = tokio::time::timeout(COMPARISON_TIMEOUT, read).await;
    objects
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
        let listing = list_after(&*store.client(), &store.root, &offset);
        let mut listing = listing.take(MAX_LISTED_OBJECTS);
        let mut objects = Vec::new();
        while let Some(Ok(object)) = listing.next().await {
            let name = object.location.filename().unwrap_or_default();
            if name.ends_with(".parquet") && Name::parse(name).is_some() {
                objects.push(object);
            }
        }
        objects.sort_by_key(age_order);
        sample.extend(objects.pop());
        sample.extend(objects.into_iter().next());
    }
    sample.sort_by_key(|object| Reverse(age_order(object)));
    sample
}

/// A store's times can have whole seconds. Then the name decides, which follows the sequence.
fn age_order(object: &ObjectMeta) -> (i64, Path) {
    let written = object.last_modified.timestamp_micros();
    (written, object.location.clone())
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

fn type_change(field: &ParquetField, sample: &[SampledObject]) -> Option<Hazard> {
    let (object, column) = sample.iter().find_map(|(object, footer)| {
        let mut columns = footer.file_metadata().schema().get_fields().iter();
        let column = columns.find(|column| column.name().eq_ignore_ascii_case(&field.name))?;
        Some((object, column))
    })?;
    let stored = stored_type(column).filter(|stored| *stored != field.kind)?;
    Some(Hazard::OtherType {
        column: field.name.clone(),
        configured: field.kind.to_string(),
        stored: stored.to_string(),
        object: object.to_string(),
    })
}
