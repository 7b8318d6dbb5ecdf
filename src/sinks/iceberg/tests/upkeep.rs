//! The metadata stays small, and nothing that a snapshot needs is deleted.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::time::Duration;

use iceberg::spec::{
    ManifestStatus, Operation, Snapshot, SnapshotRetention, Summary, TableMetadata,
};
use tokio::time::Instant;

use super::faulty::Mishap;
use super::lake::{Daemon, Lake, branch, manifests_of, path, read_manifest, reference};
use crate::catalog::CatalogError;
use crate::expiry::{self, CREATED_BY_PROPERTY};

const MAX_AGE: &str = "history.expire.max-snapshot-age-ms";
const MIN_SNAPSHOTS: &str = "history.expire.min-snapshots-to-keep";

/// The manifests and manifest lists of all snapshots.
fn referenced(lake: &Lake) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for snapshot in lake.metadata().snapshots() {
        files.insert(path(snapshot.manifest_list()));
        let manifests = manifests_of(snapshot).into_iter();
        files.extend(manifests.map(|manifest| path(&manifest.manifest_path)));
    }
    files
}

/// Makes every snapshot old enough to expire.
async fn expire_at_once(lake: &Lake) {
    lake.set(MAX_AGE, "-3600000").await;
}

async fn commit_each(daemon: &Daemon, sequences: std::ops::RangeInclusive<u64>) {
    for sequence in sequences {
        daemon.write(sequence..=sequence).await;
    }
}

fn snapshots(lake: &Lake) -> usize {
    lake.metadata().snapshots().len()
}

/// With `JETSINK_ICEBERG_COMMITS=2000`, this also compares the times of early and late commits.
#[tokio::test]
async fn the_metadata_and_the_time_of_a_commit_do_not_grow_with_the_table() {
    let commits = std::env::var("JETSINK_ICEBERG_COMMITS");
    let commits: u64 = commits.map_or(115, |count| count.parse().unwrap());
    let lake = Lake::new();
    let mut daemon = lake.start("").await;
    expire_at_once(&lake).await;
    lake.set(MIN_SNAPSHOTS, "100").await;
    let mut times = Vec::new();
    for sequence in 1..=commits {
        // Upkeep that counted commits would never run for a daemon that restarts often.
        if sequence < 115 && sequence % 7 == 0 {
            daemon = lake.start("").await;
        }
        let began = Instant::now();
        daemon.write(sequence..=sequence).await;
        times.push(began.elapsed());
    }
    lake.assert_has(1..=commits);
    assert_eq!(snapshots(&lake), 100);
    assert_eq!(lake.files("metadata", ".metadata.json").len(), 10);
    assert_eq!(lake.files("metadata", ".avro"), referenced(&lake));
    assert!(u64::try_from(lake.manifests().len()).unwrap() <= 30 + commits / 1000);
    let metadata = lake.metadata();
    let summary = metadata.current_snapshot().unwrap().summary();
    let total = &summary.additional_properties["total-records"];
    assert_eq!(*total, commits.to_string());

    let files = lake.files("metadata", "").into_iter();
    let bytes: u64 = files.map(|file| file.metadata().unwrap().len()).sum();
    assert!(bytes < 100_000_000);
    if times.len() >= 2000 {
        let early = median(&times[200..300]);
        let late = median(&times[1900..2000]);
        println!("commits 201 to 300: {early:?}; 1,901 to 2,000: {late:?}; {bytes} bytes");
        assert!(late <= 2 * early);
    }
}

/// The table with this many snapshots of one moment. The one at `compaction` replaces files.
fn with_history(table: &TableMetadata, snapshots: i64, compaction: i64) -> TableMetadata {
    let mut builder = table.clone().into_builder(None);
    for number in 1..=snapshots {
        let operation = if number == compaction {
            Operation::Replace
        } else {
            Operation::Append
        };
        let snapshot = Snapshot::builder()
            .with_snapshot_id(number)
            .with_parent_snapshot_id((number > 1).then_some(number - 1))
            .with_sequence_number(number)
            .with_timestamp_ms(table.last_updated_ms())
            .with_manifest_list("list")
            .with_summary(Summary {
                operation,
                additional_properties: HashMap::new(),
            });
        builder = builder
            .set_branch_snapshot(snapshot.build(), "main")
            .unwrap();
    }
    builder.build().unwrap().metadata
}

#[tokio::test]
async fn expiry_keeps_the_last_day_and_what_another_engine_needs_up_to_a_bound() {
    let lake = Lake::new();
    lake.start("").await;
    let table = lake.metadata();
    for (snapshots, compaction, hours_later, expired) in [
        (110, 0, 23, 0),
        (110, 0, 25, 11),
        (110, 6, 25, 4),
        (2002, 0, 0, 3),
        (2002, 2, 25, 3),
    ] {
        let metadata = with_history(&table, snapshots, compaction);
        let now_ms = table.last_updated_ms() + hours_later * 3_600_000;
        let chosen = expiry::choose(&metadata, &HashMap::new(), now_ms);
        let chosen: Vec<_> = chosen.iter().map(|one| one.sequence_number()).collect();
        assert_eq!(
            chosen,
            (1..=expired).collect::<Vec<_>>(),
            "{snapshots} {compaction}"
        );
    }
}

