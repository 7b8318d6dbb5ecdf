//! The settings of a sink: its table in the configuration, the documentation of its keys, and the
//! code that opens the sink.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::fill::ColumnFill;
use super::last_write::LastWriteWins;
use super::outline::TableOutline;
use super::read_back::{ReadBack, ReadBackError, ReadScope};
use super::shorthand::Shorthand;
use super::sql_failure::SqlFailureCause;
use crate::base::value::{ByteSize, Checks, ConfigDuration};
use crate::delivery::{BacklogStrategy, BoxFuture, Order, Sink};
use crate::diagnostics::sink_remedy;
use crate::diagnostics::{Code, Finding};
use crate::disposition::{PartialOutages, Refusal};
use crate::jetstream::preflight::DestinationHistory;
use crate::message::envelope::SourceNames;
use crate::message::record::Record;
use crate::nats::ConnectionSettings;

/// The settings of one sink.
///
/// The struct is the sink's table in the configuration: serde reads it, and its doc comments are
/// the reference of its keys.
pub trait SinkSettings: Send + Sync {
    /// Finds everything that is wrong with the values, without looking at the destination. Also
    /// replaces `{instance}`.
    fn check_values(&mut self, checks: &mut Checks<'_>);

    /// Where records go, as the end of a sentence: `below /data/orders`, `into table orders`.
    /// Without secrets.
    fn destination(&self) -> String;

    /// How `jetsink run --to` names this sink. `None`: only a configuration can choose it.
    fn shorthand(&self) -> Option<Shorthand> {
        None
    }

    /// What `jetsink columns` needs. `None`: the sink has no table.
    fn table_outline(&self) -> Option<TableOutline> {
        None
    }

    /// The JSON that `jetsink component-template` prints: the whole mapping of an index, or only
    /// the types that the configuration declares. `None`: the sink makes no mapping.
    fn component_template(&self, _only_fields: bool) -> Option<String> {
        None
    }

    /// Defaults of `[delivery]` that suit this sink. Written values win.
    fn batch_defaults(&self) -> BatchDefaults {
        BatchDefaults::default()
    }

    /// The strategy that suits this sink in a backlog, unless `[delivery]` shapes the batches.
    fn backlog_strategy(&self) -> BacklogStrategy {
        BacklogStrategy::Ordinary
    }

    /// Whether small batches harm the destination. jetsink then warns if a limit of the durable
    /// lowers the default size of its batches.
    fn needs_large_batches(&self) -> bool {
        false
    }

    /// How the sink can fail for a part of the messages. `delivery.give_up_after` follows this.
    fn partial_outages(&self) -> PartialOutages {
        PartialOutages::default()
    }

    /// Whether a late write can replace a newer one. Unless `[delivery]` allows any order, jetsink
    /// then keeps that of each [`Sink::order_key`].
    fn overwrites_destinations(&self) -> bool {
        false
    }

    /// `None` unless a redriven message can overwrite the effect of a newer one. The configuration
    /// calls this method while it loads, when there is no runtime yet.
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>> {
        None
    }

    /// The limit of a sink that sends a request for each destination, and queues further requests.
    /// A redrive checks only so many messages at a time. `None`: the sink sends a batch at once.
    fn max_requests_in_flight(&self) -> Option<usize> {
        None
    }

    /// Whether the sink sends each message in a request of its own.
    fn has_request_per_message(&self) -> bool {
        false
    }

    /// Whether the open sink has
    /// [`Guarantee::OnceWithOneWriter`](crate::delivery::Guarantee::OnceWithOneWriter). jetsink
    /// then warns of `delivery.in_progress = false`.
    fn needs_ownership(&self) -> bool {
        false
    }

    /// Tells a sink that publishes to NATS how jetsink reaches the servers of `[nats]`. Called
    /// before `publishes_to`, `check_destination` and `open`.
    fn use_connection(&mut self, _connection: &ConnectionSettings) {}

    /// Subjects on the source's own NATS servers to which the sink publishes. `jetsink permissions`
    /// lists them.
    fn publishes_to(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether records go to standard output, where jetsink must print nothing else.
    fn writes_to_stdout(&self) -> bool {
        false
    }

    /// What the sink cannot share with the sink of another pipeline. jetsink refuses two pipelines
    /// of a directory that name the same resource. The method does no I/O.
    fn exclusive_use(&self, _durable: &str) -> Option<ExclusiveUse> {
        None
    }

    /// Whether a command can write to the destination without disturbing a running daemon. jetsink
    /// then advises `dlq redrive --through-pipeline`.
    fn allows_writes_beside_daemon(&self) -> bool {
        !self.writes_to_stdout() && self.exclusive_use("").is_none()
    }

    /// The keys whose columns or templates take a value from the payload, other than the whole
    /// payload for storing it. jetsink refuses them where payloads are encrypted.
    fn keys_reading_body(&self) -> Vec<String> {
        Vec::new()
    }

    /// Why the sink would refuse this message, whatever the state of the destination. `jetsink
    /// explain` and dry runs call this method. It opens and writes nothing.
    fn refuses(&self, _record: &Record) -> Option<Refusal> {
        None
    }

    /// `None` unless a newer message replaces the record of an older one with the same key.
    fn record_key(&self) -> Option<RecordKey> {
        None
    }

    /// Whether the sink records the messages that it has applied in a ledger.
    fn has_ledger(&self) -> bool {
        false
    }

    /// Learns that the transform can mark messages as deletes. Called before `check_values`.
    fn expect_deletes(&mut self) {}

    /// Learns `consumer.durable`, which all partitions of the pipeline share. Called before
    /// `check_values`.
    fn note_durable(&mut self, _durable: &str) {}

    /// Learns `delivery.retry.max`. Called before `check_values`.
    fn note_max_retry_delay(&mut self, _delay: Duration) {}

    /// The rows of this message, if the table has the types that the configuration declares. `None`:
    /// the sink has no table. It opens and writes nothing. `jetsink explain` and `jetsink test` call
    /// this method.
    ///
    /// # Errors
    /// The message would be refused.
    fn rows(&self, _record: &Record) -> Result<Option<TableRows>, Refusal> {
        Ok(None)
    }

    /// What the open sink says in [`Sink::takes_markers`] for this stream.
    fn takes_markers(&self, _stream: &str) -> bool {
        false
    }

    /// Looks at the destination and changes no records: at each start of the daemon, and for
    /// `jetsink check --connect`. The method must return within seconds, also when the destination
    /// is down.
    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(std::future::ready(DestinationCheck::default()))
    }

    /// The reader of this durable's records, for `jetsink audit`.
    ///
    /// # Errors
    /// The sink, or its output with these settings, cannot be read back.
    fn read_back(&self, _source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Err(ReadBackError::Unsupported)
    }

    /// As [`open`](Self::open), for messages that the reader has found missing. A sink that keeps
    /// an index apart from its data must write them even if the index lists them.
    fn open_for_repair<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        self.open(source)
    }

