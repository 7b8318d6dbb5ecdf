//! The layout of the help. `-h` has the common flags; `--help` has all flags and examples.

use clap::{Arg, Command};
use jetsink_base::terminal::{USUAL_COLUMNS, wrap};

use super::connection::ConnectionFlags;
use super::examples::{self, Example};

/// The commands by task, everyday ones first.
#[rustfmt::skip]
const GROUPS: [(&str, &[&str]); 6] = [
    ("Set up and run", &["init", "columns", "check", "run"]),
    ("Operate", &["status", "top", "dlq", "consumer"]),
    ("Read and repair", &["export", "audit", "restore"]),
    ("Configure", &["settings", "explain", "test", "show-config", "permissions", "config"]),
    ("Sign and encrypt", &["keygen", "sign", "verify", "decrypt"]),
    ("Other", &["plugin", "component-template", "completions"]),
];

/// The flags that `-h` shows, for the commands that have many.
#[rustfmt::skip]
const COMMON_FLAGS: &[(&str, &str)] = &[
    ("jetsink run", "config stream to table subject where propose-columns column format since until-end load-again dry-run dlq-init set server"),
    ("jetsink init", "stream to table subject format propose-columns watch admin output set server"),
    ("jetsink columns", "config add yes stream to table messages server"),
    ("jetsink check", "config connect verbose format stream to server"),
    ("jetsink export", "stream subject since where last follow output format column propose-columns server"),
    ("jetsink audit", "config stream to since repair format server"),
    ("jetsink restore", "from config stream to through-pipeline since until subject dry-run yes server"),
    ("jetsink explain", "config subject header payload message format"),
    ("jetsink sign", "config algorithm key-file key-id subject header payload format"),
    ("jetsink verify", "config subject header payload stream dead-letter-stream sequence format"),
    ("jetsink dlq ls", "config stream server reason subject since where limit format"),
    ("jetsink dlq stats", "config stream server reason subject since where top format"),
    ("jetsink dlq tail", "config stream server reason subject where last new format"),
    ("jetsink dlq redrive", "config stream server reason subject since all through-pipeline dry-run yes format"),
    ("jetsink dlq discard", "config stream server reason subject until all because yes"),
    ("jetsink dlq export", "config stream server reason subject since where all output"),
    ("jetsink dlq init", "config stream server subject replicas max-age max-bytes print"),
];

/// clap has one heading for all commands, so the lists come after its own parts.
const TOP_TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}{after-help}";

const MORE: &str = "`jetsink COMMAND --help` has the flags and more examples.
The manual is in /usr/share/doc/jetsink, or in docs/ of the source.";

pub(super) fn add_to(top: Command) -> Command {
    let top = top.mut_subcommands(|command| add_below("jetsink", command));
    let examples = examples_text(&top, examples::of("jetsink"));
    let short = format!(
        "{}\n`jetsink --help` describes the commands, and shows the first steps.",
        names_by_task()
    );
    let long = format!("{}{examples}\n\n{MORE}", commands_by_task(&top));
    top.help_template(TOP_TEMPLATE)
        .max_term_width(100)
        .after_help(short)
        .after_long_help(long)
}

/// Hides the flags with these ids in one command, for `#[command(mut_args(…))]`.
pub(crate) fn hide(ids: &'static [&'static str]) -> impl Fn(Arg) -> Arg {
    move |flag| {
        if ids.contains(&flag.get_id().as_str()) {
            flag.hide(true)
        } else {
            flag
        }
    }
}

fn add_below(parent: &str, command: Command) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let examples = examples::of(&path);
    let command = command
        .mut_subcommands(|below| add_below(&path, below))
        .mut_args(|flag| {
            let is_rare = is_rare(&path, &flag);
            shorten(flag).hide_short_help(is_rare)
        });
    if examples.is_empty() {
        return command;
    }
    let short_count = if path == "jetsink run" { 2 } else { 1 };
    let short = examples_text(&command, examples.get(..short_count).unwrap_or_default());
    let long = examples_text(&command, examples);
    command.after_help(short).after_long_help(long)
}

