//! What the sinks of databases have in common: the columns of a table, what a message puts into them, and the sink around a
//! `Database` (docs/guides/tables.md).

#![cfg_attr(
    not(all(feature = "clickhouse", feature = "postgres", feature = "sqlite")),
    allow(dead_code, unused_imports, reason = "each database uses a part")
)]

mod column_type;
mod convert;
mod encoder;
mod epochs;
mod layout;
mod options;
mod preview;
mod rows;
mod settings;
mod sink;
mod sql;
mod storable;
mod unmatched;

pub use options::ColumnOptions;
pub use settings::TableSettings;

pub(in crate::sinks) use column_type::{ColumnType, Elements, IntegerRange};
pub(in crate::sinks) use convert::time::{TimeLimits, TimeReader};
pub(in crate::sinks) use convert::{Converter, Repertoire, TextRules, Value};
pub(in crate::sinks) use epochs::EpochQuery;
pub(in crate::sinks) use layout::Layout;
pub(in crate::sinks) use rows::{Field, Rows};
pub(in crate::sinks) use sink::{Database, TableSink};
pub(in crate::sinks) use sql::{
    Dialect, Missing, Table, TableColumn, list, literal, nullable_warning, qualified, quoted,
};
