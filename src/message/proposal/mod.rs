//! The name and the type of a column for a field of messages. `jetsink columns` and the daemon's list
//! of fields without a column share them.

pub mod column;
pub mod declared;
mod measurement;
pub mod names;
pub mod shape;
