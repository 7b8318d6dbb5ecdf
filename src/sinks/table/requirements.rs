//! Finds what keeps jetsink from writing its columns (a [`TableLayout`]) into an existing table,
//! and the SQL with which the operator can repair that. A `Dialect` has a database's types and
//! syntax. With the setting `rows`, each item of an array in the message gets a row.

use jetsink_diagnostics::{Code, Finding};

use super::additions::is_safe_to_add;
use super::column_type::ColumnType;
use super::convert::target_type;
use super::deletes::Replacement;
use super::dialect::{Dialect, Syntax};
use super::existing::{TableColumn, TableSchema};
use super::layout::{BUILTIN, ColumnSource, ITEM_INDEX, STREAM_CREATED, TableLayout};
use super::sql::{list, quoted};

const LEDGER_OFFER: &str = ". To leave the table as it is, set ledger (docs/guides/own-tables.md), \
    as --propose-columns does. Otherwise the table must change";
const ADDITION_OFFER: &str = ". To add and fill a new column, run jetsink columns --add. After the \
    following SQL, earlier rows have NULL there until jetsink audit --fill";

/// A reason why jetsink cannot use a table, and the SQL that repairs it. The SQL is empty if no
/// statement can do that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableProblem {
    pub description: String,
    pub sql: String,
}

impl TableProblem {
    /// Turns the problem into a warning. `run` is the text before the SQL, such as "run".
    pub fn finding(self, run: &str) -> Finding {
        let remedy = if self.sql.is_empty() {
            String::new()
        } else {
            format!("{run}: {}", self.sql)
        };
        Finding::warning(Code::SinkTable, self.description, remedy)
    }
}

/// Returns the warning about a nullable column in the unique index.
pub fn nullable_warning(table: &str, column: &str, remedy: String) -> Finding {
    let description = format!(
        "column {column} of table {table} is in the unique index and can be NULL: a message without this value can get a second row when it is \
         delivered again"
    );
    Finding {
        remedy,
        ..Finding::info(Code::SinkTable, description)
    }
}

impl Dialect<'_> {
    /// Returns the first problem that keeps jetsink from writing to the table `name`, which is
    /// quoted already. `table` is `None` if the table does not exist.
    pub fn missing(
        &self,
        name: &str,
        table: Option<&TableSchema>,
        layout: &TableLayout,
    ) -> Option<TableProblem> {
        let Some(table) = table else {
            let description = format!("table {name} does not exist");
            return Some(TableProblem {
                description,
                sql: self.create(name, layout, None),
            });
        };
        let absent = layout
            .columns
            .iter()
            .filter(|column| table.type_of(&column.name).is_none());
        let absent: Vec<_> = absent
            .map(|column| (column.name.as_str(), self.new_type(column, layout, true)))
            .collect();
        if let Some(unfit) = self
            .wrong_letter_case(name, table, layout)
            .or_else(|| table_of_application(name, table, layout))
            .or_else(|| unwritten_required_column(name, table, layout))
            .or_else(|| self.unfit_identity_type(name, table, layout))
            .or_else(|| unfit_option(name, table, layout))
            .or_else(|| index_without_item(name, table, layout))
            .or_else(|| {
                layout
                    .parents
                    .as_ref()
                    .and_then(|_| self.not_null_problem(name, table, layout))
            })
        {
            return Some(unfit);
        }
        let mut sql = add_columns(name, &absent, self.syntax);
        let has_index = table.index_for(layout).is_some();
        if !has_index {
            match create_index(name, table, layout, self.syntax) {
                Ok(statement) => sql.push(statement),
                Err(impossible) => return Some(impossible),
            }
        }
        let description = match (absent.as_slice(), has_index) {
            ([], true) => return None,
            ([], false) => format!(
                "table {name} has no unique index on {}",
                layout.unique().join(", ")
            ),
            (absent, _) => {
                let names = absent
                    .iter()
                    .map(|(column, _)| match table.similar(column) {
                        Some(similar) => format!("{column} (did you mean {similar}?)"),
                        None => (*column).to_owned(),
                    });
                let names: Vec<_> = names.collect();
                let offer = if self.suggests_ledger(table, layout) {
                    LEDGER_OFFER
                } else if lacks_only_new_columns(table, layout) {
                    ADDITION_OFFER
                } else {
                    ""
                };
                format!("table {name} has no column {}{offer}", names.join(", "))
            }
        };
        Some(TableProblem {
            description,
            sql: sql.join(" "),
        })
    }

    /// Returns whether to suggest the setting `ledger`, with which the table needs no columns of
    /// jetsink. That suits a table that looks like an application's own.
    fn suggests_ledger(&self, table: &TableSchema, layout: &TableLayout) -> bool {
        let sequence = layout.column_of(&ColumnSource::StreamSequence);
        matches!(self.replacement, Replacement::Immediate)
            && !layout.has_items()
            && sequence.is_some_and(|name| table.column(name).is_none())
    }

    /// Finds a configured column whose name has another letter case in the table.
    pub(super) fn wrong_letter_case(
        &self,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
    ) -> Option<TableProblem> {
        let misspelt = layout.names().find_map(|wanted| {
            let existing = &table.column(wanted)?.name;
            (self.is_case_sensitive && existing != wanted).then_some((wanted, existing))
        });
        let (wanted, existing) = misspelt?;
        let description = format!(
            "table {name} has no column {wanted}, but {existing}, and the case matters: write {existing} in the setting columns, or rename \
             the column"
        );
        Some(TableProblem {
            description,
            sql: String::new(),
        })
    }

    /// Finds a column that identifies messages, and whose type would lose digits or compare
    /// wrongly.
    fn unfit_identity_type(
        &self,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
    ) -> Option<TableProblem> {
        layout.columns.iter().find_map(|column| {
            let is_fit = match column.source {
                ColumnSource::StreamSequence => self.is_number,
                ColumnSource::Timestamp | ColumnSource::StreamCreated => self.is_time,
                ColumnSource::ItemIndex => is_whole_number,
                ColumnSource::Stream
                | ColumnSource::Headers
                | ColumnSource::Payload
                | ColumnSource::Path(_)
                | ColumnSource::Computed(_)
                | ColumnSource::Deleted => return None,
            };
            let type_name = table.type_of(&column.name).filter(|type_name| !is_fit(type_name))?;
            let needed = self.type_for(column, false);
            let description = format!(
                "column {} of table {name} has the type {type_name}; jetsink needs {needed} to tell \
                 messages apart",
                column.name
            );
            let is_fixed = table.partitioned_by.contains(&column.name)
                || table.fixed_types.contains(&column.name);
            let column = quoted(&column.name);
            let cast = if self.syntax.new_types_need_cast {
                format!(" USING CAST({column} AS {needed})")
            } else {
                String::new()
            };
            let sql = format!("ALTER TABLE {name} ALTER COLUMN {column} TYPE {needed}{cast};");
            Some(TableProblem {
                description: if is_fixed {
                    format!("{description}; create the table again with that type")
                } else {
                    description
                },
                sql: if self.can_change_types && !is_fixed {
                    sql
                } else {
                    String::new()
                },
            })
        })
    }
}

