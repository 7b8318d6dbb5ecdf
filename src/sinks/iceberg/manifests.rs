//! Reads and writes manifests and manifest lists. Apache's crate does the format in memory, and
//! [`Storage`] moves the bytes.

use std::sync::Arc;

use bytes::Bytes;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataFile, DataFileBuilder, FormatVersion, Literal, Manifest, ManifestEntry, ManifestFile,
    ManifestList, ManifestListWriter, ManifestStatus, ManifestWriterBuilder, PrimitiveLiteral,
    PrimitiveType, Snapshot, Struct, StructType, UNASSIGNED_SEQUENCE_NUMBER,
};
use tokio::runtime::Handle;

use super::error::{FormatError, TableError, blocking};
use super::layout::Layout;
use super::storage::Storage;

pub(super) async fn read_list(
    storage: &Storage,
    location: &str,
) -> Result<Vec<ManifestFile>, TableError> {
    let bytes = storage.get(location).await?;
    let manifests = blocking(move || {
        let list = ManifestList::parse_with_version(&bytes, FormatVersion::V2)?;
        Ok(list.consume_entries().into_iter().collect::<Vec<_>>())
    });
    let manifests = manifests.await;
    manifests.map_err(|cause| TableError::unreadable(location, cause))
}

/// The entries of the files that the manifest has not deleted, with the numbers that they inherit
/// from it.
pub(super) async fn read_live_entries(
    storage: &Storage,
    manifest: &ManifestFile,
) -> Result<Vec<ManifestEntry>, TableError> {
    let location = &manifest.manifest_path;
    let bytes = storage.get(location).await?;
    let snapshot_id = manifest.added_snapshot_id;
    let sequence_number = manifest.sequence_number;
    let entries = blocking(move || {
        let (entries, _) = Manifest::parse_avro(&bytes)?.into_parts();
        let mut entries: Vec<_> = entries.into_iter().map(Arc::unwrap_or_clone).collect();
        entries.retain(ManifestEntry::is_alive);
        for entry in &mut entries {
            entry.snapshot_id.get_or_insert(snapshot_id);
            if entry.status == ManifestStatus::Added {
                entry.sequence_number.get_or_insert(sequence_number);
                entry.file_sequence_number.get_or_insert(sequence_number);
            }
        }
        Ok(entries)
    });
    let entries = entries.await;
    entries.map_err(|cause| TableError::unreadable(location, cause))
}

/// Writes a manifest for the snapshot with this id. An entry without a sequence number is a file
/// that this snapshot adds. The others keep the snapshot and the numbers that they have.
pub(super) async fn write(
    storage: &Storage,
    location: String,
    layout: &Layout,
    snapshot_id: i64,
    entries: Vec<ManifestEntry>,
) -> Result<ManifestFile, TableError> {
    let schema = Arc::clone(&layout.schema);
    let spec = (*layout.spec).clone();
    let encoded = encode(async move {
        let memory = FileIO::new_with_memory();
        let output = memory.new_output(&location)?;
        let partition_type = spec.partition_type(&schema)?;
        let builder = ManifestWriterBuilder::new(output, Some(snapshot_id), schema, spec);
        let mut writer = builder.build_v2_data();
        for entry in entries {
            match entry.snapshot_id.zip(entry.sequence_number) {
                Some((added_by, sequence_number)) => writer.add_existing_file(
                    with_widened_partition(entry.data_file, &partition_type)?,
                    added_by,
                    sequence_number,
                    entry.file_sequence_number,
                )?,
                None => writer.add_file(entry.data_file, UNASSIGNED_SEQUENCE_NUMBER)?,
            }
        }
        let manifest = writer.write_manifest_file().await?;
        Ok((manifest, read_memory(&memory, &location).await?))
    });
    let (manifest, bytes) = encoded.await?;
    storage.put(&manifest.manifest_path, bytes).await?;
    Ok(manifest)
}

/// One of jetsink's files with the current types of its partition. Another tool can have widened a
/// column from 32 to 64 bits.
fn with_widened_partition(file: DataFile, types: &StructType) -> Result<DataFile, FormatError> {
    let values = file.partition().iter().zip(types.fields());
    let values = values.map(
        |(value, field)| match (value, field.field_type.as_primitive_type()) {
            (
                Some(Literal::Primitive(PrimitiveLiteral::Int(number))),
                Some(PrimitiveType::Long),
            ) => Some(Literal::long(*number)),
            (value, _) => value.cloned(),
        },
    );
    let partition: Struct = values.collect();
    if partition == *file.partition() {
        return Ok(file);
    }
    // The crate cannot change a `DataFile`, so this copies what `rows.rs` sets.
    Ok(DataFileBuilder::default()
        .content(file.content_type())
        .file_path(file.file_path().to_owned())
        .file_format(file.file_format())
        .partition(partition)
        .record_count(file.record_count())
        .file_size_in_bytes(file.file_size_in_bytes())
        .value_counts(file.value_counts().clone())
        .null_value_counts(file.null_value_counts().clone())
        .lower_bounds(file.lower_bounds().clone())
        .upper_bounds(file.upper_bounds().clone())
        .build()?)
}

/// Writes the manifest list that the snapshot names.
pub(super) async fn write_list(
    storage: &Storage,
    snapshot: &Snapshot,
    manifests: Vec<ManifestFile>,
) -> Result<(), TableError> {
    let owned = snapshot.clone();
    let encoded = encode(async move {
        let memory = FileIO::new_with_memory();
        let output = memory.new_output(owned.manifest_list())?;
        let mut writer = ManifestListWriter::v2(
            output.writer().await?,
            owned.snapshot_id(),
            owned.parent_snapshot_id(),
            owned.sequence_number(),
        );
        writer.add_manifests(manifests.into_iter())?;
        writer.close().await?;
        read_memory(&memory, owned.manifest_list()).await
    });
    let bytes = encoded.await?;
    Ok(storage.put(snapshot.manifest_list(), bytes).await?)
}

async fn read_memory(memory: &FileIO, location: &str) -> Result<Bytes, FormatError> {
    Ok(memory.new_input(location)?.read().await?)
}

/// The crate's writers are futures, but with files in memory they only compute.
fn encode<T: Send + 'static>(
    work: impl Future<Output = Result<T, FormatError>> + Send + 'static,
) -> impl Future<Output = Result<T, TableError>> + Send {
    let work = Box::pin(work);
    async move {
        let encoded = blocking(move || Handle::current().block_on(work)).await;
        encoded.map_err(TableError::Unwritable)
    }
}
