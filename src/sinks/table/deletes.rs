//! Deletes in a table with the setting `key`, and the advice that `jetsink check` gives on them.
//!
//! A delete clears the values of its row and sets the column `deleted`. After a real `DELETE`, the
//! redelivery of an old message would bring the row back. A *marker* is the empty message that the
//! NATS server leaves when it removes a subject's last message, such as an expired key of a bucket.

use jetsink_base::value::DataType;
use jetsink_diagnostics::{Code, Finding};
use jetsink_message::record::FieldPath;
use jetsink_sinks_contract::hazard::Hazard;

use super::column_type::ColumnType;
use super::dialect::Dialect;
use super::existing::{TableColumn, TableSchema};
use super::layout::{ColumnSource, DELETED, LayoutColumn, TableLayout};
use super::requirements::TableProblem;
use super::settings::TableSettings;
use super::sql::{list, quoted};
use super::version::MESSAGE_TIME;

/// The suggested cleanup statement keeps the deleted rows of this many recent messages, which is
/// far more than can be in flight.
const KEPT_SEQUENCES: u64 = 1_000_000;

/// When a database replaces the old row of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// A new row of a key replaces the old one at once.
    Immediate,
    /// Old rows stay until the engine merges them away (ClickHouse). Removing a deleted row before
    /// that would make them visible again.
    OnMerge,
}

impl TableSettings {
    /// Returns whether the markers that the server leaves for removed messages delete rows.
    pub(crate) fn takes_markers(&self, stream: &str) -> bool {
        TableLayout::new(&self.for_stream(stream)).takes_markers()
    }
}

impl TableLayout {
    /// Returns whether the subject alone determines the key, or with `parent_key` the parent's key.
    /// Only then can a marker, which has no payload, find its row.
    pub(super) fn has_key_in_subject(&self) -> bool {
        if let Some(parents) = &self.parents {
            return parents.has_key_in_subject();
        }
        let needs_more = |path: &FieldPath| !path.follows_from_subject();
        !self.key.is_empty()
            && self.key_columns().all(|column| match &column.source {
                ColumnSource::Stream => true,
                ColumnSource::Path(path) => !needs_more(path),
                ColumnSource::Computed(value) => !value.reads_item() && !value.reads(needs_more),
                ColumnSource::StreamSequence
                | ColumnSource::Timestamp
                | ColumnSource::StreamCreated
                | ColumnSource::ItemIndex
                | ColumnSource::Deleted
                | ColumnSource::Headers
                | ColumnSource::Payload => false,
            })
    }

    pub(super) fn takes_markers(&self) -> bool {
        self.has_deletes && self.has_key_in_subject()
    }

    /// Returns whether jetsink writes the column `deleted`.
    pub(super) fn marks_deleted(&self) -> bool {
        self.column_of(&ColumnSource::Deleted).is_some()
    }

    /// Returns the assignments of an `UPDATE` that clear a deleted row, each followed by a comma.
    pub(crate) fn clearing_assignments(&self) -> String {
        let columns = self.columns.iter();
        let cleared = columns.filter(|column| self.delete_clears(column));
        String::from_iter(cleared.map(|column| format!("{} = NULL, ", quoted(&column.name))))
    }

    /// Fits the two optional columns to the table, which is `None` if it is to be created: `deleted`,
    /// which only `parent_key` requires, and then the message's time. They are the last values of
    /// encoded rows, so the time keeps its position only behind all others.
    pub fn for_table(mut self, table: Option<&TableSchema>) -> Self {
        let lacks_flag = table.is_some_and(|table| !table.columns.iter().any(is_deleted_flag));
        if lacks_flag && self.parents.is_none() && self.marks_deleted() {
            self.columns
                .pop_if(|column| column.source == ColumnSource::Deleted);
            return self;
        }
        if table.is_none_or(|table| table.column(MESSAGE_TIME).is_some()) {
            return self.with_message_time();
        }
        self
    }
}

