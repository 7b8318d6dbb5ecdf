//! Encodes a batch before its turn to write. Nothing here touches the disk.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Directory, Layout};
use crate::delivery::WriteBatch;
use crate::disposition::Refusal;
use crate::envelope::{Envelope, Identity};
use crate::record::{BYTES_PER_RECORD, RecordEncoder};

/// After this many bytes the encoder lets other tasks run.
const BYTES_PER_TURN: usize = 256 << 10;

/// The records of one partition.
#[derive(Debug)]
pub(in crate::sinks) struct Part {
    /// The path of its folder below the base directory; empty for the base directory itself.
    pub(in crate::sinks) partition: Arc<str>,
    /// Shared with the threads that write it.
    pub(in crate::sinks) data: Arc<Vec<u8>>,
    pub(in crate::sinks) lines: Vec<Line>,
}

/// One record in the data of its part. It begins where the record before it ends.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Line {
    /// The index of the record in the batch.
    pub(in crate::sinks) record: usize,
    pub(in crate::sinks) identity: Identity,
    pub(in crate::sinks) end: usize,
}

/// A batch ready to be written.
#[derive(Debug, Default)]
pub(in crate::sinks) struct EncodedBatch {
    pub(in crate::sinks) parts: Vec<Part>,
    pub(in crate::sinks) refused: Vec<(usize, Refusal)>,
    /// Messages that are in the batch more than once: the index of each further copy, and of the first copy. Both get the
    /// same result.
    pub(in crate::sinks) copies: Vec<(usize, usize)>,
}

impl Part {
    /// Removes the records that are stored already. Returns their indexes in the batch.
    pub(in crate::sinks) fn take_out(&mut self, is_committed: impl Fn(Identity) -> bool) -> Vec<usize> {
        if !self.lines.iter().any(|line| is_committed(line.identity)) {
            return Vec::new();
        }
        let mut taken = Vec::new();
        let (mut data, mut lines) = (Vec::new(), Vec::new());
        let mut start = 0;
        for line in &self.lines {
            if is_committed(line.identity) {
                taken.push(line.record);
            } else {
                data.extend_from_slice(self.data.get(start..line.end).unwrap_or_default());
                lines.push(Line { end: data.len(), ..*line });
            }
            start = line.end;
        }
        (self.data, self.lines) = (Arc::new(data), lines);
        taken
    }
}

#[derive(Debug)]
pub(in crate::sinks) struct BatchEncoder<'a> {
    directory: &'a Directory,
    encoder: RecordEncoder,
    batch: EncodedBatch,
    /// The index of each part by its partition.
    places: HashMap<Arc<str>, usize>,
    /// Initial capacity for the data of a part.
    reserve: usize,
}

impl<'a> BatchEncoder<'a> {
    pub(in crate::sinks) fn new(directory: &'a Directory) -> Self {
        Self {
            directory,
            encoder: RecordEncoder::new(directory.record, directory.payload_mode),
            batch: EncodedBatch::default(),
            places: HashMap::new(),
            reserve: 0,
        }
    }

    pub(in crate::sinks) async fn encode(mut self, batch: &WriteBatch) -> EncodedBatch {
        let firsts = first_places(batch);
        if self.directory.partition.is_none() {
            self.reserve = batch.weight().saturating_add(batch.len().saturating_mul(BYTES_PER_RECORD));
        }
        let mut since = 0;
        for (record, envelope) in batch.envelopes().enumerate() {
            let first = firsts.get(&envelope.identity()).copied().unwrap_or(record);
            if first == record {
                if let Err(refusal) = self.encode_one(record, envelope) {
                    self.batch.refused.push((record, refusal));
                }
                since += envelope.weight();
            } else {
                self.batch.copies.push((record, first));
            }
            if since >= BYTES_PER_TURN {
                since = 0;
                tokio::task::yield_now().await;
            }
        }
        self.batch.parts.retain(|part| !part.lines.is_empty());
        self.batch
    }

    pub(super) fn encode_one(&mut self, record: usize, envelope: &Envelope) -> Result<(), Refusal> {
        let place = self.place(envelope)?;
        let Some(part) = self.batch.parts.get_mut(place) else { return Ok(()) };
        let data = Arc::make_mut(&mut part.data);
        match self.directory.layout {
            Layout::Segments => self.encoder.write_line(envelope, data)?,
            Layout::OneFilePerMessage => self.encoder.write_alone(envelope, data)?,
        }
        part.lines.push(Line { record, identity: envelope.identity(), end: data.len() });
        Ok(())
    }

    fn place(&mut self, envelope: &Envelope) -> Result<usize, Refusal> {
        if self.directory.partition.is_none() && !self.batch.parts.is_empty() {
            return Ok(0);
        }
        let partition = self.directory.partition.folder_of(envelope)?;
        if let Some(place) = self.places.get(&*partition) {
            return Ok(*place);
        }
        let (place, partition) = (self.batch.parts.len(), Arc::<str>::from(partition));
        let data = Arc::new(Vec::with_capacity(self.reserve));
        self.batch.parts.push(Part { partition: Arc::clone(&partition), data, lines: Vec::new() });
        self.places.insert(partition, place);
        Ok(place)
    }
}

/// The index of the first copy of each message. Empty if the sequences only rise: then no message is there twice.
fn first_places(batch: &WriteBatch) -> HashMap<Identity, usize> {
    let mut firsts = HashMap::new();
    let rising =
        batch.envelopes().map(|envelope| envelope.stream_sequence).is_sorted_by(|one, next| one < next);
    if !rising {
        for (record, envelope) in batch.envelopes().enumerate() {
            firsts.entry(envelope.identity()).or_insert(record);
        }
    }
    firsts
}
