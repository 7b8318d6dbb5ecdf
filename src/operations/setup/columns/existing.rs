//! Proposes the settings `columns`, `key` and `ledger` for a table that already exists.
//!
//! Each column is matched by name with a field of the sampled messages. jetsink must also recognize
//! redelivered messages. It does so by its own bookkeeping columns if the table has them. Otherwise
//! the proposal adds a *ledger*, a separate table that lists the applied messages.

use jetsink_base::text::{counted, shell_word};
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_message::expression::RowExpression;
use jetsink_message::proposal::column::{ColumnSyntax, ProposedColumn};
use jetsink_message::proposal::names::{letters_of, snake_case};
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::{
    ColumnContent, ColumnFallback, ExistingColumn, ExistingTable,
};
use jetsink_sinks_contract::sql::repair::IDENTITY_COLUMNS;

use super::lines::NewColumn;
use super::misfit::{TableMisfit, UnsuppliedColumn, ValueHint};
use super::proposal::MessageSample;
use super::replica;
use super::supply::{SuppliedValue, SuppliedValues};
use super::text::Proposal;
use super::types::with_reading_of;

/// The columns by which jetsink finds the newer message in a table with a key.
const VERSION_COLUMNS: [&str; 2] = ["stream_sequence", "stream_created"];
/// A ledger's name includes at most this much of the table's name. That keeps the names of the
/// ledger's two tables within PostgreSQL's limit of 63 bytes.
const MAX_TABLE_BYTES_IN_LEDGER: usize = 40;

/// Matches a sample of messages with the table that is to store them.
pub(super) struct TableFit<'a> {
    pub(super) sample: &'a MessageSample,
    /// The table settings that the configuration already has.
    pub(super) outline: &'a TableOutline,
    /// The table as the database describes it.
    pub(super) table: &'a ExistingTable,
    /// Whether the stream is a key-value bucket.
    pub(super) is_bucket: bool,
    /// Whether the configuration names a ledger.
    pub(super) has_ledger: bool,
    /// Whether the table may get `follow_source`, since it is a copy of the events' source.
    pub(super) may_follow_source: bool,
    /// Whether the user has chosen what happens to an existing row. That asks for a key, so a few
    /// messages without it do not count.
    pub(super) has_row_choice: bool,
}

/// A column, and the value that the messages supply for it.
type SuppliedColumn<'a> = (&'a ExistingColumn, SuppliedValue<'a>);

