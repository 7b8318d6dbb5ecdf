//! Reads queries and forms. A field that has a flag in the commands is named like it, and goes
//! through the same parser.

use std::fmt::Display;

use jetsink_base::reason::Stage;
use jetsink_base::subject::SubjectPattern;
use jetsink_operations::arguments::{
    ArgumentError, parse_expression, parse_header, parse_range, parse_reason, parse_time,
};
use jetsink_operations::dead_letters::selection::LetterSelection;
use url::form_urlencoded::{self, Serializer};

/// The fields of a [`LetterSelection`], with their labels.
const FILTERS: [(&str, &str); 16] = [
    ("reason", "Reason"),
    ("cause", "Cause"),
    ("error", "Error contains"),
    ("body", "Payload contains"),
    ("where", "Expression"),
    ("subject", "Subject"),
    ("exact-subject", "Subject is"),
    ("since", "Since"),
    ("until", "Until"),
    ("stage", "Stage"),
    ("from-stream", "Source stream"),
    ("consumer", "Durable"),
    ("header", "Header"),
    ("key", "Idempotency key"),
    ("sequence", "Sequence"),
    ("original-sequence", "Original sequence"),
];

/// What is wrong with a query or a form.
#[derive(Debug, thiserror::Error)]
pub(super) enum InputError {
    #[error("{0} must be a whole number")]
    NotANumber(&'static str),
    #[error("{label}: {cause}")]
    Filter {
        label: &'static str,
        cause: ArgumentError,
    },
    #[error("{0}")]
    Other(&'static str),
}

/// The fields of a query or a form. Values are trimmed, and empty ones count as absent.
#[derive(Clone)]
pub(super) struct Params(Vec<(String, String)>);

impl Params {
    pub(super) fn of_query(query: Option<&str>) -> Self {
        Self::of_form(query.unwrap_or_default().as_bytes())
    }

    pub(super) fn of_form(body: &[u8]) -> Self {
        Self(form_urlencoded::parse(body).into_owned().collect())
    }

    fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let named = self.0.iter().filter(move |(other, _)| other == name);
        named
            .map(|(_, value)| value.trim_ascii())
            .filter(|value| !value.is_empty())
    }

    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    /// A value with its white space, even if it is empty.
    pub(super) fn verbatim(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(other, _)| other == name)
            .map(|(_, value)| value.as_str())
    }

    /// Every value of a field that takes whole numbers.
    pub(super) fn numbers(&self, name: &'static str) -> Result<Vec<u64>, InputError> {
        let parse = |value: &str| {
            let number = value.parse::<u64>();
            number.map_err(|_| InputError::NotANumber(name))
        };
        self.all(name).map(parse).collect()
    }

    pub(super) fn number(&self, name: &'static str) -> Result<Option<u64>, InputError> {
        Ok(self.numbers(name)?.first().copied())
    }
}

/// One field of a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) value: String,
}

impl Condition {
    fn apply(&self, selection: &mut LetterSelection) -> Result<(), ArgumentError> {
        let value = self.value.as_str();
        match self.name {
            "reason" => {
                selection.reason = value
                    .split(',')
                    .map(parse_reason)
                    .collect::<Result<_, _>>()?
            }
            "stage" => {
                selection.stage = value
                    .split(',')
                    .map(parse_stage)
                    .collect::<Result<_, _>>()?
            }
            "subject" => selection.subject.push(SubjectPattern::parse(value)?),
            "exact-subject" => selection.exact_subject = Some(value.to_owned()),
            "cause" => selection.cause.push(value.to_owned()),
            "error" => selection.error.push(value.to_owned()),
            "body" => {
                selection.body.push(value.to_owned());
                selection.body_ignores_case = true;
            }
            "where" => selection.condition = Some(parse_expression(value)?),
            "since" => selection.since = Some(parse_time(value)?),
            "until" => selection.until = Some(parse_time(value)?),
            "from-stream" => selection.from_stream.push(value.to_owned()),
            "consumer" => selection.consumer.push(value.to_owned()),
            "header" => selection.header.push(parse_header(value)?),
            "key" => selection.key.push(value.to_owned()),
            "sequence" => selection.sequence = Some(parse_range(value)?),
            "original-sequence" => selection.original_sequence = Some(parse_range(value)?),
            // Ignoring a field would select too much.
            _ => return Err(ArgumentError::UnknownFilter),
        }
        Ok(())
    }
}

