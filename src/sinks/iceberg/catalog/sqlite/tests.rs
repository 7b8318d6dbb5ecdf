use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::join_all;
use iceberg::spec::{NestedField, PrimitiveType, Schema, Type, UnboundPartitionSpec};
use iceberg::{TableRequirement, TableUpdate};

use super::DELETE_AFTER_COMMIT;
use crate::catalog::{Catalog, CatalogError, CatalogSettings, NewTable};

fn open(directory: &Path) -> Arc<dyn Catalog> {
    CatalogSettings::in_directory(directory, "shop.orders")
        .open()
        .unwrap()
}

fn new_table() -> NewTable {
    let field = NestedField::required(1, "id", Type::Primitive(PrimitiveType::Long));
    let properties = [
        (DELETE_AFTER_COMMIT, "true"),
        ("write.metadata.previous-versions-max", "2"),
    ];
    NewTable {
        schema: Schema::builder()
            .with_fields([Arc::new(field)])
            .build()
            .unwrap(),
        partition_spec: UnboundPartitionSpec::default(),
        properties: properties
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    }
}

fn set(key: &str) -> [TableUpdate; 1] {
    let updates = HashMap::from([(key.to_owned(), "set".to_owned())]);
    [TableUpdate::SetProperties { updates }]
}

#[tokio::test]
async fn every_confirmed_commit_of_racing_writers_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let lake = directory.path().join("lake");
    assert!(open(&lake).load().await.unwrap().is_none());
    assert!(!lake.exists());

    let table = new_table();
    let writers: Vec<_> = (0..4).map(|_| open(&lake)).collect();
    let created = join_all(writers.iter().map(|writer| writer.create(&table))).await;
    assert_eq!(created.iter().filter(|result| result.is_ok()).count(), 1);

    let commits = writers
        .iter()
        .enumerate()
        .map(|(number, writer)| async move {
            let update = set(&format!("writer-{number}"));
            while let Err(error) = writer.commit(&[], &update).await {
                assert!(matches!(error, CatalogError::Conflict(_)), "{error}");
            }
        });
    join_all(commits).await;
    let metadata = open(&lake).load().await.unwrap().unwrap();
    assert_eq!(metadata.properties().len(), table.properties.len() + 4);
    // The current version, two before it, and the hint.
    assert_eq!(
        fs::read_dir(lake.join("shop/orders/metadata"))
            .unwrap()
            .count(),
        4
    );

    let stale = [TableRequirement::RefSnapshotIdMatch {
        r#ref: "main".to_owned(),
        snapshot_id: Some(1),
    }];
    let result = open(&lake).commit(&stale, &set("late")).await;
    assert!(matches!(result, Err(CatalogError::Conflict(_))));
}

#[tokio::test]
async fn a_sink_corrects_the_hint_that_a_crash_left_behind() {
    let directory = tempfile::tempdir().unwrap();
    let hint = directory
        .path()
        .join("shop/orders/metadata/version-hint.text");
    let catalog = open(directory.path());
    catalog.create(&new_table()).await.unwrap();
    let stale = fs::read_to_string(&hint).unwrap();
    catalog.commit(&[], &set("key")).await.unwrap();
    let current = fs::read_to_string(&hint).unwrap();
    assert!(current.starts_with("00001-"), "{current}");

    fs::write(&hint, &stale).unwrap();
    let settings = CatalogSettings::in_directory(directory.path(), "shop.orders");
    settings.open_to_read().unwrap().load().await.unwrap();
    assert_eq!(fs::read_to_string(&hint).unwrap(), stale);
    open(directory.path()).load().await.unwrap();
    assert_eq!(fs::read_to_string(&hint).unwrap(), current);
}

#[tokio::test]
async fn a_damaged_catalog_is_never_taken_for_a_missing_table() {
    let directory = tempfile::tempdir().unwrap();
    open(directory.path()).create(&new_table()).await.unwrap();
    fs::remove_dir_all(directory.path().join("shop")).unwrap();
    let result = open(directory.path()).load().await;
    assert!(matches!(result, Err(CatalogError::Down(_))));

    fs::write(directory.path().join("catalog.db"), [b'x'; 512]).unwrap();
    let result = open(directory.path()).load().await;
    assert!(matches!(result, Err(CatalogError::Down(_))));
}

/// A table with two versions and a manifest.
async fn filled(directory: &Path) -> Arc<dyn Catalog> {
    let catalog = open(directory);
    catalog.create(&new_table()).await.unwrap();
    catalog.commit(&[], &set("first")).await.unwrap();
    fs::write(directory.join("shop/orders/metadata/snap-1.avro"), "").unwrap();
    catalog
}

async fn refusal(directory: &Path) -> String {
    open(directory).load().await.unwrap_err().to_string()
}

#[tokio::test]
async fn a_lost_catalog_is_not_taken_for_a_missing_table_unless_the_table_had_no_rows() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = directory.path().join("shop/orders/metadata");
    filled(directory.path()).await;
    fs::remove_file(directory.path().join("catalog.db")).unwrap();
    fs::remove_file(metadata.join("version-hint.text")).unwrap();
    assert!(
        refusal(directory.path())
            .await
            .contains("holds a table with rows")
    );

    fs::remove_file(metadata.join("snap-1.avro")).unwrap();
    assert!(open(directory.path()).load().await.unwrap().is_none());
}

#[tokio::test]
async fn a_copied_lake_is_refused_and_a_moved_catalog_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let [lake, copy, link, moved] =
        ["lake", "copy", "link", "moved"].map(|name| directory.path().join(name));
    filled(&lake).await;
    let copied = std::process::Command::new("cp")
        .arg("-R")
        .args([&lake, &copy])
        .status();
    assert!(copied.unwrap().success());
    assert!(refusal(&copy).await.contains("is a copy of the table"));

    std::os::unix::fs::symlink(&lake, &link).unwrap();
    open(&link).commit(&[], &set("linked")).await.unwrap();
    fs::create_dir(&moved).unwrap();
    fs::rename(lake.join("catalog.db"), moved.join("catalog.db")).unwrap();
    open(&moved).commit(&[], &set("moved")).await.unwrap();
}

#[tokio::test]
async fn of_two_copies_of_a_catalog_only_the_first_to_commit_continues() {
    let directory = tempfile::tempdir().unwrap();
    let [lake, backup] = ["lake", "backup"].map(|name| directory.path().join(name));
    let original = filled(&lake).await;
    fs::create_dir(&backup).unwrap();
    fs::copy(lake.join("catalog.db"), backup.join("catalog.db")).unwrap();
    let running = open(&backup);
    running.load().await.unwrap();

    original.commit(&[], &set("second")).await.unwrap();
    let error = running.commit(&[], &set("fork")).await.unwrap_err();
    assert!(error.to_string().contains("outdated backup"), "{error}");
    assert!(refusal(&backup).await.contains("outdated backup"));
    for key in ["third", "fourth"] {
        original.commit(&[], &set(key)).await.unwrap();
    }
    assert!(
        refusal(&backup)
            .await
            .contains("#a-lost-or-outdated-catalog")
    );
}
