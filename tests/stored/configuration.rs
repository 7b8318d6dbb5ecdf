//! The example configurations of a release. Today's jetsink must accept them.

use std::fs;
use std::path::Path;

use jetsink_harness::copy_folder;

use crate::program::Program;
use crate::release::Release;

#[tokio::test]
async fn every_example_is_valid() {
    for release in Release::since_0_10() {
        let program = Program::today();
        copy_folder(&release.path("config"), &program.path(""));
        for entry in fs::read_dir(release.path("config")).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let line = match name.strip_suffix("-cases.toml") {
                Some(stem) => format!("test -c {stem}.toml {name} --without-keys"),
                None => format!("check -c {name}"),
            };
            let ran = program.run(&line).await;
            assert_eq!(
                ran.code,
                Some(0),
                "{}: {line}: {}{}",
                release.name,
                ran.text(),
                ran.err
            );
        }
    }
}

pub(crate) fn record(release: &Release, source: &Path) {
    copy_folder(&source.join("config"), &release.path("config"));
}
