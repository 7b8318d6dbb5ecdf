//! Checks that the servers have connections for those pipelines of a directory that do not run yet.

use std::iter::repeat_n;
use std::sync::Arc;

use super::CLOSE_TIMEOUT;
use crate::base::error::chain;
use crate::cli::connect;
use crate::config::Settings;
use crate::config::directory::uses_same_account;
use crate::diagnostics::{Code, Finding};
use crate::operations::capacity::databases::{self, DatabaseDemand};
use crate::operations::capacity::{PipelineState, nats};

/// The findings, each with the name of the first pipeline that it concerns.
pub(super) async fn assess(mut pipelines: Vec<(&String, &Settings)>) -> Vec<(String, Finding)> {
    let mut findings = Vec::new();
    let mut to_databases = Vec::new();
    let mut to_nats = Vec::new();
    let mut first_to_start = None;
    while let Some(&(first_name, first)) = pipelines.first() {
        let of_account = pipelines.extract_if(.., |(name, other)| {
            *name == first_name || uses_same_account(first, other)
        });
        let (names, of_account): (Vec<_>, Vec<_>) = of_account.unzip();
        let mut account = Box::new(first.clone());
        let connection = match connect(&mut account, "check", Arc::new(())).await {
            Ok(connection) => connection,
            Err(error) => {
                let seen = format!("the connections were not counted: {}", chain(&error));
                findings.push((first_name.clone(), Finding::info(Code::NotSeen, seen)));
                continue;
            }
        };
        let states = PipelineState::of_each(&connection, &of_account).await;
        connection.close(CLOSE_TIMEOUT).await;
        for ((name, settings), state) in names.into_iter().zip(of_account).zip(states) {
            to_databases.extend(DatabaseDemand::of(name, settings, state));
            if state.needs_connections() {
                first_to_start.get_or_insert(name);
                to_nats.extend(repeat_n(
                    account.connection.clone(),
                    nats::connections_of(settings),
                ));
            }
        }
    }
    if let Some(name) = first_to_start {
        findings.push((name.clone(), nats::probe(&to_nats).await));
    }
    findings.extend(databases::assess(to_databases).await);
    findings
}
