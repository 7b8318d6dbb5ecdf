//! Reads the table, and says what is missing.

use std::collections::BTreeSet;

use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::Fault;
use jetsink_sinks_table::{
    Dialect, ITEM_INDEX, NormalForm, TableColumn, TableLayout, TableProblem, TableSchema, list,
    literal, qualified, quoted,
};

use super::dialect::DIALECT;
use super::error::Failure;
use super::session::Server;
use super::types::{TimeSupport, column_type};

/// Without these settings ClickHouse confirms an insert before the disk has it.
const FSYNC_SETTINGS: &str = "fsync_after_insert = 1, fsync_part_directory = 1";

/// A table as the system tables describe it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Schema {
    pub(super) database: String,
    /// The name of the table within its database.
    pub(super) name: String,
    /// Database and name of each materialized view that reads from the table.
    pub(super) views: BTreeSet<(String, String)>,
    /// `None` if the table does not exist.
    pub(super) table: Option<TableSchema>,
    /// The engine with its settings.
    engine: String,
    /// The columns by which the table is sorted.
    sorting_key: String,
}

impl Schema {
    /// Reads the table.
    pub(super) async fn read(
        server: &Server,
        name: &str,
        layout: &TableLayout,
    ) -> Result<Self, Failure> {
        let (database, table) = match name.split_once('.') {
            Some((database, table)) => (literal(database), table),
            None => ("currentDatabase()".into(), name),
        };
        let filter = |column: &str| {
            format!(
                "WHERE database = {database} AND {column} = {}",
                literal(table)
            )
        };
        let sql = format!(
            "SELECT 'server', {database}, {times}, '' \
             UNION ALL SELECT 'table', engine_full, sorting_key, create_table_query FROM system.tables {of_table} \
             UNION ALL SELECT 'view', view_database, view_name, '' FROM system.tables \
               ARRAY JOIN dependencies_database AS view_database, dependencies_table AS view_name {of_table} \
             UNION ALL SELECT 'key', name, '', '' FROM system.columns {of_columns} \
               AND (is_in_sorting_key OR is_in_partition_key) \
             UNION ALL SELECT 'generated', name, '', '' FROM system.columns {of_columns} \
               AND default_kind IN ('MATERIALIZED', 'ALIAS') \
             UNION ALL SELECT 'column', name, type, default_expression FROM system.columns {of_columns}",
            times = TimeSupport::QUERY,
            of_table = filter("name"),
            of_columns = filter("table"),
        );
        let mut rows: Vec<[String; 4]> = json_rows(server, &sql).await?;
        // The parts of a union come in any order, and the columns need what the server supports.
        rows.sort_by_key(|[tag, name, ..]| (tag != "server", name.clone()));
        let mut schema = Self {
            name: table.to_owned(),
            ..Self::default()
        };
        let mut support = TimeSupport::default();
        // The variables are named for a `column` row. In a `table` row they hold the engine, the
        // sorting key and the CREATE statement; in a `view` row, the view's database and name.
        for [tag, name, detail, default] in rows {
            match tag.as_str() {
                "server" => {
                    schema.database = name;
                    support = TimeSupport::of(&detail);
                }
                "view" => drop(schema.views.insert((name, detail))),
                // The type of a column in the sorting or partition key cannot be changed.
                "key" => schema.table.get_or_insert_default().fixed_types.push(name),
                "generated" => schema
                    .table
                    .get_or_insert_default()
                    .generated_columns
                    .push(name),
                "table" => {
                    // Marks in the definition say whether UUIDs and numbers in keys are normalized.
                    let forms = NormalForm::marked_in(&default);
                    schema.table.get_or_insert_default().normal_forms = forms;
                    // The shared checks require a unique index, which ClickHouse lacks. One is
                    // assumed: jetsink finds duplicates itself, and with `key` the engine does.
                    let unique = layout.unique().into_iter().map(str::to_owned).collect();
                    schema.table.get_or_insert_default().unique.push(unique);
                    schema.engine = name;
                    schema.sorting_key = detail;
                }
                // Each column has a default: without an expression, that of its type.
                _ => schema
                    .table
                    .get_or_insert_default()
                    .columns
                    .push(TableColumn {
                        name,
                        column_type: column_type(&detail, support),
                        type_name: detail,
                        default: Some(default),
                        needs_value: false,
                    }),
            }
        }
        Ok(schema)
    }

