//! The command line. Start at [`main`].
//!
//! Each subcommand has a module of its name, with its flags and its output. Its work is in
//! `jetsink-operations`, and that of `run` in `jetsink-daemon`. `flags` turns the flags that describe
//! a pipeline into a configuration, and `connection` chooses the server.
//!
//! Exit codes: 0 = fine; 1 = the response is no (a message is not valid, a case failed); 2 = wrong usage, or `check --connect` has
//! warnings, or `consumer plan` has changes; 65 = an input cannot be read (`EX_DATAERR`); 69 = the server does not respond, or
//! does not have what was asked for (`EX_UNAVAILABLE`); 78 = the configuration is not valid (`EX_CONFIG`). `run` has some more.

mod audit;
mod check;
mod columns;
mod command_connection;
mod completions;
mod component_template;
mod config_import;
mod connection;
mod consumer;
mod decrypt;
mod directory;
mod dlq;
mod examples;
mod explain;
mod export;
mod flags;
mod heading;
mod help;
mod init;
mod interrupt;
mod keygen;
mod man_pages;
mod message;
mod missing_stream;
mod output;
mod partition;
mod permissions;
mod plugin;
mod progress;
mod restore;
mod run;
mod settings;
mod shorthands;
mod show_config;
mod sign;
mod signing;
mod standard_input;
mod standard_output;
mod status;
mod test_cases;
mod verify;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use jetsink_base::error::chain;
use jetsink_base::secret::Secret;
use jetsink_base::text::counted;
use jetsink_config::{self as config, Assignment, ConfigError, Environment, Loaded, Settings};
use jetsink_daemon::survive_file_size_limit;
use jetsink_nats::{Connection, NatsError, Observer, apply_context};
use jetsink_operations::setup::flags::Secrets;
use jetsink_telemetry::version;
use tokio::runtime::{Builder, Runtime};

use self::command_connection::CommandConnection;
use self::flags::variables_alone;

/// `EX_CONFIG` of sysexits.
pub(crate) const EXIT_CONFIG: u8 = 78;
/// `EX_DATAERR` of sysexits: an input cannot be read, or has the wrong form.
const EXIT_DATA: u8 = 65;
/// `EX_UNAVAILABLE` of sysexits: the server does not respond, or does not have what was asked for.
const EXIT_UNAVAILABLE: u8 = 69;

/// The configuration of a command that needs one and has no `-c`.
const DEFAULT_CONFIG: &str = "jetsink.toml";

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the end of some work waits for its threads.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Moves messages from NATS JetStream into durable places without losing one
#[derive(Debug, Parser)]
#[command(name = "jetsink", version = version(), propagate_version = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the daemon
    Run(Box<run::Arguments>),
    /// Write a configuration for a stream and a destination
    Init(Box<init::Arguments>),
    /// Look at a stream or save a part, without consuming it
    Export(Box<export::Arguments>),
    /// Ask a running daemon for its state
    ///
    /// The exit code is 0 if the daemon is ready, and 1 if it is not.
    Status(status::Arguments),
    /// Watch a running daemon in a full-screen view
    Top(status::Target),
    /// Check a configuration; with --connect, also its servers
    Check(Box<check::Arguments>),
    /// Print the NATS permissions that a configuration needs
    ///
    /// The permissions are minimal, and have the syntax of the server's configuration file.
    Permissions(permissions::Arguments),
    /// Show each setting and its origin, without secrets
    ShowConfig(show_config::Arguments),
    /// List, explain or search the settings
    ///
    /// The exit code is 1 if no setting matches.
    Settings(settings::Arguments),
    /// Create a key for signatures or for encryption
    Keygen(keygen::Arguments),
    /// Decrypt the payloads in lines of JSON
    ///
    /// The lines can be records, rows or envelopes.
    Decrypt(decrypt::Arguments),
    /// Print the headers that sign a message
    Sign(sign::Arguments),
    /// Verify the signature of a message or a dead letter
    Verify(verify::Arguments),
    /// Compare the results of test messages with expected ones
    Test(test_cases::Arguments),
    /// Explain what happens to a message, and what the sink gets
    Explain(Box<explain::Arguments>),
    /// Propose typed columns, or add columns for new fields
    Columns(Box<columns::Arguments>),
    /// Print the mapping of the elasticsearch sink
    ComponentTemplate(component_template::Arguments),
    /// Compare the stream with the sink and the dead letters
    ///
    /// The exit code is 1 if some messages are missing, doubled or lost.
    Audit(Box<audit::Arguments>),
    /// Show dead letters, send them again, or discard them
    #[command(subcommand)]
    Dlq(Box<dlq::Command>),
    /// Put archived messages back into a stream or a sink
    ///
    /// The exit code is 1 if some messages were left out.
    Restore(Box<restore::Arguments>),
    /// Show the durable, or change it to match the configuration
    #[command(subcommand)]
    Consumer(consumer::Command),
    /// Translate the configuration of another program
    #[command(subcommand)]
    Config(config_import::Command),
    /// Test a plug-in for the exec sink
    #[command(subcommand)]
    Plugin(plugin::Command),
    /// Print shell completions
    Completions(completions::Arguments),
    /// Write the man pages, for a package
    #[command(hide = true)]
    ManPages(man_pages::Arguments),
}

