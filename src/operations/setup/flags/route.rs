//! The derived name of a durable. It covers the stream, the subjects, the destination, `--where`, the
//! `--key` of a search index, and each `--set` that changes the source or the destination.
//! Two jobs with one durable would each get a part of the messages.
//!
//! Users rely on that name across releases, because another one would deliver the whole stream again.
//! So what this module makes must never change.

use jetsink_base::derived_durable;
use jetsink_config::{Assignment, Environment, Override, Place};
use jetsink_sinks::setting_flags::chooses_destination;
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::{Address, Destination};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{DraftError, document_key};

pub const WHERE_FLAG: &str = "--where";

/// The keys that say which messages a pipeline reads.
const SOURCE_KEYS: [&str; 10] = [
    "consumer.deliver_policy",
    "consumer.filter_subjects",
    "consumer.partitions.count",
    "consumer.start_sequence",
    "consumer.start_time",
    "consumer.stream",
    "nats.api_prefix",
    "nats.context",
    "nats.domain",
    "nats.servers",
];

/// Whether the key chooses the source or the destination.
pub fn changes_route(key: &str) -> bool {
    SOURCE_KEYS.contains(&key) || chooses_destination(key)
}

/// `route` has the [`lines`] of the other flags.
pub fn durable_name(
    stream: &str,
    subjects: &[String],
    sink: &str,
    to: &Destination,
    route: &[String],
) -> String {
    let subjects = subjects.join(" ");
    let mut parts = vec![stream, &subjects, sink, to.identity()];
    parts.extend(route.iter().map(String::as_str));
    derived_durable::name(sink, &Sha256::digest(parts.join("\n")))
}

/// The lines that the name covers, beside the stream, the subjects and `--to`.
pub fn lines(
    assignments: &[Assignment],
    sink: &str,
    to: &Destination,
) -> Result<Vec<String>, DraftError> {
    let mut lines = lines_of_settings(assignments, sink, to)?;
    for assignment in assignments {
        if assignment.place == Place::Flag(WHERE_FLAG) {
            lines.push(format!("where={}", assignment.text.expose()));
        } else if document_key::is_id(assignment) {
            lines.push(format!("key={}", assignment.text.expose()));
        }
    }
    Ok(lines)
}

/// One line for each setting of the source or the destination that differs from `--to`. Variables
/// count only beside such a `--set`, so that commands without one keep their durables.
fn lines_of_settings(
    assignments: &[Assignment],
    sink: &str,
    to: &Destination,
) -> Result<Vec<String>, DraftError> {
    // Another server has durables of its own.
    let counts = |key: &str| changes_route(key) && !key.starts_with("nats.");
    if !assignments
        .iter()
        .any(|assignment| counts(&assignment.path))
    {
        return Ok(Vec::new());
    }
    let mut environment = Environment::of_process();
    environment.flags = assignments.to_vec();
    let mut lines = Vec::new();
    for Override { key, value, .. } in environment.overrides() {
        if !counts(&key) {
            continue;
        }
        let name = key.rsplit('.').next().unwrap_or_default();
        // The URL is in a secret, which can change without a change of the command.
        if name.starts_with("url_") {
            return Err(DraftError::NeedsDurable(key));
        }
        let value = resolved(name, &value);
        let repeats_to = to.keys().into_iter().any(|(given, text)| {
            key == format!("sink.{sink}.{given}") && value == resolved(given, &text.into())
        });
        if !repeats_to {
            lines.push(format!("{key}={value}"));
        }
    }
    lines.sort();
    Ok(lines)
}

/// The value without credentials, with absolute paths and sorted lists.
fn resolved(name: &str, value: &Value) -> Value {
    if let Value::Array(members) = value {
        let mut members: Vec<_> = members
            .iter()
            .map(|member| resolved(name, member))
            .collect();
        // The order of a program's arguments matters.
        if name != "command" {
            members.sort_by_cached_key(ToString::to_string);
        }
        return members.into();
    }
    let Some(text) = value.as_str() else {
        return value.clone();
    };
    let address = Address::new(text, "");
    let normalized = match name {
        "directory" | "path" => address.path().ok(),
        "url" => shorthand::resolve(&address)
            .ok()
            .map(|(_, to)| to.identity().to_owned()),
        "servers" | "nodes" => text
            .rsplit("://")
            .next()
            .and_then(|rest| rest.rsplit('@').next())
            .map(str::to_owned),
        _ => None,
    };
    normalized
        .unwrap_or_else(|| without_credentials(text))
        .into()
}

fn without_credentials(text: &str) -> String {
    match url::Url::parse(text) {
        Ok(url) if url.has_host() => {
            url[url::Position::BeforeHost..url::Position::AfterPath].to_owned()
        }
        Ok(_) | Err(_) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(key: &str, value: &str) -> Vec<String> {
        let (sink, to) = shorthand::resolve(&Address::new("stream:COPY/{subject}", "")).unwrap();
        lines(&[Assignment::of_flag("--set", key, value)], sink, &to).unwrap()
    }

    #[test]
    fn a_name_depends_on_the_route_and_not_on_its_spelling_or_secrets() {
        for servers in ["nats://a:1,nats://b:2", "tls://user:pw@b:2, a:1"] {
            assert_eq!(
                lines_of("sink.nats.servers", servers),
                [r#"sink.nats.servers=["a:1","b:2"]"#]
            );
        }
        assert_eq!(
            lines_of("sink.exec.command", "cp,b,a"),
            [r#"sink.exec.command=["cp","b","a"]"#]
        );
        for (key, value) in [
            ("nats.servers", "a"),
            ("delivery.batch_size", "5"),
            ("transform.where", "payload.a"),
            ("sink.nats.stream", "COPY"),
        ] {
            assert_eq!(lines_of(key, value), [""; 0]);
        }
    }
}