fn parse_stage(text: &str) -> Result<String, ArgumentError> {
    let exists = Stage::ALL.iter().any(|stage| stage.as_str() == text);
    exists
        .then(|| text.to_owned())
        .ok_or(ArgumentError::UnknownStage)
}

/// A selection of dead letters as the operator has written it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Filter {
    /// In the order of [`FILTERS`].
    pub(super) conditions: Vec<Condition>,
}

impl Filter {
    pub(super) fn of(params: &Params) -> Self {
        Self::from_values(|name| params.get(name))
    }

    fn from_values<'a>(value_of: impl Fn(&'static str) -> Option<&'a str>) -> Self {
        let conditions = FILTERS.into_iter().filter_map(|(name, label)| {
            let value = value_of(name)?.to_owned();
            Some(Condition { name, label, value })
        });
        Self {
            conditions: conditions.collect(),
        }
    }

    /// The value of a field; empty if it is not set.
    pub(super) fn value(&self, name: &str) -> &str {
        let found = self.conditions.iter().find(|found| found.name == name);
        found.map_or("", |found| &found.value)
    }

    /// The same with one field set, or with an empty value removed.
    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        Self::from_values(|field| {
            let value = if field == name {
                value
            } else {
                self.value(field)
            };
            Some(value).filter(|value| !value.is_empty())
        })
    }

    /// The same for exactly this subject. A publisher can put `*` or `>` into a subject.
    pub(super) fn with_subject(&self, subject: &str) -> Self {
        let is_literal = SubjectPattern::parse(subject).is_ok_and(|pattern| pattern.is_literal());
        let name = if is_literal {
            "subject"
        } else {
            "exact-subject"
        };
        self.with(name, subject)
    }

    /// An age such as `2h` counts from now.
    pub(super) fn selection(&self) -> Result<LetterSelection, InputError> {
        let mut selection = LetterSelection::of_operator();
        for condition in &self.conditions {
            condition
                .apply(&mut selection)
                .map_err(|cause| InputError::Filter {
                    label: condition.label,
                    cause,
                })?;
        }
        Ok(selection)
    }

    /// The link to the overview with this filter and further fields.
    pub(super) fn link(&self, more: &[(&str, &str)]) -> String {
        format!("./?{}", self.query(more))
    }

    /// The link to the page of a dead letter, whose own links keep this filter.
    pub(super) fn letter_link(&self, sequence: impl Display) -> String {
        format!("letter?{}", self.query(&[("id", &sequence.to_string())]))
    }

    /// The link to the form that redrives or discards all dead letters of this filter.
    pub(super) fn all_link(&self, action: &str) -> String {
        format!(
            "prepare?{}",
            self.query(&[("action", action), ("all", "1")])
        )
    }

    fn query(&self, more: &[(&str, &str)]) -> String {
        let conditions = self.conditions.iter();
        Serializer::new(String::new())
            .extend_pairs(conditions.map(|condition| (condition.name, &condition.value)))
            .extend_pairs(more)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_dead_letter::Summary;

    use super::*;

    #[test]
    fn every_field_of_a_filter_narrows_the_selection() {
        for (name, _) in FILTERS {
            let value = match name {
                "reason" => "sink_refused",
                "stage" => "sink",
                "since" | "until" => "2h",
                "header" => "a=b",
                "where" => "payload.a == 1",
                _ => "7",
            };
            let selection = Filter::default().with(name, value).selection().unwrap();
            assert!(!selection.is_everything(), "{name}");
        }
    }

    #[test]
    fn the_filter_of_a_subject_selects_no_other() {
        let subjects = ["a.b", "a.*", "a.>", "a.b*", "a.>.c"];
        for subject in subjects {
            let selection = Filter::default().with_subject(subject).selection().unwrap();
            let selected = subjects.into_iter().filter(|other| {
                let summary = Summary {
                    subject: (*other).to_owned(),
                    ..Summary::default()
                };
                selection.matches(&summary, Timestamp(0))
            });
            assert_eq!(selected.collect::<Vec<_>>(), [subject]);
        }
    }

    #[test]
    fn an_error_names_the_field_by_its_label() {
        let error = Filter::default()
            .with("sequence", "9..7")
            .selection()
            .unwrap_err();
        assert_eq!(error.to_string(), "Sequence: the range is empty");
    }
}
