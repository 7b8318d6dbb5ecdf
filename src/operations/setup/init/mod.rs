//! What `jetsink init` finds out about the files that it writes, and those that exist.

pub(crate) mod capacity;
pub(crate) mod existing_files;
pub(crate) mod memory;
pub(crate) mod portability;
