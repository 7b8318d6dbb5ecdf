//! The SQL that the databases share: what the table needs, and the statement that says what is missing.

use std::collections::BTreeMap;

use super::column_type::ColumnType;
use super::convert::{TextRules, target_type};
use super::deletes::Replacement;
use super::layout::{Column, ITEM_INDEX, Layout, Source};
use super::normal_form::{KeySyntax, NormalForm};
use crate::base::text::nearest;
use crate::base::value::DataType;
use crate::diagnostics::{Code, Finding};

/// How a database writes what jetsink needs.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Dialect<'a> {
    /// The type for sequences.
    pub(in crate::sinks) number: &'static str,
    /// The type for times.
    pub(in crate::sinks) time: &'static str,
    /// The type for headers and payloads.
    pub(in crate::sinks) json: &'static str,
    /// The type for a declared one. The second argument says whether the column can be NULL.
    pub(in crate::sinks) sql_type: fn(&DataType, bool) -> String,
    /// What a type from `sql_type` holds.
    pub(in crate::sinks) column_type: fn(&str) -> ColumnType,
    pub(in crate::sinks) text: TextRules,
    /// What stands behind the columns of a new table, with a comma before it.
    pub(in crate::sinks) more_columns: &'a str,
    /// What stands behind the brackets of a new table.
    pub(in crate::sinks) ending: &'a str,
    /// Whether a type keeps each sequence and compares it as a number. Otherwise jetsink would take new messages for old ones.
    pub(in crate::sinks) is_number: fn(&str) -> bool,
    /// Whether a type keeps the microseconds of a time.
    pub(in crate::sinks) is_time: fn(&str) -> bool,
    /// The SQL that changes a column begins with `ALTER COLUMN`. SQLite cannot do that.
    pub(in crate::sinks) can_change_types: bool,
    /// Whether the case of a quoted name matters.
    pub(in crate::sinks) is_case_sensitive: bool,
    pub(in crate::sinks) replacement: Replacement,
    pub(in crate::sinks) syntax: Syntax,
}

/// Where a database departs from the SQL that most share.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Syntax {
    /// The type for a column without a declared one.
    pub(in crate::sinks) text: &'static str,
    /// The type for a column of the unique index, from its usual type. The second argument says how
    /// many columns of the index can be long.
    pub(in crate::sinks) key_type: fn(String, usize) -> String,
    /// The database finds a name for a new index, and can refuse a long one.
    pub(in crate::sinks) names_indexes: bool,
    /// A `DELETE` can read its table only through a derived table.
    pub(in crate::sinks) deletes_need_derived_table: bool,
    /// The change of a column's type must say how to convert its values.
    pub(in crate::sinks) new_types_need_cast: bool,
    pub(in crate::sinks) keys: KeySyntax,
}

impl Syntax {
    pub(in crate::sinks) const STANDARD: Self = Self {
        text: "text",
        key_type: |usual, _| usual,
        names_indexes: false,
        deletes_need_derived_table: false,
        new_types_need_cast: false,
        keys: KeySyntax::STANDARD,
    };
}

/// A table as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::sinks) struct Table {
    pub(in crate::sinks) columns: Vec<TableColumn>,
    /// For each NOT NULL column, the clause of `ALTER TABLE` that lets it take NULL, in a database
    /// that needs its whole definition for that.
    pub(in crate::sinks) allow_null: BTreeMap<String, String>,
    /// The columns of each unique index.
    pub(in crate::sinks) unique: Vec<Vec<String>>,
    /// The columns in which a NULL makes a row different from all others for a unique index.
    pub(in crate::sinks) nullable: Vec<String>,
    /// The columns that each unique index must have, because they decide about the partition. An expression has an empty name.
    pub(in crate::sinks) partitioned_by: Vec<String>,
    /// Further columns whose types the database cannot change.
    pub(in crate::sinks) fixed_types: Vec<String>,
    /// The columns that take the next number of a counter for each row that is offered, also if it
    /// only updates another one.
    pub(in crate::sinks) counters: Vec<String>,
    /// The forms whose marks the table has.
    pub(in crate::sinks) normal_forms: Vec<NormalForm>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sinks) struct TableColumn {
    pub(in crate::sinks) name: String,
    /// Its type, as the database names it.
    pub(in crate::sinks) kind: String,
    pub(in crate::sinks) column_type: ColumnType,
    /// The SQL expression of its default.
    pub(in crate::sinks) default: Option<String>,
    /// The column is NOT NULL and has no default.
    pub(in crate::sinks) needs_value: bool,
}

