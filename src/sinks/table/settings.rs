//! The settings that all databases have.

use std::collections::BTreeMap;

use jetsink_base::value::{Checks, ColumnOptions, PipelineValues};
use jetsink_disposition::Refusal;
use jetsink_message::expression::RowExpression;
use jetsink_message::record::{FieldPath, PayloadMode, Record, Template};
use jetsink_sinks_contract::RecordKey;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::encoder::RowEncoder;
use super::epochs::Epochs;
use super::layout::{ITEM_INDEX, TableLayout};
use super::ledger::{ExistingRowSetting, LedgerKeys, SqlSetting};
use super::mapping::RowMapping;
use super::options::ColumnSetting;
use super::routing::TableRouter;
use super::rows::BatchRows;

/// The table, and what jetsink writes into it. Put this into the settings of a sink with `#[serde(flatten)]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "TableKeys", into = "TableKeys")]
#[schemars(with = "TableKeys")]
pub struct TableSettings {
    /// The name of the table, or with `tables` its template.
    pub table: String,
    /// The field path of each column whose value is a bare path. Empty for jetsink's own table.
    pub columns: BTreeMap<String, FieldPath>,
    /// The options of the columns that are written in the long form.
    pub column_options: BTreeMap<String, ColumnOptions>,
    /// The columns in the order of the configuration file. Others follow them by name.
    pub column_order: Vec<String>,
    /// The columns that tell rows apart, if a newer message replaces the row of an older one.
    pub key: Vec<String>,
    /// How the column of the payload contains a payload that is not JSON.
    pub payload_mode: PayloadMode,
    /// jetsink adds the configured columns that the table lacks.
    pub add_columns: bool,
    /// The other columns, and `rows`, `tables` and `delete_when`.
    pub mapping: RowMapping,
}

