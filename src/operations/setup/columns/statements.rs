//! Writes the setting `sql` and its parameters for a [`PartialWrite`], from the proposal of the
//! table's mirror. The user gets plain SQL to read and change, so the sinks need no further mode.
//!
//! An upsert would be shorter. But it fails for an existing row if the message lacks a `NOT NULL`
//! column, and in MySQL it changes whichever row conflicts in any unique index.

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::{numbered, parameter_name};
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::{ColumnContent, ExistingColumn, ExistingTable};
use jetsink_sinks_sql_text::with_column_values;
use toml::{Table, Value};

use super::column_lines::{ColumnLine, ColumnLines};
use super::existing_row::{ChoiceObstacle, ExplicitNull, PartialWrite};
use super::presence::presence_expression;
use super::setting::{Layout, Setting};
use super::text::Proposal;

const NULL_LIMIT: &str = "A null counts as an absent field, so a message cannot clear a column.";
const PRESENCE_RULE: &str = "A null clears a column, or gives a NOT NULL column its default. The parameter \
    NAME is true if the message has the field, and must never be false; NAME_value has the value.";
const INSERT_LIMITS: [&str; 2] = [
    "For a missing row, a message without all the values that the table requires becomes a dead letter.",
    "The INSERT repeats the defaults of the table. If you change a default, change it here too.",
];
const WAIT_LIMIT: &str = "A missing row holds the pipeline for delivery.retry.max (30 s by default), \
    and its message then becomes a dead letter. With must_match = false, the message is dropped at once.";

/// The settings that take the place of a mirror's `table`, `key`, `ledger` and `columns`.
#[derive(Debug)]
pub struct ProposedStatements {
    pub write: PartialWrite,
    null: ExplicitNull,
    /// The names of the key's columns in the table.
    pub key: Vec<String>,
    /// The value of `merge_key`. Empty if no statement changes an existing row.
    pub(crate) merge_key: Vec<String>,
    pub(crate) ledger: String,
    pub(crate) sql: Setting,
    pub(crate) parameters: ColumnLines,
    /// What the user should know about this table before the first run.
    pub notes: Vec<String>,
}

/// A table for which statements can be written.
#[derive(Debug)]
pub(super) struct StatementTarget {
    pub(super) table: ExistingTable,
    /// The table settings of the configuration.
    pub(super) outline: TableOutline,
    pub(super) ledger: String,
}

/// A column of the table, and the entry of `columns` that supplies it.
struct Parameter<'a> {
    column: &'a ExistingColumn,
    entry: ProposedColumn,
    /// The entry that is true if the message has the field, where a null differs from an absent field.
    presence: Option<ProposedColumn>,
    is_key: bool,
    is_updated: bool,
}

impl PartialWrite {
    /// Says what a message does.
    pub const fn effect(self) -> &'static str {
        match self {
            Self::Merge => {
                "a message inserts a missing row, and otherwise changes the columns for which it has a field"
            }
            Self::Keep => "a message inserts a missing row, and never changes an existing row",
            Self::Update => {
                "a message changes the columns for which it has a field, and never inserts a row"
            }
        }
    }
}

impl ProposedStatements {
    /// Returns a sentence for each limit.
    pub fn limits(&self) -> Vec<&'static str> {
        let of_null = match self.null {
            ExplicitNull::Keeps => NULL_LIMIT,
            ExplicitNull::Clears => PRESENCE_RULE,
        };
        match self.write {
            PartialWrite::Merge => [&[of_null][..], &INSERT_LIMITS].concat(),
            PartialWrite::Keep => {
                let own =
                    "A redriven message changes nothing if a newer message has inserted its row.";
                [&[own][..], &INSERT_LIMITS].concat()
            }
            PartialWrite::Update => vec![of_null, WAIT_LIMIT],
        }
    }
}

