//! Checks every value before serde reads it, since serde stops at the first mistake and quotes values.
//!
//! A wrong value is reported and removed. So the rest can be read and checked in the same run.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::Path;

use jetsink_base::secret::kind_of;
use jetsink_base::text::counted;
use jetsink_base::value::{Form, InvalidValue};
use jetsink_message::expression::{BodyExpression, Expression, RowExpression};
use jetsink_message::record::{FieldPath, Template};
use jetsink_sinks::SinkTable;
use serde_json::{Map, Value};

use super::keys::{self, Key, Kind, Table, join};
use super::problem::{Problem, printable};
use super::written::{Findings, Places, Written, place_of};
use super::{Place, nearest, spelling, suspicious, variables};

/// The search for a similar key is slow, and a file with more unknown keys is hardly a configuration.
const MAX_LISTED_UNKNOWN_KEYS: usize = 100;

/// Checks what is written. `file` is named in messages about values without a place.
pub(super) fn inspect(written: &mut Written, root: &Table, file: &Path, findings: &mut Findings) {
    let sink = written.sink(root).to_owned();
    let Written { tree, places, .. } = written;
    let mut inspection = Inspection {
        root,
        sink: &sink,
        places,
        file,
        findings,
        unknown_keys: 0,
    };
    inspection.table(tree, root, "");
    inspection.sink_type();
    inspection.unlisted_keys();
}

struct Inspection<'run> {
    root: &'run Table,
    /// The name of the chosen sink.
    sink: &'run str,
    places: &'run Places,
    file: &'run Path,
    findings: &'run mut Findings,
    unknown_keys: usize,
}

