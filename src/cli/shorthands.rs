//! The short flags of the `nats` command, in every command that has the long flag.

use clap::{Arg, ArgAction, Command};

/// Adds `-s`, `-y` and `--json` to a command and to those below it.
pub(super) fn add_to(command: Command) -> Command {
    let command = command
        .mut_subcommands(add_to)
        .mut_args(|flag| match flag.get_long() {
            Some("server") => flag.short('s'),
            Some("yes") => flag.short('y'),
            _ => flag,
        });
    if command.get_arguments().any(|flag| flag.get_id() == "json") {
        return command;
    }
    let format = command
        .get_arguments()
        .find(|flag| is_format_with_json(flag));
    match format.map(Arg::get_display_order) {
        Some(position) => with_json_flag(command, position),
        None => command,
    }
}

fn is_format_with_json(flag: &Arg) -> bool {
    let values = flag.get_possible_values();
    flag.get_id() == "format" && values.iter().any(|value| value.get_name() == "json")
}

fn with_json_flag(command: Command, position: usize) -> Command {
    let mut json = Arg::new("json")
        .long("json")
        .action(ArgAction::SetTrue)
        .conflicts_with("format")
        .display_order(position + 1)
        .help("The same as --format json");
    // `check` has findings to format only with `--connect`.
    if command
        .get_arguments()
        .any(|flag| flag.get_id() == "connect")
    {
        json = json.requires("connect");
    }
    command.arg(json).mut_args(|flag| {
        if is_format_with_json(&flag) {
            flag.default_value_if("json", "true", "json")
        } else {
            flag
        }
    })
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use crate::{Cli, command};

    /// The arguments that a command gets. `Debug` hides URLs, but not whether there is one.
    fn parsed(line: &str) -> String {
        let words = format!("jetsink {line}");
        let matches = command().try_get_matches_from(words.split(' ')).unwrap();
        format!("{:?}", Cli::from_arg_matches(&matches).unwrap())
    }

    #[test]
    fn other_spellings_mean_the_same() {
        #[rustfmt::skip]
        let pairs = [
            ("dlq list -s nats://a --json", "dlq ls --server nats://a --format json"),
            ("dlq redrive -y", "dlq redrive --yes"),
            ("consumer info --json", "consumer show --format json"),
            ("check --connect --json", "check --connect --format json"),
        ];
        for (other, usual) in pairs {
            assert_eq!(parsed(other), parsed(usual));
        }
        assert_ne!(parsed("status"), parsed("status --json"));
    }
}
