//! Tries rows on the materialized views of the table, before they are inserted.
//!
//! An insert is not atomic across a table and its views: if a view fails on one row, the table can
//! keep the whole batch while the view gets none of it. So jetsink first runs the query of each
//! view on the batch, which stores nothing.

use std::mem;

use jetsink_diagnostics::{Code, Finding};
use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::{TableSchema, quoted};

use super::error::Failure;
use super::schema::{Schema, json_rows};
use super::session::Server;

/// ClickHouse's default for `max_query_size`.
pub(super) const DEFAULT_QUERY_SIZE: usize = 256 << 10;

/// The views that read from the table.
#[derive(Default)]
pub(super) struct Views {
    views: Vec<View>,
    /// The columns of the table, as the table function `format` takes them.
    structure: String,
    /// A warning for each view that jetsink cannot test.
    pub(super) warnings: Vec<Finding>,
}

/// The query of a view, without the table that it reads.
struct View {
    name: String,
    before_table: String,
    after_table: String,
}

/// Why jetsink cannot try a view.
#[derive(Debug, thiserror::Error)]
enum Untestable {
    #[error("the user may not see its query")]
    Hidden,
    #[error("its query does not name the table exactly once")]
    Shape,
    #[error("{}", .0.detail())]
    Failed(Failure),
}

impl From<Failure> for Untestable {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Views {
    /// Reads the queries of the views, and finds out whether the user can run them.
    ///
    /// # Errors
    /// The server is busy or does not respond, which says nothing about a view.
    pub(super) async fn read(server: &Server, schema: &Schema) -> Result<Self, Failure> {
        let structure = schema.table.as_ref().map(structure).unwrap_or_default();
        let mut views = Self {
            structure,
            ..Self::default()
        };
        for (database, name) in &schema.views {
            match views.read_view(server, schema, database, name).await {
                Ok(view) => views.views.push(view),
                Err(Untestable::Failed(failure)) if failure.is_temporary() => return Err(failure),
                Err(cause) => views.warnings.push(Finding::warning(
                    Code::SinkTable,
                    format!(
                        "jetsink cannot try rows on the materialized view {database}.{name}, since {cause}: if it \
                         fails on one message, it can lack the whole batch"
                    ),
                    "grant SELECT on the view, on its target and on what it reads; or write the view \
                     with functions that cannot fail, such as toInt32OrNull",
                )),
            }
        }
        Ok(views)
    }

    /// A warning for each view that adds up the rows of a table with `key`.
    pub(super) fn counting_versions(&self) -> impl Iterator<Item = Finding> {
        let adds_up = |view: &&View| {
            let query = view.before_table.to_lowercase();
            let functions = ["sum(", "sumstate(", "count(", "countstate(", "avgstate("];
            functions.iter().any(|function| query.contains(function))
        };
        self.views.iter().filter(adds_up).map(|view| {
            let seen = format!(
                "the materialized view {} adds up every version of a row, although key keeps only the newest",
                view.name
            );
            let remedy = "unless it should count changes, query the table with FINAL, or make the view refreshable";
            Finding::warning(Code::SinkTable, seen, remedy)
        })
    }

    /// Whether each view accepts these lines of `JSONEachRow`.
    pub(super) async fn accept(&self, server: &Server, lines: &[u8]) -> Result<(), Failure> {
        for view in &self.views {
            let result = self.run(server, view, lines, "").await;
            result.map_err(|failure| failure.in_view(&view.name))?;
        }
        Ok(())
    }

    async fn read_view(
        &self,
        server: &Server,
        schema: &Schema,
        database: &str,
        name: &str,
    ) -> Result<View, Untestable> {
        let sql = format!(
            "SELECT as_select, create_table_query FROM system.tables WHERE database = {} AND name = {}",
            string_literal(database),
            string_literal(name)
        );
        let [query, definition] = json_rows(server, &sql)
            .await?
            .pop()
            .ok_or(Untestable::Hidden)?;
        let (before, after) =
            split_at_table(&query, &schema.database, &schema.name).ok_or(Untestable::Shape)?;
        let view = format!("{}.{}", identifier(database), identifier(name));
        let results = columns(server, &view).await?;
        // ClickHouse converts the results to the types of the target, which can fail as well.
        let casts: Vec<_> = columns(server, target(&definition).unwrap_or(&view))
            .await?
            .into_iter()
            .filter(|[column, _]| results.iter().any(|[result, _]| result == column))
            .map(|[column, type_name]| {
                format!(
                    "CAST({}, {})",
                    identifier(&column),
                    string_literal(&type_name)
                )
            })
            .collect();
        let has_alias = after.starts_with(" AS ");
        let alias = if has_alias {
            String::new()
        } else {
            format!(" AS {}", identifier(&schema.name))
        };
        let view = View {
            name: format!("{database}.{name}"),
            before_table: format!("SELECT {} FROM ({before}", casts.join(", ")),
            after_table: format!("{alias}{after}) FORMAT Null"),
        };
        self.run(server, &view, b"{}", " WHERE 0").await?;
        Ok(view)
    }

