//! The settings of variables and flags, as `jetsink init` writes them into a file.

use jetsink_base::value::{Form, may_have_secret};
use serde_json::Value;

use super::assignment::{Parsed, Target};
use super::keys::{self, Kind};
use super::written::Findings;
use super::{Environment, Place, effective, spelling};

/// Whether this key has a webhook's URL for deletes. A file that left it out would send its deletes to
/// the URL of the writes, so a secret one is written as `delete_url_env`.
pub fn is_delete_url(key: &str) -> bool {
    key.ends_with(".delete_url")
}

/// A key, or one entry of a map, with its value.
pub struct Override {
    pub place: Place,
    pub key: String,
    pub entry: Option<String>,
    pub value: Value,
    /// Whether the value can be a secret, which no file may get.
    pub is_secret: bool,
}

impl Environment {
    /// The valid overrides that are in effect, in their written order.
    pub fn overrides(&self) -> Vec<Override> {
        let table = keys::table();
        let mut overrides: Vec<Override> = Vec::new();
        for assignment in self.assignments(table, &mut Findings::default()) {
            let Some(target) = Target::find(table, &assignment.path) else {
                continue;
            };
            let Ok(Some(parsed)) = assignment.parse(target.kind) else {
                continue;
            };
            // The last assignment of a key wins. Setting one entry of a map keeps the others.
            overrides.retain(|earlier| {
                let is_other_entry =
                    target.entry.is_some() && earlier.entry.as_deref() != target.entry;
                earlier.key != target.key || is_other_entry
            });
            overrides.extend(split(&assignment.place, &target, &parsed));
        }
        overrides
    }
}

/// Gives each entry of a map an override of its own, which keeps the order of columns.
fn split(place: &Place, target: &Target<'_>, parsed: &Parsed) -> Vec<Override> {
    let new = |entry: Option<&str>, value: &Value, kind: &Kind| {
        let mut value = value.clone();
        let _reported_by_load = spelling::normalize(&mut value, kind);
        Override {
            place: place.clone(),
            key: target.key.to_owned(),
            entry: entry.map(str::to_owned),
            is_secret: match value.as_str().filter(|_| is_delete_url(target.key)) {
                Some(url) => may_have_secret(url),
                // It decides how a body is encoded, so it belongs in the file.
                None if entry.is_some_and(|name| name.eq_ignore_ascii_case("content-type")) => {
                    false
                }
                None => keys::is_header_map(target.key) || is_secret(entry, &value, kind),
            },
            value,
        }
    };
    let Kind::Map(member) = target.kind else {
        return vec![new(target.entry, &parsed.value, target.kind)];
    };
    // `inner_paths` has `.name` for each entry, in the written order. Deeper paths, such as
    // `.name.type`, name no entry, so `get` drops them.
    let names = parsed
        .inner_paths
        .iter()
        .filter_map(|path| path.strip_prefix('.'));
    names
        .filter_map(|name| Some(new(Some(name), parsed.value.get(name)?, member)))
        .collect()
}

fn is_secret(entry: Option<&str>, value: &Value, kind: &Kind) -> bool {
    match (kind.of_value(value), value) {
        (Kind::List(member), Value::Array(members)) => {
            members.iter().any(|value| is_secret(None, value, member))
        }
        (Kind::Text(Form::Server), Value::String(url)) => url.contains(['@', '?']),
        (Kind::Text(Form::Url), Value::String(url)) if is_database_without_password(url) => false,
        (Kind::Table(table), Value::Object(values)) => values.iter().any(|(name, value)| {
            table
                .get(name)
                .is_some_and(|key| is_secret(None, value, &key.kind))
        }),
        (Kind::Text(Form::Template | Form::Line), _) => {
            entry.is_some_and(effective::is_secret_entry)
        }
        // A file without its body would send something else.
        (Kind::Text(Form::BodyExpression), _) => false,
        (Kind::Text(_), _) => effective::redacted(value, kind) != *value,
        _ => false,
    }
}

/// Whether this is a database URL that is safe in a file. `redacted` cannot decide that, because it
/// also hides the user and the options, for `show-config`.
fn is_database_without_password(text: &str) -> bool {
    url::Url::parse(text).is_ok_and(|url| {
        let after_host = &url[url::Position::BeforePath..];
        ["postgres", "postgresql", "mysql", "mariadb"].contains(&url.scheme())
            && url.password().is_none()
            && !after_host.contains('@')
            && !after_host.contains("password")
    })
}
