//! What operators do with files: gzip, mv, cp, ln, rm, logrotate. Only records that the operator
//! removes are lost.

use std::io::Write as _;
use std::os::unix::fs::symlink;

use jetsink_conformance::DEADLINE;

use super::*;

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Writes one closed segment with the messages 1, 2 and 3. Returns its path.
async fn closed_segment(settings: &FileSettings) -> PathBuf {
    let sink = open(settings);
    write_ok(&sink, messages(1..=3)).await;
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    drop(sink);
    let name = contents(&settings.directory).into_keys().next().unwrap();
    settings.directory.join(name)
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

#[tokio::test]
async fn a_compressed_file_that_holds_less_costs_no_record() {
    for compression in [Compression::None, Compression::Gzip, Compression::Zstd] {
        let directory = TempDir::new().unwrap();
        let settings = settings(directory.path());
        let raw = closed_segment(&settings).await;
        let text = fs::read(&raw).unwrap();
        let compressed = gzip(&text);
        let first_line = text.split_inclusive(|byte| *byte == b'\n').next().unwrap();
        for (number, other) in [
            b"".to_vec(),
            compressed[..compressed.len() / 2].to_vec(),
            gzip(first_line),
            b"junk".to_vec(),
        ]
        .iter()
        .enumerate()
        {
            let target = with_ending(&raw, ".gz");
            fs::write(&target, other).unwrap();
            let sink = reopen(&FileSettings {
                compression,
                ..settings.clone()
            });
            assert_eq!(sink.close(DEADLINE).await, Ok(()));
            drop(sink);
            assert_eq!(
                fs::read(&target).unwrap(),
                *other,
                "the operator's own file"
            );
            let kept = match compression {
                Compression::Zstd => {
                    zstd::decode_all(fs::File::open(with_ending(&raw, ".zst")).unwrap()).unwrap()
                }
                Compression::None | Compression::Gzip => fs::read(&raw).unwrap(),
            };
            assert_eq!(kept, text, "{compression:?} {number}");
        }
    }
}

#[tokio::test]
async fn a_compressed_file_that_came_while_the_daemon_ran_costs_no_record() {
    let directory = TempDir::new().unwrap();
    let settings = FileSettings {
        compression: Compression::Gzip,
        ..settings(directory.path())
    };
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    let target = with_ending(&open_segment(directory.path()).with_extension(""), ".gz");
    fs::write(&target, b"torn").unwrap();
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    fs::remove_file(target).unwrap();
    assert_eq!(sequences(directory.path()), [1, 2, 3]);
}

#[tokio::test]
async fn who_keeps_both_files_keeps_both() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let raw = closed_segment(&settings).await;
    fs::write(with_ending(&raw, ".gz"), gzip(&fs::read(&raw).unwrap())).unwrap();
    let sink = reopen(&settings);
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    assert!(raw.exists() && with_ending(&raw, ".gz").exists());
}

/// An operator copies the open segment to the name that the segment will have when it is closed.
#[tokio::test]
async fn a_copy_of_the_open_segment_does_not_take_its_place() {
    for crash in [true, false] {
        for record in [RecordContent::Full, RecordContent::Payload] {
            for ending in ["", ".gz"] {
                let directory = TempDir::new().unwrap();
                let settings = FileSettings {
                    record,
                    ..settings(directory.path())
                };
                let sink = open(&settings);
                write_ok(&sink, messages(1..=3)).await;
                let open = open_segment(directory.path());
                let copy = with_ending(&open.with_extension(""), ending);
                let text = fs::read(&open).unwrap();
                fs::write(&copy, if ending.is_empty() { text } else { gzip(&text) }).unwrap();
                write_ok(&sink, messages(4..=6)).await;
                if !crash {
                    assert_eq!(sink.close(DEADLINE).await, Ok(()));
                }
                drop(sink);
                let sink = reopen(&settings);
                write_ok(&sink, messages(1..=7)).await;
                if !ending.is_empty() {
                    fs::remove_file(copy).unwrap();
                }
                assert_eq!(sink.close(DEADLINE).await, Ok(()));
                let lines: Vec<_> = contents(directory.path()).into_values().collect();
                assert_eq!(
                    lines.concat().lines().count(),
                    7,
                    "crash: {crash}, {record:?} {ending:?}: {lines:?}"
                );
            }
        }
    }
}

