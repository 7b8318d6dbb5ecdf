//! The file sink as a whole, on a real file system.

mod chores;
mod crashes;
mod damage;
#[cfg(feature = "_full-tests")]
mod disks;
mod handling;
mod layouts;
mod one_file_per_message;
mod repairs;
mod troubles;

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_base::value::ByteSize;
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::Sink;
use jetsink_message::envelope::Envelope;
use jetsink_message::record::{PayloadMode, RecordContent};
use jetsink_sinks_files::FilesSettings;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_kit::disk::{Layout, Partition};
use tempfile::TempDir;

use super::settings::Compression;
use super::*;

pub(super) fn settings(directory: &Path) -> FileSettings {
    FileSettings {
        directory: directory.into(),
        ..FileSettings::default()
    }
}

pub(super) fn open(settings: &FileSettings) -> FileSink {
    crate::open_sink(settings, &SourceNames::shared("ORDERS", "sink")).unwrap()
}

pub(super) fn try_open(
    settings: &FileSettings,
    stream: &str,
    consumer: &str,
) -> Result<Box<dyn Sink>, OpenError> {
    let source = SourceNames::shared(stream, consumer);
    Ok(Box::new(crate::open_sink(settings, &source)?))
}

/// Opens the file sink, or the files sink with the settings that both have.
pub(super) fn try_open_as(
    layout: Layout,
    settings: &FileSettings,
) -> Result<Box<dyn Sink>, OpenError> {
    if layout == Layout::Segments {
        return try_open(settings, "ORDERS", "sink");
    }
    let settings = FilesSettings {
        directory: settings.directory.clone(),
        record: settings.record,
        payload_mode: settings.payload_mode,
        partition: settings.partition.clone(),
        keep_headers: Vec::new(),
    };
    let source = SourceNames::shared("ORDERS", "sink");
    Ok(Box::new(jetsink_sinks_files::open_sink(
        &settings, &source,
    )?))
}

pub(super) fn open_as(layout: Layout, settings: &FileSettings) -> Box<dyn Sink> {
    try_open_as(layout, settings).unwrap()
}

/// Every file with records below the directory, and its text, uncompressed. If jetsink renames a
/// segment meanwhile, the test reads everything again.
pub(crate) fn contents(directory: &Path) -> BTreeMap<String, String> {
    loop {
        let names = record_files(directory);
        let found: Option<BTreeMap<_, _>> = names
            .iter()
            .map(|name| Some((name.clone(), uncompressed(&directory.join(name))?)))
            .collect();
        if let Some(found) = found.filter(|_| record_files(directory) == names) {
            return found;
        }
    }
}

fn record_files(directory: &Path) -> Vec<String> {
    let mut names = Vec::new();
    let mut directories = vec![directory.to_path_buf()];
    while let Some(current) = directories.pop() {
        for entry in fs::read_dir(&current).unwrap() {
            let path = entry.unwrap().path();
            if path.file_name().unwrap().to_str().unwrap().starts_with('.') || path.is_symlink() {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
            } else {
                names.push(
                    path.strip_prefix(directory)
                        .unwrap()
                        .to_str()
                        .unwrap()
                        .into(),
                );
            }
        }
    }
    names.sort();
    names
}

/// The text of a file, decompressed. `None` if the file no longer exists.
fn uncompressed(path: &Path) -> Option<String> {
    let raw = match fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        other => other.unwrap(),
    };
    let mut text = String::new();
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("gz") => {
            flate2::read::GzDecoder::new(raw.as_slice())
                .read_to_string(&mut text)
                .unwrap();
        }
        Some("zst") => text = String::from_utf8(zstd::decode_all(raw.as_slice()).unwrap()).unwrap(),
        _ => text = String::from_utf8(raw).unwrap(),
    }
    Some(text)
}