impl Inspection<'_> {
    /// Checks a table and removes its invalid values. Returns whether it has all required keys.
    fn table(&mut self, values: &mut Map<String, Value>, table: &Table, parent: &str) -> bool {
        values.retain(|name, value| {
            let path = join(parent, name);
            let Some(key) = table.get(name) else {
                self.unknown_key(&path);
                return false;
            };
            self.value(value, &key.kind, &path)
        });
        self.secrets(values, table, parent);
        let mut is_complete = true;
        for (name, Key { about, .. }) in table.iter().filter(|(_, key)| key.is_required) {
            let path = join(parent, name);
            if !values.contains_key(name) && !self.findings.is_invalid(&path) {
                self.refuse(
                    &path,
                    InvalidValue::new("is missing", format!("write it: {about}")),
                );
            }
            is_complete &= values.contains_key(name);
        }
        is_complete
    }

    fn unknown_key(&mut self, path: &str) {
        self.unknown_keys += 1;
        if self.unknown_keys <= MAX_LISTED_UNKNOWN_KEYS {
            let remedy = nearest::remedy(path, self.root, self.sink);
            self.refuse(path, InvalidValue::new("unknown key", remedy));
        }
    }

    fn unlisted_keys(&mut self) {
        let unlisted = self.unknown_keys.saturating_sub(MAX_LISTED_UNKNOWN_KEYS);
        if unlisted > 0 {
            self.findings.problems.push(Problem {
                place: Place::File {
                    path: self.file.to_path_buf(),
                    line: None,
                },
                key: None,
                what: format!("has {}", counted(unlisted, "more unknown key")),
                remedy: "check that it is the right file".into(),
            });
        }
    }

    /// Reports a forgotten `sink.type`: there are settings for a sink, but none for the default
    /// sink.
    fn sink_type(&mut self) {
        let Some(Kind::Table(sink)) = self.root.get("sink").map(|key| &key.kind) else {
            return;
        };
        let is_written = |name: &&String| {
            let path = join("sink", name);
            let inner = format!("{path}.");
            self.places
                .keys()
                .any(|written| *written == path || written.starts_with(&inner))
        };
        let written: Vec<_> = sink.keys().filter(is_written).collect();
        let default = keys::default_sink(self.root);
        if let Some(first) = written.first()
            && !written
                .iter()
                .any(|name| *name == "type" || *name == default)
        {
            let invalid = InvalidValue::new(
                "is missing",
                format!("write type = \"{first}\" to use the settings in sink.{first}"),
            );
            let place = place_of(self.places, self.file, &join("sink", first));
            self.findings.refuse(place, "sink.type", invalid);
        }
    }

    /// A secret has one place: a file, a variable or a credential.
    fn secrets(&mut self, values: &Map<String, Value>, table: &Table, parent: &str) {
        for secret in table
            .keys()
            .filter_map(|name| name.strip_suffix("_credential"))
        {
            let names = ["file", "env", "credential"].map(|place| format!("{secret}_{place}"));
            let given = names
                .iter()
                .filter(|name| values.contains_key(*name))
                .map(|name| join(parent, name));
            let given = given.collect::<Vec<_>>();
            if let [first, _, ..] = &given[..] {
                let what = format!(
                    "more than one place for the {}: {}",
                    secret.replace('_', " "),
                    given.join(", ")
                );
                self.refuse(first, InvalidValue::new(what, "keep one of them"));
            }
        }
    }

    /// Checks a value. Returns false if jetsink must leave the value out.
    fn value(&mut self, value: &mut Value, kind: &Kind, path: &str) -> bool {
        let kind = kind.of_value(value);
        if let Some(warning) = spelling::normalize(value, kind) {
            self.warn(path, &warning);
        }
        if let (Kind::Text(form), Value::String(text)) = (kind, &*value) {
            let form = self.form_of(path, *form);
            let is_of_chosen_sink = path.split('.').take(2).eq(["sink", self.sink]);
            let is_in_use = is_of_chosen_sink || !path.starts_with("sink.");
            if is_in_use && let Err(invalid) = variables::check(path, text, form) {
                self.refuse(path, invalid);
                return false;
            }
            if let Some(warning) = suspicious::warning(path, text, form) {
                self.warn(path, warning);
            }
            if is_of_chosen_sink {
                self.findings
                    .rule_context
                    .add_sink_text(&printable(path), text, form);
            }
        }
        let is_list_item = path.ends_with(']');
        match (kind, value) {
            // An empty table counts as not written. In YAML, a section without keys is null.
            (Kind::Table(_) | Kind::Map(_), Value::Null) if !is_list_item => false,
            (Kind::Table(_), Value::Object(values)) if values.is_empty() && !is_list_item => false,
            (Kind::Table(table), Value::Object(values)) => self.table(values, table, path),
            (Kind::List(member), Value::Array(values)) => {
                let mut are_valid = true;
                for (index, value) in values.iter_mut().enumerate() {
                    are_valid &= self.value(value, member, &format!("{path}[{index}]"));
                }
                if !are_valid {
                    self.findings.invalid_keys.insert(path.to_owned());
                }
                are_valid
            }
            (Kind::Map(member), Value::Object(values)) => {
                values.retain(|name, value| self.value(value, member, &join(path, name)));
                true
            }
            (kind, value) => {
                let checked = if self.is_overridden_header(path) {
                    Ok(())
                } else {
                    refuse_secret(value, kind)
                };
                let checked = checked
                    .and_then(|()| sink_is_built(path, value))
                    .and_then(|()| leaf(value, kind));
                checked
                    .map_err(|invalid| self.refuse(path, invalid))
                    .is_ok()
            }
        }
    }

    /// Whether a variable or a flag sets this header of a sink, whose value can then be a token.
    fn is_overridden_header(&self, path: &str) -> bool {
        let is_in_file = matches!(place_of(self.places, self.file, path), Place::File { .. });
        !is_in_file
            && path
                .rsplit_once('.')
                .is_some_and(|(map, _)| keys::is_header_map(map))
    }

    /// The name of a table is a template if `tables` stands beside it.
    fn form_of(&self, path: &str, declared: Form) -> Form {
        let is_template = path
            .strip_suffix(".table")
            .is_some_and(|sink| self.places.contains_key(&join(sink, "tables")));
        if is_template {
            Form::Template
        } else {
            declared
        }
    }

    fn warn(&mut self, path: &str, warning: &str) {
        self.findings
            .warnings
            .push(format!("{}: {warning}", printable(path)));
    }

    fn refuse(&mut self, path: &str, invalid: InvalidValue) {
        let place = place_of(self.places, self.file, path);
        self.findings.refuse(place, &printable(path), invalid);
    }
}