/// The keys as they are written.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct TableKeys {
    /// The name of the table. jetsink creates a missing table, unless `ledger` is set, or `columns`
    /// is set and no column has a `type`. Required, unless `sql` is set. Example: `"orders"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    table: String,
    /// The names of all tables, if messages go to several. `table` is then a template such as
    /// `"orders_{tokens[1]}"`, whose result must be in this list.
    /// See docs/guides/table-recipes.md#a-table-for-each-subject.
    /// Example: `["orders_eu", "orders_us"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tables: Vec<String>,
    /// An array in the message. jetsink writes a row for each item of the array, and the
    /// expressions in `columns` can read `item` and `item_index`.
    /// See docs/guides/table-recipes.md#a-row-for-each-item. Example: `"payload.items"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows: Option<RowExpression>,
    /// The value of each column: a field path or expression, or the long form
    /// `{ from = …, type = … }` with options. Not set: the table has jetsink's standard columns.
    /// See docs/guides/tables.md#a-table-of-your-own.
    /// Example: `{ id = { from = "payload.id", type = "integer" }, region = "tokens[1]" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    columns: BTreeMap<String, ColumnSetting>,
    /// The fields that the messages had when the columns were proposed. A run reports other fields
    /// without a column, and refuses those that match a column which it does not write. See docs/guides/tables.md#when-the-messages-change.
    /// Example: `["payload.id", "payload.buyer.email"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    known_fields: Vec<String>,
    /// Headers to store although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keep_headers: Vec<String>,
    /// At startup, add each column in `columns` that the table lacks. jetsink never drops or
    /// changes a column. See docs/guides/tables.md#when-the-messages-change.
    add_columns: bool,
    /// The columns of the row key. A newer message replaces the row that has the same key. Not set:
    /// each message has its own row. See docs/guides/tables.md#the-newest-message-of-each-key.
    /// Example: `["id"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key: Vec<String>,
    /// With `rows`: the columns that identify the parent of the items, such as the order of order
    /// lines. They must be the first columns of `key`. If a parent's newest message no longer lists
    /// an item, jetsink marks the item's row as deleted.
    /// See docs/guides/table-recipes.md#items-that-leave-their-array. Example: `["order_id"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parent_key: Vec<String>,
    /// With `key`: if this condition is true for a message, jetsink marks the row with the
    /// message's key as deleted, or with `ledger` removes it.
    /// The deletes of a key-value bucket and of Debezium are recognized
    /// without this setting. See docs/guides/tables.md#deletes.
    /// Example: `'payload.op == "d"'`.
    #[serde(skip_serializing_if = "Option::is_none")]
    delete_when: Option<RowExpression>,
    /// How a column that holds the whole payload stores it: as JSON, or wrapped in a JSON envelope.
    /// With the default, a text or bytes column in `columns` gets the payload unchanged, if the column
    /// can hold it. See docs/reference/formats.md#payloads.
    payload_mode: PayloadMode,
    /// A table in which jetsink records the messages that it has applied. `table` then needs no
    /// column or index of jetsink, and deletes remove rows. Not for ClickHouse.
    /// See docs/guides/own-tables.md. Example: `"jetsink.orders"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ledger: Option<String>,
    /// With `ledger` and `key`: whether a message erases the stored values for which it has no field.
    /// `replace` does, and `undecided` makes it a dead letter. Not set: `replace`.
    /// See docs/guides/own-tables.md#what-happens-to-an-existing-row. Example: `"undecided"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    existing_row: Option<ExistingRowSetting>,
    /// With `ledger`, and instead of `table`: the statements that run for each message. `columns`
    /// defines their parameters. The long form of a statement is `{ run = …, must_match = true }`.
    /// See docs/guides/own-tables.md#your-own-statements.
    /// Example: `["UPDATE stock SET units = units - :units WHERE sku = :sku"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sql: Vec<SqlSetting>,
    /// With `sql`: the parameters that identify the row which a message changes. Each other
    /// parameter is NULL if a newer message has already given it a value for that row. So set it
    /// only if a NULL changes nothing, and never for a counter.
    /// See docs/guides/own-tables.md#late-messages. Example: `["id"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    merge_key: Vec<String>,
    /// With `ledger`: apply a message even if the ledger may have pruned its entry, so that its
    /// effect can repeat. See docs/guides/own-tables.md#pruning.
    apply_pruned: bool,
    /// With `ledger` and `key`: the table is a copy of another, so jetsink's writes check no foreign
    /// key and, except in MySQL, fire no trigger. `delivery.strict` is then on by default.
    /// See docs/reference/replica.md#triggers-and-foreign-keys.
    replica: bool,
    /// With `replica`: each top-level field goes into the table's column of its name, and the
    /// pipeline waits if the table has no such column. `columns` then needs only the key. Debezium's
    /// `TRUNCATE` and its placeholder for an unchanged value are applied.
    /// Not set: as `replica`, but a replica whose `columns` has more than the key must set it.
    /// See docs/guides/replica.md. Example: `false`.
    #[serde(skip_serializing_if = "Option::is_none")]
    follow_source: Option<bool>,
}

impl From<TableKeys> for TableSettings {
    fn from(keys: TableKeys) -> Self {
        let mut settings = Self {
            table: keys.table,
            key: keys.key,
            add_columns: keys.add_columns,
            payload_mode: keys.payload_mode,
            mapping: RowMapping {
                rows: keys.rows,
                parent_key: keys.parent_key,
                tables: keys.tables,
                delete_when: keys.delete_when,
                known_fields: keys.known_fields,
                keep_headers: keys.keep_headers,
                ledger: LedgerKeys {
                    name: keys.ledger,
                    existing_row: keys.existing_row,
                    sql: keys.sql,
                    merge_key: keys.merge_key,
                    apply_pruned: keys.apply_pruned,
                    is_replica: keys.replica,
                    follows_source: keys.follow_source.unwrap_or(keys.replica),
                    ..LedgerKeys::default()
                },
                ..RowMapping::default()
            },
            ..Self::default()
        };
        for (name, column) in keys.columns {
            let value = match column {
                ColumnSetting::Short(value) => value,
                ColumnSetting::Long { from, options } => {
                    settings.column_options.insert(name.clone(), options);
                    from
                }
            };
            if let Some(path) = value.as_path() {
                settings.columns.insert(name, path.clone());
            } else {
                settings.mapping.computed.insert(name, value);
            }
        }
        settings
    }
}

