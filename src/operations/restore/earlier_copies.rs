//! Finds the messages that an earlier run of `jetsink restore` has published to the target stream,
//! so that an interrupted restore continues without duplicates. Each published message is a *copy*,
//! whose `Nats-Msg-Id` names the archived *original*.
//!
//! The whole target is read, not only its end: a publish can fail while later ones succeed, and
//! the stream's duplicate window has often passed when a restore is continued.

use jetsink_jetstream::api::StreamInfo;
use jetsink_message::envelope::{COPY_ID, Identity, Origin};
use jetsink_nats::{Connection, Scan, StreamMessage, StreamScanner};
use roaring::RoaringTreemap;

use super::contents::SelectedMessages;
use super::sorter::ExternalSorter;
use super::{RestoreError, RestoreObstacle};
use crate::progress::{PhaseGuard, ProgressReporter};

/// The identities of more copies than fit here are ordered on disk.
const MEMORY_BYTES: usize = 8 << 20;

/// Returns the text that a restore puts in the durable's place in its message ids.
///
/// It includes the value of `--ignore-up-to`, which the operator must raise after purging the
/// target. That changes the ids, so the server does not drop the new copies as duplicates.
pub(super) fn durable_name(ignored_up_to: u64) -> String {
    format!("{}{ignored_up_to}", Origin::RESTORE_PREFIX)
}

/// The selected messages that the target has.
#[derive(Debug)]
pub(super) struct EarlierCopies {
    /// The sequences of their originals.
    pub(super) present: RoaringTreemap,
    /// The last sequence of the target that has been read or is ignored.
    pub(super) read_up_to: u64,
    /// The number of missing messages that will be out of order, because the target has a later
    /// message.
    pub(super) overtaken: u64,
}

/// Fails if the target no longer begins at or before the first message after `ignored_up_to`, since
/// the removed messages could have been copies. Also fails if `ignored_up_to` is beyond its end.
pub(super) fn refuse_removed(
    target: &StreamInfo,
    ignored_up_to: u64,
) -> Result<(), RestoreObstacle> {
    let last = target.state.last_seq;
    if ignored_up_to > last {
        let target = target.config.name.clone();
        return Err(RestoreObstacle::BeyondTarget { target, last });
    }
    if ignored_up_to < last && target.state.first_seq > ignored_up_to + 1 {
        return Err(removed(target, ignored_up_to + 1));
    }
    Ok(())
}

fn removed(target: &StreamInfo, sequence: u64) -> RestoreObstacle {
    RestoreObstacle::TargetHasRemoved {
        target: target.config.name.clone(),
        removed: sequence,
        last: target.state.last_seq,
    }
}

impl EarlierCopies {
    /// Starts an empty search that ignores the target's messages up to this sequence.
    pub(super) fn after(ignored_up_to: u64) -> Self {
        Self {
            present: RoaringTreemap::new(),
            read_up_to: ignored_up_to,
            overtaken: 0,
        }
    }

    /// Reads the messages that the target has stored since the last call.
    pub(super) async fn update(
        &mut self,
        connection: &Connection,
        target: &StreamInfo,
        contents: &SelectedMessages,
        progress: &dyn ProgressReporter,
    ) -> Result<(), RestoreError> {
        refuse_removed(target, self.read_up_to)?;
        let last = target.state.last_seq;
        if last == self.read_up_to {
            return Ok(());
        }
        let mut found = CopySearch {
            source: &contents.summary.stream,
            first: self.read_up_to + 1,
            next: self.read_up_to + 1,
            sorter: ExternalSorter::new(MEMORY_BYTES),
            highest: 0,
            phase: PhaseGuard::begin(progress, "reading the target", Some(last - self.read_up_to)),
        };
        let say = |text: &str| progress.say(text);
        let scanner = StreamScanner::open(connection, &target.config.name, say).await?;
        let mut scan = scanner.range(found.first..=last, None);
        let read = found.read(&mut scan).await;
        scan.close().await;
        read?;
        if found.next <= last {
            return Err(removed(target, found.next).into());
        }
        self.read_up_to = last;
        if found.highest > 0 {
            self.compare(contents, found.sorter, found.highest)?;
        }
        Ok(())
    }

