//! Gives UUIDs and numbers one spelling (a *normal form*) in a key that is stored as text, so that
//! `1.0` and `1` share a row. Also builds the SQL that migrates an older table to that spelling
//! (docs/reference/tables.md#keys-in-text-columns).
//!
//! In a table whose rows have other spellings, normalizing would give their keys a second row. So
//! jetsink uses a form only in a table that has the form's *mark*: a constraint or index with a
//! known name. Inspecting the rows instead could take too long, and a single row from another
//! writer would switch the form off.

use jetsink_base::value::DataType;
use jetsink_diagnostics::{Code, Finding};

use super::column_type::ColumnType;
use super::deletes::Replacement;
use super::dialect::Dialect;
use super::existing::TableSchema;
use super::layout::{ColumnSource, LayoutColumn, TableLayout};
use super::sql::{list, quoted};

/// How many rows a check reads, so that it stays short.
const SAMPLE_ROWS: usize = 100_000;
const UUID_CHARACTERS: usize = 36;
/// A regular expression for a number whose fraction ends in a zero.
pub const PADDED_NUMBER: &str = "'^-?(0|[1-9][0-9]*)[.][0-9]*0$'";

/// A kind of value that has several spellings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NormalForm {
    /// In lower case, with hyphens.
    Uuids,
    /// Without an exponent, and without zeros at the end of a fraction.
    Numbers,
}

/// The SQL for normal forms, as one database spells it.
#[derive(Clone, Copy, Debug)]
pub struct KeySyntax {
    /// The condition that a column matches [`PADDED_NUMBER`].
    pub is_padded: fn(&str) -> String,
    /// The SQL that strips trailing zeros from a column, and then a trailing decimal point.
    pub without_padding: fn(&str) -> String,
    pub concat: fn(&[String]) -> String,
    /// A constraint that always holds, and has the mark in its text.
    pub constraint: fn(&str) -> String,
    /// Whether `ALTER TABLE` can add the constraint. If not, the mark is the name of an empty
    /// index.
    pub can_add_constraints: bool,
}

/// A search for keys in other spellings.
pub(crate) struct SpellingCheck {
    /// The query that counts such keys.
    pub(crate) query: String,
    /// What to report if the count is not 0.
    pub(crate) finding: Finding,
}

impl KeySyntax {
    pub const STANDARD: Self = Self {
        is_padded: |column| format!("{column} REGEXP {PADDED_NUMBER}"),
        without_padding: |column| {
            format!("trim(TRAILING '.' FROM trim(TRAILING '0' FROM {column}))")
        },
        concat: |parts| parts.join(" || "),
        constraint: |mark| format!("CONSTRAINT {mark} CHECK (1 = 1)"),
        can_add_constraints: true,
    };

    /// Returns the SQL expression for the column's value in the normal form.
    fn normalizing_sql(&self, form: NormalForm, column: &str) -> String {
        let column = quoted(column);
        let (condition, value) = match form {
            NormalForm::Numbers => ((self.is_padded)(&column), (self.without_padding)(&column)),
            NormalForm::Uuids => {
                let digits = format!("replace(lower({column}), '-', '')");
                let groups = [(1, 8), (9, 4), (13, 4), (17, 4), (21, 12)];
                let parts = groups.into_iter().flat_map(|(start, length)| {
                    [
                        "'-'".to_owned(),
                        format!("substr({digits}, {start}, {length})"),
                    ]
                });
                let parts: Vec<_> = parts.skip(1).collect();
                (format!("length({digits}) = 32"), (self.concat)(&parts))
            }
        };
        format!("CASE WHEN {condition} THEN {value} ELSE {column} END")
    }
}

impl NormalForm {
    const ALL: [Self; 2] = [Self::Uuids, Self::Numbers];

    /// Returns the forms whose marks are in this SQL, which defines a table.
    pub fn marked_in(definition: &str) -> Vec<Self> {
        let forms = Self::ALL.into_iter();
        forms
            .filter(|form| definition.contains(form.mark()))
            .collect()
    }

