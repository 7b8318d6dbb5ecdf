//! The thread that runs the stages, encodes and writes, while the reader fetches the next batches.
//!
//! It is not a task of the runtime, since a write to a pipe can block for ever.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use jetsink_disposition::Refusal;
use jetsink_nats::{Batch, StreamMessage};
use roaring::RoaringTreemap;
use tokio::sync::{mpsc, oneshot};

use super::ExportError;
use super::copies::CopyFinder;
use super::encoder::ExportEncoder;
use super::fields::NewFieldWatch;
use super::reader::BatchReceiver;
use super::report::ExportCounts;
use super::stages::{MessageStages, NotExported};
use crate::progress::ProgressReporter;

/// The queue holds all batches of one pull request, so the reader can send the next request at
/// once.
const QUEUED_BATCHES: usize = 4;

/// The handle of the thread. If it is dropped, the thread ends after the queued batches.
pub(super) struct ExportWriter {
    inputs: mpsc::Sender<WriterCommand>,
    result: oneshot::Receiver<Result<ExportCounts, ExportError>>,
    copies: CopyFinder,
}

enum WriterCommand {
    /// With the original of each equal copy in it.
    Batch(Batch, BTreeMap<u64, u64>),
    End,
}

/// The state of the thread.
struct ExportThread {
    stages: MessageStages,
    /// `None` unless jetsink has chosen the columns.
    new_fields: Option<NewFieldWatch>,
    progress: Arc<dyn ProgressReporter>,
    /// Whether to sync the output at the end, which a pipe does not need.
    syncs: bool,
    written: ExportCounts,
    written_sequences: RoaringTreemap,
}

impl ExportWriter {
    pub(super) fn start(
        stages: MessageStages,
        copies: CopyFinder,
        encoder: ExportEncoder,
        new_fields: Option<NewFieldWatch>,
        syncs: bool,
        progress: Arc<dyn ProgressReporter>,
    ) -> io::Result<Self> {
        let (inputs, receiver) = mpsc::channel(QUEUED_BATCHES);
        let (result_sender, result) = oneshot::channel();
        let worker = ExportThread {
            stages,
            new_fields,
            progress,
            syncs,
            written: ExportCounts::default(),
            written_sequences: RoaringTreemap::new(),
        };
        // After an interruption nobody waits for the result.
        let work = move || drop(result_sender.send(worker.run(encoder, receiver)));
        let _detached = std::thread::Builder::new()
            .name("export".into())
            .spawn(work)?;
        Ok(Self {
            inputs,
            result,
            copies,
        })
    }

    /// Completes the output.
    pub(super) async fn finish(self) -> Result<ExportCounts, ExportError> {
        let _may_have_ended = self.inputs.send(WriterCommand::End).await;
        let has_crashed = |_| io::Error::other("the thread that writes has crashed");
        self.result.await.map_err(has_crashed)?
    }

    /// Waits for the queued batches, so that a pipe ends with a whole line. Compressed data and
    /// Parquet get no trailer, so their readers notice that the end is missing.
    pub(super) async fn abandon(self) {
        drop(self.inputs);
        let _incomplete = self.result.await;
    }
}

impl BatchReceiver for ExportWriter {
    /// If the thread takes no more batches, [`finish`](Self::finish) tells why.
    async fn receive(&mut self, batch: Batch) -> Result<(), ExportError> {
        let originals = self.copies.originals_of(&batch.messages).await;
        let sent = self
            .inputs
            .send(WriterCommand::Batch(batch, originals))
            .await;
        sent.map_err(|_| ExportError::OutputClosed)
    }
}

impl ExportThread {
    /// Writes all batches and returns the counts. A closed pipe, as after `| head`, is not an
    /// error.
    fn run(
        mut self,
        encoder: ExportEncoder,
        mut inputs: mpsc::Receiver<WriterCommand>,
    ) -> Result<ExportCounts, ExportError> {
        match self.write_all(encoder, &mut inputs) {
            Err(ExportError::Write(error)) if error.kind() == ErrorKind::BrokenPipe => {
                self.written.is_pipe_closed = true;
            }
            result => result?,
        }
        self.written.lacking_field = self.stages.take_lacking_field_count();
        self.written.unmatched_masks = self.stages.unmatched_masks();
        Ok(self.written)
    }

    fn write_all(
        &mut self,
        mut encoder: ExportEncoder,
        inputs: &mut mpsc::Receiver<WriterCommand>,
    ) -> Result<(), ExportError> {
        while let WriterCommand::Batch(batch, originals) =
            inputs.blocking_recv().ok_or(ExportError::Interrupted)?
        {
            for message in batch.messages {
                let original = originals.get(&message.sequence);
                if original.is_some_and(|original| self.written_sequences.contains(*original)) {
                    self.written.skipped += 1;
                    continue;
                }
                let is_subject_exact = !batch.inexact_subjects.contains(&message.sequence);
                self.write(message, is_subject_exact, &mut encoder)?;
            }
            encoder.flush()?;
        }
        let file = encoder.finish(&mut self.written)?;
        if self.syncs {
            file.sync_all()?;
        }
        Ok(())
    }

    fn write(
        &mut self,
        message: StreamMessage,
        is_subject_exact: bool,
        encoder: &mut ExportEncoder,
    ) -> Result<(), ExportError> {
        let sequence = message.sequence;
        match self.stages.run(message, is_subject_exact) {
            Ok(passed) => match encoder.write(&passed.record)? {
                Ok(()) => {
                    self.written.exported += 1;
                    self.written_sequences.insert(sequence);
                    self.written.violations += u64::from(passed.violates_policy);
                    if let Some(new_fields) = &mut self.new_fields {
                        new_fields.examine(&passed.record, &*self.progress);
                    }
                }
                Err(refusal) => self.reject(sequence, &refusal),
            },
            Err(NotExported::OtherSubject) => {}
            Err(NotExported::Skipped) => self.written.skipped += 1,
            Err(NotExported::Rejected(refusal)) => self.reject(sequence, &refusal),
        }
        Ok(())
    }

    fn reject(&mut self, sequence: u64, refusal: &Refusal) {
        let Refusal { reason, detail } = refusal;
        *self.written.rejected.entry(*reason).or_default() += 1;
        let note = format!("Rejected stream sequence {sequence}: {reason}: {detail}");
        self.progress.note(&note);
    }
}
