//! Real nats-server processes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use super::{ensure, eventually, free_port};
use crate::in_repository;

/// Which nats-server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    /// The newest one this project is tested with.
    New,
    /// The oldest one: 2.9.
    Old,
    /// Whichever is easiest to get. The end-to-end tests must pass on every supported version.
    Any,
}

impl ServerKind {
    /// The program that a variable names. Otherwise tests/nats_server.py finds or fetches one, once in
    /// each process.
    async fn binary(self) -> PathBuf {
        static FOUND: [OnceLock<Result<PathBuf, String>>; 3] = [const { OnceLock::new() }; 3];
        let found = spawn_blocking(move || FOUND[self as usize].get_or_init(|| self.find()));
        found
            .await
            .unwrap()
            .clone()
            .unwrap_or_else(|error| panic!("{error}"))
    }

    fn find(self) -> Result<PathBuf, String> {
        // The full suite has a process for each test, and Python would take a fifth of its CPU time.
        let variable = match self {
            Self::Any | Self::New => "JETSINK_NATS_SERVER",
            Self::Old => "JETSINK_NATS_SERVER_OLD",
        };
        if let Some(given) = std::env::var_os(variable).filter(|given| !given.is_empty()) {
            return std::path::absolute(given).map_err(|error| format!("{variable}: {error}"));
        }
        let output = Command::new("python3")
            .arg(in_repository("tests/nats_server.py"))
            .arg(format!("{self:?}").to_lowercase())
            .output()
            .map_err(|error| format!("the tests need python3: {error}"))?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }
}

/// How a server is set up.
#[derive(Clone, Debug)]
pub struct ServerPlan {
    pub kind: ServerKind,
    /// Added to the configuration file as it is.
    pub extra: String,
}

impl Default for ServerPlan {
    fn default() -> Self {
        Self {
            kind: if is_end_to_end_suite() {
                ServerKind::Any
            } else {
                ServerKind::New
            },
            extra: "max_payload: 65536".into(),
        }
    }
}

/// One nats-server with JetStream on files, in a temp folder, on a loopback port that it keeps over restarts.
#[derive(Debug)]
pub struct Server {
    binary: PathBuf,
    directory: TempDir,
    port: u16,
    child: Option<Child>,
}

