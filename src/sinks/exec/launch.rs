//! The program, the arguments and the environment of one start of the plug-in.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use tokio::process::Command;

use super::error::StartError;
use super::group::{Group, Pipes};
use super::redaction::Redaction;
use super::settings::ExecSettings;
use crate::base::input::expand_home;
use crate::base::secret::{Secret, names_credential};

/// All variables that the plug-in gets. It has no `Debug`, since they include secrets.
#[derive(PartialEq, Eq)]
pub(super) struct Environment {
    variables: BTreeMap<String, OsString>,
    secrets: Vec<Secret>,
}

impl Environment {
    /// Reads the secrets from their sources on each call.
    pub(super) fn read(settings: &ExecSettings) -> Result<Self, StartError> {
        let passed = settings.pass_environment.iter();
        let passed = passed.filter_map(|name| Some((name.clone(), env::var_os(name)?)));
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

    /// The plug-in's `PATH` if it has one, otherwise the daemon's.
    fn search_path(&self) -> OsString {
        let path = self.variables.get("PATH").cloned();
        path.or_else(|| env::var_os("PATH"))
            .unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into())
    }
}

pub(super) fn spawn(
    settings: &ExecSettings,
    environment: &Environment,
) -> Result<(Group, Pipes), StartError> {
    let mut command = Command::new(find_program(settings, environment)?);
    command
        .args(settings.command.iter().skip(1))
        .env_clear()
        .envs(&environment.variables);
    Group::spawn(command).map_err(|cause| StartError::Spawn {
        program: settings.program().to_owned(),
        cause,
    })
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
        .ok_or_else(|| StartError::NotInPath(program.to_owned()))
}
