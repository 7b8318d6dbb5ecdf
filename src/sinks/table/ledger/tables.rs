//! The SQL for the tables of a ledger, which are a stored format
//! (docs/reference/formats.md#ledger).
//!
//! The first table has an *entry* for each applied message, or with the setting `key` for each key.
//! The second has a single *state* row, which also serves as the ledger's lock. That row names the
//! owning pipeline, and has `pruned_until`: the time up to which old entries may have been deleted.
//! The setting `merge_key` adds a third, the [`MergeTable`].

use jetsink_base::clock::Timestamp;
use jetsink_diagnostics::{Code, Finding};
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_sql_text::Grammar;

use super::connection::TextRows;
use super::entries::{EntryId, stored_identity};
use super::merge_table::{MERGE_COLUMNS, MERGE_SUFFIX, MergeTable};
use super::statements::Statement;
use crate::layout::time_text;
use crate::{Dialect, RowVersion, SqlSettings, TableLayout, TableSchema, list, literal, quoted};

pub(super) const STATE_SUFFIX: &str = "_state";
/// How many entries one statement reads, writes or deletes.
pub(super) const ENTRIES_PER_STATEMENT: usize = 2000;

const FORMAT: i64 = 1;
const MESSAGE_COLUMNS: [&str; 3] = ["stream_sequence", "timestamp", "applied_at"];
const KEY_COLUMNS: [&str; 4] = ["key_hash", "stream_created", "stream_sequence", "timestamp"];
const STATE_COLUMNS: [&str; 4] = ["format", "stream", "durable", "pruned_until"];

/// The tables of one pipeline's ledger.
#[derive(Debug)]
pub(super) struct LedgerTables {
    /// The value of the setting `ledger`.
    pub(super) name: String,
    /// The names of the tables in SQL.
    pub(super) entries: String,
    state: String,
    pub(super) merge: Option<MergeTable>,
    pub(super) layout: TableLayout,
    stream: String,
    durable: String,
    grammar: Grammar,
    /// Turns an RFC 3339 time into an SQL literal.
    time: fn(&str) -> String,
    /// Wraps an SQL time expression so that it gives microseconds since 1970.
    microseconds: fn(&str) -> String,
    /// Adapts SQL to the database's own client.
    for_operator: fn(&str) -> String,
}

/// One of the tables.
pub(super) struct LedgerTableDefinition {
    /// The name as a setting would have it.
    pub(super) name: String,
    name_in_sql: String,
    pub(super) columns: &'static [&'static str],
    pub(super) create: String,
}

/// An entry that pruning considers.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppliedMessage {
    pub(super) identity: Identity,
    pub(super) applied_at: Timestamp,
}

impl LedgerTableDefinition {
    /// Returns whether the table has exactly these columns. Pruning deletes rows, so no other table
    /// may be mistaken for a ledger.
    pub(super) fn matches(&self, table: &TableSchema) -> bool {
        table.columns.len() == self.columns.len()
            && self.columns.iter().all(|name| table.column(name).is_some())
    }
}

impl LedgerTables {
    pub(super) fn new(settings: &dyn SqlSettings, grammar: Grammar, source: &SourceNames) -> Self {
        let dialect = settings.dialect();
        let settings = settings.table();
        let name = settings.ledger().cloned().unwrap_or_default();
        let durable = settings.mapping.ledger.durable.as_ref();
        Self {
            merge: settings.has_merge_key().then(|| MergeTable {
                name_in_sql: (dialect.syntax.table_name)(&format!("{name}{MERGE_SUFFIX}")),
                grammar,
            }),
            entries: (dialect.syntax.table_name)(&name),
            state: (dialect.syntax.table_name)(&format!("{name}{STATE_SUFFIX}")),
            name,
            layout: TableLayout::of_ledger(!settings.key.is_empty()),
            stream: source.stream.clone(),
            durable: durable.unwrap_or(&source.consumer).clone(),
            grammar,
            time: dialect.syntax.time_literal,
            microseconds: dialect.microseconds,
            for_operator: dialect.syntax.for_operator,
        }
    }

    pub(super) const fn has_key(&self) -> bool {
        !self.layout.key.is_empty()
    }

