//! Adds the settings of variables and flags to a document, so that its file does the same without
//! them. A secret stays in a variable.

use jetsink_base::text::on_one_line;
use jetsink_config::{self as config, Override, Place};
use toml::Value;

use super::Document;
use super::check::NAME;
use super::section::Section;
use crate::setup::columns::Setting;

pub const HEADER_FLAG: &str = "--header";

/// The variable for the headers of `--header`, in a file.
const HEADERS_VARIABLE: &str = "WEBHOOK_HEADERS";
/// The variable for a secret `delete_url`, without which the sink does not start.
const DELETE_URL_VARIABLE: &str = "WEBHOOK_DELETE_URL";

impl Document {
    pub fn with_overrides(mut self) -> Self {
        let mut overrides = self.environment.overrides();
        // A secret header must see whether `headers_file` is set.
        overrides.sort_by_key(|given| given.is_secret);
        for given in overrides {
            let (name, key) = section_and_key(&given.key);
            let section = self.section(name);
            for other in config::other_sources_of_secret(&given.key) {
                section.remove(section_and_key(&other).1);
            }
            let value = Value::try_from(&given.value).ok();
            match (value.filter(|_| !given.is_secret), &given.entry) {
                (Some(value), None) => section.set(NAME, key, value),
                (Some(value), Some(entry)) => {
                    let mut setting = Setting::new(key, value);
                    setting.key.push(entry.clone());
                    section.add(setting);
                }
                (None, _) => name_variable(section, key, &given),
            }
        }
        self
    }

    /// The whole paths of the settings that variables give, and that no flag replaces.
    pub(crate) fn keys_of_variables(&self) -> Vec<String> {
        let overrides = self.environment.overrides().into_iter();
        let of_variables = overrides.filter(|given| matches!(given.place, Place::Environment(_)));
        let path = |given: Override| match given.entry {
            Some(entry) => format!("{}.{entry}", given.key),
            None => given.key,
        };
        of_variables.map(path).collect()
    }

    /// The first of these keys that a flag or a variable sets.
    pub fn overridden(&self, keys: &[String]) -> Option<String> {
        let overrides = self.environment.overrides().into_iter();
        overrides
            .map(|given| given.key)
            .find(|key| keys.contains(key))
    }
}

/// Names a variable in place of a secret.
fn name_variable(section: &mut Section, key: &str, secret: &Override) {
    if config::is_delete_url(&secret.key) {
        return section.set(NAME, "delete_url_env", DELETE_URL_VARIABLE);
    }
    let is_fixed_header = secret.place == Place::Flag(HEADER_FLAG)
        && secret
            .value
            .as_str()
            .is_some_and(|value| !value.contains('{'));
    if is_fixed_header && reads_headers_variable(section) {
        let name = secret.entry.as_deref().unwrap_or_default();
        return section.comment(&format!(
            "{HEADERS_VARIABLE} needs the line `{name}: VALUE`."
        ));
    }
    let parts = key.split('.').chain(secret.entry.as_deref());
    let key: Vec<_> = parts.map(str::to_owned).collect();
    let variable = match &secret.place {
        Place::Environment(name) => name.clone(),
        Place::Flag(_) | Place::File { .. } => {
            config::variable_of(&on_one_line(&format!("{}.{}", section.name, key.join("."))))
        }
    };
    section.leave_out(key, variable);
}

/// Sets `headers_env`, without whose variable the sink does not start. False if the secret headers
/// have another source.
fn reads_headers_variable(section: &mut Section) -> bool {
    let sources = ["headers_file", "headers_env", "headers_credential"];
    if !sources.iter().any(|key| section.has(key)) {
        section.set(HEADER_FLAG, "headers_env", HEADERS_VARIABLE);
    }
    section.variables().any(|name| name == HEADERS_VARIABLE)
}

/// The section of a whole path, and the key within that section.
fn section_and_key(path: &str) -> (&str, &str) {
    // The section of a sink has two names, as in `[sink.TYPE]`.
    let depth = if path.starts_with("sink.") { 2 } else { 1 };
    let dot = path.match_indices('.').take(depth).last();
    let (section, key) = path.split_at(dot.map_or(0, |(index, _)| index));
    (section, key.trim_start_matches('.'))
}