fn median(times: &[Duration]) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    times[times.len() / 2]
}

#[tokio::test]
async fn a_merged_entry_keeps_the_snapshot_and_the_numbers_of_its_commit() {
    let lake = Lake::new();
    commit_each(&lake.start("").await, 1..=11).await;
    let manifests = lake.manifests();
    assert_eq!(manifests.len(), 2);
    assert_eq!(manifests[1].min_sequence_number, 1);
    let metadata = lake.metadata();
    let merged = read_manifest(&manifests[1]);
    assert_eq!(merged.entries().len(), 10);
    for entry in merged.entries() {
        let snapshot = metadata.snapshot_by_id(entry.snapshot_id.unwrap()).unwrap();
        assert_eq!(entry.status, ManifestStatus::Existing);
        assert!(snapshot.sequence_number() <= 10);
        assert_eq!(entry.sequence_number, Some(snapshot.sequence_number()));
        assert_eq!(entry.file_sequence_number, entry.sequence_number);
    }
}

#[tokio::test]
async fn tags_and_branches_keep_their_snapshots_and_manifests() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    commit_each(&daemon, 1..=2).await;
    let forked = lake.head();
    commit_each(&daemon, 3..=5).await;
    let tag = SnapshotRetention::Tag {
        max_ref_age_ms: None,
    };
    let tagged = reference("release", lake.head(), tag);
    lake.update(&[reference("fork", forked, branch()), tagged])
        .await;
    expire_at_once(&lake).await;
    commit_each(&daemon, 6..=14).await;
    let metadata = lake.metadata();
    let numbers = metadata.snapshots().map(|one| one.sequence_number());
    let expected = BTreeSet::from([1, 2, 5, 13, 14]);
    assert_eq!(numbers.collect::<BTreeSet<_>>(), expected);
    assert_eq!(lake.files("metadata", ".avro"), referenced(&lake));
    lake.assert_has(1..=14);
}

#[tokio::test]
async fn snapshots_expire_only_as_the_table_and_the_settings_allow() {
    let lake = Lake::new();
    let without_upkeep = lake.start("upkeep = false").await;
    let daemon = lake.start("").await;
    expire_at_once(&lake).await;
    commit_each(&without_upkeep, 1..=4).await;
    let mut commits = 4;
    for (property, forbidding, allowing) in [
        ("gc.enabled", "false", "true"),
        (CREATED_BY_PROPERTY, "spark", "jetsink"),
        (MAX_AGE, "86400000", "-3600000"),
        (MIN_SNAPSHOTS, "many", "4"),
    ] {
        lake.set(property, forbidding).await;
        commits += 1;
        daemon.write(commits..=commits).await;
        assert_eq!(u64::try_from(snapshots(&lake)), Ok(commits), "{property}");
        lake.set(property, allowing).await;
    }
    daemon.write(20..=20).await;
    assert_eq!(snapshots(&lake), 4);

    let retention = SnapshotRetention::branch(Some(5), None, None);
    lake.update(&[reference("main", lake.head(), retention)])
        .await;
    commit_each(&daemon, 21..=23).await;
    assert_eq!(snapshots(&lake), 5);
}

#[tokio::test]
async fn only_own_files_are_deleted_and_only_after_a_confirmed_expiry() {
    let lake = Lake::new();
    let daemon = lake.start("partition = []").await;
    daemon.write(1..=1).await;
    let file = lake.foreign_file(1..=1);
    lake.replace_files("main", vec![file]).await;
    let mut foreign = lake.files("metadata", ".avro");
    foreign.retain(|file| !file.to_str().unwrap().contains("jetsink-"));
    daemon.write(2..=2).await;
    expire_at_once(&lake).await;

    // A catalog that forbids the expiry still gets the rows.
    let before = lake.files("metadata", ".avro");
    let forbidden = CatalogError::Down("403".into());
    daemon.catalog.plan(Mishap::Lost(forbidden));
    daemon.write(3..=3).await;
    assert_eq!(snapshots(&lake), 4);
    assert!(lake.files("metadata", ".avro").is_superset(&before));

    daemon.write(4..=4).await;
    assert_eq!(snapshots(&lake), 2);
    let after = lake.files("metadata", ".avro");
    assert!(after.is_superset(&foreign));
    assert!(!after.is_superset(&before));
    assert_eq!(lake.files("data", "").len(), 5);
    lake.assert_has(1..=4);
}
