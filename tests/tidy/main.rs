//! The rules of the repository as tests: the layout of the workspace, that links have a target,
//! and the promises that no compiler checks.

// This test needs git.
#[cfg(test)]
#[cfg(feature = "_full-tests")]
mod build_commit;
#[cfg(test)]
mod circles;
#[cfg(test)]
mod crates;
#[cfg(test)]
mod files;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod operations;
#[cfg(test)]
mod pages;
#[cfg(test)]
mod promises;
#[cfg(test)]
mod public_names;
#[cfg(test)]
mod reliability;
#[cfg(test)]
mod repository;
// This test downloads the crates of all features.
#[cfg(test)]
#[cfg(feature = "_full-tests")]
mod rust_version;
#[cfg(test)]
mod source;
#[cfg(test)]
mod words;
#[cfg(test)]
mod workspace;
