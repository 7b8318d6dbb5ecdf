//! The pipelines of `--table '*'`.
//!
//! `subject` proposes each pipeline, and `advice` names what can make a copy differ from its source.
//! `source_settings` says what a replica needs of Debezium and of its source. `coverage` finds the
//! subjects without a table.

pub mod advice;
pub mod coverage;
pub mod source_settings;
pub mod subject;
