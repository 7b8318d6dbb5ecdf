//! `jetsink component-template`: prints the mapping of the elasticsearch sink. It does not connect.

use clap::Args;

use super::{ConfigFile, Done, EXIT_CONFIG, fail, output};

const NO_MAPPING: &str = "this configuration has no mapping: only the elasticsearch sink with \
    record = \"full\" has one";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// Print only the types of the sink's `fields`, and leave the payload to your template
    #[arg(long)]
    only_fields: bool,
}

pub(super) fn print(arguments: &Arguments) -> Done {
    let sink = arguments.file.load()?.settings.sink;
    let template = sink
        .abilities()
        .table
        .and_then(|table| table.component_template(arguments.only_fields));
    let template = template.ok_or_else(|| fail(EXIT_CONFIG, NO_MAPPING))?;
    Ok(output::to_stdout(&format!("{template}\n")))
}