/// The sequences in full records, file by file in the order of their names. Fails on a line that
/// does not parse alone.
pub(crate) fn sequences(directory: &Path) -> Vec<u64> {
    let mut found = Vec::new();
    for (name, text) in contents(directory) {
        assert!(
            text.is_empty() || text.ends_with('\n'),
            "{name} ends within a line"
        );
        for line in text.lines() {
            let record: serde_json::Value = serde_json::from_str(line).unwrap();
            found.push(record["stream_sequence"].as_u64().unwrap());
        }
    }
    found
}

pub(super) fn indexes(directory: &Path) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(directory.join(".jetsink"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "index"))
        .collect();
    found.sort();
    found
}

/// The one open segment.
pub(super) fn open_segment(directory: &Path) -> PathBuf {
    let mut open: Vec<_> = contents(directory)
        .into_keys()
        .filter(|name| name.ends_with(".open"))
        .collect();
    assert_eq!(open.len(), 1, "{open:?}");
    directory.join(open.remove(0))
}

async fn conforms(change: impl Fn(&mut FileSettings) + Send + Sync) {
    conformance::run(async || {
        let directory = TempDir::new().unwrap();
        let mut settings = settings(directory.path());
        settings.payload_mode = PayloadMode::JsonOnly;
        change(&mut settings);
        Rig {
            sink: Arc::new(open(&settings)),
            ordered: settings.partition == Partition::default(),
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

#[tokio::test]
async fn segments_conform() {
    conforms(|_| ()).await;
}

#[tokio::test]
async fn segments_by_subject_conform() {
    conforms(|settings| settings.partition = Partition::parse("subject").unwrap()).await;
}

#[tokio::test]
async fn small_segments_conform() {
    conforms(|settings| settings.rotate_bytes = ByteSize(600)).await;
}

#[tokio::test]
async fn a_second_daemon_waits_and_another_pipeline_is_refused() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let first = open(&settings);
    let again = |settings: &FileSettings, stream, consumer| try_open(settings, stream, consumer);
    assert!(matches!(
        again(&settings, "ORDERS", "sink"),
        Err(OpenError::Locked(_))
    ));
    let payload = FileSettings {
        record: RecordContent::Payload,
        ..settings.clone()
    };
    assert!(matches!(
        try_open_as(Layout::OneFilePerMessage, &settings),
        Err(OpenError::Refused(_))
    ));
    for (settings, stream, consumer) in [
        (&settings, "OTHER", "sink"),
        (&settings, "ORDERS", "other"),
        (&payload, "ORDERS", "sink"),
    ] {
        assert!(matches!(
            again(settings, stream, consumer),
            Err(OpenError::Refused(_))
        ));
    }
    write_ok(&first, vec![message(1)]).await;
    drop(first);
    assert!(matches!(
        again(&settings, "OTHER", "sink"),
        Err(OpenError::Refused(_))
    ));
    drop(reopen(&settings));
}

/// After a start with a mistyped stream name, the right pipeline can still use the directory.
#[tokio::test]
async fn a_directory_that_was_only_claimed_is_taken_over() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    drop(try_open(&settings, "ORDRES", "sink").unwrap());
    let until = tokio::time::Instant::now() + Duration::from_secs(10);
    let sink = loop {
        // Threads of the dropped sink keep the lock until they end.
        match try_open(&settings, "ORDERS", "sink") {
            Ok(sink) => break sink,
            Err(error) => assert!(tokio::time::Instant::now() < until, "{error}"),
        }
        std::thread::yield_now();
    };
    write_ok(&*sink, vec![message(1)]).await;
    drop(sink);
    assert!(matches!(
        try_open(&settings, "ORDRES", "sink"),
        Err(OpenError::Refused(_) | OpenError::Locked(_))
    ));
}

/// Opens the directory again after the last sink was dropped.
pub(super) fn reopen(settings: &FileSettings) -> FileSink {
    retry(|| crate::open_sink(settings, &SourceNames::shared("ORDERS", "sink")))
}

pub(super) fn reopen_as(layout: Layout, settings: &FileSettings) -> Box<dyn Sink> {
    retry(|| try_open_as(layout, settings))
}

/// Opens a directory whose lock is perhaps still held for a moment.
pub(crate) fn retry<S>(open: impl Fn() -> Result<S, OpenError>) -> S {
    // Threads of the dropped sink keep the lock until they end.
    let until = tokio::time::Instant::now() + Duration::from_secs(10);
    loop {
        match open() {
            Ok(sink) => return sink,
            Err(OpenError::Locked(_)) if tokio::time::Instant::now() < until => {
                std::thread::yield_now()
            }
            Err(error) => panic!("{error}"),
        }
    }
}

pub(crate) async fn write_ok(sink: &dyn Sink, envelopes: Vec<Envelope>) {
    assert_eq!(write_now(sink, envelopes).await, []);
}

#[tokio::test]
async fn written_messages_are_known_after_a_restart() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            record,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        write_ok(&sink, messages(1..=100)).await;
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(50..=150)).await;
        assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=150)).await;
        let files = contents(directory.path());
        assert_eq!(files.len(), 1);
        let lines: Vec<_> = files.values().next().unwrap().lines().collect();
        assert_eq!(lines.len(), 150);
        if record == RecordContent::Payload {
            assert_eq!(lines[149], "{\"n\":150}");
        }
    }
}

