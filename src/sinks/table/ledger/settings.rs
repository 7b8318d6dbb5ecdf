//! The settings `ledger`, `sql`, `merge_key`, `apply_pruned`, `replica` and `follow_source`, and
//! their checks. The ledger is a table in which jetsink records the applied messages, so that the
//! application's tables need no columns of jetsink.

use std::time::Duration;

use jetsink_base::value::{Checks, Sql};
use jetsink_sinks_sql_text::Grammar;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::absent_fields::ExistingRowSetting;
use super::statements::Statement;
use super::tables::STATE_SUFFIX;
use crate::parents::MAX_NAME_BYTES;
use crate::{TableLayout, TableSettings};

/// The values of these settings, and of two pipeline settings that the ledger needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerKeys {
    pub(crate) name: Option<String>,
    pub(crate) existing_row: Option<ExistingRowSetting>,
    pub(crate) sql: Vec<SqlSetting>,
    pub(crate) merge_key: Vec<String>,
    pub(crate) apply_pruned: bool,
    pub(crate) is_replica: bool,
    pub(crate) follows_source: bool,
    /// `consumer.durable`, which has no partition number.
    pub(crate) durable: Option<String>,
    /// `delivery.retry.max`.
    pub(crate) max_retry_delay: Duration,
}

/// A statement as the configuration has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum SqlSetting {
    Short(#[schemars(with = "Sql")] String),
    Long {
        /// The statement.
        #[schemars(with = "Sql")]
        run: String,
        /// If the statement finds no row, the message waits for that row.
        #[serde(default)]
        must_match: bool,
    },
}

impl SqlSetting {
    pub(super) fn text(&self) -> &str {
        let (Self::Short(text) | Self::Long { run: text, .. }) = self;
        text
    }

    pub(super) const fn must_match(&self) -> bool {
        matches!(
            self,
            Self::Long {
                must_match: true,
                ..
            }
        )
    }
}

impl TableSettings {
    /// Returns the name of the ledger, if there is one.
    pub(crate) const fn ledger(&self) -> Option<&String> {
        self.mapping.ledger.name.as_ref()
    }

    pub(crate) const fn has_sql(&self) -> bool {
        !self.mapping.ledger.sql.is_empty()
    }

    pub const fn is_replica(&self) -> bool {
        self.mapping.ledger.is_replica
    }

    pub(crate) const fn follows_source(&self) -> bool {
        self.mapping.ledger.follows_source
    }

    /// With `follow_source`, an absent field changes nothing anyway.
    pub(crate) fn refuses_erasures(&self) -> bool {
        self.mapping.ledger.existing_row == Some(ExistingRowSetting::Undecided)
            && !self.follows_source()
    }

    pub(crate) fn requires_matches(&self) -> bool {
        self.mapping.ledger.sql.iter().any(SqlSetting::must_match)
    }

    pub(crate) const fn has_merge_key(&self) -> bool {
        !self.mapping.ledger.merge_key.is_empty()
    }

    /// Returns whether a message that is applied after newer messages can undo their changes.
    pub(crate) fn can_set_rows_back(&self, grammar: Grammar) -> bool {
        let keys = &self.mapping.ledger;
        let mut statements = keys.sql.iter();
        keys.merge_key.is_empty()
            && statements.any(|sql| grammar.can_set_rows_back(sql.text(), sql.must_match()))
    }

    /// Returns whether the ledger must know how many rows a statement has found.
    pub fn needs_found_rows(&self) -> bool {
        self.requires_matches() || (self.ledger().is_some() && !self.key.is_empty())
    }

    /// Checks the ledger's settings against each other and against the other table settings.
    /// `grammar` is `None` for a database that cannot have a ledger.
    pub(crate) fn check_ledger(&self, grammar: Option<Grammar>, checks: &mut Checks<'_>) {
        checks.require(
            !self.is_replica() || (self.ledger().is_some() && !self.key.is_empty()),
            &["replica"],
            "needs a table with ledger and key",
            "set both, or remove it and use jetsink init --table '*' --replica",
        );
        checks.require(
            !self.follows_source() || self.is_replica(),
            &["follow_source"],
            "works only for a replica",
            "set replica = true, or remove it",
        );
        checks.require(
            self.mapping.ledger.existing_row.is_none()
                || (self.ledger().is_some() && !self.key.is_empty()),
            &["existing_row"],
            "works only in a table with ledger and key",
            "remove it",
        );
        self.check_listed_replica(checks);
        self.check_merge_key(checks);
        match (self.ledger(), grammar) {
            (Some(name), Some(grammar)) => {
                self.check_ledger_name(name, checks);
                self.check_ledger_conflicts(checks);
                if self.has_sql() {
                    self.check_sql_conflicts(checks);
                    self.check_statements(grammar, checks);
                }
            }
            (Some(_), None) => checks.refuse(
                "ledger",
                "needs the transactions of PostgreSQL, MySQL or SQLite",
                "remove it; a materialized view can fill other tables",
            ),
            (None, _) => checks.require(
                !self.has_sql() && !self.mapping.ledger.apply_pruned,
                &["sql", "apply_pruned"],
                "needs a ledger, which records the applied messages",
                "name a new table, like ledger = \"jetsink_orders\"",
            ),
        }
    }

