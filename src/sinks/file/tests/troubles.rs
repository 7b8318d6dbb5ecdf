//! Files and directories that somebody removes or replaces, and limits of the process.

use std::process::Command;

use super::*;

pub(super) fn large(sequences: std::ops::Range<u64>) -> Vec<Envelope> {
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

pub(super) fn is_down(failed: &[(u64, Fault)], text: &str) -> bool {
    !failed.is_empty()
        && failed
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::SinkDown { detail } if detail.contains(text)))
}

#[tokio::test]
async fn a_directory_that_is_replaced_is_no_place_to_write_to() {
    let outer = TempDir::new().unwrap();
    let directory = outer.path().join("records");
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let sink = open_as(layout, &settings(&directory));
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

/// `mv` to another disk and `gzip` copy a file and then remove it. Records that jetsink wrote
/// between these two steps are not in the copy.
#[tokio::test]
async fn an_open_segment_that_is_removed_is_written_again() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            record,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=3)).await;
        let first = open_segment(directory.path());
        let text = fs::read(&first).unwrap();
        fs::remove_file(&first).unwrap();
        sink.memory().note_ack_floor(0).await;
        assert_eq!(fs::read(first.with_extension("")).unwrap(), text);
        write_ok(&sink, messages(3..=6)).await;
        fs::remove_file(open_segment(directory.path())).unwrap();
        write_ok(&sink, messages(6..=9)).await;
        fs::remove_file(open_segment(directory.path())).unwrap();
        assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=10)).await;
        assert_eq!(
            contents(directory.path())
                .into_values()
                .collect::<String>()
                .lines()
                .count(),
            10
        );
    }
}

/// logrotate with `compress` renames a segment, compresses it, and then removes the renamed file.
/// jetsink adds nothing to a renamed file, so the compressed file has all its records, and jetsink
/// does not write them again.
#[tokio::test]
async fn a_segment_that_is_renamed_and_then_removed_is_not_written_again() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    for start in [1, 4] {
        write_ok(&sink, messages(start..=start + 2)).await;
        let rotated = directory.path().join("rotated");
        fs::rename(open_segment(directory.path()), &rotated).unwrap();
        fs::remove_file(rotated).unwrap();
        if start == 1 {
            sink.memory().note_ack_floor(0).await;
        }
    }
    write_ok(&sink, messages(7..=9)).await;
    assert_eq!(sequences(directory.path()), [7, 8, 9]);
}

/// An editor, `sed -i` or a restored backup puts another file in the place of the open segment.
#[tokio::test]
async fn a_segment_that_is_replaced_is_kept_aside() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    write_ok(&sink, messages(1..=3)).await;
    let open = open_segment(directory.path());
    let text = fs::read(&open).unwrap();
    let edited = directory.path().join(".edited");
    fs::write(&edited, "{}\n").unwrap();
    fs::rename(edited, &open).unwrap();
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(fs::read(open.with_extension("")).unwrap(), b"{}\n");
    let aside = directory
        .path()
        .join(".jetsink/orphans")
        .join(open.with_extension("").file_name().unwrap());
    assert_eq!(fs::read(aside).unwrap(), text);
}

#[tokio::test]
async fn a_removed_partition_directory_is_made_again() {
    let directory = TempDir::new().unwrap();
    let sink = open(&FileSettings {
        partition: Partition::parse("subject").unwrap(),
        max_open_files: 2,
        ..settings(directory.path())
    });
    write_ok(&sink, messages(0..=5)).await;
    // jetsink still has the segment of `orders.2` open, but not the segment of `orders.0`.
    for name in ["orders.0", "orders.2"] {
        fs::remove_dir_all(directory.path().join(name)).unwrap();
    }
    let again = write_now(&sink, messages(6..=11)).await;
    if !again.is_empty() {
        assert_eq!(sink.probe().await, Ok(()));
        write_ok(&sink, messages(6..=11)).await;
    }
    let mut found = sequences(directory.path());
    found.sort_unstable();
    assert_eq!(found, [1, 2, 4, 5, 6, 7, 8, 9, 10, 11]);
}

#[tokio::test]
async fn a_failed_partition_is_probed_although_a_later_group_was_written() {
    for blocked_year in ["2026", "2027"] {
        let directory = TempDir::new().unwrap();
        let sink = open(&FileSettings {
            partition: Partition::parse("{timestamp:%Y}").unwrap(),
            max_open_files: 2,
            ..settings(directory.path())
        });
        let obstacle = directory.path().join(blocked_year);
        fs::write(&obstacle, "").unwrap();
        let mut next_year = message(2);
        next_year.stored_at = next_year.stored_at.plus(Duration::from_secs(365 * 86_400));
        assert_ne!(write_now(&sink, vec![message(1), next_year]).await, []);
        assert!(sink.store.lock().await.probe_disk().is_err());
        fs::remove_file(obstacle).unwrap();
        assert_eq!(sink.probe().await, Ok(()));
    }
}

const LIMITED: &str = "JETSINK_TEST_LIMITED";

/// Runs a test again in a process with a `ulimit`. Returns whether the test passed. Its output goes
/// through a pipe: if standard output is a long file, a limit on the size of files would stop the
/// output too.
fn passes_with(limit: &str, test: &str, directory: &Path) -> bool {
    let run = Command::new("sh")
        .arg("-c")
        .arg(format!(
            "trap '' XFSZ; ulimit {limit} && exec \"$1\" \"$2\" --exact"
        ))
        .arg("sh")
        .arg(std::env::current_exe().unwrap())
        .arg(format!("tests::troubles::{test}"))
        .env(LIMITED, directory)
        .output()
        .unwrap();
    print!(
        "{}{}",
        String::from_utf8_lossy(&run.stdout),
        String::from_utf8_lossy(&run.stderr)
    );
    // A name that matches no test would succeed too.
    run.status.success() && String::from_utf8_lossy(&run.stdout).contains("ok. 1 passed")
}

pub(super) fn tenants(count: u64) -> Vec<Envelope> {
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
                ..settings(&directory)
            };
            write_ok(&*open_as(layout, &settings), tenants(300)).await;
        }
        return;
    }
    let directory = TempDir::new().unwrap();
    // In the second run the directories exist already.
    for _ in 0..2 {
        assert!(passes_with(
            "-n 128",
            "hundreds_of_tenants_need_few_files",
            directory.path()
        ));
        assert_eq!(sequences(directory.path()).len(), 600);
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
    let directory = TempDir::new().unwrap();
    assert!(passes_with(
        "-n 40",
        "few_open_files_cost_time_and_nothing_else",
        directory.path()
    ));
    let sink = reopen(&FileSettings {
        partition: Partition::parse("subject").unwrap(),
        ..settings(directory.path())
    });
    write_ok(&sink, tenants(100)).await;
    let mut found = sequences(directory.path());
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
    let directory = TempDir::new().unwrap();
    // The limit is 100 blocks of 512 or 1024 bytes. This is room for two or three batches.
    assert!(passes_with(
        "-f 100",
        "a_short_write_is_cut_back_and_its_batch_goes_to_a_new_segment",
        directory.path()
    ));
    let sink = reopen(&settings(directory.path()));
    write_ok(&sink, large(0..201)).await;
    assert_eq!(sequences(directory.path()), (0..201).collect::<Vec<_>>());
}