    /// What the table lacks.
    pub(super) fn missing(&self, name: &str, layout: &TableLayout) -> Option<Finding> {
        let missing = match &self.table {
            None => {
                let description = format!("table {name} does not exist");
                Some(TableProblem {
                    description,
                    sql: create(name, layout, None),
                })
            }
            Some(table) if !self.can_replace(layout) => {
                let key = layout.unique().join(", ");
                let old = qualified(&format!("{name}_old"));
                Some(TableProblem {
                    description: format!(
                        "table {name} cannot replace rows: its engine must be ReplacingMergeTree(jetsink_version), sorted by {key}. This makes a \
                         new table with the columns that jetsink writes; the rows stay in {old}"
                    ),
                    sql: format!(
                        "RENAME TABLE {} TO {old}; {}",
                        qualified(name),
                        create(name, layout, Some(table))
                    ),
                })
            }
            Some(table) if self.merges_items(layout) => Some(self.item_index_missing(name, table)),
            // The checks that all databases share. The empty arguments matter only to CREATE TABLE.
            Some(table) => DIALECT.missing(&qualified(name), Some(table), layout),
        };
        missing.map(|missing| missing.finding("run"))
    }

    /// Whether the engine merges the rows that have the same sorting key.
    fn merges_rows(&self) -> bool {
        let family = self.engine.split(['(', ' ']).next().unwrap_or_default();
        let family = family
            .trim_start_matches("Replicated")
            .trim_start_matches("Shared");
        family.ends_with("MergeTree") && family != "MergeTree"
    }

    /// Why a message whose row is missing may have had its effect, so that a repair does harm.
    pub(super) fn repair_risks(&self, layout: &TableLayout) -> Vec<String> {
        let is_by_message = key_columns(&self.sorting_key)
            .iter()
            .any(|column| column == "stream_sequence");
        let merging = (self.merges_rows() && layout.key.is_empty() && !is_by_message).then(|| {
            format!(
                "the table's engine merges the rows with the same {}, so a repair can replace a newer row, or \
                 count a message twice",
                self.sorting_key
            )
        });
        let views = self
            .views
            .iter()
            .map(|(database, name)| format!("{database}.{name}"));
        let views = views.collect::<Vec<_>>().join(", ");
        let doubling = (!views.is_empty()).then(|| {
            format!(
                "if a TTL or a person has removed these rows, the materialized views get them a second time: {views}"
            )
        });
        merging.into_iter().chain(doubling).collect()
    }

    /// Whether the engine would merge the rows of one message into one.
    fn merges_items(&self, layout: &TableLayout) -> bool {
        let mut sorted_by = key_columns(&self.sorting_key).into_iter();
        layout.has_items()
            && layout.key.is_empty()
            && self.merges_rows()
            && !sorted_by.any(|column| column == ITEM_INDEX)
    }

    fn item_index_missing(&self, name: &str, table: &TableSchema) -> TableProblem {
        let description = format!(
            "table {name} would merge the rows of one message: its sorting key needs {ITEM_INDEX}"
        );
        // Only a new column can join the sorting key.
        if table.type_of(ITEM_INDEX).is_some() || self.sorting_key.is_empty() {
            return TableProblem {
                description: format!("{description}; create the table again with it"),
                sql: String::new(),
            };
        }
        let sql = format!(
            "ALTER TABLE {} ADD COLUMN {ITEM_INDEX} UInt64, MODIFY ORDER BY ({}, {ITEM_INDEX});",
            qualified(name),
            self.sorting_key
        );
        TableProblem { description, sql }
    }

    /// Whether the engine keeps only the newest row of each key, if the layout has a key.
    fn can_replace(&self, layout: &TableLayout) -> bool {
        let is_replacing =
            self.engine.contains("ReplacingMergeTree") && self.engine.contains("jetsink_version");
        layout.key.is_empty() || (is_replacing && key_columns(&self.sorting_key) == layout.unique())
    }