fn sink_is_built(path: &str, value: &Value) -> Result<(), InvalidValue> {
    let name = value.as_str().filter(|_| path == "sink.type");
    name.and_then(SinkTable::remedy_if_left_out)
        .map_or(Ok(()), |remedy| {
            Err(InvalidValue::new("is not available", remedy))
        })
}

/// Refuses values that look like a secret, since `show-config` and messages show values. URLs can contain a secret, which
/// jetsink does not show.
fn refuse_secret(value: &Value, kind: &Kind) -> Result<(), InvalidValue> {
    let may_hold_one = matches!(
        kind,
        Kind::Text(Form::Url | Form::Server | Form::SecretText)
    );
    let text = value.as_str().filter(|_| !may_hold_one);
    text.and_then(kind_of).map_or(Ok(()), |kind| {
        Err(InvalidValue::new(
            format!("holds {kind}, but jetsink shows this value in plain text"),
            "put the secret in a file, and name that file in a setting such as nats.credentials_file",
        ))
    })
}

pub(super) fn leaf(value: &Value, kind: &Kind) -> Result<(), InvalidValue> {
    match (kind, value) {
        (Kind::Anything, _) | (Kind::Boolean, Value::Bool(_)) => Ok(()),
        (_, Value::Null) => Err(InvalidValue::new(
            "has no value",
            "give it one, or remove the key",
        )),
        (Kind::Text(Form::Template), Value::String(text)) => {
            Template::parse(text).map(drop).map_err(|error| {
                let hint = if text.contains("${") {
                    "jetsink does not replace variables; "
                } else {
                    ""
                };
                InvalidValue::new(error.to_string(), format!("{hint}{}", error.remedy()))
            })
        }
        (Kind::Text(Form::FieldPath), Value::String(text)) => FieldPath::parse(text)
            .map(drop)
            .map_err(|error| InvalidValue::new(error.to_string(), error.remedy())),
        (Kind::Text(Form::Expression), Value::String(text)) => Expression::parse(text)
            .map(drop)
            .map_err(|error| InvalidValue::new(error.to_string(), error.remedy())),
        (Kind::Text(Form::RowExpression), Value::String(text)) => RowExpression::parse(text)
            .map(drop)
            .map_err(|error| InvalidValue::new(error.to_string(), error.remedy())),
        (Kind::Text(Form::BodyExpression), Value::String(text)) => BodyExpression::parse(text)
            .map(drop)
            .map_err(|error| InvalidValue::new(error.to_string(), error.remedy_for_body())),
        (Kind::Text(form), Value::String(text)) => form.check(text),
        (Kind::Choice(choices), Value::String(text)) => choice(text, choices),
        (Kind::Choice(choices), Value::Bool(switch)) => choice(&switch.to_string(), choices),
        (Kind::Integer(range), Value::Number(number)) => match number.as_i128() {
            Some(number) => within(&number, range, *range.end() >= i64::MAX.into()),
            None => Err(InvalidValue::new(
                "takes a whole number of 64 bits",
                "write digits only",
            )),
        },
        (Kind::Number(range), Value::Number(number)) => within(
            &number.as_f64().unwrap_or(f64::NAN),
            range,
            *range.end() >= f64::MAX,
        ),
        (Kind::Text(Form::Duration | Form::DurationOrNever), Value::Number(number)) => {
            Err(InvalidValue::new(
                "takes a duration as text, found a number",
                format!("the unit is missing: write \"{number}s\" if seconds are meant"),
            ))
        }
        (Kind::List(member), Value::Object(_)) if matches!(**member, Kind::Table(_)) => {
            Err(InvalidValue::new(
                "takes a list of tables, found one table",
                "write its name in double brackets, [[like.this]]; in YAML or JSON, put the table into a list",
            ))
        }
        (Kind::List(member), Value::String(_)) if !matches!(**member, Kind::Table(_)) => {
            Err(InvalidValue::new(
                "takes a list, found a text with a comma",
                "write a list in brackets, with each member in quotes",
            ))
        }
        (Kind::Text(Form::Expression), Value::Object(_)) => Err(InvalidValue::new(
            "takes an expression as text, found a table",
            "write it as text such as \"payload.total\"; a key with dots needs quotes, as in \
             set.\"payload.card.number\"",
        )),
        (Kind::Text(Form::BodyExpression), Value::Object(_)) => Err(InvalidValue::new(
            "takes an expression as text, found a table",
            "write JSON in single quotes, like '{\"text\": \"Hot in {payload.room}\"}'",
        )),
        (Kind::Text(Form::RowExpression), Value::Array(_)) => Err(InvalidValue::new(
            "takes an expression as text, found a list",
            "write it as text such as \"payload.total\"; if this is a setting of the sink, such \
             as key, move it above the table of columns",
        )),
        (kind, value) => {
            let (wanted, example) = takes(kind);
            let what = format!("takes {wanted}, found {}", found(value));
            Err(InvalidValue::new(what, format!("write it as {example}")))
        }
    }
}