    /// Prepares to give this column its values in the stored rows of `scope`. It changes nothing
    /// yet.
    fn open_fill<'a>(
        &'a self,
        _source: &'a SourceNames,
        _column: &'a str,
        _scope: &'a ReadScope,
    ) -> BoxFuture<'a, Result<Box<dyn ColumnFill>, ReadBackError>> {
        Box::pin(std::future::ready(Err(ReadBackError::Unsupported)))
    }

    /// Opens the sink for the messages of this durable. This can take long, as long as it makes
    /// progress.
    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>>;
}

/// The result of [`SinkSettings::rows`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRows {
    /// The name of the table, if the sink gives it.
    pub table: Option<String>,
    /// The rows, in the order of their items.
    pub rows: Vec<Vec<RowValue>>,
}

impl TableRows {
    /// The one row of a sink that names no table.
    #[cfg(feature = "object_store")]
    pub(super) fn single(row: Vec<RowValue>) -> Self {
        Self {
            table: None,
            rows: vec![row],
        }
    }

    /// The first row; empty if there is none.
    #[must_use]
    pub fn into_first(self) -> Vec<RowValue> {
        self.rows.into_iter().next().unwrap_or_default()
    }
}

/// What jetsink must know about the key of a sink to check the rest of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordKey {
    /// The key, or the name of the table or index, takes a value from the subject.
    pub separates_subjects: bool,
    /// The key reads a field in `before` or `after`, as an event of Debezium has them.
    pub reads_change_event: bool,
}

/// The result of [`SinkSettings::exclusive_use`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExclusiveUse {
    /// The key of the sink that names the resource.
    pub key: &'static str,
    /// The resource in words, without secrets: `the directory /data/orders`.
    pub resource: String,
    /// What to do if two pipelines name it.
    pub remedy: &'static str,
}

impl ExclusiveUse {
    /// The use of this resource.
    #[must_use]
    pub const fn new(key: &'static str, resource: String, remedy: &'static str) -> Self {
        Self {
            key,
            resource,
            remedy,
        }
    }

    /// The use of the directory that the key `directory` names.
    #[must_use]
    pub fn of_directory(directory: &Path) -> Self {
        let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.into());
        let normalized: PathBuf = absolute.components().collect();
        let resource = format!("the directory {}", normalized.display());
        Self::new(
            "directory",
            resource,
            "give each pipeline its own directory",
        )
    }
}

/// One column of [`SinkSettings::rows`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RowValue {
    /// The name of the column.
    pub column: String,
    /// Its type in the database; `None` if only the database knows it.
    #[serde(rename = "type")]
    pub column_type: Option<String>,
    /// The value as text; `None` if the message has none.
    pub value: Option<String>,
    /// The value is known to fit. Otherwise the table decides.
    pub is_converted: bool,
    /// The column gets its default, since the message has no value.
    pub uses_default: bool,
}