    /// A warning if the table may lose or double rows. `syncs`: whether the server syncs inserts
    /// unless a table says otherwise.
    pub(super) fn warning(&self, name: &str, syncs: bool) -> Option<Finding> {
        let engine = self
            .engine
            .split(['(', ' '])
            .next()
            .unwrap_or_default()
            .trim_matches('`');
        let of_table = self
            .engine
            .split_once("fsync_after_insert = ")
            .map(|(_, value)| value.starts_with('1'));
        let use_merge_tree = "let jetsink write into a MergeTree table";
        let (description, remedy) = match engine {
            "Null" => (
                format!(
                    "table {name} has the engine Null, which keeps no rows: a message that is delivered again reaches its views again"
                ),
                format!("{use_merge_tree}, with a TTL if you do not need its rows"),
            ),
            "Memory" | "Buffer" => (
                format!(
                    "table {name} has the engine {engine}, which confirms rows from memory: a crash loses messages that jetsink has acknowledged"
                ),
                use_merge_tree.to_owned(),
            ),
            _ if of_table.unwrap_or(syncs) || engine.starts_with("Shared") => return None,
            _ => (
                format!(
                    "ClickHouse confirms rows of table {name} before its disk has them: a power cut loses messages that jetsink has acknowledged"
                ),
                if engine.ends_with("MergeTree") {
                    format!(
                        "run: ALTER TABLE {} MODIFY SETTING {FSYNC_SETTINGS};",
                        qualified(name)
                    )
                } else {
                    format!(
                        "{use_merge_tree}, or see that the tables behind this one have {FSYNC_SETTINGS}"
                    )
                },
            ),
        };
        Some(Finding::warning(Code::SinkTable, description, remedy))
    }
}

/// The parts of a sorting key. ClickHouse writes an unusual name in backticks, with escapes.
fn key_columns(sorting_key: &str) -> Vec<String> {
    let mut columns = Vec::new();
    let mut column = String::new();
    let mut is_quoted = false;
    let mut characters = sorting_key.trim_matches(['(', ')']).chars();
    while let Some(character) = characters.next() {
        match character {
            '`' => is_quoted = !is_quoted,
            '\\' => column.extend(characters.next()),
            ',' if !is_quoted => columns.push(std::mem::take(&mut column)),
            ' ' if !is_quoted => {}
            _ => column.push(character),
        }
    }
    columns.push(column);
    columns
}

/// The first columns of the rows of a query, which must be strings.
pub(super) async fn json_rows<const COLUMNS: usize>(
    server: &Server,
    sql: &str,
) -> Result<Vec<[String; COLUMNS]>, Failure> {
    let response = server
        .query(format!("{sql} FORMAT JSONCompactEachRow"))
        .await?;
    let rows = response.lines().map(|line| {
        let mut values: Vec<String> = serde_json::from_str(line).ok()?;
        values.truncate(COLUMNS);
        values.try_into().ok()
    });
    let rows: Option<_> = rows.collect();
    rows.ok_or_else(|| Fault::sink_down("the server does not respond like ClickHouse").into())
}

/// The SQL that creates the table. Its columns have the types of the `old` one.
pub(super) fn create(name: &str, layout: &TableLayout, old: Option<&TableSchema>) -> String {
    let (version, engine) = match (layout.version().as_slice(), layout.timestamp()) {
        // `ReplacingMergeTree` compares one column: the time at which the stream was created, and
        // then the sequence.
        ([created, sequence], _) if !layout.key.is_empty() => {
            let created = format!("toUInt128(toUnixTimestamp64Micro({}))", quoted(created));
            let version = format!(
                "bitOr(bitShiftLeft({created}, 64), toUInt128({}))",
                quoted(sequence)
            );
            let column = format!(", \"jetsink_version\" UInt128 MATERIALIZED {version}");
            (column, "ReplacingMergeTree(\"jetsink_version\")".to_owned())
        }
        (_, time) => (
            String::new(),
            format!("ReplacingMergeTree PARTITION BY toYYYYMM({})", list(time)),
        ),
    };
    Dialect {
        more_columns: &version,
        ending: &format!(" ENGINE = {engine} SETTINGS {FSYNC_SETTINGS}"),
        ..DIALECT
    }
    .create(&qualified(name), layout, old)
}
