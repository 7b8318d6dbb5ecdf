//! One connection: how a transaction stores rows.

use std::ops::Range;

use mysql_async::prelude::Queryable as _;

use super::MysqlSettings;
use super::connect::Connection;
use super::dialect::Flavor;
use super::faults::{Classifier, Failure, Verdict};
use super::insert::{Insert, Tuples};
use super::requirements::Inspection;
use super::schema::definition;
use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::table::Rows;
use crate::sinks::kit::table::locks::LOCK_TIMEOUT;

/// A statement has about this size. Larger ones are no faster, and cost more to repeat.
const STATEMENT_BYTES: usize = 256 << 10;

/// Takes the position of a message that is left out, and the reason.
pub(super) type Refuse<'a> = &'a (dyn Fn(usize, Refusal) + Sync);

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    Rollback,
}

/// A connection that has seen the table.
pub(super) struct Session {
    connection: Connection,
    /// Begins a transaction, locks the table against changes, and asks for its definition.
    begin: String,
    /// The definition of the table for which `insert` is made.
    definition: String,
    insert: Insert,
    classifier: Classifier,
}

impl Session {
    /// Connects, and checks the table. `creates`: a table that does not exist is created if jetsink
    /// knows its columns.
    pub(super) async fn connect(settings: &MysqlSettings, creates: bool) -> Result<Self, Fault> {
        let mut inspection = Inspection::connect(settings).await?;
        if creates && inspection.can_create() {
            inspection.create().await?;
        }
        if let Some(missing) = inspection.missing() {
            return Err(Fault::sink_down(missing.text()));
        }
        inspection.check_access().await?;
        let Inspection {
            connection,
            name,
            layout,
            schema,
            ..
        } = inspection;
        let schema =
            schema.ok_or_else(|| Fault::sink_down(format!("table {name} does not exist")))?;
        Ok(Self {
            // If jetsink's machine dies, the server would keep the locks of the transaction until
            // `wait_timeout`, which is eight hours by default.
            begin: format!(
                "SET SESSION wait_timeout = 60; START TRANSACTION; \
                 SELECT 1 FROM {name} LIMIT 0 FOR UPDATE; SHOW CREATE TABLE {name}"
            ),
            insert: Insert::new(&name, &layout, &schema, connection.flavor),
            classifier: Classifier::new(&settings.table.table, &layout, &schema),
            definition: schema.definition,
            connection,
        })
    }

    /// After a failure the session must be dropped.
    pub(super) async fn begin(&mut self, waits_for_locks: bool) -> Result<(), Failure> {
        let seconds = match self.connection.flavor {
            _ if waits_for_locks => LOCK_TIMEOUT.as_secs(),
            Flavor::Mariadb => 0,
            // The shortest timeout that MySQL has.
            Flavor::Mysql => 1,
        };
        let begin = format!(
            "SET SESSION lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}; {}",
            self.begin
        );
        let rows = self.connection.query(&begin).await;
        let rows = rows.map_err(|error| self.classifier.failure(&error))?;
        if definition(&rows) == self.definition {
            Ok(())
        } else {
            Err(Failure::TableChanged)
        }
    }

    pub(super) async fn end(&mut self, ending: Ending) -> Result<(), Failure> {
        let sql = match ending {
            Ending::Commit => "COMMIT AND NO CHAIN NO RELEASE; SET SESSION wait_timeout = DEFAULT",
            Ending::Rollback => {
                "ROLLBACK AND NO CHAIN NO RELEASE; SET SESSION wait_timeout = DEFAULT"
            }
        };
        let ended = self.connection.query(sql).await;
        ended
            .map(drop)
            .map_err(|error| self.classifier.failure(&error))
    }

    /// Inserts the messages that fit the table. Returns whether a row has changed.
    pub(super) async fn insert(
        &mut self,
        rows: &Rows,
        positions: Range<usize>,
        refuse: Refuse<'_>,
    ) -> Result<bool, Failure> {
        let (mut tuples, mut values) = (Tuples::default(), Vec::new());
        let mut has_changed = false;
        for position in positions.clone() {
            if let Err(refusal) = self.insert.add(rows, position, &mut values, &mut tuples) {
                refuse(position, refusal);
            }
            if tuples.bytes() >= STATEMENT_BYTES || position + 1 == positions.end {
                has_changed |= self.send(&tuples, refuse).await?;
                tuples.clear();
            }
        }
        Ok(has_changed)
    }

    /// If the server refuses a row, InnoDB undoes only that statement. So the halves of a refused
    /// statement are sent again, in order, until the message is alone. Many errors name no row.
    async fn send(&mut self, tuples: &Tuples, refuse: Refuse<'_>) -> Result<bool, Failure> {
        let mut has_changed = false;
        let mut pending = Vec::new();
        pending.push(0..tuples.count());
        while let Some(numbers) = pending.pop() {
            if numbers.is_empty() {
                continue;
            }
            let position = tuples.position(numbers.start);
            match self
                .execute(self.insert.statement(tuples, numbers.clone()))
                .await
            {
                Ok(changed_rows) => has_changed |= changed_rows > 0,
                Err(Verdict::Failed(failure)) => return Err(failure),
                Err(Verdict::Refused(_) | Verdict::Waits(_)) if numbers.len() > 1 => {
                    let middle = numbers.start + numbers.len() / 2;
                    pending.extend([middle..numbers.end, numbers.start..middle]);
                }
                Err(Verdict::Refused(refusal)) => refuse(position, refusal),
                Err(Verdict::Waits(fault)) => return Err(Failure::Message(position, fault)),
            }
        }
        Ok(has_changed)
    }

    /// Returns the number of affected rows.
    async fn execute(&mut self, statement: Vec<u8>) -> Result<u64, Verdict> {
        let Connection {
            client, max_packet, ..
        } = &mut self.connection;
        // The packet has one more byte for the command, and must stay below the limit.
        if statement.len() + 1 >= *max_packet {
            return Err(Verdict::too_large(statement.len(), *max_packet));
        }
        let executed = client.query_drop(statement).await;
        executed.map_err(|error| self.classifier.verdict(&error))?;
        Ok(client.affected_rows())
    }

    /// The rows of a query. A value that is no integer counts as NULL.
    pub(super) async fn integers(&mut self, sql: &str) -> Result<Vec<Vec<Option<i64>>>, Failure> {
        let rows = self.connection.query(sql).await;
        let rows = rows.map_err(|error| self.classifier.failure(&error))?;
        let integers =
            |row: Vec<Option<String>>| row.into_iter().map(|text| text?.parse().ok()).collect();
        Ok(rows.into_iter().map(integers).collect())
    }

    pub(super) async fn close(self) {
        self.connection.close().await;
    }
}
