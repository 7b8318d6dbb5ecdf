//! Keeps a restore from storing messages twice in a destination that already has records.
//!
//! A sink normally recognizes the messages that it has stored, with two exceptions. If a dead
//! letter was redriven, the sink has the message under the sequence of the republished copy, and
//! would store the original too. And a sink that writes to a directory forgets records that are
//! older than its `dedup_horizon`.

use jetsink_base::text::counted;
use jetsink_delivery::Sink;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_sinks::{SinkTable, stored_sequences};
use jetsink_sinks_contract::ReadBackError;
use roaring::RoaringTreemap;

use super::contents::SelectedMessages;
use super::{RestoreError, RestoreObstacle};

/// The sequences in the restored range that the destination already has.
#[derive(Debug, Default)]
pub(super) struct AlreadyStoredMessages {
    stored: RoaringTreemap,
    /// The destination is a directory, whose memory of its records is limited.
    is_directory: bool,
    /// The destination was asked, and could not say what it has.
    pub(super) is_unknown: bool,
}

impl AlreadyStoredMessages {
    /// Reads which messages the destination has. Fails if it has a redriven copy in place of its
    /// original. It also fails if the destination cannot be read, unless it `may_repeat` messages.
    /// Adds a warning if it has gaps that the restore would fill.
    pub(super) async fn compare(
        sink: &SinkTable,
        contents: &SelectedMessages,
        may_repeat: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Self, RestoreError> {
        let past = sink.chosen().check_destination(&contents.names).await.past;
        if past == DestinationHistory::New {
            return Ok(Self::default());
        }
        let summary = &contents.summary;
        let stored =
            match stored_sequences(sink, &contents.names, summary.sequences(), summary.times())
                .await
            {
                Ok(stored) => stored,
                Err(_) if may_repeat => {
                    return Ok(Self {
                        is_unknown: true,
                        ..Self::default()
                    });
                }
                Err(error) => {
                    let cause = match error {
                        ReadBackError::Unsupported => String::new(),
                        ReadBackError::Refused(_) | ReadBackError::Unavailable(_) => {
                            format!(" ({error})")
                        }
                    };
                    return Err(RestoreObstacle::MayRepeat(cause).into());
                }
            };
        let Some(newest) = stored.max() else {
            return Ok(Self::default());
        };
        let is_doubled =
            |(original, copy): &&(u64, u64)| stored.contains(*copy) && !stored.contains(*original);
        if let Some((original, copy)) = contents.redriven.iter().find(is_doubled) {
            let cause = format!("it has message {copy}, a redriven copy of message {original}");
            return Err(RestoreObstacle::WouldDouble { cause, newest }.into());
        }
        let mut older = &summary.selected - &stored;
        older.remove_range(newest..);
        if let Some(first) = older.min() {
            warnings.push(format!(
                "the destination lacks {} before its newest one, such as sequence {first}. Those that were discarded or \
                 deleted on purpose return; --sequence {}.. writes only the later messages",
                counted(older.len(), "message"),
                newest + 1
            ));
        }
        Ok(Self {
            stored,
            is_directory: matches!(past, DestinationHistory::FedBy { .. }),
            is_unknown: false,
        })
    }

    /// Fails if the directory has more records in the restored range than the open `sink`
    /// remembers, since the forgotten messages would be stored again.
    pub(super) async fn check_deduplication(
        &self,
        sink: &dyn Sink,
        contents: &SelectedMessages,
    ) -> Result<(), RestoreObstacle> {
        if !self.is_directory {
            return Ok(());
        }
        let Some(newest) = self.stored.max() else {
            return Ok(());
        };
        let summary = &contents.summary;
        let remembered = sink
            .memory()
            .count_remembered(summary.sequences(), summary.times())
            .await;
        match self
            .stored
            .len()
            .saturating_sub(remembered.unwrap_or(u64::MAX))
        {
            0 => Ok(()),
            forgotten => Err(RestoreObstacle::WouldDouble {
                cause: format!(
                    "it no longer recognizes {} (dedup_horizon)",
                    counted(forgotten, "record")
                ),
                newest,
            }),
        }
    }
}
