//! Compares the flags of a repeated `jetsink run --propose-columns` with the file that it has saved.
//!
//! Both sides are values without secrets: those of the file, and those that the flags would save,
//! before any proposal. The file has the user's edits, so only a few settings must be equal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jetsink_base::input::{Input, SMALL_FILE};
use jetsink_base::subject::SubjectPattern;
use jetsink_sinks::setting_flags::chooses_destination;
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::Address;
use jetsink_sinks_sql_text::{Grammar, WrittenStatement};
use toml::{Table, Value};

use super::Document;
use super::saved_statements::{Agreement, SavedStatements};
use crate::setup::columns::{ExistingRow, ExplicitNull};

/// A longer chain of `extends` is probably a circle.
const MAX_BASES: usize = 8;

/// The settings of a file, as they are written.
#[derive(Debug, PartialEq)]
pub struct SavedFile(Table);

/// What makes a command another job than that of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobDifference {
    #[error("another stream")]
    Stream,
    #[error("the stream of another server")]
    Server,
    #[error("other subjects")]
    Subjects,
    #[error("another --where")]
    Condition,
    #[error("another destination")]
    Destination,
    #[error("another table")]
    Table,
    #[error("another key")]
    Key,
    #[error("another --existing-row")]
    ExistingRow,
    #[error("another --null-clears")]
    Nulls,
}

impl SavedFile {
    /// Reads it with the sections that it inherits. `None` unless it is a TOML file.
    pub fn read(path: &Path) -> Option<Self> {
        let mut file = Self::read_alone(path)?;
        let mut path = path.to_owned();
        for _ in 0..MAX_BASES {
            let Some(Value::String(name)) = file.0.remove("extends") else {
                break;
            };
            path.set_file_name(name);
            let Some(mut base) = Self::read_alone(&path) else {
                break;
            };
            base.0.extend(file.0);
            file = base;
        }
        Some(file)
    }

    fn read_alone(path: &Path) -> Option<Self> {
        let input = Some(Input::File(path)).filter(|input| input.is_regular_file())?;
        Self::parse(&input.text(SMALL_FILE).ok()?)
    }

