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

use super::tools::TOOLS;
use super::{DEADLINE, Settings, clean_command};

/// A command line of jetsink, in the environment of [`clean_command`].
#[derive(Debug)]
#[must_use]
pub(crate) struct Jetsink(Command);

impl Jetsink {
    /// The program that Cargo has built, unless `JETSINK_TEST_PROGRAM` has the path of another.
    pub(crate) fn path() -> PathBuf {
        match env::var_os("JETSINK_TEST_PROGRAM") {
            Some(path) => fs::canonicalize(path).expect("JETSINK_TEST_PROGRAM names a file"),
            None => env!("CARGO_BIN_EXE_jetsink").into(),
        }
    }

    pub(crate) fn new() -> Self {
        Self::program(Self::path())
    }

    /// jetsink with these arguments, which are separated by spaces.
    pub(crate) fn line(arguments: &str) -> Self {
        Self::new().args(arguments.split_whitespace())
    }

    /// Another program in place of jetsink, such as an earlier release.
    pub(crate) fn program(path: impl AsRef<OsStr>) -> Self {
        let mut command = clean_command(path);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Self(command)
    }

    /// An example of the package, which `cargo test` builds unless it is told which tests to build.
    pub(crate) fn example(name: &str) -> Self {
        let built = PathBuf::from(env!("CARGO_BIN_EXE_jetsink"));
        let path = built.with_file_name("examples").join(name);
        assert!(path.exists(), "run `cargo build --examples` first");
        Self::program(path)
    }

    /// jetsink as the argument of a launcher, such as strace.
    pub(crate) fn under(launcher: &[impl AsRef<OsStr>]) -> Self {
        match launcher {
            [] => Self::new(),
            [program, arguments @ ..] => Self::program(program).args(arguments).arg(Self::path()),
        }
    }

    /// A bash script that has `jetsink` and the tools, such as `nats`, in its `PATH`.
    pub(crate) fn shell(script: &str) -> Self {
        let program = Self::path();
        let directory = program.parent().unwrap().display();
        let path = format!("{directory}:{TOOLS}:{}", env::var("PATH").unwrap());
        Self::program("bash").args(["-c", script]).env("PATH", path)
    }

    pub(crate) fn arg(self, argument: impl AsRef<OsStr>) -> Self {
        self.args([argument])
    }

    pub(crate) fn args(mut self, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Self {
        self.0.args(arguments);
        self
    }

    pub(crate) fn config(self, path: impl AsRef<OsStr>) -> Self {
        self.arg("-c").arg(path)
    }

    pub(crate) fn dir(mut self, directory: impl AsRef<Path>) -> Self {
        self.0.current_dir(directory);
        self
    }

    pub(crate) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.0.env(name, value);
        self
    }

    pub(crate) fn envs(mut self, variables: &[(&str, &str)]) -> Self {
        self.0.envs(variables.iter().copied());
        self
    }

    /// Pipes a text to standard input. The text must fit into the pipe's buffer.
    pub(crate) fn input(self, text: &str) -> Self {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        self.stdin(reader)
    }

    pub(crate) fn stdin(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdin(stream);
        self
    }

    pub(crate) fn stdout(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stdout(stream);
        self
    }

    pub(crate) fn stderr(mut self, stream: impl Into<Stdio>) -> Self {
        self.0.stderr(stream);
        self
    }

    pub(super) fn into_command(self) -> Command {
        self.0
    }

    /// Starts the process, which is killed when dropped. Its output is piped unless redirected.
    pub(crate) fn spawn(self) -> Child {
        let mut command = tokio::process::Command::from(self.0);
        command.kill_on_drop(true).spawn().unwrap()
    }

    /// Runs the command to its end, which must come before the deadline.
    pub(crate) async fn run(self) -> CommandOutput {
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
    pub(crate) async fn run_with(self, settings: &Settings) -> CommandOutput {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("command.toml");
        fs::write(&file, settings.text()).unwrap();
        self.config(file).run().await
    }

    /// As [`run`](Self::run), for synchronous code.
    pub(crate) fn run_blocking(self) -> CommandOutput {
        // The calling thread may belong to a runtime already.
        let running = thread::spawn(|| {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(self.run())
        });
        running.join().unwrap()
    }
}

/// Runs a command with these settings.
pub(crate) async fn jetsink(settings: &Settings, arguments: &[&str]) -> CommandOutput {
    Jetsink::new().args(arguments).run_with(settings).await
}

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: Vec<u8>,
    pub(crate) err: String,
}

impl CommandOutput {
    /// What it wrote to standard output.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.out).into_owned()
    }

    /// Standard output, followed by standard error.
    pub(crate) fn combined(&self) -> String {
        self.text() + &self.err
    }

    /// Each line as JSON.
    pub(crate) fn lines(&self) -> Vec<Value> {
        self.text()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    /// Fails the test unless the exit code is 0.
    #[track_caller]
    pub(crate) fn assert_success(self) -> Self {
        assert_eq!(self.code, Some(0), "{}\n{}", self.text(), self.err);
        self
    }
}
