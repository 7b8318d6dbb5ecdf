//! The only place that starts jetsink.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, thread};

use serde_json::Value;
use tokio::process::Child;
use tokio::runtime;
use tokio::time::timeout;

use super::tools::tools;
use super::{DEADLINE, Settings, clean_command};
use crate::paths::programs;

/// A command line of jetsink, in the environment of [`clean_command`].
#[derive(Debug)]
#[must_use]
pub struct Jetsink(Command);

impl Jetsink {
    /// The program that Cargo has built, unless `JETSINK_TEST_PROGRAM` has the path of another.
    pub fn path() -> PathBuf {
        match env::var_os("JETSINK_TEST_PROGRAM") {
            Some(path) => fs::canonicalize(path).expect("JETSINK_TEST_PROGRAM names a file"),
            None => programs().join("jetsink"),
        }
    }

    pub fn new() -> Self {
        Self::program(Self::path())
    }

    /// jetsink with these arguments, which are separated by spaces.
    pub fn line(arguments: &str) -> Self {
        Self::new().args(arguments.split_whitespace())
    }

    /// Another program in place of jetsink, such as an earlier release.
    pub fn program(path: impl AsRef<OsStr>) -> Self {
        let mut command = clean_command(path);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Self(command)
    }

    /// An example of the package, which `cargo test` builds unless it is told which tests to build.
    pub fn example(name: &str) -> Self {
        let path = programs().join("examples").join(name);
        assert!(path.exists(), "run `cargo build --examples` first");
        Self::program(path)
    }

    /// jetsink as the argument of a launcher, such as strace.
    pub fn under(launcher: &[impl AsRef<OsStr>]) -> Self {
        match launcher {
            [] => Self::new(),
            [program, arguments @ ..] => Self::program(program).args(arguments).arg(Self::path()),
        }
    }

    /// A bash script that has `jetsink` and the tools, such as `nats`, in its `PATH`.
    pub fn shell(script: &str) -> Self {
        let program = Self::path();
        let directory = program.parent().unwrap().display();
        let path = format!(
            "{directory}:{}:{}",
            tools().display(),
            env::var("PATH").unwrap()
        );
        Self::program("bash").args(["-c", script]).env("PATH", path)
    }

    pub fn arg(self, argument: impl AsRef<OsStr>) -> Self {
        self.args([argument])
    }

    pub fn args(mut self, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        self.0.args(arguments);
        self
    }

    pub fn config(self, path: impl AsRef<OsStr>) -> Self {
        self.arg("-c").arg(path)
    }

    pub fn dir(mut self, directory: impl AsRef<Path>) -> Self {
        self.0.current_dir(directory);
        self
    }

    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.0.env(name, value);
        self
    }

    pub fn envs(mut self, variables: &[(&str, &str)]) -> Self {
        self.0.envs(variables.iter().copied());
        self
    }

    /// Pipes a text to standard input. The text must fit into the pipe's buffer.
    pub fn input(self, text: &str) -> Self {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        self.stdin(reader)
    }

    pub fn stdin(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdin(stream);
        self
    }

    pub fn stdout(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdout(stream);
        self
    }

    pub fn stderr(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stderr(stream);
        self
    }

    pub(super) fn into_command(self) -> Command {
        self.0
    }

    /// Starts the process, which is killed when dropped. Its output is piped unless redirected.
    pub fn spawn(self) -> Child {
        let mut command = tokio::process::Command::from(self.0);
        command.kill_on_drop(true).spawn().unwrap()
    }

    /// Runs the command to its end, which must come before the deadline.
    pub async fn run(self) -> CommandOutput {
        let failure = format!("no end of {:?}", self.0.get_args());
        let output = timeout(DEADLINE, self.spawn().wait_with_output()).await;
        let output = output.expect(&failure).unwrap();
        CommandOutput {
            code: output.status.code(),
            out: output.stdout,
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// As [`run`](Self::run), with these settings in a temporary configuration file.
    pub async fn run_with(self, settings: &Settings) -> CommandOutput {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("command.toml");
        fs::write(&file, settings.text()).unwrap();
        self.config(file).run().await
    }

    /// As [`run`](Self::run), for synchronous code.
    pub fn run_blocking(self) -> CommandOutput {
        // The calling thread may belong to a runtime already.
        let running = thread::spawn(|| {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(self.run())
        });
        running.join().unwrap()
    }
}

/// Runs a command with these settings.
pub async fn jetsink(settings: &Settings, arguments: &[&str]) -> CommandOutput {
    Jetsink::new().args(arguments).run_with(settings).await
}

/// A command that has ended.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: Option<i32>,
    pub out: Vec<u8>,
    pub err: String,
}

impl CommandOutput {
    /// What it wrote to standard output.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.out).into_owned()
    }

    /// Standard output, followed by standard error.
    pub fn combined(&self) -> String {
        self.text() + &self.err
    }

    /// Each line as JSON.
    pub fn lines(&self) -> Vec<Value> {
        self.text()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    /// Fails the test unless the exit code is 0.
    #[track_caller]
    pub fn assert_success(self) -> Self {
        assert_eq!(self.code, Some(0), "{}\n{}", self.text(), self.err);
        self
    }
}
