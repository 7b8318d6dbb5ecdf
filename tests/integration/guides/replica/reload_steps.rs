//! The guide's steps for a reload, and for the removal of surplus rows.

use super::Replica;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;

/// The steps for one table.
pub(super) struct ReloadSteps<'a> {
    replica: &'a Replica,
    /// With its schema in the source, such as `public.users`.
    table: &'a str,
}

impl Replica {
    pub(super) const fn reload_steps<'a>(&'a self, table: &'a str) -> ReloadSteps<'a> {
        ReloadSteps {
            replica: self,
            table,
        }
    }
}

impl ReloadSteps<'_> {
    fn block(&self, heading: &str, language: &str, index: usize) -> String {
        let (_, name) = self.table.split_once('.').unwrap();
        blocks(&self.replica.section(heading), language)[index]
            .replace("public.customers", self.table)
            .replace("'customers'", &format!("'{name}'"))
    }

    async fn number_from(&self, command: &str) -> usize {
        let ran = self.replica.command(&format!("env {command}")).await;
        ran.assert_success().text().trim().parse().unwrap()
    }

    /// Returns the problems that the check finds in the source.
    pub(super) async fn check(&self, source: &Database) -> Vec<String> {
        let index = usize::from(matches!(source, Database::Mysql(_)));
        source
            .sql(&self.block("Reloading a table", "sql", index))
            .await
    }

    pub(super) async fn next_sequence(&self) -> usize {
        self.number_from(&self.block("Reloading a table", "sh", 0))
            .await
    }

    pub(super) async fn ask_for_snapshot(&self, source: &Database) {
        let mut signal = self.block("Reloading a table", "sql", 2);
        if matches!(source, Database::Mysql(_)) {
            signal = signal.replace("gen_random_uuid", "uuid");
        }
        source.sql(&signal).await;
    }

    /// Returns the number that equals the source's rows if a snapshot from `sequence` on was complete.
    pub(super) async fn rows_since(&self, sequence: usize) -> usize {
        let file = self
            .replica
            .shell
            .path(&format!("pipelines/shop.{}.toml", self.table));
        let file: toml::Table = std::fs::read_to_string(file).unwrap().parse().unwrap();
        let sink = &file["sink"];
        let ledger = sink[sink["type"].as_str().unwrap()]["ledger"]
            .as_str()
            .unwrap();
        let block = |language| {
            self.block("Removing surplus rows", language, 0)
                .replace("5120", &sequence.to_string())
                .replace("jetsink_customers_a0d2c1cf", ledger)
        };
        let entries: usize = self.replica.sql(&block("sql")).await[0].parse().unwrap();
        let commands = block("sh");
        let (letters, deletes) = commands.split_once('\n').unwrap();
        let arrived = entries + self.number_from(letters).await;
        // The pipeline can still be behind the deletes.
        arrived.saturating_sub(self.number_from(deletes).await)
    }

    pub(super) async fn truncate(&self) {
        let command = self.block("Removing surplus rows", "sh", 1);
        self.replica.shell.run(&command).await.assert_success();
    }
}

/// Returns the result of the guide's comparison in this database.
pub(super) async fn checksums(database: &Database) -> Vec<String> {
    let section = guide("replica#Comparing the copy");
    let queries = blocks(&section, "sql");
    match database {
        Database::Mysql(server) => server.last_result(queries[1]).await,
        Database::Postgres(_) | Database::Sqlite(_) | Database::Clickhouse(_) => {
            database.sql(queries[0]).await
        }
    }
}
