//! Which entries of a directory are configuration files, and what their pipelines are called.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// The characters that a name cannot have, since it stands in URLs, labels and log lines.
const NOT_IN_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The `*.toml` files of a directory.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// By name. A name that is not [valid](is_valid_name) is percent-encoded.
    pub(super) files: BTreeMap<String, PathBuf>,
    /// Files that look like a configuration, but have another extension.
    pub(super) lookalikes: Vec<PathBuf>,
}

/// Follows links. Leaves out directories and hidden entries, such as `..data` of a Kubernetes
/// volume and the lock files of editors.
pub(super) fn list(directory: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in directory.read_dir()? {
        let path = entry?.path();
        let stem = path.file_stem().unwrap_or_default().as_bytes();
        if stem.starts_with(b".") || path.is_dir() {
            continue;
        }
        let extension = path.extension().and_then(OsStr::to_str).unwrap_or_default();
        if extension == "toml" {
            let name = percent_encode(stem, NOT_IN_NAMES).to_string();
            listing.files.insert(name, path);
        } else if ["toml", "yaml", "yml"].contains(&extension.to_ascii_lowercase().as_str()) {
            listing.lookalikes.push(path);
        }
    }
    listing.lookalikes.sort();
    Ok(listing)
}

pub(super) fn is_valid_name(name: &str) -> bool {
    !name.contains('%')
}
