//! Creates the durables of all partitions, before this daemon pulls from any.
//!
//! The daemon that owns a partition can start late, or never. The messages must be kept for it,
//! also in an interest stream or with `deliver_policy = "new"`.

use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jetsink_base::error::chain;
use jetsink_base::pipeline_name;
use jetsink_config::Settings;
use jetsink_nats::{ApiError, BindMode, NatsError, Occupancy, OccupancyReader};
use jetsink_pipeline::create_durable;
use tokio::time::sleep;
use tracing::{info, warn};

use super::partition::Partition;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How many durables are created at once.
const CONCURRENCY: usize = 8;
/// After this many requests without a response, the durables that do respond must not wait longer.
const MAX_FAILURES: u32 = 3;

/// Waits for a server, and creates what is missing. The pipelines report what only a person can
/// change.
pub(super) async fn create_missing(
    reader: &OccupancyReader,
    pipelines: &[Settings],
    partitions: &[Partition<'_>],
) {
    let mut failures = 0;
    while let Err(error) = try_once(reader, pipelines).await {
        failures += u32::from(!matches!(error, NatsError::Connect(_)));
        let is_lasting = error.is_configuration()
            || matches!(
                error,
                NatsError::Missing(_) | NatsError::Api(ApiError::Denied(_))
            );
        if is_lasting || failures == MAX_FAILURES {
            warn!(
                error = chain(&error),
                "jetsink cannot make sure that all partitions have their durables"
            );
            break;
        }
        for partition in partitions {
            pipeline_name::scope(&partition.name, || partition.show_error(Some(&error)));
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn try_once(reader: &OccupancyReader, pipelines: &[Settings]) -> Result<(), NatsError> {
    let connection = reader.connection().await?;
    let reads = pipelines.iter().map(|each| reader.read(&each.consumer));
    let durables = try_join_all(reads).await?;
    // Every daemon creates all durables before it pulls. So one that is missing beside a used one
    // was deleted, and a new one would repeat its messages.
    let is_first_run = !durables.iter().flatten().any(Occupancy::has_delivered);
    let missing = pipelines.iter().zip(&durables);
    let missing = missing.filter_map(|(settings, durable)| durable.is_none().then_some(settings));
    let due: Vec<_> = missing
        .filter(|settings| settings.consumer.may_create())
        .filter(|settings| is_first_run || settings.consumer.mode != BindMode::CreateForFirstRun)
        .map(|settings| Box::pin(create_durable(&connection, settings)))
        .collect();
    let created = stream::iter(due).buffer_unordered(CONCURRENCY);
    let created: Vec<bool> = created.try_collect().await?;
    let count = created.into_iter().filter(|is_new| *is_new).count();
    if count > 0 {
        info!(count, "jetsink has created durables of partitions");
    }
    Ok(())
}
