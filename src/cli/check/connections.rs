//! Checks that the servers have connections for those pipelines of a directory that do not run yet.

use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_config::directory::uses_same_account;
use jetsink_diagnostics::{Code, Finding};
use jetsink_operations::capacity::ConnectionCount;

use super::CLOSE_TIMEOUT;
use crate::connect;

/// The findings, each with the name of the first pipeline that it concerns.
pub(super) async fn assess(mut pipelines: Vec<(&String, &Settings)>) -> Vec<(String, Finding)> {
    let mut findings = Vec::new();
    let mut count = ConnectionCount::default();
    while let Some(&(first_name, first)) = pipelines.first() {
        let of_account = pipelines.extract_if(.., |(name, other)| {
            *name == first_name || uses_same_account(first, other)
        });
        let of_account: Vec<_> = of_account
            .map(|(name, settings)| (name.as_str(), settings))
            .collect();
        let mut account = Box::new(first.clone());
        let connection = match connect(&mut account, "check", Arc::new(())).await {
            Ok(connection) => connection,
            Err(error) => {
                let seen = format!("the connections were not counted: {}", chain(&error));
                findings.push((first_name.clone(), Finding::info(Code::NotSeen, seen)));
                continue;
            }
        };
        count
            .add(&connection, &account.connection, &of_account)
            .await;
        connection.close(CLOSE_TIMEOUT).await;
    }
    findings.extend(count.assess_nats().await);
    findings.extend(count.assess_databases().await);
    findings
}
