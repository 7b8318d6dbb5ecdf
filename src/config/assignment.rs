//! One setting that a variable or a flag gives as text. The kind of the key says how the text is
//! read, so a durable named `123` stays a text.

use std::net::Ipv6Addr;
use std::path::Path;

use jetsink_base::secret::Secret;
use jetsink_base::value::InvalidValue;
use serde_json::Value;

use super::keys::{Kind, Table};
use super::problem::Place;
use super::written::Findings;
use super::{document, inspect};

/// The key under which a list or a table is given to the parsers of documents.
const ROOT: &str = "value";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub place: Place,
    /// The key, or an entry of a map: `delivery.batch_size`, `sink.NAME.columns.total`.
    pub path: String,
    pub text: Secret,
}

/// What a path names.
pub(super) struct Target<'a> {
    /// The path of the key.
    pub(super) key: &'a str,
    /// The name of one entry, if the key is a map.
    pub(super) entry: Option<&'a str>,
    /// The kind of the entry, or else of the key.
    pub(super) kind: &'a Kind,
}

/// The value of an assignment.
pub(super) struct Parsed {
    pub(super) value: Value,
    /// The paths within the value, such as `[0].keep` or `.total`, in their written order.
    pub(super) inner_paths: Vec<String>,
}

impl Assignment {
    pub fn of_flag(flag: &'static str, path: impl Into<String>, text: &str) -> Self {
        Self {
            place: Place::Flag(flag),
            path: path.into(),
            text: Secret::new(text.to_owned()),
        }
    }

    /// `None` for an empty variable, unless an empty value has a meaning for its key.
    pub(super) fn parse(&self, kind: &Kind) -> Result<Option<Parsed>, InvalidValue> {
        let text = self.text.expose();
        let is_variable = matches!(self.place, Place::Environment(_));
        if is_variable && text.is_empty() && !self.can_be_empty(kind) {
            return Ok(None);
        }
        let plain = |value: Value| Parsed {
            value,
            inner_paths: Vec::new(),
        };
        let parsed = match kind {
            Kind::Text(_)
            | Kind::Choice(_)
            | Kind::Boolean
            | Kind::Integer(_)
            | Kind::Number(_) => plain(text.into()),
            Kind::ShortOrLong { .. } | Kind::Anything => structure(text)
                .filter(|parsed| parsed.value.is_object())
                .unwrap_or_else(|| plain(text.into())),
            Kind::List(member) if !matches!(**member, Kind::Table(_)) => {
                match structure(text).filter(|parsed| parsed.value.is_array()) {
                    Some(parsed) => parsed,
                    // The commas of an SQL statement separate no members.
                    None if matches!(**member, Kind::ShortOrLong { .. }) => {
                        plain(vec![text].into())
                    }
                    None => plain(members(text)?.into()),
                }
            }
            Kind::List(_) => structure(text).ok_or_else(|| {
                InvalidValue::new(
                    "is not a list of tables",
                    "write it as TOML or JSON: [{ key = \"value\" }]",
                )
            })?,
            Kind::Map(_) => structure(text).ok_or_else(|| {
                InvalidValue::new(
                    "is not a table",
                    "write it as TOML or JSON, { name = \"value\" }, or set one of its keys",
                )
            })?,
            Kind::Table(_) => return Err(InvalidValue::new("is a section", "set one of its keys")),
        };
        Ok(Some(parsed))
    }

    fn can_be_empty(&self, kind: &Kind) -> bool {
        if let Kind::List(member) = kind {
            return matches!(**member, Kind::Text(_) | Kind::Choice(_))
                && self.path != "nats.servers";
        }
        matches!(kind, Kind::Text(_)) && inspect::leaf(&"".into(), kind).is_ok()
    }
}

impl<'a> Target<'a> {
    /// `None` for an unknown key.
    pub(super) fn find(root: &'a Table, path: &'a str) -> Option<Self> {
        let (mut table, mut rest) = (root, path);
        while let Some((name, below)) = rest.split_once('.') {
            let kind = &table.get(name)?.kind;
            if let Kind::Map(kind) = kind {
                let key = path.strip_suffix(below)?.strip_suffix('.')?;
                // An entry with options is set as a whole.
                let is_whole = matches!(**kind, Kind::Text(_)) || !below.contains('.');
                return is_whole.then_some(Self {
                    key,
                    entry: Some(below),
                    kind,
                });
            }
            let Kind::Table(inner) = kind else {
                return None;
            };
            (table, rest) = (inner, below);
        }
        Some(Self {
            key: path,
            entry: None,
            kind: &table.get(rest)?.kind,
        })
    }
}

/// A list or a table in JSON or TOML.
fn structure(text: &str) -> Option<Parsed> {
    let text = text.trim();
    if !text.starts_with(['[', '{']) {
        return None;
    }
    let documents = [
        ("value.json", format!("{{\"{ROOT}\": {text}}}")),
        ("value.toml", format!("{ROOT} = {text}")),
    ];
    documents.into_iter().find_map(|(name, text)| {
        let mut findings = Findings::default();
        let mut written = document::parse(&text, Path::new(name), &mut findings);
        let value = written.tree.remove(ROOT)?;
        let inner_paths = written
            .paths_in_order()
            .into_iter()
            .filter_map(|path| path.strip_prefix(ROOT))
            .filter(|path| !path.is_empty())
            .map(str::to_owned)
            .collect();
        (findings.problems.is_empty() && written.tree.is_empty())
            .then_some(Parsed { value, inner_paths })
    })
}

/// Members between commas. They can stand in brackets, since a shell removes their quotes.
fn members(text: &str) -> Result<Vec<&str>, InvalidValue> {
    let mut text = text.trim();
    let begins_with_address = |rest: &str| {
        rest.split_once(']')
            .is_some_and(|(host, _)| host.parse::<Ipv6Addr>().is_ok())
    };
    if let Some(rest) = text
        .strip_prefix('[')
        .filter(|rest| !begins_with_address(rest))
    {
        let inner = rest
            .strip_suffix(']')
            .filter(|inner| !inner.contains(['"', '\'']));
        text = inner.ok_or_else(|| {
            InvalidValue::new("is not a valid list", "write a,b or [\"a\", \"b\"]")
        })?;
    }
    if text.is_empty() {
        return Ok(Vec::new());
    }
    Ok(text.split(',').map(str::trim).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::keys;

    fn value(path: &str, text: &str) -> Result<Option<Value>, InvalidValue> {
        let variable = Assignment {
            place: Place::Environment("X".into()),
            ..Assignment::of_flag("", path, text)
        };
        let parsed = variable.parse(Target::find(keys::table(), path).unwrap().kind)?;
        Ok(parsed.map(|parsed| parsed.value))
    }

    #[test]
    fn a_list_has_the_same_members_in_each_spelling() {
        let key = "dead_letter.redact_headers";
        for text in ["A, B", r#"["A", "B"]"#, "['A', 'B',]", "[A,B]"] {
            assert_eq!(value(key, text), Ok(Some(json!(["A", "B"]))), "{text}");
        }
        assert!(value(key, r#"["A", "B""#).is_err());
        assert_eq!(value("nats.servers", "[::1]"), Ok(Some(json!(["[::1]"]))));
    }

    #[test]
    fn an_empty_variable_is_unset_unless_its_key_can_be_empty() {
        for key in [
            "nats.servers",
            "nats.user",
            "delivery.batch_size",
            "transform.rules",
        ] {
            assert_eq!(value(key, ""), Ok(None), "{key}");
        }
        assert_eq!(value("dead_letter.redact_headers", ""), Ok(Some(json!([]))));
    }
}
