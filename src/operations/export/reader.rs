//! Reads the messages that an export selects: a range, the last of each subject, or new messages.
//!
//! The stream keeps changing during an export. In a key-value bucket, an update can remove a key's
//! previous message before it is read. The reader then fetches the new message, so that the key is
//! not missing from the export.

use std::ops::RangeInclusive;

use jetsink_message::envelope::SourceNames;
use jetsink_nats::{Batch, Removed, Scan, StreamFollower, StreamScanner};
use tokio_util::sync::CancellationToken;

use super::ExportError;
use super::latest::{LatestSequences, MAX_SUBJECTS};
use crate::progress::ProgressReporter;

/// Takes the batches of a read.
pub(super) trait BatchReceiver: Send {
    /// Handles one batch. An error ends the read.
    fn receive(&mut self, batch: Batch) -> impl Future<Output = Result<(), ExportError>> + Send;
}

/// Reads one stream. Each method deletes its temporary consumer, also after an error or a signal.
pub(super) struct ExportReader<'a> {
    pub(super) scanner: &'a StreamScanner<'a>,
    /// The subject filter for the server.
    pub(super) filter: Option<String>,
    /// Whether to read a subject's newest message if the selected message was replaced meanwhile.
    pub(super) wants_current_values: bool,
    pub(super) progress: &'a dyn ProgressReporter,
    pub(super) stop: &'a CancellationToken,
}

impl ExportReader<'_> {
    /// Sends the messages of `range` to the receiver. With `latest`, it sends only the last message
    /// of each subject, and omits deletes. Returns whether the stream removed messages before they
    /// were read.
    pub(super) async fn read(
        &self,
        range: RangeInclusive<u64>,
        latest: Option<&LatestSequences>,
        receiver: &mut impl BatchReceiver,
    ) -> Result<Removed, ExportError> {
        let Some(latest) = latest else {
            let mut scan = self.scanner.range(range, self.filter.clone());
            self.drain(&mut scan, |_| {}, receiver).await?;
            return Ok(scan.removed());
        };
        let wanted = latest.within(&range);
        let mut unread = wanted.clone();
        let prepare = |batch: &mut Batch| {
            for message in &batch.messages {
                unread.remove(message.sequence);
            }
            remove_deletes(batch);
        };
        self.drain(&mut self.scanner.set(wanted), prepare, receiver)
            .await?;
        if unread.is_empty() {
            return Ok(Removed::NoneSeen);
        }
        if !self.wants_current_values {
            return Ok(Removed::AtLeast(unread.len()));
        }
        self.read_newest(latest.subjects_at(&unread), remove_deletes, receiver)
            .await?;
        Ok(Removed::NoneSeen)
    }

    /// Finds the last message of each subject in the range. Also returns whether subjects may be
    /// missing, because the stream removed messages during the search.
    pub(super) async fn find_latest(
        &self,
        range: RangeInclusive<u64>,
    ) -> Result<(LatestSequences, Removed), ExportError> {
        let mut latest = LatestSequences::default();
        let removed = self.read(range, None, &mut latest).await?;
        if !self.wants_current_values {
            return Ok((latest, removed));
        }
        let before = &self.scanner.stream().state;
        let now = self.unless_stopped(self.scanner.current_state()).await?;
        let added = now.last_seq.saturating_sub(before.last_seq);
        let has_replaced_messages = added > 0 && now.messages < before.messages + added;
        if !has_replaced_messages {
            return Ok((latest, Removed::NoneSeen));
        }
        // A key that was updated before the scan reached it has left the range.
        let listing = self
            .scanner
            .subjects(self.filter.as_deref().unwrap_or(">"), MAX_SUBJECTS);
        let Some(mut unseen) = self.unless_stopped(listing).await? else {
            return Ok((latest, Removed::Possibly));
        };
        unseen.retain(|subject| !latest.has(subject));
        self.read_newest(unseen, |_| {}, &mut latest).await?;
        Ok((latest, Removed::NoneSeen))
    }

    /// Sends messages to the receiver as they arrive, from the sequence `first` on. It only ends
    /// with an error, which is `Interrupted` after a signal.
    pub(super) async fn follow(
        &self,
        first: u64,
        receiver: &mut impl BatchReceiver,
    ) -> Result<(), ExportError> {
        let mut follower = StreamFollower::new(self.scanner, first, self.filter.clone());
        let following = async {
            loop {
                receiver.receive(follower.next_batch().await?).await?;
            }
        };
        let ended = self.unless_stopped::<_, ExportError>(following).await;
        follower.close().await;
        ended
    }

    /// Passes each batch of the scan through `prepare` to the receiver, and then closes the scan.
    async fn drain(
        &self,
        scan: &mut Scan<'_>,
        mut prepare: impl FnMut(&mut Batch) + Send,
        receiver: &mut impl BatchReceiver,
    ) -> Result<(), ExportError> {
        let reading = Box::pin(async {
            while let Some(mut batch) = scan.next_batch().await? {
                prepare(&mut batch);
                receiver.receive(batch).await?;
                self.progress.advance(scan.done());
            }
            Ok::<_, ExportError>(())
        });
        let ended = self.unless_stopped(reading).await;
        scan.close().await;
        ended
    }

    /// Passes the newest message of each subject through `prepare` to the receiver.
    async fn read_newest(
        &self,
        mut subjects: Vec<String>,
        prepare: fn(&mut Batch),
        receiver: &mut impl BatchReceiver,
    ) -> Result<(), ExportError> {
        let reading = Box::pin(async {
            while !subjects.is_empty() {
                let mut batch = self.scanner.take_newest(&mut subjects).await?;
                prepare(&mut batch);
                receiver.receive(batch).await?;
            }
            Ok::<_, ExportError>(())
        });
        self.unless_stopped(reading).await
    }

    async fn unless_stopped<T, E: Into<ExportError>>(
        &self,
        work: impl Future<Output = Result<T, E>> + Send,
    ) -> Result<T, ExportError> {
        let result = self.stop.run_until_cancelled(work).await;
        result.ok_or(ExportError::Interrupted)?.map_err(Into::into)
    }
}

/// Drops the messages that mark a key as deleted.
fn remove_deletes(batch: &mut Batch) {
    let source = SourceNames::shared("", "");
    batch.messages.retain(|message| {
        !(message.body.is_empty() && message.clone().into_envelope(&source, 1).is_delete())
    });
}
