//! Crashes: whatever is left on disk, a start keeps every whole record, and no record is there
//! twice.

use std::os::unix::fs::FileExt as _;

use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::test_runner::Config;

use super::*;

/// Copies a directory, so that jetsink can repair the copy.
pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target)
        } else {
            fs::copy(&path, &target).map(|_| ()).unwrap()
        }
    }
}

pub(super) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

/// A directory with one segment of three batches: 3, 1 and 4 messages. `ends` has the sizes of data
/// and index and the last sequence after each batch.
pub(super) struct Scene {
    pub(super) directory: TempDir,
    pub(super) data: PathBuf,
    pub(super) index: PathBuf,
    ends: Vec<(u64, u64, u64)>,
}

fn scene() -> Scene {
    scene_of(&settings(Path::new("")), false)
}

/// A scene with these settings, in a new directory. With `closed` the sink was closed normally.
pub(super) fn scene_of(settings: &FileSettings, closed: bool) -> Scene {
    let directory = TempDir::new().unwrap();
    let sink = open(&FileSettings {
        directory: directory.path().into(),
        ..settings.clone()
    });
    let mut ends = vec![(0, 0, 0)];
    let mut last = 0;
    for batch in [1..=3, 4..=4, 5..=8] {
        last = *batch.end();
        runtime().block_on(write_ok(&sink, messages(batch)));
        let data = fs::metadata(open_segment(directory.path())).unwrap().len();
        let index = fs::metadata(&indexes(directory.path())[0]).unwrap().len();
        ends.push((data, index, last));
    }
    assert_eq!(last, 8);
    if closed {
        assert_eq!(
            runtime().block_on(sink.close(Duration::from_secs(10))),
            Ok(())
        );
    }
    let data = PathBuf::from(contents(directory.path()).into_keys().next().unwrap());
    let index = indexes(directory.path())[0]
        .strip_prefix(directory.path())
        .unwrap()
        .to_path_buf();
    drop(sink);
    Scene {
        directory,
        data,
        index,
        ends,
    }
}

/// Opens a damaged copy of the scene. The first `complete` records must be left, and the others can
/// be written again.
fn check(scene: &Scene, damage: impl Fn(&fs::File, &fs::File), complete: u64) {
    let directory = TempDir::new().unwrap();
    copy(scene.directory.path(), directory.path());
    let file = |name: &Path| {
        fs::OpenOptions::new()
            .write(true)
            .open(directory.path().join(name))
            .unwrap()
    };
    damage(&file(&scene.data), &file(&scene.index));
    let settings = settings(directory.path());
    let sink = open(&settings);
    assert_eq!(
        sequences(directory.path()),
        (1..=complete).collect::<Vec<_>>()
    );
    runtime().block_on(write_ok(&sink, messages(1..=9)));
    assert_eq!(sequences(directory.path()), (1..=9).collect::<Vec<_>>());
    drop(sink);
    let sink = reopen(&settings);
    runtime().block_on(write_ok(&sink, messages(1..=10)));
    assert_eq!(sequences(directory.path()), (1..=10).collect::<Vec<_>>());
}

#[test]
fn every_cut_of_data_or_index_leaves_the_whole_records() {
    let scene = scene();
    let (data_end, index_end, _) = *scene.ends.last().unwrap();
    let text = fs::read(scene.directory.path().join(&scene.data)).unwrap();
    for cut in (0..=data_end).step_by(7) {
        let kept = &text[..usize::try_from(cut).unwrap()];
        let whole = kept.iter().filter(|byte| **byte == b'\n').count();
        check(
            &scene,
            |data, _| data.set_len(cut).unwrap(),
            u64::try_from(whole).unwrap(),
        );
    }
    for cut in 0..=index_end {
        check(&scene, |_, index| index.set_len(cut).unwrap(), 8);
    }
}

