//! The result of scanning an archive: the messages to restore in sequence order, their statistics,
//! and the warnings for the operator.
//!
//! A stream that is recreated, or loses writes, reuses its sequences and so begins a new *history*.
//! An archive can hold several histories. Sorting by sequence would interleave them, so such a
//! selection is refused.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_base::text::counted;
use jetsink_message::envelope::{Envelope, Identity, SourceNames};
use jetsink_stages::encryption::Decryptor;
use roaring::RoaringTreemap;
use rustc_hash::FxHashSet;

use super::sorter::{EntryHead, SortedEntries, SortedReader};
use super::spooled::{self, IS_ENCRYPTED, IS_TRANSFORMED, LOOKS_FLATTENED, MAY_BE_TRANSFORMED};
use super::{RestoreError, RestoreObstacle, as_u64};

/// The clocks of the servers of a cluster can differ by this many nanoseconds.
const CLOCK_SKEW: i64 = 2_000_000_000;

/// The messages to restore. They are from one history of one stream.
pub(super) struct SelectedMessages {
    pub(super) summary: RestoreSummary,
    pub(super) names: Arc<SourceNames>,
    /// The subjects in the target stream; `None` if they are too many.
    pub(super) subjects: Option<FxHashSet<String>>,
    pub(super) sorted: SortedEntries,
    /// The first message that is restored still encrypted, and that the pipeline would encrypt
    /// again.
    pub(super) encrypted_twice: Option<u64>,
    /// Whether the archiving pipeline has a transform today, if that is known.
    pub(super) has_transform: Option<bool>,
    pub(super) decryptor: Decryptor,
    /// For each message that was republished from a dead letter, its original sequence and its own.
    pub(super) redriven: Vec<(u64, u64)>,
    /// Messages that had a time to live.
    pub(super) with_ttl: u64,
    /// The number of files and directories that were skipped because they are not named like
    /// archive files.
    pub(super) unread: u64,
    /// The first few streams whose records are left out because another stream is chosen.
    pub(super) other_streams: Vec<String>,
    pub(super) records_of_other_streams: u64,
}

/// The selected messages in numbers.
#[derive(Clone, Debug)]
pub struct RestoreSummary {
    pub stream: String,
    pub messages: u64,
    /// The size of their subjects, headers and bodies.
    pub bytes: u64,
    pub first: Identity,
    pub last: Identity,
    /// The sequences of all selected messages.
    pub(super) selected: RoaringTreemap,
    /// The number of records that were dropped because they repeat a message.
    pub duplicates: u64,
    pub encrypted: u64,
    /// The number of JSON bodies whose line breaks seem to have become spaces in the archive.
    pub(crate) flattened: u64,
    pub transformed: u64,
    /// The number of messages whose archive format does not say whether they were transformed.
    pub(crate) maybe_transformed: u64,
    /// A description of the damaged records and files that are left out.
    pub problems: Option<String>,
}

impl RestoreSummary {
    /// Counts the sorted messages. Returns `None` if there are none, and fails if they mix
    /// histories.
    pub(super) fn of(
        sorted: &SortedEntries,
        stream: &str,
        problems: Option<String>,
    ) -> Result<Option<Self>, RestoreError> {
        let mut reader = sorted.reader()?;
        let Some(first) = reader.next_head()? else {
            return Ok(None);
        };
        let mut summary = Self {
            stream: stream.to_owned(),
            messages: 0,
            bytes: 0,
            first: first.identity,
            last: first.identity,
            selected: RoaringTreemap::new(),
            duplicates: 0,
            encrypted: 0,
            flattened: 0,
            transformed: 0,
            maybe_transformed: 0,
            problems,
        };
        summary.count(first);
        while let Some(head) = reader.next_head()? {
            if is_other_history(summary.first, summary.last, head.identity) {
                return Err(summary.mixed_with(head.identity).into());
            }
            summary.count(head);
        }
        summary.duplicates = reader.duplicates;
        Ok(Some(summary))
    }

    fn count(&mut self, head: EntryHead) {
        let has = |flag: u8| u64::from(head.flags & flag != 0);
        self.messages += 1;
        self.bytes += as_u64(head.length);
        self.last = head.identity;
        self.selected.insert(head.identity.sequence);
        self.encrypted += has(IS_ENCRYPTED);
        self.flattened += has(LOOKS_FLATTENED);
        self.transformed += has(IS_TRANSFORMED);
        self.maybe_transformed += has(MAY_BE_TRANSFORMED);
    }

    /// Builds the error for `next`, which belongs to another history. The error names one message
    /// of each history, in the order of their timestamps.
    fn mixed_with(&self, next: Identity) -> RestoreObstacle {
        let (earlier, later) = if next.stored_at < self.first.stored_at {
            (next, self.first)
        } else if next.stored_at < self.last.stored_at {
            (next, self.last)
        } else {
            (self.last, next)
        };
        RestoreObstacle::MixedHistories {
            stream: self.stream.clone(),
            earlier: (earlier.sequence, earlier.stored_at),
            later: (later.sequence, later.stored_at),
        }
    }

    pub(super) const fn sequences(&self) -> RangeInclusive<u64> {
        self.first.sequence..=self.last.sequence
    }

    /// Returns the period in which the messages were stored, with a margin for clock skew.
    pub(super) const fn times(&self) -> RangeInclusive<Timestamp> {
        Timestamp(self.first.stored_at.0.saturating_sub(CLOCK_SKEW))..=self.last.stored_at
    }

