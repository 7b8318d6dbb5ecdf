//! The flags that select dead letters, and the filter that they make.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;

use super::Failure;
use super::durables::Durables;
use super::letters::Letters;
use super::session::Session;
use crate::base::clock::Timestamp;
use crate::base::reason::{ReasonCode, Stage};
use crate::base::subject::SubjectPattern;
use crate::base::text::counted;
use crate::cli::flags::parse_time as time;
use crate::cli::output;
use crate::config::nearest;
use crate::dead_letter::Summary;
use crate::message::envelope::Headers;

/// How far the clock of a daemon may be ahead of the clocks of the servers.
const CLOCKS_DIFFER: Duration = Duration::from_secs(300);

/// Which dead letters. All flags must match; of one flag with several values, one value
#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Which dead letters")]
pub(super) struct Selection {
    /// Stage at which the message was rejected
    #[arg(long, value_delimiter = ',', value_parser = stages())]
    stage: Vec<String>,
    /// Reason code, or error type of dead letters without a reason
    #[arg(long, value_delimiter = ',', value_parser = reason)]
    reason: Vec<String>,
    /// Subject of the original; wildcards * and > as in NATS
    #[arg(long, value_name = "PATTERN", value_parser = SubjectPattern::parse)]
    subject: Vec<SubjectPattern>,
    /// Stream of the original
    #[arg(long, value_name = "NAME")]
    from_stream: Vec<String>,
    /// Durable that delivered the original
    #[arg(long, value_name = "NAME")]
    consumer: Vec<String>,
    /// Sequence of the dead letter: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = range)]
    sequence: Option<RangeInclusive<u64>>,
    /// Sequence of the original in its stream
    #[arg(long, value_name = "RANGE", value_parser = range)]
    original_sequence: Option<RangeInclusive<u64>>,
    /// Rejected at this time or later: RFC 3339, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Timestamp>,
    /// Rejected before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<Timestamp>,
    /// A header of the original; upper and lower case of the name are the same
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Idempotency key
    #[arg(long, value_name = "KEY")]
    key: Vec<String>,
}

/// The dead letters that a command changes or exports: named by their sequences, or selected by flags.
#[derive(Clone, Debug, Args)]
pub(super) struct Chosen {
    /// Sequences of dead letters, instead of flags that select
    #[arg(value_name = "SEQ")]
    sequences: Vec<u64>,
    /// All dead letters. Only `discard` asks for it where nothing is selected, since nothing brings back what it deletes
    #[arg(long, conflicts_with = "sequences")]
    all: bool,
    #[command(flatten)]
    pub(super) selection: Selection,
}

impl Chosen {
    /// Whether the operator has said which dead letters; `--all` is enough.
    pub(super) fn is_said(&self) -> bool {
        self.all || !self.sequences.is_empty() || !self.selection.is_everything()
    }

    /// The named sequences in their order; none where flags select.
    pub(super) fn named(&self) -> Result<VecDeque<u64>, Failure> {
        if !self.sequences.is_empty() && !self.selection.is_everything() {
            return Err(Failure::refused(
                "give either sequences or flags that select, not both",
            ));
        }
        Ok(self
            .sequences
            .iter()
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect())
    }
}

/// What the commands that change dead letters have in common.
#[derive(Debug, Args)]
pub(super) struct Change {
    #[command(flatten)]
    pub(super) chosen: Chosen,
    /// Stop after this number
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

impl Change {
    pub(super) fn limit(&self) -> u64 {
        self.limit.unwrap_or(u64::MAX)
    }

    /// The chosen dead letters, to look at them before asking. `None` where nobody is asked.
    pub(super) async fn preview(
        &self,
        session: &mut Session,
    ) -> Result<Option<Letters<'_>>, Failure> {
        if self.yes {
            return Ok(None);
        }
        let mut letters = Letters::chosen(&self.chosen, session).await?;
        letters.report_as("counting", self.limit(), session);
        Ok(Some(letters))
    }
}

/// Names the durables and asks, for instance: `discard 3 dead letters of DLQ for good?`
pub(super) fn ask(
    session: &mut Session,
    verb: &str,
    how: &str,
    durables: &Durables,
) -> Result<(), Failure> {
    session.reporter.flush()?;
    let (count, stream) = (durables.letters(), session.pages.stream());
    if count > 0 {
        output::to_stderr(&format!("dead letters by durable: {durables}\n"));
    }
    let question = format!("{verb} {} of {stream} {how}", counted(count, "dead letter"));
    output::confirm(&question, count == 0).map_err(Failure::refused)
}

impl Selection {
    /// Whether no flag is given.
    fn is_everything(&self) -> bool {
        *self == Self::default()
    }

