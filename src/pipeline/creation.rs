//! Creates a durable without running its pipeline.

use jetsink_config::Settings;
use jetsink_nats::{BindPlan, Connection, NatsError, bind};

use super::changes::with_record;
use super::open_sink::check_sink;
use super::preflight::{check_before_binding, wanted_ack_pending};

/// Creates the durable if a pipeline with these settings would do so at its start. Returns false
/// if somebody else was faster.
///
/// # Errors
/// Why that pipeline would not start.
pub async fn create_durable(
    connection: &Connection,
    settings: &Settings,
) -> Result<bool, NatsError> {
    let past = check_sink(settings).await.past;
    Box::pin(check_before_binding(connection, settings, &past)).await?;
    let plan = BindPlan {
        // The creation time of the stream whose records the destination already has.
        fed_by: past.fed_by(),
        wanted_ack_pending: wanted_ack_pending(settings),
        ..BindPlan::default()
    };
    let bound = Box::pin(bind(connection, &with_record(settings), plan)).await?;
    Ok(bound.created_now)
}
