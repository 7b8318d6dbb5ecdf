//! Damage that no crash explains: a flipped bit, an index older than its data, a file cut short. No
//! acknowledged record is lost.

use super::repairs::{Scene, copy, runtime, scene_of};
use super::*;

/// Every line below the directory, also lines that jetsink put aside.
fn lines_anywhere(directory: &Path) -> Vec<String> {
    let mut files: Vec<_> = record_files(directory)
        .iter()
        .map(|name| directory.join(name))
        .collect();
    let aside = fs::read_dir(directory.join(".jetsink/orphans"))
        .into_iter()
        .flatten();
    files.extend(aside.map(|entry| entry.unwrap().path()));
    let texts = files
        .iter()
        .map(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned());
    texts
        .flat_map(|text| text.lines().map(String::from).collect::<Vec<_>>())
        .collect()
}

/// A copy of the scene with one bit of a file flipped.
fn flipped(scene: &Scene, name: &Path, at: usize) -> TempDir {
    let directory = TempDir::new().unwrap();
    copy(scene.directory.path(), directory.path());
    let path = directory.path().join(name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[at] ^= 1 << (at % 8);
    fs::write(path, bytes).unwrap();
    directory
}

fn each_once(directory: &Path, expected: std::ops::RangeInclusive<u64>) -> Result<(), String> {
    let mut found = sequences(directory);
    found.sort_unstable();
    if found == expected.collect::<Vec<_>>() {
        Ok(())
    } else {
        Err(format!("{found:?}"))
    }
}

#[test]
fn a_flipped_bit_in_an_index_costs_no_record() {
    for closed in [false, true] {
        let scene = scene_of(&settings(Path::new("")), closed);
        let length = fs::metadata(scene.directory.path().join(&scene.index))
            .unwrap()
            .len();
        for at in 0..usize::try_from(length).unwrap() {
            let directory = flipped(&scene, &scene.index, at);
            let settings = settings(directory.path());
            let sink = open(&settings);
            each_once(directory.path(), 1..=8)
                .unwrap_or_else(|found| panic!("bit {at}, closed: {closed}: {found}"));
            runtime().block_on(write_ok(&sink, messages(9..=10)));
            drop(sink);
            let sink = reopen(&settings);
            runtime().block_on(write_ok(&sink, messages(9..=11)));
            each_once(directory.path(), 1..=11)
                .unwrap_or_else(|found| panic!("bit {at}, closed: {closed}: {found}"));
        }
    }
}

#[test]
fn a_flipped_bit_in_the_index_of_an_open_segment_doubles_nothing() {
    let scene = scene_of(&settings(Path::new("")), false);
    let length = fs::metadata(scene.directory.path().join(&scene.index))
        .unwrap()
        .len();
    for at in 0..usize::try_from(length).unwrap() {
        let directory = flipped(&scene, &scene.index, at);
        let sink = open(&settings(directory.path()));
        runtime().block_on(write_ok(&sink, messages(1..=9)));
        each_once(directory.path(), 1..=9).unwrap_or_else(|found| panic!("bit {at}: {found}"));
    }
}

#[test]
fn payloads_that_an_index_does_not_vouch_for_are_put_aside_and_not_destroyed() {
    for closed in [false, true] {
        let payload = FileSettings {
            record: RecordContent::Payload,
            ..settings(Path::new(""))
        };
        let scene = scene_of(&payload, closed);
        for name in [&scene.index, &scene.data] {
            let length = fs::metadata(scene.directory.path().join(name))
                .unwrap()
                .len();
            for at in 0..usize::try_from(length).unwrap() {
                let directory = flipped(&scene, name, at);
                let _sink = open(&FileSettings {
                    directory: directory.path().into(),
                    ..payload.clone()
                });
                let found = lines_anywhere(directory.path());
                let whole = (1..=8)
                    .filter(|n| found.contains(&format!("{{\"n\":{n}}}")))
                    .count();
                // A flipped bit in the data damages one record, or two records if the bit is in the
                // newline between them.
                let expected = if name == &scene.index { 8 } else { 6 };
                assert!(
                    whole >= expected,
                    "{} {at}, closed: {closed}: {found:?}",
                    name.display()
                );
            }
        }
    }
}

#[test]
fn an_index_of_a_newer_format_is_named_and_nothing_is_changed() {
    let scene = scene_of(&settings(Path::new("")), false);
    let copied = TempDir::new().unwrap();
    let (directory, index) = (copied.path(), copied.path().join(&scene.index));
    copy(scene.directory.path(), directory);
    let newer = b"JSINDEX2 and what a later version writes";
    fs::write(&index, newer).unwrap();
    let before = contents(directory);
    let error = try_open(&settings(directory), "ORDERS", "sink")
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.contains("made by a newer jetsink (index format 2)"),
        "{error}"
    );
    assert_eq!(
        (fs::read(&index).unwrap(), contents(directory)),
        (newer.to_vec(), before)
    );
}

