//! `jetsink completions SHELL`.

use clap::Args;
use clap_complete::Shell;

use super::{Done, command, output};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The shell
    shell: Shell,
}

pub(super) fn print(arguments: &Arguments) -> Done {
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command(), "jetsink", &mut script);
    Ok(output::to_stdout(&String::from_utf8_lossy(&script)))
}
