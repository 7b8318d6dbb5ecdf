//! Operators compress and rotate the files of the sink while the daemon writes them, and the host may crash meanwhile.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use jetsink_harness::{
    Daemon, Rig, RigPlan, Trace, ensure, eventually, number_from_env, sequences, small,
};
use rustix::process::Signal;

fn with_ending(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = entries
        .filter(|path| path.extension() == Some(OsStr::new(ending)))
        .collect();
    found.sort();
    found
}

fn gzip(arguments: &[&str], file: &Path) {
    let status = Command::new("gzip")
        .args(arguments)
        .arg("--quiet")
        .arg(file)
        .status()
        .unwrap();
    // Exit code 2 is a warning: the file grew while gzip read it.
    assert!(matches!(status.code(), Some(0 | 2)), "{status}");
}

#[tokio::test]
async fn a_host_that_dies_while_segments_are_compressed_loses_nothing() {
    for compression in ["none", "gzip"] {
        let rig = RigPlan::redelivering().start().await;
        let mut settings = rig.settings();
        settings.set("sink.file.rotate_bytes", "64 KiB");
        let mut expected = rig.client.publish_many("src.a", small(1000)).await;
        let mut daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        // The last batch can fill its segment, which the daemon then closes.
        let has_room = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() < 64 * 1024);
        if !with_ending(&rig.sink(), "open").iter().any(has_room) {
            expected.extend(rig.client.publish_many("src.a", small(10)).await);
            rig.drained().await;
        }
        daemon.kill();
        // gzip has finished the first segment and written half of the second. One bit in the index of the open segment is wrong.
        let closed = with_ending(&rig.sink(), "ndjson");
        assert!(closed.len() >= 3, "{closed:?}");
        gzip(&[], &closed[0]);
        gzip(&["--keep"], &closed[1]);
        let torn = closed[1].with_extension("ndjson.gz");
        let whole = fs::read(&torn).unwrap();
        fs::write(&torn, &whole[..whole.len() / 2]).unwrap();
        let open = with_ending(&rig.sink(), "open").pop().unwrap();
        let name = open
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .replace(".ndjson.open", ".index");
        let index = rig.sink().join(".jetsink").join(name);
        let mut bytes = fs::read(&index).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(index, bytes).unwrap();

        settings.set("sink.file.compression", compression);
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        expected.extend(rig.client.publish_many("src.a", small(100)).await);
        rig.drained().await;
        let log = daemon.log();
        assert!(
            log.contains(
                torn.file_stem()
                    .unwrap()
                    .to_str()
                    .unwrap()
                    .trim_end_matches(".ndjson")
            ),
            "{log}"
        );
        daemon.stop().await;
        assert_eq!(
            fs::read(&torn).unwrap().len(),
            whole.len() / 2,
            "the operator's file stays as it is"
        );
        fs::remove_file(torn).unwrap();
        assert_eq!(sequences(&rig.sink()), expected);
    }
}

/// gzip, and an operator who copies a file and then removes it, lose records that the daemon writes between copy and removal.
#[tokio::test]
async fn segments_that_are_rotated_or_compressed_while_they_are_written_lose_nothing() {
    let rig = Rig::start().await;
    let archive = tempfile::tempdir().unwrap();
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let mut expected = Vec::new();
    for round in 0..number_from_env("JETSINK_ROTATIONS", 9_u32) {
        expected.extend(rig.client.publish_many("src.a", small(300)).await);
        for open in with_ending(&rig.sink(), "open") {
            // The daemon writes a removed segment again, and for a moment under this name. So the file may be gone.
            let rotated = archive.path().join(format!("{round}.ndjson"));
            match round % 3 {
                0 => drop(
                    Command::new("gzip")
                        .args(["--force", "--quiet"])
                        .arg(&open)
                        .status()
                        .unwrap(),
                ),
                1 if fs::rename(&open, &rotated).is_ok() => gzip(&[], &rotated),
                // The copy of an open segment can end in the middle of a line, so it keeps the ending of one.
                2 if fs::copy(&open, rotated.with_extension("ndjson.open")).is_ok() => {
                    expected.extend(rig.client.publish_many("src.a", small(50)).await);
                    rig.drained().await;
                    let _gone = fs::remove_file(open);
                }
                _ => {}
            }
        }
    }
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
    let mut all = [sequences(&rig.sink()), sequences(archive.path())].concat();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all, expected);
}

/// logrotate truncates a segment (`copytruncate`) while the sink syncs a batch that it has written.
#[tokio::test]
async fn a_segment_that_is_truncated_costs_no_batch_that_is_being_written() {
    let rig = Rig::start().await;
    let mut daemon = rig.daemon();
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    daemon.kill();
    rig.client.has_no_open_pull("SRC", "w").await;
    let open = with_ending(&rig.sink(), "open").pop().unwrap();
    let length = || fs::metadata(&open).unwrap().len();
    let before = length();

    // The next daemon continues the segment, and stops before its sync of that file returns.
    let trace = Trace::injecting("fdatasync:signal=STOP");
    let mut launcher = trace.launcher().to_vec();
    // With this option, strace injects no signal.
    launcher.retain(|word| word != "--seccomp-bpf");
    launcher.push(format!("--trace-path={}", open.display()));
    let mut daemon = Daemon::start_under(&launcher, &rig.settings(), &[]);
    daemon.ready().await;
    let under_way = rig.client.publish_many("src.a", small(5)).await;
    eventually("the daemon stops at the sync", async || {
        let calls = trace.calls().join("\n");
        ensure(calls.contains("stopped by SIGSTOP"), calls)
    })
    .await;
    assert!(length() > before, "the next batch is written");
    fs::File::options()
        .write(true)
        .open(&open)
        .unwrap()
        .set_len(0)
        .unwrap();
    daemon.signal(Signal::CONT);
    rig.drained().await;
    let log = daemon.log();
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), under_way);
    assert!(log.contains("an open segment was truncated"), "{log}");
}

/// When the daemon starts, it must check, sync and close one segment for each subject. One after the other, that would take 50 s.
#[tokio::test]
async fn hundreds_of_subjects_on_a_slow_disk_are_ready_soon() {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings();
    settings
        .set("sink.file.partition", "subject")
        .set("delivery.batch_size", 1000);
    let mut daemon = Daemon::start(&settings, &[]);
    for number in 0..200 {
        rig.client.publish(&format!("src.{number}"), "{}").await;
    }
    rig.drained().await;
    daemon.kill();
    settings.set("sink.file.rotate_age", "1 s");
    let slow = Trace::injecting("fsync,fdatasync:delay_exit=50000");
    let mut daemon = Daemon::start_under(slow.launcher(), &settings, &[]);
    daemon.ready().await;
    assert!(with_ending(&rig.sink().join("src.7"), "open").is_empty());
}

/// The process may open only 60 files, and there are 200 subjects.
#[tokio::test]
async fn a_process_that_may_open_few_files_writes_every_subject_all_the_same() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings
        .set("sink.file.partition", "subject")
        .set("sink.file.max_open_files", 500);
    let launcher = ["sh", "-c", "ulimit -n 60; exec \"$@\"", "sh"].map(str::to_owned);
    let mut daemon = Daemon::start_under(&launcher, &settings, &[]);
    daemon.ready().await;
    let mut expected = Vec::new();
    for number in 0..200 {
        expected.extend(
            rig.client
                .publish_many(&format!("src.{number}"), small(1))
                .await,
        );
    }
    rig.sink_holds(&expected).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}
