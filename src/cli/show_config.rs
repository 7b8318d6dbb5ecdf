//! `jetsink show-config`.

use clap::error::ErrorKind;
use clap::{Args, ValueEnum};
use jetsink_config as config;

use super::{ConfigFile, Done, output};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Toml)]
    format: Format,
    /// Print the JSON Schema of the configuration instead
    #[arg(long, conflicts_with_all = ["config", "format"])]
    schema: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Toml,
    Json,
}

const FOR_FLAGS: &str = "show-config reads a configuration; for the settings that flags stand for, run:\n  \
    jetsink init --stream NAME --to DESTINATION --output - | jetsink show-config -c -\n";

/// Replaces clap's error if this command has got the flags of a pipeline.
pub(super) fn explain_flags(error: clap::Error) -> clap::Error {
    let mut words = std::env::args_os().skip(1);
    let is_this_command = words.next().is_some_and(|word| word == "show-config");
    let has_pipeline = words.any(|word| {
        let word = word.to_string_lossy();
        matches!(word.split('=').next(), Some("--stream" | "--to"))
    });
    if is_this_command && has_pipeline && error.kind() == ErrorKind::UnknownArgument {
        return clap::Error::raw(ErrorKind::UnknownArgument, FOR_FLAGS);
    }
    error
}

pub(super) fn show(arguments: &Arguments) -> Done {
    let text = match arguments.format {
        _ if arguments.schema => format!("{:#}\n", config::schema()),
        Format::Toml => arguments.file.load()?.effective.to_toml(),
        Format::Json => format!("{:#}\n", arguments.file.load()?.effective.to_json()),
    };
    Ok(output::to_stdout(&text))
}
