//! Reads the table from the server's catalog, and says what is missing.

use std::collections::HashMap;

use jetsink_diagnostics::{Code, Finding};
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_table::{
    NormalForm, TableColumn, TableLayout, TableProblem, TableSchema, literal, nullable_warning,
    qualified, quoted,
};
use tokio_postgres::{Client, Error};

use super::array_insert::casts_query;
use super::dialect::DIALECT;
use super::query::rows;
use super::types::column_type;

/// The table, and what the user may do with it.
#[derive(Debug, Default)]
pub(super) struct Schema {
    /// `None` if the table does not exist.
    pub(super) table: Option<TableSchema>,
    /// A value that changes whenever a column changes: the result of [`version_query`].
    pub(super) version: String,
    /// A column that jetsink writes has a type or a collation that is not built in.
    pub(super) has_custom_types: bool,
    pub(super) may_use_plpgsql: bool,
    /// The result of [`casts_query`]: a type for each column.
    pub(super) casts: HashMap<String, String>,
    /// The problem, if the table's PostgreSQL schema is missing or forbidden. The other fields are
    /// then empty.
    pub(super) namespace: Option<TableProblem>,
    /// The name belongs to a view or a foreign table, which cannot have a unique index.
    is_view_or_foreign: bool,
    /// The table, or those of its partitions, that a crash empties.
    unlogged: Vec<String>,
    /// The SQL that gives the user the privileges that it lacks.
    grants: Vec<String>,
    /// The SQL that lets the user create the table; empty if it may do so.
    pub(super) grant_to_create: String,
    /// The server does not sync its writes to disk.
    is_fsync_off: bool,
}

impl Schema {
    /// Reads the table.
    pub(super) async fn read(
        client: &Client,
        name: &str,
        layout: &TableLayout,
    ) -> Result<Self, Error> {
        Self::read_after(client, "", name, layout).await
    }

    /// Reads the table. `set_up` is a statement that runs before the catalog's queries, in the same
    /// request and transaction.
    pub(super) async fn read_after(
        client: &Client,
        set_up: &str,
        name: &str,
        layout: &TableLayout,
    ) -> Result<Self, Error> {
        let namespace = name.rsplit('.').nth(1);
        if let Some(namespace) = namespace
            && let Some(missing) = read_namespace(client, namespace).await?
        {
            return Ok(Self {
                namespace: Some(missing),
                ..Self::default()
            });
        }
        let mut schema = Self::default();
        let mut index = String::new();
        let sql = format!("{set_up}; {}", catalog_query(name, namespace, layout));
        for [tag, name, detail] in rows(client, &sql).await? {
            match tag.as_str() {
                "version" => schema.version = name,
                "default" => {
                    let columns = &mut schema.table.get_or_insert_default().columns;
                    if let Some(column) = columns.iter_mut().find(|column| column.name == name) {
                        column.default = Some(detail);
                    }
                }
                "own type" => {
                    schema.has_custom_types |= layout.names().any(|written| written == name)
                }
                "cast" => drop(schema.casts.insert(name, detail)),
                "plpgsql" => schema.may_use_plpgsql = true,
                "volatile" => schema.is_fsync_off = name == "off",
                "column" | "needed" => {
                    let column = TableColumn {
                        name,
                        column_type: column_type(&detail),
                        type_name: detail,
                        default: None,
                        needs_value: tag == "needed",
                    };
                    schema.table.get_or_insert_default().columns.push(column);
                }
                "nullable" => schema.table.get_or_insert_default().nullable.push(name),
                "partitions" => schema
                    .table
                    .get_or_insert_default()
                    .partitioned_by
                    .push(name),
                "counter" => schema
                    .table
                    .get_or_insert_default()
                    .auto_increment_columns
                    .push(name),
                "constraint" => {
                    let forms = &mut schema.table.get_or_insert_default().normal_forms;
                    forms.extend(NormalForm::marked_in(&name));
                }
                "identity" => schema
                    .table
                    .get_or_insert_default()
                    .identity_columns
                    .push(name),
                "generated" => schema
                    .table
                    .get_or_insert_default()
                    .generated_columns
                    .push(name),
                "primary" => schema.table.get_or_insert_default().primary_key.push(name),
                "no table" => schema.is_view_or_foreign = true,
                "unlogged" => schema.unlogged.push(name),
                "create" => schema.grant_to_create = name,
                // The default of a column that jetsink writes is used only on request.
                "sequence"
                    if layout.names().any(|written| written == detail)
                        && !layout.uses_default(&detail) => {}
                "grant" | "sequence" => schema.grants.push(name),
                _ => {
                    let indexes = &mut schema.table.get_or_insert_default().unique;
                    if index != detail {
                        index = detail;
                        indexes.push(Vec::new());
                    }
                    indexes
                        .last_mut()
                        .into_iter()
                        .for_each(|columns| columns.push(name.clone()));
                }
            }
        }
        // Each query has its own snapshot, so a table that another daemon creates meanwhile would
        // seem to lack columns. The first query, that of the version, decides whether it exists.
        if schema.version.is_empty() {
            schema.table = None;
        }
        Ok(schema)
    }

