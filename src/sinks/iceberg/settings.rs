//! Settings of the iceberg sink.

use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::TableMetadata;
use jetsink_base::value::{ByteSize, Checks, ConfigDuration};
use jetsink_delivery::{BoxFuture, Order, Sink};
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record};
use jetsink_sinks_contract::abilities::{Auditable, Tabular};
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, DeliveryNeeds, DestinationCheck, DestinationKind, DestinationName,
    FactsContext, KeyOrder, LateWrite, OpenError, ReadBack, ReadBackError, Sharing, SinkAddress,
    SinkFacts, SinkSettings, TableOutline, TableRows,
};
use jetsink_sinks_parquet::{
    BUILTIN_COLUMNS, IDENTITY_COLUMNS, ParquetEncoder, check_columns, outline,
};
use jetsink_sinks_table::DeclaredColumns;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::catalog::CatalogSettings;
use super::error::{LayoutError, TableError};
use super::layout::Layout;
use super::read_back::TableReader;
use super::{IcebergSink, check, expiry, partition, schema};

/// The day on which the stream stored the message.
const DEFAULT_PARTITION: &str = "day(timestamp)";

/// Appends batches of messages to an Apache Iceberg table. See docs/guides/iceberg-sink.md.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(deny_unknown_fields)]
pub struct IcebergSettings {
    #[serde(flatten)]
    pub(super) catalog: CatalogSettings,
    /// The partitions of a table that jetsink creates: a column, `year(COLUMN)`, `month(COLUMN)`,
    /// `day(COLUMN)`, `hour(COLUMN)`, `bucket(N, COLUMN)` or `truncate(N, COLUMN)`. An existing
    /// table keeps its partitions.
    pub(super) partition: Vec<String>,
    /// More columns, each a field path or expression, or a table with `from` and options. jetsink
    /// adds those that the table lacks.
    /// Example: `{ total = { from = "payload.total", type = "decimal(12,2)" } }`.
    #[serde(skip_serializing_if = "DeclaredColumns::is_empty")]
    pub(super) columns: DeclaredColumns,
    /// The fields that the messages had when the columns were proposed. A run does not report them if
    /// they have no column. See docs/guides/tables.md#when-the-messages-change.
    /// Example: `["payload.id", "payload.buyer.email"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    known_fields: Vec<String>,
    /// Headers to store although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) keep_headers: Vec<String>,
    /// With `json_only`, a message whose payload is not JSON becomes a dead letter. The other modes
    /// store each payload unchanged.
    pub(super) payload_mode: PayloadMode,
    /// Whether jetsink expires old snapshots in a table that it has created. Turn this off if the
    /// catalog expires snapshots itself.
    pub(super) upkeep: bool,
}

impl Default for IcebergSettings {
    fn default() -> Self {
        Self {
            catalog: CatalogSettings::default(),
            partition: vec![DEFAULT_PARTITION.to_owned()],
            columns: DeclaredColumns::default(),
            known_fields: Vec::new(),
            keep_headers: Vec::new(),
            payload_mode: PayloadMode::default(),
            upkeep: true,
        }
    }
}

impl IcebergSettings {
    fn has_default_partition(&self) -> bool {
        self.partition == [DEFAULT_PARTITION]
    }

    /// What jetsink would change in an existing table, or why it cannot write to it.
    fn inspect(&self, metadata: &TableMetadata) -> Vec<Finding> {
        let layout = match Layout::plan(metadata, self) {
            Ok(layout) => layout,
            Err(error) if error.is_permanent() => {
                return DestinationCheck::refused(&error.to_string()).findings;
            }
            Err(error) => return DestinationCheck::down(error.to_string()).findings,
        };
        let table = self.catalog.table_name();
        let mut findings = Vec::new();
        if !layout.added.is_empty() {
            let added = layout.added.join(", ");
            let seen = format!("jetsink adds these columns to the table {table}: {added}");
            findings.push(Finding::info(Code::SinkTable, seen));
        }
        let filled = self.filled_by_name(metadata).join(", ");
        if !filled.is_empty() {
            let seen = format!(
                "these columns of the table {table} get the values of the NATS message, not fields \
                 of its payload, unless sink.iceberg.columns names them: {filled}"
            );
            findings.push(Finding::info(Code::SinkTable, seen));
        }
        let is_as_configured = partition::matches(&self.partition, &layout.spec, &layout.schema);
        if !is_as_configured && !self.has_default_partition() {
            let found = partition::describe(&layout.spec, &layout.schema);
            findings.push(Finding::warning(
                Code::SinkTable,
                format!(
                    "the table {table} has the partitions {found:?}, and jetsink uses these \
                     instead of sink.iceberg.partition"
                ),
                "change the partitions of the table with a query engine, or correct the setting",
            ));
        }
        findings
    }

