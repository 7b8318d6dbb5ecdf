//! Stores messages that each list all items of a parent, such as the lines of an order (the setting
//! `parent_key`). A second table has the version of each parent's newest message.
//!
//! 1. Leave out the messages that are older than the stored version of their parent.
//! 2. Store the items of the other messages.
//! 3. Store the parents of the messages that the table has not refused.
//! 4. Read the versions of these parents, and mark their older items as deleted.
//!
//! Each step commits, and can be repeated: a message is acknowledged only after the last step. If
//! two daemons write one parent, the last to reach step 4 sees what both have stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::DataType;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_kit::driver::Call;

use super::Database;
use super::attempt::StoreAttempt;
use crate::deletes::Replacement;
use crate::dialect::Dialect;
use crate::layout::{DELETED, TableLayout, time_text};
use crate::lookup::MAX_CONDITION_BYTES;
use crate::parents::ParentVersion;
use crate::rows::BatchRows;
use crate::sql::quoted;
use crate::version::RowVersion;

/// How many parents one statement or transaction names.
const PARENTS_PER_REQUEST: usize = 200;

/// A table of items, and that of their parents.
pub(super) struct ItemTables<'a> {
    pub(super) dialect: &'a Dialect<'a>,
    pub(super) items: &'a dyn Database,
    pub(super) item_layout: &'a TableLayout,
    pub(super) parents: &'a dyn Database,
    pub(super) parent_layout: &'a TableLayout,
}

/// The parent of one message.
struct MessageParent {
    /// The position of the message in the call.
    position: usize,
    /// The version of the message.
    rank: (Timestamp, u64),
    /// The SQL condition for the parent's row in the table of parents.
    row: String,
    /// The SQL condition for the parent's items. The two tables can spell a key differently.
    items: String,
    /// The literal for true in the column `deleted`.
    deleted: String,
}