/// Returns the statements that add these columns, each of which has its name and its type.
fn add_columns(name: &str, columns: &[(&str, String)], syntax: Syntax) -> Vec<String> {
    let clause =
        |(column, type_name): &(&str, String)| format!("ADD COLUMN {} {type_name}", quoted(column));
    let mut clauses: Vec<_> = columns.iter().map(clause).collect();
    if syntax.joins_additions && !clauses.is_empty() {
        clauses = vec![clauses.join(", ")];
    }
    let statement = |clause: String| format!("ALTER TABLE {name} {clause};");
    clauses.into_iter().map(statement).collect()
}

/// Returns whether each column that the table lacks is one that `jetsink columns --add` can add.
fn lacks_only_new_columns(table: &TableSchema, layout: &TableLayout) -> bool {
    let columns = layout.columns.iter();
    let mut absent = columns.filter(|column| table.column(&column.name).is_none());
    absent.all(|column| is_safe_to_add(column, layout))
}

/// Finds an application's table in place of the default table. SQL could add the default columns,
/// but each row would then leave the application's columns empty.
fn table_of_application(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
) -> Option<TableProblem> {
    let lacks = |column| table.column(column).is_none();
    (layout.is_builtin && lacks("stream_sequence") && lacks("payload")).then(|| TableProblem {
        description: format!(
            "table {name} has no column stream_sequence or payload, so it is not jetsink's default table: to fill \
             its own columns, set columns, as --propose-columns does"
        ),
        sql: String::new(),
    })
}

/// Returns whether the type compares the positions of items as numbers. The conversion checks its
/// range.
fn is_whole_number(type_name: &str) -> bool {
    let type_name = type_name.to_lowercase();
    type_name.contains("int") || type_name.contains("numeric")
}

/// Finds a column that needs a value in each row, and that jetsink does not write.
pub(super) fn unwritten_required_column(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
) -> Option<TableProblem> {
    let is_written = |column: &TableColumn| {
        layout
            .names()
            .any(|written| written.eq_ignore_ascii_case(&column.name))
    };
    let column = table
        .columns
        .iter()
        .find(|column| column.needs_value && !is_written(column))?;
    let description = match former_key_setting(table, layout, &column.name) {
        Some(setting) => format!(
            "table {name} was made {setting}, and its rows do not fit the present settings: use a new \
             table, and fill it with jetsink run --load-again"
        ),
        None => format!(
            "column {} of table {name} is NOT NULL and has no default, and jetsink writes no value: name the column in the setting \
             columns, or give it a default",
            column.name
        ),
    };
    Some(TableProblem {
        description,
        sql: String::new(),
    })
}

