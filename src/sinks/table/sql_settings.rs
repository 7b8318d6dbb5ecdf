//! Implements [`SinkSettings`] once for all SQL databases, on top of the smaller [`SqlSettings`].
//!
//! A sink with several tables checks and opens each table with its own copy of the settings. A sink
//! with the setting `ledger`, which records applied messages in a separate table, is checked and
//! opened by [`LedgerSetup`] instead.

use std::borrow::Cow;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::join_all;
use jetsink_base::value::{Checks, Url};
use jetsink_delivery::{BacklogStrategy, BoxFuture, Sink};
use jetsink_disposition::{Fault, PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, Record, has_path_in_braces};
use jetsink_sinks_contract::abilities::{Auditable, Tabular};
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::facts::names_in_use;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::misreading::{Corrected, Misreading};
use jetsink_sinks_contract::sql::catalog::TableCatalog;
use jetsink_sinks_contract::sql::checked::CheckedSink;
use jetsink_sinks_contract::sql::connection_limits::{ServerLimits, SinkConnections};
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::sql::sink::{PayloadUpdate, SqlSink};
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, ColumnFill, ColumnLimits, DeliveryNeeds, DestinationCheck,
    DestinationKind, FactsContext, KeyOrder, LateWrite, OpenError, ReadBack, ReadBackError,
    ReadScope, Sharing, Shorthand, SinkAddress, SinkFacts, SinkInput, SinkSettings, TableOutline,
    TableRows,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::checked::{TableCheck, check_before_opening, summarize};
use super::ledger::{ConnectionPurpose, LedgerConnection, LedgerSetup};
use super::sql_catalog::SqlCatalog;
use super::sql_fill::TableFill;
use super::{
    AuditConnection, Database, Dialect, Replacement, TableReader, TableSettings, TableSink,
};

/// The facts about an SQL sink that depend neither on its settings nor on its SQL.
pub struct SqlSinkProfile {
    pub name: &'static str,
    pub column_limits: ColumnLimits,
    /// The batch size and linger time that apply unless they are configured.
    pub batches: BatchDefaults,
    /// The strategy for a table that has neither `key` nor `ledger`.
    pub backlog_strategy: BacklogStrategy,
    /// How many transactions or inserts can run at once.
    pub concurrency: usize,
    /// Whether the database is a file on this machine.
    pub is_local: bool,
}

