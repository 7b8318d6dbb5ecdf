//! Destinations in which the last write wins, even if its message is older.

use crate::delivery::BoxFuture;
use crate::message::record::Record;

/// Tells a redrive which messages overwrite each other. It writes nothing.
pub trait LastWriteWins: Send + Sync {
    /// A hash of what the record overwrites, such as a URL. `None`: it overwrites nothing.
    fn target(&self, record: &Record) -> Option<u64>;

    /// False if the destination says that it keeps all records of this target.
    fn applies_to<'a>(&'a mut self, _record: &'a Record) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }
}

impl<F: Fn(&Record) -> Option<u64> + Send + Sync> LastWriteWins for F {
    fn target(&self, record: &Record) -> Option<u64> {
        self(record)
    }
}