impl StatementTarget {
    /// Returns the statements for the columns and the key of `mirror`, and for those that the user
    /// has set.
    pub(super) fn statements(
        &self,
        write: PartialWrite,
        null: ExplicitNull,
        mirror: &Proposal,
    ) -> Result<ProposedStatements, ChoiceObstacle> {
        let key = self.key(mirror)?;
        let mut parameters = self.parameters(mirror, &key)?;
        let null = match write {
            PartialWrite::Keep => ExplicitNull::Keeps,
            PartialWrite::Merge | PartialWrite::Update => null,
        };
        add_presence(&mut parameters, write, null);
        let insert = Value::from(self.insert(&parameters));
        let update = self.update(&parameters, null).map(Value::from);
        let statements = match (write, update) {
            (PartialWrite::Keep, _) | (PartialWrite::Merge, None) => vec![insert],
            (PartialWrite::Merge, Some(update)) => vec![insert, update],
            (PartialWrite::Update, Some(update)) => {
                let options = [("must_match".into(), true.into()), ("run".into(), update)];
                vec![Table::from_iter(options).into()]
            }
            (PartialWrite::Update, None) => return Err(ChoiceObstacle::OnlyKey),
        };
        let notes = [
            self.bypassed_sequences(write, &parameters),
            replaced_documents(write, &parameters),
        ];
        let merge_key = parameters
            .iter()
            .filter(|parameter| parameter.is_key && write != PartialWrite::Keep)
            .map(|parameter| parameter.entry.name.clone())
            .collect();
        let mut lines = ColumnLines::default();
        for parameter in parameters {
            if let Some(presence) = parameter.presence {
                lines.add(presence);
            }
            lines.add(parameter.entry);
        }
        for line in mirror.columns.lines() {
            match line {
                ColumnLine::Column(_) => {}
                ColumnLine::Disabled(column) => lines.add_disabled(column.clone()),
                ColumnLine::Comment(comment) => lines.add_comment(comment),
            }
        }
        Ok(ProposedStatements {
            write,
            null,
            merge_key,
            key: key.iter().map(|column| column.name.clone()).collect(),
            ledger: self.ledger.clone(),
            sql: Setting::new("sql", statements).with_layout(Layout::MemberPerLine),
            parameters: lines,
            notes: notes.into_iter().flatten().collect(),
        })
    }

    fn bypassed_sequences(
        &self,
        write: PartialWrite,
        parameters: &[Parameter<'_>],
    ) -> Option<String> {
        let names = join(parameters, ", ", |Parameter { column, .. }| {
            column.sql.is_auto_increment.then(|| column.name.clone())
        });
        let is_bypassed = self.table.sql.has_sequences && write != PartialWrite::Update;
        (is_bypassed && !names.is_empty()).then(|| {
            format!(
                "the messages supply {names}, which does not advance its sequence, so your application's \
                 inserts can get numbers that are taken; restart the sequence above all numbers of the \
                 messages, or use --existing-row update"
            )
        })
    }

    /// Returns the table's column for a name that the user has written, perhaps in another case.
    fn column(&self, name: &str) -> Result<&ExistingColumn, ChoiceObstacle> {
        let in_any_case = || {
            let mut columns = self.table.columns.iter();
            columns.find(|column| column.name.eq_ignore_ascii_case(name))
        };
        let column = self.table.column(name).or_else(in_any_case);
        column.ok_or_else(|| ChoiceObstacle::UnknownColumn(name.to_owned()))
    }

    fn key(&self, mirror: &Proposal) -> Result<Vec<&ExistingColumn>, ChoiceObstacle> {
        if mirror.key.is_empty() && self.outline.key.is_empty() {
            return Err(mirror.missing_key());
        }
        let names = mirror.key.iter().chain(&self.outline.key);
        names.map(|name| self.column(name)).collect()
    }

    /// Returns a parameter for each column that gets a value, in the order of the table.
    fn parameters(
        &self,
        mirror: &Proposal,
        key: &[&ExistingColumn],
    ) -> Result<Vec<Parameter<'_>>, ChoiceObstacle> {
        // The user's entries come first, so that they win.
        let mut entries = Vec::new();
        for (name, value) in &self.outline.values {
            let options = self.outline.options.get(name).cloned().unwrap_or_default();
            let name = &self.column(name)?.name;
            entries.push(ProposedColumn::new(name, &value.to_string(), options));
        }
        entries.extend(mirror.columns.columns().cloned());

        let mut parameters: Vec<Parameter<'_>> = Vec::new();
        for column in &self.table.columns {
            let is_key = key.iter().any(|of_key| of_key.name == column.name);
            let Some(entry) = entries.iter().find(|entry| entry.name == column.name) else {
                if is_key {
                    return Err(ChoiceObstacle::UnsuppliedKey(column.name.clone()));
                }
                continue;
            };
            let is_taken = |name: &str| parameters.iter().any(|other| other.entry.name == name);
            let name = numbered(parameter_name(&column.name), is_taken);
            let options = parameter_options(&entry.options, column, is_key);
            parameters.push(Parameter {
                column,
                entry: ProposedColumn::new(&name, &entry.from, options),
                presence: None,
                is_key,
                is_updated: !(is_key || entry.options.insert_only || column.sql.is_identity),
            });
        }
        Ok(parameters)
    }

