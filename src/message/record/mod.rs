//! What sinks store of a message: the record as one line of JSON, and single values of a message by their field paths.
//!
//! docs/reference/records.md describes the record, docs/reference/field-paths.md the paths and templates.

mod body;
mod field_path;
mod line;
pub(crate) mod payload;
mod template;
pub(crate) mod time_text;

pub use field_path::{FieldPath, PathError};
pub use payload::{PayloadMode, RecordContent};
pub use template::{Missing, Template, TemplateError};

pub(crate) use body::JsonBody;
pub(crate) use field_path::{PathValue, child_path};
pub(crate) use line::{BYTES_PER_RECORD, RecordEncoder};
