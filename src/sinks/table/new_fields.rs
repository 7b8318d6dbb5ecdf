//! Refuses a message with a *new field* for a column that jetsink does not write. A field is new if
//! the setting `known_fields` exists and lacks it, and no setting reads it.
//!
//! Storing the field would let a publisher choose columns, and ignoring it would lose its value. The
//! encoder notes the new fields of each row, and the converter, which knows the table, compares them.

use std::borrow::Cow;

use jetsink_base::json::Members;
use jetsink_disposition::Refusal;
use jetsink_message::expression::{Operand, RowExpression};
use jetsink_message::proposal::names::{is_field_name, letters_of, toml_key, toml_string};
use jetsink_message::record::{FieldPath, FieldTree, PathStep, child_path, follow};

use super::existing::{TableColumn, TableSchema};
use super::rows::BatchRows;
use super::settings::TableSettings;

/// A proposal matches no deeper field with a column either.
const MAX_DEPTH: usize = 3;

/// The fields that are not new.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownFields {
    payload: FieldTree,
    item: FieldTree,
    /// The columns' fields in the payload, each with the letters of its keys.
    stored: Vec<(String, FieldPath)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewField {
    path: String,
    /// The letters of its keys, which a column's name must have to match.
    letters: String,
}

/// The columns of a table that jetsink does not write, and that the database does not generate.
#[derive(Debug, Default)]
pub(super) struct UnwrittenColumns {
    /// The letters and the name of each column.
    columns: Vec<(String, String)>,
    /// The table is written by the setting `sql`.
    has_statements: bool,
}

impl KnownFields {
    /// Returns `None` if no field counts as new.
    pub(super) fn of(settings: &TableSettings) -> Option<Self> {
        let mapping = &settings.mapping;
        let values = settings.values();
        // A column that is added to such a table can be filled from its rows.
        let keeps_everything = settings.ledger().is_none()
            && (values.is_empty() || values.values().any(RowExpression::is_whole_content));
        if mapping.known_fields.is_empty() || keeps_everything {
            return None;
        }
        let stored = settings.columns.values().filter_map(|path| {
            let keys = path.payload_steps()?.iter().map(|step| match step {
                PathStep::Field(key) => Some(key.as_str()),
                PathStep::Item(_) => None,
            });
            let keys: Vec<_> = keys.collect::<Option<_>>()?;
            Some((letters_of(&keys.join("_")), path.clone()))
        });
        let mut known = Self {
            stored: stored.collect(),
            ..Self::default()
        };
        let listed = mapping.known_fields.iter();
        let listed = listed.filter_map(|path| RowExpression::parse(path).ok());
        let others = [mapping.rows.clone(), mapping.delete_when.clone()];
        let expressions = listed
            .chain(values.into_values())
            .chain(others.into_iter().flatten());
        for read in expressions.flat_map(|expression| expression.outline().reads) {
            let (tree, steps) = match &read.operand {
                Operand::Message(path) => (&mut known.payload, path.payload_steps()),
                Operand::Item(path) => (&mut known.item, path.steps()),
            };
            if let Some(steps) = steps.filter(|steps| !steps.is_empty()) {
                tree.add(steps);
            }
        }
        Some(known)
    }

    /// # Errors
    /// A new field has taken the place of a column's field, as `Email` can take that of `email`.
    pub(super) fn new_in_payload(&self, payload: &str) -> Result<Vec<NewField>, Refusal> {
        let found = new_fields(&self.payload, "payload", payload);
        for NewField { path, letters } in &found {
            let is_replaced = |(other, old): &&(String, FieldPath)| {
                other == letters
                    && follow(payload, old.payload_steps().unwrap_or_default()).is_none()
            };
            if let Some((_, old)) = self.stored.iter().find(is_replaced) {
                let value = toml_string(path);
                return Err(Refusal::by_sink(format!(
                    "the message has the new field {path} in place of {old}; to store it, add a transform rule with \
                     when = {} and set = {{ {} = {value} }}; to ignore it, add {value} to known_fields",
                    toml_string(&format!("coalesce({path}, null) != null")),
                    toml_string(&old.to_string())
                )));
            }
        }
        Ok(found)
    }

    pub(super) fn new_in_item(&self, item: &str) -> Vec<NewField> {
        new_fields(&self.item, "item", item)
    }
}

fn new_fields(known: &FieldTree, root: &str, object: &str) -> Vec<NewField> {
    let mut found = Vec::new();
    known.visit_others(object, &mut |keys, value| {
        add_with_inner_fields(root, keys, value, &mut found);
    });
    found
}