    /// Walks through the selected messages and the found `copies` in sorted order, up to the
    /// sequence `highest`. Each message is counted as present or overtaken.
    fn compare(
        &mut self,
        contents: &SelectedMessages,
        copies: ExternalSorter,
        highest: u64,
    ) -> Result<(), RestoreError> {
        let copies = copies.finish()?;
        let mut copies = copies.reader()?;
        let mut copy = copies.next_head()?;
        let mut messages = contents.sorted.reader()?;
        while let Some(message) = messages.next_head()? {
            let identity = message.identity;
            if identity.sequence > highest {
                break;
            }
            while copy.is_some_and(|copy| copy.identity < identity) {
                copy = copies.next_head()?;
            }
            if copy.is_some_and(|copy| copy.identity == identity) {
                self.present.insert(identity.sequence);
            } else {
                self.overtaken += 1;
            }
        }
        Ok(())
    }
}

/// One pass over the target, which collects the original of each copy.
struct CopySearch<'a> {
    /// The name of the archived stream.
    source: &'a str,
    first: u64,
    /// The next expected sequence of the target. A gap means that a message was removed.
    next: u64,
    sorter: ExternalSorter,
    /// The highest sequence of an original.
    highest: u64,
    phase: PhaseGuard<'a>,
}

impl CopySearch<'_> {
    /// Reads up to the first gap.
    async fn read(&mut self, scan: &mut Scan<'_>) -> Result<(), RestoreError> {
        while let Some(message) = scan.next().await?
            && message.sequence == self.next
        {
            self.add(&message)?;
        }
        Ok(())
    }

    fn add(&mut self, message: &StreamMessage) -> Result<(), RestoreError> {
        self.next += 1;
        self.phase.advance(self.next - self.first);
        let id = message.header("Nats-Msg-Id");
        if let Some(original) = id.and_then(|id| original_of(id, self.source)) {
            self.highest = self.highest.max(original.sequence);
            self.sorter.push(original, 0, &[])?;
        }
        Ok(())
    }
}

/// Returns the archived message that a message id names, if a restore of the stream `source` made
/// the id. The origin headers cannot serve here: if the archived message was itself a copy, they
/// name its first original.
fn original_of(id: &str, source: &str) -> Option<Identity> {
    let origin = Origin::of_copy(id).filter(|origin| origin.stream == source)?;
    let (_, durable) = id.strip_prefix(COPY_ID)?.split_once('.')?;
    durable
        .starts_with(Origin::RESTORE_PREFIX)
        .then_some(origin.identity())
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;

    use super::*;

    #[test]
    fn only_a_restore_of_the_same_stream_counts() {
        let origin = Origin {
            stream: "ORDERS",
            sequence: 7,
            stored_at: Timestamp(9),
        };
        let restored = origin.copy_id(&durable_name(3));
        let original = original_of(&restored, "ORDERS").unwrap();
        assert_eq!((original.sequence, original.stored_at.0), (7, 9));
        assert_eq!(original_of(&restored, "JOBS"), None);
        assert_eq!(original_of(&origin.copy_id("archive"), "ORDERS"), None);
    }

    #[test]
    fn a_purged_target_is_refused_until_its_past_is_ignored() {
        let mut target = StreamInfo::default();
        assert_eq!(refuse_removed(&target, 0), Ok(()));
        target.state.first_seq = 11;
        target.state.last_seq = 10;
        assert_eq!(refuse_removed(&target, 9), Err(removed(&target, 10)));
        assert_eq!(refuse_removed(&target, 10), Ok(()));
        assert!(refuse_removed(&target, 11).is_err());
    }
}
