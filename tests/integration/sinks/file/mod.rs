//! The file sink on a real file system.

mod external_rotation;
mod sync_order;
mod torn_line;
