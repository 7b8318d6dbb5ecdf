//! Reads the output of `--help`.

use jetsink_harness::Jetsink;
use regex::Regex;

/// The explanation of a flag is indented this far.
const EXPLANATION_INDENT: &str = "          ";

/// The help of a command without subcommands.
pub(crate) struct CommandHelp {
    /// Such as `dlq redrive`.
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) groups: Vec<FlagGroup>,
}

pub(crate) struct FlagGroup {
    pub(crate) heading: String,
    pub(crate) flags: Vec<Flag>,
}

/// A flag or a positional argument.
#[derive(PartialEq)]
pub(crate) struct Flag {
    /// Such as `-c, --config <FILE>`.
    pub(crate) usage: String,
    /// The lines of the explanation, without their indentation.
    pub(crate) explanation: String,
}

impl Flag {
    /// Such as `--config`, or `[FILE]`.
    pub(crate) fn name(&self) -> &str {
        let mut words = self.usage.split([' ', '[']);
        words
            .find(|word| word.starts_with("--"))
            .unwrap_or(&self.usage)
    }
}

/// Reads the help of a command, or of all its subcommands. `name` is empty for the program itself.
pub(crate) fn read(name: &str) -> Vec<CommandHelp> {
    let output = Jetsink::line(name).arg("--help").run_blocking();
    let help = output.assert_success().text();
    let (description, rest) = help.split_once("\nUsage:").unwrap();
    let (usage, rest) = rest.split_once("\n\n").unwrap();
    if !usage.ends_with("<COMMAND>") {
        return vec![CommandHelp {
            name: name.to_owned(),
            description: description.trim().to_owned(),
            groups: flag_groups(rest),
        }];
    }
    let subcommands = Regex::new(r"(?m)^  ([a-z][a-z-]*)  ").unwrap();
    subcommands
        .captures_iter(rest)
        .filter(|found| &found[1] != "help")
        .flat_map(|found| read(format!("{name} {}", &found[1]).trim_start()))
        .collect()
}

fn flag_groups(help: &str) -> Vec<FlagGroup> {
    let mut groups: Vec<FlagGroup> = Vec::new();
    for line in help.lines().take_while(|line| *line != "Examples:") {
        if line.starts_with(|first| first != ' ') {
            groups.push(FlagGroup {
                heading: line.strip_suffix(':').expect(line).to_owned(),
                flags: Vec::new(),
            });
            continue;
        }
        let flags = &mut groups.last_mut().unwrap().flags;
        if line.is_empty() || line.starts_with(EXPLANATION_INDENT) {
            let explanation = &mut flags.last_mut().unwrap().explanation;
            explanation.push_str(line.trim());
            explanation.push('\n');
        } else {
            flags.push(Flag {
                usage: line.trim().to_owned(),
                explanation: String::new(),
            });
        }
    }
    groups
}
