//! Reads back which messages a destination holds, for `jetsink audit`.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_message::record::Record;

/// Lists the records of one stream at a destination.
///
/// A reader trusts only the data, not an index of the sink. It changes nothing and takes no lock,
/// so a daemon can write meanwhile.
pub trait ReadBack: Send + Sync {
    /// How messages map to records.
    fn shape(&self) -> RecordShape {
        RecordShape::OnePerMessage
    }

    /// Whether the destination is on this machine's disk, so that a daemon elsewhere has its own.
    fn is_local(&self) -> bool {
        false
    }

    /// Whether the records are the entries of a ledger. Old entries are pruned, and a copy has an
    /// entry even if it had no effect.
    fn is_ledger(&self) -> bool {
        false
    }

    /// Finds out how the destination compares keys. The audit calls it before [`key`](Self::key).
    ///
    /// # Errors
    /// The destination cannot be read.
    fn prepare_keys(&mut self) -> BoxFuture<'_, Result<(), ReadBackError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// With [`RecordShape::OnePerKey`]: the key of this message. `None` if it gives no row.
    fn key(&self, _record: &Record) -> Option<RowKey> {
        None
    }

    /// Reports every record in the scope that was stored before the call, once and in any order.
    /// It may report other records of the stream too. Memory must not grow with their number.
    ///
    /// # Errors
    /// Some records could not be read, so the caller must not take them for missing.
    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>>;
}

/// Receives what a [`ReadBack`] finds.
pub trait RecordVisitor: Send {
    /// A record of the stream.
    fn record(&mut self, record: StoredRecord);

    /// Data that may hold records, but is damaged or was not read. The text names its location.
    /// Messages without a record are then not known to be missing.
    fn warn(&mut self, warning: String);

    /// Data that was read to its end and is no record for any reader, such as a torn last line.
    fn note_destroyed(&mut self, warning: String) {
        self.warn(warning);
    }
}

/// The table and the key of a message, in a form that shows which messages share a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKey {
    /// jetsink knows the value that the destination has made of the key.
    Known {
        /// Messages with the same bytes have the same row.
        exact: Vec<u8>,
        /// Messages with other bytes have different rows. It leaves out what a collation or an
        /// unknown type may ignore.
        folded: Vec<u8>,
    },
    /// Only the destination can read the key.
    Unknown,
}

/// How messages map to records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::enum_variant_names,
    reason = "a bare `Item` or `Key` would not be a shape"
)]
pub enum RecordShape {
    /// Each message has one record.
    OnePerMessage,
    /// Each message has one row for each of its items.
    OnePerItem,
    /// A message replaces the row that has the same values in these columns.
    OnePerKey(Vec<String>),
}

/// The records to read.
#[derive(Clone, Debug)]
pub struct ReadScope {
    /// Their stream sequences.
    pub sequences: RangeInclusive<u64>,
    /// When the server says that the stream was created.
    pub stream_created: Timestamp,
    /// The earliest time at which the stream is known to have existed. It is before
    /// `stream_created` if the server has moved that time.
    pub stream_existed_at: Timestamp,
}

/// The record of one message, or all rows of its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The stream sequence of the message.
    pub sequence: u64,
    /// When the stream stored the message.
    pub stored_at: RecordTime,
    /// How many different items have a row; 1 for a plain record.
    pub items: u64,
    /// Whether one of the items has several rows.
    pub has_duplicates: bool,
    /// The message has emptied the table, and so supersedes all older messages.
    pub is_truncate: bool,
}

impl StoredRecord {
    /// A plain record.
    #[must_use]
    pub const fn new(sequence: u64, stored_at: RecordTime) -> Self {
        Self {
            sequence,
            stored_at,
            items: 1,
            has_duplicates: false,
            is_truncate: false,
        }
    }
}

impl From<Identity> for StoredRecord {
    fn from(identity: Identity) -> Self {
        Self::new(identity.sequence, RecordTime::Exact(identity.stored_at))
    }
}

/// The timestamp of a message, as a record has it. It tells messages with the same sequence apart
/// after a stream was recreated or restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordTime {
    /// With nanoseconds.
    Exact(Timestamp),
    /// Truncated to microseconds since 1970.
    Microseconds(i64),
    /// The record has none, and the reader has verified that it comes from the present stream.
    Unrecorded,
    /// In microseconds since 1970, the timestamp of the message or of a redriven copy of it. The
    /// reader has verified that the record comes from the present stream.
    NotEarlier(i64),
}

impl RecordTime {
    /// Whether the record can be that of a message with this timestamp.
    pub const fn fits(self, message: Timestamp) -> bool {
        match self {
            Self::Exact(time) => time.0 == message.0,
            Self::Microseconds(time) => time == message.0.div_euclid(1000),
            Self::NotEarlier(time) => time >= message.0.div_euclid(1000),
            Self::Unrecorded => true,
        }
    }
}

/// Why a destination cannot be read back.
#[derive(Debug, thiserror::Error)]
pub enum ReadBackError {
    /// This kind of sink has no reader.
    #[error("this sink cannot be read back")]
    Unsupported,
    /// The settings or the data rule it out. The text names the remedy.
    #[error("{0}")]
    Refused(String),
    /// The destination does not work now.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Fault> for ReadBackError {
    fn from(fault: Fault) -> Self {
        Self::Unavailable(fault.detail().to_owned())
    }
}
