//! The code that the SQL sinks share (docs/guides/tables.md). Start at [`SqlSettings`].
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
//! | `audit`, `read_back`, `sql_fill` | serve `jetsink audit` |
//! | `additions`, `payload_update`, `widening` | add a column, or give the SQL that fills or widens one |
//! | `dependents` | finds what would break if a column got another type |
//! | `sql_catalog` | describes tables to `jetsink columns` and `jetsink init` |

mod additions;
mod audit;
pub mod checked;
mod column_type;
mod convert;
mod declared;
mod deletes;
mod dependents;
mod dialect;
mod encoder;
mod epochs;
mod existing;
mod history;
mod insert_limit;
mod layout;
pub mod ledger;
pub mod lifecycle;
mod load_again;
pub mod locks;
mod lookup;
mod mapping;
mod new_fields;
mod normal_form;
pub mod optimistic;
mod options;
mod parents;
mod payload_update;
mod preview;
mod read_back;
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
mod sql_fill;
mod sql_settings;
mod storable;
mod version;
mod widening;

pub use declared::DeclaredColumns;
pub use settings::TableSettings;

pub use self::sql_catalog::unfit_table;
pub use self::sql_fill::Update;
pub use audit::{AuditConnection, RowVisitor};
pub use column_type::{ColumnType, DurationKind, Elements, Entries, IntegerRange, TupleElement};
pub use convert::time::{TimeLimits, TimeReader};
pub use convert::{ColumnValue, Repertoire, RowConverter, TextRules, WarnedColumns};
pub use declared::{DeclaredColumn, ValueBuffer, ValueReader};
pub use deletes::Replacement;
pub use dependents::{Dependence, RetypedColumn, first_texts};
pub use dialect::{Dialect, LedgerDialect, Syntax};
pub use existing::{TableColumn, TableSchema};
pub use insert_limit::InsertLimit;
pub use layout::{ITEM_INDEX, TableLayout};
pub use lookup::{Lookup, LookupQueries, StoredMessage};
pub use normal_form::{KeySyntax, NormalForm, PADDED_NUMBER};
pub use parents::Literals;
pub use payload_update::{PayloadSyntax, json_path, number_pattern};
pub(crate) use read_back::TableReader;
pub use read_back::{IntegerRow, next_in_time};
pub use requirements::{TableProblem, nullable_warning};
pub use row_key::TimePrecision;
pub use rows::{BatchRows, Lack, MessageValue};
pub use search::RefusalSearch;
pub use session_slot::{SessionSlot, TakenSession};
pub(crate) use sink::TableSink;
pub use sink::{Database, IntegerRows, TestRow};
pub use sql::{list, literal, qualified, quoted};
pub use sql_settings::{Sql, SqlSettings, SqlSinkProfile};
pub use version::RowVersion;