fn choice(text: &str, choices: &[String]) -> Result<(), InvalidValue> {
    if choices.iter().any(|choice| choice == text) {
        return Ok(());
    }
    let listed: Vec<String> = choices
        .iter()
        .map(|choice| format!("\"{choice}\""))
        .collect();
    let remedy = nearest::choice(text, choices).map_or_else(
        || "choose one of them".into(),
        |nearest| format!("did you mean \"{nearest}\"?"),
    );
    Err(InvalidValue::new(
        format!("is not one of {}", listed.join(", ")),
        remedy,
    ))
}

fn within<T: Display + PartialOrd>(
    value: &T,
    range: &RangeInclusive<T>,
    has_no_end: bool,
) -> Result<(), InvalidValue> {
    if range.contains(value) {
        return Ok(());
    }
    let (least, most) = (range.start(), range.end());
    let remedy = if has_no_end {
        format!("write {least} or more")
    } else {
        format!("write a number from {least} to {most}")
    };
    Err(InvalidValue::new(
        format!("{value} is out of range"),
        remedy,
    ))
}

const fn takes(kind: &Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Text(Form::JsonObject | Form::JsonTexts) => (
            "a JSON object as text",
            "text such as '{\"key\": \"value\"}'",
        ),
        Kind::Text(Form::Expression | Form::RowExpression | Form::BodyExpression) => (
            "an expression as text",
            "text such as \"payload.total\" or \"2\"",
        ),
        Kind::Text(Form::Duration | Form::DurationOrNever) => {
            ("a duration", "text such as \"30s\"")
        }
        Kind::Text(Form::Size) => ("a size", "text such as \"8 MiB\""),
        Kind::Text(_) | Kind::Choice(_) => ("text", "text in quotes"),
        Kind::Boolean => ("true or false", "true or false"),
        Kind::Integer(_) => ("a whole number", "digits, such as 100"),
        Kind::Number(_) => ("a number", "a number such as 1.5"),
        Kind::List(_) => ("a list", "a list in brackets"),
        Kind::Table(_) | Kind::Map(_) => ("a table", "a table of keys"),
        Kind::ShortOrLong { .. } => ("text or a table", "text in quotes"),
        Kind::Anything => ("anything", "anything"),
    }
}

const fn found(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Bool(_) => "true or false",
        Value::Number(_) => "a number",
        Value::String(_) => "text",
        Value::Array(_) => "a list",
        Value::Object(_) => "a table",
    }
}
