//! Finds the words after `command:` that only a shell could carry out. The program would get them
//! as arguments, and its exit code 0 would acknowledge a message whose work is not done.

use crate::base::text::shell_word;

/// These programs pass their arguments to a shell, or expand the variables themselves.
const EXPANDING_PROGRAMS: [&str; 2] = ["ssh", "envsubst"];
const MESSAGE_VARIABLES: [&str; 2] = ["$MESSAGE_", "${MESSAGE_"];
const PAYLOAD_TEMPLATE: &str = "{payload.";
const TEMPLATES: [&str; 3] = [PAYLOAD_TEMPLATE, "{subject}", "{tokens["];
const SHELLS: [&str; 9] = [
    "ash", "bash", "csh", "dash", "fish", "ksh", "sh", "tcsh", "zsh",
];

/// No text quotes the command, which can contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShellSyntax {
    And,
    Background,
    Assignment,
    MessageVariable,
    /// `{payload.…}`, which other settings take as a template.
    Template,
    /// `$MESSAGE_…` beside the `-c` of another program than a shell. `flock FILE -c` does expand it.
    VariableBesideOption,
    /// `{payload.…}` for a shell, or `{subject}`, which is also a filter of jq.
    DoubtfulTemplate,
    /// Such as `$HOME`, `~/file` or `a&&b`. The program may want that text, so it gets only a warning.
    Doubtful,
}

impl ShellSyntax {
    pub(super) fn find(command: &[String]) -> Option<Self> {
        if assigned_variable(command.first()?).is_some() {
            return Some(Self::Assignment);
        }
        let has_and = |word: &String| word.contains("&&") && !word.contains("://");
        let has = |texts: &[&str]| command.iter().any(|word| contains_any(word, texts));
        let doubtful_template = has(&TEMPLATES).then_some(Self::DoubtfulTemplate);
        if may_expand_later(command) {
            // Even `sh -c` reads only the next word as its script.
            let is_joined = command.iter().any(|word| word == "&&") && !runs_any(command, &["ssh"]);
            let expands = runs_any(command, &SHELLS) || runs_any(command, &EXPANDING_PROGRAMS);
            return if is_joined {
                Some(Self::Doubtful)
            } else if has(&MESSAGE_VARIABLES) && !expands {
                Some(Self::VariableBesideOption)
            } else {
                doubtful_template
            };
        }
        let certain = command.iter().find_map(|word| match word.as_str() {
            "&&" => Some(Self::And),
            "&" => Some(Self::Background),
            _ if contains_any(word, &MESSAGE_VARIABLES) => Some(Self::MessageVariable),
            _ => word.contains(PAYLOAD_TEMPLATE).then_some(Self::Template),
        });
        let is_doubtful =
            |word: &String| has_and(word) || word.starts_with('$') || word.starts_with("~/");
        let doubtful = command.iter().any(is_doubtful).then_some(Self::Doubtful);
        certain.or(doubtful_template).or(doubtful)
    }

    /// Whether the command cannot work as it is meant. Otherwise it gets only a warning.
    pub(crate) const fn is_certain(self) -> bool {
        !matches!(
            self,
            Self::Doubtful | Self::DoubtfulTemplate | Self::VariableBesideOption
        )
    }

