//! Why an existing table would take no row, or wrong rows, with the proposed columns, and what could help.

use std::fmt;

use jetsink_message::proposal::column::ProposedColumn;

use super::proposal::MAX_FIELDS;

/// Why no working configuration can be proposed for a table.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableMisfit {
    #[error(
        "no column of table {0} is named like the whole path of a field, as buyer_name is for payload.buyer.name"
    )]
    NoColumn(String),
    #[error(
        "a proposal matches at most {MAX_FIELDS} top-level fields with table {0}, and the messages have more"
    )]
    TooManyFields(String),
    #[error(
        "table {table} needs a value for {}, which the messages do not supply{}",
        names_of(columns),
        hints_of(columns)
    )]
    Unsupplied {
        table: String,
        columns: Vec<UnsuppliedColumn>,
    },
    #[error(
        "the rows of table {table} seem to be in {}, which has the key and more of the columns than the top \
         level of the payload has",
        paths_of(objects)
    )]
    NestedRow {
        table: String,
        /// The size of the sample.
        messages: usize,
        /// The object with the most values first.
        objects: Vec<NestedRow>,
    },
}

/// An object within the payloads that can be the table's row.
#[derive(Debug, PartialEq, Eq)]
pub struct NestedRow {
    pub path: String,
    /// How many sampled messages have the key there.
    pub messages: usize,
    /// The columns that the object supplies.
    pub columns: Vec<ProposedColumn>,
}

/// A column that needs a value, and for which none is proposed.
#[derive(Debug, PartialEq, Eq)]
pub struct UnsuppliedColumn {
    pub name: String,
    pub(super) hint: Option<ValueHint>,
}

/// Where the value of a column may be.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ValueHint {
    /// The paths of the nested fields that have the column's name.
    NestedFields(Vec<String>),
    /// The path of the message's metadata that has the column's name.
    Metadata(String),
    /// For a time: the path of the only field with times that no column stores.
    TimeField(String),
    /// For a time that no field can supply.
    StoredAt,
}

impl UnsuppliedColumn {
    /// Returns the path of the value that is probably meant, if there is exactly one.
    pub fn probable_field(&self) -> Option<&str> {
        match &self.hint {
            Some(ValueHint::NestedFields(paths)) if paths.len() == 1 => {
                paths.first().map(String::as_str)
            }
            Some(ValueHint::TimeField(path)) => Some(path),
            Some(ValueHint::StoredAt) => Some("timestamp"),
            Some(ValueHint::NestedFields(_) | ValueHint::Metadata(_)) | None => None,
        }
    }

    /// Whether something in the messages has the column's name.
    pub(super) const fn has_namesake(&self) -> bool {
        matches!(
            self.hint,
            Some(ValueHint::NestedFields(_) | ValueHint::Metadata(_))
        )
    }
}

impl fmt::Display for ValueHint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NestedFields(paths) => write!(formatter, "did you mean {}?", paths.join(" or ")),
            Self::TimeField(path) => write!(formatter, "did you mean {path}?"),
            Self::StoredAt => formatter
                .write_str("the expression timestamp is the time at which NATS stored the message"),
            Self::Metadata(path) => write!(
                formatter,
                "the NATS message's own {path} would replace your application's values; to store it \
                 anyway, name {path} as the expression"
            ),
        }
    }
}

fn names_of(columns: &[UnsuppliedColumn]) -> String {
    let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
    names.join(", ")
}

fn hints_of(columns: &[UnsuppliedColumn]) -> String {
    let hint = |column: &UnsuppliedColumn| {
        Some(format!(" (for {}, {})", column.name, column.hint.as_ref()?))
    };
    columns.iter().filter_map(hint).collect()
}

fn paths_of(objects: &[NestedRow]) -> String {
    let paths: Vec<_> = objects.iter().map(|object| object.path.as_str()).collect();
    paths.join(" or ")
}
