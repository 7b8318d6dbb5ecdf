//! Tells the user if a directory would take the last consumer of a stream, or the last connection
//! of a database.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::directory::{CLOSE_TIMEOUT, report};
use crate::cli::connect;
use crate::config::Settings;
use crate::diagnostics::Level;
use crate::nats::NatsError;
use crate::operations::capacity::{ConnectionCount, PipelineState, consumers};

/// `command` has the secrets of the flags, which the files of the pipelines lack.
pub(super) async fn report_limits(
    mut command: Settings,
    existing: &[&Settings],
    new: &[&Settings],
) -> Result<(), NatsError> {
    let connection = connect(&mut command, "setup", Arc::new(())).await?;
    let pipelines: Vec<_> = [existing, new]
        .concat()
        .into_iter()
        .map(|settings| (settings.consumer.stream.as_str(), settings))
        .collect();
    let mut count = ConnectionCount::default();
    let states = count
        .add(&connection, &command.connection, &pipelines)
        .await;
    let mut new_durables = BTreeMap::new();
    for ((stream, settings), state) in pipelines.into_iter().zip(states) {
        let gets_file = new.iter().any(|new| new.consumer.stream == stream);
        if state == PipelineState::New && gets_file && !settings.consumer.watches() {
            *new_durables.entry(stream).or_default() += 1;
        }
    }
    for warning in consumers::warnings(&connection, &new_durables).await? {
        report(&format!("Warning: {warning}."));
    }
    connection.close(CLOSE_TIMEOUT).await;

    count.borrow_credentials(&command);
    for (_, finding) in count.assess_databases().await {
        let label = if finding.level == Level::Info {
            "Note"
        } else {
            "Warning"
        };
        report(&format!("{label}: {}.", finding.text()));
    }
    Ok(())
}
