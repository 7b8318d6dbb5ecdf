//! The plug-in and its children as one process group, which ends with the daemon.
//!
//! A group of its own also keeps Ctrl-C from the plug-in, so that it can store the last batches of
//! a graceful stop.

use std::io;
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tracing::debug;

/// The watchdog leads the group and reads a pipe that only the daemon holds. The pipe closes
/// however the daemon ends, also by SIGKILL. `PR_SET_PDEATHSIG` would need `unsafe`, and would miss
/// the children of the plug-in.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r jetsink_watchdog; kill -s KILL 0";

/// Dropping it kills the group.
#[derive(Debug)]
pub(super) struct Group {
    /// `None` once the group is killed, since its id can then be reused.
    id: Option<Pid>,
    plugin: Child,
    _watchdog: Option<Child>,
}

/// The plug-in's standard input, output and error.
pub(super) type Pipes = (ChildStdin, ChildStdout, ChildStderr);

impl Group {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, Pipes)> {
        let watchdog = spawn_watchdog()?;
        let leader = watchdog.as_ref().and_then(pid_of);
        let mut plugin = command
            .process_group(Pid::as_raw(leader))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let pipes = (
            plugin.stdin.take(),
            plugin.stdout.take(),
            plugin.stderr.take(),
        );
        let group = Self {
            id: leader.or_else(|| pid_of(&plugin)),
            plugin,
            _watchdog: watchdog,
        };
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        Ok((group, (stdin, stdout, stderr)))
    }

    pub(super) fn kill(&mut self) {
        if let Some(id) = self.id.take() {
            // It fails if all processes have ended already.
            let _ended = kill_process_group(id, Signal::KILL);
            // The plug-in may have left the group.
            drop(self.plugin.start_kill());
        }
    }

    pub(super) const fn is_killed(&self) -> bool {
        self.id.is_none()
    }

    /// The status of the plug-in, if it has ended.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.plugin.try_wait().ok().flatten()
    }

    /// Waits until the plug-in ends, then kills the processes that it has left behind.
    pub(super) async fn wait(&mut self) -> Option<ExitStatus> {
        let status = self.plugin.wait().await.ok();
        self.kill();
        status
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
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
            debug!("there is no /bin/sh, so the plug-in runs without a watchdog");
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