    fn insert(&self, parameters: &[Parameter<'_>]) -> String {
        let table = &self.table.sql.quoted_name;
        let names = join(parameters, ", ", |parameter| {
            Some(parameter.column.sql.quoted_name.clone())
        });
        let values = join(parameters, ", ", |parameter| {
            Some(self.value_or_default(parameter, parameters, 0))
        });
        let mut columns = parameters.iter().map(|parameter| parameter.column);
        let overriding = if columns.any(|column| column.sql.is_identity) {
            " OVERRIDING SYSTEM VALUE"
        } else {
            ""
        };
        let from = if self.table.sql.needs_dual {
            " FROM DUAL"
        } else {
            ""
        };
        let has_key = key_condition(parameters);
        format!(
            "    INSERT INTO {table} ({names}){overriding}\n    SELECT {values}{from}\n    \
             WHERE NOT EXISTS (SELECT 1 FROM {table} WHERE {has_key})"
        )
    }

    /// Returns the SQL for the value in a new row. `depth` counts the defaults that have led here.
    fn value_or_default(&self, of: &Parameter<'_>, all: &[Parameter<'_>], depth: usize) -> String {
        let name = &of.entry.name;
        let default = self.default(of.column, all, depth).filter(|_| !of.is_key);
        match (default, &of.presence) {
            (None, _) => format!(":{name}"),
            (Some(default), Some(ProposedColumn { name: is_set, .. })) if of.column.is_nullable => {
                format!("CASE WHEN :{is_set} THEN :{name} ELSE ({default}) END")
            }
            (Some(default), _) => format!("coalesce(:{name}, ({default}))"),
        }
    }