    /// The parser's error is dropped, because it can quote a secret.
    pub(super) fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }

    pub fn of_document(document: &Document) -> Self {
        Self(document.values())
    }

    pub fn durable(&self) -> Option<&str> {
        self.value("consumer.durable")?.as_str()
    }

    pub fn has_columns(&self) -> bool {
        self.sink_value("columns").is_some()
    }

    /// False for a file that others only extend.
    pub fn is_pipeline(&self) -> bool {
        self.0.contains_key("consumer")
    }

    pub(crate) fn is_undecided(&self) -> bool {
        self.sink_value("existing_row").and_then(Value::as_str) == Some("undecided")
    }

    /// Whether it has rules that can hide or encrypt values.
    pub(crate) fn has_rules(&self) -> bool {
        ["transform.rules", "encryption.rules"]
            .into_iter()
            .any(|path| self.value(path).is_some())
    }

    /// Returns the reasons why the `command` is another job.
    pub(super) fn job_differences(
        &self,
        command: &Self,
        choice: Option<ExistingRow>,
        null: Option<ExplicitNull>,
    ) -> Vec<JobDifference> {
        let differs = |path| self.texts(path) != command.texts(path);
        let differences = [
            (differs("consumer.stream"), JobDifference::Stream),
            (!self.shares_server(command), JobDifference::Server),
            (differs("consumer.filter_subjects"), JobDifference::Subjects),
            (differs("transform.where"), JobDifference::Condition),
            (
                differs("sink.type") || !self.shares_destination(command),
                JobDifference::Destination,
            ),
        ];
        let agreements = self.table_agreements(command, choice, null).into_iter();
        let of_table = agreements
            .map(|(_, difference, agreement)| (agreement == Agreement::Differs, difference));
        let all = differences.into_iter().chain(of_table);
        all.filter_map(|(differs, difference)| differs.then_some(difference))
            .collect()
    }

    /// Returns the flags of which jetsink cannot tell whether the file's statements follow them.
    pub(super) fn unverified_flags(
        &self,
        command: &Self,
        choice: Option<ExistingRow>,
        null: Option<ExplicitNull>,
    ) -> Vec<(&'static str, JobDifference)> {
        let agreements = self.table_agreements(command, choice, null).into_iter();
        let unknown = agreements.filter(|(.., agreement)| *agreement == Agreement::Unknown);
        unknown
            .map(|(flag, difference, _)| (flag, difference))
            .collect()
    }

    /// The values by their whole paths. A column with its options is one value.
    pub(super) fn settings(&self) -> BTreeMap<String, Value> {
        let mut settings = BTreeMap::new();
        collect_settings(&self.0, "", &mut settings);
        settings
    }

    /// Whether statements have taken the place of this key.
    pub(super) fn has_statements_for(&self, key: &str) -> bool {
        let replaced = ["table", "key", "columns"].map(|key| self.sink_path(key));
        self.sink_value("sql").is_some() && replaced.iter().any(|start| key.starts_with(start))
    }

    /// Whether it reads only subjects that the filters of the `command` select.
    pub(super) fn is_selected_by(&self, command: &Self) -> bool {
        let [ours, theirs] = [self, command].map(|side| {
            let filters = side.texts("consumer.filter_subjects").into_iter();
            let mut filters = Vec::from_iter(filters.flat_map(SubjectPattern::parse));
            if filters.is_empty() {
                filters.push(SubjectPattern::everything());
            }
            filters
        });
        ours.iter()
            .all(|filter| theirs.iter().any(|selected| selected.covers(filter)))
    }

    /// Whether its table has a name that the `*` in the table of the `command` can give.
    pub(super) fn fits_pattern_of(&self, command: &Self) -> bool {
        let [table, pattern] = [self, command].map(|side| {
            let name = side.sink_value("table").and_then(Value::as_str);
            name.unwrap_or_default()
        });
        let (start, _) = pattern.split_once('*').unwrap_or_default();
        let (_, end) = pattern.rsplit_once('*').unwrap_or_default();
        table.starts_with(start) && table.ends_with(end)
    }

    /// The command's secrets must not go to a server that it has not named. The file may list more
    /// servers of a cluster.
    fn shares_server(&self, command: &Self) -> bool {
        let [ours, theirs] = [self, command].map(|side| side.texts("nats.servers"));
        let has_common_server = !ours.is_disjoint(&theirs) || theirs.is_empty();
        has_common_server && self.texts("nats.context") == command.texts("nats.context")
    }

    fn shares_destination(&self, command: &Self) -> bool {
        let of_sink = command.sink().into_iter().flat_map(Table::keys);
        let mut keys =
            of_sink.filter(|key| *key != "table" && chooses_destination(&self.sink_path(key)));
        let location = |side: &Self, key: &str| side.sink_value(key).map(location);
        let is_parquet =
            |side: &Self| side.sink_value("format").and_then(Value::as_str) == Some("parquet");
        keys.all(|key| location(self, key) == location(command, key))
            && is_parquet(self) == is_parquet(command)
    }

    /// Compares each flag about the table with the file.
    fn table_agreements(
        &self,
        command: &Self,
        choice: Option<ExistingRow>,
        null: Option<ExplicitNull>,
    ) -> Vec<(&'static str, JobDifference, Agreement)> {
        let table = command.sink_value("table").and_then(Value::as_str);
        let key_of = |side: &Self| -> BTreeSet<String> {
            let names = side.texts(&side.sink_path("key")).into_iter();
            names.map(str::to_lowercase).collect()
        };
        let key = key_of(command);
        let equal = |is_equal| {
            if is_equal {
                Agreement::Follows
            } else {
                Agreement::Differs
            }
        };
        let [of_table, of_choice, of_key, of_nulls] = match (self.sink_value("sql"), choice) {
            (None, Some(ExistingRow::Partial(_)))
            | (Some(_), None | Some(ExistingRow::Replace)) => [true, false, true, true].map(equal),
            (None, _) => {
                let is_same_table = self.sink_value("table").and_then(Value::as_str) == table;
                [is_same_table, true, key_of(self) == key, true].map(equal)
            }
            (Some(_), Some(ExistingRow::Partial(write))) => {
                let statements = self.saved_statements(table.unwrap_or_default());
                let parameters = self.sink_value("columns").and_then(Value::as_table);
                let merge_key = self.texts(&self.sink_path("merge_key"));
                [
                    statements.with_table(),
                    statements.with_choice(write, parameters.map_or(0, Table::len)),
                    if merge_key.is_empty() || merge_key.len() == key.len() {
                        statements.with_key(&key)
                    } else {
                        Agreement::Differs
                    },
                    null.map_or(Agreement::Follows, |null| statements.with_null(null)),
                ]
            }
        };
        let mut agreements = vec![
            ("--table", JobDifference::Table, of_table),
            ("--existing-row", JobDifference::ExistingRow, of_choice),
        ];
        // Without `--key`, the command leaves the key to the proposal.
        if !key.is_empty() {
            agreements.push(("--key", JobDifference::Key, of_key));
        }
        agreements.push(("--null-clears", JobDifference::Nulls, of_nulls));
        agreements
    }

    fn saved_statements<'a>(&'a self, table: &'a str) -> SavedStatements<'a> {
        let sink = self.value("sink.type").and_then(Value::as_str);
        let grammar = sink.and_then(Grammar::of_sink).unwrap_or(Grammar::Sqlite);
        let statements = self
            .statements()
            .map(|sql| WrittenStatement::new(sql, grammar));
        SavedStatements {
            statements: statements.collect(),
            table,
        }
    }

    fn statements(&self) -> impl Iterator<Item = &str> {
        let settings = self.sink_value("sql").into_iter().flat_map(members);
        settings.filter_map(|statement| statement.get("run").unwrap_or(statement).as_str())
    }

    fn value(&self, path: &str) -> Option<&Value> {
        let mut names = path.split('.');
        let first = self.0.get(names.next()?)?;
        names.try_fold(first, |value, name| value.get(name))
    }

    /// The text of a key, or the texts of its list.
    fn texts(&self, path: &str) -> BTreeSet<&str> {
        self.value(path)
            .into_iter()
            .flat_map(members)
            .filter_map(Value::as_str)
            .collect()
    }

    fn sink(&self) -> Option<&Table> {
        let sinks = self.0.get("sink")?;
        sinks.get(sinks.get("type")?.as_str()?)?.as_table()
    }

    fn sink_value(&self, key: &str) -> Option<&Value> {
        self.sink()?.get(key)
    }

    pub(super) fn sink_path(&self, key: &str) -> String {
        let name = self
            .value("sink.type")
            .and_then(Value::as_str)
            .unwrap_or_default();
        format!("sink.{name}.{key}")
    }
}