    const fn mark(self) -> &'static str {
        match self {
            Self::Uuids => "jetsink_normal_uuids",
            Self::Numbers => "jetsink_normal_numbers",
        }
    }

    /// Returns the form that a key column needs, if any. `type_name` and `storage` describe its
    /// type in the database.
    pub(super) fn of(column: &LayoutColumn, type_name: &str, storage: &ColumnType) -> Option<Self> {
        if *storage != ColumnType::Text {
            return None;
        }
        let can_be_json_number = matches!(column.source, ColumnSource::Computed(_))
            || (matches!(column.source, ColumnSource::Path(_)) && column.source.reads_content());
        match column.options.declared_type() {
            Some(DataType::Uuid) if holds_hyphenated_uuid(type_name) => Some(Self::Uuids),
            Some(DataType::Decimal(None) | DataType::Float) => Some(Self::Numbers),
            None | Some(DataType::Text) if can_be_json_number => Some(Self::Numbers),
            Some(_) | None => None,
        }
    }
}

/// Returns whether a text type is long enough for a UUID in its normal form.
pub(super) fn holds_hyphenated_uuid(type_name: &str) -> bool {
    let mut parts = type_name.split(['(', ')']);
    let length = parts.find_map(|part| part.parse::<usize>().ok());
    length.is_none_or(|length| length >= UUID_CHARACTERS)
}

impl Dialect<'_> {
    /// Returns the constraints that mark a new table, each with a comma before it. `type_name_of`
    /// gives the type of a column.
    pub(super) fn marks(
        &self,
        layout: &TableLayout,
        type_name_of: impl Fn(&LayoutColumn) -> String,
    ) -> String {
        let form_of = |column: &LayoutColumn| {
            let type_name = type_name_of(column);
            let storage = if type_name == self.syntax.text {
                ColumnType::Text
            } else {
                (self.column_type)(&type_name)
            };
            NormalForm::of(column, &type_name, &storage)
        };
        let needed: Vec<_> = layout.key_columns().filter_map(form_of).collect();
        let mut marks = String::new();
        for form in NormalForm::ALL
            .into_iter()
            .filter(|form| needed.contains(form))
        {
            marks.push_str(", ");
            marks.push_str(&(self.syntax.keys.constraint)(form.mark()));
        }
        marks
    }

    /// Returns a check for each form that the key needs and the table `name` lacks. `name` is
    /// quoted already.
    pub(crate) fn spelling_checks(
        &self,
        name: &str,
        table: Option<&TableSchema>,
        layout: &TableLayout,
    ) -> Vec<SpellingCheck> {
        let check = |form| {
            let table = table.filter(|table| !table.normal_forms.contains(&form))?;
            let needs_form = |column: &&LayoutColumn| {
                let found = table.column(&column.name);
                found.and_then(|found| NormalForm::of(column, &found.type_name, &found.column_type))
                    == Some(form)
            };
            let columns = layout.key_columns().filter(needs_form);
            let migration = KeyMigration {
                dialect: self,
                name,
                layout,
                form,
                columns: columns.map(|column| column.name.as_str()).collect(),
            };
            (!migration.columns.is_empty()).then(|| SpellingCheck {
                query: migration.query(),
                finding: migration.finding(),
            })
        };
        NormalForm::ALL.into_iter().filter_map(check).collect()
    }
}

/// The change of an existing table to one normal form.
struct KeyMigration<'a> {
    dialect: &'a Dialect<'a>,
    name: &'a str,
    layout: &'a TableLayout,
    form: NormalForm,
    /// The columns of the key that need the form.
    columns: Vec<&'a str>,
}

