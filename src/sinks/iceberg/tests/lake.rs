//! A table in a temporary directory, read without the sink's lookup, and changed as other engines
//! do.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use iceberg::TableUpdate;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, FormatVersion, MAIN_BRANCH,
    Manifest, ManifestFile, ManifestList, ManifestWriterBuilder, Operation, Snapshot,
    SnapshotReference, SnapshotRetention, Summary, TableMetadata,
};
use jetsink_conformance::write_now;
use jetsink_delivery::{Sink as _, SinkNotice};
use jetsink_disposition::Fault;
use jetsink_sinks_kit::conformance::{message, messages};
use parquet::basic::Compression;
use parquet::column::reader::ColumnReader;
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tempfile::TempDir;
use uuid::Uuid;

use super::faulty::FaultyCatalog;
use crate::catalog::{Catalog, CatalogSettings};
use crate::error::TableError;
use crate::{IcebergSettings, IcebergSink, manifests};

pub(super) struct Lake {
    directory: TempDir,
}

pub(super) struct Daemon {
    pub(super) sink: IcebergSink,
    pub(super) catalog: Arc<FaultyCatalog>,
}

impl Daemon {
    pub(super) async fn write(&self, sequences: RangeInclusive<u64>) {
        assert_eq!(write_now(&self.sink, messages(sequences)).await, []);
    }

    /// The fault with which a write fails for all of its messages.
    pub(super) async fn fail(&self, sequences: RangeInclusive<u64>) -> Fault {
        let mut failed = write_now(&self.sink, messages(sequences.clone())).await;
        assert_eq!(failed.len(), sequences.count());
        failed.remove(0).1
    }

    /// The texts of the notices that call for a person.
    pub(super) fn alarms(&self) -> Vec<String> {
        let mut alarms = Vec::new();
        for notice in self.sink.take_notices() {
            if let SinkNotice::NeedsAttention { detail } = notice {
                alarms.push(detail);
            }
        }
        alarms
    }
}

pub(super) fn path(location: &str) -> PathBuf {
    location.trim_start_matches("file://").into()
}

pub(super) fn manifests_of(snapshot: &Snapshot) -> Vec<ManifestFile> {
    let bytes = fs::read(path(snapshot.manifest_list())).unwrap();
    let list = ManifestList::parse_with_version(&bytes, FormatVersion::V2).unwrap();
    list.entries().to_vec()
}

pub(super) fn read_manifest(manifest: &ManifestFile) -> Manifest {
    Manifest::parse_avro(&fs::read(path(&manifest.manifest_path)).unwrap()).unwrap()
}

/// The values of `stream_sequence`, if the file has that column.
pub(super) fn sequences_in(file: &DataFile) -> Vec<u64> {
    let bytes = Bytes::from(fs::read(path(file.file_path())).unwrap());
    let reader = SerializedFileReader::new(bytes).unwrap();
    let mut values = Vec::new();
    for group in 0..reader.num_row_groups() {
        let group = reader.get_row_group(group).unwrap();
        let mut columns = group.metadata().columns().iter();
        let position = columns.position(|one| one.column_path().string() == "stream_sequence");
        let column = position.map(|position| group.get_column_reader(position).unwrap());
        if let Some(ColumnReader::Int64ColumnReader(mut column)) = column {
            let rows = usize::try_from(group.metadata().num_rows()).unwrap();
            let mut levels = Vec::new();
            let read = column.read_records(rows, Some(&mut levels), None, &mut values);
            read.unwrap();
        }
    }
    values.into_iter().map(i64::cast_unsigned).collect()
}

pub(super) fn main_at(snapshot_id: i64) -> TableUpdate {
    reference(MAIN_BRANCH, snapshot_id, branch())
}

pub(super) fn branch() -> SnapshotRetention {
    SnapshotRetention::branch(None, None, None)
}

pub(super) fn reference(name: &str, id: i64, retention: SnapshotRetention) -> TableUpdate {
    TableUpdate::SetSnapshotRef {
        ref_name: name.to_owned(),
        reference: SnapshotReference::new(id, retention),
    }
}

