//! The files sink, on a real file system. The tests of the file sink cover what both sinks share.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_base::subject::SubjectPattern;
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::{self as delivery, BatchOrder, Received, Sink as _, Turn};
use jetsink_message::envelope::{Envelope, Incarnation, SourceNames};
use jetsink_message::record::{PayloadMode, RecordContent};
use jetsink_sinks_files::*;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_kit::disk::Partition;
use jetsink_stages::policy::{Policy, PolicyRule, PolicySettings};
use jetsink_stages::{Gate, GateSettings, SizeLimits};
use tempfile::TempDir;

use super::{contents, retry, sequences, write_ok};

fn settings(directory: &Path) -> FilesSettings {
    FilesSettings {
        directory: directory.into(),
        ..FilesSettings::default()
    }
}

fn open(settings: &FilesSettings) -> FilesSink {
    retry(|| jetsink_sinks_files::open_sink(settings, &SourceNames::shared("ORDERS", "sink")))
}

#[tokio::test]
async fn files_conform() {
    for partition in [Partition::default(), Partition::parse("subject").unwrap()] {
        conformance::run(async || {
            let directory = TempDir::new().unwrap();
            let payload_mode = PayloadMode::JsonOnly;
            let settings = FilesSettings {
                payload_mode,
                partition: partition.clone(),
                ..settings(directory.path())
            };
            Rig {
                sink: Arc::new(open(&settings)),
                ordered: partition == Partition::default(),
                refused: Some(Envelope {
                    payload: "{\"n\":3,\"n\":3}".into(),
                    ..message(3)
                }),
                largest: large_message(2, 9 << 20),
                stored: Box::new(move || sequences(directory.path())),
            }
        })
        .await;
    }
}

/// An interrupted copy or a file system check leaves only the beginning of a file.
#[tokio::test]
async fn half_a_file_is_no_commit() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let settings = FilesSettings {
            record,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        let whole = contents(directory.path());
        for (name, keep) in whole.keys().zip([0, 4]) {
            fs::OpenOptions::new()
                .write(true)
                .open(directory.path().join(name))
                .unwrap()
                .set_len(keep)
                .unwrap();
        }
        write_ok(&sink, messages(1..=3)).await;
        assert_eq!(contents(directory.path()), whole);
    }
}

#[tokio::test]
async fn a_file_of_its_own_holds_the_payload_as_it_came() {
    let directory = TempDir::new().unwrap();
    let settings = FilesSettings {
        record: RecordContent::Payload,
        ..settings(directory.path())
    };
    let sink = open(&settings);
    let mut envelope = message(1);
    envelope.payload = Bytes::from_static(b"a\r\n{b");
    write_ok(&sink, vec![envelope.clone(), message(2)]).await;
    let files = contents(directory.path());
    assert_eq!(
        files.keys().next().unwrap(),
        &format!("ORDERS-{:020}-{}.payload", 1, envelope.stored_at.0)
    );
    assert_eq!(files.values().collect::<Vec<_>>(), ["a\r\n{b", "{\"n\":2}"]);
    drop(sink);
    let sink = open(&settings);
    envelope.payload = Bytes::from_static(b"never written");
    write_ok(&sink, vec![envelope]).await;
    assert_eq!(contents(directory.path()), files);
}

#[tokio::test]
async fn a_failed_rename_leaves_no_temporary_files() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    let name = format!("ORDERS-{:020}-{}.json", 1, message(1).stored_at.0);
    fs::create_dir(directory.path().join(name)).unwrap();
    assert_ne!(write_now(&sink, messages(1..=3)).await, []);
    for entry in fs::read_dir(directory.path().join(".jetsink")).unwrap() {
        let path = entry.unwrap().path();
        assert_ne!(path.extension().unwrap_or_default(), "tmp", "{path:?}");
    }
}

