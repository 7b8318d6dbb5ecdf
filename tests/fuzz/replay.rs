//! Runs every target on every input of its corpus.

use std::fs;
use std::panic::catch_unwind;
use std::path::Path;
use std::process::Command;

use crate::{TARGETS, Target};

/// Runs a target on each file of a folder. Returns the number of files.
fn replay(folder: &Path, target: Target) -> usize {
    let files = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let inputs = files.map(|file| (fs::read(&file).unwrap(), file));
    let broken = |(input, file): &(Vec<u8>, _)| {
        let held = catch_unwind(|| target(input)).is_ok();
        assert!(held, "{file:?} breaks its target: {}", input.escape_ascii());
    };
    inputs.inspect(broken).count()
}

#[test]
fn every_input_of_the_corpora_holds() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus");
    for (name, target) in TARGETS {
        assert!(replay(&corpus.join(name), target) > 0, "{name}: no seeds");
        let found = tempfile::tempdir().unwrap();
        let archive = corpus.join(name).with_extension("tar.gz");
        let tar = Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(found.path())
            .status();
        assert!(
            tar.unwrap().success(),
            "{name}: its archive cannot be unpacked"
        );
        assert!(replay(found.path(), target) > 0, "{name}: an empty archive");
    }
}