impl<'a> TableFit<'a> {
    /// Builds the proposal. `ledger` is the name to use if the table needs a ledger.
    pub(super) fn propose(&self, ledger: String) -> Proposal {
        let lines = self
            .sample
            .lines(self.outline, self.is_bucket)
            .into_columns();
        let has_rows = self.outline.rows.is_some();
        let mut values = SuppliedValues::new(self.sample, &lines, has_rows, self.is_bucket);
        if self.has_columns_of_jetsink() {
            values.add_whole_content(has_rows);
        }
        let mut supplied_columns = self.supplied_columns(&values);
        let natural_key = self.natural_key(&supplied_columns);
        let key = match natural_key {
            Some((generated, unique)) => {
                supplied_columns.retain(|(column, _)| column.name != *generated);
                self.may_get_key().then(|| vec![unique.clone()])
            }
            None => self.key(&supplied_columns),
        };
        let key = key.unwrap_or_default();
        let nested_row = self.nested_row(&key, &supplied_columns);
        let withheld_columns: Vec<_> = supplied_columns
            .extract_if(.., |column| self.withholds(column, &key))
            .collect();
        let is_mirror = self.uses_ledger() && !(key.is_empty() && self.outline.key.is_empty());
        let mut proposal = Proposal {
            key,
            ledger: self.needs_ledger().then_some(ledger),
            misfit: nested_row.or_else(|| self.misfit(&supplied_columns, &values)),
            has_too_many_fields: self.sample.body.has_too_many_fields,
            completed: self.completed_columns(is_mirror),
            lacks_own_columns: !self.uses_ledger() && !self.has_columns_of_jetsink(),
            is_undecided: is_mirror && !self.has_row_choice && !self.has_whole_rows(),
            follows_source: self.may_follow_source && self.needs_ledger(),
            supplied_columns: supplied_columns
                .iter()
                .map(|(column, _)| column.name.clone())
                .collect(),
            ..Proposal::default()
        };
        // Without the types, a dropped table would come back with columns of text.
        let mut columns = supplied_columns.iter();
        let names_types =
            self.has_columns_of_jetsink() && columns.all(|(column, _)| column.sql.has_usual_type);
        for (column, value) in &supplied_columns {
            let is_key =
                proposal.key.contains(&column.name) || self.outline.key.contains(&column.name);
            if proposal.follows_source && !is_key {
                continue;
            }
            let mut options = self.options(column, value);
            if names_types && options.data_type.is_none() {
                options.data_type.clone_from(&column.sql.parameter_type);
            }
            // A field that all sampled messages have can be absent later.
            options.use_default |= !is_key && self.has_plain_default(column, value);
            let column = ProposedColumn::new(&column.name, &value.path, options);
            proposal.columns.add(column);
        }
        for name in IDENTITY_COLUMNS {
            if self.belongs_to_application(name) && !self.stores_value(name) {
                let options = ColumnOptions::default();
                let column = ProposedColumn::new(&other_name(name), name, options);
                proposal.columns.add(column);
            }
        }
        if proposal.follows_source {
            proposal.notes = replica::differences(self.sample, self.table, self.outline);
        } else {
            self.list_withheld_columns(&withheld_columns, &mut proposal);
            self.list_unstored_fields(&lines, &supplied_columns, &mut proposal);
        }
        if let Some((generated, unique)) = natural_key {
            proposal.notes.push(format!(
                "the database generates {generated}, because the unique column {unique} takes the field of that name; to \
                 write {generated} too, name it with --column"
            ));
        }
        let primary_key = &self.table.primary_key;
        if self.may_get_key()
            && proposal.key != *primary_key
            && self.has_primary_key(&supplied_columns)
        {
            proposal.notes.push(format!(
                "some messages lack the primary key of table {}, so it is not the key; with --key {}, \
                 these messages become dead letters",
                self.table.name,
                shell_word(&primary_key.join(","))
            ));
        }
        proposal
    }

    /// Whether an application's column has a default that stands for an absent field. Generated
    /// numbers and the defaults of a source table's copy do not.
    fn has_plain_default(&self, column: &ExistingColumn, value: &SuppliedValue<'_>) -> bool {
        column.fallback == ColumnFallback::Default
            && !(column.sql.is_auto_increment || column.sql.is_identity)
            && value.field.is_some()
            && self.uses_ledger()
            && !self.sample.has_changes
    }

    /// Whether each message is known to have the whole state of its key.
    const fn has_whole_rows(&self) -> bool {
        self.is_bucket || self.sample.has_changes
    }