impl ItemTables<'_> {
    /// Runs the four steps. Returns the versions of the parent rows that a message has failed to
    /// replace.
    pub(super) async fn store(
        &self,
        item_rows: &BatchRows,
        parent_rows: &BatchRows,
        attempt: &mut StoreAttempt<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        let call = attempt.call;
        let mut parents = self.parents_of(parent_rows, call).await?;

        let newest = self.newest_versions(&parents).await?;
        let current = parents.iter().filter(|parent| {
            let stored = newest.get(parent.items.as_str());
            stored.is_none_or(|stored| stored.rank() <= parent.rank)
        });
        let items = item_rows.only_messages(current.map(|parent| parent.position));
        if items.len() > 0 {
            attempt.store(self.items, &Arc::new(items)).await?;
        }

        parents.retain(|parent| !call.has_failed(parent.position));
        if parents.is_empty() {
            return Ok(Vec::new());
        }
        let accepted = parent_rows.only_messages(parents.iter().map(|parent| parent.position));
        let conflicting_versions = self.parents.store(&Arc::new(accepted), call).await?;

        self.delete_older_items(&parents).await?;
        Ok(conflicting_versions)
    }

    /// Returns the parent of each message. Refuses the messages whose parent key does not fit both
    /// tables.
    async fn parents_of(
        &self,
        rows: &BatchRows,
        call: &Call<'_>,
    ) -> Result<Vec<MessageParent>, Fault> {
        let positions = call.positions().filter(|position| {
            !rows.of_message(*position).is_empty() && !call.has_failed(*position)
        });
        let positions: Vec<_> = positions.collect();
        let rows = Arc::new(rows.only_messages(positions.iter().copied()));
        let as_items = Arc::new(rows.as_deleted_items(self.parent_layout, self.item_layout));
        let parent_literals = self.parents.literals(&rows).await?;
        let item_literals = self.items.literals(&as_items).await?;
        let deleted_column = self.item_layout.names().position(|name| name == DELETED);
        let mut parents = Vec::new();
        for (row, (parent_literals, item_literals)) in
            parent_literals.into_iter().zip(item_literals).enumerate()
        {
            let position = rows.message_of(row);
            let parent = parent_literals.and_then(|parent_literals| {
                let item_literals = item_literals?;
                let items = self.condition(self.item_layout, &item_literals);
                if items.len() > MAX_CONDITION_BYTES {
                    return Err(Refusal::by_sink("the parent key is too long for an index"));
                }
                let deleted =
                    deleted_column.and_then(|deleted_column| item_literals.get(deleted_column));
                Ok(MessageParent {
                    position,
                    rank: self.parent_layout.rank_of(&rows, row).unwrap_or_default(),
                    row: self.condition(self.parent_layout, &parent_literals),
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

    /// Returns the SQL condition that selects a parent key. `literals` has the values of one row of
    /// `layout`.
    fn condition(&self, layout: &TableLayout, literals: &[String]) -> String {
        let columns = layout.columns.iter().zip(literals);
        let key = columns.filter(|(column, _)| self.parent_layout.key.contains(&column.name));
        let parts = key.map(|(column, literal)| {
            let name = quoted(&column.name);
            if column.options.data_type == Some(DataType::Text) {
                (self.dialect.syntax.has_text)(&name, literal)
            } else {
                format!("{name} = {literal}")
            }
        });
        format!("({})", parts.collect::<Vec<_>>().join(" AND "))
    }

    /// Reads the stored version of each parent that has a row. The keys of the map are the parents'
    /// `items` conditions.
    async fn newest_versions<'p>(
        &self,
        parents: &'p [MessageParent],
    ) -> Result<BTreeMap<&'p str, RowVersion>, Fault> {
        let mut distinct: Vec<_> = parents.iter().collect();
        // All daemons then lock the items in the same order.
        distinct.sort_by(|left, right| left.items.cmp(&right.items));
        distinct.dedup_by(|left, right| left.items == right.items);
        let mut versions = BTreeMap::new();
        for chunk in distinct.chunks(PARENTS_PER_REQUEST) {
            for row in self
                .parents
                .select_integers(self.version_query(chunk))
                .await?
            {
                let found = row.split_first().and_then(|(index, version)| {
                    let parent = chunk.get(usize::try_from((*index)?).ok()?)?;
                    Some((parent.items.as_str(), RowVersion::read(version)?))
                });
                versions.extend(found);
            }
        }
        Ok(versions)
    }

    /// Returns a query whose rows have an index into `parents`, followed by that parent's version.
    fn version_query(&self, parents: &[&MessageParent]) -> String {
        let conditions: Vec<_> = parents.iter().map(|parent| parent.row.as_str()).collect();
        let cases = conditions.iter().enumerate();
        let cases = cases.map(|(index, condition)| format!("WHEN {condition} THEN {index} "));
        format!(
            "SELECT CASE {}ELSE -1 END, {} FROM {}{} WHERE {}",
            cases.collect::<String>(),
            self.parent_layout.version_in_sql(self.dialect.microseconds),
            self.parents.table(),
            self.dialect.syntax.only_newest,
            conditions.join(" OR ")
        )
    }

    /// Marks as deleted the items that are older than the stored version of their parent (step 4).
    async fn delete_older_items(&self, parents: &[MessageParent]) -> Result<(), Fault> {
        let versions = self.newest_versions(parents).await?;
        let newest = versions.into_iter().map(|(items, version)| ParentVersion {
            items: items.to_owned(),
            created: (self.dialect.syntax.time_literal)(&time_text(version.created)),
            sequence: version.sequence,
        });
        let newest: Vec<_> = newest.collect();
        let deleted = parents.first().map_or("", |parent| parent.deleted.as_str());
        let table = self.items.table();
        let delete_items = match self.dialect.replacement {
            Replacement::Immediate => TableLayout::delete_items_by_update,
            Replacement::OnMerge => TableLayout::delete_items_by_insert,
        };
        for chunk in newest.chunks(PARENTS_PER_REQUEST) {
            let sql = delete_items(self.item_layout, &table, chunk, deleted);
            self.items.change(sql).await?;
        }
        Ok(())
    }
}
