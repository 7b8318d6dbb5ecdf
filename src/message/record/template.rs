//! Templates: text with field paths or expressions in braces, such as `{tokens[1]}/{timestamp:%Y-%m-%d}` (docs/reference/expressions.md#field-paths).

use std::borrow::Cow;
use std::fmt;

use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::field_path::{FieldPath, PathError};
use super::{Record, event_time, template_expression};
use crate::expression::{Expression, Failure, Outline};

/// The time to check a template grows with the square of the number of its values.
const MAX_VALUES: usize = 1000;

/// A text in which jetsink fills in values of a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Value(FieldPath),
    /// When the stream stored the message, in UTC, by a format of strftime.
    Time(String),
    /// A time within the message, in the same way.
    EventTime(FieldPath, String),
    /// An expression, with the first path that it reads.
    Computed(Expression, FieldPath),
}

/// Why a text is not a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The text in braces is not a field path.
    #[error("the text in braces is wrong: {0}")]
    Path(#[from] PathError),
    /// An opening or a closing brace is missing.
    #[error("an opening or a closing brace is missing")]
    Brace,
    /// A field that is never a time has a format.
    #[error("only a time can have a format: timestamp, or a field or header of the message")]
    Format,
    /// strftime does not know the format.
    #[error("the format of the time is unknown")]
    TimeFormat,
    /// The template has too many paths and expressions.
    #[error("it has more than {MAX_VALUES} values in braces")]
    TooManyValues,
    /// The text in braces is not a valid expression.
    #[error("the expression in braces is wrong: {cause}")]
    Expression {
        /// What is wrong, and where in the expression.
        cause: String,
        /// What to do about it.
        remedy: String,
    },
}

impl TemplateError {
    /// What to do about it.
    #[must_use]
    pub fn remedy(&self) -> String {
        match self {
            Self::Path(error) => error.remedy(),
            Self::Expression { remedy, .. } => remedy.clone(),
            Self::TooManyValues => "compute the text with a transform".into(),
            Self::Brace => {
                "write it like {tokens[1]}; write {{ or }} for a brace that is text".into()
            }
            Self::Format | Self::TimeFormat => "write it like {timestamp:%Y-%m-%d}".into(),
        }
    }
}

