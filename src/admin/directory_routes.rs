//! The routes of the admin listener when the daemon runs a directory of pipelines.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use jetsink_telemetry::{Health, Metrics, Role};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::description::PipelineDescription;
use super::directory_status::FolderStatus;
use super::listener::{
    Admin, AdminError, PipelineView, Routes, STANDS_STILL, html, json, metrics_response, plain,
    start,
};
use super::page;
use super::status::Status;

/// The pipelines that the listener shows, by name. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Pipelines(Arc<Mutex<BTreeMap<String, PipelineView>>>);

impl Pipelines {
    /// Shows a pipeline, in place of an earlier one of this name.
    pub fn insert(
        &self,
        name: &str,
        metrics: Arc<Metrics>,
        health: Health,
        pipeline: watch::Receiver<PipelineDescription>,
    ) {
        let view = PipelineView::new(metrics, health, pipeline);
        self.0.lock().insert(name.to_owned(), view);
    }

    pub fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// The names of those whose loop makes no progress.
    pub fn standing_still(&self) -> Vec<String> {
        let pipelines = self.0.lock();
        let still = pipelines.iter();
        let still = still.filter(|(_, view)| !view.health.is_alive());
        still.map(|(name, _)| name.clone()).collect()
    }

    /// The name of each pipeline that is not ready, with the reasons on one line.
    pub fn not_ready(&self) -> Vec<(String, String)> {
        let pipelines = self.0.lock();
        let all = pipelines.iter();
        all.filter_map(|(name, view)| Some((name.clone(), view.health.why_not_ready()?)))
            .collect()
    }

    /// Whether the sink of one of the daemon's home partitions is down.
    pub fn is_sink_down_at_home(&self) -> bool {
        self.0.lock().values().any(|PipelineView { health, .. }| {
            let assignment = health.assignment();
            assignment.is_some_and(|assignment| assignment.role == Role::Home)
                && health.stores_nothing()
        })
    }

    pub(super) fn all(&self) -> BTreeMap<String, PipelineView> {
        self.0.lock().clone()
    }

    pub(super) fn statuses(&self) -> BTreeMap<String, Status> {
        let all = self.all().into_iter();
        all.map(|(name, view)| (name, view.status())).collect()
    }

    fn respond_for(&self, name: &str, respond: impl FnOnce(&PipelineView) -> Response) -> Response {
        let view = self.0.lock().get(name).cloned();
        view.as_ref().map_or_else(
            || plain(StatusCode::NOT_FOUND, "no pipeline has this name\n"),
            respond,
        )
    }
}

/// Starts the listener; it ends when `shutdown` is cancelled. `process` has the metrics that belong
/// to no pipeline.
///
/// # Errors
/// See [`AdminError`].
pub async fn serve_directory(
    listen: SocketAddr,
    allowed_hosts: &[String],
    process: Arc<Metrics>,
    pipelines: Pipelines,
    shutdown: CancellationToken,
) -> Result<Admin, AdminError> {
    let Routes { pages, probes } = routes_of_each(process, pipelines.clone());
    let overview = Router::new()
        .route("/", get(show_overview))
        .route("/status", get(show_all_statuses))
        .with_state(pipelines.clone());
    let readiness = Router::new()
        .route("/readyz", get(show_all_readiness))
        .with_state(pipelines);
    let routes = Routes {
        pages: pages.merge(overview),
        probes: probes.merge(readiness),
    };
    start(listen, allowed_hosts, routes, shutdown).await
}

/// The routes that show one pipeline, or treat all alike.
pub(super) fn routes_of_each(process: Arc<Metrics>, pipelines: Pipelines) -> Routes {
    let pages = Router::new()
        .route("/pipelines/{name}", get(show_page))
        .route("/status/{name}", get(show_status))
        .with_state(pipelines.clone());
    let probes = Router::new()
        .route("/livez", get(show_liveness))
        .route("/readyz/{name}", get(show_readiness))
        .with_state(pipelines.clone())
        .route("/metrics", get(show_metrics))
        .with_state((process, pipelines));
    Routes { pages, probes }
}

async fn show_overview(State(pipelines): State<Pipelines>) -> Response {
    html(page::overview(&pipelines.statuses()))
}

async fn show_page(State(pipelines): State<Pipelines>, Path(name): Path<String>) -> Response {
    pipelines.respond_for(&name, |view| view.page(Some(&name)))
}

async fn show_all_statuses(State(pipelines): State<Pipelines>) -> Response {
    json(&FolderStatus::new(pipelines.statuses()))
}

async fn show_status(State(pipelines): State<Pipelines>, Path(name): Path<String>) -> Response {
    pipelines.respond_for(&name, |view| json(&view.status()))
}

async fn show_liveness(State(pipelines): State<Pipelines>) -> Response {
    let still = pipelines.standing_still();
    if still.is_empty() {
        return plain(StatusCode::OK, "alive\n");
    }
    let lines = still.iter().map(|name| format!("{name}: {STANDS_STILL}"));
    plain(StatusCode::SERVICE_UNAVAILABLE, lines.collect::<String>())
}

async fn show_all_readiness(
    State(pipelines): State<Pipelines>,
    RawQuery(query): RawQuery,
) -> Response {
    let all = pipelines.all();
    if all.is_empty() {
        return no_pipeline();
    }
    joint_readiness(all.into_iter(), query.as_deref())
}

pub(super) fn no_pipeline() -> Response {
    plain(StatusCode::SERVICE_UNAVAILABLE, "there is no pipeline\n")
}

/// The lines of each pipeline's response, after its name.
pub(super) fn joint_readiness(
    all: impl Iterator<Item = (String, PipelineView)>,
    query: Option<&str>,
) -> Response {
    let mut worst = StatusCode::OK;
    let mut text = String::new();
    for (name, view) in all {
        let (status, lines) = view.readiness(query);
        worst = worst.max(status);
        text.extend(lines.lines().map(|line| format!("{name}: {line}\n")));
    }
    plain(worst, text)
}

async fn show_readiness(
    State(pipelines): State<Pipelines>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    pipelines.respond_for(&name, |view| {
        let (status, text) = view.readiness(query.as_deref());
        plain(status, text)
    })
}

async fn show_metrics(State((process, pipelines)): State<(Arc<Metrics>, Pipelines)>) -> Response {
    let all = pipelines.all();
    all.values().for_each(PipelineView::refresh_warnings);
    let all = all.values().map(|view| (&*view.metrics, &view.health));
    metrics_response(process.encode_with_pipelines(all))
}
