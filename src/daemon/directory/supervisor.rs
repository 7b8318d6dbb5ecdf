//! Decides which pipelines of a directory run: at the start, after SIGHUP, and when one ends.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use jetsink_admin::PipelineDescription;
use jetsink_base::pipeline_name;
use jetsink_config::directory::{
    Checked, ConfigDirectory, PipelineFile, ProcessSettings, refusal, wrong_file,
};
use jetsink_config::{ConfigError, Environment};
use jetsink_nats::OnGone;
use jetsink_pipeline::Backfill;
use jetsink_telemetry::{Health, Metrics, Reload};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::PipelineFailure;
use super::member::Member;
use crate::exit::Exit;
use crate::launcher::{Launcher, Telemetry};
use crate::member::{Shared, Threads};
use crate::signals::Listener;
use crate::supervisor::{RETRY_INTERVAL, STOP_MARGIN};
use crate::{FLUSH_TIMEOUT, describe_pipeline, process, systemd};

/// A pipeline that the admin listener reports, whether it runs or has stopped.
#[derive(Debug)]
struct Slot {
    /// The file with which the pipeline was started, or has stopped. `None` if the file was refused.
    file: Option<PipelineFile>,
    telemetry: Telemetry,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Active(Member),
    /// It has ended, or could not start. SIGHUP tries it again.
    Stopped(Exit),
}

impl Slot {
    const fn member(&self) -> Option<&Member> {
        match &self.phase {
            Phase::Active(member) => Some(member),
            Phase::Stopped(_) => None,
        }
    }

    const fn exit(&self) -> Exit {
        match self.phase {
            Phase::Stopped(exit) => exit,
            Phase::Active(_) => Exit::Unfinished,
        }
    }

    fn failure(&self) -> Option<PipelineFailure> {
        let exit = self.exit();
        let cause = self.telemetry.health.fatal();
        (exit != Exit::Success).then(|| PipelineFailure {
            code: exit.code(),
            cause: cause.unwrap_or_else(|| exit.meaning().into()),
        })
    }

    /// The file of a pipeline that has not started because a stream or its durable is missing. With
    /// `on_gone = "exit"` the durable may have been deleted, and a new one would lose the position.
    fn waiting_file(&self) -> Option<&PipelineFile> {
        let file = self.file.as_ref()?;
        let waits = matches!(self.phase, Phase::Stopped(Exit::Unavailable))
            && file.loaded.settings.consumer.on_gone == OnGone::Wait;
        waits.then_some(file)
    }
}

type Reading = JoinHandle<Result<ConfigDirectory, ConfigError>>;

pub(super) struct Supervisor {
    path: PathBuf,
    process: ProcessSettings,
    shared: Shared,
    /// If there are any, each pipeline runs once, and the files are not read again.
    backfills: BTreeMap<String, Backfill>,
    slots: BTreeMap<String, Slot>,
    /// Files to start. One stays here while a removed pipeline still has its name or its durable.
    pending_starts: BTreeMap<String, Checked>,
    /// The ends of the active pipelines.
    ends: FuturesUnordered<BoxFuture<'static, (String, Exit)>>,
    /// The worker threads of each pipeline that starts from now on.
    workers: usize,
}

impl Supervisor {
    /// Starts the pipelines whose files are valid.
    pub(super) fn new(
        path: &Path,
        directory: ConfigDirectory,
        backfills: BTreeMap<String, Backfill>,
        shared: Shared,
    ) -> Self {
        let mut supervisor = Self {
            path: path.to_path_buf(),
            process: directory.process.clone(),
            shared,
            backfills,
            slots: BTreeMap::new(),
            pending_starts: BTreeMap::new(),
            ends: FuturesUnordered::new(),
            workers: 1,
        };
        supervisor.apply_directory(directory);
        supervisor
    }