/// What a table lacks, and the SQL for it. The SQL is empty if the settings must change instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sinks) struct Missing {
    pub(in crate::sinks) what: String,
    pub(in crate::sinks) sql: String,
}

impl Missing {
    /// The finding that names what is missing. `run`: where to run the SQL.
    pub(in crate::sinks) fn finding(self, run: &str) -> Finding {
        let remedy = if self.sql.is_empty() {
            String::new()
        } else {
            format!("{run}: {}", self.sql)
        };
        Finding::warning(Code::SinkTable, self.what, remedy)
    }
}

/// The warning for [`Table::nullable_in_index`].
pub(in crate::sinks) fn nullable_warning(table: &str, column: &str, remedy: String) -> Finding {
    let seen = format!(
        "column {column} of table {table} is in the unique index and can be NULL: a message without this value gets a second row when it is \
         delivered again"
    );
    Finding::warning(Code::SinkTable, seen, remedy)
}

impl Table {
    /// The type of a column.
    pub(in crate::sinks) fn type_of(&self, column: &str) -> Option<&str> {
        self.column(column).map(|found| found.kind.as_str())
    }

    /// The SQL for the value of a column: `value`, or the column's default where that applies.
    pub(in crate::sinks) fn value_or_default(
        &self,
        layout: &Layout,
        name: &str,
        value: &str,
    ) -> String {
        let default = self.column(name).and_then(|column| column.default.as_ref());
        match default.filter(|_| layout.uses_default(name)) {
            Some(default) => format!("coalesce({value}, ({default}))"),
            None => value.to_owned(),
        }
    }

    /// The counters whose numbers the updates of a key would use up.
    pub(in crate::sinks) fn counters_at_risk(&self, layout: &Layout) -> Vec<&str> {
        let is_written = |name: &str| {
            layout
                .names()
                .any(|written| written.eq_ignore_ascii_case(name))
        };
        let counters = self.counters.iter().map(String::as_str);
        counters
            .filter(|name| !layout.key.is_empty() && !is_written(name))
            .collect()
    }

    /// The column of exactly this name, or else one whose name differs only in case.
    pub(super) fn column(&self, name: &str) -> Option<&TableColumn> {
        let exact = self.columns.iter().find(|column| column.name == name);
        exact.or_else(|| {
            self.columns
                .iter()
                .find(|column| column.name.eq_ignore_ascii_case(name))
        })
    }

    /// A column of the unique index that is NULL for a message without its value. The index then does not recognize that message.
    pub(in crate::sinks) fn nullable_in_index(&self, layout: &Layout) -> Option<&str> {
        let always_set = layout.unique();
        let may_be_null = |name: &&String| {
            self.nullable.contains(name)
                && !always_set.iter().any(|set| set.eq_ignore_ascii_case(name))
        };
        self.index_for(layout)?
            .iter()
            .find(may_be_null)
            .map(String::as_str)
    }

    /// A column with a similar name, for a name that is perhaps misspelt.
    fn similar(&self, name: &str) -> Option<&str> {
        let names = self.columns.iter().map(|column| column.name.as_str());
        nearest(name, names, name.len() / 3)
    }

