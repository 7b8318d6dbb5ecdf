//! Proposes the setting `columns` of a table, for `jetsink columns` and `jetsink init`. The
//! proposal is based on recent messages, on the schemas in the transform rules, and on the table if
//! it exists.
//!
//! The module `proposal` collects the fields of the messages, and `lines` turns them into the
//! columns of a new table. `existing` and `supply` match them with an existing table instead.
//! `misfit` says why such a table would take no row, and `nested_row` finds rows within events.
//! `trial` tries the finished proposal for such a table on the sample. `generated_key` finds the
//! rows that it would overwrite, and `time_zone` the zone that MySQL needs.
//! `payload_column` keeps the whole payload or item in a new table.
//! `erasures` finds the values that a mirror would erase. `existing_row` has the alternatives to a
//! mirror, `statements` their SQL, and `presence` the expressions that tell a null from an absent field.
//! `replica` names what the copy of a source table will lack.
//! `strays` keeps a few odd messages from spoiling the columns.
//! `column_lines`, `setting` and `text` hold and format the result, and `types` infers the types for `--column` flags.
//!
//! For `jetsink columns --add`, `plan_columns` plans further columns, and `config_edit` and
//! `insert_columns` write their lines into a file.

mod column_lines;
mod config_edit;
mod erasures;
mod existing;
mod existing_row;
#[cfg(test)]
mod existing_tests;
mod export;
mod generated_key;
mod insert_columns;
mod lines;
mod misfit;
mod nested_row;
mod payload_column;
mod plan_columns;
#[cfg(test)]
mod plan_columns_tests;
mod presence;
mod proposal;
mod replica;
mod setting;
mod statements;
#[cfg(test)]
mod statements_tests;
mod strays;
mod supply;
#[cfg(test)]
mod tests;
mod text;
mod time_zone;
mod trial;
mod types;

use std::sync::Arc;

use jetsink_base::json;
use jetsink_base::secret::names_credential;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::counted;
use jetsink_base::value::ColumnOptions;
use jetsink_config::Settings;
use jetsink_dead_letter::Redaction;
use jetsink_message::envelope::{SourceNames, bucket_of, is_command};
use jetsink_message::expression::RowExpression;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::letters_of;
use jetsink_message::record::{PathStep, Record, Spelling};
use jetsink_nats::{Connection, NatsError};
use jetsink_sinks_contract::sql::catalog::{ExistingTable, TableCatalog, read_configured_table};
use jetsink_sinks_contract::sql::repair::{BUILTIN_COLUMNS, IDENTITY_COLUMNS};
use jetsink_sinks_contract::{ReadBackError, TableOutline};
use jetsink_stages::GateError;
use jetsink_stages::policy::Policy;

pub use self::column_lines::{ColumnLine, ColumnLines};
pub use self::config_edit::ConfigEdit;
use self::existing::{TableFit, ledger_name, statement_ledger_name};
pub use self::existing_row::{ChoiceObstacle, ExistingRow, ExplicitNull, PartialWrite};
pub(crate) use self::export::ExportProposal;
pub use self::misfit::TableMisfit;
pub use self::plan_columns::{AdditionError, AdditionPlan};
use self::proposal::{MAX_DEPTH, MessageSample, SampledField};
pub use self::setting::Setting;
pub(crate) use self::setting::dotted_key;
pub use self::statements::ProposedStatements;
use self::statements::StatementTarget;
pub(crate) use self::text::LEDGER_PURPOSE;
pub use self::text::Proposal;
pub use self::trial::ProposalTrial;
use self::types::completed_options;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use crate::sample::{self, SampleRequest};

const KEPT_COLUMNS: &str =
    "The table has these columns already. Without their lines, new rows would have NULL in them.";
const ROWS_ADVICE: &str = "Each payload is an array of objects. For a row for each object, \
    set rows = \"payload\" beside table, and propose the columns again.";

const BUCKET_KEY_ADVICE: &str = "each revision of a key gets a row; for the current value of each key, \
    set key = [\"kv_key\"] beside table before the first run";

