//! Crashes and chores of operators in any order: every acknowledged record stays somewhere, and
//! none is written twice.

use std::collections::BTreeSet;
use std::io::Write as _;

use proptest::prelude::{Strategy, any, prop_assert, prop_oneof, proptest};
use proptest::test_runner::Config;

use super::repairs::runtime;
use super::*;

#[derive(Clone, Copy, Debug)]
enum Chore {
    /// New messages, and some that were written before.
    Write { new: u64, again: u64 },
    /// The daemon dies and starts again.
    Crash(Meanwhile),
    /// The daemon stops normally and starts again.
    Stop(Meanwhile),
    /// `gzip` of a closed segment.
    Compress(usize),
    /// An interrupted `gzip` of a closed segment: both files are there, and one is incomplete.
    CompressHalf(usize),
    /// `mv` of a segment into the archive, whether it is closed or not.
    MoveAway(usize),
    /// `cp` of the open segment to the name that it will have when it is closed.
    CopyOpen,
    /// Somebody deletes the lock file by mistake.
    RemoveLock,
}

/// What happens while no daemon runs.
#[derive(Clone, Copy, Debug)]
enum Meanwhile {
    Nothing,
    /// A bit of an index flips.
    Flip(usize),
    /// The open segment ends with half a line.
    Torn,
    /// The operator restores the indexes from an older copy.
    RestoreIndexes,
}

fn chores() -> impl Strategy<Value = Vec<Chore>> {
    let meanwhile = || {
        prop_oneof![
            proptest::strategy::Just(Meanwhile::Nothing),
            (0usize..10_000).prop_map(Meanwhile::Flip),
            proptest::strategy::Just(Meanwhile::Torn),
            proptest::strategy::Just(Meanwhile::RestoreIndexes),
        ]
    };
    let chore = prop_oneof![
        6 => (1u64..30, 0u64..30).prop_map(|(new, again)| Chore::Write { new, again }),
        2 => meanwhile().prop_map(Chore::Crash),
        1 => meanwhile().prop_map(Chore::Stop),
        1 => (0usize..10).prop_map(Chore::Compress),
        1 => (0usize..10).prop_map(Chore::CompressHalf),
        1 => (0usize..10).prop_map(Chore::MoveAway),
        1 => proptest::strategy::Just(Chore::CopyOpen),
        1 => proptest::strategy::Just(Chore::RemoveLock),
    ];
    proptest::collection::vec(chore, 1..25)
}

/// The directory of a daemon, the archive of its operator, and what the test knows about them.
struct Scene {
    settings: FileSettings,
    directory: TempDir,
    archive: TempDir,
    older_indexes: Vec<(PathBuf, Vec<u8>)>,
    last: u64,
    moved: usize,
    /// Names under which somebody copied an open segment.
    copies: BTreeSet<PathBuf>,
    may_double: bool,
}

impl Scene {
    fn new(record: RecordContent, compression: Compression) -> Self {
        let directory = TempDir::new().unwrap();
        let rotate_bytes = ByteSize(if record == RecordContent::Full {
            6_000
        } else {
            250
        });
        let settings = FileSettings {
            rotate_bytes,
            record,
            compression,
            ..settings(directory.path())
        };
        let archive = TempDir::new().unwrap();
        Self {
            settings,
            directory,
            archive,
            older_indexes: Vec::new(),
            last: 0,
            moved: 0,
            copies: BTreeSet::new(),
            may_double: false,
        }
    }

    fn segments(&self, ending: &str) -> Vec<PathBuf> {
        let names = record_files(self.directory.path())
            .into_iter()
            .filter(|name| name.ends_with(ending));
        names.map(|name| self.directory.path().join(name)).collect()
    }

    fn write(&mut self, sink: &FileSink, new: u64, again: u64) {
        let first = self.last.saturating_sub(again) + 1;
        self.last += new;
        runtime().block_on(write_ok(sink, messages(first..=self.last)));
    }

