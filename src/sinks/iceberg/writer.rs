//! The sink's part of the write loop: a batch is one request, and usually one commit.

use std::time::Duration;

use jetsink_delivery::{BoxFuture, SinkNotice, WriteBatch};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{Call, Grouping, Writer};
use tokio::time::timeout;

use super::IcebergSink;
use super::append::Append;
use super::error::TableError;
use super::rows::{Partition, Rows};
use super::table::View;

/// The most data files of one commit. A batch with more partitions takes several commits, so that
/// each of them can end within the timeout.
const MAX_FILES: usize = 500;

pub(super) struct BatchWriter<'a> {
    sink: &'a IcebergSink,
    /// The table before the batch is encoded, so that only its current columns refuse a message.
    view: Result<View, Fault>,
    timeout: Duration,
    max_files_per_commit: usize,
}

impl<'a> BatchWriter<'a> {
    pub(super) async fn new(sink: &'a IcebergSink, batch: &WriteBatch) -> Self {
        // Shorter than the deadline of the driver, whose timeouts can count against a message.
        let timeout = batch.pacing().request_timeout.mul_f64(0.9);
        Self {
            sink,
            view: in_time(timeout, Box::pin(sink.table.load())).await,
            timeout,
            // Several commits could store a message behind one that fails.
            max_files_per_commit: if batch.stops_at_first_failure() {
                usize::MAX
            } else {
                MAX_FILES
            },
        }
    }

    /// Commits the rows of these partitions, and reports their messages as stored.
    async fn append(
        &self,
        view: &View,
        partitions: Vec<Partition>,
        call: &Call<'_>,
    ) -> Result<(), Fault> {
        let table = &self.sink.table;
        let mut positions = Vec::new();
        for partition in &partitions {
            positions.extend_from_slice(&partition.positions);
        }
        let messages = positions.iter().filter_map(|at| call.messages().get(*at));
        let append = Append {
            messages: messages.copied().collect(),
            partitions,
            view: view.clone(),
        };
        let appended = Box::pin(self.sink.appender.append(table, append));
        let expiry = in_time(self.timeout, appended).await?;
        for position in positions {
            call.report(position, Ok(()));
        }
        if let Some(expiry) = expiry {
            expiry.clean_up(table.catalog.storage()).await;
        }
        Ok(())
    }
}

impl Writer for BatchWriter<'_> {
    /// `None` if the table cannot be loaded, and after the call.
    type Request = Option<Rows>;

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    /// One batch writes its files while another commits.
    fn concurrency(&self) -> usize {
        4
    }

    fn begin(&self, _messages: &[&Record]) -> Option<Rows> {
        let view = self.view.as_ref().ok()?;
        Some(Rows::new(&view.layout))
    }

    fn encode(&self, rows: &mut Option<Rows>, record: &Record) -> Result<Destination, Refusal> {
        if let Some(rows) = rows {
            rows.add(record)?;
        }
        Ok(Destination::default())
    }

    fn store<'a>(
        &'a self,
        rows: &'a mut Option<Rows>,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let view = self.view.as_ref().map_err(Fault::clone)?;
            let mut partitions = rows.take().ok_or(Fault::Deferred)?.into_partitions();
            if partitions.len() > MAX_FILES {
                let detail = format!(
                    "a batch has rows for more than {MAX_FILES} partitions of the table, and each \
                     gets a file of its own; unless this is a backfill, use coarser partitions"
                );
                let notice = SinkNotice::NeedsAttention { detail };
                self.sink.table.notices.add(notice);
            }
            while !partitions.is_empty() {
                let rest = partitions.split_off(partitions.len().min(self.max_files_per_commit));
                self.append(view, partitions, call).await?;
                partitions = rest;
            }
            Ok(())
        })
    }
}

async fn in_time<T>(
    limit: Duration,
    work: BoxFuture<'_, Result<T, TableError>>,
) -> Result<T, Fault> {
    let result = timeout(limit, work).await;
    let result = result.unwrap_or_else(|_| Err(TableError::Timeout(limit)));
    result.map_err(TableError::into_fault)
}
