//! Real disks that are full, read-only or hidden. These tests need the right to mount.
//!
//! A child process of another test inherits all open files until its exec. So a closed file can
//! keep its space, or keep its disk busy, for a moment.

use std::process::Command;

use jetsink_conformance::DEADLINE;

use super::troubles::{is_down, large, tenants};
use super::*;

/// A file system of a fixed size. It is unmounted when dropped.
struct SmallDisk(TempDir);

impl SmallDisk {
    fn new(size: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"])
            .arg(directory.path())
            .output()
            .is_ok_and(|output| output.status.success());
        assert!(mounted, "this test needs the right to mount");
        Self(directory)
    }

    fn remount(&self, options: &str) {
        let mut mount = Command::new("mount");
        mount
            .args(["-o", &format!("remount,{options}")])
            .arg(self.0.path());
        let deadline = tokio::time::Instant::now() + DEADLINE;
        while !mount.status().unwrap().success() {
            assert!(
                tokio::time::Instant::now() < deadline,
                "the disk can be remounted with {options}"
            );
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _unmounted = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

struct Bound(PathBuf);

impl Drop for Bound {
    fn drop(&mut self) {
        let _unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test]
async fn a_full_disk_loses_nothing_and_shows_no_half_record() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let disk = SmallDisk::new("64k");
        let directory = disk.0.path().join(format!("{layout:?}"));
        let settings = settings(&directory);
        let sink = open_as(layout, &settings);
        let step = if layout == Layout::Segments { 20 } else { 4 };
        let mut start = 0;
        let down = loop {
            let failed = write_now(&*sink, large(start..start + step)).await;
            if !failed.is_empty() {
                break failed;
            }
            start += step;
        };
        assert!(start > 0 && start < 200);
        assert!(is_down(&down, "No space left"), "{down:?}");
        assert_eq!(down.len(), usize::try_from(step).unwrap());
        for _ in 0..3 {
            assert!(matches!(sink.probe().await, Err(Fault::SinkDown { .. })));
            assert!(is_down(
                &write_now(&*sink, large(start..start + step)).await,
                "No space left"
            ));
            assert_eq!(sequences(&directory), (0..start).collect::<Vec<_>>());
        }
        disk.remount("size=4m");
        assert_eq!(sink.probe().await, Ok(()));
        write_ok(&*sink, large(start..200)).await;
        assert_eq!(sequences(&directory), (0..200).collect::<Vec<_>>());
        assert_eq!(sink.close(DEADLINE).await, Ok(()));
        drop(sink);
        let sink = reopen_as(layout, &settings);
        write_ok(&*sink, large(0..201)).await;
        assert_eq!(sequences(&directory), (0..201).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_removed_segment_for_which_there_is_no_room_costs_nothing_more() {
    let disk = SmallDisk::new("1m");
    let sink = open(&settings(disk.0.path()));
    write_ok(&sink, large(0..400)).await;
    fs::write(disk.0.path().join(".ballast"), vec![1; 300_000]).unwrap();
    fs::remove_file(open_segment(disk.0.path())).unwrap();
    let deadline = tokio::time::Instant::now() + DEADLINE;
    while is_down(&write_now(&sink, large(400..410)).await, "No space left") {
        assert!(
            tokio::time::Instant::now() < deadline,
            "the sink frees the space of the removed segment"
        );
    }
    assert_eq!(sequences(disk.0.path()), (400..410).collect::<Vec<_>>());
}

/// The disk has no room for the compressed copy. No acknowledged record is lost, and jetsink
/// compresses the segment later.
#[tokio::test]
async fn a_disk_that_fills_up_while_compressing_costs_no_record() {
    let disk = SmallDisk::new("300k");
    let settings = FileSettings {
        compression: Compression::Gzip,
        rotate_bytes: ByteSize(80_000),
        ..settings(disk.0.path())
    };
    let sink = open(&settings);
    let mut random = jetsink_base::backoff::Rng::seeded(1);
    let mut noise = |sequences: std::ops::Range<u64>| {
        let mut batch = messages(sequences);
        for envelope in &mut batch {
            let words = (0..100)
                .map(|_| format!("{:016x}", random.next_u64()))
                .collect::<String>();
            envelope.payload = format!("\"{words}\"").into();
        }
        batch
    };
    let mut end = 0;
    while write_now(&sink, noise(end..end + 10)).await.is_empty() {
        end += 10;
    }
    assert!(end > 50, "{end}");
    // If jetsink could not compress a segment, the raw file is still there.
    let _left = sink.close(Duration::from_secs(2)).await;
    assert_eq!(sequences(disk.0.path()), (0..end).collect::<Vec<_>>());
    drop(sink);
    disk.remount("size=4m");
    let sink = reopen(&settings);
    write_ok(&sink, noise(end..end + 10)).await;
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    assert!(
        contents(disk.0.path())
            .into_keys()
            .all(|name| name.ends_with(".gz"))
    );
    assert_eq!(sequences(disk.0.path()), (0..end + 10).collect::<Vec<_>>());
}

/// The directory of one day is on another disk, so jetsink cannot rename files into this directory.
#[tokio::test]
async fn a_partition_may_be_on_another_disk() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let disk = SmallDisk::new("1m");
        let partition = outer.path().join("2026-11-30");
        fs::create_dir(&partition).unwrap();
        let bound = Command::new("mount")
            .arg("--bind")
            .arg(disk.0.path())
            .arg(&partition)
            .status();
        assert!(bound.unwrap().success());
        let _bound = Bound(partition.clone());
        let settings = FileSettings {
            partition: Partition::parse("day").unwrap(),
            compression: Compression::Zstd,
            ..settings(outer.path())
        };
        for record in [RecordContent::Full, RecordContent::Payload] {
            let settings = FileSettings {
                record,
                ..settings.clone()
            };
            let sink = reopen_as(layout, &settings);
            write_ok(&*sink, messages(1..=3)).await;
            assert_eq!(sink.close(DEADLINE).await, Ok(()));
            write_ok(&*sink, messages(4..=6)).await;
            drop(sink);
            // To put a segment without an index aside, jetsink must copy it to another disk.
            indexes(outer.path())
                .iter()
                .for_each(|index| fs::remove_file(index).unwrap());
            let sink = reopen_as(layout, &settings);
            assert_eq!(sink.close(DEADLINE).await, Ok(()));
            drop(sink);
            let names = record_files(&partition);
            let expected = if layout == Layout::Segments {
                1 + usize::from(record == RecordContent::Full)
            } else {
                6
            };
            assert_eq!(names.len(), expected, "{record:?} {names:?}");
            fs::remove_dir_all(outer.path().join(".jetsink")).unwrap();
            names
                .iter()
                .for_each(|name| fs::remove_file(partition.join(name)).unwrap());
        }
    }
}

/// The directory of one subject is on a disk of its own. This disk is first read-only and then
/// full.
#[tokio::test]
async fn a_subject_whose_directory_cannot_be_written_stops_no_other() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let disk = SmallDisk::new("64k");
        let partition = outer.path().join("tenant.1");
        fs::create_dir(&partition).unwrap();
        let bound = Command::new("mount")
            .arg("--bind")
            .arg(disk.0.path())
            .arg(&partition)
            .status();
        assert!(bound.unwrap().success());
        let _bound = Bound(partition.clone());
        disk.remount("ro");
        let sink = open_as(
            layout,
            &FileSettings {
                partition: Partition::parse("subject").unwrap(),
                ..settings(outer.path())
            },
        );
        let is_of_place = |failed: &[(u64, Fault)]| matches!(failed, [(_, Fault::PlaceDown { place, .. })] if place == "tenant.1");
        for _ in 0..2 {
            let failed = write_now(&*sink, tenants(3)).await;
            assert!(is_of_place(&failed), "{failed:?}");
            assert_eq!(sink.probe().await, Ok(()));
        }
        disk.remount("rw");
        write_ok(&*sink, tenants(3)).await;
        let ballast = disk.0.path().join("ballast");
        let _full = fs::write(&ballast, vec![1; 1 << 20]);
        let mut more = large(11..12);
        more[0].subject = "tenant.1".into();
        more[0].payload = format!("\"{}\"", "x".repeat(20_000)).into();
        // The result must be the same if the message is alone in its batch.
        let failed = write_now(&*sink, more.clone()).await;
        assert!(is_of_place(&failed), "{failed:?}");
        fs::write(ballast, "").unwrap();
        write_ok(&*sink, more).await;
        drop(sink);
        let mut found = sequences(outer.path());
        found.sort_unstable();
        assert_eq!(found, [0, 1, 2, 11]);
    }
}

#[tokio::test]
async fn a_disk_that_is_mounted_over_the_directory_hides_nothing_unsaid() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    write_ok(&sink, messages(1..=3)).await;
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "tmpfs"])
        .arg(directory.path())
        .status();
    assert!(mounted.unwrap().success());
    let disk = Bound(directory.path().into());
    let failed = write_now(&sink, messages(4..=6)).await;
    assert!(
        is_down(&failed, "cannot find the same disk at"),
        "{failed:?}"
    );
    drop(disk);
    assert_eq!(sink.probe().await, Ok(()));
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(sequences(directory.path()), [1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn a_read_only_disk_is_down_for_everybody() {
    let disk = SmallDisk::new("1m");
    let settings = settings(disk.0.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    disk.remount("ro");
    assert!(is_down(
        &write_now(&sink, messages(4..=6)).await,
        "Read-only"
    ));
    assert!(matches!(sink.probe().await, Err(Fault::SinkDown { .. })));
    disk.remount("rw");
    assert_eq!(sink.probe().await, Ok(()));
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(sequences(disk.0.path()), [1, 2, 3, 4, 5, 6]);
    drop(sink);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_directory_stops_no_other() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let disk = SmallDisk::new("8m");
        let partition = outer.path().join("orders.0");
        fs::create_dir(&partition).unwrap();
        let mut mount = Command::new("mount");
        mount.arg("--bind").arg(disk.0.path()).arg(&partition);
        assert!(mount.status().unwrap().success());
        let _bound = Bound(partition);
        disk.remount("ro");
        let sink = open_as(
            layout,
            &FileSettings {
                partition: Partition::parse("subject").unwrap(),
                ..settings(outer.path())
            },
        );
        let repair = async || disk.remount("rw");
        let expected = conformance::destinations::run(sink.into(), repair).await;
        let mut stored = sequences(outer.path());
        stored.sort_unstable();
        assert_eq!(stored, expected, "{layout:?}");
    }
}