    /// The unique index by which the database recognizes a message or its key. An index for messages can have more columns that jetsink
    /// writes: a partitioned table needs the column of its partitions in each unique index, and a message always has the same value there.
    pub(in crate::sinks) fn index_for(&self, layout: &Layout) -> Option<&[String]> {
        let is_in =
            |names: &[String], name: &str| names.iter().any(|own| own.eq_ignore_ascii_case(name));
        let written: Vec<_> = layout.names().map(str::to_owned).collect();
        let wanted = layout.unique();
        let fits = |index: &&Vec<String>| {
            wanted.iter().all(|name| is_in(index, name))
                && index.iter().all(|name| is_in(&written, name))
                && (layout.key.is_empty() || index.len() == wanted.len())
        };
        self.unique
            .iter()
            .filter(fits)
            .min_by_key(|index| index.len())
            .map(Vec::as_slice)
    }
}

impl Dialect<'_> {
    /// What the table `name` lacks. `name` is quoted already; `table` is `None` if it does not exist.
    pub(in crate::sinks) fn missing(
        &self,
        name: &str,
        table: Option<&Table>,
        layout: &Layout,
    ) -> Option<Missing> {
        let Some(table) = table else {
            let what = format!("table {name} does not exist");
            return Some(Missing {
                what,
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
            .unfit(name, table, layout)
            .or_else(|| unfit_option(name, table, layout))
            .or_else(|| index_without_item(name, table, layout))
            .or_else(|| {
                layout
                    .parents
                    .as_ref()
                    .and_then(|_| self.not_null(name, table, layout))
            })
        {
            return Some(unfit);
        }
        let mut sql: Vec<_> = absent
            .iter()
            .map(|(column, kind)| {
                format!("ALTER TABLE {name} ADD COLUMN {} {kind};", quoted(column))
            })
            .collect();
        let has_index = table.index_for(layout).is_some();
        if !has_index {
            match create_index(name, table, layout, self.syntax) {
                Ok(statement) => sql.push(statement),
                Err(impossible) => return Some(impossible),
            }
        }
        let what = match (absent.as_slice(), has_index) {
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
                format!("table {name} has no column {}", names.join(", "))
            }
        };
        Some(Missing {
            what,
            sql: sql.join(" "),
        })
    }

    /// A column that would make jetsink lose or refuse messages.
    fn unfit(&self, name: &str, table: &Table, layout: &Layout) -> Option<Missing> {
        let misspelt = layout.names().find_map(|wanted| {
            let found = &table.column(wanted)?.name;
            (self.is_case_sensitive && found != wanted).then_some((wanted, found))
        });
        if let Some((wanted, found)) = misspelt {
            let what = format!(
                "table {name} has no column {wanted}, but {found}, and the case matters: write {found} in the setting columns, or rename \
                 the column"
            );
            return Some(Missing {
                what,
                sql: String::new(),
            });
        }
        let written = |column: &TableColumn| {
            layout
                .names()
                .any(|own| own.eq_ignore_ascii_case(&column.name))
        };
        if let Some(column) = table
            .columns
            .iter()
            .find(|column| column.needs_value && !written(column))
        {
            let what = format!(
                "column {} of table {name} is NOT NULL and has no default, and jetsink writes no value: name the column in the setting \
                 columns, or give it a default",
                column.name
            );
            return Some(Missing {
                what,
                sql: String::new(),
            });
        }
        layout.columns.iter().find_map(|column| {
            let is_fit = match column.source {
                Source::StreamSequence => self.is_number,
                Source::Timestamp | Source::StreamCreated => self.is_time,
                Source::ItemIndex => is_whole_number,
                Source::Stream
                | Source::Headers
                | Source::Payload
                | Source::Other(_)
                | Source::Computed(_)
                | Source::Deleted => return None,
            };
            let kind = table.type_of(&column.name).filter(|kind| !is_fit(kind))?;
            let needed = self.type_for(column, false);
            let what = format!(
                "column {} of table {name} has the type {kind}; jetsink needs {needed} to tell \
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
            Some(Missing {
                what: if is_fixed {
                    format!("{what}; create the table again with that type")
                } else {
                    what
                },
                sql: if self.can_change_types && !is_fixed {
                    sql
                } else {
                    String::new()
                },
            })
        })
    }

    /// The SQL that creates the table. A configured column gets the type that it has in the existing
    /// table `old`, or else the declared one, or else the text type.
    pub(in crate::sinks) fn create(
        &self,
        name: &str,
        layout: &Layout,
        old: Option<&Table>,
    ) -> String {
        let needed: Vec<_> = layout
            .unique()
            .into_iter()
            .chain(layout.version())
            .collect();
        let definition = |column: &Column| {
            let is_needed = needed.contains(&column.name.as_str());
            let known =
                old.filter(|_| matches!(column.source, Source::Other(_) | Source::Computed(_)));
            match known.and_then(|old| old.type_of(&column.name)) {
                Some(kind) => (kind.to_owned(), is_needed),
                None => {
                    let is_required =
                        is_needed || (column.options.required && !layout.delete_clears(column));
                    (self.new_type(column, layout, !is_required), is_required)
                }
            }
        };
        let marks = self.marks(layout, |column| definition(column).0);
        let columns = layout.columns.iter().map(|column| {
            let (kind, is_required) = definition(column);
            let null = if is_required { " NOT NULL" } else { "" };
            format!("{} {kind}{null}", quoted(&column.name))
        });
        let columns = columns.collect::<Vec<_>>().join(", ");
        let key = list(layout.unique());
        let Self {
            more_columns,
            ending,
            ..
        } = self;
        format!(
            "CREATE TABLE {name} ({columns}{more_columns}{marks}, PRIMARY KEY ({key})){ending};"
        )
    }

    /// The type of a new column, which suits the unique index if it belongs to it.
    fn new_type(&self, column: &Column, layout: &Layout, nullable: bool) -> String {
        let usual = self.type_for(column, nullable);
        if layout.unique().contains(&column.name.as_str()) {
            (self.syntax.key_type)(usual, layout.long_key_columns())
        } else {
            usual
        }
    }

    /// The usual type of a column.
    pub(super) fn type_for(&self, column: &Column, nullable: bool) -> String {
        match (&column.source, column.options.declared_type()) {
            (Source::StreamSequence | Source::ItemIndex, _) => self.number.to_owned(),
            (Source::Deleted, _) => (self.sql_type)(&DataType::Boolean, false),
            (Source::Timestamp | Source::StreamCreated, _) => self.time.to_owned(),
            (Source::Stream, _) | (Source::Other(_) | Source::Computed(_), None) => {
                self.syntax.text.to_owned()
            }
            (Source::Headers | Source::Payload, None) => self.json.to_owned(),
            (_, Some(declared)) => (self.sql_type)(&declared, nullable),
        }
    }
}

/// Whether a type compares indexes as numbers. The conversion checks its range.
fn is_whole_number(kind: &str) -> bool {
    let kind = kind.to_lowercase();
    kind.contains("int") || kind.contains("numeric")
}

/// A unique index on values that all items of a message share, which admits only one of them.
fn index_without_item(name: &str, table: &Table, layout: &Layout) -> Option<Missing> {
    let is_shared = |column: &String| {
        layout
            .names()
            .any(|written| written.eq_ignore_ascii_case(column))
            && !layout.differs_by_item(column)
    };
    let mut indexes = table.unique.iter().filter(|_| layout.has_items());
    let index = indexes.find(|index| !index.is_empty() && index.iter().all(is_shared))?;
    Some(Missing {
        what: format!(
            "table {name} has a unique index on {}, which admits only one row of each message: \
             drop it, or add {ITEM_INDEX} to it",
            index.join(", ")
        ),
        sql: String::new(),
    })
}

/// An option that would have no effect on its column, or would double rows.
fn unfit_option(name: &str, table: &Table, layout: &Layout) -> Option<Missing> {
    let what = layout.columns.iter().find_map(|column| {
        let found = table.column(&column.name)?;
        let options = &column.options;
        let target = target_type(&found.column_type, options);
        let is_time = matches!(
            target.innermost(),
            ColumnType::Timestamp(_) | ColumnType::Date(_)
        );
        let is_duration = matches!(target.innermost(), ColumnType::Duration(_));
        let is_indexed = table
            .index_for(layout)
            .unwrap_or_default()
            .contains(&found.name);
        let problem = if is_duration && options.time_format().is_some() {
            format!(
                "has the type {}, which has no date: remove format",
                found.kind
            )
        } else if options.describes_time() && !is_time && !is_duration {
            format!(
                "has the type {}, which is no time: remove unit and format",
                found.kind
            )
        } else if options.is_base64() && *target.innermost() != ColumnType::Bytes {
            format!(
                "has the type {}, which holds no bytes: remove format",
                found.kind
            )
        } else if options.use_default && found.default.is_none() {
            "has no default: give it one, or remove use_default".to_owned()
        } else if options.use_default && is_indexed {
            "is in the unique index, so its value must come from the message: remove use_default"
                .to_owned()
        } else {
            return None;
        };
        Some(format!("column {} of table {name} {problem}", found.name))
    })?;
    Some(Missing {
        what,
        sql: String::new(),
    })
}

/// The SQL that creates the unique index, or why the table cannot have it.
fn create_index(
    name: &str,
    table: &Table,
    layout: &Layout,
    syntax: Syntax,
) -> Result<String, Missing> {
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
            let what = format!(
                "table {name} cannot have the unique index that jetsink needs, since it is partitioned by {}: partition it by a column \
                 that the setting {setting} names",
                if column.is_empty() {
                    "an expression"
                } else {
                    column
                }
            );
            return Err(Missing {
                what,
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

impl Layout {
    /// The end of an INSERT into the table `name`: a message that is there already changes nothing, and with `key` only a newer message
    /// replaces a row. `index`: the columns of the unique index.
    pub(in crate::sinks) fn on_conflict(&self, name: &str, index: &[String]) -> String {
        let target = list(index.iter().map(String::as_str));
        if self.key.is_empty() {
            return format!("ON CONFLICT ({target}) DO NOTHING");
        }
        let changes: Vec<_> = self
            .names()
            .map(quoted)
            .map(|own| format!("{own} = excluded.{own}"))
            .collect();
        let version = |row: &str| {
            let columns: Vec<_> = self
                .precedence()
                .into_iter()
                .map(|own| format!("{row}.{}", quoted(own)))
                .collect();
            columns.join(", ")
        };
        format!(
            // A row that was there before jetsink has no version, and every message is newer.
            "ON CONFLICT ({target}) DO UPDATE SET {} WHERE (({}) >= ({})) IS NOT TRUE",
            changes.join(", "),
            version(name),
            version("excluded")
        )
    }

    /// The SQL question whether jetsink has written into the table `name`.
    pub(in crate::sinks) fn has_rows(&self, name: &str, stream: &str) -> String {
        let condition = match self.column_of(&Source::Stream) {
            Some(column) => format!("{} = {}", quoted(column), literal(stream)),
            None => format!(
                "{} IS NOT NULL",
                list(self.column_of(&Source::StreamCreated))
            ),
        };
        format!("SELECT EXISTS (SELECT 1 FROM {name} WHERE {condition})")
    }

    /// The SQL question how many messages have rows in the table `name` that match the condition.
    pub(in crate::sinks) fn count_messages(&self, name: &str, condition: &str) -> String {
        let counted = if self.has_items() {
            format!("DISTINCT {}", list(self.column_of(&Source::StreamSequence)))
        } else {
            "*".to_owned()
        };
        format!("SELECT count({counted}) FROM {name} WHERE {condition}")
    }

    /// The columns, as SQL lists them.
    pub(in crate::sinks) fn columns_in_sql(&self) -> String {
        list(self.names())
    }
}

/// Names as SQL lists them.
pub(in crate::sinks) fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(quoted).collect::<Vec<_>>().join(", ")
}

/// A name in SQL.
pub(in crate::sinks) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The name of a table in SQL. A dot stands between its schema or database and its own name.
pub(in crate::sinks) fn qualified(name: &str) -> String {
    name.split('.').map(quoted).collect::<Vec<_>>().join(".")
}

/// A text in SQL. NATS allows no backslash in names.
pub(in crate::sinks) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
