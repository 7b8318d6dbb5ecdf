//! Reads which data files a manifest lists, whichever engine wrote it.
//!
//! Apache's crate also validates the schema, the partitions and every bound in a manifest, and
//! refuses some that other engines accept. The lookup needs none of that, so it reads plain Avro.

use apache_avro::Reader;
use apache_avro::types::Value;
use iceberg::spec::ManifestFile;

use super::error::{FormatError, TableError, blocking};
use super::identities::IdentityColumns;
use super::search::Bounds;
use super::storage::Storage;

const STATUS_ADDED: i64 = 1;
const STATUS_DELETED: i64 = 2;

/// A live data file.
pub(super) struct Entry {
    pub(super) location: String,
    pub(super) size: u64,
    pub(super) rows: u64,
    pub(super) is_parquet: bool,
    /// `None`: the manifest does not have them.
    pub(super) bounds: Option<Bounds>,
}

/// The files that can hold messages.
pub(super) async fn read(
    storage: &Storage,
    manifest: &ManifestFile,
    columns: IdentityColumns,
) -> Result<Vec<Entry>, TableError> {
    let location = &manifest.manifest_path;
    let bytes = storage.get(location).await?;
    let manifest_number = manifest.sequence_number;
    let entries = blocking(move || {
        let mut entries = Vec::new();
        for record in Reader::new(bytes.as_ref()).map_err(|_| FormatError::NotManifest)? {
            let record = record.map_err(|_| FormatError::NotManifest)?;
            let status = number(&record, "status").ok_or(FormatError::NotManifest)?;
            let inherited = (status == STATUS_ADDED).then_some(manifest_number);
            let added_at = number(&record, "file_sequence_number").or(inherited);
            if status != STATUS_DELETED && !added_at.is_some_and(|at| columns.are_newer_than(at)) {
                entries.push(entry(&record, columns).ok_or(FormatError::NotManifest)?);
            }
        }
        Ok(entries)
    });
    let entries = entries.await;
    entries.map_err(|cause| TableError::unreadable(location, cause))
}

fn entry(record: &Value, columns: IdentityColumns) -> Option<Entry> {
    let file = field(record, "data_file")?;
    let rows = number(file, "record_count")?;
    Some(Entry {
        location: text(file, "file_path")?.to_owned(),
        size: number(file, "file_size_in_bytes")?.try_into().ok()?,
        rows: rows.try_into().ok()?,
        is_parquet: text(file, "file_format")?.eq_ignore_ascii_case("parquet"),
        bounds: bounds(file, rows, columns),
    })
}

fn bounds(file: &Value, rows: i64, columns: IdentityColumns) -> Option<Bounds> {
    let nulls = metric(file, "null_value_counts", columns.sequence);
    if nulls == Some(&Value::Long(rows)) {
        return Some(Bounds::EMPTY);
    }
    let bound = |name: &str, column: i32| {
        let Value::Bytes(bytes) = metric(file, name, column)? else {
            return None;
        };
        Some(i64::from_le_bytes(bytes.as_slice().try_into().ok()?))
    };
    let of = |column: i32| bound("lower_bounds", column).zip(bound("upper_bounds", column));
    Some(Bounds {
        sequences: of(columns.sequence)?,
        times: of(columns.time)?,
    })
}

/// A map with numeric keys is an array of pairs in Avro.
fn metric<'a>(file: &'a Value, name: &str, column: i32) -> Option<&'a Value> {
    let Value::Array(pairs) = field(file, name)? else {
        return None;
    };
    let is_wanted = |pair: &&Value| number(pair, "key") == Some(column.into());
    field(pairs.iter().find(is_wanted)?, "value")
}

fn field<'a>(record: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Record(fields) = record else {
        return None;
    };
    let (_, value) = fields.iter().find(|(found, _)| found == name)?;
    if let Value::Union(_, chosen) = value {
        return Some(chosen);
    }
    Some(value)
}

fn number(record: &Value, name: &str) -> Option<i64> {
    apache_avro::from_value(field(record, name)?).ok()
}

fn text<'a>(record: &'a Value, name: &str) -> Option<&'a str> {
    let Value::String(text) = field(record, name)? else {
        return None;
    };
    Some(text)
}
