//! What exists only for users of earlier releases. New code uses none of it.

mod decide;
pub(crate) mod moved_targets;
pub(crate) mod old_paths;
mod version_0_1;
