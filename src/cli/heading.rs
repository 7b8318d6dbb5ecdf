//! The headings under which the help groups flags. A flag without a heading is under "Options".
//!
//! Each flag names its own heading. clap's `next_help_heading` is not used, because it stays in
//! effect after the end of a flattened struct, and so also captures the unrelated flags that follow.

use clap::Arg;

pub(crate) const BACKFILL: &str = "Backfill";
pub(crate) const CONNECTION: &str = "Connection (without --config)";
pub(crate) const FILTERS: &str = "Filters";
pub(crate) const OUTPUT: &str = "Output";
pub(crate) const PIPELINE: &str = "Pipeline (without --config)";

/// Renames a heading in one command, for `#[command(mut_args(…))]`.
pub(crate) fn rename(old: &'static str, new: &'static str) -> impl Fn(Arg) -> Arg {
    move |flag| {
        if flag.get_help_heading() == Some(old) {
            flag.help_heading(new)
        } else {
            flag
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command};

    use crate::connection::ConnectionFlags;

    fn all_commands() -> Vec<Command> {
        let mut commands = Vec::new();
        let mut unvisited = vec![crate::command()];
        while let Some(command) = unvisited.pop() {
            unvisited.extend(command.get_subcommands().cloned());
            commands.push(command);
        }
        commands
    }

    #[test]
    fn no_heading_can_leak_to_later_flags() {
        for command in all_commands() {
            assert_eq!(
                command.get_next_help_heading(),
                None,
                "{command}: set help_heading on each flag instead"
            );
        }
    }

    #[test]
    fn the_connection_heading_has_exactly_the_connection_flags() {
        let connection = ConnectionFlags::augment_args(Command::new("connection"));
        let connection_ids: Vec<_> = connection.get_arguments().map(clap::Arg::get_id).collect();
        for command in all_commands() {
            for flag in command.get_arguments() {
                let id = flag.get_id();
                let heading = flag.get_help_heading().unwrap_or("Options");
                assert_eq!(
                    heading.starts_with("Connection"),
                    connection_ids.contains(&id),
                    "{command}: {id} is under {heading}"
                );
            }
        }
    }
}
