//! The pipelines of `jetsink init --table '*'`.
//!
//! `subject` proposes each pipeline, and `advice` names what can make a copy differ from its source.
//! `source_settings` says what a replica needs of Debezium and of its source.

pub(crate) mod advice;
pub(crate) mod source_settings;
pub(crate) mod subject;