impl From<TableSettings> for TableKeys {
    fn from(mut settings: TableSettings) -> Self {
        let columns = settings.values().into_iter().map(|(name, from)| {
            let column = match settings.column_options.remove(&name) {
                Some(options) => ColumnSetting::Long { from, options },
                None => ColumnSetting::Short(from),
            };
            (name, column)
        });
        Self {
            table: settings.table,
            columns: columns.collect(),
            tables: settings.mapping.tables,
            rows: settings.mapping.rows,
            key: settings.key,
            add_columns: settings.add_columns,
            parent_key: settings.mapping.parent_key,
            delete_when: settings.mapping.delete_when,
            known_fields: settings.mapping.known_fields,
            keep_headers: settings.mapping.keep_headers,
            payload_mode: settings.payload_mode,
            ledger: settings.mapping.ledger.name,
            existing_row: settings.mapping.ledger.existing_row,
            sql: settings.mapping.ledger.sql,
            merge_key: settings.mapping.ledger.merge_key,
            apply_pruned: settings.mapping.ledger.apply_pruned,
            replica: settings.mapping.ledger.is_replica,
            follow_source: Some(settings.mapping.ledger.follows_source),
        }
    }
}

impl TableSettings {
    /// Returns the field path or expression of each configured column.
    pub fn values(&self) -> BTreeMap<String, RowExpression> {
        let paths = self.columns.iter();
        let mut values = self.mapping.computed.clone();
        values.extend(paths.map(|(name, path)| (name.clone(), path.clone().into())));
        values
    }

    /// Returns the value of each configured column, in the order of the configuration file.
    pub(super) fn ordered_values(&self) -> Vec<(String, RowExpression)> {
        let mut values: Vec<_> = self.values().into_iter().collect();
        values.sort_by_cached_key(|(name, _)| {
            let position = self.column_order.iter().position(|other| other == name);
            position.unwrap_or(usize::MAX)
        });
        values
    }

    /// Checks the values, and notes the order in which the columns are written.
    pub(crate) fn check(&mut self, checks: &mut Checks<'_>) {
        if self.table.is_empty() && !self.has_sql() {
            checks.missing("table", "write the name of the table");
        }
        self.check_routing(checks);
        checks.header_names("keep_headers", &self.mapping.keep_headers);
        let values = self.values();
        let written = checks
            .written()
            .iter()
            .filter_map(|key| key.strip_prefix("columns."));
        self.column_order = written
            .filter(|name| values.contains_key(*name))
            .map(str::to_owned)
            .collect();
        for (name, options) in &self.column_options {
            options.check(name, self.key.contains(name), checks);
            if self.ledger().is_none() || self.key.is_empty() {
                options.refuse_insert_only(name, checks);
            }
        }
        let layout = TableLayout::new(self);
        self.mapping.check(&layout, checks);
        self.check_parent_key(&layout, checks);
        self.check_column_names(&layout, checks);
    }

    /// Refuses a column that clashes with a column of jetsink, and a key that names no column.
    fn check_column_names(&self, layout: &TableLayout, checks: &mut Checks<'_>) {
        for name in self.values().keys() {
            if layout.names().filter(|written| written == name).count() < 2 {
                continue;
            }
            if name == ITEM_INDEX {
                checks.refuse(
                    "columns",
                    format!("with rows, jetsink writes the column {ITEM_INDEX} itself"),
                    "give your column another name",
                );
            } else {
                checks.refuse(
                    "columns",
                    format!("jetsink needs the value of its field {name} too, and {name} is the name of your column"),
                    format!("give the field another column, with a line such as nats_{name} = \"{name}\""),
                );
            }
        }
        for name in &self.key {
            if !layout.names().any(|written| written == name) {
                checks.refuse(
                    "key",
                    format!("{name} is not a column that jetsink writes"),
                    "add it to columns, or use the name of a column there",
                );
            }
        }
    }

