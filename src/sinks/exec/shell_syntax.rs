//! Finds the words of a command that only a shell or a template could carry out. The program would
//! get them as arguments, and its exit code 0 would acknowledge a message whose work is not done.

use jetsink_message::record::has_path_in_braces;
use jetsink_sinks_contract::WrittenIn;

/// These programs pass their arguments to a shell, or expand the variables themselves.
const EXPANDING_PROGRAMS: [&str; 2] = ["ssh", "envsubst"];
const MESSAGE_VARIABLES: [&str; 2] = ["$MESSAGE_", "${MESSAGE_"];
const SHELLS: [&str; 9] = [
    "ash", "bash", "csh", "dash", "fish", "ksh", "sh", "tcsh", "zsh",
];
/// An argument of these programs is code, in which braces and `&&` have their own meaning.
const FILTERS: [&str; 8] = ["awk", "gawk", "gojq", "jaq", "jq", "mawk", "sed", "yq"];
/// These take code after `-e`.
const INTERPRETERS: [&str; 3] = ["node", "perl", "ruby"];

/// No text quotes the command, which can contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShellSyntax {
    And,
    Background,
    Assignment,
    Home,
    MessageVariable,
    /// Such as `{payload.id}`, which other settings take as a template.
    Template,
}

impl ShellSyntax {
    /// What keeps the command from working as it is meant.
    pub(crate) fn find(command: &[String], written_in: WrittenIn) -> Option<Self> {
        let (program, arguments) = command.split_first()?;
        if assigned_variable(program).is_some() {
            return Some(Self::Assignment);
        }
        if may_expand_later(command) {
            return None;
        }
        let has_code = has_code(command);
        // Each item of a list in a file is quoted, as it would be for a shell.
        let is_and = |word: &str| {
            word == "&&" || (written_in == WrittenIn::Flags && !has_code && joins_commands(word))
        };
        let in_word = command.iter().find_map(|word| match word.as_str() {
            "&" => Some(Self::Background),
            word if is_and(word) => Some(Self::And),
            word => contains_any(word, &MESSAGE_VARIABLES).then_some(Self::MessageVariable),
        });
        // jetsink itself expands the `~/` of the program.
        let has_home = arguments.iter().any(|word| word.starts_with("~/"));
        let has_template = !has_code && has_path_in_braces(&command.join(" "));
        in_word
            .or_else(|| has_home.then_some(Self::Home))
            .or_else(|| has_template.then_some(Self::Template))
    }

    /// What is wrong, as the end of a sentence about the command.
    pub(crate) fn problem(self) -> String {
        let syntax = match self {
            Self::And => "&&",
            Self::Background => "the word &",
            Self::Assignment => "a first word NAME=value",
            Self::Home => "an argument with ~/",
            Self::MessageVariable => "a variable $MESSAGE_…",
            Self::Template => {
                return "has a template such as {payload.name}, which it would get as plain text; the \
                        payload is on its standard input"
                    .to_owned();
            }
        };
        format!("has {syntax}, which only a shell understands, and no shell reads it")
    }

    pub(crate) fn remedy(self, written_in: WrittenIn) -> String {
        let example = match self {
            Self::And => "./store.sh && ./notify.sh",
            Self::Background => "./store.sh",
            Self::Assignment => "NAME=value ./store.sh",
            Self::Home => "./store.sh ~/out",
            Self::MessageVariable => r#"./store.sh "$MESSAGE_SUBJECT""#,
            Self::Template => r#"./store.sh "$(jq -r .name)" "$MESSAGE_SUBJECT""#,
        };
        let setting = match written_in {
            WrittenIn::Flags => "--to 'command:sh handle.sh'",
            WrittenIn::File => r#"command = ["sh", "handle.sh"]"#,
        };
        format!(
            "put the line into a script, such as handle.sh with:\n  {example}\nand use {setting}"
        )
    }
}

