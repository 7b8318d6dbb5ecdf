//! Tells an absent field from a null, for the setting `existing_row` and the option `use_default`.

use jetsink_disposition::Refusal;
use jetsink_sinks_sql_text::Grammar;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::layout::LayoutColumn;
use crate::{BatchRows, ColumnType, Lack, TableColumn, TableLayout, quoted};

/// What a message does to a stored value for which it has no field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ExistingRowSetting {
    /// The column becomes NULL, or with `use_default` gets its default.
    Replace,
    /// The message becomes a dead letter, unless the column has that value already.
    Undecided,
}

impl TableLayout {
    /// Returns whether a message that lacks this column's field must not change the column.
    pub(super) fn guards(&self, column: &LayoutColumn) -> bool {
        let options = &column.options;
        self.refuses_erasures
            && !self.key.contains(&column.name)
            && !options.insert_only
            && !options.required
    }
}

/// The positions of those columns of a message for which it matters why they have no value.
#[derive(Debug, Default)]
pub(super) struct Lacks {
    absent: Vec<usize>,
    null: Vec<usize>,
}

impl Lacks {
    pub(super) fn of(layout: &TableLayout, rows: &BatchRows, row: usize) -> Self {
        let lacking = |lack, matters: &dyn Fn(&LayoutColumn) -> bool| {
            let positions = rows.lacking(row, lack);
            Vec::from_iter(positions.filter(|at| layout.columns.get(*at).is_some_and(matters)))
        };
        Self {
            absent: lacking(Lack::Absent, &|column| layout.guards(column)),
            null: lacking(Lack::Null, &|column| column.options.use_default),
        }
    }

    pub(super) fn has(&self, position: usize, lack: Lack) -> bool {
        match lack {
            Lack::Absent => self.absent.contains(&position),
            Lack::Null => self.null.contains(&position),
            Lack::Removed => false,
        }
    }

    pub(super) const fn can_erase(&self) -> bool {
        !self.absent.is_empty()
    }

    pub(super) fn erasure_refusal(&self, layout: &TableLayout) -> Refusal {
        let columns = self.absent.iter().filter_map(|at| layout.columns.get(*at));
        let names: Vec<_> = columns.map(|column| column.name.as_str()).collect();
        Refusal::by_sink(format!(
            "the message would erase a value of its row, because it has no field for {}; to keep such values, propose \
             again with --existing-row merge and another --output; to erase them, set existing_row = \"replace\" \
             in the file",
            names.join(", ")
        ))
    }
}

/// Returns the SQL condition, never NULL, that a column differs from its `default`, or else from NULL.
pub(super) fn differs(column: &TableColumn, default: Option<&str>, grammar: Grammar) -> String {
    let name = quoted(&column.name);
    let Some(default) = default else {
        return match grammar {
            // `IS NOT NULL` is false for a composite value with a NULL in it.
            Grammar::Postgres => format!("num_nonnulls({name}) > 0"),
            Grammar::Mysql | Grammar::Sqlite => format!("{name} IS NOT NULL"),
        };
    };
    match grammar {
        // Types such as `json` have no equality.
        Grammar::Postgres => format!(
            "CAST({name} AS text) IS DISTINCT FROM CAST(CAST(({default}) AS {}) AS text)",
            column.type_name
        ),
        Grammar::Mysql if column.column_type == ColumnType::Float32 => {
            format!("NOT ({name} <=> CAST(({default}) AS FLOAT))")
        }
        // MySQL would compare a text as a JSON string, and MariaDB has no cast to JSON.
        Grammar::Mysql if column.column_type == ColumnType::Json => {
            format!("NOT (JSON_EXTRACT({name}, '$') <=> JSON_EXTRACT(({default}), '$'))")
        }
        Grammar::Mysql => format!("NOT ({name} <=> ({default}))"),
        Grammar::Sqlite => format!("{name} IS NOT ({default})"),
    }
}
