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
pub(crate) use fault::{describe, fault_offset, why_not_strict};
pub use lookup::{field, item};
pub(crate) use lookup::{fields, items, string};
pub(crate) use members::{Member, Members};
#[cfg(test)]
pub(crate) use strict::validations;
pub use strict::{MAX_DEPTH, strict};
pub(crate) use strings::StringTracker;
pub(crate) use write::{quoted, write_string_content};
pub use write::{write_canonical_string, write_hex, write_number, write_on_one_line, write_string};
