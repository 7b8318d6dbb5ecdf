//! What a sink implements and states, and what the rest of jetsink may ask of it.
//!
//! jetsink knows a sink by three things: the [`SinkSettings`] that every sink implements, the
//! [`SinkFacts`] that it states, and the [`Abilities`] that only some have. Start at `settings.rs`.
//! The open sink is a [`jetsink_delivery::Sink`].
//!
//! | file | what it holds |
//! |---|---|
//! | `settings.rs`, `input.rs` | checking and opening a sink; what it would send for a message |
//! | `facts.rs`, `address.rs`, `destination_name.rs`, `deletes.rs`, `misreading.rs` | what a sink states about itself |
//! | `abilities.rs` | a small trait for each thing that only some sinks can do |
//! | `shorthand.rs`, `url.rs` | a destination as `--to` names it; the setting `url` and its secret forms |
//! | `read_back.rs`, `archive.rs`, `file_destination.rs`, `message_list.rs` | reading what a destination has |
//! | `last_write.rs`, `copy_route.rs`, `hazard.rs` | how a write can harm stored data |
//! | `outline.rs`, `rows.rs`, `sql/` | the columns and rows of a table; the hooks of a database |

pub mod abilities;
mod address;
pub mod archive;
mod copy_route;
pub mod deletes;
mod destination_name;
pub mod facts;
mod file_destination;
pub mod hazard;
mod input;
pub mod last_write;
mod message_list;
pub mod misreading;
pub mod outline;
mod read_back;
mod rows;
mod settings;
mod shorthand;
pub mod sql;
pub mod url;

pub use abilities::Abilities;
pub use address::SinkAddress;
pub use copy_route::CopyRoute;
pub use destination_name::DestinationName;
pub use facts::{
    BatchDefaults, CommandFacts, DeliveryNeeds, DestinationKind, ExclusiveUse, KeyOrder, LateWrite,
    RecordKey, Sharing, WrittenIn,
};
pub use facts::{FactsContext, SinkFacts};
pub use file_destination::{ColumnDifferences, UnrecognizedContents};
pub use input::SinkInput;
pub use last_write::LastWriteWins;
pub use message_list::{ListedData, MessageList};
pub use outline::TableOutline;
pub use outline::{ColumnLimits, LateMessageRisk};
pub use read_back::{
    ReadBack, ReadBackError, ReadScope, RecordShape, RecordTime, RecordVisitor, RowKey,
    StoredRecord,
};
pub use rows::{RowValue, TableRows};
pub use settings::{DestinationCheck, OpenError, Outage, RowCheck, SinkSettings};
pub use shorthand::{Address, Destination, Forms, Shorthand};
pub use sql::fill::{ColumnFill, Filled};