/// The settings of an SQL sink, which name its dialect and open its connections.
#[async_trait]
pub trait SqlSettings: Shorthand + Send + Sync + fmt::Debug + 'static {
    fn profile(&self) -> SqlSinkProfile;

    /// Returns the dialect, as far as it is known without a connection.
    fn dialect(&self) -> Dialect<'static>;

    fn table(&self) -> &TableSettings;

    fn table_mut(&mut self) -> &mut TableSettings;

    /// Checks the settings that only this database has.
    fn check_database_values(&mut self, checks: &mut Checks<'_>);

    /// Returns the URL or the path of the database, without secrets.
    fn location(&self) -> String;

    /// Returns the database and the table, for comparisons.
    fn address(&self, pipeline: &FactsContext<'_>) -> SinkAddress;

    fn destination_kind(&self) -> DestinationKind {
        DestinationKind::Plain
    }

    /// Returns whether the sink's session has another time zone than UTC.
    fn has_local_zone(&self) -> bool {
        false
    }

    /// See [`Tabular::hazards`].
    async fn find_hazards(&self, _stream: &str, _is_new: bool) -> Option<Vec<Hazard>> {
        Some(Vec::new())
    }

    /// See [`SqlSink::repair_risks`].
    async fn find_repair_risks(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the table and its database: `orders of postgres://db/shop`.
    fn shown_table(&self) -> String {
        format!("{} of {}", self.table().shown_name(), self.location())
    }

    /// Returns whether the database is a file that does not exist yet.
    fn will_create_database(&self) -> bool {
        false
    }

    /// Returns the directory of a database file, if that directory does not exist.
    fn missing_directory(&self) -> Option<&Path> {
        None
    }

    /// Inspects the single table of these settings, and changes nothing.
    async fn check_table(&self, stream: &str) -> Result<DestinationCheck, SqlFailure>;

    /// As [`check_table`](Self::check_table), but keeps the connection to open the table on it.
    /// `None` for a database that has no connection worth keeping.
    fn check_table_before_opening<'a>(&'a self, _stream: &'a str) -> Option<TableCheck<'a>> {
        None
    }

    /// Connects to the database, and prepares the single table of these settings.
    async fn open_table(&self) -> Result<Box<dyn Database>, SqlFailure>;

    async fn open_audit(
        &self,
        purpose: ConnectionPurpose,
    ) -> Result<Box<dyn AuditConnection>, ReadBackError>;

    /// Connects for the setting `ledger`. Only a database with [`Dialect::ledger`] needs this.
    async fn open_ledger(
        &self,
        _purpose: ConnectionPurpose,
    ) -> Result<Box<dyn LedgerConnection>, SqlFailure> {
        Err(Fault::sink_down("the database does not support ledger").into())
    }

    /// Returns the URL of a server whose limit on connections a sink could exhaust.
    fn limited_url(&self) -> Option<Url> {
        None
    }

    /// Reads the limits of that server over a connection of its own, within a deadline.
    async fn connection_limits(&self) -> Result<ServerLimits, SqlFailure> {
        Ok(ServerLimits::Direct(Vec::new()))
    }
}

/// Returns the ledger's setup if the setting `ledger` is set.
pub(super) fn ledger<S: SqlSettings + Clone>(settings: &S) -> Option<LedgerSetup> {
    settings.table().ledger()?;
    LedgerSetup::new(Arc::new(settings.clone()))
}

/// Splits the settings into one copy for each table.
pub(super) fn each_table<S: SqlSettings + Clone>(settings: &S, source: &SourceNames) -> Vec<S> {
    let single_table = |table| {
        let mut single_table = settings.clone();
        *single_table.table_mut() = table;
        single_table
    };
    let tables = settings.table().each_table(&source.stream);
    tables.into_iter().map(single_table).collect()
}

/// Returns the settings for each table, and then for each table of parents. Only the setting
/// `parent_key` adds those.
pub(super) fn all_tables<S: SqlSettings + Clone>(settings: &S, source: &SourceNames) -> Vec<S> {
    let of_parents = |mut single_table: S| {
        *single_table.table_mut() = single_table.table().of_parents()?;
        Some(single_table)
    };
    let mut tables = each_table(settings, source);
    tables.extend(tables.clone().into_iter().filter_map(of_parents));
    tables
}

/// Returns whether the user's statements can undo the changes of newer messages.
fn can_set_rows_back(settings: &impl SqlSettings) -> bool {
    let ledger = settings.dialect().ledger;
    ledger.is_some_and(|ledger| settings.table().can_set_rows_back(ledger.grammar))
}

fn misread_table(settings: &impl SqlSettings, outline: &TableOutline) -> Option<Misreading> {
    let sink = settings.profile().name;
    let is_plain_name = outline.names_sql_table && outline.listed_tables.is_empty();
    (is_plain_name && has_path_in_braces(settings.table().shown_name())).then(|| Misreading {
        seen: format!(
            "sink.{sink}.table has braces around a field, which would be part of the name of one table"
        ),
        remedy: format!(
            "write the name itself, or list the possible names in sink.{sink}.tables. For a pipeline for each \
             subject, use jetsink init --table '*'"
        ),
        corrects: Corrected::Address,
    })
}

/// The settings of an SQL sink as the list of sinks has them. The wrapper only carries the traits of
/// the contract, which this crate cannot implement for every [`SqlSettings`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sql<S>(pub S);

impl<S> Deref for Sql<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.0
    }
}

impl<S> DerefMut for Sql<S> {
    fn deref_mut(&mut self) -> &mut S {
        &mut self.0
    }
}

impl<S: JsonSchema> JsonSchema for Sql<S> {
    fn schema_name() -> Cow<'static, str> {
        S::schema_name()
    }

    fn schema_id() -> Cow<'static, str> {
        S::schema_id()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        S::json_schema(generator)
    }
}