    /// Returns how many sequences between the first and the last message are not restored.
    pub const fn absent_sequences(&self) -> u64 {
        self.last.sequence - self.first.sequence - (self.messages - 1)
    }
}

/// Whether `next` cannot follow `previous` in the history that begins with `first`.
///
/// A repeated sequence proves that. An earlier timestamp alone does not, because clocks are
/// adjusted and leaders change. It needs two of three further signs: a gap in the sequences, a step
/// back beyond the clock skew, and a time before the first message.
fn is_other_history(first: Identity, previous: Identity, next: Identity) -> bool {
    if next.sequence == previous.sequence {
        return true;
    }
    if next.stored_at >= previous.stored_at {
        return false;
    }
    let signs = [
        next.sequence - previous.sequence > 1,
        next.stored_at < Timestamp(previous.stored_at.0.saturating_sub(CLOCK_SKEW)),
        next.stored_at < first.stored_at,
    ];
    signs.into_iter().filter(|sign| *sign).count() >= 2
}

impl SelectedMessages {
    /// Reads and decrypts the message whose `head` the reader has just returned.
    pub(super) fn message(
        &self,
        reader: &mut SortedReader<'_>,
        head: EntryHead,
    ) -> io::Result<Envelope> {
        let mut message = spooled::read(reader.content()?, head.identity, &self.names)?;
        if head.flags & IS_ENCRYPTED != 0 {
            spooled::decrypt(&mut message, &self.decryptor).map_err(io::Error::other)?;
        }
        Ok(message)
    }

    /// Returns warnings about what is left out, and about bodies that may differ from the published
    /// bodies.
    pub(super) fn warnings(&self) -> Vec<String> {
        let summary = &self.summary;
        let mut warnings = Vec::new();
        if let Some(problems) = &summary.problems {
            warnings.push(format!("the restore is partial: {problems}"));
        }
        if self.records_of_other_streams > 0 {
            warnings.push(format!(
                "the restore is of stream {}, so it leaves out {} of other streams: {}",
                summary.stream,
                counted(self.records_of_other_streams, "record"),
                self.other_streams.join(", ")
            ));
        }
        if self.unread > 0 {
            warnings.push(format!(
                "the restore leaves out {} of the archive; to restore such a file, name it with \
                 --from",
                counted(self.unread, "unread file")
            ));
        }
        // This is only a warning: a body that its producer encrypted may be meant to be encrypted
        // again.
        if let Some(sequence) = self.encrypted_twice {
            warnings.push(format!(
                "message {sequence} is already encrypted, and the pipeline encrypts such payloads a \
                 second time; to avoid that, use --key-file instead of --keep-encrypted, or a \
                 configuration without an encryption rule for their subjects"
            ));
        }
        if summary.transformed > 0 {
            warnings.push(format!(
                "a transform has changed {}, and the archive does not have the originals",
                counted(summary.transformed, "message")
            ));
        }
        if summary.flattened > 0 {
            warnings.push(format!(
                "payloads may have changed if jetsink before 0.5.0 or another program wrote the archive: \
                 the JSON of {} has spaces where line breaks are usual. A signature of a \
                 changed payload does not verify",
                counted(summary.flattened, "message")
            ));
        }
        warnings
    }

    /// Returns a warning if the messages may have been transformed and their format does not record
    /// it.
    pub(super) fn transform_warning(&self) -> Option<&'static str> {
        match self.has_transform {
            _ if self.summary.maybe_transformed == 0 => None,
            Some(false) => None,
            Some(true) => Some(
                "payloads may have changed: the archiving pipeline has a transform, and Parquet does \
                 not record which messages were transformed",
            ),
            None => Some(
                "Parquet does not record whether messages were transformed; if the archiving \
                 pipeline had a transform, they are restored as it left them",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::sorter::ExternalSorter;

    /// Each message is its sequence and its time in milliseconds.
    fn summary(messages: &[(u64, i64)]) -> Result<Option<RestoreSummary>, RestoreError> {
        let mut sorter = ExternalSorter::new(1 << 20);
        for &(sequence, time) in messages {
            let identity = Identity {
                sequence,
                stored_at: Timestamp(time * 1_000_000),
            };
            sorter.push(identity, 0, &[]).unwrap();
        }
        RestoreSummary::of(&sorter.finish().unwrap(), "ORDERS", None)
    }

    #[test]
    fn a_clock_that_goes_back_is_no_other_history() {
        let histories: [&[(u64, i64)]; 4] = [
            &[(1, 10), (2, 20), (1, 10), (9, 30)],
            &[(1, 10), (2, 9)],
            &[(1, 0), (2, 90_000), (3, 30_000)],
            &[(1, 0), (2, 900), (7, 800)],
        ];
        for messages in histories {
            assert!(matches!(summary(messages), Ok(Some(_))), "{messages:?}");
        }
        let counted = summary(histories[0]).unwrap().unwrap();
        assert_eq!(
            (
                counted.messages,
                counted.duplicates,
                counted.absent_sequences()
            ),
            (3, 1, 6)
        );
    }

    #[test]
    fn a_stream_that_was_created_again_has_two_histories() {
        let mixed: [&[(u64, i64)]; 3] = [
            &[(1, 10), (2, 20), (1, 30)],
            &[(100, 10), (1, 20), (2, 30)],
            &[(3, 10), (1, 60_000), (2, 60_001)],
        ];
        for messages in mixed {
            let Err(RestoreError::Refused(RestoreObstacle::MixedHistories { later, .. })) =
                summary(messages)
            else {
                panic!("{messages:?}");
            };
            assert_eq!(later.0, 1, "{messages:?}");
        }
    }
}
