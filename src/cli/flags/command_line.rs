//! The user's own command, to be printed with changes. It can end up in a log, so variables take
//! the place of its secrets.

use std::fmt;
use std::path::Path;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::{Draft, SavedFile, parse_assignments};
use crate::base::secret::Secret;
use crate::base::text::shell_word;
use crate::cli::{DEFAULT_CONFIG, command};
use crate::config::Environment;
use crate::diagnostics::FlagCommands;

const PROPOSE_FLAG: &str = "propose-columns";

#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct CommandLine {
    program: String,
    subcommand: String,
    /// The long name of each flag, and its value as a word for a shell.
    flags: Vec<(String, Option<String>)>,
    /// What the user must export, such as `PGPASSWORD with the password`.
    variables: Vec<String>,
    durable: String,
}

impl CommandLine {
    /// The command of this process, whose flags describe `draft`.
    pub(super) fn of_process(draft: &Draft) -> Self {
        let program = std::env::args_os().next().unwrap_or_default();
        let mut line = Self {
            program: shell_word(&program.to_string_lossy()),
            durable: draft.durable().to_owned(),
            ..Self::default()
        };
        let mut root = command();
        let matches = root
            .try_get_matches_from_mut(std::env::args_os())
            .unwrap_or_default();
        if let Some((name, matches)) = matches.subcommand()
            && let Some(subcommand) = root.find_subcommand(name)
        {
            name.clone_into(&mut line.subcommand);
            for (flag, value) in written_flags(subcommand, matches) {
                let word = value.map(|value| line.without_secret(flag, &value, draft));
                line.flags.push((flag.to_owned(), word));
            }
        }
        line
    }

    fn without_secret(&mut self, flag: &str, value: &str, draft: &Draft) -> String {
        match flag {
            "to" if draft.has_secret_in_destination() => match draft.address_without_password() {
                Some((address, variable)) => {
                    self.variables.push(format!("{variable} with the password"));
                    shell_word(&address)
                }
                None => self.refer_to("DESTINATION", "--to"),
            },
            "server" if value.contains(['@', '?']) => self.refer_to("NATS_URL", "--server"),
            "header" => self.refer_to("HEADER", "--header"),
            "set" if is_secret_setting(value) => {
                let (key, _) = value.split_once('=').unwrap_or_default();
                let variable = format!("SECRET_{}", self.variables.len() + 1);
                format!("{}={}", shell_word(key), self.refer_to(&variable, key))
            }
            _ => shell_word(value),
        }
    }

    fn refer_to(&mut self, variable: &str, origin: &str) -> String {
        self.variables
            .push(format!("{variable} with the value of {origin}"));
        format!("\"${variable}\"")
    }

    pub(in crate::cli) fn add(&mut self, flag: &str, value: Option<&str>) {
        self.flags.push((flag.to_owned(), value.map(shell_word)));
    }

    pub(in crate::cli) fn remove(&mut self, flag: &str) {
        self.flags.retain(|(name, _)| name != flag);
    }

    /// The words that introduce the command.
    pub(in crate::cli) fn instruction(&self) -> String {
        if self.variables.is_empty() {
            return "run".to_owned();
        }
        format!("export {}, and run", self.variables.join(" and "))
    }

    pub(in crate::cli) fn is_run(&self) -> bool {
        self.subcommand == "run"
    }

    pub(super) fn proposes_columns(&self) -> bool {
        self.flags.iter().any(|(name, _)| name == PROPOSE_FLAG)
    }

    /// The commands that advice can offer in place of this `run`.
    pub(in crate::cli) fn flag_commands(&self) -> FlagCommands {
        let mut proposing = self.clone();
        proposing.add(PROPOSE_FLAG, None);
        if !self.can_use(DEFAULT_CONFIG) {
            let mut names = (2..u16::MAX).map(|number| format!("jetsink-{number}.toml"));
            proposing.add("output", names.find(|name| self.can_use(name)).as_deref());
        }
        FlagCommands {
            run: self.to_string(),
            run_proposal: proposing.to_string(),
            instruction: self.instruction(),
        }
    }

    /// Whether a file of this name does not exist, or is the saved file of this pipeline.
    fn can_use(&self, name: &str) -> bool {
        let path = Path::new(name);
        let is_own = |saved: SavedFile| saved.durable() == Some(&self.durable);
        !path.exists() || SavedFile::read(path).is_some_and(is_own)
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.program, self.subcommand)?;
        for (flag, word) in &self.flags {
            write!(formatter, " --{flag}")?;
            if let Some(word) = word {
                let looks_like_flag = word.trim_start_matches('\'').starts_with('-');
                let separator = if looks_like_flag { '=' } else { ' ' };
                write!(formatter, "{separator}{word}")?;
            }
        }
        Ok(())
    }
}

/// The flags in their written order. They have their long names, so no spelling hides a secret.
fn written_flags<'a>(
    subcommand: &'a clap::Command,
    matches: &ArgMatches,
) -> Vec<(&'a str, Option<String>)> {
    let mut flags = Vec::new();
    for argument in subcommand.get_arguments() {
        let id = argument.get_id().as_str();
        let is_written = matches.value_source(id) == Some(ValueSource::CommandLine);
        let Some(name) = argument.get_long().filter(|_| is_written) else {
            continue;
        };
        let positions = matches.indices_of(id).into_iter().flatten();
        for (position, value) in positions.zip(matches.get_raw(id).into_iter().flatten()) {
            let has_value = argument.get_action().takes_values();
            let value = has_value.then(|| value.to_string_lossy().into_owned());
            flags.push((position, name, value));
        }
    }
    flags.sort();
    flags
        .into_iter()
        .map(|(_, name, value)| (name, value))
        .collect()
}

/// Whether `jetsink init` would keep this value of `--set` out of a file.
fn is_secret_setting(setting: &str) -> bool {
    let mut environment = Environment::default();
    environment.flags =
        parse_assignments(&[Secret::new(setting.to_owned())], None).unwrap_or_default();
    environment.overrides().iter().any(|set| set.is_secret)
}
