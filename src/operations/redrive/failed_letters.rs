//! Collects the letters whose writes still fail, for the summary of a redrive.

use jetsink_base::text::{counted, on_one_line};
use serde::Serialize;

use crate::dead_letters::letter::Letter;

/// How many letters the summary names.
const MAX_NAMED: usize = 10;

/// The letters that stay because the sink has neither stored nor refused their messages.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailedLetters {
    failed: u64,
    /// The letters that were passed over, because another letter of their destination has failed.
    passed_over: u64,
    first_failures: Vec<FailedLetter>,
    /// An outage has ended the redrive of a pipeline, so its letters need no more than another try.
    #[serde(skip)]
    pub has_met_outage: bool,
    /// A request for a single message got a response such as 500, which an API can repeat for its key.
    #[serde(skip)]
    pub may_need_new_key: bool,
    /// Set if failures for which their letters may be to blame have ended the redrive of a pipeline.
    #[serde(skip)]
    pub resume: Option<ResumePoint>,
}

#[derive(Clone, Debug, Serialize)]
struct FailedLetter {
    sequence: u64,
    error: String,
}

/// The first letter behind the failures, in the order in which the redrive sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResumePoint {
    /// A sequence of the dead-letter stream.
    Letter(u64),
    /// A sequence of the source stream, for a redrive that sorts its letters by their originals.
    Original(u64),
}

impl FailedLetters {
    pub(super) fn add(&mut self, sequence: u64, error: &str) {
        self.failed += 1;
        if self.first_failures.len() < MAX_NAMED {
            let error = on_one_line(error);
            self.first_failures.push(FailedLetter { sequence, error });
        }
    }

    pub(super) const fn add_passed_over(&mut self, letters: u64) {
        self.passed_over += letters;
    }

    /// Notes the letter whose failure has ended the redrive of its pipeline. If several pipelines
    /// end, the earliest point leaves out no untried letter.
    pub(super) fn end_at(&mut self, letter: &Letter, is_sorted: bool) {
        let point = match letter.summary.stream_sequence {
            Some(original) if is_sorted => ResumePoint::Original(original.saturating_add(1)),
            Some(_) | None => ResumePoint::Letter(letter.sequence.saturating_add(1)),
        };
        self.resume = Some(self.resume.map_or(point, |earlier| earlier.min(point)));
    }

    pub const fn is_empty(&self) -> bool {
        self.failed == 0
    }

    /// Returns the lines of the summary.
    pub fn remarks(&self) -> Vec<String> {
        if self.is_empty() {
            return Vec::new();
        }
        let is_complete = self.first_failures.len() as u64 == self.failed;
        let which = if is_complete { "" } else { ", beginning with" };
        let failed = counted(self.failed, "dead letter");
        let mut lines = vec![format!("the sink still fails for {failed}{which}:")];
        for FailedLetter { sequence, error } in &self.first_failures {
            lines.push(format!("  {sequence}: {error}"));
        }
        if self.passed_over > 0 {
            let letters = counted(self.passed_over, "further dead letter");
            lines.push(format!("passed over {letters} of failing destinations"));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_names_only_the_first_letters() {
        let mut failures = FailedLetters::default();
        assert!(failures.remarks().is_empty());
        (1..=50).for_each(|sequence| failures.add(sequence, "status 500"));
        let lines = failures.remarks();
        assert_eq!(
            lines[0],
            "the sink still fails for 50 dead letters, beginning with:"
        );
        assert_eq!(lines.last().unwrap(), "  10: status 500");
    }
}
