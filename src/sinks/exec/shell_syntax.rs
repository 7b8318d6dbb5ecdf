//! Finds the words after `command:` that only a shell could carry out. The program would get them
//! as arguments, and its exit code 0 would acknowledge a message whose work is not done.

use crate::base::text::shell_word;

/// These programs pass their arguments to a shell, or expand the variables themselves.
const EXPANDING_PROGRAMS: [&str; 2] = ["ssh", "envsubst"];

/// No text quotes the command, which can contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShellSyntax {
    And,
    Background,
    Assignment,
    MessageVariable,
    /// Such as `$HOME`, `~/file` or `a&&b`. The program may want that text, so it gets only a warning.
    Doubtful,
}

impl ShellSyntax {
    pub(super) fn find(command: &[String]) -> Option<Self> {
        if assigned_variable(command.first()?).is_some() {
            return Some(Self::Assignment);
        }
        let has_and = |word: &String| word.contains("&&") && !word.contains("://");
        if is_expanded_later(command) {
            // Even `sh -c` reads only the next word as its script.
            let is_remote = command.iter().any(|word| file_name(word) == "ssh");
            let is_joined = command.iter().any(|word| word == "&&");
            return (is_joined && !is_remote).then_some(Self::Doubtful);
        }
        let certain = command.iter().find_map(|word| match word.as_str() {
            "&&" => Some(Self::And),
            "&" => Some(Self::Background),
            _ => (word.contains("$MESSAGE_") || word.contains("${MESSAGE_"))
                .then_some(Self::MessageVariable),
        });
        let is_doubtful =
            |word: &String| has_and(word) || word.starts_with('$') || word.starts_with("~/");
        certain.or_else(|| command.iter().any(is_doubtful).then_some(Self::Doubtful))
    }

    /// Returns the text that follows `--to`. `durable` has the position of a job that exists.
    pub(crate) fn advice(self, durable: Option<&str>) -> String {
        let (syntax, example) = match self {
            Self::And => ("the word &&", "./store.sh && ./notify.sh"),
            Self::Background => ("the word &", "./store.sh"),
            Self::Assignment => ("a first word NAME=value", "NAME=value ./store.sh"),
            Self::MessageVariable => ("a variable $MESSAGE_…", r#"./store.sh "$MESSAGE_SUBJECT""#),
            Self::Doubtful => ("&&, $ or ~", r#"./store.sh "$HOME/out" && ./notify.sh"#),
        };
        let position = durable.map_or_else(String::new, |durable| {
            format!(
                " --durable {}, which keeps the position",
                shell_word(durable)
            )
        });
        format!(
            "has {syntax}, which only a shell understands, and no shell reads the text after command:. \
             Put the line into a script, such as handle.sh with\n  {example}\nand use --to 'command:sh handle.sh'{position}"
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

fn is_expanded_later(command: &[String]) -> bool {
    let expands = |word: &String| word == "-c" || EXPANDING_PROGRAMS.contains(&file_name(word));
    // As in `bash -ec`.
    let has_joined_flag = |pair: &[String]| matches!(pair, [shell, flags] if shell.ends_with("sh") && flags.starts_with('-') && flags.ends_with('c'));
    command.iter().any(expands) || command.windows(2).any(has_joined_flag)
}

#[cfg(test)]
mod tests {
    use super::ShellSyntax::{And, Assignment, Background, Doubtful, MessageVariable};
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