impl<S: SqlSettings + Clone> SinkSettings for Sql<S> {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        if let Some(pipeline) = checks.pipeline() {
            self.table_mut().join(pipeline);
        }
        self.check_database_values(checks);
        self.table_mut().check(checks);
        let grammar = self.dialect().ledger.map(|ledger| ledger.grammar);
        self.table().check_ledger(grammar, checks);
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.0.table().mapping.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let (table, profile) = (self.table(), self.profile());
        let outline = self.outline().unwrap_or_default();
        let destination = if table.has_sql() {
            format!("through sql, with ledger {}", self.shown_table())
        } else {
            format!("into table {}", self.shown_table())
        };
        let key = table.record_key();
        let takes_markers = table.takes_markers(pipeline.stream);
        let of_bucket = if takes_markers {
            BucketDeletes::Applied
        } else if outline.has_shared_keys() {
            BucketDeletes::Lost("key")
        } else {
            BucketDeletes::Stored
        };
        SinkFacts {
            destination,
            address: self.address(pipeline),
            kind: self.destination_kind(),
            sharing: Sharing::Shared,
            has_lasting_effects: false,
            key,
            ledger: outline.ledger.clone(),
            // With `key`, the ledger recognizes a late message.
            key_order: KeyOrder::kept_if(table.key.is_empty() && outline.can_set_rows_back),
            late_write: if outline.can_set_rows_back {
                LateWrite::SetsRowsBack
            } else {
                LateWrite::Harmless
            },
            deletes: DeleteHandling {
                of_bucket,
                takes_markers,
                addressed_by: (key.is_none() && outline.late_message_risk().is_none())
                    .then(Vec::new),
                may_only_append: false,
                of_collection: None,
            },
            decisive_settings: names_in_use([
                ("delete_when", outline.has_delete_condition),
                ("time_zone", self.has_local_zone()),
            ]),
            keys_reading_body: self.table().keys_reading_body(),
            key_values: outline.key_values(profile.name),
            misreadings: Vec::from_iter(misread_table(&self.0, &outline)),
            partial_outages: PartialOutages {
                has_subjects_as_keys: true,
                requires_matches: self.table().requires_matches(),
                ..PartialOutages::of_template(self.table().table_names().len() > 1)
            },
            delivery: DeliveryNeeds {
                batches: BatchDefaults {
                    // Unique indexes still apply, and only the source's order is sure to satisfy them.
                    strict: table.is_replica().then_some(true),
                    ..profile.batches
                },
                // A transaction that changes existing rows holds their locks, so it must stay short.
                backlog_strategy: if table.key.is_empty() && outline.ledger.is_none() {
                    profile.backlog_strategy
                } else {
                    BacklogStrategy::Ordinary
                },
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(&self.0),
            audit: Some(self),
            table: Some(self),
            sql: Some(self),
            message_list: Some(self),
            notices_loss: true,
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        self.table().input(record)
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        self.table().refuses(record)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            let results = match ledger(&self.0) {
                Some(ledger) => vec![ledger.check(source).await],
                None => check_each_table(&self.0, source).await,
            };
            summarize(results)
        })
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        if let Some(ledger) = ledger(&self.0) {
            return Box::pin(ledger.open(source));
        }
        Box::pin(async move {
            let mut databases = Vec::new();
            for settings in all_tables(&self.0, source) {
                databases.push(settings.open_table().await?);
            }
            Ok(Arc::new(TableSink::new(databases, &self.0, source)) as _)
        })
    }
}

impl<S: SqlSettings + Clone> Auditable for Sql<S> {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        // The row of a parent shows which of its messages is stored, also one without items.
        let parents = self.table().of_parents();
        let table = parents.as_ref().unwrap_or_else(|| self.table());
        let reader = TableReader::new(Arc::new(self.0.clone()), table, &source.stream)?;
        Ok(Box::new(reader))
    }
}