impl KeyMigration<'_> {
    /// Returns the query that counts the keys with other spellings, in a sample of the rows.
    fn query(&self) -> String {
        let key = list(self.layout.unique());
        let found = match self.form {
            NormalForm::Uuids => format!("WHERE {}", self.other_spelling_condition()),
            // `1.0` alone can be a string. Beside `1` it is probably a number.
            NormalForm::Numbers => format!("GROUP BY {} HAVING count(*) > 1", self.normal_key()),
        };
        format!(
            "SELECT count(*) FROM (SELECT 1 AS one FROM (SELECT DISTINCT {key} FROM \
             (SELECT {key} FROM {} LIMIT {SAMPLE_ROWS}) AS first_rows) AS first_keys {found}) AS found",
            self.name
        )
    }

    fn finding(&self) -> Finding {
        let (spellings, caution) = match self.form {
            NormalForm::Uuids => ("UUIDs in upper case or without hyphens", ""),
            NormalForm::Numbers => (
                "numbers in several spellings, such as 1 and 1.0",
                "unless these keys are strings in the messages, ",
            ),
        };
        Finding::warning(
            Code::SinkTable,
            format!(
                "column {} of table {} has {spellings}, and each spelling of a key gets its own row",
                self.columns.join(", "),
                self.name
            ),
            format!(
                "{caution}stop jetsink, and to keep the newest row of each key in one spelling, run: {}",
                self.sql()
            ),
        )
    }

    /// Returns the statements that keep the newest row of each key, normalize its spelling, and
    /// mark the table.
    fn sql(&self) -> String {
        let name = self.name;
        let differs = self.other_spelling_condition();
        let mark = self.mark();
        if matches!(self.dialect.replacement, Replacement::OnMerge) {
            // A column of the sorting key cannot be updated. The engine keeps the newest row.
            let values = self.map_columns(|column, normal| format!("{normal} AS {column}"));
            return format!(
                "INSERT INTO {name} SELECT * REPLACE ({}) FROM (SELECT * FROM {name} WHERE {differs}); \
                 DELETE FROM {name} WHERE {differs}; {mark};",
                values.join(", ")
            );
        }
        let key = list(self.layout.unique());
        let newest_first = self.layout.precedence().into_iter().map(|column| {
            let column = quoted(column);
            format!("{column} IS NULL, {column} DESC")
        });
        let ranked = format!(
            "SELECT {key}, row_number() OVER (PARTITION BY {} ORDER BY {}) AS jetsink_rank FROM {name}",
            self.normal_key(),
            newest_first.collect::<Vec<_>>().join(", ")
        );
        let assignments = self.map_columns(|column, normal| format!("{column} = {normal}"));
        format!(
            "BEGIN; DELETE FROM {name} WHERE ({key}) IN (SELECT {key} FROM ({ranked}) AS ranked WHERE jetsink_rank > 1); \
             UPDATE {name} SET {} WHERE {differs}; {mark}; COMMIT;",
            assignments.join(", ")
        )
    }

    /// Returns the statement that marks the table.
    fn mark(&self) -> String {
        let name = self.name;
        let syntax = &self.dialect.syntax.keys;
        let mark = self.form.mark();
        if syntax.can_add_constraints {
            return format!("ALTER TABLE {name} ADD {}", (syntax.constraint)(mark));
        }
        let index = format!("{}_{mark}\"", name.strip_suffix('"').unwrap_or(name));
        let key = list(self.layout.unique());
        format!("CREATE INDEX {index} ON {name} ({key}) WHERE 0")
    }

    /// Returns the condition that a row has another spelling.
    fn other_spelling_condition(&self) -> String {
        self.map_columns(|column, normal| format!("{column} <> {normal}"))
            .join(" OR ")
    }

    /// Returns the whole key in the normal form.
    fn normal_key(&self) -> String {
        let values = self.layout.unique().into_iter().map(|column| {
            if self.columns.contains(&column) {
                self.dialect.syntax.keys.normalizing_sql(self.form, column)
            } else {
                quoted(column)
            }
        });
        values.collect::<Vec<_>>().join(", ")
    }

    /// Calls `write` with each column that needs the form, and with its value in that form.
    fn map_columns(&self, write: fn(&str, &str) -> String) -> Vec<String> {
        let syntax = &self.dialect.syntax.keys;
        let columns = self.columns.iter();
        columns
            .map(|column| write(&quoted(column), &syntax.normalizing_sql(self.form, column)))
            .collect()
    }
}
