//! What a message does to the row that has its key (`jetsink init --existing-row`), and the
//! pipelines for which the user has that choice.

use jetsink_config::Settings;
use jetsink_message::envelope::bucket_of;
use jetsink_sinks_contract::sql::catalog::ExistingTable;

use super::proposal::MAX_FIELDS;
use super::text::Proposal;
use super::{ColumnProposer, has_builtin_columns};

/// The user's choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExistingRow {
    /// The row becomes the message: a mirror with the setting `key`.
    Replace,
    /// One of the choices that need statements in the setting `sql`.
    Partial(PartialWrite),
}

/// A way of writing that leaves some values of an existing row, or all, as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartialWrite {
    /// Inserts a missing row, and changes the columns for which the message has a field.
    Merge,
    /// Only inserts a missing row.
    Keep,
    /// Only changes the columns for which the message has a field.
    Update,
}

/// What a field with the value `null` means to [`PartialWrite::Merge`] and [`PartialWrite::Update`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplicitNull {
    /// The column keeps its value, as for an absent field.
    Keeps,
    /// The column is cleared, as in JSON Merge Patch.
    Clears,
}

/// Why a choice is not possible. Each text follows the flag with its value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChoiceObstacle {
    #[error("needs one table in PostgreSQL, MySQL or SQLite, and no sql of your own")]
    Sink,
    #[error("does not work with {0}; remove one of the two")]
    Setting(&'static str),
    #[error(
        "does not work for a key-value bucket, whose values are whole and can be deleted; use replace"
    )]
    Bucket,
    #[error("cannot apply the deletes of Debezium or of a transform; use replace")]
    Deletes,
    #[error("needs a table that exists; create it first, or check --table")]
    NoTable,
    #[error(
        "is for the tables of an application, and this table has jetsink's own columns; use replace"
    )]
    OwnTable,
    #[error(
        "needs a key, but the messages supply neither the table's primary key nor exactly one of its \
         unique indexes; name the columns with --key, and their fields with --column"
    )]
    NoKey,
    #[error(
        "finds no key, because a proposal matches at most {MAX_FIELDS} top-level fields, and the messages have \
         more; name the key with --key, and each column with --column"
    )]
    TooManyFields,
    #[error("finds no column {0} in the table; correct --column or --key")]
    UnknownColumn(String),
    #[error("finds no value for column {0} of the key; name its field with --column")]
    UnsuppliedKey(String),
    #[error("has nothing to change, because the messages supply only the key; add --column")]
    OnlyKey,
}

impl ExistingRow {
    pub const ALL: &'static [Self] = &[
        Self::Replace,
        Self::Partial(PartialWrite::Merge),
        Self::Partial(PartialWrite::Keep),
        Self::Partial(PartialWrite::Update),
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Replace => "replace",
            Self::Partial(PartialWrite::Merge) => "merge",
            Self::Partial(PartialWrite::Keep) => "keep",
            Self::Partial(PartialWrite::Update) => "update",
        }
    }
}

impl ColumnProposer {
    /// Returns the table, unless the pipeline can have no [`PartialWrite`]. `proposal` is that of
    /// its mirror, and `has_changes` says that the sample has events of Debezium.
    pub(super) fn table_for_partial_writes(
        &self,
        table: Option<&ExistingTable>,
        proposal: &Proposal,
        settings: &Settings,
        has_changes: bool,
    ) -> Result<ExistingTable, ChoiceObstacle> {
        let outline = &self.table;
        if !outline.supports_ledger || !outline.names_sql_table {
            return Err(ChoiceObstacle::Sink);
        }
        let conflicts = [
            ("delete_when", outline.has_delete_condition),
            ("rows", outline.rows.is_some()),
            ("add_columns", outline.adds_columns),
        ];
        if let Some((setting, _)) = conflicts.into_iter().find(|(_, is_set)| *is_set) {
            return Err(ChoiceObstacle::Setting(setting));
        }
        if bucket_of(&settings.consumer.stream).is_some() {
            return Err(ChoiceObstacle::Bucket);
        }
        if has_changes || settings.gate.transform.makes_deletes() {
            return Err(ChoiceObstacle::Deletes);
        }
        let table = table.ok_or(ChoiceObstacle::NoTable)?;
        let has_ledger = proposal.ledger.is_some() || settings.sink_facts().has_ledger();
        if has_builtin_columns(table) || !has_ledger {
            return Err(ChoiceObstacle::OwnTable);
        }
        Ok(table.clone())
    }
}
