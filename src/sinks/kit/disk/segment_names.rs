//! Lists the NDJSON segments of a directory, while a daemon may rotate and compress them.
//!
//! A segment is a file to which the sink appends records until it starts the next file.

use std::collections::BTreeSet;
use std::path::Path;

use jetsink_sinks_contract::ReadBackError;

use super::walk::each_file;
use crate::format::FileEncoding;

/// The extension of a segment that a daemon is writing.
pub const OPEN: &str = ".ndjson.open";
/// The extensions of a segment, in the order in which the segment gets them. The next name exists
/// before the previous name disappears, so a reader that tries them in this order finds the
/// segment.
pub const EXTENSIONS: [(&str, FileEncoding); 6] = [
    (OPEN, FileEncoding::Plain),
    (".ndjson", FileEncoding::Plain),
    (".ndjson.zst", FileEncoding::Zstd),
    (".ndjson.gz", FileEncoding::Gzip),
    (".ndjson.open.zst", FileEncoding::Zstd),
    (".ndjson.open.gz", FileEncoding::Gzip),
];
/// How often a directory is listed at most, if each listing shows new segments.
const MAX_LISTINGS: usize = 5;

/// The names of a directory's segments, without their extensions. A listing can miss a file that is
/// renamed meanwhile, so it is repeated until it shows nothing new.
pub fn stems(
    directory: &Path,
    warn: &mut dyn FnMut(String),
) -> Result<BTreeSet<String>, ReadBackError> {
    let mut stems = BTreeSet::new();
    for listing in 0..MAX_LISTINGS {
        let previous_count = stems.len();
        each_file(directory, &mut |name| {
            let mut extensions = EXTENSIONS.iter();
            match extensions.find_map(|(extension, _)| name.strip_suffix(extension)) {
                Some(stem) => drop(stems.insert(stem.to_owned())),
                None if listing == 0 && name.contains(".ndjson.") => warn(format!(
                    "{} was not read: its name does not end in .ndjson, .ndjson.gz or .ndjson.zst",
                    directory.join(name).display()
                )),
                None => {}
            }
            Ok(())
        })?;
        if listing > 0 && stems.len() == previous_count {
            break;
        }
    }
    Ok(stems)
}
