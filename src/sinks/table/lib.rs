//! The code that the SQL sinks share (docs/guides/tables.md).
//!
//! | modules | job |
//! |---|---|
//! | `sql_settings`, `dialect` | describe a database: how to connect, and how it spells SQL |
//! | `settings`, `layout` | derive the columns to write from the configuration |
//! | `lifecycle`, `existing`, `requirements` | compare those columns with the table, or create it |
//! | `checked` | opens the tables on the connections that have checked them |
//! | `sink` | writes each batch through the `Database` trait, which each SQL sink implements |
//! | `encoder`, `rows` | extract the values of the columns from the messages |
//! | `convert` | converts those values to the types of the database |
//! | `new_fields` | refuses a new field that matches a column which is not written |
//! | `version`, `epochs`, `history` | with the setting `key`, decide which message is newer |
//! | `session_slot` | keeps a connection between writes, and connects again |
//! | `optimistic` | saves the round trips of a batch at a distant database |
//! | `lookup` | finds the messages that a table has already |
//! | `ledger` | writes into an application's tables, which have no columns of jetsink |
//! | `load_again` | what `--load-again` must know about a ledger or a table of parents |
//! | `audit`, `read_back`, `fill`, `sql_fill` | serve `jetsink audit` |
//! | `additions`, `payload_update`, `widening` | add a column, or give the SQL that fills or widens one |
//! | `dependents` | finds what would break if a column got another type |
//! | `catalog`, `sql_catalog`, `features`, `repair` | describe tables to `jetsink columns` and `jetsink init` |
//! | `outline`, `sql_sink`, `sql_failure`, `connection_limits` | what the daemon and the commands ask of such a sink |
//! | `sql_text` | the one tokenizer of SQL |

mod additions;
mod audit;
pub(crate) mod catalog;
pub(crate) mod checked;
mod column_type;
pub(crate) mod connection_limits;
mod convert;
#[cfg(feature = "object_store")]
mod declared;
mod deletes;
mod dependents;
mod dialect;
mod encoder;
mod epochs;
mod existing;
pub(crate) mod features;
pub(super) mod fill;
mod history;
mod insert_limit;
mod layout;
pub(in crate::sinks) mod ledger;
pub(in crate::sinks) mod lifecycle;
mod load_again;
pub(in crate::sinks) mod locks;
mod lookup;
mod mapping;
mod new_fields;
mod normal_form;
pub(in crate::sinks) mod optimistic;
mod options;
pub(super) mod outline;
mod parents;
mod payload_update;
mod preview;
mod read_back;
pub(crate) mod repair;
mod requirements;
mod review;
mod routing;
mod row_key;
mod rows;
mod search;
mod session_slot;
mod settings;
mod sink;
mod sql;
mod sql_catalog;
pub(crate) mod sql_failure;
mod sql_fill;
mod sql_settings;
pub(crate) mod sql_sink;
pub(crate) mod sql_text;
mod storable;
mod version;
mod widening;

#[cfg(feature = "object_store")]
pub(crate) use declared::DeclaredColumns;
pub use options::ColumnOptions;
pub use settings::TableSettings;

pub(in crate::sinks) use self::sql_catalog::unfit_table;
pub(in crate::sinks) use self::sql_fill::Update;
pub(in crate::sinks) use audit::{AuditConnection, RowVisitor};
pub(in crate::sinks) use column_type::{
    ColumnType, DurationKind, Elements, Entries, IntegerRange, TupleElement,
};
pub(in crate::sinks) use convert::time::{TimeLimits, TimeReader};
pub(in crate::sinks) use convert::{
    ColumnValue, Repertoire, RowConverter, TextRules, WarnedColumns,
};
#[cfg(feature = "object_store")]
pub(in crate::sinks) use declared::{DeclaredColumn, ValueBuffer, ValueReader};
pub(in crate::sinks) use deletes::Replacement;
pub(in crate::sinks) use dependents::{Dependence, RetypedColumn, first_texts};
pub(in crate::sinks) use dialect::{Dialect, LedgerDialect, Syntax};
pub(in crate::sinks) use existing::{TableColumn, TableSchema};
pub(in crate::sinks) use insert_limit::InsertLimit;
pub(in crate::sinks) use layout::{ITEM_INDEX, TableLayout};
pub(in crate::sinks) use lookup::{Lookup, LookupQueries, StoredMessage};
pub(in crate::sinks) use normal_form::{KeySyntax, NormalForm, PADDED_NUMBER};
pub(in crate::sinks) use parents::Literals;
pub(in crate::sinks) use payload_update::{PayloadSyntax, json_path, number_pattern};
pub(in crate::sinks) use read_back::{IntegerRow, TableReader, next_in_time};
pub(in crate::sinks) use requirements::{TableProblem, nullable_warning};
pub(in crate::sinks) use row_key::TimePrecision;
pub(in crate::sinks) use rows::{BatchRows, Lack, MessageValue};
pub(in crate::sinks) use search::RefusalSearch;
pub(in crate::sinks) use session_slot::{SessionSlot, TakenSession};
pub(in crate::sinks) use sink::{Database, IntegerRows, TableSink, TestRow};
pub(in crate::sinks) use sql::{list, literal, qualified, quoted};
pub(in crate::sinks) use sql_settings::{SqlSettings, SqlSinkProfile};
pub(in crate::sinks) use version::RowVersion;
