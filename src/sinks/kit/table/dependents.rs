//! Finds what would break or become wrong if a column got another type: views, indexes, triggers,
//! generated columns and constraints.
//!
//! Each dialect has a query for them. A row has a [`Dependence`], the object in words, and its
//! definition.

use super::existing::TableColumn;
use crate::base::closed_set::closed_set;
use crate::base::text::on_one_line;
use crate::sinks::sql_text::Grammar;

closed_set! {
    /// When the object of a row depends on the column.
    pub(in crate::sinks) enum Dependence {
        Certain = "certain",
        /// If its definition names the column.
        Named = "named",
        /// The definition is that of the table, so it names each column once anyway.
        NamedTwice = "named_twice",
        /// An index that the database rebuilds, if the new type can be a key.
        Indexed = "indexed",
    }
}

/// The column about which a query asks.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct RetypedColumn<'a> {
    /// The value of the setting `table`.
    pub(in crate::sinks) table: &'a str,
    pub(in crate::sinks) name: &'a str,
    /// Arithmetic and comparisons survive a wider number, but not a change to text.
    pub(in crate::sinks) becomes_text: bool,
}

/// What depends on a column.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Dependents {
    /// The objects that a change of the type would harm, such as `view revenue`.
    pub(super) harmed: Vec<String>,
    pub(super) is_indexed: bool,
}

impl Dependents {
    pub(super) fn from_rows(rows: &[[String; 3]], column: &TableColumn, grammar: Grammar) -> Self {
        let mut dependents = Self::default();
        for [tag, object, definition] in rows {
            let mentions = grammar.count_name(definition, &column.name);
            let is_harmed = match Dependence::ALL.iter().find(|known| known.as_str() == tag) {
                Some(Dependence::Certain) | None => true,
                Some(Dependence::Named) => mentions > 0,
                Some(Dependence::NamedTwice) => mentions > 1,
                Some(Dependence::Indexed) => {
                    dependents.is_indexed = true;
                    false
                }
            };
            dependents
                .harmed
                .extend(is_harmed.then(|| on_one_line(object)));
        }
        dependents.harmed.sort();
        dependents.harmed.dedup();
        dependents
    }
}

/// Returns the first columns of a row. NULL is an empty text.
pub(in crate::sinks) fn first_texts(row: Vec<Option<String>>) -> [String; 3] {
    let mut values = row.into_iter();
    std::array::from_fn(|_| values.next().flatten().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sinks::kit::table::ColumnType;

    #[test]
    fn a_definition_counts_only_if_it_names_the_column_outside_of_strings() {
        let rows = [
            ["named", "view a", r#"SELECT sum("Total") FROM t"#],
            [
                "named",
                "view b",
                "SELECT subtotal, 'total' FROM t -- total",
            ],
            ["named_twice", "table c", "CREATE TABLE t (total int)"],
            [
                "named_twice",
                "table d",
                "CREATE TABLE t (total int CHECK (total > 0))",
            ],
            ["certain", "rule e", ""],
            ["indexed", "index f", ""],
        ];
        let column = TableColumn {
            name: "total".to_owned(),
            type_name: "int".to_owned(),
            column_type: ColumnType::Other,
            default: None,
            needs_value: false,
        };
        let found = Dependents::from_rows(
            &rows.map(|row| row.map(str::to_owned)),
            &column,
            Grammar::Sqlite,
        );
        assert_eq!(found.harmed, ["rule e", "table d", "view a"]);
        assert!(found.is_indexed);
    }
}
