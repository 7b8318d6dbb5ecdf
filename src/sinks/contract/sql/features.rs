//! What a table does besides storing rows, and whether the setting `replica` can write to it
//! (docs/reference/replica.md#triggers-and-foreign-keys).

use jetsink_base::closed_set;
use jetsink_diagnostics::{Code, Finding};

closed_set! {
    /// What a row of the catalog query says about a table. The query takes the tag with which the
    /// row begins from here, and each member fills one field of [`TableFeatures`].
    pub enum TableFeature {
        Name = "name",
        Ancestor = "ancestor",
        Grant = "grant",
        Inheritable = "inheritable",
        View = "view",
        Router = "router",
        Filling = "filling",
        Required = "required",
        Vector = "vector",
    }
}

/// The triggers, constraints and related tables of a table.
#[derive(Debug, Default)]
pub struct TableFeatures {
    /// The table's name as `partition_ancestors` of other tables spells it.
    /// Empty if the table does not exist.
    pub catalog_name: String,
    /// The tables of which it is a partition, directly or not.
    pub partition_ancestors: Vec<String>,
    /// The `GRANT` without which the user cannot see the table.
    pub missing_grant: Option<String>,
    /// MySQL: the `GRANT` without which the user sees no trigger of the table.
    pub missing_trigger_grant: Option<String>,
    /// MySQL: the columns of the type `vector`, which jetsink cannot write.
    pub vector_columns: Vec<String>,
    /// PostgreSQL: other tables can inherit from it, so a `DELETE` needs `ONLY` to spare their rows.
    /// That is not so for a partitioned table, which has no rows of its own.
    pub is_inheritable: bool,
    is_view: bool,
    /// The rules and triggers that can store a row elsewhere, with the SQL that turns them off.
    routers: TableObjects,
    /// The `BEFORE INSERT` triggers, with the SQL that lets them fire for a replica too.
    filling_triggers: TableObjects,
    /// The `NOT NULL` columns that neither a default nor a trigger fills for a replica.
    pub required_columns: Vec<String>,
}

/// Triggers or rules, and a statement for each.
#[derive(Debug, Default)]
struct TableObjects {
    names: Vec<String>,
    statements: Vec<String>,
}

/// Why a replica's rows would not arrive in a table.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaObstacle {
    #[error("{0} is a view, where the rows of a replica can be lost; name the table behind it")]
    View(String),
    #[error(
        "table {table} can route its rows elsewhere with {routers}, which a replica does not run; \
         write without replica, or if the rows belong in this table, run: {sql}"
    )]
    Routing {
        table: String,
        routers: String,
        sql: String,
    },
    #[error(
        "table {table} needs a value for {columns}, which the messages do not supply, and a replica \
         fires no ordinary trigger; {remedy}"
    )]
    UnfilledColumns {
        table: String,
        columns: String,
        remedy: String,
    },
}

impl TableFeatures {
    /// Reads the result of a catalog query. Each row has the tag of a [`TableFeature`], a name and
    /// a statement.
    pub fn from_rows(rows: Vec<Vec<Option<String>>>) -> Self {
        let mut features = Self::default();
        for row in rows {
            let mut values = row.into_iter();
            let [tag, name, sql] =
                std::array::from_fn(|_| values.next().flatten().unwrap_or_default());
            let Some(feature) = TableFeature::ALL.iter().find(|known| known.as_str() == tag) else {
                continue;
            };
            match feature {
                TableFeature::Name => features.catalog_name = name,
                TableFeature::Ancestor => features.partition_ancestors.push(name),
                TableFeature::Grant => features.missing_grant = Some(sql),
                TableFeature::Inheritable => features.is_inheritable = true,
                TableFeature::View => features.is_view = true,
                TableFeature::Router => features.routers.add(name, sql),
                TableFeature::Filling => features.filling_triggers.add(name, sql),
                TableFeature::Required => features.required_columns.push(name),
                TableFeature::Vector => features.vector_columns.push(name),
            }
        }
        features
    }

    /// Fails if a replica's rows would not arrive in the table, whatever their columns are.
    pub fn check_stores_rows(&self, table: &str) -> Result<(), ReplicaObstacle> {
        let table = table.to_owned();
        if self.is_view {
            return Err(ReplicaObstacle::View(table));
        }
        if !self.routers.names.is_empty() {
            return Err(ReplicaObstacle::Routing {
                table,
                routers: self.routers.names.join(", "),
                sql: self.routers.statements.join(" "),
            });
        }
        Ok(())
    }

    /// Fails if a replica that writes these columns could not store its rows in the table.
    pub fn check_replica(
        &self,
        table: &str,
        written_columns: &[&str],
    ) -> Result<(), ReplicaObstacle> {
        self.check_stores_rows(table)?;
        let mut unfilled = self.required_columns.clone();
        unfilled.retain(|column| !written_columns.contains(&column.as_str()));
        if unfilled.is_empty() {
            return Ok(());
        }
        let remedy = match self.filling_triggers.statements.as_slice() {
            [] => "add a default".to_owned(),
            statements => format!(
                "enable only the BEFORE trigger that supplies the value: {}",
                statements.join(" ")
            ),
        };
        Err(ReplicaObstacle::UnfilledColumns {
            table: table.to_owned(),
            columns: unfilled.join(", "),
            remedy,
        })
    }

    /// Says that jetsink cannot see triggers. The text is the same for all tables of a database.
    pub fn unseen_triggers_finding(&self) -> Option<Finding> {
        let grant = self.missing_trigger_grant.as_ref()?;
        let text = "the user lacks the privilege TRIGGER, so jetsink cannot see whether the copy has triggers, \
            which would make it differ from its source";
        Some(Finding {
            remedy: format!("in the copy, run: {grant}"),
            ..Finding::info(Code::TriggersUnseen, text)
        })
    }
}

impl TableObjects {
    fn add(&mut self, name: String, statement: String) {
        self.names.push(name);
        self.statements.push(statement);
    }
}
