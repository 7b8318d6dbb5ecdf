//! Finds the table of each subject of a stream, for `jetsink init --table '*'`.
//!
//! A table is named after the last token of its subject, and is created if necessary. A subject
//! with Debezium's change events mirrors a source table, so it needs an existing table with a
//! primary key.

use std::collections::BTreeSet;

use super::sample::{self, SampleRequest};
use crate::base::subject::SubjectPattern;
use crate::message::proposal::names::{numbered, snake_case};
use crate::nats::{Connection, NatsError, stream_subjects};
use crate::sinks::ReadBackError;
use crate::sinks::catalog::{ExistingTable, TableCatalog};
use crate::stages::transform::DebeziumKind;

/// More subjects suggest that they have ids in them.
const MAX_SUBJECTS: usize = 500;
/// The number of messages that are sampled to recognize Debezium's events. Some may be empty
/// tombstones, so one is not enough.
const RECOGNITION_MESSAGES: u64 = 10;
/// PostgreSQL cuts a longer name, which could then be that of another table.
const MAX_TABLE_BYTES: usize = 63;

/// Why no subject gets a pipeline.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TableSearchError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Database(#[from] ReadBackError),
    #[error(
        "stream {0} has more than {MAX_SUBJECTS} subjects, and each would get a table and a pipeline; choose some with --subject"
    )]
    TooManySubjects(String),
    #[error(
        "these foreign keys have an ON DELETE action. If the parent's pipeline is behind, an old delete would \
         remove or change newer rows of the child. Change them in the destination, and repeat this command:\n  {}",
        .0.join("\n  ")
    )]
    Cascades(Vec<String>),
}

/// Why one subject gets no pipeline.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SubjectExclusion {
    #[error("no filter can select only this subject")]
    NotLiteral,
    #[error("it has Debezium's {0}")]
    Metadata(&'static str),
    #[error("the destination has no table {0} with a primary key")]
    NoKey(String),
    #[error(
        "another subject has table {0} too; choose one with --subject, and its schema with --table 'SCHEMA.*'"
    )]
    SharedTable(String),
}

/// A subject and its table.
pub(crate) struct SubjectTable {
    pub(crate) subject: String,
    pub(crate) name: String,
    /// `None` if jetsink will create the table.
    pub(crate) existing: Option<ExistingTable>,
    /// `None` for plain events.
    pub(crate) debezium: Option<DebeziumKind>,
}

#[derive(Default)]
pub(crate) struct SubjectTables {
    pub(crate) found: Vec<SubjectTable>,
    pub(crate) left_out: Vec<(String, SubjectExclusion)>,
}

/// A stream, and the database for its subjects.
pub(crate) struct TableSearch<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) stream: &'a str,
    pub(crate) catalog: &'a dyn TableCatalog,
    /// The name of each table, with `*` for the part that comes from the subject.
    pub(crate) pattern: &'a str,
    /// The tables that have a pipeline already.
    pub(crate) taken: &'a [String],
}

