//! Disks that are full or missing, and files that somebody removes. The tests mount real disks if they are allowed to.
//!
//! A child process of another test inherits all open files until its exec. So a closed file can keep its space, or keep its disk
//! busy, for a moment.

use std::process::Command;

use super::*;
use crate::testing::skipped;

/// A file system of a fixed size. It is unmounted when dropped.
struct SmallDisk(TempDir);

impl SmallDisk {
    /// `None` where this process is not allowed to mount. The test then counts as skipped.
    fn new(size: &str) -> Option<Self> {
        let folder = TempDir::new().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"])
            .arg(folder.path())
            .output()
            .is_ok_and(|output| output.status.success());
        if !mounted {
            skipped("this process is not allowed to mount a small file system");
        }
        mounted.then_some(Self(folder))
    }

    fn remount(&self, options: &str) {
        let mut mount = Command::new("mount");
        mount
            .args(["-o", &format!("remount,{options}")])
            .arg(self.0.path());
        let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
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

fn large(sequences: std::ops::Range<u64>) -> Vec<Envelope> {
    let mut batch = messages(sequences);
    for envelope in &mut batch {
        envelope.payload = format!(
            "{{\"n\":{},\"x\":\"{}\"}}",
            envelope.stream_sequence,
            "x".repeat(1000)
        )
        .into();
    }
    batch
}

fn is_down(failed: &[(u64, Fault)], text: &str) -> bool {
    !failed.is_empty()
        && failed
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::SinkDown { detail } if detail.contains(text)))
}

#[tokio::test]
async fn a_full_disk_loses_nothing_and_shows_no_half_record() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let Some(disk) = SmallDisk::new("64k") else {
            return;
        };
        let directory = disk.0.path().join(format!("{layout:?}"));
        let settings = FileSettings {
            layout: Some(layout),
            ..settings(&directory)
        };
        let sink = open_any(&settings);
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
        assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
        drop(sink);
        let sink = reopen_any(&settings);
        write_ok(&*sink, large(0..201)).await;
        assert_eq!(sequences(&directory), (0..201).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_directory_that_is_replaced_is_no_place_to_write_to() {
    let outer = TempDir::new().unwrap();
    let directory = outer.path().join("records");
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let sink = open_any(&FileSettings {
            layout: Some(layout),
            ..settings(&directory)
        });
        write_ok(&*sink, messages(1..=3)).await;
        let moved = outer.path().join("moved");
        fs::rename(&directory, &moved).unwrap();
        assert!(is_down(
            &write_now(&*sink, messages(4..=5)).await,
            "records"
        ));
        fs::create_dir(&directory).unwrap();
        assert!(is_down(
            &write_now(&*sink, messages(4..=5)).await,
            "records"
        ));
        assert!(matches!(sink.probe().await, Err(Fault::SinkDown { .. })));
        fs::remove_dir(&directory).unwrap();
        fs::rename(&moved, &directory).unwrap();
        assert_eq!(sink.probe().await, Ok(()));
        write_ok(&*sink, messages(1..=5)).await;
        assert_eq!(sequences(&directory), [1, 2, 3, 4, 5]);
        drop(sink);
        fs::remove_dir_all(&directory).unwrap();
    }
}

/// `mv` to another disk and `gzip` copy a file and then remove it. Records that jetsink wrote between these two steps are not
/// in the copy.
#[tokio::test]
async fn an_open_segment_that_is_removed_is_written_again() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let folder = TempDir::new().unwrap();
        let settings = FileSettings {
            record,
            ..settings(folder.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        let first = open_segment(folder.path());
        let text = fs::read(&first).unwrap();
        fs::remove_file(&first).unwrap();
        sink.note_ack_floor(0).await;
        assert_eq!(fs::read(first.with_extension("")).unwrap(), text);
        write_ok(&sink, messages(3..=6)).await;
        fs::remove_file(open_segment(folder.path())).unwrap();
        write_ok(&sink, messages(6..=9)).await;
        fs::remove_file(open_segment(folder.path())).unwrap();
        assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=10)).await;
        assert_eq!(
            contents(folder.path())
                .into_values()
                .collect::<String>()
                .lines()
                .count(),
            10
        );
    }
}

