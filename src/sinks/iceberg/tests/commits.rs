//! Each message gets one row, whatever happens around its commit.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use iceberg::TableUpdate;
use jetsink_conformance::write_now;
use jetsink_delivery::Sink as _;
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_kit::conformance::messages;

use super::faulty::Mishap;
use super::lake::{Lake, main_at, path};
use crate::catalog::CatalogError;

const UNPARTITIONED: &str = "partition = []";

fn unknown() -> CatalogError {
    CatalogError::Unknown("503".into())
}

fn forbidden() -> CatalogError {
    CatalogError::Down("403".into())
}

#[tokio::test]
async fn a_daemon_that_dies_between_commit_and_acknowledgement_leaves_no_duplicate() {
    let lake = Lake::new();
    lake.start("").await.write(1..=10).await;
    lake.start("").await.write(4..=15).await;
    lake.assert_has(1..=15);
    lake.start("").await.write(1..=15).await;
    assert_eq!(lake.metadata().snapshots().len(), 2);
}

#[tokio::test]
async fn a_daemon_that_was_frozen_before_its_commit_adds_only_what_is_still_missing() {
    let lake = Lake::new();
    let zombie = lake.start("").await;
    let successor = lake.start("").await;
    let (is_frozen, thaw) = zombie.catalog.freeze();
    tokio::join!(zombie.write(1..=10), async {
        is_frozen.await.unwrap();
        successor.write(6..=20).await;
        thaw.send(()).unwrap();
    });
    lake.assert_has(1..=20);
}

#[tokio::test]
async fn a_commit_that_has_landed_is_neither_repeated_nor_cleaned_up_whatever_the_response() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    let mut last = 0;
    for mishap in [
        Mishap::Repeated,
        Mishap::Applied(unknown()),
        Mishap::Applied(CatalogError::Rejected("400".to_owned())),
    ] {
        daemon.catalog.plan(mishap);
        daemon.write(last + 1..=last + 5).await;
        last += 5;
        lake.assert_has(1..=last);
    }
    assert_eq!(lake.files("data", "").len(), 3);
}

#[tokio::test]
async fn a_lost_commit_is_made_again_with_the_same_files() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.catalog.plan(Mishap::Lost(unknown()));
    daemon.write(1..=5).await;
    daemon.catalog.plan(Mishap::Lost(forbidden()));
    assert!(matches!(daemon.fail(6..=9).await, Fault::SinkDown { .. }));
    daemon.write(6..=9).await;
    lake.assert_has(1..=9);
    assert_eq!(lake.files("data", "").len(), 2);
}

#[tokio::test]
async fn files_that_a_cleaner_removed_during_an_outage_are_written_again() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.catalog.plan(Mishap::Lost(forbidden()));
    daemon.fail(1..=5).await;
    for orphan in lake.files("data", "") {
        fs::remove_file(orphan).unwrap();
    }
    daemon.write(1..=5).await;
    lake.assert_has(1..=5);
}

#[tokio::test]
async fn files_that_have_waited_for_an_hour_are_not_committed() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.catalog.plan(Mishap::Lost(forbidden()));
    daemon.fail(1..=5).await;
    let old = lake.files("data", "");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3601)).await;
    tokio::time::resume();
    daemon.write(1..=5).await;
    assert!(!old.contains(&path(lake.data_files()[0].file_path())));
}

#[tokio::test]
async fn expired_credentials_stop_the_sink_until_the_catalog_takes_new_ones() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    *daemon.catalog.outage.lock() = Some(CatalogError::Down("401".into()));
    assert_eq!(daemon.fail(1..=5).await, Fault::sink_down("401"));
    assert!(daemon.sink.probe().await.is_err());
    assert!(lake.files("", "/data").is_empty());
    *daemon.catalog.outage.lock() = None;
    assert_eq!(daemon.sink.probe().await, Ok(()));
    daemon.write(1..=5).await;
    lake.assert_has(1..=5);
}

#[tokio::test]
async fn a_busy_catalog_throttles_and_one_that_rejects_twice_is_down() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.catalog.plan(Mishap::Lost(CatalogError::Throttled {
        detail: "429".into(),
        retry_after: None,
    }));
    assert_eq!(daemon.fail(1..=5).await, Fault::throttled("429"));
    for _ in 0..2 {
        let rejected = CatalogError::Rejected("400".to_owned());
        daemon.catalog.plan(Mishap::Lost(rejected));
    }
    assert_eq!(daemon.fail(1..=5).await, Fault::sink_down("400"));
}