#[test]
fn a_flipped_bit_in_the_data_costs_its_own_record() {
    let scene = scene_of(&settings(Path::new("")), false);
    let length = fs::metadata(scene.directory.path().join(&scene.data))
        .unwrap()
        .len();
    for at in (0..usize::try_from(length).unwrap()).step_by(3) {
        let directory = flipped(&scene, &scene.data, at);
        let _sink = open(&settings(directory.path()));
        let lines = lines_anywhere(directory.path());
        let whole = messages(1..=8)
            .iter()
            .filter(|envelope| {
                let line = format!(
                    "\"payload\":{}}}",
                    String::from_utf8_lossy(&envelope.payload)
                );
                lines.iter().any(|found| {
                    found.ends_with(&line)
                        && serde_json::from_str::<serde_json::Value>(found).is_ok()
                })
            })
            .count();
        assert!(whole >= 6, "{at}: {lines:?}");
    }
}

/// Somebody copied the directory file by file while the daemon ran, so the index is older than the
/// data.
#[tokio::test]
async fn records_that_an_older_index_does_not_know_are_taken_over() {
    let directory = TempDir::new().unwrap();
    let restored = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    copy(directory.path(), restored.path());
    for start in (4..=5_000).step_by(100) {
        write_ok(&sink, messages(start..start + 100)).await;
    }
    let data = open_segment(directory.path());
    fs::copy(&data, restored.path().join(data.file_name().unwrap())).unwrap();
    let restored_settings = FileSettings {
        directory: restored.path().into(),
        ..settings
    };
    let sink = open(&restored_settings);
    assert_eq!(sequences(restored.path()), (1..5_004).collect::<Vec<_>>());
    write_ok(&sink, messages(1..5_010)).await;
    drop(sink);
    let sink = reopen(&restored_settings);
    write_ok(&sink, messages(1..5_020)).await;
    assert_eq!(sequences(restored.path()), (1..5_020).collect::<Vec<_>>());
}

/// A file system check or an interrupted copy has shortened the data file. Several acknowledged
/// batches are missing, and the last batch is incomplete.
#[test]
fn of_a_segment_cut_short_every_whole_record_stays() {
    for record in [RecordContent::Full, RecordContent::Payload] {
        let settings = FileSettings {
            record,
            ..settings(Path::new(""))
        };
        let scene = scene_of(&settings, false);
        let directory = TempDir::new().unwrap();
        copy(scene.directory.path(), directory.path());
        // The file keeps two of the three lines of the first batch, and a few bytes of the third
        // line.
        let text = fs::read(directory.path().join(&scene.data)).unwrap();
        let second = text
            .iter()
            .enumerate()
            .filter(|(_, byte)| **byte == b'\n')
            .nth(1)
            .unwrap()
            .0;
        fs::write(directory.path().join(&scene.data), &text[..second + 5]).unwrap();
        let _sink = open(&FileSettings {
            directory: directory.path().into(),
            ..settings
        });
        assert_eq!(lines_anywhere(directory.path()).len(), 2);
    }
}
