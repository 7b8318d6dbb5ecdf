//! Proposes `columns` with types, from the schemas of the rules and a sample of the stream.

mod lines;
mod proposal;
#[cfg(test)]
mod tests;

use self::proposal::{MAX_DEPTH, Sample};
use super::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};
use super::sample::{self, Selection};
use crate::base::json;
use crate::base::subject::SubjectPattern;
use crate::base::text::counted;
use crate::config::Settings;
use crate::dead_letter::Redaction;
use crate::message::envelope::{SourceNames, bucket_of, is_command};
use crate::message::expression::RowExpression;
use crate::message::record::{PathStep, Record};
use crate::nats::{Connection, NatsError};
use crate::sinks::TableOutline;
use crate::stages::GateError;

/// The columns that a table without the setting `columns` has beside those of every table.
const BUILTIN_COLUMNS: [&str; 4] = ["subject", "message_id", "headers", "payload"];
const KEPT_COLUMNS: &str = "# The table has these columns already. Without their lines, new rows would have NULL in them.\n";
const ROWS_ADVICE: &str = "# Each payload is an array of objects. For a row for each object, \
    set rows = \"payload\" beside table, and propose the columns again.\n";

/// Lines of TOML for the end of a configuration.
pub(crate) struct Proposal {
    pub(crate) text: String,
    /// If `text` sets `rows`: the proposal for a file that does not end in the section of its sink.
    pub(crate) without_rows: Option<String>,
}

/// Why a configuration can have no columns from the body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unsuitable {
    #[error(
        "the {0} sink has no table; choose a database as sink.type, or Parquet as the format of objects"
    )]
    NoTable(&'static str),
    #[error(
        "encryption.rules[{0}] encrypts payloads of this durable, so no column can read them; columns can take the subject and headers"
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
    #[error("stream {0} has no message with a payload for this durable; publish some first")]
    Empty(String),
    #[error(
        "stream {0} has no message with a payload for this durable that passes the transform; jetsink explain shows what it does with a message"
    )]
    NonePasses(String),
}

/// Proposes the columns for one configuration.
pub(crate) struct Proposer {
    /// Columns see a message after the transform. `None` if the configuration has none.
    transform: Option<Previewer>,
    table: TableOutline,
    secret_headers: Redaction,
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
        let awaited = settings.awaited_dead_letter.as_deref();
        let secret_headers = match settings.dead_letter.as_ref().or(awaited) {
            Some(letters) => letters.record.redact_headers.clone(),
            None => Redaction::default(),
        };
        Ok(Self {
            secret_headers,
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
    ) -> Result<Proposal, NoSample> {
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
        self.apply_schemas(settings, &mut sample);
        let sink = settings.sink.chosen();
        let has_builtin_table = self.table.values.is_empty()
            && sink.check_destination(&source).await.has_builtin_columns;
        Ok(self.write(&sample, settings, has_builtin_table))
    }

    fn apply_schemas(&self, settings: &Settings, sample: &mut Sample) {
        let filters = settings.consumer.filter_subjects.iter();
        let filters: Vec<_> = filters
            .filter_map(|filter| SubjectPattern::parse(filter).ok())
            .collect();
        let declared_at = |path: &[PathStep]| {
            settings
                .gate
                .transform
                .declared_at(&filters, path, MAX_DEPTH)
        };
        for body in declared_at(&[]) {
            sample.declare_body(body);
        }
        if let Some(array) = self
            .table
            .rows
            .as_ref()
            .and_then(|rows| rows.as_path()?.payload_steps())
        {
            for item in declared_at(&[array, &[PathStep::Item(0)]].concat()) {
                sample.declare_item(item);
            }
        }
    }

    /// `has_builtin_table`: jetsink has already created the table, without `columns`.
    fn write(&self, sample: &Sample, settings: &Settings, has_builtin_table: bool) -> Proposal {
        let stream = &settings.consumer.stream;
        let sink = settings.sink.name();
        let is_bucket = bucket_of(stream).is_some();
        let section = |table: &TableOutline| {
            format!(
                "\n# From {} of stream {stream}. Check the types before jetsink creates the table.\n[sink.{sink}.columns]\n{}",
                counted(sample.messages(), "message"),
                sample.proposal(table, is_bucket),
            )
        };
        let mut table = self.table.clone();
        let mut ending = String::new();
        if has_builtin_table {
            table.reserved.extend(BUILTIN_COLUMNS.map(str::to_owned));
            ending.push_str(KEPT_COLUMNS);
            ending.extend(BUILTIN_COLUMNS.map(|name| format!("{name} = \"{name}\"\n")));
        }
        let suits_rows = table.supports_rows && table.rows.is_none() && sample.has_only_batches();
        if suits_rows {
            ending.push_str(ROWS_ADVICE);
        }
        let text = section(&table) + &ending;
        // A key or an existing table may have room for only one row of each message.
        if !suits_rows || has_builtin_table || is_bucket || !table.key.is_empty() {
            return Proposal {
                text,
                without_rows: None,
            };
        }
        table.rows = RowExpression::parse("payload").ok();
        Proposal {
            text: format!(
                "\nrows = \"payload\"  # in [sink.{sink}]: a row for each item\n{}",
                section(&table)
            ),
            without_rows: Some(text),
        }
    }

    /// Whether the header is the publisher's, and no secret.
    fn is_proposed(&self, header: &str) -> bool {
        !(is_command(header)
            || header.starts_with("Jetsink-")
            || self.secret_headers.covers(header))
    }

    fn add(&self, record: &Record, sample: &mut Sample) {
        // A delete has little more than its key.
        if record.ends_key() || record.is_delete() {
            return;
        }
        sample.add(&record.payload, record.stored_at);
        for (name, _) in record
            .headers
            .iter()
            .filter(|(name, _)| self.is_proposed(name))
        {
            sample.add_header(name);
        }
        if let Some(change) = record.change() {
            sample.declare(record.stream_sequence, |name| {
                change.field_type(name).cloned()
            });
        }
        let array = match &self.table.rows {
            Some(rows) => array_of(rows, record),
            None => record
                .json_body()
                .skipping_byte_order_mark()
                .text()
                .map(str::to_owned),
        };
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
