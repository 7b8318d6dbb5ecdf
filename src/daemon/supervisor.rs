//! Supervises a workload until it ends, and applies its reloads.
//!
//! A reload applies the whole file or nothing. It swaps the stages of the running workload if only
//! they have changed. Otherwise it restarts the workload, and goes back to the old settings if the
//! new ones cannot start. But if the refused file protects more than those, the pipeline holds.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::text::on_one_line;
use jetsink_config::{self as config, Environment, Loaded};
use jetsink_diagnostics::NotReady;
use jetsink_nats::OnGone;
use jetsink_pipeline::changes::unapplied_protection;
use jetsink_pipeline::{keys_needing_restart, longest_stop};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use super::exit::Exit;
use super::in_effect::InEffect;
use super::launcher::Telemetry;
use super::reload::{ReloadError, Reporter, Request};
use super::systemd;
use super::workload::{Launch, Workload as _};

/// What a pipeline gets beyond its longest stop, before the daemon goes on without it.
pub(super) const STOP_MARGIN: Duration = Duration::from_secs(2);
/// How often a pipeline that could not start is tried again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Running,
    /// The workload has ended, and the next one starts at this time.
    Due(Instant),
    /// The workload has ended, and only a reload starts another.
    Held,
}

enum Event {
    Stop,
    Due,
    Started,
    Ended(Exit),
    Reload(Box<Request>),
}

pub(super) struct Supervisor<L: Launch> {
    launcher: L,
    workload: Arc<L::Workload>,
    phase: Phase,
    in_effect: InEffect,
    reporter: Reporter,
    /// A workload has got through its start, so no reload may end the pipeline any more.
    has_run: bool,
    /// A reload has restarted the workload, and its result is not reported yet.
    is_reloading: bool,
    /// What a refused file hides or encrypts beyond the settings in effect, until a reload is applied.
    unapplied: Vec<String>,
    stop: CancellationToken,
}

impl<L: Launch> Supervisor<L> {
    /// Starts the workload with the configuration in effect.
    ///
    /// # Errors
    /// That configuration cannot be used.
    pub(super) fn start(
        mut launcher: L,
        in_effect: InEffect,
        stop: CancellationToken,
    ) -> Result<Self, ReloadError> {
        let first = in_effect.current();
        Ok(Self {
            workload: launcher.launch(&first.settings)?,
            launcher,
            phase: Phase::Starting,
            in_effect,
            reporter: Reporter::new(first),
            has_run: false,
            is_reloading: false,
            unapplied: Vec::new(),
            stop,
        })
    }

    /// Runs until the workload has stopped on request, or has ended by itself.
    pub(super) async fn run(mut self, mut reloads: watch::Receiver<Option<Request>>) -> Exit {
        loop {
            let flow = match self.next_event(&mut reloads).await {
                Event::Stop if self.phase == Phase::Held => ControlFlow::Break(Exit::Success),
                Event::Stop => {
                    self.workload.begin_stop();
                    ControlFlow::Break(self.workload.exit().await)
                }
                Event::Due => self.launch(),
                Event::Started => {
                    self.note_start();
                    ControlFlow::Continue(())
                }
                Event::Ended(exit) => self.handle_end(exit),
                Event::Reload(request) => self.reload(*request).await,
            };
            if let ControlFlow::Break(exit) = flow {
                return exit;
            }
        }
    }

