//! The iceberg sink: appends each batch to an Apache Iceberg table (docs/guides/iceberg-sink.md).
//!
//! The table is the memory of the sink (adr/0033). A batch is looked up in the rows of one snapshot,
//! and the commit requires that snapshot as its parent. So jetsink needs no local state, and any
//! number of daemons can write into one table.
//!
//! | file | what it does |
//! |---|---|
//! | `writer` | the sink's part of the write loop |
//! | `append`, `retries` | look a batch up and commit the rest, until the outcome is known |
//! | `table` | loads and creates the table, and notices a commit that has vanished |
//! | `schema`, `partition`, `layout` | the columns and partitions of the files |
//! | `rows` | turns messages into data files |
//! | `lookup`, `search`, `listing`, `identities`, `cache` | find messages in the rows of a snapshot |
//! | `commit`, `manifests`, `locations` | make a snapshot and its files |
//! | `merge`, `expiry`, `cleanup` | keep the metadata small |
//! | `catalog`, `storage` | reach the catalog and the files |

mod append;
mod cache;
mod catalog;
mod check;
mod cleanup;
mod commit;
mod error;
mod expiry;
mod identities;
mod layout;
mod listing;
mod locations;
mod lookup;
mod manifests;
mod merge;
mod partition;
mod read_back;
mod retries;
mod rows;
mod schema;
mod search;
mod settings;
mod shorthand;
mod storage;
mod table;
#[cfg(test)]
mod tests;
mod writer;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, Guarantee, Memory, Sink, SinkLimits, SinkNotice, SinkProfile, Turn, WriteBatch,
    WriteReport,
};
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::driver;
use roaring::RoaringTreemap;
use tokio::time::timeout;

use self::append::Appender;
use self::catalog::Catalog;
use self::error::TableError;
use self::search::Search;
use self::table::Table;
use self::writer::BatchWriter;
pub use settings::IcebergSettings;

/// For the look at the last commit when the sink closes.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

struct IcebergSink {
    table: Table,
    appender: Appender,
}

impl IcebergSink {
    /// Creates the table, or adds the columns that it lacks.
    async fn open(
        settings: &IcebergSettings,
        catalog: Arc<dyn Catalog>,
        stream: &str,
    ) -> Result<Self, TableError> {
        Ok(Self {
            table: Table::open(settings, catalog, stream).await?,
            appender: Appender::default(),
        })
    }

    /// How many different sequences the search finds in the current snapshot.
    async fn count(&self, search: Search<'_>) -> Result<u64, TableError> {
        let view = self.table.load().await?;
        let mut sequences = RoaringTreemap::new();
        let mut note = |found: Identity| {
            sequences.insert(found.sequence);
        };
        view.lookup
            .search(&view.metadata, search, &mut note)
            .await?;
        Ok(sequences.len())
    }
}

impl Sink for IcebergSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            limits: SinkLimits {
                max_records: 1_000_000,
                max_bytes: 256 << 20,
            },
            ..SinkProfile::new("iceberg", Guarantee::EffectivelyOnce)
        }
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            let writer = BatchWriter::new(self, batch).await;
            driver::write(&writer, batch, turn).await
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let view = self.table.load().await;
            view.map(drop).map_err(TableError::into_fault)
        })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        self.table.notices.take()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            if self.table.has_commit_to_verify() {
                // Nothing is left to store, so a catalog that fails now is no error.
                let limit = LAST_CHECK_TIMEOUT.min(deadline / 2);
                drop(timeout(limit, self.table.load()).await);
            }
            Ok(())
        })
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl Memory for IcebergSink {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            let messages = [identity];
            let count = self.count(Search::for_messages(&messages)).await.ok()?;
            Some(count > 0)
        })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        let search = Search::within(&sequences, &stored_at);
        Box::pin(async move { self.count(search).await.ok() })
    }
}
