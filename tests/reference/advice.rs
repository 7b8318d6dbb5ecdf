//! The commands and settings that jetsink's messages name must exist. A message is any string
//! literal of `src/` that has a space, outside the tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use clap::Command;
use clap::error::ErrorKind;
use jetsink_cli as cli;
use regex::Regex;
use serde_json::Value;

/// The settings that messages name for other programs, and for files of test cases.
const FOREIGN_SETTINGS: [&str; 5] = [
    "assume_signed",
    "handshake_first",
    "innodb_flush_log_at_trx_commit",
    "is_write_index",
    "subject_delete_marker_ttl",
];
/// Stands for a value that is filled in at run time.
const PLACEHOLDER: &str = "VALUE";

static SCHEMA: LazyLock<Value> = LazyLock::new(jetsink_config::schema);
static MESSAGES: LazyLock<Vec<(PathBuf, String)>> = LazyLock::new(messages);

fn source_files(path: &Path) -> Vec<PathBuf> {
    if path
        .file_stem()
        .unwrap()
        .to_str()
        .unwrap()
        .ends_with("tests")
    {
        return Vec::new();
    }
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries
            .flat_map(|entry| source_files(&entry.unwrap().path()))
            .collect();
    }
    let is_rust = path.extension().is_some_and(|extension| extension == "rs");
    Vec::from_iter(is_rust.then(|| path.to_owned()))
}

fn messages() -> Vec<(PathBuf, String)> {
    // Comments, characters and raw strings are matched only to skip the quotes in them.
    let token = r##"(?s)//[^\n]*|'(?:\\.|[^'\\])'|r#".*?"#|[ (]r"[^"]*"|"((?:\\.|[^"\\])*)""##;
    let token = Regex::new(token).unwrap();
    let continuation = Regex::new(r"\\\n\s*").unwrap();
    let argument = Regex::new(r"\{[a-zA-Z0-9_:?]*\}").unwrap();
    let mut messages = Vec::new();
    for path in source_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        let source = fs::read_to_string(&path).unwrap();
        let code = source.split("\nmod tests {").next().unwrap();
        for literal in token.captures_iter(code).filter_map(|found| found.get(1)) {
            let text = continuation.replace_all(literal.as_str(), "");
            let text = argument
                .replace_all(&text, PLACEHOLDER)
                .replace("\\n", "\n");
            if text.contains(' ') {
                messages.push((path.clone(), text.replace("\\\"", "\"")));
            }
        }
    }
    messages
}

/// The words after each `jetsink`, up to the end of the clause.
fn clauses(message: &str) -> Vec<Vec<&str>> {
    static END: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[\n`;)]|[.,:]( |\n|$)").unwrap());
    let rests = message.split("jetsink ").skip(1);
    rests
        .map(|rest| END.split(rest).next().unwrap().split_whitespace().collect())
        .collect()
}

/// Parses the command with which a clause begins. Returns false if the clause is only prose.
fn parse_command(root: &mut Command, clause: &[&str]) -> Result<bool, String> {
    let mut words = clause.iter().copied().peekable();
    let mut line = vec!["jetsink"];
    let mut command = &*root;
    while command.has_subcommands()
        && let Some(word) = words.next()
    {
        let is_prose = line.len() == 1
            && (word == "with" || words.peek().is_none_or(|next| !next.starts_with('-')));
        command = match command.find_subcommand(word) {
            Some(subcommand) => subcommand,
            None if is_prose || is_placeholder(word) => return Ok(false),
            None => return Err(format!("there is no command {word}")),
        };
        line.push(word);
    }
    while let Some(word) = words.next_if(|word| word.starts_with('-') || is_placeholder(word)) {
        let flag = command.get_arguments().find(|flag| {
            let mut names = flag
                .get_long()
                .into_iter()
                .chain(flag.get_all_aliases().unwrap_or_default());
            names.any(|name| word == format!("--{name}"))
                || flag
                    .get_short()
                    .is_some_and(|name| word == format!("-{name}"))
        });
        line.push(word);
        if flag.is_some_and(|flag| flag.get_action().takes_values()) {
            line.push(words.next().unwrap_or(PLACEHOLDER));
        }
    }
    let line = line.iter().map(|word| {
        if is_placeholder(word) {
            "1"
        } else {
            word.trim_matches('\'')
        }
    });
    // A sentence can name a command with only the flags that matter.
    let incomplete = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::MissingSubcommand,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ErrorKind::DisplayHelp,
    ];
    match root.try_get_matches_from_mut(line) {
        Err(error) if !incomplete.contains(&error.kind()) => Err(error.to_string()),
        Ok(_) | Err(_) => Ok(true),
    }
}

fn is_placeholder(word: &str) -> bool {
    word.chars()
        .all(|sign| sign.is_ascii_uppercase() || sign == '.')
}

/// The paths of settings in a message, and the single keys that it says to set.
fn settings(message: &str) -> Vec<&str> {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?:^|[ \n(`\[])([a-z_]+(?:\.\w+(?:\[\w+\])?)+)|(?:[Ss]et|setting) ([a-z]+_\w+)(?:[^.\w]|$)").unwrap()
    });
    let names = NAME
        .captures_iter(message)
        .map(|found| found.extract::<1>().1[0]);
    names
        .filter(|name| match name.split_once('.') {
            Some((section, _)) => SCHEMA["properties"].get(section).is_some(),
            None => !FOREIGN_SETTINGS.contains(name),
        })
        .collect()
}

