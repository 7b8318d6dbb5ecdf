//! What the programs in `programs/` get as the crate `jetsink`. Cargo can have built each of these
//! crates several times, and one library that names them all makes sure that they fit together.

pub use {jetsink_base as base, jetsink_delivery as delivery, jetsink_message as message};