fn members(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .map_or_else(|| std::slice::from_ref(value), Vec::as_slice)
        .iter()
}

/// Returns a text that is equal for two URLs of one database, whatever their user or TLS mode.
fn location(value: &Value) -> String {
    // The identity of a webhook would drop the query, in which ClickHouse's URL has its database.
    let url = value
        .as_str()
        .filter(|text| text.contains("://") && !text.starts_with("http"));
    let resolved = url.and_then(|url| shorthand::resolve(&Address::new(url, "")).ok());
    resolved.map_or_else(|| value.to_string(), |(_, to)| to.identity().to_owned())
}

fn collect_settings(table: &Table, parent: &str, settings: &mut BTreeMap<String, Value>) {
    for (name, value) in table {
        let path = format!("{parent}{name}");
        match value.as_table().filter(|_| !parent.ends_with(".columns.")) {
            Some(inner) => collect_settings(inner, &format!("{path}."), settings),
            None => drop(settings.insert(path, value.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::columns::ExplicitNull::Clears;
    use crate::setup::columns::PartialWrite::{Keep, Merge, Update};

    const COMMAND: &str = "nats.servers = ['a:1']\nconsumer.stream = 'S'\nsink.type = 'db'\n\
        [sink.db]\npath = '/db'\ntable = 't'\n";
    const STATEMENTS: &str = r#"columns = { id = 'x', state = 'y' }
        sql = ['INSERT INTO "t" ("id") SELECT :id WHERE NOT EXISTS (SELECT 1 FROM "t" WHERE "id" = :id)',
               'UPDATE "t" SET "state" = :state WHERE "id" = :id AND version < 9', 'INSERT INTO log VALUES (:id)']"#;

    fn file(text: &str) -> SavedFile {
        SavedFile(text.parse().unwrap())
    }

    #[test]
    fn edits_pass_and_another_job_does_not() {
        let saved = file(
            &format!("{COMMAND}key = ['id']\ncolumns.id = 'x'").replace("'a:1'", "'b:2', 'a:1'"),
        );
        for (old, new, expected) in [
            ("", "", None),
            ("table", "key = ['id']\ntable", None),
            ("'S'", "'T'", Some(JobDifference::Stream)),
            ("a:1", "c:3", Some(JobDifference::Server)),
            (
                "sink.type",
                "transform.where = 'x'\nsink.type",
                Some(JobDifference::Condition),
            ),
            (
                "sink.type",
                "consumer.filter_subjects = ['x']\nsink.type",
                Some(JobDifference::Subjects),
            ),
            ("/db", "/other", Some(JobDifference::Destination)),
            ("'t'", "'u'", Some(JobDifference::Table)),
            ("table", "key = ['name']\ntable", Some(JobDifference::Key)),
        ] {
            let command = file(&COMMAND.replacen(old, new, 1));
            assert_eq!(
                saved.job_differences(&command, None, None).first().copied(),
                expected,
                "{new}"
            );
        }
        let merge = Some(ExistingRow::Partial(Merge));
        assert_eq!(
            saved
                .job_differences(&file(COMMAND), merge, None)
                .first()
                .copied(),
            Some(JobDifference::ExistingRow)
        );
    }

    #[test]
    fn edited_statements_keep_their_table_key_and_choice() {
        let saved = file(&COMMAND.replace("table = 't'", STATEMENTS));
        for (new, write, expected) in [
            ("'t'", Merge, None),
            ("'t'\nkey = ['id']", Merge, None),
            ("'t'\nkey = ['state']", Merge, Some(JobDifference::Key)),
            ("'u'", Merge, Some(JobDifference::Table)),
            ("'t'", Keep, Some(JobDifference::ExistingRow)),
            ("'t'", Update, Some(JobDifference::ExistingRow)),
        ] {
            let command = file(&COMMAND.replace("'t'", new));
            assert_eq!(
                saved
                    .job_differences(&command, Some(ExistingRow::Partial(write)), None)
                    .first()
                    .copied(),
                expected,
                "{new}"
            );
        }
        assert_eq!(
            saved
                .job_differences(&file(COMMAND), None, None)
                .first()
                .copied(),
            Some(JobDifference::ExistingRow)
        );
    }

    #[test]
    fn only_a_certain_difference_is_refused_and_a_doubt_is_named() {
        let command = file(&COMMAND.replace("'t'", "'t'\nkey = ['id']"));
        let insert = "INSERT INTO t SELECT :id WHERE NOT EXISTS (SELECT 1 FROM t WHERE id = :id)";
        let all = ["--existing-row", "--null-clears"];
        for (update, null, difference, unverified) in [
            (
                "-- why\nupdate public.T set s = coalesce(:s, s) where id=:id",
                None,
                None,
                &[][..],
            ),
            (
                "UPDATE t SET s = CASE WHEN :has_s THEN :s ELSE s END WHERE id = :id",
                Some(Clears),
                None,
                &[],
            ),
            (
                "UPDATE t SET s = coalesce(:s, s), n = CASE WHEN n < 9 THEN n + 1 END WHERE id = :id",
                Some(Clears),
                Some(JobDifference::Nulls),
                &[],
            ),
            (
                "UPDATE t SET s = :s WHERE id = :id",
                Some(Clears),
                None,
                &["--null-clears"],
            ),
            (
                "UPDATE t SET s = :s WHERE id = :id AND n = :n",
                None,
                None,
                &["--key"],
            ),
            (
                "WITH a AS (SELECT 1) UPDATE t SET s = :s WHERE id = :id",
                Some(Clears),
                None,
                &all,
            ),
        ] {
            let sql = Value::from(vec![insert, update]);
            let statements = format!("columns = {{ id = 'x', s = 'y' }}\nsql = {sql}");
            let saved = file(&COMMAND.replace("table = 't'", &statements));
            let merge = Some(ExistingRow::Partial(Merge));
            assert_eq!(
                saved
                    .job_differences(&command, merge, null)
                    .first()
                    .copied(),
                difference,
                "{update}"
            );
            let flags = saved.unverified_flags(&command, merge, null).into_iter();
            assert_eq!(
                Vec::from_iter(flags.map(|(flag, _)| flag)),
                unverified,
                "{update}"
            );
        }
    }
}
