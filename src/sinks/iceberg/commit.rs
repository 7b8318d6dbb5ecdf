//! Prepares one attempt to commit: the manifests, the snapshot and the request for the catalog.

use std::collections::HashMap;

use futures_util::future::try_join_all;
use iceberg::spec::{
    DataFile, MAIN_BRANCH, ManifestEntry, ManifestFile, ManifestStatus, Operation, Snapshot,
    SnapshotRef, SnapshotReference, SnapshotRetention, Summary, TableMetadata,
};
use iceberg::{TableRequirement, TableUpdate};
use jetsink_base::clock::{Clock as _, SystemClock};
use serde::Deserialize;
use tracing::warn;
use uuid::Uuid;

use super::error::{FormatError, TableError};
use super::expiry::{self, Refs};
use super::storage::Storage;
use super::table::View;
use super::{locations, manifests, merge};

const CONCURRENT_READS: usize = 10;

/// What a commit does besides adding its files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upkeep {
    pub(super) merges: bool,
    pub(super) expires: bool,
}

/// A commit whose files are in the storage.
pub(super) struct Commit {
    pub(super) snapshot_id: i64,
    pub(super) requirements: Vec<TableRequirement>,
    pub(super) updates: Vec<TableUpdate>,
    pub(super) expired: Vec<SnapshotRef>,
}

impl Commit {
    /// The commit succeeds only while the head of `main` is that of the view.
    pub(super) async fn prepare(
        storage: &Storage,
        view: &View,
        files: &[DataFile],
        upkeep: Upkeep,
    ) -> Result<Self, TableError> {
        let metadata = &*view.metadata;
        let snapshot = new_snapshot(metadata, files);
        let snapshot_id = snapshot.snapshot_id();
        let mut list = view.lookup.current_manifests(metadata).await?.to_vec();
        if upkeep.merges
            && let Err(error) = merge_manifests(storage, view, snapshot_id, &mut list).await
            && !error.is_missing_file()
        {
            warn!(%error, "jetsink commits without merging the manifests of the table");
        }
        let entries = files.iter().map(added_entry).collect();
        let location = locations::new_manifest(metadata);
        let added = manifests::write(storage, location, &view.layout, snapshot_id, entries).await?;
        list.insert(0, added);
        manifests::write_list(storage, &snapshot, list).await?;

        let refs = refs_of(metadata).map_err(TableError::Unwritable)?;
        let expired = if upkeep.expires {
            expiry::choose(metadata, &refs, snapshot.timestamp_ms())
        } else {
            Vec::new()
        };
        Ok(Self {
            snapshot_id,
            requirements: requirements(metadata, &refs, &expired),
            updates: updates(snapshot, &refs, &expired),
            expired,
        })
    }
}

/// Replaces some manifests of the list by one. An error leaves the list as it was.
async fn merge_manifests(
    storage: &Storage,
    view: &View,
    snapshot_id: i64,
    list: &mut Vec<ManifestFile>,
) -> Result<(), TableError> {
    let positions = merge::choose(&view.metadata, list);
    let Some(&first) = positions.first() else {
        return Ok(());
    };
    let mut entries = Vec::new();
    for group in positions.chunks(CONCURRENT_READS) {
        let reads: Vec<_> = group
            .iter()
            .filter_map(|position| list.get(*position))
            .map(|manifest| manifests::read_live_entries(storage, manifest))
            .collect();
        let read = try_join_all(reads).await?;
        entries.extend(read.into_iter().flatten());
    }
    let location = locations::new_manifest(&view.metadata);
    let merged = manifests::write(storage, location, &view.layout, snapshot_id, entries).await?;
    for position in positions.into_iter().rev() {
        list.remove(position);
    }
    list.insert(first, merged);
    Ok(())
}

fn added_entry(file: &DataFile) -> ManifestEntry {
    ManifestEntry {
        status: ManifestStatus::Added,
        snapshot_id: None,
        sequence_number: None,
        file_sequence_number: None,
        data_file: file.clone(),
    }
}