    /// Further columns can be all that the replica may store, or only exceptions among the source's.
    fn check_listed_replica(&self, checks: &mut Checks<'_>) {
        let lists_more = self.values().keys().any(|name| !self.key.contains(name));
        if self.is_replica() && lists_more && !checks.is_written("follow_source") {
            checks.missing(
                "follow_source",
                "this replica lists more columns than its key; set true to store the source's other fields too, \
                 or false to store only these",
            );
        }
    }

    fn check_merge_key(&self, checks: &mut Checks<'_>) {
        let merge_key = &self.mapping.ledger.merge_key;
        if !merge_key.is_empty() && !self.has_sql() {
            let remedy = "remove it; for a table, key keeps older messages out";
            return checks.refuse("merge_key", "works only with sql", remedy);
        }
        let parameters = self.values();
        for name in merge_key {
            checks.require(
                parameters.contains_key(name),
                &["merge_key"],
                &format!("has the parameter {name}, which columns does not define"),
                "name the parameters that identify a row, without their colons",
            );
        }
    }

    fn check_ledger_name(&self, name: &str, checks: &mut Checks<'_>) {
        let max_bytes = MAX_NAME_BYTES - STATE_SUFFIX.len();
        checks.require(
            name.rsplit('.').next().unwrap_or(name).len() <= max_bytes,
            &["ledger"],
            &format!("is too long to append {STATE_SUFFIX}"),
            &format!("use a name of at most {max_bytes} bytes"),
        );
        checks.require(
            !name.contains('{'),
            &["ledger"],
            "cannot be a template, since all daemons and partitions of a pipeline share its ledger",
            "write a plain name",
        );
        checks.require(
            name != self.table,
            &["ledger"],
            "is the name of the target table",
            "name a new table, which jetsink creates",
        );
    }

    fn check_ledger_conflicts(&self, checks: &mut Checks<'_>) {
        let conflicts = [
            (
                "rows",
                self.mapping.rows.is_some(),
                "pass the array to a statement in sql",
            ),
            (
                "tables",
                !self.mapping.tables.is_empty(),
                "use sql, or a pipeline for each table",
            ),
            (
                "add_columns",
                self.add_columns,
                "add columns with the application's migrations",
            ),
        ];
        for (key, is_set, remedy) in conflicts {
            checks.require(!is_set, &[key], "does not work with ledger", remedy);
        }
        if !self.has_sql() && self.values().is_empty() {
            checks.missing("columns", "with ledger, name the columns to write");
        }
    }

    fn check_sql_conflicts(&self, checks: &mut Checks<'_>) {
        checks.require(
            self.key.is_empty(),
            &["key"],
            "does not work with sql, since a late message would be skipped as old",
            "remove key; if a NULL parameter changes nothing, name the parameters in merge_key",
        );
        checks.require(
            self.table.is_empty(),
            &["table"],
            "has no effect with sql, whose statements name their tables",
            "remove it",
        );
        for (name, options) in &self.column_options {
            checks.require(
                !options.use_default,
                &[&format!("columns.{name}.use_default")],
                "has no effect with sql",
                &format!("write coalesce(:{name}, …) in the statement"),
            );
        }
    }