#[tokio::test]
async fn a_failure_late_in_a_large_batch_keeps_the_files_that_are_reported_as_stored() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    let name = format!("ORDERS-{:020}-{}.json", 200, message(200).stored_at.0);
    let obstacle = directory.path().join(name);
    fs::create_dir(&obstacle).unwrap();
    let failed = write_now(&sink, messages(1..=200)).await;
    fs::remove_dir(obstacle).unwrap();
    let first_failed = failed[0].0;
    assert!(first_failed > 1);
    assert_eq!(failed.last().unwrap().0, 200);
    assert_eq!(sequences(directory.path()), Vec::from_iter(1..first_failed));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn no_other_name_than_the_final_one_ever_appears() {
    use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    let watcher = inotify::init(CreateFlags::NONBLOCK).unwrap();
    for path in [directory.path(), &directory.path().join(".jetsink")] {
        inotify::add_watch(&watcher, path, WatchFlags::CREATE).unwrap();
    }
    write_ok(&sink, messages(1..=300)).await;
    assert_eq!(sink.probe().await, Ok(()));

    let mut buffer = [std::mem::MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(&watcher, &mut buffer);
    let mut names = Vec::new();
    while let Ok(event) = events.next() {
        names.push(event.file_name().unwrap().to_str().unwrap().to_owned());
    }
    assert_eq!(
        names,
        Vec::from_iter(contents(directory.path()).into_keys())
    );
}

#[tokio::test]
async fn a_planted_link_is_no_commit() {
    let directory = TempDir::new().unwrap();
    let target = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    let name = format!("ORDERS-{:020}-{}.json", 1, message(1).stored_at.0);
    symlink(target.path().join("victim"), directory.path().join(&name)).unwrap();
    write_ok(&sink, vec![message(1)]).await;
    assert_eq!(sequences(directory.path()), [1]);
    assert_eq!(fs::read_dir(target.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn files_in_the_date_directories_of_version_0_1_are_recognized() {
    let directory = TempDir::new().unwrap();
    let with = |template| FilesSettings {
        partition: Partition::parse(template).unwrap(),
        ..settings(directory.path())
    };
    // %D is a date with slashes, and it still names one directory.
    write_ok(&open(&with("{timestamp:%D}")), messages(1..=2)).await;
    write_ok(&open(&with("{timestamp:%m/%d/%y}")), messages(1..=3)).await;
    let count = |path| fs::read_dir(directory.path().join(path)).unwrap().count();
    assert_eq!((count("11%2F30%2F26"), count("11/30/26")), (2, 1));
}

#[tokio::test]
async fn stored_messages_are_found_in_every_kind_of_directory() {
    let always = || Timestamp(0)..=Timestamp(i64::MAX);
    for template in ["none", "subject", "day", "{timestamp:%Y}/{subject}"] {
        for record in [RecordContent::Full, RecordContent::Payload] {
            let directory = TempDir::new().unwrap();
            let partition = Partition::parse(template).unwrap();
            let settings = FilesSettings {
                record,
                partition,
                ..settings(directory.path())
            };
            write_ok(&open(&settings), messages(1..=3)).await;
            let sink = open(&settings);
            assert_eq!(
                sink.memory().remembers(message(2).identity()).await,
                Some(true),
                "{template}"
            );
            assert_eq!(
                sink.memory().remembers(message(4).identity()).await,
                Some(false)
            );
            let later = Timestamp(message(3).stored_at.0 + 1);
            let namesake = Envelope {
                stored_at: later,
                ..message(2)
            };
            assert_eq!(
                sink.memory().remembers(namesake.identity()).await,
                Some(false)
            );
            assert_eq!(
                sink.memory().count_remembered(2..=9, always()).await,
                Some(2),
                "{template}"
            );
            assert_eq!(
                sink.memory()
                    .count_remembered(1..=9, later..=Timestamp(i64::MAX))
                    .await,
                Some(0)
            );
            write_ok(&sink, messages([4])).await;
            assert_eq!(
                sink.memory().count_remembered(4..=4, always()).await,
                Some(1),
                "written after the listing"
            );
        }
    }
}

#[tokio::test]
async fn half_a_file_is_not_remembered_and_a_directory_that_is_away_gives_no_answer() {
    let outer = TempDir::new().unwrap();
    let directory = outer.path().join("sink");
    let sink = open(&settings(&directory));
    write_ok(&sink, messages([1])).await;
    let name = contents(&directory).into_keys().next().unwrap();
    fs::OpenOptions::new()
        .write(true)
        .open(directory.join(name))
        .unwrap()
        .set_len(9)
        .unwrap();
    assert_eq!(
        sink.memory().remembers(message(1).identity()).await,
        Some(false)
    );
    fs::rename(&directory, outer.path().join("away")).unwrap();
    assert_eq!(sink.memory().remembers(message(1).identity()).await, None);
    assert_eq!(
        sink.memory()
            .count_remembered(1..=1, Timestamp(0)..=Timestamp(i64::MAX))
            .await,
        None
    );
}

#[tokio::test]
async fn size_limit_policy_partition_and_encoder_share_one_parse() {
    let directory = TempDir::new().unwrap();
    let sink = open(&FilesSettings {
        partition: Partition::parse("{payload.region}/{payload.n}").unwrap(),
        ..settings(directory.path())
    });
    let mut rule = PolicyRule::new(SubjectPattern::parse(">").unwrap());
    rule.require_json = true;
    let gate = Gate::open(GateSettings {
        // So low that the stage encodes the record to measure it.
        size: SizeLimits {
            max_normalized_record_bytes: 1000,
            ..SizeLimits::default()
        },
        policy: Policy::Required(PolicySettings {
            only_warns: false,
            allow_unmatched: false,
            rules: vec![rule],
        }),
        ..GateSettings::default()
    })
    .unwrap();
    let envelope = Envelope {
        payload: r#"{"n":1,"region":"eu"}"#.into(),
        ..message(1)
    };

    let before = json::validations();
    let received = Received::new(envelope, Bytes::from_static(b"reply"), Incarnation(1));
    let batch = vec![jetsink_doubles::builders::admitted(received.screen(&gate)).unwrap()];
    let timeout = Duration::from_secs(30);
    let outcome = delivery::write(batch, &sink, Turn::now(), timeout, BatchOrder::Kept).await;

    assert_eq!(json::validations() - before, 1);
    assert_eq!(outcome.committed.len(), 1);
    assert!(directory.path().join("eu/1").is_dir());
}
