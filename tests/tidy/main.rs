//! The rules of the repository as tests: which module may import which, that links have a target,
//! and the promises that no compiler checks.

// This test needs git.
#[cfg(test)]
#[cfg(feature = "_full-tests")]
#[path = "tidy/build_commit.rs"]
mod build_commit;
#[cfg(test)]
#[path = "tidy/circles.rs"]
mod circles;
#[cfg(test)]
#[path = "tidy/files.rs"]
mod files;
#[cfg(test)]
#[path = "tidy/imports.rs"]
mod imports;
#[cfg(test)]
#[path = "tidy/operations.rs"]
mod operations;
#[cfg(test)]
#[path = "tidy/pages.rs"]
mod pages;
#[cfg(test)]
#[path = "tidy/promises.rs"]
mod promises;
#[cfg(test)]
#[path = "tidy/reliability.rs"]
mod reliability;
#[cfg(test)]
#[path = "tidy/repository.rs"]
mod repository;
// This test downloads the crates of all features.
#[cfg(test)]
#[cfg(feature = "_full-tests")]
#[path = "tidy/rust_version.rs"]
mod rust_version;
#[cfg(test)]
#[path = "tidy/source.rs"]
mod source;
#[cfg(test)]
#[path = "tidy/words.rs"]
mod words;