/// Defaults of `[delivery]` that suit a sink. `None` = the default of jetsink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BatchDefaults {
    /// Messages of a batch.
    pub batch_size: Option<u64>,
    /// Bytes of a batch.
    pub batch_bytes: Option<ByteSize>,
    /// How long a batch that is not full waits for more.
    pub(crate) linger: Option<ConfigDuration>,
    /// Batches that jetsink works on at once.
    pub max_in_flight_batches: Option<u64>,
    /// The order in which the sink stores records.
    pub order: Option<Order>,
    /// Whether that order also holds after failures.
    pub strict: Option<bool>,
}

/// The result of [`SinkSettings::check_destination`].
#[derive(Debug, Default)]
pub struct DestinationCheck {
    /// Whether a durable has written to this destination before.
    pub past: DestinationHistory,
    /// What is wrong with the destination, each with the exact remedy.
    pub findings: Vec<Finding>,
    /// How long the destination recognizes a message that is written again; `None` = for ever, or
    /// not at all.
    pub remembers_for: Option<Duration>,
    /// The destinations that the sink would create or that never had a record, such as
    /// `table orders`, unless a template names them. `jetsink check` warns if the durable has
    /// settled messages.
    pub to_be_created: Vec<String>,
    /// Tries messages against the types that the tables have.
    pub rows: RowCheck,
    /// The table exists, and has the columns that jetsink creates without the setting `columns`.
    pub has_builtin_columns: bool,
    /// The destination is a stream, which the pipeline compares with its source.
    pub copies: Option<super::CopyRoute>,
    /// The destination is an MQTT broker that was reached with version 3.1.1, as the gateway of
    /// nats-server is.
    pub may_be_gateway: bool,
    /// The destination keeps the records of a key side by side, as a topic without compaction does.
    pub only_appends: bool,
    /// Why nothing is known, if the destination does not respond.
    pub outage: Option<Outage>,
}

type TryRecord = dyn Fn(&Record) -> Result<Vec<Finding>, Refusal> + Send + Sync;

/// Says whether an existing table would refuse a message. The default knows no table.
#[derive(Default)]
pub struct RowCheck {
    tables: Vec<(String, Arc<TryRecord>)>,
}

impl RowCheck {
    #[cfg(feature = "_table")]
    pub(in crate::sinks) fn add(&mut self, table: &str, try_record: Arc<TryRecord>) {
        self.tables.push((table.to_owned(), try_record));
    }

    #[cfg(feature = "_table")]
    pub(in crate::sinks) fn extend(&mut self, other: Self) {
        self.tables.extend(other.tables);
    }

    /// The warnings about the values of a message, or why the table would refuse it.
    pub(crate) fn try_record(&self, table: &str, record: &Record) -> Result<Vec<Finding>, Refusal> {
        match self.tables.iter().find(|(name, _)| name == table) {
            Some((_, try_record)) => try_record(record),
            None => Ok(Vec::new()),
        }
    }

    /// As [`Self::try_record`], for the first table or for the statements of a ledger.
    pub(crate) fn try_first(&self, record: &Record) -> Result<Vec<Finding>, Refusal> {
        let first = self.tables.first();
        first.map_or_else(|| Ok(Vec::new()), |(_, try_record)| try_record(record))
    }
}

impl std::fmt::Debug for RowCheck {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RowCheck").finish_non_exhaustive()
    }
}

impl DestinationCheck {
    /// Whether an SQL database has refused the check, because it admits no further connection.
    pub(crate) fn has_met_connection_limit(&self) -> bool {
        let cause = self
            .outage
            .as_ref()
            .and_then(|outage| outage.cause.as_ref());
        matches!(cause, Some(SqlFailureCause::ConnectionLimit))
    }

    /// The sink cannot start before a person changes something.
    #[must_use]
    pub fn refused(detail: &str) -> Self {
        Self {
            findings: vec![Finding::refusal(Code::CannotStart, detail, "")],
            ..Self::default()
        }
    }

    /// The destination does not work now, for this reason. jetsink tries again.
    #[must_use]
    pub fn down(detail: &str) -> Self {
        let remedy = sink_remedy::for_sink(detail).map_or_else(
            || "jetsink tries again until the sink works".to_owned(),
            |remedy| sink_remedy::as_clause(&remedy),
        );
        Self {
            findings: vec![Finding::warning(Code::SinkDown, detail, remedy)],
            outage: Some(detail.to_owned().into()),
            ..Self::default()
        }
    }
}

/// Why a sink cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Only a person can help. The daemon ends.
    #[error(transparent)]
    Refused(Box<dyn Error + Send + Sync>),
    /// Another daemon writes there. jetsink waits until that daemon ends.
    #[error("{0}")]
    Locked(String),
    /// The destination does not work now. jetsink tries again.
    #[error("{}", .0.detail)]
    Down(Outage),
}

/// Why a destination does not work now.
#[derive(Clone, Debug)]
pub struct Outage {
    /// The text for logs.
    pub detail: String,
    /// `None` unless an SQL sink is down.
    pub(crate) cause: Option<SqlFailureCause>,
}

impl From<String> for Outage {
    fn from(detail: String) -> Self {
        Self {
            detail,
            cause: None,
        }
    }
}
