//! The daemon for a folder of pipelines (docs/guides/pipelines.md).
//!
//! `supervisor` decides which pipelines run, `member` is one of them, and `threads` is where it
//! runs. They share the signals, the log, the admin listener and the export of traces.

mod member;
mod supervisor;
mod threads;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use self::member::Shared;
use self::supervisor::Supervisor;
use super::exit::Exit;
use super::signals::Listener;
use super::{
    cannot_create_threads, cannot_start, finish, process, second_signal, start_logs, start_traces,
    systemd,
};
use crate::admin::{self, Pipelines};
use crate::config::folder::Folder;

/// Runs the pipelines of the folder at `path`, until a signal comes or the last one has ended.
pub(crate) fn run(path: &Path, folder: Folder) -> ExitCode {
    process::disable_huge_pages();
    process::raise_limit_on_open_files();
    let control = match process::control_runtime() {
        Ok(control) => control,
        Err(error) => return cannot_create_threads(&error),
    };
    let exit = control.block_on(async {
        let stop = CancellationToken::new();
        tokio::select! {
            biased;
            () = second_signal(&stop, None) => Exit::Unfinished,
            exit = serve(path, folder, &stop) => exit,
        }
    });
    control.shutdown_timeout(Duration::from_millis(100));
    exit.into()
}

async fn serve(path: &Path, folder: Folder, stop: &CancellationToken) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let metrics = match start_logs(&folder.process.logging) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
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

    let shared = Shared::new(pipelines.clone(), spans);
    let pings = shared.pings.clone();
    let is_alive = || async {
        pings.ping_all().await;
        pipelines.standing_still().is_empty()
    };
    let exit = tokio::select! {
        exit = Supervisor::new(path, folder, shared).run(hangup, stop) => exit,
        never = systemd::feed_watchdog(is_alive) => match never {},
    };
    finish(export, admin, &admin_stop).await;
    exit
}
