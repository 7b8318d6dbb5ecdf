//! Stores messages that each have all items of a parent (`parents.rs`), in four steps:
//!
//! 1. It leaves out the messages that are older than the newest of their parents.
//! 2. It stores the items of the others.
//! 3. It stores the parents of the messages that the table has not refused.
//! 4. It reads the versions of these parents, and marks their older items as deleted.
//!
//! Each step commits, and can be repeated: a message is acknowledged only after the last one. Of two
//! daemons that write one parent, the one that comes to step 4 last sees what both have stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Database;
use crate::base::clock::Timestamp;
use crate::base::value::DataType;
use crate::disposition::Fault;
use crate::sinks::kit::driver::Call;
use crate::sinks::kit::table::layout::{DELETED, Layout, time_text};
use crate::sinks::kit::table::parents::Newest;
use crate::sinks::kit::table::refusal;
use crate::sinks::kit::table::rows::Rows;
use crate::sinks::kit::table::sql::quoted;
use crate::sinks::kit::table::version::Version;

/// How many parents one statement or transaction names.
const PARENTS_PER_REQUEST: usize = 200;
/// No index holds a longer key, and this bounds the statements.
const MAX_CONDITION_BYTES: usize = 8 << 10;

/// A table of items, and that of their parents.
pub(super) struct ItemTables<'a, D> {
    pub(super) items: &'a D,
    pub(super) item_layout: &'a Layout,
    pub(super) parents: &'a D,
    pub(super) parent_layout: &'a Layout,
}

/// The parent of one message.
struct Parent {
    position: usize,
    /// The version of the message.
    rank: (Timestamp, u64),
    /// The SQL conditions for its row, and for its items. The tables can spell a key differently.
    row: String,
    items: String,
    /// The literal for true in the column `deleted`.
    deleted: String,
}

impl<D: Database> ItemTables<'_, D> {
    /// As [`Database::store`]. The rows that it returns are those of the parents.
    pub(super) async fn store(
        &self,
        item_rows: &Rows,
        parent_rows: &Rows,
        call: &Call<'_>,
    ) -> Result<Vec<Version>, Fault> {
        let mut parents = self.parents_of(parent_rows, call).await?;

        let newest = self.newest_versions(&parents).await?;
        let current = parents.iter().filter(|parent| {
            let stored = newest.get(parent.items.as_str());
            stored.is_none_or(|stored| stored.rank() <= parent.rank)
        });
        let items = item_rows.of_only(current.map(|parent| parent.position));
        if items.len() > 0 {
            self.items.store(&Arc::new(items), call).await?;
        }

        parents.retain(|parent| !call.has_failed(parent.position));
        if parents.is_empty() {
            return Ok(Vec::new());
        }
        let accepted = parent_rows.of_only(parents.iter().map(|parent| parent.position));
        let rivals = self.parents.store(&Arc::new(accepted), call).await?;

        self.end_older_items(&parents).await?;
        Ok(rivals)
    }

    /// Refuses the messages whose parent key does not fit one of the tables.
    async fn parents_of(&self, rows: &Rows, call: &Call<'_>) -> Result<Vec<Parent>, Fault> {
        let positions = call.positions().filter(|position| {
            !rows.of_message(*position).is_empty() && !call.has_failed(*position)
        });
        let positions: Vec<_> = positions.collect();
        let rows = Arc::new(rows.of_only(positions.iter().copied()));
        let as_items = Arc::new(rows.as_deleted_items(self.parent_layout, self.item_layout));
        let in_parents = self.parents.literals(&rows).await?;
        let in_items = self.items.literals(&as_items).await?;
        let flag = self.item_layout.names().position(|name| name == DELETED);
        let mut parents = Vec::new();
        for (row, (in_parents, in_items)) in in_parents.into_iter().zip(in_items).enumerate() {
            let position = rows.message_of(row);
            let parent = in_parents.and_then(|in_parents| {
                let in_items = in_items?;
                let items = self.condition(self.item_layout, &in_items);
                if items.len() > MAX_CONDITION_BYTES {
                    return Err(refusal("the parent key is too long for an index".into()));
                }
                let deleted = flag.and_then(|flag| in_items.get(flag));
                Ok(Parent {
                    position,
                    rank: self.parent_layout.rank_of(&rows, row).unwrap_or_default(),
                    row: self.condition(self.parent_layout, &in_parents),
                    items,
                    deleted: deleted.cloned().unwrap_or_default(),
                })
            });
            match parent {
                Ok(parent) => parents.push(parent),
                Err(refusal) => call.report(position, Err(Fault::Refused(refusal))),
            }
        }
        Ok(parents)
    }

    /// The condition for the parent key that these literals of a row have.
    fn condition(&self, layout: &Layout, literals: &[String]) -> String {
        let columns = layout.columns.iter().zip(literals);
        let key = columns.filter(|(column, _)| self.parent_layout.key.contains(&column.name));
        let parts = key.map(|(column, literal)| {
            let name = quoted(&column.name);
            if column.options.data_type == Some(DataType::Text) {
                D::has_text(&name, literal)
            } else {
                format!("{name} = {literal}")
            }
        });
        format!("({})", parts.collect::<Vec<_>>().join(" AND "))
    }

    /// The version of each parent that has a row, by the condition for its items.
    async fn newest_versions<'p>(
        &self,
        parents: &'p [Parent],
    ) -> Result<BTreeMap<&'p str, Version>, Fault> {
        let mut distinct: Vec<_> = parents.iter().collect();
        // All daemons then lock the items in the same order.
        distinct.sort_by(|one, other| one.items.cmp(&other.items));
        distinct.dedup_by(|one, other| one.items == other.items);
        let mut versions = BTreeMap::new();
        for chunk in distinct.chunks(PARENTS_PER_REQUEST) {
            for row in self
                .parents
                .select_integers(self.version_query(chunk))
                .await?
            {
                let found = row.split_first().and_then(|(index, version)| {
                    let parent = chunk.get(usize::try_from((*index)?).ok()?)?;
                    Some((parent.items.as_str(), Version::read(version)?))
                });
                versions.extend(found);
            }
        }
        Ok(versions)
    }

    /// Each row of its result has the index of a parent, and then its version.
    fn version_query(&self, parents: &[&Parent]) -> String {
        let conditions: Vec<_> = parents.iter().map(|parent| parent.row.as_str()).collect();
        let cases = conditions.iter().enumerate();
        let cases = cases.map(|(index, condition)| format!("WHEN {condition} THEN {index} "));
        format!(
            "SELECT CASE {}ELSE -1 END, {} FROM {}{} WHERE {}",
            cases.collect::<String>(),
            self.parent_layout.version_in_sql(D::microseconds),
            self.parents.table(),
            D::ONLY_NEWEST,
            conditions.join(" OR ")
        )
    }

    async fn end_older_items(&self, parents: &[Parent]) -> Result<(), Fault> {
        let versions = self.newest_versions(parents).await?;
        let newest = versions.into_iter().map(|(items, version)| Newest {
            items: items.to_owned(),
            created: D::time(&time_text(version.created)),
            sequence: version.sequence,
        });
        let newest: Vec<_> = newest.collect();
        let deleted = parents.first().map_or("", |parent| parent.deleted.as_str());
        let table = self.items.table();
        for chunk in newest.chunks(PARENTS_PER_REQUEST) {
            let sql = D::end_items(self.item_layout, &table, chunk, deleted);
            self.items.change(sql).await?;
        }
        Ok(())
    }
}