/// Another file has the final name of the segment. jetsink does not replace this file.
#[tokio::test(start_paused = true)]
async fn a_segment_whose_final_name_is_taken_stays_where_it_is() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            rotate_bytes: ByteSize(1),
            record,
            ..settings(directory.path())
        };
        let sink = open(&FileSettings {
            rotate_bytes: ByteSize(1 << 20),
            ..settings.clone()
        });
        write_ok(&sink, messages(1..=3)).await;
        let open = open_segment(directory.path());
        let text = fs::read(&open).unwrap();
        let other = open.with_extension("");
        fs::write(&other, "notes\n").unwrap();
        tokio::time::advance(settings.rotate_age.0).await;
        sink.memory().note_ack_floor(10).await;
        tokio::time::advance(settings.dedup_horizon.0 * 2).await;
        sink.memory().note_ack_floor(10).await;
        drop(sink);
        let sink = reopen(&settings);
        assert_eq!(fs::read(&other).unwrap(), b"notes\n");
        assert_eq!(fs::read(&open).unwrap(), text);
        fs::remove_file(&other).unwrap();
        if record == RecordContent::Full {
            sink.memory().note_ack_floor(10).await;
        } else {
            assert_eq!(sink.close(DEADLINE).await, Ok(()));
        }
        assert_eq!(fs::read(&other).unwrap(), text);
        assert!(!open.exists());
    }
}

/// The operator renames the open segment, as logrotate does, or makes a hard link for a backup and
/// removes the segment. Later records go to a new segment.
#[tokio::test]
async fn an_open_segment_that_was_moved_gets_no_more_records() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let elsewhere = TempDir::new_in(directory.path().parent().unwrap()).unwrap();
        let settings = FileSettings {
            record,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        fs::rename(
            open_segment(directory.path()),
            elsewhere.path().join("rotated"),
        )
        .unwrap();
        write_ok(&sink, messages(4..=6)).await;
        let now = open_segment(directory.path());
        fs::hard_link(&now, elsewhere.path().join("backup")).unwrap();
        fs::remove_file(&now).unwrap();
        write_ok(&sink, messages(1..=9)).await;
        assert_eq!(
            contents(directory.path())
                .into_values()
                .collect::<String>()
                .lines()
                .count(),
            3
        );
        assert_eq!(
            fs::read_to_string(elsewhere.path().join("rotated"))
                .unwrap()
                .lines()
                .count(),
            3
        );
        assert_eq!(
            fs::read_to_string(elsewhere.path().join("backup"))
                .unwrap()
                .lines()
                .count(),
            3
        );
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=10)).await;
        assert_eq!(
            contents(directory.path())
                .into_values()
                .collect::<String>()
                .lines()
                .count(),
            4
        );
    }
}

/// logrotate with `copytruncate` empties the open segment, or somebody writes to it.
#[tokio::test]
async fn an_open_segment_that_was_changed_is_left_as_it_is() {
    for (change, left) in [("", 0), ("{\"a\":", 0), ("whole", 4)] {
        let directory = TempDir::new().unwrap();
        let settings = settings(directory.path());
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        let open = open_segment(directory.path());
        let text = if change == "whole" {
            fs::read_to_string(&open).unwrap() + "{}\n"
        } else {
            change.into()
        };
        fs::write(&open, &text).unwrap();
        write_ok(&sink, messages(4..=6)).await;
        let found = |directory| contents(directory).into_values().collect::<Vec<_>>();
        assert_eq!(found(directory.path())[0], text);
        assert_eq!(found(directory.path())[1].lines().count(), 3);
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=7)).await;
        assert_eq!(found(directory.path())[0], text);
        assert_eq!(
            found(directory.path()).concat().matches('\n').count(),
            left + 4
        );
    }
}

/// The operator moves old directories to another disk and leaves links in their place.
#[tokio::test]
async fn a_partition_that_was_moved_behind_a_link_does_not_keep_the_daemon_from_starting() {
    for partition in [
        Partition::parse("day").unwrap(),
        Partition::parse("subject").unwrap(),
    ] {
        for crash in [true, false] {
            let directory = TempDir::new().unwrap();
            let archive = TempDir::new().unwrap();
            let settings = FileSettings {
                partition: partition.clone(),
                ..settings(directory.path())
            };
            let sink = open(&settings);
            write_ok(&sink, vec![message(3)]).await;
            if !crash {
                assert_eq!(sink.close(DEADLINE).await, Ok(()));
            }
            drop(sink);
            let name = if partition == Partition::parse("day").unwrap() {
                "2026-11-30"
            } else {
                "orders.0"
            };
            let moved = archive.path().join(name);
            fs::rename(directory.path().join(name), &moved).unwrap();
            symlink(&moved, directory.path().join(name)).unwrap();
            let sink = reopen(&settings);
            let mut later = message(4);
            later.stored_at = later.stored_at.plus(Duration::from_secs(86_400));
            write_ok(&sink, vec![later]).await;
            assert_eq!(sequences(&moved), [3]);
        }
    }
}