    /// Supervises until `stop`, a bug, or the end of the last pipeline. Returns the worst exit.
    pub(super) async fn run(&mut self, mut hangup: Listener, stop: &CancellationToken) -> Exit {
        let mut reading: Option<Reading> = None;
        let mut last_exit = Exit::Success;
        let mut retries = interval(RETRY_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.ends.is_empty() {
            tokio::select! {
                biased;
                () = stop.cancelled() => return self.stop_all().await,
                Some((name, exit)) = self.ends.next() => {
                    self.note_end(&name, exit);
                    if exit == Exit::Software {
                        error!("a pipeline has hit a bug: jetsink stops the others, then exits");
                        return self.stop_all().await.max(exit);
                    }
                    last_exit = exit;
                    self.start_pending();
                }
                read = result_of(&mut reading) => {
                    reading = None;
                    self.reload(read);
                }
                () = hangup.received(), if reading.is_none() && !self.is_backfill() => reading = Some(self.read()),
                _ = retries.tick(), if !self.is_backfill() => self.retry_waiting(),
            }
        }
        info!("no pipeline is left, so jetsink exits");
        self.worst_exit().max(last_exit)
    }

    fn is_backfill(&self) -> bool {
        !self.backfills.is_empty()
    }

    /// The pipelines that did not start, or did not stop gracefully.
    pub(super) fn into_failures(self) -> BTreeMap<String, PipelineFailure> {
        let slots = self.slots.into_iter();
        slots
            .filter_map(|(name, slot)| Some((name, slot.failure()?)))
            .collect()
    }

    /// Reading files can be slow, and this thread also serves signals and the admin listener.
    fn read(&self) -> Reading {
        let (path, in_use) = (self.path.clone(), self.process.clone());
        spawn_blocking(move || {
            ConfigDirectory::load(&path, &Environment::of_process(), Some(&in_use))
        })
    }

    fn reload(&mut self, read: Result<Result<ConfigDirectory, ConfigError>, JoinError>) {
        let read = read.unwrap_or_else(|_panic| {
            let remedy = "report this as a bug in jetsink";
            Err(wrong_file(&self.path, "cannot be loaded", remedy))
        });
        match read {
            Ok(directory) => self.apply_directory(directory),
            Err(error) => {
                let error = Arc::new(error);
                for (_, member) in self.members() {
                    member.reload(Err(Arc::clone(&error)));
                }
            }
        }
    }

    /// Stops the pipelines whose files are gone, reloads those that run, and starts the others.
    fn apply_directory(&mut self, directory: ConfigDirectory) {
        for warning in &directory.warnings {
            warn!("{warning}");
        }
        self.workers = process::workers().div_ceil(directory.pipelines.len().max(1));
        self.pending_starts = directory.pipelines;
        let names: Vec<_> = self.slots.keys().cloned().collect();
        for name in names {
            pipeline_name::scope(&name, || {
                self.apply_file(&name, directory.shared.get(&name))
            });
        }
        self.start_pending();
    }

    /// Reloads or stops one pipeline after SIGHUP. `now_shared` is the path of its file, if that
    /// file no longer defines a pipeline but other files extend it.
    fn apply_file(&mut self, name: &str, now_shared: Option<&PathBuf>) {
        let Some(member) = self.slots.get(name).and_then(Slot::member) else {
            if !self.pending_starts.contains_key(name) {
                info!("SIGHUP: the file of this stopped pipeline is gone");
                self.forget(name);
            }
            return;
        };
        if member.is_stopping() {
            return;
        }
        match (self.pending_starts.remove(name), now_shared) {
            (Some(file), _) => {
                let file = self.refuse_conflict(name, file);
                member.reload(file.map(|file| file.loaded));
            }
            // It can be damaged or half written. Only removing a file stops its pipeline.
            (None, Some(path)) => {
                let what = "has no valid [consumer] or [sink] any more";
                let remedy = "correct it, or rename it to stop its pipeline";
                member.reload(Err(Arc::new(wrong_file(path, what, remedy))));
            }
            (None, None) => {
                info!("SIGHUP: the file is gone, so the pipeline stops");
                member.stop();
            }
        }
    }

    /// One deployment often creates the streams and the daemon, in any order.
    fn retry_waiting(&mut self) {
        for (name, slot) in &self.slots {
            if let Some(file) = slot.waiting_file() {
                self.pending_starts
                    .entry(name.clone())
                    .or_insert_with(|| Ok(file.clone()));
            }
        }
        self.start_pending();
    }

    fn start_pending(&mut self) {
        for (name, file) in std::mem::take(&mut self.pending_starts) {
            if self.must_wait(&name, &file) {
                self.pending_starts.insert(name, file);
                continue;
            }
            let file = self.refuse_conflict(&name, file);
            pipeline_name::scope(&name, || match file {
                Ok(file) => self.start(&name, file),
                Err(error) => self.refuse(&name, error.brief()),
            });
        }
    }

    /// Refuses a file that needs what another pipeline has now, whatever that one's file says.
    fn refuse_conflict(&self, name: &str, file: Checked) -> Checked {
        let file = file?;
        let mut others = self.members().filter(|(other, _)| *other != name);
        let problem = others.find_map(|(other, member)| member.conflict(other, &file));
        problem.map_or(Ok(file), refusal)
    }

    /// Whether a pipeline that is stopping still has the name or a resource of this file.
    fn must_wait(&self, name: &str, file: &Checked) -> bool {
        let mut stopping = self.members().filter(|(_, member)| member.is_stopping());
        stopping.any(|(other, member)| {
            let is_in_conflict = |file| member.conflict(other, file).is_some();
            other == name || file.as_ref().is_ok_and(is_in_conflict)
        })
    }

    fn start(&mut self, name: &str, file: PipelineFile) {
        let threads = match Threads::start(name, self.workers) {
            Ok(threads) => threads,
            Err(error) => {
                let remedy = "raise the limits on open files (ulimit -n) and on threads";
                return self.refuse(name, format!("cannot start its threads: {error}; {remedy}"));
            }
        };
        let Some(telemetry) = self.register(name, describe_pipeline(&file.loaded.settings)) else {
            return;
        };
        info!("the pipeline starts");
        let launcher = Launcher {
            backfill: self.backfills.get(name).cloned(),
            ..self.shared.launcher(&telemetry, &threads)
        };
        let (member, end) = Member::start(file.loaded.clone(), launcher, threads);
        let phase = Phase::Active(member);
        let name = name.to_owned();
        self.slots.insert(
            name.clone(),
            Slot {
                file: Some(file),
                telemetry,
                phase,
            },
        );
        self.ends.push(Box::pin(async move { (name, end.await) }));
    }

    /// Shows a pipeline that cannot start as stopped.
    fn refuse(&mut self, name: &str, error: String) {
        error!(
            error,
            "the pipeline cannot start; the others are not affected. Correct it and send SIGHUP"
        );
        let telemetry = match self.slots.remove(name) {
            Some(Slot { telemetry, .. }) => {
                telemetry.metrics.reloads.increment(Reload::Failed);
                Some(telemetry)
            }
            None => self.register(name, PipelineDescription::default()),
        };
        if let Some(telemetry) = telemetry {
            telemetry.health.note_fatal(error.clone());
            telemetry.health.stopped(error);
            let phase = Phase::Stopped(Exit::Configuration);
            self.slots.insert(
                name.into(),
                Slot {
                    file: None,
                    telemetry,
                    phase,
                },
            );
        }
    }

    /// Makes the metrics and health of a pipeline, and registers them with the admin listener.
    fn register(&self, name: &str, status: PipelineDescription) -> Option<Telemetry> {
        let waiting = self
            .slots
            .get(name)
            .filter(|slot| slot.waiting_file().is_some());
        let health = waiting.map_or_else(Health::new, |slot| slot.telemetry.health.for_retry());
        let shown = Metrics::of_pipeline(name)
            .map(|metrics| self.shared.show(name, metrics, health, status));
        // This fails only by a bug, which the metrics of the process would have shown first.
        shown
            .inspect_err(|error| error!(%error, "the pipeline cannot start"))
            .ok()
    }

    /// Notes the end of a pipeline while the daemon goes on.
    fn note_end(&mut self, name: &str, exit: Exit) {
        if self.is_backfill() {
            return self.mark_finished(name, exit);
        }
        pipeline_name::scope(name, || {
            let member = self.slots.get(name).and_then(Slot::member);
            if member.is_some_and(Member::is_stopping) {
                info!(
                    "the pipeline is removed; its durable stays, and jetsink consumer show says how to delete it"
                );
                return self.forget(name);
            }
            self.mark_stopped(name, exit);
            if self.slots.get(name).and_then(Slot::waiting_file).is_some() {
                warn!(
                    "the pipeline has stopped; the others are not affected. jetsink tries it again every {RETRY_INTERVAL:?}"
                );
            } else if exit != Exit::Software {
                error!(
                    "the pipeline has stopped; the others are not affected. Remove the cause and send SIGHUP"
                );
            }
        });
    }

    fn mark_stopped(&mut self, name: &str, exit: Exit) {
        if let Some(slot) = self.slots.get_mut(name) {
            // A retry must not undo the reloads.
            if let (Phase::Active(member), Some(file)) = (&slot.phase, &mut slot.file) {
                file.loaded.clone_from(&member.in_effect.current());
            }
            slot.phase = Phase::Stopped(exit);
            let health = &slot.telemetry.health;
            health.stopped(health.fatal().unwrap_or_else(|| exit.meaning().into()));
        }
    }

    /// Notes an end that was expected, and so needs no warning.
    fn mark_finished(&mut self, name: &str, exit: Exit) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.phase = Phase::Stopped(exit);
            slot.telemetry.health.end_liveness();
        }
    }

    fn forget(&mut self, name: &str) {
        self.slots.remove(name);
        self.shared.shown.remove(name);
    }

    /// Stops all pipelines at once, gracefully. One that hangs does not keep the process alive.
    async fn stop_all(&mut self) -> Exit {
        let stops = self
            .members()
            .map(|(_, member)| member.in_effect.longest_stop());
        let deadline = stops.max().unwrap_or_default().saturating_add(STOP_MARGIN);
        systemd::notify_stopping(deadline.saturating_add(FLUSH_TIMEOUT));
        self.members().for_each(|(_, member)| member.stop());
        let all_ended = async {
            while let Some((name, exit)) = self.ends.next().await {
                self.mark_finished(&name, exit);
            }
        };
        if timeout(deadline, all_ended).await.is_err() {
            for (name, _) in self.members() {
                pipeline_name::scope(name, || {
                    error!(
                        "the pipeline does not stop: jetsink exits without it. The server delivers its unfinished messages again"
                    );
                });
            }
        }
        self.worst_exit()
    }

    fn worst_exit(&self) -> Exit {
        let exits = self.slots.values().map(Slot::exit);
        exits.max().unwrap_or(Exit::Success)
    }

    fn members(&self) -> impl Iterator<Item = (&String, &Member)> {
        let slots = self.slots.iter();
        slots.filter_map(|(name, slot)| Some((name, slot.member()?)))
    }
}

/// Waits for the directory, if it is being read. Cancel-safe.
async fn result_of(
    reading: &mut Option<Reading>,
) -> Result<Result<ConfigDirectory, ConfigError>, JoinError> {
    match reading {
        Some(reading) => reading.await,
        None => pending().await,
    }
}
