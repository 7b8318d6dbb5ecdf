//! Describes which dead letters an operation works on, and matches letters against the operator's
//! filters. A letter's *original* is the rejected message that it records.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_message::envelope::{Envelope, Headers, SourceNames};
use jetsink_message::expression::Expression;
use jetsink_message::record::Record;

use super::DlqError;
use super::cause::{cause, without_times};
use super::pipelines::KnownPipelines;
use super::previewed::PreviewedLetters;
use super::session::DlqSession;
use crate::message::OperationMessage;

/// How far the clock of a daemon may be ahead of the clocks of the servers.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The dead letters that an operation changes or exports.
#[derive(Clone, Debug)]
pub enum ChosenLetters {
    /// The letters at these sequences. A sequence without a dead letter is an error.
    Sequences(BTreeSet<u64>),
    Selected(Box<LetterSelection>),
    /// The letters that a preview has shown, as far as they are still in the stream.
    Previewed(Arc<PreviewedLetters>),
}

/// A filter for dead letters. Every field that is set must match; of a list, one value must.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LetterSelection {
    /// Stage at which the message was rejected
    pub stage: Vec<String>,
    /// Reason code, or error type of dead letters without a reason.
    pub reason: Vec<String>,
    /// Subject of the original; wildcards * and > as in NATS.
    pub subject: Vec<SubjectPattern>,
    /// Subject of the original, in which * and > are ordinary characters.
    pub exact_subject: Option<String>,
    /// Stream of the original.
    pub from_stream: Vec<String>,
    /// Durable that delivered the original.
    pub consumer: Vec<String>,
    /// Sequence of the dead letter.
    pub sequence: Option<RangeInclusive<u64>>,
    /// Sequence of the original in its stream.
    pub original_sequence: Option<RangeInclusive<u64>>,
    /// Rejected at this time or later.
    pub since: Option<Timestamp>,
    /// Rejected before this time.
    pub until: Option<Timestamp>,
    /// Name and value of a header of the original. The name is case-insensitive.
    pub header: Vec<(String, String)>,
    /// Idempotency key.
    pub key: Vec<String>,
    /// Text in the error, in any letter case.
    pub error: Vec<String>,
    /// The whole [`cause`].
    pub cause: Vec<String>,
    /// Text in the body of the original.
    pub body: Vec<String>,
    /// Whether `body` matches in any letter case.
    pub body_ignores_case: bool,
    /// An expression over the original.
    pub condition: Option<Expression>,
    /// An operator's selection has only the letters of the configured pipelines, unless it names durables.
    pub is_of_operator: bool,
}

/// Whether the original of a dead letter matches. Only `Yes` selects the letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OriginalMatch {
    Yes,
    No,
    /// The dead letter lacks what the selection reads, or has it only in encrypted form.
    Unsearchable,
    /// The expression fails, as for a missing field.
    NoResult,
}

impl LetterSelection {
    /// What an operator selects without a filter.
    pub fn of_operator() -> Self {
        Self {
            is_of_operator: true,
            ..Self::default()
        }
    }

    /// Whether no filter is set.
    pub fn is_everything(&self) -> bool {
        *self == Self::default() || *self == Self::of_operator()
    }

    /// Whether the letter is left out because it is from another pipeline than the configured ones.
    pub(super) fn leaves_to_others(&self, letter: &Summary, pipelines: &KnownPipelines) -> bool {
        self.is_of_operator && self.consumer.is_empty() && !pipelines.can_have_made(letter)
    }

    /// The first and the last sequence of the dead-letter stream to read. Messages that are stored
    /// later are not read.
    pub async fn range(&self, session: &mut DlqSession) -> Result<(u64, u64), DlqError> {
        let (first, last) = self.sequence.clone().unwrap_or(0..=u64::MAX).into_inner();
        let first = first.max(session.state.first).max(1);
        let last = last.min(session.state.last);
        let Some(since) = self.since else {
            return Ok((first, last));
        };
        // A dead letter is stored after its message was rejected, and an imported one long after,
        // so `until` does not limit what is read.
        let margin = i64::try_from(MAX_CLOCK_SKEW.as_nanos()).unwrap_or(i64::MAX);
        let since = Timestamp(since.0.saturating_sub(margin));
        Ok((session.pages.first_since(since, (first, last)).await?, last))
    }

    /// Whether the whole stream is read. If not, the other parts of a dead letter may be outside
    /// the range, and are not reported as missing.
    pub(crate) const fn reads_whole_stream(&self) -> bool {
        self.sequence.is_none() && self.since.is_none()
    }

