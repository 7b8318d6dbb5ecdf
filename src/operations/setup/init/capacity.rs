//! Finds out whether a directory would take the last consumer of a stream, or the last connection
//! of a database.

use std::collections::BTreeMap;

use jetsink_config::Settings;
use jetsink_diagnostics::Level;
use jetsink_nats::{Connection, NatsError};

use crate::capacity::{ConnectionCount, PipelineState, consumers};

/// Returns the warnings and notes. `command` has the secrets of the flags, which the files of the
/// pipelines lack.
pub async fn limits(
    connection: &Connection,
    command: &Settings,
    existing: &[&Settings],
    new: &[&Settings],
) -> Result<Vec<String>, NatsError> {
    let pipelines: Vec<_> = [existing, new]
        .concat()
        .into_iter()
        .map(|settings| (settings.consumer.stream.as_str(), settings))
        .collect();
    let mut count = ConnectionCount::default();
    let states = count.add(connection, &command.connection, &pipelines).await;
    let mut new_durables = BTreeMap::new();
    for ((stream, settings), state) in pipelines.into_iter().zip(states) {
        let gets_file = new.iter().any(|new| new.consumer.stream == stream);
        if state == PipelineState::New && gets_file && !settings.consumer.watches() {
            *new_durables.entry(stream).or_default() += 1;
        }
    }
    let warnings = consumers::warnings(connection, &new_durables).await?;
    let mut lines = Vec::from_iter(warnings.iter().map(|text| format!("Warning: {text}.")));

    count.borrow_credentials(command);
    for (_, finding) in count.assess_databases().await {
        let label = if finding.level == Level::Info {
            "Note"
        } else {
            "Warning"
        };
        lines.push(format!("{label}: {}.", finding.text()));
    }
    Ok(lines)
}
