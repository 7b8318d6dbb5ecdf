//! The settings that `jetsink columns` proposes for a table, and their TOML, which the user appends
//! to a configuration file.

use jetsink_base::text::on_one_line;
use jetsink_config as config;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::ExistingTable;

use super::column_lines::ColumnLines;
use super::erasures::ErasedValues;
use super::existing_row::{ChoiceObstacle, ExplicitNull, PartialWrite};
use super::misfit::TableMisfit;
use super::setting::{Layout, Setting};
use super::statements::{ProposedStatements, StatementTarget};

/// Explains the setting `ledger` in a file.
pub(crate) const LEDGER_PURPOSE: &str = "jetsink records the applied messages in this table";

/// The columns of a table, and the other settings of the sink that they need.
#[derive(Debug, Default)]
pub struct Proposal {
    /// The columns of the setting `key`. Empty if none is proposed.
    pub key: Vec<String>,
    /// The proposed name of a ledger, the table that lists the applied messages.
    pub(crate) ledger: Option<String>,
    /// Whether the table needs `follow_source`, because `columns` has only the key.
    pub(crate) follows_source: bool,
    /// The columns of an existing table for which the messages have values.
    pub supplied_columns: Vec<String>,
    /// Whether each item of the payload gets a row.
    pub(super) has_rows: bool,
    /// An alternative to `columns`, for the case that the setting `rows` cannot be appended.
    pub(super) without_rows: Option<ColumnLines>,
    /// Says where the columns come from.
    pub heading: String,
    /// The lines of the section `columns`.
    pub columns: ColumnLines,
    /// The paths of all sampled fields.
    pub(super) known_fields: Vec<String>,
    /// The configured columns to which the sample adds options, such as a type or a unit.
    pub(crate) completed: Vec<ProposedColumn>,
    /// What the user should know before the first run.
    pub notes: Vec<String>,
    /// The table, if it exists.
    pub table: Option<ExistingTable>,
    /// Whether SQL must give the table the columns by which jetsink recognizes messages.
    pub(crate) lacks_own_columns: bool,
    pub misfit: Option<TableMisfit>,
    /// Whether the payloads have so many fields that none is matched with an existing table.
    pub(super) has_too_many_fields: bool,
    /// The values that the sample's own messages would erase, because of `key`.
    pub erased: Option<ErasedValues>,
    /// Whether the table is an application's mirror, and nobody has said what an absent field means.
    pub(super) is_undecided: bool,
    /// What [`statements`](Self::statements) needs. `None` unless it is the result of a sample.
    pub(super) target: Option<Result<StatementTarget, ChoiceObstacle>>,
}

impl Proposal {
    /// Returns the settings that write the same columns in another way than a mirror does.
    pub fn statements(
        &self,
        write: PartialWrite,
        null: ExplicitNull,
    ) -> Result<ProposedStatements, ChoiceObstacle> {
        match &self.target {
            Some(Ok(target)) => target.statements(write, null, self),
            Some(Err(obstacle)) => Err(obstacle.clone()),
            None => Err(ChoiceObstacle::NoTable),
        }
    }

    /// Returns why the proposal has no key.
    pub const fn missing_key(&self) -> ChoiceObstacle {
        if self.has_too_many_fields {
            ChoiceObstacle::TooManyFields
        } else {
            ChoiceObstacle::NoKey
        }
    }

    /// Returns the note for [`lacks_own_columns`](Self::lacks_own_columns).
    pub fn own_columns_note(&self) -> Option<String> {
        let table = self.table.as_ref().filter(|_| self.lacks_own_columns)?;
        Some(format!(
            "table {} lacks jetsink's own columns; jetsink check --connect prints the SQL that adds them",
            table.name
        ))
    }

    /// Returns the proposed columns together with those of the `configured` table, which win.
    pub fn all_columns(&self, configured: &TableOutline) -> Vec<ProposedColumn> {
        let mut columns: Vec<_> = self.columns.columns().cloned().collect();
        for column in configured_columns(configured).chain(self.completed.clone()) {
            match columns.iter_mut().find(|other| other.name == column.name) {
                Some(other) => *other = column,
                None => columns.push(column),
            }
        }
        columns
    }

