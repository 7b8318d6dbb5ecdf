//! What `jetsink init` finds out about the files that it writes, and those that exist.

pub mod capacity;
pub mod existing_files;
pub mod memory;
pub mod portability;