/// The configuration file.
#[derive(Debug, Args)]
struct ConfigFile {
    /// The configuration: TOML, YAML or JSON; `-` for standard input
    #[arg(short = 'c', long = "config", value_name = "FILE", default_value = DEFAULT_CONFIG)]
    config: PathBuf,
}

/// Rewords `-c` for a command that also takes a directory.
fn or_directory(config: clap::Arg) -> clap::Arg {
    config.value_name("FILE|DIRECTORY").help(
        "The configuration (TOML, YAML or JSON), `-` for standard input, or a directory of pipelines",
    )
}

/// Runs the command in the arguments of this process.
#[must_use]
pub fn main() -> ExitCode {
    survive_file_size_limit();
    match parse() {
        Ok(cli) => dispatch(&cli.command).unwrap_or_else(|failed| failed),
        Err(response) => {
            // Help and version go to standard output. It is not an error if nobody reads them.
            drop(response.print());
            ExitCode::from(u8::try_from(response.exit_code()).unwrap_or(2))
        }
    }
}

/// The definition of the command line.
#[must_use]
pub fn definition() -> clap::Command {
    <Cli as clap::CommandFactory>::command()
}

/// All commands, with their shorthands and their help.
fn command() -> clap::Command {
    help::add_to(shorthands::add_to(Cli::command()))
}

fn parse() -> Result<Cli, clap::Error> {
    // The layout of the help is slow, and only an error or a request for help needs it.
    let arguments = shorthands::add_to(Cli::command())
        .try_get_matches()
        .or_else(|_| command().try_get_matches())
        .map_err(show_config::explain_flags)
        .map_err(flags::explain_second_destination)?;
    if standard_input::is_read_twice(&arguments) {
        let text = "-c - reads standard input, and so does another input of this command; name a file for one of them\n";
        return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text));
    }
    Cli::from_arg_matches(&arguments)
}

/// What a command ends with: the exit code of its response, or that of a failure that has been reported.
type Done = Result<ExitCode, ExitCode>;

fn dispatch(command: &Command) -> Done {
    match command {
        Command::Run(arguments) => run::run(arguments),
        Command::Init(arguments) => init::run(arguments),
        Command::Export(arguments) => export::run(arguments),
        Command::Status(arguments) => status::show(arguments),
        Command::Top(target) => status::top(target),
        Command::Check(arguments) => check::check(arguments),
        Command::Permissions(arguments) => permissions::print(arguments),
        Command::ShowConfig(arguments) => show_config::show(arguments),
        Command::Settings(arguments) => settings::explain(arguments),
        Command::Keygen(arguments) => keygen::run(arguments),
        Command::Decrypt(arguments) => decrypt::run(arguments),
        Command::Sign(arguments) => sign::run(arguments),
        Command::Verify(arguments) => verify::run(arguments),
        Command::Test(arguments) => test_cases::run(arguments),
        Command::Explain(arguments) => explain::run(arguments),
        Command::Columns(arguments) => columns::run(arguments),
        Command::ComponentTemplate(arguments) => component_template::print(arguments),
        Command::Audit(arguments) => audit::run(arguments),
        Command::Dlq(command) => dlq::run(command),
        Command::Restore(arguments) => restore::run(arguments),
        Command::Consumer(command) => consumer::run(command),
        Command::Config(command) => config_import::run(command),
        Command::Plugin(command) => plugin::run(command),
        Command::Completions(arguments) => completions::print(arguments),
        Command::ManPages(arguments) => man_pages::write(arguments),
    }
}