#[tokio::test]
async fn messages_are_found_after_compaction_and_expiry() {
    let lake = Lake::new();
    let daemon = lake.start(UNPARTITIONED).await;
    daemon.write(1..=10).await;
    daemon.write(11..=20).await;
    lake.compact(1..=20).await;
    daemon.write(5..=25).await;
    lake.assert_has(1..=25);
    assert!(daemon.alarms().is_empty());

    // A file of this size is searched by its row groups.
    lake.compact(1..=100_500).await;
    daemon.write(100_490..=100_510).await;
    lake.start(UNPARTITIONED).await.write(995..=1005).await;
    assert!(lake.sequences().into_iter().eq(1..=100_510));
}

#[tokio::test]
async fn a_commit_goes_on_top_of_a_compaction_that_overtakes_it() {
    let lake = Lake::new();
    let daemon = lake.start(UNPARTITIONED).await;
    daemon.write(1..=10).await;
    let (is_frozen, thaw) = daemon.catalog.freeze();
    tokio::join!(daemon.write(8..=15), async {
        is_frozen.await.unwrap();
        let compacted = lake.foreign_file(1..=10);
        lake.replace_files("main", vec![compacted]).await;
        thaw.send(()).unwrap();
    });
    lake.assert_has(1..=15);
}

#[tokio::test]
async fn a_commit_to_another_branch_only_delays_the_commit() {
    let lake = Lake::new();
    let daemon = lake.start(UNPARTITIONED).await;
    daemon.write(1..=5).await;
    let (is_frozen, thaw) = daemon.catalog.freeze();
    tokio::join!(daemon.write(6..=10), async {
        is_frozen.await.unwrap();
        let file = lake.foreign_file(1..=10);
        lake.replace_files("experiment", vec![file]).await;
        thaw.send(()).unwrap();
    });
    lake.assert_has(1..=10);
}

#[tokio::test]
async fn the_messages_of_a_recreated_stream_and_of_another_stream_are_new() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.write(1..=2).await;
    let mut recreated = messages(1..=2);
    for message in &mut recreated {
        message.stored_at.0 += 1;
    }
    assert_eq!(write_now(&daemon.sink, recreated).await, []);
    let other = lake.try_start("", "REFUNDS").await.unwrap();
    let source = SourceNames::shared("REFUNDS", "sink");
    let refunds = messages(1..=2).into_iter().map(|message| Envelope {
        source: Arc::clone(&source),
        ..message
    });
    let refunds: Vec<_> = refunds.collect();
    for _ in 0..2 {
        assert_eq!(write_now(&other.sink, refunds.clone()).await, []);
    }
    assert_eq!(lake.sequences(), [1, 1, 1, 2, 2, 2]);
}

#[tokio::test]
async fn a_file_that_cannot_be_read_never_means_that_its_messages_are_missing() {
    let lake = Lake::new();
    lake.start("").await.write(1..=5).await;
    let file = path(lake.data_files()[0].file_path());
    let content = fs::read(&file).unwrap();
    fs::write(&file, vec![0; content.len()]).unwrap();
    let daemon = lake.start("").await;
    let fault = daemon.fail(5..=6).await;
    assert!(fault.detail().contains(file.to_str().unwrap()), "{fault:?}");
    // New messages are beyond the bounds of the file, so it is not read.
    daemon.write(6..=7).await;
    fs::write(&file, content).unwrap();
    lake.assert_has(1..=7);
}

#[tokio::test]
async fn a_confirmed_commit_that_the_table_loses_is_reported_once() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    daemon.write(1..=5).await;
    daemon.catalog.plan(Mishap::Forgotten);
    daemon.write(6..=9).await;
    daemon.write(10..=12).await;
    let alarms = daemon.alarms();
    assert_eq!(alarms.len(), 1);
    assert!(alarms[0].contains("sequences 6 and 9"), "{alarms:?}");

    let before = lake.head();
    daemon.write(13..=14).await;
    lake.update(&[main_at(before)]).await;
    assert_eq!(daemon.sink.close(Duration::from_secs(60)).await, Ok(()));
    assert!(daemon.alarms()[0].contains("sequences 13 and 14"));
}

#[tokio::test]
async fn another_table_of_the_same_name_is_not_written_to() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    let uuid = uuid::Uuid::new_v4();
    lake.update(&[TableUpdate::AssignUuid { uuid }]).await;
    assert!(daemon.fail(1..=2).await.detail().contains("was replaced"));
}
