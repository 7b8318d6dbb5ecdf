//! Writes messages as Parquet, for objects, Iceberg tables and `jetsink export`.
//!
//! A [`ParquetEncoder`] reads a message into a [`ParquetRow`], whose cells have the types of its
//! [`ParquetField`]s. Rows collect in a [`RowGroup`], and row groups make a file.

mod builtin;
mod cell;
mod columns;
mod encoder;
mod field;
pub mod file;
mod row_group;
mod schema;
#[cfg(test)]
mod tests;

pub use builtin::{BUILTIN_COLUMNS, IDENTITY_COLUMNS, builtin_fields, stream_field};
pub use cell::Cell;
pub use columns::{check_columns, declared_fields, outline};
pub use encoder::{ParquetEncoder, ParquetRow, SchemaError};
pub use field::{ParquetField, Type};
pub use row_group::RowGroup;
pub use schema::stored_type;

/// The outline of a file with only its built-in columns.
pub fn builtin_outline() -> jetsink_sinks_contract::TableOutline {
    outline(&jetsink_sinks_table::DeclaredColumns::default())
}
