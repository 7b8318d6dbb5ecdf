//! What a sink offers to `jetsink audit --fill`.

use jetsink_delivery::BoxFuture;
use jetsink_message::record::Record;

use crate::ReadBackError;

/// Sets one column in rows that are stored already. It never inserts a row.
pub trait ColumnFill: Send {
    /// Sets the column where it is NULL, in the rows that exactly these messages have written.
    fn fill<'a>(
        &'a mut self,
        records: &'a [Record],
    ) -> BoxFuture<'a, Result<Filled, ReadBackError>>;

    /// In how many rows the column is NULL, whichever message has written them.
    fn count_nulls(&mut self) -> BoxFuture<'_, Result<u64, ReadBackError>>;
}

/// The result of [`ColumnFill::fill`].
#[derive(Debug, Default)]
pub struct Filled {
    /// How many rows have got a value.
    pub rows: u64,
    /// The stream sequence of each message whose value cannot be stored, with the cause.
    pub refused: Vec<(u64, String)>,
}
