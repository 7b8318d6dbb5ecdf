//! What the settings of every sink implement, and the results of checking and opening it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::value::Checks;
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_diagnostics::{Code, Detail, Finding, KnownCause};
use jetsink_disposition::Refusal;
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;

use super::abilities::Abilities;
use super::facts::{FactsContext, SinkFacts};
use super::input::SinkInput;
use crate::sql::failure::SqlFailureCause;

/// The settings of one sink.
///
/// The struct is the sink's table in the configuration: serde reads it, and its doc comments are
/// the reference of its keys.
pub trait SinkSettings: Send + Sync {
    /// Finds everything that is wrong with the values, without looking at the destination. Also
    /// replaces `{instance}`.
    fn check_values(&mut self, checks: &mut Checks<'_>);

    /// Tells a sink that publishes to NATS how jetsink reaches the servers of `[nats]`. Flags can
    /// change those after the configuration is loaded.
    fn use_connection(&mut self, _connection: &ConnectionSettings) {}

    /// What the pipeline must know about the sink. The method reaches no destination, but reads a URL
    /// that is in a secret. It is also called for values that are not checked yet.
    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts;

    /// What the sink can do besides writing.
    fn abilities(&self) -> Abilities<'_> {
        Abilities::default()
    }

    /// What the destination would get for this message, built by the code that writes it. A table
    /// gives its rows instead. `jetsink explain` and `jetsink run --dry-run` call this method, outside
    /// of a runtime. It opens and writes nothing.
    ///
    /// # Errors
    /// The sink would refuse the message, whatever the state of the destination.
    fn input(&self, _record: &Record) -> Result<SinkInput, Refusal> {
        Ok(SinkInput::default())
    }

    /// The error of [`input`](Self::input). Audits and redrives call this method for each message,
    /// within a runtime, so a sink whose input reads secrets or blocks implements it too.
    fn refuses(&self, record: &Record) -> Option<Refusal> {
        self.input(record).err()
    }

    /// Whether the destination never gets this header of a message, unless a setting names it. A redrive
    /// can then do without its value.
    fn omits_header(&self, _name: &str) -> bool {
        false
    }

    /// The syntax in which the destination reads a payload that is a text, if the sink's setting `body`
    /// could escape values for it. `media_type` is the message's `Content-Type`.
    fn syntax_of_text(&self, _media_type: Option<&str>) -> Option<&'static str> {
        None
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

    /// Opens the sink for the messages of this durable. This can take long, as long as it makes
    /// progress.
    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>>;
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
    /// `table orders`, unless a template names them. A pipeline whose durable has settled
    /// messages holds instead.
    pub to_be_created: Vec<String>,
    /// The names of the SQL tables among them.
    pub missing_tables: Vec<String>,
    /// What the check has found, without a search of its own, to lose acknowledged data.
    pub hazards: Vec<super::hazard::Hazard>,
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
    /// The finding for a table that keeps the sink from opening.
    pub unfit_table: Option<Finding>,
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
    pub fn add(&mut self, table: &str, try_record: Arc<TryRecord>) {
        self.tables.push((table.to_owned(), try_record));
    }

    pub fn extend(&mut self, other: Self) {
        self.tables.extend(other.tables);
    }

    /// The warnings about the values of a message, or why the table would refuse it.
    pub fn try_record(&self, table: &str, record: &Record) -> Result<Vec<Finding>, Refusal> {
        match self.tables.iter().find(|(name, _)| name == table) {
            Some((_, try_record)) => try_record(record),
            None => Ok(Vec::new()),
        }
    }

    /// As [`Self::try_record`], for the first table or for the statements of a ledger.
    pub fn try_first(&self, record: &Record) -> Result<Vec<Finding>, Refusal> {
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
    pub fn down(detail: impl Into<Detail>) -> Self {
        let detail = detail.into();
        let remedy = detail.cause().and_then(KnownCause::clause);
        let remedy = remedy.unwrap_or_else(|| "jetsink tries again until the sink works".into());
        Self {
            findings: vec![Finding::warning(Code::SinkDown, detail.clone(), remedy)],
            outage: Some(detail.into()),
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

impl OpenError {
    pub const fn cause(&self) -> Option<KnownCause> {
        match self {
            Self::Down(outage) => outage.detail.cause(),
            Self::Refused(_) | Self::Locked(_) => None,
        }
    }
}

/// Why a destination does not work now.
#[derive(Clone, Debug)]
pub struct Outage {
    /// The text for logs.
    pub detail: Detail,
    /// `None` unless an SQL sink is down.
    pub cause: Option<SqlFailureCause>,
}

impl<Text: Into<Detail>> From<Text> for Outage {
    fn from(detail: Text) -> Self {
        Self {
            detail: detail.into(),
            cause: None,
        }
    }
}