impl ConfigFile {
    /// The file of an optional `-c`, where the command cannot do without one.
    fn or_default(config: Option<&Path>) -> Self {
        Self {
            config: config
                .unwrap_or_else(|| Path::new(DEFAULT_CONFIG))
                .to_owned(),
        }
    }

    fn is_directory(&self) -> bool {
        config::directory::is_directory(&self.config)
    }

    /// Whether a command without `-c` has a configuration: the default file, or the variables.
    fn has_default() -> bool {
        Path::new(DEFAULT_CONFIG).exists() || variables_alone(Vec::new(), Secrets::Inline).is_some()
    }

    /// The environment of this process with these flags. It can stand in for a missing default file.
    fn environment(&self, flags: Vec<Assignment>) -> Environment {
        let mut environment = Environment::of_process();
        let is_missing = self
            .config
            .symlink_metadata()
            .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound);
        if is_missing && self.config.as_os_str() == DEFAULT_CONFIG {
            let document = variables_alone(flags.clone(), Secrets::Inline);
            environment.without_file = document.map(|document| Secret::new(document.toml()));
        }
        environment.flags = flags;
        environment
    }

    /// Loads the configuration with the environment of this process. Reports all problems on standard error.
    fn load(&self) -> Result<Loaded, ExitCode> {
        self.load_with(Vec::new())
    }

    fn load_with(&self, flags: Vec<Assignment>) -> Result<Loaded, ExitCode> {
        if self.is_directory() {
            return Err(directory::refuse(&self.config));
        }
        config::load(&self.config, &self.environment(flags)).map_err(|error| {
            report(&error);
            ExitCode::from(EXIT_CONFIG)
        })
    }
}

/// Runs the work of one command.
fn block_on<T>(work: impl Future<Output = T>) -> Result<T, ExitCode> {
    let runtime = command_runtime().map_err(cannot_start)?;
    let done = runtime.block_on(work);
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    Ok(done)
}

/// A connection has threads of its own, so it stays alive while jetsink waits for the operator's answer.
fn command_runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
}

fn cannot_start(error: impl std::error::Error) -> ExitCode {
    fail(1, &format!("cannot start: {error}"))
}

/// As [`open`], with the command in the name of the connection.
async fn connect(
    settings: &mut Settings,
    command: &str,
    observer: Arc<dyn Observer>,
) -> Result<Connection, NatsError> {
    settings.connection.name = format!("{} {command}", settings.connection.name);
    open(settings, observer).await
}

/// Connects as the daemon would. The NATS context, if there is one, is added to the settings.
async fn open(
    settings: &mut Settings,
    observer: Arc<dyn Observer>,
) -> Result<Connection, NatsError> {
    if let Some(context) = settings.context.clone() {
        apply_context(&context, &mut settings.connection)?;
    }
    Connection::open(&settings.connection, observer).await
}

/// Runs work that needs the pipeline's server, over a connection of its own. A failure to connect has
/// been reported.
fn with_connection<T>(
    settings: &Settings,
    command: &'static str,
    work: impl AsyncFnOnce(&Connection) -> T,
) -> Result<T, ExitCode> {
    CommandConnection::new(command)?.run(settings, work)
}

/// The parser of an argument that takes one of these values, by its name.
fn one_of<T: Copy + Send + Sync + 'static>(
    all: &'static [T],
    text: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let names = PossibleValuesParser::new(all.iter().map(|member| text(*member)));
    names.try_map(move |name| {
        all.iter()
            .copied()
            .find(|own| text(*own) == name)
            .ok_or("it is not in the list")
    })
}

/// Reports a failure, and returns this exit code.
fn fail(code: u8, text: &str) -> ExitCode {
    output::error(text);
    ExitCode::from(code)
}

/// Reports that the configuration does not allow the command.
fn refuse(error: impl std::error::Error + 'static) -> ExitCode {
    fail(EXIT_CONFIG, &chain(&error))
}

/// Reports that a server does not respond, or does not have what the command needs.
fn unavailable(error: impl std::error::Error + 'static) -> ExitCode {
    fail(EXIT_UNAVAILABLE, &chain(&error))
}

