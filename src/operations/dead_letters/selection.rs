//! Which dead letters an operation works on.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::DlqError;
use super::previewed::Previewed;
use super::session::Session;
use crate::base::clock::Timestamp;
use crate::base::subject::SubjectPattern;
use crate::dead_letter::Summary;
use crate::message::envelope::Headers;

/// How far the clock of a daemon may be ahead of the clocks of the servers.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The dead letters that an operation changes or exports.
#[derive(Clone, Debug)]
pub(crate) enum Chosen {
    /// A sequence without a dead letter is an error.
    Sequences(BTreeSet<u64>),
    Selected(Box<Selection>),
    /// Those of a preview that are still in the stream.
    Previewed(Arc<Previewed>),
}

/// A filter for dead letters. Every field that is set must match; of a list, one value must.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Selection {
    /// Stage at which the message was rejected
    pub(crate) stage: Vec<String>,
    /// Reason code, or error type of dead letters without a reason.
    pub(crate) reason: Vec<String>,
    /// Subject of the original; wildcards * and > as in NATS.
    pub(crate) subject: Vec<SubjectPattern>,
    /// Stream of the original.
    pub(crate) from_stream: Vec<String>,
    /// Durable that delivered the original.
    pub(crate) consumer: Vec<String>,
    /// Sequence of the dead letter.
    pub(crate) sequence: Option<RangeInclusive<u64>>,
    /// Sequence of the original in its stream.
    pub(crate) original_sequence: Option<RangeInclusive<u64>>,
    /// Rejected at this time or later.
    pub(crate) since: Option<Timestamp>,
    /// Rejected before this time.
    pub(crate) until: Option<Timestamp>,
    /// A header of the original; upper and lower case of the name are the same.
    pub(crate) header: Vec<(String, String)>,
    /// Idempotency key.
    pub(crate) key: Vec<String>,
}

impl Selection {
    /// Whether no field is set.
    pub(crate) fn is_everything(&self) -> bool {
        *self == Self::default()
    }

    /// The first and the last sequence of the dead-letter stream to read. Messages that are stored later are not read.
    pub(crate) async fn range(&self, session: &mut Session) -> Result<(u64, u64), DlqError> {
        let (first, last) = self.sequence.clone().unwrap_or(0..=u64::MAX).into_inner();
        let first = first.max(session.state.first).max(1);
        let last = last.min(session.state.last);
        let Some(since) = self.since else {
            return Ok((first, last));
        };
        // A dead letter is stored after its message was rejected, and an imported one long after, so `until` does not limit
        // what is read.
        let margin = i64::try_from(MAX_CLOCK_SKEW.as_nanos()).unwrap_or(i64::MAX);
        let since = Timestamp(since.0.saturating_sub(margin));
        Ok((session.pages.first_since(since, (first, last)).await?, last))
    }

    /// Whether the whole stream is read. If not, the other parts of a dead letter may be outside the range, and are not reported
    /// as missing.
    pub(crate) const fn sees_all(&self) -> bool {
        self.sequence.is_none() && self.since.is_none()
    }

    /// Whether the dead letter matches, without the original's headers. `stored_at` is used where the letter has no time.
    pub(crate) fn fits(&self, summary: &Summary, stored_at: Timestamp) -> bool {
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
            && one_of(&self.from_stream, summary.stream.as_ref())
            && one_of(&self.consumer, summary.consumer.as_ref())
            && one_of(&self.key, summary.idempotency_key.as_ref())
            && self.original_sequence.as_ref().is_none_or(|range| {
                summary
                    .stream_sequence
                    .is_some_and(|sequence| range.contains(&sequence))
            })
            && self.since.is_none_or(|since| at >= since)
            && self.until.is_none_or(|until| at < until)
    }

    /// Whether the original's headers must be read as well.
    pub(crate) fn needs_headers(&self) -> bool {
        !self.header.is_empty()
    }

    /// Whether the original's headers match: for each name, one of the values.
    pub(crate) fn fits_headers(&self, headers: Option<&Headers>) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::arguments::parse_header;

    fn summary() -> Summary {
        Summary {
            subject: "orders.new".into(),
            stream: Some("ORDERS".into()),
            stream_sequence: Some(42),
            consumer: Some("sink".into()),
            reason: Some("payload_too_large".into()),
            stage: Some("size".into()),
            failed_at: Some(Timestamp(100)),
            idempotency_key: Some("stream-sequence:ORDERS:42".into()),
            ..Summary::default()
        }
    }

    #[test]
    fn every_field_narrows() {
        let text = |text: &str| vec![text.to_owned()];
        let everything = Selection::default();
        assert!(everything.is_everything() && everything.fits(&summary(), Timestamp(0)));
        let fitting = Selection {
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
        };
        assert!(fitting.fits(&summary(), Timestamp(0)));
        for other in [
            Selection {
                stage: text("sink"),
                ..fitting.clone()
            },
            Selection {
                reason: text("sink_refused"),
                ..fitting.clone()
            },
            Selection {
                subject: vec![SubjectPattern::parse("orders").unwrap()],
                ..fitting.clone()
            },
            Selection {
                from_stream: text("orders"),
                ..fitting.clone()
            },
            Selection {
                consumer: text("other"),
                ..fitting.clone()
            },
            Selection {
                original_sequence: Some(43..=50),
                ..fitting.clone()
            },
            Selection {
                since: Some(Timestamp(101)),
                ..fitting.clone()
            },
            Selection {
                until: Some(Timestamp(100)),
                ..fitting.clone()
            },
            Selection {
                key: text("x"),
                ..fitting.clone()
            },
        ] {
            assert!(
                !other.fits(&summary(), Timestamp(100)) && !other.is_everything(),
                "{other:?}"
            );
        }
    }

    #[test]
    fn a_header_fits_by_any_of_the_values_of_its_name() {
        let mut headers = Headers::new();
        headers.append("Tenant", "a");
        headers.append("Zone", "1");
        let wanted = |pairs: &[&str]| Selection {
            header: pairs
                .iter()
                .map(|pair| parse_header(pair).unwrap())
                .collect(),
            ..Selection::default()
        };
        assert!(wanted(&["tenant=a"]).fits_headers(Some(&headers)));
        assert!(wanted(&["tenant=b", "Tenant=a", "zone=1"]).fits_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a", "zone=2"]).fits_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a"]).fits_headers(None));
    }
}