/// The warning for words after `command:` that look expanded, but that the program may want as text,
/// or expand itself.
pub(super) fn doubt(command: &[String]) -> Option<String> {
    let has = |test: fn(&str) -> bool| command.iter().any(|word| test(word));
    let has_shell_syntax = if may_expand_later(command) {
        let expands = runs_any(command, &SHELLS) || runs_any(command, &EXPANDING_PROGRAMS);
        // Even `sh -c` reads only the next word as its script.
        (has(|word| word == "&&") && !runs_any(command, &["ssh"]))
            || (has(|word| contains_any(word, &MESSAGE_VARIABLES)) && !expands)
    } else {
        has(|word| word.starts_with('$'))
    };
    let is_doubtful = has_shell_syntax || has_path_in_braces(&command.join(" "));
    (is_doubtful && ShellSyntax::find(command, WrittenIn::Flags).is_none()).then(|| {
        "--to has &&, $ or braces that only a shell understands, or a template, and the command gets them \
         as plain text. To have them expanded, put the line into a script"
            .to_owned()
    })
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

fn joins_commands(word: &str) -> bool {
    word.contains("&&") && !word.contains("://")
}

fn has_code(command: &[String]) -> bool {
    runs_any(command, &FILTERS)
        || (runs_any(command, &INTERPRETERS) && command.iter().any(|word| word == "-e"))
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
    use super::ShellSyntax::{And, Assignment, Background, Home, MessageVariable, Template};
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn words_that_no_later_program_can_expand_are_found() {
        for (line, expected) in [
            ("sh a.sh && touch b", And),
            ("./a.sh x&& ./b.sh", And),
            ("./a.sh&&./b.sh", And),
            ("./a.sh $HOME && ./b.sh", And),
            ("jq . && ./b.sh", And),
            ("./a.sh &", Background),
            ("TOKEN=x ssh host", Assignment),
            ("touch seen.$MESSAGE_SEQUENCE", MessageVariable),
            ("curl http://h/${MESSAGE_SUBJECT}", MessageVariable),
            ("./a.sh ~/out", Home),
            ("./record {payload.src}", Template),
            ("./record {{payload.src}}", Template),
            ("./record { payload.src }", Template),
            ("node record.js {subject}", Template),
            ("tee {tokens[1]}.log", Template),
            ("tee {timestamp:%Y}.log", Template),
        ] {
            let found = ShellSyntax::find(&words(line), WrittenIn::Flags);
            assert_eq!(found, Some(expected), "{line}");
            assert_eq!(doubt(&words(line)), None, "{line}");
        }
    }

    #[test]
    fn words_that_a_program_can_want_pass() {
        for (line, is_doubtful) in [
            ("./a.sh -c conf && ./b.sh", true),
            ("./a.sh $HOME", true),
            ("ssh host record {payload.src}", true),
            ("jq {subject}", true),
            ("./a.sh -c conf $MESSAGE_SUBJECT", true),
            ("flock a -c ./$MESSAGE_STREAM", true),
            ("flock a /bin/sh -c ./$MESSAGE_STREAM", false),
            ("jq -c {payload:.}", false),
            ("awk NF&&NR{print}", false),
            ("xargs -I{} touch {}", false),
            ("./a.sh --labels={stream:1}", false),
            ("curl http://h/?a=1&&b=$2", false),
            ("env TOKEN=x ./a.sh", false),
            ("./a=b.sh", false),
            ("~/bin/a.sh host:~/out", false),
            ("/usr/bin/ssh host a ~/out && b", false),
            ("timeout 5 envsubst $MESSAGE_SUBJECT", false),
            ("sh -c ~/on_$MESSAGE_STREAM", false),
            ("bash -ec ./on_$MESSAGE_STREAM", false),
        ] {
            let found = ShellSyntax::find(&words(line), WrittenIn::Flags);
            assert_eq!(found, None, "{line}");
            assert_eq!(doubt(&words(line)).is_some(), is_doubtful, "{line}");
        }
    }

    #[test]
    fn an_item_in_a_file_can_have_json_or_code() {
        for (command, expected) in [
            (&["curl", "-d", r#"{"subject": {"payload": 1}}"#][..], None),
            (&["grep", "a&&b"], None),
            (&["node", "-e", "store({subject})"], None),
            (&["sh", "-c", "a && b ~/out"], None),
            (&["./a.sh", "&&", "./b.sh"], Some(And)),
            (&["notify-send", "Order {payload.id}"], Some(Template)),
        ] {
            let command = Vec::from_iter(command.iter().map(ToString::to_string));
            let found = ShellSyntax::find(&command, WrittenIn::File);
            assert_eq!(found, expected, "{command:?}");
        }
    }
}