/// Reports an input that has the wrong form.
fn refuse_input(error: impl std::error::Error + 'static) -> ExitCode {
    fail(EXIT_DATA, &chain(&error))
}

fn report(error: &ConfigError) {
    let mut text = error.to_string();
    if let ConfigError::Invalid(problems) = error {
        text.extend(settings::pointer_for(problems).map(|line| format!("\n{line}")));
        text.push_str(&format!(
            "\nthe configuration is not valid: {}",
            counted(problems.len(), "problem")
        ));
    }
    if matches!(error, ConfigError::Unreadable { path, .. } if path.as_os_str() == DEFAULT_CONFIG) {
        text.push_str(", or name another file with -c FILE. Variables alone are a configuration if JETSINK_CONSUMER__STREAM is set");
    }
    output::error(&text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
        for arguments in [
            &["jetsink", "run", "-c", "a.toml"] as &[&str],
            &["jetsink", "run", "-c", "a.toml", "--apply"],
            &[
                "jetsink", "consumer", "show", "-c", "a.toml", "--format", "json",
            ],
            &["jetsink", "consumer", "plan", "-c", "a.toml"],
            &["jetsink", "consumer", "apply", "-c", "a.toml", "--yes"],
            &["jetsink", "check", "--config", "a.toml"],
            &[
                "jetsink",
                "check",
                "-c",
                "a.toml",
                "--connect",
                "--format",
                "json",
            ],
            &["jetsink", "permissions", "-c", "a.toml", "--for", "dlq"],
            &["jetsink", "show-config", "-c", "a.toml", "--format", "json"],
            &["jetsink", "show-config", "--schema"],
            &["jetsink", "show-config"],
            &["jetsink", "check"],
            &["jetsink", "status", "--address", "localhost:9464"],
            &["jetsink", "config", "import", "a.json"],
            &["jetsink", "completions", "zsh"],
            &[
                "jetsink",
                "keygen",
                "--algorithm",
                "hmac-sha256",
                "--output",
                "key",
            ],
            &[
                "jetsink",
                "sign",
                "-c",
                "a.toml",
                "--key-id",
                "k",
                "--key-env",
                "KEY",
                "--subject",
                "a",
            ],
            &[
                "jetsink",
                "sign",
                "--algorithm",
                "ed25519",
                "--key-id",
                "k",
                "--key-file",
                "k",
                "--message",
                "m",
            ],
            &[
                "jetsink",
                "verify",
                "-c",
                "a.toml",
                "--stream",
                "S",
                "--sequence",
                "1",
            ],
            &["jetsink", "verify", "-c", "a.toml", "--dead-letter", "-"],
            &[
                "jetsink",
                "explain",
                "-c",
                "a.toml",
                "--subject",
                "a",
                "-H",
                "A: b",
                "--payload",
                "-",
            ],
            &[
                "jetsink",
                "test",
                "-c",
                "a.toml",
                "cases.toml",
                "--without-keys",
            ],
        ] {
            assert!(Cli::try_parse_from(arguments).is_ok(), "{arguments:?}");
        }
        for arguments in [
            &["jetsink"] as &[&str],
            &["jetsink", "consumer", "plan", "-c", "a.toml", "--yes"],
            &["jetsink", "check", "-c", "a.toml", "--format", "json"],
            &["jetsink", "keygen", "--algorithm", "ed25519"],
            &[
                "jetsink",
                "sign",
                "-c",
                "a.toml",
                "--algorithm",
                "ed25519",
                "--key-id",
                "k",
                "--subject",
                "a",
            ],
            &[
                "jetsink",
                "sign",
                "-c",
                "a",
                "--key-id",
                "k",
                "--key-env",
                "A",
                "--key-file",
                "b",
                "--subject",
                "a",
            ],
            &["jetsink", "verify", "-c", "a.toml"],
            &["jetsink", "verify", "-c", "a.toml", "--stream", "S"],
            &[
                "jetsink",
                "verify",
                "-c",
                "a.toml",
                "--subject",
                "a",
                "--message",
                "m",
            ],
            &[
                "jetsink",
                "explain",
                "-c",
                "a.toml",
                "--subject",
                "a",
                "-H",
                "no colon",
            ],
            &["jetsink", "explain", "-c", "a.toml"],
        ] {
            assert!(Cli::try_parse_from(arguments).is_err(), "{arguments:?}");
        }
    }
}
