//! The postgres sink: writes each message into a row of a table (docs/guides/postgres-sink.md).
//!
//! `COPY` in text format stores a batch, and the server names the line of a row that it refuses. If a
//! row may be there already, the batch goes through a temporary table instead (`session.rs`).

mod connect;
mod copy_text;
mod faults;
mod options;
mod password;
mod read_back;
mod schema;
mod server;
mod session;
mod settings;
mod shorthand;
mod ssl_mode;
mod types;

use std::ops::Range;
use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::warn;

pub use settings::PostgresSettings;

use self::faults::Failure;
use self::session::{Session, Way};
use crate::delivery::BoxFuture;
use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::driver::Call;
use crate::sinks::kit::table::locks::Locks;
use crate::sinks::kit::table::{Database, EpochQuery, Layout, Rows};

/// Another program behind the same pooler can have used this many names of statements.
const MOST_NAMES: usize = 1000;

/// One connection, and the settings to open another one.
struct Postgres {
    settings: PostgresSettings,
    /// `None` while a write uses the session. If jetsink gives up the write, the session ends with it: its late answers would confuse the
    /// next write.
    session: Mutex<Option<Session>>,
    locks: Locks,
}

impl Postgres {
    fn new(settings: &PostgresSettings) -> Self {
        Self {
            settings: settings.clone(),
            session: Mutex::default(),
            locks: Locks::default(),
        }
    }

    /// Connects, and creates the table if jetsink knows its columns.
    async fn open(&self) -> Result<(), Fault> {
        let session = Session::connect(&self.settings, true).await?;
        *self.session.lock().await = Some(session);
        self.probe().await
    }

    /// Takes the open session, or connects. Also returns whether the session is new.
    async fn take(&self, slot: &mut Option<Session>) -> Result<(Session, bool), Fault> {
        match slot.take() {
            Some(session) => Ok((session, false)),
            None => Ok((Session::connect(&self.settings, false).await?, true)),
        }
    }

    /// Stores some messages in one transaction. Returns those that it has left out, since a row
    /// does not fit.
    async fn write(
        &self,
        rows: &Rows,
        positions: Range<usize>,
        mut way: Way,
    ) -> Result<Vec<(usize, Refusal)>, Failure> {
        let mut slot = self.session.lock().await;
        let mut names_taken = 0;
        loop {
            let (mut session, is_new) = self.take(&mut slot).await.map_err(Failure::Fault)?;
            session.waits_for_locks = !self.locks.are_contended();
            let written = session.write(rows, positions.clone(), way).await;
            // The next session reads the table again. So it converts to the new types, and its error
            // can name what is missing.
            let is_outdated = matches!(
                written,
                Err(Failure::Lost | Failure::TableChanged | Failure::Fault(Fault::SinkDown { .. }))
            );
            if session.is_usable() && !is_outdated {
                *slot = Some(session);
            }
            match written {
                // An idle connection may be dead. The next one works, or there is none.
                Err(Failure::Lost) if !is_new => {
                    warn!("the connection to PostgreSQL was lost; jetsink connects again");
                }
                Err(Failure::TableChanged) if !is_new => {}
                Err(Failure::Unsuited) if way == Way::Direct => way = Way::Staged,
                Err(Failure::NameTaken) if names_taken < MOST_NAMES => names_taken += 1,
                written => return written,
            }
        }
    }
}

impl Database for Postgres {
    const NAME: &'static str = "postgres";

    fn store<'a>(
        &'a self,
        rows: &'a Arc<Rows>,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let way = if rows.may_be_stored() {
                Way::Staged
            } else {
                Way::Direct
            };
            let began = Instant::now();
            let written = self.write(rows, call.positions(), way).await;
            if let Err(Failure::Row(row, _)) = &written {
                call.aborted_by(rows.message_of(*row));
            }
            let refused = written
                .map_err(Failure::into_fault)
                .inspect_err(|fault| self.locks.note_failure(call, fault, began))?;
            for (position, refusal) in refused {
                call.report(position, Err(Fault::Refused(refusal)));
            }
            Ok(())
        })
    }

    fn accepts<'a>(&'a self, row: &'a Arc<Rows>) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async move {
            match self
                .write(row, 0..1, Way::Rehearsal)
                .await
                .map_err(Failure::into_fault)
            {
                Ok(refused) => Some(refused.is_empty()),
                Err(fault) if fault.is_unclear() || matches!(fault, Fault::Refused(_)) => {
                    Some(false)
                }
                Err(_) => None,
            }
        })
    }

    fn microseconds(time: &str) -> String {
        format!("(extract(epoch FROM {time}) * 1000000)::bigint")
    }

    fn epochs(&self, query: EpochQuery) -> BoxFuture<'_, Result<Vec<Vec<Option<i64>>>, Fault>> {
        Box::pin(async move {
            let mut slot = self.session.lock().await;
            let (session, _) = self.take(&mut slot).await?;
            let rows = session.epochs(&query).await.map_err(Failure::into_fault)?;
            *slot = Some(session);
            Ok(rows)
        })
    }

    fn count(&self, condition: String) -> BoxFuture<'_, Result<u64, Fault>> {
        Box::pin(async move {
            let mut slot = self.session.lock().await;
            let (session, _) = self.take(&mut slot).await?;
            let count = session
                .count(&condition)
                .await
                .map_err(Failure::into_fault)?;
            *slot = Some(session);
            Ok(count)
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let no_rows = Rows::new(&Layout::new(&self.settings.table));
            let written = self.write(&no_rows, 0..0, Way::Direct).await;
            written.map(drop).map_err(Failure::into_fault)
        })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move { drop(self.session.lock().await.take()) })
    }
}