impl<S: SqlSettings + Clone> Tabular for Sql<S> {
    fn outline(&self) -> Option<TableOutline> {
        Some(TableOutline {
            names_sql_table: !self.table().has_sql(),
            supports_ledger: self.dialect().ledger.is_some()
                && self.table().mapping.tables.is_empty(),
            ledger: self.table().ledger().map(ToString::to_string),
            follows_source: self.table().follows_source(),
            has_delete_condition: self.table().mapping.delete_when.is_some(),
            adds_columns: self.table().add_columns,
            has_statements: self.table().has_sql(),
            can_set_rows_back: can_set_rows_back(&self.0),
            has_row_choice: self.table().mapping.ledger.existing_row.is_some(),
            has_merge_key: self.table().has_merge_key(),
            listed_tables: self.table().mapping.tables.clone(),
            supports_fill: matches!(self.dialect().replacement, Replacement::Immediate),
            rows: self.table().mapping.rows.clone(),
            supports_rows: self.table().ledger().is_none(),
            key: self.table().key.clone(),
            merge_key: self.table().mapping.ledger.merge_key.clone(),
            limits: self.profile().column_limits,
            reserved: Vec::new(),
            keep_headers: self.table().mapping.keep_headers.clone(),
            values: self.table().ordered_values(),
            options: self.table().column_options.clone(),
        })
    }

    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        self.dialect().preview(self.table(), record).map(Some)
    }

    fn hazards<'a>(&'a self, stream: &'a str, is_new: bool) -> BoxFuture<'a, Option<Vec<Hazard>>> {
        self.find_hazards(stream, is_new)
    }
}

impl<S: SqlSettings + Clone> SqlSink for Sql<S> {
    fn catalog(&self) -> Option<Arc<dyn TableCatalog>> {
        (!self.table().has_sql()).then(|| Arc::new(SqlCatalog(Arc::new(self.0.clone()))) as _)
    }

    /// A sink has a connection for each table, or a single one if it has a ledger.
    fn connections(&self) -> SinkConnections {
        let table = self.table();
        let count = match (table.ledger(), table.of_parents()) {
            (Some(_), _) => 1,
            (None, Some(_)) => 2 * table.table_names().len(),
            (None, None) => table.table_names().len(),
        };
        let server = Arc::new(SqlCatalog(Arc::new(self.0.clone())));
        SinkConnections { server, count }
    }

    fn check_before_opening<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Option<CheckedSink>> {
        Box::pin(check_before_opening(&self.0, source))
    }

    fn add_columns<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, Result<(), SqlFailure>> {
        Box::pin(async move {
            for mut settings in each_table(&self.0, source) {
                settings.table_mut().add_columns = true;
                settings.open_table().await?.close().await;
            }
            Ok(())
        })
    }

    fn update_from_payload(&self, column: &str, type_name: Option<&str>) -> Option<PayloadUpdate> {
        self.dialect()
            .update_from_payload(self.table(), column, type_name)
    }

    fn open_fill<'a>(
        &'a self,
        source: &'a SourceNames,
        column: &'a str,
        scope: &'a ReadScope,
    ) -> BoxFuture<'a, Result<Box<dyn ColumnFill>, ReadBackError>> {
        Box::pin(async move {
            if ledger(&self.0).is_some() {
                let problem =
                    "--fill does not work with ledger, since no row says which message it is from";
                return Err(ReadBackError::Refused(problem.into()));
            }
            let tables = each_table(&self.0, source);
            let tables = tables.iter().map(|table| table as _).collect();
            let fill = TableFill::open(
                Arc::new(self.0.clone()),
                tables,
                column,
                scope,
                &source.stream,
            )
            .await?;
            Ok(Box::new(fill) as _)
        })
    }

    fn repair_risks(&self) -> BoxFuture<'_, Vec<String>> {
        self.find_repair_risks()
    }
}

/// Checks all tables at once, including those of parents.
async fn check_each_table<S: SqlSettings + Clone>(
    settings: &S,
    source: &SourceNames,
) -> Vec<Result<DestinationCheck, SqlFailure>> {
    let tables = all_tables(settings, source);
    let mut checks = Vec::new();
    for table in &tables {
        checks.push(table.check_table(&source.stream));
    }
    join_all(checks).await
}