    const fn entry_columns(&self) -> &'static [&'static str] {
        if self.has_key() {
            &KEY_COLUMNS
        } else {
            &MESSAGE_COLUMNS
        }
    }

    /// Returns the definitions in the order in which jetsink creates the tables: the entries, the
    /// state, and with `merge_key` the writers.
    pub(super) fn definitions(&self, dialect: &Dialect<'_>) -> Vec<LedgerTableDefinition> {
        let text = (dialect.syntax.key_type)(dialect.syntax.text.to_owned(), 1);
        let column = |name: &&str| {
            let definition = match *name {
                "format" | "stream_sequence" => format!("{} NOT NULL", dialect.number),
                "key_hash" | "stream" | "durable" => format!("{text} NOT NULL"),
                "writers" => format!("{} NOT NULL", dialect.syntax.text),
                "pruned_until" => dialect.time.to_owned(),
                _ => format!("{} NOT NULL", dialect.time),
            };
            format!("{} {definition}, ", quoted(name))
        };
        let definition = |suffix: &str,
                          table: &str,
                          columns: &'static [&'static str],
                          key: Vec<&str>| LedgerTableDefinition {
            name: format!("{}{suffix}", self.name),
            name_in_sql: table.to_owned(),
            columns,
            create: format!(
                "CREATE TABLE {table} ({}PRIMARY KEY ({})){};",
                columns.iter().map(column).collect::<String>(),
                list(key),
                dialect.ending
            ),
        };
        let mut definitions = vec![
            definition(
                "",
                &self.entries,
                self.entry_columns(),
                self.layout.unique(),
            ),
            definition(STATE_SUFFIX, &self.state, &STATE_COLUMNS, vec!["format"]),
        ];
        if let Some(MergeTable { name_in_sql, .. }) = &self.merge {
            let key = vec!["key_hash"];
            definitions.push(definition(MERGE_SUFFIX, name_in_sql, &MERGE_COLUMNS, key));
        }
        definitions
    }

    /// Returns the statement that lets a user work with a table. `user` is the result of
    /// `current_user`, which in MySQL ends with a host.
    pub(super) fn grant(&self, table: &LedgerTableDefinition, user: &str) -> String {
        let grantee = match user.rsplit_once('@') {
            Some((name, host)) if self.grammar == Grammar::Mysql => {
                format!("{}@{}", quoted(name), quoted(host))
            }
            Some(_) | None => quoted(user),
        };
        let table = &table.name_in_sql;
        format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {grantee};")
    }

    /// Returns statements that together need every privilege which jetsink uses on the ledger. They
    /// are only prepared, never run.
    pub(super) fn privilege_tests(&self) -> Vec<Statement> {
        let Self { entries, state, .. } = self;
        let change = if self.has_key() {
            (
                "UPDATE",
                format!("{entries} SET stream_sequence = 0 WHERE stream_sequence = 0"),
            )
        } else {
            (
                "DELETE",
                format!("FROM {entries} WHERE stream_sequence = 0"),
            )
        };
        let tests = [
            ("INSERT", format!("INTO {entries} SELECT * FROM {entries}")),
            change,
            ("UPDATE", format!("{state} SET pruned_until = pruned_until")),
        ];
        let statement = |(verb, rest): (&str, String)| Statement {
            name: format!("the {verb} for ledger {}", self.name),
            text: format!("{verb} {rest}"),
            ..Statement::default()
        };
        let of_merge = self.merge.iter().flat_map(MergeTable::privilege_tests);
        tests.into_iter().chain(of_merge).map(statement).collect()
    }

    /// Returns the `INSERT` that makes this pipeline the owner. The primary key refuses a second
    /// owner.
    pub(super) fn insert_state(&self) -> String {
        format!(
            "INSERT INTO {} (format, stream, durable) VALUES ({FORMAT}, {}, {})",
            self.state,
            literal(&self.stream),
            literal(&self.durable)
        )
    }

    pub(super) fn select_state(&self) -> String {
        let mark = (self.microseconds)("pruned_until");
        format!("SELECT format, stream, durable, {mark} FROM {}", self.state)
    }

    /// Reads the result of [`select_state`](Self::select_state), and returns `pruned_until`.
    ///
    /// # Errors
    /// This pipeline may not use the ledger.
    pub(super) fn read_state(&self, rows: &TextRows) -> Result<Option<Timestamp>, Finding> {
        let refusal = |problem: &str, remedy: &str| {
            Err(Finding::refusal(
                Code::CannotStart,
                format!("ledger {} {problem}", self.name),
                remedy,
            ))
        };
        let Some([format, Some(stream), Some(durable), mark]) = rows.last().map(Vec::as_slice)
        else {
            return refusal(
                &format!("has no row in table {}", self.state),
                "restore that row from a backup",
            );
        };
        if integer(format.as_ref()) != Some(FORMAT) {
            return refusal(
                "has a format that this version does not know",
                "upgrade jetsink",
            );
        }
        if *stream != self.stream {
            return refusal(
                &format!(
                    "belongs to durable {durable} of stream {stream}, and cannot recognize the messages of stream {}",
                    self.stream
                ),
                "check consumer.stream and ledger",
            );
        }
        if *durable != self.durable {
            let remedy = format!(
                "if {} takes over that work, stop the daemons of {durable} and run: UPDATE {} SET durable = {};",
                self.durable,
                (self.for_operator)(&self.state),
                literal(&self.durable)
            );
            return refusal(
                &format!(
                    "belongs to durable {durable}, and this pipeline has durable {}",
                    self.durable
                ),
                &remedy,
            );
        }
        Ok(time(mark.as_ref()))
    }

    /// Returns the query for these entries, which are in ascending order. It can return others too.
    pub(super) fn select_entries(&self, ids: &[EntryId]) -> String {
        let first_column = |id: &EntryId| match id {
            EntryId::Message(identity) => identity.sequence.to_string(),
            EntryId::KeyHash(hash) => format!("'{hash:032x}'"),
        };
        let values = || ids.iter().map(first_column).collect::<Vec<_>>().join(",");
        let columns = self.layout.version_in_sql(self.microseconds);
        let table = &self.entries;
        let (Some(EntryId::Message(first)), Some(EntryId::Message(last))) =
            (ids.first(), ids.last())
        else {
            return format!(
                "SELECT key_hash, {columns} FROM {table} WHERE key_hash IN ({})",
                values()
            );
        };
        let in_range = format!(
            "SELECT {columns} FROM {table} WHERE stream_sequence BETWEEN {} AND {}",
            first.sequence, last.sequence
        );
        let is_dense =
            usize::try_from(last.sequence - first.sequence).is_ok_and(|span| span < 2 * ids.len());
        if is_dense {
            in_range
        } else {
            format!("{in_range} AND stream_sequence IN ({})", values())
        }
    }

    /// Reads a row of [`select_entries`](Self::select_entries).
    pub(super) fn read_entry(
        &self,
        row: &[Option<String>],
    ) -> Option<(EntryId, Option<RowVersion>)> {
        if !self.has_key() {
            return Some((EntryId::Message(identity(row)?), None));
        }
        let (hash, version) = row.split_first()?;
        let hash = u128::from_str_radix(hash.as_deref()?, 16).ok()?;
        Some((
            EntryId::KeyHash(hash),
            Some(RowVersion::read(&integers(version))?),
        ))
    }

    /// Returns the statement that stores these entries. Without `key` it is a plain `INSERT`, so
    /// the primary key is a second guard against applying a message twice.
    pub(super) fn write_entries(
        &self,
        entries: &[(EntryId, Option<RowVersion>)],
        now: Timestamp,
    ) -> String {
        let now = self.time_literal(now);
        let row = |(id, version): &(EntryId, Option<RowVersion>)| match id {
            EntryId::Message(identity) => Some(format!(
                "({},{},{now})",
                identity.sequence,
                self.time_literal(identity.stored_at)
            )),
            EntryId::KeyHash(hash) => version.map(|version| {
                let created = self.time_literal(version.created);
                let stored_at = self.time_literal(version.stored_at.unwrap_or_default());
                format!("('{hash:032x}',{created},{},{stored_at})", version.sequence)
            }),
        };
        let rows: Vec<_> = entries.iter().filter_map(row).collect();
        let columns = list(self.entry_columns().iter().copied());
        format!(
            "INSERT INTO {} ({columns}) VALUES {} {}",
            self.entries,
            rows.join(","),
            self.on_conflict()
        )
    }

    fn on_conflict(&self) -> String {
        match self.grammar {
            _ if !self.has_key() => String::new(),
            Grammar::Postgres | Grammar::Sqlite => {
                self.layout.on_conflict(&self.entries, &self.layout.key)
            }
            Grammar::Mysql => {
                let changes = self
                    .layout
                    .names()
                    .map(|name| format!("{0} = VALUES({0})", quoted(name)));
                format!(
                    "ON DUPLICATE KEY UPDATE {}",
                    changes.collect::<Vec<_>>().join(", ")
                )
            }
        }
    }

    /// Returns the query for the highest sequence, up to `last`, of the stream that began at this
    /// time.
    pub(super) fn select_newest(&self, last: u64, stream_began: Timestamp) -> String {
        let time = if self.has_key() {
            "stream_created"
        } else {
            "timestamp"
        };
        format!(
            "SELECT stream_sequence FROM {} WHERE stream_sequence <= {last} AND {} >= {} \
             ORDER BY stream_sequence DESC LIMIT 1",
            self.entries,
            quoted(time),
            self.time_literal(stream_began)
        )
    }

    /// Returns a query that has a row if any key has a newer entry than this version.
    pub(super) fn select_newer(&self, version: RowVersion) -> String {
        format!(
            "SELECT 1 FROM {} WHERE (stream_created, stream_sequence) > ({}, {}) LIMIT 1",
            self.entries,
            self.time_literal(version.created),
            version.sequence
        )
    }

    /// Returns the query for the entries from this sequence on, for [`read_applied`].
    pub(super) fn select_applied(&self, from: u64, limit: usize) -> String {
        format!(
            "SELECT {}, {} FROM {} WHERE stream_sequence >= {from} ORDER BY stream_sequence LIMIT {limit}",
            self.layout.version_in_sql(self.microseconds),
            (self.microseconds)("applied_at"),
            self.entries
        )
    }

    /// Returns the statements that delete the entries of these messages and advance `pruned_until`.
    pub(super) fn prune(&self, messages: &[Identity]) -> [String; 2] {
        let sequences: Vec<_> = messages
            .iter()
            .map(|message| message.sequence.to_string())
            .collect();
        let times = messages.iter().map(|message| message.stored_at);
        let newest = self.time_literal(times.clone().max().unwrap_or_default());
        // A stream that was created again has other messages with the same sequences.
        let times: Vec<_> = times.map(|time| self.time_literal(time)).collect();
        [
            format!(
                "DELETE FROM {} WHERE stream_sequence IN ({}) AND {} IN ({})",
                self.entries,
                sequences.join(","),
                // A bare column would make the database try each pair of the two lists in the index.
                "coalesce(\"timestamp\", NULL)",
                times.join(",")
            ),
            format!(
                "UPDATE {} SET pruned_until = {newest} WHERE pruned_until IS NULL OR pruned_until < {newest}",
                self.state
            ),
        ]
    }

    /// Returns the statements that forget the messages from this sequence on; with 0, all messages. The
    /// writers always go, since they would blank the values of each message but a row's last.
    pub(super) fn forget(&self, first: u64) -> Vec<String> {
        let Self { entries, state, .. } = self;
        let mut statements = vec![format!(
            "DELETE FROM {entries} WHERE stream_sequence >= {first}"
        )];
        let writers = self.merge.iter();
        statements.extend(writers.map(|table| format!("DELETE FROM {}", table.name_in_sql)));
        statements.extend((first == 0).then(|| format!("UPDATE {state} SET pruned_until = NULL")));
        statements
    }

    fn time_literal(&self, time: Timestamp) -> String {
        (self.time)(&time_text(time))
    }
}

pub(super) fn read_applied(row: &[Option<String>]) -> Option<AppliedMessage> {
    Some(AppliedMessage {
        identity: identity(row)?,
        applied_at: time(row.get(2)?.as_ref())?,
    })
}

/// Returns the values of a row. Any value other than an integer counts as NULL.
pub(super) fn integers(row: &[Option<String>]) -> Vec<Option<i64>> {
    row.iter().map(|value| integer(value.as_ref())).collect()
}

fn identity(row: &[Option<String>]) -> Option<Identity> {
    let [sequence, stored_at] = row.first_chunk()?;
    Some(stored_identity(
        sequence.as_ref()?.parse().ok()?,
        time(stored_at.as_ref())?,
    ))
}

fn integer(value: Option<&String>) -> Option<i64> {
    value?.parse().ok()
}

fn time(microseconds: Option<&String>) -> Option<Timestamp> {
    integer(microseconds)?.checked_mul(1000).map(Timestamp)
}