/// Why a template gives no text for a message.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FillError<'template> {
    #[error("the message has no usable value for {0}")]
    Missing(&'template FieldPath),
    /// With the first path that the expression reads.
    #[error("an expression has no result ({1})")]
    Failed(&'template FieldPath, Failure),
}

impl Template {
    /// Reads a template.
    ///
    /// # Errors
    /// See [`TemplateError`].
    pub fn parse(mut rest: &str) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut text = String::new();
        let mut values = 0;
        while let Some((before, brace, after)) = split_at_brace(rest) {
            text.push_str(before);
            if let Some(after) = after.strip_prefix(brace) {
                text.push(brace);
                rest = after;
                continue;
            }
            if brace == '}' {
                return Err(TemplateError::Brace);
            }
            values += 1;
            if values > MAX_VALUES {
                return Err(TemplateError::TooManyValues);
            }
            if !text.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut text)));
            }
            if let Some((text, after)) = template_expression::split(after) {
                let (expression, path) = template_expression::parse(text)?;
                parts.push(Part::Computed(expression, path));
                rest = after;
                continue;
            }
            let (path, after) = FieldPath::parse_start(after)?;
            let (format, after) = after.split_once('}').ok_or(TemplateError::Brace)?;
            parts.push(value(path, format)?);
            rest = after;
        }
        text.push_str(rest);
        if !text.is_empty() {
            parts.push(Part::Text(text));
        }
        Ok(Self { parts })
    }

    /// Appends the text for one message.
    ///
    /// # Errors
    /// A value is missing, or an expression fails. Part of the text may have been appended.
    pub fn fill(&self, record: &Record, out: &mut String) -> Result<(), FillError<'_>> {
        self.parts
            .iter()
            .try_for_each(|part| part.fill(record, out))
    }

    /// As [`fill`](Self::fill), but `escape` appends each value of the message. It returns false if
    /// the value cannot be used.
    pub fn write_escaped(
        &self,
        record: &Record,
        out: &mut String,
        escape: impl Fn(&str, &mut String) -> bool,
    ) -> Result<(), FillError<'_>> {
        let mut value = String::new();
        for part in &self.parts {
            let (Part::Value(path) | Part::Computed(_, path)) = part else {
                part.fill(record, out)?;
                continue;
            };
            value.clear();
            part.fill(record, &mut value)?;
            if !escape(&value, out) {
                return Err(FillError::Missing(path));
            }
        }
        Ok(())
    }

    /// The text for a time, if it needs nothing else.
    #[must_use]
    pub fn at(&self, stored_at: Timestamp) -> Option<String> {
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) => Some(text.clone()),
            Part::Time(format) => stored_at.strftime(format),
            Part::Value(_) | Part::EventTime(..) | Part::Computed(..) => None,
        });
        parts.collect()
    }

    /// Splits the template at the separators in its own text. Separators in values do not count.
    #[must_use]
    pub fn split(&self, separator: char) -> Vec<Self> {
        self.split_parts(separator, false)
    }

    /// As [`split`](Self::split), but separators in the format of a time count too.
    pub fn split_with_time_formats(&self, separator: char) -> Vec<Self> {
        self.split_parts(separator, true)
    }

    fn split_parts(&self, separator: char, splits_time_formats: bool) -> Vec<Self> {
        let mut found = vec![Self::default()];
        for part in &self.parts {
            let pieces = match part {
                Part::Text(text) => text
                    .split(separator)
                    .map(|piece| Part::Text(piece.to_owned()))
                    .collect(),
                Part::Time(format) if splits_time_formats => format
                    .split(separator)
                    .map(|piece| Part::Time(piece.to_owned()))
                    .collect(),
                Part::EventTime(path, format) if splits_time_formats => format
                    .split(separator)
                    .map(|piece| Part::EventTime(path.clone(), piece.to_owned()))
                    .collect(),
                Part::Value(_) | Part::Time(_) | Part::EventTime(..) | Part::Computed(..) => {
                    vec![part.clone()]
                }
            };
            for (index, piece) in pieces.into_iter().enumerate() {
                if index > 0 {
                    found.push(Self::default());
                }
                let is_empty = match &piece {
                    Part::Text(text) | Part::Time(text) | Part::EventTime(_, text) => {
                        text.is_empty()
                    }
                    Part::Value(_) | Part::Computed(..) => false,
                };
                if !is_empty && let Some(last) = found.last_mut() {
                    last.parts.push(piece);
                }
            }
        }
        found
    }

    /// A warning if the template looks as if it were written in the syntax of another program.
    pub fn warning(&self) -> Option<&'static str> {
        let has_any = |text: &str, specifiers: &[&str]| {
            specifiers.iter().any(|specifier| text.contains(specifier))
        };
        let has_hour = has_any(&self.to_string(), &["%H", "%I", "%k", "%l", "%R", "%T"]);
        self.parts.iter().find_map(|part| match part {
            Part::Text(text) if has_path_in_braces(text) => {
                Some("double braces are text, and no value is filled in; write single ones: {subject}")
            }
            Part::Text(text) if has_any(text, &["%Y", "%m", "%H"]) => {
                Some("a time format outside of braces is text; write it like {timestamp:%Y-%m-%d}")
            }
            Part::Time(format) if !format.contains('%') => {
                Some("the format of timestamp has no %, so every time gives the same text; write it like {timestamp:%Y-%m-%d}")
            }
            Part::EventTime(_, format) if !format.contains('%') => {
                Some("the format of a time has no %, so every time gives the same text; write it like {payload.at:%Y-%m-%d}")
            }
            Part::Time(format) | Part::EventTime(_, format) if format.contains("%M") && !has_hour => {
                Some("%M is the minute; the month is %m")
            }
            Part::Text(_) | Part::Time(_) | Part::EventTime(..) | Part::Value(_) | Part::Computed(..) => None,
        })
    }

    /// Whether double braces keep a field of the message from being filled in.
    pub fn has_literal_path(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|part| matches!(part, Part::Text(text) if has_path_in_braces(text)))
    }

    /// Whether the template is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether every message gets the same text.
    #[must_use]
    pub fn is_fixed(&self) -> bool {
        self.parts.iter().all(|part| matches!(part, Part::Text(_)))
    }

    /// Whether no two messages get the same text.
    pub fn is_unique(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|part| matches!(part, Part::Value(path) if path.identifies_message()))
    }

    /// Whether all messages of one subject get the same text.
    pub fn follows_from_subject(&self) -> bool {
        let has_time = self.parts.iter().any(|part| matches!(part, Part::Time(_)));
        !has_time && self.paths().all(FieldPath::follows_from_subject)
    }

    /// Whether the text depends on the payload of the message.
    pub fn reads_body(&self) -> bool {
        self.paths().any(FieldPath::reads_body)
    }

    /// The paths that it reads, also within expressions.
    pub fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.bare_paths()
            .chain(self.expressions().flat_map(Expression::paths))
    }

    /// The paths that stand alone in their braces.
    pub fn bare_paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.parts.iter().filter_map(|part| match part {
            Part::Value(path) | Part::EventTime(path, _) => Some(path),
            Part::Text(_) | Part::Time(_) | Part::Computed(..) => None,
        })
    }

    fn expressions(&self) -> impl Iterator<Item = &Expression> {
        self.parts.iter().filter_map(|part| match part {
            Part::Computed(expression, _) => Some(expression),
            Part::Text(_) | Part::Time(_) | Part::Value(_) | Part::EventTime(..) => None,
        })
    }

    pub fn outline(&self) -> Outline {
        let outlines = self.expressions().map(Expression::outline);
        outlines.fold(Outline::of_paths(self.bare_paths()), Outline::merge)
    }

    /// The text for a message whose values are all `x`.
    #[must_use]
    pub fn example(&self) -> String {
        self.parts
            .iter()
            .map(|part| {
                if let Part::Text(text) = part {
                    text
                } else {
                    "x"
                }
            })
            .collect()
    }

    /// The text before the first value.
    #[must_use]
    pub fn prefix(&self) -> &str {
        if let Some(Part::Text(text)) = self.parts.first() {
            text
        } else {
            ""
        }
    }

    /// Whether its text depends on more than the time at which a message was stored.
    #[must_use]
    pub fn names_messages(&self) -> bool {
        self.paths().next().is_some()
    }

    /// Whether a publisher can choose characters of its text. A time with a format gives none.
    pub fn quotes_messages(&self) -> bool {
        self.parts
            .iter()
            .any(|part| matches!(part, Part::Value(_) | Part::Computed(..)))
    }
}

