//! A program and its children as one process group, which ends with the daemon.
//!
//! A group of its own also keeps Ctrl-C from the program, so that it can store the last batches of
//! a graceful stop.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tracing::debug;

/// The watchdog leads the group and reads a pipe that only the daemon holds. The pipe closes
/// however the daemon ends, also by SIGKILL. `PR_SET_PDEATHSIG` would need `unsafe`, and would miss
/// the children of the program.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r jetsink_watchdog; kill -s KILL 0";
/// A process in a disk wait can survive SIGKILL for a long time.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Dropping it kills the group.
#[derive(Debug)]
pub(super) struct Group {
    /// `None` once the group is killed, since its id can then be reused.
    id: Option<Pid>,
    program: Child,
    watchdog: Option<Child>,
}

impl Group {
    pub(super) fn spawn(command: Command) -> io::Result<Self> {
        let watchdog = spawn_watchdog()?;
        let (id, program) = spawn_beside(watchdog.as_ref(), command)?;
        Ok(Self {
            id,
            program,
            watchdog,
        })
    }

    /// Starts another program in place of the one that has ended, whose children live on.
    pub(super) fn spawn_next(&mut self, command: Command) -> io::Result<()> {
        let watchdog = self.watchdog.as_mut();
        if !watchdog.is_some_and(|watchdog| matches!(watchdog.try_wait(), Ok(None))) {
            self.id = None;
            self.watchdog = spawn_watchdog()?;
        }
        (self.id, self.program) = spawn_beside(self.watchdog.as_ref(), command)?;
        Ok(())
    }

    /// The program alone, with its pipes.
    pub(super) const fn program(&mut self) -> &mut Child {
        &mut self.program
    }

    pub(super) fn kill(&mut self) {
        if let Some(id) = self.id.take() {
            // It fails if all processes have ended already.
            let _ended = kill_process_group(id, Signal::KILL);
            // The program may have left the group.
            drop(self.program.start_kill());
            self.watchdog = None;
        }
    }

    /// Kills the group. Returns whether the program has ended.
    pub(super) async fn kill_and_wait(&mut self) -> bool {
        self.kill();
        timeout(KILL_TIMEOUT, self.program.wait()).await.is_ok()
    }

    pub(super) const fn is_killed(&self) -> bool {
        self.id.is_none()
    }

    /// The status of the program, if it has ended.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.program.try_wait().ok().flatten()
    }

    /// Waits until the program ends, then kills the processes that it has left behind.
    pub(super) async fn wait(&mut self) -> Option<ExitStatus> {
        let status = self.program.wait().await.ok();
        self.kill();
        status
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts a program in the group of the watchdog, or else in a new one. Also returns the group's id.
fn spawn_beside(
    watchdog: Option<&Child>,
    mut command: Command,
) -> io::Result<(Option<Pid>, Child)> {
    let leader = watchdog.and_then(pid_of);
    let program = command
        .process_group(Pid::as_raw(leader))
        .kill_on_drop(true)
        .spawn()?;
    Ok((leader.or_else(|| pid_of(&program)), program))
}

/// `None` on a system without a shell. That is a container, whose processes end with the daemon.
fn spawn_watchdog() -> io::Result<Option<Child>> {
    let spawned = Command::new("/bin/sh")
        .args(["-c", WATCHDOG])
        .env_clear()
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    match spawned {
        Ok(watchdog) => Ok(Some(watchdog)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            debug!("there is no /bin/sh, so the program runs without a watchdog");
            Ok(None)
        }
        Err(error) => Err(io::Error::other(format!(
            "its watchdog, /bin/sh, does not start: {error}"
        ))),
    }
}

fn pid_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}