    fn default(&self, of: &ExistingColumn, all: &[Parameter<'_>], depth: usize) -> Option<String> {
        let default = of.sql.default.as_ref()?;
        if !self.table.sql.has_columns_in_defaults {
            return Some(default.clone());
        }
        Some(with_column_values(default, depth, |name, depth| {
            let column = self.table.column(name)?;
            Some(match all.iter().find(|other| other.column.name == name) {
                Some(parameter) => self.value_or_default(parameter, all, depth),
                None => (self.default(column, all, depth)).unwrap_or_else(|| "NULL".to_owned()),
            })
        }))
    }

    /// Returns `None` if no column can change.
    fn update(&self, parameters: &[Parameter<'_>], null: ExplicitNull) -> Option<String> {
        let changes = join(parameters, ",\n      ", |parameter| {
            let column = &parameter.column.sql.quoted_name;
            let name = &parameter.entry.name;
            let clears = parameter.is_updated && null == ExplicitNull::Clears;
            let presence = parameter.presence.as_ref().filter(|_| clears);
            let Some(ProposedColumn { name: is_set, .. }) = presence else {
                let change = format!("{column} = coalesce(:{name}, {column})");
                return parameter.is_updated.then_some(change);
            };
            let value = if parameter.column.is_nullable {
                format!(":{name}")
            } else {
                self.value_or_default(parameter, parameters, 0)
            };
            Some(format!(
                "{column} = CASE WHEN :{is_set} THEN {value} ELSE {column} END"
            ))
        });
        let table = &self.table.sql.quoted_name;
        let has_key = key_condition(parameters);
        (!changes.is_empty())
            .then(|| format!("    UPDATE {table} SET\n      {changes}\n    WHERE {has_key}"))
    }
}

/// Names the JSON columns, whose content a user of partial events can expect to be merged too.
fn replaced_documents(write: PartialWrite, parameters: &[Parameter<'_>]) -> Option<String> {
    let names = join(parameters, ", ", |parameter| {
        let is_replaced = parameter.is_updated && parameter.column.content == ColumnContent::Json;
        is_replaced.then(|| parameter.column.name.clone())
    });
    (write != PartialWrite::Keep && !names.is_empty()).then(|| {
        format!(
            "a message replaces the whole JSON in {names}, so an object with only the changed keys erases \
             the other keys; for such messages, give the keys columns of their own, or merge the object in sql"
        )
    })
}

/// Gives a field of the payload a second parameter, which marks that the field is there, if a null
/// clears its column, or must not get the column's default.
///
/// Where a null clears, the marker takes over the plain name. The ledger knows the newest message of a
/// parameter by its name, so it goes on guarding the column when a user changes `--null-clears`.
fn add_presence(parameters: &mut [Parameter<'_>], write: PartialWrite, null: ExplicitNull) {
    let mut names: Vec<_> = parameters
        .iter()
        .map(|parameter| parameter.entry.name.clone())
        .collect();
    for parameter in parameters.iter_mut().filter(|parameter| !parameter.is_key) {
        let clears = parameter.is_updated && null == ExplicitNull::Clears;
        let column = parameter.column;
        let inserts_null =
            write != PartialWrite::Update && column.is_nullable && column.sql.default.is_some();
        let entry = &mut parameter.entry;
        let Some(expression) = presence_expression(&entry.from).filter(|_| clears || inserts_null)
        else {
            continue;
        };
        let suffix = if clears { "value" } else { "is_present" };
        let is_taken = |name: &str| names.iter().any(|other| other == name);
        let mut marker = numbered(format!("{}_{suffix}", entry.name), is_taken);
        names.push(marker.clone());
        if clears {
            std::mem::swap(&mut marker, &mut entry.name);
        }
        let options = ColumnOptions::default().with_type(Some(DataType::Boolean));
        parameter.presence = Some(ProposedColumn::new(&marker, &expression, options));
    }
}

fn key_condition(parameters: &[Parameter<'_>]) -> String {
    join(parameters, " AND ", |parameter| {
        let column = &parameter.column.sql.quoted_name;
        let equation = format!("{column} = :{}", parameter.entry.name);
        parameter.is_key.then_some(equation)
    })
}

fn join(
    parameters: &[Parameter<'_>],
    separator: &str,
    sql_of: impl Fn(&Parameter<'_>) -> Option<String>,
) -> String {
    let parts: Vec<_> = parameters.iter().filter_map(sql_of).collect();
    parts.join(separator)
}

/// Gives a parameter the type of its column. The statements replace the options that only a mirror
/// has.
fn parameter_options(
    of_mirror: &ColumnOptions,
    column: &ExistingColumn,
    is_key: bool,
) -> ColumnOptions {
    // A `unit` or `format` implies a type, which a column for text must not contradict.
    let suits_options = |data_type: &DataType| {
        let implied = of_mirror.declared_type();
        *data_type == DataType::Date || implied.is_none_or(|implied| implied == *data_type)
    };
    let of_column = column.sql.parameter_type.clone().filter(suits_options);
    ColumnOptions {
        data_type: of_mirror.data_type.clone().or(of_column),
        required: of_mirror.required || is_key,
        use_default: false,
        insert_only: false,
        ..of_mirror.clone()
    }
}