    /// Refuses the first statement that cannot be parsed, and warns of columns that no statement
    /// uses.
    fn check_statements(&self, grammar: Grammar, checks: &mut Checks<'_>) {
        let layout = TableLayout::new(self).into_parameters();
        let mut used = Vec::new();
        for (index, setting) in self.mapping.ledger.sql.iter().enumerate() {
            match Statement::of_user(index, setting, &layout, grammar) {
                Ok(statement) => used.extend(statement.columns),
                Err(error) => {
                    let problem = format!("statement {} {error}", index + 1);
                    return checks.refuse("sql", problem, error.remedy());
                }
            }
        }
        for (position, name) in layout.names().enumerate() {
            if !used.contains(&position) {
                let key = checks.path_of(&format!("columns.{name}"));
                checks.warn(format!(
                    "{key} is not stored, since no statement in sql has :{name}"
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(lines: &str, grammar: Option<Grammar>) -> String {
        let mut settings: TableSettings =
            toml::from_str(&format!("columns.id = 'payload.id'\n{lines}")).unwrap();
        let mut checks = Checks::new("sink.sqlite", Vec::new());
        settings.check(&mut checks);
        settings.check_ledger(grammar, &mut checks);
        let (mistakes, warnings) = checks.into_findings();
        mistakes
            .into_iter()
            .map(|mistake| mistake.wrong.what)
            .chain(warnings)
            .collect()
    }

    #[test]
    fn only_statements_that_can_update_or_delete_without_merge_key_set_rows_back() {
        for (sql, expected) in [
            (
                "['INSERT INTO t VALUES (replace(:id, 1, 2)) -- update']",
                false,
            ),
            (
                "['INSERT INTO t (\"delete\") VALUES (:id) ON CONFLICT DO NOTHING']",
                false,
            ),
            (
                "[{ run = 'SELECT 1 FROM t WHERE id = :id FOR UPDATE', must_match = true }]",
                false,
            ),
            (
                "['UPDATE t SET a = 1 WHERE id = :id']\nmerge_key = ['id']",
                false,
            ),
            (
                "['INSERT INTO t VALUES (:id)', 'update t SET a = :id']",
                true,
            ),
            (
                "['INSERT INTO t VALUES (:id) ON CONFLICT (id) DO UPDATE SET a = 1']",
                true,
            ),
            ("['INSERT OR REPLACE INTO t VALUES (:id)']", true),
            (
                "['WITH d AS (DELETE FROM t) INSERT INTO t VALUES (:id)']",
                true,
            ),
            ("['CALL apply(:id)']", true),
            ("['SELECT apply(:id)']", true),
        ] {
            let text = format!("ledger = 'l'\ncolumns.id = 'payload.id'\nsql = {sql}");
            let settings: TableSettings = toml::from_str(&text).unwrap();
            assert_eq!(
                settings.can_set_rows_back(Grammar::Sqlite),
                expected,
                "{sql}"
            );
        }
    }

    #[test]
    fn settings_that_contradict_a_ledger_are_refused() {
        let table = "ledger = 'l'\ntable = 't'";
        let sql = "ledger = 'l'\nsql = ['SELECT :id']";
        for valid in [table, sql] {
            assert_eq!(findings(valid, Some(Grammar::Sqlite)), "");
            assert!(findings(valid, None).contains("needs the transactions"));
        }
        for (base, line, words) in [
            (sql, "key = ['id']", "skipped as old"),
            (sql, "table = 't'", "no effect with sql"),
            (sql, "merge_key = [':id']", "columns does not define"),
            (table, "merge_key = ['id']", "only with sql"),
            (
                sql,
                "columns.other = 'subject'",
                "no statement in sql has :other",
            ),
            (table, "replica = true", "needs a table with ledger and key"),
            (sql, "replica = true", "needs a table with ledger and key"),
            (
                table,
                "key = ['id']\nfollow_source = true",
                "only for a replica",
            ),
            (table, "existing_row = 'replace'", "with ledger and key"),
            (table, "add_columns = true", "does not work with ledger"),
            (table, "rows = 'payload.items'", "does not work with ledger"),
            (
                table,
                "columns.at = { from = 'timestamp', insert_only = true }",
                "with ledger and key",
            ),
            ("", "sql = ['SELECT :id']", "needs a ledger"),
            ("ledger = 't'", "table = 't'", "the target table"),
            (
                "ledger = 'l'",
                "sql = ['SELECT :id', 'SELECT :di']",
                "statement 2 has the parameter :di",
            ),
            (
                "ledger = 'l'",
                "sql = [{ run = 'CALL p(:id)', must_match = true }]",
                "no number of rows",
            ),
        ] {
            let found = findings(&format!("{base}\n{line}"), Some(Grammar::Sqlite));
            assert!(found.contains(words), "{line}: {found}");
        }
    }
}
