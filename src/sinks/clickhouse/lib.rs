//! The clickhouse sink: inserts each message as a row of a table
//! (docs/guides/databases.md#clickhouse).
//!
//! ClickHouse has no unique index. So before an insert, jetsink asks which of the rows the table
//! has already (`dedup.rs`, adr/0025).

mod audit;
mod dedup;
mod dialect;
mod error;
mod inspection;
mod rivals;
mod row;
mod schema;
mod session;
mod settings;
mod shorthand;
mod types;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryFutureExt as _;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_kit::driver::Call;
use jetsink_sinks_table::{
    BatchRows, Database, IntegerRows, Literals, RowVersion, StoredMessage, WarnedColumns, qualified,
};
use jetsink_sinks_web::client::WebClient;
use parking_lot::Mutex;
use tracing::error;

use self::dedup::DedupWindow;
use self::error::Failure;
use self::session::Session;
pub use settings::ClickhouseSettings;

struct Clickhouse {
    settings: ClickhouseSettings,
    /// The current session. `None` after a failure of the server, so that jetsink reads the
    /// password and the table again.
    session: Mutex<Option<Arc<Session>>>,
    client: Arc<WebClient>,
    /// The columns whose ambiguous times the log has reported. They outlast a session.
    warned: WarnedColumns,
    dedup: DedupWindow,
    /// jetsink has just created the table.
    is_new: bool,
}

impl Clickhouse {
    /// Inspects the table, and creates it if jetsink knows its columns.
    async fn open(settings: ClickhouseSettings) -> Result<Self, SqlFailure> {
        let client = settings.client()?;
        let warned = WarnedColumns::default();
        let session =
            Session::connect(&settings, Arc::clone(&client), warned.clone(), true).await?;
        Ok(Self {
            settings,
            client,
            warned,
            is_new: session.has_created_table,
            session: Mutex::new(Some(Arc::new(session))),
            dedup: DedupWindow::default(),
        })
    }

    async fn session(&self) -> Result<Arc<Session>, Fault> {
        let open = self.session.lock().clone();
        match open {
            Some(session) if session.is_current(&self.settings).await => Ok(session),
            Some(_) | None => {
                let client = Arc::clone(&self.client);
                let connecting =
                    Session::connect(&self.settings, client, self.warned.clone(), false);
                let session = Arc::new(self.client.probe(Box::pin(connecting.err_into())).await?);
                Ok(Arc::clone(self.session.lock().insert(session)))
            }
        }
    }

    /// The fault of a request. An outage or an unclear error also drops the session.
    fn fault(&self, failure: Failure) -> Fault {
        let fault = failure.into_fault();
        if matches!(fault, Fault::SinkDown { .. }) || fault.is_unclear() {
            *self.session.lock() = None;
        }
        fault
    }

    /// The fault of a request that follows an insert. The rows may be stored, so it is never a
    /// refusal.
    fn fault_after_insert(&self, failure: Failure) -> Fault {
        if failure.is_refusal() {
            Fault::transient(failure.detail())
        } else {
            self.fault(failure)
        }
    }

    /// Inserts the rows that the table does not have. With `key`, returns the newest stored
    /// versions of their keys.
    async fn insert(&self, rows: &BatchRows, call: &Call<'_>) -> Result<Vec<RowVersion>, Fault> {
        let session = self.session().await?;
        let stored = self
            .dedup
            .stored_rows(&session, rows, call.positions())
            .await
            .map_err(|failure| self.fault(failure))?;
        let refuse = |position, refusal| call.report(position, Err(Fault::Refused(refusal)));
        let lines = session.lines(rows, call.positions(), &stored, refuse);
        let (Some(&first), Some(&last)) = (lines.rows.first(), lines.rows.last()) else {
            return Ok(Vec::new());
        };
        let Err(failure) = self.send(&session, lines.text, call).await else {
            let response = session
                .newest_versions(rows, first..last + 1, &lines.keys)
                .await;
            let response = response.map_err(|failure| self.fault_after_insert(failure))?;
            let versions = integers(&response).filter_map(|row| RowVersion::read(&row));
            return Ok(versions.collect());
        };
        // The fault of an insert that had the rows of only this message.
        let blame = |position, sent: &[usize], failure: Failure| {
            if failure.is_refusal() {
                call.aborted_by(position);
            }
            let row = failure.line.and_then(|line| sent.get(line));
            let fault = self.fault(failure);
            match row {
                Some(row) => rows.fault_of(*row, fault),
                None => fault,
            }
        };
        if rows.message_of(first) == rows.message_of(last) {
            return Err(blame(rows.message_of(first), &lines.rows, failure));
        }
        let Some(&row) = failure.line.and_then(|line| lines.rows.get(line)) else {
            return Err(self.fault(failure));
        };
        // The error contains text of publishers, who could blame any line. So jetsink refuses only
        // a message that ClickHouse refuses alone.
        let blamed = rows.message_of(row);
        let alone = session.lines(rows, blamed..blamed + 1, &stored, refuse);
        match self.send(&session, alone.text, call).await {
            // jetsink writes the rows again in smaller batches, and recognizes those that are
            // stored now.
            Ok(()) => Err(self.fault(failure)),
            Err(failure) => Err(blame(blamed, &alone.rows, failure)),
        }
    }

