//! Counts the messages of a dead-letter stream that a reader had to skip.
//!
//! A large dead letter is stored as several messages, its *parts*, some of which can be missing.

use jetsink_base::text::counted;

/// The number of messages that were read, and the numbers of those skipped, by cause.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadTally {
    /// All stored messages that were read.
    pub messages: u64,
    /// Messages that are not dead letters.
    pub non_letters: u64,
    /// The sequences of the first three such messages, as examples. An unused slot is 0.
    named: [u64; 3],
    /// Dead letters in a later version of the format, and their parts.
    pub newer: u64,
    /// Dead letters of other pipelines than the configured ones.
    pub(super) of_others: u64,
    /// Dead letters that lack the payload or the headers that the operator's filter needs.
    pub unsearched: u64,
    /// Dead letters for which the expression of the selection fails.
    pub without_result: u64,
    /// Dead letters whose later parts are missing.
    pub(super) unfinished: u64,
    /// Later parts whose first part was not found. If a stream is read in several ranges, one range
    /// counts such a part, and the range with its first part subtracts it again. So the count can
    /// be negative.
    pub(super) orphans: i64,
}

impl ReadTally {
    /// Dead letters that lack a part, and later parts whose letter was not found.
    pub fn incomplete(&self) -> u64 {
        self.unfinished.saturating_add_signed(self.orphans.max(0))
    }

    /// Whether the stream has messages, and none of them is a dead letter.
    pub const fn has_only_non_letters(&self) -> bool {
        self.non_letters > 0 && self.non_letters == self.messages
    }

    /// Remarks for the operator, one line each.
    pub fn remarks(&self, stream: &str) -> Vec<String> {
        let mut remarks = Vec::new();
        let [first, ..] = self.named;
        if self.non_letters == 1 {
            remarks.push(format!(
                "message {first} is not a dead letter and was skipped; to see it: nats stream get {stream} {first}"
            ));
        } else if self.non_letters > 1 {
            let named: Vec<_> = self
                .named
                .iter()
                .filter(|sequence| **sequence > 0)
                .map(u64::to_string)
                .collect();
            remarks.push(format!(
                "{} messages are not dead letters and were skipped, such as {}; to see one: nats stream get {stream} {first}",
                self.non_letters,
                named.join(", ")
            ));
        }
        if self.has_only_non_letters() {
            remarks.push("here --stream names the dead-letter stream, not the source".to_owned());
        }
        if self.unfinished > 0 {
            remarks.push(format!(
                "parts of {} are missing",
                counted(self.unfinished, "dead letter")
            ));
        }
        if self.orphans > 0 {
            remarks.push(format!(
                "skipped {} whose earlier parts are missing",
                counted(self.orphans, "part")
            ));
        }
        remarks.extend(self.search_remarks());
        if self.newer > 0 {
            remarks.push(skipped_newer(self.newer));
        }
        remarks
    }

    /// The remarks about dead letters that the selection has left to others, or could not decide on.
    pub fn search_remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.of_others > 0 {
            remarks.push(format!(
                "left out {} of durables that the configuration does not have; --durable NAME selects them",
                counted(self.of_others, "dead letter")
            ));
        }
        if self.unsearched > 0 {
            remarks.push(format!(
                "skipped {} whose original cannot be searched: it is not included, or it is \
                 encrypted and --key-file is missing",
                counted(self.unsearched, "dead letter")
            ));
        }
        if self.without_result > 0 {
            remarks.push(format!(
                "skipped {} for which the expression has no result, as when a field is missing \
                 or has another type, or the payload is not JSON",
                counted(self.without_result, "dead letter")
            ));
        }
        remarks
    }

    pub(super) fn add_non_letter(&mut self, sequence: u64) {
        self.non_letters += 1;
        if let Some(free) = self.named.iter_mut().find(|sequence| **sequence == 0) {
            *free = sequence;
        }
    }
}

/// The remark about messages in a later version of the format.
pub fn skipped_newer(count: u64) -> String {
    format!(
        "skipped {} made by a newer jetsink; use that version for such dead letters",
        counted(count, "message")
    )
}