/// Whether only `--help` shows this flag of the command at `path`. Of the flags for the connection,
/// only `--server` is common.
fn is_rare(path: &str, flag: &Arg) -> bool {
    let common = COMMON_FLAGS.iter().find(|(command, _)| *command == path);
    if let Some(((_, common), name)) = common.zip(flag.get_long()) {
        return !common.split(' ').any(|listed| listed == name);
    }
    let id = flag.get_id().as_str();
    id != "server" && (ConnectionFlags::IDS.contains(&id) || id == "password_file")
}

/// `-h` shows the text of a flag up to its first semicolon or full stop.
fn shorten(flag: Arg) -> Arg {
    let Some(whole) = flag.get_help().map(ToString::to_string) else {
        return flag;
    };
    let end = ["; ", ". "]
        .iter()
        .filter_map(|sign| whole.find(sign))
        .min();
    let short = whole.get(..end.unwrap_or(whole.len())).unwrap_or_default();
    let long = flag.get_long_help().cloned();
    flag.help(short.to_owned())
        .long_help(long.unwrap_or_else(|| whole.into()))
}

fn heading(command: &Command, text: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{text}:{style:#}")
}

/// Without styles, because clap wraps too early after a line that ends before a styled text.
fn names_by_task() -> String {
    let lines = GROUPS
        .iter()
        .map(|(task, names)| format!("{task:<19}{}\n", names.join(", ")));
    lines.collect()
}

fn commands_by_task(top: &Command) -> String {
    let mut text = String::new();
    for (task, names) in GROUPS {
        text.push_str(&format!("{}\n", heading(top, task)));
        for name in names {
            let about = top.find_subcommand(name).and_then(Command::get_about);
            let about = about.cloned().unwrap_or_default();
            text.push_str(&format!("  {name:<18}  {about}\n"));
        }
        text.push('\n');
    }
    text
}

fn examples_text(command: &Command, examples: &[Example]) -> String {
    let mut text = heading(command, "Examples");
    for (purpose, line) in examples {
        text.push_str(&format!("\n  # {purpose}\n  {}", continued(line)));
    }
    text
}

/// Breaks a long command line before its flags, so that it can still be pasted into a shell.
fn continued(line: &str) -> String {
    let marked = line.replace(" -", "\n-").replace(" >", "\n>");
    wrap(marked.lines(), USUAL_COLUMNS - "    \\ ".len()).join(" \\\n    ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_80_columns() -> Command {
        let mut top = crate::command().term_width(USUAL_COLUMNS);
        top.build();
        top
    }

    #[test]
    fn every_command_is_in_one_group() {
        let top = crate::command();
        let shown = top.get_subcommands().filter(|below| !below.is_hide_set());
        let mut names: Vec<_> = shown.map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.to_vec())
            .collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
    }

    #[test]
    fn each_common_flag_exists() {
        let top = crate::command();
        for (path, flags) in COMMON_FLAGS {
            let mut command = &top;
            for name in path.split(' ').skip(1) {
                command = command.find_subcommand(name).unwrap();
            }
            let known: Vec<_> = command.get_arguments().filter_map(Arg::get_long).collect();
            for flag in flags.split(' ') {
                assert!(known.contains(&flag), "{path} --{flag}");
            }
        }
    }

    #[test]
    fn the_help_fits_80_columns() {
        let mut commands = vec![at_80_columns()];
        while let Some(mut command) = commands.pop() {
            for help in [command.render_help(), command.render_long_help()] {
                for line in help.to_string().lines() {
                    let fits = line.chars().count() <= USUAL_COLUMNS;
                    assert!(fits || line.starts_with("Usage:"), "{line}");
                }
            }
            commands.extend(command.get_subcommands().cloned());
        }
        assert!(at_80_columns().render_help().to_string().lines().count() < 24);
    }
}
