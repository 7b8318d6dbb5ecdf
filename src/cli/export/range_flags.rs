//! The flags that select the messages of an export.

use std::ops::RangeInclusive;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_operations::arguments::{parse_range, parse_time};
use jetsink_operations::export::ExportRange;

use crate::flags::EXIT_USAGE;
use crate::{fail, heading};

#[derive(Debug, Args)]
pub(super) struct RangeFlags {
    /// Only messages with this subject; wildcards are allowed, and the flag can be repeated
    #[arg(long, value_name = "SUBJECT", visible_alias = "filter", value_parser = SubjectPattern::parse)]
    #[arg(help_heading = heading::FILTERS)]
    pub(super) subject: Vec<SubjectPattern>,
    /// Stored at this time or later, such as 2026-11-30, "2026-11-30 14:00" (UTC), yesterday or 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time, help_heading = heading::FILTERS)]
    since: Option<Timestamp>,
    /// Stored before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    #[arg(help_heading = heading::FILTERS)]
    until: Option<Timestamp>,
    /// Stream sequences: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = parse_range, help_heading = heading::FILTERS)]
    sequence: Option<RangeInclusive<u64>>,
    /// Only messages for which this is true, such as 'payload.total > 100'; a message without the
    /// field is skipped
    #[arg(long = "where", value_name = "EXPRESSION", help_heading = heading::FILTERS)]
    pub(super) condition: Option<String>,
    /// Only the last N messages that match
    #[arg(long, value_name = "N", help_heading = heading::FILTERS)]
    last: Option<u64>,
    /// Only the last message of each subject, chosen before --where; for a key-value bucket, the
    /// current values
    #[arg(long, help_heading = heading::FILTERS)]
    last_per_subject: bool,
    /// Keep printing new messages as they arrive, until Ctrl-C; with --last 0, only new messages
    #[arg(short, long, conflicts_with = "until_end")]
    follow: bool,
    // The flags of a backfill, so that its line works with `export` in place of `run`.
    #[arg(long, hide = true, conflicts_with = "sequence")]
    from_sequence: Option<u64>,
    #[arg(long, hide = true, conflicts_with = "sequence")]
    until_sequence: Option<u64>,
    #[arg(long, hide = true, conflicts_with_all = ["until", "until_sequence"])]
    until_end: bool,
}

impl RangeFlags {
    pub(super) fn range(&self) -> Result<ExportRange, ExitCode> {
        if let Some((since, until)) = self.since.zip(self.until)
            && since >= until
        {
            let text = format!(
                "the range is empty: --since is {}, and --until is {}. A date is the start of its \
                 day, and the range ends before --until",
                since.rfc3339_seconds(),
                until.rfc3339_seconds()
            );
            return Err(fail(EXIT_USAGE, &text));
        }
        let of_backfill = self.from_sequence.unwrap_or(0)..=self.until_sequence.unwrap_or(u64::MAX);
        if of_backfill.is_empty() {
            let text = "the range is empty: --from-sequence is after --until-sequence";
            return Err(fail(EXIT_USAGE, text));
        }
        let range = ExportRange {
            sequences: self.sequence.clone().unwrap_or(of_backfill),
            since: self.since,
            until: self.until,
            last_per_subject: self.last_per_subject,
            last: self.last,
            follows: self.follow,
        };
        if range.follows && range.has_end() {
            let text = "--follow has no end; remove it, or the end of the range";
            return Err(fail(EXIT_USAGE, text));
        }
        Ok(range)
    }
}
