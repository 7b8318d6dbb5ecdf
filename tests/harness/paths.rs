//! Where the repository and the results of the build are.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// A path in the repository.
pub fn in_repository(path: &str) -> PathBuf {
    let harness = Path::new(env!("CARGO_MANIFEST_DIR"));
    harness.ancestors().nth(2).unwrap().join(path)
}

/// The directory of the build's programs, such as `target/debug`. Test programs are in its `deps`.
pub(crate) fn programs() -> PathBuf {
    let test_program = env::current_exe().unwrap();
    test_program.ancestors().nth(2).unwrap().to_owned()
}

/// A path in `target/tmp`, which keeps files from one run to the next.
pub(crate) fn kept(name: &str) -> PathBuf {
    let directory = programs().with_file_name("tmp");
    fs::create_dir_all(&directory).unwrap();
    directory.join(name)
}