/// A link has the name of the directory that jetsink wants to write to. The sink is down, and
/// jetsink rejects no message.
#[tokio::test]
async fn a_day_behind_a_link_is_nobodys_fault() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let directory = TempDir::new().unwrap();
        let archive = TempDir::new().unwrap();
        let sink = open_as(
            layout,
            &FileSettings {
                partition: Partition::parse("day").unwrap(),
                ..settings(directory.path())
            },
        );
        symlink(archive.path(), directory.path().join("2026-11-30")).unwrap();
        let failed = write_now(&*sink, vec![message(3)]).await;
        assert!(
            matches!(failed[..], [(3, Fault::SinkDown { .. })]),
            "{failed:?}"
        );
        assert!(matches!(sink.probe().await, Err(Fault::SinkDown { .. })));
        fs::remove_file(directory.path().join("2026-11-30")).unwrap();
        assert_eq!(sink.probe().await, Ok(()));
        write_ok(&*sink, vec![message(3)]).await;
    }
}

#[tokio::test]
async fn a_removed_lock_lets_no_second_writer_in() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let directory = TempDir::new().unwrap();
        let settings = settings(directory.path());
        let sink = open_as(layout, &settings);
        write_ok(&*sink, messages(1..=3)).await;
        for name in [".jetsink/lock", ".jetsink"] {
            let path = directory.path().join(name);
            if path.is_dir() {
                fs::remove_dir_all(path).unwrap()
            } else {
                fs::remove_file(path).unwrap()
            }
            let second = try_open_as(layout, &settings);
            assert!(
                matches!(second, Err(OpenError::Locked(_))),
                "without {name}: {second:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_removed_index_costs_no_record() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            record,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        fs::remove_file(&indexes(directory.path())[0]).unwrap();
        write_ok(&sink, messages(4..=6)).await;
        drop(sink);
        let _sink = reopen(&settings);
        assert_eq!(
            contents(directory.path())
                .into_values()
                .collect::<String>()
                .lines()
                .count(),
            6,
            "{record:?}"
        );
    }
}

/// After a failed write the index can still contain a batch that jetsink must cut off. Until then
/// the sink does not say that it has these messages.
#[tokio::test]
async fn data_that_awaits_truncation_is_not_remembered() {
    let outer = TempDir::new().unwrap();
    let directory = outer.path().join("records");
    let sink = open(&settings(&directory));
    write_ok(&sink, messages(1..=3)).await;
    // Another message with the same sequence: the stream was deleted and created again.
    let mut again = message(2);
    again.stored_at = again.stored_at.plus(Duration::from_secs(60));
    let identity = again.identity();
    let moved = outer.path().join("moved");
    {
        let mut store = sink.store.lock().await;
        let mut frame = Vec::new();
        super::super::index::encode_batch(100, 7, &[identity], &mut frame);
        let index = &indexes(&directory)[0];
        fs::OpenOptions::new()
            .append(true)
            .open(index)
            .unwrap()
            .write_all(&frame)
            .unwrap();
        fs::rename(&directory, &moved).unwrap();
        store.abandon_damaged_segment(&"".into());
    }
    assert_eq!(
        sink.memory().remembers(identity).await,
        None,
        "the directory is away, so the sink cannot look"
    );
    let always = Timestamp(i64::MIN)..=Timestamp(i64::MAX);
    assert_eq!(sink.memory().count_remembered(1..=3, always).await, None);
    fs::rename(&moved, &directory).unwrap();
    assert_eq!(sink.memory().remembers(identity).await, Some(false));
    assert_eq!(
        sink.memory().remembers(message(2).identity()).await,
        Some(true)
    );
}

/// jetsink asks this way when it knows the sequences and not when the stream stored them.
#[tokio::test]
async fn messages_of_an_earlier_stream_are_not_counted_as_remembered() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    let again = message(2).stored_at.plus(Duration::from_secs(60));
    let mut recreated = message(2);
    recreated.stored_at = again;
    write_ok(&sink, messages(1..=5)).await;
    write_ok(&sink, vec![recreated]).await;
    let (always, end) = (Timestamp(i64::MIN), Timestamp(i64::MAX));
    assert_eq!(
        sink.memory().count_remembered(2..=9, always..=end).await,
        Some(4),
        "each sequence counts once"
    );
    assert_eq!(
        sink.memory().count_remembered(1..=9, again..=end).await,
        Some(1)
    );
    assert_eq!(
        sink.memory().count_remembered(3..=3, again..=end).await,
        Some(0)
    );
    assert_eq!(
        sink.memory().count_remembered(6..=9, always..=end).await,
        Some(0)
    );
}

/// A file of somebody else has a name like a segment.
#[tokio::test]
async fn a_file_of_somebody_else_is_not_destroyed() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        for text in ["notes", "notes\n", "{\"a\":1}\nnotes"] {
            let directory = TempDir::new().unwrap();
            let settings = FileSettings {
                record,
                ..settings(directory.path())
            };
            closed_segment(&settings).await;
            fs::write(directory.path().join("mine.ndjson.open"), text).unwrap();
            drop(reopen(&settings));
            assert_eq!(
                fs::read_to_string(directory.path().join(".jetsink/orphans/mine.ndjson.open"))
                    .unwrap(),
                text
            );
        }
    }
}
