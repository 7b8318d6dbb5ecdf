//! Finds the table of each subject of a stream, for `--table '*'`.
//!
//! A subject gets the existing table of its last token, or else a new one with a fuller name. A subject
//! with Debezium's change events mirrors a source table, so it needs an existing table with a
//! key. `partitions` keeps two subjects from writing the same rows.

mod partitions;

use std::collections::BTreeSet;

use jetsink_base::subject::SubjectPattern;
use jetsink_message::proposal::names::{is_field_name, numbered, snake_case};
use jetsink_nats::{Connection, NatsError, stream_subjects};
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::sql::catalog::{ExistingTable, TableCatalog};
use jetsink_sinks_contract::sql::features::TableFeatures;
use jetsink_stages::transform::{DebeziumKind, DebeziumOrigin};

use self::partitions::PartitionOverlap;
use super::sample::{self, SampleRequest};

/// More subjects suggest that they have ids in them.
const MAX_SUBJECTS: usize = 500;
/// The server lists at most this many subjects at once.
const MAX_LISTED_SUBJECTS: usize = 100_000;
/// The number of messages that are sampled to recognize Debezium's events. Some may be empty
/// tombstones, so one is not enough.
const RECOGNITION_MESSAGES: u64 = 10;
/// PostgreSQL cuts a longer name, which could then be that of another table.
const MAX_TABLE_BYTES: usize = 63;

/// Why no subject gets a pipeline.
#[derive(Debug, thiserror::Error)]
pub enum TableSearchError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Database(#[from] ReadBackError),
    #[error(
        "stream {0} has more than {MAX_SUBJECTS} subjects, and each would get a table and a pipeline. Choose some with \
         --subject. If the subjects have ids in them, name one table for all, or for each --subject"
    )]
    TooManySubjects(String),
    #[error(
        "these foreign keys have an ON DELETE action. If the parent's pipeline is behind, an old delete would \
         remove or change newer rows of the child. \
         Change them in the destination, and repeat this command:\n  {}",
        .0.join("\n  ")
    )]
    Cascades(Vec<String>),
}

/// Why one subject gets no pipeline.
#[derive(Debug, thiserror::Error)]
pub enum SubjectExclusion {
    #[error("no filter can select only this subject")]
    NotLiteral,
    #[error("it has Debezium's {0}")]
    Metadata(&'static str),
    #[error("the destination has no table {0} with a primary key")]
    NoTable(String),
    #[error(
        "the destination has no table {0} with a primary key; add a primary key to that table, also in \
         the source. For a replica, a single unique index of NOT NULL columns is enough"
    )]
    NoKey(String),
    #[error(
        "another subject has table {0} too; choose one with --subject, and its schema with --table 'SCHEMA.*'"
    )]
    SharedTable(String),
    #[error("the user may not use the schema of table {table}; run: {grant}")]
    ForbiddenSchema { table: String, grant: String },
    #[error(transparent)]
    Overlap(PartitionOverlap),
}

impl SubjectExclusion {
    /// Whether the database lacks rows because of it.
    pub(crate) const fn leaves_rows_out(&self) -> bool {
        match self {
            Self::Metadata(_) => false,
            Self::Overlap(overlap) => matches!(overlap, PartitionOverlap::BothHaveChanges(_)),
            Self::NotLiteral
            | Self::NoTable(_)
            | Self::NoKey(_)
            | Self::SharedTable(_)
            | Self::ForbiddenSchema { .. } => true,
        }
    }
}

/// The selected subjects that have messages.
#[derive(Default)]
pub struct Subjects {
    pub uncovered: BTreeSet<String>,
    /// How many have a file.
    pub covered: usize,
}

/// A subject and its table.
pub struct SubjectTable {
    pub subject: String,
    pub name: String,
    /// `None` if jetsink will create the table.
    pub(crate) existing: Option<ExistingTable>,
    /// `None` for plain events.
    pub debezium: Option<DebeziumKind>,
    pub(crate) origin: DebeziumOrigin,
    pub is_replica: bool,
    pub(crate) features: TableFeatures,
    /// The table has no primary key, so `existing` has its only unique index in that place.
    pub(crate) has_unique_key: bool,
}

#[derive(Default)]
pub struct SubjectTables {
    pub found: Vec<SubjectTable>,
    pub left_out: Vec<(String, SubjectExclusion)>,
}

/// A stream, and the database for its subjects.
pub struct TableSearch<'a> {
    pub connection: &'a Connection,
    pub stream: &'a str,
    /// The subjects in the stream's configuration.
    pub captured: &'a [String],
    pub catalog: &'a dyn TableCatalog,
    /// The name of each table, with `*` for the part that comes from the subject.
    pub pattern: &'a str,
    /// The tables that have a pipeline already.
    pub taken: &'a [String],
    /// The flag `--replica`. Without it, the tables of Debezium's events are replicas.
    pub replica: Option<bool>,
}