impl Lake {
    pub(super) fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn settings(&self, text: &str) -> IcebergSettings {
        let mut settings: IcebergSettings = toml::from_str(text).unwrap();
        settings.catalog = CatalogSettings::in_directory(self.directory.path(), "shop.orders");
        settings
    }

    pub(super) fn catalog(&self) -> Arc<dyn Catalog> {
        self.settings("").catalog.open().unwrap()
    }

    pub(super) async fn try_start(&self, text: &str, stream: &str) -> Result<Daemon, TableError> {
        let catalog = Arc::new(FaultyCatalog::new(self.catalog()));
        let shared = Arc::clone(&catalog) as Arc<dyn Catalog>;
        let sink = IcebergSink::open(&self.settings(text), shared, stream).await?;
        Ok(Daemon { sink, catalog })
    }

    pub(super) async fn start(&self, settings: &str) -> Daemon {
        self.try_start(settings, "ORDERS").await.unwrap()
    }

    /// The conformance suite reads without a runtime, so this uses a thread with its own.
    pub(super) fn metadata(&self) -> Arc<TableMetadata> {
        let catalog = self.settings("").catalog.open_to_read().unwrap();
        let load = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().unwrap();
            runtime.block_on(catalog.load()).unwrap().unwrap()
        };
        std::thread::spawn(load).join().unwrap()
    }

    pub(super) fn head(&self) -> i64 {
        self.metadata().current_snapshot_id().unwrap()
    }

    pub(super) fn manifests(&self) -> Vec<ManifestFile> {
        let metadata = self.metadata();
        let head = metadata.current_snapshot();
        head.map(|head| manifests_of(head)).unwrap_or_default()
    }

    pub(super) fn data_files(&self) -> Vec<DataFile> {
        let mut files = Vec::new();
        for manifest in self.manifests() {
            let manifest = read_manifest(&manifest);
            let live = manifest.entries().iter().filter(|entry| entry.is_alive());
            files.extend(live.map(|entry| entry.data_file().clone()));
        }
        files
    }

    /// The sorted sequences of all rows.
    pub(super) fn sequences(&self) -> Vec<u64> {
        let mut sequences: Vec<_> = self.data_files().iter().flat_map(sequences_in).collect();
        sequences.sort_unstable();
        sequences
    }

    #[track_caller]
    pub(super) fn assert_has(&self, sequences: RangeInclusive<u64>) {
        assert_eq!(self.sequences(), sequences.collect::<Vec<_>>());
    }

    /// The files in this directory of the table whose names end so.
    pub(super) fn files(&self, directory: &str, ending: &str) -> BTreeSet<PathBuf> {
        let directory = self.directory.path().join("shop/orders").join(directory);
        let paths = fs::read_dir(directory)
            .unwrap()
            .map(|one| one.unwrap().path());
        let paths = paths.filter(|path| path.to_str().unwrap().ends_with(ending));
        paths.collect()
    }

    pub(super) async fn update(&self, updates: &[TableUpdate]) {
        self.catalog().commit(&[], updates).await.unwrap();
    }

    pub(super) async fn set(&self, property: &str, value: &str) {
        let updates = HashMap::from([(property.to_owned(), value.to_owned())]);
        self.update(&[TableUpdate::SetProperties { updates }]).await;
    }

    /// A file of another engine for an unpartitioned table: compressed with Snappy, with optional
    /// columns in another order, in row groups of 1,000 rows, and without bounds in its entry. Each
    /// row group ends with a row of another writer. Without identity columns it has one other column.
    pub(super) fn foreign_file(&self, sequences: RangeInclusive<u64>) -> DataFile {
        let metadata = self.metadata();
        let id = |name| metadata.current_schema().field_id_by_name(name);
        let ids = [id("timestamp_ns"), id("stream_sequence"), id("stream")];
        let schema = match ids {
            [Some(time), Some(sequence), Some(stream)] => format!(
                "message table {{ OPTIONAL INT64 renamed = {time}; OPTIONAL INT64 stream_sequence \
                 = {sequence}; OPTIONAL BINARY stream (STRING) = {stream}; }}"
            ),
            _ => "message table { OPTIONAL INT64 n = 1; }".to_owned(),
        };
        let schema = Arc::new(parse_message_type(&schema).unwrap());
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
        let properties = Arc::new(properties.build());
        let mut writer = SerializedFileWriter::new(Vec::new(), schema, properties).unwrap();
        let sequences: Vec<_> = sequences.map(u64::cast_signed).collect();
        let first_time = message(0).stored_at.0;
        let step = message(1).stored_at.0 - first_time;
        let mut rows = 0;
        for sequences in sequences.chunks(1000) {
            let times: Vec<_> = sequences.iter().map(|n| first_time + n * step).collect();
            let mut levels = vec![1; sequences.len()];
            levels.push(0);
            rows += u64::try_from(levels.len()).unwrap();
            let mut group = writer.next_row_group().unwrap();
            for values in [times.as_slice(), sequences] {
                if let Some(mut column) = group.next_column().unwrap() {
                    let typed = column.typed::<Int64Type>();
                    typed.write_batch(values, Some(&levels), None).unwrap();
                    column.close().unwrap();
                }
            }
            if let Some(mut column) = group.next_column().unwrap() {
                let streams = vec![ByteArray::from("ORDERS"); sequences.len()];
                let typed = column.typed::<ByteArrayType>();
                typed.write_batch(&streams, Some(&levels), None).unwrap();
                column.close().unwrap();
            }
            group.close().unwrap();
        }
        let bytes = writer.into_inner().unwrap();
        let location = format!("{}/data/{}.parquet", metadata.location(), Uuid::new_v4());
        fs::create_dir_all(path(&location).parent().unwrap()).unwrap();
        fs::write(path(&location), &bytes).unwrap();
        DataFileBuilder::default()
            .content(DataContentType::Data)
            .file_path(location)
            .file_format(DataFileFormat::Parquet)
            .record_count(rows)
            .file_size_in_bytes(u64::try_from(bytes.len()).unwrap())
            .build()
            .unwrap()
    }

    /// Commits a snapshot of another engine to this branch. It has these files and no others.
    pub(super) async fn replace_files(&self, name: &str, files: Vec<DataFile>) {
        let metadata = self.metadata();
        let id = metadata.next_sequence_number();
        let directory = format!("{}/metadata", metadata.location());
        let location = format!("{directory}/{}-m0.avro", Uuid::new_v4());
        let output = FileIO::new_with_fs().new_output(location).unwrap();
        let schema = Arc::clone(metadata.current_schema());
        let spec = (**metadata.default_partition_spec()).clone();
        let mut writer = ManifestWriterBuilder::new(output, Some(id), schema, spec).build_v2_data();
        for file in files {
            writer.add_file(file, -1).unwrap();
        }
        let manifest = writer.write_manifest_file().await.unwrap();
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_parent_snapshot_id(metadata.current_snapshot_id())
            .with_sequence_number(id)
            .with_timestamp_ms(metadata.last_updated_ms())
            .with_manifest_list(format!("{directory}/snap-{id}.avro"))
            .with_summary(Summary {
                operation: Operation::Replace,
                additional_properties: HashMap::new(),
            })
            .build();
        let catalog = self.catalog();
        let list = manifests::write_list(catalog.storage(), &snapshot, vec![manifest]);
        list.await.unwrap();
        let added = TableUpdate::AddSnapshot { snapshot };
        self.update(&[added, reference(name, id, branch())]).await;
    }

    /// Rewrites the table as one file with these messages, expires all older snapshots, and deletes
    /// their files.
    pub(super) async fn compact(&self, sequences: RangeInclusive<u64>) {
        let before = self.metadata();
        let mut old_files = self.files("data", "");
        old_files.extend(self.files("metadata", ".avro"));
        let files = vec![self.foreign_file(sequences)];
        self.replace_files(MAIN_BRANCH, files).await;
        let snapshot_ids = before.snapshots().map(|old| old.snapshot_id()).collect();
        self.update(&[TableUpdate::RemoveSnapshots { snapshot_ids }])
            .await;
        for file in old_files {
            fs::remove_file(file).unwrap();
        }
    }
}