#[tokio::test]
async fn an_old_sequence_of_a_recreated_stream_is_a_new_message() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let recreated = || {
        let mut batch = messages(1..=10);
        batch.iter_mut().for_each(|envelope| {
            envelope.stored_at = envelope.stored_at.plus(Duration::from_secs(60))
        });
        batch
    };
    let sink = open(&settings);
    write_ok(&sink, messages(1..=20)).await;
    write_ok(&sink, recreated()).await;
    write_ok(&sink, recreated()).await;
    write_ok(&sink, messages(1..=20)).await;
    assert_eq!(sequences(directory.path()).len(), 30);
    drop(sink);
    let sink = reopen(&settings);
    write_ok(&sink, recreated()).await;
    write_ok(&sink, messages(1..=20)).await;
    assert_eq!(sequences(directory.path()).len(), 30);
}

#[tokio::test(start_paused = true)]
async fn identities_age_out_after_the_ack_floor_passed_them() {
    let directory = TempDir::new().unwrap();
    let settings = FileSettings {
        rotate_bytes: ByteSize(1),
        ..settings(directory.path())
    };
    let sink = open(&settings);
    write_ok(&sink, messages(1..=10)).await;
    write_ok(&sink, messages(11..=20)).await;
    // The stream was deleted and created again: a newer segment contains another message with
    // sequence 5.
    let mut again = message(5);
    again.stored_at = again.stored_at.plus(Duration::from_secs(3600));
    write_ok(&sink, vec![message(30), again.clone()]).await;
    assert_eq!(indexes(directory.path()).len(), 3);
    sink.memory().note_ack_floor(15).await;
    tokio::time::advance(settings.dedup_horizon.0 - Duration::from_secs(1)).await;
    sink.memory().note_ack_floor(15).await;
    assert_eq!(indexes(directory.path()).len(), 3);
    tokio::time::advance(Duration::from_secs(1)).await;
    sink.memory().note_ack_floor(15).await;
    assert_eq!(indexes(directory.path()).len(), 2);
    // jetsink has forgotten message 1 and writes it again. It still knows the two others.
    write_ok(&sink, vec![message(1), again, message(11)]).await;
    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
    let mut found = sequences(directory.path());
    found.sort_unstable();
    let mut expected: Vec<u64> = (1..=20).chain([1, 5, 30]).collect();
    expected.sort_unstable();
    assert_eq!(found, expected);
}

#[tokio::test]
async fn memory_does_not_grow_with_the_number_of_messages() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    for start in (0..20_000_u64).step_by(5_000) {
        write_ok(&sink, messages(start..start + 5_000)).await;
    }
    let store = sink.store.lock().await;
    assert_eq!(store.dedup.sequence_count(), 20_000);
    assert_eq!(store.dedup.segments().count(), 1);
    let index = fs::metadata(&indexes(directory.path())[0]).unwrap().len();
    assert!(index < 20_000 * 5, "{index}");
}
