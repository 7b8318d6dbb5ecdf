//! The user's own command, to be printed with changes. It can end up in a log, so variables take
//! the place of its secrets.

use std::ffi::OsString;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::Path;

use clap::ArgMatches;
use clap::parser::ValueSource;
use jetsink_base::clock::Timestamp;
use jetsink_base::secret::Secret;
use jetsink_base::text::shell_word;
use jetsink_config::Environment;
use jetsink_diagnostics::{FlagCommands, FlagOrigin};
use jetsink_operations::setup::flags::{Draft, SavedFile};

use super::parse_assignments;
use crate::{DEFAULT_CONFIG, command};

const PROPOSE_FLAG: &str = "propose-columns";

#[derive(Clone, Debug, Default)]
pub(crate) struct CommandLine {
    program: String,
    /// Such as `dlq redrive`.
    subcommand: String,
    arguments: Vec<Argument>,
    /// What the user must export, such as `PGPASSWORD with the password`.
    variables: Vec<String>,
    durable: String,
}

/// A flag, or without a name a positional argument.
#[derive(Clone, Debug)]
struct Argument {
    /// The long name, so that no spelling hides a secret.
    name: Option<String>,
    /// The value. In a [`CommandLine`], it is a word for a shell.
    value: Option<String>,
    needs_equals_sign: bool,
}

impl CommandLine {
    /// The command of this process, for a subcommand that reads its pipeline from a file.
    pub(crate) fn of_process() -> Self {
        Self::parse(&Vec::from_iter(std::env::args_os()), None)
    }

    /// The command of this process, whose flags describe `draft`.
    pub(crate) fn of_draft(draft: &Draft) -> Self {
        Self {
            durable: draft.durable.clone(),
            ..Self::parse(&Vec::from_iter(std::env::args_os()), Some(draft))
        }
    }

    /// `words` begin with the program.
    fn parse(words: &[OsString], draft: Option<&Draft>) -> Self {
        let program = words.first().cloned().unwrap_or_default();
        let mut line = Self {
            program: shell_word(&program.to_string_lossy()),
            ..Self::default()
        };
        let mut root = command();
        let all_matches = root.try_get_matches_from_mut(words).unwrap_or_default();
        let (mut definition, mut matches) = (&root, &all_matches);
        let mut names = Vec::new();
        while let Some((name, inner_matches)) = matches.subcommand()
            && let Some(inner) = definition.find_subcommand(name)
        {
            names.push(name);
            (definition, matches) = (inner, inner_matches);
        }
        line.subcommand = names.join(" ");
        for mut argument in written_arguments(definition, matches) {
            let flag = argument.name.as_deref().unwrap_or_default();
            argument.value = argument
                .value
                .map(|value| line.without_secret(flag, &value, draft));
            line.arguments.push(argument);
        }
        line
    }

