//! Standard input can be read once. After `-c -`, a second reader would silently get nothing: `sign` would sign an empty body.

use std::path::PathBuf;

use clap::ArgMatches;

/// The arguments besides `-c` that take `-` for standard input.
const INPUTS: [&str; 5] = ["payload", "message", "dead_letter", "cases", "file"];

/// Whether the command would read its configuration and another input from standard input.
pub(super) fn is_read_twice(mut arguments: &ArgMatches) -> bool {
    let mut command = "";
    while let Some(inner) = arguments.subcommand() {
        (command, arguments) = inner;
    }
    let path = |name: &str| arguments.try_get_one::<PathBuf>(name).ok().flatten();
    let is_dash = |name: &str| path(name).is_some_and(|path| path.as_os_str() == "-");
    let is_default_input = matches!(command, "sign" | "verify" | "import")
        && INPUTS.into_iter().all(|name| path(name).is_none())
        && (command != "verify" || arguments.contains_id("subject"));
    is_dash("config") && (is_default_input || INPUTS.into_iter().any(is_dash))
}
