//! The name and the type of a column for a field of messages. `jetsink columns` and the daemon's list
//! of fields without a column share them.

pub(crate) mod column;
pub(crate) mod declared;
mod measurement;
pub(crate) mod names;
pub(crate) mod shape;
