//! A daemon in the directory of a shell, with an admin listener.

use jetsink_harness::shell::{Job, Shell, assert_ended};
use jetsink_harness::{DEADLINE, ensure, eventually, free_port, request};
use rustix::process::Signal;

use super::refusal::{entry, find_entry};

const RELOADED: &str = "the configuration was reloaded";
const KEPT: &str = "everything stays as it was";

pub(crate) struct Service {
    job: Job,
    port: u16,
}

impl Service {
    /// Starts `jetsink run` with these arguments.
    pub(crate) fn start(shell: &Shell, arguments: &str) -> Self {
        let port = free_port();
        let line = format!("JETSINK_ADMIN__LISTEN=127.0.0.1:{port} exec jetsink run {arguments}");
        let job = shell.start(&line);
        Self { job, port }
    }

    pub(crate) fn log(&self) -> String {
        self.job.log()
    }

    async fn responds(&self, path: &str, wanted: u16, word: &str) {
        eventually(&format!("{path} responds with {wanted}"), async || {
            let response = request(self.port, &format!("GET {path}"), "", DEADLINE).await;
            let (status, body) = response.map_err(|error| format!("{error}\n{}", self.log()))?;
            let fits = status == wanted && body.contains(word);
            ensure(fits, format!("{status} {body}\n{}", self.log()))
        })
        .await;
    }

    pub(crate) async fn ready(&self) {
        self.responds("/readyz", 200, "").await;
    }

    /// Waits until the log has an entry of this name.
    pub(crate) async fn prints(&self, name: &str) -> String {
        eventually(&format!("the log has an entry {name}"), async || {
            find_entry(&self.log(), name).ok_or_else(|| self.log())
        })
        .await
    }

    /// Waits until the daemon is alive but not ready, with an entry of this name in log and status.
    pub(crate) async fn holds(&self, name: &str) -> String {
        let listed = self.prints(name).await;
        self.holds_with(&listed).await;
        listed
    }

    pub(crate) async fn holds_with(&self, text: &str) {
        self.responds("/readyz?verbose", 503, text).await;
        self.responds("/livez", 200, "").await;
    }

    pub(crate) fn signal_reload(&self) {
        self.job.signal(Signal::HUP);
    }

    async fn reload_until(&self, outcome: &str) {
        let before = self.log().matches(outcome).count();
        self.signal_reload();
        eventually(outcome, async || {
            let log = self.log();
            ensure(log.matches(outcome).count() > before, log)
        })
        .await;
    }

    pub(crate) async fn reloads(&self) {
        self.reload_until(RELOADED).await;
    }

    /// Sends a reload that must be refused.
    pub(crate) async fn keeps_settings(&self) {
        self.reload_until(KEPT).await;
    }

    /// As [`keeps_settings`](Self::keeps_settings). Returns its entry of this name.
    pub(crate) async fn refuses_reload(&self, name: &str) -> String {
        self.keeps_settings().await;
        entry(&self.log(), name)
    }

    /// Waits until the daemon exits with 78, and advises an entry of this name.
    pub(crate) async fn ends_refused(self, name: &str) {
        assert_ended(&self.job.ends().await, 78, name);
    }

    /// Returns the log of the daemon, which must exit with 0.
    pub(crate) async fn stop(self) -> String {
        self.job.signal(Signal::TERM);
        self.job.ends().await.assert_success().err
    }
}
