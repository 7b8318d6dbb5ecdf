//! The routes of the admin listener when the daemon runs partitions. They are those of a directory,
//! with the numbers of the partitions as names.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::response::Response;
use axum::routing::get;
use jetsink_telemetry::Metrics;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::directory_routes::{Pipelines, joint_readiness, no_pipeline, routes_of_each};
use super::listener::{Admin, AdminError, Routes, html, json, start};
use super::page;
use super::partition_status::{Fleet, PartitionedStatus};

type Shared = (Pipelines, watch::Receiver<Fleet>);

/// Starts the listener; it ends when `shutdown` is cancelled. `process` has the metrics that belong
/// to no partition.
///
/// # Errors
/// See [`AdminError`].
pub async fn serve_partitions(
    listen: SocketAddr,
    allowed_hosts: &[String],
    (process, partitions): (Arc<Metrics>, Pipelines),
    fleet: watch::Receiver<Fleet>,
    shutdown: CancellationToken,
) -> Result<Admin, AdminError> {
    let shared = (partitions.clone(), fleet);
    let Routes { pages, probes } = routes_of_each(process, partitions);
    let overview = Router::new()
        .route("/", get(show_overview))
        .route("/status", get(show_status))
        .with_state(shared.clone());
    let readiness = Router::new()
        .route("/readyz", get(show_readiness))
        .with_state(shared);
    let routes = Routes {
        pages: pages.merge(overview),
        probes: probes.merge(readiness),
    };
    start(listen, allowed_hosts, routes, shutdown).await
}

fn status((partitions, fleet): &Shared) -> PartitionedStatus {
    let fleet = fleet.borrow().clone();
    PartitionedStatus::new(fleet, partitions.statuses())
}

async fn show_overview(State(shared): State<Shared>) -> Response {
    html(page::partitions(&status(&shared)))
}

async fn show_status(State(shared): State<Shared>) -> Response {
    json(&status(&shared))
}

async fn show_readiness(
    State((partitions, fleet)): State<Shared>,
    RawQuery(query): RawQuery,
) -> Response {
    let all = partitions.all();
    if all.is_empty() {
        return no_pipeline();
    }
    let fleet = fleet.borrow().clone();
    let counting = all.into_iter().filter(|(_, view)| {
        fleet.affects_readiness(view.health.assignment().map(|assignment| assignment.role))
    });
    let named = counting.map(|(number, view)| (format!("partition {number}"), view));
    joint_readiness(named, query.as_deref())
}
