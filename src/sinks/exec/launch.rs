//! The program, the arguments and the environment of one start of the plug-in or the command.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, io};

use jetsink_base::input::expand_home;
use jetsink_base::secret::{Secret, names_credential};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};

use super::error::StartError;
use super::group::Group;
use super::redaction::Redaction;
use super::script_flaw::ScriptFlaw;
use super::settings::ExecSettings;

/// An ordinary command expects these variables of jetsink's environment.
pub(super) const PASSED_TO_COMMANDS: [&str; 2] = ["PATH", "HOME"];

/// The plug-in's standard input, output and error.
pub(super) type Pipes = (ChildStdin, ChildStdout, ChildStderr);

/// All configured variables that the program gets. It has no `Debug`, since they include secrets.
#[derive(PartialEq, Eq)]
pub(super) struct Environment {
    pub(super) variables: BTreeMap<String, OsString>,
    secrets: Vec<Secret>,
}

impl Environment {
    /// Reads the secrets from their sources on each call.
    pub(super) fn read(settings: &ExecSettings) -> Result<Self, StartError> {
        let by_default = PASSED_TO_COMMANDS
            .into_iter()
            .filter(|_| settings.each_message);
        let listed = settings.pass_environment.iter().map(String::as_str);
        let passed = listed
            .chain(by_default)
            .filter_map(|name| Some((name.to_owned(), env::var_os(name)?)));
        let written = settings.environment.iter();
        let written = written.map(|(name, value)| (name.clone(), value.into()));
        let mut variables: BTreeMap<String, OsString> = passed.chain(written).collect();
        let mut secrets: Vec<_> = variables
            .iter()
            .filter(|(name, _)| names_credential(name) && !name.ends_with("_FILE"))
            .map(|(_, value)| Secret::new(value.to_string_lossy().into_owned()))
            .collect();
        for (name, value) in &settings.secret_environment {
            let Some(source) = value.source() else {
                continue;
            };
            let secret = source.read_verbatim().map_err(|cause| StartError::Secret {
                variable: name.clone(),
                cause,
            })?;
            variables.insert(name.clone(), secret.expose().into());
            secrets.push(secret);
        }
        Ok(Self { variables, secrets })
    }

    pub(super) fn redaction(&self) -> Redaction {
        Redaction::of(&self.secrets)
    }

    /// The program's `PATH` if it has one, otherwise the daemon's.
    fn search_path(&self) -> OsString {
        let path = self.variables.get("PATH").cloned();
        path.or_else(|| env::var_os("PATH"))
            .unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into())
    }
}

/// The configured program with its arguments and variables, and a pipe for its standard input.
pub(super) fn command(
    settings: &ExecSettings,
    environment: &Environment,
) -> Result<Command, StartError> {
    let mut command = Command::new(find_program(settings, environment)?);
    command
        .args(settings.command.iter().skip(1))
        .env_clear()
        .envs(&environment.variables)
        .stdin(Stdio::piped());
    Ok(command)
}

pub(super) fn spawn_plugin(
    settings: &ExecSettings,
    environment: &Environment,
) -> Result<(Group, Pipes), StartError> {
    let mut command = command(settings, environment)?;
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut group = Group::spawn(command).map_err(|cause| spawn_error(settings, cause))?;
    let plugin = group.program();
    match (
        plugin.stdin.take(),
        plugin.stdout.take(),
        plugin.stderr.take(),
    ) {
        (Some(stdin), Some(stdout), Some(stderr)) => Ok((group, (stdin, stdout, stderr))),
        _ => Err(spawn_error(settings, io::ErrorKind::BrokenPipe.into())),
    }
}

/// Checks that the program could start, without starting it.
pub(super) fn check_program(settings: &ExecSettings) -> Result<(), StartError> {
    let path = find_program(settings, &Environment::read(settings)?)?;
    let checked = match access(&path, Access::EXEC_OK) {
        Ok(()) if path.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        checked => checked.map_err(io::Error::from),
    };
    checked.map_err(|cause| spawn_error(settings, cause))
}

/// Fails if the program is a script whose first line keeps it from starting.
pub(super) fn check_script(settings: &ExecSettings) -> Result<(), StartError> {
    let path = find_program(settings, &Environment::read(settings)?)?;
    ScriptFlaw::of_file(&path).map_or(Ok(()), |flaw| {
        let program = settings.shown_program();
        Err(StartError::Script { program, flaw })
    })
}

pub(super) fn spawn_error(settings: &ExecSettings, cause: io::Error) -> StartError {
    let may_be_flawed = cause.kind() == io::ErrorKind::NotFound
        || cause.raw_os_error() == Some(Errno::NOEXEC.raw_os_error());
    if may_be_flawed && let Err(flaw @ StartError::Script { .. }) = check_script(settings) {
        return flaw;
    }
    let program = settings.shown_program();
    StartError::Spawn { program, cause }
}

fn find_program(settings: &ExecSettings, environment: &Environment) -> Result<PathBuf, StartError> {
    let program = settings.program();
    let path = expand_home(Path::new(program)).to_path_buf();
    if program.contains(' ') && !path.exists() {
        return Err(StartError::Unsplit);
    }
    if program.contains('/') {
        return Ok(path);
    }
    env::split_paths(&environment.search_path())
        .filter(|directory| !directory.as_os_str().is_empty())
        .map(|directory| directory.join(program))
        .find(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok())
        .ok_or_else(|| StartError::NotInPath(settings.shown_program()))
}