    /// What can lose rows in a crash.
    pub(super) fn durability_warning(&self) -> Option<Finding> {
        self.is_fsync_off.then(|| {
            Finding::warning(
                Code::SinkTable,
                "fsync is off at the PostgreSQL server: a power cut loses rows that jetsink has acknowledged",
                "set fsync = on in postgresql.conf",
            )
        })
    }

    pub(super) fn hazard(&self) -> Option<Hazard> {
        let repairs = self.unlogged.iter();
        let repairs = repairs.map(|table| format!("ALTER TABLE {table} SET LOGGED;"));
        (!self.unlogged.is_empty()).then(|| Hazard::Unlogged {
            tables: self.unlogged.clone(),
            repair: Vec::from_iter(repairs).join(" "),
        })
    }

    /// What can lose or double rows later, although jetsink can write.
    pub(super) fn warnings(&self, name: &str, layout: &TableLayout) -> Vec<Finding> {
        let mut warnings = Vec::from_iter(self.durability_warning());
        if let Some(column) = self
            .table
            .as_ref()
            .and_then(|table| table.nullable_in_index(layout))
        {
            let remedy = format!(
                "run: ALTER TABLE {} ALTER COLUMN {} SET NOT NULL;",
                qualified(name),
                quoted(column)
            );
            warnings.push(nullable_warning(name, column, remedy));
        }
        warnings
    }

    /// Whether jetsink can create the table, which does not exist.
    pub(super) fn can_create(&self, layout: &TableLayout) -> bool {
        self.namespace.is_none()
            && self.table.is_none()
            && layout.is_creatable()
            && self.grant_to_create.is_empty()
    }

    /// What the table or the user lacks.
    pub(super) fn missing(&self, name: &str, layout: &TableLayout) -> Option<Finding> {
        self.find_missing(name, layout)
            .map(|missing| missing.finding("run"))
    }

    fn find_missing(&self, name: &str, layout: &TableLayout) -> Option<TableProblem> {
        if let Some(missing) = self
            .namespace
            .clone()
            .or_else(|| self.unwritable(name, layout))
        {
            return Some(missing);
        }
        if self.table.is_none() && layout.is_creatable() && !self.grant_to_create.is_empty() {
            let description =
                format!("table {name} does not exist, and the user may not create it");
            return Some(TableProblem {
                description,
                sql: self.grant_to_create.clone(),
            });
        }
        DIALECT
            .missing(&qualified(name), self.table.as_ref(), layout)
            .or_else(|| {
                let description = format!("the user lacks a privilege for table {name}");
                (!self.grants.is_empty()).then(|| TableProblem {
                    description,
                    sql: self.grants.join(" "),
                })
            })
    }

