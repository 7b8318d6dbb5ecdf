//! The setting `fields`: values that are added to each document.

use std::collections::BTreeMap;

use jetsink_base::time::{self, Unit};
use jetsink_base::value::Checks;
use jetsink_message::expression::Expression;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::document::TIME_FIELD;

const DEFAULT_TYPE: &str = "keyword";

/// A value that is added to each document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SearchField")]
pub(super) struct Field {
    /// The field path or expression of the value.
    pub(super) from: Expression,
    /// Its type in the mapping, such as `keyword`, `text`, `long`, `double`, `date` or `ip`. With
    /// `unit` or `format` the default is `date`.
    #[serde(rename = "type", default, serialize_with = "serialize_type")]
    #[schemars(with = "String")]
    kind: Option<String>,
    /// A number is a time since 1970 in this unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unit: Option<Unit>,
    /// How a time is written, as a format of strftime such as `%d.%m.%Y %H:%M`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) format: Option<String>,
}

fn serialize_type<S: Serializer>(kind: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.as_deref().unwrap_or(DEFAULT_TYPE))
}

impl Field {
    /// Whether `unit` or `format` says that the value is a time.
    pub(super) const fn is_time(&self) -> bool {
        self.unit.is_some() || self.format.is_some()
    }

    /// The type that `type` names, or that `unit` or `format` implies.
    pub(super) fn declared_type(&self) -> Option<&str> {
        let implied = self.is_time().then_some("date");
        self.kind.as_deref().or(implied)
    }

    /// The type that jetsink gives the field in a mapping.
    pub(super) fn mapped_type(&self) -> &str {
        self.declared_type().unwrap_or(DEFAULT_TYPE)
    }

    fn check_time(&mut self, name: &str, checks: &mut Checks<'_>) {
        if !self.is_time() {
            return;
        }
        // `show-config` shows the implied type.
        self.kind = Some(self.mapped_type().to_owned());
        if !matches!(self.mapped_type(), "date" | "date_nanos") {
            let what = format!("{name} has a unit or a format, but its type is not a date type");
            checks.refuse("fields", what, "write type = \"date\" or \"date_nanos\"");
        }
        if !self.format.as_deref().is_none_or(time::is_format) {
            checks.refuse(
                "fields",
                format!("the format of {name} does not describe a complete date, or has a zone name (%Z)"),
                "write a strftime format such as \"%d.%m.%Y %H:%M\"; for a number, set unit",
            );
        }
    }
}

/// Finds the mistakes in `fields`. `is_reserved` says whether jetsink writes a name itself.
pub(super) fn check(
    fields: &mut BTreeMap<String, Field>,
    is_reserved: impl Fn(&str) -> bool,
    checks: &mut Checks<'_>,
) {
    for name in fields.keys().filter(|name| *name != TIME_FIELD) {
        let outermost = name.split('.').next().unwrap_or_default();
        let parent = parents(name).find(|parent| fields.contains_key(*parent));
        if is_reserved(outermost) {
            let what = format!("jetsink writes the field {outermost} itself");
            checks.refuse("fields", what, "give your field another name");
        } else if !is_name(name) {
            checks.refuse(
                "fields",
                "has a name that is not allowed",
                "begin it with a letter, and use only letters, digits, _ and -, with single dots \
                 between its parts",
            );
        } else if let Some(parent) = parent {
            let what = format!("{parent} is both a value and the object that contains {name}");
            checks.refuse("fields", what, "rename one of the two fields");
        }
    }
    for (name, field) in fields {
        field.check_time(name, checks);
    }
}

/// The objects that contain a field, the outermost first: `a` and `a.b` for `a.b.c`.
fn parents(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('.')
        .filter_map(|(position, _)| name.get(..position))
}

fn is_name(name: &str) -> bool {
    let is_allowed = |sign: char| sign.is_alphanumeric() || "_-".contains(sign);
    name.starts_with(char::is_alphabetic)
        && name
            .split('.')
            .all(|part| !part.is_empty() && part.chars().all(is_allowed))
}