/// Returns whether jetsink can use the column as its flag `deleted`. Another column of this name,
/// such as a time or a computed value, is left alone.
fn is_deleted_flag(column: &TableColumn) -> bool {
    let holds_flag = |column_type: &ColumnType| {
        matches!(column_type, ColumnType::Boolean | ColumnType::Integer(_))
    };
    let has_type = holds_flag(&column.column_type)
        || matches!(&column.column_type, ColumnType::Flexible(preferred) if holds_flag(preferred));
    let default = column.default.as_deref().unwrap_or_default().to_lowercase();
    let default = default.trim_start_matches("cast(").split(" as ").next();
    // The default must be false, which databases also spell `b'0'`, `'0'::smallint` or `(0)`.
    let default = default.and_then(|default| default.split("::").next());
    let default = default.map(|default| default.trim_matches(['b', '\'', '(', ')']));
    column.name == DELETED && has_type && matches!(default, Some("" | "false" | "0" | "null"))
}

impl Dialect<'_> {
    /// Returns the warnings and the advice about deletes in the table that the setting `table`
    /// calls `setting`. `layout` must come from [`TableLayout::for_table`].
    pub(crate) fn delete_findings(
        &self,
        setting: &str,
        table: Option<&TableSchema>,
        layout: &TableLayout,
    ) -> Vec<Finding> {
        let name = &(self.syntax.table_name)(setting);
        let mut findings = Vec::from_iter(bucket_key_finding(layout));
        if layout.has_deletes {
            // With `parent_key`, a NOT NULL column prevents all writes, and is reported as an error
            // elsewhere.
            if layout.parents.is_none()
                && let Some(table) = table
                && let Some(problem) = self.not_null_problem(name, table, layout)
            {
                findings.push(problem.finding("run"));
            }
            if layout.marks_deleted() {
                let view = (self.syntax.table_name)(&format!("{setting}_current"));
                findings.extend(self.view_and_cleanup_advice(name, &view, layout));
            }
        }
        findings
    }

    /// Reports the NOT NULL columns that would make the database refuse every delete, with the SQL
    /// to change them.
    pub(super) fn not_null_problem(
        &self,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
    ) -> Option<TableProblem> {
        let refuses_null = |column: &LayoutColumn| {
            let existing = table.column(&column.name)?;
            // A default does not replace a NULL that a statement names, except in ClickHouse.
            let ignores_default = existing.default.is_some()
                && !table.nullable.contains(&existing.name)
                && matches!(self.replacement, Replacement::Immediate)
                && (!column.options.use_default || layout.parents.is_some());
            (existing.needs_value || ignores_default).then_some(existing.name.as_str())
        };
        let columns = layout.columns.iter();
        let cleared = columns.filter(|column| layout.delete_clears(column));
        let columns: Vec<_> = cleared.filter_map(refuses_null).collect();
        if columns.is_empty() {
            return None;
        }
        let consequence = if layout.parents.is_some() {
            "jetsink cannot mark items as deleted"
        } else {
            "each delete becomes a dead letter"
        };
        let description = format!(
            "column {} of table {name} is NOT NULL, and a delete has no value for it: {consequence}",
            columns.join(", ")
        );
        let change = |column: &&str| {
            if self.can_change_types {
                return Some(format!("ALTER COLUMN {} DROP NOT NULL", quoted(column)));
            }
            table.allow_null.get(*column).cloned()
        };
        Some(
            match columns.iter().map(change).collect::<Option<Vec<_>>>() {
                Some(changes) => TableProblem {
                    description,
                    sql: format!("ALTER TABLE {name} {};", changes.join(", ")),
                },
                None => TableProblem {
                    description: format!(
                        "{description}; create the table again without NOT NULL there"
                    ),
                    sql: String::new(),
                },
            },
        )
    }

    /// Returns the hazard if a delete would leave a row that looks alive. Whoever has configured a
    /// column `deleted` has decided what it means. `layout` must come from [`TableLayout::for_table`].
    pub(crate) fn unmarked_deletes(
        &self,
        name: &str,
        table: Option<&TableSchema>,
        layout: &TableLayout,
    ) -> Option<Hazard> {
        let writes_flag = layout
            .names()
            .any(|name| name.eq_ignore_ascii_case(DELETED));
        let table = table.filter(|_| layout.has_deletes && !writes_flag)?;
        let type_name = (self.sql_type)(&DataType::Boolean, false);
        let sql = format!(
            "ALTER TABLE {name} ADD COLUMN {} {type_name};",
            quoted(DELETED)
        );
        let is_name_free = table.column(DELETED).is_none();
        Some(Hazard::UnmarkedDeletes {
            table: name.to_owned(),
            repair: is_name_free.then(|| (self.syntax.for_operator)(&sql)),
        })
    }

    /// Returns two suggestions with their SQL: a view that hides deleted rows, and a statement that
    /// removes old deleted rows.
    fn view_and_cleanup_advice(
        &self,
        name: &str,
        view: &str,
        layout: &TableLayout,
    ) -> [Finding; 2] {
        let (modifier, merge) = match self.replacement {
            Replacement::Immediate => ("", String::new()),
            Replacement::OnMerge => (" FINAL", format!("OPTIMIZE TABLE {name} FINAL; ")),
        };
        // All databases can compare a boolean or an integer with '0' and '1'.
        let deleted = quoted(DELETED);
        let is_alive = format!("{deleted} IS NULL OR {deleted} = '0'");
        let version = list(layout.version());
        let newest_first = layout
            .version()
            .into_iter()
            .map(|column| format!("{} DESC", quoted(column)));
        let newest_first = newest_first.collect::<Vec<_>>().join(", ");
        let mut oldest_kept = format!(
            "SELECT {version} - {KEPT_SEQUENCES} FROM {name} WHERE {deleted} = '1' ORDER BY {newest_first} LIMIT 1"
        );
        if self.syntax.deletes_need_derived_table {
            oldest_kept = format!("SELECT * FROM ({oldest_kept}) AS oldest_kept");
        }
        [
            Finding::optional_sql(
                format!("a deleted key stays in table {name} as a row with {DELETED} set"),
                format!(
                    "for a view without these rows, run: CREATE VIEW {view} AS SELECT * FROM {name}{modifier} WHERE {is_alive};"
                ),
            ),
            Finding::optional_sql(
                format!("jetsink never removes the deleted rows of table {name}"),
                format!(
                    "to remove those that are {KEPT_SEQUENCES} messages older than the last delete, run: \
                     {merge}DELETE FROM {name} WHERE {deleted} = '1' AND ({version}) < ({oldest_kept});"
                ),
            ),
        ]
    }
}

