//! The jetsink binary as a process of its own.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::wait::eventually_every;
use super::{
    DEADLINE, Jetsink, Metrics, Readiness, Settings, admin, ensure, eventually, free_port,
};

/// A debug build renders its metrics slowly.
const METRICS_INTERVAL: Duration = Duration::from_millis(200);

/// A running (or ended) daemon.
#[derive(Debug)]
pub struct Daemon {
    directory: TempDir,
    admin_port: u16,
    child: Child,
}

impl Daemon {
    /// Starts `jetsink run` with these settings, an admin listener and, if there are any, these variables.
    pub fn start(settings: &Settings, environment: &[(&str, &str)]) -> Self {
        Self::start_under(&[], settings, environment)
    }

    /// The same with a launcher before the command, such as strace. The child process must become the daemon itself.
    pub fn start_under(
        launcher: &[String],
        settings: &Settings,
        environment: &[(&str, &str)],
    ) -> Self {
        Self::start_program(Jetsink::under(launcher), settings, environment)
    }

    /// As [`start`](Self::start), with a program that embeds jetsink.
    pub fn start_program(
        program: Jetsink,
        settings: &Settings,
        environment: &[(&str, &str)],
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let admin_port = free_port();
        let config = configure(&directory, admin_port, settings);
        Self::spawn(program, &config, environment, directory, admin_port)
    }

    /// Starts `jetsink run` with a folder of pipelines, an admin listener and these variables.
    pub fn start_folder(folder: &Path, environment: &[(&str, &str)]) -> Self {
        Self::start_folder_on(free_port(), folder, environment)
    }

    /// The same with a given admin port, which a restarted daemon can use again.
    pub fn start_folder_on(admin_port: u16, folder: &Path, environment: &[(&str, &str)]) -> Self {
        let listen = format!("127.0.0.1:{admin_port}");
        let environment = [environment, &[("JETSINK_ADMIN__LISTEN", &listen)]].concat();
        let directory = tempfile::tempdir().unwrap();
        Self::spawn(Jetsink::new(), folder, &environment, directory, admin_port)
    }

    fn spawn(
        program: Jetsink,
        config: &Path,
        environment: &[(&str, &str)],
        directory: TempDir,
        admin_port: u16,
    ) -> Self {
        let log = File::create(directory.path().join("log")).unwrap();
        let child = program
            .arg("run")
            .config(config)
            .envs(environment)
            .stdout(Stdio::null())
            .stderr(log)
            .into_command()
            .spawn()
            .unwrap();
        Self {
            directory,
            admin_port,
            child,
        }
    }

    /// Writes its configuration again.
    pub fn configure(&self, settings: &Settings) {
        configure(&self.directory, self.admin_port, settings);
    }

    /// The port of its admin listener.
    pub const fn admin_port(&self) -> u16 {
        self.admin_port
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal to this process only.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// SIGKILL, and reaps it.
    pub fn kill(&mut self) {
        if self.child.try_wait().unwrap().is_none() {
            self.child.kill().unwrap();
            self.child.wait().unwrap();
        }
    }

    /// How it ended, if it has.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the daemon ends by itself. Returns its exit code, or `None` if a signal ended it.
    pub async fn exit_code(&mut self) -> Option<i32> {
        let end = async || self.ended().ok_or_else(|| "it still runs".to_owned());
        eventually("the daemon ends", end).await.code()
    }

    /// Waits until the daemon ends by itself with an exit code that is not 0. Returns its log.
    pub async fn refuses(mut self) -> String {
        let code = self.exit_code().await;
        assert!(
            code.is_some_and(|code| code != 0),
            "the daemon must end with an exit code that is not 0: {code:?}; its log:\n{}",
            self.log()
        );
        self.log()
    }

    /// Stops the daemon with SIGTERM. It must end with exit code 0.
    pub async fn stop(self) {
        self.log_after_stop().await;
    }

    /// As [`stop`](Self::stop). Returns its whole log.
    pub async fn log_after_stop(mut self) -> String {
        self.handles_termination().await;
        self.signal(Signal::TERM);
        let code = self.exit_code().await;
        let (status, log) = (self.ended().unwrap(), self.log());
        // A summary of failures shows only the first lines of this message.
        assert!(
            code == Some(0),
            "the stop ended with {status}, after: {}\nits log:\n{log}",
            log.lines().last().unwrap_or_default()
        );
        log
    }

    /// Waits until SIGTERM no longer kills the process. The daemon installs its handler before it
    /// opens the admin listener.
    async fn handles_termination(&mut self) {
        eventually("the daemon handles SIGTERM", async || match self.ended() {
            Some(_) => Ok(()),
            None => self.alive().await.map(drop),
        })
        .await;
    }

    /// The response of `/readyz`.
    pub async fn readiness(&mut self) -> Result<Readiness, String> {
        match self.ended() {
            Some(status) => Err(format!("it has ended with {status}:\n{}", self.log())),
            None => admin::readiness(self.admin_port).await,
        }
    }

    /// Whether `/livez` answers 200.
    pub async fn alive(&self) -> Result<bool, String> {
        admin::alive(self.admin_port).await
    }

    /// Waits until it says that it is ready.
    pub async fn ready(&mut self) {
        eventually("the daemon is ready", async || {
            let seen = self.readiness().await?;
            ensure(seen.ready, seen.body)
        })
        .await;
    }

    /// Waits until it says that it is not ready, for this reason among others.
    pub async fn not_ready_because(&mut self, reason: &str) {
        eventually(&format!("the daemon is not ready: {reason}"), async || {
            let seen = self.readiness().await?;
            ensure(
                !seen.ready && seen.body.contains(reason),
                format!("{seen:?}"),
            )
        })
        .await;
    }

    /// Waits until `/readyz?verbose` has this warning, with this text.
    pub async fn warns(&mut self, warning: &str, text: &str) {
        eventually(&format!("{warning} says {text:?}"), async || {
            let body = self.readiness().await?.body;
            let fits = |line: &str| line.contains(warning) && line.contains(text);
            ensure(body.lines().any(fits), body)
        })
        .await;
    }

    /// What `jetsink status` tells about it, with the exit code.
    pub async fn status(&self, arguments: &[&str]) -> (Option<i32>, String) {
        let address = format!("127.0.0.1:{}", self.admin_port);
        let command = Jetsink::line("status --address").arg(address);
        let output = command.args(arguments).run().await;
        (output.code, output.text())
    }

    /// Its page for browsers.
    pub async fn page(&self) -> String {
        let (status, page) = admin::request(self.admin_port, "GET /", "", DEADLINE)
            .await
            .unwrap();
        assert_eq!(status, 200, "{page}");
        page
    }

    /// The status and the body of a response of its admin listener.
    pub async fn get(&self, path: &str) -> (u16, String) {
        let request = format!("GET {path}");
        let response = admin::request(self.admin_port, &request, "", DEADLINE).await;
        response.unwrap()
    }

    /// Waits until a metric has been seen to grow this many times. This shows that the daemon has
    /// had more opportunities to do what it must not do.
    pub fn counts_again(
        &self,
        name: &'static str,
        labels: &'static [&'static str],
        times: usize,
    ) -> impl Future<Output = ()> + use<> {
        let port = self.admin_port;
        async move {
            let mut before = admin::metrics(port).await.unwrap().sum(name, labels);
            for _ in 0..times {
                before = eventually_every(METRICS_INTERVAL, &format!("{name} grows"), async || {
                    let now = admin::metrics(port).await?.sum(name, labels);
                    ensure(now > before, now.to_string()).map(|()| now)
                })
                .await;
            }
        }
    }

