//! Files are often written on one machine and run on another. This says what ties them to the
//! first, and how to repeat `init` once they are adapted to the second.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::{Loaded, Origin, variable_of};
use serde_json::Value;

/// The beginnings of the keys that choose the server and the account.
const ACCOUNT_KEYS: [&str; 11] = [
    "nats.api_prefix",
    "nats.context",
    "nats.credentials_",
    "nats.domain",
    "nats.nkey_seed_",
    "nats.password_",
    "nats.servers",
    "nats.tls.certificate_file",
    "nats.tls.key_file",
    "nats.token_",
    "nats.user",
];

/// Returns a note for each context and each path in a configuration.
pub fn dependencies(loaded: &Loaded) -> Vec<String> {
    let mut notes = Vec::new();
    for (key, value) in written_texts(loaded) {
        let name = key.rsplit('.').next().unwrap_or_default();
        if name == "context" {
            notes.push(format!(
                "Note: {key} names the context {value} of the nats command, which a service does not have. For a \
                 service, name the server and the credentials instead, for example with --server and --creds."
            ));
        } else if is_path(name, &value) {
            notes.push(format!(
                "Note: {value} ({key}) is a path on this machine. A service needs access to the same path."
            ));
        }
    }
    notes
}

fn is_path(name: &str, value: &str) -> bool {
    name.ends_with("_file")
        || ["directory", "path"].contains(&name)
        || ["file:/", "sqlite:"]
            .iter()
            .any(|scheme| value.starts_with(scheme))
}

/// Lines with the keys in which the account of the files differs from that of the command, and with
/// the remedy.
pub fn differences(files: &Loaded, command: &Loaded) -> String {
    let in_files = written_texts(files);
    let in_command = written_texts(command);
    let mut keys: BTreeSet<_> = in_files.keys().chain(in_command.keys()).copied().collect();
    keys.retain(|key| {
        ACCOUNT_KEYS.iter().any(|start| key.starts_with(start))
            && in_files.get(key) != in_command.get(key)
    });
    let shown = |value: Option<&String>| {
        value.map_or_else(|| "not set".to_owned(), |value| on_one_line(value))
    };
    let mut text = String::new();
    let mut variables = Vec::new();
    for key in keys {
        let asked = in_command.get(key);
        text += &format!(
            "  {key} is {} in the files, and {} in this command\n",
            shown(in_files.get(key)),
            shown(asked)
        );
        variables.extend(asked.map(|value| format!("{}={}", variable_of(key), shell_word(value))));
    }
    let remedy = match (in_files.get("nats.context"), in_command.get("nats.context")) {
        (Some(context), _) => format!("with --context {}.", shell_word(context)),
        (None, Some(_)) => "with --server and the credentials, instead of the context.".to_owned(),
        (None, None) if variables.is_empty() => {
            "with the flags for the settings of the files.".to_owned()
        }
        (None, None) => format!(
            "with these variables, which override the files:\n  {}",
            variables.join(" ")
        ),
    };
    format!("{text}If it is the same account, repeat the command {remedy}\n")
}

/// The texts and lists that are set, without secrets, as a variable would have them.
fn written_texts(loaded: &Loaded) -> BTreeMap<&str, String> {
    let entries = loaded.effective.entries().iter();
    let written = entries.filter(|entry| matches!(entry.origin, Origin::Written(_)));
    let texts = written.filter_map(|entry| {
        let value = entry.value.as_ref()?;
        let members = value
            .as_array()
            .map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
        let texts: Option<Vec<_>> = members.iter().map(Value::as_str).collect();
        Some((entry.path.as_str(), texts?.join(",")))
    });
    texts.collect()
}
