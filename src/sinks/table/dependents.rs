//! Finds what could break or become wrong if a column got another type: views, indexes, triggers,
//! functions, generated columns and constraints. In doubt, an object counts.
//!
//! Each dialect has a query for them. A row has a [`Dependence`], the object in words, its
//! definition, and the name by which other objects can read it.

use jetsink_base::closed_set;
use jetsink_base::text::on_one_line;
use jetsink_sinks_sql_text::Grammar;

use super::existing::TableColumn;

closed_set! {
    /// When the object of a row depends on the column.
    pub enum Dependence {
        Certain = "certain",
        /// If its definition names the column, or cannot be read.
        Named = "named",
        /// The definition is that of the table, so it names each column once anyway.
        NamedTwice = "named_twice",
        /// If its definition names the table or another dependent. It need not name the column,
        /// because it can read whole rows.
        Reader = "reader",
        /// An index that the database rebuilds, if the new type can be a key.
        Indexed = "indexed",
        /// The user may not see the table's triggers. In place of an object, the row has the `GRANT`.
        Hidden = "hidden",
    }
}

impl Dependence {
    /// Returns the row for a user who lacks this `GRANT`.
    pub fn hidden_without(grant: String) -> [String; 4] {
        let tag = Self::Hidden.to_string();
        [tag, grant, String::new(), String::new()]
    }
}

/// The column about which a query asks.
#[derive(Clone, Copy, Debug)]
pub struct RetypedColumn<'a> {
    /// The value of the setting `table`.
    pub table: &'a str,
    pub name: &'a str,
    /// Arithmetic and comparisons survive a wider number, but not a change to text.
    pub becomes_text: bool,
}

/// What depends on a column.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Dependents {
    /// The objects that a change of the type can harm, such as `view revenue`.
    pub(super) harmed: Vec<String>,
    pub(super) is_indexed: bool,
    /// The `GRANT` without which `harmed` lacks the triggers.
    pub(super) missing_grant: Option<String>,
}

impl Dependents {
    /// `table` is the name of the column's table in SQL.
    pub(super) fn from_rows(
        rows: &[[String; 4]],
        table: &str,
        column: &TableColumn,
        grammar: Grammar,
    ) -> Self {
        let mut dependents = Self::default();
        let mut sources = Vec::from_iter(grammar.last_name(table));
        let mut readers = Vec::new();
        for [tag, object, definition, name] in rows {
            let names_column = |times| {
                let mentions = grammar.count_name(definition, &column.name);
                mentions.is_none_or(|mentions| mentions >= times)
            };
            let mut is_harmed = false;
            match Dependence::ALL.iter().find(|known| known.as_str() == tag) {
                Some(Dependence::Certain) | None => is_harmed = true,
                Some(Dependence::Named) => is_harmed = names_column(1),
                Some(Dependence::NamedTwice) => is_harmed = names_column(2),
                Some(Dependence::Reader) => readers.push((object, definition.to_lowercase(), name)),
                Some(Dependence::Indexed) => dependents.is_indexed = true,
                Some(Dependence::Hidden) => dependents.missing_grant = Some(object.clone()),
            }
            if is_harmed {
                dependents.harmed.push(on_one_line(object));
                sources.push(name.clone());
            }
        }
        while let Some(source) = sources.pop() {
            let source = source.to_lowercase();
            let found = readers.extract_if(.., |(_, definition, _)| has_word(definition, &source));
            for (object, _, name) in found {
                dependents.harmed.push(on_one_line(object));
                sources.push(name.clone());
            }
        }
        dependents.harmed.sort();
        dependents.harmed.dedup();
        dependents
    }
}

/// Strings count too, because a dictionary or dynamic SQL has the name of its table in one.
fn has_word(text: &str, word: &str) -> bool {
    let is_in_word = |character: char| character.is_alphanumeric() || character == '_';
    let stands_alone = |(start, _)| {
        let (before, rest) = text.split_at(start);
        let (_, after) = rest.split_at(word.len());
        !before.ends_with(is_in_word) && !after.starts_with(is_in_word)
    };
    !word.is_empty() && text.match_indices(word).any(stands_alone)
}

/// Returns the first columns of a row. NULL is an empty text.
pub fn first_texts(row: Vec<Option<String>>) -> [String; 4] {
    let mut values = row.into_iter();
    std::array::from_fn(|_| values.next().flatten().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ColumnType;

    /// Returns the objects that depend on the column `total` of the table `sales`.
    fn harmed(rows: &[[&str; 4]]) -> Vec<String> {
        let column = TableColumn {
            name: "total".to_owned(),
            type_name: "int".to_owned(),
            column_type: ColumnType::Other,
            default: None,
            needs_value: false,
        };
        let rows = Vec::from_iter(rows.iter().map(|row| row.map(str::to_owned)));
        Dependents::from_rows(&rows, r#""shop"."Sales""#, &column, Grammar::Mysql).harmed
    }

    #[test]
    fn a_definition_counts_if_it_names_the_column_or_cannot_be_read() {
        let rows = [
            ["named", "a", r#"sum("Total")"#, ""],
            ["named", "b", "subtotal + 'total' -- total", ""],
            ["named", "c", r"if(status = \'paid\', 1, 0)", ""],
            ["named", "d", "", ""],
            ["named_twice", "e", "CREATE TABLE t (total int)", ""],
            ["named_twice", "f", "(total int CHECK (total > 0))", ""],
            ["certain", "g", "", ""],
            ["indexed", "h", "", ""],
        ];
        assert_eq!(harmed(&rows), ["a", "c", "d", "f", "g"]);
    }

    #[test]
    fn a_reader_counts_if_it_reaches_the_table_through_any_others() {
        let rows = [
            ["reader", "a", "SELECT * FROM second", "third"],
            ["reader", "b", "SELECT * FROM `First`", "second"],
            ["reader", "c", "SOURCE(TABLE 'sales')", "first"],
            ["reader", "d", "SELECT total FROM sales_2025", "other"],
            ["reader", "e", "SELECT * FROM merged", ""],
            ["certain", "f", "", "merged"],
        ];
        assert_eq!(harmed(&rows), ["a", "b", "c", "e", "f"]);
    }
}