    /// Returns the settings that need to read the content of the payload.
    pub(crate) fn keys_reading_body(&self) -> Vec<String> {
        let mapping = &self.mapping;
        let mut keys = Vec::new();
        for (name, value) in self.values() {
            let is_whole = value
                .as_path()
                .is_some_and(|path| !path.is_within_payload());
            if value.reads(FieldPath::reads_body) && (!is_whole || self.key.contains(&name)) {
                keys.push(format!("columns.{name}"));
            }
        }
        for (key, value) in [
            ("rows", &mapping.rows),
            ("delete_when", &mapping.delete_when),
        ] {
            if value
                .as_ref()
                .is_some_and(|value| value.reads(FieldPath::reads_body))
            {
                keys.push(key.to_owned());
            }
        }
        let table = Template::parse(&self.table);
        if !mapping.tables.is_empty() && table.is_ok_and(|table| table.reads_body()) {
            keys.push("table".to_owned());
        }
        keys
    }

    /// Returns the refusal for a message that can have no row, whatever the types of the columns
    /// are.
    pub(crate) fn refuses(&self, record: &Record) -> Option<Refusal> {
        let layout = TableLayout::new(&self.for_stream(&record.source.stream));
        let table = self.table_of(record);
        table.and_then(|_| self.rows(&layout, record)).err()
    }

    /// Describes what the row key depends on. Returns `None` without `key`.
    pub(crate) fn record_key(&self) -> Option<RecordKey> {
        let layout = TableLayout::new(self);
        let mut key = layout.key_columns();
        let reads_subject = key.any(|column| column.source.reads(FieldPath::follows_from_subject));
        (!self.key.is_empty()).then(|| RecordKey {
            separates_subjects: reads_subject || self.table_names().len() > 1,
            reads_change_event: layout.reads_change_event(),
        })
    }

    /// Learns what the table's settings need of their pipeline.
    pub(super) fn join(&mut self, pipeline: &PipelineValues) {
        self.mapping.expects_deletes |= pipeline.makes_deletes;
        if self.ledger().is_some() {
            self.mapping.ledger.max_retry_delay = pipeline.max_retry_delay;
            self.mapping.ledger.durable = Some(pipeline.durable.clone());
        }
    }

    /// Returns the name of the table for one message.
    pub(super) fn table_of(&self, record: &Record) -> Result<&String, Refusal> {
        let position = TableRouter::new(self).map_or(Ok(0), |router| router.route(record))?;
        Ok(self.table_names().get(position).unwrap_or(&self.table))
    }

    /// Encodes one message into rows, whose values are not yet converted to column types.
    pub(super) fn rows(&self, layout: &TableLayout, record: &Record) -> Result<BatchRows, Refusal> {
        let mut rows = BatchRows::new(layout);
        RowEncoder::new(layout, self.payload_mode, Epochs::default()).write(record, &mut rows)?;
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(text: &str) -> Vec<String> {
        let mut settings: TableSettings = toml::from_str(text).unwrap();
        let mut checks = Checks::new("sink.sqlite", Vec::new());
        settings.check(&mut checks);
        checks
            .into_findings()
            .0
            .into_iter()
            .map(|mistake| mistake.wrong.what)
            .collect()
    }

    #[test]
    fn columns_that_jetsink_needs_itself_are_refused() {
        assert_eq!(mistakes("table = \"a\""), [""; 0]);
        assert_eq!(
            mistakes("table = \"a\"\ncolumns = { id = \"payload.id\" }\nkey = [\"id\"]"),
            [""; 0]
        );
        assert_eq!(mistakes(""), ["is missing"]);
        let clashing =
            "table = \"a\"\ncolumns = { stream = \"stream\", timestamp = \"payload.time\" }";
        assert_eq!(mistakes(clashing).len(), 1);
        assert_eq!(
            mistakes(&clashing.replace("stream =", "at = \"timestamp\", stream =")),
            [""; 0]
        );
        assert_eq!(
            mistakes("table = \"a\"\nkey = [\"id\"]"),
            ["id is not a column that jetsink writes"]
        );
    }
}
