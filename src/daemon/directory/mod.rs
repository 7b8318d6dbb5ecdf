//! The daemon for a directory of pipelines (docs/guides/pipelines.md).
//!
//! `supervisor` decides which pipelines run, each as a `member`. They share the signals, the log,
//! the admin listener and the export of traces.

mod member;
mod supervisor;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_admin::{self as admin, Pipelines};
use jetsink_config::directory::ConfigDirectory;
use jetsink_pipeline::Backfill;
use jetsink_telemetry::TerminalView;
use tokio_util::sync::CancellationToken;

use self::supervisor::Supervisor;
use super::exit::Exit;
use super::member::Shared;
use super::signals::Listener;
use super::{Preparation, cannot_start, finish, run_on_control_thread, start_logs, start_traces};

/// Why a pipeline did not start, or did not stop gracefully.
#[derive(Debug)]
pub struct PipelineFailure {
    /// The exit code of a daemon that runs only this pipeline.
    pub code: u8,
    pub cause: String,
}

/// Runs the pipelines of the directory at `path`, until a signal comes or the last one has ended.
/// `backfills` is empty, or has a backfill for each pipeline. Also returns the failed pipelines.
pub fn run(
    path: &Path,
    directory: ConfigDirectory,
    preparation: Preparation,
    backfills: BTreeMap<String, Backfill>,
    view: Option<&TerminalView>,
) -> (ExitCode, BTreeMap<String, PipelineFailure>) {
    let mut failures = BTreeMap::new();
    let code = run_on_control_thread(async |stop| {
        serve(
            path,
            directory,
            preparation,
            backfills,
            view,
            stop,
            &mut failures,
        )
        .await
    });
    (code, failures)
}

async fn serve(
    path: &Path,
    directory: ConfigDirectory,
    preparation: Preparation,
    backfills: BTreeMap<String, Backfill>,
    view: Option<&TerminalView>,
    stop: &CancellationToken,
    failures: &mut BTreeMap<String, PipelineFailure>,
) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let metrics = match start_logs(&directory.process.logging, view) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    super::memory_limit::warn_if_too_low(directory.valid().map(|(_, file)| &file.loaded.settings));
    let pipelines = Pipelines::default();
    let admin_stop = CancellationToken::new();
    let mut admin = None;
    if let Some(address) = directory.process.admin.listen {
        let (metrics, pipelines) = (Arc::clone(&metrics), pipelines.clone());
        let hosts = &directory.process.admin.allowed_hosts;
        match admin::serve_directory(address, hosts, metrics, pipelines, admin_stop.clone()).await {
            Ok(started) => admin = Some(started),
            Err(error) => return cannot_start(&error),
        }
    }
    if preparation.complete(stop, None).await.is_none() {
        finish(None, admin, &admin_stop).await;
        return Exit::Success;
    }
    let (spans, export) = start_traces(&metrics);

    let shared = Shared::new(pipelines, spans, view.cloned());
    let systemd = shared.inform_systemd("pipeline");
    let mut supervisor = Supervisor::new(path, directory, backfills, shared);
    let exit = tokio::select! {
        exit = supervisor.run(hangup, stop) => exit,
        never = systemd => match never {},
    };
    *failures = supervisor.into_failures();
    finish(export, admin, &admin_stop).await;
    exit
}