    /// The first and the last sequence of the dead-letter stream to read. Messages that are stored later are not read.
    pub(super) async fn range(&self, session: &mut Session) -> Result<(u64, u64), Failure> {
        let (first, last) = self.sequence.clone().unwrap_or(0..=u64::MAX).into_inner();
        let (first, last) = (
            first.max(session.state.first).max(1),
            last.min(session.state.last),
        );
        let Some(since) = self.since else {
            return Ok((first, last));
        };
        // A dead letter is stored after its message was rejected, and an imported one long after, so `--until` does not limit
        // what is read.
        let margin = i64::try_from(CLOCKS_DIFFER.as_nanos()).unwrap_or(i64::MAX);
        let since = Timestamp(since.0.saturating_sub(margin));
        Ok((session.pages.first_since(since, (first, last)).await?, last))
    }

    /// Whether the whole stream is read. If not, the other parts of a dead letter may be outside the range, and are not reported
    /// as missing.
    pub(super) const fn sees_all(&self) -> bool {
        self.sequence.is_none() && self.since.is_none()
    }

    /// Whether the dead letter matches, without the original's headers. `stored_at` is used where the letter has no time.
    pub(super) fn fits(&self, summary: &Summary, stored_at: Timestamp) -> bool {
        let one_of = |wanted: &[String], own: Option<&String>| {
            wanted.is_empty() || own.is_some_and(|own| wanted.contains(own))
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
    pub(super) fn needs_headers(&self) -> bool {
        !self.header.is_empty()
    }

    /// Whether the original's headers match: for each name, one of the values.
    pub(super) fn fits_headers(&self, headers: Option<&Headers>) -> bool {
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
                        .any(|own| own == value.as_bytes())
                })
            })
        })
    }
}

fn stages() -> PossibleValuesParser {
    PossibleValuesParser::new(Stage::ALL.iter().map(|stage| stage.as_str()))
}

/// A reason code, or the name of an error type. Error types have capital letters, and every name is allowed.
fn reason(text: &str) -> Result<String, String> {
    let codes: Vec<String> = ReasonCode::ALL.iter().map(ToString::to_string).collect();
    if text.contains(char::is_uppercase) || codes.iter().any(|code| code == text) {
        return Ok(text.to_owned());
    }
    Err(nearest(text, &codes).map_or_else(
        || "there is no such reason code; docs/reference/reason-codes.md lists them".to_owned(),
        |code| format!("there is no such reason code; did you mean {code}?"),
    ))
}

pub(in crate::cli) fn range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let number = |text: &str| {
        text.parse::<u64>()
            .map_err(|_| "a range is 7, 7.., ..9 or 7..9".to_owned())
    };
    let range = match text.split_once("..") {
        None => {
            let only = number(text)?;
            only..=only
        }
        Some((first, last)) => {
            let first = if first.is_empty() { 0 } else { number(first)? };
            let last = last.strip_prefix('=').unwrap_or(last);
            first..=if last.is_empty() {
                u64::MAX
            } else {
                number(last)?
            }
        }
    };
    if range.is_empty() {
        Err("the range is empty".into())
    } else {
        Ok(range)
    }
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::{Clock as _, SystemClock};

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
    fn ranges_have_both_ends() {
        assert_eq!(range("7").unwrap(), 7..=7);
        assert_eq!(range("7..").unwrap(), 7..=u64::MAX);
        assert_eq!(range("..9").unwrap(), 0..=9);
        assert_eq!(range("7..=9").unwrap(), 7..=9);
        assert!(range("9..7").is_err() && range("a").is_err() && range("").is_err());
    }

    #[test]
    fn a_reason_that_does_not_exist_is_a_mistake() {
        assert!(reason("payload_too_large").is_ok() && reason("PolicyViolationError").is_ok());
        assert!(
            reason("payload_to_large")
                .unwrap_err()
                .ends_with("did you mean payload_too_large?")
        );
        assert!(reason("zzz").unwrap_err().contains("reason-codes.md"));
    }

    #[test]
    fn times_are_dates_or_ages() {
        assert_eq!(
            time("1970-01-01T00:00:01Z").unwrap(),
            Timestamp(1_000_000_000)
        );
        assert!(time("2h").unwrap() < SystemClock.now());
        assert!(time("yesterday").is_err());
    }

    #[test]
    fn every_flag_narrows() {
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
            header: pairs.iter().map(|pair| header(pair).unwrap()).collect(),
            ..Selection::default()
        };
        assert!(wanted(&["tenant=a"]).fits_headers(Some(&headers)));
        assert!(wanted(&["tenant=b", "Tenant=a", "zone=1"]).fits_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a", "zone=2"]).fits_headers(Some(&headers)));
        assert!(!wanted(&["tenant=a"]).fits_headers(None));
    }
}
