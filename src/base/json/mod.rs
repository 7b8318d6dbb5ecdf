//! Reading and writing JSON: payloads, which are checked strictly and copied unchanged; small documents of producers,
//! which get a canonical spelling; strings and numbers of records.

mod document;
mod fault;
mod float;
mod lookup;
mod members;
mod scan;
mod strict;
mod strings;
mod write;

#[cfg(test)]
mod tests;

pub use document::{JsonError, Object};
pub use fault::{describe, fault_offset, why_not_strict};
pub use lookup::{field, item};
pub use lookup::{fields, items, string};
pub use members::{Member, Members};
#[cfg(feature = "testing")]
pub use strict::validations;
pub use strict::{MAX_DEPTH, strict};
pub use strings::StringTracker;
pub use write::{quoted, write_string_content};
pub use write::{write_canonical_string, write_hex, write_number, write_on_one_line, write_string};