    fn without_secret(&mut self, flag: &str, value: &str, draft: Option<&Draft>) -> String {
        let may_have_login = value.contains(['@', '?']);
        match (flag, draft) {
            ("to", Some(draft)) if draft.has_secret_in_destination() => {
                match draft.address_without_password() {
                    Some((address, variable)) => {
                        self.variables.push(format!("{variable} with the password"));
                        shell_word(&address)
                    }
                    None => self.refer_to("DESTINATION", "--to"),
                }
            }
            ("server", _) if may_have_login => self.refer_to("NATS_URL", "--server"),
            ("from", _) if may_have_login && value.contains("://") => {
                self.refer_to("ARCHIVE", "--from")
            }
            // Without a draft, the flag only selects messages.
            ("header", Some(_)) => self.refer_to("HEADER", "--header"),
            ("set", _) if is_secret_setting(value) => {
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

    pub(crate) fn add(&mut self, flag: &str, value: Option<&str>) {
        self.arguments.push(Argument {
            name: Some(flag.to_owned()),
            value: value.map(shell_word),
            needs_equals_sign: false,
        });
    }

    pub(crate) fn remove(&mut self, flag: &str) {
        self.arguments
            .retain(|argument| argument.name.as_deref() != Some(flag));
    }

    /// Gives the flag this value in place of any earlier value.
    pub(crate) fn set(&mut self, flag: &str, value: &str) {
        self.remove(flag);
        self.add(flag, Some(value));
    }

    /// Writes out the times that `--since` and `--until` have meant to this process. A relative time
    /// such as `1h` would select other messages when the command runs later.
    pub(crate) fn fix_times(&mut self, since: Option<Timestamp>, until: Option<Timestamp>) {
        for (flag, time) in [("since", since), ("until", until)] {
            if let Some(time) = time {
                self.set(flag, &time.rfc3339());
            }
        }
    }

    /// Replaces the positional arguments.
    pub(crate) fn set_positional(&mut self, numbers: &[u64]) {
        self.arguments.retain(|argument| argument.name.is_some());
        self.arguments.extend(numbers.iter().map(|number| Argument {
            name: None,
            value: Some(number.to_string()),
            needs_equals_sign: false,
        }));
    }

    /// Lets a flag for a range of sequences begin at `first`, and keeps the end that it has
    /// `written`. Returns false, and changes nothing, if no sequence would be left.
    pub(crate) fn begin_range(
        &mut self,
        flag: &str,
        first: u64,
        written: Option<&RangeInclusive<u64>>,
    ) -> bool {
        match written.map(|range| *range.end()) {
            None | Some(u64::MAX) => self.set(flag, &format!("{first}..")),
            Some(last) if last < first => return false,
            Some(last) => self.set(flag, &format!("{first}..{last}")),
        }
        true
    }

    /// Returns a text such as "To continue, run:", and the command on a line of its own.
    pub(crate) fn advice(&self, purpose: &str) -> String {
        format!("{purpose}, {}:\n  {self}", self.instruction())
    }

    /// The words that introduce the command.
    pub(crate) fn instruction(&self) -> String {
        if self.variables.is_empty() {
            return "run".to_owned();
        }
        format!("export {}, and run", self.variables.join(" and "))
    }

    /// The flags alone, each after a space, and a comment about the variables that they need.
    pub(crate) fn flags_as_suffix(&self) -> String {
        let flags = Self {
            arguments: self.arguments.clone(),
            ..Self::default()
        };
        let mut text = flags.to_string().split_off(" ".len());
        if !self.variables.is_empty() {
            text += &format!("  # needs {}", self.variables.join(" and "));
        }
        text
    }

    /// The value of a flag, as a word for a shell.
    pub(crate) fn word_of(&self, flag: &str) -> Option<&str> {
        let mut arguments = self.arguments.iter();
        let argument = arguments.find(|argument| argument.name.as_deref() == Some(flag))?;
        argument.value.as_deref()
    }

    pub(crate) fn is_run(&self) -> bool {
        self.subcommand == "run"
    }

    pub(super) fn proposes_columns(&self) -> bool {
        let mut arguments = self.arguments.iter();
        arguments.any(|argument| argument.name.as_deref() == Some(PROPOSE_FLAG))
    }

    /// The commands that advice can offer in place of this `run`.
    pub(crate) fn flag_commands(&self) -> FlagCommands {
        let mut proposing = self.clone();
        proposing.add(PROPOSE_FLAG, None);
        if !self.can_use(DEFAULT_CONFIG) {
            let name = file_names().find(|name| self.can_use(name));
            proposing.add("output", name.as_deref());
        }
        FlagCommands {
            run: self.to_string(),
            run_proposal: proposing.to_string(),
            instruction: self.instruction(),
        }
    }

    /// `jetsink init` with the flags that describe `draft`.
    pub(super) fn init(&self, draft: &Draft) -> Self {
        let root = command();
        let definitions = root.find_subcommand("init").into_iter();
        let definitions = definitions.flat_map(clap::Command::get_arguments);
        let accepted: Vec<_> = definitions.filter_map(clap::Arg::get_long).collect();
        let mut init = Self {
            subcommand: "init".to_owned(),
            ..self.clone()
        };
        init.arguments.retain(|argument| {
            argument
                .name
                .as_deref()
                .is_some_and(|name| accepted.contains(&name))
        });
        // Other commands give these two flags another meaning.
        init.remove("format");
        if let Some(format) = &draft.format {
            init.add("format", Some(format));
        }
        if self.subcommand == "audit" {
            init.remove("since");
        }
        init
    }

    /// The origin of a pipeline whose flags describe `draft`.
    pub(super) fn flag_origin(&self, draft: &Draft) -> FlagOrigin {
        let mut init = self.init(draft);
        let file = file_names().find(|name| !Path::new(name).exists());
        let file = file.unwrap_or_default();
        if file != DEFAULT_CONFIG {
            init.set("output", &file);
        }
        FlagOrigin {
            derives_durable: draft.is_durable_derived,
            init: init.to_string(),
            file,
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
        for argument in &self.arguments {
            if let Some(flag) = &argument.name {
                write!(formatter, " --{flag}")?;
            }
            if let Some(word) = &argument.value {
                let looks_like_flag = word.trim_start_matches('\'').starts_with('-');
                let is_joined =
                    argument.name.is_some() && (looks_like_flag || argument.needs_equals_sign);
                write!(formatter, "{}{word}", if is_joined { '=' } else { ' ' })?;
            }
        }
        Ok(())
    }
}

/// The names that advice gives a new configuration, the usual one first.
fn file_names() -> impl Iterator<Item = String> {
    let numbered = (2..u16::MAX).map(|number| format!("jetsink-{number}.toml"));
    [DEFAULT_CONFIG.to_owned()].into_iter().chain(numbered)
}

/// Returns the arguments of a subcommand in their written order.
fn written_arguments(subcommand: &clap::Command, matches: &ArgMatches) -> Vec<Argument> {
    let mut written = Vec::new();
    for definition in subcommand.get_arguments() {
        let id = definition.get_id().as_str();
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let positions = matches.indices_of(id).into_iter().flatten();
        for (position, value) in positions.zip(matches.get_raw(id).into_iter().flatten()) {
            let has_value = definition.get_action().takes_values();
            let argument = Argument {
                name: definition.get_long().map(str::to_owned),
                value: has_value.then(|| value.to_string_lossy().into_owned()),
                needs_equals_sign: definition.is_require_equals_set(),
            };
            written.push((position, argument));
        }
    }
    written.sort_by_key(|(position, _)| *position);
    written.into_iter().map(|(_, argument)| argument).collect()
}

/// Whether `jetsink init` would keep this value of `--set` out of a file.
fn is_secret_setting(setting: &str) -> bool {
    let mut environment = Environment::default();
    environment.flags =
        parse_assignments(&[Secret::new(setting.to_owned())], None).unwrap_or_default();
    environment.overrides().iter().any(|set| set.is_secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> CommandLine {
        CommandLine::parse(&Vec::from_iter(line.split(' ').map(OsString::from)), None)
    }

    #[test]
    fn subcommands_positional_arguments_and_paths_stay() {
        for line in [
            "./jetsink dlq redrive 7 9 --config ../a.toml --wait=5s --yes",
            "jetsink dlq ls --header Tenant=a",
            "jetsink restore --from ./me@home --through-pipeline",
        ] {
            let printed = parsed(line).to_string().replace('\'', "");
            assert_eq!(printed, line);
        }
    }

    #[test]
    fn a_variable_takes_the_place_of_a_login() {
        let advice = parsed("jetsink dlq redrive --server nats://a:secret@b").advice("To go on");
        assert!(
            advice.ends_with(r#"--server "$NATS_URL""#) && !advice.contains("secret"),
            "{advice}"
        );
    }

    #[test]
    fn a_range_gets_a_new_start_and_keeps_its_end() {
        for (last, expected) in [(u64::MAX, Some("7..")), (9, Some("7..9")), (6, None)] {
            let mut line = parsed("jetsink dlq redrive --sequence=1..2 --yes");
            let has_rest = line.begin_range("sequence", 7, Some(&(1..=last)));
            let expected =
                expected.map(|range| format!("jetsink dlq redrive --yes --sequence {range}"));
            assert_eq!(has_rest.then(|| line.to_string()), expected);
        }
    }
}