impl Server {
    /// Starts a server and waits until it accepts connections.
    pub async fn start(plan: &ServerPlan) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut server = Self {
            binary: plan.kind.binary().await,
            directory,
            port: free_port(),
            child: None,
        };
        server.configure(&plan.extra);
        server.restart().await;
        server
    }

    /// Writes the configuration file. The server reads it at its next start, or at [`reload`](Self::reload).
    pub fn configure(&self, extra: &str) {
        let folder = self.directory.path().display();
        let port = self.port;
        let text = format!(
            "listen: \"127.0.0.1:{port}\"\nports_file_dir: \"{folder}\"\nlog_file: \"{folder}/server.log\"\n\
             jetstream {{ store_dir: \"{folder}/store\", max_mem: 256MB, max_file: 8GB }}\n{extra}\n"
        );
        fs::write(self.config(), text).unwrap();
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("server.conf")
    }

    /// Starts it again, if it does not run, on the same port and store, and waits until it takes connections.
    pub async fn restart(&mut self) {
        assert!(self.child.is_none(), "the server runs already");
        let output = File::create(self.directory.path().join("output")).unwrap();
        let child = Command::new(&self.binary)
            .arg("-c")
            .arg(self.config())
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();
        let id = child.id();
        self.child = Some(child);
        eventually("the server writes its ports file", async || {
            self.listens(id)
        })
        .await;
    }

    /// The server writes this file once every listener is open.
    fn listens(&mut self, id: u32) -> Result<(), String> {
        let ended = self
            .child
            .as_mut()
            .and_then(|child| child.try_wait().unwrap());
        if let Some(status) = ended {
            let said = fs::read_to_string(self.directory.path().join("output")).unwrap_or_default();
            panic!("the server ended at once with {status}: {said}");
        }
        let name = self.binary.file_name().unwrap().to_string_lossy();
        let file = self.directory.path().join(format!("{name}_{id}.ports"));
        let text = fs::read_to_string(file).map_err(|error| error.to_string())?;
        let ports: serde_json::Value =
            serde_json::from_str(&text).map_err(|error| error.to_string())?;
        // With TLS the URL begins with `tls://`. Only the address matters here.
        let listens = ports["nats"][0]
            .as_str()
            .and_then(|url| url.split_once("://"));
        let expected = format!("127.0.0.1:{}", self.port);
        ensure(
            listens.is_some_and(|(_, address)| address == expected),
            text,
        )
    }

    /// Kills the server (SIGKILL).
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Stops the server in good order (SIGTERM).
    pub async fn stop(&mut self) {
        self.end_by(Signal::TERM).await;
    }

    /// Stops the server with this signal, and waits until it has ended.
    pub async fn end_by(&mut self, signal: Signal) {
        self.signal(signal);
        let mut child = self.child.take().unwrap();
        eventually("the server stops", async || {
            match child.try_wait().unwrap() {
                Some(_) => Ok(()),
                None => Err("it still runs".into()),
            }
        })
        .await;
    }

    /// Waits until the disk has an ack floor of at least this many deliveries (at most 127) for
    /// durable `w`. The server saves the floor in the background, and version 2.9 can stop before
    /// that. After its restart it would deliver the messages again.
    pub async fn has_saved_the_ack_floor(&self, deliveries: u8) {
        let state = self.store().join("jetstream/$G/streams/SRC/obs/w/o.dat");
        eventually("the server saves the ack floor", async || {
            match fs::read(&state).as_deref() {
                // Two bytes of header, then the ack floor.
                Ok([_, _, floor, ..]) if *floor >= deliveries => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// Pauses the server (SIGSTOP). Its connections stay open.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        // On a busy machine the signal takes a while to arrive.
        let child = self.child.as_ref().expect("the server does not run");
        rustix::process::waitpid(
            Some(Pid::from_child(child)),
            rustix::process::WaitOptions::UNTRACED,
        )
        .unwrap();
    }

    /// Ends [`pause`](Self::pause).
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Reads its configuration anew (SIGHUP).
    pub fn reload(&self) {
        self.signal(Signal::HUP);
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("the server does not run");
        kill_process(Pid::from_child(child), signal).unwrap();
    }

    /// Where clients connect.
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    /// Its process id, while it runs.
    #[allow(dead_code, reason = "only benches ask")]
    pub fn id(&self) -> u32 {
        self.child.as_ref().expect("the server does not run").id()
    }

    /// Everything it has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("server.log")).unwrap_or_default()
    }

    /// Its port.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Copies the store, or this folder in it, for [`set_back`](Self::set_back). The server must be stopped.
    pub fn saved(&self, folder: &str) -> TempDir {
        assert!(self.child.is_none(), "the server runs");
        let saved = tempfile::tempdir().unwrap();
        copy_folder(&self.store().join(folder), saved.path());
        saved
    }

    /// Puts such a copy back, like a restored backup. The server must be stopped.
    pub fn set_back(&self, folder: &str, saved: impl AsRef<Path>) {
        assert!(self.child.is_none(), "the server runs");
        let folder = self.store().join(folder);
        fs::remove_dir_all(&folder).unwrap();
        copy_folder(saved.as_ref(), &folder);
    }

    fn store(&self) -> PathBuf {
        self.directory.path().join("store")
    }
}

/// Copies a folder with everything in it.
pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail = log.lines().rev().take(15).collect::<Vec<_>>();
            eprintln!(
                "--- server log, last lines, newest first ---\n{}",
                tail.join("\n")
            );
        }
        self.kill();
    }
}

/// That suite is part of a plain `cargo test`, so it runs at whatever server is installed.
fn is_end_to_end_suite() -> bool {
    let program = std::env::current_exe().unwrap();
    let name = program.file_name().unwrap().to_string_lossy();
    name.starts_with("end_to_end-")
}
