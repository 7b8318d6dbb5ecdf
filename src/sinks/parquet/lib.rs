//! Writes messages as Parquet, for objects, Iceberg tables and `jetsink export`.
//!
//! A [`ParquetEncoder`] reads a message into a [`ParquetRow`], whose cells have the types of its
//! [`ParquetField`]s. Rows collect in a [`RowGroup`], and row groups make a file.

#![cfg_attr(
    not(feature = "iceberg"),
    allow(
        dead_code,
        unused_imports,
        reason = "only Iceberg tables use some types"
    )
)]

mod builtin;
mod cell;
mod columns;
mod encoder;
mod field;
pub(in crate::sinks) mod file;
mod row_group;
mod schema;
#[cfg(test)]
mod tests;

pub(in crate::sinks) use builtin::{
    BUILTIN_COLUMNS, IDENTITY_COLUMNS, builtin_fields, stream_field,
};
pub(in crate::sinks) use cell::Cell;
pub(in crate::sinks) use columns::{check_columns, declared_fields, outline};
pub(in crate::sinks) use encoder::{ParquetEncoder, ParquetRow, SchemaError};
pub(in crate::sinks) use field::{ParquetField, Type};
pub(in crate::sinks) use row_group::RowGroup;
pub(in crate::sinks) use schema::stored_type;