/// Returns "with key" or "without key" if the table was created that way and the setting has
/// changed since. The sign is that `unwritten` is a column of jetsink that only the other mode
/// writes.
fn former_key_setting(
    table: &TableSchema,
    layout: &TableLayout,
    unwritten: &str,
) -> Option<&'static str> {
    if layout.ledger.is_some() || table.column("stream_sequence").is_none() {
        return None;
    }
    if layout.key.is_empty() {
        return (unwritten == STREAM_CREATED).then_some("with key");
    }
    let has_row_for_each_message =
        table.column(STREAM_CREATED).is_none() && table.index_for(layout).is_none();
    (has_row_for_each_message && BUILTIN.contains(&unwritten)).then_some("without key")
}

/// Finds a unique index on values that all items of a message share, which would admit only one
/// item.
fn index_without_item(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
) -> Option<TableProblem> {
    if !layout.has_items() {
        return None;
    }
    let is_shared = |column: &String| {
        layout
            .names()
            .any(|written| written.eq_ignore_ascii_case(column))
            && !layout.differs_by_item(column)
    };
    let mut indexes = table.unique.iter();
    let index = indexes.find(|index| !index.is_empty() && index.iter().all(is_shared))?;
    Some(TableProblem {
        description: format!(
            "table {name} has a unique index on {}, which admits only one row of each message: \
             drop it, or add {ITEM_INDEX} to it",
            index.join(", ")
        ),
        sql: String::new(),
    })
}

/// Finds a column option that would have no effect on its column, or would duplicate rows.
pub(super) fn unfit_option(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
) -> Option<TableProblem> {
    let description = layout.columns.iter().find_map(|column| {
        let existing = table.column(&column.name)?;
        let options = &column.options;
        let target = target_type(&existing.column_type, options);
        let is_time = matches!(
            target.innermost(),
            ColumnType::Timestamp(_) | ColumnType::Date(_)
        );
        let is_duration = matches!(target.innermost(), ColumnType::Duration(_));
        let is_indexed = layout.ledger.is_none()
            && table
                .index_for(layout)
                .unwrap_or_default()
                .contains(&existing.name);
        let problem = if is_duration && options.time_format().is_some() {
            format!(
                "has the type {}, which has no date: remove format",
                existing.type_name
            )
        } else if options.describes_time() && !is_time && !is_duration {
            format!(
                "has the type {}, which is not a time type: remove unit and format",
                existing.type_name
            )
        } else if options.is_base64() && *target.innermost() != ColumnType::Bytes {
            format!(
                "has the type {}, which holds no bytes: remove format",
                existing.type_name
            )
        } else if options.use_default && existing.default.is_none() {
            "has no default: give it one, or remove use_default".to_owned()
        } else if options.use_default && is_indexed {
            "is in the unique index, so its value must come from the message: remove use_default"
                .to_owned()
        } else {
            return None;
        };
        Some(format!(
            "column {} of table {name} {problem}",
            existing.name
        ))
    })?;
    Some(TableProblem {
        description,
        sql: String::new(),
    })
}

/// Returns the SQL that creates the unique index, or why the table cannot have it.
fn create_index(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
    syntax: Syntax,
) -> Result<String, TableProblem> {
    let mut columns = layout.unique();
    for column in &table.partitioned_by {
        let is_same = |name: &str| name.eq_ignore_ascii_case(column);
        if columns.iter().copied().any(is_same) {
            continue;
        }
        if !layout.key.is_empty() || !layout.names().any(is_same) {
            let setting = if layout.key.is_empty() {
                "columns"
            } else {
                "key"
            };
            let description = format!(
                "table {name} cannot have the unique index that jetsink needs, since it is partitioned by {}: partition it by a column \
                 that the setting {setting} names",
                if column.is_empty() {
                    "an expression"
                } else {
                    column
                }
            );
            return Err(TableProblem {
                description,
                sql: String::new(),
            });
        }
        columns.push(column);
    }
    if syntax.names_indexes {
        return Ok(format!(
            "ALTER TABLE {name} ADD UNIQUE ({});",
            list(columns)
        ));
    }
    let unqualified = name.rsplit('.').next().unwrap_or(name).trim_matches('"');
    let index = quoted(&format!("{unqualified}_{}", layout.unique().join("_")));
    Ok(format!(
        "CREATE UNIQUE INDEX {index} ON {name} ({});",
        list(columns)
    ))
}