/// Warns if the table's key cannot mirror the deletes of a key-value bucket.
pub(super) fn bucket_key_finding(layout: &TableLayout) -> Option<Finding> {
    // A table with a row for each message is a history, which is meant to keep its rows.
    let is_history = layout.key_columns().any(|column| {
        column.source == ColumnSource::StreamSequence
            || column.source.reads(FieldPath::identifies_message)
    });
    if !layout.is_of_bucket || layout.key.is_empty() || is_history {
        return None;
    }
    let remedy = "take the key from the field path kv_key";
    if !layout.has_key_in_subject() {
        let description = "the key of the table does not come from the subject, so a key that is deleted \
                    from the bucket or expires keeps its row";
        return Some(Finding::warning(Code::SinkTable, description, remedy));
    }
    let description = "the key of the table is made of single tokens, so keys of the bucket that have \
                further dots share a row, and deleting one of them deletes that row";
    let uses_whole_subject = (layout.parents.as_deref().unwrap_or(layout))
        .key_columns()
        .any(|column| column.source.reads(FieldPath::identifies_subject));
    (!uses_whole_subject).then(|| advice(description.to_owned(), remedy.to_owned()))
}

fn advice(description: String, remedy: String) -> Finding {
    Finding {
        remedy,
        ..Finding::info(Code::SinkTable, description)
    }
}