fn new_snapshot(metadata: &TableMetadata, files: &[DataFile]) -> Snapshot {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    // A random positive id: the shift clears the sign bit.
    let snapshot_id = ((high ^ low) >> 1).cast_signed().max(1);
    // Catalogs refuse a snapshot that is older than the table, as it would be with a slow clock.
    let now_ms = SystemClock.now().0 / 1_000_000;
    Snapshot::builder()
        .with_snapshot_id(snapshot_id)
        .with_parent_snapshot_id(metadata.current_snapshot_id())
        .with_sequence_number(metadata.next_sequence_number())
        .with_timestamp_ms(now_ms.max(metadata.last_updated_ms()))
        .with_manifest_list(locations::new_manifest_list(metadata, snapshot_id))
        .with_summary(summary(metadata, files))
        .with_schema_id(metadata.current_schema_id())
        .build()
}

/// Some engines answer `count(*)` from the totals, so a total that the parent lacks is left out.
fn summary(metadata: &TableMetadata, files: &[DataFile]) -> Summary {
    let count = u64::try_from(files.len()).unwrap_or(u64::MAX);
    let records: u64 = files.iter().map(DataFile::record_count).sum();
    let bytes: u64 = files.iter().map(DataFile::file_size_in_bytes).sum();
    let parent = metadata.current_snapshot();
    let mut properties = HashMap::from([("engine-name".to_owned(), "jetsink".to_owned())]);
    for (name, added) in [
        ("data-files", count),
        ("records", records),
        ("files-size", bytes),
        ("delete-files", 0),
        ("position-deletes", 0),
        ("equality-deletes", 0),
    ] {
        if added > 0 {
            properties.insert(format!("added-{name}"), added.to_string());
        }
        let total = format!("total-{name}");
        let before = parent.map_or(Some(0), |parent| {
            let before = parent.summary().additional_properties.get(&total)?;
            before.parse::<u64>().ok()
        });
        if let Some(before) = before {
            properties.insert(total, before.saturating_add(added).to_string());
        }
    }
    Summary {
        operation: Operation::Append,
        additional_properties: properties,
    }
}

/// The crate shows the branches and tags of a table only in its JSON.
fn refs_of(metadata: &TableMetadata) -> Result<Refs, FormatError> {
    #[derive(Deserialize)]
    struct WithRefs {
        refs: Option<Refs>,
    }
    let parsed: WithRefs = serde_json::from_slice(&serde_json::to_vec(metadata)?)?;
    Ok(parsed.refs.unwrap_or_default())
}

fn requirements(
    metadata: &TableMetadata,
    refs: &Refs,
    expired: &[SnapshotRef],
) -> Vec<TableRequirement> {
    let mut requirements = vec![
        TableRequirement::UuidMatch {
            uuid: metadata.uuid(),
        },
        TableRequirement::RefSnapshotIdMatch {
            r#ref: MAIN_BRANCH.to_owned(),
            snapshot_id: metadata.current_snapshot_id(),
        },
    ];
    if !expired.is_empty() {
        // A tag or a branch that has moved meanwhile could hold one of these snapshots.
        let others = refs.iter().filter(|(name, _)| *name != MAIN_BRANCH);
        requirements.extend(
            others.map(|(name, reference)| TableRequirement::RefSnapshotIdMatch {
                r#ref: name.clone(),
                snapshot_id: Some(reference.snapshot_id),
            }),
        );
    }
    requirements
}

fn updates(snapshot: Snapshot, refs: &Refs, expired: &[SnapshotRef]) -> Vec<TableUpdate> {
    let retention = refs.get(MAIN_BRANCH).map_or_else(
        || SnapshotRetention::branch(None, None, None),
        |main| main.retention.clone(),
    );
    let reference = SnapshotReference::new(snapshot.snapshot_id(), retention);
    let mut updates = vec![
        TableUpdate::AddSnapshot { snapshot },
        TableUpdate::SetSnapshotRef {
            ref_name: MAIN_BRANCH.to_owned(),
            reference,
        },
    ];
    // Older catalogs take only one id in each update.
    updates.extend(expired.iter().map(|snapshot| TableUpdate::RemoveSnapshots {
        snapshot_ids: vec![snapshot.snapshot_id()],
    }));
    updates
}