    fn compress(&self, number: usize, whole: bool) {
        let mut closed = self.segments(".ndjson");
        closed.retain(|path| !self.copies.contains(path));
        let Some(raw) = closed.get(number % closed.len().max(1)) else {
            return;
        };
        // The daemon compresses too, and may have removed the file already.
        let Ok(text) = fs::read(raw) else { return };
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&text).unwrap();
        let bytes = encoder.finish().unwrap();
        let target = PathBuf::from(format!("{}.gz", raw.display()));
        if target.exists() {
            return;
        }
        fs::write(
            target,
            if whole {
                &bytes
            } else {
                &bytes[..bytes.len() / 2]
            },
        )
        .unwrap();
        if whole {
            let _first = fs::remove_file(raw);
        }
    }

    fn move_away(&mut self, number: usize) {
        let mut files = self.segments(".ndjson");
        files.extend(self.segments(".open"));
        let Some(file) = files.get(number % files.len().max(1)) else {
            return;
        };
        self.moved += 1;
        let name = format!(
            "{}.{}",
            file.file_name().unwrap().to_str().unwrap(),
            self.moved
        );
        let _first =
            fs::copy(file, self.archive.path().join(name)).and_then(|_| fs::remove_file(file));
    }

    fn happens(&mut self, what: Meanwhile) {
        let state = self.directory.path().join(".jetsink");
        let all = indexes(self.directory.path());
        match what {
            Meanwhile::Nothing => {}
            Meanwhile::Flip(at) => {
                let Some(index) = all.get(at % all.len().max(1)) else {
                    return;
                };
                let mut bytes = fs::read(index).unwrap();
                let Some(at) = at.checked_rem(bytes.len()) else {
                    return;
                };
                bytes[at] ^= 1 << (at % 8);
                fs::write(index, bytes).unwrap();
                // With a damaged index jetsink forgets messages of closed segments and of payloads,
                // and can write them twice.
                let stem = index.file_stem().unwrap().to_str().unwrap();
                let is_open = self
                    .directory
                    .path()
                    .join(format!("{stem}.ndjson.open"))
                    .exists();
                self.may_double |= !is_open || self.settings.record == RecordContent::Payload;
            }
            Meanwhile::Torn => {
                let Some(open) = self.segments(".open").pop() else {
                    return;
                };
                fs::OpenOptions::new()
                    .append(true)
                    .open(open)
                    .unwrap()
                    .write_all(b"{\"subject\":\"ord")
                    .unwrap();
            }
            Meanwhile::RestoreIndexes => {
                for (name, bytes) in self
                    .older_indexes
                    .iter()
                    .filter(|(name, _)| state.join(name).exists())
                {
                    fs::write(state.join(name), bytes).unwrap();
                    // jetsink reads the newest messages from the data again, but not from payloads,
                    // nor from segments that were moved away or compressed.
                    let stem = Path::new(name).file_stem().unwrap().to_str().unwrap();
                    let is_there = |ending| {
                        self.directory
                            .path()
                            .join(format!("{stem}.{ending}"))
                            .exists()
                    };
                    self.may_double |= self.settings.record == RecordContent::Payload
                        || !(is_there("ndjson") || is_there("ndjson.open"));
                }
                let copy =
                    |path: PathBuf| (path.file_name().unwrap().into(), fs::read(&path).unwrap());
                self.older_indexes = all.into_iter().map(copy).collect();
            }
        }
    }

    /// The sequences of all records below a directory. Compressed files that are incomplete do not
    /// count.
    fn found(directory: &Path) -> Vec<u64> {
        let mut found = Vec::new();
        for name in record_files(directory) {
            let raw = fs::read(directory.join(&name)).unwrap_or_default();
            let mut text = Vec::new();
            let whole = if name.ends_with(".gz") {
                flate2::read::GzDecoder::new(raw.as_slice())
                    .read_to_end(&mut text)
                    .is_ok()
            } else if name.ends_with(".zst") {
                zstd::stream::copy_decode(raw.as_slice(), &mut text).is_ok()
            } else {
                text = raw;
                true
            };
            let lines = text.split(|byte| *byte == b'\n').filter(|_| whole);
            found.extend(lines.filter_map(|line| {
                let line: serde_json::Value = serde_json::from_slice(line).ok()?;
                line["stream_sequence"]
                    .as_u64()
                    .or_else(|| line["n"].as_u64())
            }));
        }
        found
    }
}

/// Waits for the lock. Threads of the dropped sink keep the lock until they end.
fn until_free(directory: &Path) {
    let handle = fs::File::open(directory).unwrap();
    rustix::fs::flock(handle, rustix::fs::FlockOperation::LockExclusive).unwrap();
}

proptest! {
    #![proptest_config(Config { cases: 40, ..Config::default() })]
    #[test]
    fn no_chore_costs_or_doubles_a_record(chores in chores(), compresses in any::<bool>(), is_full in any::<bool>()) {
        let mut scene = Scene::new(
            if is_full { RecordContent::Full } else { RecordContent::Payload },
            if compresses { Compression::Zstd } else { Compression::None });
        let mut sink = open(&scene.settings);
        for chore in chores {
            match chore {
                Chore::Write { new, again } => scene.write(&sink, new, again),
                Chore::Crash(meanwhile) | Chore::Stop(meanwhile) => {
                    if matches!(chore, Chore::Stop(_)) {
                        let _done = runtime().block_on(sink.close(Duration::from_secs(10)));
                    }
                    drop(sink);
                    until_free(scene.directory.path());
                    scene.happens(meanwhile);
                    sink = reopen(&scene.settings);
                }
                // If the daemon and the operator compress the same file at the same moment, both
                // can succeed.
                Chore::Compress(_) if compresses => {}
                Chore::Compress(number) => scene.compress(number, true),
                Chore::CompressHalf(number) => scene.compress(number, false),
                Chore::MoveAway(number) => scene.move_away(number),
                Chore::CopyOpen => {
                    if let Some(open) = scene.segments(".open").pop() {
                        fs::copy(&open, open.with_extension("")).unwrap();
                        scene.copies.insert(open.with_extension(""));
                    }
                }
                Chore::RemoveLock => {
                    let _there = fs::remove_file(scene.directory.path().join(".jetsink/lock"));
                    prop_assert!(try_open(&scene.settings, "ORDERS", "sink").is_err());
                }
            }
        }
        let _done = runtime().block_on(sink.close(Duration::from_secs(10)));
        let own = Scene::found(scene.directory.path());
        let mut all: BTreeSet<u64> = own.iter().copied().collect();
        let count = all.len();
        all.extend(Scene::found(scene.archive.path()));
        if scene.directory.path().join(".jetsink/orphans").exists() {
            all.extend(Scene::found(&scene.directory.path().join(".jetsink/orphans")));
        }
        let expected: BTreeSet<u64> = (1..=scene.last).collect();
        prop_assert!(all == expected, "lost: {:?}", expected.difference(&all).collect::<Vec<_>>());
        prop_assert!(own.len() == count || scene.may_double, "twice: {:?} in {:?}", own, record_files(scene.directory.path()));
    }
}