impl Part {
    fn fill(&self, record: &Record, out: &mut String) -> Result<(), FillError<'_>> {
        match self {
            Self::Text(text) => out.push_str(text),
            Self::Value(path) => {
                if !path.write(record, out) {
                    return Err(FillError::Missing(path));
                }
            }
            Self::Time(format) => {
                out.push_str(&record.stored_at.strftime(format).unwrap_or_default())
            }
            Self::EventTime(path, format) => {
                out.push_str(&format_field(path, format, record).ok_or(FillError::Missing(path))?);
            }
            Self::Computed(expression, path) => {
                let result = expression
                    .json(record)
                    .map_err(|failure| FillError::Failed(path, failure))?;
                let result = result
                    .filter(|json| json != "null")
                    .ok_or(FillError::Missing(path))?;
                out.push_str(json::string(&result).as_deref().unwrap_or(&result));
            }
        }
        Ok(())
    }
}

impl Template {
    /// Whether some message gives this text, which is in lower case.
    pub fn can_give(&self, text: &str) -> bool {
        // The offsets in `text` at which the parts so far can end.
        let mut ends = vec![0];
        for part in &self.parts {
            let fits = |start: &usize, end| {
                text.get(*start..end)
                    .is_some_and(|piece| part.can_give(piece))
            };
            let is_end = |end: &usize| ends.iter().any(|start| fits(start, *end));
            ends = (0..=text.len()).filter(is_end).collect();
        }
        ends.contains(&text.len())
    }
}