impl TableSearch<'_> {
    /// Returns the subjects that match a filter, or all without filters. `covering` are the filters
    /// of the existing files.
    pub async fn subjects(
        &self,
        filters: &[String],
        covering: &[SubjectPattern],
    ) -> Result<Subjects, TableSearchError> {
        let mut filters =
            Vec::from_iter(filters.iter().flat_map(|text| SubjectPattern::parse(text)));
        if filters.is_empty() {
            filters.push(SubjectPattern::everything());
        }
        let literals = covering.iter().filter(|filter| filter.is_literal()).count();
        // One file with a wildcard can store any number of subjects with ids.
        let limit = if literals == covering.len() {
            MAX_SUBJECTS + literals
        } else {
            MAX_LISTED_SUBJECTS
        };
        let too_many = || TableSearchError::TooManySubjects(self.stream.to_owned());
        let mut all = BTreeSet::new();
        for filter in filters {
            let listed = stream_subjects(self.connection, self.stream, filter.as_str(), limit);
            all.extend(listed.await?.ok_or_else(too_many)?);
        }
        let (covered, uncovered): (BTreeSet<_>, BTreeSet<_>) = all
            .into_iter()
            .partition(|subject| covering.iter().any(|filter| filter.matches(subject)));
        if !uncovered.is_empty() && uncovered.len() + literals > MAX_SUBJECTS {
            return Err(too_many());
        }
        Ok(Subjects {
            uncovered,
            covered: covered.len(),
        })
    }

    /// Assigns each subject its own table, or a reason why it is left out.
    pub async fn tables(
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
            let (kind, origin) = self.recognize(&subject).await?;
            match kind {
                Some(DebeziumKind::Metadata(kind)) => tables
                    .left_out
                    .push((subject, SubjectExclusion::Metadata(kind))),
                debezium => preferred_tables
                    .push(self.table_for_last_token(subject, debezium, origin).await?),
            }
        }
        let mut wanted = self.taken.to_vec();
        let with_table = preferred_tables
            .iter()
            .filter(|table| table.has_fixed_name());
        wanted.extend(with_table.map(|table| table.name.clone()));
        let mut unnamed = Vec::new();
        for mut table in preferred_tables {
            if table.is_replica {
                table.use_unique_key();
            }
            let is_shared = self.count(&wanted, &table.name) > 1;
            if let Some(exclusion) = table.exclusion(is_shared) {
                tables.left_out.push((table.subject, exclusion));
            } else if table.has_fixed_name() && !is_shared {
                tables.found.push(table);
            } else {
                unnamed.push(table);
            }
        }
        let mut claimed = self.taken.to_vec();
        claimed.extend(tables.found.iter().map(|table| table.name.clone()));
        for mut table in unnamed {
            table.name = self.new_name(telling_part(&table.subject, self.captured), &[]);
            if self.count(&claimed, &table.name) > 0 {
                table.name = self.new_name(&table.subject, &claimed);
            }
            self.read_table(&mut table).await?;
            claimed.push(table.name.clone());
            tables.found.push(table);
        }
        tables
            .found
            .sort_by(|one, other| one.subject.cmp(&other.subject));
        Ok(tables)
    }

    /// Fails if a foreign key passes deletes from one of the `mirrors`, the tables that get change
    /// events, on to another table with a pipeline. Only pairs with one of the `new` tables are
    /// checked.
    pub async fn refuse_cascades(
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

    async fn recognize(
        &self,
        subject: &str,
    ) -> Result<(Option<DebeziumKind>, DebeziumOrigin), NatsError> {
        let selection = SampleRequest {
            stream: self.stream,
            filters: vec![subject.to_owned()],
            is_partitioned: false,
            messages: RECOGNITION_MESSAGES,
        };
        let mut kind = None;
        let mut origin = None;
        sample::read(self.connection, selection, |message| {
            if kind.is_none() {
                kind = DebeziumKind::of(subject, &message.body);
                origin = DebeziumOrigin::of(&message.body).or_else(|| origin.take());
            }
        })
        .await?;
        Ok((kind, origin.unwrap_or_default()))
    }

    /// Finds the first table that has one of the subject's candidate names. If none exists, it
    /// returns a new table with the last name.
    async fn table_for_last_token(
        &self,
        subject: String,
        debezium: Option<DebeziumKind>,
        origin: DebeziumOrigin,
    ) -> Result<SubjectTable, ReadBackError> {
        let source_schema = debezium.and(origin.schema.as_deref());
        let names = self.candidate_names(last_token(&subject), source_schema);
        let mut table = SubjectTable {
            subject,
            name: String::new(),
            existing: None,
            debezium,
            origin,
            is_replica: self.replica.unwrap_or_else(|| debezium.is_some()),
            features: TableFeatures::default(),
            has_unique_key: false,
        };
        for name in names {
            table.name = name;
            self.read_table(&mut table).await?;
            if table.existing.is_some() || table.features.missing_grant.is_some() {
                break;
            }
        }
        // A table on the `search_path` keeps its bare name, so that no table has two names.
        let is_on_path = table.existing.is_some() && !table.features.catalog_name.contains('.');
        if is_on_path && self.pattern == "*" && table.name.contains('.') {
            table.name = last_token(&table.name).to_owned();
            self.read_table(&mut table).await?;
        }
        Ok(table)
    }

    /// Returns the token as it is, in lower case and in snake case. With a bare `*`, these names
    /// come first in the source's schema. `public` does not count, so that a `search_path` can
    /// redirect its tables.
    fn candidate_names(&self, token: &str, source_schema: Option<&str>) -> Vec<String> {
        let mut names = Vec::new();
        if is_plain_name(token) {
            names.push(self.pattern.replace('*', token));
            names.push(self.pattern.replace('*', &token.to_lowercase()));
        }
        names.push(self.new_name(token, &[]));
        names.dedup();
        if self.pattern == "*"
            && self.catalog.has_schemas()
            && let Some(schema) =
                source_schema.filter(|name| *name != "public" && is_plain_name(name))
        {
            let qualified = names.iter().map(|name| format!("{schema}.{name}"));
            names = qualified.chain(names.clone()).collect();
        }
        names
    }

    /// Reads what the database has under the table's name.
    async fn read_table(&self, table: &mut SubjectTable) -> Result<(), ReadBackError> {
        table.existing = self.catalog.table(&table.name).await?;
        // A table in a forbidden schema seems to be missing.
        let may_be_hidden = table.debezium.is_some() && self.catalog.has_schemas();
        table.features = if table.existing.is_some() || may_be_hidden {
            self.catalog.features(&table.name).await?
        } else {
            TableFeatures::default()
        };
        Ok(())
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
    /// Whether the table of the last token is meant: it exists, or is the copy of a source's table.
    const fn has_fixed_name(&self) -> bool {
        self.existing.is_some() || self.is_replica || self.debezium.is_some()
    }

    /// Lets the only unique index of a copied table stand in for a missing primary key.
    fn use_unique_key(&mut self) {
        if self.debezium.is_some()
            && let Some(table) = self
                .existing
                .as_mut()
                .filter(|table| table.primary_key.is_empty())
            && let Some(key) = table.only_unique_key()
        {
            table.primary_key = key.to_vec();
            self.has_unique_key = true;
        }
    }

    /// Returns why Debezium's events cannot use this table. Plain events are never excluded.
    fn exclusion(&self, is_shared: bool) -> Option<SubjectExclusion> {
        self.debezium?;
        if let Some(grant) = self.features.missing_grant.clone() {
            let table = self.name.clone();
            return Some(SubjectExclusion::ForbiddenSchema { table, grant });
        }
        let Some(table) = &self.existing else {
            return Some(SubjectExclusion::NoTable(self.name.clone()));
        };
        if table.primary_key.is_empty() {
            return Some(SubjectExclusion::NoKey(self.name.clone()));
        }
        is_shared.then(|| SubjectExclusion::SharedTable(self.name.clone()))
    }
}

/// Whether a name from a message can be looked up as it is.
fn is_plain_name(name: &str) -> bool {
    (1..=MAX_TABLE_BYTES).contains(&name.len())
        && name
            .chars()
            .all(|sign| sign.is_alphanumeric() || "_-$".contains(sign))
}

fn last_token(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// The subject without the first tokens that all `captured` subjects have, but with at least two tokens.
/// It does not depend on the subjects that have messages, so a later subject changes no name.
fn telling_part<'a>(subject: &'a str, captured: &[String]) -> &'a str {
    let mut rest = subject;
    for position in 0.. {
        let Some((token, tail)) = rest.split_once('.') else {
            break;
        };
        let has_token = |pattern: &String| pattern.split('.').nth(position) == Some(token);
        if captured.is_empty() || !captured.iter().all(has_token) || !tail.contains('.') {
            break;
        }
        rest = tail;
    }
    rest
}

/// Whether a token of the subject is probably data, such as a number or a UUID.
pub fn has_id(subject: &str) -> bool {
    !subject.split('.').all(is_field_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_drops_only_the_common_start_of_its_stream() {
        for (captured, subject, expected) in [
            ("orders.>", "orders.placed", "orders.placed"),
            ("shop.>", "shop.orders.placed", "orders.placed"),
            ("shop.>", "shop.orders.placed.v2", "orders.placed.v2"),
            ("a.shop.x.> a.shop.y.>", "a.shop.x.b.c", "x.b.c"),
            ("shop.> crm.>", "shop.orders.placed", "shop.orders.placed"),
            ("*.orders.>", "eu.orders.placed", "eu.orders.placed"),
            ("", "shop.orders.placed", "shop.orders.placed"),
            ("ping", "ping", "ping"),
        ] {
            let captured = Vec::from_iter(captured.split_whitespace().map(str::to_owned));
            assert_eq!(telling_part(subject, &captured), expected);
        }
    }
}
