//! The command line, the variables and the input of the program for one message. Nothing is started.

use std::path::Path;

use jetsink_base::error::chain;
use jetsink_base::secret::REDACTED;
use jetsink_base::text::shell_word;
use jetsink_disposition::Refusal;
use jetsink_message::record::Record;
use jetsink_sinks_contract::SinkInput;
use jetsink_sinks_kit::masking::{hints_at_credential, is_ordinary};

use super::each_message::{check_message, message_variables};
use super::launch::{Environment, PASSED_TO_COMMANDS};
use super::protocol;
use super::settings::ExecSettings;

pub(super) fn input(settings: &ExecSettings, record: &Record) -> Result<SinkInput, Refusal> {
    let mut input = SinkInput::default();
    input.add("command", command_line(settings));
    add_configured_variables(settings, &mut input);
    if settings.each_message {
        check_message(record, settings.payload_mode)?;
        for (name, value) in message_variables(record) {
            input.add("variable", format!("{name}={value}"));
        }
        input.add("input", &record.payload);
    } else {
        let mut lines = protocol::header(1, 1).into_bytes();
        settings.encoder().write_record(record, &mut lines)?;
        input.add("input", lines);
    }
    Ok(input)
}

fn add_configured_variables(settings: &ExecSettings, input: &mut SinkInput) {
    let environment = match Environment::read(settings) {
        Ok(environment) => environment,
        Err(error) => {
            let cause = chain(&error);
            return input.add_note(&format!("the configured variables are left out: {cause}"));
        }
    };
    for (name, value) in &environment.variables {
        let value = value.to_string_lossy();
        let is_shown = if settings.environment.contains_key(name) {
            !hints_at_credential(name) && is_harmless(&value)
        } else {
            PASSED_TO_COMMANDS.contains(&name.as_str())
                && !settings.secret_environment.contains_key(name)
        };
        let value = if is_shown { &*value } else { REDACTED };
        input.add("variable", format!("{name}={value}"));
    }
}

fn command_line(settings: &ExecSettings) -> String {
    let mut line = shell_word(&settings.shown_program());
    let mut previous = "";
    for argument in settings.command.iter().skip(1) {
        // An argument can be a whole script, as after `sh -c`.
        let mut words = Vec::new();
        for word in argument.split(' ') {
            words.push(shown_word(word, previous));
            previous = word;
        }
        let shown = words.join(" ");
        let shown = if shown == REDACTED {
            shown
        } else {
            shell_word(&shown)
        };
        line.push_str(&format!(" {shown}"));
    }
    line
}

fn shown_word(word: &str, previous: &str) -> String {
    if announces_credential(previous) && !word.starts_with('-') {
        return REDACTED.to_owned();
    }
    match word.split_once('=') {
        Some((name, value))
            if is_harmless(name) || name.chars().all(is_in_variable_name) && value.len() > 1 =>
        {
            let is_shown = !hints_at_credential(name) && is_harmless(value);
            format!("{name}={}", if is_shown { value } else { REDACTED })
        }
        Some(_) | None if is_harmless(word) => word.to_owned(),
        Some(_) | None => REDACTED.to_owned(),
    }
}

const fn is_in_variable_name(sign: char) -> bool {
    sign.is_ascii_uppercase() || sign == '_'
}

/// `--password`, `Authorization:`, `Bearer`, or curl's flag for a user with a password.
fn announces_credential(word: &str) -> bool {
    let is_label = word.starts_with('-') && !word.contains('=') || word.ends_with(':');
    is_label && hints_at_credential(word) || ["Bearer", "-u", "--user"].contains(&word)
}

/// Ordinary words, the name of a file, or a reference to a variable.
fn is_harmless(word: &str) -> bool {
    let variable = word.trim_matches(['"', '\'']).strip_prefix('$');
    is_ordinary(word)
        || Path::new(word).exists()
        || variable.is_some_and(|name| name.chars().all(is_in_variable_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_keeps_its_words_and_loses_its_credentials() {
        for (command, shown) in [
            (&["sh", "handle.sh", "-v"][..], "sh handle.sh -v"),
            (
                &["sh", "-c", "echo \"$MESSAGE_SUBJECT\" >>log"],
                "sh -c 'echo \"$MESSAGE_SUBJECT\" >>log'",
            ),
            (
                &["load", "--password", "open", "--db", "shop"],
                "load --password [redacted] --db shop",
            ),
            (
                &["load", "--token=open", "shop"],
                "load '--token=[redacted]' shop",
            ),
            (
                &["env", "DB_PASSWORD=open", "REGION=north"],
                "env 'DB_PASSWORD=[redacted]' 'REGION=north'",
            ),
            (
                &["curl", "-H", "Authorization: Bearer open"],
                "curl -H 'Authorization: [redacted] [redacted]'",
            ),
            (&["curl", "-u", "ada:open"], "curl -u [redacted]"),
            (&["psql", "postgres://ada:open@db/shop"], "psql [redacted]"),
            (&["load", "x9Kq2mZ7vB4n"], "load [redacted]"),
        ] {
            let settings = ExecSettings {
                command: command.iter().map(|word| (*word).to_owned()).collect(),
                ..ExecSettings::default()
            };
            assert_eq!(command_line(&settings), shown);
        }
    }
}