    /// Returns the text that follows `--to`. `durable` has the position of a job that exists.
    pub(crate) fn advice(self, durable: Option<&str>) -> String {
        let for_shell = |syntax: &str| {
            format!(
                "{syntax}, which only a shell understands, and no shell reads the text after command:"
            )
        };
        let (problem, example) = match self {
            Self::And => (for_shell("the word &&"), "./store.sh && ./notify.sh"),
            Self::Background => (for_shell("the word &"), "./store.sh"),
            Self::Assignment => (for_shell("a first word NAME=value"), "NAME=value ./store.sh"),
            Self::MessageVariable | Self::VariableBesideOption => {
                (for_shell("a variable $MESSAGE_…"), r#"./store.sh "$MESSAGE_SUBJECT""#)
            }
            Self::Doubtful => (for_shell("&&, $ or ~"), r#"./store.sh "$HOME/out" && ./notify.sh"#),
            Self::Template | Self::DoubtfulTemplate => (
                "a template such as {payload.name}, which a command gets as plain text; the payload is on its standard input".to_owned(),
                r#"./store.sh "$(jq -r .name)" "$MESSAGE_SUBJECT""#,
            ),
        };
        let position = durable.map_or_else(String::new, |durable| {
            format!(
                " --durable {}, which keeps the position",
                shell_word(durable)
            )
        });
        format!(
            "has {problem}. Put the line into a script, such as handle.sh with\n  {example}\nand use --to 'command:sh handle.sh'{position}"
        )
    }
}

/// Returns the name in a word of the form `NAME=value`.
pub(super) fn assigned_variable(word: &str) -> Option<&str> {
    let (name, _) = word.split_once('=')?;
    let is_name = name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .chars()
            .all(|sign| sign.is_ascii_alphanumeric() || sign == '_');
    is_name.then_some(name)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

fn contains_any(word: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| word.contains(text))
}

fn runs_any(command: &[String], programs: &[&str]) -> bool {
    command
        .iter()
        .any(|word| programs.contains(&file_name(word)))
}

fn may_expand_later(command: &[String]) -> bool {
    // As in `bash -ec`.
    let has_joined_flag = |pair: &[String]| matches!(pair, [shell, flags] if shell.ends_with("sh") && flags.starts_with('-') && flags.ends_with('c'));
    command.iter().any(|word| word == "-c")
        || runs_any(command, &EXPANDING_PROGRAMS)
        || command.windows(2).any(has_joined_flag)
}

#[cfg(test)]
mod tests {
    use super::ShellSyntax::{
        And, Assignment, Background, Doubtful, DoubtfulTemplate, MessageVariable, Template,
        VariableBesideOption,
    };
    use super::*;

    #[test]
    fn only_what_no_later_program_can_expand_is_found() {
        for (line, expected) in [
            ("sh a.sh && touch b", Some(And)),
            ("./a.sh &", Some(Background)),
            ("TOKEN=x ssh host", Some(Assignment)),
            ("touch seen.$MESSAGE_SEQUENCE", Some(MessageVariable)),
            ("curl http://h/${MESSAGE_SUBJECT}", Some(MessageVariable)),
            ("./a.sh -c conf && ./b.sh", Some(Doubtful)),
            ("./a.sh x&& ./b.sh", Some(Doubtful)),
            ("./a.sh ~/out", Some(Doubtful)),
            ("./a.sh $HOME && ./b.sh", Some(And)),
            ("./a.sh $HOME", Some(Doubtful)),
            ("./record {payload.src}", Some(Template)),
            ("ssh host record {payload.src}", Some(DoubtfulTemplate)),
            ("jq {subject}", Some(DoubtfulTemplate)),
            (
                "./a.sh -c conf $MESSAGE_SUBJECT",
                Some(VariableBesideOption),
            ),
            ("flock a -c ./$MESSAGE_STREAM", Some(VariableBesideOption)),
            ("flock a /bin/sh -c ./$MESSAGE_STREAM", None),
            ("jq -c {payload:.}", None),
            ("curl http://h/?a=1&&b=$2", None),
            ("env TOKEN=x ./a.sh", None),
            ("./a=b.sh", None),
            ("/usr/bin/ssh host a && b", None),
            ("timeout 5 envsubst $MESSAGE_SUBJECT", None),
            ("sh -c ./on_$MESSAGE_STREAM", None),
            ("bash -ec ./on_$MESSAGE_STREAM", None),
        ] {
            let command: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(ShellSyntax::find(&command), expected, "{line}");
        }
    }
}
