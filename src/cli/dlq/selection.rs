//! The flags that choose dead letters, and the question before they are changed.

use std::ops::RangeInclusive;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::Stage;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::counted;
use jetsink_message::expression::Expression;
use jetsink_operations::arguments::{
    parse_expression, parse_header, parse_range, parse_reason, parse_time,
};
use jetsink_operations::dead_letters::durables::CountsByDurable;
use jetsink_operations::dead_letters::selection::{ChosenLetters, LetterSelection};
use jetsink_operations::dead_letters::session::DlqSession;

use super::Failure;
use crate::{heading, output};

/// Which dead letters. All flags must match; of one flag with several values, one value
#[derive(Clone, Debug, Args)]
pub(super) struct SelectionFlags {
    /// Stage at which the message was rejected
    #[arg(long, value_delimiter = ',', value_parser = stages(), help_heading = heading::FILTERS)]
    stage: Vec<String>,
    /// Reason code, or error type of dead letters without a reason
    #[arg(long, value_delimiter = ',', value_parser = parse_reason, value_hint = clap::ValueHint::Other)]
    #[arg(help_heading = heading::FILTERS)]
    reason: Vec<String>,
    /// Text in the error; case is ignored
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = heading::FILTERS)]
    error: Vec<String>,
    /// One cause, exactly as `dlq stats` shows it; for a part of the text, use --error
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = heading::FILTERS)]
    cause: Vec<String>,
    /// Text in the payload of the original
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(help_heading = heading::FILTERS)]
    body: Vec<String>,
    /// A condition on the original message, such as 'payload.total > 100'
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = parse_expression)]
    #[arg(help_heading = heading::FILTERS)]
    condition: Option<Expression>,
    /// Subject of the original; wildcards * and > as in NATS
    #[arg(long, value_name = "PATTERN", value_parser = SubjectPattern::parse)]
    #[arg(help_heading = heading::FILTERS)]
    subject: Vec<SubjectPattern>,
    /// Stream of the original
    #[arg(long, value_name = "NAME", help_heading = heading::FILTERS)]
    from_stream: Vec<String>,
    /// Durable that delivered the original; by default those of the configuration
    #[arg(long = "durable", value_name = "NAME")]
    #[arg(help_heading = heading::FILTERS)]
    consumer: Vec<String>,
    /// Sequence of the dead letter: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = parse_range, help_heading = heading::FILTERS)]
    sequence: Option<RangeInclusive<u64>>,
    /// Sequence of the original in its stream
    #[arg(long, value_name = "RANGE", value_parser = parse_range, help_heading = heading::FILTERS)]
    original_sequence: Option<RangeInclusive<u64>>,
    /// Rejected at this time or later, such as 2026-11-30, "2026-11-30 14:00" (UTC), yesterday or
    /// 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time, help_heading = heading::FILTERS)]
    since: Option<Timestamp>,
    /// Rejected before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time, help_heading = heading::FILTERS)]
    until: Option<Timestamp>,
    /// A header of the original; the case of the name is ignored
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_header)]
    #[arg(help_heading = heading::FILTERS)]
    header: Vec<(String, String)>,
    /// Idempotency key
    #[arg(long, value_name = "KEY", help_heading = heading::FILTERS)]
    key: Vec<String>,
}

impl SelectionFlags {
    pub(super) fn selection(&self) -> LetterSelection {
        LetterSelection {
            stage: self.stage.clone(),
            reason: self.reason.clone(),
            subject: self.subject.clone(),
            from_stream: self.from_stream.clone(),
            consumer: self.consumer.clone(),
            sequence: self.sequence.clone(),
            original_sequence: self.original_sequence.clone(),
            since: self.since,
            until: self.until,
            header: self.header.clone(),
            key: self.key.clone(),
            error: self.error.clone(),
            cause: self.cause.clone(),
            body: self.body.clone(),
            condition: self.condition.clone(),
            is_of_operator: true,
            ..LetterSelection::default()
        }
    }
}

/// The dead letters that a command changes or exports: named by their sequences, or selected by flags.
#[derive(Clone, Debug, Args)]
pub(super) struct ChosenFlags {
    /// Sequences of dead letters, instead of filters
    #[arg(value_name = "SEQ")]
    sequences: Vec<u64>,
    /// Select without a filter. This is the default, except for `discard`
    #[arg(long, conflicts_with = "sequences")]
    all: bool,
    #[command(flatten)]
    selection: SelectionFlags,
}

impl ChosenFlags {
    /// Whether the operator has said which dead letters; `--all` is enough.
    pub(super) fn is_explicit(&self) -> bool {
        self.all || !self.sequences.is_empty() || !self.selection.selection().is_everything()
    }

    pub(super) fn chosen(&self) -> Result<ChosenLetters, Failure> {
        let selection = self.selection.selection();
        if self.sequences.is_empty() {
            Ok(ChosenLetters::Selected(Box::new(selection)))
        } else if selection.is_everything() {
            Ok(ChosenLetters::Sequences(
                self.sequences.iter().copied().collect(),
            ))
        } else {
            Err(Failure::refused(
                "pass either sequences or filters, not both",
            ))
        }
    }
}

/// What the commands that change dead letters have in common.
#[derive(Debug, Args)]
pub(super) struct Change {
    #[command(flatten)]
    pub(super) chosen: ChosenFlags,
    /// Stop after this many dead letters
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(super) yes: bool,
}

impl Change {
    /// Whether sequences or a limit make sense only within one dead-letter stream.
    pub(super) const fn needs_one_stream(&self) -> bool {
        !self.chosen.sequences.is_empty() || self.limit.is_some()
    }

    pub(super) fn limit(&self) -> u64 {
        self.limit.unwrap_or(u64::MAX)
    }
}

/// Names the durables and asks, for instance: `discard 3 dead letters of DLQ for good?`
pub(super) fn ask(
    session: &DlqSession,
    verb: &str,
    how: &str,
    durables: &CountsByDurable,
) -> Result<(), Failure> {
    session.reporter.end();
    let count = durables.letters();
    let stream = session.pages.stream();
    if count > 0 {
        output::to_stderr(&format!("dead letters by durable: {durables}\n"));
    }
    let question = format!("{verb} {} of {stream} {how}", counted(count, "dead letter"));
    output::confirm(&question, count == 0).map_err(Failure::refused)
}

fn stages() -> PossibleValuesParser {
    PossibleValuesParser::new(Stage::ALL.iter().map(|stage| stage.as_str()))
}
