//! The values of a TOML text.

use serde_json::{Map, Value};
use toml::Spanned;
use toml::de::{DeInteger, DeTable, DeValue};

use super::Document;
use crate::keys::join;

impl Document<'_> {
    pub(super) fn toml(&mut self) -> Option<Map<String, Value>> {
        let (table, errors) = DeTable::parse_recoverable(self.text);
        for error in &errors {
            let line = error.span().map(|span| self.lines.at(span.start));
            self.syntax_error(line, format!("not valid TOML: {}", error.message()));
        }
        errors.is_empty().then(|| self.table(table.get_ref(), ""))
    }

    fn table(&mut self, table: &DeTable<'_>, parent: &str) -> Map<String, Value> {
        let mut values = Map::new();
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(name, _)| name.span().start);
        for (name, value) in entries {
            let path = join(parent, name.get_ref());
            self.note_line(&path, Some(self.lines.at(name.span().start)));
            if let Some(value) = self.value(value, &path) {
                values.insert(name.get_ref().to_string(), value);
            }
        }
        values
    }

    /// The value. `None`: no key takes such a value.
    fn value(&mut self, spanned: &Spanned<DeValue<'_>>, path: &str) -> Option<Value> {
        match spanned.get_ref() {
            DeValue::String(text) => Some(Value::String(text.to_string())),
            DeValue::Integer(number) => Some(integer(number)),
            DeValue::Float(number) => {
                let line = self.lines.at(spanned.span().start);
                self.float(
                    number.as_str().parse().unwrap_or(f64::NAN),
                    path,
                    Some(line),
                )
            }
            DeValue::Boolean(value) => Some(Value::Bool(*value)),
            DeValue::Datetime(time) => Some(Value::String(time.to_string())),
            DeValue::Array(members) => {
                let mut values = Vec::new();
                for (index, member) in members.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    self.note_line(&path, Some(self.lines.at(member.span().start)));
                    values.extend(self.value(member, &path));
                }
                Some(Value::Array(values))
            }
            DeValue::Table(table) => Some(Value::Object(self.table(table, path))),
        }
    }
}

/// A number beyond 64 bits becomes a float, which no whole-number key takes.
fn integer(number: &DeInteger<'_>) -> Value {
    let (digits, radix) = (number.as_str(), number.radix());
    i64::from_str_radix(digits, radix)
        .map(Value::from)
        .or_else(|_| u64::from_str_radix(digits, radix).map(Value::from))
        .unwrap_or_else(|_| Value::from(f64::MAX))
}
