//! Connects a pipeline to the process: to its signals and to systemd.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::reload::ConfigSource;
use super::signals::Listener;
use super::systemd;
use crate::operations::audit::find_lost_commits;
use crate::pipeline::{Pipeline, PipelineError, State};
use crate::telemetry::{Health, Metrics};

/// Starts the pipeline on `workers`, and supervises it until it has stopped.
///
/// # Errors
/// Why the pipeline ended, unless it stopped gracefully.
pub(super) async fn supervise(
    mut pipeline: Pipeline,
    source: ConfigSource,
    mut hangup: Listener,
    metrics: &Metrics,
    health: &Health,
    stop: &CancellationToken,
    workers: &Handle,
) -> Result<(), PipelineError> {
    pipeline.audit_at_start(find_lost_commits);
    pipeline.start(workers);
    let pipeline = Arc::new(pipeline);
    let reloads = async {
        loop {
            hangup.received().await;
            source.reload(&pipeline, metrics, health).await;
        }
    };
    let is_alive = || async { pipeline.ping().await && health.is_alive() };
    tokio::select! {
        biased;
        result = pipeline.stopped() => result,
        never = forward_stop(&pipeline, stop) => match never {},
        never = report_start(&pipeline) => match never {},
        never = systemd::feed_watchdog(is_alive) => match never {},
        never = reloads => never,
    }
}

pub(super) async fn forward_stop(pipeline: &Pipeline, stop: &CancellationToken) -> Infallible {
    stop.cancelled().await;
    pipeline.stop();
    pending().await
}

pub(super) async fn report_start(pipeline: &Pipeline) -> Infallible {
    if pipeline.started().await == State::Running {
        systemd::notify_ready();
    }
    pending().await
}
