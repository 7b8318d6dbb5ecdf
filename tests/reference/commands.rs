//! Renders docs/reference/commands.md, an index of the commands and their flags, from the help.

use std::collections::HashMap;

use regex::Regex;

use crate::support::Jetsink;

const INTRODUCTION: &str = "# Commands

<!-- This page is generated from the help of the commands: see tests/reference/main.rs. -->

This page lists each command with its flags. **`jetsink COMMAND --help` explains the flags**, and so do the man pages of the
packages; `-h` shows only the common flags. Wherever `--format` takes `json`, `--json` means the same.
";

/// The flags that the page does not repeat for each command.
const UNIVERSAL_FLAGS: [&str; 3] = ["--help", "--version", "--json"];

/// A shorter group of flags is easier to read again than to look up.
const MIN_FLAGS_FOR_A_LINK: usize = 10;

#[derive(Default)]
struct CommandIndex {
    text: String,
    /// For each long group of flags, the first command that has the group.
    first_commands: HashMap<Vec<String>, String>,
}

pub(crate) fn render() -> String {
    let mut index = CommandIndex::default();
    index.add_with_subcommands("");
    format!("{INTRODUCTION}{}", index.text)
}

impl CommandIndex {
    /// `command` is empty for the program itself.
    fn add_with_subcommands(&mut self, command: &str) {
        let output = Jetsink::line(command).arg("--help").run_blocking();
        let help = output.assert_success().text();
        // Without the blank lines between flags, each group of flags is one paragraph.
        let help = Regex::new(r"\n *\n ").unwrap().replace_all(&help, "\n ");
        let usage = help.lines().find(|line| line.starts_with("Usage:"));
        if !usage.unwrap().ends_with("<COMMAND>") {
            return self.add_section(command, &help);
        }
        let subcommands = Regex::new(r"(?m)^  ([a-z][a-z-]*)  ").unwrap();
        for found in subcommands.captures_iter(&help) {
            if &found[1] != "help" {
                self.add_with_subcommands(format!("{command} {}", &found[1]).trim_start());
            }
        }
    }

    fn add_section(&mut self, command: &str, help: &str) {
        let mut paragraphs = help.split("\n\n");
        let summary = paragraphs.next().unwrap().replace('\n', " ");
        self.text += &format!("\n## jetsink {command}\n\n{summary}.\n\n");
        for group in paragraphs.take_while(|paragraph| !paragraph.starts_with("Examples:")) {
            let flags = flags_and_arguments(group);
            if !flags.is_empty() {
                let (heading, _) = group.split_once([' ', ':']).unwrap();
                let list = self.list_or_link(flags, command);
                self.text += &format!("- {heading}: {list}\n");
            }
        }
    }

    /// Lists the flags, or links to an earlier command that has the same flags.
    fn list_or_link(&mut self, flags: Vec<String>, command: &str) -> String {
        if let Some(first) = self.first_commands.get(&flags) {
            return format!("as in [`{first}`](#jetsink-{})", first.replace(' ', "-"));
        }
        let list = format!("`{}`", flags.join("`, `"));
        if flags.len() >= MIN_FLAGS_FOR_A_LINK {
            self.first_commands.insert(flags, command.to_owned());
        }
        list
    }
}

/// The names in one group of the help, such as `--stream` or `[FILE]`.
fn flags_and_arguments(group: &str) -> Vec<String> {
    let name = Regex::new(r"(?m)^  (?:(?:-\w, | {4})(--[a-z0-9-]+)|([<\[]\S+))").unwrap();
    name.captures_iter(group)
        .map(|found| found.extract::<1>().1[0])
        .filter(|name| !UNIVERSAL_FLAGS.contains(name))
        .map(str::to_owned)
        .collect()
}