    /// Returns a primary key that the database generates, and the unique column to which the user has
    /// given the field of its name. That field is then no number of the table's own.
    fn natural_key(
        &self,
        supplied_columns: &[SuppliedColumn<'_>],
    ) -> Option<(&'a String, &'a String)> {
        let name = only(&self.table.primary_key)?;
        let (column, value) = supplied_columns
            .iter()
            .find(|(column, _)| column.name == *name)?;
        let is_generated = column.sql.is_auto_increment
            || column.sql.is_identity
            || column.fallback == ColumnFallback::Default;
        let is_chosen = self.is_configured(name) || self.outline.key.contains(name);
        if !is_generated || is_chosen || self.sample.has_changes {
            return None;
        }
        let takes_field = |unique: &&String| {
            let mut values = self.outline.values.iter();
            values.any(|(name, from)| name == *unique && from.to_string() == value.path)
        };
        let indexes = self.table.unique_indexes.iter();
        let unique = indexes.filter_map(|index| only(index)).find(takes_field)?;
        Some((name, unique))
    }

    /// Returns the nested objects that can have the rows, unless the user has chosen the key's values.
    fn nested_row(
        &self,
        proposed_key: &[String],
        supplied_columns: &[SuppliedColumn<'_>],
    ) -> Option<TableMisfit> {
        let keys = [&self.outline.key, proposed_key, &self.table.primary_key];
        let key = keys.into_iter().find(|key| !key.is_empty())?;
        let has_other_rows =
            self.sample.has_changes || self.is_bucket || self.outline.rows.is_some();
        if has_other_rows || key.iter().any(|name| self.is_configured(name)) {
            return None;
        }
        let fields = supplied_columns
            .iter()
            .filter(|(_, value)| value.field.is_some());
        let nested = &self.sample.nested_objects;
        let mut objects = nested.rows_for(self.table, key, fields.count());
        for object in &mut objects {
            object
                .columns
                .retain(|column| !self.is_configured(&column.name));
        }
        (!objects.is_empty()).then(|| TableMisfit::NestedRow {
            table: self.table.name.clone(),
            messages: self.sample.messages(),
            objects,
        })
    }

    /// Returns the configured columns whose plain paths need a `unit` or a `format`. In a mirror, a
    /// time of creation that comes from NATS gets `insert_only`, because each update would change it.
    fn completed_columns(&self, is_mirror: bool) -> Vec<ProposedColumn> {
        let complete = |(name, value): &(String, RowExpression)| {
            let path = value.as_path()?.to_string();
            let field = self.sample.result_of(value);
            let mut supplied = SuppliedValue::of_message(name, &path);
            supplied.field = Some(&field);
            let sampled = self.options(self.table.column(name)?, &supplied);
            let written = self.outline.options_of(name);
            let mut options = with_reading_of(&sampled, &written);
            options.insert_only |=
                is_mirror && path == "timestamp" && letters_of(name).starts_with("creat");
            (options != written).then(|| ProposedColumn::new(name, &path, options))
        };
        self.outline.values.iter().filter_map(complete).collect()
    }

    /// Whether the table's column with this name of an identity column is for a value of the
    /// application, as `timestamp` is in a table of logs. jetsink's value then needs another column.
    fn belongs_to_application(&self, name: &str) -> bool {
        if self.uses_ledger() || self.table.column(name).is_none() {
            return false;
        }
        if self.table.column(&other_name(name)).is_some() {
            return true;
        }
        let mut fields = self.sample.body.children.iter();
        let has_field = fields.any(|(field, _)| letters_of(field) == letters_of(name));
        !self.has_columns_of_jetsink() && (has_field || self.is_configured(name))
    }

    /// Whether a configured column stores the value of the message that has this name.
    fn stores_value(&self, name: &str) -> bool {
        let mut values = self.outline.values.iter();
        values.any(|(_, value)| value.to_string() == name)
    }

    /// Returns the table's columns for which the messages have a value, each with that value.
    fn supplied_columns(&self, values: &SuppliedValues<'a>) -> Vec<SuppliedColumn<'a>> {
        let bucket_key = self.bucket_key(values);
        let pair = |column: &'a ExistingColumn| {
            let value = if bucket_key == Some(&column.name) {
                SuppliedValue::of_message(&column.name, "kv_key")
            } else {
                values.find(&column.name)?.clone()
            };
            Some((column, value))
        };
        let columns = self.table.columns.iter();
        columns
            .filter(|column| self.accepts_message_value(column))
            .filter_map(pair)
            .collect()
    }

    /// Whether a column gets no value although metadata has its name. With a key, the metadata would
    /// replace what the application has written, such as the subject of a ticket.
    fn withholds(&self, (column, value): &SuppliedColumn<'_>, proposed_key: &[String]) -> bool {
        let key = [proposed_key, &self.outline.key].concat();
        value.is_metadata()
            && !key.is_empty()
            && !key.contains(&column.name)
            && !self.is_configured(&column.name)
            && !self.has_columns_of_jetsink()
    }

    /// Chooses the column that stores the key of a key-value bucket. Its value must come from the
    /// subject and not from a field, because a delete has no body.
    fn bucket_key(&self, values: &SuppliedValues<'_>) -> Option<&'a String> {
        if !self.is_bucket || self.outline.rows.is_some() {
            return None;
        }
        let table = self.table;
        // Avoid a column whose values the database generates, such as an auto-increment id.
        let takes_key = |name: &&String| {
            let holds_names = table.column(name).is_some_and(|column| {
                matches!(column.content, ColumnContent::Text | ColumnContent::Uuid)
                    && column.fallback != ColumnFallback::Default
            });
            holds_names || values.find(name).is_some()
        };
        let column = if self.outline.key.is_empty() {
            let indexes = [&table.primary_key]
                .into_iter()
                .chain(&table.unique_indexes);
            indexes.filter_map(|index| only(index)).find(takes_key)
        } else {
            only(&self.outline.key)
        };
        column.filter(|name| *name != "subject")
    }

    /// Whether the table has these columns of jetsink, under their own or configured names.
    fn has_all(&self, names: &[&str]) -> bool {
        let has = |name: &&str| self.table.column(name).is_some() || self.stores_value(name);
        names.iter().all(has)
    }

    fn has_columns_of_jetsink(&self) -> bool {
        let are_of_source = self.may_follow_source && self.sample.has_field("stream_sequence");
        !are_of_source && (self.has_all(&IDENTITY_COLUMNS) || self.has_all(&VERSION_COLUMNS))
    }

    fn needs_ledger(&self) -> bool {
        let is_possible = self.outline.supports_ledger && self.outline.rows.is_none();
        is_possible && !self.has_ledger && !self.has_columns_of_jetsink()
    }

    fn uses_ledger(&self) -> bool {
        self.has_ledger || self.needs_ledger()
    }

    /// Whether a message may supply the column: the database does not compute it, and it is not one
    /// of jetsink's bookkeeping columns.
    fn accepts_message_value(&self, column: &ExistingColumn) -> bool {
        let name = column.name.as_str();
        let is_of_jetsink = match name {
            _ if self.uses_ledger() => false,
            _ if IDENTITY_COLUMNS.contains(&name) && self.belongs_to_application(name) => false,
            "item_index" => self.outline.rows.is_some(),
            "deleted" | "jetsink_timestamp" => self.has_all(&VERSION_COLUMNS),
            _ if self.has_all(&VERSION_COLUMNS) => VERSION_COLUMNS.contains(&name),
            _ => IDENTITY_COLUMNS.contains(&name),
        };
        !is_of_jetsink && column.fallback != ColumnFallback::Computed
    }

    fn is_configured(&self, column: &str) -> bool {
        self.outline.values.iter().any(|(name, _)| name == column)
    }

    fn may_get_key(&self) -> bool {
        self.outline.key.is_empty() && (self.uses_ledger() || self.has_all(&VERSION_COLUMNS))
    }

    /// Whether at least some messages have a value for each column of the primary key.
    fn has_primary_key(&self, supplied_columns: &[SuppliedColumn<'_>]) -> bool {
        let is_supplied = |name: &String| {
            let mut columns = supplied_columns.iter();
            self.is_configured(name) || columns.any(|(column, _)| column.name == *name)
        };
        let key = &self.table.primary_key;
        !key.is_empty() && key.iter().all(is_supplied)
    }

    /// Proposes the setting `key`: the primary key if the messages supply all its columns, or else
    /// the only unique index that they supply. Returns `None` if a key is configured or none is
    /// usable.
    fn key(&self, supplied_columns: &[SuppliedColumn<'_>]) -> Option<Vec<String>> {
        if !self.may_get_key() {
            return None;
        }
        let is_supplied = |name: &String| {
            let pair = supplied_columns
                .iter()
                .find(|(column, _)| column.name == *name);
            self.is_configured(name)
                || pair.is_some_and(|(column, value)| {
                    value.is_always_set || column.fallback == ColumnFallback::Error
                })
        };
        let is_complete = |index: &Vec<String>| !index.is_empty() && index.iter().all(is_supplied);
        if is_complete(&self.table.primary_key)
            || (self.has_row_choice && self.has_primary_key(supplied_columns))
        {
            return Some(self.table.primary_key.clone());
        }
        // A delete of Debezium has real values only in the primary key.
        if self.sample.has_changes {
            return None;
        }
        let mut indexes = self.table.unique_indexes.clone();
        indexes.retain(is_complete);
        only(&indexes).cloned()
    }

    /// Returns why the table would accept no row: no column matches, or a required column has no
    /// value.
    fn misfit(
        &self,
        supplied_columns: &[SuppliedColumn<'_>],
        values: &SuppliedValues<'_>,
    ) -> Option<TableMisfit> {
        let is_unsupplied = |column: &&ExistingColumn| {
            (column.fallback == ColumnFallback::Error || self.outline.key.contains(&column.name))
                && self.accepts_message_value(column)
                && !self.is_configured(&column.name)
                && !supplied_columns
                    .iter()
                    .any(|(paired, _)| paired.name == column.name)
        };
        let columns = self.table.columns.iter().filter(is_unsupplied);
        let columns: Vec<_> = columns
            .map(|column| UnsuppliedColumn {
                name: column.name.clone(),
                hint: hint(&column.name, supplied_columns, values)
                    .or_else(|| self.time_hint(column, supplied_columns, values)),
            })
            .collect();
        let table = self.table.name.clone();
        let has_hint = columns.iter().any(UnsuppliedColumn::has_namesake);
        let has_no_column =
            supplied_columns.is_empty() && self.outline.values.is_empty() && !has_hint;
        if self.sample.body.has_too_many_fields && (has_no_column || !columns.is_empty()) {
            return Some(TableMisfit::TooManyFields(table));
        }
        if has_no_column {
            return Some(TableMisfit::NoColumn(table));
        }
        (!columns.is_empty()).then_some(TableMisfit::Unsupplied { table, columns })
    }

    /// Returns where a required time can come from. A copy of a source table takes only its own values.
    fn time_hint(
        &self,
        column: &ExistingColumn,
        supplied_columns: &[SuppliedColumn<'_>],
        values: &SuppliedValues<'_>,
    ) -> Option<ValueHint> {
        if column.content != ColumnContent::Time || self.sample.has_changes {
            return None;
        }
        let is_stored = |path: &str| {
            self.stores_value(path) || supplied_columns.iter().any(|(_, value)| value.path == path)
        };
        let times: Vec<_> = values
            .time_fields()
            .filter(|path| !is_stored(path))
            .collect();
        // A key from the time of arrival would never find its row again.
        let is_key = self.outline.key.contains(&column.name)
            || self.table.primary_key.contains(&column.name);
        match only(&times) {
            Some(path) => Some(ValueHint::TimeField((*path).to_owned())),
            None => (!is_key).then_some(ValueHint::StoredAt),
        }
    }

    /// Returns the options, such as `unit` or `format`, that converting the value needs in addition
    /// to the column's type.
    fn options(&self, column: &ExistingColumn, value: &SuppliedValue<'_>) -> ColumnOptions {
        let mut options = ColumnOptions::default();
        let Some(field) = value.field else {
            return options;
        };
        // The messages are Debezium change events, so the table mirrors a source table.
        let is_change = self.sample.has_changes;
        let has_bytes = match &field.declared {
            Some(DataType::Array(element)) => **element == DataType::Bytes,
            Some(declared) => *declared == DataType::Bytes,
            None => is_change,
        };
        match column.content {
            ColumnContent::Bytes if has_bytes => options = ColumnOptions::base64(),
            ColumnContent::Time if !is_change => {
                // The column proves that the field is a time, whatever its name is.
                options.unit = field.shape.unit("time");
            }
            // jetsink creates text columns for the types that a database lacks. New rows must
            // spell such values as the earlier rows do.
            ColumnContent::Text if self.has_columns_of_jetsink() => {
                let in_text = field.options_in_text(&snake_case(&column.name));
                options = in_text.unwrap_or_default();
            }
            ColumnContent::Text if field.declared == Some(DataType::Json) => {
                options.data_type = Some(DataType::Json);
            }
            ColumnContent::Text
            | ColumnContent::Uuid
            | ColumnContent::Json
            | ColumnContent::Bytes
            | ColumnContent::Time
            | ColumnContent::Other => {}
        }
        options.empty_is_null |=
            column.content.refuses_empty_string() && field.shape.has_empty_strings();
        // The NULL of a source table must stay NULL in its copy.
        let is_optional = !value.is_always_set && !is_change;
        options.use_default = is_optional
            && column.fallback == ColumnFallback::Default
            && !self.outline.key.contains(&column.name);
        options
    }

    /// Adds a comment for each column that [gets no metadata](Self::withholds), and a note.
    fn list_withheld_columns(&self, withheld: &[SuppliedColumn<'_>], proposal: &mut Proposal) {
        if withheld.is_empty() {
            return;
        }
        proposal.columns.add_comment(
            "These lines would replace your application's values with metadata of NATS:",
        );
        let mut names = Vec::new();
        let mut flags = String::new();
        for (column, value) in withheld {
            let options = ColumnOptions::default();
            let disabled = ProposedColumn::new(&column.name, &value.path, options);
            for (flag, value) in disabled.print(ColumnSyntax::Flags { key: "" }) {
                flags += &format!(" --{flag} {}", shell_word(&value));
            }
            proposal.columns.add_disabled(disabled);
            names.push(column.name.as_str());
        }
        proposal.notes.push(format!(
            "in table {}, jetsink does not write {}, which only metadata of NATS could supply; to store \
             that metadata, add{flags}",
            self.table.name,
            names.join(", ")
        ));
    }

    /// Adds a comment for each field that no column stores, in the form that a new column needs.
    fn list_unstored_fields(
        &self,
        lines: &[NewColumn],
        supplied_columns: &[SuppliedColumn<'_>],
        proposal: &mut Proposal,
    ) {
        let configured = self
            .outline
            .values
            .iter()
            .filter_map(|(_, value)| value.as_path());
        let mut stored: Vec<_> = configured.map(ToString::to_string).collect();
        stored.extend(supplied_columns.iter().map(|(_, value)| value.path.clone()));
        let is_unstored = |line: &&NewColumn| {
            let mut remainders = stored
                .iter()
                .filter_map(|path| line.column.from.strip_prefix(path.as_str()));
            line.is_in_body
                && self.table.column(&line.column.name).is_none()
                && !remainders.any(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        let unstored: Vec<_> = lines.iter().filter(is_unstored).collect();
        if unstored.is_empty() {
            return;
        }
        let command = if self.uses_ledger() {
            ""
        } else {
            ", and jetsink columns --add"
        };
        proposal.notes.push(format!(
            "table {} has no column for {} of the messages; see the comments below the columns{command}",
            self.table.name,
            counted(unstored.len(), "field")
        ));
        proposal
            .columns
            .add_comment("The table has no columns for these fields, so they are not stored:");
        for line in unstored {
            proposal.columns.add_disabled(line.column.clone());
        }
    }
}

/// Returns the name of an identity column whose usual name the application uses.
fn other_name(name: &str) -> String {
    format!("nats_{name}")
}

/// Returns where the messages may have the value of a column that gets none.
fn hint(
    column: &str,
    supplied_columns: &[SuppliedColumn<'_>],
    values: &SuppliedValues<'_>,
) -> Option<ValueHint> {
    let is_stored = |path: &String| {
        supplied_columns
            .iter()
            .any(|(_, value)| value.path == *path)
    };
    let mut paths: Vec<_> = values
        .nested_namesakes(column)
        .map(|field| field.path.clone())
        .collect();
    paths.retain(|path| !is_stored(path));
    if !paths.is_empty() {
        return Some(ValueHint::NestedFields(paths));
    }
    let metadata = values.find(column).filter(|value| value.is_metadata())?;
    Some(ValueHint::Metadata(metadata.path.clone()))
}

/// Returns the item if there is exactly one.
const fn only<T>(items: &[T]) -> Option<&T> {
    match items {
        [item] => Some(item),
        _ => None,
    }
}

/// Returns a name for the table's ledger. A ledger belongs to one pipeline, so the name has a
/// checksum of the table, stream and subjects. It omits the durable, because a new durable with a
/// new ledger would apply every message again.
pub(super) fn ledger_name(table: &str, stream: &str, subjects: &[String]) -> String {
    name_with_checksum(table, &format!("{table}\n{stream}\n{}", subjects.join(" ")))
}

/// Returns a name for the ledger of the table's statements. It lists messages, whereas a mirror's
/// ledger lists keys. All statements share it, so a change between them repeats no message.
pub(super) fn statement_ledger_name(table: &str, stream: &str, subjects: &[String]) -> String {
    name_with_checksum(
        table,
        &format!("{table}\n{stream}\n{}\nsql", subjects.join(" ")),
    )
}

fn name_with_checksum(table: &str, pipeline: &str) -> String {
    let checksum = crc32fast::hash(pipeline.as_bytes());
    let (schema, unqualified) = table.split_at(table.rfind('.').map_or(0, |dot| dot + 1));
    let mut name = snake_case(unqualified);
    while name.len() > MAX_TABLE_BYTES_IN_LEDGER {
        name.pop();
    }
    format!("{schema}jetsink_{name}_{checksum:08x}")
}