    /// Whether the letter matches the filters that need only its summary. `stored_at` is used if
    /// the letter does not say when its message was rejected.
    pub fn matches(&self, summary: &Summary, stored_at: Timestamp) -> bool {
        let one_of = |wanted: &[String], value: Option<&String>| {
            wanted.is_empty() || value.is_some_and(|value| wanted.contains(value))
        };
        let at = summary.failed_at.unwrap_or(stored_at);
        let subject = &self.subject;
        one_of(&self.stage, summary.stage.as_ref())
            && one_of(
                &self.reason,
                summary.reason.as_ref().or(summary.error_type.as_ref()),
            )
            && (subject.is_empty()
                || subject
                    .iter()
                    .any(|pattern| pattern.matches(&summary.subject)))
            && one_of(self.exact_subject.as_slice(), Some(&summary.subject))
            && one_of(&self.from_stream, summary.stream.as_ref())
            && one_of(&self.consumer, summary.consumer.as_ref())
            && one_of(&self.key, summary.idempotency_key.as_ref())
            && self.original_sequence.as_ref().is_none_or(|range| {
                summary
                    .stream_sequence
                    .is_some_and(|sequence| range.contains(&sequence))
            })
            && self.matches_error(summary)
            && self.since.is_none_or(|since| at >= since)
            && self.until.is_none_or(|until| at < until)
    }

    fn matches_error(&self, summary: &Summary) -> bool {
        let contains = |text: &String| {
            let error = summary.error.as_deref().unwrap_or_default();
            error.to_lowercase().contains(&text.to_lowercase())
        };
        (self.error.is_empty() || self.error.iter().any(contains))
            && (self.cause.is_empty()
                || self
                    .cause
                    .iter()
                    .any(|wanted| without_times(wanted) == cause(summary)))
    }

    /// Whether the original must be read as well.
    pub(super) fn needs_original(&self) -> bool {
        !self.header.is_empty() || !self.body.is_empty() || self.condition.is_some()
    }

    pub(super) fn needs_body(&self) -> bool {
        !self.body.is_empty() || self.condition.as_ref().is_some_and(Expression::reads_body)
    }

    /// Whether the original matches, as far as the dead letter has it.
    pub(super) fn matches_original(&self, original: &Recovered) -> OriginalMatch {
        if !self.matches_headers(original.headers.as_ref()) {
            return OriginalMatch::No;
        }
        if self.needs_body() && original.body.is_none() {
            return OriginalMatch::Unsearchable;
        }
        let body = original.body.as_deref().unwrap_or_default();
        if !self.matches_body(body) {
            return OriginalMatch::No;
        }
        self.condition
            .as_ref()
            .map_or(OriginalMatch::Yes, |condition| {
                evaluate(condition, original)
            })
    }

    fn matches_body(&self, body: &[u8]) -> bool {
        if self.body.is_empty() {
            return true;
        }
        let (body, mut texts) = (String::from_utf8_lossy(body), self.body.iter());
        if self.body_ignores_case {
            let body = body.to_lowercase();
            texts.any(|text| body.contains(&text.to_lowercase()))
        } else {
            texts.any(|text| body.contains(text))
        }
    }

    /// Whether the original's headers match: for each name, one of the values.
    fn matches_headers(&self, headers: Option<&Headers>) -> bool {
        self.header.iter().all(|(name, _)| {
            let wanted = self
                .header
                .iter()
                .filter(|(other, _)| other.eq_ignore_ascii_case(name));
            headers.is_some_and(|headers| {
                let mut wanted = wanted.clone();
                wanted.any(|(name, value)| {
                    headers
                        .all_ignoring_case(name)
                        .any(|found| found == value.as_bytes())
                })
            })
        })
    }
}

fn evaluate(condition: &Expression, original: &Recovered) -> OriginalMatch {
    // Headers that were left out must not pass for headers that the message did not have.
    let text = condition.to_string();
    if original.headers.is_none() && (text.contains("headers") || text.contains("message_id")) {
        return OriginalMatch::Unsearchable;
    }
    match condition.holds(&Record::new(envelope(original))) {
        Ok(true) => OriginalMatch::Yes,
        Ok(false) => OriginalMatch::No,
        Err(_) => OriginalMatch::NoResult,
    }
}

