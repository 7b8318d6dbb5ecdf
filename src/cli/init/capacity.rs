//! Tells the user if a directory would take the last consumer of a stream, or the last connection
//! of a database.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::directory::{CLOSE_TIMEOUT, report};
use crate::cli::connect;
use crate::config::Settings;
use crate::diagnostics::Level;
use crate::nats::NatsError;
use crate::operations::capacity::databases::{self, DatabaseDemand};
use crate::operations::capacity::{PipelineState, consumers};

/// `command` has the secrets of the flags, which the files of the pipelines lack.
pub(super) async fn report_limits(
    mut command: Settings,
    existing: &[&Settings],
    new: &[&Settings],
) -> Result<(), NatsError> {
    let connection = connect(&mut command, "setup", Arc::new(())).await?;
    let pipelines = [existing, new].concat();
    let states = PipelineState::of_each(&connection, &pipelines).await;
    let mut new_durables = BTreeMap::new();
    let mut demands = Vec::new();
    for (settings, state) in pipelines.into_iter().zip(states) {
        let stream = settings.consumer.stream.as_str();
        let gets_file = new.iter().any(|new| new.consumer.stream == stream);
        if state == PipelineState::New && gets_file && !settings.consumer.watches() {
            *new_durables.entry(stream).or_default() += 1;
        }
        demands.extend(DatabaseDemand::of(stream, settings, state));
    }
    for warning in consumers::warnings(&connection, &new_durables).await? {
        report(&format!("Warning: {warning}."));
    }
    connection.close(CLOSE_TIMEOUT).await;

    if let Some(of_command) =
        DatabaseDemand::of(&command.consumer.stream, &command, PipelineState::New)
    {
        for demand in &mut demands {
            demand.borrow_credentials(&of_command);
        }
    }
    for (_, finding) in databases::assess(demands).await {
        let label = if finding.level == Level::Info {
            "Note"
        } else {
            "Warning"
        };
        report(&format!("{label}: {}.", finding.text()));
    }
    Ok(())
}