    /// Runs the view's query with `lines` in place of the table, and discards the result.
    async fn run(
        &self,
        server: &Server,
        view: &View,
        lines: &[u8],
        filter: &str,
    ) -> Result<(), Failure> {
        let structure = string_literal(&self.structure);
        let mut sql = format!(
            "{}(SELECT * FROM format(JSONEachRow, {structure}, ",
            view.before_table
        )
        .into_bytes();
        write_string(lines, &mut sql);
        sql.extend_from_slice(format!("){filter}){}", view.after_table).as_bytes());
        let size = (sql.len() + 1).max(DEFAULT_QUERY_SIZE).to_string();
        // The query contains the messages, so it stays out of the server's query log.
        let settings = [("max_query_size", size.as_str()), ("log_queries", "0")];
        server.parse_rows(sql.into(), &settings).await
    }
}

/// Names and types of the columns of a table.
async fn columns(server: &Server, table: &str) -> Result<Vec<[String; 2]>, Failure> {
    json_rows(server, &format!("DESCRIBE TABLE {table}")).await
}

/// The table's columns with their types and defaults, since a view also sees computed values.
fn structure(table: &TableSchema) -> String {
    let columns = table.columns.iter().map(|column| {
        let name = identifier(&column.name);
        match column
            .default
            .as_deref()
            .filter(|default| !default.is_empty())
        {
            Some(default) => format!("{name} {} DEFAULT {default}", column.type_name),
            None => format!("{name} {}", column.type_name),
        }
    });
    columns.collect::<Vec<_>>().join(", ")
}

/// The query before and after the name of the table. ClickHouse gives it in one standard spelling.
fn split_at_table<'a>(query: &'a str, database: &str, table: &str) -> Option<(&'a str, &'a str)> {
    let mut found = token_starts(query).into_iter().filter_map(|at| {
        let (before, remainder) = query.split_at_checked(at)?;
        let remainder = Some(remainder).filter(|_| before.ends_with(" FROM "))?;
        let after = strip_name(strip_name(remainder, database)?.strip_prefix('.')?, table)?;
        Some((before, after))
    });
    found.next().filter(|_| found.next().is_none())
}

/// The table behind `TO` in `CREATE MATERIALIZED VIEW view TO table (…`.
fn target(definition: &str) -> Option<&str> {
    let mut spaces = token_starts(definition)
        .into_iter()
        .filter(|at| definition.as_bytes().get(*at) == Some(&b' '));
    let after_view = spaces.nth(3)?;
    let start = spaces.next()?;
    let is_target = definition.get(after_view..start) == Some(" TO");
    definition
        .get(start + 1..spaces.next()?)
        .filter(|_| is_target)
}

/// Where each token begins. A string or a quoted name is one token.
fn token_starts(sql: &str) -> Vec<usize> {
    // ClickHouse prints SQL as MySQL does, except that a backslash escapes in a quoted name too.
    let sql = sql.replace(r"\\", "__").replace(r"\`", "__");
    let tokens = Grammar::Mysql.tokens(&sql).map_while(Result::ok);
    let starts = tokens.scan(0, |at, (_, text)| Some(mem::replace(at, *at + text.len())));
    starts.collect()
}

/// The SQL after `name`, if it begins with that name.
fn strip_name<'a>(sql: &'a str, name: &str) -> Option<&'a str> {
    let bare = || {
        sql.strip_prefix(name).filter(|remainder| {
            !remainder
                .starts_with(|character: char| character.is_alphanumeric() || character == '_')
        })
    };
    sql.strip_prefix(&format!("`{name}`")).or_else(bare)
}

fn identifier(name: &str) -> String {
    quoted(&name.replace('\\', "\\\\"))
}

pub(super) fn string_literal(text: &str) -> String {
    let mut literal = Vec::new();
    write_string(text.as_bytes(), &mut literal);
    String::from_utf8(literal).unwrap_or_default()
}

pub(super) fn write_string(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'\'');
    for byte in bytes {
        if matches!(byte, b'\'' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.push(b'\'');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_found_outside_strings_and_only_once() {
        let query = r"SELECT 'a\' FROM d.t' AS x FROM `d`.t AS z WHERE x IN (SELECT x FROM d.t2)";
        let (before, after) = split_at_table(query, "d", "t").unwrap();
        assert!(before.ends_with("AS x FROM ") && after.starts_with(" AS z"));
        assert_eq!(split_at_table(&query.replace("t2", "t"), "d", "t"), None);
    }

    #[test]
    fn the_target_of_a_view_is_found() {
        let definition = "CREATE MATERIALIZED VIEW d.`a TO b` TO d.`n m` (`x` Int32) AS SELECT 1";
        assert_eq!(target(definition), Some("d.`n m`"));
        let escaped = r"CREATE MATERIALIZED VIEW d.`a\` b` TO d.`n\\` (`x` Int32) AS SELECT 1";
        assert_eq!(target(escaped), Some(r"d.`n\\`"));
        assert_eq!(
            target("CREATE MATERIALIZED VIEW d.v (`x` Int32) ENGINE = Memory AS SELECT 1"),
            None
        );
    }
}