    /// Waits for this many readings of the stream's state, one in each `delivery.watch_interval`.
    pub fn reads_stream(&self, times: usize) -> impl Future<Output = ()> + use<> {
        self.counts_again("jetsink_stream_read_timestamp_seconds", &[], times)
    }

    /// Waits until this many pulls of an idle daemon have expired, one in each `consumer.expires`.
    pub fn idles(&self, pulls: usize) -> impl Future<Output = ()> + use<> {
        self.counts_again("jetsink_pull_statuses_total", &[], pulls)
    }

    /// Waits until this many further attempts to bind the durable have failed.
    pub fn fails_to_bind(&self, times: usize) -> impl Future<Output = ()> + use<> {
        const FAILURE: &str = "jetsink cannot pull messages, and tries again";
        let wanted = self.log().matches(FAILURE).count() + times;
        let path = self.directory.path().join("log");
        eventually("the daemon tries to bind again", async move || {
            let log = fs::read_to_string(&path).unwrap();
            ensure(log.matches(FAILURE).count() >= wanted, log)
        })
    }

    /// Its metrics now.
    pub async fn metrics(&self) -> Result<Metrics, String> {
        admin::metrics(self.admin_port).await
    }

    /// The page of its metrics.
    pub async fn metrics_text(&self) -> Result<String, String> {
        admin::metrics_text(self.admin_port).await
    }

    /// Everything it has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    /// Waits until its log has this text. `/readyz` shows a reason a moment before the log does.
    pub async fn logs(&self, text: &str) {
        eventually(&format!("the log has {text:?}"), async || {
            let log = self.log();
            ensure(log.contains(text), log)
        })
        .await;
    }

    /// Processor time it has used, user and system.
    pub fn processor_time(&self) -> Duration {
        processor_time(self.id())
    }
}

fn configure(directory: &TempDir, admin_port: u16, settings: &Settings) -> PathBuf {
    let mut settings = settings.clone();
    settings.set("admin.listen", format!("127.0.0.1:{admin_port}"));
    let config = directory.path().join("jetsink.toml");
    fs::write(&config, settings.text()).unwrap();
    config
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = self.log();
            let lines = log.lines().collect::<Vec<_>>();
            let tail = &lines[lines.len().saturating_sub(40)..];
            eprintln!("--- the daemon's log, last lines ---\n{}", tail.join("\n"));
        }
    }
}

/// Processor time that a process has used, user and system.
pub fn processor_time(process: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    // The second field is the name in brackets; 14 and 15 are user and system time in hundredths of a second.
    let fields = stat
        .rsplit_once(')')
        .unwrap()
        .1
        .split_whitespace()
        .collect::<Vec<_>>();
    let ticks: u64 = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
    Duration::from_millis(ticks * 10)
}