impl Part {
    fn can_give(&self, text: &str) -> bool {
        match self {
            Self::Text(fixed) => fixed == text,
            Self::Value(_) | Self::Computed(..) => true,
            Self::Time(format) | Self::EventTime(_, format) => {
                let reads = |text: &str| jiff::fmt::strtime::parse(format, text).is_ok();
                // If the format cannot read its own output, any text may be its output.
                let sample = Timestamp(0).strftime(format);
                reads(text) || !sample.is_some_and(|sample| reads(&sample.to_lowercase()))
            }
        }
    }
}

/// The template as it is written.
impl fmt::Display for Template {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| match part {
            Part::Text(text) => formatter.write_str(&text.replace('{', "{{").replace('}', "}}")),
            Part::Value(path) => write!(formatter, "{{{path}}}"),
            Part::Computed(expression, _) => write!(formatter, "{{{expression}}}"),
            Part::Time(format) => write!(formatter, "{{timestamp:{format}}}"),
            Part::EventTime(path, format) => write!(formatter, "{{{path}:{format}}}"),
        })
    }
}

impl Serialize for Template {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Template {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for Template {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Template".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "jetsink-template" })
    }
}

/// Whether a text has braces around a field of the message, as in `{subject}` or `{{ .subject }}`.
/// Those of JSON, or of a program such as `{stream=$1}`, do not count.
pub fn has_path_in_braces(text: &str) -> bool {
    let is_path = |inner: &str| {
        let inner = inner.trim().trim_start_matches('.');
        let ends_path = |after: &str| after.is_empty() || after.starts_with(":%");
        inner.starts_with("payload.")
            || FieldPath::parse_start(inner).is_ok_and(|(_, after)| ends_path(after))
    };
    let mut braces = text.split('{').skip(1);
    braces.any(|rest| {
        rest.split_once('}')
            .is_some_and(|(inner, _)| is_path(inner))
    })
}

/// The text before the first brace, the brace, and the text after it.
fn split_at_brace(text: &str) -> Option<(&str, char, &str)> {
    let (before, rest) = text.split_at_checked(text.find(['{', '}'])?)?;
    let mut signs = rest.chars();
    signs.next().map(|brace| (before, brace, signs.as_str()))
}

/// Makes a part from a path and the format that follows the path in the braces.
fn value(path: FieldPath, format: &str) -> Result<Part, TemplateError> {
    match format.strip_prefix(':') {
        None if format.is_empty() => Ok(Part::Value(path)),
        None => Err(PathError::Syntax.into()),
        Some(_) if !path.is_timestamp() && !path.can_be_missing() => Err(TemplateError::Format),
        Some(format) if format.is_empty() || Timestamp(0).strftime(format).is_none() => {
            Err(TemplateError::TimeFormat)
        }
        Some(format) if path.is_timestamp() => Ok(Part::Time(format.to_owned())),
        Some(format) => Ok(Part::EventTime(path, format.to_owned())),
    }
}

/// The time at this path, by a format of strftime.
fn format_field(path: &FieldPath, format: &str, record: &Record) -> Option<String> {
    let mut text = String::new();
    let time = path.write(record, &mut text).then_some(text)?;
    event_time::reformat(&time, format)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::envelope::builder::envelope;

    fn text(template: &str) -> Result<String, String> {
        let message = envelope(7)
            .subject("orders.eu")
            .payload(r#"{"a}b":"x/y"}"#)
            .build();
        let template = Template::parse(template).map_err(|error| error.remedy())?;
        let mut out = String::new();
        template
            .fill(&Record::new(message.clone()), &mut out)
            .map_err(|missing| missing.to_string())?;
        Ok(out)
    }

    #[test]
    fn values_stand_in_the_text() {
        let stored_at = envelope(7).build().stored_at;
        assert_eq!(
            text("dt={timestamp:%Y-%m-%d}"),
            Ok(format!("dt={}", stored_at.strftime("%F").unwrap()))
        );
        assert_eq!(
            text("{tokens[1]}/{{x}}-{payload[\"a}b\"]}"),
            Ok("eu/{x}-x/y".into())
        );
        assert_eq!(
            text("{payload.c}"),
            Err("the message has no usable value for payload.c".into())
        );
    }

    #[test]
    fn a_time_in_the_message_takes_a_format() {
        let text = "dt={payload.at:%Y-%m-%d}/{headers[\"Sent\"]:%H}";
        let template = Template::parse(text).unwrap();
        assert_eq!(template.to_string(), text);
        assert!(template.reads_body() && template.names_messages());
        assert_eq!(template.at(Timestamp(0)), None);
        let filled = |body: &'static str| {
            let message = envelope(7).header("Sent", "1772359200").payload(body);
            let mut out = String::new();
            let written = template.fill(&Record::new(message.build()), &mut out);
            written.map(|()| out).map_err(|missing| missing.to_string())
        };
        assert_eq!(
            filled(r#"{"at":"2026-03-01T01:00:00+02:00"}"#).unwrap(),
            "dt=2026-02-28/10"
        );
        for body in ["{}", r#"{"at":"yesterday"}"#] {
            let unusable = "the message has no usable value for payload.at";
            assert_eq!(filled(body).unwrap_err(), unusable);
        }
    }

    #[test]
    fn a_wrong_template_is_refused_with_a_remedy() {
        let brace = "write it like {tokens[1]}; write {{ or }} for a brace that is text";
        for (template, remedy) in [
            ("{subjct}", "did you mean subject?"),
            ("{subject", brace),
            ("subject}", brace),
            ("{subject:%Y}", "write it like {timestamp:%Y-%m-%d}"),
            ("{timestamp:}", "write it like {timestamp:%Y-%m-%d}"),
            ("{timestamp:%!}", "write it like {timestamp:%Y-%m-%d}"),
        ] {
            assert_eq!(text(template), Err(remedy.into()), "{template}");
        }
    }

    #[test]
    fn only_separators_in_the_text_split_a_template() {
        let levels = Template::parse("a/{payload[\"a}b\"]}-b/{subject}")
            .unwrap()
            .split('/');
        let message = envelope(7)
            .subject("orders")
            .payload(r#"{"a}b":"x/y"}"#)
            .build();
        let texts = levels.iter().map(|level| {
            let mut out = String::new();
            level.fill(&Record::new(message.clone()), &mut out).unwrap();
            out
        });
        assert_eq!(texts.collect::<Vec<_>>(), ["a", "x/y-b", "orders"]);
        assert!(
            Template::parse("/a")
                .unwrap()
                .split('/')
                .first()
                .unwrap()
                .is_empty()
        );
    }

    proptest! {
        #[test]
        fn text_without_braces_stays(text in any::<String>()) {
            let template = Template::parse(&text.replace('{', "{{").replace('}', "}}")).unwrap();
            let mut out = String::new();
            template.fill(&Record::new(envelope(1).build()), &mut out).unwrap();
            prop_assert_eq!(&out, &text);
            prop_assert_eq!(Template::parse(&template.to_string()), Ok(template));
        }
    }
}