fn is_setting(name: &str) -> bool {
    static TEXT: LazyLock<String> = LazyLock::new(|| SCHEMA.to_string());
    if !name.contains('.') {
        return TEXT.contains(&format!("\"{name}\":"));
    }
    let path: Vec<_> = name
        .split('.')
        .map(|key| key.split('[').next().unwrap())
        .collect();
    has_path(&SCHEMA, &path)
}

fn has_path(schema: &Value, path: &[&str]) -> bool {
    let Some((key, rest)) = path.split_first() else {
        return schema.is_object();
    };
    let properties = schema["properties"].as_object().into_iter().flatten();
    let mut children = properties
        .filter(|(name, _)| name == key || key.contains(PLACEHOLDER))
        // The custom sink takes any key.
        .filter(|(name, _)| *name != "custom" || !key.contains(PLACEHOLDER))
        .map(|(_, child)| child)
        .chain(schema.get("additionalProperties"));
    let mut forms = schema["anyOf"]
        .as_array()
        .into_iter()
        .flatten()
        .chain(schema.get("items"));
    children.any(|child| has_path(child, rest)) || forms.any(|form| has_path(form, path))
}

#[test]
fn each_command_in_a_message_parses() {
    let mut root = cli::definition();
    let mut commands = 0;
    let mut wrong = Vec::new();
    // The examples of the help are whole lines for a shell, and have a test of their own.
    for (path, message) in MESSAGES
        .iter()
        .filter(|(path, _)| !path.ends_with("cli/examples.rs"))
    {
        for clause in clauses(message) {
            match parse_command(&mut root, &clause) {
                Ok(is_command) => commands += usize::from(is_command),
                Err(error) => wrong.push(format!("{}: {message}\n{error}", path.display())),
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(commands > 100, "only {commands} commands were found");
}

#[test]
fn each_setting_in_a_message_exists() {
    let mut named = Vec::new();
    for (path, message) in MESSAGES.iter() {
        // The import names the keys of the other program.
        if !path.iter().any(|part| part == "config_import") {
            named.extend(settings(message).into_iter().map(|name| (path, name)));
        }
    }
    assert!(
        named.len() > 200,
        "only {} settings were found",
        named.len()
    );
    named.retain(|(_, name)| !is_setting(name));
    assert!(named.is_empty(), "{named:#?}");
}

#[test]
fn wrong_advice_is_found() {
    for message in [
        "run jetsink dlq lst",
        "run jetsink redrive --all",
        "jetsink init --stream NAME --until-end writes a file",
        "use `jetsink keygen --algorithm rot13`.",
    ] {
        assert!(
            parse_command(&mut cli::definition(), &clauses(message)[0]).is_err(),
            "{message}"
        );
    }
    for message in [
        "raise delivery.retry.limits.",
        "set add_column = true",
        "see sink.VALUE.tabel",
    ] {
        assert!(!is_setting(settings(message)[0]), "{message}");
    }
}