    /// Why the server would refuse every row.
    fn unwritable(&self, name: &str, layout: &TableLayout) -> Option<TableProblem> {
        let written = |columns: &[String]| {
            layout
                .names()
                .find(|name| columns.iter().any(|column| column == name))
        };
        let without_sql = |description| {
            Some(TableProblem {
                description,
                sql: String::new(),
            })
        };
        if self.is_view_or_foreign {
            return without_sql(format!(
                "{name} is a view or a foreign table, which cannot have a unique index: name a table"
            ));
        }
        if let Some(column) = written(&self.table.as_ref()?.generated_columns) {
            return without_sql(format!(
                "PostgreSQL computes column {column} of table {name}: remove it from the setting columns"
            ));
        }
        // An insert can override an identity column, but an update cannot.
        let column =
            written(&self.table.as_ref()?.identity_columns).filter(|_| !layout.key.is_empty())?;
        Some(TableProblem {
            description: format!(
                "column {column} of table {name} is GENERATED ALWAYS, so jetsink cannot replace its rows"
            ),
            sql: format!(
                "ALTER TABLE {} ALTER COLUMN {} SET GENERATED BY DEFAULT;",
                qualified(name),
                quoted(column)
            ),
        })
    }
}

/// What the schema of this name lacks. Without the privilege to use it, every question about its
/// tables is an error.
async fn read_namespace(client: &Client, name: &str) -> Result<Option<TableProblem>, Error> {
    let sql = format!(
        "SELECT quote_ident(current_user), oid, has_schema_privilege(oid, 'USAGE')
            FROM (SELECT (SELECT oid FROM pg_namespace WHERE nspname = {})) namespace (oid)",
        literal(name)
    );
    let Some([user, oid, may_use]) = rows(client, &sql).await?.pop() else {
        return Ok(None);
    };
    let (description, sql) = match (oid.is_empty(), may_use.as_str()) {
        (true, _) => (
            format!("schema {name} does not exist"),
            format!("CREATE SCHEMA {} AUTHORIZATION {user};", quoted(name)),
        ),
        (false, "f") => (
            format!("the user may not use schema {name}"),
            format!("GRANT USAGE ON SCHEMA {} TO {user};", quoted(name)),
        ),
        (false, _) => return Ok(None),
    };
    Ok(Some(TableProblem { description, sql }))
}

/// A query whose result changes whenever a column of the table changes.
pub(super) fn version_query(name: &str) -> String {
    format!(
        "SELECT 'version', string_agg(xmin::text, ',' ORDER BY attnum), '' FROM pg_attribute
            WHERE attrelid = to_regclass({}) AND attnum > 0",
        literal(&qualified(name))
    )
}

/// The type of the column `a` without its domains, also those of an array's elements.
const BASE_TYPE: &str = "WITH RECURSIVE step (type, modifier, brackets, depth) AS (
            SELECT a.atttypid, a.atttypmod, '', 0
            UNION ALL SELECT
                CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END,
                CASE typtype WHEN 'd' THEN typtypmod ELSE modifier END,
                CASE typtype WHEN 'd' THEN brackets ELSE brackets || '[]' END, depth + 1
            FROM step JOIN pg_type ON pg_type.oid = type
            WHERE typtype = 'd' OR typinput = 'array_in'::regproc)
         SELECT format_type(type, modifier) || brackets FROM step ORDER BY depth DESC LIMIT 1";

/// The objects with lower numbers are built in.
const FIRST_USER_OID: u32 = 16384;

