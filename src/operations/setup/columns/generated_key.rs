//! Finds out whether a proposal would overwrite an application's rows, because the messages have an
//! `id` of their own where the database numbers the rows.

use std::collections::BTreeSet;

use jetsink_base::text::{counted, shell_word};
use jetsink_config::Settings;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_nats::{Connection, NatsError, StreamMessage};
use jetsink_pipeline::check_sink;

use super::ColumnProposer;
use super::text::Proposal;
use crate::preview::{PreviewOutcome, SinkCheck};
use crate::sample::{self, SampleRequest};

/// The rows of a table can have only low numbers, which the recent messages of a long stream lack.
const OLDEST_MESSAGES: u64 = 100;

/// The rows that have the numbers of sampled messages.
#[derive(Debug, thiserror::Error)]
#[error(
    "the database can generate the key {key}, and the sampled messages would overwrite {} with their numbers. If the \
     messages mean these rows, add --key {}. If they count on their own, give their field to another unique column \
     with --column, and the database generates {key}",
    counted(*.rows, "existing row"),
    shell_word(.key)
)]
pub struct OverwrittenRows {
    key: String,
    rows: u64,
}

impl ColumnProposer {
    /// `proposed` are the settings with the proposal. `None` also if the user has chosen the key, or
    /// if the ledger exists, so that the rows can be jetsink's own.
    pub(crate) async fn overwritten_rows(
        &self,
        proposal: &Proposal,
        connection: &Connection,
        proposed: &Settings,
        messages: u64,
    ) -> Result<Option<OverwrittenRows>, NatsError> {
        let outline = proposed.sink.table_outline().unwrap_or_default();
        let mut columns = outline.values.iter();
        let key = columns.find(|(name, _)| proposal.has_generated_key(name));
        let Some(((key, value), catalog)) = key.zip(self.catalog.as_ref()) else {
            return Ok(None);
        };
        if Box::pin(check_sink(proposed)).await.past != DestinationHistory::New {
            return Ok(None);
        }
        let mut numbers = BTreeSet::new();
        let mut add = |record: &Record| {
            let results = self.results(value, record).into_iter();
            numbers.extend(results.filter_map(|json| json.trim_matches('"').parse::<i64>().ok()));
        };
        self.read_records(connection, proposed, messages, &mut add)
            .await?;
        self.read_oldest_records(connection, proposed, add).await?;
        if numbers.is_empty() {
            return Ok(None);
        }
        let numbers = Vec::from_iter(numbers);
        let rows = catalog.count_rows(key, &numbers).await.unwrap_or(0);
        Ok((rows > 0).then(|| OverwrittenRows {
            key: key.clone(),
            rows,
        }))
    }

    async fn read_oldest_records(
        &self,
        connection: &Connection,
        settings: &Settings,
        mut add: impl FnMut(&Record) + Send,
    ) -> Result<(), NatsError> {
        let consumer = &settings.consumer;
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        let selection = SampleRequest {
            stream: &consumer.stream,
            filters: consumer.filter_subjects.clone(),
            is_partitioned: settings.partitioned.is_some(),
            messages: OLDEST_MESSAGES,
        };
        let on_message = |message: StreamMessage| {
            let envelope = message.into_envelope(&source, 1);
            let Some(stages) = &self.stages else {
                return add(&Record::new(envelope));
            };
            let preview = stages.preview(envelope, SinkCheck::Nothing);
            if let PreviewOutcome::Stored(stored) = preview.outcome {
                add(&stored.record);
            }
        };
        let start = consumer.start_sequence.unwrap_or(1);
        sample::read_oldest(connection, selection, start, on_message).await
    }
}

impl Proposal {
    /// Whether this column is the proposed key of a new ledger, and the database numbers it.
    fn has_generated_key(&self, name: &str) -> bool {
        let column = self.table.as_ref().and_then(|table| table.column(name));
        self.key == [name]
            && self.ledger.is_some()
            && column.is_some_and(|column| column.sql.is_auto_increment)
    }
}