    async fn next_event(&self, reloads: &mut watch::Receiver<Option<Request>>) -> Event {
        let due = match self.phase {
            Phase::Due(time) => Some(time),
            Phase::Starting | Phase::Running | Phase::Held => None,
        };
        let is_active = matches!(self.phase, Phase::Starting | Phase::Running);
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Event::Stop,
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Event::Due,
            true = self.workload.has_started(), if self.phase == Phase::Starting => Event::Started,
            exit = self.workload.exit(), if is_active => Event::Ended(exit),
            Some(request) = next_request(reloads) => Event::Reload(Box::new(request)),
        }
    }

    fn note_start(&mut self) {
        self.phase = Phase::Running;
        self.has_run = true;
        self.in_effect.confirm();
        systemd::notify_ready();
        self.unapplied.clear();
        if std::mem::take(&mut self.is_reloading) {
            self.report_success();
        }
    }

    fn handle_end(&mut self, exit: Exit) -> ControlFlow<Exit> {
        let is_refusal = matches!(exit, Exit::Configuration | Exit::Unavailable);
        if self.phase != Phase::Starting || !is_refusal {
            return ControlFlow::Break(exit);
        }
        let shown = self.launcher.telemetry();
        let cause = shown.iter().find_map(|each| each.health.fatal());
        self.handle_failed_start(exit, cause.unwrap_or_else(|| exit.meaning().into()))
    }

    /// Starts the next workload, with the configuration in effect.
    fn launch(&mut self) -> ControlFlow<Exit> {
        for telemetry in self.launcher.telemetry() {
            telemetry.metrics.clear_activity();
            telemetry.health.restart();
        }
        match self.launcher.launch(&self.in_effect.current().settings) {
            Ok(workload) => {
                self.workload = workload;
                self.phase = Phase::Starting;
                ControlFlow::Continue(())
            }
            Err(error) => self.handle_failed_start(Exit::Configuration, chain(&error)),
        }
    }

    fn handle_failed_start(&mut self, exit: Exit, cause: String) -> ControlFlow<Exit> {
        self.is_reloading = false;
        let refused = self.in_effect.current();
        if self.in_effect.fall_back() {
            self.report_failure(&ReloadError::FailedStart(cause));
            let earlier = self.in_effect.current();
            self.note_unapplied(unapplied_protection(&refused.settings, &earlier.settings));
            self.phase = Phase::Due(Instant::now());
            if !self.unapplied.is_empty() {
                self.hold();
            }
            return ControlFlow::Continue(());
        }
        let on_gone = self.in_effect.current().settings.consumer.on_gone;
        if !self.has_run || (exit == Exit::Unavailable && on_gone == OnGone::Exit) {
            return ControlFlow::Break(exit);
        }
        // Without the reload, the pipeline would still be there, and wait for a repair.
        error!(
            cause,
            "the old settings cannot start either; jetsink tries them again every {RETRY_INTERVAL:?}"
        );
        for Telemetry { health, .. } in self.launcher.telemetry() {
            health.end_liveness();
            health.reset(None);
            health.not_ready_as_warned(NotReady::Stopped, cause.as_str());
        }
        self.phase = Phase::Due(Instant::now() + RETRY_INTERVAL);
        ControlFlow::Continue(())
    }

    async fn reload(&mut self, request: Request) -> ControlFlow<Exit> {
        let old = self.in_effect.current();
        let new = match request {
            Ok(new) => Arc::new(within_process(new, &old)),
            Err(error) => {
                let reading = spawn_blocking(move || {
                    config::unapplied_protection(&old, &Environment::of_process())
                });
                return self.refuse(&error, reading.await.unwrap_or_default()).await;
            }
        };
        let keys = keys_needing_restart(&old, &new);
        let applying = self.check_and_swap(&old, &new, &keys);
        match self.stop.run_until_cancelled(applying).await {
            None => {}
            Some(Err(error)) => {
                let unapplied = unapplied_protection(&new.settings, &old.settings);
                return self.refuse(&error, unapplied).await;
            }
            Some(Ok(())) if keys.is_empty() => self.note_swap(new),
            Some(Ok(())) => return self.restart(&old, new, &keys).await,
        }
        ControlFlow::Continue(())
    }

    /// Keeps the settings in effect, unless they lack the `unapplied` protection of the refused file.
    async fn refuse(&mut self, error: &ReloadError, unapplied: Vec<String>) -> ControlFlow<Exit> {
        self.report_failure(error);
        if !self.note_unapplied(unapplied) {
            return ControlFlow::Continue(());
        }
        self.stop_workload(&self.in_effect.current()).await?;
        self.hold();
        // A backfill cannot start again.
        if self.launcher.is_backfill() {
            return ControlFlow::Break(Exit::Configuration);
        }
        ControlFlow::Continue(())
    }

    /// Returns whether there is any.
    fn note_unapplied(&mut self, unapplied: Vec<String>) -> bool {
        let has_any = !unapplied.is_empty();
        if has_any {
            self.unapplied = unapplied;
        }
        has_any
    }

    /// The workload must have ended.
    fn hold(&mut self) {
        self.phase = Phase::Held;
        let text = on_one_line(&format!(
            "the refused file hides or encrypts {}, which the earlier settings would store in plain text; correct the \
             file, and send SIGHUP",
            self.unapplied.join(", ")
        ));
        let code = NotReady::Held.as_str();
        warn!(code, "jetsink holds its messages: {text}");
        for Telemetry { health, .. } in self.launcher.telemetry() {
            health.end_liveness();
            health.reset(None);
            health.not_ready_as_warned(NotReady::Held, text.as_str());
        }
    }

    /// Checks `new`, and applies it if no `keys` need a restart.
    async fn check_and_swap(
        &self,
        old: &Loaded,
        new: &Arc<Loaded>,
        keys: &[String],
    ) -> Result<(), ReloadError> {
        if old.settings.partitioned.is_some() != new.settings.partitioned.is_some() {
            return Err(ReloadError::Partitioning);
        }
        let swaps = keys.is_empty();
        if !swaps && self.launcher.is_backfill() {
            return Err(ReloadError::Backfill(keys.to_vec()));
        }
        let workload = Arc::clone(&self.workload);
        let new = Arc::clone(new);
        // Reading files can be slow, and this thread has other work.
        let work = spawn_blocking(move || {
            workload.check(&new.settings)?;
            if swaps {
                workload.swap(&new.settings)?;
            }
            Ok(())
        });
        work.await?
    }

    fn note_swap(&mut self, new: Arc<Loaded>) {
        self.in_effect.swap(new);
        self.unapplied.clear();
        if matches!(self.phase, Phase::Due(_) | Phase::Held) {
            self.phase = Phase::Due(Instant::now());
        }
        self.report_success();
    }

    /// Stops the workload gracefully, and makes its successor due.
    async fn restart(
        &mut self,
        old: &Loaded,
        new: Arc<Loaded>,
        keys: &[String],
    ) -> ControlFlow<Exit> {
        Reporter::restarts(&self.launcher.telemetry(), keys);
        self.in_effect.attempt(new);
        self.stop_workload(old).await?;
        self.is_reloading = true;
        self.phase = Phase::Due(Instant::now());
        ControlFlow::Continue(())
    }

    /// Stops the workload gracefully. It has the `old` settings.
    async fn stop_workload(&self, old: &Loaded) -> ControlFlow<Exit> {
        self.workload.begin_stop();
        let deadline = longest_stop(&old.settings).saturating_add(STOP_MARGIN);
        match timeout(deadline, self.workload.exit()).await {
            Ok(Exit::Software) => ControlFlow::Break(Exit::Software),
            Ok(_) => ControlFlow::Continue(()),
            // It can still hold its sink, so no successor may start beside it.
            Err(_) => {
                error!(
                    "the pipeline does not stop, and jetsink abandons it. The server delivers its unfinished messages again"
                );
                ControlFlow::Break(Exit::Unfinished)
            }
        }
    }

    fn report_success(&mut self) {
        let shown = self.launcher.telemetry();
        let key_ids = self.workload.keys_in_use();
        self.reporter
            .succeeded(&shown, &self.in_effect.current(), &key_ids);
    }

    fn report_failure(&self, error: &ReloadError) {
        let key_ids = self.workload.keys_in_use();
        Reporter::failed(&self.launcher.telemetry(), error, &key_ids);
    }
}

/// Cancel-safe. `None` if nobody can ask for a reload any more.
async fn next_request(reloads: &mut watch::Receiver<Option<Request>>) -> Option<Request> {
    reloads.changed().await.ok()?;
    reloads.borrow_and_update().clone()
}

/// Gives `new` the sections of the process, which only a restart of the process changes.
fn within_process(mut new: Loaded, old: &Loaded) -> Loaded {
    new.settings.admin.clone_from(&old.settings.admin);
    new.settings.logging.clone_from(&old.settings.logging);
    new
}
