//! `jetsink config import`: translates the configuration of another program.
//!
//! Exit codes: 0 = everything is translated; 1 = something is left out; 65 = the file cannot be
//! read; 78 = the result needs a value that only the operator knows.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use jetsink_base::input::{Input, SMALL_FILE};
use jetsink_config::ConfigError;
use jetsink_operations::config_import::{
    DirectoryImportError, FILE_NAME, ImportedDirectory, NatsSinksConfig, TranslatedFile,
};

use super::{Done, EXIT_CONFIG, EXIT_DATA, directory, fail, output, report};

/// What to do with the configuration of another program.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Translate a nats-sinks configuration and print the result
    ///
    /// The exit code is 1 if something was left out.
    Import(Arguments),
}

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The configuration of nats-sinks, a JSON file; - is standard input
    file: PathBuf,
    /// For the sink `fanout`: write a pipeline for each named sink into this new directory
    #[arg(short, long = "output", value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

pub(super) fn run(Command::Import(Arguments { file, out }): &Command) -> Done {
    let input = Input::argument(file);
    let unreadable = |cause: &dyn Display| fail(EXIT_DATA, &format!("{input}: {cause}"));
    let text = input.text(SMALL_FILE).map_err(|error| unreadable(&error))?;
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let import = NatsSinksConfig::parse(&text, variables).map_err(|error| unreadable(&error))?;
    match out {
        Some(out) => write_folder(import, out),
        None => print_file(import),
    }
}

fn print_file(import: NatsSinksConfig) -> Done {
    let file = import
        .into_file()
        .map_err(|error| fail(1, &format!("cannot write the output: {error}")))?;
    let written = output::to_stdout(&file.text);
    print_left_out(&file.left_out);
    check_file(&file)?;
    Ok(if file.left_out.is_empty() {
        written
    } else {
        ExitCode::FAILURE
    })
}

/// Reports what is wrong with the printed configuration.
fn check_file(file: &TranslatedFile) -> Result<(), ExitCode> {
    let Err(error) = file.check() else {
        return Ok(());
    };
    if !file.has_sink
        && let ConfigError::Invalid(problems) = &error
    {
        output::to_stderr(&format!(
            "{FILE_NAME} has no [sink] yet, so it is not valid\n"
        ));
        if problems.is_empty() {
            return Err(ExitCode::from(EXIT_CONFIG));
        }
    }
    report(&error);
    Err(ExitCode::from(EXIT_CONFIG))
}

fn write_folder(import: NatsSinksConfig, out: &Path) -> Done {
    let written = import.write_directory(out).map_err(|error| {
        let code = match error {
            DirectoryImportError::Fanout(_) => EXIT_DATA,
            DirectoryImportError::Write { .. } => 1,
        };
        fail(code, &error.to_string())
    })?;
    for path in &written.paths {
        output::to_stdout(&format!("{}\n", path.display()));
    }
    print_left_out(&written.left_out);
    check_directory(&written)?;
    // The position of the old durable is always left out.
    Ok(ExitCode::FAILURE)
}

/// Reports what is wrong with the written directory.
fn check_directory(written: &ImportedDirectory) -> Result<(), ExitCode> {
    let loaded = written
        .load()
        .map_err(|error| fail(EXIT_CONFIG, &error.to_string()))?;
    let without_sink = written.without_sink.iter();
    let mut problems: Vec<_> = without_sink
        .map(|name| format!("{name}.toml has no [sink] yet, so it is not valid"))
        .collect();
    problems.extend(directory::problems(&loaded));
    if problems.is_empty() {
        return Ok(());
    }
    Err(fail(EXIT_CONFIG, &problems.join("\n")))
}

fn print_left_out(lines: &[String]) {
    for line in lines {
        output::to_stderr(&format!("{line}\n"));
    }
}