/// Builds the message that an expression sees. Missing values get their defaults.
fn envelope(original: &Recovered) -> Envelope {
    let summary = &original.summary;
    let message = OperationMessage {
        subject: summary.subject.clone(),
        headers: original.headers.clone().unwrap_or_default(),
        payload: original.body.clone().unwrap_or_default(),
        stored_at: summary.stored_at.or(summary.failed_at).unwrap_or_default(),
        stream_sequence: summary.stream_sequence.unwrap_or_default(),
    };
    let stream = summary.stream.as_deref().unwrap_or_default();
    let durable = summary.consumer.as_deref().unwrap_or_default();
    message.envelope(SourceNames::shared(stream, durable))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::parse_header;

    fn summary() -> Summary {
        Summary {
            subject: "orders.new".into(),
            stream: Some("ORDERS".into()),
            stream_sequence: Some(42),
            consumer: Some("sink".into()),
            reason: Some("payload_too_large".into()),
            stage: Some("size".into()),
            error: Some("the payload has 12 bytes".into()),
            failed_at: Some(Timestamp(100)),
            idempotency_key: Some("stream-sequence:ORDERS:42".into()),
            ..Summary::default()
        }
    }

    #[test]
    fn every_field_narrows() {
        let text = |text: &str| vec![text.to_owned()];
        let everything = LetterSelection::default();
        assert!(everything.is_everything() && everything.matches(&summary(), Timestamp(0)));
        let fitting = LetterSelection {
            stage: text("size"),
            reason: vec!["sink_refused".into(), "payload_too_large".into()],
            subject: vec![SubjectPattern::parse("orders.*").unwrap()],
            from_stream: text("ORDERS"),
            consumer: text("sink"),
            sequence: None,
            original_sequence: Some(40..=42),
            since: Some(Timestamp(100)),
            until: Some(Timestamp(101)),
            header: Vec::new(),
            key: text("stream-sequence:ORDERS:42"),
            error: text("HAS 12"),
            cause: text("the payload has N bytes"),
            ..LetterSelection::default()
        };
        assert!(fitting.matches(&summary(), Timestamp(0)));
        for other in [
            LetterSelection {
                stage: text("sink"),
                ..fitting.clone()
            },
            LetterSelection {
                reason: text("sink_refused"),
                ..fitting.clone()
            },
            LetterSelection {
                subject: vec![SubjectPattern::parse("orders").unwrap()],
                ..fitting.clone()
            },
            LetterSelection {
                from_stream: text("orders"),
                ..fitting.clone()
            },
            LetterSelection {
                consumer: text("other"),
                ..fitting.clone()
            },
            LetterSelection {
                original_sequence: Some(43..=50),
                ..fitting.clone()
            },
            LetterSelection {
                since: Some(Timestamp(101)),
                ..fitting.clone()
            },
            LetterSelection {
                until: Some(Timestamp(100)),
                ..fitting.clone()
            },
            LetterSelection {
                error: text("has 13"),
                ..fitting.clone()
            },
            LetterSelection {
                cause: text("the payload has N"),
                ..fitting.clone()
            },
            LetterSelection {
                key: text("x"),
                ..fitting.clone()
            },
        ] {
            assert!(
                !other.matches(&summary(), Timestamp(100)) && !other.is_everything(),
                "{other:?}"
            );
        }
    }

    #[test]
    fn an_original_is_selected_only_if_it_is_known_to_match() {
        let original = |body: Option<&'static str>| Recovered {
            summary: summary(),
            headers: None,
            redacted: Vec::new(),
            body: body.map(Into::into),
            sealed: None,
        };
        let order = Some(r#"{"total":"n/a"}"#);
        for (condition, body, expected) in [
            ("payload.total == 'n/a'", order, OriginalMatch::Yes),
            ("payload.total == 'none'", order, OriginalMatch::No),
            ("payload.totl == 'n/a'", order, OriginalMatch::NoResult),
            (
                "payload.total == 'n/a'",
                Some("text"),
                OriginalMatch::NoResult,
            ),
            ("!has(payload.total)", None, OriginalMatch::Unsearchable),
            ("!has(headers.Tenant)", order, OriginalMatch::Unsearchable),
            (
                "subject == 'orders.new' && stream_sequence == 42",
                None,
                OriginalMatch::Yes,
            ),
        ] {
            let selection = LetterSelection {
                condition: Some(Expression::parse(condition).unwrap()),
                ..LetterSelection::default()
            };
            assert_eq!(
                selection.matches_original(&original(body)),
                expected,
                "{condition}"
            );
        }
        let search = LetterSelection {
            body: vec!["n/a".into()],
            ..LetterSelection::default()
        };
        assert_eq!(
            search.matches_original(&original(order)),
            OriginalMatch::Yes
        );
        assert_eq!(
            search.matches_original(&original(Some("{}"))),
            OriginalMatch::No
        );
        assert_eq!(
            search.matches_original(&original(None)),
            OriginalMatch::Unsearchable
        );
    }

    #[test]
    fn a_body_matches_in_another_letter_case_only_on_request() {
        for body_ignores_case in [false, true] {
            let search = LetterSelection {
                body: vec!["Zoë".into()],
                body_ignores_case,
                ..LetterSelection::default()
            };
            assert_eq!(search.matches_body("ZOË".as_bytes()), body_ignores_case);
        }
    }

    #[test]
    fn a_header_fits_by_any_of_the_values_of_its_name() {
        let mut headers = Headers::new();
        headers.append("Tenant", "a");
        headers.append("Zone", "1");
        let wanted = |pairs: &[&str]| LetterSelection {
            header: pairs
                .iter()
                .map(|pair| parse_header(pair).unwrap())
                .collect(),
            ..LetterSelection::default()
        };
        assert!(wanted(&["tenant=a"]).matches_headers(Some(&headers)));
        assert!(wanted(&["tenant=b", "Tenant=a", "zone=1"]).matches_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a", "zone=2"]).matches_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a"]).matches_headers(None));
    }
}