/// logrotate with `compress` renames a segment, compresses it, and then removes the renamed file. jetsink adds nothing to a
/// renamed file, so the compressed file has all its records, and jetsink does not write them again.
#[tokio::test]
async fn a_segment_that_is_renamed_and_then_removed_is_not_written_again() {
    let folder = TempDir::new().unwrap();
    let sink = open(&settings(folder.path()));
    for start in [1, 4] {
        write_ok(&sink, messages(start..=start + 2)).await;
        let rotated = folder.path().join("rotated");
        fs::rename(open_segment(folder.path()), &rotated).unwrap();
        fs::remove_file(rotated).unwrap();
        if start == 1 {
            sink.note_ack_floor(0).await;
        }
    }
    write_ok(&sink, messages(7..=9)).await;
    assert_eq!(sequences(folder.path()), [7, 8, 9]);
}

/// An editor, `sed -i` or a restored backup puts another file in the place of the open segment.
#[tokio::test]
async fn a_segment_that_is_replaced_is_kept_aside() {
    let folder = TempDir::new().unwrap();
    let sink = open(&settings(folder.path()));
    write_ok(&sink, messages(1..=3)).await;
    let open = open_segment(folder.path());
    let text = fs::read(&open).unwrap();
    let edited = folder.path().join(".edited");
    fs::write(&edited, "{}\n").unwrap();
    fs::rename(edited, &open).unwrap();
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(fs::read(open.with_extension("")).unwrap(), b"{}\n");
    let aside = folder
        .path()
        .join(".jetsink/orphans")
        .join(open.with_extension("").file_name().unwrap());
    assert_eq!(fs::read(aside).unwrap(), text);
}