impl TableSearch<'_> {
    /// Returns the subjects that have messages and match a filter. Without filters, all subjects
    /// match.
    pub(crate) async fn subjects(
        &self,
        filters: &[String],
    ) -> Result<BTreeSet<String>, TableSearchError> {
        let everything = [">".to_owned()];
        let filters = if filters.is_empty() {
            &everything
        } else {
            filters
        };
        let too_many = || TableSearchError::TooManySubjects(self.stream.to_owned());
        let mut subjects = BTreeSet::new();
        for filter in filters {
            let listed =
                stream_subjects(self.connection, self.stream, filter, MAX_SUBJECTS).await?;
            subjects.extend(listed.ok_or_else(too_many)?);
        }
        if subjects.len() > MAX_SUBJECTS {
            return Err(too_many());
        }
        Ok(subjects)
    }

    /// Assigns each subject its own table, or a reason why it is left out. If several subjects want
    /// the same name, tables for plain events are named after the whole subject instead.
    pub(crate) async fn tables(
        &self,
        subjects: BTreeSet<String>,
    ) -> Result<SubjectTables, TableSearchError> {
        let mut tables = SubjectTables::default();
        let mut preferred_tables = Vec::new();
        for subject in subjects {
            if !SubjectPattern::parse(&subject).is_ok_and(|filter| filter.is_literal()) {
                tables
                    .left_out
                    .push((subject, SubjectExclusion::NotLiteral));
                continue;
            }
            match self.debezium_kind(&subject).await? {
                Some(DebeziumKind::Metadata(kind)) => tables
                    .left_out
                    .push((subject, SubjectExclusion::Metadata(kind))),
                debezium => {
                    preferred_tables.push(self.table_for_last_token(subject, debezium).await?)
                }
            }
        }
        let mut claimed = self.taken.to_vec();
        claimed.extend(preferred_tables.iter().map(|table| table.name.clone()));
        for mut table in preferred_tables {
            let is_shared = self.count(&claimed, &table.name) > 1;
            if let Some(exclusion) = table.exclusion(is_shared) {
                tables.left_out.push((table.subject, exclusion));
                continue;
            }
            if is_shared {
                table.name = self.new_name(&table.subject, &claimed);
                table.existing = self.catalog.table(&table.name).await?;
                claimed.push(table.name.clone());
            }
            tables.found.push(table);
        }
        Ok(tables)
    }

    /// Fails if a foreign key passes deletes from one of the `mirrors`, the tables that get change
    /// events, on to another table with a pipeline. Only pairs with one of the `new` tables are
    /// checked.
    pub(crate) async fn refuse_cascades(
        &self,
        mirrors: &[String],
        new: &[String],
    ) -> Result<(), TableSearchError> {
        let has = |tables: &[String], name: &str| {
            tables
                .iter()
                .any(|table| self.is_same(last_token(table), name))
        };
        let mut remedies = Vec::new();
        for parent in mirrors {
            for key in self.catalog.cascades(parent).await? {
                let child = key.child;
                if has(new, &child) || (new.contains(parent) && has(self.taken, &child)) {
                    remedies.push(key.removal.unwrap_or_else(|| {
                        format!("create table {child} again, without ON DELETE in its reference to {parent}")
                    }));
                }
            }
        }
        if remedies.is_empty() {
            Ok(())
        } else {
            Err(TableSearchError::Cascades(remedies))
        }
    }

    async fn debezium_kind(&self, subject: &str) -> Result<Option<DebeziumKind>, NatsError> {
        let selection = SampleRequest {
            stream: self.stream,
            filters: vec![subject.to_owned()],
            is_partitioned: false,
            messages: RECOGNITION_MESSAGES,
        };
        let mut kind = None;
        sample::read(self.connection, selection, |message| {
            kind = kind.or_else(|| DebeziumKind::of(subject, &message.body));
        })
        .await?;
        Ok(kind)
    }

    /// Looks for a table that is named like the subject's last token: exactly, in lower case or in
    /// snake case. If none exists, it returns a new table with the name in snake case.
    async fn table_for_last_token(
        &self,
        subject: String,
        debezium: Option<DebeziumKind>,
    ) -> Result<SubjectTable, ReadBackError> {
        let token = last_token(&subject);
        let new_name = self.new_name(token, &[]);
        let mut names = Vec::new();
        if token.len() <= MAX_TABLE_BYTES
            && token
                .chars()
                .all(|sign| sign.is_alphanumeric() || "_-$".contains(sign))
        {
            names.push(self.pattern.replace('*', token));
            names.push(self.pattern.replace('*', &token.to_lowercase()));
        }
        names.push(new_name.clone());
        names.dedup();
        let mut existing = None;
        for name in names {
            existing = self.catalog.table(&name).await?;
            if existing.is_some() {
                break;
            }
        }
        Ok(SubjectTable {
            name: existing
                .as_ref()
                .map_or(new_name, |table| table.name.clone()),
            subject,
            existing,
            debezium,
        })
    }

    /// Puts `words` into the pattern in snake case, and appends a number if that name is `claimed`.
    fn new_name(&self, words: &str, claimed: &[String]) -> String {
        let words = snake_case(words);
        let name = self
            .pattern
            .replace('*', if words.is_empty() { "messages" } else { &words });
        numbered(name, |name| self.count(claimed, name) > 0)
    }

    fn count(&self, tables: &[String], name: &str) -> usize {
        tables
            .iter()
            .filter(|table| self.is_same(table, name))
            .count()
    }

    fn is_same(&self, one: &str, other: &str) -> bool {
        one == other || (!self.catalog.is_case_sensitive() && one.eq_ignore_ascii_case(other))
    }
}

impl SubjectTable {
    /// Returns why Debezium's events cannot use this table: it has no primary key, or another
    /// subject wants it too. Plain events are never excluded.
    fn exclusion(&self, is_shared: bool) -> Option<SubjectExclusion> {
        self.debezium?;
        if self
            .existing
            .as_ref()
            .is_none_or(|table| table.primary_key.is_empty())
        {
            return Some(SubjectExclusion::NoKey(self.name.clone()));
        }
        is_shared.then(|| SubjectExclusion::SharedTable(self.name.clone()))
    }
}

fn last_token(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
