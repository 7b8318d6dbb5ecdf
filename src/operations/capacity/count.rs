//! Counts the connections that the pipelines of a directory still have to open.

use std::iter::repeat_n;

use jetsink_config::Settings;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::Connection;

use super::databases::{self, DatabaseDemand};
use super::{PipelineState, nats};

/// The connections of the pipelines that are not running. Each finding about them comes with the
/// name of the first pipeline that it concerns.
#[derive(Default)]
pub struct ConnectionCount {
    to_databases: Vec<DatabaseDemand>,
    to_nats: Vec<ConnectionSettings>,
    first_to_start: Option<String>,
}

impl ConnectionCount {
    /// Adds named pipelines of one account, and returns their states in the same order.
    /// `connection` was opened with the settings `account`.
    pub async fn add(
        &mut self,
        connection: &Connection,
        account: &ConnectionSettings,
        pipelines: &[(&str, &Settings)],
    ) -> Vec<PipelineState> {
        let settings: Vec<_> = pipelines.iter().map(|&(_, settings)| settings).collect();
        let states = PipelineState::of_each(connection, &settings).await;
        for (&(name, settings), &state) in pipelines.iter().zip(&states) {
            self.to_databases
                .extend(DatabaseDemand::of(name, settings, state));
            if state.needs_connections() {
                self.first_to_start.get_or_insert_with(|| name.to_owned());
                let needed = nats::connections_of(settings);
                self.to_nats.extend(repeat_n(account.clone(), needed));
            }
        }
        states
    }

    /// Uses the URL and the password of `other` for the pipelines that name the same database.
    pub(crate) fn borrow_credentials(&mut self, other: &Settings) {
        let Some(other) = DatabaseDemand::of("", other, PipelineState::New) else {
            return;
        };
        for demand in &mut self.to_databases {
            demand.borrow_credentials(&other);
        }
    }

    /// Tries whether NATS admits the connections. `None` if all pipelines are running.
    pub async fn assess_nats(&self) -> Option<(String, Finding)> {
        let name = self.first_to_start.clone()?;
        Some((name, nats::probe(&self.to_nats).await))
    }

    /// Compares the connections with each limit of the databases.
    pub async fn assess_databases(self) -> Vec<(String, Finding)> {
        databases::assess(self.to_databases).await
    }
}