/// Payloads do not name their messages. If the index does not confirm a batch, the server delivers
/// its messages again.
#[test]
fn of_payloads_every_cut_of_the_data_leaves_the_complete_batches() {
    let settings = FileSettings {
        record: RecordContent::Payload,
        ..settings(Path::new(""))
    };
    let scene = scene_of(&settings, false);
    for cut in (0..=scene.ends.last().unwrap().0).step_by(3) {
        let directory = TempDir::new().unwrap();
        copy(scene.directory.path(), directory.path());
        let data = fs::OpenOptions::new()
            .write(true)
            .open(directory.path().join(&scene.data))
            .unwrap();
        data.set_len(cut).unwrap();
        let lost = scene.ends.iter().filter(|end| end.0 > cut).count();
        let sink = open(&FileSettings {
            directory: directory.path().into(),
            ..settings.clone()
        });
        runtime().block_on(write_ok(&sink, messages(1..=9)));
        let lines = contents(directory.path()).into_values().collect::<String>();
        for n in 1..=9 {
            let count = lines
                .lines()
                .filter(|line| *line == format!("{{\"n\":{n}}}"))
                .count();
            // A crash can damage only the last batch. jetsink removes the rest of this batch, and
            // the server delivers its messages again. If data of more batches is missing, the cause
            // is no crash: then jetsink removes no whole line, and a payload can be there twice.
            assert!(
                count == 1 || count == 2 && lost > 1,
                "{n} of {cut}: {lines}"
            );
        }
    }
}

#[test]
fn a_torn_tail_is_cut_whatever_it_is() {
    let scene = scene();
    let tails: [&[u8]; 5] = [
        b"{\"a\":1,\"b\":",
        "{\"a\":\"\u{e9}".as_bytes().split_last().unwrap().1,
        b"{\"a\":1}",
        b"\n",
        &[0; 5000],
    ];
    for tail in tails {
        let end = scene.ends.last().unwrap();
        check(&scene, |data, _| data.write_all_at(tail, end.0).unwrap(), 8);
        check(
            &scene,
            |_, index| index.write_all_at(tail, end.1).unwrap(),
            8,
        );
    }
}

proptest! {
    #![proptest_config(Config { cases: 60, ..Config::default() })]
    /// A power cut loses the page cache in the middle of the last batch. Any unsynced bytes can be
    /// zero, and the files may have any size up to the new size. The index is synced only up to the
    /// first batch.
    #[test]
    fn a_lost_page_cache_takes_the_unsynced_batch_only(
        sizes in (0u64..=1000, 0u64..=1000), holes in proptest::collection::vec((any::<bool>(), 0u64..1000, 1usize..64), 0..4),
        lost in proptest::sample::select(vec![0usize, 1, 2]).prop_flat_map(Just),
    ) {
        let scene = scene();
        let [_, (_, index_synced, _), (data_synced, _, before), (data_end, index_end, _)] = scene.ends[..] else { unreachable!() };
        let share = |from: u64, to: u64, thousandth: u64| from + (to - from) * thousandth / 1000;
        let size = match lost {
            0 => (data_end, index_end),
            1 => (share(data_synced, data_end, sizes.0), index_end),
            _ => (share(data_synced, data_end, sizes.0), share(index_synced, index_end, sizes.1)),
        };
        let directory = TempDir::new().unwrap();
        copy(scene.directory.path(), directory.path());
        let path = |name: &Path| directory.path().join(name);
        for (name, size, synced, end, which) in
            [(&scene.data, size.0, data_synced, data_end, true), (&scene.index, size.1, index_synced, index_end, false)]
        {
            let mut bytes = fs::read(path(name)).unwrap();
            bytes.truncate(usize::try_from(size).unwrap());
            for (in_data, at, length) in &holes {
                if *in_data == which {
                    let at = usize::try_from(share(synced, end, *at)).unwrap();
                    bytes.iter_mut().skip(at).take(*length).for_each(|byte| *byte = 0);
                }
            }
            fs::write(path(name), bytes).unwrap();
        }
        let sink = open(&settings(directory.path()));
        let found = sequences(directory.path());
        prop_assert!(found.is_sorted() && found.starts_with(&(1..=before).collect::<Vec<_>>()), "{:?}", found);
        runtime().block_on(write_ok(&sink, messages(1..=8)));
        let mut found = sequences(directory.path());
        found.sort_unstable();
        prop_assert_eq!(found, (1..=8).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_batch_that_was_cut_after_a_failed_sync_does_not_come_back() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    let (segment, index) = (
        open_segment(directory.path()),
        indexes(directory.path())[0].clone(),
    );
    write_ok(&sink, messages(4..=6)).await;
    let whole = (fs::read(&segment).unwrap(), fs::read(&index).unwrap());
    drop(sink);
    // After a failed sync jetsink cuts the segment and writes the batch to the next segment. Here
    // the cut itself never reached the disk.
    fs::write(&segment, &whole.0[..whole.0.len() / 2]).unwrap();
    let sink = reopen(&settings);
    let (files, cut) = {
        let store = &mut *sink.store.lock().await;
        let partition: Arc<str> = "".into();
        let segment = store.segments.get_mut(&partition).unwrap();
        assert!(
            segment
                .open_files(&store.base_dir, &store.state_dir)
                .unwrap()
        );
        let files = segment.files.clone().unwrap();
        let cut = segment.as_cut();
        store.abandon_damaged_segment(&partition);
        (files, cut)
    };
    assert_eq!(files.data.metadata().unwrap().len(), cut.data_end);
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(sequences(directory.path()), [1, 2, 3, 4, 5, 6]);
    drop(sink);
    let closed = segment.with_extension("");
    fs::write(&closed, &whole.0).unwrap();
    fs::write(&index, &whole.1).unwrap();
    let sink = reopen(&settings);
    assert_eq!(sequences(directory.path()), [1, 2, 3, 4, 5, 6]);
    write_ok(&sink, messages(1..=6)).await;
    assert_eq!(sequences(directory.path()), [1, 2, 3, 4, 5, 6]);
}

/// A power cut can undo the rename of a segment that was cut. If jetsink added records to this
/// segment, the next start would cut them off.
#[tokio::test]
async fn a_segment_that_was_cut_never_grows_again() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    let first = open_segment(directory.path());
    {
        let mut store = sink.store.lock().await;
        store.abandon_damaged_segment(&"".into());
    }
    write_ok(&sink, messages(4..=6)).await;
    drop(sink);
    fs::rename(first.with_extension(""), &first).unwrap();
    for last in 7..=10 {
        let sink = reopen(&settings);
        let mut found = sequences(directory.path());
        found.sort_unstable();
        assert_eq!(found, (1..last).collect::<Vec<_>>());
        write_ok(&sink, messages(1..=last)).await;
    }
}

#[tokio::test]
async fn a_closed_segment_may_be_moved_away_and_its_messages_stay_known() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    assert_eq!(sink.close(Duration::from_secs(10)).await, Ok(()));
    drop(sink);
    for name in contents(directory.path()).into_keys() {
        fs::remove_file(directory.path().join(name)).unwrap();
    }
    let sink = reopen(&settings);
    write_ok(&sink, messages(2..=4)).await;
    assert_eq!(sequences(directory.path()), [4]);
}