    /// Returns the proposal for a file that the user has edited, and that has the `configured` columns.
    /// A column that is unchanged keeps its remark.
    pub fn as_edited(&self, configured: &TableOutline, table: Option<ExistingTable>) -> Self {
        let is_unchanged = |ours: &&ProposedColumn| {
            let without_remark = ProposedColumn {
                remark: None,
                ..(*ours).clone()
            };
            configured_columns(configured).any(|theirs| theirs == without_remark)
        };
        Self {
            completed: self
                .columns
                .columns()
                .filter(is_unchanged)
                .cloned()
                .collect(),
            table,
            ..Self::default()
        }
    }

    /// Whether the proposal has columns for fields besides the `configured` columns.
    pub fn adds_fields_to(&self, configured: &TableOutline) -> bool {
        let is_added = |column: &ProposedColumn| {
            column.from.starts_with("payload")
                && configured
                    .values
                    .iter()
                    .all(|(name, _)| *name != column.name)
        };
        !configured.values.is_empty() && self.columns.columns().any(is_added)
    }

    /// Returns the settings that the proposed columns need: any of `rows`, `key`, `ledger` and
    /// `existing_row`.
    pub fn settings(&self) -> Vec<Setting> {
        let mut settings = Vec::new();
        let mut add = |setting: Setting, purpose| {
            settings.push(setting.with_remark(purpose).with_layout(Layout::Names));
        };
        if self.has_rows {
            add(Setting::new("rows", "payload"), "a row for each item");
        }
        if !self.key.is_empty() {
            let purpose = "a newer message replaces the row of its key";
            add(Setting::new("key", self.key.clone()), purpose);
        }
        if let Some(ledger) = &self.ledger {
            add(Setting::new("ledger", ledger.as_str()), LEDGER_PURPOSE);
        }
        if self.is_undecided {
            let purpose = "a message that lacks the field of a stored value becomes a dead letter";
            add(Setting::new("existing_row", "undecided"), purpose);
        }
        settings
    }

    /// Returns the setting `known_fields`, if this sink has it.
    pub fn known_fields(&self, sink: &str) -> Option<Setting> {
        if self.known_fields.is_empty() || !config::is_key(&format!("sink.{sink}.known_fields")) {
            return None;
        }
        let setting = Setting::new("known_fields", self.known_fields.clone())
            .with_remark("other fields are new, and get reported; this list stores nothing");
        Some(setting.with_layout(Layout::WrappedNames))
    }

    /// Returns the TOML to append to a file whose last section is `[sink.<sink>]`.
    pub fn text(&self, sink: &str) -> String {
        let mut text = String::new();
        for setting in self.settings() {
            let (assignment, purpose) = (setting.assignment(), setting.remark.unwrap_or_default());
            text.push_str(&format!("{assignment}  # in [sink.{sink}]: {purpose}\n"));
        }
        if !text.is_empty() {
            text.insert(0, '\n');
        }
        text + &self.section(sink, &self.columns)
    }

    /// Returns the TOML to append to a file that ends in another section, where the sink's settings
    /// would be misplaced. Also returns those settings, for the user to add by hand.
    pub fn text_without_settings(&self, sink: &str) -> (String, Vec<Setting>) {
        match &self.without_rows {
            Some(columns) => (self.section(sink, columns), Vec::new()),
            None => (self.section(sink, &self.columns), self.settings()),
        }
    }

    fn section(&self, sink: &str, columns: &ColumnLines) -> String {
        let heading = on_one_line(&self.heading);
        format!("\n# {heading}\n[sink.{sink}.columns]\n{columns}")
    }
}

/// Returns the columns that the configuration has already.
pub(super) fn configured_columns(table: &TableOutline) -> impl Iterator<Item = ProposedColumn> {
    let values = table.values.iter();
    values
        .map(|(name, value)| ProposedColumn::new(name, &value.to_string(), table.options_of(name)))
}
