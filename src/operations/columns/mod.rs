//! Proposes `columns` with types, from a sample of the stream.

mod lines;
mod proposal;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::proposal::Sample;
use super::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};
use super::sample::{self, Selection};
use crate::base::json;
use crate::base::text::counted;
use crate::config::Settings;
use crate::message::envelope::{SourceNames, bucket_of};
use crate::message::expression::RowExpression;
use crate::message::record::Record;
use crate::nats::{Connection, NatsError};
use crate::sinks::TableOutline;
use crate::stages::GateError;

const KEPT_COLUMNS: &str = "\
# The table has these columns already. Without their lines, new rows would have NULL in them.
subject = \"subject\"
message_id = \"message_id\"
headers = \"headers\"
payload = \"payload\"
";

/// Why a configuration can have no columns from the body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unsuitable {
    #[error(
        "the {0} sink has no table; choose a database as sink.type, or Parquet as the format of objects"
    )]
    NoTable(&'static str),
    #[error(
        "encryption.rules[{0}] encrypts bodies of this durable, so no column can read them; columns can take the subject and headers"
    )]
    Encrypted(usize),
    #[error(transparent)]
    Gate(#[from] GateError),
}

/// Why there is no sample.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSample {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("stream {0} has no message with a body for this durable; publish some first")]
    Empty(String),
    #[error(
        "stream {0} has no message with a body for this durable that passes the transform; jetsink explain shows what it does with a message"
    )]
    NonePasses(String),
}

/// Proposes the columns for one configuration.
pub(crate) struct Proposer {
    /// Columns see a message after the transform. `None` if the configuration has none.
    transform: Option<Previewer>,
    table: TableOutline,
}

impl Proposer {
    /// Reads no key: a masked value has the same type as a hashed one.
    pub(crate) fn open(settings: &Settings) -> Result<Self, Unsuitable> {
        let Some(table) = settings.sink.chosen().table_outline() else {
            return Err(Unsuitable::NoTable(settings.sink.name()));
        };
        let encryption = &settings.gate.encryption;
        if let Some(index) = encryption.rule_within(&settings.consumer.filter_subjects) {
            return Err(Unsuitable::Encrypted(index));
        }
        let open = || Previewer::open(settings, Stages::TransformOnly, Keys::SignaturesOnly);
        let has_transform = !settings.gate.transform.is_off();
        Ok(Self {
            transform: has_transform.then(open).transpose()?,
            table,
        })
    }

    /// The section `columns` in TOML, from this many recent messages.
    pub(crate) async fn propose(
        &self,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<String, NoSample> {
        let stream = &settings.consumer.stream;
        let source = SourceNames::shared(stream, &settings.consumer.durable);
        let mut sample = Sample::default();
        let selection = Selection {
            stream,
            filters: settings.consumer.filter_subjects.clone(),
            is_partitioned: settings.partitioned.is_some(),
            messages,
        };
        sample::read(connection, selection, |message| {
            let envelope = message.into_envelope(&source, 1);
            let Some(transform) = &self.transform else {
                return self.add(&Record::new(envelope), &mut sample);
            };
            if let Outcome::Stored(stored) = transform.preview(envelope, SinkCheck::Nothing).outcome
            {
                self.add(&stored.record, &mut sample);
            }
        })
        .await?;
        if sample.messages() == 0 {
            return Err(match self.transform {
                Some(_) => NoSample::NonePasses(stream.clone()),
                None => NoSample::Empty(stream.clone()),
            });
        }
        Ok(format!(
            "\n# From {} of stream {stream}. Check the types before jetsink creates the table.\n[sink.{}.columns]\n{}{}",
            counted(sample.messages(), "message"),
            settings.sink.name(),
            sample.proposal(&self.table, bucket_of(stream).is_some()),
            self.stored_so_far(settings, &source).await
        ))
    }

    /// The lines that keep the columns of the table that jetsink has created without `columns`.
    async fn stored_so_far(&self, settings: &Settings, source: &Arc<SourceNames>) -> &'static str {
        let has_own_table = self.table.values.is_empty()
            && settings
                .sink
                .chosen()
                .check_destination(source)
                .await
                .has_builtin_columns;
        if has_own_table { KEPT_COLUMNS } else { "" }
    }

    fn add(&self, record: &Record, sample: &mut Sample) {
        // A delete has little more than its key.
        if record.ends_key() {
            return;
        }
        sample.add(&record.payload, record.stored_at);
        if let Some(change) = record.change() {
            sample.declare(|name| change.field_type(name).cloned());
        }
        let array = self
            .table
            .rows
            .as_ref()
            .and_then(|rows| array_of(rows, record));
        if let Some(array) = array {
            sample.add_items(&array, record.stored_at);
        }
    }
}

/// The JSON that `rows` gives for a message.
fn array_of(rows: &RowExpression, record: &Record) -> Option<String> {
    let body = record.json_body().skipping_byte_order_mark();
    match rows.as_path() {
        // In an expression, `payload` alone would be text.
        Some(path) if path.reads_body() && !path.is_within_payload() => {
            body.text().map(str::to_owned)
        }
        Some(_) | None => {
            let json = rows.prepare(record, &body).json(None).ok()??.into_owned();
            // Text, such as a header, can have JSON in it.
            Some(json::string(&json).map_or_else(|| json.clone(), String::from))
        }
    }
}
