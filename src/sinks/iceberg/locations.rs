//! The names of the files that jetsink writes. No name is ever used twice, and each shows that the
//! file is jetsink's.

use iceberg::spec::TableMetadata;
use uuid::Uuid;

const MARK: &str = "jetsink-";

pub(super) fn new_data_file(metadata: &TableMetadata) -> String {
    let directory = directory(metadata, "write.data.path", "data");
    format!("{directory}/{MARK}{}.parquet", Uuid::new_v4())
}

pub(super) fn new_manifest(metadata: &TableMetadata) -> String {
    let directory = metadata_directory(metadata);
    format!("{directory}/{MARK}{}-m0.avro", Uuid::new_v4())
}

/// The name begins as those of other engines do, since some readers rely on that.
pub(super) fn new_manifest_list(metadata: &TableMetadata, snapshot_id: i64) -> String {
    let directory = metadata_directory(metadata);
    let unique = Uuid::new_v4();
    format!("{directory}/snap-{snapshot_id}-0-{MARK}{unique}.avro")
}

/// Whether jetsink wrote this manifest or manifest list, and for this table.
pub(super) fn is_own_metadata(metadata: &TableMetadata, location: &str) -> bool {
    location.rsplit_once('/').is_some_and(|(directory, name)| {
        name.contains(MARK) && directory == metadata_directory(metadata)
    })
}

fn metadata_directory(metadata: &TableMetadata) -> String {
    directory(metadata, "write.metadata.path", "metadata")
}

fn directory(metadata: &TableMetadata, property: &str, default_name: &str) -> String {
    match metadata.properties().get(property) {
        Some(directory) => directory.trim_end_matches('/').to_owned(),
        None => format!("{}/{default_name}", metadata.location()),
    }
}