#[tokio::test]
async fn without_its_memory_a_directory_keeps_every_whole_line() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    drop(sink);
    drop(reopen(&settings));
    let segment = open_segment(directory.path());
    let length = fs::metadata(&segment).unwrap().len();
    fs::OpenOptions::new()
        .write(true)
        .open(&segment)
        .unwrap()
        .set_len(length - 4)
        .unwrap();
    fs::remove_dir_all(directory.path().join(".jetsink")).unwrap();
    let _sink = reopen(&settings);
    assert_eq!(sequences(directory.path()), [1, 2]);
    assert!(
        contents(directory.path())
            .into_keys()
            .all(|name| name.ends_with(".ndjson"))
    );
}

#[tokio::test]
async fn a_segment_of_which_one_name_is_missing_costs_and_doubles_no_record() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    drop(sink);
    drop(reopen(&settings));
    // A power cut during the first batch can lose the name of the data file, and later the name of
    // the index.
    fs::remove_file(open_segment(directory.path())).unwrap();
    let sink = reopen(&settings);
    write_ok(&sink, messages(1..=3)).await;
    assert_eq!(sequences(directory.path()), [1, 2, 3]);
    drop(sink);
    fs::remove_file(&indexes(directory.path())[0]).unwrap();
    let sink = reopen(&settings);
    write_ok(&sink, messages(1..=4)).await;
    assert_eq!(sequences(directory.path()), [1, 2, 3, 4]);
}

#[tokio::test]
async fn payloads_without_an_index_are_put_aside() {
    let directory = TempDir::new().unwrap();
    let settings = FileSettings {
        record: RecordContent::Payload,
        ..settings(directory.path())
    };
    for number in 0..3 {
        let sink = reopen(&settings);
        write_ok(&sink, messages(1..=3)).await;
        drop(sink);
        let segment = open_segment(directory.path());
        let data = fs::read(&segment).unwrap();
        fs::remove_file(&indexes(directory.path())[0]).unwrap();
        drop(reopen(&settings));
        let mut name = segment.file_name().unwrap().to_str().unwrap().to_owned();
        if number > 0 {
            name = format!("{name}.{number}");
        }
        assert_eq!(
            fs::read(directory.path().join(".jetsink/orphans").join(name)).unwrap(),
            data
        );
    }
}
