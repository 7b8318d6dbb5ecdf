//! Where a configuration comes from, and the advised commands that must read it again.

use std::path::{Path, PathBuf};

use jetsink_base::derived_durable::is_derived;
use jetsink_base::input::{Input, expand_home};
use jetsink_base::text::shell_word;
use jetsink_diagnostics::{FlagCommands, FlagOrigin, PipelineForm};
use jetsink_nats::BindMode;

use super::advised::{ConsumerSetting, Syntax};
use super::{Environment, Settings};

const WITH_VARIABLES: &str = " with the daemon's JETSINK_ variables";

/// Where another command finds the same configuration.
///
/// All locations compare as equal, so that two [`Settings`] are equal if their settings are.
#[derive(Clone, Debug, Default)]
pub struct Location {
    source: Source,
    /// The file that was read, even if `--set` changes it.
    file: Option<PathBuf>,
    has_variables: bool,
    /// Set if flags describe the whole pipeline.
    pub flags: Option<Box<FlagOrigin>>,
    /// The file was proposed just now, for this run.
    pub is_fresh_proposal: bool,
    /// Set if the flags of `jetsink run` describe the whole pipeline.
    pub flag_commands: Option<Box<FlagCommands>>,
    /// Such a pipeline creates its missing dead-letter stream at its first rejection.
    pub creates_letter_stream: bool,
    /// For such a pipeline: the `jetsink dlq ui` for its server and its dead-letter stream.
    pub console_of_flags: Option<String>,
}

#[derive(Clone, Debug, Default)]
enum Source {
    /// Flags or a pipe.
    #[default]
    Unsaved,
    Variables,
    File(PathBuf),
    FileOfDirectory(PathBuf),
}

impl PartialEq for Location {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Location {
    pub(super) fn new(path: &Path, environment: &Environment) -> Self {
        let is_file = environment.without_file.is_none() && Input::argument(path).is_regular_file();
        let file = std::path::absolute(expand_home(path)).ok();
        let file = file.filter(|_| is_file);
        let source = match &file {
            _ if !environment.flags.is_empty() => Source::Unsaved,
            _ if environment.without_file.is_some() => Source::Variables,
            Some(file) => Source::File(file.clone()),
            None => Source::Unsaved,
        };
        Self {
            source,
            file,
            has_variables: environment.has_variables(),
            ..Self::default()
        }
    }

    /// The location of a file that was made from flags.
    pub fn of_saved_file(path: &Path) -> Self {
        Self::new(path, &Environment::default())
    }

    pub(super) fn in_directory(path: &Path, environment: &Environment) -> Self {
        let mut location = Self::new(path, environment);
        if let Source::File(file) = location.source {
            location.source = Source::FileOfDirectory(file);
        }
        location
    }

    pub const fn is_in_directory(&self) -> bool {
        matches!(self.source, Source::FileOfDirectory(_))
    }

    /// How the user has described the pipeline, which advice must follow.
    pub fn form(&self) -> PipelineForm<'_> {
        match &self.flag_commands {
            Some(commands) => PipelineForm::Flags(commands),
            None => PipelineForm::File(self.toml_file()),
        }
    }

    pub(crate) fn toml_file(&self) -> Option<&Path> {
        match &self.source {
            Source::File(file) | Source::FileOfDirectory(file) => {
                (file.extension()? == "toml").then_some(file)
            }
            Source::Unsaved | Source::Variables => None,
        }
    }

    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Whether jetsink has chosen the name of this durable, and not the user.
    pub fn derives(&self, durable: &str) -> bool {
        match &self.flags {
            Some(flags) => flags.derives_durable,
            None => is_derived(durable),
        }
    }

    /// The settings as text that is valid in the user's own line or file. Further lines are indented.
    pub fn advice(&self, settings: &[ConsumerSetting]) -> String {
        self.syntax().write(settings)
    }

    /// It reads the file, since a key's spelling in TOML depends on the lines before it.
    fn syntax(&self) -> Syntax {
        match (&self.source, &self.file) {
            _ if self.flags.is_some() => Syntax::Flags,
            (Source::Variables, _) => Syntax::Variables,
            (_, Some(file)) => Syntax::of_file(file),
            (_, None) => Syntax::Section,
        }
    }

    /// Advises a command that needs a file, such as `consumer plan`, on a line of its own. For flags,
    /// the line begins with the `jetsink init` that writes the file.
    pub fn command_with_file(&self, command: &str) -> String {
        let Some(flags) = &self.flags else {
            return format!("run:\n  {}", self.shell_line(command, self.file()));
        };
        let command = command_line(command, Some(Path::new(&flags.file)));
        format!("{}:\n  {} && {command}", flags.instruction, flags.init)
    }

    /// For flags: how to get the file that the commands of other advice need.
    pub fn saving_advice(&self) -> Option<String> {
        let FlagOrigin {
            init,
            file,
            instruction,
            ..
        } = self.flags.as_deref()?;
        Some(format!(
            "the consumer commands need a file; to save the flags as {file}, {instruction}:\n  {init}"
        ))
    }

    /// The command that opens the console. In a directory, the console shows all pipelines.
    pub fn console_command(&self) -> String {
        if let Some(command) = &self.console_of_flags {
            return command.clone();
        }
        let config = match &self.source {
            Source::Unsaved => Some(Path::new("FILE")),
            Source::Variables => None,
            Source::File(file) => Some(file.as_path()),
            Source::FileOfDirectory(file) => file.parent(),
        };
        self.shell_line("dlq ui", config)
    }