    /// The columns of another tool's table that have the names of built-in columns.
    fn filled_by_name(&self, metadata: &TableMetadata) -> Vec<&'static str> {
        if metadata
            .properties()
            .contains_key(expiry::CREATED_BY_PROPERTY)
        {
            return Vec::new();
        }
        let filled = BUILTIN_COLUMNS.into_iter().filter(|name| {
            !IDENTITY_COLUMNS.contains(name)
                && self.columns.names().all(|declared| declared != *name)
                && schema::column(metadata, name).is_some()
        });
        filled.collect()
    }

    /// The encoder for a table that has the declared types.
    fn declared_encoder(&self) -> Option<ParquetEncoder> {
        let fields = schema::fields_of_new_table(&self.columns);
        let encoder = ParquetEncoder::new(fields, &self.columns, self.payload_mode).ok()?;
        Some(encoder.with_header_filter(HeaderFilter::keeping(&self.keep_headers)))
    }
}

impl IcebergSettings {
    /// A part of the address whose digest durables store. Unlike the text for the log, it never changes.
    pub(crate) fn frozen_address(&self) -> String {
        let (table, catalog) = (self.catalog.table_name(), &self.catalog.catalog);
        format!("into the Iceberg table {table} of {catalog}")
    }

    fn address(&self) -> SinkAddress {
        let (table, catalog) = (self.catalog.table_name().to_string(), &self.catalog.catalog);
        let of_server = DestinationName::of_url(catalog, &table);
        SinkAddress::new("iceberg", vec![self.frozen_address()])
            .at(&catalog.to_string(), table)
            .named(of_server)
    }
}

impl SinkSettings for IcebergSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.catalog.check(checks);
        checks.header_names("keep_headers", &self.keep_headers);
        check_columns(&mut self.columns, &IDENTITY_COLUMNS, checks);
        if !self.has_default_partition()
            && let Err(error @ LayoutError::Partition { .. }) = schema::new_table(self)
        {
            checks.refuse(
                "partition",
                error.to_string(),
                "write it like [\"day(placed_at)\"], and give that column a type in \
                 sink.iceberg.columns",
            );
        }
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        let catalog_file = self.catalog.file().map(ToOwned::to_owned);
        SinkFacts {
            destination: self.catalog.destination(),
            address: self.address(),
            kind: catalog_file.map_or(DestinationKind::Plain, DestinationKind::CatalogFile),
            sharing: Sharing::Shared,
            has_lasting_effects: false,
            key: None,
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: self.columns.keys_reading_body(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::default(),
            // One batch is one commit, so a batch is large and waits for more messages.
            delivery: DeliveryNeeds {
                batches: BatchDefaults {
                    batch_size: Some(50_000),
                    batch_bytes: Some(ByteSize(32 << 20)),
                    linger: Some(ConfigDuration(Duration::from_secs(60))),
                    max_in_flight_batches: Some(2),
                    order: Some(Order::Any),
                    ..BatchDefaults::default()
                },
                needs_large_batches: true,
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            audit: Some(self),
            table: Some(self),
            notices_loss: true,
            unsupported_keys: &[(
                &["key", "delete_when", "rows", "parent_key"],
                "remove it: the iceberg sink appends one row for each message; a view can show the \
                 newest row of each key (docs/guides/iceberg-sink.md)",
            )],
            ..Abilities::default()
        }
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        self.rows(record).err()
    }

    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        let inspect = move |metadata: &TableMetadata| self.inspect(metadata);
        Box::pin(check::check(&self.catalog, inspect))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let catalog = self.catalog.open();
            let catalog = catalog.map_err(|error| OpenError::Refused(error.into()))?;
            match IcebergSink::open(self, catalog, &source.stream).await {
                Ok(sink) => Ok(Arc::new(sink) as Arc<dyn Sink>),
                Err(TableError::Layout(error)) if error.is_permanent() => {
                    Err(OpenError::Refused(error.into()))
                }
                Err(error) => Err(OpenError::Down((&error.into_fault()).into())),
            }
        })
    }
}

impl Auditable for IcebergSettings {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        let catalog = self.catalog.open_to_read();
        let catalog = catalog.map_err(|error| ReadBackError::Refused(error.to_string()))?;
        Ok(Box::new(TableReader::new(catalog, &source.stream)))
    }
}

impl Tabular for IcebergSettings {
    fn outline(&self) -> Option<TableOutline> {
        Some(outline(&self.columns))
    }

    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        let Some(encoder) = self.declared_encoder() else {
            return Ok(None);
        };
        Ok(Some(TableRows::single(encoder.preview(record)?)))
    }
}