/// How many messages a proposal reads, unless the user chooses.
pub const DEFAULT_SAMPLE_SIZE: u64 = 1000;

/// Why no columns can be proposed for a configuration.
#[derive(Debug, thiserror::Error)]
pub enum UnsuitableConfiguration {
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
pub enum SampleError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("the table cannot be read")]
    Table(#[source] ReadBackError),
    #[error(
        "stream {0} has no message with a payload for this durable; publish some first, or instead of a proposal name \
         the columns yourself, as in --column id:integer=payload.id"
    )]
    Empty(String),
    #[error(
        "stream {0} has no message with a payload for this durable that passes the policy and the transform; jetsink explain shows what it does with a message"
    )]
    NonePasses(String),
}

/// Proposes the columns for one configuration.
pub struct ColumnProposer {
    /// Columns see only the messages that pass the policy, and after the transform. `None` without both.
    stages: Option<Previewer>,
    /// The table settings of the configuration, such as `key` and `rows`.
    table: TableOutline,
    /// `None` unless the proposal is for a table of an SQL database.
    catalog: Option<Arc<dyn TableCatalog>>,
    secret_headers: Redaction,
    mirrors_buckets: bool,
    follows_source: bool,
    has_row_choice: bool,
    needs_table: bool,
}

/// The headers that dead letters redact, apart from those that reach the sink already hidden.
fn secret_headers(settings: &Settings) -> Redaction {
    let awaited = settings.awaited_dead_letter.as_deref();
    let Some(letters) = settings.dead_letter.as_ref().or(awaited) else {
        return Redaction::default();
    };
    let hidden = Redaction::new(settings.gate.transform.redacted_headers());
    let redacted = letters.record.redact_headers.names().iter();
    let redacted = redacted.chain(&letters.record.signature_header);
    Redaction::new(redacted.filter(|name| !hidden.covers(name)))
}

impl ColumnProposer {
    /// Prepares a proposal for the configured sink. It reads no secret keys: the transform masks
    /// values instead of hashing them, which gives the same type.
    pub fn open(settings: &Settings) -> Result<Self, UnsuitableConfiguration> {
        let Some(table) = settings.sink.table_outline() else {
            return Err(UnsuitableConfiguration::NoTable(settings.sink.name()));
        };
        Self::for_table(table, settings)
    }

    /// Proposes columns that suit any database, whatever the sink of the settings is.
    pub fn without_destination(settings: &Settings) -> Result<Self, UnsuitableConfiguration> {
        let table = TableOutline {
            supports_rows: true,
            ..TableOutline::default()
        };
        Self::for_table(table, settings)
    }

    fn for_table(
        table: TableOutline,
        settings: &Settings,
    ) -> Result<Self, UnsuitableConfiguration> {
        let encryption = &settings.gate.encryption;
        if let Some(index) = encryption.rule_within(&settings.consumer.filter_subjects) {
            return Err(UnsuitableConfiguration::Encrypted(index));
        }
        let open = || {
            Previewer::open(
                settings,
                PreviewStages::WithoutAuthenticity,
                PreviewKeys::SignaturesOnly,
            )
        };
        let gate = &settings.gate;
        let has_stages = !gate.transform.is_off() || matches!(gate.policy, Policy::Required(_));
        Ok(Self {
            secret_headers: secret_headers(settings),
            mirrors_buckets: false,
            follows_source: false,
            has_row_choice: table.has_row_choice,
            needs_table: false,
            stages: has_stages.then(open).transpose()?,
            catalog: settings.sink.catalog().filter(|_| table.names_sql_table),
            table,
        })
    }

    /// Gives the new table of a key-value bucket a `key`. Otherwise a note only suggests that,
    /// because an existing configuration may be meant to keep every revision.
    pub const fn mirroring_buckets(mut self) -> Self {
        self.mirrors_buckets = true;
        self
    }

    /// Whether to propose `follow_source` for an existing table that needs a ledger.
    pub(crate) const fn following_source(mut self, follows_source: bool) -> Self {
        self.follows_source = follows_source;
        self
    }