    /// The command that gives new fields their columns.
    pub fn add_columns_command(&self) -> String {
        if let Some(flags) = &self.flags {
            let command = command_line("columns --add", Some(Path::new(&flags.file)));
            return format!("{} && {command}", flags.init);
        }
        let config = match &self.source {
            Source::Unsaved => {
                return "jetsink columns --add -c FILE  # jetsink init saves flags as FILE"
                    .to_owned();
            }
            Source::Variables => None,
            Source::File(file) | Source::FileOfDirectory(file) => Some(file.as_path()),
        };
        self.shell_line("columns --add", config)
    }

    /// `jetsink COMMAND -c CONFIG`, with a comment about the variables that it needs.
    fn shell_line(&self, command: &str, config: Option<&Path>) -> String {
        let mut line = command_line(command, config);
        line.extend(self.has_variables.then(|| format!("  #{WITH_VARIABLES}")));
        line
    }

    /// `run: jetsink COMMAND -c CONFIG`
    fn advise(&self, command: &str, config: Option<&Path>) -> String {
        let variables = if self.has_variables {
            WITH_VARIABLES
        } else {
            ""
        };
        format!("run{variables}: {}", command_line(command, config))
    }
}

fn command_line(command: &str, config: Option<&Path>) -> String {
    let mut line = format!("jetsink {command}");
    line.extend(config.map(|path| format!(" -c {}", shell_word(&path.to_string_lossy()))));
    line
}

impl Settings {
    /// Whether a redrive should write into the sink, where no other consumer gets its messages.
    pub fn redrives_through_pipeline(&self) -> bool {
        !self.consumer.watches() && self.sink_sharing.allows_writes_beside_daemon()
    }

    /// How to create the deleted durable of an interest stream, as the end of a sentence.
    pub fn durable_creation_advice(&self) -> String {
        let consumer = &self.consumer;
        // With `bind`, the file need not have the durable's filters, so jetsink cannot create it.
        let may_apply = consumer.mode != BindMode::Bind;
        let config = match &self.location.source {
            Source::Variables if may_apply => None,
            Source::File(file) | Source::FileOfDirectory(file) if may_apply => Some(file.as_path()),
            Source::Unsaved if consumer.may_create_again() => return "restart jetsink".into(),
            Source::Unsaved | Source::Variables | Source::File(_) | Source::FileOfDirectory(_) => {
                return format!(
                    "run with the durable's earlier settings: nats consumer add {} {} --pull",
                    shell_word(&consumer.stream),
                    shell_word(&consumer.durable)
                );
            }
        };
        let mut advice = self.location.advise("consumer apply --yes", config);
        let partition = consumer.partition;
        advice.extend(partition.map(|partition| format!(" --partition {partition}")));
        advice
    }

    /// The end of a sentence, such as `run: jetsink dlq redrive …`.
    pub fn redrive_advice(&self) -> String {
        let is_direct = self.redrives_through_pipeline();
        let advise = |config| self.location.advise("dlq redrive", config);
        let mut advice = match &self.location.source {
            _ if self.location.flags.is_some() => {
                let command = self.location.command_with_file("dlq redrive");
                command.replace("\n  ", " ")
            }
            Source::Unsaved => format!(
                "save the settings as FILE (jetsink init), and {}",
                advise(Some(Path::new("FILE")))
            ),
            Source::Variables => advise(None),
            // The other pipelines of the directory get a published copy too, and need their checks.
            Source::FileOfDirectory(file) if !is_direct => advise(file.parent()),
            Source::File(file) | Source::FileOfDirectory(file) => advise(Some(file)),
        };
        let consumer = &self.consumer;
        advice.push_str(&format!(
            " --from-stream {} --durable {}",
            shell_word(&consumer.stream),
            shell_word(&consumer.durable)
        ));
        advice.extend(
            consumer
                .partition
                .map(|partition| format!(" --partition {partition}")),
        );
        advice.extend(is_direct.then_some(" --through-pipeline"));
        advice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_variable_of_jetsink_is_mentioned() {
        for (name, is_mentioned) in [
            ("PATH", false),
            ("JETSINK_PORT", false),
            ("JETSINK_NATS__USER", true),
        ] {
            let location = Location::new(Path::new("a.toml"), &Environment::with([(name, "a")]));
            let advice = location.advise("audit", None);
            assert_eq!(advice.contains("variables"), is_mentioned, "{name}");
        }
    }

    #[test]
    fn the_console_gets_the_file_or_the_whole_directory() {
        for (source, config) in [
            (Source::File("/my/a.toml".into()), " -c /my/a.toml"),
            (Source::FileOfDirectory("/my/a.toml".into()), " -c /my"),
            (Source::Variables, ""),
            (Source::Unsaved, " -c FILE"),
        ] {
            let location = Location {
                source,
                ..Location::default()
            };
            assert_eq!(
                location.console_command(),
                format!("jetsink dlq ui{config}")
            );
        }
    }

    #[test]
    fn a_sink_that_a_daemon_holds_is_redriven_by_publishing_with_its_whole_directory() {
        for (sink, config, route) in [
            ("{ type = 'stdout' }", "'/my pipelines'", ""),
            (
                "{ type = 'file', file.directory = '/out' }",
                "'/my pipelines'",
                "",
            ),
            (
                "{ type = 'exec', exec.command = ['cat'] }",
                "'/my pipelines/a.toml'",
                " --through-pipeline",
            ),
        ] {
            let text = format!(
                "nats.servers = ['127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = 'd' }}\nsink = {sink}"
            );
            let mut settings = crate::parse(&text, Path::new("a.toml"), &Environment::with([]))
                .unwrap()
                .settings;
            assert!(settings.redrive_advice().contains("-c FILE"));
            settings.location.source = Source::FileOfDirectory("/my pipelines/a.toml".into());
            assert_eq!(
                settings.redrive_advice(),
                format!("run: jetsink dlq redrive -c {config} --from-stream S --durable d{route}")
            );
        }
    }
}