#[tokio::test]
async fn a_removed_segment_for_which_there_is_no_room_costs_nothing_more() {
    let Some(disk) = SmallDisk::new("1m") else {
        return;
    };
    let sink = open(&settings(disk.0.path()));
    write_ok(&sink, large(0..400)).await;
    fs::write(disk.0.path().join(".ballast"), vec![1; 300_000]).unwrap();
    fs::remove_file(open_segment(disk.0.path())).unwrap();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    while is_down(&write_now(&sink, large(400..410)).await, "No space left") {
        assert!(
            tokio::time::Instant::now() < deadline,
            "the sink frees the space of the removed segment"
        );
    }
    assert_eq!(sequences(disk.0.path()), (400..410).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_removed_partition_folder_is_made_again() {
    let folder = TempDir::new().unwrap();
    let sink = open(&FileSettings {
        partition: Partition::parse("subject").unwrap(),
        max_open_files: 2,
        ..settings(folder.path())
    });
    write_ok(&sink, messages(0..=5)).await;
    // jetsink still has the segment of `orders.2` open, but not the segment of `orders.0`.
    for name in ["orders.0", "orders.2"] {
        fs::remove_dir_all(folder.path().join(name)).unwrap();
    }
    let again = write_now(&sink, messages(6..=11)).await;
    if !again.is_empty() {
        assert_eq!(sink.probe().await, Ok(()));
        write_ok(&sink, messages(6..=11)).await;
    }
    let mut found = sequences(folder.path());
    found.sort_unstable();
    assert_eq!(found, [1, 2, 4, 5, 6, 7, 8, 9, 10, 11]);
}

/// The disk has no room for the compressed copy. No acknowledged record is lost, and jetsink compresses the segment later.
#[tokio::test]
async fn a_disk_that_fills_up_while_compressing_costs_no_record() {
    let Some(disk) = SmallDisk::new("300k") else {
        return;
    };
    let settings = FileSettings {
        compression: Compression::Gzip,
        rotate_bytes: ByteSize(80_000),
        ..settings(disk.0.path())
    };
    let sink = open(&settings);
    let mut random = crate::disposition::Rng::seeded(1);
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
    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
    assert!(
        contents(disk.0.path())
            .into_keys()
            .all(|name| name.ends_with(".gz"))
    );
    assert_eq!(sequences(disk.0.path()), (0..end + 10).collect::<Vec<_>>());
}

/// The folder of one day is on another disk, so jetsink cannot rename files into this folder.
#[tokio::test]
async fn a_partition_may_be_on_another_disk() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let Some(disk) = SmallDisk::new("1m") else {
            return;
        };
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
            layout: Some(layout),
            partition: Partition::parse("day").unwrap(),
            compression: Compression::Zstd,
            ..settings(outer.path())
        };
        for record in [RecordContent::Full, RecordContent::Payload] {
            let settings = FileSettings {
                record,
                ..settings.clone()
            };
            let sink = reopen_any(&settings);
            write_ok(&*sink, messages(1..=3)).await;
            assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
            write_ok(&*sink, messages(4..=6)).await;
            drop(sink);
            // To put a segment without an index aside, jetsink must copy it to another disk.
            indexes(outer.path())
                .iter()
                .for_each(|index| fs::remove_file(index).unwrap());
            let sink = reopen_any(&settings);
            assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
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

/// The folder of one subject is on a disk of its own. This disk is first read-only and then full.
#[tokio::test]
async fn a_subject_whose_folder_cannot_be_written_stops_no_other() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let Some(disk) = SmallDisk::new("64k") else {
            return;
        };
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
        let sink = open_any(&FileSettings {
            layout: Some(layout),
            partition: Partition::parse("subject").unwrap(),
            ..settings(outer.path())
        });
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

struct Bound(PathBuf);

impl Drop for Bound {
    fn drop(&mut self) {
        let _unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test]
async fn a_disk_that_is_mounted_over_the_directory_hides_nothing_unsaid() {
    let folder = TempDir::new().unwrap();
    let sink = open(&settings(folder.path()));
    write_ok(&sink, messages(1..=3)).await;
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "tmpfs"])
        .arg(folder.path())
        .status();
    if !mounted.is_ok_and(|status| status.success()) {
        return skipped("this process is not allowed to mount a small file system");
    }
    let disk = Bound(folder.path().into());
    let failed = write_now(&sink, messages(4..=6)).await;
    assert!(
        is_down(&failed, "cannot find the same disk at"),
        "{failed:?}"
    );
    drop(disk);
    assert_eq!(sink.probe().await, Ok(()));
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(sequences(folder.path()), [1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn a_read_only_disk_is_down_for_everybody() {
    let Some(disk) = SmallDisk::new("1m") else {
        return;
    };
    let settings = settings(disk.0.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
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

const LIMITED: &str = "JETSINK_TEST_LIMITED";

/// Runs a test again in a process with a `ulimit`. Returns whether the test passed. Its output goes through a pipe: if
/// standard output is a long file, a limit on the size of files would stop the output too.
fn passes_with(limit: &str, test: &str, directory: &Path) -> bool {
    let run = Command::new("sh")
        .arg("-c")
        .arg(format!(
            "trap '' XFSZ; ulimit {limit} && exec \"$1\" \"$2\" --exact"
        ))
        .arg("sh")
        .arg(std::env::current_exe().unwrap())
        .arg(format!("sinks::file::tests::troubles::{test}"))
        .env(LIMITED, directory)
        .output()
        .unwrap();
    print!(
        "{}{}",
        String::from_utf8_lossy(&run.stdout),
        String::from_utf8_lossy(&run.stderr)
    );
    run.status.success()
}

fn tenants(count: u64) -> Vec<Envelope> {
    let mut batch = messages(0..count);
    batch
        .iter_mut()
        .for_each(|envelope| envelope.subject = format!("tenant.{}", envelope.stream_sequence));
    batch
}

#[tokio::test]
async fn hundreds_of_tenants_need_few_files() {
    if let Some(directory) = std::env::var_os(LIMITED) {
        for layout in [Layout::Segments, Layout::OneFilePerMessage] {
            let directory = Path::new(&directory).join(format!("{layout:?}"));
            let settings = FileSettings {
                partition: Partition::parse("subject").unwrap(),
                layout: Some(layout),
                ..settings(&directory)
            };
            write_ok(&*open_any(&settings), tenants(300)).await;
        }
        return;
    }
    let folder = TempDir::new().unwrap();
    // In the second run the folders exist already.
    for _ in 0..2 {
        assert!(passes_with(
            "-n 128",
            "hundreds_of_tenants_need_few_files",
            folder.path()
        ));
        assert_eq!(sequences(folder.path()).len(), 600);
    }
}

#[tokio::test]
async fn few_open_files_cost_time_and_nothing_else() {
    if let Some(directory) = std::env::var_os(LIMITED) {
        let settings = FileSettings {
            partition: Partition::parse("subject").unwrap(),
            ..settings(Path::new(&directory))
        };
        let sink = open(&settings);
        write_ok(&sink, tenants(100)).await;
        return;
    }
    let folder = TempDir::new().unwrap();
    assert!(passes_with(
        "-n 40",
        "few_open_files_cost_time_and_nothing_else",
        folder.path()
    ));
    let sink = reopen(&FileSettings {
        partition: Partition::parse("subject").unwrap(),
        ..settings(folder.path())
    });
    write_ok(&sink, tenants(100)).await;
    let mut found = sequences(folder.path());
    found.sort_unstable();
    assert_eq!(found, (0..100).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_short_write_is_cut_back_and_its_batch_goes_to_a_new_segment() {
    if let Some(directory) = std::env::var_os(LIMITED) {
        let sink = open(&settings(Path::new(&directory)));
        let mut down = 0;
        for start in (0..200).step_by(20) {
            let failed = write_now(&sink, large(start..start + 20)).await;
            if !failed.is_empty() {
                assert!(is_down(&failed, "File too large"), "{failed:?}");
                assert_eq!(
                    sequences(Path::new(&directory)),
                    (0..start).collect::<Vec<_>>()
                );
                down += 1;
                write_ok(&sink, large(start..start + 20)).await;
            }
        }
        assert!(down >= 3);
        return;
    }
    let folder = TempDir::new().unwrap();
    // The limit is 100 blocks of 512 or 1024 bytes. This is room for two or three batches.
    assert!(passes_with(
        "-f 100",
        "a_short_write_is_cut_back_and_its_batch_goes_to_a_new_segment",
        folder.path()
    ));
    let sink = reopen(&settings(folder.path()));
    write_ok(&sink, large(0..201)).await;
    assert_eq!(sequences(folder.path()), (0..201).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_folder_stops_no_other() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outer = TempDir::new().unwrap();
        let Some(disk) = SmallDisk::new("8m") else {
            return;
        };
        let partition = outer.path().join("orders.0");
        fs::create_dir(&partition).unwrap();
        let mut mount = Command::new("mount");
        mount.arg("--bind").arg(disk.0.path()).arg(&partition);
        assert!(mount.status().unwrap().success());
        let _bound = Bound(partition);
        disk.remount("ro");
        let sink = open_any(&FileSettings {
            layout: Some(layout),
            partition: Partition::parse("subject").unwrap(),
            ..settings(outer.path())
        });
        let repair = async || disk.remount("rw");
        let expected = conformance::destinations::run(sink.into(), repair).await;
        let mut stored = sequences(outer.path());
        stored.sort_unstable();
        assert_eq!(stored, expected, "{layout:?}");
    }
}