    /// Says whether a database that cannot be read is an error.
    pub const fn needing_table(mut self, needs_table: bool) -> Self {
        self.needs_table = needs_table;
        self
    }

    /// Says whether the user has chosen what happens to an existing row. Then an absent field has a
    /// meaning.
    pub const fn with_row_choice(mut self, has_row_choice: bool) -> Self {
        self.has_row_choice |= has_row_choice;
        self
    }

    /// Samples up to `messages` recent messages and proposes columns. If the destination cannot be
    /// read, it assumes a new table and says so in a note.
    pub async fn propose(
        &self,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<Proposal, SampleError> {
        let table = read_configured_table(self.catalog.as_deref()).await;
        let (table, note) = match table {
            Ok(table) => (table, None),
            Err(ReadBackError::Unsupported) => (None, None),
            Err(error) if self.needs_table => return Err(SampleError::Table(error)),
            Err(error) => {
                let note = format!(
                    "these are the columns of a new table, because the destination cannot be read: {error}"
                );
                (None, Some(note))
            }
        };
        let mut proposal = self
            .propose_for(table.as_ref(), connection, settings, messages)
            .await?;
        proposal.notes.extend(note);
        Ok(proposal)
    }

    /// Like [`propose`](Self::propose), but the caller has read the table. `None` means a new table.
    pub async fn propose_for(
        &self,
        table: Option<&ExistingTable>,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<Proposal, SampleError> {
        let configured = self.table.values.iter().map(|(_, value)| value.clone());
        let mut sample = self
            .sample(configured.collect(), connection, settings, messages)
            .await?;
        if sample.messages() == 0 {
            let stream = settings.consumer.stream.clone();
            return Err(match self.stages {
                Some(_) => SampleError::NonePasses(stream),
                None => SampleError::Empty(stream),
            });
        }
        let origin = format!(
            "From {} of stream {}",
            counted(sample.messages(), "message"),
            settings.consumer.stream
        );
        let note = sample.set_strays_aside(bucket_of(&settings.consumer.stream).is_some());
        self.apply_schemas(settings, &mut sample);
        // The source of a replica can itself be a table of jetsink.
        let is_copy = self.follows_source && sample.has_field("stream_sequence");
        let mut proposal = match table {
            Some(table) if !self.table.adds_columns && (is_copy || !has_builtin_columns(table)) => {
                Proposal {
                    heading: format!("{origin}, for the existing table {}.", table.name),
                    ..self.fit(&sample, settings, table)
                }
            }
            Some(_) | None => Proposal {
                heading: format!("{origin}. Check the types before jetsink creates the table."),
                ..self.all_fields(&sample, settings, table)
            },
        };
        if table.is_none() && self.catalog.is_some() {
            proposal.keep_payload(&self.table);
        }
        proposal.notes.extend(note);
        proposal.notes.extend(sample.decoding_note());
        if !proposal.follows_source {
            proposal.known_fields = sample.known_fields();
        }
        proposal.table = table.cloned();
        let target = self.table_for_partial_writes(table, &proposal, settings, sample.has_changes);
        proposal.target =
            Some(target.map(|table| self.statement_target(table, &proposal, settings)));
        if !self.has_row_choice && self.may_erase(&sample, settings) {
            let search =
                Box::pin(self.search_erasures(&proposal, connection, settings, messages)).await?;
            proposal.erased = search.erased();
        }
        Ok(proposal)
    }

    fn statement_target(
        &self,
        table: ExistingTable,
        proposal: &Proposal,
        settings: &Settings,
    ) -> StatementTarget {
        let consumer = &settings.consumer;
        let mut outline = self.table.clone();
        for column in proposal.completed.clone() {
            outline.options.insert(column.name, column.options);
        }
        StatementTarget {
            ledger: statement_ledger_name(&table.name, &consumer.stream, &consumer.filter_subjects),
            outline,
            table,
        }
    }

    /// Whether a message with fewer fields can be a partial event. A change of Debezium and a value
    /// of a bucket are whole, and a delete has few fields anyway.
    fn may_erase(&self, sample: &MessageSample, settings: &Settings) -> bool {
        sample.body.has_optional_fields()
            && !sample.has_changes
            && bucket_of(&settings.consumer.stream).is_none()
            && !self.table.has_delete_condition
            && self.table.rows.is_none()
    }

    /// Collects the fields of up to `messages` recent messages, and the results of these
    /// `expressions`.
    async fn sample(
        &self,
        expressions: Vec<RowExpression>,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<MessageSample, NatsError> {
        let mut sample = MessageSample::default();
        let results = expressions.into_iter();
        sample.results = results
            .map(|value| (value, SampledField::default()))
            .collect();
        // Deletes carry little more than their key, so they are left out. Debezium's deletes still
        // name all fields, and serve as a fallback if there are no other messages.
        let mut deleted_rows = MessageSample::default();
        let add = |record: &Record| {
            if !record.ends_key() && !record.is_delete() {
                self.add(record, &mut sample);
                if let Some(json) = record.json_body().skipping_byte_order_mark().text() {
                    sample.nested_objects.add(json);
                }
            } else if record
                .change()
                .is_some_and(|change| change.spelling != Spelling::Plain)
            {
                self.add(record, &mut deleted_rows);
            }
        };
        self.read_records(connection, settings, messages, add)
            .await?;
        Ok(match sample.messages() {
            0 => deleted_rows,
            _ => sample,
        })
    }

    /// Calls `add` with each of the recent messages, as the sink would get it.
    async fn read_records(
        &self,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
        mut add: impl FnMut(&Record) + Send,
    ) -> Result<(), NatsError> {
        let stream = &settings.consumer.stream;
        let source = SourceNames::shared(stream, &settings.consumer.durable);
        let selection = SampleRequest {
            stream,
            filters: settings.consumer.filter_subjects.clone(),
            is_partitioned: settings.partitioned.is_some(),
            messages,
        };
        sample::read(connection, selection, |message| {
            let envelope = message.into_envelope(&source, 1);
            let Some(stages) = &self.stages else {
                return add(&Record::new(envelope));
            };
            if let PreviewOutcome::Stored(stored) =
                stages.preview(envelope, SinkCheck::Nothing).outcome
            {
                add(&stored.record);
            }
        })
        .await
    }

    /// Overrides the sampled types with the types that the transform's schemas declare.
    fn apply_schemas(&self, settings: &Settings, sample: &mut MessageSample) {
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

    /// Whether to suggest the setting `rows`, because every payload is an array of objects.
    fn suits_rows(&self, sample: &MessageSample) -> bool {
        self.table.supports_rows && self.table.rows.is_none() && sample.has_only_batches()
    }

    /// Proposes values for the columns of an existing table, without adding columns to it.
    fn fit(&self, sample: &MessageSample, settings: &Settings, table: &ExistingTable) -> Proposal {
        let consumer = &settings.consumer;
        let mut outline = self.table.clone();
        let has_rows = self.suits_rows(sample) && table.column("item_index").is_some();
        if has_rows {
            outline.rows = RowExpression::parse("payload").ok();
        }
        let fit = TableFit {
            sample,
            outline: &outline,
            table,
            is_bucket: bucket_of(&consumer.stream).is_some(),
            has_ledger: settings.sink_facts().has_ledger(),
            may_follow_source: self.follows_source,
            has_row_choice: self.has_row_choice,
        };
        let mut proposal = fit.propose(ledger_name(
            &table.name,
            &consumer.stream,
            &consumer.filter_subjects,
        ));
        proposal.has_rows = has_rows;
        if self.suits_rows(sample) && !has_rows {
            proposal.columns.add_comment(ROWS_ADVICE);
        }
        proposal
    }

    /// Proposes a column for each field, in a new table or as an addition to the `existing` table.
    fn all_fields(
        &self,
        sample: &MessageSample,
        settings: &Settings,
        existing: Option<&ExistingTable>,
    ) -> Proposal {
        let is_bucket = bucket_of(&settings.consumer.stream).is_some();
        let mut table = self.table.clone();
        let mut proposal = Proposal::default();
        let mut ending = ColumnLines::default();
        if table.values.is_empty() && existing.is_some_and(has_builtin_columns) {
            table.reserved.extend(BUILTIN_COLUMNS.map(str::to_owned));
            ending.add_comment(KEPT_COLUMNS);
            for name in BUILTIN_COLUMNS {
                ending.add(ProposedColumn::new(name, name, ColumnOptions::default()));
            }
        }
        if let Some(existing) = existing
            && !table.adds_columns
        {
            proposal.notes.push(format!(
                "table {} exists; to add the new columns and fill them in its rows, run jetsink columns --add",
                existing.name
            ));
        }
        for (name, value) in &table.values {
            let written = table.options_of(name);
            let options = completed_options(value, &written, &sample.result_of(value), &table);
            let is_new = existing.is_none_or(|existing| existing.column(name).is_none());
            if is_new && options != written {
                let column = ProposedColumn::new(name, &value.to_string(), options);
                proposal.completed.push(column);
            }
        }
        // Suggest `key` or `rows` only if nothing has decided yet what one row represents.
        let is_undecided = existing.is_none() && table.key.is_empty() && table.rows.is_none();
        // The sinks that have the setting `rows` also have `key`.
        if is_undecided && is_bucket && table.supports_rows {
            if self.mirrors_buckets {
                table.key = vec!["kv_key".to_owned()];
                proposal.key.clone_from(&table.key);
            } else {
                proposal.notes.push(BUCKET_KEY_ADVICE.to_owned());
            }
        }
        if self.suits_rows(sample) {
            ending.add_comment(ROWS_ADVICE);
        }
        proposal.columns = sample.proposal(&table, is_bucket);
        if existing.is_none() {
            proposal
                .columns
                .retain(|column| !repeats_configured(column, &table));
        }
        proposal.columns.append(ending);
        if is_undecided && !is_bucket && self.suits_rows(sample) {
            table.rows = RowExpression::parse("payload").ok();
            proposal.has_rows = true;
            proposal.without_rows = Some(proposal.columns);
            proposal.columns = sample.proposal(&table, is_bucket);
        }
        proposal
    }

    /// Whether a header gets a column. Headers of NATS or jetsink, and secret headers, do not.
    fn is_proposed(&self, header: &str) -> bool {
        let is_secret = names_credential(header) || self.secret_headers.covers(header);
        let mut kept = self.table.keep_headers.iter();
        !is_command(header)
            && !header.starts_with("Jetsink-")
            && (!is_secret || kept.any(|kept| kept.eq_ignore_ascii_case(header)))
    }

    /// Adds the body, headers and array items of one message to the sample.
    fn add(&self, record: &Record, sample: &mut MessageSample) {
        let has_id = record.headers.iter().any(|(name, _)| name == "Nats-Msg-Id");
        sample.message_ids += usize::from(has_id);
        sample.add_record(record);
        for (value, field) in &mut sample.results {
            for json in self.results(value, record) {
                field.add(&json, record.stored_at, MAX_DEPTH);
            }
        }
        for (name, _) in record
            .headers
            .iter()
            .filter(|(name, _)| self.is_proposed(name))
        {
            sample.add_header(name);
        }
        if let Some(change) = record.change() {
            sample.has_changes = true;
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

/// Whether a configured column has the field of this column, under another spelling of its name.
fn repeats_configured(column: &ProposedColumn, table: &TableOutline) -> bool {
    let is_same = |(name, value): &(String, RowExpression)| {
        *name != column.name
            && letters_of(name) == letters_of(&column.name)
            && value.to_string() == column.from
    };
    !table.key.contains(&column.name) && table.values.iter().any(is_same)
}

/// Whether jetsink has created the table without the setting `columns`.
pub fn has_builtin_columns(table: &ExistingTable) -> bool {
    let mut names = BUILTIN_COLUMNS.into_iter().chain(IDENTITY_COLUMNS);
    names.all(|name| table.column(name).is_some())
}

/// Evaluates the setting `rows` for a message, and returns the resulting array as JSON.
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