/// The queries about the table. Each result row has a tag that says what it describes, a name, and
/// a detail.
fn catalog_query(name: &str, namespace: Option<&str>, layout: &TableLayout) -> String {
    let table = format!("to_regclass({})", literal(&qualified(name)));
    let columns =
        format!("FROM pg_attribute a WHERE attrelid = {table} AND attnum > 0 AND NOT attisdropped");
    // The table and its partitions, which can have partitions themselves.
    let tree = format!(
        "WITH RECURSIVE tree (member) AS (SELECT {table}::oid
            UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = member)"
    );
    // A trigger can fill in a value. `to_jsonb` reads fields of the catalog that older servers
    // lack.
    format!(
        "{version};
         SELECT 'volatile', current_setting('fsync'), '';
         SELECT CASE WHEN attnotnull AND NOT atthasdef AND attidentity = ''
                AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = attrelid AND NOT tgisinternal)
            THEN 'needed' ELSE 'column' END, attname, ({base_type}) {columns};
         SELECT 'default', attname, format('CAST(%s AS %s)', expression, format_type(atttypid, -1))
            FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
            LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
            CROSS JOIN coalesce(pg_get_expr(adbin, adrelid), pg_get_expr(typdefaultbin, 0)) expression
            WHERE attrelid = {table} AND expression IS NOT NULL;
         SELECT 'nullable', attname, '' {columns} AND NOT attnotnull AND NOT EXISTS (SELECT FROM pg_index i
            WHERE indrelid = attrelid AND attnum = ANY (indkey) AND to_jsonb(i) ->> 'indnullsnotdistinct' = 'true');
         SELECT 'own type', attname, '' {columns} AND greatest(atttypid, attcollation) >= {FIRST_USER_OID};
         {casts};
         SELECT 'plpgsql', '', '' FROM pg_language WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE');
         SELECT 'identity', attname, '' {columns} AND attidentity = 'a';
         SELECT 'counter', attname, '' {columns} AND (attidentity <> '' OR EXISTS (SELECT FROM pg_attrdef
                WHERE adrelid = attrelid AND adnum = attnum AND pg_get_expr(adbin, adrelid) LIKE '%nextval(%'))
            AND has_column_privilege(attrelid, attnum, 'SELECT') AND has_column_privilege(attrelid, attnum, 'INSERT');
         SELECT 'constraint', conname, '' FROM pg_constraint WHERE conrelid = {table} AND contype = 'c';
         SELECT 'generated', attname, '' {columns} AND to_jsonb(a) ->> 'attgenerated' <> '';
         SELECT 'primary', attname, '' {columns} AND EXISTS (SELECT FROM pg_constraint
            WHERE conrelid = attrelid AND contype = 'p' AND attnum = ANY (conkey)) ORDER BY attnum;
         SELECT 'index', attname, indexrelid FROM pg_index JOIN pg_attribute ON attrelid = indrelid
            AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
            WHERE indrelid = {table} AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL
            ORDER BY indexrelid;
         {tree} SELECT 'partitions', attname, '' FROM pg_partitioned_table CROSS JOIN unnest(partattrs::int2[]) number
            LEFT JOIN pg_attribute ON attrelid = partrelid AND attnum = number WHERE partrelid IN (TABLE tree);
         SELECT 'no table', '', '' FROM pg_class WHERE oid = {table} AND relkind NOT IN ('r', 'p');
         {tree} SELECT 'unlogged', oid::regclass, '' FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'
            AND (oid = {table} OR relispartition AND oid IN (TABLE tree));
         SELECT 'grant', format('GRANT %s ON {name} TO %I;', privilege, current_user), ''
            FROM unnest(ARRAY[{privileges}]) privilege WHERE NOT has_any_column_privilege({table}, privilege);
         SELECT 'sequence', format('GRANT USAGE ON SEQUENCE %s TO %I;', s.oid::regclass, current_user), attname
            FROM pg_attrdef d JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
            JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass
            JOIN pg_class s ON s.oid = refobjid
            WHERE adrelid = {table} AND CASE WHEN relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END;
         SELECT 'grant', format('GRANT TEMPORARY ON DATABASE %I TO %I;', current_database(), current_user), ''
            WHERE NOT has_database_privilege(current_database(), 'TEMPORARY');
         SELECT 'create', format('GRANT CREATE ON SCHEMA %I TO %I;', place, current_user), ''
            FROM coalesce({namespace}, current_schema()) place WHERE NOT has_schema_privilege(place, 'CREATE');",
        version = version_query(name),
        casts = casts_query(name),
        base_type = BASE_TYPE,
        namespace = namespace.map_or_else(|| "NULL".into(), literal),
        name = qualified(name).replace('\'', "''").replace('%', "%%"),
        privileges = if layout.key.is_empty() { "'SELECT', 'INSERT'" } else { "'SELECT', 'INSERT', 'UPDATE'" },
    )
}