    /// Sends an insert and waits for the response. If the caller gives up, ClickHouse may still
    /// store the rows, so a task goes on waiting.
    async fn send(
        &self,
        session: &Arc<Session>,
        lines: Bytes,
        call: &Call<'_>,
    ) -> Result<(), Failure> {
        session.try_views(&lines).await?;
        let session = Arc::clone(session);
        let in_flight = self.dedup.begin_insert().await;
        let response = tokio::spawn(async move {
            let response = session.insert(lines).await;
            drop(in_flight);
            response
        });
        let Ok(inserted) = response.await else {
            return Err(Fault::transient("ClickHouse did not respond to an insert").into());
        };
        if let Err(failure) = &inserted
            && failure.reached_views()
        {
            let sequences = call
                .messages()
                .iter()
                .map(|message| message.stream_sequence);
            error!(
                first_sequence = sequences.clone().min(),
                last_sequence = sequences.max(),
                detail = failure.detail().as_str(),
                "a materialized view failed during an insert: it can lack these messages although the table has them"
            );
        }
        inserted
    }
}

#[async_trait]
impl Database for Clickhouse {
    async fn store(
        &self,
        rows: &Arc<BatchRows>,
        call: &Call<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        self.insert(rows, call).await
    }

    /// Only a table with `key` asks, after the insert, so each key has a row that is new enough.
    async fn look_up(
        &self,
        rows: &Arc<BatchRows>,
        positions: &[usize],
        _call: &Call<'_>,
    ) -> Result<Vec<StoredMessage>, Fault> {
        const ROWS_PER_QUERY: usize = 200;
        let session = self.session().await?;
        let literals = session.literals(rows);
        let of_message = |position: &usize| {
            let position = *position;
            let of_rows = literals.get(rows.of_message(position)).unwrap_or_default();
            of_rows
                .iter()
                .flatten()
                .map(move |row| (position, row.as_slice()))
        };
        let wanted: Vec<_> = positions.iter().flat_map(of_message).collect();
        let mut found = BTreeMap::<usize, Vec<RowVersion>>::new();
        for chunk in wanted.chunks(ROWS_PER_QUERY) {
            let query = &session.version_query;
            let Some(sql) = query.sql_by_message(&session.table, &session.layout, chunk) else {
                break;
            };
            for row in self.select_integers(sql).await? {
                if let Some((Some(position), version)) = row.split_first()
                    && let Ok(position) = usize::try_from(*position)
                {
                    let versions = found.entry(position).or_default();
                    versions.extend(RowVersion::read(version));
                }
            }
        }
        let stored = |(position, versions)| StoredMessage { position, versions };
        Ok(found.into_iter().map(stored).collect())
    }

    fn table(&self) -> String {
        qualified(&self.settings.table.table)
    }

    fn is_new(&self) -> bool {
        self.is_new
    }

    async fn select_positions(&self, sql: String) -> Result<IntegerRows, Fault> {
        let session = self.session().await?;
        let response = session
            .query(sql)
            .await
            .map_err(|failure| self.fault(failure))?;
        Ok(integers(&response).collect())
    }

    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault> {
        let response = self.session().await?.run(sql).await;
        let response = response.map_err(|failure| self.fault_after_insert(failure))?;
        Ok(integers(&response).collect())
    }

    async fn change(&self, sql: String) -> Result<(), Fault> {
        let response = self.session().await?.run(sql).await;
        response
            .map(drop)
            .map_err(|failure| self.fault_after_insert(failure))
    }

    async fn literals(&self, rows: &Arc<BatchRows>) -> Result<Literals, Fault> {
        Ok(self.session().await?.literals(rows))
    }

    async fn probe(&self) -> Result<(), Fault> {
        *self.session.lock() = None;
        self.session().await.map(drop)
    }

    async fn close(&self) {
        self.dedup.inserts_ended().await
    }
}

/// The rows of a response. A value that is no integer counts as NULL.
fn integers(response: &str) -> impl Iterator<Item = Vec<Option<i64>>> {
    let rows = response.lines();
    rows.map(|row| row.split('\t').map(|value| value.parse().ok()).collect())
}
