//! The daemon for a folder of pipelines (docs/guides/pipelines.md).
//!
//! `supervisor` decides which pipelines run. They share the signals, the log, the admin listener
//! and the export of traces.

mod supervisor;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use self::supervisor::Supervisor;
use super::exit::Exit;
use super::member::Shared;
use super::signals::Listener;
use super::{cannot_start, finish, run_on_control_thread, start_logs, start_traces};
use crate::admin::{self, Pipelines};
use crate::config::folder::Folder;

/// Runs the pipelines of the folder at `path`, until a signal comes or the last one has ended.
pub(crate) fn run(path: &Path, folder: Folder) -> ExitCode {
    run_on_control_thread(None, async move |stop| serve(path, folder, stop).await)
}

async fn serve(path: &Path, folder: Folder, stop: &CancellationToken) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let metrics = match start_logs(&folder.process.logging) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    super::memory_limit::warn_if_too_low(folder.valid().map(|(_, file)| &file.loaded.settings));
    let pipelines = Pipelines::default();
    let admin_stop = CancellationToken::new();
    let mut admin = None;
    if let Some(address) = folder.process.admin.listen {
        let (metrics, pipelines) = (Arc::clone(&metrics), pipelines.clone());
        let hosts = &folder.process.admin.allowed_hosts;
        match admin::serve_folder(address, hosts, metrics, pipelines, admin_stop.clone()).await {
            Ok(started) => admin = Some(started),
            Err(error) => return cannot_start(&error),
        }
    }
    let (spans, export) = start_traces(&metrics);

    let shared = Shared::new(pipelines, spans);
    let watchdog = shared.feed_watchdog();
    let exit = tokio::select! {
        exit = Supervisor::new(path, folder, shared).run(hangup, stop) => exit,
        never = watchdog => match never {},
    };
    finish(export, admin, &admin_stop).await;
    exit
}
