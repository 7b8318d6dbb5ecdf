//! `jetsink show-config`.

use clap::{Args, ValueEnum};

use super::{ConfigFile, Done, output};
use crate::config;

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

pub(super) fn show(arguments: &Arguments) -> Done {
    let text = match arguments.format {
        _ if arguments.schema => format!("{:#}\n", config::schema()),
        Format::Toml => arguments.file.load()?.effective.to_toml(),
        Format::Json => format!("{:#}\n", arguments.file.load()?.effective.to_json()),
    };
    Ok(output::to_stdout(&text))
}
