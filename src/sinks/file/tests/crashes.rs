//! The test kills the process at every crash point. After each crash the directory has every record
//! that the sink had reported as stored, and no record twice. After a last run without a crash the
//! directory has all records.

use std::process::Command;

use super::*;

const DIRECTORY: &str = "JETSINK_TEST_CRASH_DIRECTORY";
const POINTS: [&str; 5] = [
    "file.before_write",
    "file.between_write_and_sync",
    "file.after_data_sync",
    "file.after_index_sync",
    "file.before_rename",
];

fn crash_settings(directory: &Path, variant: usize) -> FileSettings {
    let settings = settings(directory);
    match variant {
        1 => FileSettings {
            rotate_bytes: ByteSize(2_500),
            compression: Compression::Zstd,
            ..settings
        },
        2 => FileSettings {
            partition: Partition::parse("subject").unwrap(),
            max_open_files: 4,
            ..settings
        },
        _ => settings,
    }
}

const fn layout(variant: usize) -> Layout {
    match variant {
        0..=2 => Layout::Segments,
        _ => Layout::OneFilePerMessage,
    }
}

/// Runs in the process that is killed. Writes some messages again, then new messages. Returns the
/// last sequence.
async fn live(directory: &Path, variant: usize) -> u64 {
    let records = directory.join("records");
    let sink = reopen_as(layout(variant), &crash_settings(&records, variant));
    let reported = reported(directory);
    let last = reported + 40;
    for start in (reported.saturating_sub(20) + 1..=last).step_by(5) {
        write_ok(&*sink, messages(start..start + 5)).await;
        fs::write(directory.join("reported.new"), (start + 4).to_string()).unwrap();
        fs::rename(directory.join("reported.new"), directory.join("reported")).unwrap();
    }
    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
    last
}

/// The sequence of the last message that was reported as stored.
fn reported(directory: &Path) -> u64 {
    fs::read_to_string(directory.join("reported")).map_or(0, |text| text.parse().unwrap())
}

#[tokio::test]
async fn a_crash_at_any_point_loses_nothing_and_doubles_nothing() {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        let directory = PathBuf::from(directory);
        let variant = fs::read_to_string(directory.join("variant"))
            .unwrap()
            .parse()
            .unwrap();
        live(&directory, variant).await;
        return;
    }
    let name = "tests::crashes::a_crash_at_any_point_loses_nothing_and_doubles_nothing";
    let mut crashes = 0;
    for variant in 0..4_usize {
        let directory = TempDir::new().unwrap();
        fs::write(directory.path().join("variant"), variant.to_string()).unwrap();
        for count in [1, 2, 4] {
            for point in POINTS {
                let ended = Command::new(std::env::current_exe().unwrap())
                    .args([name, "--exact"])
                    .env(DIRECTORY, directory.path())
                    .env("JETSINK_FAILPOINT", format!("{point}:{count}"))
                    .output()
                    .unwrap();
                crashes += usize::from(!ended.status.success());
                let reported = reported(directory.path());
                let records = directory.path().join("records");
                let sink = reopen_as(layout(variant), &crash_settings(&records, variant));
                // While jetsink compresses a segment, both files exist. `close` waits for the end.
                if variant == 1 {
                    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
                }
                let mut found = sequences(&records);
                found.sort_unstable();
                let count = found.len();
                found.dedup();
                assert_eq!(
                    found.len(),
                    count,
                    "variant {variant}, {point}: a record is there twice"
                );
                assert!(
                    (1..=reported).all(|sequence| found.binary_search(&sequence).is_ok()),
                    "{variant} {point}: {reported} were reported, {found:?} are there"
                );
            }
        }
        let last = live(directory.path(), variant).await;
        let mut found = sequences(&directory.path().join("records"));
        found.sort_unstable();
        assert_eq!(found, (1..=last).collect::<Vec<_>>());
    }
    assert!(crashes >= 45, "{crashes}");
}