/// A new object `buyer` can be meant for the column `buyer`, or its field `name` for `buyer_name`.
fn add_with_inner_fields(root: &str, keys: &[Cow<'_, str>], json: &str, found: &mut Vec<NewField>) {
    // `known_fields` lists no keys that look like data.
    if json == "null" || keys.len() > MAX_DEPTH || !keys.iter().all(|key| is_field_name(key)) {
        return;
    }
    found.push(NewField {
        path: (keys.iter()).fold(root.to_owned(), |path, key| child_path(&path, key)),
        letters: letters_of(&keys.join("_")),
    });
    for (key, value) in Members::of(json).map_while(|member| Some((member.name()?, member.value))) {
        add_with_inner_fields(root, &[keys, &[key]].concat(), value, found);
    }
}

impl NewField {
    pub(super) const fn size(&self) -> usize {
        size_of::<Self>() + self.path.len() + self.letters.len()
    }
}

impl UnwrittenColumns {
    pub(super) fn of(table: &TableSchema, is_written: impl Fn(&str) -> bool) -> Self {
        let columns = table.columns.iter();
        let columns = columns.filter(|column| !is_written(&column.name));
        let columns = columns.filter(|column| !is_generated(column, table));
        Self {
            columns: columns
                .map(|column| (letters_of(&column.name), column.name.clone()))
                .collect(),
            has_statements: false,
        }
    }

    pub(super) const fn of_statements(mut self) -> Self {
        self.has_statements = true;
        self
    }

    /// # Errors
    /// A new field of the row has the name of one of the columns.
    pub(super) fn check(&self, rows: &BatchRows, row: usize) -> Result<(), Refusal> {
        let with_column = |field: &NewField| {
            let mut columns = self.columns.iter();
            let (_, column) = columns.find(|(letters, _)| *letters == field.letters)?;
            Some(self.refusal(&field.path, column))
        };
        let refusal = rows.new_fields(row).iter().find_map(with_column);
        refusal.map_or(Ok(()), Err)
    }

    fn refusal(&self, path: &str, column: &str) -> Refusal {
        let (name, value) = (toml_key(column), toml_string(path));
        let statements = if self.has_statements {
            ", and the column to the statements in sql"
        } else {
            ""
        };
        Refusal::by_sink(format!(
            "the new field {path} matches column {column}, which jetsink does not write; to store the field, \
             add {name} = {value} to columns{statements}; to ignore it, add {value} to known_fields"
        ))
    }
}

fn is_generated(column: &TableColumn, table: &TableSchema) -> bool {
    let name = &column.name;
    table.generated_columns.contains(name)
        || table.identity_columns.contains(name)
        || table.auto_increment_columns.contains(name)
        || table.rowid_alias.as_ref() == Some(name)
        || (table.primary_key.contains(name) && column.default.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &str = "columns = { id = 'payload.id', total = 'payload.net * 2' }";

    fn known(lines: &str) -> Option<KnownFields> {
        KnownFields::of(&toml::from_str(lines).unwrap())
    }

    #[test]
    fn a_field_is_new_unless_it_is_listed_read_null_or_data() {
        let lines = format!("{COLUMNS}\nknown_fields = ['payload.note', 'payload.buyer.name']");
        let payload = r#"{"id":1,"net":2,"note":{"a":1},"gone":null,"ann@example.org":1,
            "buyer":{"name":"n","isVip":true},"ship":{"City":"c","zip":null},"tags":[{"a":1}]}"#;
        let found = known(&lines).unwrap().new_in_payload(payload).unwrap();
        let found = found.iter().map(|field| (&*field.path, &*field.letters));
        assert_eq!(
            Vec::from_iter(found),
            [
                ("payload.buyer.isVip", "buyerisvip"),
                ("payload.ship", "ship"),
                ("payload.ship.City", "shipcity"),
                ("payload.tags", "tags"),
            ]
        );
    }

    #[test]
    fn another_spelling_is_refused_only_in_place_of_a_stored_field() {
        let known = known(&format!("{COLUMNS}\nknown_fields = ['payload.note']")).unwrap();
        let refusal = known.new_in_payload(r#"{"ID":1}"#).unwrap_err();
        assert!(refusal.detail.contains("payload.ID in place of payload.id"));
        for harmless in [r#"{"id":1,"ID":2}"#, r#"{"Note":1}"#] {
            assert!(known.new_in_payload(harmless).is_ok(), "{harmless}");
        }
    }

    #[test]
    fn no_field_is_new_without_the_list_or_where_a_fill_can_add_it() {
        let whole = "known_fields = ['payload.id']\ncolumns.all = 'payload'";
        assert!(known(COLUMNS).is_none());
        assert!(known(whole).is_none());
        assert!(known(&format!("{whole}\nledger = 'l'")).is_some());
    }
}
